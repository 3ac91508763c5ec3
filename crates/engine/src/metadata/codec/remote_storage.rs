//! Encodes manifest pointers and the cluster's ownership of remote storage.

use super::DecodeRecordError;
use super::primitives::{Reader, Writer};
use crate::ids::LeaderEpoch;
use crate::metadata::incarnation::ClusterIncarnation;
use crate::tier::{ManifestPointer, ObjectId};

impl Writer<'_> {
    pub(super) fn manifest_pointer(&mut self, pointer: &ManifestPointer) {
        self.i64(pointer.start);
        self.i64(pointer.end);
        self.i64(pointer.cleaned_offset);
        self.i32(pointer.generation);
        self.i32(pointer.epoch.0);
        self.bytes(&pointer.manifest.0.to_be_bytes());
        self.bytes(&pointer.crc.to_be_bytes());
    }

    pub(super) fn incarnation(&mut self, incarnation: Option<ClusterIncarnation>) {
        self.bool(incarnation.is_some());
        if let Some(ClusterIncarnation { number, id }) = incarnation {
            self.bytes(&number.to_be_bytes());
            self.bytes(&id.0);
        }
    }
}

impl Reader<'_> {
    pub(super) fn manifest_pointer(&mut self) -> Result<ManifestPointer, DecodeRecordError> {
        Ok(ManifestPointer {
            start: self.i64("start")?,
            end: self.i64("end")?,
            cleaned_offset: self.i64("cleaned")?,
            generation: self.i32("generation")?,
            epoch: LeaderEpoch(self.i32("epoch")?),
            manifest: self.array("manifest").map(|id| ObjectId(u128::from_be_bytes(id)))?,
            crc: self.array("crc").map(u32::from_be_bytes)?,
        })
    }

    pub(super) fn incarnation(&mut self) -> Result<Option<ClusterIncarnation>, DecodeRecordError> {
        if !self.bool("cluster incarnation")? {
            return Ok(None);
        }
        let number = self.array("cluster incarnation").map(u64::from_be_bytes)?;
        Ok(Some(ClusterIncarnation { number, id: self.uuid("cluster incarnation")? }))
    }
}
