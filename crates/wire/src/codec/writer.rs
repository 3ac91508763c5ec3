//! Writes primitive values into segments. Small values are buffered together, and large byte
//! strings are referenced without copying.

use bytes::{BufMut, Bytes, BytesMut};

use super::{EncodeError, MAX_STRING, Records, TaggedField, TaggedFields};
use crate::Uuid;

/// Minimum length at which bytes become a separate segment instead of being copied.
const BY_REFERENCE_MIN: usize = 1024;

/// An encoder that builds a message as a list of segments.
///
/// The `flexible` parameters select the length encoding: fixed-width, or compact (KIP-482).
#[derive(Debug, Default)]
pub struct Writer {
    /// The completed parts, in order. Owned parts can still be patched.
    parts: Vec<Part>,
    /// The buffer for small values.
    tail: BytesMut,
    /// Total size of `parts` in bytes.
    parts_len: usize,
}

#[derive(Debug)]
enum Part {
    Owned(BytesMut),
    Shared(Bytes),
}

/// An encoded message, as buffers for `writev`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segments {
    parts: Vec<Bytes>,
    len: usize,
}

impl Segments {
    /// Returns the total length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the segments in order. An empty segment is a placeholder for [`Records::external`].
    pub fn as_slice(&self) -> &[Bytes] {
        &self.parts
    }

    /// Converts the message into one slice, copying only if there are several segments.
    pub fn into_bytes(self) -> Bytes {
        self.parts.into_iter().collect::<Records>().into_bytes()
    }
}

impl IntoIterator for Segments {
    type Item = Bytes;
    type IntoIter = std::vec::IntoIter<Bytes>;

    fn into_iter(self) -> Self::IntoIter {
        self.parts.into_iter()
    }
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of bytes written.
    pub fn len(&self) -> usize {
        self.parts_len + self.tail.len()
    }

    /// Whether nothing has been written.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the written segments.
    pub fn finish(mut self) -> Segments {
        self.flush_tail();
        let parts = self.parts.into_iter().map(|part| match part {
            Part::Owned(bytes) => bytes.freeze(),
            Part::Shared(bytes) => bytes,
        });
        Segments { parts: parts.collect(), len: self.parts_len }
    }

    /// Fills the four-byte placeholder at the start with the length of the rest, and returns the
    /// segments.
    ///
    /// # Panics
    /// If the first value written was not the `i32` placeholder.
    pub fn finish_frame(mut self) -> Result<Segments, EncodeError> {
        let len = self.len();
        let body_len = len.checked_sub(4).expect("a frame begins with a placeholder of four bytes");
        let body_len = i32::try_from(body_len).map_err(|_| EncodeError::TooLong(len))?;
        let first = match self.parts.first_mut() {
            Some(Part::Owned(bytes)) => bytes,
            Some(Part::Shared(_)) => unreachable!("a placeholder is never shared"),
            None => &mut self.tail,
        };
        first[..4].copy_from_slice(&body_len.to_be_bytes());
        Ok(self.finish())
    }

    /// Returns the written bytes as one slice.
    pub fn into_bytes(self) -> Bytes {
        self.finish().into_bytes()
    }

    /// Moves the buffered bytes into a completed part.
    fn flush_tail(&mut self) {
        if !self.tail.is_empty() {
            self.parts_len += self.tail.len();
            self.parts.push(Part::Owned(self.tail.split()));
        }
    }

    /// Writes bytes without a length prefix. A large slice is referenced instead of copied.
    pub fn raw(&mut self, bytes: &Bytes) {
        if bytes.len() < BY_REFERENCE_MIN {
            self.tail.extend_from_slice(bytes);
        } else {
            self.flush_tail();
            self.parts_len += bytes.len();
            self.parts.push(Part::Shared(bytes.clone()));
        }
    }

