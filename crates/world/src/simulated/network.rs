//! The state of the simulated network: hosts, listeners, blocked links and bytes in flight.
//!
//! A connection is two pipes, one per direction. A pipe delivers packets in order, each after a
//! random delay. While its link is blocked, nothing arrives, and delivery resumes when the link is
//! healed. A pipe holds a bounded number of bytes, beyond which the writer waits.
//!
//! A clean close arrives after the bytes that precede it. The sockets of a killed process are
//! closed or reset. A host that loses power sends nothing, so its peer finds out through its own
//! timeout, or when it writes after the host is back.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::ReadBuf;

use super::host::HostId;
use super::random::SeededRng;
use crate::sync::lock;

/// The maximum number of bytes in flight in one direction, which models the send and receive
/// buffers together.
const PIPE_BYTES_MAX: usize = 256 * 1024;

/// The maximum number of connections waiting to be accepted on one port. Further ones are refused.
const BACKLOG_MAX: usize = 256;

/// The time after which a lost packet is sent again. It doubles with each further loss.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
const RETRANSMISSIONS_MAX: u32 = 9;

/// The network faults other than blocked links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetFaults {
    /// The range from which each packet's delay is drawn. Packets of one connection stay in order.
    pub delay: Range<Duration>,
    /// The probability per 1,000 writes that only a part of the bytes is accepted.
    pub short_write: u64,
    /// The time to look up the host of each new connection.
    pub lookup: Duration,
}

impl Default for NetFaults {
    fn default() -> Self {
        let delay = Duration::from_micros(50)..Duration::from_millis(3);
        Self { delay, short_write: 50, lookup: Duration::ZERO }
    }
}

/// The lasting faults of one host's network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNetFaults {
    /// The hosts whose connections to this one carry nothing, as if a firewall had closed its ports
    /// to them. Its own connections to them work.
    pub closed_to: BTreeSet<HostId>,
    /// The probability per 1,000 that a packet to this host is lost and has to be sent again.
    pub packet_loss: u64,
    /// The time that each lookup of a name takes on this host.
    pub name_server_delay: Duration,
}

/// Identifies one direction of a connection. The ID of the other direction differs in the lowest
/// bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PipeId(u64);

impl PipeId {
    fn reverse(self) -> Self {
        Self(self.0 ^ 1)
    }

    /// Whether the pipe leads to the host that accepted the connection.
    fn is_to_server(self) -> bool {
        self.0 & 1 == 0
    }
}

/// One end of a connection.
pub(super) struct Endpoint {
    pub(super) send: PipeId,
    pub(super) receive: PipeId,
    pub(super) peer: SocketAddr,
    pub(super) local: SocketAddr,
}

/// The result of a connection attempt.
pub(super) enum ConnectResult {
    Connected(Endpoint),
    Refused,
    /// The link is blocked or the host has no power.
    NoResponse,
}

/// The reason why a read returned no bytes.
pub(super) enum ReadError {
    /// The next bytes, close or reset arrive at this time.
    NotUntil(Duration),
    /// The connection is broken.
    Broken(io::ErrorKind),
}

struct Pipe {
    from: HostId,
    to: HostId,
    packets: VecDeque<(Duration, Bytes)>,
    bytes: usize,
    /// The arrival time of the last packet. Later packets do not overtake it.
    last_arrival: Duration,
    /// The time at which the end of the stream arrives, once the writer has shut down.
    eof_at: Option<Duration>,
    /// The time at which the reader sees a connection reset.
    reset_at: Option<Duration>,
    /// Whether the reader has closed. Further writes are discarded and trigger a reset.
    reader_closed: bool,
    /// Whether the writer has closed or died.
    writer_closed: bool,
    /// Whether the receiving host lost power while this connection was open.
    receiver_lost_power: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Default)]
struct ListenQueue {
    backlog: VecDeque<Endpoint>,
    acceptor: Option<Waker>,
}

