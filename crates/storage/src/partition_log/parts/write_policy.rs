//! Decides how a log writes: through the journal (ADR 0042), through the page cache, or directly to the disk (ADR 0021).
//!
//! Filling the page cache is most of the cost of a bulk write, and is wasted on a follower that nobody
//! reads. But a direct write waits for the disk, so it only pays for large, frequent writes.

use std::time::Duration;

use engine::Now;
use engine::log::LogConfig;

use crate::journal::APPEND_BYTES_MAX;

/// The period over which writes are counted.
const WINDOW: Duration = Duration::from_secs(1);
/// Writes count as frequent at this many times the minimum size per window.
const FREQUENT_WRITES: u64 = 32;

/// A log's recent writes.
#[derive(Clone, Copy, Default)]
struct Traffic {
    window_start: Duration,
    bytes: u64,
    writes: u64,
    is_bulk: bool,
}

impl Traffic {
    /// Counts a write. Returns whether writes are frequent and have `min_bytes` on average. That
    /// ends only with a window, because each change of mode costs a disk access.
    fn record_write(&mut self, bytes: u64, min_bytes: u64, now: Duration) -> bool {
        let elapsed = now.saturating_sub(self.window_start);
        if elapsed >= WINDOW {
            self.is_bulk = elapsed < 2 * WINDOW && self.has_reached(min_bytes);
            (self.window_start, self.bytes, self.writes) = (now, 0, 0);
        }
        self.bytes += bytes;
        self.writes += 1;
        self.is_bulk |= self.has_reached(min_bytes);
        self.is_bulk
    }

    fn has_reached(&self, min_bytes: u64) -> bool {
        self.bytes >= min_bytes.saturating_mul(self.writes.max(FREQUENT_WRITES))
    }
}

/// What the owner has said about a log's use, and the log's recent writes. These choose among ways to write that all
/// store the same bytes. The limit for the journal never exceeds what one of its entries holds.
pub struct WritePolicy {
    journal_bytes_max: usize,
    has_readers: bool,
    is_catching_up: bool,
    traffic: Traffic,
}

impl WritePolicy {
    pub(crate) fn new() -> Self {
        Self {
            journal_bytes_max: APPEND_BYTES_MAX,
            has_readers: true,
            is_catching_up: false,
            traffic: Traffic::default(),
        }
    }

    /// Lets appends go through the journal while the log gets less than `bytes` between two syncs.
    pub fn set_journal_limit(&mut self, bytes: usize) {
        self.journal_bytes_max = bytes.min(APPEND_BYTES_MAX);
    }

    pub(crate) fn journal_bytes_max(&self) -> usize {
        self.journal_bytes_max
    }

    /// Sets whether this replica serves reads. If not, it keeps no tail cache and evicts flushed
    /// records from the page cache.
    pub fn set_has_readers(&mut self, has_readers: bool) {
        self.has_readers = has_readers;
    }

    /// Sets whether the next records were first written long ago. As in recovery, a new segment's age is then taken
    /// from their timestamps.
    pub fn set_catching_up(&mut self, is_catching_up: bool) {
        self.is_catching_up = is_catching_up;
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.has_readers
    }

    /// Returns the time from which a segment ages, if its first batch has this timestamp and is written now.
    pub(crate) fn segment_start_ms(&self, max_timestamp: i64, now: Now) -> i64 {
        let is_older = self.is_catching_up && (0..now.wall_ms).contains(&max_timestamp);
        if is_older { max_timestamp } else { now.wall_ms }
    }

    /// Counts a write of `bytes`, and returns whether it should bypass the page cache.
    pub(crate) fn choose_direct_write(
        &mut self,
        bytes: usize,
        config: &LogConfig,
        is_supported: bool,
        now: Now,
    ) -> bool {
        let Some(min_bytes) = config.direct_write_min_bytes else { return false };
        let is_bulk = self.traffic.record_write(bytes as u64, min_bytes.into(), now.tick);
        let is_useful = is_supported && !self.has_readers;
        // Compaction reads every segment soon after it was written.
        is_bulk && !config.compact && (is_useful || min_bytes == 0)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Traffic;

    /// Writes `bytes` every `interval_ms`, from `from_ms` for two seconds. Returns the last decision.
    fn is_bulk(traffic: &mut Traffic, from_ms: u64, interval_ms: usize, bytes: u64) -> bool {
        let times = (from_ms..from_ms + 2_000).step_by(interval_ms).map(Duration::from_millis);
        times.fold(false, |_, now| traffic.record_write(bytes, 64 << 10, now))
    }

    #[test]
    fn only_large_and_frequent_writes_are_bulk() {
        assert!(is_bulk(&mut Traffic::default(), 0, 10, 64 << 10));
        assert!(!is_bulk(&mut Traffic::default(), 0, 1, 16 << 10), "small writes");
        assert!(!is_bulk(&mut Traffic::default(), 0, 1_000, 1 << 20), "rare writes");
    }

    #[test]
    fn bulk_survives_one_small_write_but_not_a_pause() {
        let mut traffic = Traffic::default();
        assert!(is_bulk(&mut traffic, 0, 10, 256 << 10));
        assert!(traffic.record_write(100, 64 << 10, Duration::from_millis(2_000)));
        assert!(is_bulk(&mut traffic, 2_000, 10, 256 << 10));
        assert!(!traffic.record_write(256 << 10, 64 << 10, Duration::from_secs(10)));
    }
}
