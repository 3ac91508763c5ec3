//! Handles RemoveRaftVoter (API key 81): removes a voter from the metadata quorum (KIP-853). The
//! node continues as an observer.

use broker_base::errors::KafkaCode;
use broker_cluster::quorum::VoterChange;
use engine::BrokerId;
use wire::{ErrorCode, RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let error_response =
        |code: ErrorCode, reason: &dyn std::fmt::Display| RemoveRaftVoterResponse {
            error_code: error_number(code),
            error_message: error_message(&reason),
            ..Default::default()
        };
    if request.cluster_id.as_ref().is_some_and(|id| **id != *ctx.node().cluster_id) {
        return error_response(ErrorCode::InconsistentClusterId, &"the cluster id does not match");
    }
    if request.voter_id < 0 {
        return error_response(ErrorCode::InvalidRequest, &"the node id must not be negative");
    }
    let change = VoterChange::Remove {
        node: BrokerId(request.voter_id),
        directory: request.voter_directory_id,
    };
    match ctx.controller().quorum.change_voters(change).await {
        Ok(()) => RemoveRaftVoterResponse { error_message: None, ..Default::default() },
        Err(error) => error_response(error.code(), &error),
    }
}
