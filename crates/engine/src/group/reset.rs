//! ResetGroupOffsets: changes committed offsets exactly once per token, even while the group has
//! members.
//!
//! One batch holds the new offsets, the group at its next generation without members, and a journal
//! entry with the token and the previous offsets. From then on, commits from older generations are
//! rejected. Members rejoin through the normal protocol and fetch the new offsets. A repeated token
//! gets its result from the journal, even after a restart.
//!
//! Generations cannot stop a client that keeps its position across the rebalance and commits it as
//! a member of the new generation. That case is detected instead: a member commits an offset other
//! than the reset's, for a partition whose offset has not been fetched in the new generation.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::header::GroupHeader;
use super::offset_store::GroupOffsets;
use super::offsets::{self, CommittedOffset};
use super::protocol::{Group, StepContext};
use super::records::GroupRecord;
use super::{
    CommitRequest, GroupConfig, GroupError, GroupState, LastReset, OffsetMove, ResetMode,
    ResetReply, ResetRequest,
};
use crate::TopicPartition;
use crate::metadata::Image;

/// The maximum length of a token.
const TOKEN_MAX_BYTES: usize = 64;

/// An entry of the reset journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reset {
    pub(super) token: Arc<str>,
    /// The generation that the reset started.
    pub(super) generation: i32,
    pub(super) at_ms: i64,
    /// The offset changes, in request order.
    pub(super) moves: Vec<OffsetMove>,
    pub(super) overwritten: BTreeSet<TopicPartition>,
    /// The reset partitions whose offset no member has fetched or committed since. This is not
    /// stored: after a restart, earlier fetches are unknown, so no overwrite is reported.
    pub(super) unfetched: BTreeSet<TopicPartition>,
}

impl Reset {
    fn reply(&self, already_done: bool) -> ResetReply {
        ResetReply {
            already_done,
            generation: self.generation,
            at_ms: self.at_ms,
            moves: self.moves.clone(),
            overwritten: self.overwritten.iter().cloned().collect(),
        }
    }

    pub(super) fn describe(&self) -> LastReset {
        LastReset { token: Arc::clone(&self.token), result: self.reply(true) }
    }

    fn target_offset(&self, partition: &TopicPartition) -> Option<i64> {
        let offset_move = self.moves.iter().find(|offset_move| offset_move.partition == *partition);
        offset_move.map(|offset_move| offset_move.to)
    }
}

impl ResetRequest {
    /// Validates the parts of the request that do not depend on the group.
    pub(super) fn check(&self, config: &GroupConfig) -> Result<(), GroupError> {
        if self.group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        let mut seen = BTreeSet::new();
        let has_long_metadata =
            |target: &super::ResetTarget| offsets::is_metadata_too_long(&target.metadata, config);
        if self.targets.iter().any(has_long_metadata) {
            return Err(GroupError::OffsetMetadataTooLarge);
        }
        let is_valid = !self.token.is_empty()
            && self.token.len() <= TOKEN_MAX_BYTES
            && !self.targets.is_empty()
            && self.targets.iter().all(|target| {
                target.offset >= 0
                    && target.leader_epoch >= -1
                    && target.partition.partition >= 0
                    && seen.insert(&target.partition)
            });
        if is_valid { Ok(()) } else { Err(GroupError::InvalidRequest) }
    }
}

impl Group {
    /// Executes a reset. On an error, nothing has changed.
    pub(super) fn reset(
        &mut self,
        request: &ResetRequest,
        step: &mut StepContext<'_>,
    ) -> Result<ResetReply, GroupError> {
        if request.expected_generation.is_some_and(|expected| expected != self.header().generation)
        {
            return Err(GroupError::IllegalGeneration);
        }
        if self.current_state() != GroupState::Empty && request.mode == ResetMode::Fail {
            return Err(GroupError::NonEmptyGroup);
        }
        let reset = Reset {
            token: Arc::clone(&request.token),
            generation: self
                .header()
                .generation
                .checked_add(1)
                .ok_or(GroupError::InvalidRequest)?,
            at_ms: step.now.wall_ms,
            moves: GroupHeader::moves(
                step.offsets.group_offsets(self.id()),
                request,
                step.cluster.image(),
            ),
            overwritten: BTreeSet::new(),
            unfetched: request.targets.iter().map(|target| target.partition.clone()).collect(),
        };
        let mut records = Vec::from_iter(self.fenced_record(reset.generation, step));
        records.extend(self.header().reset_records(request, &reset, step));
        if !GroupRecord::all_fit(&records, step.config) {
            return Err(GroupError::InvalidCommitOffsetSize);
        }
        self.fence(reset.generation, step);
        step.records.append(&mut records);
        Ok(reset.reply(false))
    }

