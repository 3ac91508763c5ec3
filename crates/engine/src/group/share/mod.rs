//! Share groups (KIP-932) in the group coordinator: members, assignments, and a snapshot for each partition.
//!
//! Partition leaders deliver the records ([`crate::share`]). Storing their snapshots with the group makes resets and
//! deletions atomic (ADR 0023).

mod members;
mod offsets;
mod records;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use wire::ErrorCode;

use self::records::ShareRecord;
pub use self::state::ShareGroup;
use super::records::GroupRecord;
use super::{
    ClusterView, Effects, EncodedRecord, GroupConfig, GroupType, Groups, Listed, Progress,
    RecordError, Reply, Request, Token,
};
use crate::share::{PartitionKey, ShareError, check_enabled, check_id};
use crate::{Now, TopicId};

/// The share groups of one coordinator.
#[derive(Debug, Default)]
pub(super) struct ShareGroups {
    groups: BTreeMap<Arc<str>, ShareGroup>,
    /// No session expires before this time.
    pub(super) deadline: Option<Duration>,
    pub(super) bytes: usize,
    /// The pending dead letters that deletions have discarded, by group.
    discarded: Vec<(Arc<str>, u64)>,
}

impl ShareGroups {
    /// Replays a record, and returns whether it belongs to a share group. Compaction may have removed any earlier one.
    pub(super) fn replay(&mut self, record: &EncodedRecord) -> Result<bool, RecordError> {
        let Some((id, record)) = ShareRecord::decode(record)? else { return Ok(false) };
        self.with(&id, |group| group.apply(record));
        Ok(true)
    }

    /// Gives every member a full session timeout, after a load or a pause.
    pub(super) fn restart_sessions(&mut self, cluster: &dyn ClusterView, now: Now) {
        for (id, group) in &mut self.groups {
            let expires_at = members::session_end(&cluster.group_settings(id), now);
            group.members.values_mut().for_each(|member| member.expires_at = expires_at);
        }
        self.update_deadline();
    }

    pub(super) fn list(&self) -> impl Iterator<Item = Listed> {
        self.groups.iter().map(|(id, group)| Listed {
            kind: GroupType::Share,
            group: Arc::clone(id),
            protocol_type: "share".into(),
            state: group.state(),
        })
    }

    pub(super) fn progress(&self, cluster: &dyn ClusterView) -> impl Iterator<Item = Progress> {
        self.groups.iter().map(|(id, group)| Progress {
            kind: GroupType::Share,
            group: Arc::clone(id),
            state: group.state(),
            members: group.members.len(),
            committed_at_ms: group.partitions.values().map(|it| it.written_at_ms).max(),
            positions: group.positions(cluster.image()).filter(|it| it.offset >= 0).collect(),
        })
    }

    fn update_deadline(&mut self) {
        self.deadline = self.groups.values().filter_map(ShareGroup::deadline).min();
    }

