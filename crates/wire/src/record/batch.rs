//! Parsing and in-place updates of the record batch header (v2, KIP-98).
//!
//! ```text
//!  0  base offset            i64   set by the leader, not covered by the checksum
//!  8  length                 i32   bytes that follow this field
//! 12  partition leader epoch i32   set by the leader, not covered by the checksum
//! 16  magic                  i8    2
//! 17  crc                    u32   CRC-32C of all bytes from 21 on
//! 21  attributes             i16   codec 0-2, timestamp type 3, transactional 4, control 5,
//!                                  delete horizon 6
//! 23  last offset delta      i32
//! 27  base timestamp         i64
//! 35  max timestamp          i64
//! 43  producer id            i64
//! 51  producer epoch         i16
//! 53  base sequence          i32
//! 57  record count           i32
//! 61  records
//! ```
//!
//! Whether a batch may be appended to a log is decided by `engine::log::admit`.

use std::io::Read;

use bytes::BytesMut;
use crc_fast::{CrcAlgorithm, Digest, checksum};

use super::compress::{Codec, CompressError, CompressionConfig, Limits, corrupt, decompress};
use super::decoder::Decoder;
use super::encoder::Encoder;
use super::records::Records;

/// Size of a batch header, from the base offset through the record count.
pub const HEADER_LEN: usize = 61;
/// Size of the base offset and length fields, which the length does not include.
pub const LENGTH_PREFIX: usize = 12;
/// Maximum size of a batch. File positions in Kafka have 31 bits.
pub const BATCH_LEN_MAX: usize = i32::MAX as usize;

const CRC_COVERAGE_START: usize = 21;
pub(super) const CODEC_BITS: i16 = 0b111;
const TIMESTAMP_TYPE_BIT: i16 = 1 << 3;
const TRANSACTIONAL_BIT: i16 = 1 << 4;
const CONTROL_BIT: i16 = 1 << 5;
pub(super) const DELETE_HORIZON_BIT: i16 = 1 << 6;
const KNOWN_BITS: i16 = 0b0111_1111;

/// The source of a batch's timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// Set by the producer for each record.
    #[default]
    CreateTime,
    /// Set by the broker for the whole batch, in the header's max timestamp.
    LogAppendTime,
}

/// An error in a batch's length, magic byte or checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The input is shorter than the header or than the length field requires.
    #[error("batch is truncated: needs {needed} bytes, has {available}")]
    Truncated {
        /// The number of bytes required.
        needed: usize,
        /// The number of bytes available.
        available: usize,
    },
    /// The length field is out of bounds.
    #[error("batch length {0} is out of bounds")]
    Length(i32),
    /// The record format is not v2.
    #[error("record format v{0} is not supported, only v2 is")]
    Magic(i8),
    /// The checksum does not match.
    #[error("batch checksum is {computed:08x}, its header says {stored:08x}")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
}

/// A decoded batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Size of the whole batch in bytes, including the length prefix.
    pub size: usize,
    /// Epoch of the leader that appended the batch; -1 in a batch from a client.
    pub leader_epoch: i32,
    /// CRC-32C as stored.
    pub crc: u32,
    /// Raw attribute bits.
    pub attributes: i16,
    /// Last offset minus base offset.
    pub last_offset_delta: i32,
    /// Timestamp of the first record, or the delete horizon, in milliseconds.
    pub base_timestamp: i64,
    /// Largest timestamp in milliseconds, or the append time with [`TimestampType::LogAppendTime`].
    pub max_timestamp: i64,
    /// Producer ID, or -1 if the producer is not idempotent.
    pub producer_id: i64,
    /// Producer epoch, or -1.
    pub producer_epoch: i16,
    /// Sequence number of the first record, or -1.
    pub base_sequence: i32,
    /// Number of records in the batch.
    pub record_count: i32,
}

