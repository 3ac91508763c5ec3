//! One replica of a partition on the shard that owns it: its log, its role, and the requests that wait for it.
//!
//! ```text
//! append ──► log.admit ──► log.write at the end of the event loop iteration ──► replicated: stored
//!                                                               └───► fsync: journal sync or flush ──► stored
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
mod mirror;
mod read;
mod readded;
mod reclaim;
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

use self::append::PendingAck;
use self::follower::LeaderOffsets;
use self::wait::UncommittedWrites;
use crate::ids::PartitionId;

#[cfg(test)]
pub(crate) use self::append::AppendResult;
pub(crate) use self::append::{Acks, AppendOutcome, FlushSchedule};
pub(crate) use self::dirty_partitions::{ConsumerSessions, DirtyPartitions, FollowerSessions};
pub(crate) use self::error::{AppendRejection, PartitionUnavailable};
pub(crate) use self::fetcher_key::{FetcherKey, FlushPolicy};
pub(crate) use self::flush::{
    BULK_FLUSH_MIN_LOGS, flush, flush_all, resume_flush, sync_journal, wait_for_current_flush,
    wait_for_jobs, wait_until_flushed,
};
pub(crate) use self::follower::FetchOutcome;
pub(crate) use self::mirror::MirrorRole;
pub(crate) use self::read::{FetchIsolation, Location};
pub(crate) use self::reclaim::TieredReplica;
pub(crate) use self::settings::Settings;
pub(crate) use self::tier::UploadBacklog;
pub(crate) use self::wait::{FetchWait, FetchWaiters};

/// A partition, shared by the tasks of its shard. Never borrowed across an await.
pub(crate) type PartitionRef = Rc<RefCell<Partition>>;

/// A replica with its log and its waiting requests.
pub(crate) struct Partition {
    id: PartitionId,
    log: PartitionLog,
    settings: Settings,
    replica: Replica,
    /// Producers that wait for the whole ISR.
    isr_acks: VecDeque<PendingAck>,
    /// Producers that wait only for this replica.
    leader_acks: VecDeque<PendingAck>,
    /// Consumer fetches that wait for records.
    consumer_waiters: FetchWaiters,
    /// Followers without a fetch session that wait for records.
    follower_waiters: FetchWaiters,
    /// The fetch sessions of followers.
    follower_sessions: FollowerSessions,
    consumer_sessions: ConsumerSessions,
    /// The sizes of uncommitted writes. They count towards the `min_bytes` of waiting consumer
    /// fetches once the high watermark passes them.
    uncommitted: UncommittedWrites,
    leader_offsets: LeaderOffsets,
    remote_check: tier::RemoteCheck,
    /// The newest segment with a corrupt batch, if there is no other replica to copy it from.
    corrupt_segment: Option<Offset>,
    /// Whether this replica may have been removed from the assignment and added again since its log
    /// was written.
    may_be_readded: bool,
    /// The records that this leader has uploaded for its followers.
    staging: Option<Box<engine::replication::via_bucket::Staging>>,
    /// Until when the bucket is bypassed for a producer that it would hold back.
    direct_until: Duration,
    /// The log end offset when the broker began to stop.
    stop_offset: Option<Offset>,
    /// The end of the last append that this replica acknowledged without waiting for the ISR.
    leader_ack_end: Offset,
    /// Whether retention has run since the bucket was last asked for the objects of expired local copies.
    is_confirmation_due: bool,
    traffic: engine::replication::traffic::TrafficMeter,
    jobs: flush::Jobs,
    scheduled: scheduling::Scheduled,
    /// The index of the topic's metric counters.
    metrics_index: usize,
    /// Monotonic time of the last append or read.
    last_used_at: Duration,
}

impl Partition {
    pub(crate) fn new(id: PartitionId, log: PartitionLog, settings: Settings, now: Now) -> Self {
        let mut partition = Self {
            id,
            replica: Replica::new(settings.broker_id),
            isr_acks: VecDeque::new(),
            leader_acks: VecDeque::new(),
            consumer_waiters: FetchWaiters::default(),
            follower_waiters: FetchWaiters::default(),
            follower_sessions: FollowerSessions::default(),
            consumer_sessions: ConsumerSessions::default(),
            uncommitted: UncommittedWrites::new(log.state().end()),
            leader_offsets: LeaderOffsets::default(),
            remote_check: tier::RemoteCheck::default(),
            corrupt_segment: None,
            may_be_readded: false,
            staging: None,
            direct_until: Duration::ZERO,
            stop_offset: None,
            leader_ack_end: 0,
            is_confirmation_due: false,
            traffic: engine::replication::traffic::TrafficMeter::default(),
            jobs: flush::Jobs::default(),
            scheduled: scheduling::Scheduled::default(),
            metrics_index: 0,
            last_used_at: now.tick,
            log,
            settings,
        };
        partition.log.tiering_mut().set_remote_state(partition.settings.tier.as_ref());
        partition.log.tiering_mut().set_confirmed_end(0);
        partition.apply_journal_limit();
        partition.check_readded(None);
        partition.step_from(Event::Assigned, None);
        partition
    }

