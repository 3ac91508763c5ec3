//! A cursor over a borrowed frame, with the same limits as [`crate::Reader`].

use std::ops::Range;

use super::TopicRef;
use crate::codec::{MAX_ELEMENTS, MAX_STRING, MAX_TAGS};
use crate::{DecodeError, Uuid};

/// A read position in a frame. Cheap to copy, so a visitor can save a position and return to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor<'a> {
    frame: &'a [u8],
    position: usize,
    flexible: bool,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(frame: &'a [u8], position: usize, flexible: bool) -> Self {
        Self { frame, position: position.min(frame.len()), flexible }
    }

    /// Skips the next `len` bytes and returns their range.
    fn range(&mut self, len: usize) -> Result<Range<usize>, DecodeError> {
        let remaining = self.frame.len() - self.position;
        if len > remaining {
            return Err(DecodeError::UnexpectedEnd { needed: len, remaining });
        }
        let start = self.position;
        self.position += len;
        Ok(start..self.position)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let range = self.range(N)?;
        Ok(self.frame[range].try_into().expect("the range has N bytes"))
    }

    pub(super) fn i8(&mut self) -> Result<i8, DecodeError> {
        Ok(i8::from_be_bytes(self.array()?))
    }

    pub(super) fn i16(&mut self) -> Result<i16, DecodeError> {
        Ok(i16::from_be_bytes(self.array()?))
    }

    pub(super) fn i32(&mut self) -> Result<i32, DecodeError> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub(super) fn i64(&mut self) -> Result<i64, DecodeError> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    pub(super) fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid(self.array()?))
    }

    fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for index in 0..5 {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            if index == 4 && bits > 0x0f {
                return Err(DecodeError::VarintOverflow);
            }
            value |= bits << (7 * index);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintOverflow)
    }

    fn len(&mut self) -> Result<Option<usize>, DecodeError> {
        if self.flexible {
            return Ok((self.uvarint()? as usize).checked_sub(1));
        }
        match self.i32()? {
            -1 => Ok(None),
            len => usize::try_from(len)
                .map(Some)
                .map_err(|_| DecodeError::InvalidLength(i64::from(len))),
        }
    }

    /// Reads the length of an array whose elements take at least `element_min_bytes` bytes each.
    pub(super) fn count(&mut self, element_min: usize) -> Result<usize, DecodeError> {
        let count = self.len()?.ok_or(DecodeError::UnexpectedNull)?;
        if count > MAX_ELEMENTS {
            return Err(DecodeError::TooMany { found: count, limit: MAX_ELEMENTS });
        }
        let (needed, remaining) = (count * element_min, self.frame.len() - self.position);
        if needed > remaining {
            return Err(DecodeError::UnexpectedEnd { needed, remaining });
        }
        Ok(count)
    }

    /// Reads a nullable string.
    pub(super) fn str_opt(&mut self) -> Result<Option<&'a str>, DecodeError> {
        let len = if self.flexible {
            (self.uvarint()? as usize).checked_sub(1)
        } else {
            match self.i16()? {
                -1 => None,
                len => Some(
                    usize::try_from(len).map_err(|_| DecodeError::InvalidLength(i64::from(len)))?,
                ),
            }
        };
        let Some(len) = len else { return Ok(None) };
        if len > MAX_STRING {
            return Err(DecodeError::TooMany { found: len, limit: MAX_STRING });
        }
        let range = self.range(len)?;
        let text = std::str::from_utf8(&self.frame[range]);
        text.map(Some).map_err(|_| DecodeError::InvalidUtf8)
    }

    /// Reads a string.
    pub(super) fn str(&mut self) -> Result<&'a str, DecodeError> {
        self.str_opt()?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Skips nullable bytes and returns their range in the frame.
    pub(super) fn bytes_opt(&mut self) -> Result<Option<Range<usize>>, DecodeError> {
        match self.len()? {
            None => Ok(None),
            Some(len) => self.range(len).map(Some),
        }
    }

    /// Reads a topic name, or a topic ID from version 13.
    pub(super) fn topic(&mut self, version: i16) -> Result<TopicRef<'a>, DecodeError> {
        if version >= 13 { self.uuid().map(TopicRef::Id) } else { self.str().map(TopicRef::Name) }
    }

    /// Reads a struct's tagged fields, calling `field` with a cursor over the content of each. Must
    /// be called at the end of every struct. Does nothing in non-flexible versions.
    pub(super) fn tags(
        &mut self,
        mut field: impl FnMut(u32, &mut Self) -> Result<TagOutcome, DecodeError>,
    ) -> Result<(), DecodeError> {
        if !self.flexible {
            return Ok(());
        }
        let count = self.uvarint()? as usize;
        if count > MAX_TAGS {
            return Err(DecodeError::TooMany { found: count, limit: MAX_TAGS });
        }
        for _ in 0..count {
            let tag = self.uvarint()?;
            let len = self.uvarint()? as usize;
            let content = self.range(len)?;
            let mut inner = Self::new(&self.frame[..content.end], content.start, true);
            if field(tag, &mut inner)? == TagOutcome::Parsed {
                inner.finish()?;
            }
        }
        Ok(())
    }

    /// Skips all tagged fields of a struct.
    pub(super) fn skip_tags(&mut self) -> Result<(), DecodeError> {
        self.tags(|_, _| Ok(TagOutcome::Skipped))
    }

    /// Fails if unread bytes remain.
    pub(super) fn finish(&self) -> Result<(), DecodeError> {
        match self.frame.len() - self.position {
            0 => Ok(()),
            remaining => Err(DecodeError::TrailingBytes(remaining)),
        }
    }
}

/// Whether a tagged field was parsed or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TagOutcome {
    Parsed,
    Skipped,
}
