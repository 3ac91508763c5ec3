//! Parses a Produce request in place, without allocating.

use std::ops::Range;

use super::TopicRef;
use super::cursor::Cursor;
use crate::{ApiKey, DecodeError};

/// Minimum encoded size of a topic or partition, used to validate array lengths.
const ELEMENT_BYTES_MIN: usize = 3;

/// A validated Produce request, versions 3 to 13.
#[derive(Clone, Copy, Debug)]
pub struct Produce<'a> {
    /// The transactional ID, or `None` if the producer is not transactional.
    pub transactional_id: Option<&'a str>,
    /// The required acknowledgements: 0 for no response, 1 for the leader, -1 for the whole ISR.
    pub acks: i16,
    /// The request timeout in milliseconds.
    pub timeout_ms: i32,
    version: i16,
    topics: Cursor<'a>,
    topic_count: usize,
}

/// One partition of a Produce request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducePartition<'a> {
    pub topic: TopicRef<'a>,
    pub index: i32,
    /// The byte range of the partition's batches in the frame; `None` if the records are null.
    pub records: Option<Range<usize>>,
}

impl<'a> Produce<'a> {
    /// Parses the body at `body_start` in `frame`. Trailing bytes are ignored, as in Kafka.
    pub fn parse(frame: &'a [u8], body_start: usize, version: i16) -> Result<Self, DecodeError> {
        if !ApiKey::Produce.versions().contains(&version) {
            let message = "ProduceRequest";
            return Err(DecodeError::UnsupportedVersion { message, version });
        }
        let mut c = Cursor::new(frame, body_start, ApiKey::Produce.is_flexible(version));
        let transactional_id = c.str_opt()?;
        let (acks, timeout_ms) = (c.i16()?, c.i32()?);
        let topic_count = c.count(ELEMENT_BYTES_MIN)?;
        let produce = Self { transactional_id, acks, timeout_ms, version, topics: c, topic_count };
        let mut iter = produce.partition_iter();
        while iter.try_next()?.is_some() {}
        iter.cursor.skip_tags()?;
        Ok(produce)
    }

    fn partition_iter(&self) -> PartitionIter<'a> {
        PartitionIter {
            cursor: self.topics,
            version: self.version,
            topics_left: self.topic_count,
            topic: None,
        }
    }

    /// Iterates over the partitions in wire order.
    pub fn partitions(&self) -> impl Iterator<Item = ProducePartition<'a>> + use<'a> {
        let mut iter = self.partition_iter();
        std::iter::from_fn(move || iter.try_next().expect("the body was validated by parse"))
    }
}

struct PartitionIter<'a> {
    cursor: Cursor<'a>,
    version: i16,
    topics_left: usize,
    /// The current topic and its number of remaining partitions.
    topic: Option<(TopicRef<'a>, usize)>,
}

impl<'a> PartitionIter<'a> {
    fn try_next(&mut self) -> Result<Option<ProducePartition<'a>>, DecodeError> {
        loop {
            match self.topic {
                Some((topic, remaining)) if remaining > 0 => {
                    let index = self.cursor.i32()?;
                    let records = self.cursor.bytes_opt()?;
                    self.cursor.skip_tags()?;
                    self.topic = Some((topic, remaining - 1));
                    return Ok(Some(ProducePartition { topic, index, records }));
                }
                Some(_) => {
                    self.cursor.skip_tags()?;
                    self.topic = None;
                }
                None if self.topics_left > 0 => {
                    self.topics_left -= 1;
                    let topic = self.cursor.topic(self.version)?;
                    self.topic = Some((topic, self.cursor.count(ELEMENT_BYTES_MIN)?));
                }
                None => return Ok(None),
            }
        }
    }
}
