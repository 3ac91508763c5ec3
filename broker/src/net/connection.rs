//! One client connection. Requests take effect and are answered in the order in which they arrive: each waits for
//! the one before it, unless both are of the same [`PIPELINED`] API.
//!
//! ```text
//! socket -> Frames -> start(frame) -> running (in order) -> Output -> socket
//! ```
//!
//! Bounds: at most [`Limits::inflight_max`] requests run, and no frame is read while
//! [`Limits::output_bytes_max`] wait for a slow reader. Dropping the connection drops what waits, never
//! what was appended.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{FuturesOrdered, StreamExt};
use wire::ApiKey;
use world::clock::LocalFuture;
use world::{Clock, Stream, watch};

use super::frames::{Frame, FrameBytesMax, FrameError, FrameReader};
use super::output::Output;
use super::{FrameBuffers, NextRequest};
use crate::memory::{MemoryPermit, MemoryPool};

/// Who sends so many bytes of records a second is never too slow.
const MIN_PRODUCE_RATE: u32 = 16 << 10;
/// The same of other requests. They are small, and share a part of the memory budget with all heartbeats and fetches: few
/// that are announced as large, and come in a trickle, would hold it for hours.
const MIN_OTHER_RATE: u32 = 256 << 10;
/// These wait for other members, for as long as those may take. What they have brought is their group's by then, and
/// counted there: the part of the memory budget that they came in with is for the requests of those that they wait for.
const RELEASES_MEMORY_EARLY: [i16; 2] = [ApiKey::JoinGroup as i16, ApiKey::SyncGroup as i16];

/// APIs whose handlers queue their work in order, so that consecutive requests can wait for disks and replicas together.
const PIPELINED: [i16; 5] = [
    ApiKey::Produce as i16,
    ApiKey::OffsetCommit as i16,
    ApiKey::QuorumMessage as i16,
    ApiKey::ReadShareGroupState as i16,
    ApiKey::WriteShareGroupState as i16,
];

/// What a handler gives the connection.
pub(crate) enum Reply {
    /// The response, length prefix included, in pieces.
    Send(Vec<Bytes>),
    /// The same, with an empty piece in the place of each file range.
    SendFiles(Vec<Bytes>, Vec<storage::FileRange>, Arc<dyn world::tasks::Tasks>),
    /// No response at all (acks=0).
    NoResponse,
    /// The connection must end: the reason is logged.
    Close(String),
    /// As if nobody had listened, because of this.
    Reset(String),
    /// This node was to answer as the active controller, and is it no more. No connection ever sees it: who asked for the
    /// answer (`api/forward.rs`) looks for the next one.
    NotController,
}

/// Bounds of one connection.
#[derive(Clone)]
pub(crate) struct Limits {
    /// How large request frames may be (`socket.request.max.bytes`).
    pub(crate) frame_bytes_max: FrameBytesMax,
    /// Requests that run at once.
    pub(crate) inflight_max: usize,
    /// Response bytes that may wait for the socket before reading stops.
    pub(crate) output_bytes_max: usize,
    /// A connection that was silent for so long is closed (`connections.max.idle.ms`).
    pub(crate) idle_max: Duration,
    /// For so long the rest of a frame is waited for, and longer if it comes steadily.
    pub(crate) frame_time_max: Duration,
    /// How long requests go on whose client has closed its side: it may have gone, and nobody will ever
    /// read what a join or a long poll comes to.
    pub(crate) linger_max: Duration,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("closed by the client")]
    Client,
    #[error("not authenticated")]
    Unauthenticated,
    #[error("timed out before the login")]
    LoginTimeout,
    #[error("idle for too long")]
    Idle,
    #[error("timed out reading a request")]
    SlowFrame,
    #[error("{0}")]
    Rejected(String),
    #[error("{0}")]
    Reset(String),
    #[error("bad frame: {0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Decides whether a connection continues on another shard, given its next request.
pub(crate) type Placement = Box<dyn FnMut(i16, &[u8]) -> Option<usize>>;