    /// Copies bytes without a length prefix.
    pub fn slice(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// Writes a BOOLEAN; true is 1.
    pub fn bool(&mut self, value: bool) {
        self.tail.put_u8(u8::from(value));
    }

    /// Writes an INT8.
    pub fn i8(&mut self, value: i8) {
        self.tail.put_i8(value);
    }

    /// Writes an INT16.
    pub fn i16(&mut self, value: i16) {
        self.tail.put_i16(value);
    }

    /// Writes a UINT16.
    pub fn u16(&mut self, value: u16) {
        self.tail.put_u16(value);
    }

    /// Writes an INT32.
    pub fn i32(&mut self, value: i32) {
        self.tail.put_i32(value);
    }

    /// Writes a UINT32.
    pub fn u32(&mut self, value: u32) {
        self.tail.put_u32(value);
    }

    /// Writes an INT64.
    pub fn i64(&mut self, value: i64) {
        self.tail.put_i64(value);
    }

    /// Writes a FLOAT64.
    pub fn f64(&mut self, value: f64) {
        self.tail.put_f64(value);
    }

    /// Writes a UUID.
    pub fn uuid(&mut self, value: Uuid) {
        self.tail.put_slice(&value.0);
    }

    /// Writes an unsigned varint of 1 to 5 bytes.
    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.tail.put_u8(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.tail.put_u8(value.to_le_bytes()[0]);
    }

    /// Writes a zigzag-encoded varint of 1 to 5 bytes.
    pub fn varint(&mut self, value: i32) {
        self.uvarint(((value << 1) ^ (value >> 31)).cast_unsigned());
    }

    /// Writes a zigzag-encoded varlong of 1 to 10 bytes.
    pub fn varlong(&mut self, value: i64) {
        let mut raw = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while raw >= 0x80 {
            self.tail.put_u8(raw.to_le_bytes()[0] | 0x80);
            raw >>= 7;
        }
        self.tail.put_u8(raw.to_le_bytes()[0]);
    }

    fn compact_len(&mut self, len: usize) -> Result<(), EncodeError> {
        let stored = len.checked_add(1).and_then(|stored| i32::try_from(stored).ok());
        self.uvarint(stored.ok_or(EncodeError::TooLong(len))?.cast_unsigned());
        Ok(())
    }

    /// Writes the length prefix of bytes or an array.
    pub fn count(&mut self, flexible: bool, len: usize) -> Result<(), EncodeError> {
        if flexible {
            return self.compact_len(len);
        }
        self.i32(i32::try_from(len).map_err(|_| EncodeError::TooLong(len))?);
        Ok(())
    }

    /// Writes null bytes or a null array.
    pub fn null(&mut self, flexible: bool) {
        if flexible { self.uvarint(0) } else { self.i32(-1) }
    }

    /// Writes a string.
    pub fn str(&mut self, flexible: bool, value: &str) -> Result<(), EncodeError> {
        let len = i16::try_from(value.len()).map_err(|_| EncodeError::TooLong(value.len()))?;
        const { assert!(MAX_STRING == i16::MAX as usize) };
        if flexible {
            self.compact_len(value.len())?;
        } else {
            self.i16(len);
        }
        self.slice(value.as_bytes());
        Ok(())
    }

    /// Writes a nullable string.
    pub fn str_opt(
        &mut self,
        flexible: bool,
        value: Option<&(impl AsRef<str> + ?Sized)>,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.str(flexible, value.as_ref())?,
            None if flexible => self.uvarint(0),
            None => self.i16(-1),
        }
        Ok(())
    }

    /// Writes bytes.
    pub fn bytes(&mut self, flexible: bool, value: &Bytes) -> Result<(), EncodeError> {
        self.count(flexible, value.len())?;
        self.raw(value);
        Ok(())
    }

    /// Writes nullable bytes.
    pub fn bytes_opt(&mut self, flexible: bool, value: Option<&Bytes>) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.bytes(flexible, value)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes records.
    pub fn records(&mut self, flexible: bool, value: &Records) -> Result<(), EncodeError> {
        self.count(flexible, value.external + value.len())?;
        if value.external > 0 {
            self.flush_tail();
            self.parts_len += value.external;
            self.parts.push(Part::Shared(Bytes::new()));
        }
        for chunk in value.chunks() {
            self.raw(chunk);
        }
        Ok(())
    }

