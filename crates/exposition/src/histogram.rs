//! How many took how long.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Where the buckets end, in microseconds and as Prometheus writes it in seconds: from what a page cache takes to when a
/// client gives up.
const ENDS: &[(u64, &str)] = &[
    (500, "0.0005"),
    (1_000, "0.001"),
    (2_500, "0.0025"),
    (5_000, "0.005"),
    (10_000, "0.01"),
    (25_000, "0.025"),
    (50_000, "0.05"),
    (100_000, "0.1"),
    (250_000, "0.25"),
    (1_000_000, "1"),
    (5_000_000, "5"),
    (30_000_000, "30"),
];

const BUCKETS: usize = ENDS.len() + 1;

/// Counts durations. Costs two relaxed additions each.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    micros: AtomicU64,
}

impl Histogram {
    /// Something took so long.
    pub fn observe(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = ENDS.partition_point(|(end, _)| *end < micros);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// What was seen until now.
    pub fn read(&self) -> Observed {
        Observed {
            buckets: std::array::from_fn(|bucket| self.buckets[bucket].load(Ordering::Relaxed)),
            micros: self.micros.load(Ordering::Relaxed),
        }
    }
}

/// What histograms have seen.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    buckets: [u64; BUCKETS],
    micros: u64,
}

impl Observed {
    /// Takes in what another histogram has seen.
    pub fn add(&mut self, other: &Self) {
        for (mine, others) in self.buckets.iter_mut().zip(other.buckets) {
            *mine += others;
        }
        self.micros += other.micros;
    }

    /// How many there were.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// How long they took together.
    pub(crate) fn seconds(&self) -> f64 {
        self.micros as f64 / 1e6
    }

    /// Where each bucket ends, and how many took at most that.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let ends = ENDS.iter().map(|(_, end)| *end).chain(["+Inf"]);
        let mut below = 0;
        ends.zip(self.buckets).map(move |(end, count)| {
            below += count;
            (end, below)
        })
    }
}
