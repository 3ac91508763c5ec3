//! Flush jobs. A flush writes the indexes, syncs the segments, and then writes the files that
//! depend on both.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::{Offset, TopicId};
use world::{Disk, File, OpenMode};

use crate::error::{FlushError, is_full};
use crate::journal::{Journal, WrittenRuns};
use crate::log_dir::Checkpoint;
use crate::partition_log::unreplicated;
use crate::segment::index::PendingWrite;
use crate::segment::index_copy;
use crate::segment::name;

/// Writes indexes and syncs the data appended since the previous flush.
pub struct FlushJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) journal: Arc<Journal>,
    /// The journal's runs that end with this flush.
    pub(crate) written_runs: Vec<WrittenRuns>,
    pub(crate) dir: PathBuf,
    /// Set if the directory is new, in which case `partition.metadata` must be synced.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) logs: Vec<(PathBuf, Option<Arc<dyn File>>)>,
    pub(crate) indexes: Vec<IndexWrite>,
    /// Files, and how many of their first bytes to drop from the page cache afterwards.
    pub(crate) evictions: Vec<(Arc<dyn File>, u64)>,
    pub(crate) snapshots: Vec<(Offset, Vec<u8>)>,
    pub(crate) epochs: Option<String>,
    pub(crate) sync_dir: bool,
    pub(crate) sync_parent: bool,
    pub(crate) receipt: FlushReceipt,
}

/// A pending write to an index file, and whether the file must be synced.
pub(crate) struct IndexWrite {
    pub path: PathBuf,
    pub pending: Option<PendingWrite>,
    pub sync: bool,
}

impl IndexWrite {
    /// Writes the pending entries and returns the file. An empty index has no file, so it is
    /// removed instead.
    fn write(&self, disk: &dyn Disk) -> io::Result<Option<Arc<dyn File>>> {
        if self.pending.as_ref().is_some_and(PendingWrite::is_empty) {
            index_copy::remove(disk, &self.path)?;
            return Ok(None);
        }
        let file = index_copy::open(disk, &self.path, OpenMode::Create)?;
        if let Some(pending) = &self.pending {
            pending.write(&*file)?;
        }
        Ok(Some(file))
    }
}

/// The offsets and segments that a completed flush covered.
#[derive(Debug, Default)]
pub struct FlushReceipt {
    pub(crate) end: Offset,
    pub(crate) segments: Vec<FlushedSegment>,
}

/// The part of one segment that a flush covered.
#[derive(Debug)]
pub(crate) struct FlushedSegment {
    pub base: Offset,
    pub size: u64,
    pub offset_entries: usize,
    pub time_entries: usize,
    pub aborted_entries: usize,
    pub indexes_synced: bool,
}

