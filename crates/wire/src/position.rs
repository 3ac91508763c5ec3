//! Whether a stored position still names the same records.
//!
//! An unclean election, a repair, a restore from the bucket and a start from a snapshot all remove the
//! end of a log, and new records then reuse its offsets. Each is recorded as a [`Loss`]. Groups,
//! queues, mirrors, the schema registry, redrives and cursors store a [`Position`] in their own
//! encodings, and all ask [`Position::check`].

use crate::Uuid;

/// A place in a partition: the records before `offset`, as they were when it was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The topic's ID, or zero if it was not stored.
    pub topic_id: Uuid,
    /// The offset after the last record.
    pub offset: i64,
    /// A leader epoch at that time, no earlier than that of the last loss before it. `None` if every
    /// loss may have come later.
    pub epoch: Option<i32>,
}

/// A point at which a log's end was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The first leader epoch after it.
    pub epoch: i32,
    /// The end offset of the log that remained.
    pub end_offset: i64,
}

/// What has become of the records before a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// They are the same, unless retention or compaction has removed them.
    Valid,
    /// Those from this offset on are gone, and other records may have their offsets.
    LostFrom(i64),
    /// The topic was deleted and created again.
    Replaced,
    /// The partition's losses are not known.
    Unknown,
}

impl Position {
    /// The position after all records that a log had in `epoch`, whatever its topic.
    pub fn end_of(epoch: Option<i32>) -> Self {
        Self { topic_id: Uuid::ZERO, offset: i64::MAX, epoch }
    }

    /// Whether the position can be one in the topic with this ID. A zero ID matches any.
    pub fn is_in_topic(&self, topic_id: Uuid) -> bool {
        self.topic_id == topic_id || self.topic_id.is_zero() || topic_id.is_zero()
    }

    /// Compares the position with the partition as it is now: its topic's ID, and its losses if they
    /// are known.
    pub fn check(
        &self,
        topic_id: Uuid,
        losses: Option<impl IntoIterator<Item = Loss>>,
    ) -> Validity {
        if !self.is_in_topic(topic_id) {
            return Validity::Replaced;
        }
        let Some(losses) = losses else { return Validity::Unknown };
        let later = losses.into_iter().filter(|loss| Some(loss.epoch) > self.epoch);
        match later.map(|loss| loss.end_offset).min() {
            Some(end) if end < self.offset => Validity::LostFrom(end),
            Some(_) | None => Validity::Valid,
        }
    }
}

impl Validity {
    /// Returns the first offset that is known to be lost, if there is one.
    pub fn lost_from(self) -> Option<i64> {
        match self {
            Self::LostFrom(offset) => Some(offset),
            Self::Valid | Self::Replaced | Self::Unknown => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Validity::{LostFrom, Replaced, Unknown, Valid};
    use super::*;

    #[test]
    fn position_is_lost_from_the_lowest_end_of_the_later_losses() {
        let losses = [Loss { epoch: 3, end_offset: 10 }, Loss { epoch: 7, end_offset: 20 }];
        let id = |number| Uuid([number; 16]);
        for (topic, offset, epoch, expected) in [
            (1, 10, None, Valid),
            (1, 11, None, LostFrom(10)),
            (1, 30, Some(2), LostFrom(10)),
            (1, 20, Some(3), Valid),
            (1, 30, Some(3), LostFrom(20)),
            (1, 30, Some(7), Valid),
            (0, 30, Some(6), LostFrom(20)),
            (2, 5, Some(9), Replaced),
        ] {
            let position = Position { topic_id: id(topic), offset, epoch };
            assert_eq!(position.check(id(1), Some(losses)), expected, "{position:?}");
            let without_losses = if expected == Replaced { Replaced } else { Unknown };
            assert_eq!(position.check(id(1), None::<[Loss; 0]>), without_losses);
        }
        assert_eq!(Position::end_of(Some(3)).check(id(1), Some(losses)), LostFrom(20));
    }
}
