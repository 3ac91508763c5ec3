//! The partition table of one shard, and the append path.
//!
//! A partition belongs to exactly one shard ([`PartitionId::shard`]). Each poll round ends with one write per
//! partition that was appended to: the first append wakes the writer, which runs after all ready connections.
//!
//! Replica fetchers, coordinators and remote storage are built on this module, and learn of changes through
//! [`PartitionListener`].

mod apply_metadata;
mod checkpoints;
mod describe_logs;
mod disk_reserve;
mod listener;
mod log_cleaner;
mod logs;
mod open_files;
mod partition_config;
mod routing;
mod throttles;
mod truncation;
mod verification;
mod writes;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use engine::log::Producers;
use engine::log::admit::Origin;
use engine::log::producers::PRODUCERS_MIN;
use engine::{Now, Offset, TopicPartition};
use storage::AppendError;
use tokio::sync::{Notify, oneshot};
use wire::record::Header;
use world::tasks::Turns;

use self::logs::Offline;
use self::open_files::OpenFiles;
use crate::controller_client::BrokerLifecycle;
use crate::ids::PartitionId;
use crate::log_manager::LogManager;
use crate::metrics::Counts;
use crate::node::Node;
use crate::partition::{
    Acks, AppendOutcome, FlushWanted, Missing, Partition, PartitionRef, Refused, flush,
    flush_after, flush_all,
};
use crate::router::Router;

pub(crate) use self::checkpoints::Checkpoints;
pub(crate) use self::listener::PartitionListener;
pub(crate) use self::logs::LogDamage;
pub(crate) use self::throttles::Throttles;
pub(crate) use self::truncation::{checkpoints_written, cut, truncate_logs};

/// So many partitions are written before the shard does something else.
pub(crate) const WRITES_AT_ONCE: u32 = 16;
/// Files of a partition that nobody used for so long are closed.
const IDLE: Duration = Duration::from_secs(60);

/// The partitions of one shard. Lives in an [`Rc`] on its thread.
pub(crate) struct ReplicaManager {
    pub(crate) index: usize,
    pub(crate) node: Arc<Node>,
    pub(crate) logs: Arc<LogManager>,
    pub(crate) membership: Arc<BrokerLifecycle>,
    pub(crate) throttles: Arc<Throttles>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    /// Reaches the replica managers of the other shards.
    pub(crate) router: Router<Self>,
    listener: Weak<dyn PartitionListener>,
    partitions: RefCell<BTreeMap<PartitionId, PartitionRef>>,
    /// Logs that could not be opened.
    offline: RefCell<BTreeMap<PartitionId, Offline>>,
    /// Producers that were refused before their partition had a log: its folder was another's.
    early: RefCell<BTreeMap<PartitionId, Producers>>,
    /// Logs that have lost their ends, though no power was lost.
    shortened: RefCell<Vec<(PartitionId, LogDamage)>>,
    /// A log is to be copied again.
    pub(crate) damage_found: Notify,
    /// Appended to in this poll round.
    round: RefCell<Vec<PartitionRef>>,
    round_due: Notify,
    /// Written and not known to be on disk; the flusher's work.
    unflushed: RefCell<Vec<PartitionRef>>,
    tail_bytes: Cell<usize>,
    open_files: OpenFiles,
    writes: writes::Writes,
    /// Partitions that were opened since metadata was last applied.
    newly_opened: RefCell<Vec<PartitionId>>,
    /// What is left of the disk is kept for what has to be written.
    saves_room: Cell<bool>,
    /// The logs are being closed: nobody gets one any more.
    closing: Cell<bool>,
}

impl ReplicaManager {
    pub(crate) fn new(
        index: usize,
        logs: Arc<LogManager>,
        membership: Arc<BrokerLifecycle>,
        throttles: Arc<Throttles>,
        checkpoints: Arc<Checkpoints>,
        listener: Weak<dyn PartitionListener>,
    ) -> Rc<Self> {
        let router = checkpoints.router.clone();
        Rc::new(Self {
            index,
            node: Arc::clone(&logs.node),
            partitions: RefCell::default(),
            offline: RefCell::default(),
            early: RefCell::default(),
            shortened: RefCell::default(),
            damage_found: Notify::new(),
            round: RefCell::default(),
            round_due: Notify::new(),
            unflushed: RefCell::default(),
            tail_bytes: Cell::new(0),
            open_files: OpenFiles::new(&logs.node, router.len()),
            saves_room: Cell::new(false),
            writes: writes::Writes::default(),
            newly_opened: RefCell::default(),
            closing: Cell::new(false),
            logs,
            membership,
            throttles,
            checkpoints,
            router,
            listener,
        })
    }

    pub(crate) fn now(&self) -> Now {
        self.node.now()
    }

    /// What is counted here.
    pub(crate) fn counts(&self) -> &Counts {
        self.logs.metrics.of(self.index)
    }

