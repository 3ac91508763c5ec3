//! Consumer lag, both in records (as `kafka-consumer-groups` counts it) and in time.
//!
//! ```text
//! Groups::progress ─► Position ─┬─► Lag ─► GroupProgress::lags, by topic
//!    leader ─► ReadableRange ───┘
//! ```
//!
//! Partitions without a committed offset and partitions of deleted topics are not counted.

use std::sync::Arc;

use super::offset_store::GroupOffsets;
use super::protocol::Group;
use super::{GroupState, Groups};
use crate::metadata::Image;
use crate::{Offset, TopicId, TopicPartition};

/// A group's state and committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupProgress {
    /// The group ID.
    pub group: Arc<str>,
    pub kind: super::GroupType,
    pub state: GroupState,
    /// The number of members.
    pub members: usize,
    /// The wall-clock time of the latest commit, in milliseconds.
    pub committed_at_ms: Option<i64>,
    /// The committed offsets, sorted by topic.
    pub positions: Vec<Position>,
}

/// A group's committed offset for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub partition: TopicPartition,
    /// The topic ID at the time of the commit, or zero if unknown.
    pub topic_id: TopicId,
    /// The next offset that the group will read.
    pub offset: Offset,
    /// How many later offsets a share group has completed.
    pub completed: i64,
}

/// The range of a log that consumers can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableRange {
    /// The log start offset.
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
}

/// How far a group is behind the end of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The number of offsets between the committed offset and the high watermark. Negative if the
    /// committed offset is beyond it.
    pub records: i64,
    /// How many of those records were deleted unread, because the log start passed the committed
    /// offset.
    pub missed_records: i64,
    /// The timestamp of the oldest unread record, in milliseconds, or `None` if there is none.
    pub oldest_unread_at_ms: Option<i64>,
}

impl Lag {
    /// Adds another lag to this one, keeping the older timestamp.
    pub fn add(&mut self, other: Self) {
        self.records = self.records.saturating_add(other.records);
        self.missed_records = self.missed_records.saturating_add(other.missed_records);
        let timestamps = self.oldest_unread_at_ms.into_iter().chain(other.oldest_unread_at_ms);
        self.oldest_unread_at_ms = timestamps.min();
    }
}

impl Position {
    /// Whether the partition still exists, in the same topic that the offset was committed for.
    pub fn exists(&self, image: &Image) -> bool {
        let topic = image.topic(&self.partition.topic);
        topic.is_some_and(|topic| {
            (self.topic_id.is_zero() || self.topic_id == topic.id)
                && topic.partition(self.partition.partition).is_some()
        })
    }

    /// Returns the offset at which to search for the oldest unread record, or `None` if the group
    /// is caught up.
    pub fn first_unread_offset(&self, log: ReadableRange) -> Option<Offset> {
        Some(self.offset.max(log.start)).filter(|next| *next < log.end)
    }

    /// Computes the lag. `written_at_ms` is the timestamp of the first record at or after
    /// [`Position::first_unread_offset`].
    pub fn lag(&self, log: ReadableRange, written_at_ms: Option<i64>) -> Lag {
        let missed_records = log.start.saturating_sub(self.offset.max(0)).max(0);
        Lag {
            records: log.end - self.offset - self.completed,
            missed_records,
            oldest_unread_at_ms: written_at_ms,
        }
    }

    /// Computes the lag for a log that has only transaction markers from
    /// [`Position::first_unread_offset`] on. Many clients never commit past those.
    pub fn lag_before_markers(&self, log: ReadableRange) -> Lag {
        let lag = self.lag(log, None);
        Lag { records: lag.missed_records, ..lag }
    }
}

impl GroupProgress {
    /// Sums the lag by topic. A topic's lag is `None` if that of any of its partitions is unknown.
    pub fn lags(&self, lag_of: impl Fn(&Position) -> Option<Lag>) -> Vec<(Arc<str>, Option<Lag>)> {
        let topics = self.positions.chunk_by(|a, b| a.partition.topic == b.partition.topic);
        let topic_lag = |positions: &[Position]| {
            positions.iter().map(&lag_of).try_fold(Lag::default(), |mut sum, topic_lag| {
                sum.add(topic_lag?);
                Some(sum)
            })
        };
        topics
            .map(|topic_positions| {
                (Arc::clone(&topic_positions[0].partition.topic), topic_lag(topic_positions))
            })
            .collect()
    }
}

impl Groups {
    /// Returns the progress of every group.
    pub fn progress(&self) -> Vec<GroupProgress> {
        self.groups
            .values()
            .map(|group| match group {
                Group::Share(group) => group.progress(self.cluster.image()),
                _ => group.progress(self.offsets.group_offsets(group.id()), self.cluster.image()),
            })
            .collect()
    }
}

