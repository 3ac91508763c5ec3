//! Saves the affected segments in a separate directory before a truncation removes committed
//! records.

use std::io;
use std::path::Path;

use engine::Offset;
use world::OpenMode;

use super::PartitionLog;
use crate::repair::append_range;
use crate::segment::name;

impl PartitionLog {
    /// Moves the segments that have offsets at or above `to` into the directory `aside`. The caller
    /// must truncate the log next. Performs blocking I/O.
    ///
    /// The segment that the truncation shortens is replaced by a copy. The original must not
    /// change, because zero-copy responses in socket buffers may still refer to its pages.
    pub(super) fn set_aside_from(&mut self, to: Offset, aside: &Path) -> io::Result<()> {
        let disk = &*self.disk;
        disk.create_dir_all_synced(aside)?;
        let topic = disk.read(&self.dir.join(name::PARTITION_METADATA))?;
        disk.write_atomic(&aside.join(name::PARTITION_METADATA), &topic)?;
        self.swaps.begin_truncation();
        for (index, segment) in self.segments.iter_mut().enumerate().rev() {
            if segment.end <= to {
                break;
            }
            let [path, target] =
                [self.dir.as_path(), aside].map(|dir| name::file(dir, segment.base, name::LOG));
            if segment.base >= to && index > 0 {
                disk.rename(&path, &target)?;
                continue;
            }
            // Leave room for the writes of other partitions.
            if disk.space(aside)?.available < 2 * segment.size {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let (original, copy) =
                (disk.open(&path, OpenMode::Read)?, disk.open(&target, OpenMode::Create)?);
            copy.set_len(0)?;
            append_range(&*original, 0..original.len()?, &*copy)?;
            copy.sync_data()?;
            disk.sync_dir(aside)?;
            segment.file = None;
            disk.exchange(&target, &path)?;
        }
        disk.sync_dir(aside)?;
        disk.sync_dir(&self.dir)
    }
}
