//! Schedules uploads, expiry, compaction and cleanup in remote storage for the partitions that a
//! shard leads.
//!
//! A partition runs a cycle of these tasks when one of them is due, and a shard runs a few cycles
//! concurrently. A failed cycle leaves the committed state consistent and is retried. A cleanup
//! failure does not block uploads, and an upload failure does not block remote retention.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use storage::{CopyJob, ReadError};
use tokio::sync::{Semaphore, oneshot};
use wire::ErrorCode;
use world::tasks::spawn_local;

use super::TieredStorage;
use super::commit::ManifestCommitError;
use super::compact::CompactionPass;
use super::disk::retention;
use super::manifest_draft::{LogSnapshot, ManifestDraft, RemoteTaskError};
use super::read::RemoteReadError;
use super::requests::BucketOperation;
use super::requests::shares::TopicShares;
use super::task_state::{OrphanCleanupResult, RemoteTaskState};
use crate::controller::ActiveController;
use crate::controller_client::ControllerChannel;
use crate::ids::PartitionId;
use crate::partition::{Partition, PartitionRef, flush};
use crate::replica_manager::ReplicaManager;

/// How often to check the partitions for due tasks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a leader scans for orphans if nothing has failed.
const ORPHAN_CLEANUP_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of scans per grace period while orphans become old enough one after another.
/// Each scan lists the whole partition.
const CLEANUPS_PER_GRACE: u32 = 10;
/// How often to check whether remote segments need compaction if nothing was uploaded.
const COMPACTION_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// How often a partition retries to get the broker's only compaction permit.
const COMPACTION_PERMIT_RETRY: Duration = Duration::from_secs(30);
/// How long a step of a compaction may wait for uploads. On a busy partition, one is always due.
const COMPACTION_DELAY_MAX: Duration = Duration::from_secs(10);
/// The number of cycles that one topic leaves to the others.
const SPARE_CYCLES: usize = 2;
/// How long the task state of a partition is kept after this broker stops leading it.
const TASK_STATE_TTL: Duration = Duration::from_secs(60);

/// Runs the remote storage tasks for the partitions of one shard.
pub(crate) struct RemoteLogManager {
    pub(super) replicas: Rc<ReplicaManager>,
    pub(crate) tiers: Arc<TieredStorage>,
    pub(super) controller: Arc<ActiveController>,
    channel: ControllerChannel,
    cycle_permits: Semaphore,
    topic_cycles: TopicShares,
    task_states: RefCell<BTreeMap<PartitionId, RemoteTaskState>>,
}

/// Polls the shard's partitions forever, if a bucket is configured.
pub(crate) async fn run_remote_tasks(manager: Rc<RemoteLogManager>) {
    let RemoteLogManager { replicas, tiers, .. } = &*manager;
    if !tiers.is_enabled() {
        return;
    }
    replicas.node.supervisor.spawn_periodic(
        "expired-local-copies",
        retention::POLL_INTERVAL,
        Rc::clone(&manager),
        async |manager| retention::confirm_expired_copies(manager).await,
    );
    loop {
        replicas.node.world.clock.sleep(POLL_INTERVAL).await;
        tiers.rates.configure(&replicas.node.state().settings.broker);
        for partition in replicas.open_partitions() {
            manager.poll(&partition);
        }
        let now = replicas.node.now().tick;
        let is_used = |task_state: &RemoteTaskState| {
            task_state.is_busy || now < task_state.last_polled_at + TASK_STATE_TTL
        };
        manager.task_states.borrow_mut().retain(|_, task_state| is_used(task_state));
    }
}

/// Requests an orphan cleanup in the partition's next cycle. At any other time it could delete an
/// upload that is about to be committed. The sender is dropped if this broker is not the leader.
pub(crate) fn request_orphan_cleanup(
    manager: &Rc<RemoteLogManager>,
    partition: &PartitionRef,
) -> oneshot::Receiver<OrphanCleanupResult> {
    let (reply_tx, reply_rx) = oneshot::channel();
    if manager.tiers.is_enabled() {
        // Poll first, because a new leader has no task state yet.
        manager.poll(partition);
        let (id, now) = (partition.borrow().id(), manager.replicas.now().tick);
        manager.with_task_state(id, |task_state| task_state.request_cleanup(now, reply_tx));
        manager.poll(partition);
    }
    reply_rx
}

