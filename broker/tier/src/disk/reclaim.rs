//! Keeps the disk from filling with data that is in the bucket, or could be. One task per broker
//! measures the disk and carries out the plans of [`engine::log::reclaim`], for leaders and
//! followers alike.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::Purpose;
use broker_cluster::controller_client::ControllerChannel;
use broker_cluster::peer_connections::{ConnectionKey, PeerConnections};
use broker_replicas::partition::TieredReplica;
use broker_replicas::replica_manager::{ReclaimAction, ReplicaManager};
use engine::log::reclaim::{self, DiskUsage, ReclaimPlan, TieredLog};
use engine::metadata::BrokerSpace;
use engine::tier::deletion::{BucketState, DeletionCause};
use engine::{BrokerId, Offset};
use wire::TendTierRequest;
use wire::private::tier::{TierOperation, TierPartition};
use world::tasks::{Pool, blocking};

use super::purge::Purger;
use crate::storage::TieredStorage;

/// The time between plans. Growing logs cause a plan sooner.
const INTERVAL: Duration = Duration::from_secs(2);
/// The time between plans while space is being freed, or writes may be waiting.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Writes stop waiting for urgent uploads if they have made no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How many uploads a follower requests from one leader, and how long it then pauses.
const REQUESTS_MAX: usize = 64;
const REQUEST_PAUSE: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of logs whose objects are probed at once.
const PROBES_MAX: usize = 64;
/// How long a log keeps the records that the store has denied having, before it asks again.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// How long a purge waits for the store to accept or confirm copies that would free the space instead.
const PURGE_DELAY: Duration = Duration::from_secs(30);

/// The state of a deletion.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deletion {
    /// The store is being asked for the objects.
    Probing,
    /// The store lacks the records from this offset on.
    HeldFrom(Offset),
}

struct Reclaimer {
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    leaders: Rc<Leaders>,
    purger: Rc<Purger>,
    deletions: Rc<RefCell<BTreeMap<PartitionId, Deletion>>>,
    /// A number that changes with each transferred part and each committed upload.
    progress: i64,
    /// When it last changed, or no upload was urgent.
    progressed_at: Duration,
    /// From the first to the latest plan whose purge the store could make needless.
    purge_wait: Option<Range<Duration>>,
}

/// Frees disk space as needed. Never returns.
pub async fn reclaim_space(
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    controller: Rc<ControllerChannel>,
) {
    let logs = Arc::clone(&replicas.logs);
    let clock = &logs.node.world.clock;
    // The usage is known once all shards have opened their logs.
    logs.node.applied.wait_for(1).await;
    let connections = PeerConnections::new(&logs.node);
    let leaders = Rc::new(Leaders { connections, busy: RefCell::default() });
    let mut reclaimer = Reclaimer {
        purger: Purger::new(Rc::clone(&replicas), controller),
        replicas,
        tiers,
        leaders,
        deletions: Rc::default(),
        progress: 0,
        progressed_at: clock.tick(),
        purge_wait: None,
    };
    loop {
        let interval = reclaimer.run_once().await;
        clock.sleep(INTERVAL_MIN).await;
        clock.timeout(interval, logs.storage.plan_due.notified()).await;
    }
}

