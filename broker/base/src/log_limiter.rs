//! Limits the log lines that each request or connection can cause.

use std::cell::Cell;
use std::time::Duration;

const LINES_PER_WINDOW: u32 = 10;
const WINDOW: Duration = Duration::from_secs(10);

/// The limits of a shard's requests and connections. Each kind of line has its own, so that a flood of
/// one does not hide the others.
#[derive(Default)]
pub struct LogLimiters {
    /// An internal topic cannot be created. Each group's lookup tries again.
    pub internal_topic: LogLimiter,
    /// A client's topic cannot be created. Each metadata request tries again.
    pub auto_create: LogLimiter,
    /// A connection exceeds a quota.
    pub refused_connection: LogLimiter,
    /// A connection is closed because of a frame, as those of other protocols are.
    pub bad_frame: LogLimiter,
    /// A connection is closed because of a request. With `acks=0`, nothing else tells the cause.
    pub bad_request: LogLimiter,
}

/// The limit of one kind of line on one shard.
#[derive(Default)]
pub struct LogLimiter {
    window_end: Cell<Duration>,
    remaining: Cell<u32>,
    suppressed: Cell<u64>,
}

impl LogLimiter {
    /// If a line may be logged now, returns the number of lines suppressed since the last one.
    pub fn try_acquire(&self, now: Duration) -> Option<u64> {
        if now >= self.window_end.get() {
            self.remaining.set(LINES_PER_WINDOW);
            self.window_end.set(now + WINDOW);
        }
        let Some(remaining) = self.remaining.get().checked_sub(1) else {
            self.suppressed.set(self.suppressed.get() + 1);
            return None;
        };
        self.remaining.set(remaining);
        Some(self.suppressed.take())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_and_suppressed_ones_counted() {
        let limiter = LogLimiter::default();
        let logged = (0..1000).filter_map(|ms| limiter.try_acquire(Duration::from_millis(ms)));
        assert_eq!(logged.count(), 10);
        assert_eq!(
            [limiter.try_acquire(WINDOW), limiter.try_acquire(WINDOW)],
            [Some(990), Some(0)]
        );
    }
}