struct Host {
    name: Arc<str>,
    powered: bool,
    listening: BTreeMap<u16, ListenQueue>,
    next_port: u16,
    faults: HostNetFaults,
}

struct State {
    hosts: Vec<Host>,
    blocked_links: BTreeSet<(HostId, HostId)>,
    pipes: BTreeMap<PipeId, Pipe>,
    next_pipe: u64,
    faults: NetFaults,
    rng: SeededRng,
}

/// The network of a simulation.
pub(super) struct Network {
    state: Mutex<State>,
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl Network {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: Mutex::new(State {
                hosts: Vec::new(),
                blocked_links: BTreeSet::new(),
                pipes: BTreeMap::new(),
                next_pipe: 0,
                faults: NetFaults::default(),
                rng: SeededRng::new(seed, &["net"]),
            }),
        }
    }

    // Hosts and links.

    pub(super) fn add_host(&self, name: Arc<str>) {
        let listening = BTreeMap::new();
        let faults = HostNetFaults::default();
        let host = Host { name, powered: true, listening, next_port: 40_000, faults };
        lock(&self.state).hosts.push(host);
    }

    pub(super) fn host_named(&self, name: &str) -> Option<HostId> {
        let index = lock(&self.state).hosts.iter().position(|host| *host.name == *name)?;
        Some(HostId(u8::try_from(index).expect("the host count fits in u8")))
    }

    pub(super) fn host_at(&self, address: IpAddr) -> Option<HostId> {
        let hosts = u8::try_from(lock(&self.state).hosts.len()).expect("the host count fits in u8");
        (0..hosts).map(HostId).find(|host| host.address() == address)
    }

    pub(super) fn lookup_time(&self) -> Duration {
        lock(&self.state).faults.lookup
    }

    pub(super) fn set_faults(&self, faults: NetFaults) {
        lock(&self.state).faults = faults;
    }

    pub(super) fn name_server_delay(&self, host: HostId) -> Duration {
        lock(&self.state).hosts[host.index()].faults.name_server_delay
    }

    pub(super) fn set_host_faults(&self, host: HostId, faults: HostNetFaults) {
        let state = &mut *lock(&self.state);
        state.hosts[host.index()].faults = faults;
        for pipe in state.pipes.values_mut().filter(|pipe| pipe.to == host) {
            wake(&mut pipe.reader);
        }
    }

    pub(super) fn delay(&self) -> Duration {
        lock(&self.state).delay()
    }

    pub(super) fn block_link(&self, from: HostId, to: HostId) {
        if from != to {
            lock(&self.state).blocked_links.insert((from, to));
        }
    }

    pub(super) fn heal(&self, from: HostId, to: HostId) {
        let state = &mut *lock(&self.state);
        state.blocked_links.remove(&(from, to));
        for pipe in state.pipes.values_mut().filter(|pipe| pipe.from == from && pipe.to == to) {
            wake(&mut pipe.reader);
            wake(&mut pipe.writer);
        }
    }

    /// Whether traffic from one host to another is blocked.
    pub(super) fn is_blocked(&self, from: HostId, to: HostId) -> bool {
        lock(&self.state).blocked_links.contains(&(from, to))
    }

    /// Closes the sockets of a killed process, as its kernel would.
    pub(super) fn process_killed(&self, host: HostId, now: Duration) {
        let state = &mut *lock(&self.state);
        state.hosts[host.index()].listening.clear();
        let outgoing: Vec<PipeId> = state.pipes_from(host);
        for id in outgoing {
            // The kernel resets a socket that has unread bytes, and closes the others normally.
            let has_unread_bytes =
                state.pipes.get(&id.reverse()).is_some_and(|reverse_pipe| reverse_pipe.bytes > 0);
            state.close_endpoint(id, now, has_unread_bytes);
        }
    }

    /// Records that the host has lost power. Its peers receive no close or reset.
    pub(super) fn power_lost(&self, host: HostId) {
        let state = &mut *lock(&self.state);
        let host_state = &mut state.hosts[host.index()];
        host_state.listening.clear();
        host_state.powered = false;
        for id in state.pipes_from(host) {
            let Some(pipe) = state.pipes.get_mut(&id) else { continue };
            pipe.writer_closed = true;
            if let Some(reverse_pipe) = state.pipes.get_mut(&id.reverse()) {
                reverse_pipe.receiver_lost_power = true;
            }
        }
    }

    /// Records that the host has power again. Bytes sent on its old connections trigger a reset.
    pub(super) fn power_restored(&self, host: HostId, now: Duration) {
        let state = &mut *lock(&self.state);
        state.hosts[host.index()].powered = true;
        let stale_pipes: Vec<PipeId> = state
            .pipes
            .iter()
            .filter(|(_, p)| p.to == host && p.receiver_lost_power)
            .map(|(id, _)| *id)
            .collect();
        for id in stale_pipes {
            let Some(pipe) = state.pipes.get_mut(&id) else { continue };
            pipe.reader_closed = true;
            if pipe.bytes > 0 {
                state.reset(id.reverse(), now);
            }
            state.remove_if_closed(id);
        }
    }

    // Listening and connecting.

    pub(super) fn listen(&self, host: HostId, port: u16) -> io::Result<u16> {
        let state = &mut *lock(&self.state);
        let host = &mut state.hosts[host.index()];
        let port = if port == 0 { host.free_port() } else { port };
        if host.listening.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        host.listening.insert(port, ListenQueue::default());
        Ok(port)
    }

    pub(super) fn unlisten(&self, host: HostId, port: u16, now: Duration) {
        let state = &mut *lock(&self.state);
        let Some(queue) = state.hosts[host.index()].listening.remove(&port) else { return };
        for endpoint in queue.backlog {
            state.close_endpoint(endpoint.send, now, true);
        }
    }

    pub(super) fn poll_accept(&self, host: HostId, port: u16, cx: &Context<'_>) -> Poll<Endpoint> {
        let state = &mut *lock(&self.state);
        let queue = state.hosts[host.index()].listening.get_mut(&port);
        let queue = queue.expect("a live process's listener is registered until it is dropped");
        match queue.backlog.pop_front() {
            Some(endpoint) => Poll::Ready(endpoint),
            None => {
                queue.acceptor = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    pub(super) fn connect(&self, from: HostId, to: HostId, port: u16) -> ConnectResult {
        let state = &mut *lock(&self.state);
        let is_blocked =
            state.blocked_links.contains(&(from, to)) || state.blocked_links.contains(&(to, from));
        let is_closed = state.hosts[to.index()].faults.closed_to.contains(&from);
        let is_lost = !state.retransmission_time(to).is_zero();
        if is_blocked || is_closed || is_lost || !state.hosts[to.index()].powered {
            return ConnectResult::NoResponse;
        }
        let listening = state.hosts[to.index()].listening.get(&port);
        if listening.is_none_or(|queue| queue.backlog.len() >= BACKLOG_MAX) {
            return ConnectResult::Refused;
        }
        let client_port = state.hosts[from.index()].free_port();
        let client = SocketAddr::new(from.address(), client_port);
        let server = SocketAddr::new(to.address(), port);
        let (send, receive) = (PipeId(state.next_pipe), PipeId(state.next_pipe + 1));
        state.next_pipe += 2;
        state.pipes.insert(send, Pipe::new(from, to));
        state.pipes.insert(receive, Pipe::new(to, from));
        let queue =
            state.hosts[to.index()].listening.get_mut(&port).expect("the listener was found above");
        queue.backlog.push_back(Endpoint {
            send: receive,
            receive: send,
            peer: client,
            local: server,
        });
        wake(&mut queue.acceptor);
        ConnectResult::Connected(Endpoint { send, receive, peer: server, local: client })
    }

    // Data transfer.

    pub(super) fn read(
        &self,
        id: PipeId,
        now: Duration,
        cx: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Result<Poll<()>, ReadError> {
        let state = &mut *lock(&self.state);
        let Some(pipe) = state.pipes.get_mut(&id) else {
            return Err(ReadError::Broken(io::ErrorKind::ConnectionReset));
        };
        pipe.reader = Some(cx.waker().clone());
        let is_closed =
            id.is_to_server() && state.hosts[pipe.to.index()].faults.closed_to.contains(&pipe.from);
        if is_closed || state.blocked_links.contains(&(pipe.from, pipe.to)) {
            return Ok(Poll::Pending);
        }
        if let Some((time, packet)) = pipe.packets.front_mut() {
            if *time > now {
                return Err(ReadError::NotUntil(*time));
            }
            let read = packet.len().min(buffer.remaining());
            buffer.put_slice(&packet[..read]);
            packet.advance(read);
            if packet.is_empty() {
                pipe.packets.pop_front();
            }
            pipe.bytes -= read;
            wake(&mut pipe.writer);
            return Ok(Poll::Ready(()));
        }
        match (pipe.reset_at, pipe.eof_at) {
            (Some(time), _) if time <= now => {
                Err(ReadError::Broken(io::ErrorKind::ConnectionReset))
            }
            (_, Some(time)) if time <= now => Ok(Poll::Ready(())),
            (Some(time), _) | (None, Some(time)) => Err(ReadError::NotUntil(time)),
            (None, None) => Ok(Poll::Pending),
        }
    }

    pub(super) fn write(
        &self,
        id: PipeId,
        now: Duration,
        cx: &Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let state = &mut *lock(&self.state);
        let (Some(pipe), Some(reverse_pipe)) =
            (state.pipes.get(&id), state.pipes.get(&id.reverse()))
        else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let was_reset = reverse_pipe.reset_at.is_some_and(|time| time <= now)
            && !state.blocked_links.contains(&(reverse_pipe.from, reverse_pipe.to));
        if was_reset || pipe.writer_closed || pipe.eof_at.is_some() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if pipe.reader_closed {
            if !state.blocked_links.contains(&(pipe.from, pipe.to)) {
                state.reset(id.reverse(), now);
            }
            return Poll::Ready(Ok(bytes.len()));
        }
        let free_bytes = PIPE_BYTES_MAX - pipe.bytes;
        let receiver = pipe.to;
        let delay = state.delay() + state.retransmission_time(receiver);
        let short = bytes.len() > 1 && state.rng.chance(state.faults.short_write, 1000);
        let offered = if short { 1 + state.rng.index(bytes.len() - 1) } else { bytes.len() };
        let pipe = state.pipes.get_mut(&id).expect("the pipe was found above");
        if free_bytes == 0 && !bytes.is_empty() {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let written = offered.min(free_bytes);
        if written > 0 {
            pipe.last_arrival = pipe.last_arrival.max(now + delay);
            pipe.packets.push_back((pipe.last_arrival, Bytes::copy_from_slice(&bytes[..written])));
            pipe.bytes += written;
            wake(&mut pipe.reader);
        }
        Poll::Ready(Ok(written))
    }

    /// Shuts down the sending side of a pipe.
    pub(super) fn shutdown(&self, id: PipeId, now: Duration) {
        lock(&self.state).shutdown(id, now);
    }

    /// Resets the connection, and ends the stream that its owner still reads.
    pub(super) fn abort(&self, send: PipeId, now: Duration) {
        let state = &mut *lock(&self.state);
        if let Some(reverse_pipe) = state.pipes.get_mut(&send.reverse()) {
            reverse_pipe.eof_at = Some(now);
            wake(&mut reverse_pipe.reader);
        }
        state.close_endpoint(send, now, true);
    }

    /// Closes the endpoint that sends on this pipe and reads the reverse one.
    pub(super) fn close(&self, send: PipeId, now: Duration) {
        let state = &mut *lock(&self.state);
        let has_unread_bytes =
            state.pipes.get(&send.reverse()).is_some_and(|reverse_pipe| reverse_pipe.bytes > 0);
        state.close_endpoint(send, now, has_unread_bytes);
    }
}

impl Host {
    fn free_port(&mut self) -> u16 {
        self.next_port = self.next_port.checked_add(1).unwrap_or(40_000);
        self.next_port
    }
}

impl Pipe {
    fn new(from: HostId, to: HostId) -> Self {
        Self {
            from,
            to,
            packets: VecDeque::new(),
            bytes: 0,
            last_arrival: Duration::ZERO,
            eof_at: None,
            reset_at: None,
            reader_closed: false,
            writer_closed: false,
            receiver_lost_power: false,
            reader: None,
            writer: None,
        }
    }
}

impl State {
    fn delay(&mut self) -> Duration {
        self.rng.duration(&self.faults.delay)
    }

    /// Returns the time that a packet to `host` loses to retransmissions.
    fn retransmission_time(&mut self, host: HostId) -> Duration {
        let loss = self.hosts[host.index()].faults.packet_loss;
        let losses =
            (0..RETRANSMISSIONS_MAX).take_while(|_| loss > 0 && self.rng.chance(loss, 1000));
        losses.map(|earlier| RETRANSMISSION_TIMEOUT * (1 << earlier)).sum()
    }

    fn pipes_from(&self, host: HostId) -> Vec<PipeId> {
        let if_outgoing = |(id, pipe): (&PipeId, &Pipe)| (pipe.from == host).then_some(*id);
        self.pipes.iter().filter_map(if_outgoing).collect()
    }

    fn shutdown(&mut self, id: PipeId, now: Duration) {
        let delay = self.delay();
        let Some(pipe) = self.pipes.get_mut(&id) else { return };
        pipe.eof_at.get_or_insert(pipe.last_arrival.max(now + delay));
        wake(&mut pipe.reader);
    }

    /// Delivers a reset to the reader of `id`, and wakes that endpoint's blocked writes.
    fn reset(&mut self, id: PipeId, now: Duration) {
        let delay = self.delay();
        if let Some(pipe) = self.pipes.get_mut(&id) {
            pipe.reset_at.get_or_insert(now + delay);
            wake(&mut pipe.reader);
        }
        if let Some(reverse_pipe) = self.pipes.get_mut(&id.reverse()) {
            wake(&mut reverse_pipe.writer);
        }
    }

    /// Closes the endpoint that sends on `send`. The peer sees a reset if `reset` is set, and
    /// otherwise a clean close.
    fn close_endpoint(&mut self, send: PipeId, now: Duration, reset: bool) {
        let Some(pipe) = self.pipes.get_mut(&send) else { return };
        if pipe.writer_closed {
            return;
        }
        pipe.writer_closed = true;
        if reset {
            self.reset(send, now);
        } else {
            self.shutdown(send, now);
        }
        if let Some(reverse_pipe) = self.pipes.get_mut(&send.reverse()) {
            reverse_pipe.reader_closed = true;
            reverse_pipe.packets.clear();
            reverse_pipe.bytes = 0;
            wake(&mut reverse_pipe.writer);
        }
        self.remove_if_closed(send);
    }

    /// Removes a connection once both endpoints are closed.
    fn remove_if_closed(&mut self, id: PipeId) {
        let is_closed = |pipe: Option<&Pipe>| pipe.is_none_or(|pipe| pipe.writer_closed);
        if is_closed(self.pipes.get(&id)) && is_closed(self.pipes.get(&id.reverse())) {
            self.pipes.remove(&id);
            self.pipes.remove(&id.reverse());
        }
    }
}
