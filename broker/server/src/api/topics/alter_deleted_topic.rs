//! Handles AlterDeletedTopic (API key 10026): undeletes or purges a deleted topic.

use wire::{AlterDeletedTopicRequest, AlterDeletedTopicResponse};

use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterDeletedTopicRequest,
) -> AlterDeletedTopicResponse {
    ctx.controller().alter_deleted_topic(request, ctx.actor()).await
}
