//! Handles CordonBroker (API key 10006): excludes a broker from new replica assignments, or
//! includes it again.

use broker_base::errors::KafkaCode;
use engine::BrokerId;
use wire::{CordonBrokerRequest, CordonBrokerResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: CordonBrokerRequest,
) -> CordonBrokerResponse {
    let (id, is_cordoned) = (BrokerId(request.broker_id), request.is_cordoned);
    let decision = ctx.controller().control.decide(move |controller| {
        // The request has no broker epoch, so it applies to the latest registration.
        let epoch = controller.image.broker(id).map_or(-1, |broker| broker.epoch);
        controller.brokers().cordon_broker(id, epoch, is_cordoned)
    });
    let error_response = |code: ErrorCode, reason: String| CordonBrokerResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(reason)),
        ..Default::default()
    };
    match decision.await {
        Ok(Ok(())) => CordonBrokerResponse { error_message: None, ..Default::default() },
        Ok(Err(error)) => error_response(error.code(), format!("broker {id} is not registered")),
        Err(error) => error_response(error.code(), error.to_string()),
    }
}
