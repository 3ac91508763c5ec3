//! Connects a coordinator to its partition of an internal topic, and rebuilds its state from that log.
//!
//! The outcome of a transaction comes from the transaction index and the producer state, not from its marker: a log
//! that was restored from the bucket may end before the marker.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use broker_replicas::partition::{Acks, AppendOutcome, AppendRejection, FetchIsolation, FetchWait};
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::TieredStorage;
use broker_transfer::log_reader::{LogReader, Reader};
use bytes::BytesMut;
use engine::log::admit::Origin;
use engine::log::compact::AbortedTransactions;
use engine::{Now, Offset};
use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;
use wire::record::{Batches, Limits};
use world::Clock;
use world::tasks::PeriodicYield;

use super::Unavailable;
use super::state_machine::CoordinatorShard;

/// The number of bytes to read from the log at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The log, clock and metadata that a coordinator runtime uses.
pub(super) trait CoordinatorLog<S> {
    fn clock(&self) -> &dyn Clock;
    fn metadata(&self) -> Arc<State>;
    /// Whether state may be removed for its age.
    fn may_expire(&self) -> bool;
    /// Whether the log would accept a batch now.
    fn check_writable(&self) -> Result<(), Unavailable>;
    /// Appends a batch. The result arrives when the batch is committed.
    fn append(&self, batch: BytesMut) -> oneshot::Receiver<AppendOutcome>;
    /// The initial state, if the log is empty.
    fn empty_state(&self) -> Option<S>;
    /// Replays the whole log, and returns the state and the log end offset.
    fn replay(&self) -> LocalBoxFuture<'_, Result<(S, Offset), String>>;
    /// Whether records below `end` are still uncommitted. If so, `wait` is woken when that may have changed.
    fn watch_commit(&self, end: Offset, wait: &Arc<FetchWait>) -> bool;

    fn now(&self) -> Now {
        Now { wall_ms: self.clock().wall_ms(), tick: self.clock().tick() }
    }
}

/// A partition of an internal topic that this shard owns.
pub(super) struct InternalPartition {
    pub(super) replicas: Rc<ReplicaManager>,
    pub(super) tiers: Arc<TieredStorage>,
    pub(super) id: PartitionId,
}

impl<S: CoordinatorShard> CoordinatorLog<S> for InternalPartition {
    fn clock(&self) -> &dyn Clock {
        &*self.replicas.node.world.clock
    }

    fn metadata(&self) -> Arc<State> {
        self.replicas.node.state()
    }

    fn may_expire(&self) -> bool {
        self.replicas.node.may_expire()
    }

    fn check_writable(&self) -> Result<(), Unavailable> {
        let result = self.replicas.check_writable(self.id, Origin::Coordinator, Acks::All);
        result.map_err(|error| match error {
            AppendRejection::NotEnoughReplicas { .. } => Unavailable::TooFewReplicas,
            AppendRejection::Append(_)
            | AppendRejection::Unavailable(_)
            | AppendRejection::StorageLimit { .. }
            | AppendRejection::Unverified(_)
            | AppendRejection::Unvalidated(_)
            | AppendRejection::Mirrored(_)
            | AppendRejection::RetiredProducer
            | AppendRejection::UnknownProducer
            | AppendRejection::BehindRetry
            | AppendRejection::ReadOnlyCopy => Unavailable::NotCoordinator,
        })
    }

    fn append(&self, batch: BytesMut) -> oneshot::Receiver<AppendOutcome> {
        self.replicas.append_internal(self.id, batch)
    }

    fn empty_state(&self) -> Option<S> {
        let partition = self.replicas.partition(self.id).ok()?;
        let partition = partition.borrow();
        let broker = &self.replicas.node.state().settings.broker;
        (partition.offsets().end == 0).then(|| S::empty(broker, &partition.settings().log))
    }

    fn replay(&self) -> LocalBoxFuture<'_, Result<(S, Offset), String>> {
        Box::pin(self.replay_log())
    }

    fn watch_commit(&self, end: Offset, wait: &Arc<FetchWait>) -> bool {
        // The partition has left this broker, so its runtime is about to be closed.
        let Ok(partition) = self.replicas.partition(self.id) else { return false };
        let mut partition = partition.borrow_mut();
        let is_pending = partition.offsets().high_watermark < end;
        if is_pending {
            partition.readers_mut().watch(FetchIsolation::HighWatermark, wait, 0);
        }
        is_pending
    }
}

impl InternalPartition {
    /// Rebuilds the state from the whole log. A record that does not decode is logged and skipped:
    /// losing one record is better than losing the coordinator.
    async fn replay_log<S: CoordinatorShard>(&self) -> Result<(S, Offset), String> {
        let Self { replicas, tiers, id } = self;
        let partition = replicas.partition(*id).map_err(|error| error.to_string())?;
        let mut state =
            S::empty(&replicas.node.state().settings.broker, &partition.borrow().settings().log);
        let mut from = partition.borrow().offsets().start;
        // The first offset of each open transaction, by producer ID. These do not change during the
        // load, because no transaction marker is appended.
        let open_transactions: BTreeMap<i64, Offset> = partition
            .borrow()
            .log()
            .producers()
            .open_transactions()
            .map(|(first, id)| (id, first))
            .collect();
        let reader = Reader::Loader { view: FetchIsolation::Replay, leader_epoch: -1 };
        let reader = LogReader { replicas, tiers, reader: &reader };
        // Reads from memory never yield, so the shard's other tasks would wait for the whole log.
        let mut yielder = PeriodicYield::every(1);
        loop {
            let end = partition.borrow().offsets().end;
            if from >= end {
                return Ok((state, end));
            }
            let first = from;
            let failed =
                |code: wire::ErrorCode| format!("cannot read offset {first}: {}", code.name());
            let mut result = reader.read_partition(*id, first, CHUNK_BYTES).await;
            result.check().map_err(failed)?;
            let aborted = result.aborted_ranges(replicas).await.map_err(failed)?;
            for chunk in result.records.chunks() {
                from = replay(&mut state, chunk, &aborted, &open_transactions)?.max(from);
            }
            if from == first {
                return Err(format!("offset {from} is in neither local nor remote storage"));
            }
            yielder.step().await;
        }
    }
}

/// Applies the records of complete batches, and returns the offset after the last one.
fn replay<S: CoordinatorShard>(
    state: &mut S,
    chunk: &[u8],
    aborted: &AbortedTransactions,
    open_transactions: &BTreeMap<i64, Offset>,
) -> Result<i64, String> {
    let mut next = 0;
    for batch in Batches::new(chunk) {
        let batch = batch.map_err(|error| error.to_string())?;
        let header = batch.header();
        next = header.next_offset();
        if header.is_control() || aborted.contains(header) {
            continue;
        }
        let is_open = open_transactions.get(&header.producer_id).is_some_and(|first| *first < next);
        let open_txn_producer_id = is_open.then_some(header.producer_id);
        let records = batch.records(Limits::default()).map_err(|error| error.to_string())?;
        for record in &records {
            let record = record.map_err(|error| error.to_string())?;
            if let Err(error) = state.replay(&record, open_txn_producer_id) {
                tracing::warn!(%error, offset = record.offset, "skipping an invalid {} record", S::NOUN);
            }
        }
    }
    Ok(next)
}
