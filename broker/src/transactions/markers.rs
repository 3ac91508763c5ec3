//! Transaction markers: the coordinator sends them until they are replicated, and partition leaders append them.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::TopicPartition;
use engine::log::admit::Origin;
use engine::log::verification::Marker;
use engine::metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use engine::txn::{Markers, Operation, Request};
use futures_util::future::{BoxFuture, join_all, ready};
use wire::record::{BatchBuilder, ControlType, EndMarker};
use wire::write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::{ErrorCode, Str, WriteTxnMarkersRequest};

use super::TransactionManager;
use super::WRITE_TIMEOUT;
use super::channel::{Batched, Peer};
use crate::coordinator::Term;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::partition::Acks;

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The number of failed attempts after which one warning is logged.
const WARN_AT_ATTEMPT: u64 = 60;

/// A marker to send to one partition.
pub(super) struct PartitionMarker(TopicPartition, Marker);

impl Batched for PartitionMarker {
    async fn send(peer: &Peer, items: Vec<Self>) -> Option<Vec<i16>> {
        let markers = items.iter().map(|Self(partition, marker)| WritableTxnMarker {
            producer_id: marker.producer.id,
            producer_epoch: marker.producer.epoch,
            transaction_result: marker.commit,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: if marker.is_bumped { 2 } else { 1 },
            topics: vec![WritableTxnMarkerTopic {
                name: Str::from(&*partition.topic),
                partition_indexes: vec![partition.partition],
                ..Default::default()
            }],
            ..Default::default()
        });
        let request = WriteTxnMarkersRequest { markers: markers.collect(), ..Default::default() };
        let response = peer.call(&request).await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        Some(topics.flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect())
    }
}

/// Writes the markers of a decided transaction, then reports that to the coordinator.
pub(super) async fn complete(manager: Rc<TransactionManager>, term: Term, decision: Markers) {
    let partitions = decision.partitions.iter();
    join_all(partitions.map(|partition| deliver(&manager, &term, &decision, partition))).await;
    while term.is_current() {
        let request = Request {
            id: Arc::clone(&decision.id),
            operation: Operation::Complete,
            spare_producer_id: None,
            may_grow: false,
        };
        let runtime = manager.coordinator.runtime(term.partition);
        if runtime.and_then(|runtime| runtime.submit(request)).is_ok() {
            return;
        }
        manager.replicas.node.world.clock.sleep(BACKOFF_MAX).await;
    }
}

/// Writes a marker to one partition. Retries until it succeeds, the partition no longer exists, or
/// this broker's term as coordinator ends.
async fn deliver(
    manager: &Rc<TransactionManager>,
    term: &Term,
    decision: &Markers,
    partition: &TopicPartition,
) {
    let node = &manager.replicas.node;
    let (mut backoff, mut attempts) = (BACKOFF_MIN, 0);
    while term.is_current()
        && let Some(id) = resolve(manager, &partition.topic, partition.partition)
    {
        let &Markers { producer, commit, is_bumped, .. } = decision;
        let marker = coordinator_epoch(manager, term).map(|coordinator_epoch| Marker {
            producer,
            commit,
            is_bumped,
            coordinator_epoch,
        });
        let code = match marker {
            None => ErrorCode::NotCoordinator,
            Some(marker) if node.leader_of(id) == Some(node.id) => {
                write_marker(manager, &partition.topic, id.index, marker).await
            }
            Some(marker) => {
                let item = PartitionMarker(partition.clone(), marker);
                manager.markers.send(manager, id, item).await
            }
        };
        // A partition that knows a newer epoch has already ended this transaction.
        if matches!(code, ErrorCode::None | ErrorCode::InvalidProducerEpoch) {
            return;
        }
        attempts += 1;
        if attempts == WARN_AT_ATTEMPT {
            let (producer_id, error) = (producer.id, code.name());
            tracing::warn!(%partition, producer_id, error, "cannot write a transaction marker; retrying");
        }
        node.world.clock.sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

/// Returns the coordinator epoch, or `None` if this broker has no leader lease for the
/// coordinator's partition. Another coordinator may then have started the next transaction.
fn coordinator_epoch(manager: &TransactionManager, term: &Term) -> Option<i32> {
    manager.coordinator.runtime(term.partition).ok()?;
    let partition = manager.replicas.partition(term.partition).ok()?;
    Some(partition.borrow().leader_epoch().0)
}

fn resolve(manager: &TransactionManager, topic: &str, index: i32) -> Option<PartitionId> {
    let state = manager.replicas.node.state();
    let topic = state.image.topic(topic)?;
    topic.partition(index).map(|_| PartitionId { topic: topic.id, index })
}

/// Appends a marker to a partition that this broker leads, and waits until it is replicated.
pub(crate) async fn write_marker(
    manager: &Rc<TransactionManager>,
    topic: &str,
    index: i32,
    marker: Marker,
) -> ErrorCode {
    let Some(id) = resolve(manager, topic, index) else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    let written = async {
        let appended = manager
            .replicas
            .call_owner(manager, &manager.router, id, move |owner| append(owner, id, marker))
            .await;
        appended.ok_or(ErrorCode::NotLeaderOrFollower)??.await
    };
    tokio::select! {
        biased;
        result = written => result.err().unwrap_or(ErrorCode::None),
        () = manager.replicas.node.world.clock.sleep(WRITE_TIMEOUT) => ErrorCode::RequestTimedOut,
    }
}

/// Appends a marker. Must run on the partition's shard. The returned future waits for replication.
fn append(
    manager: &TransactionManager,
    id: PartitionId,
    marker: Marker,
) -> Result<BoxFuture<'static, Result<(), ErrorCode>>, ErrorCode> {
    const MOVED: ErrorCode = ErrorCode::NotLeaderOrFollower;
    let replicas = &manager.replicas;
    replicas.check_writable(id, Origin::Coordinator, Acks::All).map_err(|error| error.code())?;
    let partition = replicas.partition(id).map_err(|error| error.code())?;
    if partition.borrow().mirror_role().check_producer(marker.producer.id).is_err() {
        // The transaction's records were rejected, and a marker could end a copied transaction.
        return Ok(Box::pin(ready(Ok(()))));
    }
    partition.borrow().producers().verify_marker(marker).map_err(|error| error.code())?;
    let Marker { producer, commit, coordinator_epoch, .. } = marker;
    manager.verifications.invalidate(id, producer.id);

    let kind = if commit { ControlType::Commit } else { ControlType::Abort };
    let end = EndMarker { kind, coordinator_epoch };
    let batch = BatchBuilder::end_marker(producer.id, producer.epoch, end, replicas.now().wall_ms);
    let topic = Arc::clone(&partition.borrow().name().topic);
    let is_copy = partition.borrow().is_read_only();
    match &*topic {
        TRANSACTION_STATE => Err(ErrorCode::InvalidTopic),
        CONSUMER_OFFSETS => {
            let runtime = manager.groups.runtime(id).map_err(|_| MOVED)?;
            let committed = runtime
                .append_marker(batch, |groups| groups.end_transaction(producer.id, commit))
                .map_err(|_| MOVED)?;
            Ok(Box::pin(async { committed.await.map_err(|_| MOVED)?.map_err(|_| MOVED) }))
        }
        // A read-only copy has rejected the transaction's records, and its offsets belong to another cluster.
        _ if is_copy => Ok(Box::pin(ready(Ok(())))),
        _ => {
            let committed = replicas.append_internal(id, batch);
            Ok(Box::pin(async {
                committed.await.map_err(|_| MOVED)?.map(drop).map_err(|error| error.code())
            }))
        }
    }
}
