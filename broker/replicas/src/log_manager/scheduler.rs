//! Makes heavy work wait for its turn at the disk, as [`engine::disk::Scheduler`] decides (ADR 0057).

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use broker_base::metrics::Counter;
use engine::disk::{Scheduler, SyncCost, WAIT_MAX, WAIT_MIN, Work};
use storage::journal::Journal;
use tokio::sync::Notify;
use world::disk::Pace;
use world::sync::lock;
use world::{Clock, World};

/// During transfers to and from the bucket, a shard measures its delay at this interval, this many times in a row.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const PROBES: usize = 40;
/// Smaller transfers start no measurement.
const PROBED_BYTES_MIN: u64 = 1 << 20;

/// The scheduler of a broker's disk. Usable from any thread.
pub struct DiskScheduler {
    clock: Arc<dyn Clock>,
    pub(crate) cost: SyncCost,
    scheduler: Mutex<Scheduler>,
    /// Copies of the scheduler's values, for the code that runs for each append or read.
    live_until_ms: AtomicU64,
    journal_bytes_max: AtomicUsize,
    /// The bytes of the appends that the scheduler has not been told about yet.
    appended_bytes: AtomicU64,
    /// The number of busy logs that are being synced.
    busy_logs: AtomicUsize,
    transfer_started: Notify,
    waited_micros: [Counter; Work::ALL.len()],
}

/// Counts busy logs as being synced, until it is dropped.
pub(crate) struct BusyLogs<'a> {
    scheduler: &'a DiskScheduler,
    count: usize,
}

impl Drop for BusyLogs<'_> {
    fn drop(&mut self) {
        self.scheduler.busy_logs.fetch_sub(self.count, Ordering::Relaxed);
    }
}

impl DiskScheduler {
    pub fn new(world: &World) -> Arc<Self> {
        let cost = match world.disk.bytes_per_request() {
            Some(bytes_per_request) => SyncCost { bytes_per_request },
            None => SyncCost::default(),
        };
        let scheduler = Scheduler::new(cost);
        Arc::new(Self {
            clock: Arc::clone(&world.clock),
            cost,
            live_until_ms: AtomicU64::new(0),
            journal_bytes_max: AtomicUsize::new(scheduler.journal_bytes_max()),
            scheduler: Mutex::new(scheduler),
            appended_bytes: AtomicU64::new(0),
            busy_logs: AtomicUsize::new(0),
            transfer_started: Notify::new(),
            waited_micros: Default::default(),
        })
    }