impl Group {
    fn progress(&self, offsets: &GroupOffsets, image: &Image) -> GroupProgress {
        let visible =
            offsets.iter().filter(|(key, it)| it.visible_key(key, image).as_ref() == Some(key));
        let positions = visible.map(|(partition, committed)| Position {
            partition: partition.clone(),
            topic_id: committed.topic_id,
            offset: committed.position(partition, image).0,
            completed: 0,
        });
        GroupProgress {
            group: Arc::clone(self.id()),
            kind: self.kind(),
            state: self.current_state(),
            members: self.member_count(),
            committed_at_ms: offsets.values().map(|it| it.committed_at_ms).max(),
            positions: positions.filter(|position| position.offset >= 0).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{Partition, Record};
    use crate::{BrokerId, LeaderEpoch};

    const LOG: ReadableRange = ReadableRange { start: 10, end: 30 };

    fn position_at(topic: &str, index: i32, offset: Offset) -> Position {
        let partition = TopicPartition::new(topic, index);
        Position { partition, topic_id: TopicId::ZERO, offset, completed: 0 }
    }

    #[test]
    fn lag_is_the_distance_from_committed_offset_to_high_watermark() {
        for (committed, first_unread, records, missed_records) in [
            (20, Some(20), 10, 0),
            // The group is caught up.
            (30, None, 0, 0),
            // Retention passed the group: deleted records count as lag, and reading resumes at the
            // log start.
            (4, Some(10), 26, 6),
            // The log was truncated below the committed offset.
            (31, None, -1, 0),
        ] {
            let position = position_at("t", 0, committed);
            assert_eq!(position.first_unread_offset(LOG), first_unread, "committed {committed}");
            let expected = Lag { records, missed_records, oldest_unread_at_ms: None };
            assert_eq!(position.lag(LOG, None), expected, "committed {committed}");
        }
        let empty = ReadableRange { start: 30, end: 30 };
        assert_eq!(position_at("t", 0, 20).first_unread_offset(empty), None);
        assert_eq!(
            [0, 29, 30].map(|offset| position_at("t", 0, offset).lag(empty, None).missed_records),
            [30, 1, 0]
        );
    }

    #[test]
    fn lag_is_summed_by_topic_and_keeps_the_oldest_timestamp() {
        let positions = vec![
            position_at("a", 0, 20),
            position_at("a", 1, 25),
            position_at("b", 0, 30),
            position_at("c", 0, 1),
            position_at("d", 0, 7),
            position_at("d", 1, 8),
        ];
        let (state, members, committed_at_ms) = (GroupState::Empty, 0, Some(7));
        let progress = GroupProgress {
            group: "g".into(),
            kind: crate::group::GroupType::Classic,
            state,
            members,
            committed_at_ms,
            positions,
        };
        let lags = progress.lags(|position| {
            let written_at_ms = position.first_unread_offset(LOG).map(|offset| 1000 - offset);
            (*position.partition.topic != *"c").then(|| position.lag(LOG, written_at_ms))
        });
        let known_lag = |records, missed_records, oldest_unread_at_ms| {
            Some(Lag { records, missed_records, oldest_unread_at_ms })
        };
        let expected: [(Arc<str>, Option<Lag>); 4] = [
            ("a".into(), known_lag(15, 0, Some(975))),
            ("b".into(), known_lag(0, 0, None)),
            ("c".into(), None),
            ("d".into(), known_lag(45, 5, Some(990))),
        ];
        assert_eq!(lags, expected);
    }

    #[test]
    fn position_does_not_apply_to_a_recreated_topic() {
        let topic_id = wire::Uuid([7; 16]);
        let partition = Partition {
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            replicas: vec![BrokerId(1)],
            isr: vec![BrokerId(1)],
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            last_known_elr: Vec::new(),
            truncations: Vec::new(),
            disks: crate::metadata::ReplicaDisks::default(),
        };
        let image = Image::from_records(&[
            Record::Topic { id: topic_id, name: "t".into() },
            Record::Partition { topic_id, index: 0, partition },
        ]);
        assert!(position_at("t", 0, 5).exists(&image));
        assert!(Position { topic_id, ..position_at("t", 0, 5) }.exists(&image));
        assert!(
            !Position { topic_id: wire::Uuid([8; 16]), ..position_at("t", 0, 5) }.exists(&image)
        );
        assert!(
            !position_at("t", 1, 5).exists(&image) && !position_at("gone", 0, 5).exists(&image)
        );
    }

    #[test]
    fn trailing_markers_do_not_count_as_lag() {
        assert_eq!(position_at("t", 0, 29).lag_before_markers(LOG), Lag::default());
        assert_eq!(position_at("t", 0, 4).lag_before_markers(LOG).records, 6);
    }
}
