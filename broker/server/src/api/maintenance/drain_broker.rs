//! Handles DrainBroker (API key 10005): moves the leaderships, or all replicas, off a broker.
//! `controller/reassignments.rs` advances the drain.

use broker_base::errors::KafkaCode;
use engine::BrokerId;
use engine::metadata::Drain;
use wire::private::DrainMode;
use wire::{DrainBrokerRequest, DrainBrokerResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DrainBrokerRequest,
) -> DrainBrokerResponse {
    let id = BrokerId(request.broker_id);
    let error_response = |code: ErrorCode, reason: String| DrainBrokerResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(reason)),
        ..Default::default()
    };
    let drain = match DrainMode::from_code(request.mode) {
        Ok(DrainMode::None) => None,
        Ok(DrainMode::Leadership) => Some(Drain::Leadership),
        Ok(DrainMode::All) => Some(Drain::All),
        Err(_) => {
            let reason = format!("unknown drain mode {}", request.mode);
            return error_response(ErrorCode::InvalidRequest, reason);
        }
    };
    let is_for_removal = request.is_for_removal && drain == Some(Drain::All);
    let decision = ctx.controller().decide_and_hand_over(move |c| {
        if is_for_removal {
            c.drains().drain_for_removal(id)
        } else {
            c.drains().drain_broker(id, drain)
        }
    });
    match decision.await {
        Ok(Ok(())) => DrainBrokerResponse { error_message: None, ..Default::default() },
        Ok(Err(unknown)) => {
            error_response(unknown.code(), format!("broker {id} is not registered"))
        }
        Err(error) => error_response(error.code(), error.to_string()),
    }
}