/// A connection between two shards. No request is running, and all responses are sent.
pub(crate) struct Migration {
    pub(crate) shard: usize,
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) buffered: BytesMut,
}

struct Connection<F> {
    placement: Option<Placement>,
    target_shard: Option<usize>,
    stream: Box<dyn Stream>,
    buffers: Rc<RefCell<FrameBuffers>>,
    frames: FrameReader,
    running: FuturesOrdered<LocalFuture<(Reply, Option<MemoryPermit>)>>,
    /// The API of the running requests, if more of them may start.
    pipelined: Option<i16>,
    /// Requests that wait for the running ones. They are read, so that it shows when the client leaves.
    queued: VecDeque<Frame>,
    output: Output,
    /// Nothing was answered yet. Clients take the end of such a connection for an answer: it speaks TLS, or does not. So it
    /// is reset, unless the end is meant for this client.
    awaits_first_response: bool,
    start: F,
    limits: Limits,
    /// Nothing more is read: answer what runs, then end.
    draining: bool,
    /// The client has closed its side.
    is_peer_closed: bool,
    last_active_at: Duration,
    /// The client owes the rest of a frame: by when more is to come, and what there is. What was announced of it has its
    /// part of the memory budget, whatever else runs.
    frame_deadline: Option<(Duration, usize)>,
    muted_until: Rc<Cell<Duration>>,
    unmute: Option<LocalFuture<()>>,
    next_request: Rc<NextRequest>,
}

/// A connection that has been accepted, and what it may use.
pub(crate) struct AcceptedConnection {
    pub(crate) stream: Box<dyn Stream>,
    /// What another shard has read from the stream already.
    pub(crate) buffered: BytesMut,
    pub(crate) placement: Option<Placement>,
    pub(crate) request_memory: MemoryPool,
    /// Shared by the connections of a shard.
    pub(crate) buffers: Rc<RefCell<FrameBuffers>>,
    pub(crate) limits: Limits,
    /// Becomes `true` when the broker stops: what runs is answered, nothing more is read.
    pub(crate) stopping: watch::Receiver<bool>,
    /// Set by handlers when a quota is exceeded: no request is read or started before then. Otherwise zero.
    pub(crate) muted_until: Rc<Cell<Duration>>,
    pub(crate) next_request: Rc<NextRequest>,
}

/// Serves one connection until it ends or is to move.
pub(crate) async fn serve<F>(
    accepted: AcceptedConnection,
    clock: &dyn Clock,
    start: F,
) -> Result<Migration, CloseReason>
where
    F: Fn(BytesMut) -> LocalFuture<Reply>,
{
    let AcceptedConnection {
        stream,
        buffered,
        placement,
        request_memory,
        buffers,
        limits,
        mut stopping,
        muted_until,
        next_request,
    } = accepted;
    let mut connection = Connection {
        placement,
        target_shard: None,
        stream,
        buffers,
        frames: FrameReader::new(request_memory, Rc::clone(&limits.frame_bytes_max), buffered),
        running: FuturesOrdered::new(),
        pipelined: None,
        queued: VecDeque::new(),
        output: Output::default(),
        awaits_first_response: true,
        start,
        limits,
        draining: false,
        is_peer_closed: false,
        last_active_at: clock.tick(),
        frame_deadline: None,
        muted_until,
        unmute: None,
        next_request,
    };
    connection.stream.set_reset_on_close(true);
    let mut timer = clock.sleep(connection.limits.frame_time_max);
    let mut linger = None;
    let mut stop = Box::pin(async move {
        until_true(&mut stopping).await;
    });
    let result = poll_fn(|cx| {
        if !connection.draining && stop.as_mut().poll(cx).is_ready() {
            connection.draining = true;
        }
        if let Poll::Ready(result) = connection.poll(clock, cx) {
            return Poll::Ready(result);
        }
        if connection.is_peer_closed {
            let linger = linger.get_or_insert_with(|| clock.sleep(connection.limits.linger_max));
            if linger.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(CloseReason::Client));
            }
        }
        while timer.as_mut().poll(cx).is_ready() {
            if let Some(result) = connection.check_timeouts(clock.tick()) {
                return Poll::Ready(Err(result));
            }
            timer = clock.sleep(connection.limits.frame_time_max);
        }
        Poll::Pending
    })
    .await;
    if matches!(
        result,
        Err(CloseReason::Idle
            | CloseReason::SlowFrame
            | CloseReason::Rejected(_)
            | CloseReason::Frame(_))
    ) {
        connection.stream.set_reset_on_close(false);
    }
    let Connection { stream, frames, queued, .. } = connection;
    result.map(|shard| Migration { shard, stream, buffered: frames.into_buffered(queued) })
}

