//! Disks that may be full. What a quorum has to write is done once there is room again: a voter that ended instead would
//! be told the same when it starts again, before anything could make room.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use world::disk::is_full;
use world::tasks::blocking;
use world::{Disk, Pool, World};

/// Pause before it is looked again whether there is room.
const DISK_FULL_BACKOFF: Duration = Duration::from_millis(500);

/// Writes to a disk that may be full. Clones know of each other.
#[derive(Clone)]
pub(super) struct DiskWriter {
    world: World,
    /// How much waits for room.
    waiting: Rc<Cell<usize>>,
    is_closing: Rc<Cell<bool>>,
}

impl DiskWriter {
    pub(super) fn new(world: World) -> Self {
        Self { world, waiting: Rc::default(), is_closing: Rc::default() }
    }

    /// Whether anything waits for room. Until then this node applies nothing that comes behind it.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.get() > 0
    }

    /// The process ends: what finds no room is given up.
    pub(super) fn close(&self) {
        self.is_closing.set(true);
    }

    /// Has the pool do something to files, again and again where there is no room for it.
    ///
    /// # Errors
    /// Those of the last try.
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

/// Counts one that waits, until it is dropped.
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
