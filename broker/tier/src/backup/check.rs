//! Keeps the metadata snapshot in the bucket current, and checks that a restore would work. Runs on the active
//! controller.
//!
//! | Check | When |
//! | --- | --- |
//! | This cluster owns the bucket, and a restore would select its latest snapshot | Every minute |
//! | A partition's manifest can be read, its segments are listed, and the oldest and the newest can be read | Every hour; every minute while that fails |
//!
//! The segments' contents are left to [`crate::audit`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use broker_cluster::controller::ActiveController;
use broker_cluster::node::Node;
use engine::metadata::Image;
use engine::tier::{ManifestPointer, ObjectKind};
use futures_util::{StreamExt, stream};
use tokio::sync::oneshot;
use world::Report;
use world::bucket::BucketError;

use super::Backup;
use crate::keys::key;
use crate::owner::snapshots::SnapshotError;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How often to upload a snapshot, if the metadata has changed.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(60);
/// How often a partition is checked. Each check costs a listing.
const PARTITION_INTERVAL: Duration = Duration::from_secs(3600);
/// How often the leader of a failing partition is asked to repair it.
const REPAIR_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum number of failing partitions that are checked again in one round, those checked longest ago first.
const RECHECKS_MAX: usize = 100;
/// A round starts no check after this time, so that the next snapshot is not late.
const ROUND_TIME_MAX: Duration = Duration::from_secs(30);
/// Without a round for this long, it is unknown whether a restore would work.
const REPORT_AGE_MAX: Duration = Duration::from_secs(600);

/// The result of the checks.
#[derive(Clone, Debug, Default)]
pub struct RestoreReport {
    /// Why a restore would fail or lack uploaded records.
    pub problems: Vec<String>,
    /// The time up to which the bucket has the metadata. `None` if that is unknown, or if a partition without a leader
    /// may have older records to upload.
    pub metadata_ms: Option<i64>,
}

/// The state of the checks on this node.
pub(crate) struct RestoreCheck {
    /// Locked during a round.
    progress: tokio::sync::Mutex<Progress>,
    report: Report<RestoreReport>,
}

impl Default for RestoreCheck {
    fn default() -> Self {
        Self { progress: tokio::sync::Mutex::default(), report: Report::new(REPORT_AGE_MAX) }
    }
}

#[derive(Default)]
struct Progress {
    uploaded: Option<UploadedSnapshot>,
    partitions: BTreeMap<PartitionId, PartitionCheck>,
    /// Whether every partition has been checked since this node became the active controller.
    has_checked_all: bool,
}

struct UploadedSnapshot {
    key: String,
    version: u64,
}

struct PartitionCheck {
    checked_at: Duration,
    problem: Option<String>,
    /// When the leader was last told about the problem.
    reported_at: Option<Duration>,
}

/// Whether this node is responsible for a cluster that has something to restore. A new one without topics may be
/// about to be restored itself.
fn is_responsible(node: &Node, progress: &Progress) -> bool {
    let image = &node.state().image;
    let has_state = image.topics().next().is_some() || progress.uploaded.is_some();
    node.leadership().is_active && image.incarnation().is_some_and(|it| has_state || it.number > 1)
}

/// Whether a topic was deleted, undeleted, purged, promoted or adopted, which a restore should not undo.
fn is_snapshot_urgent(before: &State, now: &State) -> bool {
    before.version != now.version
        && before.image.topics().any(|old| {
            now.image.topic_by_id(old.id).is_none_or(|new| {
                new.name != old.name || new.active_link().is_some() != old.active_link().is_some()
            })
        })
}

/// Uploads snapshots and checks the bucket while this node is the active controller. Never returns.
pub(crate) async fn keep_restorable(backup: &Backup, controller: &ActiveController) {
    let node = &controller.node;
    let mut due_at = Duration::ZERO;
    let mut seen = node.state();
    let mut is_urgent = false;
    loop {
        backup.requests.clock.sleep(POLL_INTERVAL).await;
        let mut progress = backup.restore_check.progress.lock().await;
        let now = backup.requests.clock.tick();
        let before = std::mem::replace(&mut seen, node.state());
        is_urgent |= is_snapshot_urgent(&before, &seen);
        if !is_responsible(node, &progress) {
            *progress = Progress::default();
            backup.restore_check.report.withdraw();
            due_at = now;
            is_urgent = false;
        } else if now >= due_at || is_urgent {
            let is_current =
                backup.run_round(controller, &mut progress, now + ROUND_TIME_MAX).await;
            is_urgent &= !is_current;
            // A cluster that is given the bucket has no backup until its first snapshot.
            let has_no_backup =
                backup.owner.fence_reason().is_some() || progress.uploaded.is_none();
            due_at = if has_no_backup { now } else { now + SNAPSHOT_INTERVAL };
        }
    }
}

