//! The binary primitives that Avro and Protobuf share.

use crate::error::{bail, ensure};
use crate::{Error, Result};

/// The unread part of a payload.
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(truncated)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("it has N bytes"))
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64> {
        if let [byte @ 0..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        self.multibyte_varint()
    }

    fn multibyte_varint(&mut self) -> Result<u64> {
        let (mut value, mut shift) = (0, 0);
        while let Some(&byte) = self.0.split_off_first() {
            ensure!(shift < 63 || byte < 2, "an integer has more than 64 bits");
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(truncated())
    }

    #[inline]
    pub(crate) fn zigzag(&mut self) -> Result<i64> {
        let raw = self.varint()?;
        Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
    }

    /// A zigzag-encoded length or index.
    #[inline]
    pub(crate) fn size(&mut self) -> Result<usize> {
        let Ok(size) = self.zigzag()?.try_into() else { bail!("a length or index is negative") };
        Ok(size)
    }

    /// Reads bytes that are prefixed with their zigzag-encoded length.
    #[inline]
    pub(crate) fn length_prefixed(&mut self) -> Result<&'a [u8]> {
        let size = self.size()?;
        self.take(size)
    }
}

fn truncated() -> Error {
    Error::new("unexpected end of data")
}

#[inline]
pub(crate) fn check_utf8(bytes: &[u8]) -> Result {
    ensure!(is_ascii(bytes) || str::from_utf8(bytes).is_ok(), "the string is not valid UTF-8");
    Ok(())
}

/// Checks eight bytes at a time for any input of at least eight bytes, because most fields are
/// short.
#[inline]
fn is_ascii(bytes: &[u8]) -> bool {
    let Some(last) = bytes.last_chunk::<8>() else { return bytes.is_ascii() };
    let mut bits = u64::from_ne_bytes(*last);
    for word in bytes.as_chunks::<8>().0 {
        bits |= u64::from_ne_bytes(*word);
    }
    bits & 0x8080_8080_8080_8080 == 0
}

pub(crate) fn write_zigzag(out: &mut Vec<u8>, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)) as u64;
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}
