//! Requests of clients that only the active controller can answer. On a broker that is not it they go there
//! whole, in an Envelope (KIP-590), and the answer comes back as it is.
//!
//! No client hears `NOT_CONTROLLER`, as with Kafka's own quorum: some hand it to their application. Where a node ceases to
//! be the controller before it has answered, the next one is looked for.

use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use client::trace;
use wire::{EnvelopeRequest, EnvelopeResponse, ErrorCode};

use super::context::RequestContext;
use super::{Body, dispatch, number};
use crate::net::Reply;

/// How long a request may look for a controller.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before it looks again.
const PAUSE: Duration = Duration::from_millis(50);

/// Has the active controller answer a request, whichever node that is.
pub(super) async fn to_controller(call: RequestContext, body: Body) -> Reply {
    let shard = Rc::clone(call.shard());
    let clock = &shard.replicas.node.world.clock;
    let deadline = clock.tick() + FORWARD_TIMEOUT;
    let host = match call.context.peer.ip() {
        std::net::IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
        std::net::IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
    };
    let Body { frame, at } = body;
    let request = EnvelopeRequest {
        request_data: frame.freeze(),
        request_principal: Some(call.context.session.identity().encode()),
        client_host_address: host,
        ..Default::default()
    };
    loop {
        let is_here = call.node().leadership().is_me;
        let problem = if is_here {
            // A copy, for it may have to go elsewhere: such requests are small.
            let body = Body { frame: BytesMut::from(&*request.request_data), at };
            match dispatch(call.clone(), body).await {
                Reply::NotController => ErrorCode::NotController.name().to_owned(),
                answered => return answered,
            }
        } else {
            match trace::within(call.trace, shard.channel.pass_on(&request, FORWARD_TIMEOUT)).await
            {
                Ok(EnvelopeResponse { error_code: 0, response_data: Some(data), .. }) => {
                    call.was_passed_on();
                    return framed(&data);
                }
                Ok(answer) => match ErrorCode::from_number(answer.error_code) {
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
        // A controller that stops has handed over: its successor is asked all the same.
        let gives_up = !is_here && call.node().lifecycle.is_stopping();
        if gives_up || clock.tick() >= deadline {
            call.count([number(ErrorCode::RequestTimedOut)], Duration::ZERO);
            // The client asks again, here or elsewhere: whether it was done, nobody knows.
            return Reply::Close(format!("no response from the active controller: {problem}"));
        }
        // An election is under way; it takes less than a second.
        clock.sleep(PAUSE).await;
    }
}

/// An answer with its length in front.
pub(crate) fn framed(data: &Bytes) -> Reply {
    let mut length = BytesMut::with_capacity(4);
    length.put_u32(u32::try_from(data.len()).expect("an answer is far below 4 GiB"));
    Reply::Send(vec![length.freeze(), data.clone()])
}

/// What an answer is without its length: how an Envelope carries it.
pub(super) fn unframed(pieces: Vec<Bytes>) -> Bytes {
    let mut whole = BytesMut::new();
    for piece in pieces {
        whole.extend_from_slice(&piece);
    }
    let _length = whole.split_to(4.min(whole.len()));
    whole.freeze()
}

/// An Envelope that was not opened.
pub(super) fn refused(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { response_data: None, error_code: number(code), ..Default::default() }
}