impl Backup {
    /// Returns the latest result, if this node is the active controller and has a recent one.
    pub fn restore_report(&self, node: &Node) -> Option<RestoreReport> {
        if !self.requests.is_enabled() && node.leadership().is_active {
            let problem = format!(
                "controller {} has no bucket, so the metadata is not uploaded; hint: set klamm.tier.bucket on all nodes",
                node.id
            );
            return Some(RestoreReport { problems: vec![problem], metadata_ms: None });
        }
        self.restore_check.report.get(self.requests.clock.tick())
    }

    /// Whether this node has a bucket, or the cluster has records in one.
    pub fn is_used_by_cluster(&self, node: &Node) -> bool {
        self.requests.is_enabled() || uploaded_partitions(&node.state().image).next().is_some()
    }

    /// Brings the snapshot up to date and checks everything now. Returns `None` if there is nothing to restore.
    pub async fn check_restore(
        self: &Arc<Self>,
        controller: Arc<ActiveController>,
    ) -> Option<RestoreReport> {
        let node = Arc::clone(&controller.node);
        if !self.requests.is_enabled() {
            return self.restore_report(&node);
        }
        if node.state().controller().incarnations().awaits_restore() {
            let problem = self
                .owner
                .fence_reason()
                .unwrap_or_else(|| "the restore has not finished".to_owned());
            return Some(RestoreReport { problems: vec![problem], metadata_ms: None });
        }
        let backup = Arc::clone(self);
        let (reply_tx, reply_rx) = oneshot::channel();
        let spawned = self.requests.spawn(Box::new(move || {
            Box::pin(async move {
                let mut progress = backup.restore_check.progress.lock().await;
                if is_responsible(&node, &progress) {
                    progress.partitions.clear();
                    progress.has_checked_all = false;
                    backup.run_round(&controller, &mut progress, Duration::MAX).await;
                    // The client may have gone.
                    let _ = reply_tx.send(backup.restore_report(&node));
                }
            })
        }));
        spawned.ok()?;
        reply_rx.await.ok()?
    }

    /// Returns whether the snapshot could be updated.
    async fn run_round(
        &self,
        controller: &ActiveController,
        progress: &mut Progress,
        deadline: Duration,
    ) -> bool {
        let node = &controller.node;
        let mut report = RestoreReport::default();
        let snapshot = self.update_snapshot(controller, progress).await;
        let is_current = snapshot.is_ok();
        match snapshot {
            Ok(time_ms) => {
                self.check_partitions(node, progress, deadline).await;
                report.problems =
                    progress.partitions.values().filter_map(|it| it.problem.clone()).collect();
                if let Err(error) = self.auditor.read_damage_markers(Duration::ZERO).await {
                    report.problems.push(error.to_string());
                }
                report.metadata_ms =
                    if all_have_leaders(&node.state().image) { time_ms } else { None };
            }
            Err(error) => report.problems.push(error.to_string()),
        }
        let now = self.requests.clock.tick();
        let published = &self.restore_check.report;
        if let Some(problem) = report.problems.first()
            && published.get(now).is_none_or(|it| it.problems.is_empty())
        {
            tracing::warn!(problem, "a restore from the bucket would fail or be incomplete");
        }
        if progress.has_checked_all || !report.problems.is_empty() {
            published.publish(report, now);
        } else {
            published.withdraw();
        }
        is_current
    }

    /// Uploads a snapshot unless a restore would select a current one. Returns the time up to which the selected
    /// snapshot has the metadata.
    async fn update_snapshot(
        &self,
        controller: &ActiveController,
        progress: &mut Progress,
    ) -> Result<Option<i64>, SnapshotError> {
        let node = &controller.node;
        let owner = self.owner.claim(node).await?;
        if progress.uploaded.is_none() && owner.incarnation.number > 1 {
            self.take_back(controller, &owner).await?;
        }
        let state = node.state();
        let now_ms = self.requests.clock.wall_ms();
        if let Some(uploaded) = progress.uploaded.as_ref().filter(|it| it.version == state.version)
            && let Ok(Some(selected)) =
                self.owner.snapshots.select_snapshot(node, Some(&owner)).await
            && selected.key >= uploaded.key
        {
            return Ok(Some(now_ms));
        }
        let key = self.upload_snapshot(node, &state).await?;
        progress.uploaded = Some(UploadedSnapshot { key: key.clone(), version: state.version });
        match self.owner.snapshots.select_snapshot(node, Some(&owner)).await? {
            Some(selected) if selected.key == key => Ok(Some(now_ms)),
            // A listing may lag behind.
            Some(selected) => Ok(selected.created_ms()),
            None => Err(SnapshotError::Unusable(format!(
                "the store does not list or return the metadata snapshot {key}"
            ))),
        }
    }

