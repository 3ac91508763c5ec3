//! The sync that acknowledgements wait for, if records have bypassed the journal.

use std::path::PathBuf;
use std::sync::Arc;

use engine::Offset;
use world::{Disk, File};

use super::flush::{flush_error, make_sync_error_fatal, sync};
use crate::error::FlushError;

/// Syncs a log's records and the names of their files, which needs no free space. It leaves the indexes, snapshots and
/// leader epochs to a later flush, because recovery rebuilds them. It may run beside a flush.
pub struct SyncJob {
    pub(crate) disk: Arc<dyn Disk>,
    /// The files, with their handles if they are open.
    pub(crate) files: Vec<(PathBuf, Option<Arc<dyn File>>)>,
    pub(crate) dirs: Vec<PathBuf>,
    pub(crate) end: Offset,
}

impl SyncJob {
    /// Runs the sync. Performs blocking I/O. Pass the result to [`crate::partition_log::FlushProgress::complete_record_sync`].
    ///
    /// # Errors
    /// As for [`super::FlushJob::run`].
    pub fn run(&self) -> Result<Offset, FlushError> {
        for (path, file) in &self.files {
            sync(&*self.disk, path, file.as_ref()).map_err(|error| flush_error(path, error))?;
        }
        for dir in &self.dirs {
            make_sync_error_fatal(self.disk.sync_dir(dir))
                .map_err(|error| flush_error(dir, error))?;
        }
        Ok(self.end)
    }
}