    /// Writes nullable records.
    pub fn records_opt(
        &mut self,
        flexible: bool,
        value: Option<&Records>,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.records(flexible, value)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes an array.
    pub fn array<T>(
        &mut self,
        flexible: bool,
        elements: &[T],
        mut element: impl FnMut(&mut Self, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.count(flexible, elements.len())?;
        for value in elements {
            element(self, value)?;
        }
        Ok(())
    }

    /// Writes a nullable array.
    pub fn array_opt<T>(
        &mut self,
        flexible: bool,
        elements: Option<&Vec<T>>,
        element: impl FnMut(&mut Self, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        match elements {
            Some(elements) => self.array(flexible, elements, element)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes an array of numbers.
    pub fn plain<T: Copy>(
        &mut self,
        flexible: bool,
        elements: &[T],
        element: impl Fn(&mut Self, T),
    ) -> Result<(), EncodeError> {
        self.count(flexible, elements.len())?;
        for value in elements {
            element(self, *value);
        }
        Ok(())
    }

    /// Writes a nullable array of numbers.
    pub fn plain_opt<T: Copy>(
        &mut self,
        flexible: bool,
        elements: Option<&Vec<T>>,
        element: impl Fn(&mut Self, T),
    ) -> Result<(), EncodeError> {
        match elements {
            Some(elements) => self.plain(flexible, elements, element)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes the presence marker of a nullable struct.
    pub fn present(&mut self, present: bool) {
        self.i8(if present { 1 } else { -1 });
    }

    /// Writes the presence marker of a nullable struct in a tagged field.
    pub fn tag_present(&mut self, present: bool) {
        self.uvarint(u32::from(present));
    }

    /// Writes the tagged fields of a struct that defines none. Fails if `unknown` has fields and
    /// the version is not flexible.
    pub fn tags(
        &mut self,
        flexible: bool,
        unknown: &TaggedFields,
        message: &'static str,
        version: i16,
    ) -> Result<(), EncodeError> {
        if flexible {
            self.tag_count(0, unknown)?;
            return self.tags_rest(unknown.as_slice());
        }
        if unknown.is_empty() {
            Ok(())
        } else {
            Err(EncodeError::TagsNotInVersion { message, version })
        }
    }

    /// Writes the number of tagged fields: `known` plus those in `unknown`.
    pub fn tag_count(&mut self, known: usize, unknown: &TaggedFields) -> Result<(), EncodeError> {
        let count = known + unknown.len();
        self.uvarint(u32::try_from(count).map_err(|_| EncodeError::TooLong(count))?);
        Ok(())
    }

    /// Writes a tagged field. Fields of `unknown` with smaller tags are written first and removed
    /// from the slice.
    pub fn tag(
        &mut self,
        unknown: &mut &[TaggedField],
        tag: u32,
        content: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        while let Some((first, rest)) = unknown.split_first()
            && first.tag < tag
        {
            self.write_tagged_field(first.tag, &first.bytes)?;
            *unknown = rest;
        }
        let mut inner = Self::new();
        content(&mut inner)?;
        self.write_tagged_field(tag, &inner.into_bytes())
    }

    /// Writes the remaining unknown tagged fields.
    pub fn tags_rest(&mut self, unknown: &[TaggedField]) -> Result<(), EncodeError> {
        for field in unknown {
            self.write_tagged_field(field.tag, &field.bytes)?;
        }
        Ok(())
    }

    fn write_tagged_field(&mut self, tag: u32, bytes: &Bytes) -> Result<(), EncodeError> {
        let len = i32::try_from(bytes.len()).map_err(|_| EncodeError::TooLong(bytes.len()))?;
        self.uvarint(tag);
        self.uvarint(len.cast_unsigned());
        self.raw(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Reader;

    #[test]
    fn large_bytes_become_a_segment_without_a_copy() {
        let records = Bytes::from(vec![7u8; 4096]);
        let mut w = Writer::new();
        w.i32(0);
        w.i16(1);
        w.bytes(true, &records).unwrap();
        w.i8(9);
        let frame = w.finish_frame().unwrap();
        assert_eq!(frame.as_slice().len(), 3);
        assert_eq!(frame.as_slice()[1].as_ptr(), records.as_ptr());
        assert_eq!(frame.len(), 4 + 2 + 2 + 4096 + 1);
        let bytes = frame.into_bytes();
        assert_eq!(bytes[..4], (bytes.len() as i32 - 4).to_be_bytes());
    }

    #[test]
    fn written_values_round_trip() {
        let mut w = Writer::new();
        let numbers = [0, 1, -1, 63, -64, 64, i32::MAX, i32::MIN];
        for n in numbers {
            w.varint(n);
            w.varlong(i64::from(n) << 20);
            w.uvarint(n.cast_unsigned());
        }
        w.varlong(i64::MIN);
        w.str_opt(true, None::<&str>).unwrap();
        w.str(false, "größe").unwrap();
        let mut r = Reader::new(w.into_bytes());
        for n in numbers {
            assert_eq!(r.varint(), Ok(n));
            assert_eq!(r.varlong(), Ok(i64::from(n) << 20));
            assert_eq!(r.uvarint(), Ok(n.cast_unsigned()));
        }
        assert_eq!(r.varlong(), Ok(i64::MIN));
        assert_eq!(r.str_opt(true), Ok(None));
        assert_eq!(r.str(false).unwrap(), "größe");
        assert_eq!(r.finish(), Ok(()));
    }

    #[test]
    fn oversized_string_is_rejected() {
        let long = "x".repeat(MAX_STRING + 1);
        assert_eq!(Writer::new().str(true, &long), Err(EncodeError::TooLong(MAX_STRING + 1)));
        assert!(Writer::new().str(true, &long[1..]).is_ok());
    }
}
