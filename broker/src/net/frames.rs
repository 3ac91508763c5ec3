//! Cuts a byte stream into request frames, buying memory only for what was admitted.
//!
//! Bytes are read into a scratch buffer that all connections of a shard share, so that an idle
//! connection holds no buffer at all. A frame that arrived whole is copied out of it once; the rest of
//! a large frame is read straight into a buffer of its own.

use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncReadExt, ReadBuf};
use world::Stream;
use world::clock::LocalFuture;

use super::FrameBuffers;
use crate::memory::{MemoryPermit, MemoryPool};

/// A request, without its length prefix.
pub(crate) struct Frame {
    /// Its API key, which need not be one that exists.
    pub(crate) api: i16,
    /// Header and body.
    pub(crate) bytes: BytesMut,
    /// Its part of the memory budget.
    pub(crate) permit: MemoryPermit,
}

/// The largest frame of a request with this API key, in bytes.
pub(crate) type FrameBytesMax = Rc<dyn Fn(i16) -> usize>;

/// Smallest request: api key, api version, correlation id.
const FRAME_BYTES_MIN: usize = 8;

/// Why the stream cannot be read on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error(
        "request size {found} is outside the allowed range of {FRAME_BYTES_MIN} to {max} bytes"
    )]
    Size { found: i32, max: usize },
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// What has been received of the next frames.
pub(crate) struct FrameReader {
    request_memory: MemoryPool,
    bytes_max: FrameBytesMax,
    /// Received and not yet cut: less than one frame, or more frames than may run at once.
    received: BytesMut,
    state: State,
}

enum State {
    /// Between frames.
    Length,
    /// Length and API key are known, the memory is not yet ours.
    Admission { len: usize, api: i16, acquiring: LocalFuture<MemoryPermit> },
    /// The body is being read into a buffer of its size.
    Body { len: usize, frame: Frame },
}

impl FrameReader {
    /// `received` precedes what the stream gives.
    pub(crate) fn new(
        request_memory: MemoryPool,
        bytes_max: FrameBytesMax,
        received: BytesMut,
    ) -> Self {
        Self { request_memory, bytes_max, received, state: State::Length }
    }

    /// Turns `unstarted` frames and whatever was read after them back into the bytes that the stream gave.
    pub(crate) fn into_buffered(self, unstarted: impl IntoIterator<Item = Frame>) -> BytesMut {
        let partial = match self.state {
            State::Body { len, frame } => Some((len, frame)),
            State::Length | State::Admission { .. } => None,
        };
        let mut bytes = BytesMut::new();
        for (len, frame) in unstarted.into_iter().map(|it| (it.bytes.len(), it)).chain(partial) {
            bytes.put_u32(u32::try_from(len).expect("it was read from four bytes"));
            bytes.extend_from_slice(&frame.bytes);
        }
        bytes.extend_from_slice(&self.received);
        bytes
    }

    /// Whether a frame has begun, and waits for the client.
    pub(crate) fn has_partial_frame(&self) -> bool {
        match &self.state {
            State::Length => !self.received.is_empty(),
            State::Admission { .. } => false,
            State::Body { .. } => true,
        }
    }

    /// The API key of the frame that has begun, if its memory is ours.
    pub(crate) fn api(&self) -> Option<i16> {
        match &self.state {
            State::Length | State::Admission { .. } => None,
            State::Body { frame, .. } => Some(frame.api),
        }
    }

    /// Bytes of the frame that has begun.
    pub(crate) fn received_bytes(&self) -> usize {
        match &self.state {
            State::Length | State::Admission { .. } => self.received.len(),
            State::Body { frame, .. } => frame.bytes.len(),
        }
    }

    /// The next frame; `None` when the other side has closed between frames.
    pub(crate) fn poll_next(
        &mut self,
        stream: &mut dyn Stream,
        buffers: &mut FrameBuffers,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Frame>, FrameError>> {
        loop {
            match &mut self.state {
                State::Length => {
                    if let Some(frame) = self.split_frame(buffers)? {
                        return Poll::Ready(Ok(Some(frame)));
                    }
                    if !matches!(self.state, State::Length) {
                        continue;
                    }
                    let mut buffer = ReadBuf::new(&mut buffers.scratch);
                    ready!(Pin::new(&mut *stream).poll_read(cx, &mut buffer))?;
                    let new_bytes = buffer.filled();
                    if new_bytes.is_empty() {
                        return Poll::Ready(self.on_eof());
                    }
                    self.received.extend_from_slice(new_bytes);
                }
                State::Admission { len, api, acquiring } => {
                    let permit = ready!(acquiring.as_mut().poll(cx));
                    let (len, api) = (*len, *api);
                    self.state = self.start_body(buffers.take(len), len, api, permit);
                }
                State::Body { len, frame } if frame.bytes.len() < *len => {
                    let missing = *len - frame.bytes.len();
                    let mut rest = (&mut frame.bytes).limit(missing);
                    let read = ready!(pin!(stream.read_buf(&mut rest)).poll(cx))?;
                    if read == 0 {
                        return Poll::Ready(Err(FrameError::Io(
                            io::ErrorKind::UnexpectedEof.into(),
                        )));
                    }
                }
                State::Body { .. } => {
                    let State::Body { frame, .. } =
                        std::mem::replace(&mut self.state, State::Length)
                    else {
                        unreachable!("matched above");
                    };
                    return Poll::Ready(Ok(Some(frame)));
                }
            }
        }
    }

    /// Cuts a whole frame from what was received, or finds out what has to be waited for.
    fn split_frame(&mut self, buffers: &mut FrameBuffers) -> Result<Option<Frame>, FrameError> {
        let Some((prefix, rest)) = self.received.split_first_chunk::<4>() else { return Ok(None) };
        let size = i32::from_be_bytes(*prefix);
        let len = usize::try_from(size).unwrap_or(0);
        let api = rest.first_chunk().map(|api| i16::from_be_bytes(*api));
        let max = api.map_or(i32::MAX as usize, |api| (self.bytes_max)(api));
        if !(FRAME_BYTES_MIN..=max).contains(&len) {
            return Err(FrameError::Size { found: size, max });
        }
        let Some(api) = api else { return Ok(None) };
        let is_complete = rest.len() >= len;
        match self.request_memory.try_acquire(api, len) {
            Some(permit) if is_complete => {
                let _prefix = self.received.split_to(4);
                let bytes = self.received.split_to(len);
                if self.received.is_empty() {
                    self.received = BytesMut::new();
                }
                Ok(Some(Frame { api, bytes, permit }))
            }
            Some(permit) => {
                self.state = self.start_body(buffers.take(len), len, api, permit);
                Ok(None)
            }
            None => {
                let acquiring = Box::pin(self.request_memory.clone().acquire(api, len));
                self.state = State::Admission { len, api, acquiring };
                Ok(None)
            }
        }
    }

    /// Moves what has arrived of a frame's body into a buffer of the frame's size.
    fn start_body(
        &mut self,
        mut bytes: BytesMut,
        len: usize,
        api: i16,
        permit: MemoryPermit,
    ) -> State {
        let available = len.min(self.received.len() - 4);
        bytes.extend_from_slice(&self.received[4..4 + available]);
        let rest = self.received.split_off(4 + available);
        self.received = rest;
        if self.received.is_empty() {
            self.received = BytesMut::new();
        }
        State::Body { len, frame: Frame { api, bytes, permit } }
    }

    fn on_eof(&self) -> Result<Option<Frame>, FrameError> {
        if self.received.is_empty() {
            Ok(None)
        } else {
            Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into()))
        }
    }
}
