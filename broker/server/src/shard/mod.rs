//! A shard: one thread with its partition table and the services that run on it.
//!
//! This module builds the services and passes changes of the partition table on to them.

mod inbox;
mod tasks;
mod thread;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::log_limiter::LogLimiters;
use broker_base::memory::{MemoryBudget, Share};
use broker_base::net::FrameBuffers;
use broker_base::trace::Tracer;
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::{BrokerLifecycle, ControllerChannel};
use broker_cluster::peer_connections::PeerConnections;
use broker_coordinators::admission::{Admission, Decompressor};
use broker_coordinators::coordinator::GroupCoordinator;
use broker_coordinators::registry::{self, Registry};
use broker_coordinators::share::{ShareDependencies, SharePartitions};
use broker_coordinators::transactions::TransactionManager;
use broker_mirror::{MirrorLeaders, Mirrors};
use broker_replicas::log_manager::LogManager;
use broker_replicas::partition::{DirtyPartitions, PartitionRef};
use broker_replicas::replica_manager::{Checkpoints, PartitionListener, ReplicaManager, Throttles};
use broker_replicas::router::Router;
use broker_tier::{RemoteLogManager, TieredStorage, reset_to_remote_end};
use broker_transfer::replication::FetcherManager;
use config::BrokerConfig;
use engine::fetch_session::{FetchSessions, SessionConfig};
use engine::metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use engine::{Offset, TopicId};
use world::clock::LocalFuture;

pub(crate) use self::inbox::{Routers, inboxes};
pub(crate) use self::thread::{PendingShard, RunningShards, load_shards, start_shards};

/// The broker-wide components that a new shard distributes among its services.
#[derive(Clone)]
pub(crate) struct ShardBuilder {
    pub(crate) logs: Arc<LogManager>,
    pub(crate) membership: Arc<BrokerLifecycle>,
    pub(crate) throttles: Arc<Throttles>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) controller: Arc<ActiveController>,
    pub(crate) tiers: Arc<TieredStorage>,
    pub(crate) group_memory: MemoryBudget,
    pub(crate) offset_memory: MemoryBudget,
    pub(crate) transaction_memory: MemoryBudget,
    pub(crate) registry: Option<Arc<Registry>>,
    pub(crate) decompressor: Arc<Decompressor>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) routers: Routers,
}

impl ShardBuilder {
    /// Builds the shard of the control thread. It has no partitions and no tasks, so nothing makes
    /// it wait for the disk. Connections of the internal listeners begin there (`api/placement.rs`).
    pub(crate) fn build_for_control_thread(self) -> Rc<Shard> {
        let index = self.routers.shards.len();
        let shard = self.build(index);
        // Its requests are few and small.
        *shard.frame_buffers.borrow_mut() = FrameBuffers::new(0);
        shard
    }

    fn build(self, index: usize) -> Rc<Shard> {
        let state = self.logs.node.state();
        let broker = &state.settings.broker;
        let frame_budget = Share::FrameBuffers.bytes(broker, &*self.logs.node.world.disk)
            / self.routers.shards.len();
        let slots = usize::try_from(broker.max_incremental_fetch_session_cache_slots).unwrap_or(0);
        let sessions = SessionConfig {
            max_sessions: slots.div_ceil(self.routers.shards.len()),
            ..SessionConfig::default()
        };
        Rc::new_cyclic(|shard: &Weak<Shard>| {
            let replicas = ReplicaManager::new(
                index,
                self.logs,
                self.membership,
                self.throttles,
                self.checkpoints,
                Weak::<Shard>::clone(shard),
            );
            let Self { tiers, registry, routers, .. } = self;
            let channel = Rc::new(ControllerChannel::new(&self.controller));
            let peers = Rc::new(PeerConnections::new(&replicas.node));
            let remote_log = Rc::new(RemoteLogManager::new(
                Rc::clone(&replicas),
                Arc::clone(&tiers),
                self.controller,
            ));
            let groups = GroupCoordinator::for_groups(
                &replicas,
                Arc::clone(&tiers),
                routers.groups,
                self.group_memory,
                self.offset_memory,
            );
            let transactions = TransactionManager::new(
                &replicas,
                &tiers,
                &groups,
                &peers,
                (routers.transactions, routers.transaction_coordinators),
                self.transaction_memory,
            );
            let admission = Admission::new(
                &replicas,
                &groups,
                &transactions,
                registry.clone(),
                self.decompressor,
                routers.admission,
            );
            let mirrors = MirrorLeaders::new(&replicas, &tiers, self.mirrors);
            let share = ShareDependencies {
                replicas: Rc::clone(&replicas),
                tiers,
                groups: Rc::clone(&groups),
                admission: Rc::clone(&admission),
                controller: Rc::clone(&channel),
                peers,
            };
            Shard {
                share: SharePartitions::new(share, routers.share),
                replication: FetcherManager::new(Rc::clone(&replicas), Rc::clone(&remote_log)),
                tracer: Tracer::new(&*replicas.node.world.rng, broker),
                log_limiters: LogLimiters::default(),
                frame_buffers: Rc::new(RefCell::new(FrameBuffers::new(frame_budget))),
                sessions: RefCell::new(FetchSessions::new(sessions)),
                dirty_partitions: RefCell::default(),
                router: routers.shards,
                replicas,
                groups,
                transactions,
                admission,
                mirrors,
                registry,
                remote_log,
                channel,
            }
        })
    }
}

