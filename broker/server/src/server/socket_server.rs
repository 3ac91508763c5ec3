//! Accepts connections within their quotas, assigns them to shards round-robin, and serves them.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::memory::{MemoryBudget, MemoryPool, Share};
use broker_base::net::{
    self, AcceptedConnection, ConnectionQuotas, Limits, Migration, RejectReason, serve, until_true,
};
use broker_base::security::Session;
use broker_cluster::controller::{ActiveController, connection_lost};
use broker_cluster::node::Node;
use broker_replicas::router::{Job, Router};
use bytes::BytesMut;
use config::BrokerConfig;
use wire::ApiKey;
use world::net::accept;
use world::tasks::spawn_local;
use world::{Closer, Incoming};

use super::authentication::{self, LOGIN_BYTES_MAX, Transport};
use super::disconnects::ShardConnections;
use crate::api::{self, Apis, BETWEEN_BROKERS, ConnectionContext};
use crate::shard::Shard;

/// The maximum number of requests in flight on one connection.
const INFLIGHT_MAX: usize = 64;

/// The size limit of inter-broker requests, however low the limit for clients is. A lagging voter
/// receives the whole metadata snapshot in one request, and observers receive it in a response of
/// the same size.
const INTER_BROKER_FRAME_BYTES_MAX: usize = 160 << 20;

/// The number of unsent response bytes at which a connection is no longer read.
const OUTPUT_BYTES_MAX: usize = 8 << 20;

/// The time within which a started request must arrive, unless it makes steady progress.
const FRAME_TIME_MAX: Duration = Duration::from_secs(10);

/// How long requests continue after their client has closed its side.
const LINGER_MAX: Duration = Duration::from_secs(1);

/// The state that all listeners share.
pub(super) struct SocketServer {
    pub(super) node: Arc<Node>,
    pub(super) connections: Arc<ConnectionQuotas>,
    pub(super) on_shards: ShardConnections,
    pub(super) request_memory: MemoryPool,
    pub(super) shards: Router<Shard>,
    pub(super) apis: Arc<Apis>,
}

impl SocketServer {
    pub(super) fn new(controller: &Arc<ActiveController>, shards: Router<Shard>) -> Self {
        let (node, state) = (Arc::clone(&controller.node), controller.node.state());
        let (broker, disk) = (&state.settings.broker, &*node.world.disk);
        let request_memory = MemoryPool::new(Share::Requests.bytes(broker, disk));
        let fetch_memory = MemoryBudget::new(Share::Responses.bytes(broker, disk));
        let apis = Arc::new(Apis::new(Arc::clone(controller), fetch_memory));
        let connections =
            Arc::new(ConnectionQuotas::new(node.world.tasks.usage().map(|it| it.open_files_max)));
        Self {
            node,
            connections,
            on_shards: ShardConnections::default(),
            request_memory,
            shards,
            apis,
        }
    }
}

/// Accepts the connections of one listener, and assigns them to the shards round-robin. Those of an
/// internal listener begin on `control_shard`.
pub(super) async fn accept_on(
    server: Arc<SocketServer>,
    control_shard: Rc<Shard>,
    name: Arc<str>,
    listener: Box<dyn world::Listener>,
) {
    let mut next_shard = 0;
    let clock = Arc::clone(&server.node.world.clock);
    let acceptor = Arc::clone(&server);
    let serving = accept(listener, &*clock, async move |incoming| {
        let peer = incoming.peer();
        let state = acceptor.node.state();
        let Some(delay) = limit_rate(&acceptor.node, &name, peer.ip()).await else {
            return acceptor.connections.record_rejection(RejectReason::Rate);
        };
        if let Err(reason) =
            acceptor.connections.try_acquire(peer.ip(), &name, &state.settings.broker)
        {
            acceptor.connections.record_rejection(reason);
            let limiter = &control_shard.log_limiters.refused_connection;
            if let Some(suppressed) = limiter.try_acquire(acceptor.node.now().tick) {
                tracing::warn!(
                    %peer,
                    left_out = (suppressed > 0).then_some(suppressed),
                    "connection refused: max.connections, max.connections.per.ip or a quarter of \
                     the open-file limit reached"
                );
            }
            return;
        }
        next_shard = (next_shard + 1) % acceptor.shards.len();
        let mut guard = ConnectionGuard {
            server: Arc::clone(&acceptor),
            peer: peer.ip(),
            default_shard: next_shard,
            closer: Some(incoming.closer()),
            key: None,
        };
        let name = Arc::clone(&name);
        if state.settings.broker.is_internal(&name) {
            // Ends with the connection.
            spawn_local(serve_on(guard, Rc::clone(&control_shard), name, incoming, delay));
            // Heartbeats must not wait behind a whole backlog of handshakes.
            tokio::task::yield_now().await;
        } else if guard.enter_shard() {
            let job: Job<Shard> = Box::new(move |shard| {
                // Ends with the connection.
                spawn_local(serve_on(guard, Rc::clone(shard), name, incoming, delay));
            });
            acceptor.shards.shard(next_shard).send(job);
        } else if let Ok(stream) = incoming.open() {
            stream.set_reset_on_close(true);
        }
    });
    let mut stopping = server.node.lifecycle.stopping();
    tokio::select! {
        biased;
        () = until_true(&mut stopping) => {}
        () = serving => {}
    }
}

