//! A position in the partitions of one topic, as text: `TOPIC_ID~PARTITION-OFFSET~…`.
//!
//! It is all the state of a read, so any replica of the console can continue it. A partition that
//! appears twice has its leader epoch first.

use std::collections::BTreeMap;
use std::fmt;

use client::{TopicMetadata, TopicPartition};
use wire::Uuid;

use super::Result;
use crate::{Error, ProblemKind};

/// A position in the partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The topic that it belongs to.
    pub topic_id: Uuid,
    /// The next offset to read, by partition. Backwards, the offset after it.
    pub offsets: BTreeMap<i32, i64>,
    /// The leader epochs in which these offsets were valid, as far as they are known.
    pub epochs: BTreeMap<i32, i32>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topic_id)?;
        for (partition, offset) in &self.offsets {
            if let Some(epoch) = self.epochs.get(partition) {
                write!(f, "~{partition}-{epoch}")?;
            }
            write!(f, "~{partition}-{offset}")?;
        }
        Ok(())
    }
}

impl Cursor {
    /// Reads the text form.
    pub fn parse(text: &str) -> std::result::Result<Self, String> {
        Self::read(text).ok_or_else(|| "expected the cursor of an earlier response".to_owned())
    }

    fn read(text: &str) -> Option<Self> {
        let (topic_id, entries) = text.split_once('~')?;
        let mut cursor = Self {
            topic_id: topic_id.parse().ok()?,
            offsets: BTreeMap::new(),
            epochs: BTreeMap::new(),
        };
        for entry in entries.split('~') {
            let (partition, number) = entry.split_once('-')?;
            let partition = partition.parse().ok()?;
            if let Some(epoch) =
                cursor.offsets.insert(partition, number.parse().ok().filter(|it| *it >= 0)?)
            {
                cursor.epochs.insert(partition, epoch.try_into().ok()?);
            }
        }
        Some(cursor)
    }

    /// The API's cursor of a backward read continues with a dot and the position at which it stops.
    pub fn parse_with_end(text: &str) -> std::result::Result<(Self, Option<Self>), String> {
        match text.split_once('.') {
            Some((cursor, end)) => Ok((Self::parse(cursor)?, Some(Self::parse(end)?))),
            None => Ok((Self::parse(text)?, None)),
        }
    }

    /// The offsets, by partition of this topic.
    pub fn positions(&self, topic: &str) -> BTreeMap<TopicPartition, i64> {
        self.offsets
            .iter()
            .map(|(index, offset)| (TopicPartition::new(topic, *index), *offset))
            .collect()
    }

    /// Fails unless the cursor belongs to the topic as it is now.
    pub fn check(&self, name: &str, topic: &TopicMetadata) -> Result<()> {
        if topic.id != self.topic_id
            || self.offsets.keys().any(|it| !topic.partitions.contains_key(it))
        {
            let cause = format_args!(
                "the cursor is not one of topic {name}, which may have been created again"
            );
            return Err(Error::new(ProblemKind::Gone, cause));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_its_text_form() {
        let cursor = Cursor {
            topic_id: Uuid([0xfb; 16]),
            offsets: [(0, 7), (12, i64::MAX)].into(),
            epochs: [(12, 3)].into(),
        };
        assert_eq!(Cursor::parse(&cursor.to_string()), Ok(cursor.clone()));
        for suffix in ["", "~", "~1", "~1--2", "~a-1"] {
            assert!(Cursor::parse(&format!("{}{suffix}", cursor.topic_id)).is_err(), "{suffix}");
        }
    }
}
