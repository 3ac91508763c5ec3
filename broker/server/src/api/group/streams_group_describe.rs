//! Handles StreamsGroupDescribe (API key 89, KIP-1071).

use engine::group::Groups;
use wire::streams_group_describe::response::DescribedGroup;
use wire::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use super::super::context::RequestContext;
use super::incremental::{Failure, describe_each};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    // If a description was requested, report status 1 (NOT_STORED), as a Kafka broker without a
    // description plugin does (KIP-1331).
    let topology_description_status = request.include_topology_description.into();
    let results = describe_each(
        &ctx,
        request.group_ids,
        request.include_authorized_operations,
        Groups::describe_streams_group,
    );
    let groups = results.await.into_iter().map(|(group_id, result)| match result {
        Ok((group, authorized_operations)) => {
            DescribedGroup { group_id, authorized_operations, topology_description_status, ..group }
        }
        Err(Failure(error_code, error_message)) => {
            DescribedGroup { group_id, error_code, error_message, ..Default::default() }
        }
    });
    StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}
