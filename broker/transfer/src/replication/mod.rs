//! The replica fetchers of one shard, ISR updates, and the replacement of corrupt replicas.
//!
//! Followers with the same [`FetcherKey`] share a fetcher and its fetch session. A Fetch tells the
//! leader how far a follower has written its log, and how far it has synced it. The follower goes on
//! fetching while it syncs, and reports each sync with a request of its own.
//!
//! [`engine::replication::follower`] decides what a response means for each log.

mod catch_up;
mod corrupt_replicas;
mod download;
mod fetcher;
mod isr;
mod pieces;
mod session;
mod sync_reports;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use broker_base::ids::PartitionId;
use broker_replicas::partition::{FetcherKey, PartitionRef};
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::RemoteLogManager;
pub use corrupt_replicas::{replace_corrupt_replicas, resign_at_startup};
pub use isr::run_isr_updates;
pub use session::{FetchSessionClient, partition_id};

use self::fetcher::Fetcher;

/// The replica fetchers of one shard, and the partitions assigned to them.
pub struct FetcherManager {
    replicas: Rc<ReplicaManager>,
    remote_log: Rc<RemoteLogManager>,
    keys: RefCell<BTreeMap<PartitionId, FetcherKey>>,
    fetchers: RefCell<BTreeMap<FetcherKey, Rc<Fetcher>>>,
}

impl FetcherManager {
    pub fn new(replicas: Rc<ReplicaManager>, remote_log: Rc<RemoteLogManager>) -> Self {
        Self { replicas, remote_log, keys: RefCell::default(), fetchers: RefCell::default() }
    }

    /// Assigns a partition to the fetcher for `key`, or stops fetching it.
    pub fn assign(&self, partition: &PartitionRef, key: Option<FetcherKey>) {
        let id = partition.borrow().id();
        if partition.borrow().role().needs_refetch() {
            // The role change may have revealed the corruption.
            self.replicas.corruption_found.notify_one();
        }
        let previous = match key {
            Some(key) => self.keys.borrow_mut().insert(id, key),
            None => self.keys.borrow_mut().remove(&id),
        };
        if previous == key {
            return self.mark_dirty(id);
        }
        if let Some(previous) = previous
            && let Some(fetcher) = self.fetchers.borrow().get(&previous)
        {
            fetcher.remove(id);
        }
        if let Some(key) = key {
            let mut fetchers = self.fetchers.borrow_mut();
            let fetcher = fetchers
                .entry(key)
                .or_insert_with(|| Fetcher::start(&self.replicas, &self.remote_log, key));
            fetcher.add(id, Rc::clone(partition));
        }
    }

    /// Marks a partition whose fetch parameters may have changed.
    fn mark_dirty(&self, id: PartitionId) {
        if let Some(fetcher) = self.fetcher_for(id) {
            fetcher.mark_dirty(id);
        }
    }

    /// Fetches a truncated partition immediately, interrupting any Fetch in flight.
    pub fn refetch(&self, id: PartitionId) {
        if let Some(fetcher) = self.fetcher_for(id) {
            fetcher.refetch(id);
        }
    }

    fn fetcher_for(&self, id: PartitionId) -> Option<Rc<Fetcher>> {
        let key = *self.keys.borrow().get(&id)?;
        self.fetchers.borrow().get(&key).cloned()
    }

    /// Stops all fetchers.
    pub fn close(&self) {
        self.keys.borrow_mut().clear();
        for fetcher in self.fetchers.take().into_values() {
            fetcher.stop();
        }
    }
}
