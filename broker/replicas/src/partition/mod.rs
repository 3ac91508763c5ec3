//! One replica of a partition on the shard that owns it: its log, its role, and the requests that wait for it.
//!
//! ```text
//! append ──► log.admit ──► log.write at the end of the event loop iteration ──► written
//!                                                               └───► fsync: sync of the journal or the segment
//! stored as the commit rule requires ──► committed ──► producers are acknowledged, fetches are woken
//! ```
//!
//! A [`Partition`] coordinates these parts. Other modules may read them, but only this one changes the log's records or
//! the role (ADR 0034). Requests use `append`, `read`, `offsets` and [`Readers::watch`].
//!
//! | Part | Holds |
//! | --- | --- |
//! | [`PartitionLog`] | The records |
//! | [`Settings`] | The topic's settings and the assignment |
//! | [`Role`] | The engine's state machine, which decides what the partition may do |
//! | [`PendingAcks`], [`Readers`] | The producers and the fetches that wait |
//! | [`Jobs`], [`WorkLists`] | The work that is running or scheduled |
//! | [`RemoteCheck`], [`Readded`] | Reasons not to trust the local log |
//! | [`ViaBucket`] | The records that are staged for followers |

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
mod parts;
mod read;
mod settings;
mod sync;
#[cfg(test)]
mod tests;
mod tier;
mod truncation;
mod uploads;
mod wait;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::disk::Allowance;
use engine::replication::replica::{Event, Facts, State};
use engine::replication::traffic::TrafficMeter;
use engine::{LeaderEpoch, Now, Offset, TopicPartition};
use storage::PartitionLog;
use storage::partition_log::{SegmentList, TailCache};

pub(crate) use self::append::FlushSchedule;
pub use self::dirty_partitions::DirtyPartitions;
pub use self::error::{AppendRejection, PartitionUnavailable};
pub use self::fetcher_key::{FetcherKey, FetcherKind};
pub use self::flush::flush;
pub(crate) use self::flush::{
    BULK_FLUSH_MIN_LOGS, DiskWait, flush_all, resume_flush, wait_for_current_flush, wait_for_jobs,
    wait_while,
};
pub use self::follower::FetchOutcome;
pub use self::mirror::MirrorRole;
use self::parts::acks::PendingAcks;
pub use self::parts::acks::{Acks, AppendOutcome, AppendResult};
pub(crate) use self::parts::jobs::Jobs;
use self::parts::readded::Readded;
use self::parts::readers::Readers;
use self::parts::remote_check::RemoteCheck;
use self::parts::role::Role;
use self::parts::via_bucket::ViaBucket;
pub(crate) use self::parts::work_lists::WorkList;
use self::parts::work_lists::WorkLists;
pub use self::read::{FetchIsolation, Location};
pub use self::settings::Settings;
pub use self::sync::SyncedFollowers;
pub(crate) use self::sync::sync_records;
pub use self::uploads::{TieredReplica, UploadBacklog};
pub use self::wait::{FetchWait, FetchWaiters};

/// A partition, shared by the tasks of its shard. Never borrowed across an await.
pub type PartitionRef = Rc<RefCell<Partition>>;

/// A replica with its log and its waiting requests.
pub struct Partition {
    id: PartitionId,
    log: PartitionLog,
    settings: Settings,
    role: Role,
    acks: PendingAcks,
    readers: Readers,
    jobs: Jobs,
    work_lists: WorkLists,
    remote_check: RemoteCheck,
    readded: Readded,
    via_bucket: ViaBucket,
    /// Set while a fetcher replicates this partition.
    synced_followers: Option<Rc<SyncedFollowers>>,
    /// The newest segment with a corrupt batch, if there is no other replica to copy it from.
    corrupt_segment: Option<Offset>,
    traffic: TrafficMeter,
    allowance: Allowance,
    /// The index of the topic's metric counters.
    metrics_index: usize,
    /// Monotonic time of the last append or read.
    last_used_at: Duration,
}

impl Partition {
    pub fn new(id: PartitionId, log: PartitionLog, settings: Settings, now: Now) -> Self {
        let mut partition = Self {
            id,
            role: Role::new(settings.broker_id),
            acks: PendingAcks::default(),
            readers: Readers::new(id, log.state().end()),
            jobs: Jobs::default(),
            work_lists: WorkLists::default(),
            remote_check: RemoteCheck::default(),
            readded: Readded::default(),
            via_bucket: ViaBucket::default(),
            synced_followers: None,
            corrupt_segment: None,
            traffic: TrafficMeter::default(),
            allowance: Allowance::default(),
            metrics_index: 0,
            last_used_at: now.tick,
            log,
            settings,
        };
        partition.log.tiering_mut().set_confirmed_end(0);
        partition.apply_settings(None);
        partition
    }