impl RemoteLogManager {
    pub(crate) fn new(
        replicas: Rc<ReplicaManager>,
        tiers: Arc<TieredStorage>,
        controller: Arc<ActiveController>,
    ) -> Self {
        Self {
            channel: ControllerChannel::new(&controller),
            cycle_permits: Semaphore::new(tiers.limits.cycles() + SPARE_CYCLES),
            topic_cycles: TopicShares::default(),
            task_states: RefCell::default(),
            replicas,
            tiers,
            controller,
        }
    }

    /// Starts a cycle in the background if [`Self::try_claim_cycle`] finds a remote task due.
    fn poll(self: &Rc<Self>, partition: &PartitionRef) {
        if self.try_claim_cycle(partition) {
            let (manager, partition) = (Rc::clone(self), Rc::clone(partition));
            // Ends when no cycle is due.
            spawn_local(async move { manager.run_cycles(&partition).await });
        }
    }

    /// Rolls, flushes and deletes local segments as tiering requires, and returns whether the
    /// caller must run a cycle. If so, no other cycle starts until it ends.
    fn try_claim_cycle(&self, partition: &PartitionRef) -> bool {
        if !partition.borrow().settings().is_tiered() {
            return false;
        }
        let (replicas, now) = (&self.replicas, self.replicas.now());
        let (removal, needs_snapshots, must_roll) = {
            let mut partition = partition.borrow_mut();
            let is_compacted = self.is_compaction_enabled(&partition);
            partition.compact_before_upload(is_compacted, now);
            let must_roll = partition.uploads().is_upload_roll_due(now);
            // A flush that was running during the roll did not write the producer snapshot, and
            // there may be no later flush.
            let needs_snapshots = partition.log().producer_state().has_pending_snapshots();
            (partition.follow_remote_start(), needs_snapshots, must_roll)
        };
        if let Some(removal) = removal {
            replicas.remove_files(partition, removal);
        }
        if must_roll {
            let (replicas, partition) = (Rc::clone(replicas), Rc::clone(partition));
            // Ends with the roll.
            spawn_local(async move {
                replicas.roll(&partition).await;
                flush(&replicas.logs, &partition);
            });
        } else if needs_snapshots {
            flush(&replicas.logs, partition);
        }
        let may_lead = replicas.membership.lease.is_valid(now);
        let partition = partition.borrow();
        // The data of a read-only copy is maintained by the cluster that owns the bucket.
        let may_run = may_lead && !partition.settings().is_read_only;
        let Some(epoch) = partition.active_leader_epoch().filter(|_| may_run) else { return false };
        let tiers = &self.tiers;
        let new = || RemoteTaskState::new(epoch, now.tick, tiers.grace + POLL_INTERVAL);
        let mut task_states = self.task_states.borrow_mut();
        let task_state = task_states.entry(partition.id()).or_insert_with(new);
        if task_state.is_busy {
            return false;
        }
        if task_state.epoch != epoch {
            *task_state = new();
        }
        task_state.last_polled_at = now.tick;
        let is_compacted = self.is_compaction_enabled(&partition);
        if !is_compacted {
            // Release the permit and memory of the pass for other partitions.
            task_state.pass = None;
        }
        let is_due = task_state.is_due(now.tick, is_compacted)
            || partition.log().uploads().missing_range().is_some()
            || tiers.damage.next_repair(partition.id()).is_some()
            || tiers.damage.manifests().contains(&partition.id())
            || partition.uploads().is_upload_due(now);
        let operations = [BucketOperation::Get, BucketOperation::Put, BucketOperation::Upload];
        let is_backing_off =
            task_state.is_backing_off(now.tick) || tiers.requests.is_backing_off(&operations);
        task_state.is_busy = is_due && !is_backing_off;
        task_state.is_busy
    }

    fn is_compaction_enabled(&self, partition: &Partition) -> bool {
        partition.settings().log.compact
            && !partition.settings().is_deleted
            && self.replicas.node.may_compact()
    }

