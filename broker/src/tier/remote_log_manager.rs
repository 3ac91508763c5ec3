//! Schedules uploads, expiry, compaction and cleanup in remote storage for the partitions that a shard leads.
//!
//! Each partition has its turn when something is due, a few of a shard at the same time. A turn that fails has changed
//! nothing that counts, and is tried again. What only tidies up keeps no segment from being copied, and a segment that
//! cannot be copied keeps nothing from leaving the bucket.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use storage::{CopyJob, ReadError};
use tokio::sync::{Semaphore, oneshot};
use wire::ErrorCode;
use world::tasks::spawn_local;

use super::Tiers;
use super::commit::Uncommitted;
use super::compact::Pass;
use super::diary::{Diary, Swept};
use super::draft::{Draft, Facts, Undone};
use super::read::Unread;
use super::requests::Right;
use crate::controller::ActiveController;
use crate::controller_client::ControllerChannel;
use crate::ids::PartitionId;
use crate::partition::{Partition, PartitionRef, flush};
use crate::replica_manager::ReplicaManager;

/// How often partitions are looked at.
const LOOK: Duration = Duration::from_secs(1);
/// So many partitions of a shard have their turn at once.
const AT_ONCE: usize = 4;
/// How often a leader looks for objects that nothing names, though nothing has failed.
const SWEEP_EVERY: Duration = Duration::from_secs(24 * 3600);
/// So often at most while such objects come of age, one after another: each time all of the partition is listed.
const SWEEPS_PER_GRACE: u32 = 10;
/// How often it is looked whether what is in the bucket is worth being written anew, though nothing was copied.
const COMPACT_EVERY: Duration = Duration::from_secs(300);
/// How often a partition looks whether it may have the only pass of a broker.
const PASS_LOOK: Duration = Duration::from_secs(30);
/// What is remembered of a partition that is not led here any more is forgotten after this time.
const FORGOTTEN: Duration = Duration::from_secs(60);

/// What a shard does for its partitions in the bucket.
pub(crate) struct RemoteLogManager {
    pub(super) replicas: Rc<ReplicaManager>,
    pub(crate) tiers: Arc<Tiers>,
    pub(super) controller: Arc<ActiveController>,
    channel: ControllerChannel,
    turns: Semaphore,
    diaries: RefCell<BTreeMap<PartitionId, Diary>>,
}

/// For ever, if there is a bucket.
pub(crate) async fn tend(manager: Rc<RemoteLogManager>) {
    let RemoteLogManager { replicas, tiers, .. } = &*manager;
    if !tiers.is_on() {
        return;
    }
    loop {
        replicas.node.world.clock.sleep(LOOK).await;
        tiers.rates.follow(&replicas.node.state().settings.broker);
        for partition in replicas.open_partitions() {
            manager.look(&partition);
        }
        let now = replicas.node.now().tick;
        let is_used = |diary: &Diary| diary.is_busy || now < diary.looked_at + FORGOTTEN;
        manager.diaries.borrow_mut().retain(|_, diary| is_used(diary));
    }
}

/// Has a partition's objects that nothing names removed, in its next turn: no other moment is safe from a copy that is
/// about to count. The sender is dropped if this broker does not lead.
pub(crate) fn sweep_soon(
    manager: &Rc<RemoteLogManager>,
    partition: &PartitionRef,
) -> oneshot::Receiver<Swept> {
    let (tell, told) = oneshot::channel();
    if manager.tiers.is_on() {
        // Whoever has just begun to lead has no diary before.
        manager.look(partition);
        let (id, now) = (partition.borrow().id(), manager.replicas.now().tick);
        manager.with_diary(id, |diary| diary.ask_for_sweep(now, tell));
        manager.look(partition);
    }
    told
}

impl RemoteLogManager {
    pub(crate) fn new(
        replicas: Rc<ReplicaManager>,
        tiers: Arc<Tiers>,
        controller: Arc<ActiveController>,
    ) -> Self {
        Self {
            channel: ControllerChannel::new(&controller),
            turns: Semaphore::new(AT_ONCE),
            diaries: RefCell::default(),
            replicas,
            tiers,
            controller,
        }
    }

