//! The records of share groups in `__consumer_offsets`. Each key starts with its type and the group id.
//!
//! | Type | Rest of the key | Value, after its version | Schema |
//! | --- | --- | --- | --- |
//! | 10 | Member id | Client and subscription | Kafka's |
//! | 11 | | Group epoch | Kafka's |
//! | 10010 | Topic id | Initial number of partitions | Klamm's |
//! | 10011 | Topic id, partition | Version, time, snapshot, and optionally a truncation epoch, totals and an imported start | Klamm's |
//! | 10012 | Token | Reset journal | Klamm's |

use std::sync::Arc;

use bytes::Bytes;
use wire::consumer_offsets::{ShareGroupMemberMetadataValue, ShareGroupMetadataValue};
use wire::queue::JobTotals;
use wire::{EncodeError, Message, Reader, Str, Writer};

use super::state::StoredPartition;
use crate::group::records::{decode_reset, encode_reset};
use crate::group::reset::Reset;
use crate::group::{EncodedRecord, RecordError};
use crate::share::{PartitionKey, Snapshot};
use crate::{LeaderEpoch, TopicId};

const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const TOPIC: i16 = 10_010;
const PARTITION: i16 = 10_011;
const RESET: i16 = 10_012;
const VALUE_VERSION: i16 = 0;
/// Stands for no truncation.
const NO_EPOCH: LeaderEpoch = LeaderEpoch(-1);
/// An upper bound for the average size of a tombstone in a large group, excluding the group ID.
pub(super) const TOMBSTONE_BYTES: usize = 56;

/// A change to a share group. `None` is a tombstone.
pub(super) enum ShareRecord {
    Epoch(Option<i32>),
    Member(Str, Option<ShareGroupMemberMetadataValue>),
    Topic(TopicId, Option<i32>),
    Partition(PartitionKey, Option<StoredPartition>),
    Reset(Arc<str>, Option<Reset>),
}

impl ShareRecord {
    pub(super) fn encode(&self, group: &str) -> EncodedRecord {
        self.try_encode(group).expect("the lengths of all strings were checked")
    }

    fn try_encode(&self, group: &str) -> Result<EncodedRecord, EncodeError> {
        let mut key = Writer::new();
        key.i16(match self {
            Self::Epoch(_) => EPOCH,
            Self::Member(..) => MEMBER,
            Self::Topic(..) => TOPIC,
            Self::Partition(..) => PARTITION,
            Self::Reset(..) => RESET,
        });
        key.str(false, group)?;
        let value = match self {
            Self::Epoch(epoch) => write_value(*epoch, |w, epoch| {
                ShareGroupMetadataValue { epoch, ..Default::default() }.encode(w, VALUE_VERSION)
            }),
            Self::Member(id, metadata) => {
                key.str(false, id)?;
                write_value(metadata.as_ref(), |w, it| it.encode(w, VALUE_VERSION))
            }
            Self::Topic(id, partitions) => {
                key.uuid(*id);
                write_value(*partitions, |w, count| {
                    w.i32(count);
                    Ok(())
                })
            }
            Self::Partition((id, index), stored) => {
                key.uuid(*id);
                key.i32(*index);
                write_value(stored.as_ref(), |w, it| {
                    write_partition(w, it);
                    Ok(())
                })
            }
            Self::Reset(token, reset) => {
                key.str(false, token)?;
                reset.as_ref().map(encode_reset).transpose()
            }
        }?;
        Ok(EncodedRecord::new(key.into_bytes(), value))
    }

    /// Returns the group id and the record; `None` for other record types.
    pub(super) fn decode(record: &EncodedRecord) -> Result<Option<(Arc<str>, Self)>, RecordError> {
        let mut key = Reader::new(record.key.clone());
        let kind = key.i16()?;
        if ![MEMBER, EPOCH, TOPIC, PARTITION, RESET].contains(&kind) {
            return Ok(None);
        }
        let group = Arc::from(&*key.str(false)?);
        let value = record.value.clone().map(Reader::new);
        let record = match kind {
            EPOCH => Self::Epoch(read_value(value, |r| {
                Ok(ShareGroupMetadataValue::decode(r, VALUE_VERSION)?.epoch)
            })?),
            MEMBER => Self::Member(
                key.str(false)?,
                read_value(value, |r| Ok(Message::decode(r, VALUE_VERSION)?))?,
            ),
            TOPIC => Self::Topic(key.uuid()?, read_value(value, |r| Ok(r.i32()?))?),
            PARTITION => {
                Self::Partition((key.uuid()?, key.i32()?), read_value(value, read_partition)?)
            }
            _ => {
                let token = Arc::from(&*key.str(false)?);
                let reset = value.map(|value| decode_reset(&token, value)).transpose()?;
                Self::Reset(token, reset)
            }
        };
        key.finish()?;
        Ok(Some((group, record)))
    }
}

fn write_value<T>(
    value: Option<T>,
    write: impl FnOnce(&mut Writer, T) -> Result<(), EncodeError>,
) -> Result<Option<Bytes>, EncodeError> {
    let Some(value) = value else { return Ok(None) };
    let mut w = Writer::new();
    w.i16(VALUE_VERSION);
    write(&mut w, value)?;
    Ok(Some(w.into_bytes()))
}

fn read_value<T>(
    value: Option<Reader>,
    read: impl FnOnce(&mut Reader) -> Result<T, RecordError>,
) -> Result<Option<T>, RecordError> {
    let Some(mut r) = value else { return Ok(None) };
    match r.i16()? {
        VALUE_VERSION => read(&mut r).map(Some),
        other => Err(RecordError(format!("unsupported share group record version {other}"))),
    }
}

fn write_partition(w: &mut Writer, stored: &StoredPartition) {
    w.i32(stored.version);
    w.i64(stored.written_at_ms);
    stored.snapshot.write_ranges(w);
    w.i32(stored.truncation_epoch.unwrap_or(NO_EPOCH).0);
    stored.snapshot.totals.write(w);
    if let Some(start) = stored.imported_start {
        w.i64(start);
    }
}

fn read_partition(r: &mut Reader) -> Result<StoredPartition, RecordError> {
    let (version, written_at_ms) = (r.i32()?, r.i64()?);
    let mut snapshot = Snapshot::read_ranges(r)?
        .ok_or_else(|| RecordError("inconsistent share partition snapshot".to_owned()))?;
    let truncation_epoch = (r.remaining() > 0).then(|| r.i32()).transpose()?.map(LeaderEpoch);
    let truncation_epoch = truncation_epoch.filter(|it| *it != NO_EPOCH);
    if r.remaining() > 0 {
        snapshot.totals = JobTotals::read(r)?;
    }
    let imported_start = (r.remaining() > 0).then(|| r.i64()).transpose()?;
    Ok(StoredPartition { version, written_at_ms, imported_start, snapshot, truncation_epoch })
}