    /// Changes a group. It exists for as long as it has a record.
    fn with<T>(&mut self, id: &Arc<str>, change: impl FnOnce(&mut ShareGroup) -> T) -> T {
        let group = self.groups.entry(Arc::clone(id)).or_default();
        self.bytes -= group.bytes;
        let result = change(group);
        self.bytes += group.bytes;
        if !group.exists() {
            self.groups.remove(id);
        }
        result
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
    deadline: &'a mut Option<Duration>,
    discarded: &'a mut u64,
}

impl ShareStep<'_> {
    /// Logs and applies all records, or none if they do not fit into the batch.
    fn write(&mut self, records: Vec<ShareRecord>) -> Result<(), ShareError> {
        let added = records.iter().filter(|it| self.group.is_added_by(it)).count();
        if added > 0 {
            check_enabled(self.cluster.image())?;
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
        if !GroupRecord::fit(self.records, self.config) {
            self.records.truncate(before);
            return Err(ShareError::invalid(
                "the change exceeds max.message.bytes of __consumer_offsets",
            ));
        }
        for record in records {
            if let ShareRecord::Partition(key, None) = record {
                *self.discarded += self.group.pending_dead_letters(key);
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
        self.share.groups.contains_key(id)
    }

    /// Finds a share group.
    pub fn share_group(&self, id: &str) -> Result<&ShareGroup, ShareError> {
        self.share.groups.get(id).ok_or_else(|| self.not_a_share_group(id))
    }

    /// Runs an operation. Its result may be sent once `token` is answered.
    pub fn share_step<T>(
        &mut self,
        token: Token,
        id: &Arc<str>,
        now: Now,
        operation: impl FnOnce(&mut ShareStep<'_>) -> Result<T, ShareError>,
    ) -> (Result<T, ShareError>, Effects) {
        let mut records = Vec::new();
        let result = match self.groups.contains_key(id) {
            true => Err(self.not_a_share_group(id)),
            false => self.with_share_group(id, now, &mut records, operation),
        };
        (result, self.finish(records, vec![(token, Reply::Share)]))
    }

    /// The share partitions whose snapshot has records for a dead-letter topic.
    pub fn archiving_share_partitions(&self) -> Vec<(Arc<str>, PartitionKey)> {
        let all = self.share.groups.iter().flat_map(|(id, group)| {
            let archiving = group.partitions.iter().filter(|(_, it)| it.snapshot.is_archiving());
            archiving.map(|(key, _)| (Arc::clone(id), *key))
        });
        all.collect()
    }

    /// The pending dead letters that deletions have discarded since the last call, by group.
    pub fn take_discarded_dead_letters(&mut self) -> Vec<(Arc<str>, u64)> {
        std::mem::take(&mut self.share.discarded)
    }

    /// Handles a deletion or a reset if it names a share group.
    pub(super) fn administer_share_group(
        &mut self,
        token: Token,
        request: &Request,
        now: Now,
    ) -> Option<Effects> {
        let mut records = Vec::new();
        let reply = match request {
            Request::DeleteGroup(id) if self.is_share_group(id) => {
                self.with_share_group(id, now, &mut records, |step| {
                    Reply::DeleteGroup(step.delete())
                })
            }
            Request::Reset(reset) if self.is_share_group(&reset.group) => {
                self.with_share_group(&reset.group, now, &mut records, |step| {
                    Reply::Reset(step.reset(reset))
                })
            }
            _ => return None,
        };
        Some(self.finish(records, vec![(token, reply)]))
    }

    /// Removes members whose session has expired. Those that do not fit into the batch stay due.
    pub(super) fn expire_share_members(&mut self, now: Now) -> Option<Effects> {
        self.share.deadline.filter(|at| *at <= now.tick)?;
        let mut records = Vec::new();
        let is_due = |group: &ShareGroup| group.deadline().is_some_and(|at| at <= now.tick);
        for id in self.share_groups_where(is_due) {
            if self.with_share_group(&id, now, &mut records, |step| step.expire_members().is_err())
            {
                break;
            }
        }
        self.share.update_deadline();
        (!records.is_empty()).then(|| self.finish(records, Vec::new()))
    }

    /// Removes one batch of state about deleted topics; `None` if there is no more.
    pub(super) fn remove_share_topics(
        &mut self,
        topics: &[(Arc<str>, TopicId)],
    ) -> Option<Effects> {
        let ids: Vec<_> = topics.iter().map(|(_, id)| *id).collect();
        let mut records = Vec::new();
        // Tombstones contain no time.
        let now = Now { wall_ms: 0, tick: Duration::ZERO };
        for id in
            self.share_groups_where(|group| ids.iter().any(|id| group.topics.contains_key(id)))
        {
            if self
                .with_share_group(&id, now, &mut records, |step| step.remove_topics(&ids))
                .is_err()
            {
                break;
            }
        }
        (!records.is_empty()).then(|| self.finish(records, Vec::new()))
    }

    fn share_groups_where(&self, test: impl Fn(&ShareGroup) -> bool) -> Vec<Arc<str>> {
        self.share
            .groups
            .iter()
            .filter(|(_, group)| test(group))
            .map(|(id, _)| Arc::clone(id))
            .collect()
    }

    fn with_share_group<T>(
        &mut self,
        id: &Arc<str>,
        now: Now,
        records: &mut Vec<GroupRecord>,
        operation: impl FnOnce(&mut ShareStep<'_>) -> T,
    ) -> T {
        let (cluster, config, mut deadline) = (&*self.cluster, &self.config, self.share.deadline);
        let mut discarded = 0;
        let result = self.share.with(id, |group| {
            let deadline = &mut deadline;
            operation(&mut ShareStep {
                discarded: &mut discarded,
                id,
                group,
                cluster,
                config,
                now,
                may_grow: true,
                records,
                deadline,
            })
        });
        self.share.deadline = deadline;
        self.share.discarded.extend((discarded > 0).then(|| (Arc::clone(id), discarded)));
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
