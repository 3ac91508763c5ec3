//! Share groups (KIP-932) in the group coordinator: members, assignments, and a snapshot of each
//! share partition's delivery state.
//!
//! Partition leaders deliver the records ([`crate::share`]). Storing their snapshots with the group makes resets and
//! deletions atomic (ADR 0023).

mod assignment;
mod import;
mod members;
mod offsets;
mod records;
mod state;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use wire::ErrorCode;

pub use self::import::ImportedStart;
pub use self::offsets::InitialStart;
use self::records::ShareRecord;
pub use self::state::ShareGroup;
use super::header::GroupHeader;
use super::protocol::{Group, GroupProtocol, StepContext};
use super::records::GroupRecord;
use super::{
    ClusterView, Effects, EncodedRecord, GroupConfig, GroupProgress, GroupType, Groups,
    RecordError, Reply, Token,
};
use super::{GroupError, GroupState, ResetReply, ResetRequest, StepOutput};
use crate::metadata::Image;
use crate::share::{PartitionKey, ShareError, check_id};
use crate::{Now, TopicId};

/// A placeholder time for operations that do not use it: replay and writing tombstones.
const UNUSED_TIME: Now = Now { wall_ms: 0, tick: Duration::ZERO };

impl GroupProtocol for ShareGroup {
    fn header(&self) -> &GroupHeader {
        &self.header
    }

    fn header_mut(&mut self) -> &mut GroupHeader {
        &mut self.header
    }

    fn kind(&self) -> GroupType {
        GroupType::Share
    }

    fn protocol_type(&self) -> Arc<str> {
        "share".into()
    }

    fn current_state(&self) -> GroupState {
        self.state()
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn member_bytes(&self) -> usize {
        self.bytes
    }

    fn start_timers(&mut self, step: &mut StepContext<'_>) {
        self.extend_timers(Duration::ZERO, step);
    }

    /// Gives every member a full session timeout.
    fn extend_timers(&mut self, _: Duration, step: &StepContext<'_>) {
        let expires_at =
            members::session_end(&step.cluster.group_settings(&self.header.id), step.now);
        self.members.values_mut().for_each(|member| member.expires_at = expires_at);
        self.header.wake = self.deadline();
    }

    fn run_timers(&mut self, step: &mut StepContext<'_>) {
        let id = Arc::clone(&self.header.id);
        // If the batch is full, the remaining expired members are removed on the next tick.
        let _ = ShareStep::new(&id, self, step).expire_members();
        self.header.wake = self.deadline();
    }
}

impl ShareGroup {
    pub(super) fn progress(&self, image: &Image) -> GroupProgress {
        GroupProgress {
            kind: GroupType::Share,
            group: Arc::clone(&self.header.id),
            state: self.state(),
            members: self.members.len(),
            committed_at_ms: self.partitions.values().map(|it| it.written_at_ms).max(),
            positions: self.positions(image).filter(|it| it.offset >= 0).collect(),
        }
    }
}

/// One operation on a share group, which may not exist yet.
pub struct ShareStep<'a> {
    id: &'a str,
    group: &'a mut ShareGroup,
    cluster: &'a dyn ClusterView,
    config: &'a GroupConfig,
    now: Now,
    /// Whether the memory budget allows new members and partitions.
    pub may_grow: bool,
    records: &'a mut Vec<GroupRecord>,
    /// The number of records waiting for the dead-letter topic whose state this operation deleted.
    discarded: u64,
}

impl<'a> ShareStep<'a> {
    fn new(id: &'a str, group: &'a mut ShareGroup, step: &'a mut StepContext<'_>) -> Self {
        let StepContext { cluster, config, now, ref mut records, .. } = *step;
        Self { id, group, cluster, config, now, may_grow: true, records, discarded: 0 }
    }

    /// Logs and applies all records, or none if they do not fit into the batch.
    fn write(&mut self, records: Vec<ShareRecord>) -> Result<(), ShareError> {
        let added = records.iter().filter(|it| self.group.may_grow_from(it)).count();
        if added > 0 {
            check_id("group id", self.id)?;
            if !self.may_grow {
                let message = "the coordinator's memory for groups is exhausted";
                return Err(ShareError::new(ErrorCode::CoordinatorNotAvailable, message));
            }
            // The tombstones that delete the group must fit into one batch.
            let limit = self.config.max_batch_bytes / (self.id.len() + records::TOMBSTONE_BYTES);
            if self.group.entries() + added > limit {
                let message = format!(
                    "the group is limited to {limit} members, topics and partitions in total"
                );
                return Err(ShareError::new(ErrorCode::GroupMaxSizeReached, message));
            }
        }
        let before = self.records.len();
        self.records.extend(records.iter().map(|it| GroupRecord::Encoded(it.encode(self.id))));
        if !GroupRecord::all_fit(self.records, self.config) {
            self.records.truncate(before);
            return Err(ShareError::invalid(
                "the change exceeds max.message.bytes of __consumer_offsets",
            ));
        }
        for record in records {
            if let ShareRecord::Partition(key, None) = record {
                self.discarded += self.group.pending_dead_letters(key);
            }
            self.group.apply(record);
        }
        Ok(())
    }

    fn next_epoch(&self) -> ShareRecord {
        ShareRecord::Epoch(Some(self.group.epoch().saturating_add(1)))
    }
}

impl Groups {
    /// Whether the id belongs to a share group, so that no other type may take it.
    pub(super) fn is_share_group(&self, id: &str) -> bool {
        self.groups.get(id).and_then(Group::as_share).is_some()
    }

