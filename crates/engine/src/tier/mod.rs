//! Tiered storage: the objects in the bucket, and the decisions about what to upload and delete.
//!
//! ```text
//! quorum: ManifestPointer ──▶ manifest ──┬─▶ entries for the oldest and the newest segments
//!                                        └─▶ chunks: objects with the entries of 1,024 segments each
//! ```
//!
//! Objects are immutable. An object takes effect once the quorum has committed the pointer to a
//! manifest that references it. Until then it is an orphan, and it stays one if the broker crashes
//! first.
//!
//! | Subject | Module |
//! | --- | --- |
//! | The segments in the bucket, and the pending deletions | [`manifest`] |
//! | The next upload, retention, compaction and merging | [`plan`] |
//! | The steps of one run of those tasks | [`cycle`] |
//! | When a local copy or an object may be deleted | [`deletion`] |
//! | Bucket failures and retry backoff | [`health`] |
//! | Whether one object fails or the bucket | [`object_health`] |
//! | Hedging of slow requests | [`hedge`] |
//!
//! This module does no I/O. The broker makes the object store requests.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use crate::ids::{LeaderEpoch, Offset, TopicId};

mod codec;
pub mod cycle;
pub mod deletion;
pub mod health;
pub mod hedge;
pub mod manifest;
pub mod object_health;
pub mod plan;

pub use health::BucketHealth;
pub use hedge::Hedge;
pub use manifest::{Chunk, Manifest, ManifestEntry, PendingDeletion, Reference, RemoteSegment};
pub use plan::{NextUpload, RetentionAction, next_upload, overdue_ms};

/// The quorum's pointer to the manifest of a partition that has segments in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ManifestPointer {
    /// The log start offset. The actual one may be higher if the leader has not committed it yet.
    pub start: Offset,
    /// The remote end offset. All earlier records are or were in the bucket.
    pub end: Offset,
    /// For a compacted topic, the offset up to which the bucket is compacted. Tombstones and
    /// markers from here on may still apply to older records in the bucket, so no replica removes
    /// them until this offset has passed them.
    pub cleaned_offset: Offset,
    /// The pointer's version, starting at 1, which is used for compare-and-set.
    pub generation: i32,
    /// The epoch of the leader that wrote the manifest.
    pub epoch: LeaderEpoch,
    pub manifest: ObjectId,
    /// The manifest's checksum.
    pub crc: u32,
}

impl ManifestPointer {
    /// Returns the manifest's object name. Each change of the pointer writes a new manifest.
    pub fn name(&self) -> ObjectName {
        let (kind, id) = (ObjectKind::Manifest, self.manifest);
        ObjectName { kind, base: self.start, epoch: self.epoch, id }
    }
}

/// An object ID, consisting of the creation time and random bits. IDs ascend with time, as far as
/// the brokers' clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId(pub u128);

impl ObjectId {
    const RANDOM_BITS: u32 = 80;

    /// Creates an ID for an object created at `now_ms` since the Unix epoch.
    pub fn new(now_ms: i64, random_bytes: [u8; 10]) -> Self {
        let random = random_bytes.iter().fold(0, |bits, byte| (bits << 8) | u128::from(*byte));
        let time = u128::from(now_ms.max(0).unsigned_abs()) << Self::RANDOM_BITS;
        Self(time | random)
    }

    /// Returns the creation time, in milliseconds since the Unix epoch.
    pub fn created_ms(self) -> i64 {
        i64::try_from(self.0 >> Self::RANDOM_BITS).expect("48 bits fit")
    }

    /// Whether the object is due for a periodic task within `span_ms`. Each object is due once per
    /// `period_ms`, at a random phase derived from its ID.
    pub fn is_due(self, span_ms: Range<i64>, period_ms: i64) -> bool {
        let period = u128::from(period_ms.max(1).unsigned_abs());
        let phase = i64::try_from(self.0 % period).expect("less than the period");
        let next = span_ms.start + (phase - span_ms.start).rem_euclid(period_ms.max(1));
        next < span_ms.end
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKind {
    /// A segment's batches, followed by its indexes.
    Segment,
    /// The manifest entries of many segments.
    Chunk,
    /// The list of a partition's segments and chunks.
    Manifest,
}

impl ObjectKind {
    const ALL: [Self; 3] = [Self::Segment, Self::Chunk, Self::Manifest];

    fn as_str(self) -> &'static str {
        match self {
            Self::Segment => "segment",
            Self::Chunk => "chunk",
            Self::Manifest => "manifest",
        }
    }
}

/// An object's name, relative to the [prefix](partition_prefix) of its partition.
///
/// ```text
/// 00000000000000004711-0000000003-018cc251f4007a3b9c1d2e3f40516273.segment
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    /// The first offset that the object contains or describes.
    pub base: Offset,
    /// The epoch of the leader that created the object.
    pub epoch: LeaderEpoch,
    /// The unique ID, which distinguishes repeated attempts.
    pub id: ObjectId,
    pub kind: ObjectKind,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { base, epoch: LeaderEpoch(epoch), id, kind } = self;
        write!(f, "{base:020}-{epoch:010}-{id}.{}", kind.as_str())
    }
}

