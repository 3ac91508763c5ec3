//! Limits heavy work so that it does not delay the acknowledgements of small appends.
//!
//! No setting says how fast the disk is. Instead, the scheduler watches the syncs of the journal, and
//! adjusts a rate limit for each kind of work five times a second:
//!
//! | In the last round | The most important heavy work | Other heavy work |
//! | --- | --- | --- |
//! | Syncs were late | Slows down by their share of the time | Slows down four times as much |
//! | Syncs were on time | Speeds up | Speeds up |
//! | No syncs for a while, but bulk writes | Has no limit | Only deletion has a limit |
//! | Neither | Has no limit | Has no limit |
//!
//! Each kind has a lowest rate, and work that frees space has no limit while the disk is filling.
//!
//! Syncs of the journal can themselves use up a disk's requests, however little they write. So their number
//! is limited in the same way, which makes more appends share each one.

use std::time::Duration;

use super::lane::{Lane, Resource};
use super::sync_cost::SyncCost;
use super::work::{Priority, Work};

const ROUND: Duration = Duration::from_millis(200);
/// Limits stay in effect for this long after the last acknowledgement.
const PROTECTION: Duration = Duration::from_secs(2);
/// A sync is late by what it takes beyond this and twice its usual time.
const SYNC_TOLERANCE: Duration = Duration::from_millis(8);
/// A running sync counts as stalled after this and twice its usual time.
const STALL_TOLERANCE: Duration = Duration::from_millis(20);
/// A shard is late by the delay of its timers beyond this.
const SHARD_TOLERANCE: Duration = Duration::from_millis(5);
/// Syncs may be late for this share of the time.
const LATE_SHARE_MAX: f64 = 0.02;
/// The largest steps down, for the most important heavy work and for the rest.
const FIRST_SLOWDOWN_MAX: f64 = 0.15;
const OTHER_SLOWDOWN_MAX: f64 = 0.5;
const OTHER_SLOWDOWN_FACTOR: f64 = 4.0;
/// Delays may have another cause, so the work that clients wait for keeps this share of its peak rate.
const PEAK_SHARE_MIN: f64 = 0.5;
/// Housekeeping starts at this many bytes per second, so that its first round causes no delay.
const HOUSEKEEPING_START_RATE: f64 = (128 << 20) as f64;
/// Under a limit, syncs of segments get this share of the requests that go with it. The journal needs the rest.
const SEGMENT_REQUEST_SHARE: f64 = 0.45;
/// Small syncs of the journal are limited if they are late for this share of the time, but to no fewer than this many per second.
const THROTTLED_SHARE_MIN: f64 = 0.1;
const JOURNAL_SYNCS_MIN: f64 = 300.0;
/// Above this many bytes per second, waiting for a round costs more than it saves.
const SLOW_DISK_RATE: f64 = (400 << 20) as f64;
/// A round of segment syncs waits for more records at most this long.
const LINGER_MAX: Duration = Duration::from_millis(10);

/// What was observed in the current round.
#[derive(Clone, Copy, Debug, Default)]
struct Round {
    started_at: Duration,
    syncs: u32,
    sync_time: Duration,
    /// The total time by which syncs were late, and by which a shard was.
    sync_lateness: Duration,
    shard_lateness: Duration,
    appended_bytes: u64,
    busy_logs: usize,
}

/// The schedule of one disk. Times are monotonic.
#[derive(Clone, Debug, Default)]
pub struct Scheduler {
    cost: SyncCost,
    lanes: [Lane; Work::ALL.len()],
    /// Counts each sync as one byte.
    journal_syncs: Lane,
    /// The start that was last given to one of them.
    journal_sync_at: Duration,
    /// The number of running syncs that small appends wait for, and when one last began alone or ended.
    running_syncs: u32,
    progress_at: Duration,
    round: Round,
    /// Until when small appends count as waiting for the disk, and until when bulk writes do.
    live_until: Duration,
    bulk_until: Duration,
    /// The duration of a sync of the journal without heavy work.
    usual_sync: Option<Duration>,
    /// The average duration of a busy log's sync.
    bulk_sync: Duration,
    /// The most busy logs that were synced together in the last round.
    busy_logs: usize,
    is_filling: bool,
}

impl Scheduler {
    /// Creates a schedule without limits.
    pub fn new(cost: SyncCost) -> Self {
        Self { cost, ..Self::default() }
    }

    /// Records the start of a sync that [`Self::record_journal_sync`] will report.
    pub fn begin_journal_sync(&mut self, now: Duration) {
        if self.running_syncs == 0 {
            self.progress_at = now;
        }
        self.running_syncs += 1;
        self.live_until = now + PROTECTION;
    }

