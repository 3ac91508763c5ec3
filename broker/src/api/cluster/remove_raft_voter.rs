//! Answers ApiKey 81, RemoveRaftVoter: takes a node's vote about the metadata away (KIP-853). It follows
//! from then on like any broker without a vote.

use engine::BrokerId;
use wire::{ErrorCode, RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::super::context::RequestContext;
use super::super::{number, text};
use crate::errors::KafkaCode;
use crate::quorum::VoterChange;

pub(crate) async fn handle(
    call: RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let refused = |code: ErrorCode, why: &dyn std::fmt::Display| RemoveRaftVoterResponse {
        error_code: number(code),
        error_message: text(&why),
        ..Default::default()
    };
    if request.cluster_id.as_ref().is_some_and(|id| **id != *call.node().cluster_id) {
        return refused(ErrorCode::InconsistentClusterId, &"the cluster id does not match");
    }
    if request.voter_id < 0 {
        return refused(ErrorCode::InvalidRequest, &"the node id must not be negative");
    }
    let change = VoterChange::Remove {
        node: BrokerId(request.voter_id),
        directory: request.voter_directory_id,
    };
    match call.controller().quorum.change(change).await {
        Ok(()) => RemoveRaftVoterResponse { error_message: None, ..Default::default() },
        Err(error) => refused(error.code(), &error),
    }
}