impl Reclaimer {
    /// Makes and starts one plan. Returns the time until the next.
    async fn run_once(&mut self) -> Duration {
        let manager = Arc::clone(&self.replicas.logs);
        let (replicas, logs) = self.tiered_logs().await;
        let has_held_copies = self.tiers.owner.bucket_state() != BucketState::Trusted
            || self.deletions.borrow().values().any(|it| matches!(it, Deletion::HeldFrom(_)));
        let are_uploads_working = self.check_uploads(&replicas);
        let mut deleted = self.purger.measure(&replicas, &logs, are_uploads_working).await;
        let available = manager.volume_space().await.map(|space| space.available);
        let cache = self.tiers.reader.disk_cache.bytes();
        let mut disk = DiskUsage { cache, ..manager.storage.usage(available) };
        let bytes_min =
            reclaim::purge_bytes_min(&disk, deleted.iter().map(|it| it.bytes).collect());
        deleted.retain(|it| it.bytes >= bytes_min);
        disk.purgeable = deleted.iter().map(|it| it.bytes).sum();

        let plan = reclaim::plan(&disk, &logs, are_uploads_working);

        manager.scheduler.set_filling(plan.is_under_pressure || plan.is_upload_urgent);
        if plan.is_under_pressure {
            self.drop_cache().await;
            manager.storage.deletions_due.notify_waiters();
        }
        if plan.is_upload_urgent {
            let is_throttled = plan.throttle_at.is_some_and(|level| disk.used >= level);
            let upload =
                if is_throttled { TierOperation::UploadFirst } else { TierOperation::UploadNow };
            self.request_uploads(upload, &replicas, &logs);
        } else {
            self.progressed_at = self.replicas.now().tick;
        }
        if !self.delay_purge(&plan, has_held_copies || !are_uploads_working) {
            self.purger.start(deleted, plan.purge_bytes);
        }
        for (log, to) in &plan.deletions {
            self.start_deletion(replicas[*log].id, logs[*log].uploaded[0].base..*to);
        }
        self.replicas.router.reclaim(self.actions(&plan, &replicas)).await;
        let uploaded: u64 = logs.iter().map(TieredLog::uploaded_bytes).sum();
        manager.storage.set_plan(&disk, &plan, uploaded);
        let space = BrokerSpace::of(&disk, uploaded);
        self.replicas.membership.set_nearly_full(space.is_some_and(|it| it.is_nearly_full()));
        let is_busy = (plan.is_upload_urgent && are_uploads_working)
            || !plan.deletions.is_empty()
            || plan.purge_bytes > 0
            || (plan.is_under_pressure && disk.deleting > 0)
            || manager.storage.is_paused();
        if is_busy { BUSY_INTERVAL } else { INTERVAL }
    }

    /// Returns whether the plan's purge must wait. It cannot be undone, while clients retry their writes.
    fn delay_purge(&mut self, plan: &ReclaimPlan, is_store_failing: bool) -> bool {
        if plan.purge_bytes == 0 || !is_store_failing {
            return false;
        }
        let now = self.replicas.now().tick;
        self.purge_wait.take_if(|wait| wait.end + PURGE_DELAY < now);
        let wait = self.purge_wait.get_or_insert(now..now);
        wait.end = now;
        now < wait.start + PURGE_DELAY
    }

    /// Describes the tiered logs, without the segments whose copy in the bucket is in doubt.
    async fn tiered_logs(&self) -> (Vec<TieredReplica>, Vec<TieredLog>) {
        // Uploads would not free space either.
        if !self.tiers.is_enabled() || self.tiers.owner.bucket_state() != BucketState::Trusted {
            return (Vec::new(), Vec::new());
        }
        let mut logs = self.replicas.router.tiered_logs().await;
        for (replica, log) in &mut logs {
            let Some(first) = log.uploaded.first() else { continue };
            let copies = first.base..Offset::MAX;
            let mut end = self.tiers.auditor.deletable_if_confirmed(replica.id, &copies);
            if let Some(Deletion::HeldFrom(offset)) = self.deletions.borrow().get(&replica.id) {
                end = end.min(*offset);
            }
            log.uploaded.retain(|segment| segment.end <= end);
        }
        logs.into_iter().unzip()
    }

    /// Deletes a log's local copies of these offsets, unless they have become the only ones since their upload.
    fn start_deletion(&self, id: PartitionId, offsets: Range<Offset>) {
        let mut running = self.deletions.borrow_mut();
        let probe_count = running.values().filter(|it| **it == Deletion::Probing).count();
        if running.contains_key(&id) || probe_count >= PROBES_MAX {
            return;
        }
        running.insert(id, Deletion::Probing);
        let tiers = Arc::clone(&self.tiers);
        let replicas = Rc::clone(&self.replicas);
        let deletions = Rc::clone(&self.deletions);
        self.replicas.node.supervisor.spawn_essential("delete-for-space", async move {
            let to =
                tiers.auditor.deletable_until(id, offsets.clone(), DeletionCause::DiskSpace).await;
            replicas.router.reclaim(vec![(id, ReclaimAction::Delete(to))]).await;
            if to < offsets.end {
                deletions.borrow_mut().insert(id, Deletion::HeldFrom(to));
                tiers.clock.sleep(HOLD_TIME).await;
            }
            deletions.borrow_mut().remove(&id);
        });
    }

