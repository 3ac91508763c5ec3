//! Handles ForgetBroker (API key 10008): unregisters a decommissioned broker. Unlike Kafka's
//! UnregisterBroker, it can check the broker epoch, never removes a replica from a partition, and
//! first removes the broker from the voters.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_cluster::controller::ActiveController;
use broker_cluster::quorum::{VoterChange, VoterError, VoterProgress};
use engine::BrokerId;
use engine::metadata::Decision;
use wire::{ErrorCode, ForgetBrokerRequest, ForgetBrokerResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ForgetBrokerRequest,
) -> ForgetBrokerResponse {
    let id = BrokerId(request.broker_id);
    let epoch = Some(request.expected_epoch).filter(|epoch| *epoch >= 0);
    let error_response = |code: ErrorCode, reason: String| ForgetBrokerResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(reason)),
        ..Default::default()
    };
    let control = &ctx.controller().control;
    let dry_run = control.decide(move |controller| Decision {
        records: Vec::new(),
        reply: controller.brokers().forget_broker(id, epoch).reply,
    });
    match dry_run.await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return error_response(error.code(), error.to_string()),
        Err(error) => return error_response(error.code(), error.to_string()),
    }
    if let Err(error) = remove_voter(ctx.controller(), id).await {
        return error_response(error.code(), error.to_string());
    }
    match control.decide(move |controller| controller.brokers().forget_broker(id, epoch)).await {
        Ok(Ok(())) => ForgetBrokerResponse { error_message: None, ..Default::default() },
        Ok(Err(error)) => error_response(error.code(), error.to_string()),
        Err(error) => error_response(error.code(), error.to_string()),
    }
}

/// Removes the node from the voters, where it would otherwise keep counting toward the size of a
/// majority.
async fn remove_voter(
    controller: &Arc<ActiveController>,
    node: BrokerId,
) -> Result<(), VoterError> {
    let voters =
        controller.quorum.progress().await.map(|progress| progress.voters).unwrap_or_default();
    match voters.into_iter().find(|voter| voter.id == node) {
        Some(VoterProgress { directory, .. }) => {
            controller.quorum.change_voters(VoterChange::Remove { node, directory }).await
        }
        None => Ok(()),
    }
}
