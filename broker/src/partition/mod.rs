//! One replica of a partition on the shard that owns it: its log, its role, and the requests that wait for it.
//!
//! ```text
//! append ──► log.admit ──► log.write at the end of the poll round ──► replicated: stored
//!                                                               └───► fsync: flush job ──► stored
//! stored by the whole ISR ──► committed ──► producers are acknowledged, fetches are woken
//! ```
//!
//! The engine's [`Replica`] decides what the partition may do, and [`storage::PartitionLog`] stores the records. All fields
//! are private to this module (ADR 0034). Requests use `append`, `read`, `offsets` and `watch`.

mod append;
mod corruption;
mod dirty_partitions;
mod error;
mod fetcher_key;
mod flush;
mod follower;
mod leader;
mod maintenance;
mod read;
mod readded;
mod scheduling;
mod settings;
#[cfg(test)]
mod tests;
mod tier;
mod truncation;
mod wait;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::log::LogConfig;
use engine::replication::replica::{Event, Facts, Replica, State};
use engine::{LeaderEpoch, Now, Offset, TopicPartition};
use storage::PartitionLog;

use self::append::Ack;
use self::follower::LeaderOffsets;
use self::wait::Uncommitted;
use crate::ids::PartitionId;

#[cfg(test)]
pub(crate) use self::append::Appended;
pub(crate) use self::append::{Acks, AppendOutcome, FlushWanted};
pub(crate) use self::dirty_partitions::{DirtyPartitions, Followers};
pub(crate) use self::error::{Missing, Refused};
pub(crate) use self::fetcher_key::{Counts, FetcherKey};
pub(crate) use self::flush::{
    FLUSHED_TOGETHER_MIN, current_flush_ended, flush, flush_after, flush_all, flushed, jobs_ended,
    resume_flush,
};
pub(crate) use self::follower::Copied;
pub(crate) use self::read::{Location, View};
pub(crate) use self::settings::Settings;
pub(crate) use self::tier::UploadBacklog;
pub(crate) use self::wait::{FetchWait, Readers};

/// A partition, shared by the tasks of its shard. Never borrowed across an await.
pub(crate) type PartitionRef = Rc<RefCell<Partition>>;

/// A replica with its log and its waiting requests.
pub(crate) struct Partition {
    id: PartitionId,
    log: PartitionLog,
    settings: Settings,
    replica: Replica,
    /// Producers that wait for the whole ISR.
    acks: VecDeque<Ack>,
    /// Producers that wait only for this replica.
    own_acks: VecDeque<Ack>,
    /// Consumers that wait for records.
    readers: Readers,
    /// Followers without a fetch session that wait for records.
    copiers: Readers,
    /// The fetch sessions of followers.
    followers: Followers,
    /// The bytes to credit to waiting consumers as the high watermark advances.
    uncommitted: Uncommitted,
    leader_offsets: LeaderOffsets,
    remote_check: tier::RemoteCheck,
    /// The newest segment with a corrupt batch, if there is no other replica to copy it from.
    corrupt_segment: Option<Offset>,
    /// The log may be from an earlier assignment to this broker.
    may_be_readded: bool,
    jobs: flush::Jobs,
    scheduled: scheduling::Scheduled,
    /// The index of its topic's counters.
    metrics_index: usize,
    /// Monotonic time of the last append or read.
    used_at: Duration,
}

impl Partition {
    pub(crate) fn new(id: PartitionId, log: PartitionLog, settings: Settings, now: Now) -> Self {
        let mut partition = Self {
            id,
            replica: Replica::new(settings.me),
            acks: VecDeque::new(),
            own_acks: VecDeque::new(),
            readers: Readers::default(),
            copiers: Readers::default(),
            followers: Followers::default(),
            uncommitted: Uncommitted::new(log.state().end()),
            leader_offsets: LeaderOffsets::default(),
            remote_check: tier::RemoteCheck::default(),
            corrupt_segment: None,
            may_be_readded: false,
            jobs: flush::Jobs::default(),
            scheduled: scheduling::Scheduled::default(),
            metrics_index: 0,
            used_at: now.tick,
            log,
            settings,
        };
        partition.log.set_tiered(partition.settings.tier.as_ref());
        partition.check_readded(None);
        partition.step_from(Event::Assigned, None);
        partition
    }

