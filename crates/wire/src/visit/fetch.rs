//! Parses a Fetch request in place, without allocating.

use super::TopicRef;
use super::cursor::{Cursor, TagOutcome};
use crate::{ApiKey, DecodeError, Tag, Uuid};

/// Minimum encoded size of a topic, used to validate array lengths.
const TOPIC_BYTES_MIN: usize = 3;

/// A validated Fetch request, versions 4 to 18.
#[derive(Clone, Copy, Debug)]
pub struct Fetch<'a> {
    /// The cluster ID that the client expects, if specified.
    pub cluster_id: Option<&'a str>,
    /// The follower's broker ID, or -1 for a consumer.
    pub replica_id: i32,
    /// The follower's broker epoch, or -1 if not specified.
    pub replica_epoch: i64,
    /// How long to wait for `min_bytes`, in milliseconds.
    pub max_wait_ms: i32,
    /// The minimum number of bytes to wait for.
    pub min_bytes: i32,
    /// The maximum response size in bytes. A single batch may exceed it.
    pub max_bytes: i32,
    /// The isolation level: 0 for `read_uncommitted`, 1 for `read_committed`.
    pub isolation_level: i8,
    /// The fetch session; 0 for none (KIP-227).
    pub session_id: i32,
    /// The session epoch: -1 for no session, 0 to create one.
    pub session_epoch: i32,
    /// The consumer's rack, for fetching from the closest replica (KIP-392); empty if not
    /// specified.
    pub rack_id: &'a str,
    /// The metadata offset of a follower that has no contact with a controller ([`Tag::NoController`]).
    pub offset_without_controller: Option<i64>,
    version: i16,
    topics: Cursor<'a>,
    topic_count: usize,
    forgotten: Cursor<'a>,
    forgotten_count: usize,
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPartition<'a> {
    pub topic: TopicRef<'a>,
    pub index: i32,
    /// The leader epoch known to the client; -1 if none.
    pub current_leader_epoch: i32,
    /// The offset to read from.
    pub fetch_offset: i64,
    /// The epoch of the follower's last record; -1 if none (KIP-595).
    pub last_fetched_epoch: i32,
    /// The follower's log start offset; -1 from a consumer.
    pub log_start_offset: i64,
    /// The maximum bytes to return for this partition.
    pub max_bytes: i32,
    /// The ID of the follower's log directory.
    pub replica_directory_id: Uuid,
    /// The high watermark known to the follower; `i64::MAX` if not specified (KIP-1166).
    pub high_watermark: i64,
    /// The offset from which a follower has not synced its records ([`Tag::UnsyncedFrom`]).
    pub unsynced_from: Option<i64>,
}

/// A partition to remove from the fetch session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForgottenPartition<'a> {
    pub topic: TopicRef<'a>,
    pub index: i32,
}

impl<'a> Fetch<'a> {
    /// Parses the body at `body_start` in `frame`. Trailing bytes are ignored, as in Kafka.
    pub fn parse(frame: &'a [u8], body_start: usize, version: i16) -> Result<Self, DecodeError> {
        if !ApiKey::Fetch.versions().contains(&version) {
            let message = "FetchRequest";
            return Err(DecodeError::UnsupportedVersion { message, version });
        }
        let mut c = Cursor::new(frame, body_start, ApiKey::Fetch.is_flexible(version));
        let replica_id = if version <= 14 { c.i32()? } else { -1 };
        let (max_wait_ms, min_bytes, max_bytes) = (c.i32()?, c.i32()?, c.i32()?);
        let isolation_level = c.i8()?;
        let (session_id, session_epoch) = if version >= 7 { (c.i32()?, c.i32()?) } else { (0, -1) };
        let topic_count = c.count(TOPIC_BYTES_MIN)?;
        let mut fetch = Self {
            cluster_id: None,
            replica_id,
            replica_epoch: -1,
            max_wait_ms,
            min_bytes,
            max_bytes,
            isolation_level,
            session_id,
            session_epoch,
            rack_id: "",
            offset_without_controller: None,
            version,
            topics: c,
            topic_count,
            forgotten: c,
            forgotten_count: 0,
        };
        fetch.parse_rest()?;
        Ok(fetch)
    }

