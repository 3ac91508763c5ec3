//! One client connection. Requests take effect and get their responses in arrival order: each waits
//! for the previous one, unless both belong to the same [`PIPELINED`] API.
//!
//! Bytes flow from the socket through `FrameReader` to the handler, and responses flow in order
//! through `Output` to the socket.
//!
//! At most [`Limits::inflight_max`] requests run, and no frame is read while
//! [`Limits::output_bytes_max`] bytes wait for a slow reader. Dropping the connection cancels
//! waiting requests, but never an append.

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

/// The minimum rate, in bytes per second, at which a Produce frame must arrive to avoid a timeout.
const MIN_PRODUCE_RATE: u32 = 16 << 10;
/// The minimum rate for other requests. They are small, and share a part of the memory budget with
/// all heartbeats and fetches. A few that announce a large size and arrive slowly would otherwise
/// hold that part for hours.
const MIN_OTHER_RATE: u32 = 256 << 10;
/// APIs that release their memory permit when they start, because they can wait long for other
/// group members. Their data counts against the group's budget by then, and the requests of the
/// other members need the permits.
const RELEASES_MEMORY_EARLY: [i16; 2] = [ApiKey::JoinGroup as i16, ApiKey::SyncGroup as i16];

/// APIs whose handlers queue their work in order, so that consecutive requests can wait for disks and replicas together.
const PIPELINED: [i16; 5] = [
    ApiKey::Produce as i16,
    ApiKey::OffsetCommit as i16,
    ApiKey::QuorumMessage as i16,
    ApiKey::ReadShareGroupState as i16,
    ApiKey::WriteShareGroupState as i16,
];

/// The outcome of a handler, for the connection to act on.
pub enum Reply {
    /// Send a response. The chunks include its length prefix.
    Send(Vec<Bytes>),
    /// Send a response with zero-copy file ranges. Each empty chunk is a placeholder for the next
    /// range.
    SendFiles(Vec<Bytes>, Vec<storage::FileRange>, Arc<dyn world::tasks::Tasks>),
    /// Send no response (acks=0).
    NoResponse,
    /// Close the connection, and log this reason.
    Close(String),
    /// Reset the connection for this reason, as if the broker were not listening.
    Reset(String),
    /// This node is no longer the active controller. It never reaches a connection, because
    /// `api/forward.rs` retries with the next controller.
    NotController,
}

/// The limits of one connection.
#[derive(Clone)]
pub struct Limits {
    /// The maximum size of a request frame (`socket.request.max.bytes`).
    pub frame_bytes_max: FrameBytesMax,
    /// The maximum number of requests in flight.
    pub inflight_max: usize,
    /// The number of unsent response bytes at which reading stops.
    pub output_bytes_max: usize,
    /// The idle time after which the connection is closed (`connections.max.idle.ms`).
    pub idle_max: Duration,
    /// How long to wait for the rest of a frame. Steady progress extends it.
    pub frame_time_max: Duration,
    /// How long requests continue after the client has closed its side. The client may be gone, and
    /// would then never read the result of a join or a long poll.
    pub linger_max: Duration,
}

/// The reason why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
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

/// Given the API key and bytes of the next request, returns the shard that the connection must move
/// to, or `None` if it stays.
pub type Placement = Box<dyn FnMut(i16, &[u8]) -> Option<usize>>;

/// A connection that is moving to another shard. No request is running, and all responses have been
/// sent.
pub struct Migration {
    pub shard: usize,
    pub stream: Box<dyn Stream>,
    pub buffered: BytesMut,
}

struct Connection<F> {
    placement: Option<Placement>,
    target_shard: Option<usize>,
    stream: Box<dyn Stream>,
    buffers: Rc<RefCell<FrameBuffers>>,
    frames: FrameReader,
    running: FuturesOrdered<LocalFuture<(Reply, Option<MemoryPermit>)>>,
    /// The memory that they hold.
    running_bytes: usize,
    /// The API of the running requests, if more of them may start.
    pipelined: Option<i16>,
    /// Requests that wait for the running ones. Reading ahead is what detects a client's
    /// disconnect.
    queued: VecDeque<Frame>,
    output: Output,
    /// Whether no response has been sent yet. Clients mistake an orderly close at that point for a
    /// TLS mismatch, so the connection is reset instead, unless the broker closes it for a timeout
    /// or an invalid request.
    awaits_first_response: bool,
    handler: F,
    limits: Limits,
    /// Whether reading has stopped. The connection closes once the remaining requests have their
    /// responses.
    draining: bool,
    /// Whether the client has closed its side.
    is_peer_closed: bool,
    last_active_at: Duration,
    /// While a frame is incomplete: the deadline for more bytes, and the number received so far.
    /// The frame's announced size is reserved in the memory budget, regardless of other requests.
    frame_deadline: Option<(Duration, usize)>,
    muted_until: Rc<Cell<Duration>>,
    unmute: Option<LocalFuture<()>>,
    next_request: Rc<NextRequest>,
}

