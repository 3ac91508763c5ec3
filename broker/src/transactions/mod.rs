//! Transaction handling on one shard: the transaction coordinators, and the requests between
//! coordinators and partition leaders.

mod add_partitions;
mod channel;
mod markers;
mod verification;

use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use engine::txn::{Operation, Reply, Request, Transactions};
use wire::ErrorCode;

use self::add_partitions::PartitionCheck;
use self::channel::Channel;
use self::markers::PartitionMarker;
use self::verification::Verifications;
use crate::coordinator::{Coordinator, GroupCoordinator, with_timeout};
use crate::errors::KafkaCode;
use crate::memory::MemoryBudget;
use crate::peer_connections::PeerConnections;
use crate::replica_manager::ReplicaManager;
use crate::router::Router;
use crate::tier::TieredStorage;

pub(crate) use self::add_partitions::add_partitions;
pub(crate) use self::markers::{MarkerTarget, write_marker};
pub(crate) use self::verification::Writer;

/// How long a coordinator record or a marker may take to be replicated before the sender is asked to retry.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The transaction coordinators of one shard.
pub(crate) type TransactionCoordinator = Coordinator<Transactions>;

/// The transaction services of one shard.
pub(crate) struct TransactionManager {
    pub(crate) coordinator: Rc<TransactionCoordinator>,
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
    pub(crate) fn new(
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
    pub(crate) async fn request(
        &self,
        id: &str,
        operation: Operation,
        spare_producer_id: Option<i64>,
    ) -> Result<Reply, ErrorCode> {
        let node = &self.replicas.node;
        let is_init = matches!(operation, Operation::Init { .. });
        // Open transactions can still end after the feature is disabled.
        if (is_init || matches!(operation, Operation::Add(..)))
            && !node.state().image.has_transactions()
        {
            return Err(ErrorCode::UnsupportedVersion);
        }
        // InitProducerId may add state only while over a quarter of the memory budget is free. The
        // rest is reserved for the transactions of existing transactional IDs.
        let memory = &self.coordinator.memory;
        let may_grow = memory.free() > if is_init { memory.total() / 4 } else { 0 };
        let request = Request { id: Arc::from(id), operation, spare_producer_id, may_grow };
        let reply = self.coordinator.submit(id, request);
        with_timeout(&*node.world.clock, WRITE_TIMEOUT, reply).await.map_err(|error| error.code())
    }
}
