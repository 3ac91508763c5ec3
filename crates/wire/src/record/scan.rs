//! Validates the records of a batch in one streaming pass. Values and headers are checked and never held in memory.

use std::io::{self, BufRead};

use super::batch::{BATCH_LEN_MAX, Batch, Header, TimestampType};
use super::compress::{Codec, CompressError, corrupt};
use super::contiguous;
use super::decoder::Decoder;
use super::records::RecordError;

/// The largest key that [`scan_keys`] loads, and therefore the largest key of a compacted topic.
pub const KEY_BYTES_MAX: usize = 64 << 20;

/// An error in reading the records of a batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScanError {
    /// The payload cannot be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressError),
    /// A record is malformed.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// The metadata of a valid record, without its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSummary {
    /// Size of the record in bytes, without its length prefix.
    pub size: usize,
    /// The batch's base offset plus the record's delta.
    pub offset: i64,
    /// The timestamp in milliseconds, as consumers see it.
    pub timestamp: i64,
    /// Size of the key in bytes; `None` if the key is null.
    pub key_len: Option<usize>,
    /// Whether the value is null.
    pub is_tombstone: bool,
}

/// Properties of a payload, determined by a complete scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Payload {
    /// Decompressed size in bytes.
    pub len: usize,
    /// Whether the payload has several gzip members. Kafka accepts that, but librdkafka reads only
    /// the first.
    pub is_concatenated: bool,
}

/// Calls `visit` for every record, in order.
///
/// # Errors
/// At the first malformed record, or if the number of records differs from the header's count.
pub fn scan(
    batch: &Batch<'_>,
    mut visit: impl FnMut(&RecordSummary),
) -> Result<Payload, ScanError> {
    scan_batch(batch, false, BATCH_LEN_MAX, &mut |summary, _| visit(summary))
}

/// Like [`scan`], but decompresses at most about `bytes_max` bytes.
///
/// # Errors
/// The errors of [`scan`], and [`CompressError::TooLarge`] at the first record that ends beyond
/// `bytes_max`.
pub fn scan_within(
    batch: &Batch<'_>,
    bytes_max: usize,
    mut visit: impl FnMut(&RecordSummary),
) -> Result<Payload, ScanError> {
    scan_batch(batch, false, bytes_max.min(BATCH_LEN_MAX), &mut |summary, _| visit(summary))
}

/// Like [`scan`], but also passes each record's key.
///
/// # Errors
/// The errors of [`scan`], or if a key is larger than [`KEY_BYTES_MAX`].
pub fn scan_keys(
    batch: &Batch<'_>,
    mut visit: impl FnMut(&RecordSummary, Option<&[u8]>),
) -> Result<Payload, ScanError> {
    scan_batch(batch, true, BATCH_LEN_MAX, &mut |summary, key| {
        visit(summary, summary.key_len.map(|_| key));
    })
}

/// Like [`scan`], for a payload that is already decompressed.
///
/// # Errors
/// If a record is malformed.
pub fn scan_decompressed(
    header: &Header,
    payload: &[u8],
    mut visit: impl FnMut(&RecordSummary),
) -> Result<(), ScanError> {
    FieldReader::new(payload, Codec::None)
        .records(header, false, &mut |summary, _| visit(summary))
        .map(drop)
}

fn scan_batch(
    batch: &Batch<'_>,
    loads_keys: bool,
    bytes_max: usize,
    visit: &mut impl FnMut(&RecordSummary, &[u8]),
) -> Result<Payload, ScanError> {
    let header = batch.header();
    if header.codec()? == Codec::None {
        let mut fields =
            FieldReader { bytes_max, ..FieldReader::new(batch.payload(), Codec::None) };
        let len = fields.records(header, loads_keys, visit)?;
        return Ok(Payload { len, is_concatenated: false });
    }
    let mut fields = FieldReader { bytes_max, ..FieldReader::open(batch)? };
    let len = fields.records(header, loads_keys, visit)?;
    Ok(Payload { len, is_concatenated: fields.input.is_concatenated() })
}

