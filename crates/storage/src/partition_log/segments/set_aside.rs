//! Saves the affected batches in a separate directory before a truncation removes committed
//! records.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use engine::Offset;
use world::{Disk, File, OpenMode};

use super::SegmentList;
use super::truncate::part_before;
use crate::repair::append_range;
use crate::segment::name;
use crate::segment::scan::{Scan, ScanDepth};

/// The room that a large copy leaves for the writes of other partitions.
const HEADROOM_BYTES: u64 = 64 << 20;

impl SegmentList {
    /// Saves the batches that have offsets at or above `to` in the directory `aside`. The caller
    /// must truncate the log next. Performs blocking I/O.
    pub(crate) fn set_aside_from(
        &mut self,
        to: Offset,
        aside: &Path,
        index_interval: u32,
    ) -> io::Result<()> {
        let disk = &**self.dir.disk();
        disk.create_dir_all_synced(aside)?;
        let topic = disk.read(&self.dir.path().join(name::PARTITION_METADATA))?;
        disk.write_atomic(&aside.join(name::PARTITION_METADATA), &topic)?;
        self.swaps.begin_truncation();
        let saved = self.save_segments(to, aside, index_interval);
        // Even after a failure, some segments may have moved.
        self.sync_dirs(aside)?;
        saved
    }

    fn sync_dirs(&self, aside: &Path) -> io::Result<()> {
        self.dir.disk().sync_dir(aside)?;
        self.dir.sync()
    }

    fn save_segments(&mut self, to: Offset, aside: &Path, index_interval: u32) -> io::Result<()> {
        for (index, segment) in self.segments.iter().enumerate().rev() {
            if segment.end <= to {
                break;
            }
            if segment.base < to || index == 0 {
                return self.split_segment(index, to, aside, index_interval);
            }
            let [path, target] =
                [self.dir.path(), aside].map(|dir| name::file(dir, segment.base, name::LOG));
            self.dir.disk().rename(&path, &target)?;
        }
        Ok(())
    }

    /// Saves the end of a segment, and gives the segment a new file with the part that stays. The original must
    /// not change, because zero-copy responses in socket buffers may still refer to its pages.
    fn split_segment(
        &mut self,
        index: usize,
        to: Offset,
        aside: &Path,
        index_interval: u32,
    ) -> io::Result<()> {
        let disk = &**self.dir.disk();
        let segment = &self.segments[index];
        let path = self.dir.file(segment.base, name::LOG);
        let original = disk.open(&path, OpenMode::Read)?;
        let kept = part_before(disk, self.dir.path(), segment, &*original, to, index_interval)?;
        let end_copy = copy_durably(
            disk,
            &*original,
            kept.size..segment.size,
            &name::file(aside, kept.end, name::LOG),
        );
        self.sync_dirs(aside)?;
        // Recovery deletes a leftover with this extension.
        let replacement = path.with_added_extension("tmp");
        match (end_copy, copy_durably(disk, &*original, 0..kept.size, &replacement)) {
            (Ok(()), Ok(())) => {}
            (Ok(()), Err(error)) => {
                tracing::warn!(path = %path.display(), %error, "cannot copy a segment; truncating it in place");
                return Ok(());
            }
            // Moving the file needs no free space. It is the second choice, because a crash before the next rename leaves the
            // log without this segment, which is then replicated again.
            (Err(_), Ok(())) => {
                disk.rename(&path, &name::file(aside, segment.base, name::LOG))?;
                disk.sync_dir(aside)?;
            }
            (Err(_), Err(_)) => return self.move_in_pieces(index, kept.size, aside),
        }
        let segment = &mut self.segments[index];
        segment.file = None;
        disk.rename(&replacement, &path)?;
        segment.size = kept.size;
        Ok(())
    }

    /// Saves a segment's batches from the position `from` on, with room for only a part of them. Each piece becomes a
    /// file, last one first, and is then cut off the segment.
    fn move_in_pieces(&mut self, index: usize, from: u64, aside: &Path) -> io::Result<()> {
        let disk = &**self.dir.disk();
        let segment = &mut self.segments[index];
        let file = segment.open(disk, self.dir.path())?;
        let piece_bytes = disk.space(aside)?.available / 4;
        let mut first_offsets = BTreeMap::new();
        let mut scan =
            Scan::new(&*file, from, segment.size, segment.base..segment.end, ScanDepth::Headers);
        let mut position = from;
        while let Ok(scanned) = scan.step()? {
            if first_offsets
                .last_key_value()
                .is_none_or(|(start, _)| scan.position() - start > piece_bytes)
            {
                first_offsets.insert(position, scanned.header.base_offset);
            }
            position = scan.position();
        }
        for (start, offset) in first_offsets.into_iter().rev() {
            copy_durably(disk, &*file, start..segment.size, &name::file(aside, offset, name::LOG))?;
            disk.sync_dir(aside)?;
            file.set_len(start)?;
            segment.size = start;
            file.sync_data()?;
        }
        Ok(())
    }
}

/// Copies a part of a file and syncs it. A failure leaves no partial copy.
fn copy_durably(disk: &dyn Disk, from: &dyn File, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    let len = bytes.end - bytes.start;
    if disk.space(to.parent().unwrap_or(to))?.available < len + len.min(HEADROOM_BYTES) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let copy = disk.open(to, OpenMode::Create)?;
    let result = copy
        .set_len(0)
        .and_then(|()| append_range(from, bytes, &*copy))
        .and_then(|()| copy.sync_data());
    if result.is_err() {
        // The caller reports the first error.
        let _ = disk.remove_file(to);
    }
    result
}
