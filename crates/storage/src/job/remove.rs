//! Deletion of a log's old segments, or of a whole partition directory.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use engine::Offset;
use world::Disk;

use crate::partition_log::PartitionLog;
use crate::recover;

/// Deletes the files of segments that the log no longer references, or a whole partition directory.
#[derive(Clone)]
pub struct RemoveJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    /// The base offset and size of each segment, oldest first.
    pub(crate) segments: Vec<(Offset, u64)>,
    /// If the whole directory is deleted, the path to rename it to first.
    pub(crate) deleted_dir: Option<PathBuf>,
    /// A write to the directory that may still be running.
    pub(crate) pending_write: Option<super::WriteJob>,
}

/// The result of a [`RemoveJob`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovedSegments {
    /// The number of deleted segments; 0 if the whole directory was deleted.
    pub segments: usize,
    /// The number of deleted bytes.
    pub bytes: u64,
}

impl RemoveJob {
    /// Returns the total size of the segments to delete.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|(_, size)| size).sum()
    }

    /// Excludes the segments that `log` currently has. After a reset, it may have new segments with
    /// the same base offsets.
    #[must_use]
    pub fn excluding_live_segments(mut self, log: &PartitionLog) -> Self {
        self.segments.retain(|(base, _)| !log.has_segment_at(*base));
        self
    }

    /// Deletes the files. Blocks, so run it on `Pool::Clean`. A directory deletion succeeds once
    /// the rename is durable, even if the contents cannot be removed yet.
    ///
    /// # Errors
    /// Fails on an I/O error. A directory deletion can be retried; other leftovers are removed at
    /// the next startup.
    pub fn run(&self) -> io::Result<RemovedSegments> {
        if let Some(job) = &self.pending_write {
            job.stop();
        }
        let disk = &*self.disk;
        let mut removed = RemovedSegments::default();
        if let Some(deleted_dir) = &self.deleted_dir {
            if disk.exists(&self.dir) {
                disk.rename(&self.dir, deleted_dir)?;
            }
            if disk.exists(deleted_dir) {
                if let Some(parent) = self.dir.parent() {
                    disk.sync_dir(parent)?;
                }
                if let Err(error) = disk.remove_dir_all(deleted_dir) {
                    let path = deleted_dir.display();
                    tracing::warn!(
                        %path,
                        %error,
                        "cannot remove the directory of a deleted partition; will retry at the \
                         next start"
                    );
                    return Ok(removed);
                }
            }
            removed.bytes = self.bytes();
            return Ok(removed);
        }
        // Make the directory entries of the remaining segments durable before deleting any segment.
        disk.sync_dir(&self.dir)?;
        for (base, size) in &self.segments {
            recover::remove_segment(disk, &self.dir, *base)?;
            removed.segments += 1;
            removed.bytes += size;
        }
        let last_base = self.segments.last().map_or(0, |(base, _)| *base);
        // A snapshot at a segment's base offset is only useful for replaying that segment.
        recover::remove_snapshots(disk, &self.dir, |offset| offset <= last_base)?;
        Ok(removed)
    }
}
