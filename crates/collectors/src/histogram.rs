//! A lock-free histogram of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus::proto;

/// Upper bounds of the buckets in microseconds, from a page cache write to a client's timeout.
const BUCKET_BOUNDS_MICROS: &[u64] = &[
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 5_000_000,
    30_000_000,
];

const BUCKETS: usize = BUCKET_BOUNDS_MICROS.len() + 1;

/// A histogram of durations. Each observation costs two relaxed atomic additions.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    sum_micros: AtomicU64,
}

impl Histogram {
    /// Records a duration.
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKET_BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns a snapshot of the observations so far.
    pub fn read(&self) -> HistogramSnapshot {
        HistogramSnapshot {
            buckets: std::array::from_fn(|bucket| self.buckets[bucket].load(Ordering::Relaxed)),
            sum_micros: self.sum_micros.load(Ordering::Relaxed),
        }
    }
}

/// A snapshot of one or more histograms.
#[derive(Clone, Debug, Default)]
pub struct HistogramSnapshot {
    buckets: [u64; BUCKETS],
    sum_micros: u64,
}

impl HistogramSnapshot {
    /// Merges another snapshot into this one.
    pub fn add(&mut self, other: &Self) {
        for (count, other_count) in self.buckets.iter_mut().zip(other.buckets) {
            *count += other_count;
        }
        self.sum_micros += other.sum_micros;
    }

    /// Returns the number of observations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    pub(crate) fn to_proto(&self) -> proto::Histogram {
        let mut total = 0;
        let buckets = BUCKET_BOUNDS_MICROS.iter().zip(self.buckets).map(|(&bound, count)| {
            total += count;
            let mut bucket = proto::Bucket::default();
            bucket.set_upper_bound(bound as f64 / 1e6);
            bucket.set_cumulative_count(total);
            bucket
        });
        let mut histogram = proto::Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(self.count());
        histogram.set_sample_sum(self.sum_micros as f64 / 1e6);
        histogram
    }
}
