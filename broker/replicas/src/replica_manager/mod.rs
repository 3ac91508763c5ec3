//! The partition table of one shard, and the append path.
//!
//! A partition belongs to exactly one shard ([`PartitionId::shard`]). Each event loop iteration ends with one write per
//! partition that was appended to: the first append wakes the writer, which runs after all ready connections.
//!
//! Replica fetchers, coordinators and remote storage are built on this module, and learn of changes through
//! [`PartitionListener`].

mod apply_metadata;
mod checkpoints;
mod describe_logs;
mod disk_reserve;
mod flushes;
mod handover;
mod listener;
mod log_cleaner;
mod logs;
mod open_files;
mod partition_config;
mod reclaim;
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

use broker_base::ids::PartitionId;
use broker_base::log_limiter::LogLimiter;
use broker_base::metrics::ShardCounters;
use broker_cluster::controller_client::BrokerLifecycle;
use broker_cluster::node::Node;
use bytes::BytesMut;
use engine::log::admit::Origin;
use engine::{Now, Offset, TopicPartition};
use storage::AppendError;
use tokio::sync::{Notify, oneshot};
use wire::record::Header;
use world::tasks::PeriodicYield;

pub use self::checkpoints::Checkpoints;
pub use self::listener::PartitionListener;
pub use self::logs::LogDamage;
use self::logs::OfflineLog;
use self::open_files::OpenFiles;
pub use self::reclaim::ReclaimAction;
pub use self::throttles::Throttles;
pub use self::truncation::{run_truncations, truncate_logs, write_checkpoints};
pub use self::writes::FetchedWrites;
use crate::log_manager::LogManager;
use crate::partition::{
    Acks, AppendOutcome, AppendRejection, FlushSchedule, Partition, PartitionRef,
    PartitionUnavailable,
};
use crate::router::Router;

/// The number of partitions to write before yielding to the shard's other tasks.
pub const WRITES_PER_YIELD: u32 = 16;
/// The idle time after which a partition's files are closed.
const FILE_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The partitions of one shard. Lives in an [`Rc`] on its thread.
pub struct ReplicaManager {
    pub index: usize,
    pub node: Arc<Node>,
    pub logs: Arc<LogManager>,
    pub membership: Arc<BrokerLifecycle>,
    pub throttles: Arc<Throttles>,
    pub checkpoints: Arc<Checkpoints>,
    /// Reaches the replica managers of the other shards.
    pub router: Router<Self>,
    listener: Weak<dyn PartitionListener>,
    partitions: RefCell<BTreeMap<PartitionId, PartitionRef>>,
    /// Logs that could not be opened.
    offline: RefCell<BTreeMap<PartitionId, OfflineLog>>,
    /// Logs that were found at startup to have lost their tail, which a power loss does not
    /// explain.
    shortened_logs: RefCell<Vec<(PartitionId, LogDamage)>>,
    /// Notified when a log is corrupt and must be refetched.
    pub corruption_found: Notify,
    /// The partitions that were appended to in this event loop iteration.
    pending_writes: RefCell<Vec<PartitionRef>>,
    writes_due: Notify,
    flushes: flushes::Flushes,
    /// The partitions that may have records to upload for their followers.
    pub staging: RefCell<std::collections::BTreeSet<PartitionId>>,
    tail_bytes: Cell<usize>,
    open_files: OpenFiles,
    writes: writes::Writes,
    /// Partitions that were opened since metadata was last applied.
    newly_opened: RefCell<Vec<PartitionId>>,
    /// Whether the remaining disk space is reserved for internal topics.
    is_low_on_space: Cell<bool>,
    /// Until when each partition's writes wait for the sake of a follower's disk.
    delayed_for_followers: RefCell<BTreeMap<PartitionId, Duration>>,
    /// Whether the logs on the disk are in `partitions` or `offline`.
    has_loaded: Cell<bool>,
    /// Whether the logs are being closed, so that no partition is handed out.
    closing: Cell<bool>,
    /// Limit the log lines about failed writes and reads, which clients retry.
    write_failures: LogLimiter,
    read_failures: LogLimiter,
}