    /// Validates the partitions and reads the fields that follow them.
    fn parse_rest(&mut self) -> Result<(), DecodeError> {
        let mut topics = self.partition_iter(self.topics, self.topic_count);
        while topics.try_next(read_partition)?.is_some() {}
        let mut c = topics.cursor;
        if self.version >= 7 {
            self.forgotten_count = c.count(TOPIC_BYTES_MIN)?;
            self.forgotten = c;
            let mut forgotten = self.partition_iter(c, self.forgotten_count);
            while forgotten.try_next(read_forgotten_partition)?.is_some() {}
            c = forgotten.cursor;
        }
        if self.version >= 11 {
            self.rack_id = c.str()?;
        }
        let version = self.version;
        c.tags(|tag, field| {
            match tag {
                0 => self.cluster_id = field.str_opt()?,
                1 if version >= 15 => {
                    self.replica_id = field.i32()?;
                    self.replica_epoch = field.i64()?;
                    field.skip_tags()?;
                }
                _ if tag == Tag::NoController.number() => {
                    self.offset_without_controller = field.i64().ok();
                    return Ok(TagOutcome::Skipped);
                }
                _ => return Ok(TagOutcome::Skipped),
            }
            Ok(TagOutcome::Parsed)
        })
    }

    fn partition_iter(&self, cursor: Cursor<'a>, topics_left: usize) -> PartitionIter<'a> {
        PartitionIter { cursor, version: self.version, topics_left, topic: None }
    }

    /// Iterates over the requested partitions in wire order. An incremental fetch lists only
    /// changed partitions.
    pub fn partitions(&self) -> impl Iterator<Item = FetchPartition<'a>> + use<'a> {
        let mut iter = self.partition_iter(self.topics, self.topic_count);
        std::iter::from_fn(move || {
            iter.try_next(read_partition).expect("the body was validated by parse")
        })
    }

    /// Iterates over the partitions to remove from the fetch session.
    pub fn forgotten(&self) -> impl Iterator<Item = ForgottenPartition<'a>> + use<'a> {
        let mut iter = self.partition_iter(self.forgotten, self.forgotten_count);
        std::iter::from_fn(move || {
            iter.try_next(read_forgotten_partition).expect("the body was validated by parse")
        })
    }
}

/// Reads a requested partition.
fn read_partition<'a>(
    c: &mut Cursor<'a>,
    topic: TopicRef<'a>,
    version: i16,
) -> Result<FetchPartition<'a>, DecodeError> {
    let mut partition = FetchPartition {
        topic,
        index: c.i32()?,
        current_leader_epoch: if version >= 9 { c.i32()? } else { -1 },
        fetch_offset: c.i64()?,
        last_fetched_epoch: if version >= 12 { c.i32()? } else { -1 },
        log_start_offset: if version >= 5 { c.i64()? } else { -1 },
        max_bytes: c.i32()?,
        replica_directory_id: Uuid::ZERO,
        high_watermark: i64::MAX,
        unsynced_from: None,
    };
    c.tags(|tag, field| {
        match tag {
            0 if version >= 17 => partition.replica_directory_id = field.uuid()?,
            1 if version >= 18 => partition.high_watermark = field.i64()?,
            _ if tag == Tag::UnsyncedFrom.number() => {
                // A malformed value confirms no sync.
                partition.unsynced_from = Some(field.i64().unwrap_or(0));
                return Ok(TagOutcome::Skipped);
            }
            _ => return Ok(TagOutcome::Skipped),
        }
        Ok(TagOutcome::Parsed)
    })?;
    Ok(partition)
}

/// Reads a forgotten partition, which is encoded as only its index.
fn read_forgotten_partition<'a>(
    c: &mut Cursor<'a>,
    topic: TopicRef<'a>,
    _version: i16,
) -> Result<ForgottenPartition<'a>, DecodeError> {
    Ok(ForgottenPartition { topic, index: c.i32()? })
}

/// An iterator over the partitions of a topic list, either requested or forgotten.
struct PartitionIter<'a> {
    cursor: Cursor<'a>,
    version: i16,
    topics_left: usize,
    /// The current topic and its number of remaining partitions.
    topic: Option<(TopicRef<'a>, usize)>,
}

/// A function that reads one partition of a list.
type ReadPartition<'a, T> = fn(&mut Cursor<'a>, TopicRef<'a>, i16) -> Result<T, DecodeError>;

impl<'a> PartitionIter<'a> {
    fn try_next<T>(&mut self, read: ReadPartition<'a, T>) -> Result<Option<T>, DecodeError> {
        loop {
            match self.topic {
                Some((topic, remaining)) if remaining > 0 => {
                    self.topic = Some((topic, remaining - 1));
                    return read(&mut self.cursor, topic, self.version).map(Some);
                }
                Some(_) => {
                    self.cursor.skip_tags()?;
                    self.topic = None;
                }
                None if self.topics_left > 0 => {
                    self.topics_left -= 1;
                    let topic = self.cursor.topic(self.version)?;
                    let partitions = self.cursor.count(size_of::<i32>())?;
                    self.topic = Some((topic, partitions));
                }
                None => return Ok(None),
            }
        }
    }
}
