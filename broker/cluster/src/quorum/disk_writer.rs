//! Retries the quorum's writes while the disk is full. A voter that exited instead would hit the
//! same error at startup, before anything could free space.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use world::disk::is_full;
use world::tasks::blocking;
use world::{Disk, Pool, World};

/// The delay before retrying a write on a full disk.
const DISK_FULL_BACKOFF: Duration = Duration::from_millis(500);
/// A write that has not ended after this long waits for space, or for a disk that hangs.
const STALL_MIN: Duration = Duration::from_millis(500);

/// Runs writes and retries them while the disk is full. Clones share their state.
#[derive(Clone)]
pub(super) struct DiskWriter {
    world: World,
    /// When each running write began.
    running: Rc<RefCell<Vec<Duration>>>,
    is_closing: Rc<Cell<bool>>,
}

impl DiskWriter {
    pub(super) fn new(world: World) -> Self {
        Self { world, running: Rc::default(), is_closing: Rc::default() }
    }

    /// Whether a write is stalled. While one is, this node may apply no later log entries.
    pub(super) fn is_stalled(&self) -> bool {
        let now = self.world.clock.tick();
        self.running.borrow().iter().any(|began_at| now >= *began_at + STALL_MIN)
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
        let work = Arc::new(work);
        let _running = RunningWrite::begin(self);
        let mut has_warned = false;
        loop {
            let (disk, attempt) = (Arc::clone(&self.world.disk), Arc::clone(&work));
            match blocking(&*self.world.tasks, Pool::Flush, move || attempt(&*disk)).await {
                Err(error) if is_full(&error) && !self.is_closing.get() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%error, "the metadata log is waiting for free disk space");
                    }
                    self.world.clock.sleep(DISK_FULL_BACKOFF).await;
                }
                result => return result,
            }
        }
    }
}

/// Counts a write as running until it is dropped.
struct RunningWrite<'a> {
    writer: &'a DiskWriter,
    began_at: Duration,
}

impl<'a> RunningWrite<'a> {
    fn begin(writer: &'a DiskWriter) -> Self {
        let began_at = writer.world.clock.tick();
        writer.running.borrow_mut().push(began_at);
        Self { writer, began_at }
    }
}

impl Drop for RunningWrite<'_> {
    fn drop(&mut self) {
        let mut running = self.writer.running.borrow_mut();
        let index = running.iter().position(|it| *it == self.began_at);
        running.swap_remove(index.expect("it was added when it began"));
    }
}
