//! The replica fetchers of one shard, ISR updates, and the replacement of corrupt replicas.
//!
//! Followers with the same [`FetcherKey`] share a fetcher and its fetch session. The leader counts all records
//! below a fetch offset as replicated. Where only flushed records count ([`crate::partition::Counts`]), the next
//! Fetch therefore waits for the flush.
//!
//! [`engine::replication::follower`] decides what a response means for each log.

mod damaged;
mod fetcher;
mod isr;
mod session;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use self::fetcher::Fetcher;
use crate::ids::PartitionId;
use crate::partition::{FetcherKey, PartitionRef};
use crate::replica_manager::ReplicaManager;
use crate::tier::RemoteLogManager;

pub(crate) use damaged::{give_up_at_start, replace_damaged};
pub(crate) use isr::propose_changes;

/// What one shard copies from whom.
pub(crate) struct Replication {
    replicas: Rc<ReplicaManager>,
    remote_log: Rc<RemoteLogManager>,
    keys: RefCell<BTreeMap<PartitionId, FetcherKey>>,
    fetchers: RefCell<BTreeMap<FetcherKey, Rc<Fetcher>>>,
}

impl Replication {
    pub(crate) fn new(replicas: Rc<ReplicaManager>, remote_log: Rc<RemoteLogManager>) -> Self {
        Self { replicas, remote_log, keys: RefCell::default(), fetchers: RefCell::default() }
    }

    /// From now on the partition is copied in this fetcher, or not at all.
    pub(crate) fn assign(&self, partition: &PartitionRef, key: Option<FetcherKey>) {
        let id = partition.borrow().id();
        if partition.borrow().is_damaged() {
            // A new role may have shown it.
            self.replicas.damage_found.notify_one();
        }
        let before = match key {
            Some(key) => self.keys.borrow_mut().insert(id, key),
            None => self.keys.borrow_mut().remove(&id),
        };
        if before == key {
            return self.touch(id);
        }
        if let Some(before) = before
            && let Some(fetcher) = self.fetchers.borrow().get(&before)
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

    /// Something else may be wanted of the partition.
    fn touch(&self, id: PartitionId) {
        if let Some(fetcher) = self.fetcher_of(id) {
            fetcher.touch(id);
        }
    }

    /// The log was cut: what follows is wanted now, whatever else the leader is asked.
    pub(crate) fn ask_anew(&self, id: PartitionId) {
        if let Some(fetcher) = self.fetcher_of(id) {
            fetcher.ask_anew(id);
        }
    }

    fn fetcher_of(&self, id: PartitionId) -> Option<Rc<Fetcher>> {
        let key = *self.keys.borrow().get(&id)?;
        self.fetchers.borrow().get(&key).cloned()
    }

    /// Copies nothing more.
    pub(crate) fn close(&self) {
        self.keys.borrow_mut().clear();
        for fetcher in self.fetchers.take().into_values() {
            fetcher.stop();
        }
    }
}