    /// Returns whether writes can expect uploads to make room for them.
    fn check_uploads(&mut self, replicas: &[TieredReplica]) -> bool {
        let now = self.replicas.now().tick;
        let parts = self.tiers.transfers.transferred_parts.get().cast_signed();
        let progress = replicas.iter().map(|it| it.remote_end).fold(parts, i64::wrapping_add);
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.progressed_at = now;
        }
        now < self.progressed_at + STALL_TIMEOUT && self.tiers.upload_error().is_none()
    }

    async fn drop_cache(&self) {
        let cache = Arc::clone(&self.tiers.reader.disk_cache);
        let bytes = cache.bytes();
        if bytes > 0 {
            blocking(&*self.replicas.node.world.tasks, Pool::Files, move || cache.give_way()).await;
            self.replicas.logs.storage.reclaimed_cache_bytes.add(bytes);
            tracing::info!(bytes, "freeing disk space: dropped the remote read cache");
        }
    }

    fn actions(
        &self,
        plan: &ReclaimPlan,
        replicas: &[TieredReplica],
    ) -> Vec<(PartitionId, ReclaimAction)> {
        let rolls = plan.rolls.iter().map(|log| &replicas[*log]);
        let rolls = rolls.map(|it| (it.id, ReclaimAction::Roll(it.end)));
        let uploads = replicas
            .iter()
            .filter(|it| plan.is_upload_urgent && it.leader == Some(self.replicas.node.id))
            .filter_map(|it| Some((it.id, ReclaimAction::Upload(it.next_upload_end?))));
        rolls.chain(uploads).collect()
    }

    /// Asks the leaders of the largest backlogs to upload them. A leader with more free space would
    /// otherwise keep its segment open.
    fn request_uploads(
        &self,
        upload: fn(TierPartition, Offset) -> TierOperation,
        replicas: &[TieredReplica],
        logs: &[TieredLog],
    ) {
        let mut largest_first: Vec<_> = replicas.iter().zip(logs).collect();
        largest_first.sort_by_key(|(_, log)| Reverse(log.closed_bytes));
        let mut requests = BTreeMap::<BrokerId, Vec<TendTierRequest>>::new();
        for (replica, _) in largest_first {
            if let Some(leader) = replica.leader.filter(|id| *id != self.replicas.node.id)
                && let Some(end) = replica.next_upload_end
            {
                requests.entry(leader).or_default().push(upload(replica.id.into(), end).request());
            }
        }
        for (leader, requests) in requests {
            if self.leaders.busy.borrow_mut().insert(leader) {
                let leaders = Rc::clone(&self.leaders);
                let clock = Arc::clone(&self.tiers.clock);
                self.replicas.node.supervisor.spawn_essential("request-uploads", async move {
                    leaders.send(leader, &requests).await;
                    clock.sleep(REQUEST_PAUSE).await;
                    leaders.busy.borrow_mut().remove(&leader);
                });
            }
        }
    }
}

/// The leaders that this broker asks for uploads.
struct Leaders {
    connections: PeerConnections,
    /// Those that are being asked, or just were.
    busy: RefCell<BTreeSet<BrokerId>>,
}

impl Leaders {
    /// Sends the first requests. Later plans repeat those that had no effect.
    async fn send(&self, leader: BrokerId, requests: &[TendTierRequest]) {
        let key = ConnectionKey::new(leader, Purpose::Replication);
        for request in requests.iter().take(REQUESTS_MAX) {
            if let Err(error) = self.connections.send(key, request, REQUEST_TIMEOUT).await {
                tracing::debug!(leader = leader.0, %error, "cannot ask a leader for an upload");
                return;
            }
        }
    }
}
