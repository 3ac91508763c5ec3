//! Encodes drains and the disruption lease.

use super::DecodeRecordError;
use super::primitives::{Reader, Writer};
use crate::metadata::image::{Drain, Lease};

const DRAIN_NONE: u8 = 0;
const DRAIN_LEADERSHIP: u8 = 1;
const DRAIN_ALL: u8 = 2;

impl Writer<'_> {
    pub(super) fn drain(&mut self, drain: Option<Drain>) {
        self.u8(match drain {
            None => DRAIN_NONE,
            Some(Drain::Leadership) => DRAIN_LEADERSHIP,
            Some(Drain::All) => DRAIN_ALL,
        });
    }

    pub(super) fn lease(&mut self, lease: Option<&Lease>) {
        self.bool(lease.is_some());
        if let Some(Lease { broker, holder, ttl_ms }) = lease {
            self.i32(broker.0);
            self.string(holder);
            self.i64(*ttl_ms);
        }
    }
}

impl Reader<'_> {
    pub(super) fn drain(&mut self) -> Result<Option<Drain>, DecodeRecordError> {
        match self.u8("drain")? {
            DRAIN_NONE => Ok(None),
            DRAIN_LEADERSHIP => Ok(Some(Drain::Leadership)),
            DRAIN_ALL => Ok(Some(Drain::All)),
            _ => Err(DecodeRecordError::Invalid { field: "drain" }),
        }
    }

    pub(super) fn lease(&mut self) -> Result<Option<Lease>, DecodeRecordError> {
        if !self.bool("lease")? {
            return Ok(None);
        }
        let (broker, holder) = (self.broker_id("broker")?, self.string("holder")?);
        Ok(Some(Lease { broker, holder, ttl_ms: self.i64("time to live")? }))
    }
}
