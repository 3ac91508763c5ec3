//! Decides whether a log writes through the page cache or directly to the disk (ADR 0021).
//!
//! Filling the page cache is most of the cost of a bulk write, and is wasted on a follower that nobody
//! reads. But a direct write waits for the disk, so it only pays for large, frequent writes.

use std::time::Duration;

use engine::Now;

use super::PartitionLog;

/// The period over which writes are counted.
const WINDOW: Duration = Duration::from_secs(1);
/// Writes count as frequent at this many times the minimum size per window.
const FREQUENT_WRITES: u64 = 32;

/// A log's recent writes.
#[derive(Clone, Copy, Default)]
pub(super) struct Traffic {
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

impl PartitionLog {
    /// Counts a write of `bytes`, and returns whether it should bypass the page cache.
    pub(super) fn choose_direct_write(&mut self, bytes: usize, now: Now) -> bool {
        let Some(min_bytes) = self.config.direct_write_min_bytes else { return false };
        let is_bulk = self.traffic.record_write(bytes as u64, min_bytes.into(), now.tick);
        let is_useful = self.direct_writes.is_supported && !self.has_readers;
        // Compaction reads every segment soon after it was written.
        is_bulk && !self.config.compact && (is_useful || min_bytes == 0)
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
