//! Decides whether a log writes through the page cache or directly to the disk (ADR 0021).
//!
//! Filling the page cache is most of the cost of a bulk write, and is wasted if nobody reads the
//! file. But a direct write waits for the disk, so it only pays for large, frequent writes.

use std::time::Duration;

use engine::Now;

use super::PartitionLog;

/// The period over which writes are counted.
const WINDOW: Duration = Duration::from_secs(1);
/// Writes count as frequent at this many times the minimum size per window.
const FREQUENT_WRITES: u64 = 32;
/// How long a log uses the page cache after a fetch had to read a file.
const READER_MEMORY: Duration = Duration::from_secs(30);
/// How long consumers must keep up with new bulk writes before those bypass the page cache. One that
/// cannot would have to catch up from a busy disk.
const CONSUMER_TRIAL: Duration = Duration::from_secs(10);

/// A log's recent writes and reads.
#[derive(Clone, Copy, Default)]
pub(super) struct Traffic {
    window_start: Duration,
    bytes: u64,
    writes: u64,
    is_bulk: bool,
    cached_until: Duration,
    has_consumers_until: Duration,
}

impl Traffic {
    /// Counts a write. Returns whether writes are frequent and have `min_bytes` on average. That
    /// ends only with a window, because each change of mode costs a disk access.
    fn record_write(&mut self, bytes: u64, min_bytes: u64, now: Duration) -> bool {
        let (elapsed, was_bulk) = (now.saturating_sub(self.window_start), self.is_bulk);
        if elapsed >= WINDOW {
            self.is_bulk = elapsed < 2 * WINDOW && self.has_reached(min_bytes);
            (self.window_start, self.bytes, self.writes) = (now, 0, 0);
        }
        self.bytes += bytes;
        self.writes += 1;
        self.is_bulk |= self.has_reached(min_bytes);
        if self.is_bulk && !was_bulk && now < self.has_consumers_until {
            self.cached_until = self.cached_until.max(now + CONSUMER_TRIAL);
        }
        self.is_bulk
    }

    fn has_reached(&self, min_bytes: u64) -> bool {
        self.bytes >= min_bytes.saturating_mul(self.writes.max(FREQUENT_WRITES))
    }
}

impl PartitionLog {
    /// Records that a consumer or follower is too far behind for the tail cache. It will want the
    /// next records from the page cache.
    pub fn record_file_read(&mut self, now: Now) {
        self.traffic.cached_until = now.tick + READER_MEMORY;
    }

    /// Records that a consumer has received records from the tail cache.
    pub fn record_tail_read(&mut self, now: Now) {
        self.traffic.has_consumers_until = now.tick + READER_MEMORY;
    }

    /// Counts a write of `bytes`, and returns whether it should bypass the page cache.
    pub(super) fn choose_direct_write(&mut self, bytes: usize, now: Now) -> bool {
        let Some(min_bytes) = self.config.direct_write_min_bytes else { return false };
        let is_bulk = self.traffic.record_write(bytes as u64, min_bytes.into(), now.tick);
        // Compaction and uploads read every segment soon after it was written.
        let is_read = now.tick < self.traffic.cached_until
            || self.config.compact
            || (self.has_readers && self.config.tiering.is_some());
        is_bulk && !is_read && (self.direct_writes.is_supported || min_bytes == 0)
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
    fn consumers_keep_the_page_cache_for_the_first_seconds_of_a_burst() {
        let cached_seconds = |has_consumers_until| {
            let mut traffic = Traffic { has_consumers_until, ..Traffic::default() };
            assert!(is_bulk(&mut traffic, 0, 10, 256 << 10));
            traffic.cached_until.as_secs()
        };
        assert_eq!([Duration::ZERO, Duration::from_secs(30)].map(cached_seconds), [0, 10]);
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
