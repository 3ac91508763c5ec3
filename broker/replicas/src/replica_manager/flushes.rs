//! Makes a shard's appends durable: small ones with a sync of the journal, and the others with a sync of their segments.
//! The logs are flushed later, those of small appends at an even pace (ADR 0042). Busy logs on a slow disk are synced
//! together (ADR 0057).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::disk::Work;
use engine::log::durable::SyncPoint;
use engine::log::writeback::{Progress, WritebackQueue};
use storage::WritebackJob;
use tokio::sync::Notify;
use world::tasks::{Pool, blocking};

use super::ReplicaManager;
use crate::log_manager::SyncLoad;
use crate::partition::{
    DiskWait, FlushSchedule, Jobs, PartitionRef, WorkList, flush, flush_all, sync_records,
    wait_for_current_flush, wait_while,
};

/// The flushes that start together share a commit of the file system's own journal.
const WRITEBACK_INTERVAL: Duration = Duration::from_millis(100);
/// A broker flushes at least this many waiting logs per second.
const WRITEBACKS_PER_SECOND_MIN: f64 = 8.0;
/// The pace does not wait longer for a flush, which may be stuck on a full disk.
const WRITEBACK_WAIT_MAX: Duration = Duration::from_secs(1);
/// The next round of segment syncs does not wait longer for a sync of this one.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(200);
/// Beside live traffic, a log starts writing once the page cache has this much of it.
const EARLY_WRITE_BYTES: u64 = 512 << 10;

/// Partitions that wait for one task.
struct Waiting {
    list: WorkList,
    partitions: RefCell<Vec<PartitionRef>>,
    due: Notify,
}

impl Waiting {
    fn new(list: WorkList) -> Self {
        Self { list, partitions: RefCell::default(), due: Notify::new() }
    }

    fn add(&self, partition: &PartitionRef) {
        if partition.borrow_mut().work_lists_mut().insert(self.list) {
            self.partitions.borrow_mut().push(Rc::clone(partition));
            self.due.notify_one();
        }
    }

    /// Completes when there is a partition.
    async fn any(&self) {
        while self.partitions.borrow().is_empty() {
            self.due.notified().await;
        }
    }

    fn take(&self) -> Vec<PartitionRef> {
        let partitions = self.partitions.take();
        for partition in &partitions {
            partition.borrow_mut().work_lists_mut().remove(self.list);
        }
        partitions
    }
}

/// The partitions that wait for one round of the journal's syncs, and what it makes durable of each.
type JournalRound = BTreeMap<PartitionId, (PartitionRef, SyncPoint)>;

/// The partitions that wait for a sync.
pub(super) struct Flushes {
    pub(super) periodic: RefCell<Vec<PartitionRef>>,
    /// For the running and the next sync of the journal, by their numbers.
    journal: RefCell<BTreeMap<u64, JournalRound>>,
    journal_requested: Notify,
    /// For the next round of segment syncs.
    segments: Waiting,
    /// For a write ahead of their flush.
    early_writes: Waiting,
    /// For the flush that frees their space in the journal.
    writeback: RefCell<WritebackQueue<PartitionRef>>,
    writeback_due: Notify,
}

impl Flushes {
    pub(super) fn new(shard_count: usize) -> Self {
        Self {
            periodic: RefCell::default(),
            journal: RefCell::default(),
            journal_requested: Notify::new(),
            segments: Waiting::new(WorkList::SegmentSync),
            early_writes: Waiting::new(WorkList::EarlyWrite),
            writeback: RefCell::new(WritebackQueue::new(
                WRITEBACKS_PER_SECOND_MIN / shard_count as f64,
            )),
            writeback_due: Notify::new(),
        }
    }
}

impl ReplicaManager {
    /// Schedules what makes the records durable that were just written.
    pub(super) fn schedule_flush(
        self: &Rc<Self>,
        partition: &PartitionRef,
        schedule: FlushSchedule,
    ) {
        match schedule {
            FlushSchedule::Now => self.make_durable(partition),
            FlushSchedule::After(delay) => {
                let replicas = Rc::clone(self);
                let partition = Rc::clone(partition);
                self.node.supervisor.spawn_essential("flush-timer", async move {
                    replicas.node.world.clock.sleep(delay).await;
                    partition.borrow_mut().jobs_mut().on_flush_timer();
                    replicas.make_durable(&partition);
                });
            }
            FlushSchedule::Later => {}
        }
        let is_journaled = partition.borrow().log().flush_progress().needs_journal_sync();
        let is_synced_later = is_journaled || schedule != FlushSchedule::Now;
        if is_synced_later
            && partition.borrow().log().segments().unwritten_bytes() >= EARLY_WRITE_BYTES
            && self.logs.scheduler.has_live_traffic(self.node.world.clock.tick())
        {
            self.flushes.early_writes.add(partition);
        }
        self.queue_for_flush(partition);
        if is_journaled {
            self.queue_for_writeback(partition);
        }
    }

