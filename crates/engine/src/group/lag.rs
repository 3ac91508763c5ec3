//! How far groups are behind: in records, as `kafka-consumer-groups` counts them, and in time.
//!
//! ```text
//! Groups::progress ─► Position ─┬─► lag ─► Progress::lags, by topic
//!      who leads says: Readable ┘
//! ```
//!
//! What was never committed does not count, nor does what was committed to a topic that is gone.

use std::sync::Arc;

use super::offset_store::GroupOffsets;
use super::protocol::Group;
use super::{GroupState, Groups};
use crate::metadata::Image;
use crate::{Offset, TopicId, TopicPartition};

/// How far a group has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Its id.
    pub group: Arc<str>,
    /// Its type.
    pub kind: super::GroupType,
    /// What it is doing.
    pub state: GroupState,
    /// How many members it has.
    pub members: usize,
    /// The wall clock of its newest commit, in milliseconds.
    pub committed_at_ms: Option<i64>,
    /// What it has committed, by topic.
    pub positions: Vec<Position>,
}

/// What a group has committed to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The partition.
    pub partition: TopicPartition,
    /// Its topic's id when it was committed; zero if that is not known.
    pub topic_id: TopicId,
    /// The next offset that the group reads.
    pub offset: Offset,
    /// How many later offsets a share group has completed.
    pub completed: i64,
}

/// What a log has for who reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readable {
    /// Its first offset.
    pub start: Offset,
    /// Its high watermark.
    pub end: Offset,
}

/// How far behind a group is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// How many offsets lie between what is committed and the end. Below zero where more is committed than there is.
    pub records: i64,
    /// How many of them the log has no more: it begins behind what is committed.
    pub missed: i64,
    /// When the first record was written that is yet to be read, in milliseconds; `None` if there is none.
    pub unread_since_ms: Option<i64>,
}

impl Lag {
    /// Takes in the lag of something else.
    pub fn add(&mut self, other: Self) {
        self.records = self.records.saturating_add(other.records);
        self.missed = self.missed.saturating_add(other.missed);
        let both = self.unread_since_ms.into_iter().chain(other.unread_since_ms);
        self.unread_since_ms = both.min();
    }
}

impl Position {
    /// Whether it is one of a partition that still exists.
    pub fn exists(&self, image: &Image) -> bool {
        let topic = image.topic(&self.partition.topic);
        topic.is_some_and(|topic| {
            (self.topic_id.is_zero() || self.topic_id == topic.id)
                && topic.partition(self.partition.partition).is_some()
        })
    }

    /// From where on a record is to be looked for that is yet to be read; `None` if nothing can be there.
    pub fn unread(&self, log: Readable) -> Option<Offset> {
        Some(self.offset.max(log.start)).filter(|next| *next < log.end)
    }

    /// The lag; the first record from [`Position::unread`] on was written at `written_at_ms`.
    pub fn lag(&self, log: Readable, written_at_ms: Option<i64>) -> Lag {
        let missed = log.start.saturating_sub(self.offset.max(0)).max(0);
        Lag {
            records: log.end - self.offset - self.completed,
            missed,
            unread_since_ms: written_at_ms,
        }
    }

    /// The lag if the log holds only transaction markers from [`Position::unread`] on. Many clients never commit those.
    pub fn lag_before_markers(&self, log: Readable) -> Lag {
        let lag = self.lag(log, None);
        Lag { records: lag.missed, ..lag }
    }
}

impl Progress {
    /// The lag by topic; `None` where that of a partition is not known.
    pub fn lags(&self, lag_of: impl Fn(&Position) -> Option<Lag>) -> Vec<(Arc<str>, Option<Lag>)> {
        let topics = self.positions.chunk_by(|a, b| a.partition.topic == b.partition.topic);
        let lag = |positions: &[Position]| {
            positions.iter().map(&lag_of).try_fold(Lag::default(), |mut sum, lag| {
                sum.add(lag?);
                Some(sum)
            })
        };
        topics.map(|all| (Arc::clone(&all[0].partition.topic), lag(all))).collect()
    }
}