impl<F> Connection<F>
where
    F: Fn(BytesMut) -> LocalFuture<Reply>,
{
    fn poll(
        &mut self,
        clock: &dyn Clock,
        cx: &mut Context<'_>,
    ) -> Poll<Result<usize, CloseReason>> {
        loop {
            let read = match self.poll_read(clock, cx) {
                Ok(read) => read,
                Err(reason) => return Poll::Ready(Err(reason)),
            };
            let responded = match self.poll_running(cx) {
                Ok(responded) => responded,
                Err(reason) => return Poll::Ready(Err(reason)),
            };
            let (was_full, deadline) = (self.is_full(), self.output.bytes());
            // A TLS stream may still hold bytes that have left the output.
            let is_flushed = match self.output.poll_flush(&mut *self.stream, cx) {
                Poll::Ready(Err(error)) => return Poll::Ready(Err(CloseReason::Io(error))),
                flushed => flushed.is_ready(),
            };
            if self.output.bytes() < deadline {
                // Who takes an answer is there, however long that was in coming.
                self.last_active_at = clock.tick();
            }
            if let Some(shard) = self.target_shard.filter(|_| is_flushed) {
                return Poll::Ready(Ok(shard));
            }
            let is_done = self.running.is_empty() && self.queued.is_empty();
            if self.draining && is_done && is_flushed {
                return Poll::Ready(Err(CloseReason::Client));
            }
            // What came while it was full has woken us already, and will not again.
            let is_unblocked = was_full && !self.is_full();
            if !read && !responded && !is_unblocked && !self.poll_unmute(clock, cx) {
                return Poll::Pending;
            }
        }
    }

    fn is_muted(&self) -> bool {
        !self.muted_until.get().is_zero()
    }

    /// Returns whether the connection was muted and no longer is.
    fn poll_unmute(&mut self, clock: &dyn Clock, cx: &mut Context<'_>) -> bool {
        if !self.is_muted() {
            return false;
        }
        let until = self.muted_until.get();
        if !self.draining
            && clock.tick() < until
            && self.unmute.insert(clock.sleep_until(until)).as_mut().poll(cx).is_pending()
        {
            return false;
        }
        self.unmute = None;
        self.muted_until.take();
        true
    }

    /// Whether so much waits for the client that nothing more is read.
    fn is_full(&self) -> bool {
        self.output.bytes() >= self.limits.output_bytes_max
    }

    /// Reads and starts requests while there is room; tells whether there may be more to do.
    fn poll_read(&mut self, clock: &dyn Clock, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let mut started = self.start_queued(clock);
        while self.can_read() {
            let mut buffers = self.buffers.borrow_mut();
            match self.frames.poll_next(&mut *self.stream, &mut buffers, cx)? {
                Poll::Pending => {
                    self.frame_deadline = self
                        .frames
                        .has_partial_frame()
                        .then(|| self.next_frame_deadline(clock.tick()));
                    break;
                }
                Poll::Ready(None) => {
                    (self.draining, self.is_peer_closed) = (true, true);
                    self.next_request.set_closed();
                }
                Poll::Ready(Some(frame)) => {
                    drop(buffers);
                    self.frame_deadline = None;
                    self.queued.push_back(frame);
                    started |= self.start_queued(clock);
                }
            }
        }
        if !self.can_read() {
            // Nobody is late with what is not read.
            self.frame_deadline = None;
        }
        Ok(started)
    }

    /// Whether another request may come in.
    fn can_read(&self) -> bool {
        !self.draining
            && !self.is_muted()
            && self.running.len() + self.queued.len() < self.limits.inflight_max
            && !self.is_full()
    }

    /// Whether the next request is to run on another shard.
    fn must_migrate(&mut self) -> bool {
        if let Some(placement) = &mut self.placement
            && let Some(next) = self.queued.front()
            && self.target_shard.is_none()
            && self.running.is_empty()
        {
            self.target_shard = placement(next.api, &next.bytes);
        }
        self.target_shard.is_some()
    }

    /// Starts what was read and need not wait; tells whether there was something.
    fn start_queued(&mut self, clock: &dyn Clock) -> bool {
        let mut started = false;
        while !self.is_muted()
            && !self.must_migrate()
            && let Some(Frame { api, bytes, permit }) = self
                .queued
                .pop_front_if(|next| self.running.is_empty() || self.pipelined == Some(next.api))
        {
            self.pipelined = PIPELINED.contains(&api).then_some(api);
            let reply = (self.start)(bytes);
            let permit = (!RELEASES_MEMORY_EARLY.contains(&api)).then_some(permit);
            self.running.push_back(Box::pin(async move { (reply.await, permit) }));
            self.last_active_at = clock.tick();
            started = true;
        }
        self.next_request.set_waiting(!self.queued.is_empty());
        started
    }

    /// Moves finished answers to the output, in order; tells whether there was one.
    fn poll_running(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let mut responded = false;
        while let Poll::Ready(Some((reply, _permit))) = self.running.poll_next_unpin(cx) {
            responded = true;
            if matches!(reply, Reply::Send(_) | Reply::SendFiles(..))
                && std::mem::take(&mut self.awaits_first_response)
            {
                self.stream.set_reset_on_close(false);
            }
            match reply {
                Reply::SendFiles(segments, ranges, tasks) => {
                    self.output.push_with_ranges(segments, ranges, &tasks);
                }
                Reply::Send(segments) => {
                    for segment in segments {
                        self.output.push(segment);
                    }
                }
                Reply::NoResponse => {}
                Reply::Close(reason) => return Err(CloseReason::Rejected(reason)),
                Reply::Reset(reason) => {
                    self.stream.set_reset_on_close(true);
                    return Err(CloseReason::Reset(reason));
                }
                Reply::NotController => unreachable!("the next controller is looked for"),
            }
        }
        Ok(responded)
    }

    /// What has come of a frame puts off when more has to. Nobody saves up for later: he may be gone.
    fn next_frame_deadline(&self, now: Duration) -> (Duration, usize) {
        let received = self.frames.received_bytes();
        let is_produce = self.frames.api().is_none_or(|api| api == ApiKey::Produce as i16);
        let min_rate = if is_produce { MIN_PRODUCE_RATE } else { MIN_OTHER_RATE };
        let latest = now + self.limits.frame_time_max;
        let deadline = self.frame_deadline.map_or(latest, |(deadline, previously_received)| {
            let new_bytes = received.saturating_sub(previously_received) as u64;
            latest.min(deadline + Duration::from_secs(new_bytes) / min_rate)
        });
        (deadline, received)
    }

    fn check_timeouts(&self, now: Duration) -> Option<CloseReason> {
        if let Some((deadline, _)) = self.frame_deadline {
            return (now >= deadline).then_some(CloseReason::SlowFrame);
        }
        let idle = now.saturating_sub(self.last_active_at);
        (self.running.is_empty() && idle >= self.limits.idle_max).then_some(CloseReason::Idle)
    }
}

/// Completes when the value is `true`, or its sender is gone: a broker that is gone has stopped.
pub(crate) async fn until_true(value: &mut watch::Receiver<bool>) {
    while !*value.borrow_and_update() {
        if value.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "connection_test.rs"]
mod tests;
