//! Removes the newest records from the segments, in a job that may block.
//!
//! Index files are truncated lazily, before their next write.

use std::io;
use std::path::Path;

use engine::Offset;
use world::{Disk, File, OpenMode};

use super::{DirChanges, SegmentList};
use crate::recover;
use crate::segment::index_copy;
use crate::segment::lookup::check_entry;
use crate::segment::scan::{Scan, ScanDepth};
use crate::segment::{Segment, name};

impl SegmentList {
    /// Removes the batch that contains `to` and all later ones, and returns the new end offset.
    ///
    /// Returns `None` if `log_start` lies inside a batch that would be removed. The caller must then remove the rest too.
    pub(crate) fn truncate(
        &mut self,
        to: Offset,
        log_start: Offset,
        index_interval: u32,
    ) -> io::Result<Option<Offset>> {
        let (disk, dir) = (&**self.dir.disk(), self.dir.path());
        self.swaps.begin_truncation();
        while self.segments.len() > 1 && self.segments.back().is_some_and(|last| last.base >= to) {
            let removed = self.segments.pop_back().expect("more than one segment remains");
            recover::remove_segment(disk, dir, removed.base)?;
        }
        let segment = self.segments.back_mut().expect("a non-empty log has a segment");
        let file = segment.open(disk, dir)?;
        let mut truncated = part_before(disk, dir, segment, &*file, to, index_interval)?;
        let end = truncated.end;
        if end < log_start {
            return Ok(None);
        }
        file.set_len(truncated.size)?;
        file.sync_data()?;
        // Make the deletions durable. A segment that reappeared after a power loss would be read as
        // a continuation of the log.
        self.dir.sync()?;
        truncated.file = Some(file);
        truncated.last_modified_ms = segment.last_modified_ms;
        truncated.flushed_size = truncated.size;
        truncated.txn_index = segment.txn_index.clone();
        *segment = truncated;
        if segment.txn_index.len() > 0 {
            let path = self.dir.file(segment.base, name::TXN_INDEX);
            let entries = segment.txn_index.view(true).read_entries(disk, &path)?;
            let valid_count = entries.iter().take_while(|entry| entry.last_offset < end).count();
            segment.txn_index.truncate(valid_count);
        }
        self.sync_transaction_indexes()?;
        self.mark_names_dirty(DirChanges::Entries);
        Ok(Some(end))
    }

    /// Writes and syncs pending transaction index entries. This must precede a producer snapshot,
    /// because recovery trusts the index entries below it.
    fn sync_transaction_indexes(&self) -> io::Result<()> {
        for segment in &self.segments {
            let Some(pending) = segment.txn_index.pending_write() else { continue };
            let path = self.dir.file(segment.base, name::TXN_INDEX);
            let file = index_copy::open(&**self.dir.disk(), &path, OpenMode::Create)?;
            pending.write(&*file)?;
            file.sync_data()?;
            self.dir.sync()?;
        }
        Ok(())
    }

    /// Takes over the files of a copy that a job has truncated. A roll that was requested meanwhile stays due.
    pub(crate) fn adopt(&mut self, copy: Self) {
        self.segments = copy.segments;
        self.unsynced = copy.unsynced;
    }

    /// Deletes all segments, newest first.
    pub(crate) fn remove_all(&mut self) -> io::Result<()> {
        self.swaps.begin_truncation();
        while let Some(segment) = self.segments.pop_back() {
            recover::remove_segment(&**self.dir.disk(), self.dir.path(), segment.base)?;
        }
        Ok(())
    }
}

/// Returns the segment's state just before the last indexed batch that ends before `to`, so that
/// only the rest needs scanning. Returns an empty segment if there is no such batch or the index is
/// invalid.
fn rewind_to_index_entry(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    file: &dyn File,
    to: Offset,
) -> io::Result<Segment> {
    let base = segment.base;
    let mut rewound = Segment::new(base, segment.created_ms);
    let offset_entries =
        segment.offset_index.view(true).read_entries(disk, &name::file(dir, base, name::INDEX));
    let time_entries =
        segment.time_index.view(true).read_entries(disk, &name::file(dir, base, name::TIME_INDEX));
    let (Ok(offset_entries), Ok(time_entries)) = (offset_entries, time_entries) else {
        return Ok(rewound);
    };
    let count = offset_entries.partition_point(|entry| base + Offset::from(entry.offset) < to);
    let Some(last) = offset_entries[..count].last() else { return Ok(rewound) };
    if check_entry(file, base, segment.size, *last)?.is_err() {
        return Ok(rewound);
    }
    rewound.offset_index = segment.offset_index.clone();
    rewound.offset_index.truncate(count);
    let count = time_entries.partition_point(|entry| entry.offset <= last.offset);
    rewound.time_index = segment.time_index.clone();
    rewound.time_index.truncate(count);
    rewound.first_timestamp = segment.first_timestamp;
    rewound.resume_at(*last, time_entries[..count].last().copied());
    Ok(rewound)
}

/// Describes the batches of a segment that a truncation to `to` leaves. `interval` is that of the index.
pub(super) fn part_before(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    file: &dyn File,
    to: Offset,
    interval: u32,
) -> io::Result<Segment> {
    let mut truncated = rewind_to_index_entry(disk, dir, segment, file, to)?;
    let offsets = segment.base..segment.end;
    let mut scan = Scan::new(file, truncated.size, segment.size, offsets, ScanDepth::Headers);
    while let Ok(scanned) = scan.step()? {
        if scanned.header.last_offset() >= to {
            break;
        }
        truncated.record_batch(&scanned.header, interval);
    }
    Ok(truncated)
}
