//! Listeners are bound, and connections come in: they are dealt out to the shards, served within limits, and counted
//! out again.

use std::cell::{Cell, OnceCell, RefCell};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::{BrokerConfig, ConfigError, Listener};
use wire::ApiKey;
use world::tasks::spawn_local;
use world::{Incoming, World};

use crate::api::{self, BETWEEN_BROKERS, Context};
use crate::broker::StartError;
use crate::controller::connection_lost;
use crate::net::{self, Accepted, Limits, accept, serve, until_true};
use crate::shard::{Job, Shard};
use crate::shared::{Refusal, Shared};

/// Requests of one connection that run at once.
const INFLIGHT_MAX: usize = 64;
/// What brokers ask each other has a bound of its own, however little clients may send: a voter that is behind gets all
/// metadata as one request. So large may answers be as well, by which brokers without a vote get them.
const BROKERS_FRAME_BYTES_MAX: usize = 160 << 20;
/// Response bytes that wait for a slow reader before its connection is not read any more.
const OUTPUT_BYTES_MAX: usize = 8 << 20;
/// A request that has begun must be whole by then, unless it comes steadily.
const FRAME_TIME_MAX: Duration = Duration::from_secs(10);
/// Requests go on for so long once their client has closed its side.
const LINGER_MAX: Duration = Duration::from_secs(1);

/// Listeners, by name.
type Bound = Vec<(String, Box<dyn world::Listener>)>;

/// Binds all listeners of a broker.
pub(crate) fn bind(world: &World, broker: &BrokerConfig) -> Result<Bound, StartError> {
    broker
        .listeners
        .iter()
        .map(|listener| {
            let address = SocketAddr::new(bind_address(world, &listener.host)?, listener.port);
            let bound = world
                .net
                .listen(address, broker.socket_listen_backlog_size)
                .map_err(|source| StartError::Listen { address: address.to_string(), source })?;
            Ok((listener.name.clone(), bound))
        })
        .collect()
}