    /// Does what needs no bucket, and begins a turn if something is due.
    fn look(self: &Rc<Self>, partition: &PartitionRef) {
        if self.is_due(partition) {
            let (manager, partition) = (Rc::clone(self), Rc::clone(partition));
            spawn_local(async move { manager.turn(&partition).await });
        }
    }

    /// Says whether the caller is to begin a turn: nobody else does from then on.
    fn is_due(&self, partition: &PartitionRef) -> bool {
        if !partition.borrow().is_tiered() {
            return false;
        }
        let (replicas, now) = (&self.replicas, self.replicas.now());
        let (start_moved, is_unnoted, must_roll) = {
            let mut partition = partition.borrow_mut();
            let is_compacted = self.compacts(&partition);
            partition.compact_before_upload(is_compacted, now);
            let must_roll = partition.is_upload_roll_due(now);
            // A flush that ran at that moment has not written what was known of producers, and may be the last one.
            let is_unnoted = partition.has_unwritten_snapshots();
            (partition.follow_tier(), is_unnoted, must_roll)
        };
        if let Some(removal) = start_moved {
            replicas.remove(partition, removal);
        }
        if must_roll {
            let (replicas, partition) = (Rc::clone(replicas), Rc::clone(partition));
            spawn_local(async move {
                replicas.roll(&partition).await;
                flush(&replicas.logs, &partition);
            });
        } else if is_unnoted {
            flush(&replicas.logs, partition);
        }
        let may_lead = replicas.membership.may_lead(now);
        let partition = partition.borrow();
        // What a read-only copy shows is looked after by whose it is.
        let may_tend = may_lead && !partition.is_read_only();
        let Some(epoch) = partition.leads_under().filter(|_| may_tend) else { return false };
        let tiers = &self.tiers;
        let new = || Diary::new(epoch, now.tick, tiers.grace + LOOK);
        let mut diaries = self.diaries.borrow_mut();
        let diary = diaries.entry(partition.id()).or_insert_with(new);
        if diary.is_busy {
            return false;
        }
        if diary.epoch != epoch {
            *diary = new();
        }
        diary.looked_at = now.tick;
        let compacts = self.compacts(&partition);
        if !compacts {
            // Others may want to have its memory.
            diary.pass = None;
        }
        let is_due = diary.is_due(now.tick, compacts)
            || partition.missing_offsets().is_some()
            || tiers.repairs.next(partition.id()).is_some()
            || partition.is_upload_due(now);
        let rights = [Right::Get, Right::Put, Right::Upload];
        let rests = diary.rests(now.tick) || tiers.requests.rests(&rights);
        diary.is_busy = is_due && !rests;
        diary.is_busy
    }

    fn compacts(&self, partition: &Partition) -> bool {
        partition.log_config().compact && self.replicas.node.state().settings.broker.cleaner_enable
    }

    /// Goes on as long as something is due. Others have their turns in between.
    async fn turn(&self, partition: &PartitionRef) {
        let id = partition.borrow().id();
        loop {
            let done = {
                let _turn = self.turns.acquire().await;
                self.try_turn(partition).await
            };
            self.with_diary(id, |diary| diary.is_busy = false);
            match done {
                Ok(has_changed) if has_changed && self.is_due(partition) => {}
                Ok(_) => return,
                Err(error) => return self.failed(partition, &error),
            }
        }
    }

    fn with_diary(&self, id: PartitionId, change: impl FnOnce(&mut Diary)) {
        if let Some(diary) = self.diaries.borrow_mut().get_mut(&id) {
            change(diary);
        }
    }

