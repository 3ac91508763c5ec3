//! Forwarding of requests that only the active controller can handle. Any other node sends the
//! whole request in an Envelope (KIP-590) and returns the response unchanged.
//!
//! As with KRaft, clients never see `NOT_CONTROLLER`, because some pass it to the application. If
//! the controller changes before it responds, the request is retried on the new one.

use std::rc::Rc;
use std::time::Duration;

use broker_base::net::Reply;
use bytes::{BufMut, Bytes, BytesMut};
use client::trace;
use wire::{EnvelopeRequest, EnvelopeResponse, ErrorCode};

use super::context::RequestContext;
use super::{Body, dispatch, error_number};

/// How long a request may wait for a controller.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between attempts.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Runs a request on the active controller, locally or by forwarding it.
pub(super) async fn to_controller(ctx: RequestContext, body: Body) -> Reply {
    let shard = Rc::clone(ctx.shard());
    let clock = &shard.replicas.node.world.clock;
    let deadline = clock.tick() + FORWARD_TIMEOUT;
    let host = match ctx.context.peer.ip() {
        std::net::IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
        std::net::IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
    };
    let Body { frame, body_start: at } = body;
    let request = EnvelopeRequest {
        request_data: frame.freeze(),
        request_principal: Some(ctx.context.session.identity().encode()),
        client_host_address: host,
        ..Default::default()
    };
    loop {
        let is_local = ctx.node().leadership().is_active;
        let error = if is_local {
            // Copy the body, in case it must be forwarded later. These requests are small.
            let body = Body { frame: BytesMut::from(&*request.request_data), body_start: at };
            match dispatch(ctx.clone(), body).await {
                Reply::NotController => ErrorCode::NotController.name().to_owned(),
                reply => return reply,
            }
        } else {
            match trace::within(ctx.trace, shard.channel.forward(&request, FORWARD_TIMEOUT)).await {
                Ok(EnvelopeResponse { error_code: 0, response_data: Some(data), .. }) => {
                    ctx.record_forwarded();
                    return framed(&data);
                }
                Ok(response) => match ErrorCode::from_number(response.error_code) {
                    Some(ErrorCode::InvalidRequest) => {
                        return Reply::Close(
                            "the active controller cannot parse the forwarded request".to_owned(),
                        );
                    }
                    code => code.map_or("an unknown error", ErrorCode::name).to_owned(),
                },
                Err(error) => error.to_string(),
            }
        };
        // A stopping controller has transferred leadership, so it still tries its successor.
        let should_stop = !is_local && ctx.node().lifecycle.is_stopping();
        if should_stop || clock.tick() >= deadline {
            ctx.record_completion([error_number(ErrorCode::RequestTimedOut)], Duration::ZERO);
            // The outcome is unknown. Closing the connection makes the client retry.
            return Reply::Close(format!("no response from the active controller: {error}"));
        }
        // An election is probably in progress, and takes less than a second.
        clock.sleep(RETRY_BACKOFF).await;
    }
}

/// Returns a reply of `data` with its length prefix.
pub(crate) fn framed(data: &Bytes) -> Reply {
    let mut length = BytesMut::with_capacity(4);
    length.put_u32(u32::try_from(data.len()).expect("a response is far below 4 GiB"));
    Reply::Send(vec![length.freeze(), data.clone()])
}

/// Returns a response without its length prefix, as an Envelope carries it.
pub(super) fn unframed(chunks: Vec<Bytes>) -> Bytes {
    let mut frame = BytesMut::new();
    for chunk in chunks {
        frame.extend_from_slice(&chunk);
    }
    let _length = frame.split_to(4.min(frame.len()));
    frame.freeze()
}

/// Returns the response to a rejected Envelope.
pub(super) fn error_response(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { response_data: None, error_code: error_number(code), ..Default::default() }
}