    fn scheduler(&self) -> MutexGuard<'_, Scheduler> {
        let mut scheduler = lock(&self.scheduler);
        scheduler.record_appends(self.appended_bytes.swap(0, Ordering::Relaxed));
        scheduler
    }

    /// Passes an observation on, and updates the copies.
    fn record(&self, record: impl FnOnce(&mut Scheduler, Duration)) {
        let mut scheduler = self.scheduler();
        record(&mut scheduler, self.clock.tick());
        let live_until_ms = u64::try_from(scheduler.live_until().as_millis()).unwrap_or(u64::MAX);
        self.live_until_ms.store(live_until_ms, Ordering::Relaxed);
        self.journal_bytes_max.store(scheduler.journal_bytes_max(), Ordering::Relaxed);
    }

    /// Records the start of a sync that [`Self::record_journal_sync`] will report.
    pub(crate) fn begin_journal_sync(&self) {
        self.record(Scheduler::begin_journal_sync);
    }

    /// Whether small appends are waiting for a sync that is far too late.
    pub(crate) fn is_stalled(&self) -> bool {
        self.scheduler().is_stalled(self.clock.tick())
    }

    /// Holds back a bulk write for as long as that is so, within the limit of all waits.
    pub(crate) async fn wait_out_stall(&self) {
        let deadline = self.clock.tick() + WAIT_MAX;
        while self.is_stalled() && self.clock.tick() < deadline {
            self.clock.sleep(PROBE_INTERVAL).await;
            self.add_wait(Work::BulkWrite, PROBE_INTERVAL);
        }
    }

    fn add_wait(&self, work: Work, time: Duration) {
        self.waited_micros[work as usize].add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    /// Records a sync of the journal that small appends have waited for.
    pub(crate) fn record_journal_sync(&self, duration: Duration) {
        self.record(|scheduler, now| scheduler.record_journal_sync(duration, now));
    }

    /// Records a sync that only busy logs have waited for.
    pub(crate) fn record_bulk_sync(&self, duration: Duration) {
        self.record(|scheduler, now| scheduler.record_bulk_sync(duration, now));
    }

    /// Records bytes that a leader or an in-sync follower has appended.
    pub(crate) fn record_append(&self, bytes: u64) {
        self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records that `count` busy logs begin a sync of either kind.
    pub(crate) fn count_busy_logs(&self, count: usize) -> BusyLogs<'_> {
        if count > 0 {
            let total = self.busy_logs.fetch_add(count, Ordering::Relaxed) + count;
            self.record(|scheduler, _| scheduler.record_busy_logs(total));
        }
        BusyLogs { scheduler: self, count }
    }

    /// Sets whether the disk is short of space.
    pub fn set_filling(&self, is_filling: bool) {
        self.scheduler().set_filling(is_filling);
    }

    /// Whether acknowledgements of small appends have recently waited for the disk.
    pub fn has_live_traffic(&self, now: Duration) -> bool {
        now < Duration::from_millis(self.live_until_ms.load(Ordering::Relaxed))
    }

    /// Returns how much an `fsync` partition may get between two syncs, and still use the journal.
    pub(crate) fn journal_bytes_max(&self) -> usize {
        self.journal_bytes_max.load(Ordering::Relaxed)
    }

    /// Returns the limit in bytes per second, if there is one.
    pub fn limit(&self, work: Work) -> Option<u64> {
        self.scheduler().limit(work, self.clock.tick())
    }

    /// Returns the total time for which this kind of work has waited.
    pub fn waited(&self, work: Work) -> Duration {
        Duration::from_micros(self.waited_micros[work as usize].get())
    }

    /// Charges `bytes` of work and returns `true` if it may start at once.
    pub(crate) fn try_admit(&self, work: Work, bytes: u64) -> bool {
        self.scheduler().try_reserve(work, bytes, self.clock.tick())
    }

    /// Waits until `bytes` of work may start.
    pub async fn admit(&self, work: Work, bytes: u64) {
        if matches!(work, Work::Upload | Work::RemoteRead) && bytes >= PROBED_BYTES_MIN {
            self.transfer_started.notify_one();
        }
        if let Some(start) = self.reserve(work, |it, now| it.reserve(work, bytes, now)) {
            self.clock.sleep_until(start).await;
        }
    }

    /// Waits until this many logs may be flushed out of the journal.
    pub(crate) async fn admit_writeback(&self, logs: usize) {
        if let Some(start) =
            self.reserve(Work::Writeback, |it, now| it.reserve_writeback(logs, now))
        {
            self.clock.sleep_until(start).await;
        }
    }

    /// Waits until a round of syncs of this many busy logs may start.
    pub(crate) async fn admit_segment_syncs(&self, logs: usize) {
        if let Some(start) =
            self.reserve(Work::BulkWrite, |it, now| it.reserve_segment_syncs(logs, now))
        {
            self.clock.sleep_until(start).await;
        }
    }

    /// Corrects the charge for work whose size was estimated.
    pub fn settle(&self, work: Work, admitted: u64, used: u64) {
        self.scheduler().settle(work, admitted, used, self.clock.tick());
    }

    /// Returns when the work may start, unless that is now.
    fn reserve(
        &self,
        work: Work,
        reserve: impl FnOnce(&mut Scheduler, Duration) -> Duration,
    ) -> Option<Duration> {
        let now = self.clock.tick();
        let start = reserve(&mut self.scheduler(), now);
        self.add_wait(work, start - now);
        (start > now).then_some(start)
    }

    /// Returns how long busy logs wait for each other before they are synced together, or `None` if this one should be
    /// synced at once.
    pub(crate) fn linger(&self, bytes_per_sync: usize) -> Option<Duration> {
        // A larger sync is worth a commit of its own.
        let is_small = bytes_per_sync < self.cost.journal_bytes_max(1);
        let scheduler = self.scheduler();
        let linger = Some(scheduler.linger()).filter(|it| is_small && *it >= WAIT_MIN);
        linger.or(scheduler.are_requests_scarce().then_some(Duration::ZERO))
    }

    /// Waits until the next sync of the journal may start.
    pub(crate) async fn admit_journal_sync(&self) {
        let now = self.clock.tick();
        let start = self.scheduler().reserve_journal_sync(now);
        if start > now {
            self.clock.sleep_until(start).await;
        }
    }

    /// Returns the pace for blocking work of this kind.
    pub(crate) fn pace(self: &Arc<Self>, work: Work) -> Arc<dyn Pace> {
        Arc::new(BlockingPace { scheduler: Arc::clone(self), work })
    }

    /// Measures how late the calling shard's timers fire while transfers run beside small appends. Transfers need
    /// much CPU time, which delays requests even if none waits for a sync. Never returns.
    pub async fn probe_shard(&self, journal: &Journal) {
        loop {
            self.transfer_started.notified().await;
            let journal_end = journal.stats().end;
            for _ in 0..PROBES {
                let due = self.clock.tick() + PROBE_INTERVAL;
                self.clock.sleep_until(due).await;
                if journal.stats().end > journal_end {
                    self.record(|it, now| it.record_shard_delay(now.saturating_sub(due), now));
                }
            }
        }
    }
}

struct BlockingPace {
    scheduler: Arc<DiskScheduler>,
    work: Work,
}

impl Pace for BlockingPace {
    fn wait(&self, bytes: u64) {
        let Self { scheduler, work } = self;
        if let Some(start) = scheduler.reserve(*work, |it, now| it.reserve(*work, bytes, now)) {
            scheduler.clock.block_until(start);
        }
    }

    fn limit(&self) -> Option<u64> {
        self.scheduler.limit(self.work)
    }
}