/// The address to bind for `host`. Like Java, it prefers IPv4.
fn bind_address(world: &World, host: &str) -> Result<IpAddr, StartError> {
    match host {
        "" => Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        "localhost" => Ok(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        host => {
            let addresses = world.net.resolve(host).unwrap_or_default().into_iter();
            addresses
                .min_by_key(IpAddr::is_ipv6)
                .ok_or_else(|| StartError::NotAnAddress(host.to_owned()))
        }
    }
}

/// Refuses to form a single-node cluster when `controller.quorum.bootstrap.servers` names another machine.
pub(crate) fn check_controller_is_local(
    world: &World,
    broker: &BrokerConfig,
) -> Result<(), StartError> {
    let Some(controller) = broker.standalone_controller()? else { return Ok(()) };
    let serves_it = |listener: &Listener| {
        match (bind_address(world, &listener.host), bind_address(world, &controller.host)) {
            // Only an address of this machine can be bound.
            (Ok(bound), Ok(named)) if bound.is_unspecified() => {
                world.net.listen(SocketAddr::new(named, 0), 1).is_ok()
            }
            (Ok(bound), Ok(named)) => bound == named,
            _ => false,
        }
    };
    let mut listeners = broker.listeners.iter().filter(|listener| listener.name == controller.name);
    if broker.advertised().contains(&controller) || listeners.any(serves_it) {
        return Ok(());
    }
    let servers = broker.controller_quorum_bootstrap_servers.clone();
    Err(ConfigError::UnknownVoters { servers }.into())
}

/// Binds the listener of probes and metrics, if there is to be one.
pub(crate) fn bind_http(
    world: &World,
    broker: &BrokerConfig,
) -> Result<Option<Box<dyn world::Listener>>, StartError> {
    let address = broker.http_listener.trim();
    if address.is_empty() {
        return Ok(None);
    }
    let listener: Listener =
        format!("HTTP://{address}").parse().map_err(|_| ConfigError::Invalid {
            key: "klamm.http.listener".to_owned(),
            value: address.to_owned(),
            expected: "host:port".to_owned(),
        })?;
    let parsed = SocketAddr::new(bind_address(world, &listener.host)?, listener.port);
    let listen = world.net.listen(parsed, broker.socket_listen_backlog_size);
    let failed = |source| StartError::Listen { address: address.to_owned(), source };
    listen.map(Some).map_err(failed)
}

/// What clients are told: the advertised listeners, or the bound ones with their real ports. The first is the
/// other brokers'.
pub(crate) fn advertised(world: &World, broker: &BrokerConfig, bound: &Bound) -> Vec<Listener> {
    let mut all = broker.advertised_listeners.clone().unwrap_or_else(|| reachable(bound));
    for listener in &mut all {
        if listener.host.is_empty() {
            listener.host = world.net.host_name();
        }
        if listener.port == 0
            && let Some((_, socket)) = bound.iter().find(|(name, _)| *name == listener.name)
        {
            listener.port = socket.local().port();
        }
    }
    let internal = &broker.inter_broker_listener().name;
    all.sort_by_key(|listener| listener.name != *internal);
    all
}

/// The bound listeners, as clients of this machine reach them.
fn reachable(bound: &Bound) -> Vec<Listener> {
    bound
        .iter()
        .map(|(name, listener)| {
            let address = listener.local();
            let host = if address.ip().is_unspecified() {
                tracing::warn!(
                    "advertising 127.0.0.1 to clients; hint: set advertised.listeners to accept \
                     clients on other hosts"
                );
                "127.0.0.1".to_owned()
            } else {
                address.ip().to_string()
            };
            Listener { name: name.clone(), host, port: address.port() }
        })
        .collect()
}

/// Deals connections out to the shards in turn.
pub(crate) async fn accept_on(
    shared: Arc<Shared>,
    name: Arc<str>,
    listener: Box<dyn world::Listener>,
) {
    let mut turn = 0;
    let clock = Arc::clone(&shared.world.clock);
    let dealing = Arc::clone(&shared);
    let serving = accept(listener, &*clock, async move |incoming| {
        let peer = incoming.peer();
        let state = dealing.state();
        if let Err(why) = dealing.connections.enter(peer.ip(), &name, &state.settings.broker) {
            dealing.connections.refuse(why);
            tracing::warn!(
                %peer,
                "connection refused: max.connections or max.connections.per.ip reached"
            );
            return;
        }
        turn = (turn + 1) % dealing.shards();
        let name = Arc::clone(&name);
        let job: Job = Box::new(move |shard| {
            spawn_local(serve_on(Rc::clone(shard), name, incoming));
        });
        dealing.shard(turn).send(job);
    });
    let mut stopping = shared.stopping();
    tokio::select! {
        biased;
        () = until_true(&mut stopping) => {}
        () = serving => {}
    }
}

async fn serve_on(shard: Rc<Shard>, listener: Arc<str>, incoming: Box<dyn Incoming>) {
    let shared = Arc::clone(&shard.shared);
    let peer = incoming.peer();
    let _left = LeaveOnDrop { shared: Arc::clone(&shared), peer: peer.ip() };
    let stream = match incoming.open() {
        Ok(stream) => stream,
        Err(error) => {
            tracing::debug!(%peer, %error, "cannot open the connection");
            return;
        }
    };
    let is_internal = shared.state().settings.broker.is_internal(&listener);
    let accepted = Accepted {
        stream,
        governor: if is_internal { shared.governor.internal() } else { shared.governor.clone() },
        scratch: Rc::clone(&shard.scratch),
        limits: limits(&shared.state().settings.broker, is_internal),
        stopping: shared.stopping(),
    };
    let context = Rc::new(Context {
        shard,
        listener,
        peer,
        heartbeats_of: Cell::new(None),
        client: OnceCell::new(),
        old_client: OnceCell::new(),
        awaited: RefCell::default(),
    });
    let end = serve(accepted, &*shared.world.clock, |frame| api::start(&context, frame)).await;
    if let Some(broker) = context.heartbeats_of.get() {
        connection_lost(&shared, broker);
    }
    let why = match &end {
        net::End::Client | net::End::Idle => {
            tracing::trace!(%peer, %end, "connection ended");
            return;
        }
        // Who has left, also in the middle of a frame, was not refused.
        net::End::Io(error) | net::End::Frame(net::FrameError::Io(error)) => {
            tracing::debug!(%peer, %error, "connection ended");
            return;
        }
        net::End::SlowFrame => Refusal::SlowFrame,
        net::End::Refused(_) => Refusal::Request,
        net::End::Reset(_) => Refusal::Starting,
        net::End::Frame(net::FrameError::Size { .. }) => Refusal::Frame,
    };
    shared.connections.refuse(why);
    tracing::info!(%peer, reason = %end, "connection closed");
}

/// Counts the connection out, also when its task is dropped.
struct LeaveOnDrop {
    shared: Arc<Shared>,
    peer: IpAddr,
}

impl Drop for LeaveOnDrop {
    fn drop(&mut self) {
        self.shared.connections.leave(self.peer);
    }
}

/// Whether brokers ask each other this.
fn is_of_brokers(key: i16) -> bool {
    // Followers ask as consumers do, for thousands of partitions at once.
    BETWEEN_BROKERS.iter().chain(&[ApiKey::Fetch]).any(|known| known.number() == key)
}

fn limits(broker: &BrokerConfig, is_internal: bool) -> Limits {
    let idle = u64::try_from(broker.connections_max_idle_ms).unwrap_or(u64::MAX);
    let frame_bytes_max = usize::try_from(broker.socket_request_max_bytes).unwrap_or(0);
    Limits {
        frame_bytes_max: Rc::new(move |key| match is_internal && is_of_brokers(key) {
            true => frame_bytes_max.max(BROKERS_FRAME_BYTES_MAX),
            false => frame_bytes_max,
        }),
        inflight_max: INFLIGHT_MAX,
        output_bytes_max: OUTPUT_BYTES_MAX,
        idle_max: Duration::from_millis(idle),
        frame_time_max: FRAME_TIME_MAX,
        linger_max: LINGER_MAX,
    }
}
