//! Handles PrepareHandover (API key 10022): lets the successors of this broker's leaderships catch
//! up before the controller elects them.

use broker_cluster::controller::LocalLeaders;
use wire::{PrepareHandoverRequest, PrepareHandoverResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: PrepareHandoverRequest,
) -> PrepareHandoverResponse {
    ctx.replicas().router.prepare_handover(&request, &*ctx.node().world.clock).await
}