/// A string is not a valid [`ObjectName`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid object name, expected BASE-EPOCH-ID.KIND")]
pub struct ParseObjectNameError;

impl FromStr for ObjectName {
    type Err = ParseObjectNameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).ok_or(ParseObjectNameError)
    }
}

fn parse(text: &str) -> Option<ObjectName> {
    let (name, kind) = text.split_once('.')?;
    let mut parts = name.split('-');
    let (base, epoch, id) = (parts.next()?, parts.next()?, parts.next()?);
    // Integer parsing alone would accept a sign, so several strings could parse to the same name.
    let has_format = |part: &str, len: usize, digit: fn(&u8) -> bool| {
        part.len() == len && part.as_bytes().iter().all(digit)
    };
    let is_hex = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_valid = has_format(base, 20, u8::is_ascii_digit)
        && has_format(epoch, 10, u8::is_ascii_digit)
        && has_format(id, 32, is_hex)
        && parts.next().is_none();
    is_valid.then_some(ObjectName {
        base: base.parse().ok()?,
        epoch: LeaderEpoch(epoch.parse().ok()?),
        id: ObjectId(u128::from_str_radix(id, 16).ok()?),
        kind: ObjectKind::ALL.into_iter().find(|candidate| candidate.as_str() == kind)?,
    })
}

/// Returns the key prefix of a topic's objects, with a trailing slash.
pub fn topic_prefix(topic_id: TopicId) -> String {
    format!("{:032x}/", u128::from_be_bytes(topic_id.0))
}

/// Returns the topic that an object key belongs to, if any.
pub fn topic_of(key: &str) -> Option<TopicId> {
    let (topic, _) = key.split_once('/')?;
    let id = u128::from_str_radix(topic, 16).ok()?;
    let id = wire::Uuid(id.to_be_bytes());
    key.starts_with(&topic_prefix(id)).then_some(id)
}

/// Returns the key prefix of a partition's objects, with a trailing slash.
pub fn partition_prefix(topic_id: TopicId, index: i32) -> String {
    format!("{}{index}/", topic_prefix(topic_id))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn object_id_consists_of_time_and_random_bits() {
        let id = ObjectId::new(0x018c_c251_f400, [0x7a, 1, 2, 3, 4, 5, 6, 7, 8, 0xff]);
        assert_eq!(id.to_string(), "018cc251f4007a0102030405060708ff");
        assert_eq!(id.created_ms(), 0x018c_c251_f400);
        assert!(id < ObjectId::new(0x018c_c251_f401, [0; 10]));
        assert_eq!(
            ObjectId::new(-5, [0; 10]).created_ms(),
            0,
            "a time before 1970 is clamped to 0"
        );
    }

    #[test]
    fn each_object_is_due_once_per_period() {
        for random in 0..50 {
            let id = ObjectId::new(1_700_000_000_000, [random; 10]);
            let times = (7_000..8_000).step_by(10);
            let due = times.filter(|from| id.is_due(*from..from + 10, 1_000)).count();
            assert_eq!(due, 1, "{id}");
            assert!(id.is_due(0..1_000, 1_000) && !id.is_due(5..5, 1_000));
        }
    }

    #[test]
    fn key_prefixes_identify_topic_and_partition() {
        let topic = wire::Uuid([0xab, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x01]);
        assert_eq!(topic_prefix(topic), "ab000000000000000000000000000001/");
        assert_eq!(partition_prefix(topic, 12), "ab000000000000000000000000000001/12/");
        assert_eq!(topic_of(&partition_prefix(topic, 12)), Some(topic));
        for other in ["owner", "ab/12/", "AB000000000000000000000000000001/12/", "", "/"] {
            assert_eq!(topic_of(other), None, "{other}");
        }
    }

    #[test]
    fn invalid_object_names_are_rejected() {
        let id = "018cc251f4007a0102030405060708ff";
        let good = format!("00000000000000004711-0000000003-{id}.segment");
        let name: ObjectName = good.parse().unwrap();
        assert_eq!((name.base, name.epoch, name.kind), (4711, LeaderEpoch(3), ObjectKind::Segment));
        for bad in [
            String::new(),
            "owner".to_owned(),
            good.replace("segment", "part"),
            good.replace("4711", "+711"),
            good.replace("0003-", "0003-0-"),
            good.replace("0000000003", "3"),
            good.replace("0000000003", "9999999999"),
            good.replace("00000000000000004711", "99999999999999999999"),
            good.replace("ff.", "FF."),
            format!("{good}.tmp"),
        ] {
            assert_eq!(bad.parse::<ObjectName>(), Err(ParseObjectNameError), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn object_name_round_trips(
            base in 0..=Offset::MAX,
            epoch in 0..=i32::MAX,
            id: u128,
            kind in prop::sample::select(ObjectKind::ALL.to_vec()),
            noise in "[0-9a-f.-]{0,80}",
        ) {
            let name = ObjectName { base, epoch: LeaderEpoch(epoch), id: ObjectId(id), kind };
            prop_assert_eq!(name.to_string().parse(), Ok(name));
            if let Ok(name) = noise.parse::<ObjectName>() {
                prop_assert_eq!(name.to_string(), noise);
            }
        }
    }
}
