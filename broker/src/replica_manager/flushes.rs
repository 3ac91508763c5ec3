//! Makes a shard's appends durable: small ones with a sync of the journal, and the others with a flush of their log.
//! The logs of small ones are flushed later, at an even pace (ADR 0042).

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::log::writeback::{Progress, WritebackQueue};
use tokio::sync::Notify;

use super::ReplicaManager;
use crate::partition::{
    FlushSchedule, PartitionRef, WorkList, flush, flush_all, sync_journal, wait_for_current_flush,
};

/// The flushes that start together share a commit of the file system's own journal.
const WRITEBACK_INTERVAL: Duration = Duration::from_millis(100);
/// A broker flushes at least this many waiting logs per second.
const WRITEBACKS_PER_SECOND_MIN: f64 = 8.0;
/// The pace does not wait longer for a flush, which may be stuck on a full disk.
const WRITEBACK_WAIT_MAX: Duration = Duration::from_secs(1);

/// The partitions that wait for a sync.
pub(super) struct Flushes {
    /// For the periodic flush.
    pub(super) periodic: RefCell<Vec<PartitionRef>>,
    /// For the next sync of the journal.
    journal: RefCell<Vec<PartitionRef>>,
    journal_due: Notify,
    /// For the flush that frees their space in the journal.
    writeback: RefCell<WritebackQueue<PartitionRef>>,
    writeback_due: Notify,
}

impl Flushes {
    pub(super) fn new(shard_count: usize) -> Self {
        Self {
            periodic: RefCell::default(),
            journal: RefCell::default(),
            journal_due: Notify::new(),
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
        if is_journaled || schedule != FlushSchedule::Now {
            self.queue_for_flush(partition);
        }
        if is_journaled {
            self.queue_for_writeback(partition);
        }
    }

    fn make_durable(&self, partition: &PartitionRef) {
        if partition.borrow().log().needs_flush() {
            flush(&self.logs, partition);
        }
        self.queue_for_journal_sync(partition);
    }

    /// Queues a partition for the periodic flush.
    pub(super) fn queue_for_flush(&self, partition: &PartitionRef) {
        if partition.borrow_mut().work_lists_mut().insert(WorkList::Flush) {
            self.flushes.periodic.borrow_mut().push(Rc::clone(partition));
        }
    }

    fn queue_for_journal_sync(&self, partition: &PartitionRef) {
        let is_needed = partition.borrow().log().flush_progress().needs_journal_sync();
        if is_needed && partition.borrow_mut().work_lists_mut().insert(WorkList::Journal) {
            self.flushes.journal.borrow_mut().push(Rc::clone(partition));
            self.flushes.journal_due.notify_one();
        }
    }

    fn queue_for_writeback(&self, partition: &PartitionRef) {
        if partition.borrow_mut().work_lists_mut().insert(WorkList::Writeback) {
            self.flushes.writeback.borrow_mut().push(Rc::clone(partition));
            self.flushes.writeback_due.notify_one();
        }
    }

    /// Syncs the journal whenever partitions wait for that. Appends during one sync share the next. Never returns.
    pub(crate) async fn run_journal_syncs(self: Rc<Self>) {
        loop {
            self.flushes.journal_due.notified().await;
            let due = self.flushes.journal.take();
            for partition in &due {
                partition.borrow_mut().work_lists_mut().remove(WorkList::Journal);
            }
            sync_journal(&self.logs, &due).await;
        }
    }

    /// Flushes periodically, which bounds what topics with `replicated` durability can lose in a
    /// power failure.
    pub(crate) async fn run_periodic_flush(self: Rc<Self>) {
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
    pub(crate) async fn run_writeback(self: Rc<Self>) {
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
