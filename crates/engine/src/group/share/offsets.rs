//! Share partition state: reads and writes by partition leaders, and offset changes by
//! administrators. A snapshot is the delivery state of one share partition, and its version is the
//! state epoch. A leader claims a partition to read its snapshot and fence earlier leaders.
//!
//! A leader has at most one write in flight. That write has the next version, and is retried until
//! it gets a result. A claim or a reset adds two to the version, which fences both that write and
//! the one after it.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::ShareOffsetReset;
use wire::ErrorCode;
use wire::queue::JobTotals;

use super::records::ShareRecord;
use super::state::StoredPartition;
use super::{ShareGroup, ShareStep};
use crate::group::reset::Reset;
use crate::group::{GroupError, OffsetMove, Position, ResetMode, ResetReply, ResetRequest};
use crate::metadata::{Image, Partition, Topic};
use crate::share::{PartitionKey, ShareError, Snapshot, declared_topics};
use crate::{LeaderEpoch, Offset, TopicId, TopicPartition};

impl ShareGroup {
    /// The start offset in every partition of the group's topics; -1 where there is none yet.
    pub fn positions(&self, image: &Image) -> impl Iterator<Item = Position> {
        let ids = self
            .topics
            .keys()
            .copied()
            .chain(self.new_declared_topics(image).iter().map(|topic| topic.id))
            .collect::<Vec<_>>();
        ids.into_iter().filter_map(|id| image.visible_topic_by_id(id)).flat_map(move |topic| {
            (0..topic.partitions.len() as i32).map(move |index| {
                let snapshot = self.listed_snapshot((topic.id, index), image);
                Position {
                    partition: TopicPartition::new(Arc::clone(&topic.name), index),
                    topic_id: topic.id,
                    offset: snapshot.start().unwrap_or(-1),
                    completed: snapshot.completed(),
                }
            })
        })
    }

    /// The version and snapshot of every partition that has a start offset.
    pub fn snapshots(&self, image: &Image) -> impl Iterator<Item = (PartitionKey, i32, Snapshot)> {
        self.positions(image).filter(|it| it.offset >= 0).map(move |it| {
            let key = (it.topic_id, it.partition.partition);
            let version = self.partitions.get(&key).map_or(0, |it| it.version);
            (key, version, self.listed_snapshot(key, image))
        })
    }

    /// The declared topics that the group has no record of yet, except those that a mirror copies.
    fn new_declared_topics<'a>(&self, image: &'a Image) -> Vec<&'a Arc<Topic>> {
        let ids = declared_topics(image, &self.header.id)
            .into_iter()
            .filter(|id| !self.topics.contains_key(id));
        ids.filter_map(|id| image.topic_by_id(id))
            .filter(|topic| topic.active_link().is_none())
            .collect()
    }

    /// The snapshot of a partition that [`Self::positions`] lists.
    fn listed_snapshot(&self, key: PartitionKey, image: &Image) -> Snapshot {
        self.snapshot(key, image).unwrap_or_else(|| Snapshot::starting_at(0))
    }

    /// The number of a partition's records that wait for the dead-letter topic.
    pub fn pending_dead_letters(&self, key: PartitionKey) -> u64 {
        self.partitions.get(&key).map_or(0, |it| it.snapshot.pending_dead_letters())
    }

    /// Returns the snapshot, without the offsets that a log truncation removed. Returns `None` if
    /// the group does not use the topic.
    fn snapshot(&self, key: PartitionKey, image: &Image) -> Option<Snapshot> {
        Some(match self.partitions.get(&key) {
            Some(stored) => {
                let end = find_partition(image, key)
                    .and_then(|it| it.truncated_since(stored.truncation_epoch));
                stored.snapshot.clone().truncated(end.unwrap_or(Offset::MAX))
            }
            // The partition was added after the group subscribed, so the group reads it from offset
            // 0.
            None if key.1 >= *self.topics.get(&key.0)? => Snapshot::starting_at(0),
            None => Snapshot::default(),
        })
    }
}

fn find_partition(image: &Image, (topic, index): PartitionKey) -> Option<&Partition> {
    image.topic_by_id(topic)?.partition(index)
}

/// The start of a share partition that has none yet.
#[derive(Clone, Copy, Debug)]
pub struct InitialStart {
    pub offset: Offset,
    /// The end of the log at that time.
    pub log_end: Offset,
}

