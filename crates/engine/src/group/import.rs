//! Stores the offsets that a mirror has read from its source, until the group runs on this cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use wire::mirror::Drift;

use super::offsets::{CommittedOffset, truncation_epoch};
use super::records::GroupRecord;
use super::{GroupError, Groups, OffsetToCommit, StepOutput};
use crate::{Now, TopicPartition};

/// A group's offsets in mirrored topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The offsets. Their leader epochs are the source's, and would stop a consumer here.
    pub offsets: Vec<OffsetToCommit>,
    /// The partitions among them in which an existing, higher offset is left alone.
    pub only_if_missing: BTreeSet<TopicPartition>,
}

/// The result of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportReply {
    /// Whether a topic was left out because the group reads it, or has committed it, on this cluster.
    pub is_local: bool,
    /// How far its offsets in those topics are from the source's.
    pub drift: Drift,
    /// Whether an offset has to be sent again, after an open transaction has ended.
    pub is_pending: bool,
}

impl Groups {
    pub(super) fn import(
        &self,
        request: &ImportRequest,
        now: Now,
    ) -> (Result<ImportReply, GroupError>, StepOutput) {
        let (id, image) = (&request.group, self.cluster.image());
        if self.is_share_group(id) {
            return (Err(GroupError::GroupIdNotFound), StepOutput::default());
        }
        let stored = self.offsets.group_offsets(id);
        let link = |topic: &str| image.topic(topic)?.active_link();
        let is_committed_here = |topic: &str, offset: &CommittedOffset| {
            !offset.is_imported
                && link(topic).is_some_and(|it| offset.committed_at_ms >= it.since_ms)
        };
        let committed = stored.iter().filter(|(it, offset)| is_committed_here(&it.topic, offset));
        let committed: BTreeSet<&str> = committed.map(|(it, _)| &*it.topic).collect();
        let active =
            self.groups.get(id).filter(|it| it.member_count() > 0 && !it.header().is_silent);
        // An unchanged offset is written again before it can expire.
        let refresh_ms =
            i64::try_from(self.config.offsets_retention.as_millis() / 4).unwrap_or(i64::MAX);
        let (mut reply, mut records, mut size) = (ImportReply::default(), Vec::new(), 0);
        for offset in request.offsets.iter().filter(|it| link(&it.partition.topic).is_some()) {
            let partition = &offset.partition;
            if committed.contains(&*partition.topic)
                || active.is_some_and(|it| it.reads(&partition.topic))
            {
                reply.is_local = true;
                if !request.only_if_missing.contains(partition) {
                    reply.drift.add(stored.get(partition).map_or(0, |it| it.offset), offset.offset);
                }
                continue;
            }
            if self.offsets.pending.contains(id, partition) {
                reply.is_pending = true;
                continue;
            }
            if request.only_if_missing.contains(partition)
                && stored.get(partition).is_some_and(|it| it.offset >= offset.offset)
            {
                continue;
            }
            let next = CommittedOffset {
                offset: offset.offset,
                leader_epoch: -1,
                metadata: Arc::clone(&offset.metadata),
                committed_at_ms: now.wall_ms,
                expires_at_ms: None,
                topic_id: offset.topic_id,
                truncation_epoch: truncation_epoch(image, partition),
                is_imported: true,
            };
            if stored.get(partition).is_some_and(|it| {
                now.wall_ms - it.committed_at_ms < refresh_ms
                    && *it
                        == CommittedOffset { committed_at_ms: it.committed_at_ms, ..next.clone() }
            }) {
                continue;
            }
            let (group, partition) = (Arc::clone(id), partition.clone());
            let record = GroupRecord::Offset { group, partition, committed: Some(next) };
            size += GroupRecord::total_size(std::slice::from_ref(&record));
            if size > self.config.max_batch_bytes / 2 {
                // The next import writes the rest.
                return (Err(GroupError::InvalidCommitOffsetSize), (records, Vec::new()));
            }
            records.push(record);
        }
        (Ok(reply), (records, Vec::new()))
    }
}
