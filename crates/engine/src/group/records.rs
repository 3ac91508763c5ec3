//! The records of `__consumer_offsets`: Kafka's schemas, plus a Klamm schema for the offset reset
//! journal.
//!
//! | Key version | Key | Value | Value version written |
//! | --- | --- | --- | --- |
//! | 0, 1 | group, topic, partition | offset, epoch, metadata, times | 3, or 1 with an expiry time; headers `topic-id` and `truncation-epoch` |
//! | 2 | group | generation, protocol, leader, members | 3, readable by Kafka 2.3 and later |
//! | 10000 | group, token | generation, time, moved offsets | 0; Kafka's tools skip this key |
//!
//! The records of consumer and streams groups are in `incremental/records.rs`. Unknown keys are
//! skipped on load.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use wire::consumer_offsets::{
    GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
    group_metadata::value::MemberMetadata,
};
use wire::record::{NewRecord, Record};
use wire::{DecodeError, EncodeError, Message, Reader, Str, TaggedFields, Writer};

use super::classic::ClassicGroup;
use super::header::GroupHeader;
use super::offsets::CommittedOffset;
use super::reset::Reset;
use super::{GroupConfig, OffsetMove};
use crate::{LeaderEpoch, TopicId, TopicPartition};

const OFFSET_KEYS: std::ops::RangeInclusive<i16> = 0..=1;
const GROUP_KEY: i16 = 2;
/// Far above any key version that Kafka is likely to use.
const RESET_KEY: i16 = 10_000;
const RESET_VALUE: i16 = 0;
/// The header with the ID of the topic that an offset was committed for. Value version 4 has a
/// field for it, but Burrow and Kafka's own tools before 4.1 cannot read that version.
const TOPIC_ID_HEADER: &[u8] = b"topic-id";
/// The header with [`CommittedOffset::truncation_epoch`], if there is one.
const TRUNCATION_EPOCH_HEADER: &[u8] = b"truncation-epoch";
/// The header that marks [`CommittedOffset::is_imported`].
const IMPORTED_HEADER: &[u8] = b"mirrored";
/// An upper bound for a record's size in a batch, excluding its key, value and headers.
const RECORD_OVERHEAD: usize = 24;

/// A serialized record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedRecord {
    /// The key, which starts with its version.
    pub key: Bytes,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The topic that an offset was committed for. Zero if unknown, and for all other records.
    pub topic_id: TopicId,
    /// For an offset, the leader epoch of its partition's latest log truncation at commit time.
    pub truncation_epoch: Option<LeaderEpoch>,
    /// Whether this is an offset that a mirror copied.
    pub is_imported: bool,
}

impl EncodedRecord {
    /// A record without headers.
    pub(super) fn new(key: Bytes, value: Option<Bytes>) -> Self {
        Self { key, value, topic_id: TopicId::ZERO, truncation_epoch: None, is_imported: false }
    }

    /// Converts a record from a batch. Returns `None` if it has no key, which every coordinator
    /// record has.
    pub fn from_record(record: &Record<'_>) -> Option<Self> {
        let header = |name: &[u8]| record.headers().find(|header| header.key == name)?.value;
        let id: Option<[u8; 16]> = header(TOPIC_ID_HEADER).and_then(|it| it.try_into().ok());
        let epoch: Option<[u8; 4]> =
            header(TRUNCATION_EPOCH_HEADER).and_then(|it| it.try_into().ok());
        Some(Self {
            key: Bytes::copy_from_slice(record.key?),
            value: record.value.map(Bytes::copy_from_slice),
            topic_id: id.map_or(TopicId::ZERO, wire::Uuid),
            truncation_epoch: epoch.map(|it| LeaderEpoch(i32::from_be_bytes(it))),
            is_imported: header(IMPORTED_HEADER).is_some(),
        })
    }