    /// A partition of this shard. One that nobody has used yet costs nothing until now.
    pub(crate) fn partition(self: &Rc<Self>, id: PartitionId) -> Result<PartitionRef, Missing> {
        if self.closing.get() {
            return Err(Missing::Stopping);
        }
        debug_assert_eq!(id.shard(self.router.len()), self.index, "asked the wrong shard");
        if let Some(partition) = self.partitions.borrow().get(&id) {
            return Ok(Rc::clone(partition));
        }
        if let Some(offline) = self.offline.borrow().get(&id) {
            return Err(Missing::Offline(offline.why.clone()));
        }
        let state = self.node.state();
        let topic = state.image.topic_by_id(id.topic).ok_or(Missing::Unknown)?;
        topic.partition(id.index).ok_or(Missing::Unknown)?;
        // Others have it: the client is to look for its leader.
        let settings = self.partition_settings(&state, id).ok_or(Missing::NotLeader)?;
        let name = TopicPartition { topic: Arc::clone(&topic.name), partition: id.index };
        if !self.logs.take_folder(&name, id.topic) {
            return Err(Missing::BeingRemoved);
        }
        let mut log = self.logs.log_dir.create(&name, id.topic, Arc::clone(&settings.log));
        log.set_tail_cap(self.tail_cap());
        if let Some(early) = self.early.borrow_mut().remove(&id) {
            log.expect_producers(early);
        }
        let partition = Rc::new(RefCell::new(Partition::new(id, log, settings, self.now())));
        self.partitions.borrow_mut().insert(id, Rc::clone(&partition));
        self.newly_opened.borrow_mut().push(id);
        self.settle_in(&partition);
        Ok(partition)
    }

    /// A read has met a damaged batch in the segment that begins at `from`.
    pub(crate) fn found_damage(&self, id: PartitionId, from: Offset) {
        let partition = self.partitions.borrow().get(&id).cloned();
        if partition.is_some_and(|partition| partition.borrow_mut().found_damage(from)) {
            self.damage_found.notify_one();
        }
    }

    /// All partitions that are open, by id.
    pub(crate) fn open_partitions(&self) -> Vec<PartitionRef> {
        self.partitions.borrow().values().cloned().collect()
    }

    /// Appends one batch; `tell` hears how it ended.
    pub(crate) fn append(
        self: &Rc<Self>,
        id: PartitionId,
        batch: BytesMut,
        origin: Origin,
        acks: Acks,
        tell: oneshot::Sender<AppendOutcome>,
    ) {
        let now = self.now();
        let writable = self.partition(id).map_err(Refused::from).and_then(|partition| {
            self.may_append(&partition.borrow(), origin, acks, now)?;
            Ok(partition)
        });
        let partition = match writable {
            Ok(partition) => partition,
            Err(error) => {
                if let Ok(header) = Header::parse(&batch) {
                    self.expect_retry(id, &header);
                }
                let _ = tell.send(Err(error));
                return;
            }
        };
        if partition.borrow_mut().append(batch, origin, acks, now, tell) {
            self.round.borrow_mut().push(partition);
            self.round_due.notify_one();
        }
    }

    /// Whether a batch would be taken now, whatever is in it.
    pub(crate) fn takes_batches(
        self: &Rc<Self>,
        id: PartitionId,
        origin: Origin,
        acks: Acks,
    ) -> Result<(), Refused> {
        let partition = self.partition(id)?;
        let partition = partition.borrow();
        self.may_append(&partition, origin, acks, self.now())
    }

    /// Records that a batch was rejected and will be retried. A log accepts any sequence from a producer that it does not know,
    /// so a later batch could otherwise overtake the retry (KAFKA-14359).
    pub(crate) fn expect_retry(self: &Rc<Self>, id: PartitionId, header: &Header) {
        match self.partition(id) {
            Ok(partition) => partition.borrow_mut().expect_retry(header, self.now()),
            Err(Missing::BeingRemoved) => {
                let mut early = self.early.borrow_mut();
                let producers = early.entry(id).or_default();
                producers.refused(header, self.now().wall_ms);
                // As many as a log may remember in any case.
                producers.keep_newest(PRODUCERS_MIN);
            }
            Err(_) => {}
        }
    }

    /// Whether a partition takes batches now, whatever is in them.
    fn may_append(
        &self,
        partition: &Partition,
        origin: Origin,
        acks: Acks,
        now: Now,
    ) -> Result<(), Refused> {
        if let Some(why) = self.logs.disk_failure.why() {
            return Err(AppendError::Failed(why.to_owned()).into());
        }
        if origin.is_client() && self.logs.storage.is_full() {
            let bucket = self.listener.upgrade().and_then(|it| it.upload_error());
            return Err(Refused::StorageLimit { bucket });
        }
        // One that the controller has not heard lately may have been replaced.
        if !partition.is_leader() || !self.membership.may_lead(now) {
            return Err(Missing::NotLeader.into());
        }
        if origin.is_client() && partition.is_read_only() {
            return Err(Refused::Copy);
        }
        partition.enough_replicas(acks)
    }

