//! Handles DisruptionLease (API key 10004): manages the cluster-wide lock for stopping a broker.
//! Brokers also request it during controlled shutdown. The logic is in `controller/leases.rs`.

use broker_cluster::controller::ControllerRequest;
use wire::{DisruptionLeaseRequest, DisruptionLeaseResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DisruptionLeaseRequest,
) -> DisruptionLeaseResponse {
    request.handle(ctx.controller()).await
}