impl FlushJob {
    /// Runs the flush. Performs blocking I/O. Pass the receipt to [`crate::PartitionLog::complete_flush`].
    ///
    /// # Errors
    /// An error is fatal unless the disk was full ([`FlushError::is_full`]). The caller must then
    /// call [`crate::PartitionLog::fail`] and take the log directory offline.
    pub fn run(&mut self) -> Result<FlushReceipt, FlushError> {
        self.write_runs()?;
        let disk = &*self.disk;
        if let Some(topic_id) = self.topic_id {
            let path = self.dir.join(name::PARTITION_METADATA);
            let result = if disk.exists(&path) {
                sync(disk, &path, None)
            } else {
                disk.write_atomic(&path, name::metadata_text(topic_id).as_bytes())
            };
            result.map_err(|error| flush_error(&path, error))?;
        }
        for index in &self.indexes {
            // The segment, or its whole directory, may have been deleted in the meantime.
            let result = index.write(disk).and_then(|file| match file {
                Some(file) if index.sync => make_sync_error_fatal(file.sync_data()),
                _ => Ok(()),
            });
            ignore_not_found(result).map_err(|error| flush_error(&index.path, error))?;
        }
        for (path, file) in &self.logs {
            sync(disk, path, file.as_ref()).map_err(|error| flush_error(path, error))?;
        }
        let is_txn_index = |it: &IndexWrite| it.path.extension() == Some(name::TXN_INDEX.as_ref());
        if !self.snapshots.is_empty() && self.indexes.iter().any(is_txn_index) {
            // A producer snapshot must not become durable before the directory entries of the
            // transaction indexes for earlier offsets.
            make_sync_error_fatal(disk.sync_dir(&self.dir))
                .map_err(|error| flush_error(&self.dir, error))?;
        }
        for (offset, bytes) in &self.snapshots {
            let path = name::file(&self.dir, *offset, name::SNAPSHOT);
            disk.write_atomic(&path, bytes).map_err(|error| flush_error(&path, error))?;
        }
        if let Some(epochs) = &self.epochs {
            let path = self.dir.join(name::EPOCHS);
            disk.write_atomic(&path, epochs.as_bytes())
                .map_err(|error| flush_error(&path, error))?;
        }
        if self.sync_dir {
            make_sync_error_fatal(disk.sync_dir(&self.dir))
                .map_err(|error| flush_error(&self.dir, error))?;
        }
        if self.sync_parent
            && let Some(parent) = self.dir.parent()
        {
            make_sync_error_fatal(disk.sync_dir(parent))
                .map_err(|error| flush_error(parent, error))?;
        }
        self.end_runs()?;
        Ok(self.finish())
    }

    fn write_runs(&mut self) -> Result<(), FlushError> {
        self.written_runs.clear();
        for (path, _) in &self.logs {
            let written =
                self.journal.before_flush(path).map(|runs| self.written_runs.extend(runs));
            ignore_not_found(written).map_err(|error| flush_error(path, error))?;
        }
        Ok(())
    }

    fn end_runs(&self) -> Result<(), FlushError> {
        let ended = self.written_runs.iter().try_for_each(|runs| self.journal.end_runs(runs));
        ended.map_err(|error| flush_error(&self.journal.path(), error))
    }

    fn finish(&mut self) -> FlushReceipt {
        for (file, len) in self.evictions.drain(..) {
            file.drop_cached(0, len);
        }
        std::mem::take(&mut self.receipt)
    }

    /// Like [`Self::run`], but flushes many logs on the volume that holds `root` with at most two
    /// syncs of the whole volume. With thousands of dirty logs, syncing each file takes minutes.
    ///
    /// # Errors
    /// As for [`Self::run`]. An error applies to all jobs.
    pub fn run_all(jobs: &mut [Self], root: &Path) -> Result<Vec<FlushReceipt>, FlushError> {
        let Some(disk) = jobs.first().map(|job| Arc::clone(&job.disk)) else {
            return Ok(Vec::new());
        };
        let mut replacements = Vec::new();
        for job in &mut *jobs {
            job.write_runs()?;
            replacements.extend(job.write_unsynced()?);
        }
        match disk.sync_volume(root) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                return jobs.iter_mut().map(Self::run).collect();
            }
            result => make_sync_error_fatal(result).map_err(|error| flush_error(root, error))?,
        }
        for (path, file) in jobs.iter().flat_map(|job| &job.logs) {
            if let Some(file) = file {
                make_sync_error_fatal(file.check_writeback())
                    .map_err(|error| flush_error(path, error))?;
            }
        }
        // The segments are durable, so the files that depend on them can become visible.
        for Replacement { temp_path, path } in &replacements {
            ignore_not_found(disk.rename(temp_path, path))
                .map_err(|error| flush_error(path, error))?;
        }
        if !replacements.is_empty() {
            make_sync_error_fatal(disk.sync_volume(root))
                .map_err(|error| flush_error(root, error))?;
        }
        jobs.iter().try_for_each(Self::end_runs)?;
        Ok(jobs.iter_mut().map(Self::finish).collect())
    }

    /// Writes all files without syncing. Returns the temporary files to rename after the sync.
    fn write_unsynced(&self) -> Result<Vec<Replacement>, FlushError> {
        let disk = &*self.disk;
        for index in &self.indexes {
            let result = index.write(disk).map(drop);
            ignore_not_found(result).map_err(|error| flush_error(&index.path, error))?;
        }
        let metadata = self.dir.join(name::PARTITION_METADATA);
        let metadata = match self.topic_id {
            Some(id) if !disk.exists(&metadata) => {
                Some((metadata, name::metadata_text(id).into_bytes()))
            }
            _ => None,
        };
        let snapshots = self
            .snapshots
            .iter()
            .map(|(offset, bytes)| (name::file(&self.dir, *offset, name::SNAPSHOT), bytes.clone()));
        let epochs = self
            .epochs
            .as_ref()
            .map(|epochs| (self.dir.join(name::EPOCHS), epochs.clone().into_bytes()));
        let mut replacements = Vec::new();
        for (path, bytes) in metadata.into_iter().chain(snapshots).chain(epochs) {
            let mut temp_path = path.clone().into_os_string();
            temp_path.push(".tmp");
            let temp_path = PathBuf::from(temp_path);
            let result = disk.open(&temp_path, OpenMode::Create).and_then(|file| {
                file.set_len(0)?;
                file.write_all_at(&[IoSlice::new(&bytes)], 0)
            });
            ignore_not_found(result).map_err(|error| flush_error(&path, error))?;
            replacements.push(Replacement { temp_path, path });
        }
        Ok(replacements)
    }
}