    /// Converts to a record that can be added to a batch.
    pub fn into_record(self, timestamp: i64) -> NewRecord {
        let Self { key, value, topic_id, truncation_epoch, is_imported } = self;
        let mut headers = Vec::new();
        if !topic_id.is_zero() {
            let id = Bytes::copy_from_slice(&topic_id.0);
            headers.push((Bytes::from_static(TOPIC_ID_HEADER), Some(id)));
        }
        if let Some(epoch) = truncation_epoch {
            let epoch = Bytes::copy_from_slice(&epoch.0.to_be_bytes());
            headers.push((Bytes::from_static(TRUNCATION_EPOCH_HEADER), Some(epoch)));
        }
        if is_imported {
            headers.push((Bytes::from_static(IMPORTED_HEADER), Some(Bytes::new())));
        }
        NewRecord { timestamp, key: Some(key), value, headers }
    }
}

/// A record of `__consumer_offsets` that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a record of __consumer_offsets: {0}")]
pub struct RecordError(pub String);

impl From<DecodeError> for RecordError {
    fn from(error: DecodeError) -> Self {
        Self(error.to_string())
    }
}

/// The stored form of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupSnapshot {
    /// Empty if the group has no protocol type.
    pub(super) protocol_type: Arc<str>,
    pub(super) generation: i32,
    pub(super) protocol: Option<Arc<str>>,
    pub(super) leader: Option<Arc<str>>,
    /// The wall-clock time of the last state change, or -1 if unknown.
    pub(super) state_since_ms: i64,
    pub(super) members: Vec<MemberSnapshot>,
}

/// The stored form of a classic member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberSnapshot {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout: Duration,
    pub(super) session_timeout: Duration,
    pub(super) subscription: Bytes,
    pub(super) assignment: Bytes,
}

/// A decoded record. A `None` value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum GroupRecord {
    Offset {
        group: Arc<str>,
        partition: TopicPartition,
        committed: Option<CommittedOffset>,
    },
    Group {
        group: Arc<str>,
        value: Option<GroupSnapshot>,
    },
    Reset {
        group: Arc<str>,
        token: Arc<str>,
        value: Option<Reset>,
    },
    /// A change that is already in memory, and is only logged.
    Encoded(EncodedRecord),
}

impl GroupRecord {
    pub(super) fn offset_tombstone(group: &Arc<str>, partition: &TopicPartition) -> Self {
        let partition = partition.clone();
        Self::Offset { group: Arc::clone(group), partition, committed: None }
    }

    pub(super) fn from_group(group: &ClassicGroup) -> Self {
        Self::Group { group: Arc::clone(&group.header.id), value: Some(group.snapshot()) }
    }

    /// Creates the record of a group that has never had members.
    pub(super) fn empty_group(group: &Arc<str>) -> Self {
        let value = ClassicGroup::new(GroupHeader::new(Arc::clone(group))).snapshot();
        Self::Group { group: Arc::clone(group), value: Some(value) }
    }

    pub(super) fn group_tombstone(group: &Arc<str>) -> Self {
        Self::Group { group: Arc::clone(group), value: None }
    }

    pub(super) fn reset(group: &Arc<str>, reset: &Reset) -> Self {
        Self::Reset {
            group: Arc::clone(group),
            token: Arc::clone(&reset.token),
            value: Some(reset.clone()),
        }
    }

    pub(super) fn reset_tombstone(group: &Arc<str>, token: &Arc<str>) -> Self {
        Self::Reset { group: Arc::clone(group), token: Arc::clone(token), value: None }
    }

    /// Returns an upper bound for the encoded size, or `usize::MAX` if a string is too long to
    /// encode.
    pub(super) fn size(&self) -> usize {
        let mut counter = SizeCounter(RECORD_OVERHEAD + 2);
        match self {
            Self::Encoded(record) => {
                counter.fixed(record.key.len() + record.value.as_ref().map_or(0, Bytes::len));
            }
            Self::Offset { group, partition, committed } => {
                counter.string(group).string(&partition.topic).fixed(4);
                if let Some(committed) = committed {
                    // The fixed part includes the headers.
                    counter.string(&committed.metadata).fixed(60);
                    counter.fixed(
                        committed.truncation_epoch.map_or(0, |_| TRUNCATION_EPOCH_HEADER.len() + 6),
                    );
                    counter.fixed(usize::from(committed.is_imported) * (IMPORTED_HEADER.len() + 2));
                }
            }
            Self::Group { group, value } => {
                counter.string(group);
                if let Some(value) = value {
                    counter.string(&value.protocol_type).fixed(20);
                    counter
                        .optional_string(value.protocol.as_ref())
                        .optional_string(value.leader.as_ref());
                    for member in &value.members {
                        counter.string(&member.id).optional_string(member.instance_id.as_ref());
                        counter.string(&member.client_id).string(&member.client_host);
                        counter.fixed(16 + member.subscription.len() + member.assignment.len());
                    }
                }
            }
            Self::Reset { group, token, value } => {
                counter.string(group).string(token);
                if let Some(value) = value {
                    counter.fixed(20);
                    for offset_move in &value.moves {
                        counter.string(&offset_move.partition.topic).fixed(25);
                    }
                }
            }
        }
        counter.0
    }

