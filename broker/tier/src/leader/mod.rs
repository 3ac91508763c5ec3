//! Schedules uploads, expiry, compaction and cleanup in remote storage for the partitions that a
//! shard leads.
//!
//! A partition runs a cycle of these tasks when one of them is due, and a shard runs a few cycles
//! concurrently. A failed cycle leaves the committed state consistent and is retried. A cleanup
//! failure does not block uploads, and an upload failure does not block remote retention.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `cycle` | Carries out the plan of one cycle |
//! | `task_state` | Per-partition state between cycles |
//! | `draft`, `commit` | Builds the next manifest; commits its pointer in the quorum |
//! | `backlog`, `compact`, `repair` | The steps that upload, rewrite or replace segments |
//! | `reset` | Resets a local log to the remote end offset |
//! | `scrub` | Verifies each segment regularly |

mod backlog;
mod commit;
mod compact;
mod cycle;
mod draft;
mod repair;
pub(super) mod reset;
pub(super) mod scrub;
mod task_state;

use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::partition::{PartitionRef, flush};
use broker_replicas::replica_manager::ReplicaManager;
use futures_util::FutureExt;
use storage::ReadError;
use tokio::sync::{Semaphore, oneshot};
use wire::ErrorCode;
use world::tasks::spawn_local;

use self::commit::ManifestCommitError;
use self::cycle::{Cycle, is_compaction_enabled};
use self::draft::RemoteTaskError;
use self::task_state::{OrphanCleanupResult, POLL_INTERVAL, RemoteTaskState, TaskStates};
use super::disk::retention;
use super::requests::BucketOperation;
use super::storage::TieredStorage;
use super::transfers::shares::TopicShares;

/// The number of cycles that one topic leaves to the others.
const SPARE_CYCLES: usize = 2;
/// How long the task state of a partition is kept after this broker stops leading it.
const TASK_STATE_TTL: Duration = Duration::from_secs(60);

/// Runs the remote storage tasks for the partitions of one shard.
pub struct RemoteLogManager {
    pub replicas: Rc<ReplicaManager>,
    pub tiers: Arc<TieredStorage>,
    controller: Arc<ActiveController>,
    channel: ControllerChannel,
    cycle_permits: Semaphore,
    topic_cycles: TopicShares,
    task_states: TaskStates,
}

/// Polls the shard's partitions forever, if a bucket is configured.
pub async fn run_remote_tasks(manager: Rc<RemoteLogManager>) {
    let RemoteLogManager { replicas, tiers, .. } = &*manager;
    if !tiers.is_enabled() {
        return;
    }
    replicas.node.supervisor.spawn_periodic(
        "expired-local-copies",
        retention::POLL_INTERVAL,
        Rc::clone(&manager),
        async |manager| retention::confirm_expired_copies(&manager.replicas, &manager.tiers).await,
    );
    loop {
        replicas.node.world.clock.sleep(POLL_INTERVAL).await;
        tiers.transfers.rates.configure(&replicas.node.state().settings.broker);
        for partition in replicas.open_partitions() {
            manager.poll(&partition);
        }
        let now = replicas.node.now().tick;
        let is_used = |task_state: &RemoteTaskState| {
            task_state.is_busy || now < task_state.last_polled_at + TASK_STATE_TTL
        };
        manager.task_states.all().retain(|_, task_state| is_used(task_state));
    }
}

/// Requests an orphan cleanup in the partition's next cycle. At any other time it could delete an
/// upload that is about to be committed. The sender is dropped if this broker is not the leader.
pub fn request_orphan_cleanup(
    manager: &Rc<RemoteLogManager>,
    partition: &PartitionRef,
) -> oneshot::Receiver<OrphanCleanupResult> {
    let (reply_tx, reply_rx) = oneshot::channel();
    if manager.tiers.is_enabled() {
        // Poll first, because a new leader has no task state yet.
        manager.poll(partition);
        let (id, now) = (partition.borrow().id(), manager.replicas.now().tick);
        manager.task_states.update(id, |task_state| task_state.request_cleanup(now, reply_tx));
        manager.poll(partition);
    }
    reply_rx
}

impl RemoteLogManager {
    pub fn new(
        replicas: Rc<ReplicaManager>,
        tiers: Arc<TieredStorage>,
        controller: Arc<ActiveController>,
    ) -> Self {
        Self {
            channel: ControllerChannel::new(&controller),
            cycle_permits: Semaphore::new(tiers.limits.cycles() + SPARE_CYCLES),
            topic_cycles: TopicShares::default(),
            task_states: TaskStates::default(),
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
            let is_compacted = is_compaction_enabled(&replicas.node, &partition);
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
        // The cluster that owns the bucket maintains its objects.
        if !may_lead || partition.settings().only_reads_bucket {
            return false;
        }
        let Some(epoch) = partition.active_leader_epoch() else { return false };
        let tiers = &self.tiers;
        let new = || RemoteTaskState::new(epoch, now.tick, tiers.collector.grace + POLL_INTERVAL);
        let mut task_states = self.task_states.all();
        let task_state = task_states.entry(partition.id()).or_insert_with(new);
        if task_state.is_busy {
            return false;
        }
        if task_state.epoch != epoch {
            *task_state = new();
        }
        task_state.last_polled_at = now.tick;
        let is_compacted = is_compaction_enabled(&replicas.node, &partition);
        if !is_compacted {
            // Release the permit and memory of the pass for other partitions.
            task_state.pass = None;
        }
        let is_due = task_state.schedule.is_due(now.tick, is_compacted)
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

    /// Runs cycles while tasks are due. Other partitions can take the permit in between.
    async fn run_cycles(&self, partition: &PartitionRef) {
        let id = partition.borrow().id();
        loop {
            let result = {
                let _share =
                    self.topic_cycles.take(id.topic, 1, || self.tiers.limits.cycles()).await;
                let _permit = self.cycle_permits.acquire().await;
                let Self { replicas, tiers, channel, task_states, .. } = self;
                let cycle = Cycle { replicas, tiers, channel, task_states, partition, id };
                let cycle = AssertUnwindSafe(cycle.run());
                cycle.catch_unwind().await.unwrap_or(Err(RemoteTaskError::Panicked))
            };
            self.task_states.update(id, |task_state| task_state.is_busy = false);
            match result {
                Ok(has_changed) if has_changed && self.try_claim_cycle(partition) => {}
                Ok(_) => return,
                Err(error) => return self.on_cycle_failed(partition, &error),
            }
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
                ]) || self.tiers.owner.fence_reason().is_some()
                    || !self.tiers.requests.object_errors().is_empty()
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
        let (error, now, grace) = (
            error.to_string(),
            replicas.node.now().tick,
            self.tiers.collector.grace + POLL_INTERVAL,
        );
        self.task_states.update(partition.id(), |task_state| {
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
}
