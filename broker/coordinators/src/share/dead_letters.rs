//! Writes failed records to the group's dead-letter topic, at least once.
//!
//! The records are first persisted in the Archiving state, then produced with `acks=all`, then
//! marked as archived. A failed write is retried for as long as the group has a dead-letter topic.

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_replicas::partition::Acks;
use bytes::BytesMut;
use engine::Offset;
use engine::group::ClusterView;
use engine::metadata::{Resource, is_internal};
use engine::share::{DeadLetterAccess, DeadLetterRoute};
use engine::share::{DeadLetters, PendingRange, ShareError};
use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::{CreateTopicsRequest, ErrorCode, ProduceRequest, Records};
use world::tasks::{Pool, blocking};

use super::SharePartitions;
use super::acquire::{READ_BYTES_MAX, read};
use super::partition::LedPartition;
use super::peers::check;
use crate::admission::ProducedBatch;
use crate::coordinator::SHARE_WRITE_TIMEOUT;

/// The topic setting that allows brokers to write dead letters to a topic under their own
/// principal.
const OPT_IN: &str = "errors.deadletterqueue.group.enable";
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn run(share: &Rc<SharePartitions>, partition: &LedPartition) -> Infallible {
    let (clock, failing_since) =
        (&share.replicas.node.world.clock, &partition.dead_letters_failing_since);
    let (mut warn_at, mut warn_of_copies_at) = (Duration::ZERO, Duration::ZERO);
    loop {
        if partition.state.borrow().archiving().next().is_none() {
            partition.dead_letters_due.notified().await;
            continue;
        }
        let Err(error) = Box::pin(write_batch(share, partition, &mut warn_of_copies_at)).await
        else {
            failing_since.set(None);
            continue;
        };
        let now = clock.tick();
        let since = failing_since.get().unwrap_or(now);
        failing_since.set(Some(since));
        // Short failures are routine, such as a change of leader.
        if now >= warn_at.max(since + RETRY_MAX) {
            warn_at = now + WARNING_INTERVAL;
            let name = partition.replica.borrow().name().clone();
            tracing::warn!(group = ?partition.group, partition = %name, %error, "cannot write dead letters; retrying");
        }
        clock.sleep((now - since).clamp(RETRY_MIN, RETRY_MAX)).await;
    }
}

async fn write_batch(
    share: &Rc<SharePartitions>,
    partition: &LedPartition,
    warn_at: &mut Duration,
) -> Result<(), ShareError> {
    let (node, counts) = (&share.replicas.node, &share.replicas.counters().share);
    let ranges: Vec<_> = partition.state.borrow().archiving().collect();
    partition.stored().await.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
    let cluster = node.state();
    let settings = cluster.group_settings(&partition.group);
    if settings.dead_letter_topic.is_empty() {
        partition.change(|state| state.discard(&ranges));
        return Ok(());
    }
    let source =
        cluster.image.visible_topic_by_id(partition.id.topic).ok_or(ErrorCode::UnknownTopicId)?;
    let route = DeadLetterRoute {
        group: &partition.group,
        source: &source.name,
        destination: &settings.dead_letter_topic,
        copies: settings.dead_letter_copy_record,
    };
    let is_withheld = match route.access(&cluster.image, &node.security.config) {
        DeadLetterAccess::Allowed => false,
        DeadLetterAccess::Denied(reason) => {
            return Err(ShareError::new(ErrorCode::TopicAuthorizationFailed, reason));
        }
        DeadLetterAccess::WithoutCopy(reason) => {
            let now = node.world.clock.tick();
            if now >= *warn_at {
                *warn_at = now + WARNING_INTERVAL;
                tracing::warn!(group = ?partition.group, reason, "writing dead letters without copies");
            }
            true
        }
    };
    let (target, max_bytes) = destination(share, &settings.dead_letter_topic, partition.id).await?;

    // Recompression with the topic's codec can make a batch too large. If so, retry with only the
    // first record, and finally without a copy of the original record.
    let (copies, after_first) = (route.copies && !is_withheld, ranges[0].offsets.start + 1);
    let mut result = Ok(Covered::default());
    for (copies, limit) in [(copies, Offset::MAX), (copies, after_first), (false, after_first)] {
        let (batch, covered) = build(share, partition, &ranges, copies, limit, max_bytes).await?;
        result = produce(share, target, batch).await.map(|()| covered);
        let too_large = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge];
        if !result.as_ref().is_err_and(|error| too_large.contains(&error.code)) {
            break;
        }
    }
    let Covered { end, lost_copies } = result?;
    let written = partition.change(|state| {
        let written = state.archived(&ranges, end);
        state.lose_copies(lost_copies);
        written
    });
    if is_withheld {
        counts.copies_withheld.add(written);
    }
    Ok(())
}

/// The failed records that a batch of dead letters stands for.
#[derive(Default)]
struct Covered {
    end: Offset,
    /// How many were to be copied, but had been removed from the log.
    lost_copies: u64,
}