impl ShareStep<'_> {
    /// Runs an operation with a record of each declared topic. All partitions of a topic that is newer
    /// than the group count as added, and so start at offset 0. A new group takes no earlier jobs,
    /// even if a deleted one has left its settings.
    pub(super) fn with_declared_topics<T>(&mut self, operation: impl FnOnce(&mut Self) -> T) -> T {
        self.record_declared_topics(|_| 0);
        let is_new = !self.group.exists();
        let result = operation(self);
        if is_new {
            self.record_declared_topics(|topic| topic.partitions.len());
        }
        result
    }

    fn record_declared_topics(&mut self, initial_partitions: fn(&Topic) -> usize) {
        if !self.group.exists() {
            return;
        }
        for topic in self.group.new_declared_topics(self.cluster.image()) {
            let record = ShareRecord::Topic(topic.id, Some(initial_partitions(topic) as i32));
            // The group is at its size limit, which a member that subscribes to the topic is told.
            if self.write(vec![record]).is_err() {
                break;
            }
        }
    }

    /// Gives a leader the snapshot and its version, and fences earlier writers.
    pub fn claim(
        &mut self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<(i32, Snapshot), ShareError> {
        let partition =
            find_partition(self.cluster.image(), key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match leader_epoch.cmp(&partition.leader_epoch) {
            Ordering::Less => return Err(ErrorCode::FencedLeaderEpoch.into()),
            // The coordinator does not know yet whether this leader's election lost records.
            Ordering::Greater => return Err(ErrorCode::UnknownLeaderEpoch.into()),
            Ordering::Equal => {}
        }
        let image = self.cluster.image();
        let snapshot = self.group.snapshot(key, image).ok_or_else(|| {
            ShareError::new(
                ErrorCode::GroupIdNotFound,
                "the share group has not subscribed to the topic",
            )
        })?;
        self.write(vec![self.fencing_record(key, snapshot.clone())])?;
        Ok((self.group.partitions[&key].version, snapshot))
    }

    /// Stores a leader's next snapshot. Repeating the last write only checks that the leader is not fenced.
    pub fn store(
        &mut self,
        key: PartitionKey,
        version: i32,
        snapshot: Snapshot,
    ) -> Result<(), ShareError> {
        let stored = self.group.partitions.get(&key);
        match stored.map(|it| (version.wrapping_sub(it.version), it.truncation_epoch)) {
            Some((0, _)) => Ok(()),
            // Keep the truncation epoch of the claim: the snapshot still describes the log as it
            // was then.
            Some((1, epoch)) => {
                self.write(vec![self.partition_record(key, version, snapshot, epoch)])
            }
            _ => Err(ErrorCode::FencedStateEpoch.into()),
        }
    }

    /// Sets the start offsets of those partitions that have none, and creates the group if needed.
    ///
    /// A mirrored topic is left out unless the group starts at the earliest offset. A mirror only
    /// advances start offsets, so a later one would skip the source's unfinished records.
    pub fn initialize_offsets(
        &mut self,
        mut starts: BTreeMap<PartitionKey, InitialStart>,
    ) -> Result<(), ShareError> {
        let image = self.cluster.image();
        let reset = self.cluster.group_settings(self.id).share_auto_offset_reset;
        starts.retain(|key, _| {
            let is_mirrored = image.topic_by_id(key.0).is_some_and(|it| it.active_link().is_some());
            self.group.snapshot(*key, image).is_none_or(|it| it.start().is_none())
                && (!is_mirrored || reset == ShareOffsetReset::Earliest)
        });
        if starts.is_empty() && self.group.exists() {
            return Ok(());
        }
        let offsets = starts.iter().map(|(key, start)| (*key, start.offset)).collect();
        self.write(self.start_offset_records(&offsets, |key, totals| {
            totals.history_end = starts[key].log_end;
        }))
    }

    /// Sets start offsets of an empty group, and creates the group if needed.
    pub fn alter_offsets(
        &mut self,
        offsets: &BTreeMap<PartitionKey, Offset>,
    ) -> Result<(), ShareError> {
        self.check_empty()?;
        self.write(self.reset_records(offsets))
    }

    /// Removes the state of topics from an empty group. Returns those that had state.
    pub fn delete_offsets(
        &mut self,
        topics: &BTreeSet<TopicId>,
    ) -> Result<Vec<TopicId>, ShareError> {
        if !self.group.exists() {
            return Err(ErrorCode::GroupIdNotFound.into());
        }
        self.check_empty()?;
        let known: Vec<_> =
            topics.iter().copied().filter(|id| self.group.topics.contains_key(id)).collect();
        self.remove_topics(&known)?;
        self.record_declared_topics(|topic| topic.partitions.len());
        Ok(known)
    }

    pub(super) fn remove_topics(&mut self, topics: &[TopicId]) -> Result<(), ShareError> {
        self.write(self.topic_tombstones(|id| topics.contains(id)))
    }

    pub(super) fn delete(&mut self) -> Result<(), GroupError> {
        self.check_empty().map_err(|_| GroupError::NonEmptyGroup)?;
        let mut records = self.topic_tombstones(|_| true);
        records.extend(
            self.group.resets.keys().map(|token| ShareRecord::Reset(Arc::clone(token), None)),
        );
        records.push(ShareRecord::Epoch(None));
        self.write(records).map_err(|_| GroupError::UnknownServerError)
    }

    /// Runs a reset once per token. Members stay in the group and lose their locks.
    pub(super) fn reset(&mut self, request: &ResetRequest) -> Result<ResetReply, GroupError> {
        request.check(self.config)?;
        if let Some(done) = self.group.resets.get(&request.token) {
            return Ok(done.describe().result);
        }
        if request.expected_generation.is_some_and(|it| it != self.group.epoch()) {
            return Err(GroupError::IllegalGeneration);
        }
        if request.mode == ResetMode::Fail {
            self.check_empty().map_err(|_| GroupError::NonEmptyGroup)?;
        }
        let (mut offsets, mut moves) = (BTreeMap::new(), Vec::new());
        for target in &request.targets {
            let key = (target.topic_id, target.partition.partition);
            let from = self
                .group
                .snapshot(key, self.cluster.image())
                .and_then(|it| it.start())
                .unwrap_or(-1);
            offsets.insert(key, target.offset);
            moves.push(OffsetMove {
                partition: target.partition.clone(),
                from,
                from_leader_epoch: -1,
                to: target.offset,
            });
        }
        let (token, epoch) = (&request.token, self.group.epoch().saturating_add(1));
        let reset =
            Reset::from_stored(Arc::clone(token), epoch, self.now.wall_ms, moves, BTreeSet::new());
        let reply = ResetReply { already_done: false, ..reset.describe().result };
        let mut records = self.reset_records(&offsets);
        if self.group.resets.len() >= self.config.max_journal_entries {
            let oldest = self.group.resets.values().min_by_key(|it| it.generation);
            records.extend(oldest.map(|it| ShareRecord::Reset(Arc::clone(&it.token), None)));
        }
        records.push(ShareRecord::Reset(Arc::clone(token), Some(reset)));
        self.write(records).map_err(|error| match error.code {
            ErrorCode::UnsupportedVersion => GroupError::UnsupportedVersion,
            _ => GroupError::InvalidCommitOffsetSize,
        })?;
        Ok(reply)
    }

    /// The record that starts the group's use of a topic, if it is new.
    pub(super) fn new_topic_record(&self, topic: &Topic) -> Option<ShareRecord> {
        let record = ShareRecord::Topic(topic.id, Some(topic.partitions.len() as i32));
        (!self.group.topics.contains_key(&topic.id)).then_some(record)
    }

    fn check_empty(&self) -> Result<(), ErrorCode> {
        if self.group.members.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    fn reset_records(&self, offsets: &BTreeMap<PartitionKey, Offset>) -> Vec<ShareRecord> {
        self.start_offset_records(offsets, |_, totals| totals.reset_at_ms = self.now.wall_ms)
    }

    pub(super) fn start_offset_records(
        &self,
        offsets: &BTreeMap<PartitionKey, Offset>,
        mark_history: impl Fn(&PartitionKey, &mut JobTotals),
    ) -> Vec<ShareRecord> {
        let ids: BTreeSet<_> = offsets.keys().map(|(id, _)| *id).collect();
        let topics = ids
            .into_iter()
            .filter_map(|id| self.new_topic_record(self.cluster.image().topic_by_id(id)?));
        let partitions = offsets.iter().map(|(key, offset)| {
            let mut snapshot = self.group.snapshot(*key, self.cluster.image()).unwrap_or_default();
            mark_history(key, &mut snapshot.totals);
            self.fencing_record(*key, snapshot.reset_to(*offset))
        });
        topics.chain(partitions).chain([self.next_epoch()]).collect()
    }

    fn topic_tombstones(&self, is_removed: impl Fn(&TopicId) -> bool) -> Vec<ShareRecord> {
        let partitions = self.group.partitions.keys().filter(|(id, _)| is_removed(id));
        let topics = self.group.topics.keys().filter(|id| is_removed(id));
        partitions
            .map(|key| ShareRecord::Partition(*key, None))
            .chain(topics.map(|id| ShareRecord::Topic(*id, None)))
            .collect()
    }

    /// Builds a snapshot record with a version that fences earlier writers.
    fn fencing_record(&self, key: PartitionKey, snapshot: Snapshot) -> ShareRecord {
        let version = match self.group.partitions.get(&key) {
            Some(stored) => stored.version.wrapping_add(2),
            // Start at a hash of the time, so that writes from a leader that still has the state of
            // a deleted group with this ID are fenced.
            None => (self.now.wall_ms as i32 ^ self.now.tick.subsec_nanos() as i32)
                .wrapping_mul(0x61c8_8647),
        };
        let epoch = find_partition(self.cluster.image(), key).and_then(Partition::truncation_epoch);
        self.partition_record(key, version, snapshot, epoch)
    }

    fn partition_record(
        &self,
        key: PartitionKey,
        version: i32,
        snapshot: Snapshot,
        truncation_epoch: Option<LeaderEpoch>,
    ) -> ShareRecord {
        let previous = self.group.partitions.get(&key);
        let unchanged = previous.filter(|stored| stored.snapshot == snapshot);
        ShareRecord::Partition(
            key,
            Some(StoredPartition {
                version,
                written_at_ms: unchanged.map_or(self.now.wall_ms, |stored| stored.written_at_ms),
                imported_start: previous.and_then(|stored| stored.imported_start),
                snapshot,
                truncation_epoch,
            }),
        )
    }
}