impl Groups {
    /// How far each group has come.
    pub fn progress(&self) -> Vec<Progress> {
        self.groups
            .values()
            .map(|group| match group {
                Group::Share(group) => group.progress(self.cluster.image()),
                _ => group.progress(self.offsets.of(group.id()), self.cluster.image()),
            })
            .collect()
    }
}

impl Group {
    fn progress(&self, offsets: &GroupOffsets, image: &Image) -> Progress {
        let positions = offsets.iter().map(|(partition, committed)| Position {
            partition: partition.clone(),
            topic_id: committed.topic_id,
            offset: committed.position(partition, image).0,
            completed: 0,
        });
        Progress {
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

    const LOG: Readable = Readable { start: 10, end: 30 };

    fn at(topic: &str, index: i32, offset: Offset) -> Position {
        let partition = TopicPartition::new(topic, index);
        Position { partition, topic_id: TopicId::ZERO, offset, completed: 0 }
    }

    #[test]
    fn a_lag_is_what_lies_between_the_commit_and_the_end() {
        for (committed, unread, records, missed) in [
            (20, Some(20), 10, 0),
            // Idle: all is read.
            (30, None, 0, 0),
            // Retention was faster: what is gone counts as well, and the first that is left is the next.
            (4, Some(10), 26, 6),
            // The log was cut below it.
            (31, None, -1, 0),
        ] {
            let position = at("t", 0, committed);
            assert_eq!(position.unread(LOG), unread, "committed {committed}");
            let expected = Lag { records, missed, unread_since_ms: None };
            assert_eq!(position.lag(LOG, None), expected, "committed {committed}");
        }
        let empty = Readable { start: 30, end: 30 };
        assert_eq!(at("t", 0, 20).unread(empty), None);
        assert_eq!(
            [0, 29, 30].map(|offset| at("t", 0, offset).lag(empty, None).missed),
            [30, 1, 0]
        );
    }

    #[test]
    fn lags_are_told_by_topic_and_the_oldest_record_counts() {
        let positions = vec![
            at("a", 0, 20),
            at("a", 1, 25),
            at("b", 0, 30),
            at("c", 0, 1),
            at("d", 0, 7),
            at("d", 1, 8),
        ];
        let (state, members, committed_at_ms) = (GroupState::Empty, 0, Some(7));
        let progress = Progress {
            group: "g".into(),
            kind: crate::group::GroupType::Classic,
            state,
            members,
            committed_at_ms,
            positions,
        };
        let lags = progress.lags(|position| {
            let written = position.unread(LOG).map(|offset| 1000 - offset);
            (*position.partition.topic != *"c").then(|| position.lag(LOG, written))
        });
        let lag = |records, missed, unread_since_ms| Some(Lag { records, missed, unread_since_ms });
        let expected: [(Arc<str>, Option<Lag>); 4] = [
            ("a".into(), lag(15, 0, Some(975))),
            ("b".into(), lag(0, 0, None)),
            ("c".into(), None),
            ("d".into(), lag(45, 5, Some(990))),
        ];
        assert_eq!(lags, expected);
    }

    #[test]
    fn a_topic_that_was_deleted_and_created_again_is_another_one() {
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
        };
        let image = Image::from_records(&[
            Record::Topic { id: topic_id, name: "t".into() },
            Record::Partition { topic_id, index: 0, partition },
        ]);
        assert!(at("t", 0, 5).exists(&image));
        assert!(Position { topic_id, ..at("t", 0, 5) }.exists(&image));
        assert!(!Position { topic_id: wire::Uuid([8; 16]), ..at("t", 0, 5) }.exists(&image));
        assert!(!at("t", 1, 5).exists(&image) && !at("gone", 0, 5).exists(&image));
    }

    #[test]
    fn trailing_markers_are_no_lag() {
        assert_eq!(at("t", 0, 29).lag_before_markers(LOG), Lag::default());
        assert_eq!(at("t", 0, 4).lag_before_markers(LOG).records, 6);
    }
}
