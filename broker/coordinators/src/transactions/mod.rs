//! Transaction handling on one shard: the transaction coordinators, and the requests between
//! coordinators and partition leaders.

mod add_partitions;
mod channel;
mod markers;
mod verification;

use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::memory::MemoryBudget;
use broker_cluster::peer_connections::PeerConnections;
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::Router;
use broker_tier::TieredStorage;
use engine::txn::{Operation, Reply, Request, Transactions};
use wire::ErrorCode;

use self::add_partitions::PartitionCheck;
pub use self::add_partitions::add_partitions;
use self::channel::Channel;
use self::markers::PartitionMarker;
pub use self::markers::{MarkerTarget, write_marker};
use self::verification::Verifications;
pub use self::verification::Writer;
use crate::coordinator::{Coordinator, GroupCoordinator, with_timeout};

/// How long a coordinator record or a marker may take to be replicated before the sender is asked to retry.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The transaction coordinators of one shard.
pub type TransactionCoordinator = Coordinator<Transactions>;

/// The transaction services of one shard.
pub struct TransactionManager {
    pub coordinator: Rc<TransactionCoordinator>,
    replicas: Rc<ReplicaManager>,
    /// Applies the markers for `__consumer_offsets`.
    groups: Rc<GroupCoordinator>,
    peers: Rc<PeerConnections>,
    router: Router<Self>,
    markers: Channel<PartitionMarker>,
    checks: Channel<PartitionCheck>,
    verifications: Verifications,
}

impl TransactionManager {
    pub fn new(
        replicas: &Rc<ReplicaManager>,
        tiers: &Arc<TieredStorage>,
        groups: &Rc<GroupCoordinator>,
        peers: &Rc<PeerConnections>,
        (router, coordinators): (Router<Self>, Router<TransactionCoordinator>),
        memory: MemoryBudget,
    ) -> Rc<Self> {
        Rc::new_cyclic(|manager: &Weak<Self>| {
            let manager = Weak::clone(manager);
            let on_decided = move |term, decision| {
                if let Some(manager) = manager.upgrade() {
                    let supervisor = manager.replicas.node.supervisor.clone();
                    supervisor.spawn_restarting(
                        "transaction-markers",
                        (manager, term, decision),
                        async |(manager, term, decision)| {
                            markers::complete(manager, term, decision).await;
                        },
                    );
                }
            };
            let coordinator = Coordinator::new(
                Rc::clone(replicas),
                Arc::clone(tiers),
                coordinators,
                memory,
                on_decided,
            );
            Self {
                coordinator: Rc::new(coordinator),
                replicas: Rc::clone(replicas),
                groups: Rc::clone(groups),
                peers: Rc::clone(peers),
                router,
                markers: Channel::new(),
                checks: Channel::new(),
                verifications: Verifications::default(),
            }
        })
    }

    /// Runs an operation on this broker's coordinator of `id`, and waits until its result is committed.
    pub async fn request(
        &self,
        id: &str,
        operation: Operation,
        spare_producer_id: Option<i64>,
    ) -> Result<Reply, ErrorCode> {
        let node = &self.replicas.node;
        let is_init = matches!(operation, Operation::Init { .. });
        // InitProducerId may add state only while over a quarter of the memory budget is free. The
        // rest is reserved for the transactions of existing transactional IDs.
        let memory = &self.coordinator.memory;
        let may_grow = memory.free() > if is_init { memory.total() / 4 } else { 0 };
        let request = Request { id: Arc::from(id), operation, spare_producer_id, may_grow };
        let reply = self.coordinator.submit(id, request);
        with_timeout(&*node.world.clock, WRITE_TIMEOUT, reply).await.map_err(|error| error.code())
    }
}
