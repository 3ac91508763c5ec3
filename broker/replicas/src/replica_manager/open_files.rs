//! Keeps the files of active segments within the process's open-file limit.
//!
//! A file with unflushed data stays open, because only an open descriptor is sure to report a write
//! error. At the limit, the shard therefore flushes early and closes files as they become clean.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use broker_cluster::node::Node;

use super::ReplicaManager;
use crate::partition::{PartitionRef, WorkList, flush};

/// How often a write checks whether flushes have freed a file.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The longest time that a write waits for a free file descriptor. It then proceeds anyway, because
/// flushes can stall, for example on a full disk.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The partitions of a shard that may have a file open.
pub(super) struct OpenFiles {
    partitions: RefCell<Vec<PartitionRef>>,
    limit: usize,
}

impl OpenFiles {
    /// Divides half of the process's open-file limit among the shards. The other half is for
    /// connections, reads and flushes.
    pub(super) fn new(node: &Node, shard_count: usize) -> Self {
        let limit = node.world.tasks.usage().and_then(|it| usize::try_from(it.open_files_max).ok());
        let limit = (limit.unwrap_or(usize::MAX) / 2 / shard_count).max(1);
        Self { partitions: RefCell::default(), limit }
    }

    fn is_full(&self) -> bool {
        self.partitions.borrow().len() >= self.limit
    }

    /// Stops tracking partitions that were deleted or have closed their files.
    pub(super) fn prune(&self) {
        self.partitions
            .borrow_mut()
            .retain(|partition| partition.borrow_mut().refresh_open_files());
    }
}

impl ReplicaManager {
    /// Records that a partition was written to, and closes files if that reaches the limit.
    pub(super) fn track_files(&self, partition: &PartitionRef) {
        if partition.borrow_mut().work_lists_mut().insert(WorkList::OpenFiles) {
            self.open_files.partitions.borrow_mut().push(Rc::clone(partition));
            self.close_files_at_limit();
        }
    }

    /// Waits until another file may be opened; returns `false` if that timed out.
    pub(super) async fn wait_for_files(&self) -> bool {
        let mut waited = Duration::ZERO;
        while self.open_files.is_full() && waited < WAIT_MAX {
            self.node.world.clock.sleep(POLL_INTERVAL).await;
            waited += POLL_INTERVAL;
            self.close_files_at_limit();
        }
        waited < WAIT_MAX
    }

    fn close_files_at_limit(&self) {
        if self.open_files.is_full() {
            for partition in self.open_files.partitions.borrow().iter() {
                partition.borrow_mut().segments_mut().release_files();
                flush(&self.logs, partition);
            }
            self.open_files.prune();
        }
    }
}
