//! The broker, connection and request state that is passed to request handlers.

use std::cell::{Cell, OnceCell};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use broker_base::memory::MemoryBudget;
use broker_base::metadata::State;
use broker_base::metrics::ClientGuard;
use broker_base::security::{Identity, Privilege, Session, Throttle};
use broker_base::trace::Span;
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::ProducerIdManager;
use broker_cluster::node::Node;
use broker_coordinators::admission::ConnectionWork;
use broker_coordinators::coordinator::GroupCoordinator;
use broker_replicas::log_manager::LogManager;
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::TieredStorage;
use config::Listener;
use engine::metadata::{Broker, Topic};
use engine::share::ShareSessions;
use engine::{BrokerId, Now};
use tokio::sync::mpsc;
use wire::ownership::Actor;
use wire::{ApiKey, Str, TraceContext, Uuid};

use super::data::producer_watch::ProducerWatch;
use super::settings::LogLevels;
use super::share::SessionOwner;
use super::telemetry::Telemetry;
use super::topics::missing_topics::MissingTopics;
use crate::shard::Shard;

/// Broker-wide state of the request handlers.
pub(crate) struct Apis {
    pub(crate) controller: Arc<ActiveController>,
    /// The budget for records in responses to consumers.
    pub(crate) fetch_memory: MemoryBudget,
    pub(super) producer_ids: ProducerIdManager,
    share_sessions: Mutex<ShareSessions>,
    /// Receives spans, if tracing is enabled.
    pub(crate) collector: OnceLock<mpsc::Sender<Span>>,
    /// Set if the program lets requests change its log levels.
    pub(crate) log_levels: OnceLock<Arc<LogLevels>>,
    pub(crate) telemetry: Telemetry,
    pub(super) missing_topics: MissingTopics,
}

impl Apis {
    pub(crate) fn new(controller: Arc<ActiveController>, fetch_memory: MemoryBudget) -> Self {
        Self {
            controller,
            fetch_memory,
            producer_ids: ProducerIdManager::default(),
            share_sessions: Mutex::default(),
            collector: OnceLock::new(),
            log_levels: OnceLock::new(),
            telemetry: Telemetry::default(),
            missing_topics: MissingTopics::default(),
        }
    }

    pub(crate) fn share_sessions(&self) -> MutexGuard<'_, ShareSessions> {
        self.share_sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The state of one client connection.
pub(crate) struct ConnectionContext {
    pub(super) apis: Arc<Apis>,
    /// The shard that serves the connection.
    pub(crate) shard: Rc<Shard>,
    /// The listener that accepted the connection. Responses contain the addresses advertised for
    /// it.
    pub(crate) listener: Arc<str>,
    /// The client's address.
    pub(crate) peer: SocketAddr,
    pub(crate) session: Session,
    pub(crate) throttle: Throttle,
    /// Whether another broker forwarded the request in an Envelope.
    pub(super) is_forwarded: bool,
    /// The broker that sends heartbeats over this connection, if any.
    pub(crate) heartbeat_broker: Cell<Option<BrokerId>>,
    /// The connection's entry in the client software metrics, once ApiVersions has named the
    /// software.
    pub(crate) client: OnceCell<ClientGuard>,
    /// The client software's name and version, unless they are very long. Metrics may count the
    /// client under another name.
    pub(super) software: OnceCell<(Box<str>, Box<str>)>,
    /// The connection's entry in the old client metrics, once it has used an old API version.
    pub(crate) old_client: OnceCell<ClientGuard>,
    /// Set once the client has done more than find the brokers.
    pub(super) arrival: OnceCell<ClientGuard>,
    pub(super) producer_watch: ProducerWatch,
    pub(crate) validation_work: Arc<ConnectionWork>,
    /// The owner of this connection's share sessions, created by the first ShareFetch.
    pub(super) share_sessions: OnceCell<SessionOwner>,
    /// Whether the transport supports zero-copy sends. TLS does not.
    pub(crate) sends_files: Cell<bool>,
    pub(crate) next_request: Rc<broker_base::net::NextRequest>,
}

impl ConnectionContext {
    pub(crate) fn new(
        apis: Arc<Apis>,
        shard: Rc<Shard>,
        listener: Arc<str>,
        session: Session,
    ) -> Self {
        Self {
            apis,
            shard,
            listener,
            peer: session.address,
            session,
            throttle: Throttle::default(),
            is_forwarded: false,
            heartbeat_broker: Cell::new(None),
            client: OnceCell::new(),
            software: OnceCell::new(),
            old_client: OnceCell::new(),
            arrival: OnceCell::new(),
            producer_watch: ProducerWatch::default(),
            validation_work: Arc::default(),
            share_sessions: OnceCell::new(),
            sends_files: Cell::new(false),
            next_request: Rc::default(),
        }
    }