    /// Runs cycles while tasks are due. Other partitions can take the permit in between.
    async fn run_cycles(&self, partition: &PartitionRef) {
        let id = partition.borrow().id();
        loop {
            let result = {
                let _share =
                    self.topic_cycles.take(id.topic, 1, || self.tiers.limits.cycles()).await;
                let _permit = self.cycle_permits.acquire().await;
                let cycle = AssertUnwindSafe(self.run_cycle(partition));
                cycle.catch_unwind().await.unwrap_or(Err(RemoteTaskError::Panicked))
            };
            self.with_task_state(id, |task_state| task_state.is_busy = false);
            match result {
                Ok(has_changed) if has_changed && self.try_claim_cycle(partition) => {}
                Ok(_) => return,
                Err(error) => return self.on_cycle_failed(partition, &error),
            }
        }
    }

    fn with_task_state(&self, id: PartitionId, change: impl FnOnce(&mut RemoteTaskState)) {
        if let Some(task_state) = self.task_states.borrow_mut().get_mut(&id) {
            change(task_state);
        }
    }

    fn on_cycle_failed(&self, partition: &PartitionRef, error: &RemoteTaskError) {
        let (replicas, partition) = (&self.replicas, partition.borrow());
        if let RemoteTaskError::Segment(error) = error {
            replicas.report_read_error(partition.id(), error);
        }
        let is_reported = match error {
            // The cleaner replaced the segment's files first.
            RemoteTaskError::Segment(ReadError::SegmentChanged(_)) => true,
            // Store failures are logged once for all partitions.
            RemoteTaskError::Bucket(_) | RemoteTaskError::RemoteRead(_) => {
                self.tiers.requests.is_backing_off(&[
                    BucketOperation::Get,
                    BucketOperation::Put,
                    BucketOperation::Upload,
                ]) || self.tiers.fence_reason().is_some()
                    || !self.tiers.object_errors().is_empty()
            }
            // Another broker is the leader, or the topic was deleted.
            RemoteTaskError::Commit(ManifestCommitError::Rejected { code, .. }) => {
                matches!(code, ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownTopicId)
            }
            _ => false,
        };
        // Even a rejection may be for a retry whose first attempt was committed.
        let is_outcome_unknown =
            matches!(error, RemoteTaskError::Commit(_) | RemoteTaskError::Panicked);
        let (error, now, grace) =
            (error.to_string(), replicas.node.now().tick, self.tiers.grace + POLL_INTERVAL);
        self.with_task_state(partition.id(), |task_state| {
            if is_outcome_unknown {
                task_state.postpone_cleanup(now, grace);
            }
            if task_state.on_failure(now, grace, &error) && !is_reported {
                let name = partition.name();
                tracing::warn!(
                    partition = %name,
                    error,
                    "cannot upload or expire the partition's segments; will retry"
                );
            }
        });
    }

