//! Handles Envelope (API key 58): a client request that another broker forwards to the controller
//! (KIP-590).

use broker_base::net::Reply;
use broker_base::security::Identity;
use bytes::BytesMut;
use wire::{EnvelopeRequest, EnvelopeResponse, ErrorCode};

use super::super::context::RequestContext;
use super::super::{forward, start};

pub(crate) async fn handle(ctx: RequestContext, request: EnvelopeRequest) -> EnvelopeResponse {
    if !ctx.node().leadership().is_active {
        return forward::error_response(ErrorCode::NotController);
    }
    let Some(identity) = request.request_principal.as_ref().and_then(Identity::decode) else {
        return forward::error_response(ErrorCode::PrincipalDeserializationFailure);
    };
    let context = ctx.context.on_behalf_of(identity, &request.client_host_address);
    match start(&context, BytesMut::from(&*request.request_data)).await {
        Reply::Send(chunks) => EnvelopeResponse {
            response_data: Some(forward::unframed(chunks)),
            ..Default::default()
        },
        // As in Kafka, the forwarding broker retries with the next controller.
        Reply::NotController => forward::error_response(ErrorCode::NotController),
        Reply::SendFiles(..) | Reply::NoResponse | Reply::Close(_) | Reply::Reset(_) => {
            forward::error_response(ErrorCode::InvalidRequest)
        }
    }
}