    /// Creates the context for a forwarded request. `identity` and `address` (IPv4 or IPv6) are
    /// those of the original client.
    pub(crate) fn on_behalf_of(&self, identity: Identity, address: &[u8]) -> Rc<Self> {
        let ip = <[u8; 4]>::try_from(address)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
        let peer = ip.map_or(self.peer, |ip| SocketAddr::new(ip, 0));
        let (apis, shard) = (Arc::clone(&self.apis), Rc::clone(&self.shard));
        let session = Session::new(Arc::clone(&self.session.listener), peer);
        session.set_identity(identity);
        let context = Self::new(apis, shard, Arc::clone(&self.listener), session);
        Rc::new(Self { is_forwarded: true, ..context })
    }

    /// Processes one SASL message.
    pub(crate) async fn authenticate(
        &self,
        message: &[u8],
    ) -> Result<(String, i64), (wire::ErrorCode, auth::Error)> {
        let node = &self.shard.replicas.node;
        let image = node.lifecycle.is_serving().then(|| node.state().image.clone());
        self.session.authenticate(&node.security, image.as_ref(), message).await
    }

    /// Whether the client is trusted like a broker: it uses an internal listener, and no ACLs apply
    /// to it.
    pub(crate) fn is_privileged(&self) -> bool {
        self.session.privilege() != Privilege::Acls && self.is_internal()
    }

    /// The name and version of the client's software.
    pub(super) fn software(&self) -> (&str, &str) {
        self.software.get().map_or(("unknown", "unknown"), |(name, version)| (name, version))
    }

    pub(super) fn is_internal(&self) -> bool {
        self.shard.replicas.node.state().settings.broker.is_internal(&self.listener)
    }
}

#[derive(Clone)]
pub(crate) struct RequestContext {
    pub(crate) context: Rc<ConnectionContext>,
    pub(crate) key: ApiKey,
    /// The API version of the request and its response.
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    /// The client ID from the request header.
    pub(crate) client_id: Option<Str>,
    /// For whom the sender says that it acts. Decisions use [`Self::actor`].
    pub(super) claimed_actor: Option<Rc<Actor>>,
    /// The monotonic time at which the request was fully received.
    pub(crate) received_at: Duration,
    /// The trace context, which is propagated to requests sent to other brokers on this request's
    /// behalf.
    pub(crate) trace: TraceContext,
    /// The ID of the parent span, if any.
    pub(crate) parent_id: Option<u64>,
}

impl RequestContext {
    pub(crate) fn shard(&self) -> &Rc<Shard> {
        &self.context.shard
    }

    pub(crate) fn replicas(&self) -> &Rc<ReplicaManager> {
        &self.shard().replicas
    }

    pub(crate) fn groups(&self) -> &Rc<GroupCoordinator> {
        &self.shard().groups
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.replicas().node
    }

    pub(crate) fn logs(&self) -> &LogManager {
        &self.replicas().logs
    }

    pub(crate) fn tiers(&self) -> &Arc<TieredStorage> {
        &self.shard().remote_log.tiers
    }

    pub(crate) fn controller(&self) -> &Arc<ActiveController> {
        &self.context.apis.controller
    }

    /// Returns the latest cluster state.
    pub(crate) fn state(&self) -> Arc<State> {
        self.node().state()
    }

    pub(crate) fn now(&self) -> Now {
        self.node().now()
    }

    /// Returns the address that `broker` advertises for this client's listener. Returns `None` if
    /// it has no listener of that name, because other listeners are not meant for this client.
    pub(crate) fn address_of(&self, broker: &Broker) -> Option<(Str, i32)> {
        let name = &self.context.listener;
        let listener = broker.listeners.iter().find(|it| *it.name == **name);
        if listener.is_none() && self.state().settings.broker.is_controller_listener(name) {
            // Brokers have no controller listener, so fall back to their inter-broker address.
            return first_address(broker);
        }
        listener.map(host_and_port)
    }
}

/// Returns the inter-broker address of `broker`, which is its first listener.
pub(crate) fn first_address(broker: &Broker) -> Option<(Str, i32)> {
    broker.listeners.first().map(host_and_port)
}

fn host_and_port(listener: &Listener) -> (Str, i32) {
    (Str::from(listener.host.as_str()), i32::from(listener.port))
}

/// Looks up a topic by ID if the request has one, otherwise by name.
pub(crate) fn topic_by_name_or_id<'s>(
    state: &'s State,
    name: &str,
    id: Uuid,
) -> Option<&'s Arc<Topic>> {
    if id.is_zero() { state.image.topic(name) } else { state.image.visible_topic_by_id(id) }
}
