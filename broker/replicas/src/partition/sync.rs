//! Makes a partition's records durable for whoever waits for that: producers, or the leader of a follower. Nothing
//! here waits for indexes or snapshots, which [`super::flush()`] writes later.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::commit_rule::Stored;
use engine::disk::Load;
use engine::log::durable::SyncPoint;
use storage::SyncJob;
use tokio::sync::Notify;

use super::flush::{fail_flush, run_until_space_is_free};
use super::{Partition, PartitionRef, WorkList};
use crate::log_manager::{DiskScheduler, LogManager, SyncLoad};

/// The followers of one fetcher that have synced more of their logs, and have yet to tell their leader.
#[derive(Default)]
pub struct SyncedFollowers {
    partitions: RefCell<BTreeSet<PartitionId>>,
    pub changed: Notify,
}

impl SyncedFollowers {
    pub fn take(&self) -> BTreeSet<PartitionId> {
        self.partitions.take()
    }
}

impl Partition {
    pub(super) fn stored(&self) -> Stored {
        Stored {
            written: self.log.state().end(),
            synced: self.log.flush_progress().flushed_offset(),
        }
    }

    /// Whether some records must be synced now, and not only with the next periodic flush.
    pub(crate) fn is_sync_due(&self) -> bool {
        let Stored { written, synced } = self.stored();
        let is_awaited = self.settings.commit_rule.is_fsync() || self.must_sync_before_fetch();
        synced < written && (is_awaited || self.is_flush_due())
    }

    /// Sets where this follower announces its syncs.
    pub fn announce_syncs_to(&mut self, followers: Option<Rc<SyncedFollowers>>) {
        self.synced_followers = followers;
    }

    /// Returns what this partition adds to a sync of the journal.
    pub(crate) fn journal_sync_load(&self, scheduler: &DiskScheduler, now: Duration) -> SyncLoad {
        // A log that bypasses the journal is counted by its own sync.
        let is_busy = self.is_busy(scheduler) && !self.log.flush_progress().has_bypassed_journal();
        SyncLoad {
            is_live: self.settings.commit_rule.is_fsync()
                && self.disk_load(0, scheduler, now) == Load::Live,
            busy_logs: usize::from(is_busy),
        }
    }

    /// Applies a sync of the journal that began after `point`.
    pub(crate) fn complete_journal_sync(&mut self, point: SyncPoint) {
        if self.is_attached() {
            self.log.flush_progress_mut().complete_journal_sync(point);
            self.on_synced();
        }
    }

    /// Commits and announces what a sync or a flush has made durable.
    pub(super) fn on_synced(&mut self) {
        self.maybe_advance_high_watermark();
        // With `replicated` too, because the leader's default durability may differ from this broker's.
        if let Some(followers) = &self.synced_followers {
            followers.partitions.borrow_mut().insert(self.id);
            followers.changed.notify_one();
        }
    }

    pub(super) fn begin_record_sync(&mut self) -> Option<SyncJob> {
        if self.jobs.is_syncing() || !self.is_attached() {
            return None;
        }
        let job = self.log.sync_job()?;
        self.jobs.set_syncing(true);
        Some(job)
    }

    /// Applies a sync of the records below `end`, and begins the next one if that is due.
    pub(super) fn complete_record_sync(&mut self, end: engine::Offset) -> Option<SyncJob> {
        self.jobs.set_syncing(false);
        if !self.is_attached() {
            return None;
        }
        self.log.flush_progress_mut().complete_record_sync(end);
        self.on_synced();
        // Sync even if no producer waits any more: the next leader cannot commit unsynced records.
        let waits_for_round = self.work_lists.contains(WorkList::SegmentSync);
        if self.is_sync_due() && !waits_for_round { self.begin_record_sync() } else { None }
    }
}

/// Starts a sync of the records that have bypassed the journal, unless one is running. Appends during one sync share
/// the next (group commit).
pub(crate) fn sync_records(logs: &Arc<LogManager>, partition: &PartitionRef) {
    let mut next = partition.borrow_mut().begin_record_sync();
    if next.is_none() {
        return;
    }
    let (task_logs, partition) = (Arc::clone(logs), Rc::clone(partition));
    logs.node.supervisor.spawn_essential("sync-records", async move {
        let logs = &task_logs;
        while let Some(job) = next {
            let is_busy = partition.borrow().is_busy(&logs.scheduler);
            let busy = logs.scheduler.count_busy_logs(usize::from(is_busy));
            let (result, duration) =
                run_until_space_is_free(logs, &partition, job, |job| job.run()).await;
            drop(busy);
            if is_busy {
                logs.scheduler.record_bulk_sync(duration);
            }
            next = match result {
                Ok(end) => partition.borrow_mut().complete_record_sync(end),
                Err(error) => {
                    fail_flush(logs, &partition, &error);
                    partition.borrow_mut().jobs.set_syncing(false);
                    None
                }
            };
        }
    });
}
