//! A shard's part in transactions: its coordinators, and the traffic between coordinators and partition leaders.

mod add_partitions;
mod channel;
mod markers;
mod verification;

use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use engine::metadata::TRANSACTION_STATE;
use engine::txn::{Operation, Reply, Request, Transactions};
use wire::ErrorCode;
use world::tasks::spawn_local;

use self::add_partitions::PartitionCheck;
use self::channel::Channel;
use self::markers::PartitionMarker;
use self::verification::Verifications;
use super::Shard;
use crate::coordinator::{Coordinator, Unavailable, partition_for, within};
use crate::errors::KafkaCode;
use crate::memory::Allowance;
use crate::replica_manager::ReplicaManager;
use crate::tier::Tiers;

pub(crate) use self::add_partitions::add_partitions;
pub(super) use self::channel::leader_of;
pub(crate) use self::markers::write_marker;
pub(crate) use self::verification::{Writer, append, commit_offsets};

/// How long a coordinator record or a marker may take to be replicated before the sender is asked to retry.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The transaction services of one shard.
pub(crate) struct TransactionServices {
    pub(crate) coordinator: Coordinator<Transactions>,
    markers: Channel<PartitionMarker>,
    checks: Channel<PartitionCheck>,
    verifications: Verifications,
}

impl TransactionServices {
    pub(super) fn new(
        shard: &Weak<Shard>,
        replicas: &Rc<ReplicaManager>,
        tiers: &Arc<Tiers>,
        memory: Allowance,
    ) -> Self {
        let shard = Weak::clone(shard);
        let on_decided = move |term, decision| {
            if let Some(shard) = shard.upgrade() {
                spawn_local(markers::complete(shard, term, decision));
            }
        };
        Self {
            coordinator: Coordinator::new(
                Rc::clone(replicas),
                Arc::clone(tiers),
                memory,
                on_decided,
            ),
            markers: Channel::new(),
            checks: Channel::new(),
            verifications: Verifications::new(),
        }
    }
}

/// Runs an operation on this broker's coordinator of `id`, and waits until its result is committed.
pub(crate) async fn ask(
    here: &Rc<Shard>,
    id: &str,
    operation: Operation,
    spare_producer_id: Option<i64>,
) -> Result<Reply, ErrorCode> {
    let node = &here.replicas.node;
    let is_init = matches!(operation, Operation::Init { .. });
    // Open transactions can still end after the feature is disabled.
    if (is_init || matches!(operation, Operation::Add(..)))
        && !node.state().image.has_transactions()
    {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition =
        partition_for(&node.state(), TRANSACTION_STATE, id).ok_or(ErrorCode::NotCoordinator)?;
    // New ids leave a quarter of the budget for the transactions of existing ones.
    let memory = &here.transactions.coordinator.memory;
    let may_grow = memory.free() > if is_init { memory.total() / 4 } else { 0 };
    let request = Request { id: Arc::from(id), operation, spare_producer_id, may_grow };
    let reply = async {
        let sent = here.on_owner(partition, move |shard| {
            shard.transactions.coordinator.runtime(partition)?.ask(request)
        });
        let receiver = sent.await.unwrap_or(Err(Unavailable::NotCoordinator))?;
        receiver.await.unwrap_or(Err(Unavailable::NotCoordinator))
    };
    within(&*node.world.clock, WRITE_TIMEOUT, reply).await.map_err(|error| error.code())
}
