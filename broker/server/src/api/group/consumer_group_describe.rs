//! Handles ConsumerGroupDescribe (API key 69, KIP-848).

use engine::group::Groups;
use wire::consumer_group_describe::response::DescribedGroup;
use wire::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use super::super::context::RequestContext;
use super::incremental::{Failure, describe_each};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let results = describe_each(
        &ctx,
        request.group_ids,
        request.include_authorized_operations,
        Groups::describe_consumer_group,
    );
    let groups = results.await.into_iter().map(|(group_id, result)| match result {
        Ok((group, authorized_operations)) => {
            DescribedGroup { group_id, authorized_operations, ..group }
        }
        Err(Failure(error_code, error_message)) => {
            DescribedGroup { group_id, error_code, error_message, ..Default::default() }
        }
    });
    ConsumerGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}