/// A temporary file and the path that it replaces.
struct Replacement {
    temp_path: PathBuf,
    path: PathBuf,
}

pub(super) fn sync(disk: &dyn Disk, path: &Path, file: Option<&Arc<dyn File>>) -> io::Result<()> {
    match file {
        Some(file) => make_sync_error_fatal(file.sync_data()),
        None => {
            let file = disk.open(path, OpenMode::Write);
            ignore_not_found(file.and_then(|file| make_sync_error_fatal(file.sync_data())))
        }
    }
}

/// Converts a disk-full error from a sync into a fatal error. A write can be retried, but a sync
/// cannot: the kernel reports the error once and marks the pages clean, so the next sync succeeds
/// without writing them.
pub(super) fn make_sync_error_fatal(result: io::Result<()>) -> io::Result<()> {
    result.map_err(|error| if is_full(&error) { io::Error::other(error) } else { error })
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

pub(super) fn flush_error(path: &Path, source: io::Error) -> FlushError {
    FlushError { path: path.to_owned(), source }
}

/// Flushes a log completely, with its indexes and a producer snapshot, so that it can be reopened
/// without a scan.
pub struct CloseJob {
    /// The file that ends in the padding of direct writes, and its length without it.
    pub(crate) padded: Option<(PathBuf, u64)>,
    /// The final flush, or an error if the log had already failed.
    pub(crate) flush: Result<FlushJob, FlushError>,
    pub(crate) checkpoint: Checkpoint,
    pub(crate) unreplicated_end: Option<Offset>,
}

impl CloseJob {
    /// Runs the final flush. Performs blocking I/O. Pass the checkpoint to [`crate::LogDir::close`].
    ///
    /// # Errors
    /// Fails like [`FlushJob::run`], or if the log had already failed. The shutdown is then not
    /// clean, and [`crate::LogDir::close`] must not be called.
    pub fn run(self) -> Result<Checkpoint, FlushError> {
        let mut flush = self.flush?;
        if let Some((path, size)) = &self.padded {
            let result =
                flush.disk.open(path, OpenMode::Write).and_then(|file| file.set_len(*size));
            ignore_not_found(result).map_err(|error| flush_error(path, error))?;
        }
        flush.run()?;
        if let Some(end) = self.unreplicated_end {
            tracing::warn!(
                partition = %self.checkpoint.partition, from = self.checkpoint.high_watermark, to = end,
                "no other replica has confirmed records that were written with acks=1; hint: start this broker first"
            );
            unreplicated::store(&*flush.disk, &flush.dir, end)
                .map_err(|error| flush_error(&flush.dir, error))?;
        }
        Ok(self.checkpoint)
    }
}
