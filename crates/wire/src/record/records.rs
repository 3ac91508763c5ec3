//! Encoding of the records within a batch: varint fields, a nullable key and value, and headers.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint
//! key length varint, key | value length varint, value | header count varint, headers
//! ```

use std::borrow::Cow;

use super::batch::{Header, TimestampType};

/// Minimum size of a record: a one-byte length and six one-byte fields.
pub const RECORD_LEN_MIN: usize = 7;

/// An error in parsing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A field extends past the record, or the record extends past the batch.
    #[error("record {index} is truncated")]
    Truncated {
        /// The record's index in the batch.
        index: u32,
    },
    /// A varint is too long, or a length is invalid.
    #[error("record {index} has an invalid length or count")]
    Length {
        /// The record's index in the batch.
        index: u32,
    },
    /// The offset is not above the previous record's, or is beyond the batch.
    #[error("record {index} has an invalid offset delta: {delta}")]
    Offset {
        /// The record's index in the batch.
        index: u32,
        /// The record's offset delta.
        delta: i32,
    },
    /// The key is too large to compact.
    #[error("record {index} has a key of more than {} bytes", super::scan::KEY_BYTES_MAX)]
    Key {
        /// The record's index in the batch.
        index: u32,
    },
    /// Bytes remain after the last field of a record, or after the last record.
    #[error("record {index} has {extra} bytes too many")]
    TrailingBytes {
        /// The record's index in the batch.
        index: u32,
        /// The number of trailing bytes.
        extra: usize,
    },
}

/// A record that borrows from its batch's decompressed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The batch's base offset plus the record's offset delta.
    pub offset: i64,
    /// The offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// The timestamp in milliseconds. With `LogAppendTime`, this is the batch's max timestamp.
    pub timestamp: i64,
    /// The key; `None` means null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` means null, which is a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    header_count: u32,
    headers: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    /// The header key, UTF-8 by convention.
    pub key: &'a [u8],
    /// The header value; `None` means null.
    pub value: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    /// Returns the number of headers.
    pub fn header_count(&self) -> u32 {
        self.header_count
    }

    /// Iterates over the headers.
    pub fn headers(&self) -> impl Iterator<Item = RecordHeader<'a>> + use<'a> {
        let mut rest = self.headers;
        (0..self.header_count).map_while(move |_| read_header(&mut rest))
    }
}

/// The decompressed records of one batch. [`Records::iter`] can be called repeatedly.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: Header,
    bytes: Cow<'a, [u8]>,
}

impl<'a> Records<'a> {
    pub(super) fn new(header: Header, bytes: Cow<'a, [u8]>) -> Self {
        Self { header, bytes }
    }

    /// Returns the decompressed bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Iterates over the records. Ends after the first error, or after the header's record count.
    pub fn iter(&self) -> RecordIter<'_> {
        RecordIter { header: self.header, rest: &self.bytes, index: 0 }
    }
}

impl<'a> IntoIterator for &'a Records<'_> {
    type Item = Result<Record<'a>, RecordError>;
    type IntoIter = RecordIter<'a>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// An iterator over the records of a batch.
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    header: Header,
    rest: &'a [u8],
    index: u32,
}

impl<'a> RecordIter<'a> {
    /// Creates an iterator over the decompressed `bytes` of the batch with this header.
    pub fn new(header: &Header, bytes: &'a [u8]) -> Self {
        Self { header: *header, rest: bytes, index: 0 }
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        let index = self.index;
        let count = u32::try_from(self.header.record_count).unwrap_or(0);
        if index >= count {
            let extra = std::mem::take(&mut self.rest).len();
            return (extra > 0).then_some(Err(RecordError::TrailingBytes { index, extra }));
        }
        let record = read_record(&self.header, &mut self.rest, index);
        self.index = if record.is_ok() { index + 1 } else { count };
        if record.is_err() {
            self.rest = &[];
        }
        Some(record)
    }
}

fn read_record<'a>(
    header: &Header,
    rest: &mut &'a [u8],
    index: u32,
) -> Result<Record<'a>, RecordError> {
    let truncated = RecordError::Truncated { index };
    let length = read_varint(rest).ok_or(RecordError::Length { index })?;
    let length = usize::try_from(length).map_err(|_| RecordError::Length { index })?;
    let mut body = take(rest, length).ok_or(truncated)?;
    take(&mut body, 1).ok_or(truncated)?;
    let timestamp_delta = read_varlong(&mut body).ok_or(truncated)?;
    let offset_delta = read_varint(&mut body).ok_or(truncated)?;
    let key = read_nullable(&mut body).ok_or(truncated)?;
    let value = read_nullable(&mut body).ok_or(truncated)?;
    let header_count = read_varint(&mut body).ok_or(truncated)?;
    let header_count = u32::try_from(header_count).map_err(|_| RecordError::Length { index })?;
    let headers = body;
    for _ in 0..header_count {
        // Each iteration consumes at least two bytes or fails, so the input size bounds the loop.
        read_header(&mut body).ok_or(truncated)?;
    }
    if !body.is_empty() {
        return Err(RecordError::TrailingBytes { index, extra: body.len() });
    }
    let timestamp = match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    };
    Ok(Record {
        offset: header.base_offset.saturating_add(i64::from(offset_delta)),
        offset_delta,
        timestamp,
        key,
        value,
        header_count,
        headers,
    })
}

fn read_header<'a>(rest: &mut &'a [u8]) -> Option<RecordHeader<'a>> {
    let key_len = usize::try_from(read_varint(rest)?).ok()?;
    Some(RecordHeader { key: take(rest, key_len)?, value: read_nullable(rest)? })
}

fn read_nullable<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match read_varint(rest)? {
        -1 => Some(None),
        length => Some(Some(take(rest, usize::try_from(length).ok()?)?)),
    }
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, tail) = rest.split_at_checked(count)?;
    *rest = tail;
    Some(taken)
}

fn read_varint(rest: &mut &[u8]) -> Option<i32> {
    let raw = u32::try_from(read_unsigned(rest, 5)?).ok()?;
    Some(((raw >> 1) as i32) ^ -((raw & 1) as i32))
}

fn read_varlong(rest: &mut &[u8]) -> Option<i64> {
    let raw = read_unsigned(rest, 10)?;
    Some(((raw >> 1) as i64) ^ -((raw & 1) as i64))
}

fn read_unsigned(rest: &mut &[u8], bytes_max: usize) -> Option<u64> {
    let mut value = 0u64;
    for index in 0..bytes_max {
        let (&byte, tail) = rest.split_first()?;
        *rest = tail;
        let bits = u64::from(byte & 0x7f);
        let shift = 7 * index;
        if shift == 63 && bits > 1 {
            return None;
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

pub(super) fn write_varint(out: &mut Vec<u8>, value: i32) {
    write_unsigned(out, u64::from(((value << 1) ^ (value >> 31)) as u32));
}

pub(super) fn write_varlong(out: &mut Vec<u8>, value: i64) {
    write_unsigned(out, ((value << 1) ^ (value >> 63)) as u64);
}

fn write_unsigned(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}
