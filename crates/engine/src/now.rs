//! The current time as a value. The engine never reads a clock; callers pass the time in.

use std::time::Duration;

/// One instant, on both the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Wall-clock time in milliseconds since the Unix epoch. It may jump, so use it only for values
    /// that are displayed or stored, such as timestamps and retention.
    pub wall_ms: i64,
    /// Monotonic time since the process started. Use it for every timeout.
    pub tick: Duration,
}

impl Now {
    /// Returns the monotonic time `delay` from now.
    pub fn after(self, delay: Duration) -> Duration {
        self.tick.saturating_add(delay)
    }
}