/// The services of one shard. Lives in an [`Rc`] on its thread.
pub(crate) struct Shard {
    pub(crate) replicas: Rc<ReplicaManager>,
    pub(crate) groups: Rc<GroupCoordinator>,
    pub(crate) transactions: Rc<TransactionManager>,
    pub(crate) admission: Rc<Admission>,
    pub(crate) share: Rc<SharePartitions>,
    pub(crate) mirrors: Rc<MirrorLeaders>,
    /// `None` while the schema registry is off.
    pub(crate) registry: Option<Arc<Registry>>,
    replication: FetcherManager,
    pub(crate) remote_log: Rc<RemoteLogManager>,
    pub(crate) router: Router<Self>,
    /// Carries this shard's client requests to the active controller.
    pub(crate) channel: Rc<ControllerChannel>,
    pub(crate) tracer: Tracer,
    pub(crate) log_limiters: LogLimiters,
    /// The read buffers that this shard's connections share.
    pub(crate) frame_buffers: Rc<RefCell<FrameBuffers>>,
    /// The incremental fetch sessions of this shard's connections (KIP-227).
    pub(crate) sessions: RefCell<FetchSessions>,
    /// The changed partitions of each fetch session, by session id.
    pub(crate) dirty_partitions: RefCell<BTreeMap<i32, Arc<DirtyPartitions>>>,
}

impl Shard {
    pub(crate) fn is_on_control_thread(&self) -> bool {
        self.replicas.index == self.router.len()
    }

    pub(crate) fn registry_log(&self) -> registry::Log {
        registry::Log {
            replicas: Rc::clone(&self.replicas),
            tiers: Arc::clone(&self.remote_log.tiers),
        }
    }

    /// Runs `work` on the shard that owns a partition. Returns `None` if that shard has stopped.
    pub(crate) async fn on_owner<R: Send + 'static>(
        self: &Rc<Self>,
        id: PartitionId,
        work: impl FnOnce(&Rc<Self>) -> R + Send + 'static,
    ) -> Option<R> {
        self.replicas.call_owner(self, &self.router, id, work).await
    }
}

impl PartitionListener for Shard {
    fn on_changed(&self, partition: &PartitionRef) {
        let (id, key, is_leader, topic) = {
            let partition = partition.borrow();
            let topic = Arc::clone(&partition.name().topic);
            (partition.id(), partition.fetcher_key(), partition.is_leader(), topic)
        };
        self.replication.assign(partition, key);
        reset_to_remote_end(&self.remote_log, partition);
        self.mirrors.on_changed(partition);
        let epoch = partition.borrow().leader_epoch();
        // Workers cannot acknowledge the jobs of a deleted topic, so their locks must not expire.
        let serves_queues = is_leader && !partition.borrow().settings().is_deleted;
        self.share.follow_leadership(id, serves_queues.then_some(epoch));
        match &*topic {
            CONSUMER_OFFSETS => self.groups.on_leadership_change(id, is_leader),
            TRANSACTION_STATE => self.transactions.coordinator.on_leadership_change(id, is_leader),
            _ => {}
        }
    }

    fn on_removed(&self, partition: &PartitionRef) {
        let id = partition.borrow().id();
        self.replication.assign(partition, None);
        self.groups.on_leadership_change(id, false);
        self.transactions.coordinator.on_leadership_change(id, false);
        self.share.follow_leadership(id, None);
    }

    fn on_truncated(&self, id: PartitionId) {
        self.replication.refetch(id);
    }

    fn on_topics_deleted(&self, topics: &[(Arc<str>, TopicId)]) {
        self.groups.topics_deleted(topics);
        self.remote_log.tiers.reader.evict_topics(topics.iter().map(|(_, id)| *id));
    }

    fn on_settings(&self, broker: &BrokerConfig) {
        self.tracer.configure(broker);
    }

    fn upload_error(&self) -> Option<String> {
        self.remote_log.tiers.upload_error()
    }

    fn has_bucket_lost(&self, id: PartitionId, offsets: Range<Offset>) -> LocalFuture<bool> {
        let tiers = Arc::clone(&self.remote_log.tiers);
        Box::pin(async move { tiers.auditor.first_to_keep(id, offsets).await.is_some() })
    }
}
