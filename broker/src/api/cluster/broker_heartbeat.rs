//! Answers ApiKey 63, BrokerHeartbeat: a broker is there. When the connection that it comes by ends, the
//! process may have ended. What it means is in `controller/requests.rs`.

use engine::BrokerId;
use wire::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    ctx.context.heartbeat_broker.set(Some(BrokerId(request.broker_id)));
    request.handle(ctx.controller()).await
}
