//! Handles UnregisterBroker (API key 64): removes the registration of a decommissioned broker.

use broker_base::errors::KafkaCode;
use engine::BrokerId;
use engine::metadata::UnregisterBrokerError;
use wire::{ErrorCode, Str, UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let id = BrokerId(request.broker_id);
    let decision = ctx.controller().control.decide(move |controller| {
        // The request has no broker epoch, so it applies to the latest registration.
        let epoch = controller.image.broker(id).map_or(-1, |broker| broker.epoch);
        controller.brokers().unregister_broker(id, epoch)
    });
    let error_response = |code: ErrorCode, reason: String| UnregisterBrokerResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(reason)),
        ..Default::default()
    };
    match decision.await {
        Ok(Ok(())) => UnregisterBrokerResponse { error_message: None, ..Default::default() },
        Ok(Err(UnregisterBrokerError::Unknown(unknown))) => {
            error_response(unknown.code(), format!("broker {id} is not registered"))
        }
        Ok(Err(error @ UnregisterBrokerError::Running { .. })) => {
            error_response(ErrorCode::InvalidRequest, error.to_string())
        }
        Err(error) => error_response(error.code(), error.to_string()),
    }
}
