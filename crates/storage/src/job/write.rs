//! The job that appends batches to a segment file, on a thread of a write pool.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use world::{Disk, File, OpenMode, Pool};

use crate::journal::{self, DurableBy, SegmentId};
use crate::segment::direct::DirectWriter;

/// Writes queued batches to their segment's file. The batches become part of the log at the next
/// call to [`crate::PartitionLog::write`].
#[derive(Clone)]
pub struct WriteJob {
    state: Arc<Mutex<State>>,
    pool: Pool,
}

struct State {
    pending: Option<Append>,
    outcome: Option<Outcome>,
}

/// Opens or creates a segment's file.
pub(crate) type OpenFile = Box<dyn FnOnce() -> io::Result<Arc<dyn File>> + Send>;

/// The file if it could be opened, and the result of the write.
pub(crate) type Outcome = io::Result<(Arc<dyn File>, io::Result<DurableBy>)>;

/// How the batches reach their file.
pub(crate) enum Method {
    /// Past the page cache.
    Direct(Arc<DirectWriter>),
    /// Through the page cache, and through the journal if the segment is named.
    Cached(Option<SegmentId>),
}

struct Append {
    open: OpenFile,
    position: u64,
    buffers: Vec<Bytes>,
    method: Method,
}

impl WriteJob {
    pub(crate) fn new(open: OpenFile, position: u64, buffers: Vec<Bytes>, method: Method) -> Self {
        let pool =
            if matches!(method, Method::Direct(_)) { Pool::DirectWrite } else { Pool::Write };
        let pending = Some(Append { open, position, buffers, method });
        Self { state: Arc::new(Mutex::new(State { pending, outcome: None })), pool }
    }

    /// Returns the pool to run the job in.
    pub fn pool(&self) -> Pool {
        self.pool
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the file and writes the batches, unless the job has already run or was cancelled.
    /// Performs blocking I/O.
    pub fn run(&self) {
        let mut state = self.state();
        let Some(Append { open, position, buffers, method }) = state.pending.take() else { return };
        state.outcome = Some(open().map(|file| {
            let result = match method {
                Method::Direct(direct) => {
                    direct.append(&*file, position, &buffers).map(|()| DurableBy::Segment)
                }
                Method::Cached(target) => {
                    journal::append(&*file, target.as_ref(), position, &buffers)
                }
            };
            (file, result)
        }));
    }

    /// Returns the job's outcome, waiting for it if the job is running. If the job has not started,
    /// cancels it and returns `None`.
    pub(crate) fn stop(&self) -> Option<Outcome> {
        let mut state = self.state();
        state.pending = None;
        state.outcome.take()
    }
}

/// Creates a file, or empties one that was left at its path.
pub(crate) fn create_empty(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn File>> {
    let file = disk.open(path, OpenMode::Create)?;
    if !file.is_empty()? {
        file.set_len(0)?;
    }
    Ok(file)
}
