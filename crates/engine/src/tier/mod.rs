//! Old segments in a bucket: which objects there are, which are due, and what is copied next.
//!
//! ```text
//! the quorum      Tier ──▶ manifest ──┬─▶ an entry for each of the oldest and the newest segments
//!                                     └─▶ chunks: objects with the entries of 1,024 segments each
//! ```
//!
//! No object is ever changed. What is there counts from the moment on at which the quorum has the pointer to the
//! manifest that names it; before that, and after a broker died on the way, it is an orphan.
//!
//! | question | file |
//! | --- | --- |
//! | which segments are in the bucket, which objects are to go? | [`manifest`] |
//! | which segment is copied next, which are too old? | [`plan`] |
//! | does the bucket answer, and when is it asked again? | [`health`] |
//! | is it late, and asked a second time? | [`hedge`] |
//!
//! What is absent: the bucket.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use crate::ids::{LeaderEpoch, Offset, TopicId};

mod codec;
pub mod health;
pub mod hedge;
pub mod manifest;
pub mod plan;

pub use codec::DecodeTierError;
pub use health::BucketHealth;
pub use hedge::Hedge;
pub use manifest::{Chunk, Manifest, ManifestEntry, PendingDeletion, Reference, RemoteSegment};
pub use plan::{NextUpload, RetentionAction, next_upload, overdue_ms};

/// What the quorum holds of a partition whose old segments are in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ManifestPointer {
    /// The log starts here, or later where its leader has not said so yet.
    pub start: Offset,
    /// All below is in the bucket, or was.
    pub end: Offset,
    /// Of a compacted topic: what covers an older record there with its key, or a transaction there, lies here or behind.
    /// Until a tombstone lies before it, no disk lets go of that.
    pub cleaned_offset: Offset,
    /// Counts the changes, from 1; compared and set by whoever changes it.
    pub generation: i32,
    /// The leader that wrote the manifest.
    pub epoch: LeaderEpoch,
    /// The manifest's id.
    pub manifest: ObjectId,
    /// The manifest's checksum.
    pub crc: u32,
}

impl ManifestPointer {
    /// What the manifest is called. It is written anew for each change of the pointer.
    pub fn name(&self) -> ObjectName {
        let (kind, id) = (ObjectKind::Manifest, self.manifest);
        ObjectName { kind, base: self.start, epoch: self.epoch, id }
    }
}

/// The id of an object: when it was made, and chance. Ascends with time, as far as clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId(pub u128);

impl ObjectId {
    const RANDOM_BITS: u32 = 80;

    /// A new one, made at `now_ms` since the Unix epoch.
    pub fn new(now_ms: i64, random_bytes: [u8; 10]) -> Self {
        let random = random_bytes.iter().fold(0, |bits, byte| (bits << 8) | u128::from(*byte));
        let time = u128::from(now_ms.max(0).unsigned_abs()) << Self::RANDOM_BITS;
        Self(time | random)
    }

    /// When it was made, in milliseconds since the Unix epoch.
    pub fn created_ms(self) -> i64 {
        i64::try_from(self.0 >> Self::RANDOM_BITS).expect("48 bits fit")
    }

    /// Whether its moment lies in a span of time: there is one in every `period_ms`, by chance.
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

/// What an object holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKind {
    /// The batches of a segment, and what is noted of them.
    Segment,
    /// The entries of many segments.
    Chunk,
    /// Which segments and chunks there are.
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

/// What an object is called, below the [prefix](partition_prefix) of its partition.
///
/// ```text
/// 00000000000000004711-0000000003-018cc251f4007a3b9c1d2e3f40516273.segment
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    /// The first offset of what it holds, or tells of.
    pub base: Offset,
    /// The epoch of the leader that made it.
    pub epoch: LeaderEpoch,
    /// Tells it from another attempt.
    pub id: ObjectId,
    /// What it holds.
    pub kind: ObjectKind,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { base, epoch: LeaderEpoch(epoch), id, kind } = self;
        write!(f, "{base:020}-{epoch:010}-{id}.{}", kind.as_str())
    }
}

/// Why a text is no [`ObjectName`].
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
    // Numbers may have a sign otherwise, and the same one several names.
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

/// Where all objects of a topic are, with a slash at the end.
pub fn topic_prefix(topic_id: TopicId) -> String {
    format!("{:032x}/", u128::from_be_bytes(topic_id.0))
}

/// The topic to which the object of a key belongs, if it is one.
pub fn topic_of(key: &str) -> Option<TopicId> {
    let (topic, _) = key.split_once('/')?;
    let id = u128::from_str_radix(topic, 16).ok()?;
    let id = wire::Uuid(id.to_be_bytes());
    key.starts_with(&topic_prefix(id)).then_some(id)
}

/// Where all objects of a partition are, with a slash at the end.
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
        assert_eq!(ObjectId::new(-5, [0; 10]).created_ms(), 0, "a clock before 1970 has no bits");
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