    pub fn id(&self) -> PartitionId {
        self.id
    }

    pub fn name(&self) -> &TopicPartition {
        &self.settings.name
    }

    pub fn log(&self) -> &PartitionLog {
        &self.log
    }

    /// The settings in the metadata that was applied last.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn role(&self) -> &Role {
        &self.role
    }

    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub(crate) fn jobs_mut(&mut self) -> &mut Jobs {
        &mut self.jobs
    }

    pub(crate) fn work_lists_mut(&mut self) -> &mut WorkLists {
        &mut self.work_lists
    }

    pub fn readers_mut(&mut self) -> &mut Readers {
        &mut self.readers
    }

    pub fn remote_check_mut(&mut self) -> &mut RemoteCheck {
        &mut self.remote_check
    }

    pub fn via_bucket_mut(&mut self) -> &mut ViaBucket {
        &mut self.via_bucket
    }

    /// The log's segments, to close their files or to request a roll.
    pub(crate) fn segments_mut(&mut self) -> &mut SegmentList {
        self.log.segments_mut()
    }

    /// The log's tail cache, to shrink it.
    pub(crate) fn tail_mut(&mut self) -> &mut TailCache {
        self.log.tail_mut()
    }

    /// The leader, ISR and replicas in the metadata that was applied last.
    pub fn assignment(&self) -> &engine::metadata::Partition {
        &self.settings.partition_state
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.settings.partition_state.leader_epoch
    }

    /// The index of the topic's metric counters.
    pub fn topic_metrics_index(&self) -> usize {
        self.metrics_index
    }

    pub(crate) fn set_topic_metrics_index(&mut self, index: usize) {
        self.metrics_index = index;
    }

    pub fn is_leader(&self) -> bool {
        self.role.replica().progress().is_some()
    }

    /// Whether the partition is still open, that is, [`Self::detach_log`] has not been called.
    pub(crate) fn is_attached(&self) -> bool {
        !matches!(self.role.replica().state(), State::Closed)
    }

    /// Applies new settings and the role that they assign.
    pub fn configure(&mut self, settings: Settings) {
        if *self.log.config() != *settings.log {
            self.log.set_config(Arc::clone(&settings.log));
        }
        let previous = std::mem::replace(&mut self.settings, settings);
        self.apply_settings(Some(&previous));
        if self.is_leader() {
            // Re-evaluate followers that left the ISR.
            self.readers.notify_followers(true);
            self.maybe_advance_high_watermark();
        }
    }

    /// Passes the settings on to the parts. `previous` holds those that they have replaced.
    fn apply_settings(&mut self, previous: Option<&Settings>) {
        self.log.tiering_mut().set_remote_state(self.settings.tier.as_ref());
        let previous_assignment = previous.map(|it| &it.partition_state);
        self.readded.on_assigned(&self.settings, previous_assignment, self.log.state());
        self.step_from(Event::Assigned, previous);
    }

    /// Closes the partition and returns its log, to be closed or deleted. Waiting requests fail with `reason`.
    /// Tasks that still hold the partition see `placeholder` instead.
    pub(crate) fn detach_log(
        &mut self,
        placeholder: PartitionLog,
        reason: &PartitionUnavailable,
    ) -> PartitionLog {
        self.step(Event::Close);
        self.log.mark_unreplicated(self.acks.leader_ack_end());
        self.acks.fail_unavailable(reason);
        self.readers.wake_all();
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
            is_log_counted_on: self.settings.is_log_counted_on,
            end,
            high_watermark: self.log.state().high_watermark(),
            is_writing: self.log.queue().has_write_job(),
            has_failed: self.log.failure().is_some(),
            rewind: self.due_rewind(),
            may_lack_remote: self.remote_check.may_lack_remote_data(
                &self.settings,
                &self.log,
                before,
            ),
        };
        let effects = self.role.step(event, &facts);
        if effects.discard_appends {
            self.log.discard_unsubmitted();
            // The next leader may still commit them, so this error must be one that clients retry.
            self.acks.fail_unavailable(&PartitionUnavailable::NotLeader);
        }
        if effects.begin_epoch {
            // A consumer may ask where the epoch starts even if it has no records (KIP-320).
            let epoch = self.leader_epoch();
            self.log.epoch_cache_mut().assign(epoch, end);
        }
        if effects.role_changed {
            self.remote_check.take_reset();
            if let Some(from) = self.future_epoch_offset() {
                tracing::error!(
                    partition = %self.name(),
                    from,
                    "log is corrupt: it has records from a future leader epoch"
                );
                self.mark_corrupt(from);
            }
            self.readers.wake_all();
        }
    }
}
