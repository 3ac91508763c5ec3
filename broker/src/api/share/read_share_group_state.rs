//! Handles ReadShareGroupState (API key 84): a partition leader loads the state snapshot of a share
//! partition, which fences earlier leaders. The state epoch is used as the snapshot's version.

use engine::LeaderEpoch;
use wire::read_share_group_state::response::{PartitionResult, ReadStateResult, StateBatch};
use wire::{ErrorCode, ReadShareGroupStateRequest, ReadShareGroupStateResponse};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    let (is_broker, mut results) = (ctx.is_broker(), Vec::new());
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
                ..Default::default()
            });
        }
        results.push(result);
    }
    ReadShareGroupStateResponse { results, ..Default::default() }
}
