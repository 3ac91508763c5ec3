//! The controller's part of tiered storage: committing a partition's manifest pointer, which
//! identifies the current list of its remote segments, and tracking deleted topics that still have
//! remote objects.
//!
//! A leader uploads segments, writes a manifest that lists them, and commits the pointer to that
//! manifest. Only then do the segments count as uploaded, and only then may a replica delete its
//! local files. A replaced leader, or one with a stale pointer, must therefore change nothing, and
//! the objects that it wrote become orphans.

use crate::ids::{BrokerId, LeaderEpoch, TopicId};
use crate::tier::ManifestPointer;
use crate::tier::deletion::ObjectUse;

use super::super::decision::Decision;
use super::super::image::{Image, UnknownBroker};
use super::super::record::Record;

/// A leader's request to commit its partition's manifest pointer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CommitTier {
    pub topic_id: TopicId,
    /// The partition index.
    pub index: i32,
    /// The new pointer. Its epoch is the sender's leader epoch. Its generation is one more than
    /// that of the pointer known to the sender, starting at 1.
    pub pointer: ManifestPointer,
}

/// The reason a manifest pointer was not committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitTierError {
    /// The sender has registered again since. Maps to `STALE_BROKER_EPOCH`.
    #[error(transparent)]
    UnknownBroker(#[from] UnknownBroker),
    #[error("unknown topic id")]
    UnknownTopicId,
    #[error("the partition does not exist")]
    UnknownPartition,
    /// The sender has newer metadata than this controller. Maps to `NOT_CONTROLLER`.
    #[error("the request has a newer leader epoch or manifest generation than this controller")]
    NotController,
    #[error("stale leader epoch: the current epoch is {current}")]
    FencedLeaderEpoch { current: LeaderEpoch },
    #[error("stale manifest generation: the current generation is {current}")]
    InvalidUpdateVersion {
        /// The current generation.
        current: i32,
    },
    #[error("{0}")]
    InvalidRequest(&'static str),
}

/// Commits a manifest pointer by compare-and-set. Repeating the latest commit succeeds, because
/// its response may have been lost.
pub fn commit_tier(
    image: &Image,
    leader: BrokerId,
    broker_epoch: i64,
    request: CommitTier,
) -> Decision<Result<(), CommitTierError>> {
    match check_pointer_update(image, leader, broker_epoch, &request) {
        Ok(true) => {
            let CommitTier { topic_id, index, pointer } = request;
            Decision {
                records: vec![Record::ManifestPointer { topic_id, index, pointer }],
                reply: Ok(()),
            }
        }
        Ok(false) => Decision::reply_only(Ok(())),
        Err(error) => Decision::reply_only(Err(error)),
    }
}

/// Records that a deleted topic's objects have been removed from the bucket.
pub fn complete_remote_deletion(image: &Image, topic_id: TopicId) -> Decision<()> {
    let is_pending = image.pending_remote_deletions().any(|pending| pending == topic_id);
    let record =
        is_pending.then_some(Record::PendingRemoteDeletion { topic_id, is_pending: false });
    Decision { records: record.into_iter().collect(), reply: () }
}

/// Returns what the metadata says about all objects of a topic. A pending remote deletion still
/// refers to them.
pub fn use_of_topic_objects(image: &Image, topic_id: TopicId) -> Decision<ObjectUse> {
    let is_pending_deletion = image.pending_remote_deletions().any(|pending| pending == topic_id);
    Decision::reply_only(if image.topic_by_id(topic_id).is_some() || is_pending_deletion {
        ObjectUse::Referenced
    } else if image.purged_topics().any(|purged| purged == topic_id) {
        ObjectUse::OfPurgedTopic
    } else {
        ObjectUse::OfUnknownTopic
    })
}

/// Validates a commit. Returns `false` if it repeats the current pointer.
fn check_pointer_update(
    image: &Image,
    leader: BrokerId,
    broker_epoch: i64,
    request: &CommitTier,
) -> Result<bool, CommitTierError> {
    image.registered_broker(leader, broker_epoch)?;
    let topic = image.topic_by_id(request.topic_id).ok_or(CommitTierError::UnknownTopicId)?;
    let partition = topic.partition(request.index).ok_or(CommitTierError::UnknownPartition)?;
    let (pointer, current) = (&request.pointer, partition.leader_epoch);
    if pointer.epoch > current {
        return Err(CommitTierError::NotController);
    }
    if pointer.epoch < current {
        return Err(CommitTierError::FencedLeaderEpoch { current });
    }
    if partition.leader != Some(leader) {
        return Err(CommitTierError::InvalidRequest("only the leader can commit a manifest"));
    }
    let existing = topic.manifest_pointers.get(&request.index);
    if existing == Some(pointer) {
        return Ok(false);
    }
    let (current, start, end) =
        existing.map_or((0, 0, 0), |existing| (existing.generation, existing.start, existing.end));
    if pointer.generation > current.saturating_add(1) {
        return Err(CommitTierError::NotController);
    }
    if pointer.generation <= current {
        return Err(CommitTierError::InvalidUpdateVersion { current });
    }
    if existing.is_some_and(|existing| existing.manifest == pointer.manifest) {
        return Err(CommitTierError::InvalidRequest("the manifest is already committed"));
    }
    if pointer.start < start || pointer.end < end || pointer.start > pointer.end {
        return Err(CommitTierError::InvalidRequest(
            "remote start and end offsets must not decrease, and start must not exceed end",
        ));
    }
    if pointer.cleaned_offset < existing.map_or(0, |existing| existing.cleaned_offset)
        || pointer.cleaned_offset > pointer.end
    {
        return Err(CommitTierError::InvalidRequest(
            "the compacted offset must not decrease or exceed the remote end offset",
        ));
    }
    Ok(true)
}

#[cfg(test)]
#[path = "manifest_pointer_test.rs"]
mod tests;