    async fn check_partitions(&self, node: &Node, progress: &mut Progress, deadline: Duration) {
        let now = self.requests.clock.tick();
        let uploaded: BTreeSet<PartitionId> = uploaded_partitions(&node.state().image).collect();
        progress.partitions.retain(|id, _| uploaded.contains(id));
        let mut due: Vec<PartitionId> = uploaded.iter().copied().collect();
        due.sort_by_key(|id| progress.partitions.get(id).map(|it| it.checked_at));
        let mut failing_count = 0;
        due.retain(|id| match progress.partitions.get(id) {
            None => true,
            Some(PartitionCheck { problem: None, checked_at, .. }) => {
                now >= *checked_at + PARTITION_INTERVAL
            }
            Some(_) => {
                failing_count += 1;
                failing_count <= RECHECKS_MAX
            }
        });
        let due = due.into_iter().take_while(|_| self.requests.clock.tick() < deadline);
        let check = |id| async move { (id, self.find_problem(id).await) };
        let mut results = stream::iter(due).map(check).buffer_unordered(self.limits.index_loads());
        while let Some((id, problem)) = results.next().await {
            let mut reported_at = if problem.is_some() {
                progress.partitions.get(&id).and_then(|it| it.reported_at)
            } else {
                None
            };
            if problem.is_some() && reported_at.is_none_or(|at| now >= at + REPAIR_INTERVAL) {
                reported_at = Some(now);
                self.damage.suspect_partition(id);
            }
            progress
                .partitions
                .insert(id, PartitionCheck { checked_at: now, problem, reported_at });
        }
        progress.has_checked_all |= progress.partitions.len() == uploaded.len();
    }

    async fn find_problem(&self, id: PartitionId) -> Option<String> {
        let current = || self.requests.current_pointer(id);
        let pointer = current()?;
        let mut error = self.check_partition(id, pointer).await.err()?;
        // Objects of a manifest that was replaced meanwhile may have been deleted.
        if current()? != pointer {
            error = self.check_partition(id, current()?).await.err()?;
        }
        Some(match error {
            BucketError::NotFound(problem) => {
                format!("{}: {problem}", self.requests.partition_name(&key(id, &pointer.name()))?)
            }
            error => error.to_string(),
        })
    }

    /// Reads past the caches, which may hold objects that the bucket has lost.
    async fn check_partition(
        &self,
        id: PartitionId,
        pointer: ManifestPointer,
    ) -> Result<(), BucketError> {
        let segments = self.requests.read_segment_list(id, pointer).await?;
        let listed =
            self.requests.list_objects(id, &[ObjectKind::Manifest, ObjectKind::Segment]).await?;
        let listed: BTreeSet<_> = listed.into_iter().collect();
        if !listed.contains(&pointer.name()) {
            return Err(BucketError::NotFound(format!(
                "the store's listing omits {}",
                key(id, &pointer.name())
            )));
        }
        // A lifecycle rule reaches the oldest segment first. The newest has the producers' state.
        let newest = if segments.len() > 1 { segments.last() } else { None };
        let unlisted = segments.iter().filter(|it| !listed.contains(&it.name()));
        for segment in segments.first().into_iter().chain(unlisted).chain(newest) {
            match self.requests.probe(id, segment).await {
                Err(BucketError::NotFound(damage)) => {
                    // Its marker then lets the other brokers know.
                    self.damage.suspect(id, *segment);
                    let problem =
                        format!("{damage}, with offsets {} to {}", segment.base, segment.end - 1);
                    return Err(BucketError::NotFound(problem));
                }
                result => result?,
            }
        }
        Ok(())
    }
}

fn uploaded_partitions(image: &Image) -> impl Iterator<Item = PartitionId> {
    image.topics().flat_map(|topic| {
        topic.manifest_pointers.keys().map(|index| PartitionId { topic: topic.id, index: *index })
    })
}

fn all_have_leaders(image: &Image) -> bool {
    image.topics().all(|topic| topic.partitions.iter().all(|partition| partition.leader.is_some()))
}
