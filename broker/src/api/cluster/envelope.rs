//! Answers ApiKey 58, Envelope: a client's request that another broker passes on to the controller
//! (KIP-590).

use bytes::BytesMut;
use wire::{EnvelopeRequest, EnvelopeResponse, ErrorCode};

use super::super::context::RequestContext;
use super::super::{forward, start};
use crate::net::Reply;
use crate::security::Identity;

pub(crate) async fn handle(call: RequestContext, request: EnvelopeRequest) -> EnvelopeResponse {
    if !call.node().leadership().is_me {
        return forward::refused(ErrorCode::NotController);
    }
    let identity = match request.request_principal.as_ref().map(Identity::decode) {
        Some(Some(identity)) => identity,
        Some(None) => return forward::refused(ErrorCode::PrincipalDeserializationFailure),
        // Brokers from before authorization existed send none.
        None => call.context.session.identity(),
    };
    let context = call.context.on_behalf_of(identity, &request.client_host_address);
    match start(&context, BytesMut::from(&*request.request_data)).await {
        Reply::Send(pieces) => EnvelopeResponse {
            response_data: Some(forward::unframed(pieces)),
            ..Default::default()
        },
        // As in Kafka: whoever has passed it on looks for the next controller.
        Reply::NotController => forward::refused(ErrorCode::NotController),
        Reply::SendFiles(..) | Reply::Silent | Reply::Close(_) | Reply::Reset(_) => {
            forward::refused(ErrorCode::InvalidRequest)
        }
    }
}