    /// Runs one cycle. Returns whether it committed a new manifest.
    async fn run_cycle(&self, partition: &PartitionRef) -> Result<bool, RemoteTaskError> {
        let (replicas, tiers) = (&self.replicas, &self.tiers);
        let Some((log_state, uploads)) = self.capture_log_state(partition)? else {
            return Ok(false);
        };
        let (id, epoch, now) = (log_state.id, log_state.epoch, replicas.node.now().tick);
        let (mut is_expiry_due, mut is_cleanup_due) = (false, false);
        let mut is_compaction_late = self.is_compaction_enabled(&partition.borrow());
        self.with_task_state(id, |task_state| {
            is_compaction_late &=
                now >= task_state.next_compaction_at.saturating_add(COMPACTION_DELAY_MAX);
            (is_expiry_due, is_cleanup_due) =
                (now >= task_state.next_expiry_at, now >= task_state.next_cleanup_at);
        });
        tiers.claim(&replicas.node).await?;
        let mut draft = ManifestDraft::open(tiers, log_state).await?;
        let is_rebuilt = draft.has_changed;
        if is_expiry_due && let Err(error) = draft.delete_obsolete().await {
            tracing::debug!(%error, "cannot delete obsolete objects from the bucket; will retry");
        }
        if is_expiry_due
            && replicas.node.may_expire()
            && let Err(error) = draft.expire().await
        {
            tiers.report_missing(&RemoteReadError::Bucket(error));
        }
        let mut compaction_error = None;
        let is_repaired = draft.repair(partition).await?;
        if is_repaired {
            self.with_task_state(id, |task_state| task_state.pass = None);
        }
        if is_repaired || (!uploads.is_empty() && !is_compaction_late) {
            draft.upload_segments(uploads).await?;
            self.with_task_state(id, |task_state| {
                task_state.next_compaction_at = task_state.next_compaction_at.min(now);
            });
            // Check ownership again, because the upload may have taken a long time.
            tiers.claim(&replicas.node).await?;
        } else {
            match self.compact(partition, &mut draft).await {
                Ok(false) => {}
                result => {
                    compaction_error = result.err();
                    tiers.claim(&replicas.node).await?;
                }
            }
        }
        draft.has_changed |= tiers.damage.manifests().remove(&id);
        if draft.has_orphans {
            self.with_task_state(id, |it| {
                it.on_possible_orphans(tiers.clock.tick(), tiers.grace + POLL_INTERVAL);
            });
        }
        let (has_changed, upload_error) = (draft.has_changed, draft.upload_error.take());
        let (tier, manifest) = draft.commit(replicas, &self.channel).await?;
        self.with_task_state(id, RemoteTaskState::on_committed);
        if is_rebuilt || is_repaired {
            manifest.placeholders().for_each(|placeholder| tiers.damage.suspect(id, placeholder));
        }
        if is_rebuilt {
            tiers.suspect_partition(id);
        }
        if is_cleanup_due && replicas.membership.lease.is_valid(replicas.node.now()) {
            let result =
                tiers.delete_orphans(&replicas.node, id, epoch, tier.as_ref(), &manifest).await;
            self.on_cleanup_done(partition, result.map_err(|error| error.to_string()));
        }
        let interval = replicas.node.state().settings.broker.log_retention_check_interval_ms;
        let next = replicas.node.now().after(Duration::from_millis(interval.unsigned_abs()));
        self.with_task_state(id, |task_state| {
            task_state.next_expiry_at =
                if is_expiry_due { next } else { task_state.next_expiry_at };
        });
        if let Some(error) = upload_error {
            return Err(error);
        }
        self.with_task_state(id, RemoteTaskState::on_success);
        if let Some(error) = compaction_error {
            self.on_compaction_failed(partition, &error);
        }
        Ok(has_changed)
    }

    /// Logs a compaction failure, which does not delay the other tasks.
    fn on_compaction_failed(&self, partition: &PartitionRef, error: &RemoteTaskError) {
        let (partition, replicas) = (partition.borrow(), &self.replicas);
        tracing::warn!(
            partition = %partition.name(), %error,
            "cannot compact remote segments; will retry"
        );
        let (now, grace) = (replicas.node.now().tick, self.tiers.grace + POLL_INTERVAL);
        self.with_task_state(partition.id(), |task_state| {
            task_state.on_possible_orphans(now, grace);
        });
    }

    fn on_cleanup_done(
        &self,
        partition: &PartitionRef,
        result: Result<(usize, Option<Duration>), String>,
    ) {
        let (partition, replicas) = (partition.borrow(), &self.replicas);
        let delay = match &result {
            Ok((count, wait)) => {
                if *count > 0 {
                    tracing::info!(
                        partition = %partition.name(),
                        count,
                        "deleted orphaned objects"
                    );
                }
                let slack = self.tiers.grace / CLEANUPS_PER_GRACE;
                wait.map_or(ORPHAN_CLEANUP_INTERVAL, |wait| {
                    ORPHAN_CLEANUP_INTERVAL.min(wait + slack)
                })
            }
            Err(error) => {
                tracing::debug!(
                    partition = %partition.name(),
                    error,
                    "cannot delete orphaned objects"
                );
                self.tiers.grace
            }
        };
        let (result, now) = (result.map(|(count, _)| count), replicas.node.now().tick);
        self.with_task_state(partition.id(), |task_state| {
            task_state.on_cleanup_done(&result, now, delay);
        });
    }

