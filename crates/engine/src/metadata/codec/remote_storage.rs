//! Encodes manifest pointers and the cluster's ownership of remote storage.

use super::DecodeRecordError;
use super::primitives::{Reader, Writer};
use crate::ids::LeaderEpoch;
use crate::metadata::lives::Life;
use crate::tier::{ObjectId, Tier};

impl Writer<'_> {
    pub(super) fn tier(&mut self, tier: &Tier) {
        self.i64(tier.start);
        self.i64(tier.end);
        self.i64(tier.cleaned);
        self.i32(tier.generation);
        self.i32(tier.epoch.0);
        self.bytes(&tier.manifest.0.to_be_bytes());
        self.bytes(&tier.crc.to_be_bytes());
    }

    pub(super) fn life(&mut self, life: Option<Life>) {
        self.bool(life.is_some());
        if let Some(Life { number, id }) = life {
            self.bytes(&number.to_be_bytes());
            self.bytes(&id.0);
        }
    }
}

impl Reader<'_> {
    pub(super) fn tier(&mut self) -> Result<Tier, DecodeRecordError> {
        Ok(Tier {
            start: self.i64("start")?,
            end: self.i64("end")?,
            cleaned: self.i64("cleaned")?,
            generation: self.i32("generation")?,
            epoch: LeaderEpoch(self.i32("epoch")?),
            manifest: self.array("manifest").map(|id| ObjectId(u128::from_be_bytes(id)))?,
            crc: self.array("crc").map(u32::from_be_bytes)?,
        })
    }

    pub(super) fn life(&mut self) -> Result<Option<Life>, DecodeRecordError> {
        if !self.bool("life")? {
            return Ok(None);
        }
        let number = self.array("life").map(u64::from_be_bytes)?;
        Ok(Some(Life { number, id: self.uuid("life")? }))
    }
}