#[inline]
fn timestamp(header: &Header, delta: i64) -> i64 {
    match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    }
}

/// Reads record fields from a stream, never past the end of the current record.
pub(super) struct FieldReader<R> {
    input: R,
    codec: Codec,
    /// Index of the current record, for error messages.
    index: u32,
    position: usize,
    record_end: usize,
    bytes_max: usize,
}

impl<'a> FieldReader<Decoder<'a>> {
    pub(super) fn open(batch: &Batch<'a>) -> Result<Self, CompressError> {
        let codec = batch.header().codec()?;
        let decoder =
            Decoder::new(codec, batch.payload()).map_err(|error| corrupt(codec, error))?;
        Ok(Self::new(decoder, codec))
    }
}

impl<R: BufRead> FieldReader<R> {
    fn new(input: R, codec: Codec) -> Self {
        Self { input, codec, index: 0, position: 0, record_end: 0, bytes_max: BATCH_LEN_MAX }
    }

    /// Reads all records; returns the length of the stream.
    fn records(
        &mut self,
        header: &Header,
        loads_keys: bool,
        visit: &mut impl FnMut(&RecordSummary, &[u8]),
    ) -> Result<usize, ScanError> {
        let (mut key, mut last_delta) = (Vec::new(), -1);
        let count = u32::try_from(header.record_count).unwrap_or(0);
        while self.index < count {
            if !loads_keys {
                self.buffered_records(header, count, &mut last_delta, visit)?;
                if self.index == count {
                    break;
                }
            }
            let index = self.index;
            let (size, timestamp) = self.begin_record(header)?;
            let delta = self.varint()?;
            if delta <= last_delta || delta > header.last_offset_delta {
                return Err(RecordError::Offset { index, delta }.into());
            }
            last_delta = delta;
            let key_len = if loads_keys { self.load_key(&mut key)? } else { self.skip_nullable()? };
            let is_tombstone = self.skip_nullable()?.is_none();
            for _ in 0..self.length()? {
                self.skip_nullable()?.ok_or(RecordError::Length { index })?;
                self.skip_nullable()?;
            }
            if self.remaining() > 0 {
                return Err(RecordError::TrailingBytes { index, extra: self.remaining() }.into());
            }
            let offset = header.base_offset.saturating_add(i64::from(delta));
            visit(&RecordSummary { size, offset, timestamp, key_len, is_tombstone }, &key);
            self.index += 1;
        }
        // Reading to the end also verifies the codec's own checksum.
        match self.input.fill_buf().map_err(|error| corrupt(self.codec, error))?.len() {
            0 => Ok(self.position),
            extra => Err(RecordError::TrailingBytes { index: count, extra }.into()),
        }
    }

    /// Reads the valid records that lie completely in the input's buffer, which is several times
    /// faster than reading field by field. Stops before any other record.
    fn buffered_records(
        &mut self,
        header: &Header,
        count: u32,
        last_delta: &mut i32,
        visit: &mut impl FnMut(&RecordSummary, &[u8]),
    ) -> Result<(), ScanError> {
        let buffer = self.input.fill_buf().map_err(|error| corrupt(self.codec, error))?;
        let buffer = &buffer[..buffer.len().min(self.bytes_max.saturating_sub(self.position))];
        let mut rest = buffer;
        while self.index < count
            && let Some((record, after)) = contiguous::parse(rest)
            && record.offset_delta > *last_delta
            && record.offset_delta <= header.last_offset_delta
        {
            let summary = RecordSummary {
                size: record.size,
                offset: header.base_offset.saturating_add(i64::from(record.offset_delta)),
                timestamp: timestamp(header, record.timestamp_delta),
                key_len: record.key_len,
                is_tombstone: record.is_tombstone,
            };
            visit(&summary, &[]);
            (rest, *last_delta) = (after, record.offset_delta);
            self.index += 1;
        }
        let consumed = buffer.len() - rest.len();
        self.input.consume(consumed);
        self.position += consumed;
        Ok(())
    }