    pub(crate) fn id(&self) -> PartitionId {
        self.id
    }

    pub(crate) fn name(&self) -> &TopicPartition {
        self.log.partition()
    }

    /// The leader, ISR and replicas in the metadata that was applied last.
    pub(crate) fn assignment(&self) -> &engine::metadata::Partition {
        &self.settings.place
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.settings.place.leader_epoch
    }

    pub(crate) fn log_config(&self) -> &Arc<LogConfig> {
        &self.settings.log
    }

    /// Whether the cluster is a read-only copy of another cluster's bucket.
    pub(crate) fn is_read_only(&self) -> bool {
        self.settings.is_copy
    }

    /// The error that took the log offline, if any.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.log.failure()
    }

    /// The index of its topic's counters.
    pub(crate) fn topic_counters(&self) -> usize {
        self.metrics_index
    }

    pub(crate) fn set_topic_counters(&mut self, index: usize) {
        self.metrics_index = index;
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.replica.progress().is_some()
    }

    /// Whether the partition still has its log.
    pub(crate) fn is_here(&self) -> bool {
        !matches!(self.replica.state(), State::Closed)
    }

    /// Whether a write from an earlier role is still running.
    pub(crate) fn is_finishing_write(&self) -> bool {
        matches!(self.replica.state(), State::FinishingWrite)
    }

    /// Whether a truncation, or a write from an earlier role, has yet to complete.
    pub(crate) fn is_end_changing(&self) -> bool {
        self.replica.is_end_changing()
    }

    pub(crate) fn has_settings(&self, settings: &Settings) -> bool {
        self.settings == *settings
    }

    /// Applies new settings and the role that they assign.
    pub(crate) fn configure(&mut self, settings: Settings) {
        if *self.log.config() != *settings.log {
            self.log.set_config(Arc::clone(&settings.log));
        }
        let before = std::mem::replace(&mut self.settings, settings);
        self.log.set_tiered(self.settings.tier.as_ref());
        self.check_readded(Some(&before.place));
        self.step_from(Event::Assigned, Some(&before));
        if self.is_leader() {
            // Re-evaluate followers that left the ISR.
            self.followers.tell(self.id, true);
            self.advance();
        }
    }

    /// Closes the partition and returns its log, to be closed or deleted. Waiting requests fail with `reason`.
    /// Tasks that still hold the partition see `empty` instead.
    pub(crate) fn give_up(&mut self, empty: PartitionLog, reason: &Missing) -> PartitionLog {
        self.step(Event::Close);
        self.send_away(reason);
        self.wake_all();
        // A running flush no longer matters to the tasks that wait for it.
        self.jobs.done.notify_waiters();
        std::mem::replace(&mut self.log, empty)
    }

    /// Applies an event other than a new assignment.
    fn step(&mut self, event: Event) {
        let was_leader = self.is_leader();
        self.step_from(event, None);
        if !was_leader {
            self.advance();
        }
    }

    /// Runs the state machine and executes its effects. `before` holds the settings that were just replaced.
    fn step_from(&mut self, event: Event, before: Option<&Settings>) {
        let end = self.log.state().end();
        let facts = Facts {
            assignment: &self.settings.place,
            end,
            high_watermark: self.log.state().high_watermark(),
            is_writing: self.log.has_write_job(),
            has_failed: self.log.failure().is_some(),
            may_lack_remote: self.may_lack(before),
        };
        let effects = self.replica.step(event, &facts);
        if effects.discard_appends {
            self.log.forget_unstaged();
            // The next leader may still commit them, so this error must be one that clients retry.
            self.send_away(&Missing::NotLeader);
        }
        if effects.begin_epoch {
            // A consumer may ask where the epoch starts even if it has no records (KIP-320).
            self.log.assign_epoch(self.leader_epoch(), end);
        }
        if effects.role_changed {
            // After an unclean election, the new leader's log may end below the previous high watermark.
            self.leader_offsets = LeaderOffsets::default();
            self.remote_check.reset = None;
            if let Some(from) = self.rotten_from() {
                tracing::error!(
                    partition = %self.name(),
                    from,
                    "log is corrupt: it has records from a future leader epoch"
                );
                self.found_damage(from);
            }
            self.wake_all();
        }
    }
}