impl Header {
    /// Decodes the header at the start of `bytes`. Checks the magic byte and the bounds of the
    /// length field, but not that the whole batch is present.
    ///
    /// # Errors
    /// If there are fewer than [`HEADER_LEN`] bytes, the length is out of bounds, or magic is
    /// not 2.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(header_bytes) = bytes.first_chunk::<HEADER_LEN>() else {
            return Err(BatchError::Truncated { needed: HEADER_LEN, available: bytes.len() });
        };
        let length = i32_at(header_bytes, 8);
        let size = usize::try_from(length)
            .ok()
            .and_then(|length| length.checked_add(LENGTH_PREFIX))
            .filter(|size| (HEADER_LEN..=BATCH_LEN_MAX).contains(size));
        let magic = i8::from_be_bytes([header_bytes[16]]);
        let Some(size) = size else { return Err(BatchError::Length(length)) };
        if magic != 2 {
            return Err(BatchError::Magic(magic));
        }
        Ok(Self {
            base_offset: i64_at(header_bytes, 0),
            size,
            leader_epoch: i32_at(header_bytes, 12),
            crc: u32::from_be_bytes(bytes_at(header_bytes, 17)),
            attributes: i16::from_be_bytes(bytes_at(header_bytes, 21)),
            last_offset_delta: i32_at(header_bytes, 23),
            base_timestamp: i64_at(header_bytes, 27),
            max_timestamp: i64_at(header_bytes, 35),
            producer_id: i64_at(header_bytes, 43),
            producer_epoch: i16::from_be_bytes(bytes_at(header_bytes, 51)),
            base_sequence: i32_at(header_bytes, 53),
            record_count: i32_at(header_bytes, 57),
        })
    }

    /// Returns the offset of the last record. Saturates on overflow.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// Returns the offset after the last record. Saturates on overflow.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// Returns the sequence number of the last record, wrapping at 2^31, or -1 if there is none.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return -1;
        }
        let sum = i64::from(self.base_sequence) + i64::from(self.last_offset_delta.max(0));
        i32::try_from(sum % (i64::from(i32::MAX) + 1)).expect("a remainder of 2^31 fits")
    }

    /// Returns the compression codec.
    ///
    /// # Errors
    /// If the codec bits are not a known codec.
    pub fn codec(&self) -> Result<Codec, CompressError> {
        Codec::from_bits(self.attributes)
    }

    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & TIMESTAMP_TYPE_BIT == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether this is a control batch, which contains no user records.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Returns the time in milliseconds after which compaction may remove the batch's tombstones
    /// (KIP-534), if set.
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(self.base_timestamp)
    }

    /// Whether the batch has a producer ID.
    pub fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    /// Returns the set attribute bits that format v2 does not define.
    pub fn unknown_bits(&self) -> i16 {
        self.attributes & !KNOWN_BITS
    }
}

/// A borrowed, complete batch.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    header: Header,
    bytes: &'a [u8],
}

impl<'a> Batch<'a> {
    /// Parses the batch at the start of `bytes`, ignoring any bytes after it. Does not verify the
    /// checksum.
    ///
    /// # Errors
    /// If [`Header::parse`] fails or the batch is truncated.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let header = Header::parse(bytes)?;
        match bytes.get(..header.size) {
            Some(bytes) => Ok(Self { header, bytes }),
            None => Err(BatchError::Truncated { needed: header.size, available: bytes.len() }),
        }
    }

    /// Returns the decoded header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Makes the records report the producer's timestamps, regardless of the timestamp type in the
    /// header.
    #[must_use]
    pub fn with_create_time(mut self) -> Self {
        self.header.attributes &= !TIMESTAMP_TYPE_BIT;
        self
    }

    /// Returns the encoded batch.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the encoded records, compressed with the header's codec.
    pub fn payload(&self) -> &'a [u8] {
        &self.bytes[HEADER_LEN..]
    }

    /// Verifies the checksum.
    ///
    /// # Errors
    /// [`BatchError::Crc`] if it does not match.
    pub fn verify(&self) -> Result<(), BatchError> {
        let computed = crc(self.bytes);
        if computed == self.header.crc {
            return Ok(());
        }
        Err(BatchError::Crc { stored: self.header.crc, computed })
    }

    /// Decompresses the records.
    ///
    /// # Errors
    /// If the codec is unknown, the payload is corrupt, or the output exceeds `limits`.
    pub fn records(&self, limits: Limits) -> Result<Records<'a>, CompressError> {
        let codec = self.header.codec()?;
        Ok(Records::new(self.header, decompress(codec, self.payload(), limits)?))
    }
}

/// An iterator over the batches in a buffer. Ends after the first error.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
}

impl<'a> Batches<'a> {
    /// Creates an iterator over `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<Batch<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let batch = Batch::parse(self.rest);
        self.rest = match &batch {
            Ok(batch) => &self.rest[batch.header.size..],
            Err(_) => &[],
        };
        Some(batch)
    }
}

/// Computes the CRC-32C of a batch, from the attributes to the end.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn crc(batch: &[u8]) -> u32 {
    assert!(batch.len() >= HEADER_LEN, "a batch has a header");
    crc32c(&batch[CRC_COVERAGE_START..])
}