    /// Reads a record up to its offset delta; returns its size and timestamp.
    pub(super) fn begin_record(&mut self, header: &Header) -> Result<(usize, i64), ScanError> {
        self.record_end = BATCH_LEN_MAX;
        let size = self.length()?;
        if size > self.bytes_max.saturating_sub(self.position) {
            return Err(CompressError::TooLarge { codec: self.codec, limit: self.bytes_max }.into());
        }
        self.record_end = self.position + size;
        let _attributes = self.byte()?;
        Ok((size, timestamp(header, self.zigzag(64)?)))
    }

    /// Returns the number of unread bytes in the current record.
    pub(super) fn remaining(&self) -> usize {
        self.record_end - self.position
    }

    /// Passes the next `count` bytes of the record to `sink`.
    #[inline]
    pub(super) fn copy(
        &mut self,
        mut count: usize,
        mut sink: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), ScanError> {
        let (codec, truncated) = (self.codec, RecordError::Truncated { index: self.index });
        if count > self.remaining() {
            return Err(truncated.into());
        }
        self.position += count;
        while count > 0 {
            let buffer = self.input.fill_buf().map_err(|error| corrupt(codec, error))?;
            let taken = buffer.len().min(count);
            if taken == 0 {
                return Err(truncated.into());
            }
            sink(&buffer[..taken]).map_err(|error| corrupt(codec, error))?;
            self.input.consume(taken);
            count -= taken;
        }
        Ok(())
    }

    fn load_key(&mut self, key: &mut Vec<u8>) -> Result<Option<usize>, ScanError> {
        let len = self.nullable_length()?;
        if len > Some(KEY_BYTES_MAX) {
            return Err(RecordError::Key { index: self.index }.into());
        }
        key.clear();
        self.copy(len.unwrap_or(0), |bytes| io::Write::write_all(key, bytes))?;
        Ok(len)
    }

    #[inline]
    fn skip_nullable(&mut self) -> Result<Option<usize>, ScanError> {
        let len = self.nullable_length()?;
        self.copy(len.unwrap_or(0), |_| Ok(()))?;
        Ok(len)
    }

    #[inline]
    fn length(&mut self) -> Result<usize, ScanError> {
        self.nullable_length()?.ok_or_else(|| self.invalid_length())
    }

    #[inline]
    fn nullable_length(&mut self) -> Result<Option<usize>, ScanError> {
        match self.varint()? {
            -1 => Ok(None),
            len => usize::try_from(len).map(Some).map_err(|_| self.invalid_length()),
        }
    }

    #[inline]
    fn varint(&mut self) -> Result<i32, ScanError> {
        Ok(self.zigzag(32)? as i32)
    }

    /// Reads a zigzag-encoded integer of at most `bits` bits.
    #[inline]
    fn zigzag(&mut self, bits: u32) -> Result<i64, ScanError> {
        let (mut raw, mut shift) = (0u64, 0);
        loop {
            let byte = self.byte()?;
            if bits - shift < 7 && byte >> (bits - shift) != 0 {
                return Err(self.invalid_length());
            }
            raw |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(((raw >> 1) as i64) ^ -((raw & 1) as i64));
            }
            shift += 7;
        }
    }

    #[inline]
    fn byte(&mut self) -> Result<u8, ScanError> {
        let buffer = self.input.fill_buf().map_err(|error| corrupt(self.codec, error))?;
        let byte = match buffer.first() {
            Some(byte) if self.position < self.record_end => *byte,
            _ => return Err(RecordError::Truncated { index: self.index }.into()),
        };
        self.input.consume(1);
        self.position += 1;
        Ok(byte)
    }

    fn invalid_length(&self) -> ScanError {
        RecordError::Length { index: self.index }.into()
    }
}
