//! Handles CommitTier on the controller: a compare-and-set of the manifest pointer that a
//! partition's leader sends. The manifest lists the partition's segments in remote storage.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::metadata::{CommitTier, commit_tier};
use engine::tier::{ManifestPointer, ObjectId};
use engine::{BrokerId, LeaderEpoch};
use wire::{CommitTierRequest, CommitTierResponse, ErrorCode, Str};

use super::{ActiveController, ControllerRequest};

impl ControllerRequest for CommitTierRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> CommitTierResponse {
        let error_response = |code: ErrorCode, reason: String| CommitTierResponse {
            error_code: code.number(),
            error_message: Some(Str::from(reason)),
            ..Default::default()
        };
        let Ok(crc) = u32::try_from(self.manifest_crc) else {
            return error_response(
                ErrorCode::InvalidRequest,
                "the manifest CRC must fit in 32 bits".to_owned(),
            );
        };
        let (leader, epoch) = (BrokerId(self.broker_id), self.broker_epoch);
        let commit = CommitTier {
            topic_id: self.topic_id,
            index: self.partition_index,
            pointer: ManifestPointer {
                start: self.start_offset,
                end: self.end_offset,
                cleaned_offset: self.cleaned_offset,
                generation: self.generation,
                epoch: LeaderEpoch(self.leader_epoch),
                manifest: ObjectId(u128::from_be_bytes(self.manifest_id.0)),
                crc,
            },
        };
        let decision = active
            .control
            .decide(move |controller| commit_tier(controller.image, leader, epoch, commit));
        match decision.await {
            Ok(Ok(())) => CommitTierResponse::default(),
            Ok(Err(error)) => error_response(error.code(), error.to_string()),
            Err(error) => error_response(error.code(), error.to_string()),
        }
    }
}
