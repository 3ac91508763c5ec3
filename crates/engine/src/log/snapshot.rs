//! Kafka's producer snapshot file, `<offset>.snapshot`: the producer state as of an offset.
//!
//! ```text
//! version i16 = 1 | crc u32, CRC-32C of the rest | count i32 | per producer:
//!   id i64, epoch i16, last sequence i32, last offset i64, offset delta i32, timestamp i64,
//!   coordinator epoch i32, first offset of the open transaction i64 (-1: none)
//! ```
//!
//! The timestamp is the time at which this broker last saw the producer. Kafka stores the timestamp
//! of the producer's last record, which can be any value. The file has only each producer's last
//! batch, and [`Producers::restore_older_batches`] adds the others from the log.

use wire::record::batch::crc32c;

use super::producers::{BatchMetadata, Producer, Producers};

const HEADER_LEN: usize = 6;
const ENTRY_LEN: usize = 46;

/// The reason a snapshot cannot be used. Recovery then falls back to another snapshot, or to the
/// log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The file has an unsupported format version.
    #[error("unsupported producer snapshot version {0}, expected 1")]
    Version(i16),
    /// The file is incomplete or corrupt.
    #[error("producer snapshot does not match its checksum")]
    Checksum,
    /// The file's length does not match its entry count.
    #[error("producer snapshot has an invalid length of {0} bytes")]
    Length(usize),
}

/// Returns the contents of a snapshot file.
pub fn encode(producers: &Producers) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_LEN + 4 + producers.len() * ENTRY_LEN);
    bytes.extend_from_slice(&1i16.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    let count = i32::try_from(producers.len()).expect("the number of producers is bounded");
    bytes.extend_from_slice(&count.to_be_bytes());
    for (id, producer) in producers.iter() {
        let no_batch = BatchMetadata {
            last_sequence: producer.first_sequence - 1,
            last_offset: -1,
            offset_delta: 0,
            timestamp: -1,
        };
        let last = producer.batches().last().copied().unwrap_or(no_batch);
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend_from_slice(&producer.epoch.to_be_bytes());
        bytes.extend_from_slice(&last.last_sequence.to_be_bytes());
        bytes.extend_from_slice(&last.last_offset.to_be_bytes());
        bytes.extend_from_slice(&last.offset_delta.to_be_bytes());
        bytes.extend_from_slice(&producer.last_seen_ms.to_be_bytes());
        bytes.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
        let first_offset = producer.transaction_first_offset.unwrap_or(-1);
        bytes.extend_from_slice(&first_offset.to_be_bytes());
    }
    let crc = crc32c(&bytes[HEADER_LEN..]);
    bytes[2..HEADER_LEN].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Parses a snapshot file. Producers keep their stored last-seen time, capped at `now_ms`. Always
/// using `now_ms` would keep every producer for another day after each restart.
///
/// # Errors
/// If the file is corrupt or has another version.
pub fn decode(bytes: &[u8], now_ms: i64) -> Result<Producers, SnapshotError> {
    let length_error = SnapshotError::Length(bytes.len());
    let (header, rest) = bytes.split_at_checked(HEADER_LEN).ok_or(length_error)?;
    let version = i16::from_be_bytes([header[0], header[1]]);
    if version != 1 {
        return Err(SnapshotError::Version(version));
    }
    if crc32c(rest).to_be_bytes() != header[2..] {
        return Err(SnapshotError::Checksum);
    }
    let (count, entries) = rest.split_first_chunk::<4>().ok_or(length_error)?;
    let count = usize::try_from(i32::from_be_bytes(*count)).map_err(|_| length_error)?;
    if count.checked_mul(ENTRY_LEN) != Some(entries.len()) {
        return Err(length_error);
    }
    let mut producers = Producers::default();
    for entry in entries.as_chunks::<ENTRY_LEN>().0 {
        let mut reader = FieldReader { entry };
        let id = i64::from_be_bytes(reader.take());
        let mut producer = Producer::new(i16::from_be_bytes(reader.take()), now_ms);
        let mut last = BatchMetadata {
            last_sequence: i32::from_be_bytes(reader.take()),
            last_offset: i64::from_be_bytes(reader.take()),
            offset_delta: i32::from_be_bytes(reader.take()),
            timestamp: i64::from_be_bytes(reader.take()),
        };
        // Without a timestamp, the producer counts as seen now.
        producer.last_seen_ms =
            if last.timestamp < 0 { now_ms } else { last.timestamp.min(now_ms) };
        producer.coordinator_epoch = i32::from_be_bytes(reader.take());
        let first_offset = i64::from_be_bytes(reader.take());
        producer.transaction_first_offset = (first_offset >= 0).then_some(first_offset);
        if last.last_offset >= 0 {
            last.offset_delta = last.offset_delta.max(0);
            producer.push(last);
        } else {
            producer.first_sequence = last.last_sequence.saturating_add(1).max(0);
        }
        producers.insert(id, producer);
    }
    Ok(producers)
}

struct FieldReader<'a> {
    entry: &'a [u8],
}

impl FieldReader<'_> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (field, rest) = self.entry.split_first_chunk::<N>().expect("an entry has all fields");
        self.entry = rest;
        *field
    }
}
