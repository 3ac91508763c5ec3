//! Handles BrokerHeartbeat (API key 63): renews a broker's session. The connection remembers the
//! broker, because a disconnect may mean that the broker's process has exited. The logic is in
//! `controller/requests.rs`.

use broker_cluster::controller::ControllerRequest;
use engine::BrokerId;
use wire::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    ctx.context.heartbeat_broker.set(Some(BrokerId(request.broker_id)));
    request.handle(ctx.controller()).await
}
