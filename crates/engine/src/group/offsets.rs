//! OffsetCommit and OffsetDelete: validation and the resulting records.

use std::sync::Arc;

use wire::position::{Position, Validity};

use super::protocol::{Group, StepContext};
use super::records::GroupRecord;
use super::{
    CommitReply, CommitRequest, DeleteOffsetsReply, DeleteOffsetsRequest, GroupConfig, GroupError,
    GroupState, OffsetToCommit,
};
use crate::metadata::Image;
use crate::{LeaderEpoch, Now, Offset, TopicId, TopicPartition};

/// A stored offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommittedOffset {
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
    pub(super) metadata: Arc<str>,
    pub(super) committed_at_ms: i64,
    /// Set if the client specified its own retention time (OffsetCommit versions 2 to 4).
    pub(super) expires_at_ms: Option<i64>,
    pub(super) topic_id: TopicId,
    /// The leader epoch of the partition's latest log truncation at the time of the commit. A later
    /// truncation may lower the offset when it is read.
    pub(super) truncation_epoch: Option<LeaderEpoch>,
    /// Whether a mirror copied the offset from its source.
    pub(super) is_imported: bool,
}

/// The value to store in [`CommittedOffset::truncation_epoch`].
pub(super) fn truncation_epoch(image: &Image, partition: &TopicPartition) -> Option<LeaderEpoch> {
    image.partition(&partition.topic, partition.partition)?.truncation_epoch()
}

impl CommittedOffset {
    /// Returns the offset and leader epoch to resume from. If the log has since been truncated
    /// below the offset, returns the truncation point, because new records may reuse the lost
    /// offsets.
    pub(super) fn position(&self, partition: &TopicPartition, image: &Image) -> (Offset, i32) {
        let partition = image.partition(&partition.topic, partition.partition);
        // The callers have matched the topic, which may have had another name.
        let validity = partition.map(|it| it.check_position(self.topic_id, &self.stored()));
        match validity.and_then(Validity::lost_from) {
            Some(end) => (end, -1),
            None => (self.offset, self.leader_epoch),
        }
    }

    pub(super) fn stored(&self) -> Position {
        let epoch = self.truncation_epoch.map(|it| it.0);
        Position { topic_id: self.topic_id, offset: self.offset, epoch }
    }

    fn from_request(
        to_commit: &OffsetToCommit,
        expires_at_ms: Option<i64>,
        image: &Image,
        now: Now,
    ) -> Self {
        Self {
            offset: to_commit.offset,
            // The value version that has an expiry time has no leader epoch field.
            leader_epoch: if expires_at_ms.is_none() { to_commit.leader_epoch } else { -1 },
            metadata: Arc::clone(&to_commit.metadata),
            committed_at_ms: now.wall_ms,
            expires_at_ms,
            topic_id: to_commit.topic_id,
            truncation_epoch: truncation_epoch(image, &to_commit.partition),
            is_imported: false,
        }
    }
}

impl CommitReply {
    /// Creates a reply with the same error for every partition.
    pub(super) fn error(request: &CommitRequest, error: GroupError) -> Self {
        let partitions = request
            .offsets
            .iter()
            .map(|to_commit| (to_commit.partition.clone(), Some(error)))
            .collect();
        Self { partitions }
    }
}

/// Whether an offset's metadata exceeds the limit. Its length is counted in UTF-16 code units, as
/// in Java.
pub(super) fn is_metadata_too_long(metadata: &str, config: &GroupConfig) -> bool {
    metadata.len() > config.offset_metadata_max_bytes
        && metadata.encode_utf16().count() > config.offset_metadata_max_bytes
}

/// Returns the reply to a validated commit, and the records of its acceptable offsets.
pub(super) fn commit_records(
    request: &CommitRequest,
    config: &GroupConfig,
    image: &Image,
    now: Now,
) -> (CommitReply, Vec<GroupRecord>) {
    let expires_at_ms = request.retention_ms.map(|ms| now.wall_ms.saturating_add(ms));
    let mut partitions = Vec::with_capacity(request.offsets.len());
    let mut records = Vec::with_capacity(request.offsets.len());
    for to_commit in &request.offsets {
        let error = is_metadata_too_long(&to_commit.metadata, config)
            .then_some(GroupError::OffsetMetadataTooLarge);
        partitions.push((to_commit.partition.clone(), error));
        if error.is_none() {
            records.push(GroupRecord::Offset {
                group: Arc::clone(&request.group),
                partition: to_commit.partition.clone(),
                committed: Some(CommittedOffset::from_request(
                    to_commit,
                    expires_at_ms,
                    image,
                    now,
                )),
            });
        }
    }
    (CommitReply { partitions }, records)
}

impl Group {
    /// Writes all acceptable offsets of a validated commit, or none if they do not fit in one
    /// batch.
    pub(super) fn commit(
        &mut self,
        request: &CommitRequest,
        step: &mut StepContext<'_>,
    ) -> CommitReply {
        let (reply, mut records) =
            commit_records(request, step.config, step.cluster.image(), step.now);
        if request.member.generation >= 0 {
            records.extend(self.header_mut().detect_overwrite(request));
        }
        if !GroupRecord::all_fit(&records, step.config) {
            return CommitReply::error(request, GroupError::InvalidCommitOffsetSize);
        }
        step.records.append(&mut records);
        reply
    }

    pub(super) fn delete_offsets(
        &self,
        request: &DeleteOffsetsRequest,
        step: &mut StepContext<'_>,
    ) -> Result<DeleteOffsetsReply, GroupError> {
        if self
            .as_classic()
            .is_some_and(|it| it.state != GroupState::Empty && !it.uses_consumer_protocol())
        {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut partitions = Vec::with_capacity(request.partitions.len());
        for partition in &request.partitions {
            if self.reads(&partition.topic) {
                let error = GroupError::GroupSubscribedToTopic;
                partitions.push((partition.clone(), Some(error)));
                continue;
            }
            if step.offsets.group_offsets(self.id()).contains_key(partition)
                || step.offsets.pending.contains(self.id(), partition)
            {
                step.records.push(GroupRecord::offset_tombstone(self.id(), partition));
            }
            partitions.push((partition.clone(), None));
        }
        Ok(DeleteOffsetsReply { partitions })
    }
}