    pub(super) fn fits(&self, config: &GroupConfig) -> bool {
        self.size() <= config.max_batch_bytes
    }

    /// Whether the records fit in one batch.
    pub(super) fn all_fit(records: &[Self], config: &GroupConfig) -> bool {
        Self::total_size(records) <= config.max_batch_bytes
    }

    pub(super) fn total_size(records: &[Self]) -> usize {
        records.iter().fold(0usize, |sum, record| sum.saturating_add(record.size()))
    }

    pub(super) fn encode(&self) -> EncodedRecord {
        self.try_encode().expect("the lengths of all strings were checked")
    }

    fn try_encode(&self) -> Result<EncodedRecord, EncodeError> {
        match self {
            Self::Encoded(record) => Ok(record.clone()),
            Self::Offset { group, partition, committed } => {
                let key = OffsetCommitKey {
                    group: Str::from(&**group),
                    topic: Str::from(&*partition.topic),
                    partition: partition.partition,
                    unknown: TaggedFields::EMPTY,
                };
                let topic_id = committed.as_ref().map_or(TopicId::ZERO, |it| it.topic_id);
                let value = committed.as_ref().map(encode_offset).transpose()?;
                let key = encode_versioned(*OFFSET_KEYS.end(), &key, 0)?;
                let truncation_epoch = committed.as_ref().and_then(|it| it.truncation_epoch);
                let is_imported = committed.as_ref().is_some_and(|it| it.is_imported);
                Ok(EncodedRecord { key, value, topic_id, truncation_epoch, is_imported })
            }
            Self::Group { group, value } => {
                let key = GroupMetadataKey { group: Str::from(&**group), ..Default::default() };
                let value = value.as_ref().map(encode_group).transpose()?;
                let key = encode_versioned(GROUP_KEY, &key, 0)?;
                Ok(EncodedRecord::new(key, value))
            }
            Self::Reset { group, token, value } => {
                let mut key = Writer::new();
                key.i16(RESET_KEY);
                key.str(false, group)?;
                key.str(false, token)?;
                let value = value.as_ref().map(encode_reset).transpose()?;
                Ok(EncodedRecord::new(key.into_bytes(), value))
            }
        }
    }

    /// Decodes a record. One with any other key version is returned undecoded, as
    /// [`Self::Encoded`].
    pub(super) fn decode(record: &EncodedRecord) -> Result<Option<Self>, RecordError> {
        let mut key = Reader::new(record.key.clone());
        let value = record.value.clone().map(Reader::new);
        let version = key.i16()?;
        if OFFSET_KEYS.contains(&version) {
            let key = OffsetCommitKey::decode_exact(key.take_rest(), 0)?;
            let committed = value.map(|value| decode_offset(value, record)).transpose()?;
            let partition = TopicPartition::new(to_arc_str(&key.topic), key.partition);
            return Ok(Some(Self::Offset { group: to_arc_str(&key.group), partition, committed }));
        }
        if version == GROUP_KEY {
            let key = GroupMetadataKey::decode_exact(key.take_rest(), 0)?;
            let value = value.map(decode_group).transpose()?;
            return Ok(Some(Self::Group { group: to_arc_str(&key.group), value }));
        }
        if version == RESET_KEY {
            let (group, token) = (to_arc_str(&key.str(false)?), to_arc_str(&key.str(false)?));
            key.finish()?;
            let value = value.map(|value| decode_reset(&token, value)).transpose()?;
            return Ok(Some(Self::Reset { group, token, value }));
        }
        Ok(Some(Self::Encoded(record.clone())))
    }
}

