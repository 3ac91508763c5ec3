//! What heartbeats and their responses say about a node's health (ADR 0052).

use std::collections::BTreeMap;
use std::time::Duration;

use super::Tag;
use crate::named_enum::named_enum;
use crate::{DecodeError, Reader, TaggedFields, Writer};

named_enum! {
    /// Why a node is degraded. If several reasons apply, the first one counts.
    DegradedReason {
        /// Its data disk does not complete writes.
        DiskStalled,
        /// One of its shards does not run.
        ShardStalled,
        /// Most of its peers get late answers from it, or none.
        Unreachable,
    }
}

impl DegradedReason {
    /// Returns the value of the `reason` label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::DiskStalled => "disk",
            Self::ShardStalled => "shard",
            Self::Unreachable => "network",
        }
    }

    /// Describes the reason, as the end of a sentence about the node.
    pub fn description(self) -> &'static str {
        match self {
            Self::DiskStalled => "its disk is hung or very slow",
            Self::ShardStalled => "one of its shards does not run",
            Self::Unreachable => "its peers cannot reach it, or it loses packets",
        }
    }
}

/// How long a node has waited for late answers from a disk, a shard or a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stall {
    /// The time in the last few seconds, including the whole of a wait that has not ended.
    pub current: Duration,
    /// The highest recent value of `current`.
    pub peak: Duration,
}

impl Stall {
    /// Returns the higher of each value.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { current: self.current.max(other.current), peak: self.peak.max(other.peak) }
    }

    fn write(self, writer: &mut Writer) {
        for time in [self.current, self.peak] {
            writer.uvarint(u32::try_from(time.as_millis()).unwrap_or(u32::MAX));
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut read_time = || reader.uvarint().map(|ms| Duration::from_millis(ms.into()));
        Ok(Self { current: read_time()?, peak: read_time()? })
    }
}

/// The progress that a node reports in each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// The time on the node's own clock.
    pub wall_ms: i64,
    /// The wait for the data disk.
    pub disk: Stall,
    /// The wait for the slowest shard.
    pub shards: Stall,
    /// The wait for each peer that the node probes, by node ID.
    pub peers: BTreeMap<i32, Stall>,
}

impl HealthReport {
    /// Adds the report to a heartbeat's fields.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        writer.i64(self.wall_ms);
        self.disk.write(&mut writer);
        self.shards.write(&mut writer);
        writer.uvarint(u32::try_from(self.peers.len()).expect("node IDs have 32 bits"));
        for (id, stall) in &self.peers {
            writer.varint(*id);
            stall.write(&mut writer);
        }
        fields.add(Tag::Health, writer.into_bytes());
    }

    /// Returns the report in a heartbeat's fields, if there is one that can be read.
    pub fn of(fields: &TaggedFields) -> Option<Self> {
        let read = |reader: &mut Reader| {
            let mut report = Self {
                wall_ms: reader.i64()?,
                disk: Stall::read(reader)?,
                shards: Stall::read(reader)?,
                peers: BTreeMap::new(),
            };
            for _ in 0..reader.uvarint()? {
                report.peers.insert(reader.varint()?, Stall::read(reader)?);
            }
            Ok(report)
        };
        fields.read(Tag::Health, read).ok()?
    }
}

/// What the controller tells a degraded node, whose own metadata may be out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demotion {
    /// Why the node is degraded.
    pub reason: DegradedReason,
    /// The node must serve no partition until its shards have applied this metadata offset.
    pub required_offset: u64,
}

impl Demotion {
    /// Adds the demotion to the fields of a heartbeat's response.
    pub fn add_to(self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        writer.i64(self.required_offset.cast_signed());
        writer.str(true, self.reason.name()).expect("the name is short");
        fields.add(Tag::Demotion, writer.into_bytes());
    }

    /// Returns the demotion in those fields, if there is one that can be read.
    pub fn of(fields: &TaggedFields) -> Option<Self> {
        let read = |reader: &mut Reader| Ok((reader.i64()?, reader.str(true)?));
        let (required_offset, reason) = fields.read(Tag::Demotion, read).ok()??;
        Some(Self {
            reason: DegradedReason::parse(&reason)?,
            required_offset: required_offset.try_into().ok()?,
        })
    }
}
