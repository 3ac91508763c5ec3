//! Tracks until when a broker was able to flush before a power loss, which bounds what topics
//! without fsync may lose.

use std::time::Duration;

/// How long a process must run before it has flushed the writes of its predecessor.
const FLUSH_TIME: Duration = Duration::from_secs(3);

/// Tracks until when a host's process was able to flush its writes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FlushTracker {
    flushed_until: Duration,
    started: Duration,
}

impl FlushTracker {
    /// Returns the last time at which the process was able to flush.
    pub(super) fn flushed_until(&self) -> Duration {
        self.flushed_until
    }

    /// Returns the time at which the process started or resumed.
    pub(super) fn started(&self) -> Duration {
        self.started
    }

    /// Records that the process starts or resumes.
    pub(super) fn on_start(&mut self, at: Duration) {
        self.started = self.started.max(at);
    }

    /// Records that the process exits or is suspended. Its remaining writes are flushed only once
    /// it, or its successor, has run for long enough.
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
        assert_eq!(tracker.flushed_until(), seconds(5), "the process ran too briefly");
        tracker.on_start(seconds(30));
        tracker.on_stop(seconds(34));
        assert_eq!(tracker.flushed_until(), seconds(34));
    }
}
