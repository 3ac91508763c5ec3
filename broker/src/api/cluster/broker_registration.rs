//! Answers ApiKey 62, BrokerRegistration: a broker becomes part of the cluster.
//! What it means is in `controller/requests.rs`.

use wire::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use super::super::context::RequestContext;
use crate::controller::ControllerRequest;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    request.handle(ctx.controller()).await
}
