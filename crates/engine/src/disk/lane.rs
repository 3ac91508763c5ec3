//! The rate limit of one kind of work.

use std::time::Duration;

/// No work waits longer, whatever the limit is.
pub const WAIT_MAX: Duration = Duration::from_secs(2);
/// Work may make up for this much unused time, because timers fire late.
const CREDIT_MAX: Duration = Duration::from_millis(4);
/// Work starts early rather than waiting for less than a timer can.
pub const WAIT_MIN: Duration = Duration::from_millis(1);
/// The growth of a limit in a round without delays. It doubles after each few rounds.
const GROWTH_MIN: f64 = 0.005;
const GROWTH_MAX: f64 = 0.25;
const ROUNDS_PER_DOUBLING: u32 = 4;
/// Up to this share of the rate that last caused delays, a limit closes this share of the gap in each round.
const SAFE_SHARE: f64 = 0.9;
const RECOVERY_SHARE: f64 = 0.3;
/// A limit that has held nothing back for this many rounds is removed.
const UNUSED_ROUNDS_MAX: u32 = 150;
/// The share of the peak rate that is remembered after each round.
const PEAK_DECAY: f64 = 0.998;

/// Spaces requests out so that they keep to a rate. They start in the order in which they were made.
#[derive(Clone, Copy, Debug, Default)]
struct Meter {
    free_at: Duration,
    /// The bytes of this round.
    bytes: u64,
}

/// What a request uses up. A disk limits both separately, so each gets the whole rate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Resource {
    Bytes,
    /// The disk's requests, converted to bytes.
    Requests,
}

/// One kind of work. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lane {
    limit: Option<f64>,
    meters: [Meter; 2],
    has_waited: bool,
    /// The rate of the last round, the average of the last few, and the highest such average.
    rate: f64,
    average_rate: f64,
    peak_rate: f64,
    /// The rate up to which the limit recovers quickly.
    safe_rate: f64,
    /// The rounds in which the limit has grown beyond that.
    calm_rounds: u32,
    unused_rounds: u32,
}

impl Lane {
    pub(super) fn limit(&self) -> Option<f64> {
        self.limit
    }

    pub(super) fn rate(&self) -> f64 {
        self.rate
    }

    pub(super) fn peak_rate(&self) -> f64 {
        self.peak_rate
    }

    /// Whether work has waited in this round or the last.
    pub(super) fn is_holding_back(&self) -> bool {
        self.limit.is_some() && (self.has_waited || self.unused_rounds == 0)
    }

    /// Whether there was no work in the last round.
    pub(super) fn is_idle(&self) -> bool {
        self.rate <= 0.0 && !self.is_holding_back()
    }

    /// Whether a request would have to wait.
    pub(super) fn is_busy(&self, now: Duration) -> bool {
        self.limit.is_some() && self.meters[Resource::Bytes as usize].free_at >= now + WAIT_MIN
    }

    /// Charges a request, and returns when it may start.
    pub(super) fn reserve(&mut self, resource: Resource, bytes: u64, now: Duration) -> Duration {
        let meter = &mut self.meters[resource as usize];
        meter.bytes = meter.bytes.saturating_add(bytes);
        let Some(limit) = self.limit else { return now };
        let start = meter.free_at.clamp(now.saturating_sub(CREDIT_MAX), now + WAIT_MAX);
        meter.free_at = start + Duration::from_secs_f64(bytes as f64 / limit);
        self.has_waited |= start > now;
        if start < now + WAIT_MIN { now } else { start }
    }

    /// Takes back the part of a charge that was not needed.
    pub(super) fn refund(&mut self, bytes: u64) {
        let meter = &mut self.meters[Resource::Bytes as usize];
        meter.bytes = meter.bytes.saturating_sub(bytes);
        if let Some(limit) = self.limit {
            let time = Duration::from_secs_f64(bytes as f64 / limit);
            meter.free_at = meter.free_at.saturating_sub(time);
        }
    }

    /// Measures the round that has ended.
    pub(super) fn end_round(&mut self, elapsed: Duration) {
        let bytes = self.meters.each_mut().map(|meter| std::mem::take(&mut meter.bytes));
        self.rate = bytes[0].max(bytes[1]) as f64 / elapsed.as_secs_f64();
        self.average_rate += (self.rate - self.average_rate) / 4.0;
        // Requests may cost much less than their conversion to bytes assumes.
        let byte_rate = bytes[Resource::Bytes as usize] as f64 / elapsed.as_secs_f64();
        self.peak_rate = (self.peak_rate * PEAK_DECAY).max(self.average_rate.min(byte_rate));
        let has_waited = std::mem::take(&mut self.has_waited);
        self.unused_rounds = if has_waited { 0 } else { self.unused_rounds.saturating_add(1) };
        if self.unused_rounds > UNUSED_ROUNDS_MAX {
            self.remove_limit();
        }
    }

    /// Lowers the limit to this share below the last round's rate.
    pub(super) fn slow_down(&mut self, share: f64) {
        assert!((0.0..1.0).contains(&share), "some work remains");
        let rate = self.limit.map_or(self.rate, |limit| limit.min(self.rate));
        self.safe_rate = SAFE_SHARE * self.average_rate;
        self.set_limit(rate * (1.0 - share));
    }

    /// Raises the limit if it has held work back.
    pub(super) fn speed_up(&mut self) {
        if let Some(limit) = self.limit.as_mut()
            && self.unused_rounds == 0
        {
            let doublings = f64::from(self.calm_rounds / ROUNDS_PER_DOUBLING);
            let growth = *limit * (GROWTH_MIN * doublings.exp2()).min(GROWTH_MAX);
            let recovery = (self.safe_rate - *limit) * RECOVERY_SHARE;
            *limit += growth.max(recovery);
            self.calm_rounds = self.calm_rounds.saturating_add(u32::from(growth >= recovery));
        }
    }

    /// Raises a limit that is below `rate`.
    pub(super) fn allow_at_least(&mut self, rate: f64) {
        self.limit = self.limit.map(|limit| limit.max(rate));
    }

    pub(super) fn set_limit(&mut self, rate: f64) {
        assert!(rate > 0.0, "no work is stopped");
        self.limit = Some(rate);
        self.calm_rounds = 0;
        self.unused_rounds = 0;
    }

    pub(super) fn remove_limit(&mut self) {
        self.limit = None;
        self.meters.iter_mut().for_each(|meter| meter.free_at = Duration::ZERO);
    }
}