    /// Makes the records durable for which someone has begun to wait since they were written.
    pub fn sync_if_due(&self, partition: &PartitionRef) {
        if partition.borrow().is_sync_due() {
            self.make_durable(partition);
        }
    }

    /// Starts the syncs that make all of a partition's written records durable.
    fn make_durable(&self, partition: &PartitionRef) {
        if partition.borrow().log().needs_record_sync() {
            match self.linger(partition) {
                Some(_) => self.flushes.segments.add(partition),
                None => sync_records(&self.logs, partition),
            }
        } else if partition.borrow().log().needs_flush() {
            flush(&self.logs, partition);
        }
        self.queue_for_journal_sync(partition);
    }

    /// Returns how long the partition should wait for others, if it is worth being synced together with them.
    fn linger(&self, partition: &PartitionRef) -> Option<Duration> {
        let partition = partition.borrow();
        let bytes_per_sync = partition.log().flush_progress().bytes_per_sync();
        let is_bulk = partition.is_busy(&self.logs.scheduler);
        is_bulk.then(|| self.logs.scheduler.linger(bytes_per_sync))?
    }

    /// Whether a producer's batch must wait for [`Self::wait_for_disk`]. If not, it has been charged.
    pub fn must_wait_for_disk(self: &Rc<Self>, id: PartitionId, bytes: usize) -> bool {
        let scheduler = &self.logs.scheduler;
        match self.disk_wait(id, bytes) {
            DiskWait::None => false,
            DiskWait::Paced => !scheduler.try_admit(Work::BulkWrite, bytes as u64),
            DiskWait::WhileStalled => scheduler.is_stalled(),
        }
    }

    /// Waits until a producer's batch may be appended without delaying small appends.
    pub async fn wait_for_disk(self: &Rc<Self>, id: PartitionId, bytes: usize) {
        let scheduler = &self.logs.scheduler;
        match self.disk_wait(id, bytes) {
            DiskWait::None => {}
            DiskWait::Paced => scheduler.admit(Work::BulkWrite, bytes as u64).await,
            DiskWait::WhileStalled => scheduler.wait_out_stall().await,
        }
    }

    fn disk_wait(self: &Rc<Self>, id: PartitionId, bytes: usize) -> DiskWait {
        let scheduler = &self.logs.scheduler;
        let now = self.node.world.clock.tick();
        if !scheduler.has_live_traffic(now) {
            return DiskWait::None;
        }
        self.partition(id).map_or(DiskWait::None, |it| it.borrow().disk_wait(bytes, scheduler, now))
    }

    /// Queues a partition for the periodic flush.
    pub(super) fn queue_for_flush(&self, partition: &PartitionRef) {
        if partition.borrow_mut().work_lists_mut().insert(WorkList::Flush) {
            self.flushes.periodic.borrow_mut().push(Rc::clone(partition));
        }
    }

    fn queue_for_journal_sync(&self, partition: &PartitionRef) {
        let borrowed = partition.borrow();
        let progress = borrowed.log().flush_progress();
        if !progress.needs_journal_sync() {
            return;
        }
        let load = borrowed.journal_sync_load(&self.logs.scheduler, self.node.world.clock.tick());
        let entry = (Rc::clone(partition), progress.journal_sync_point());
        self.logs.request_journal_sync(|round| {
            let mut rounds = self.flushes.journal.borrow_mut();
            let previous = rounds.entry(round).or_default().insert(borrowed.id(), entry);
            if previous.is_none() { load } else { SyncLoad::default() }
        });
        self.flushes.journal_requested.notify_one();
    }

    fn queue_for_writeback(&self, partition: &PartitionRef) {
        if partition.borrow_mut().work_lists_mut().insert(WorkList::Writeback) {
            self.flushes.writeback.borrow_mut().push(Rc::clone(partition));
            self.flushes.writeback_due.notify_one();
        }
    }

    /// Applies each sync of the journal to the partitions that have waited for it. Never returns.
    pub async fn run_journal_syncs(self: Rc<Self>) {
        let rounds = &self.flushes.journal;
        loop {
            let Some(round) = rounds.borrow().keys().next().copied() else {
                self.flushes.journal_requested.notified().await;
                continue;
            };
            let result = self.logs.wait_for_journal_sync(round).await;
            let waiting =
                rounds.borrow_mut().remove(&round).expect("only this task removes rounds");
            for (partition, point) in waiting.into_values() {
                match &result {
                    Ok(()) => partition.borrow_mut().complete_journal_sync(point),
                    Err(reason) => partition.borrow_mut().fail(reason),
                }
            }
        }
    }

