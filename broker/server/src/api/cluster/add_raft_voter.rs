//! Handles AddRaftVoter (API key 80): makes a node a voter of the metadata quorum once it has
//! caught up (KIP-853). If the node is already a voter with another directory ID, that voter is
//! removed first, provided that its broker has registered with the new directory.

use broker_base::errors::KafkaCode;
use broker_cluster::quorum::VoterChange;
use engine::BrokerId;
use wire::{AddRaftVoterRequest, AddRaftVoterResponse, ErrorCode};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    let error_response = |code: ErrorCode, reason: &dyn std::fmt::Display| AddRaftVoterResponse {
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
    let Some(listener) = request.listeners.first() else {
        return error_response(ErrorCode::InvalidRequest, &"the voter has no listener");
    };
    let change = VoterChange::Add {
        node: BrokerId(request.voter_id),
        directory: request.voter_directory_id,
        address: format!("{}:{}", listener.host, listener.port),
    };
    match ctx.controller().quorum.change_voters(change).await {
        Ok(()) => AddRaftVoterResponse { error_message: None, ..Default::default() },
        Err(error) => error_response(error.code(), &error),
    }
}