    fn failed(&self, partition: &PartitionRef, error: &Undone) {
        let (replicas, partition) = (&self.replicas, partition.borrow());
        if let Undone::Segment(error) = error {
            replicas.read_failed(partition.id(), error);
        }
        let is_told = match error {
            // The cleaner was faster, and has left other files.
            Undone::Segment(ReadError::Gone(_)) => true,
            // That is told for all partitions at once.
            Undone::Bucket(_) | Undone::Unread(_) => self.tiers.trouble().is_some(),
            // Somebody else leads, or the topic is gone.
            Undone::Uncommitted(Uncommitted::Refused { code, .. }) => {
                matches!(code, ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownTopicId)
            }
            _ => false,
        };
        // A refusal may be of a second try, whose first one counts.
        let is_in_doubt = matches!(error, Undone::Uncommitted(_));
        let (error, now, grace) =
            (error.to_string(), replicas.node.now().tick, self.tiers.grace + LOOK);
        self.with_diary(partition.id(), |diary| {
            if is_in_doubt {
                diary.doubt(now, grace);
            }
            if diary.failed(now, grace, &error) && !is_told {
                let name = partition.name();
                tracing::warn!(
                    partition = %name,
                    error,
                    "cannot upload or expire the partition's segments; will retry"
                );
            }
        });
    }

    /// Says whether the quorum knows another manifest by it.
    async fn try_turn(&self, partition: &PartitionRef) -> Result<bool, Undone> {
        let (replicas, tiers) = (&self.replicas, &self.tiers);
        let Some((facts, copy)) = self.facts(partition)? else { return Ok(false) };
        let (id, epoch, now) = (facts.id, facts.epoch, replicas.node.now().tick);
        let (mut expires, mut sweeps) = (false, false);
        self.with_diary(id, |diary| {
            (expires, sweeps) = (now >= diary.expires_at, now >= diary.sweeps_at);
        });
        tiers.claim(&replicas.node).await?;
        let mut draft = Draft::open(tiers, facts).await?;
        if expires && let Err(error) = draft.collect().await {
            tracing::debug!(%error, "cannot delete obsolete objects from the bucket; will retry");
        }
        if expires && let Err(error) = draft.expire().await {
            tiers.missed(&Unread::Bucket(error));
        }
        let mut uncompacted = None;
        if let Some(damaged) = tiers.repairs.next(id) {
            self.with_diary(id, |diary| diary.pass = None);
            draft.repair(partition, damaged).await?;
            tiers.claim(&replicas.node).await?;
        } else if let Some(job) = copy {
            draft.copy(job).await?;
            self.with_diary(id, |diary| diary.compacts_at = diary.compacts_at.min(now));
            // That took a while.
            tiers.claim(&replicas.node).await?;
        } else {
            match self.compact(partition, &mut draft).await {
                Ok(false) => {}
                done => {
                    uncompacted = done.err();
                    tiers.claim(&replicas.node).await?;
                }
            }
        }
        let (has_changed, uncopied) = (draft.has_changed, draft.uncopied.take());
        let (tier, manifest) = draft.commit(replicas, &self.channel).await?;
        self.with_diary(id, Diary::committed);
        if sweeps && replicas.membership.may_lead(replicas.node.now()) {
            let swept = tiers.sweep(&replicas.node, id, epoch, tier.as_ref(), &manifest).await;
            self.swept(partition, swept.map_err(|error| error.to_string()));
        }
        let interval = replicas.node.state().settings.broker.log_retention_check_interval_ms;
        let next = replicas.node.now().after(Duration::from_millis(interval.unsigned_abs()));
        self.with_diary(id, |diary| {
            diary.expires_at = if expires { next } else { diary.expires_at };
        });
        if let Some(error) = uncopied {
            return Err(error);
        }
        self.with_diary(id, Diary::did_well);
        if let Some(error) = uncompacted {
            self.uncompacted(partition, &error);
        }
        Ok(has_changed)
    }

    /// That keeps nothing else from being done.
    fn uncompacted(&self, partition: &PartitionRef, error: &Undone) {
        let (partition, replicas) = (partition.borrow(), &self.replicas);
        tracing::warn!(
            partition = %partition.name(), %error,
            "cannot compact remote segments; will retry"
        );
        let (now, grace) = (replicas.node.now().tick, self.tiers.grace + LOOK);
        self.with_diary(partition.id(), |diary| diary.left_something(now, grace));
    }

