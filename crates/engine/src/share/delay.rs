//! Decides when records are old enough for their first delivery, without state for each record.
//!
//! A batch is due when its append time is a delay ago, or when this leader has known it for that
//! long. The second rule covers batches with a producer's timestamp, which proves nothing, and
//! batches that a broker with a wrong clock has dated ahead.

use std::collections::VecDeque;
use std::time::Duration;

use wire::record::{Header, TimestampType};

use super::policy::round_up;
use crate::{Now, Offset};

/// Arrival times are rounded up to this fraction of the delay.
const STEPS: u32 = 64;
/// More than [`STEPS`] are needed only after the delay was raised.
const ARRIVALS_MAX: usize = 2 * STEPS as usize;

/// The offsets below `end` were in the log at the time `at`.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    end: Offset,
    at: Duration,
}

/// When this leader first saw the offsets of its log, in ascending order.
#[derive(Debug, Default)]
pub(super) struct Arrivals(VecDeque<Arrival>);

impl Arrivals {
    /// Notes that the log has reached `end`.
    pub(super) fn observe(&mut self, end: Offset, delay: Duration, now: Duration) {
        if delay.is_zero() || end <= self.end() {
            return;
        }
        while self.0.get(1).is_some_and(|it| it.at + delay <= now) {
            self.0.pop_front();
        }
        let at = round_up(now, delay / STEPS);
        if self.0.len() == ARRIVALS_MAX || self.0.back().is_some_and(|it| it.at >= at) {
            self.0.pop_back();
        }
        self.0.push_back(Arrival { end, at });
    }

    /// Takes back rounding beyond `now`, which could exceed a delay that was just lowered.
    pub(super) fn limit_to(&mut self, now: Duration) {
        self.0.iter_mut().for_each(|it| it.at = it.at.min(now));
    }

    /// The end of the observed offsets.
    pub(super) fn end(&self) -> Offset {
        self.0.back().map_or(0, |it| it.end)
    }

    /// The end of the offsets that have been known for the whole delay.
    pub(super) fn due_end(&self, delay: Duration, now: Duration) -> Offset {
        self.0.iter().rfind(|it| it.at + delay <= now).map_or(0, |it| it.end)
    }

    /// How long a batch has yet to wait.
    pub(super) fn remaining(&self, batch: &Header, delay: Duration, now: Now) -> Duration {
        if delay.is_zero() {
            return Duration::ZERO;
        }
        let arrival = self.0.iter().find(|it| it.end > batch.base_offset);
        let by_arrival = arrival.map_or(delay, |it| (it.at + delay).saturating_sub(now.tick));
        if batch.timestamp_type() != TimestampType::LogAppendTime {
            return by_arrival;
        }
        // The append may have been at the very end of its millisecond.
        let due_ms = batch.max_timestamp.saturating_add(delay.as_millis() as i64 + 1);
        let left_ms = due_ms.saturating_sub(now.wall_ms).max(0);
        by_arrival.min(Duration::from_millis(left_ms.unsigned_abs()))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Arrival>()
    }
}