    /// Finds a share group.
    pub fn share_group(&self, id: &str) -> Result<&ShareGroup, ShareError> {
        self.groups.get(id).and_then(Group::as_share).ok_or_else(|| self.not_a_share_group(id))
    }

    /// Runs an operation on a share group. The caller may send the result once the records are
    /// committed, which the reply for `token` signals.
    pub fn share_step<T>(
        &mut self,
        token: Token,
        id: &Arc<str>,
        now: Now,
        operation: impl FnOnce(&mut ShareStep<'_>) -> Result<T, ShareError>,
    ) -> (Result<T, ShareError>, Effects) {
        let mut records = Vec::new();
        let result = match self.groups.get(id).is_some_and(|group| group.as_share().is_none()) {
            true => Err(self.not_a_share_group(id)),
            false => self.with_share_group(id, now, &mut records, |step| {
                step.with_declared_topics(operation)
            }),
        };
        (result, self.finish(records, vec![(token, Reply::Share)]))
    }

    /// The share partitions that need their leader even without members, to write dead letters.
    pub fn unattended_share_partitions(&self) -> Vec<(Arc<str>, PartitionKey)> {
        let partitions = self.share_groups().flat_map(|(id, group)| {
            let archiving = group.partitions.iter().filter(|((topic, _), it)| {
                it.snapshot.is_archiving()
                    && self.cluster.image().topic_by_id(*topic).is_none_or(|it| !it.is_deleted())
            });
            archiving.map(|(key, _)| (Arc::clone(id), *key))
        });
        partitions.collect()
    }

    /// Returns, by group, how many records were waiting for the dead-letter topic when their share
    /// state was deleted. The counts are reset.
    pub fn take_discarded_dead_letters(&mut self) -> Vec<(Arc<str>, u64)> {
        std::mem::take(&mut self.discarded_dead_letters)
    }

    /// Replays a record, and returns whether it belongs to a share group. Compaction may have removed any earlier one.
    pub(super) fn replay_share_record(
        &mut self,
        encoded: &EncodedRecord,
    ) -> Result<bool, RecordError> {
        let Some((id, record)) = ShareRecord::decode(encoded)? else { return Ok(false) };
        if encoded.value.is_some() || self.is_share_group(&id) {
            self.with_share_group(&id, UNUSED_TIME, &mut Vec::new(), |step| {
                step.group.apply(record);
            });
        }
        Ok(true)
    }

    pub(super) fn delete_share_group(
        &mut self,
        id: &Arc<str>,
        now: Now,
    ) -> (Result<(), GroupError>, StepOutput) {
        let mut records = Vec::new();
        #[expect(
            clippy::redundant_closure_for_method_calls,
            reason = "the lifetime must be generic"
        )]
        let result = self.with_share_group(id, now, &mut records, |step| step.delete());
        (result, (records, Vec::new()))
    }

    pub(super) fn reset_share_group(
        &mut self,
        request: &ResetRequest,
        now: Now,
    ) -> (Result<ResetReply, GroupError>, StepOutput) {
        let mut records = Vec::new();
        let result = self.with_share_group(&request.group, now, &mut records, |step| {
            step.with_declared_topics(|step| step.reset(request))
        });
        (result, (records, Vec::new()))
    }

    /// Removes share state of deleted topics, up to one batch. Returns `None` if nothing was
    /// removed.
    pub(super) fn remove_share_topics(
        &mut self,
        topics: &[(Arc<str>, TopicId)],
    ) -> Option<Effects> {
        let ids: Vec<_> = topics.iter().map(|(_, id)| *id).collect();
        let mut records = Vec::new();
        let affected = self
            .share_groups()
            .filter(|(_, group)| ids.iter().any(|id| group.topics.contains_key(id)));
        for id in affected.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            if self
                .with_share_group(&id, UNUSED_TIME, &mut records, |step| step.remove_topics(&ids))
                .is_err()
            {
                break;
            }
        }
        (!records.is_empty()).then(|| self.finish(records, Vec::new()))
    }

    fn share_groups(&self) -> impl Iterator<Item = (&Arc<str>, &ShareGroup)> {
        self.groups.iter().filter_map(|(id, group)| Some((id, group.as_share()?)))
    }

    /// Changes a share group, which exists for as long as it has a record. `records` holds the batch so far.
    fn with_share_group<T>(
        &mut self,
        id: &Arc<str>,
        now: Now,
        records: &mut Vec<GroupRecord>,
        operation: impl FnOnce(&mut ShareStep<'_>) -> T,
    ) -> T {
        self.group_mut(id);
        let ((result, discarded, exists), (batch, _)) =
            self.mutate_group(id, now, |group, step| {
                // A replay can find an empty group of another type, whose records have been deleted but not compacted.
                if group.as_share().is_none() {
                    *group =
                        Group::new(GroupType::Share, group.header_mut().take_persistent_state());
                }
                let Group::Share(group) = group else { unreachable!("the group was converted") };
                step.records = std::mem::take(records);
                let mut step = ShareStep::new(id, group, step);
                (operation(&mut step), step.discarded, step.group.exists())
            });
        *records = batch;
        self.discarded_dead_letters.extend((discarded > 0).then(|| (Arc::clone(id), discarded)));
        if !exists {
            self.remove_group(id);
        }
        result
    }

    fn not_a_share_group(&self, id: &str) -> ShareError {
        let message = match self.groups.contains_key(id) {
            true => "the group exists and is not a share group",
            false => "the group does not exist",
        };
        ShareError::new(ErrorCode::GroupIdNotFound, message)
    }
}
