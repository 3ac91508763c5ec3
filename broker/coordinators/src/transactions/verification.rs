//! Confirms with the coordinator that a partition belongs to a transaction, before the first write to it (KIP-890).
//!
//! Otherwise a late write could open a transaction that no marker ever ends. A marker or a change of leader during the
//! check invalidates its result.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use broker_base::ids::PartitionId;
use broker_replicas::partition::{Acks, AppendRejection};
use engine::ProducerEpoch;
use engine::log::SequenceError;
use engine::log::admit::Origin;
use engine::metadata::TRANSACTION_STATE;
use storage::AppendError;
use wire::{ErrorCode, Str};

use super::TransactionManager;
use super::add_partitions::PartitionCheck;
use crate::coordinator::partition_for;

/// The maximum number of checks for one write. After that, the client has to retry.
const ATTEMPTS_MAX: usize = 3;

/// The producer of a transactional write.
#[derive(Clone, PartialEq, Eq)]
pub struct Writer {
    pub transactional_id: Str,
    pub producer: ProducerEpoch,
    /// Transaction version 2: the leader adds the partition on the producer's behalf.
    pub adds_partition: bool,
}

/// A partition and a producer id.
type Key = (PartitionId, i64);

/// The checks in progress on one shard.
#[derive(Default)]
pub(super) struct Verifications(RefCell<BTreeMap<Key, Pending>>);

#[derive(Default)]
struct Pending {
    checks: usize,
    /// The markers that were appended since the first of these checks began.
    markers: u64,
}

/// While this guard exists, the markers of one producer in one partition are counted.
struct MarkerWatch<'a>(&'a Verifications, Key);

impl Verifications {
    /// Invalidates the producer's checks in progress. Call it when appending a marker, because
    /// those checks may refer to the transaction that the marker ends.
    pub(super) fn invalidate(&self, id: PartitionId, producer_id: i64) {
        if let Some(pending) = self.0.borrow_mut().get_mut(&(id, producer_id)) {
            pending.markers += 1;
        }
    }

    fn watch(&self, key: Key) -> MarkerWatch<'_> {
        self.0.borrow_mut().entry(key).or_default().checks += 1;
        MarkerWatch(self, key)
    }
}

impl MarkerWatch<'_> {
    fn markers(&self) -> u64 {
        self.0.0.borrow()[&self.1].markers
    }
}

impl Drop for MarkerWatch<'_> {
    fn drop(&mut self) {
        let mut all = self.0.0.borrow_mut();
        let pending = all.entry(self.1).or_default();
        pending.checks -= 1;
        if pending.checks == 0 {
            all.remove(&self.1);
        }
    }
}

impl TransactionManager {
    /// Whether the producer's transaction is already open in a partition of this shard, so that a write needs no check.
    pub(crate) fn is_in_transaction(
        &self,
        id: PartitionId,
        producer: ProducerEpoch,
    ) -> Result<bool, AppendRejection> {
        self.replicas.check_writable(id, Origin::Coordinator, Acks::Leader)?;
        let partition = self.replicas.partition(id)?;
        let is_open = partition.borrow().log().producers().is_in_transaction(producer);
        Ok(is_open.map_err(AppendError::from)?)
    }

    /// Verifies a transactional write to a partition of this shard. A success is valid only until
    /// the caller's next `await`.
    pub async fn verify(
        self: &Rc<Self>,
        id: PartitionId,
        writer: &Writer,
    ) -> Result<(), AppendRejection> {
        let watch = self.verifications.watch((id, writer.producer.id));
        let mut confirmed = None;
        for _ in 0..=ATTEMPTS_MAX {
            let partition = self.replicas.partition(id)?;
            let guard = (partition.borrow().leader_epoch(), watch.markers());
            match self.is_in_transaction(id, writer.producer) {
                known if confirmed == Some(guard) => return known.map(drop),
                // If an earlier transaction is hanging, still add the partition before failing the
                // write. The abort of the new transaction then ends both.
                Ok(false)
                | Err(AppendRejection::Append(AppendError::Sequence(
                    SequenceError::OpenTransaction { .. },
                ))) => {}
                known => return known.map(drop),
            }
            let coordinator = partition_for(
                &self.replicas.node.state(),
                TRANSACTION_STATE,
                &writer.transactional_id,
            )
            .ok_or(AppendRejection::Unverified(ErrorCode::CoordinatorNotAvailable))?;
            let check = PartitionCheck(writer.clone(), partition.borrow().name().clone());
            match self.checks.send(self, coordinator, check).await {
                ErrorCode::None => confirmed = Some(guard),
                // Another partition in the same request is unknown to the coordinator.
                ErrorCode::OperationNotAttempted => {}
                code => return Err(AppendRejection::Unverified(code)),
            }
        }
        Err(AppendRejection::Unverified(ErrorCode::ConcurrentTransactions))
    }
}