    /// Runs the next step of a remote compaction or merge, if one is worthwhile. Returns whether a
    /// step ran.
    async fn compact(
        &self,
        partition: &PartitionRef,
        draft: &mut ManifestDraft<'_>,
    ) -> Result<bool, RemoteTaskError> {
        // The segments of a step and their replacement pass through the local disk.
        let scratch_bytes = self.replicas.logs.storage.scratch_bytes();
        let segment_bytes = &mut Arc::make_mut(&mut draft.log_state.config).segment_bytes;
        *segment_bytes = u32::try_from(scratch_bytes).unwrap_or(u32::MAX).min(*segment_bytes);
        let (replicas, id, config) = (&self.replicas, draft.log_state.id, &draft.log_state.config);
        let now = replicas.node.now().tick;
        let may_rewrite = match config.compact {
            true => replicas.node.may_compact(),
            false => config.tiering.is_some_and(|tiering| tiering.copy_enabled),
        };
        let is_compacted = config.compact;
        let (mut is_due, mut pass) = (false, None);
        self.with_task_state(id, |task_state| {
            is_due = may_rewrite && now >= task_state.next_compaction_at;
            if is_due {
                // This delay applies if the step fails. A successful step overwrites it.
                task_state.next_compaction_at = now + COMPACTION_CHECK_INTERVAL;
                pass = task_state.pass.take().filter(|_| is_compacted);
            }
        });
        if !is_due {
            return Ok(false);
        }
        let mut pass = match pass {
            Some(pass) => pass,
            None => {
                let Ok(permit) = Arc::clone(&self.tiers.compaction_permit).try_acquire_owned()
                else {
                    self.with_task_state(id, |task_state| {
                        task_state.next_compaction_at = now + COMPACTION_PERMIT_RETRY;
                    });
                    return Ok(false);
                };
                let Some(plan) = draft.plan_compaction().await? else { return Ok(false) };
                let bytes_max = replicas.logs.cleaner_bytes_max();
                let job = partition.borrow().log().start_remote_compaction(
                    plan,
                    self.replicas.now(),
                    bytes_max,
                );
                // The plan is based on the draft, whose chunks may have been expanded for it.
                CompactionPass::new(job, permit, draft.has_changed)
            }
        };
        let processed_bytes = draft.compact(&mut pass).await?;
        // A merge takes a single step.
        let has_more = processed_bytes.is_some() && !pass.plan().merge_only;
        let rate = replicas.node.state().settings.broker.cleaner_bytes_per_second;
        let delay = processed_bytes.map_or(POLL_INTERVAL, |bytes| {
            Duration::try_from_secs_f64(bytes as f64 / rate).unwrap_or_default()
        });
        let next = replicas.node.now().after(delay);
        self.with_task_state(id, |task_state| {
            task_state.pass = has_more.then_some(pass);
            task_state.next_compaction_at = next;
        });
        Ok(true)
    }

    /// Returns the log state and the due uploads for a cycle. Returns `None` if this broker is no
    /// longer the leader, the partition has not applied the latest pointer, or the cluster has no
    /// incarnation yet.
    fn capture_log_state(
        &self,
        partition: &PartitionRef,
    ) -> Result<Option<(LogSnapshot, Vec<CopyJob>)>, RemoteTaskError> {
        let (replicas, now) = (&self.replicas, self.replicas.now());
        let partition = partition.borrow();
        let state = replicas.node.state();
        let committed = state.image.topic_by_id(partition.id().topic);
        let committed =
            committed.and_then(|topic| topic.manifest_pointers.get(&partition.id().index));
        let is_leader = partition.is_leader() && replicas.membership.lease.is_valid(now);
        if !is_leader || committed != partition.settings().tier.as_ref() {
            return Ok(None);
        }
        state.image.check_tiered_storage()?;
        if state.image.incarnation().is_none() {
            return Ok(None);
        }
        let uploads = partition
            .uploads()
            .upload_jobs(now)
            .take(super::upload::backlog::SEGMENTS_MAX)
            .collect();
        Ok(Some((LogSnapshot::capture(&partition), uploads)))
    }
}
