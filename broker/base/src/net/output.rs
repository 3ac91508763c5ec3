//! The unsent responses of a connection, as segments that are written with vectored I/O.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use engine::capacity::ReleaseSpare;
use futures_util::future::LocalBoxFuture;
use storage::FileRange;
use world::Stream;
use world::tasks::{Pool, Tasks, blocking};

/// The number of segments in one `writev`. Linux allows 1024.
const SLICES_MAX: usize = 64;
/// After this many bytes, the connection yields to the others on its shard.
const BYTES_PER_YIELD: usize = 1 << 20;

/// The queue of unsent responses.
#[derive(Default)]
pub(crate) struct Output {
    /// An empty segment stands for the next of `ranges`.
    segments: VecDeque<Bytes>,
    ranges: VecDeque<(FileRange, Arc<dyn Tasks>)>,
    /// A buffered read that replaces the first range after its pages were evicted.
    fallback_read: Option<LocalBoxFuture<'static, io::Result<Vec<Bytes>>>>,
    bytes: usize,
}

impl Output {
    /// Queues one segment of a response.
    pub(crate) fn push(&mut self, segment: Bytes) {
        if !segment.is_empty() {
            self.bytes += segment.len();
            self.segments.push_back(segment);
        }
    }

    /// Queues a response whose empty segments stand for `ranges`.
    pub(crate) fn push_with_ranges(
        &mut self,
        segments: Vec<Bytes>,
        ranges: Vec<FileRange>,
        tasks: &Arc<dyn Tasks>,
    ) {
        assert_eq!(segments.iter().filter(|it| it.is_empty()).count(), ranges.len());
        self.bytes += segments
            .iter()
            .map(Bytes::len)
            .chain(ranges.iter().map(FileRange::remaining))
            .sum::<usize>();
        self.segments.extend(segments);
        self.ranges.extend(ranges.into_iter().map(|range| (range, Arc::clone(tasks))));
    }

    /// Returns the number of unsent bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Writes until the queue is empty or the socket is full.
    pub(crate) fn poll_flush(
        &mut self,
        stream: &mut dyn Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let initial_bytes = self.bytes;
        while let Some(first) = self.segments.front() {
            if initial_bytes - self.bytes >= BYTES_PER_YIELD {
                // This wakes the task after the runtime has polled for I/O.
                ready!(std::pin::pin!(tokio::task::yield_now()).poll(cx));
            }
            if first.is_empty() {
                ready!(self.poll_send_range(stream, cx))?;
                continue;
            }
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let mut count = 0;
            for (slot, segment) in
                slices.iter_mut().zip(self.segments.iter().take_while(|it| !it.is_empty()))
            {
                *slot = IoSlice::new(segment);
                count += 1;
            }
            let written = ready!(Pin::new(&mut *stream).poll_write_vectored(cx, &slices[..count]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.advance(written);
        }
        self.segments.release_spare();
        self.ranges.release_spare();
        Pin::new(stream).poll_flush(cx)
    }

    fn poll_send_range(
        &mut self,
        stream: &mut dyn Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(fallback_read) = &mut self.fallback_read {
            let chunks = ready!(fallback_read.as_mut().poll(cx))?;
            self.fallback_read = None;
            self.segments.pop_front();
            chunks.into_iter().rev().for_each(|chunk| self.segments.push_front(chunk));
            return Poll::Ready(Ok(()));
        }
        let (range, _) = self.ranges.front_mut().expect("each empty segment has a range");
        match ready!(range.poll_send(stream, cx)) {
            Ok(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            Err(error) if error.kind() == io::ErrorKind::Other => {
                let (range, tasks) = self.ranges.pop_front().expect("it was just used");
                self.fallback_read = Some(Box::pin(async move {
                    blocking(&*tasks, Pool::Read, move || range.read_remaining()).await
                }));
                return Poll::Ready(Ok(()));
            }
            sent => self.bytes -= sent?,
        }
        if range.remaining() == 0 {
            self.ranges.pop_front();
            self.segments.pop_front();
        }
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, mut written: usize) {
        assert!(written <= self.bytes, "a socket wrote more than it was given");
        self.bytes -= written;
        while written > 0 {
            let first = self.segments.front_mut().expect("written bytes came from a segment");
            if written < first.len() {
                first.advance(written);
                return;
            }
            written -= first.len();
            self.segments.pop_front();
        }
    }
}