    pub(crate) fn id(&self) -> PartitionId {
        self.id
    }

    pub(crate) fn name(&self) -> &TopicPartition {
        &self.settings.name
    }

    /// The name of the directory and of the entries in the checkpoint files.
    pub(crate) fn log_name(&self) -> &TopicPartition {
        self.log.dir().partition()
    }

    /// Whether the topic is deleted but kept.
    pub(crate) fn is_hidden(&self) -> bool {
        self.settings.is_hidden
    }

    /// The leader, ISR and replicas in the metadata that was applied last.
    pub(crate) fn assignment(&self) -> &engine::metadata::Partition {
        &self.settings.partition_state
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.settings.partition_state.leader_epoch
    }

    pub(crate) fn log_config(&self) -> &Arc<LogConfig> {
        &self.settings.log
    }

    /// Whether the cluster is a read-only copy of another cluster's bucket.
    pub(crate) fn is_read_only(&self) -> bool {
        self.settings.is_read_only
    }

    /// The error that took the log offline, if any.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.log.failure()
    }

    /// The index of the topic's metric counters.
    pub(crate) fn topic_metrics_index(&self) -> usize {
        self.metrics_index
    }

    pub(crate) fn set_topic_metrics_index(&mut self, index: usize) {
        self.metrics_index = index;
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.replica.progress().is_some()
    }

    /// Whether the partition is still open, that is, [`Self::detach_log`] has not been called.
    pub(crate) fn is_attached(&self) -> bool {
        !matches!(self.replica.state(), State::Closed)
    }

    /// Whether a write that started before the last leader or follower transition is still running.
    pub(crate) fn is_finishing_write(&self) -> bool {
        matches!(self.replica.state(), State::FinishingWrite)
    }

    /// Whether the log end offset may still change because of a truncation, or a write that started
    /// before the last leader or follower transition.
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
        let previous = std::mem::replace(&mut self.settings, settings);
        self.log.tiering_mut().set_remote_state(self.settings.tier.as_ref());
        self.apply_journal_limit();
        self.check_readded(Some(&previous.partition_state));
        self.step_from(Event::Assigned, Some(&previous));
        if self.is_leader() {
            // Re-evaluate followers that left the ISR.
            self.follower_sessions.notify(self.id, true);
            self.maybe_advance_high_watermark();
        }
    }

    /// Closes the partition and returns its log, to be closed or deleted. Waiting requests fail with `reason`.
    /// Tasks that still hold the partition see `placeholder` instead.
    pub(crate) fn detach_log(
        &mut self,
        placeholder: PartitionLog,
        reason: &PartitionUnavailable,
    ) -> PartitionLog {
        self.step(Event::Close);
        self.log.mark_unreplicated(self.leader_ack_end);
        self.fail_pending_appends(reason);
        self.wake_all();
        // A running flush no longer matters to the tasks that wait for it.
        self.jobs.done.notify_waiters();
        std::mem::replace(&mut self.log, placeholder)
    }

    /// Applies an event other than a new assignment to the replica state machine.
    fn step(&mut self, event: Event) {
        let was_leader = self.is_leader();
        self.step_from(event, None);
        if !was_leader {
            self.maybe_advance_high_watermark();
        }
    }

    /// Runs the state machine and executes its effects. `before` holds the settings that were just replaced.
    fn step_from(&mut self, event: Event, before: Option<&Settings>) {
        let end = self.log.state().end();
        let facts = Facts {
            assignment: &self.settings.partition_state,
            end,
            high_watermark: self.log.state().high_watermark(),
            is_writing: self.log.queue().has_write_job(),
            has_failed: self.log.failure().is_some(),
            rewind: self.due_rewind(),
            may_lack_remote: self.may_lack_remote_data(before),
        };
        let effects = self.replica.step(event, &facts);
        if effects.discard_appends {
            self.log.discard_unsubmitted();
            // The next leader may still commit them, so this error must be one that clients retry.
            self.fail_pending_appends(&PartitionUnavailable::NotLeader);
        }
        if effects.begin_epoch {
            // A consumer may ask where the epoch starts even if it has no records (KIP-320).
            let epoch = self.leader_epoch();
            self.log.epoch_cache_mut().assign(epoch, end);
        }
        if effects.role_changed {
            // After an unclean election, the new leader's log may end below the previous high watermark.
            self.leader_offsets = LeaderOffsets::default();
            self.remote_check.reset = None;
            if let Some(from) = self.future_epoch_offset() {
                tracing::error!(
                    partition = %self.name(),
                    from,
                    "log is corrupt: it has records from a future leader epoch"
                );
                self.mark_corrupt(from);
            }
            self.wake_all();
        }
    }
}