/// Adds up the encoded sizes of fields.
struct SizeCounter(usize);

impl SizeCounter {
    fn fixed(&mut self, bytes: usize) -> &mut Self {
        self.0 = self.0.saturating_add(bytes);
        self
    }

    fn string(&mut self, string: &str) -> &mut Self {
        self.fixed(if string.len() > i16::MAX as usize { usize::MAX } else { string.len() + 3 })
    }

    fn optional_string(&mut self, string: Option<&Arc<str>>) -> &mut Self {
        self.string(string.map_or("", |string| string))
    }
}

fn to_arc_str(string: &Str) -> Arc<str> {
    Arc::from(string.as_str())
}

pub(super) fn encode_versioned(
    version: i16,
    message: &impl Message,
    message_version: i16,
) -> Result<Bytes, EncodeError> {
    let mut w = Writer::new();
    w.i16(version);
    message.encode(&mut w, message_version)?;
    Ok(w.into_bytes())
}

fn encode_offset(committed: &CommittedOffset) -> Result<Bytes, EncodeError> {
    let version = if committed.expires_at_ms.is_some() { 1 } else { 3 };
    let value = OffsetCommitValue {
        offset: committed.offset,
        leader_epoch: committed.leader_epoch,
        metadata: Str::from(&*committed.metadata),
        commit_timestamp: committed.committed_at_ms,
        expire_timestamp: committed.expires_at_ms.unwrap_or(-1),
        ..Default::default()
    };
    encode_versioned(version, &value, version)
}

fn decode_offset(
    mut value: Reader,
    record: &EncodedRecord,
) -> Result<CommittedOffset, RecordError> {
    let EncodedRecord { topic_id, truncation_epoch, is_imported, .. } = *record;
    let version = value.i16()?;
    let value = OffsetCommitValue::decode_exact(value.take_rest(), version)?;
    Ok(CommittedOffset {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: to_arc_str(&value.metadata),
        committed_at_ms: value.commit_timestamp,
        expires_at_ms: Some(value.expire_timestamp).filter(|at| *at >= 0),
        // Kafka stores the topic ID in the value.
        topic_id: if topic_id.is_zero() { value.topic_id } else { topic_id },
        truncation_epoch,
        is_imported,
    })
}

pub(super) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

pub(super) fn duration(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or_default())
}

fn encode_group(group: &GroupSnapshot) -> Result<Bytes, EncodeError> {
    const VERSION: i16 = 3;
    let members = group.members.iter().map(|member| MemberMetadata {
        member_id: Str::from(&*member.id),
        group_instance_id: member.instance_id.as_deref().map(Str::from),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        rebalance_timeout: millis(member.rebalance_timeout),
        session_timeout: millis(member.session_timeout),
        subscription: member.subscription.clone(),
        assignment: member.assignment.clone(),
        unknown: TaggedFields::EMPTY,
    });
    let value = GroupMetadataValue {
        protocol_type: Str::from(&*group.protocol_type),
        generation: group.generation,
        protocol: group.protocol.as_deref().map(Str::from),
        leader: group.leader.as_deref().map(Str::from),
        current_state_timestamp: group.state_since_ms,
        members: members.collect(),
        unknown: TaggedFields::EMPTY,
    };
    encode_versioned(VERSION, &value, VERSION)
}

fn decode_group(mut value: Reader) -> Result<GroupSnapshot, RecordError> {
    let version = value.i16()?;
    let value = GroupMetadataValue::decode_exact(value.take_rest(), version)?;
    let mut ids = BTreeSet::new();
    let mut members = Vec::with_capacity(value.members.len());
    for member in &value.members {
        // Version 0 has no rebalance timeout.
        let rebalance_timeout = if version == 0 || member.rebalance_timeout < 0 {
            member.session_timeout
        } else {
            member.rebalance_timeout
        };
        let instance = member.group_instance_id.as_ref();
        if !ids.insert((false, &member.member_id))
            || instance.is_some_and(|instance| !ids.insert((true, instance)))
        {
            return Err(RecordError(format!("duplicate member {}", member.member_id)));
        }
        members.push(MemberSnapshot {
            id: to_arc_str(&member.member_id),
            instance_id: instance.map(to_arc_str),
            client_id: to_arc_str(&member.client_id),
            client_host: to_arc_str(&member.client_host),
            rebalance_timeout: duration(rebalance_timeout),
            session_timeout: duration(member.session_timeout),
            subscription: member.subscription.clone(),
            assignment: member.assignment.clone(),
        });
    }
    Ok(GroupSnapshot {
        protocol_type: to_arc_str(&value.protocol_type),
        generation: value.generation,
        protocol: value.protocol.as_ref().map(to_arc_str),
        leader: value.leader.as_ref().map(to_arc_str),
        state_since_ms: value.current_state_timestamp,
        members,
    })
}

