//! What nodes tell each other about their disks, so that a copy of a disk is recognized (ADR 0053).

use super::Tag;
use crate::{DecodeError, Reader, TaggedFields, Uuid, Writer};

/// A point in the life of a data directory. It is on that disk before anybody else learns of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskStamp {
    /// The directory ID.
    pub directory: Uuid,
    /// The broker epoch with which the process first registered.
    pub broker_epoch: i64,
    /// The random ID of the process. A disk and its copy can reach the same epoch.
    pub process: i64,
    /// How often the process has advanced the stamp.
    pub count: i64,
}

impl DiskStamp {
    /// The count with which a peer records that the disk has lost data. No process reaches it.
    pub const LOST: i64 = i64::MAX;

    /// Encodes the stamp.
    pub fn write(&self, writer: &mut Writer) {
        writer.uuid(self.directory);
        writer.i64(self.broker_epoch);
        writer.i64(self.process);
        writer.i64(self.count);
    }

    /// Decodes a stamp.
    ///
    /// # Errors
    /// Fails if too few bytes remain.
    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            directory: reader.uuid()?,
            broker_epoch: reader.i64()?,
            process: reader.i64()?,
            count: reader.i64()?,
        })
    }
}

/// The stamps in a request or a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamps {
    /// The ID of the sender's process.
    pub process: i64,
    /// The sender's stamp, once it has joined the cluster.
    pub own: Option<DiskStamp>,
    /// The last stamp that the sender has seen of the recipient's disk.
    pub seen: Option<DiskStamp>,
    /// In a response: the sender's disk never reached the stamp that the request had `seen`.
    pub is_behind: bool,
}

impl Stamps {
    /// Adds the stamps to a message's fields.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        writer.i64(self.process);
        for stamp in [self.own, self.seen] {
            writer.bool(stamp.is_some());
            if let Some(stamp) = stamp {
                stamp.write(&mut writer);
            }
        }
        writer.bool(self.is_behind);
        fields.add(Tag::Stamps, writer.into_bytes());
    }

    /// Returns the stamps in a message's fields, if it has any.
    pub fn of(fields: &TaggedFields) -> Option<Self> {
        let read_optional = |reader: &mut Reader| match reader.bool()? {
            true => DiskStamp::read(reader).map(Some),
            false => Ok(None),
        };
        let read = |reader: &mut Reader| {
            Ok(Self {
                process: reader.i64()?,
                own: read_optional(reader)?,
                seen: read_optional(reader)?,
                is_behind: reader.bool()?,
            })
        };
        fields.read(Tag::Stamps, read).ok().flatten()
    }
}