/// Builds a batch for offsets below `limit`.
async fn build(
    share: &SharePartitions,
    partition: &LedPartition,
    ranges: &[PendingRange],
    copies: bool,
    limit: Offset,
    max_bytes: usize,
) -> Result<(BytesMut, Covered), ShareError> {
    let node = &share.replicas.node;
    let _turn = share.copying.lock().await;
    let (originals, end) = match read_originals(share, partition, ranges[0].offsets.start).await {
        // The letters then lack only their records' times.
        Err(_) if !copies => (Records::EMPTY, Offset::MAX),
        result => result?,
    };
    let letters = DeadLetters {
        group: partition.group.to_string(),
        source: partition.replica.borrow().name().clone(),
        source_id: partition.id.topic,
        leader_epoch: partition.replica.borrow().leader_epoch(),
        partition_count: node
            .state()
            .image
            .topic_by_id(partition.id.topic)
            .ok_or(ErrorCode::UnknownTopicId)?
            .partitions
            .len(),
        ranges: ranges.to_vec(),
        copies,
        max_bytes,
        timestamp: node.now().wall_ms,
    };
    let build = move || {
        let (batch, end) = letters.build(&originals, end.min(limit));
        let lost_copies = if copies { letters.count_missing(&originals, end) } else { 0 };
        (batch, Covered { end, lost_copies })
    };
    Ok(blocking(&*node.world.tasks, Pool::Read, build).await)
}

/// Reads the original records, starting at `from`. Returns the batches and the end of the offset
/// range that they cover.
async fn read_originals(
    share: &SharePartitions,
    partition: &LedPartition,
    from: Offset,
) -> Result<(Records, Offset), ShareError> {
    let log_start = partition.replica.borrow().offsets().start;
    if from < log_start {
        return Ok((Records::EMPTY, log_start));
    }
    let result = read(share, partition.id, from, READ_BYTES_MAX, false).await;
    check(result.error, None)?;
    match result.next_offset() {
        end if end > from => Ok((result.records, end)),
        _ => Err(ShareError::new(
            ErrorCode::OffsetNotAvailable,
            format!("offset {from} cannot be read yet"),
        )),
    }
}

/// Validates the dead-letter topic. Returns the partition to write to and its maximum batch size.
async fn destination(
    share: &SharePartitions,
    name: &str,
    source: PartitionId,
) -> Result<(PartitionId, usize), ShareError> {
    let invalid = |problem: &str| {
        ShareError::new(ErrorCode::InvalidConfig, format!("dead-letter topic {name:?} {problem}"))
    };
    let state = share.replicas.node.state();
    let prefix = &state.settings.groups.dead_letter_prefix;
    if !name.starts_with(prefix) {
        return Err(invalid(&format!(
            "must start with {prefix:?} (errors.deadletterqueue.topic.name.prefix)"
        )));
    }
    if is_internal(name) || name.starts_with("__") {
        return Err(invalid("is reserved for internal use"));
    }
    let Some(topic) = state.image.topic(name) else {
        if state.settings.groups.dead_letter_auto_create {
            create(share, name).await?;
        }
        return Err(invalid("does not exist"));
    };
    let config = state
        .settings
        .topic_lenient(&state.image.config(&Resource::Topic(Arc::clone(&topic.name))));
    if !config.dead_letter_enable {
        return Err(invalid(&format!("must have {OPT_IN}=true")));
    }
    if topic.id == source.topic {
        return Err(invalid("is also the source of the records"));
    }
    let target =
        PartitionId { topic: topic.id, index: source.index % topic.partitions.len() as i32 };
    Ok((target, (config.max_message_bytes as usize).min(config.segment_bytes as usize)))
}

async fn create(share: &SharePartitions, name: &str) -> Result<(), ShareError> {
    let opt_in = CreatableTopicConfig {
        name: OPT_IN.into(),
        value: Some("true".into()),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        configs: vec![opt_in],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let change = format!("auto-create {name} for dead letters");
    share.replicas.node.security.audit.own_change(wire::ApiKey::CreateTopics, &change);
    let response = share.controller.send(request, SHARE_WRITE_TIMEOUT).await;
    let response =
        response.map_err(|error| ShareError::new(ErrorCode::NotController, error.to_string()))?;
    response.topics.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}

async fn produce(
    share: &Rc<SharePartitions>,
    target: PartitionId,
    batch: BytesMut,
) -> Result<(), ShareError> {
    let node = &share.replicas.node;
    if node.leader_of(target) == Some(node.id) {
        let produced = ProducedBatch { batch, acks: Acks::All, writer: None, is_held_back: false };
        let appended = share.admission.produce(target, produced, &Arc::default());
        let outcome =
            node.world.clock.timeout(SHARE_WRITE_TIMEOUT, appended).await.and_then(Result::ok);
        return outcome
            .ok_or(ErrorCode::RequestTimedOut)?
            .map(drop)
            .map_err(|it| ShareError::new(it.code(), it.to_string()));
    }
    let partition_data = vec![PartitionProduceData {
        index: target.index,
        records: Some(batch.freeze().into()),
        ..Default::default()
    }];
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: SHARE_WRITE_TIMEOUT.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            topic_id: target.topic,
            partition_data,
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = share.send_to_leader(target, &request).await?;
    let result = response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses)
        .next()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(result.error_code, result.error_message.as_ref())
}
