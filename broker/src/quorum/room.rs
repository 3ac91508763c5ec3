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
const PAUSE: Duration = Duration::from_millis(500);

/// Writes to a disk that may be full. Clones know of each other.
#[derive(Clone)]
pub(super) struct Patient {
    world: World,
    /// How much waits for room.
    waiting: Rc<Cell<usize>>,
    is_closing: Rc<Cell<bool>>,
}

impl Patient {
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
        let (work, mut waits) = (Arc::new(work), None);
        loop {
            let (disk, again) = (Arc::clone(&self.world.disk), Arc::clone(&work));
            match blocking(&*self.world.tasks, Pool::Flush, move || again(&*disk)).await {
                Err(error) if is_full(&error) && !self.is_closing.get() => {
                    if waits.is_none() {
                        tracing::warn!(%error, "the metadata log is waiting for free disk space");
                        waits = Some(Waits::begin(&self.waiting));
                    }
                    self.world.clock.sleep(PAUSE).await;
                }
                done => return done,
            }
        }
    }
}

/// Counts one that waits, until it is dropped.
struct Waits(Rc<Cell<usize>>);

impl Waits {
    fn begin(count: &Rc<Cell<usize>>) -> Self {
        count.set(count.get() + 1);
        Self(Rc::clone(count))
    }
}

impl Drop for Waits {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