    /// Ends poll rounds for ever.
    pub(crate) async fn write_rounds(self: Rc<Self>) {
        loop {
            self.round_due.notified().await;
            let round = std::mem::take(&mut *self.round.borrow_mut());
            let mut turns = Turns::after_each(WRITES_AT_ONCE);
            let mut may_wait = true;
            for partition in round {
                may_wait = may_wait && self.wait_for_files().await;
                self.start_write(&partition);
                turns.step().await;
            }
            self.trim_tails();
        }
    }

    /// Completes the write job of a partition, or else writes its queue.
    fn write(&self, partition: &PartitionRef) {
        let wanted = {
            let mut partition = partition.borrow_mut();
            let (tail, size) = (partition.tail_bytes(), partition.size_bytes());
            let end = partition.offsets().end;
            let was_leader = partition.is_leader();
            let wanted = partition.write(self.now());
            if let Some(why) = partition.failure() {
                self.logs.disk_failure.tell(why);
            }
            let tail_now = partition.tail_bytes();
            self.tail_bytes.set(self.tail_bytes.get().saturating_sub(tail) + tail_now);
            let written = partition.size_bytes().saturating_sub(size);
            self.logs.storage.add(written);
            self.count_written(written);
            if was_leader {
                let records = partition.offsets().end.abs_diff(end);
                self.counts().received(partition.topic_counters(), written, records);
            } else {
                self.counts().copied_to_here.add(written);
            }
            wanted
        };
        match wanted {
            FlushWanted::Now => flush(&self.logs, partition),
            FlushWanted::After(delay) => flush_after(&self.logs, partition, delay),
            FlushWanted::Later => {}
        }
        self.track_files(partition);
        if wanted != FlushWanted::Now {
            self.list(partition);
        }
    }

    /// Has the flusher look at a partition.
    fn list(&self, partition: &PartitionRef) {
        let was_listed = partition.borrow_mut().set_flush_listed(true);
        if !was_listed {
            self.unflushed.borrow_mut().push(Rc::clone(partition));
        }
    }

    /// Keeps the newest data of all partitions within the shard's budget: the longest tails give first.
    pub(crate) fn trim_tails(&self) {
        let budget = self.logs.tail_budget;
        if self.tail_bytes.get() <= budget {
            return;
        }
        let partitions = self.partitions.borrow();
        let tails: Vec<(usize, &PartitionRef)> = partitions
            .values()
            .map(|partition| (partition.borrow().tail_bytes(), partition))
            .filter(|(bytes, _)| *bytes > 0)
            .collect();
        // An equal share each, with room to grow before the next trim.
        let share = budget / tails.len().max(1) * 3 / 4;
        let mut total = 0;
        for (bytes, partition) in tails {
            let freed = partition.borrow_mut().trim_tail(share);
            total += bytes - freed;
        }
        self.tail_bytes.set(total);
    }

    /// Bounds what a power loss can take from topics that do not wait for the disk.
    pub(crate) async fn flush_now_and_then(self: Rc<Self>) {
        loop {
            let interval = self.node.state().settings.broker.flush_interval_ms;
            self.node.world.clock.sleep(Duration::from_millis(interval.unsigned_abs())).await;
            let due = std::mem::take(&mut *self.unflushed.borrow_mut());
            // A job that runs knows nothing of what was written since it began: those are next.
            let (busy, due): (Vec<_>, Vec<_>) =
                due.into_iter().partition(|partition| partition.borrow().is_flushing());
            self.unflushed.borrow_mut().extend(busy);
            for partition in &due {
                partition.borrow_mut().set_flush_listed(false);
            }
            flush_all(&self.logs, due).await;
        }
    }

    /// Drops what retention says, forgets silent producers, closes idle files.
    pub(crate) async fn housekeep(self: Rc<Self>) {
        const STEP: Duration = Duration::from_secs(30);
        let mut retain_at = self.now().tick;
        loop {
            let interval = self.node.state().settings.broker.log_retention_check_interval_ms;
            let interval = Duration::from_millis(interval.unsigned_abs());
            self.node.world.clock.sleep(STEP.min(interval)).await;
            let now = self.now();
            let retain = now.tick >= retain_at;
            if retain {
                retain_at = now.after(interval);
            }
            for partition in self.open_partitions() {
                if retain {
                    if partition.borrow().has_expired(now) {
                        self.roll(&partition).await;
                    }
                    self.retain(&partition, now);
                }
                partition.borrow_mut().rest(now, IDLE);
            }
            self.open_files.prune();
        }
    }

    /// Lets go of what need not be on this disk any more.
    fn retain(self: &Rc<Self>, partition: &PartitionRef, now: Now) {
        let removal = partition.borrow_mut().apply_retention(now);
        // Where all were due, what was known of producers has yet to be written.
        if removal.is_some() || partition.borrow().has_unwritten_snapshots() {
            self.list(partition);
        }
        if let Some(removal) = removal {
            self.remove(partition, removal);
        }
    }
}
