//! Retries the quorum's writes while the disk is full. A voter that exited instead would hit the
//! same error at startup, before anything could free space.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use world::disk::is_full;
use world::tasks::blocking;
use world::{Disk, Pool, World};

/// The delay before retrying a write on a full disk.
const DISK_FULL_BACKOFF: Duration = Duration::from_millis(500);

/// Runs writes and retries them while the disk is full. Clones share their state.
#[derive(Clone)]
pub(super) struct DiskWriter {
    world: World,
    /// The number of writes that wait for space.
    waiting: Rc<Cell<usize>>,
    is_closing: Rc<Cell<bool>>,
}

impl DiskWriter {
    pub(super) fn new(world: World) -> Self {
        Self { world, waiting: Rc::default(), is_closing: Rc::default() }
    }

    /// Whether any write is waiting for disk space. While one is, this node applies no later log
    /// entries.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.get() > 0
    }

    /// Stops retrying, for shutdown. Writes then fail on a full disk.
    pub(super) fn close(&self) {
        self.is_closing.set(true);
    }

    /// Whether this node has begun to shut its quorum down.
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.get()
    }

    /// Runs file operations in the pool, and repeats them while the disk is full.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl Fn(&dyn Disk) -> io::Result<T> + Send + Sync + 'static,
    ) -> io::Result<T> {
        let (work, mut guard) = (Arc::new(work), None);
        loop {
            let (disk, attempt) = (Arc::clone(&self.world.disk), Arc::clone(&work));
            match blocking(&*self.world.tasks, Pool::Flush, move || attempt(&*disk)).await {
                Err(error) if is_full(&error) && !self.is_closing.get() => {
                    if guard.is_none() {
                        tracing::warn!(%error, "the metadata log is waiting for free disk space");
                        guard = Some(WaitGuard::new(&self.waiting));
                    }
                    self.world.clock.sleep(DISK_FULL_BACKOFF).await;
                }
                result => return result,
            }
        }
    }
}

/// Counts one waiting write until it is dropped.
struct WaitGuard(Rc<Cell<usize>>);

impl WaitGuard {
    fn new(count: &Rc<Cell<usize>>) -> Self {
        count.set(count.get() + 1);
        Self(Rc::clone(count))
    }
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
