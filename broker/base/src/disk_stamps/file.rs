//! The file `disk-history`, which is overwritten in place.
//!
//! ```text
//! version u8 │ length u16 │ crc32c u32 │ file ID │ may be a copy │ known from │ own stamps │ other nodes' stamps
//! ```
//!
//! A missing or empty file is an empty history. An unreadable one, as after a torn write, is an
//! unknown history, which never makes its disk look like a copy.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::Path;

use bytes::Bytes;
use engine::BrokerId;
use engine::disk_history::DiskHistory;
use wire::private::stamps::DiskStamp;
use wire::record::batch::crc32c;
use wire::{DecodeError, Reader, Writer};
use world::{Disk, OpenMode};

/// The file's name in the data directory.
pub const FILE: &str = "disk-history";
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 7;
/// The file's size is a multiple of this, so that a full disk rarely keeps it from growing.
const BLOCK_BYTES: usize = 4096;
/// Only whole pages leave the page cache.
const PAGE_BYTES_MAX: u64 = 64 << 10;

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    /// The [`Disk::file_id`] of the data directory, or 0 if it is unknown.
    pub(super) file_id: u64,
    /// Whether a process started on this disk as on a snapshot, and the bucket has not shown since
    /// that no original runs.
    pub(super) may_be_copy: bool,
    pub(super) history: DiskHistory,
    /// The last stamp that this node has seen of each other node's disk.
    pub(super) seen: BTreeMap<BrokerId, DiskStamp>,
}

impl Content {
    pub(super) fn unknown() -> Self {
        Self { history: DiskHistory::UNKNOWN, ..Self::default() }
    }

    fn encode(&self) -> Vec<u8> {
        let count = |len: usize| i16::try_from(len).expect("the lists are bounded");
        let mut writer = Writer::new();
        writer.i64(self.file_id.cast_signed());
        writer.bool(self.may_be_copy);
        writer.i64(self.history.known_from);
        writer.i16(count(self.history.stamps.len()));
        self.history.stamps.iter().for_each(|stamp| stamp.write(&mut writer));
        writer.i16(count(self.seen.len()));
        for (id, stamp) in &self.seen {
            writer.i32(id.0);
            stamp.write(&mut writer);
        }
        let body = writer.into_bytes();
        let length = u16::try_from(body.len()).expect("the lists are bounded");
        let mut bytes =
            [&[VERSION][..], &length.to_be_bytes(), &crc32c(&body).to_be_bytes(), &body].concat();
        bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES), 0);
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let ([version, high, low, crc @ ..], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let body = rest.get(..usize::from(u16::from_be_bytes([*high, *low])))?;
        if *version != VERSION || crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let read = |reader: &mut Reader| -> Result<Self, DecodeError> {
            let file_id = reader.i64()?.cast_unsigned();
            let may_be_copy = reader.bool()?;
            let known_from = reader.i64()?;
            let stamps = (0..reader.i16()?).map(|_| DiskStamp::read(reader));
            let history = DiskHistory { known_from, stamps: stamps.collect::<Result<_, _>>()? };
            let seen =
                (0..reader.i16()?).map(|_| Ok((BrokerId(reader.i32()?), DiskStamp::read(reader)?)));
            Ok(Self {
                file_id,
                may_be_copy,
                history,
                seen: seen.collect::<Result<_, DecodeError>>()?,
            })
        };
        read(&mut Reader::new(Bytes::copy_from_slice(body))).ok()
    }

    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE);
        let bytes = if disk.exists(&path) { disk.read(&path)? } else { Vec::new() };
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        Ok(Self::decode(&bytes).unwrap_or_else(Self::unknown))
    }

    /// Writes and syncs the file. It is then read from the device, so that this also probes reads.
    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let file = disk.open(&dir.join(FILE), OpenMode::Create)?;
        file.write_all_at(&[IoSlice::new(&self.encode())], 0)?;
        file.sync_data()?;
        file.drop_cached(0, PAGE_BYTES_MAX);
        if !file.is_resident(0, 1) {
            // Only the time counts. Reads of records report their own errors.
            let _ = file.read_at(&mut [0], 0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_round_trips_and_every_flipped_bit_is_noticed() {
        let stamp =
            DiskStamp { directory: wire::Uuid([1; 16]), broker_epoch: 3, process: -4, count: 5 };
        let content = Content {
            file_id: u64::MAX,
            may_be_copy: true,
            history: DiskHistory { known_from: 2, stamps: vec![stamp; 2] },
            seen: [(BrokerId(7), stamp)].into(),
        };
        let bytes = content.encode();
        assert_eq!((Content::decode(&bytes), bytes.len()), (Some(content), BLOCK_BYTES));
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        for bit in 0..used * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Content::decode(&damaged), None, "bit {bit}");
        }
    }
}