/// Computes CRC-32C (Castagnoli), which Kafka uses for batches and producer snapshots.
pub fn crc32c(bytes: &[u8]) -> u32 {
    u32::try_from(checksum(CrcAlgorithm::Crc32Iscsi, bytes))
        .expect("a 32-bit checksum fits 32 bits")
}

/// An incremental [`crc32c`] computation.
pub struct Crc32c(Digest);

impl Default for Crc32c {
    fn default() -> Self {
        Self(Digest::new(CrcAlgorithm::Crc32Iscsi))
    }
}

impl Crc32c {
    /// Adds `bytes` to the checksum.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of the bytes added so far.
    pub fn get(&self) -> u32 {
        u32::try_from(self.0.finalize()).expect("a 32-bit checksum fits 32 bits")
    }
}

/// Sets the base offset and leader epoch, which the checksum does not cover.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn set_offset_and_epoch(batch: &mut [u8], base_offset: i64, leader_epoch: i32) {
    assert!(batch.len() >= HEADER_LEN, "a batch has a header");
    batch[0..8].copy_from_slice(&base_offset.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
}

/// Sets the max timestamp and timestamp type, and recomputes the checksum. `batch` must be exactly
/// one batch.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn set_max_timestamp(batch: &mut [u8], kind: TimestampType, max_timestamp: i64) {
    assert!(batch.len() >= HEADER_LEN, "a batch has a header");
    let attributes = i16::from_be_bytes([batch[21], batch[22]]);
    let attributes = match kind {
        TimestampType::CreateTime => attributes & !TIMESTAMP_TYPE_BIT,
        TimestampType::LogAppendTime => attributes | TIMESTAMP_TYPE_BIT,
    };
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    update_crc(batch);
}

/// Recompresses the records, which decompress to `uncompressed_len` bytes, in a streaming pass.
///
/// # Errors
/// If they cannot be decompressed, or the result exceeds `limits`.
pub fn recompress(
    batch: &Batch<'_>,
    uncompressed_len: usize,
    compression: CompressionConfig,
    limits: Limits,
) -> Result<BytesMut, CompressError> {
    let codec = batch.header.codec()?;
    let codec_error = |error| corrupt(codec, error);
    let too_large = CompressError::TooLarge { codec: compression.codec, limit: limits.output_max };
    let mut decoder = Decoder::new(codec, batch.payload()).map_err(codec_error)?;
    let mut encoder = Encoder::new(compression, Some(uncompressed_len)).map_err(codec_error)?;
    let mut buffer = vec![0; uncompressed_len.clamp(1, 64 << 10)];
    while let read @ 1.. = decoder.read(&mut buffer).map_err(codec_error)? {
        encoder.write(&buffer[..read]).map_err(codec_error)?;
        if encoder.output_len() > limits.output_max {
            return Err(too_large);
        }
    }
    let compressed = encoder.finish().map_err(codec_error)?;
    let size = HEADER_LEN + compressed.len();
    let length = i32::try_from(size - LENGTH_PREFIX).map_err(|_| too_large)?;
    let attributes = (batch.header.attributes & !CODEC_BITS) | compression.codec.bits();
    let mut out = BytesMut::with_capacity(size);
    out.extend_from_slice(&batch.bytes[..HEADER_LEN]);
    out[8..12].copy_from_slice(&length.to_be_bytes());
    out[21..23].copy_from_slice(&attributes.to_be_bytes());
    out.extend_from_slice(&compressed);
    update_crc(&mut out);
    Ok(out)
}

/// Recomputes the checksum and stores it in the header.
pub(super) fn update_crc(batch: &mut [u8]) {
    let crc = crc(batch);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// Builds the attribute bits of a batch.
pub(super) fn attributes(
    codec: Codec,
    kind: TimestampType,
    transactional: bool,
    control: bool,
) -> i16 {
    let mut bits = codec.bits();
    if kind == TimestampType::LogAppendTime {
        bits |= TIMESTAMP_TYPE_BIT;
    }
    if transactional {
        bits |= TRANSACTIONAL_BIT;
    }
    if control {
        bits |= CONTROL_BIT;
    }
    bits
}

fn bytes_at<const N: usize>(header_bytes: &[u8; HEADER_LEN], position: usize) -> [u8; N] {
    *header_bytes[position..].first_chunk::<N>().expect("the field lies within the header")
}

fn i32_at(header_bytes: &[u8; HEADER_LEN], position: usize) -> i32 {
    i32::from_be_bytes(bytes_at(header_bytes, position))
}

fn i64_at(header_bytes: &[u8; HEADER_LEN], position: usize) -> i64 {
    i64::from_be_bytes(bytes_at(header_bytes, position))
}
