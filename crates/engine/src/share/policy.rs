//! A share group's delivery settings, and the waits that follow from them.

use std::time::Duration;

use config::GroupSettings;

/// The most by which the end of a backoff is rounded up.
const ROUNDING_MAX: Duration = Duration::from_millis(100);

/// The group settings that govern delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// How long an acquired record stays locked.
    pub lock_duration: Duration,
    /// Delivery attempts per record.
    pub delivery_limit: i32,
    /// No new records are delivered while this many are in flight.
    pub max_in_flight: i64,
    /// Whether members may renew locks.
    pub allows_renewal: bool,
    /// Whether failed records go to a dead-letter topic instead of being discarded.
    pub has_dead_letter_topic: bool,
    /// Whether records of open and aborted transactions are hidden.
    pub is_read_committed: bool,
    /// The wait after the first failed attempt.
    pub backoff: Duration,
    /// The longest wait between attempts.
    pub backoff_max: Duration,
    /// The age at which a record is first delivered.
    pub delay: Duration,
    /// Whether no records are delivered.
    pub is_paused: bool,
}

impl From<&GroupSettings> for Policy {
    fn from(group: &GroupSettings) -> Self {
        Self {
            lock_duration: millis(group.share_record_lock_duration_ms),
            delivery_limit: group.share_delivery_count_limit,
            max_in_flight: group.share_partition_max_record_locks.into(),
            allows_renewal: group.share_renew_acknowledge_enable,
            has_dead_letter_topic: !group.dead_letter_topic.is_empty(),
            is_read_committed: group.share_isolation_level == "read_committed",
            backoff: millis(group.share_retry_backoff_ms),
            backoff_max: millis(group.share_retry_backoff_max_ms),
            delay: millis(group.share_delivery_delay_ms),
            is_paused: group.share_paused,
        }
    }
}

impl Policy {
    /// The wait after a record has been delivered this many times.
    pub fn backoff_after(&self, deliveries: i32) -> Duration {
        let factor = 2u32.saturating_pow((deliveries - 1).max(0).unsigned_abs());
        self.backoff.saturating_mul(factor).min(self.backoff_max)
    }

    /// How long a record that uses all its attempts waits in total.
    pub fn total_wait(&self) -> Duration {
        self.delay + (1..self.delivery_limit).map(|it| self.backoff_after(it)).sum::<Duration>()
    }
}

/// The end of a wait that starts at `now`, if there is one. It is rounded, so that records that
/// fail one after the other form one run.
pub(super) fn end_of_wait(wait: Duration, now: Duration) -> Option<Duration> {
    (!wait.is_zero()).then(|| round_up(now + wait, ROUNDING_MAX.min(wait / 8)))
}

pub(super) fn round_up(time: Duration, step: Duration) -> Duration {
    Duration::from_nanos(time.as_nanos().next_multiple_of(step.as_nanos().max(1)) as u64)
}

fn millis(value: impl Into<i64>) -> Duration {
    Duration::from_millis(value.into().unsigned_abs())
}