    /// The record of a classic group after [`Self::fence`]. Other types write their own.
    pub(super) fn fenced_record(
        &self,
        generation: i32,
        step: &StepContext<'_>,
    ) -> Option<GroupRecord> {
        let mut snapshot = self.as_classic()?.snapshot();
        snapshot.members.clear();
        snapshot.generation = generation;
        snapshot.protocol = None;
        snapshot.leader = None;
        snapshot.state_since_ms = step.now.wall_ms;
        Some(GroupRecord::Group { group: Arc::clone(self.id()), value: Some(snapshot) })
    }

    /// Removes all members and moves to `generation`.
    pub(super) fn fence(&mut self, generation: i32, step: &mut StepContext<'_>) {
        self.header_mut().fenced_below = Some(generation);
        self.remove_members(generation, step);
    }
}

impl GroupHeader {
    /// Returns the recorded result if the token is in the journal.
    pub(super) fn completed_reset(&self, token: &str) -> Option<ResetReply> {
        let entry = self.resets.iter().find(|reset| *reset.token == *token);
        entry.map(|reset| reset.reply(true))
    }

    fn moves(offsets: &GroupOffsets, request: &ResetRequest, image: &Image) -> Vec<OffsetMove> {
        let moves = request.targets.iter().map(|target| {
            let previous = offsets.get(&target.partition);
            let (from, from_leader_epoch) =
                previous.map_or((-1, -1), |it| it.position(&target.partition, image));
            OffsetMove {
                partition: target.partition.clone(),
                from,
                from_leader_epoch,
                to: target.offset,
            }
        });
        moves.collect()
    }

    fn reset_records(
        &self,
        request: &ResetRequest,
        reset: &Reset,
        step: &StepContext<'_>,
    ) -> Vec<GroupRecord> {
        let mut records = Vec::new();
        records.extend(request.targets.iter().map(|target| GroupRecord::Offset {
            group: Arc::clone(&self.id),
            partition: target.partition.clone(),
            committed: Some(CommittedOffset {
                offset: target.offset,
                leader_epoch: target.leader_epoch,
                metadata: Arc::clone(&target.metadata),
                committed_at_ms: step.now.wall_ms,
                expires_at_ms: None,
                topic_id: target.topic_id,
                truncation_epoch: offsets::truncation_epoch(
                    step.cluster.image(),
                    &target.partition,
                ),
                is_imported: false,
            }),
        }));
        records.extend(self.evicted_journal_tombstones(step.config));
        records.push(GroupRecord::reset(&self.id, reset));
        records
    }

    /// Returns tombstones for the journal entries that a new entry evicts.
    fn evicted_journal_tombstones(
        &self,
        config: &GroupConfig,
    ) -> impl Iterator<Item = GroupRecord> {
        let retained_count = config.max_journal_entries.max(1) - 1;
        let excess = self.resets.len().saturating_sub(retained_count);
        self.resets[..excess]
            .iter()
            .map(|entry| GroupRecord::reset_tombstone(&self.id, &entry.token))
    }

    /// Estimated memory of the journal.
    pub(super) fn journal_bytes(&self) -> usize {
        let moves = self.resets.iter().flat_map(|reset| &reset.moves);
        self.resets.len() * 256 + moves.map(|it| 160 + it.partition.topic.len()).sum::<usize>()
    }

    /// Inserts a journal entry in generation order, replacing any entry with the same token.
    pub(super) fn add_journal_entry(&mut self, reset: Reset) {
        self.resets.retain(|entry| entry.token != reset.token);
        let index = self.resets.partition_point(|entry| entry.generation <= reset.generation);
        self.resets.insert(index, reset);
    }

    /// Records that a client has fetched the partition's new offset.
    pub(super) fn record_fetch(&mut self, partition: &TopicPartition) {
        let generation = self.generation;
        if let Some(reset) = self.resets.last_mut().filter(|reset| reset.generation < generation) {
            reset.unfetched.remove(partition);
        }
    }

    /// Detects a commit that overwrites the latest reset: a different offset for a partition whose
    /// new offset was never fetched. Returns the updated journal record, with those partitions
    /// marked.
    pub(super) fn detect_overwrite(&mut self, request: &CommitRequest) -> Option<GroupRecord> {
        let reset = self.resets.last_mut().filter(|reset| !reset.unfetched.is_empty())?;
        let mut updated = reset.clone();
        for to_commit in &request.offsets {
            let was_unfetched = reset.unfetched.remove(&to_commit.partition);
            if was_unfetched && reset.target_offset(&to_commit.partition) != Some(to_commit.offset)
            {
                updated.overwritten.insert(to_commit.partition.clone());
            }
        }
        if updated.overwritten == reset.overwritten {
            return None;
        }
        updated.unfetched.clone_from(&reset.unfetched);
        Some(GroupRecord::reset(&self.id, &updated))
    }
}

impl Reset {
    /// Creates an entry from its stored fields.
    pub(super) fn from_stored(
        token: Arc<str>,
        generation: i32,
        at_ms: i64,
        moves: Vec<OffsetMove>,
        overwritten: BTreeSet<TopicPartition>,
    ) -> Self {
        Self { token, generation, at_ms, moves, overwritten, unfetched: BTreeSet::new() }
    }
}
