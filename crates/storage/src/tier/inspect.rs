//! Rebuilds a remote segment's manifest entry from its object, after the manifest was lost.

use bytes::{Buf, BytesMut};
use engine::LeaderEpoch;
use engine::log::Epochs;
use engine::tier::{ObjectName, RemoteSegment};
use wire::record::batch::Crc32c;
use wire::record::{Batch, Header};

use super::indexes::RemoteSegmentIndexes;
use crate::segment::searchable_max_timestamp;

/// The buffer limit for one batch or the indexes. An object that needs more is corrupt.
const BUFFER_BYTES_MAX: usize = 160 << 20;

/// Derives a manifest entry from the consecutive parts of an object.
pub struct SegmentInspector {
    entry: RemoteSegment,
    epochs: Epochs,
    seen_epochs: Epochs,
    /// Unparsed bytes: an incomplete batch, or the indexes.
    buffer: BytesMut,
    crc: Crc32c,
}

impl SegmentInspector {
    /// Starts inspecting the object `name`, which belongs to a log with these leader epochs.
    pub fn new(name: &ObjectName, epochs: Epochs) -> Self {
        let ObjectName { base, epoch, id, .. } = *name;
        let (end, newest_ms, log_bytes, indexes_bytes, crc) = (base, -1, 0, 0, 0);
        let entry = RemoteSegment {
            base,
            end,
            epoch,
            id,
            newest_ms,
            log_bytes,
            index_bytes: indexes_bytes,
            crc,
        };
        Self {
            entry,
            epochs,
            seen_epochs: Epochs::default(),
            buffer: BytesMut::new(),
            crc: Crc32c::default(),
        }
    }

    /// Consumes the next part, and returns whether the object may still be a valid segment.
    pub fn feed(&mut self, part: &[u8]) -> bool {
        self.crc.update(part);
        self.buffer.extend_from_slice(part);
        while let Ok(batch) = Batch::parse(&self.buffer)
            && batch.verify().is_ok()
        {
            let header = *batch.header();
            if !self.is_valid_next(&header) {
                return false;
            }
            self.seen_epochs.assign(LeaderEpoch(header.leader_epoch), header.base_offset);
            self.entry.end = header.next_offset();
            self.entry.newest_ms = self.entry.newest_ms.max(searchable_max_timestamp(&header));
            self.entry.log_bytes += header.size as u64;
            self.buffer.advance(header.size);
        }
        self.buffer.len() <= BUFFER_BYTES_MAX
    }

    /// Returns the log's leader epochs or, if it has none, those of the consumed batches.
    pub fn epochs(&self) -> &Epochs {
        if self.epochs.latest().is_some() { &self.epochs } else { &self.seen_epochs }
    }

    /// Returns the manifest entry, or `None` unless the consumed parts form a complete segment.
    pub fn finish(self) -> Option<RemoteSegment> {
        let Self { entry, buffer, crc, .. } = self;
        let is_complete = entry.base < entry.end && RemoteSegmentIndexes::decode(&buffer).is_ok();
        if !is_complete {
            return None;
        }
        let indexes_bytes = u32::try_from(buffer.len()).ok()?;
        // If no record has a timestamp, use the time of the upload.
        let newest_ms = if entry.newest_ms >= 0 { entry.newest_ms } else { entry.id.created_ms() };
        Some(RemoteSegment { newest_ms, index_bytes: indexes_bytes, crc: crc.get(), ..entry })
    }

    /// Checks a batch's base offset and leader epoch, which its checksum does not cover.
    fn is_valid_next(&self, header: &Header) -> bool {
        let epoch = self.epochs.epoch_of(header.base_offset);
        header.base_offset >= self.entry.end
            && epoch.is_none_or(|epoch| epoch.0 == header.leader_epoch)
    }
}