/// An accepted connection, with its resources and limits.
pub struct AcceptedConnection {
    pub stream: Box<dyn Stream>,
    /// Bytes that another shard has already read from the stream.
    pub buffered: BytesMut,
    pub placement: Option<Placement>,
    pub request_memory: MemoryPool,
    /// The buffers that the connections of a shard share.
    pub buffers: Rc<RefCell<FrameBuffers>>,
    pub limits: Limits,
    /// Becomes `true` when the broker stops. Reading then ends, and running requests complete.
    pub stopping: watch::Receiver<bool>,
    /// The time until which no request is read or started. Handlers set it when a quota is
    /// exceeded. Zero means that the connection is not muted.
    pub muted_until: Rc<Cell<Duration>>,
    pub next_request: Rc<NextRequest>,
}

/// Serves one connection until it closes or must move to another shard.
pub async fn serve<F>(
    accepted: AcceptedConnection,
    clock: &dyn Clock,
    handler: F,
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
        running_bytes: 0,
        pipelined: None,
        queued: VecDeque::new(),
        output: Output::default(),
        awaits_first_response: true,
        handler,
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
            let (was_full, unsent_before) = (self.is_full(), self.output.bytes());
            // A TLS stream may still hold bytes that have left the output.
            let is_flushed = match self.output.poll_flush(&mut *self.stream, cx) {
                Poll::Ready(Err(error)) => return Poll::Ready(Err(CloseReason::Io(error))),
                flushed => flushed.is_ready(),
            };
            if self.output.bytes() < unsent_before {
                // A client that reads responses is not idle, however long its request took.
                self.last_active_at = clock.tick();
            }
            if let Some(shard) = self.target_shard
                && is_flushed
            {
                return Poll::Ready(Ok(shard));
            }
            let is_done = self.running.is_empty() && self.queued.is_empty();
            if self.draining && is_done && is_flushed {
                return Poll::Ready(Err(CloseReason::Client));
            }
            // Input that arrived while the output was full has already woken this task, and will
            // not wake it again.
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

    /// Whether so much output is unsent that reading must pause.
    fn is_full(&self) -> bool {
        self.output.bytes() >= self.limits.output_bytes_max
    }

    /// Reads and starts requests while the limits allow it. Returns whether any was started.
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
            // A frame cannot time out while the broker is not reading.
            self.frame_deadline = None;
        }
        Ok(started)
    }

    /// Whether another request may be read.
    fn can_read(&self) -> bool {
        !self.draining
            && !self.is_muted()
            && self.running.len() + self.queued.len() < self.limits.inflight_max
            && !self.is_full()
            && !self.exceeds_produce_share()
    }

    fn exceeds_produce_share(&self) -> bool {
        self.pipelined == Some(ApiKey::Produce as i16)
            && self.frames.exceeds_produce_share(self.running_bytes)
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

    /// Starts the queued requests that need not wait. Returns whether any was started.
    fn start_queued(&mut self, clock: &dyn Clock) -> bool {
        let mut started = false;
        while !self.is_muted()
            && !self.must_migrate()
            && let Some(Frame { api, bytes, permit }) = self
                .queued
                .pop_front_if(|next| self.running.is_empty() || self.pipelined == Some(next.api))
        {
            self.pipelined = PIPELINED.contains(&api).then_some(api);
            let reply = (self.handler)(bytes);
            let permit = (!RELEASES_MEMORY_EARLY.contains(&api)).then_some(permit);
            self.running_bytes += permit.as_ref().map_or(0, MemoryPermit::bytes);
            self.running.push_back(Box::pin(async move { (reply.await, permit) }));
            self.last_active_at = clock.tick();
            started = true;
        }
        self.next_request.set_waiting(!self.queued.is_empty());
        started
    }

    /// Moves completed responses to the output, in order. Returns whether there was any.
    fn poll_running(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let mut responded = false;
        while let Poll::Ready(Some((reply, permit))) = self.running.poll_next_unpin(cx) {
            self.running_bytes -= permit.as_ref().map_or(0, MemoryPermit::bytes);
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
                Reply::NotController => unreachable!("forwarding retries with the next controller"),
            }
        }
        Ok(responded)
    }

    /// Extends the frame deadline by the bytes received. It stays within one timeout from now, so
    /// that a client cannot build up credit and then disappear.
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
        let idle_max = self.limits.idle_max.max(self.next_request.allowed_silence());
        (self.running.is_empty() && idle >= idle_max).then_some(CloseReason::Idle)
    }
}

/// Completes when the value is `true` or its sender is dropped, which means that the broker has
/// stopped.
pub async fn until_true(value: &mut watch::Receiver<bool>) {
    while !*value.borrow_and_update() {
        if value.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "connection_test.rs"]
mod tests;
