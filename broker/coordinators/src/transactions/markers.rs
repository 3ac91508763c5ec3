//! Transaction markers: the coordinator sends them until they are replicated, and partition leaders append them.
//!
//! A transaction knows its topics by name. If a topic was deleted meanwhile and can come back, the
//! marker goes to it as well as to its successor, so that the transaction has the same outcome in
//! both (ADR 0044).

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_replicas::partition::Acks;
use bytes::Bytes;
use engine::log::admit::Origin;
use engine::log::verification::Marker;
use engine::metadata::{CONSUMER_OFFSETS, Image, TRANSACTION_STATE};
use engine::txn::{Markers, Operation, Request};
use engine::{TopicId, TopicPartition};
use futures_util::future::{BoxFuture, join_all, ready};
use wire::record::{BatchBuilder, ControlType, EndMarker};
use wire::write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::{ErrorCode, Str, Tag, TaggedFields, WriteTxnMarkersRequest};

use super::TransactionManager;
use super::WRITE_TIMEOUT;
use super::channel::{Batched, Peer};
use crate::coordinator::Term;

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The number of failed attempts after which one warning is logged.
const WARN_AT_ATTEMPT: u64 = 60;

/// A partition that gets a marker.
#[derive(Clone)]
pub struct MarkerTarget {
    partition: TopicPartition,
    /// The topic that the sender knows under that name, if it says so.
    topic_id: Option<TopicId>,
    /// Whether the transaction knows the topic under a former name, and so may not have written to it.
    is_former: bool,
}

impl MarkerTarget {
    pub fn from_request(topic: &WritableTxnMarkerTopic, index: i32) -> Self {
        let topic_id = topic.unknown.get(Tag::MarkerTopicId).and_then(|it| it[..].try_into().ok());
        Self {
            partition: TopicPartition::new(&*topic.name, index),
            topic_id: topic_id.map(wire::Uuid),
            is_former: topic.unknown.has(Tag::MarkerFormerTopic),
        }
    }

    fn to_request(&self) -> WritableTxnMarkerTopic {
        let mut unknown = TaggedFields::default();
        if let Some(id) = self.topic_id {
            unknown.add(Tag::MarkerTopicId, Bytes::copy_from_slice(&id.0));
        }
        if self.is_former {
            unknown.add(Tag::MarkerFormerTopic, Bytes::new());
        }
        WritableTxnMarkerTopic {
            name: Str::from(&*self.partition.topic),
            partition_indexes: vec![self.partition.partition],
            unknown,
        }
    }

    /// Returns `None` also if the sender's metadata differs from `image`.
    fn resolve(&self, image: &Image) -> Option<PartitionId> {
        let topic = image
            .topic_or_deleted(&self.partition.topic)
            .filter(|it| self.topic_id.is_none_or(|id| id == it.id))?;
        let index = self.partition.partition;
        topic.partition(index).map(|_| PartitionId { topic: topic.id, index })
    }
}

/// Returns the topics to which a transaction may have written under this name.
fn topics_named(image: &Image, name: &str) -> Vec<TopicId> {
    let former = image.formerly_named(name).into_iter().map(|(topic, _)| topic);
    image.topic(name).into_iter().chain(former).map(|it| it.id).collect()
}

/// Returns how to address the partition of topic `id` that a transaction knows as `name`, while it exists.
fn find_target(image: &Image, name: &TopicPartition, id: TopicId) -> Option<MarkerTarget> {
    let topic = image.topic_by_id(id).filter(|it| it.partition(name.partition).is_some())?;
    Some(MarkerTarget {
        partition: TopicPartition::new(Arc::clone(&topic.name), name.partition),
        topic_id: Some(id),
        is_former: topic.name != name.topic,
    })
}

/// A marker to send to one partition.
pub(super) struct PartitionMarker(MarkerTarget, Marker);

impl Batched for PartitionMarker {
    async fn send(peer: &Peer, items: Vec<Self>) -> Option<Vec<i16>> {
        let markers = items.iter().map(|Self(target, marker)| WritableTxnMarker {
            producer_id: marker.producer.id,
            producer_epoch: marker.producer.epoch,
            transaction_result: marker.commit,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: if marker.is_bumped { 2 } else { 1 },
            topics: vec![target.to_request()],
            ..Default::default()
        });
        let request = WriteTxnMarkersRequest { markers: markers.collect(), ..Default::default() };
        let response = peer.call(&request).await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        Some(topics.flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect())
    }
}

