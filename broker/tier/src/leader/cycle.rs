//! Runs one cycle of a partition's remote tasks, as [`engine::tier::cycle`] plans it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_cluster::node::Node;
use broker_replicas::partition::{Partition, PartitionRef};
use broker_replicas::replica_manager::ReplicaManager;
use engine::tier::cycle::{CycleFacts, CycleStep};
use storage::CopyJob;

use super::backlog::SEGMENTS_MAX;
use super::compact::CompactionPass;
use super::draft::{LogSnapshot, ManifestDraft, RemoteTaskError};
use super::task_state::{POLL_INTERVAL, RemoteTaskState, TaskStates};
use crate::collect::orphans::{Cleanup, LeaderView};
use crate::read::RemoteReadError;
use crate::storage::TieredStorage;

/// How often a leader scans for orphans if nothing has failed.
const ORPHAN_CLEANUP_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of scans per grace period while orphans become old enough one after another.
/// Each scan lists the whole partition.
const CLEANUPS_PER_GRACE: u32 = 10;
/// How often to check whether remote segments need compaction if nothing was uploaded.
const COMPACTION_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// How often a partition retries to get the broker's only compaction permit.
const COMPACTION_PERMIT_RETRY: Duration = Duration::from_secs(30);

pub(super) fn is_compaction_enabled(node: &Node, partition: &Partition) -> bool {
    partition.settings().log.compact && !partition.settings().is_deleted && node.may_compact()
}

/// One cycle of a partition that this broker leads. No other runs for it meanwhile.
pub(super) struct Cycle<'a> {
    pub(super) replicas: &'a Rc<ReplicaManager>,
    pub(super) tiers: &'a Arc<TieredStorage>,
    pub(super) channel: &'a ControllerChannel,
    pub(super) task_states: &'a TaskStates,
    pub(super) partition: &'a PartitionRef,
    pub(super) id: PartitionId,
}

/// What the steps of a cycle pass on.
struct Progress {
    /// The due uploads that have not started.
    uploads: Vec<CopyJob>,
    has_repaired: bool,
    /// A failed compaction does not delay the other tasks.
    compaction_error: Option<RemoteTaskError>,
}