    /// Whether small appends are waiting for a sync that is far too late.
    pub fn is_stalled(&self, now: Duration) -> bool {
        let tolerated = 2 * self.usual_sync.unwrap_or_default() + STALL_TOLERANCE;
        self.running_syncs > 0 && now > self.progress_at + tolerated
    }

    /// Records a sync of the journal that small appends have waited for.
    pub fn record_journal_sync(&mut self, duration: Duration, now: Duration) {
        self.running_syncs = self.running_syncs.saturating_sub(1);
        self.progress_at = now;
        let usual = *self.usual_sync.get_or_insert(duration.min(SYNC_TOLERANCE));
        self.round.syncs = self.round.syncs.saturating_add(1);
        self.round.sync_time += duration;
        self.round.sync_lateness += duration.saturating_sub(2 * usual + SYNC_TOLERANCE);
        self.live_until = now + PROTECTION;
        self.advance(now);
    }

    /// Records how late a shard's timer has fired while it served small appends.
    pub fn record_shard_delay(&mut self, delay: Duration, now: Duration) {
        self.round.shard_lateness += delay.saturating_sub(SHARD_TOLERANCE);
        self.live_until = now + PROTECTION;
        self.advance(now);
    }

    /// Records a sync of either kind that only busy logs have waited for.
    pub fn record_bulk_sync(&mut self, duration: Duration, now: Duration) {
        self.bulk_sync = (self.bulk_sync * 63 + duration) / 64;
        self.bulk_until = now + PROTECTION;
        self.advance(now);
    }

    /// Records that this many busy logs are being synced, in either way.
    pub fn record_busy_logs(&mut self, count: usize) {
        self.round.busy_logs = self.round.busy_logs.max(count);
    }

    /// Records bytes that leaders and in-sync followers have appended.
    pub fn record_appends(&mut self, bytes: u64) {
        self.round.appended_bytes = self.round.appended_bytes.saturating_add(bytes);
    }

    /// Sets whether the disk is short of space.
    pub fn set_filling(&mut self, is_filling: bool) {
        self.is_filling = is_filling;
    }

    /// Charges `bytes` of work, and returns when it may start.
    pub fn reserve(&mut self, work: Work, bytes: u64, now: Duration) -> Duration {
        self.advance(now);
        self.lanes[work as usize].reserve(Resource::Bytes, bytes, now)
    }

    /// Charges the work only if it may start at once.
    pub fn try_reserve(&mut self, work: Work, bytes: u64, now: Duration) -> bool {
        self.advance(now);
        !self.lanes[work as usize].is_busy(now) && self.reserve(work, bytes, now) == now
    }

    /// Charges the requests for flushing this many logs out of the journal, and returns when that may start.
    pub fn reserve_writeback(&mut self, logs: usize, now: Duration) -> Duration {
        self.advance(now);
        let bytes = self.cost.of_logs(logs) as u64;
        self.lanes[Work::Writeback as usize].reserve(Resource::Requests, bytes, now)
    }

    /// Charges the requests for syncing this many busy logs together, and returns when that may start.
    pub fn reserve_segment_syncs(&mut self, logs: usize, now: Duration) -> Duration {
        self.advance(now);
        let bytes = (self.cost.of_logs(logs) as f64 / SEGMENT_REQUEST_SHARE) as u64;
        self.lanes[Work::BulkWrite as usize].reserve(Resource::Requests, bytes, now)
    }

    /// Charges a sync of the journal, and returns when it may start. Shards share a sync that has yet to start.
    pub fn reserve_journal_sync(&mut self, now: Duration) -> Duration {
        self.advance(now);
        if self.journal_sync_at <= now {
            self.journal_sync_at = self.journal_syncs.reserve(Resource::Bytes, 1, now);
        }
        self.journal_sync_at
    }

    /// Corrects the charge for work whose size was estimated.
    pub fn settle(&mut self, work: Work, reserved: u64, used: u64, now: Duration) {
        let lane = &mut self.lanes[work as usize];
        match used.checked_sub(reserved) {
            Some(more) => drop(lane.reserve(Resource::Bytes, more, now)),
            None => lane.refund(reserved - used),
        }
    }

    /// Returns the limit in bytes per second, if there is one.
    pub fn limit(&mut self, work: Work, now: Duration) -> Option<u64> {
        self.advance(now);
        self.lanes[work as usize].limit().map(|limit| limit as u64)
    }

    /// Whether bulk writes are held to a rate at which the disk's requests are scarce too.
    pub fn are_requests_scarce(&self) -> bool {
        let lane = &self.lanes[Work::BulkWrite as usize];
        lane.is_holding_back() && lane.limit().is_some_and(|limit| limit < SLOW_DISK_RATE)
    }

    /// Returns until when there are small appends to protect.
    pub fn live_until(&self) -> Duration {
        self.live_until
    }