/// Writes the markers of a decided transaction, then reports that to the coordinator.
pub(super) async fn complete(manager: &Rc<TransactionManager>, term: &Term, decision: &Markers) {
    let partitions = decision.partitions.iter();
    join_all(partitions.map(|partition| deliver_by_name(manager, term, decision, partition))).await;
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

/// Writes a marker to each partition that has or had this name, also if it gets the name meanwhile.
async fn deliver_by_name(
    manager: &Rc<TransactionManager>,
    term: &Term,
    decision: &Markers,
    partition: &TopicPartition,
) {
    let mut seen = BTreeSet::new();
    loop {
        let mut topics = topics_named(&manager.replicas.node.state().image, &partition.topic);
        topics.retain(|id| seen.insert(*id));
        if topics.is_empty() {
            return;
        }
        join_all(
            topics.into_iter().map(|topic| deliver(manager, term, decision, partition, topic)),
        )
        .await;
    }
}

/// Writes a marker to one partition. Retries until it succeeds, the partition no longer exists, or
/// this broker's term as coordinator ends.
async fn deliver(
    manager: &Rc<TransactionManager>,
    term: &Term,
    decision: &Markers,
    partition: &TopicPartition,
    topic: TopicId,
) {
    let node = &manager.replicas.node;
    let (mut backoff, mut attempts) = (BACKOFF_MIN, 0);
    let id = PartitionId { topic, index: partition.partition };
    let current_target = || find_target(&node.state().image, partition, topic);
    while term.is_current()
        && let Some(target) = current_target()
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
                write_marker(manager, &target, marker).await
            }
            Some(marker) => {
                let item = PartitionMarker(target, marker);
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

/// Appends a marker to a partition that this broker leads, and waits until it is replicated.
pub async fn write_marker(
    manager: &Rc<TransactionManager>,
    target: &MarkerTarget,
    marker: Marker,
) -> ErrorCode {
    let is_former = target.is_former;
    let Some(id) = target.resolve(&manager.replicas.node.state().image) else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    let written = async {
        let appended = manager
            .replicas
            .call_owner(manager, &manager.router, id, move |owner| {
                append(owner, id, marker, is_former)
            })
            .await;
        appended.ok_or(ErrorCode::NotLeaderOrFollower)??.await
    };
    match manager.replicas.node.world.clock.timeout(WRITE_TIMEOUT, written).await {
        Some(result) => result.err().unwrap_or(ErrorCode::None),
        None => ErrorCode::RequestTimedOut,
    }
}

/// Appends a marker. Must run on the partition's shard. The returned future waits for replication.
fn append(
    manager: &TransactionManager,
    id: PartitionId,
    marker: Marker,
    is_former: bool,
) -> Result<BoxFuture<'static, Result<(), ErrorCode>>, ErrorCode> {
    const MOVED: ErrorCode = ErrorCode::NotLeaderOrFollower;
    let replicas = &manager.replicas;
    if is_former && has_nothing_to_end(manager, id, marker.producer.id) {
        manager.verifications.invalidate(id, marker.producer.id);
        return Ok(Box::pin(ready(Ok(()))));
    }
    replicas.check_writable(id, Origin::Coordinator, Acks::All).map_err(|error| error.code())?;
    let partition = replicas.partition(id).map_err(|error| error.code())?;
    if partition.borrow().settings().mirror.check_producer(marker.producer.id).is_err() {
        // The transaction's records were rejected, and a marker could end a copied transaction.
        return Ok(Box::pin(ready(Ok(()))));
    }
    partition.borrow().log().producers().verify_marker(marker).map_err(|error| error.code())?;
    let Marker { producer, commit, coordinator_epoch, .. } = marker;
    manager.verifications.invalidate(id, producer.id);

    let kind = if commit { ControlType::Commit } else { ControlType::Abort };
    let end = EndMarker { kind, coordinator_epoch };
    let batch = BatchBuilder::end_marker(producer.id, producer.epoch, end, replicas.now().wall_ms);
    let topic = Arc::clone(&partition.borrow().name().topic);
    let is_copy = partition.borrow().settings().is_read_only;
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

/// Whether this broker leads the partition, and no future leader can find an open transaction of the producer in it.
fn has_nothing_to_end(manager: &TransactionManager, id: PartitionId, producer_id: i64) -> bool {
    let replicas = &manager.replicas;
    replicas.check_writable(id, Origin::Coordinator, Acks::Leader).is_ok()
        && replicas.partition(id).is_ok_and(|partition| {
            let partition = partition.borrow();
            // Otherwise an earlier attempt's marker may still be lost.
            let is_replicated = partition.is_all_committed();
            partition
                .log()
                .producers()
                .get(producer_id)
                .is_none_or(|it| it.transaction_first_offset.is_none() && is_replicated)
        })
}
