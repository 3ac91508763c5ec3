//! What a machine could have brought to its disk before it lost power: a bound on what topics that do not
//! wait for the disk may lose.

use std::time::Duration;

/// How long a host's process needs to run before it has flushed what an earlier one left.
const FLUSH_TIME: Duration = Duration::from_secs(3);

/// Until when a host's process has been able to flush what it wrote.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FlushTracker {
    flushed_until: Duration,
    started: Duration,
}

impl FlushTracker {
    /// Until when.
    pub(super) fn flushed_until(&self) -> Duration {
        self.flushed_until
    }

    /// Since when the process runs.
    pub(super) fn started(&self) -> Duration {
        self.started
    }

    /// A process begins, or goes on.
    pub(super) fn on_start(&mut self, at: Duration) {
        self.started = self.started.max(at);
    }

    /// The process ends, or stands still; what it left is flushed by the next, or by itself later, if
    /// there is time enough.
    pub(super) fn on_stop(&mut self, now: Duration) {
        if self.flushed_until.is_zero() || now.saturating_sub(self.started) >= FLUSH_TIME {
            self.flushed_until = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flush_time_does_not_advance_while_stopped_or_just_started() {
        let seconds = Duration::from_secs;
        let mut tracker = FlushTracker::default();
        tracker.on_stop(seconds(5));
        tracker.on_start(seconds(20));
        tracker.on_stop(seconds(21));
        assert_eq!(tracker.flushed_until(), seconds(5), "it had no time");
        tracker.on_start(seconds(30));
        tracker.on_stop(seconds(34));
        assert_eq!(tracker.flushed_until(), seconds(34));
    }
}