/// Applies the connection rate quotas. Returns the connection's delay, or `None` if it must be closed.
pub(super) async fn limit_rate(node: &Node, listener: &str, address: IpAddr) -> Option<Duration> {
    let (state, quotas, clock) = (node.state(), &node.security.quotas, &node.world.clock);
    if !state.settings.broker.limits_connections(listener) {
        return Some(Duration::ZERO);
    }
    let is_super = node
        .security
        .listeners
        .iter()
        .any(|it| it.settings.is_super && it.settings.name == listener);
    let delay = match is_super {
        true => Duration::ZERO,
        false => quotas.connect(&state.image.security().quotas, address, clock.tick())?,
    };
    let accept_delay =
        quotas.accept(state.settings.broker.max_connection_creation_rate, clock.tick());
    if !accept_delay.is_zero() {
        clock.sleep(accept_delay).await;
    }
    Some(delay)
}

async fn serve_on(
    guard: ConnectionGuard,
    shard: Rc<Shard>,
    listener: Arc<str>,
    incoming: Box<dyn Incoming>,
    delay: Duration,
) {
    let peer = incoming.peer();
    let server = Arc::clone(&guard.server);
    let stream = match incoming.open() {
        Ok(stream) => stream,
        Err(error) => {
            tracing::debug!(%peer, %error, "cannot open the connection");
            return;
        }
    };
    set_buffer_sizes(&*stream, &server.node.state().settings.broker);
    if !delay.is_zero() {
        server.node.world.clock.sleep(delay).await;
    }
    let session = Session::new(server.node.security.listener(&listener), peer);
    let context =
        Rc::new(ConnectionContext::new(Arc::clone(&server.apis), shard, listener, session));
    match Box::pin(authentication::establish(&server.node, &context, stream)).await {
        Ok((stream, transport)) => run(guard, context, stream, transport, BytesMut::new()).await,
        Err(reason) => report_close(&server, &context, &reason),
    }
}

fn set_buffer_sizes(stream: &dyn world::Stream, broker: &BrokerConfig) {
    let size = |bytes: i32| usize::try_from(bytes).ok().filter(|bytes| *bytes > 0);
    stream.set_buffer_sizes(
        size(broker.socket_send_buffer_bytes),
        size(broker.socket_receive_buffer_bytes),
    );
}

fn report_close(server: &SocketServer, context: &ConnectionContext, reason: &net::CloseReason) {
    let peer = context.peer;
    if let Some(broker) = context.heartbeat_broker.get() {
        connection_lost(&server.apis.controller, broker);
    }
    let rejection = match reason {
        net::CloseReason::Client | net::CloseReason::Idle => {
            tracing::trace!(%peer, end = %reason, "connection ended");
            return;
        }
        // A client that disconnects, even in the middle of a frame, is not counted as rejected.
        net::CloseReason::Io(error) | net::CloseReason::Frame(net::FrameError::Io(error)) => {
            tracing::debug!(%peer, %error, "connection ended");
            return;
        }
        // The audit log has the reason, at a limited rate.
        net::CloseReason::Unauthenticated => {
            return server.connections.record_rejection(RejectReason::Authentication);
        }
        net::CloseReason::LoginTimeout => {
            return server.connections.record_rejection(RejectReason::LoginTimeout);
        }
        net::CloseReason::SlowFrame => RejectReason::SlowFrame,
        net::CloseReason::Rejected(_) => RejectReason::BadRequest,
        net::CloseReason::Reset(_) => RejectReason::Starting,
        net::CloseReason::Frame(net::FrameError::Size { .. }) => RejectReason::BadFrame,
    };
    server.connections.record_rejection(rejection);
    let limiter = match reason {
        net::CloseReason::Rejected(_) => &context.shard.log_limiters.bad_request,
        _ => &context.shard.log_limiters.bad_frame,
    };
    if matches!(reason, net::CloseReason::Reset(_)) {
        // Clients retry many times a second, which would bury the reason for a slow start.
        tracing::debug!(%peer, reason = %reason, "connection closed");
    } else if let Some(suppressed) = limiter.try_acquire(server.node.now().tick) {
        let left_out = (suppressed > 0).then_some(suppressed);
        tracing::info!(%peer, reason = %reason, left_out, "connection closed");
    }
}

