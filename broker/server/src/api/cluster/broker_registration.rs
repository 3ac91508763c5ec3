//! Handles BrokerRegistration (API key 62): registers a broker with the cluster. The logic is in
//! `controller/requests.rs`.

use broker_cluster::controller::ControllerRequest;
use wire::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    request.handle(ctx.controller()).await
}