impl Cycle<'_> {
    /// Returns whether the cycle has committed a new manifest.
    pub(super) async fn run(&self) -> Result<bool, RemoteTaskError> {
        let (node, tiers, id) = (&self.replicas.node, self.tiers, self.id);
        if !self.may_run() {
            return Ok(false);
        }
        let incarnation = tiers.owner.claim(node).await?.incarnation;
        let may_expire = node.may_expire() && tiers.owner.has_taken_back(node, incarnation).await;
        // After a start, the claim can take most of a minute. A former leader would upload orphans.
        if !self.may_run() {
            return Ok(false);
        }
        let (log_state, uploads) = self.capture_log_state();
        let Some(schedule) = self.task_states.update(id, |it| it.schedule) else {
            return Ok(false);
        };
        let now = node.now().tick;
        let is_compacted = is_compaction_enabled(node, &self.partition.borrow());
        let facts = CycleFacts { has_uploads: !uploads.is_empty(), is_compacted, may_expire };
        let plan = schedule.plan(now, facts);

        let mut draft = ManifestDraft::open(tiers, log_state).await?;
        let is_rebuilt = draft.has_changed;
        let mut progress = Progress { uploads, has_repaired: false, compaction_error: None };
        for step in &plan.steps {
            self.run_step(*step, &mut draft, &mut progress).await?;
        }
        draft.has_changed |= tiers.damage.manifests().remove(&id);
        if draft.has_orphans {
            self.on_possible_orphans();
        }
        let (has_changed, upload_error) = (draft.has_changed, draft.upload_error.take());
        let (epoch, epochs) = (draft.log_state.epoch, draft.log_state.epochs.clone());
        let offsets = draft.log_state.start..draft.log_state.end;
        let (pointer, manifest) = draft.commit(self.replicas, self.channel).await?;
        self.task_states.update(id, RemoteTaskState::on_committed);

        if is_rebuilt || progress.has_repaired {
            manifest.placeholders().for_each(|placeholder| tiers.damage.suspect(id, placeholder));
        }
        if is_rebuilt {
            tiers.damage.suspect_partition(id);
        }
        if plan.cleans_orphans && self.replicas.membership.lease.is_valid(node.now()) {
            let log =
                LeaderView { id, epoch, pointer, manifest: &manifest, offsets, epochs: &epochs };
            self.on_cleanup_done(tiers.collector.delete_orphans(node, &log).await);
        }
        if plan.steps.contains(&CycleStep::DeleteObsolete) {
            let interval_ms = node.state().settings.broker.log_retention_check_interval_ms;
            let next = node.now().after(Duration::from_millis(interval_ms.unsigned_abs()));
            self.task_states.update(id, |it| it.schedule.expiry_at = next);
        }
        if let Some(error) = upload_error {
            return Err(error);
        }
        self.task_states.update(id, RemoteTaskState::on_success);
        if let Some(error) = progress.compaction_error {
            let partition = self.partition.borrow().name().clone();
            tracing::warn!(%partition, %error, "cannot compact remote segments; will retry");
            self.on_possible_orphans();
        }
        Ok(has_changed)
    }

    async fn run_step(
        &self,
        step: CycleStep,
        draft: &mut ManifestDraft<'_>,
        progress: &mut Progress,
    ) -> Result<(), RemoteTaskError> {
        match step {
            CycleStep::DeleteObsolete => {
                if let Err(error) = draft.delete_obsolete().await {
                    tracing::debug!(%error, "cannot delete obsolete objects from the bucket; will retry");
                }
            }
            CycleStep::Expire => {
                if let Err(error) = draft.expire().await {
                    self.tiers.reader.report_missing(&RemoteReadError::Bucket(error));
                }
            }
            CycleStep::Repair => {
                progress.has_repaired = draft.repair(self.partition).await?;
                if progress.has_repaired {
                    // It is based on the segments before the repair.
                    self.task_states.update(self.id, |it| it.pass = None);
                }
            }
            CycleStep::Compact if !progress.has_repaired => {
                let result = self.compact(draft).await;
                if !matches!(result, Ok(false)) {
                    progress.compaction_error = result.err();
                    self.tiers.owner.claim(&self.replicas.node).await?;
                }
            }
            CycleStep::Upload | CycleStep::Compact => {
                let now = self.tiers.clock.tick();
                draft.upload_segments(std::mem::take(&mut progress.uploads)).await?;
                self.task_states.update(self.id, |it| {
                    it.schedule.compaction_at = it.schedule.compaction_at.min(now);
                });
                // Check ownership again, because the upload may have taken a long time.
                self.tiers.owner.claim(&self.replicas.node).await?;
            }
        }
        Ok(())
    }

    fn on_possible_orphans(&self) {
        let (now, grace) = (self.tiers.clock.tick(), self.tiers.collector.grace + POLL_INTERVAL);
        self.task_states.update(self.id, |it| it.on_possible_orphans(now, grace));
    }

    fn on_cleanup_done(&self, result: Result<Cleanup, RemoteReadError>) {
        let partition = self.partition.borrow().name().clone();
        let grace = self.tiers.collector.grace;
        let delay = match &result {
            Ok(Cleanup { deleted, next_in }) => {
                if *deleted > 0 {
                    tracing::info!(%partition, count = deleted, "deleted orphaned objects");
                }
                let next_in = next_in.map(|time| time + grace / CLEANUPS_PER_GRACE);
                next_in.unwrap_or(Duration::MAX).min(ORPHAN_CLEANUP_INTERVAL)
            }
            Err(error) => {
                tracing::debug!(%partition, %error, "cannot delete orphaned objects");
                grace
            }
        };
        let result = result.map(|it| it.deleted).map_err(|error| error.to_string());
        let now = self.tiers.clock.tick();
        self.task_states.update(self.id, |it| it.on_cleanup_done(&result, now, delay));
    }

    /// Runs the next step of a remote compaction or merge, if one is worthwhile. Returns whether a
    /// step ran.
    async fn compact(&self, draft: &mut ManifestDraft<'_>) -> Result<bool, RemoteTaskError> {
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
        self.task_states.update(id, |task_state| {
            is_due = may_rewrite && now >= task_state.schedule.compaction_at;
            if is_due {
                // This delay applies if the step fails. A successful step overwrites it.
                task_state.schedule.compaction_at = now + COMPACTION_CHECK_INTERVAL;
                let unfinished = task_state.pass.take();
                pass = if is_compacted { unfinished } else { None };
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
                    self.task_states.update(id, |task_state| {
                        task_state.schedule.compaction_at = now + COMPACTION_PERMIT_RETRY;
                    });
                    return Ok(false);
                };
                let Some(plan) = draft.plan_compaction().await? else { return Ok(false) };
                let bytes_max = replicas.logs.cleaner_bytes_max();
                let job = self.partition.borrow().log().start_remote_compaction(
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
        self.task_states.update(id, |task_state| {
            task_state.pass = has_more.then_some(pass);
            task_state.schedule.compaction_at = next;
        });
        Ok(true)
    }

    /// Whether this broker is still the leader, the partition has applied the latest pointer, and the
    /// cluster has an incarnation.
    fn may_run(&self) -> bool {
        let (replicas, now) = (self.replicas, self.replicas.now());
        let partition = self.partition.borrow();
        let state = replicas.node.state();
        let committed = state.image.topic_by_id(self.id.topic);
        let committed = committed.and_then(|topic| topic.manifest_pointers.get(&self.id.index));
        let is_leader = partition.is_leader() && replicas.membership.lease.is_valid(now);
        if !is_leader || committed != partition.settings().tier.as_ref() {
            return false;
        }
        state.image.incarnation().is_some()
    }

    /// Returns the log state and the due uploads.
    fn capture_log_state(&self) -> (LogSnapshot, Vec<CopyJob>) {
        let (partition, now) = (self.partition.borrow(), self.replicas.now());
        let uploads = partition.uploads().upload_jobs(now).take(SEGMENTS_MAX).collect();
        (LogSnapshot::capture(&partition), uploads)
    }
}
