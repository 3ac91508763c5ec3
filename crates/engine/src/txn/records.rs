//! The records of `__transaction_state`, in Kafka's schema: key version 0 and value version 1.

use std::sync::Arc;

use bytes::Bytes;
use wire::record::{NewRecord, Record};
use wire::transaction_state::transaction_log::value::PartitionsSchema;
use wire::transaction_state::{TransactionLogKey, TransactionLogValue};
use wire::{DecodeError, Message, Reader, Str, Writer};

use super::{ProducerEpoch, State, Transaction};
use crate::TopicPartition;

/// The record header that holds the epoch of the previous producer id. Kafka's schema has no field
/// for it, but it is needed to recognize a retry after a coordinator failover.
const PREVIOUS_EPOCH: &[u8] = b"previous-epoch";

/// A record of `__transaction_state` that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The key or value is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("unsupported key version {0}")]
    KeyVersion(i16),
    /// The status is none of [`State::ALL`].
    #[error("unsupported transaction status {0}")]
    Status(i8),
}

/// Encodes a transaction's state, or a tombstone for `None`. The caller sets the timestamp.
pub(super) fn encode(id: &str, transaction: Option<&Transaction>) -> NewRecord {
    let key = TransactionLogKey { transactional_id: Str::from(id), ..Default::default() };
    let header = transaction.and_then(|it| it.previous).map(|previous| {
        let epoch = Bytes::copy_from_slice(&previous.epoch.to_be_bytes());
        (Bytes::from_static(PREVIOUS_EPOCH), Some(epoch))
    });
    NewRecord {
        timestamp: -1,
        key: Some(versioned(&key, 0)),
        value: transaction.map(|it| versioned(&value(it), 1)),
        headers: header.into_iter().collect(),
    }
}

fn value(transaction: &Transaction) -> TransactionLogValue {
    let topics = transaction.partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = topics.map(|chunk| PartitionsSchema {
        topic: Str::from(&*chunk[0].topic),
        partition_ids: chunk.iter().map(|it| it.partition).collect(),
        ..Default::default()
    });
    TransactionLogValue {
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        previous_producer_id: transaction.previous.map_or(-1, |it| it.id),
        next_producer_id: transaction.next_producer_id.unwrap_or(-1),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state as i8,
        transaction_partitions: Some(topics.collect()),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        client_transaction_version: if transaction.is_bumped { 2 } else { 0 },
        ..Default::default()
    }
}

fn versioned(message: &impl Message, version: i16) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(version);
    message.encode(&mut writer, version).expect("the length of the id was checked");
    writer.into_bytes()
}

pub(super) fn decode(record: &Record<'_>) -> Result<(Arc<str>, Option<Transaction>), RecordError> {
    let mut key = Reader::new(Bytes::copy_from_slice(record.key.unwrap_or_default()));
    let key = match key.i16()? {
        0 => TransactionLogKey::decode_exact(key.take_rest(), 0)?,
        other => return Err(RecordError::KeyVersion(other)),
    };
    let id = Arc::from(&*key.transactional_id);
    let Some(value) = record.value else { return Ok((id, None)) };
    let mut value = Reader::new(Bytes::copy_from_slice(value));
    let version = value.i16()?;
    let value = TransactionLogValue::decode_exact(value.take_rest(), version)?;

    let mut partitions = Vec::new();
    for topic in value.transaction_partitions.iter().flatten() {
        let name: Arc<str> = Arc::from(&*topic.topic);
        let indexes = topic.partition_ids.iter();
        partitions.extend(indexes.map(|index| TopicPartition::new(Arc::clone(&name), *index)));
    }
    partitions.sort();
    let header = record.headers().find(|header| header.key == PREVIOUS_EPOCH);
    let epoch = header.and_then(|header| header.value?.try_into().ok()).map(i16::from_be_bytes);
    let state = State::ALL.into_iter().find(|state| *state as i8 == value.transaction_status);
    let transaction = Transaction {
        producer: ProducerEpoch { id: value.producer_id, epoch: value.producer_epoch },
        state: state.ok_or(RecordError::Status(value.transaction_status))?,
        timeout_ms: value.transaction_timeout_ms,
        started_ms: value.transaction_start_timestamp_ms,
        partitions,
        updated_ms: value.transaction_last_update_timestamp_ms,
        previous: epoch.map(|epoch| ProducerEpoch { id: value.previous_producer_id, epoch }),
        next_producer_id: Some(value.next_producer_id).filter(|id| *id >= 0),
        is_bumped: value.client_transaction_version >= 2,
    };
    Ok((id, Some(transaction)))
}
