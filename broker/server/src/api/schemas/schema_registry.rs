//! Handles SchemaRegistry (API key 10015): a REST request over a Kafka connection, from the CLI,
//! the operator or another broker.

use error_report::RegistryErrorKind;
use schemas::registry::{ApiError, Request, Response};
use wire::{ErrorCode, SchemaRegistryRequest, SchemaRegistryResponse};

use super::super::context::RequestContext;

const DISABLED: &str = "The schema registry is not enabled; hint: set the Cluster's \
                        spec.schemaRegistry (klamm.schema.registry.enable)";

pub(crate) async fn handle(
    ctx: RequestContext,
    request: SchemaRegistryRequest,
) -> SchemaRegistryResponse {
    let SchemaRegistryRequest { method, target, body, is_forwarded, .. } = request;
    if is_forwarded && !ctx.is_broker() {
        let error_code = ErrorCode::ClusterAuthorizationFailed.number();
        return SchemaRegistryResponse { error_code, ..Default::default() };
    }
    let session = &ctx.context.session;
    let request =
        || Request { method: method.to_string(), target: target.to_string(), body: body.to_vec() };
    let Response { status, body } = match ctx.shard().registry.as_ref() {
        None => ApiError::new(RegistryErrorKind::Disabled, DISABLED).into(),
        Some(_) if body.len() + target.len() > Request::BODY_BYTES_MAX => {
            ApiError::too_large().into()
        }
        Some(registry) if is_forwarded => registry.serve_forwarded(session, request()).await,
        Some(registry) => registry.serve(session, &ctx.actor(), request()).await,
    };
    SchemaRegistryResponse { status: status.cast_signed(), body: body.into(), ..Default::default() }
}
