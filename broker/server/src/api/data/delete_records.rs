//! Handles DeleteRecords (API key 21): advances a partition's log start offset.
//!
//! Before the response is sent, the new start is checkpointed and all in-sync replicas have adopted
//! it, so neither a crash nor a leader change restores deleted records.

use std::iter::zip;
use std::rc::Rc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use broker_replicas::replica_manager::ReplicaManager;
use engine::metadata::{Resource, SCHEMA_REGISTRY, Topic, is_internal};
use wire::delete_records::response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use wire::ownership::{Change, ObjectKind};
use wire::{DeleteRecordsRequest, DeleteRecordsResponse, ErrorCode};

use super::super::context::RequestContext;
use super::super::error_number;
use super::fan_out::run_on_owners;

/// How often to check whether the followers have advanced their log start.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let state = ctx.state();
    let mut requests = Vec::new();
    let mut rejections = Vec::new();
    for topic in &request.topics {
        let metadata = state.image.topic(&topic.name);
        let is_refused = ctx.check_change(ObjectKind::Topic, &topic.name, Change::Trim).is_err();
        for partition in &topic.partitions {
            let index = partition.partition_index;
            rejections.push(match metadata.filter(|topic| topic.partition(index).is_some()) {
                None => Some(ErrorCode::UnknownTopicOrPartition),
                Some(_) if is_refused => Some(ErrorCode::PolicyViolation),
                Some(topic) => {
                    let id = PartitionId { topic: topic.id, index };
                    // Nothing else gets readers and coordinators past a lost segment. Schema IDs would be reused.
                    let skips_damage = &*topic.name != SCHEMA_REGISTRY
                        && ctx.tiers().damage.ends_at(id, partition.offset);
                    let rejection =
                        if skips_damage { None } else { check_deletable(&state, topic) };
                    if rejection.is_none() {
                        requests.push((id, partition.offset));
                    }
                    rejection
                }
            });
        }
    }
    let ids: Vec<PartitionId> = requests.iter().map(|(id, _)| *id).collect();
    let mut new_starts: Vec<Result<i64, ErrorCode>> = run_on_owners(&ctx, requests, advance_start)
        .await
        .into_iter()
        .map(|result| result.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)))
        .collect();
    let checkpointed = ctx.replicas().checkpoints.write().await;
    if let Err(error) = &checkpointed {
        tracing::error!(
            %error,
            "cannot write checkpoints: deleted records may reappear after a restart"
        );
    }
    let timeout = Duration::from_millis(u64::from(request.timeout_ms.unsigned_abs()));
    wait_for_isr(&ctx, &ids, &mut new_starts, timeout).await;
    let (mut rejections, mut new_starts) = (rejections.into_iter(), new_starts.into_iter());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let result = match (rejections.next().flatten(), &checkpointed) {
                (Some(code), _) => Err(code),
                (None, Ok(())) => {
                    new_starts.next().expect("one result for each requested partition")
                }
                (None, Err(_)) => Err(ErrorCode::KafkaStorageError),
            };
            DeleteRecordsPartitionResult {
                partition_index: partition.partition_index,
                low_watermark: result.unwrap_or(-1),
                error_code: error_number(result.err().unwrap_or(ErrorCode::None)),
                ..Default::default()
            }
        });
        let partitions = partitions.collect();
        DeleteRecordsTopicResult { name: topic.name, partitions, ..Default::default() }
    });
    DeleteRecordsResponse { topics: topics.collect(), ..Default::default() }
}

/// Returns an error code if the records of this topic must not be deleted.
fn check_deletable(state: &State, topic: &Topic) -> Option<ErrorCode> {
    if is_internal(&topic.name) {
        return Some(ErrorCode::InvalidTopic);
    }
    // The mirror would never copy them again.
    if topic.active_link().is_some() {
        return Some(ErrorCode::PolicyViolation);
    }
    let overrides = state.image.config(&Resource::Topic(topic.name.clone()));
    let policy = state.settings.topic_lenient(&overrides).cleanup_policy;
    (policy.compact && !policy.delete).then_some(ErrorCode::PolicyViolation)
}

/// Waits until all in-sync replicas have the leader's log start offset. Partitions that miss the
/// timeout get `REQUEST_TIMED_OUT`.
async fn wait_for_isr(
    ctx: &RequestContext,
    ids: &[PartitionId],
    new_starts: &mut [Result<i64, ErrorCode>],
    timeout: Duration,
) {
    let clock = &ctx.node().world.clock;
    let deadline = clock.tick().saturating_add(timeout);
    let entries = zip(ids, &*new_starts).enumerate();
    let mut waiting: Vec<(usize, PartitionId, i64)> =
        entries.filter_map(|(slot, (id, start))| Some((slot, *id, (*start).ok()?))).collect();
    loop {
        let requests = waiting.iter().map(|(_, id, start)| (*id, *start)).collect();
        let mut results = run_on_owners(ctx, requests, is_start_replicated).await.into_iter();
        waiting.retain(|(slot, ..)| match results.next().flatten() {
            Some(Ok(is_replicated)) => !is_replicated,
            failure => {
                new_starts[*slot] =
                    failure.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)).map(|_| -1);
                false
            }
        });
        if waiting.is_empty() {
            return;
        }
        if clock.tick() >= deadline {
            for (slot, ..) in waiting {
                new_starts[slot] = Err(ErrorCode::RequestTimedOut);
            }
            return;
        }
        clock.sleep(FOLLOWER_POLL_INTERVAL).await;
    }
}

fn is_start_replicated(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
    start: i64,
) -> Result<bool, ErrorCode> {
    let partition = replicas.partition(id).map_err(|error| error.code())?;
    let partition = partition.borrow();
    match partition.is_leader() {
        true => Ok(partition.isr_log_start_reached(start)),
        false => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// Advances the log start on the owning shard, and returns it. An offset at or below the current
/// start succeeds without effect.
fn advance_start(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
    requested_offset: i64,
) -> Result<i64, ErrorCode> {
    let partition = replicas.partition(id).map_err(|error| error.code())?;
    let (start, removal) = {
        let mut partition = partition.borrow_mut();
        if !partition.is_leader() || !replicas.membership.lease.is_valid(replicas.now()) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if partition.log().failure().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let watermark = partition.offsets().high_watermark;
        let new_start = if requested_offset == -1 { watermark } else { requested_offset };
        if !(0..=watermark).contains(&new_start) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let removal = partition.advance_start(new_start);
        (partition.offsets().start, removal)
    };
    if let Some(job) = removal {
        // The files are removed in the background, after the new start is checkpointed.
        replicas.remove_files(&partition, job);
    }
    Ok(start)
}

#[cfg(test)]
mod tests {
    use config::{Properties, Settings};
    use engine::metadata::Record;
    use wire::Uuid;

    use super::*;

    #[test]
    fn compacted_topic_stays_protected_with_an_unparsable_setting() {
        let settings = Settings::resolve(Properties::new()).expect("the defaults are valid");
        let mut state = State::new(&settings);
        state.image.apply(&Record::Topic { id: Uuid([7; 16]), name: "t".into() });
        let newer = ("compression.type", "of a newer version");
        for (key, value) in [("cleanup.policy", "compact"), newer] {
            let resource = Resource::Topic("t".into());
            let (key, value) = (key.into(), Some(value.into()));
            state.image.apply(&Record::Config { resource, key, value });
        }
        let topic = state.image.topic("t").expect("it was created");
        assert_eq!(check_deletable(&state, topic), Some(ErrorCode::PolicyViolation));
    }
}
