//! Handles ShareAcknowledge (API key 79): accepts, releases, rejects or renews acquired records.

use engine::share::{Acknowledgements, CLOSE_EPOCH, Ending, ShareError};
use wire::share_acknowledge::response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use wire::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, Tag};

use super::{into_response_fields, session};
use crate::api::context::RequestContext;
use crate::api::data::leader_hint::LeaderHints;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let (response, error_code, error_message) =
        into_response_fields(acknowledge(&ctx, &request).await);
    ShareAcknowledgeResponse { error_code, error_message, ..response }
}

async fn acknowledge(
    ctx: &RequestContext,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ShareError> {
    let key = session::validate_and_authorize(
        ctx,
        request.group_id.as_ref(),
        request.member_id.as_ref(),
    )?;
    ctx.context.apis.share_sessions().advance(&key, request.share_session_epoch)?;
    let acks = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let batches = partition
                .acknowledgement_batches
                .iter()
                .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            (
                (topic.topic_id, partition.partition_index),
                Acknowledgements::parse(batches, request.is_renew_ack),
            )
        })
    });
    let applied = session::acknowledge(ctx, &key, acks).await;
    if request.share_session_epoch == CLOSE_EPOCH {
        let is_untried = request.unknown.has(Tag::Untried);
        session::close(ctx, &key, if is_untried { Ending::GivenBack } else { Ending::Closed });
    }
    let results = session::wait_until_stored(ctx, applied).await;

    let (mut response, mut leaders) = (ShareAcknowledgeResponse::default(), LeaderHints::default());
    for topic in &request.topics {
        let topic_id = topic.topic_id;
        let partitions = topic.partitions.iter().map(|it| {
            let partition_index = it.partition_index;
            let ((), error_code, error_message) = into_response_fields(
                results.get(&(topic_id, partition_index)).cloned().unwrap_or(Ok(())),
            );
            let hint = leaders.hint(ctx, ("", topic_id, partition_index), error_code);
            let (leader_id, leader_epoch) = hint.map_or((-1, -1), |it| (it.leader, it.epoch));
            let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
            PartitionData {
                partition_index,
                error_code,
                error_message,
                current_leader,
                ..Default::default()
            }
        });
        response.responses.push(ShareAcknowledgeTopicResponse {
            topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        });
    }
    response.node_endpoints = leaders
        .endpoints()
        .map(|(node_id, host, port)| NodeEndpoint { node_id, host, port, ..Default::default() })
        .collect();
    if ctx.version >= 2 {
        response.acquisition_lock_timeout_ms = session::lock_timeout_ms(ctx, &key);
    }
    Ok(response)
}
