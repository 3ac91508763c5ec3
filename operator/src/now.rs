//! The current time as a value. Reconcilers receive it as an argument and never read a clock.

use std::time::Duration;

use jiff::{Timestamp, Unit};

/// One instant, on both the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Wall-clock time in milliseconds since the Unix epoch, for times that users see or that must
    /// survive a restart.
    pub wall_ms: i64,
    /// Monotonic time since the process started, for intervals such as the age of the last status
    /// update.
    pub tick: Duration,
}

impl Now {
    /// Reads `clock`.
    pub fn from_clock(clock: &dyn world::Clock) -> Self {
        Self { wall_ms: clock.wall_ms(), tick: clock.tick() }
    }

    /// Formats the wall-clock time as RFC 3339 in whole seconds, as Kubernetes does.
    pub fn rfc3339(self) -> String {
        rfc3339(self.wall_ms)
    }
}

/// Formats `ms` since the Unix epoch as RFC 3339, in whole seconds.
pub(crate) fn rfc3339(ms: i64) -> String {
    let timestamp = Timestamp::from_millisecond(ms).unwrap_or(Timestamp::UNIX_EPOCH);
    timestamp.round(Unit::Second).unwrap_or(timestamp).to_string()
}

/// Parses an RFC 3339 timestamp into milliseconds since the Unix epoch.
pub(crate) fn parse_rfc3339(text: &str) -> Option<i64> {
    text.parse::<Timestamp>().ok().map(Timestamp::as_millisecond)
}
