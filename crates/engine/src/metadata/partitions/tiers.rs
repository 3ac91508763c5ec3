//! Decisions about what of a partition is in the bucket.
//!
//! A leader copies segments, writes a manifest that names them, and has the pointer to that committed. Only then the
//! segments count, and only then somebody lets go of their files. So a leader that was replaced meanwhile, and one that
//! knows an older pointer, must change nothing: what it has written are orphans.

use crate::ids::{BrokerId, LeaderEpoch, TopicId};
use crate::tier::Tier;

use super::super::brokers::UnknownBroker;
use super::super::controller::{Controller, Decision};
use super::super::features::{LEVEL_OF_TIERS, LevelTooLow};
use super::super::record::Record;

/// A leader says what of its partition is in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CommitTier {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's index.
    pub index: i32,
    /// The new pointer. Its epoch is that under which the asker leads, its generation the one after that of the pointer
    /// that it knows; the first one is 1.
    pub tier: Tier,
}

/// Why the pointer stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitTierError {
    /// UNSUPPORTED_VERSION.
    #[error(transparent)]
    LevelTooLow(#[from] LevelTooLow),
    /// STALE_BROKER_EPOCH: the asker has registered anew.
    #[error(transparent)]
    UnknownBroker(#[from] UnknownBroker),
    /// UNKNOWN_TOPIC_ID.
    #[error("unknown topic id")]
    UnknownTopicId,
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("the partition does not exist")]
    UnknownPartition,
    /// NOT_CONTROLLER: the asker knows what this controller does not.
    #[error("the request has a newer leader epoch or manifest generation than this controller")]
    NotController,
    /// FENCED_LEADER_EPOCH.
    #[error("stale leader epoch: the current epoch is {current}")]
    FencedLeaderEpoch {
        /// The current one.
        current: LeaderEpoch,
    },
    /// INVALID_UPDATE_VERSION.
    #[error("stale manifest generation: the current generation is {current}")]
    InvalidUpdateVersion {
        /// The current one.
        current: i32,
    },
    /// INVALID_REQUEST.
    #[error("{0}")]
    Request(&'static str),
}

impl Controller<'_> {
    /// Changes the pointer to what is in the bucket. What was committed before may be asked for again: the answer may
    /// have been lost.
    pub fn commit_tier(
        &self,
        leader: BrokerId,
        broker_epoch: i64,
        asked: CommitTier,
    ) -> Decision<Result<(), CommitTierError>> {
        match self.is_new_tier(leader, broker_epoch, &asked) {
            Ok(true) => {
                let CommitTier { topic_id, index, tier } = asked;
                Decision { records: vec![Record::Tier { topic_id, index, tier }], reply: Ok(()) }
            }
            Ok(false) => Decision::nothing(Ok(())),
            Err(error) => Decision::nothing(Err(error)),
        }
    }

    /// The objects of a deleted topic were removed from the bucket.
    pub fn forget_remnant(&self, topic_id: TopicId) -> Decision<()> {
        let is_known = self.image.remnants().any(|known| known == topic_id);
        let forgotten = is_known.then_some(Record::Remnant { topic_id, is_left: false });
        Decision { records: forgotten.into_iter().collect(), reply: () }
    }

    /// Whether nothing is known of a topic, nor that it has left something in the bucket.
    pub fn is_stranger(&self, topic_id: TopicId) -> Decision<bool> {
        let is_remnant = self.image.remnants().any(|known| known == topic_id);
        Decision::nothing(self.image.topic_by_id(topic_id).is_none() && !is_remnant)
    }

    fn is_new_tier(
        &self,
        leader: BrokerId,
        broker_epoch: i64,
        asked: &CommitTier,
    ) -> Result<bool, CommitTierError> {
        self.needs_level(LEVEL_OF_TIERS)?;
        self.registered(leader, broker_epoch)?;
        let topic =
            self.image.topic_by_id(asked.topic_id).ok_or(CommitTierError::UnknownTopicId)?;
        let partition = topic.partition(asked.index).ok_or(CommitTierError::UnknownPartition)?;
        let (tier, current) = (&asked.tier, partition.leader_epoch);
        if tier.epoch > current {
            return Err(CommitTierError::NotController);
        }
        if tier.epoch < current {
            return Err(CommitTierError::FencedLeaderEpoch { current });
        }
        if partition.leader != Some(leader) {
            return Err(CommitTierError::Request("only the leader can commit a manifest"));
        }
        let known = topic.tiers.get(&asked.index);
        if known == Some(tier) {
            return Ok(false);
        }
        let (current, start, end) =
            known.map_or((0, 0, 0), |known| (known.generation, known.start, known.end));
        if tier.generation > current.saturating_add(1) {
            return Err(CommitTierError::NotController);
        }
        if tier.generation <= current {
            return Err(CommitTierError::InvalidUpdateVersion { current });
        }
        if known.is_some_and(|known| known.manifest == tier.manifest) {
            return Err(CommitTierError::Request("the manifest is already committed"));
        }
        if tier.start < start || tier.end < end || tier.start > tier.end {
            return Err(CommitTierError::Request(
                "remote start and end offsets must not decrease, and start must not exceed end",
            ));
        }
        if tier.cleaned < known.map_or(0, |known| known.cleaned) || tier.cleaned > tier.end {
            return Err(CommitTierError::Request(
                "the compacted offset must not decrease or exceed the remote end offset",
            ));
        }
        Ok(true)
    }
}

#[cfg(test)]
#[path = "tiers_test.rs"]
mod tests;