/// The minimum encoded size of an offset move: an empty topic name and the fixed fields.
const MOVE_MIN_BYTES: usize = 2 + 4 + 8 + 4 + 8 + 1;

pub(super) fn encode_reset(reset: &Reset) -> Result<Bytes, EncodeError> {
    let mut w = Writer::new();
    w.i16(RESET_VALUE);
    w.i32(reset.generation);
    w.i64(reset.at_ms);
    w.array(false, &reset.moves, |w, offset_move| {
        w.str(false, &offset_move.partition.topic)?;
        w.i32(offset_move.partition.partition);
        w.i64(offset_move.from);
        w.i32(offset_move.from_leader_epoch);
        w.i64(offset_move.to);
        w.bool(reset.overwritten.contains(&offset_move.partition));
        Ok(())
    })?;
    Ok(w.into_bytes())
}

pub(super) fn decode_reset(token: &Arc<str>, mut r: Reader) -> Result<Reset, RecordError> {
    let version = r.i16()?;
    if version != RESET_VALUE {
        return Err(RecordError(format!("unsupported offset reset journal version {version}")));
    }
    let (generation, at_ms) = (r.i32()?, r.i64()?);
    let mut overwritten = BTreeSet::new();
    let moves = r.array(false, MOVE_MIN_BYTES, |r| {
        let partition = TopicPartition::new(to_arc_str(&r.str(false)?), r.i32()?);
        let offset_move = OffsetMove {
            partition: partition.clone(),
            from: r.i64()?,
            from_leader_epoch: r.i32()?,
            to: r.i64()?,
        };
        if r.bool()? {
            overwritten.insert(partition);
        }
        Ok(offset_move)
    })?;
    r.finish()?;
    Ok(Reset::from_stored(Arc::clone(token), generation, at_ms, moves, overwritten))
}

/// Parses the topics of a consumer subscription. Every version starts with the fields of version 0,
/// so the rest is not read.
pub(super) fn subscribed_topics(metadata: &Bytes) -> Option<BTreeSet<Arc<str>>> {
    let mut r = Reader::new(metadata.clone());
    r.i16().ok()?;
    let topics = r.array(false, 2, |r| r.str(false)).ok()?;
    Some(topics.iter().map(to_arc_str).collect())
}

#[cfg(test)]
mod tests {
    use wire::record::{Batch, BatchBuilder, Codec, Limits};

    use super::*;

    #[test]
    fn record_round_trips_through_a_batch() {
        for (topic_id, truncation_epoch) in
            [(TopicId::ZERO, None), (wire::Uuid([7; 16]), Some(LeaderEpoch(9)))]
        {
            let record = EncodedRecord {
                key: "key".into(),
                value: Some("value".into()),
                topic_id,
                truncation_epoch,
                is_imported: truncation_epoch.is_some(),
            };
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(&record.clone().into_record(5));
            let bytes = batch.finish();
            let records = Batch::parse(&bytes).unwrap().records(Limits::default()).unwrap();
            let parsed = records.iter().next().unwrap().unwrap();
            assert_eq!(EncodedRecord::from_record(&parsed), Some(record));
        }
    }

    #[test]
    fn topic_id_is_read_from_the_value_of_a_kafka_record() {
        let topic_id = wire::Uuid([7; 16]);
        let value = OffsetCommitValue { topic_id, ..Default::default() };
        let value = Reader::new(encode_versioned(4, &value, 4).unwrap());
        let record = EncodedRecord::new(Bytes::new(), None);
        assert_eq!(decode_offset(value, &record).unwrap().topic_id, topic_id);
    }
}
