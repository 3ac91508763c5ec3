//! Handles ReadShareGroupState (API key 84): a partition leader loads the state snapshot of a share
//! partition, which fences earlier leaders. The state epoch is used as the snapshot's version.
//!
//! With [`Tag::Jobs`], the roles are reversed: a coordinator reads a leader's job counts.

use broker_base::ids::PartitionId;
use broker_coordinators::share::StoredState;
use engine::LeaderEpoch;
use wire::read_share_group_state::response::{PartitionResult, ReadStateResult, StateBatch};
use wire::{ErrorCode, ReadShareGroupStateRequest, ReadShareGroupStateResponse, Tag, TaggedFields};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    let (is_broker, mut results) = (ctx.is_broker(), Vec::new());
    if is_broker && request.unknown.has(Tag::Jobs) {
        return count_jobs(&ctx, &request).await;
    }
    for topic in request.topics {
        let mut result = ReadStateResult { topic_id: topic.topic_id, ..Default::default() };
        for it in topic.partitions {
            let (key, epoch) = ((topic.topic_id, it.partition), LeaderEpoch(it.leader_epoch));
            let ((state_epoch, snapshot), error_code, error_message) =
                into_response_fields(match is_broker {
                    true => {
                        ctx.groups()
                            .share_step(&request.group_id, move |step| step.claim(key, epoch))
                            .await
                    }
                    false => Err(ErrorCode::ClusterAuthorizationFailed.into()),
                });
            let batches = snapshot.rows().map(
                |(first_offset, last_offset, delivery_state, delivery_count)| StateBatch {
                    first_offset,
                    last_offset,
                    delivery_state,
                    delivery_count,
                    ..Default::default()
                },
            );
            result.partitions.push(PartitionResult {
                partition: it.partition,
                error_code,
                error_message,
                state_epoch,
                start_offset: snapshot.start().unwrap_or(-1),
                state_batches: batches.collect(),
                unknown: TaggedFields::with(Tag::JobTotals, |w| snapshot.totals.write(w)),
            });
        }
        results.push(result);
    }
    ReadShareGroupStateResponse { results, ..Default::default() }
}

/// Leaves out the partitions whose jobs cannot be counted.
async fn count_jobs(
    ctx: &RequestContext,
    request: &ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    let mut partitions = Vec::new();
    for topic in &request.topics {
        for it in &topic.partitions {
            if let Ok(Some(Some(stored))) = it.unknown.read(Tag::Jobs, StoredState::read) {
                partitions
                    .push((PartitionId { topic: topic.topic_id, index: it.partition }, stored));
            }
        }
    }
    let counted = ctx.shard().share.count_led(&request.group_id, partitions).await;
    let results = counted.into_iter().filter_map(|(id, counts)| {
        let unknown = counts.map(|it| TaggedFields::with(Tag::Jobs, |w| it.write(w)))?;
        let partitions =
            vec![PartitionResult { partition: id.index, unknown, ..Default::default() }];
        Some(ReadStateResult { topic_id: id.topic, partitions, ..Default::default() })
    });
    ReadShareGroupStateResponse { results: results.collect(), ..Default::default() }
}