    /// Returns how much a log whose appends wait for a sync may get between two, and still use the journal.
    pub fn journal_bytes_max(&self) -> usize {
        self.cost.journal_bytes_max(self.busy_logs.max(self.round.busy_logs))
    }

    /// Returns how long small syncs of segments should wait for more records. Producers send those as soon as they get
    /// their acknowledgements, and would otherwise need two syncs for each window of requests.
    pub fn linger(&self) -> Duration {
        self.bulk_sync.div_f64(4.0).min(LINGER_MAX)
    }

    /// Ends the round if it is over.
    fn advance(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(self.round.started_at);
        if elapsed < ROUND {
            return;
        }
        let round =
            std::mem::replace(&mut self.round, Round { started_at: now, ..Round::default() });
        self.busy_logs = round.busy_logs;
        self.lanes.iter_mut().for_each(|lane| lane.end_round(elapsed));
        let append_rate = round.appended_bytes as f64 / elapsed.as_secs_f64();
        let is_heavy = |work: &Work| {
            let lane = &self.lanes[*work as usize];
            lane.rate() > work.rate_min(append_rate) || lane.is_holding_back()
        };
        let first = Work::ALL.into_iter().filter(is_heavy).map(Work::priority).min();
        let late_share = round.sync_lateness.max(round.shard_lateness).div_duration_f64(elapsed);
        let mut can_slow_down = false;
        for work in Work::ALL {
            let lane = &mut self.lanes[work as usize];
            let is_housekeeping = work.priority() == Priority::Housekeeping;
            let is_live = now < self.live_until;
            let must_yield = is_live || (work == Work::Deletion && now < self.bulk_until);
            if !must_yield || (self.is_filling && work.frees_space()) {
                lane.remove_limit();
                continue;
            }
            let is_first = Some(work.priority()) == first;
            let peak_share = if is_first && !is_housekeeping { PEAK_SHARE_MIN } else { 0.0 };
            let rate_min = work.rate_min(append_rate).max(lane.peak_rate() * peak_share);
            can_slow_down |= lane.rate() > 1.1 * rate_min;
            if late_share > LATE_SHARE_MAX && lane.rate() > rate_min {
                lane.slow_down(slowdown(late_share, is_first));
            } else if late_share <= LATE_SHARE_MAX && is_live {
                lane.speed_up();
            }
            // Only small appends beside running work show that it may be faster.
            let is_unproven =
                lane.limit().is_none_or(|limit| lane.is_idle() && limit > HOUSEKEEPING_START_RATE);
            if is_housekeeping && (is_unproven || !is_live) {
                lane.set_limit(HOUSEKEEPING_START_RATE);
            }
            lane.allow_at_least(rate_min);
        }
        self.limit_journal_syncs(&round, elapsed);
        if let Some(mean) = round.sync_time.checked_div(round.syncs) {
            self.learn_usual_sync(mean, can_slow_down);
        }
    }

    fn limit_journal_syncs(&mut self, round: &Round, elapsed: Duration) {
        let late_share = round.sync_lateness.div_duration_f64(elapsed);
        let bytes_per_sync = round.appended_bytes / u64::from(round.syncs.max(1));
        let is_throttled =
            late_share > THROTTLED_SHARE_MIN && self.cost.is_small_journal_sync(bytes_per_sync);
        let are_requests_scarce = self.are_requests_scarce();
        let lane = &mut self.journal_syncs;
        lane.end_round(elapsed);
        if are_requests_scarce {
            lane.set_limit(JOURNAL_SYNCS_MIN);
        } else if is_throttled && lane.rate() > JOURNAL_SYNCS_MIN {
            lane.slow_down(slowdown(late_share, true));
            lane.allow_at_least(JOURNAL_SYNCS_MIN);
        } else {
            lane.speed_up();
        }
    }

    /// Follows a shorter time quickly. Only a time that no limit can shorten makes the usual one longer.
    fn learn_usual_sync(&mut self, mean: Duration, can_slow_down: bool) {
        self.usual_sync = self.usual_sync.map(|usual| match mean < usual {
            true => (usual * 3 + mean) / 4,
            false if can_slow_down => usual,
            false => (usual * 63 + mean) / 64,
        });
    }
}

/// Returns the share by which work slows down. A disk that is asked for a tenth more than it can do makes requests
/// wait for about a tenth of the time.
fn slowdown(late_share: f64, is_first: bool) -> f64 {
    if is_first {
        late_share.min(FIRST_SLOWDOWN_MAX)
    } else {
        (late_share * OTHER_SLOWDOWN_FACTOR).min(OTHER_SLOWDOWN_MAX)
    }
}

#[cfg(test)]
#[path = "scheduler_test.rs"]
mod tests;
