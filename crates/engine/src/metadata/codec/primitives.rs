//! Encodes the numbers, strings and lists that records consist of.

use std::sync::Arc;

use super::{DecodeRecordError, VERSION};
use crate::ids::BrokerId;

pub(super) struct Writer<'a> {
    pub(super) out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    pub(super) fn header(&mut self, kind: u8) {
        self.bytes(&[kind, VERSION]);
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    pub(super) fn u8(&mut self, number: u8) {
        self.out.push(number);
    }

    pub(super) fn bool(&mut self, value: bool) {
        self.u8(u8::from(value));
    }

    pub(super) fn i32(&mut self, number: i32) {
        self.bytes(&number.to_be_bytes());
    }

    pub(super) fn i64(&mut self, number: i64) {
        self.bytes(&number.to_be_bytes());
    }

    pub(super) fn len(&mut self, len: usize) {
        let len = u32::try_from(len).expect("a request, and so a record, is below 2 GiB");
        self.bytes(&len.to_be_bytes());
    }

    pub(super) fn string(&mut self, value: &str) {
        self.len(value.len());
        self.bytes(value.as_bytes());
    }

    pub(super) fn optional_string(&mut self, value: Option<&str>) {
        self.bool(value.is_some());
        if let Some(value) = value {
            self.string(value);
        }
    }

    pub(super) fn broker_ids(&mut self, ids: &[BrokerId]) {
        self.len(ids.len());
        for id in ids {
            self.i32(id.0);
        }
    }
}

pub(super) struct Reader<'a> {
    pub(super) remaining: &'a [u8],
}

type Field = &'static str;

impl<'a> Reader<'a> {
    pub(super) fn take(&mut self, len: usize, field: Field) -> Result<&'a [u8], DecodeRecordError> {
        let (taken, rest) =
            self.remaining.split_at_checked(len).ok_or(DecodeRecordError::Truncated { field })?;
        self.remaining = rest;
        Ok(taken)
    }

    pub(super) fn array<const N: usize>(
        &mut self,
        field: Field,
    ) -> Result<[u8; N], DecodeRecordError> {
        let (taken, rest) =
            self.remaining.split_first_chunk().ok_or(DecodeRecordError::Truncated { field })?;
        self.remaining = rest;
        Ok(*taken)
    }

    pub(super) fn u8(&mut self, field: Field) -> Result<u8, DecodeRecordError> {
        self.array(field).map(u8::from_be_bytes)
    }

    pub(super) fn bool(&mut self, field: Field) -> Result<bool, DecodeRecordError> {
        match self.u8(field)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(DecodeRecordError::Invalid { field }),
        }
    }

    pub(super) fn i16(&mut self, field: Field) -> Result<i16, DecodeRecordError> {
        self.array(field).map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self, field: Field) -> Result<i32, DecodeRecordError> {
        self.array(field).map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self, field: Field) -> Result<i64, DecodeRecordError> {
        self.array(field).map(i64::from_be_bytes)
    }

    pub(super) fn uuid(&mut self, field: Field) -> Result<wire::Uuid, DecodeRecordError> {
        self.array(field).map(wire::Uuid)
    }

    /// Reads a list length, and checks that the input has at least `min_element_bytes` for each
    /// element.
    pub(super) fn len(
        &mut self,
        min_element_bytes: usize,
        field: Field,
    ) -> Result<usize, DecodeRecordError> {
        let len = self.array(field).map(u32::from_be_bytes)? as usize;
        match len.checked_mul(min_element_bytes) {
            Some(bytes) if bytes <= self.remaining.len() => Ok(len),
            _ => Err(DecodeRecordError::Truncated { field }),
        }
    }

    pub(super) fn string(&mut self, field: Field) -> Result<Arc<str>, DecodeRecordError> {
        let len = self.len(1, field)?;
        let value = std::str::from_utf8(self.take(len, field)?);
        value.map(Arc::from).map_err(|_| DecodeRecordError::Invalid { field })
    }

    pub(super) fn optional_string(
        &mut self,
        field: Field,
    ) -> Result<Option<Arc<str>>, DecodeRecordError> {
        if self.bool(field)? { self.string(field).map(Some) } else { Ok(None) }
    }

    pub(super) fn broker_id(&mut self, field: Field) -> Result<BrokerId, DecodeRecordError> {
        match self.i32(field)? {
            id if id >= 0 => Ok(BrokerId(id)),
            _ => Err(DecodeRecordError::Invalid { field }),
        }
    }

    pub(super) fn broker_ids(&mut self, field: Field) -> Result<Vec<BrokerId>, DecodeRecordError> {
        let len = self.len(size_of::<i32>(), field)?;
        (0..len).map(|_| self.broker_id(field)).collect()
    }
}