    fn swept(&self, partition: &PartitionRef, swept: Result<(usize, Option<Duration>), String>) {
        let (partition, replicas) = (partition.borrow(), &self.replicas);
        let pause = match &swept {
            Ok((count, wait)) => {
                if *count > 0 {
                    tracing::info!(
                        partition = %partition.name(),
                        count,
                        "deleted orphaned objects"
                    );
                }
                let more = self.tiers.grace / SWEEPS_PER_GRACE;
                wait.map_or(SWEEP_EVERY, |wait| SWEEP_EVERY.min(wait + more))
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
        let (swept, now) = (swept.map(|(count, _)| count), replicas.node.now().tick);
        self.with_diary(partition.id(), |diary| diary.swept(&swept, now, pause));
    }

    /// Goes on to compact what is in the bucket, or has small segments there become one, if it is worth it. Says
    /// whether that took a while.
    async fn compact(
        &self,
        partition: &PartitionRef,
        draft: &mut Draft<'_>,
    ) -> Result<bool, Undone> {
        let (replicas, id, config) = (&self.replicas, draft.facts.id, &draft.facts.config);
        let now = replicas.node.now().tick;
        let writes_anew = match config.compact {
            true => replicas.node.state().settings.broker.cleaner_enable,
            false => config.tiering.is_some_and(|tiering| tiering.copies),
        };
        let compacts = config.compact;
        let (mut is_due, mut pass) = (false, None);
        self.with_diary(id, |diary| {
            is_due = writes_anew && now >= diary.compacts_at;
            if is_due {
                // Unless it ends well.
                diary.compacts_at = now + COMPACT_EVERY;
                pass = diary.pass.take().filter(|_| compacts);
            }
        });
        if !is_due {
            return Ok(false);
        }
        let mut pass = match pass {
            Some(pass) => pass,
            None => {
                let Ok(turn) = Arc::clone(&self.tiers.passes).try_acquire_owned() else {
                    self.with_diary(id, |diary| diary.compacts_at = now + PASS_LOOK);
                    return Ok(false);
                };
                let Some(plan) = draft.compaction().await? else { return Ok(false) };
                let bytes_max = replicas.logs.cleaner_bytes_max();
                let job =
                    partition.borrow().remote_compaction_job(plan, self.replicas.now(), bytes_max);
                // The plan is about the draft, whose chunks may have been opened for it.
                Pass::new(job, turn, draft.has_changed)
            }
        };
        let moved = draft.compact(&mut pass).await?;
        // What becomes one does so in one step.
        let goes_on = moved.is_some() && !pass.plan().keeps_all;
        let rate = replicas.node.state().settings.broker.cleaner_bytes_per_second;
        let pause = moved.map_or(LOOK, |bytes| {
            Duration::try_from_secs_f64(bytes as f64 / rate).unwrap_or_default()
        });
        let next = replicas.node.now().after(pause);
        self.with_diary(id, |diary| {
            diary.pass = goes_on.then_some(pass);
            diary.compacts_at = next;
        });
        Ok(true)
    }

    /// What a turn begins with; nothing if this broker does not lead any more, or the bucket is nobody's yet.
    fn facts(&self, partition: &PartitionRef) -> Result<Option<(Facts, Option<CopyJob>)>, Undone> {
        let (replicas, now) = (&self.replicas, self.replicas.now());
        let partition = partition.borrow();
        let state = replicas.node.state();
        let known = state.image.topic_by_id(partition.id().topic);
        let known = known.and_then(|topic| topic.tiers.get(&partition.id().index));
        let leads = partition.is_leader() && replicas.membership.may_lead(now);
        if !leads || known != partition.tier().as_ref() {
            return Ok(None);
        }
        state.image.check_tiers()?;
        if state.image.life().is_none() {
            return Ok(None);
        }
        Ok(Some((Facts::of(&partition), partition.upload_job(now))))
    }
}