/// Serves the requests of an identified client on this shard.
async fn run(
    guard: ConnectionGuard,
    context: Rc<ConnectionContext>,
    stream: Box<dyn world::Stream>,
    mut transport: Transport,
    buffered: BytesMut,
) {
    let (server, node) = (&guard.server, &guard.server.node);
    let is_internal = context.is_privileged();
    context.sends_files.set(stream.sends_files());
    let accepted = AcceptedConnection {
        stream,
        buffered,
        placement: context.placement(guard.default_shard),
        request_memory: if is_internal {
            server.request_memory.internal()
        } else {
            server.request_memory.clone()
        },
        buffers: Rc::clone(&context.shard.frame_buffers),
        limits: limits(&node.state().settings.broker, is_internal),
        stopping: node.lifecycle.stopping(),
        next_request: Rc::clone(&context.next_request),
        muted_until: Rc::clone(&context.throttle.muted_until),
    };
    let result = tokio::select! {
        biased;
        reason = authentication::revocation(node, &context.session, &mut transport) => Err(reason),
        result = serve(accepted, &*node.world.clock, |frame| api::start(&context, frame)) => result,
    };
    match result {
        Ok(migration) => migrate(guard, context, migration, transport),
        Err(reason) => report_close(server, &context, &reason),
    }
}

/// Continues a connection of the control thread on a shard.
fn migrate(
    mut guard: ConnectionGuard,
    context: Rc<ConnectionContext>,
    migration: Migration,
    transport: Transport,
) {
    let Migration { shard, stream, buffered } = migration;
    if !guard.enter_shard() {
        return stream.set_reset_on_close(true);
    }
    let context = Rc::into_inner(context).expect("no request is running").detach();
    let shards = guard.server.shards.clone();
    shards.shard(shard).send(Box::new(move |shard| {
        let context = Rc::new(context.attach(Rc::clone(shard)));
        // Ends with the connection.
        spawn_local(run(guard, context, stream, transport, buffered));
    }));
}

/// Releases the connection's quota on drop, even if its task is canceled.
struct ConnectionGuard {
    server: Arc<SocketServer>,
    peer: IpAddr,
    /// The shard that the connection goes to, unless it is a follower's.
    default_shard: usize,
    /// Set until the connection is passed to a shard.
    closer: Option<Box<dyn Closer>>,
    /// Its key in [`SocketServer::on_shards`] from then on.
    key: Option<u64>,
}

impl ConnectionGuard {
    /// Records that the connection is passed to a shard. Returns `false` if it has to be refused.
    fn enter_shard(&mut self) -> bool {
        let closer = self.closer.take().expect("a connection moves to a shard once");
        self.key = self.server.on_shards.add(closer, self.server.node.world.clock.tick());
        if self.key.is_none() {
            self.server.connections.record_rejection(RejectReason::Degraded);
        }
        self.key.is_some()
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.server.on_shards.remove(key);
        }
        self.server.connections.release(self.peer);
    }
}

/// Whether brokers send this API to each other.
fn is_inter_broker(key: i16) -> bool {
    // Followers use the same Fetch API as consumers, for thousands of partitions at once.
    BETWEEN_BROKERS.iter().chain(&[ApiKey::Fetch]).any(|it| it.number() == key)
}

fn limits(broker: &BrokerConfig, is_internal: bool) -> Limits {
    let idle = u64::try_from(broker.connections_max_idle_ms).unwrap_or(u64::MAX);
    let frame_bytes_max = usize::try_from(broker.socket_request_max_bytes).unwrap_or(0);
    Limits {
        frame_bytes_max: Rc::new(move |key| match is_internal && is_inter_broker(key) {
            true => frame_bytes_max.max(INTER_BROKER_FRAME_BYTES_MAX),
            false if key == ApiKey::SaslAuthenticate.number() => LOGIN_BYTES_MAX,
            false => frame_bytes_max,
        }),
        inflight_max: INFLIGHT_MAX,
        output_bytes_max: OUTPUT_BYTES_MAX,
        idle_max: Duration::from_millis(idle),
        frame_time_max: FRAME_TIME_MAX,
        linger_max: LINGER_MAX,
    }
}