impl ReplicaManager {
    pub fn new(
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
            shortened_logs: RefCell::default(),
            corruption_found: Notify::new(),
            pending_writes: RefCell::default(),
            writes_due: Notify::new(),
            flushes: flushes::Flushes::new(router.len()),
            staging: RefCell::default(),
            tail_bytes: Cell::new(0),
            open_files: OpenFiles::new(&logs.node, router.len()),
            is_low_on_space: Cell::new(false),
            delayed_for_followers: RefCell::default(),
            writes: writes::Writes::default(),
            newly_opened: RefCell::default(),
            write_failures: LogLimiter::default(),
            read_failures: LogLimiter::default(),
            has_loaded: Cell::new(false),
            closing: Cell::new(false),
            logs,
            membership,
            throttles,
            checkpoints,
            router,
            listener,
        })
    }

    pub fn now(&self) -> Now {
        self.node.now()
    }

    /// Returns this shard's metric counters.
    pub fn counters(&self) -> &ShardCounters {
        self.logs.metrics.shard(self.index)
    }

    /// Returns a partition of this shard, and creates it on first use.
    pub fn partition(
        self: &Rc<Self>,
        id: PartitionId,
    ) -> Result<PartitionRef, PartitionUnavailable> {
        if self.closing.get() {
            return Err(PartitionUnavailable::Stopping);
        }
        debug_assert_eq!(
            id.shard(self.router.len()),
            self.index,
            "the partition belongs to another shard"
        );
        if let Some(partition) = self.partitions.borrow().get(&id) {
            return Ok(Rc::clone(partition));
        }
        if let Some(offline) = self.offline.borrow().get(&id) {
            return Err(PartitionUnavailable::Offline(offline.reason.clone()));
        }
        // Peers and other shards can ask during startup. An empty log would share its directory
        // with the one that is about to be loaded, and overwrite its segments.
        if !self.has_loaded.get() {
            return Err(PartitionUnavailable::NotLeader);
        }
        let state = self.node.state();
        let topic = state.image.topic_by_id(id.topic).ok_or(PartitionUnavailable::Unknown)?;
        topic.partition(id.index).ok_or(PartitionUnavailable::Unknown)?;
        // This broker has no replica, so the client must look up the leader.
        let settings =
            self.partition_settings(&state, id).ok_or(PartitionUnavailable::NotLeader)?;
        let name = TopicPartition { topic: Arc::clone(topic.log_name()), partition: id.index };
        if !self.logs.claim_dir(&name, id.topic) {
            return Err(PartitionUnavailable::BeingRemoved);
        }
        let mut log = self.logs.log_dir.create(&name, id.topic, Arc::clone(&settings.log));
        log.tail_mut().set_cap(self.tail_cap());
        let partition = Rc::new(RefCell::new(Partition::new(id, log, settings, self.now())));
        self.partitions.borrow_mut().insert(id, Rc::clone(&partition));
        self.newly_opened.borrow_mut().push(id);
        self.announce_change(&partition);
        Ok(partition)
    }

    /// Records that a read found a corrupt batch in the segment with base offset `from`.
    pub(crate) fn mark_corrupt(&self, id: PartitionId, from: Offset) {
        let partition = self.partitions.borrow().get(&id).cloned();
        if partition.is_some_and(|partition| partition.borrow_mut().mark_corrupt(from)) {
            self.corruption_found.notify_one();
        }
    }

    /// Returns all open partitions, ordered by ID.
    pub fn open_partitions(&self) -> Vec<PartitionRef> {
        self.partitions.borrow().values().cloned().collect()
    }

    /// Appends one batch and sends the result to `reply_tx`.
    pub fn append(
        self: &Rc<Self>,
        id: PartitionId,
        batch: BytesMut,
        origin: Origin,
        acks: Acks,
        reply_tx: oneshot::Sender<AppendOutcome>,
    ) {
        let now = self.now();
        // Without a lease, only the followers can show that no other broker leads.
        let acks = if self.membership.lease.is_valid(now) { acks } else { Acks::All };
        let header = Header::parse(&batch).ok();
        let writable = self.partition(id).map_err(AppendRejection::from).and_then(|partition| {
            self.check_append(&partition.borrow(), origin, acks, now)?;
            let client_header = if origin.is_client() { header.as_ref() } else { None };
            partition.borrow().check_producer(client_header)?;
            Ok(partition)
        });
        let partition = match writable {
            Ok(partition) => partition,
            Err(error) => {
                if let Some(header) = &header {
                    self.expect_retry(id, header);
                }
                let _ = reply_tx.send(Err(error));
                return;
            }
        };
        let append = || partition.borrow_mut().append(batch, origin, acks, now, reply_tx);
        if self.node.supervisor.call_essential("append", append) {
            self.pending_writes.borrow_mut().push(partition);
            self.writes_due.notify_one();
        }
    }

    /// Checks whether the partition accepts appends now, regardless of their contents.
    pub fn check_writable(
        self: &Rc<Self>,
        id: PartitionId,
        origin: Origin,
        acks: Acks,
    ) -> Result<(), AppendRejection> {
        let partition = self.partition(id)?;
        let partition = partition.borrow();
        self.check_append(&partition, origin, acks, self.now())
    }

    /// Records that a batch was rejected and will be retried, so that its producer's later batches cannot overtake it.
    pub fn expect_retry(self: &Rc<Self>, id: PartitionId, header: &Header) {
        if let Ok(partition) = self.partition(id) {
            partition.borrow_mut().expect_retry(header, self.now());
        }
    }

    /// Checks the disk, storage limit, leadership and minimum ISR before an append.
    fn check_append(
        &self,
        partition: &Partition,
        origin: Origin,
        acks: Acks,
        now: Now,
    ) -> Result<(), AppendRejection> {
        if let Some(reason) = self.logs.disk_failure.reason() {
            return Err(AppendError::Failed(reason.to_owned()).into());
        }
        if origin.is_client() && self.logs.storage.is_full() {
            let upload_error = self.listener.upgrade().and_then(|it| it.upload_error());
            return Err(AppendRejection::StorageLimit { bucket: upload_error });
        }
        // A leader whose lease has expired may have been replaced.
        if !partition.is_leader() || !self.membership.lease.covers(partition.assignment(), now) {
            return Err(PartitionUnavailable::NotLeader.into());
        }
        if origin.is_client() && partition.settings().is_deleted {
            return Err(PartitionUnavailable::Unknown.into());
        }
        if origin.is_client() && partition.settings().is_read_only {
            return Err(AppendRejection::ReadOnlyCopy);
        }
        partition.settings().check_min_isr(acks)
    }

    /// Writes the pending partitions at the end of each event loop iteration. Never returns.
    pub async fn run_writer(self: Rc<Self>) {
        loop {
            self.writes_due.notified().await;
            let pending = std::mem::take(&mut *self.pending_writes.borrow_mut());
            let mut yielder = PeriodicYield::every(WRITES_PER_YIELD);
            let mut may_wait = true;
            for partition in pending {
                may_wait = may_wait && self.wait_for_files().await;
                self.start_write(&partition);
                yielder.step().await;
            }
            self.trim_tails();
        }
    }

    fn log_write_failure(&self, partition: &TopicPartition, error: &AppendError) {
        if let Some(suppressed) = self.write_failures.try_acquire(self.now().tick) {
            let left_out = (suppressed > 0).then_some(suppressed);
            tracing::error!(%partition, %error, left_out, "cannot write to the log");
        }
    }

    /// Completes a partition's write that ran in the thread pool, or else writes its queued
    /// batches. Then updates the metrics and schedules the flush.
    fn write(self: &Rc<Self>, partition: &PartitionRef) {
        let schedule = {
            let mut partition = partition.borrow_mut();
            let (tail, size) =
                (partition.log().tail().bytes(), partition.log().segments().size_bytes());
            let end = partition.offsets().end;
            let was_leader = partition.is_leader();
            let now = self.now();
            let schedule = partition.write(now).unwrap_or_else(|error| {
                self.log_write_failure(partition.name(), &error);
                FlushSchedule::Later
            });
            if let Some(reason) = partition.log().failure() {
                self.logs.disk_failure.report(reason);
            }
            let tail_now = partition.log().tail().bytes();
            self.tail_bytes.set(self.tail_bytes.get().saturating_sub(tail) + tail_now);
            let written = partition.log().segments().size_bytes().saturating_sub(size);
            self.logs.storage.add(written);
            self.count_written(written);
            if partition.settings().is_in_isr() {
                self.logs.scheduler.record_append(written);
            }
            partition.charge_allowance(written, &self.logs.scheduler, now.tick);
            partition.record_traffic(written, now);
            if was_leader
                && partition.settings().replicates_via_bucket
                && !partition.has_held_back_producer(now.tick)
            {
                self.counters().via_bucket_written_bytes.add(written);
            }
            if was_leader {
                let records = partition.offsets().end.abs_diff(end);
                self.counters().record_received(partition.topic_metrics_index(), written, records);
            } else {
                self.counters().replication_received_bytes.add(written);
            }
            schedule
        };
        self.schedule_flush(partition, schedule);
        self.track_files(partition);
    }

    /// Keeps the tail caches (each log's newest batches, in memory) within the shard's budget, by
    /// trimming the largest ones.
    pub fn trim_tails(&self) {
        let budget = self.logs.tail_budget;
        if self.tail_bytes.get() <= budget {
            return;
        }
        let partitions = self.partitions.borrow();
        let tails: Vec<(usize, &PartitionRef)> = partitions
            .values()
            .map(|partition| (partition.borrow().log().tail().bytes(), partition))
            .filter(|(bytes, _)| *bytes > 0)
            .collect();
        // An equal share each, with headroom to grow before the next trim.
        let share = budget / tails.len().max(1) * 3 / 4;
        let mut total = 0;
        for (bytes, partition) in tails {
            let freed = partition.borrow_mut().tail_mut().trim(share);
            total += bytes - freed;
        }
        self.tail_bytes.set(total);
    }

    /// Periodically applies retention, expires idle producers and closes idle files.
    pub async fn run_housekeeping(self: Rc<Self>) {
        const CHECK_INTERVAL: Duration = Duration::from_secs(30);
        let mut next_retention_at = self.now().tick;
        loop {
            let interval = self.node.state().settings.broker.log_retention_check_interval_ms;
            let interval = Duration::from_millis(interval.unsigned_abs());
            self.node.world.clock.sleep(CHECK_INTERVAL.min(interval)).await;
            let now = self.now();
            let is_retention_due = now.tick >= next_retention_at;
            if is_retention_due {
                next_retention_at = now.after(interval);
            }
            for partition in self.open_partitions() {
                if is_retention_due {
                    self.check_retention(&partition).await;
                }
                partition.borrow_mut().close_files_if_idle(now, FILE_IDLE_TIMEOUT);
            }
            self.open_files.prune();
        }
    }

    /// Applies retention, after a roll if the active segment has expired too.
    pub async fn check_retention(self: &Rc<Self>, partition: &PartitionRef) {
        if partition.borrow().log().all_segments_expired(self.node.retention_time()) {
            self.roll(partition).await;
        }
        self.apply_retention(partition);
    }

    /// Expires producers and deletes the local segments that retention allows.
    fn apply_retention(self: &Rc<Self>, partition: &PartitionRef) {
        let removal = partition.borrow_mut().apply_retention(self.node.retention_time());
        // If all segments expired, the producer snapshot still has to be flushed.
        if removal.is_some() || partition.borrow().log().producer_state().has_pending_snapshots() {
            self.queue_for_flush(partition);
        }
        if let Some(removal) = removal {
            self.remove_files(partition, removal);
        }
    }
}
