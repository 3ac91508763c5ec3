//! What of a partition is in the bucket: said by its leader, compared and set by the controller.

use std::sync::Arc;

use engine::metadata::CommitTier;
use engine::tier::{ObjectId, Tier};
use engine::{BrokerId, LeaderEpoch};
use wire::{CommitTierRequest, CommitTierResponse, ErrorCode, Str};

use super::{ActiveController, Ask};
use crate::errors::KafkaCode;

impl Ask for CommitTierRequest {
    async fn answer(self, active: &Arc<ActiveController>) -> CommitTierResponse {
        let refused = |code: ErrorCode, why: String| CommitTierResponse {
            error_code: code.number(),
            error_message: Some(Str::from(why)),
            ..Default::default()
        };
        let Ok(crc) = u32::try_from(self.manifest_crc) else {
            return refused(
                ErrorCode::InvalidRequest,
                "the manifest CRC must fit in 32 bits".to_owned(),
            );
        };
        let (leader, epoch) = (BrokerId(self.broker_id), self.broker_epoch);
        let asked = CommitTier {
            topic_id: self.topic_id,
            index: self.partition_index,
            tier: Tier {
                start: self.start_offset,
                end: self.end_offset,
                cleaned: self.cleaned_offset,
                generation: self.generation,
                epoch: LeaderEpoch(self.leader_epoch),
                manifest: ObjectId(u128::from_be_bytes(self.manifest_id.0)),
                crc,
            },
        };
        let decided =
            active.control.decide(move |controller| controller.commit_tier(leader, epoch, asked));
        match decided.await {
            Ok(Ok(())) => CommitTierResponse::default(),
            Ok(Err(error)) => refused(error.code(), error.to_string()),
            Err(error) => refused(error.code(), error.to_string()),
        }
    }
}