    /// Syncs busy logs in rounds, so that they share a commit of the file system's own journal. Never returns.
    pub async fn run_segment_syncs(self: Rc<Self>) {
        let clock = &self.node.world.clock;
        let waiting = &self.flushes.segments;
        let mut previous_count = 1;
        loop {
            waiting.any().await;
            let linger = waiting.partitions.borrow().first().and_then(|it| self.linger(it));
            let linger_until = clock.tick() + linger.unwrap_or_default();
            // More logs join during the wait, so the previous round stands in for this one.
            self.logs.scheduler.admit_segment_syncs(previous_count).await;
            if clock.tick() < linger_until {
                clock.sleep_until(linger_until).await;
            }
            let mut due = waiting.take();
            // The previous round may have covered a log that joined during it.
            due.retain(|partition| partition.borrow().log().needs_record_sync());
            previous_count = due.len();
            due.iter().for_each(|partition| sync_records(&self.logs, partition));
            let synced = async {
                for partition in &due {
                    wait_while(partition, Jobs::is_syncing).await;
                }
            };
            clock.timeout(ROUND_WAIT_MAX, synced).await;
        }
    }

    /// Writes logs as their records arrive, unless those wait for a flush anyway. A later flush would otherwise send the
    /// disk a burst. Never returns.
    pub async fn run_early_writes(self: Rc<Self>) {
        loop {
            self.flushes.early_writes.any().await;
            let partitions = self.flushes.early_writes.take();
            let attached = partitions.iter().filter(|it| it.borrow().is_attached());
            let jobs: Vec<_> =
                attached.filter_map(|it| it.borrow_mut().segments_mut().writeback_job()).collect();
            let run = move || jobs.into_iter().for_each(WritebackJob::run);
            blocking(&*self.node.world.tasks, Pool::Flush, run).await;
        }
    }

    /// Flushes periodically. That bounds what recovery must scan, and what topics with `replicated` durability can
    /// lose in a power failure.
    pub async fn run_periodic_flush(self: Rc<Self>) {
        loop {
            let interval = self.node.state().settings.broker.flush_interval_ms;
            self.node.world.clock.sleep(Duration::from_millis(interval.unsigned_abs())).await;
            let mut due = Vec::new();
            for partition in self.flushes.periodic.take() {
                partition.borrow_mut().work_lists_mut().remove(WorkList::Flush);
                self.queue_for_journal_sync(&partition);
                if partition.borrow().jobs().is_flushing() {
                    // A running flush does not cover later writes.
                    self.queue_for_flush(&partition);
                } else if partition.borrow().log().can_defer_flush() {
                    self.queue_for_writeback(&partition);
                } else if partition.borrow().log().has_unsynced() {
                    due.push(partition);
                }
            }
            flush_all(&self.logs, due).await;
        }
    }

    /// Flushes the logs that depend on the journal. Never returns.
    pub async fn run_writeback(self: Rc<Self>) {
        let clock = &self.node.world.clock;
        let journal = self.logs.log_dir.journal();
        loop {
            self.flushes.writeback_due.notified().await;
            let mut previous_end = journal.stats().end;
            while !self.flushes.writeback.borrow().is_empty() {
                clock.sleep(WRITEBACK_INTERVAL).await;
                let stats = journal.stats();
                let limits = self.logs.journal_limits();
                // A slow disk stretches the cycle. Catching up would only make it slower.
                let due = self.flushes.writeback.borrow_mut().take_due(Progress {
                    elapsed: WRITEBACK_INTERVAL,
                    journaled: (stats.end - previous_end) as f64 / limits.file_bytes.max(1) as f64,
                    buffered: stats.buffered_bytes as f64 / limits.buffer_bytes.max(1) as f64,
                });
                previous_end = stats.end;
                let is_journal_filling = 2 * (stats.end - stats.needed_from) > limits.file_bytes;
                if !due.is_empty() && !is_journal_filling {
                    self.logs.scheduler.admit_writeback(due.len()).await;
                }
                clock.timeout(WRITEBACK_WAIT_MAX, self.write_back(due).await).await;
            }
        }
    }

    /// Starts the flushes, and returns a future that waits for them.
    async fn write_back(&self, mut due: Vec<PartitionRef>) -> impl Future<Output = ()> + use<> {
        for partition in &due {
            partition.borrow_mut().work_lists_mut().remove(WorkList::Writeback);
        }
        for busy in due.extract_if(.., |partition| partition.borrow().jobs().is_flushing()) {
            self.queue_for_writeback(&busy);
        }
        due.retain(|partition| partition.borrow().log().has_unsynced());
        flush_all(&self.logs, due.clone()).await;
        async move {
            for partition in &due {
                wait_for_current_flush(partition).await;
            }
        }
    }
}
