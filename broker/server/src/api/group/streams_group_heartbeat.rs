//! Handles StreamsGroupHeartbeat (API key 88, KIP-1071), and creates missing internal topics with
//! the caller's rights.

use engine::group::StreamsHeartbeat;
use engine::group::StreamsReply;
use wire::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::super::context::RequestContext;
use super::incremental::{Failure, heartbeat};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let group = request.group_id.clone();
    let reply = heartbeat(&ctx, &group, |caller| StreamsHeartbeat(request, caller));
    let Failure(error_code, error_message) = match reply.await {
        Ok(Ok(mut reply)) => {
            create_internal_topics(&ctx, &mut reply).await;
            return reply.response;
        }
        Ok(Err(error)) => error.into(),
        Err(failure) => failure,
    };
    StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}

async fn create_internal_topics(ctx: &RequestContext, reply: &mut StreamsReply) {
    let topics = std::mem::take(&mut reply.missing_topics);
    if topics.is_empty() {
        return;
    }
    let denied = topics
        .iter()
        .find(|it| !ctx.may_create_topic(&it.name) || ctx.check_new_topic(it).is_err());
    let failure = match denied {
        Some(denied) => Some(format!("not authorized to create {}", denied.name)),
        None => {
            let is_audited =
                ctx.audit_changes(|| topics.iter().map(|it| it.name.to_string()).collect());
            let failed = ctx.shard().channel.create_as_specified(topics).await.pop_first();
            if is_audited {
                ctx.audit_first_error(&mut failed.iter().map(|(_, (code, _))| code.number()));
            }
            failed.map(|(name, (_, cause))| format!("cannot create {name}: {cause}"))
        }
    };
    if let Some(cause) = failure {
        reply.report_creation_failure(&cause);
    }
}
