//! Handles ListTimestamps (API key 10012): returns the timestamp of the record at an offset. A
//! group's time lag is the age of the first record that it has not read.

use broker_base::ids::PartitionId;
use storage::TimestampQuery;
use wire::list_timestamps::response::{
    ListTimestampsPartitionResponse, ListTimestampsTopicResponse,
};
use wire::{ErrorCode, ListTimestampsRequest, ListTimestampsResponse};

use super::super::context::RequestContext;
use super::super::error_number;
use super::list_offsets::{OffsetQuery, OffsetSpec, VisibleEnd, fetch_offsets};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ListTimestampsRequest,
) -> ListTimestampsResponse {
    let state = ctx.state();
    let mut queries = Vec::new();
    for topic in &request.topics {
        // An unknown topic gets the zero ID, which the shard then rejects.
        let id = state.image.topic(&topic.name).map_or(wire::Uuid::ZERO, |topic| topic.id);
        for partition in &topic.partitions {
            let query = OffsetQuery {
                spec: OffsetSpec::Time(TimestampQuery::From(partition.offset)),
                current_leader_epoch: -1,
                limit: VisibleEnd::HighWatermark,
            };
            queries.push((PartitionId { topic: id, index: partition.index }, query));
        }
    }
    let mut results = fetch_offsets(&ctx, queries).await.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let result = results.next().expect("each partition is looked up");
            partitions.push(ListTimestampsPartitionResponse {
                index: partition.index,
                error_code: error_number(result.err().unwrap_or(ErrorCode::None)),
                timestamp: result.map_or(-1, |results| results.timestamp),
                ..Default::default()
            });
        }
        let name = topic.name;
        topics.push(ListTimestampsTopicResponse { name, partitions, ..Default::default() });
    }
    ListTimestampsResponse { topics, ..Default::default() }
}
