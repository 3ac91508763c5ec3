//! Handles WriteShareGroupState (API key 85): a partition leader stores the state snapshot of a
//! share partition. The state epoch is used as the snapshot's version.

use engine::share::{ShareError, Snapshot};
use wire::queue::JobTotals;
use wire::write_share_group_state::request::PartitionData;
use wire::write_share_group_state::response::{PartitionResult, WriteStateResult};
use wire::{ErrorCode, Tag, WriteShareGroupStateRequest, WriteShareGroupStateResponse};

use super::into_response_fields;
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    let (is_broker, mut results) = (ctx.is_broker(), Vec::new());
    for topic in request.topics {
        let mut result = WriteStateResult { topic_id: topic.topic_id, ..Default::default() };
        for it in topic.partitions {
            let (key, version) = ((topic.topic_id, it.partition), it.state_epoch);
            let ((), error_code, error_message) = into_response_fields(match snapshot_of(&it) {
                _ if !is_broker => Err(ErrorCode::ClusterAuthorizationFailed.into()),
                Err(error) => Err(error),
                Ok(snapshot) => {
                    ctx.groups()
                        .share_step(&request.group_id, move |step| {
                            step.store(key, version, snapshot)
                        })
                        .await
                }
            });
            result.partitions.push(PartitionResult {
                partition: it.partition,
                error_code,
                error_message,
                ..Default::default()
            });
        }
        results.push(result);
    }
    WriteShareGroupStateResponse { results, ..Default::default() }
}

fn snapshot_of(partition: &PartitionData) -> Result<Snapshot, ShareError> {
    let batches = partition.state_batches.iter();
    let rows =
        batches.map(|it| (it.first_offset, it.last_offset, it.delivery_state, it.delivery_count));
    let mut snapshot = Snapshot::from_rows(rows)
        .ok_or_else(|| ShareError::invalid("inconsistent state batches"))?;
    if let Some(totals) = partition.unknown.read(Tag::JobTotals, JobTotals::read)? {
        snapshot.totals = totals;
    }
    Ok(snapshot)
}
