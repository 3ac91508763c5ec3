//! The counters that a shard updates while it serves. Each shard has its own, so that shards do not
//! contend for cache lines. A scrape sums them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use collectors::{Histogram, HistogramSnapshot};
use wire::ApiKey;

/// A counter of events since the process started.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn inc(&self) {
        self.add(1);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// A gauge of the operations in progress.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Increments the gauge until the returned guard is dropped.
    pub fn enter(&self) -> GaugeGuard<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        GaugeGuard(self)
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Decrements its gauge when dropped.
pub struct GaugeGuard<'a>(&'a Gauge);

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The class of a failed request, in increasing order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureClass {
    /// The request was not parsed and its connection was closed: it is malformed, or its API or
    /// version is not served on that listener.
    Unreadable,
    /// The client should retry, on this broker or another.
    Retriable,
    /// The request is invalid.
    Refused,
    /// The broker failed to process the request.
    Failed,
}

impl FailureClass {
    pub const ALL: [Self; 4] = [Self::Unreadable, Self::Retriable, Self::Refused, Self::Failed];

    /// Returns the metric label value.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::Retriable => "retriable",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

/// Where the records for a consumer were read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOrigin {
    Memory,
    PageCache,
    Disk,
    Bucket,
}

impl ReadOrigin {
    /// The metric label values, in variant order.
    pub const NAMES: [&str; 4] = ["memory", "page_cache", "disk", "bucket"];
}

/// The counters of one shard. The alignment prevents false sharing.
#[repr(align(128))]
pub struct ShardCounters {
    pub requests: RequestCounters,
    pub share: super::ShareCounts,
    /// Fetch requests that are waiting for records.
    pub waiting_fetches: Gauge,
    /// Produce requests that are waiting for their batches to be committed.
    pub waiting_produces: Gauge,
    /// Bytes replicated from other brokers.
    pub replication_received_bytes: Counter,
    /// Bytes replicated to other brokers.
    pub replication_sent_bytes: Counter,
    /// Bytes sent to followers in other racks.
    pub cross_rack_replication_bytes: Counter,
    /// Bytes sent to consumers that named another rack.
    pub cross_rack_consumer_bytes: Counter,
    /// Bytes written to leaders that may replicate through the bucket.
    pub via_bucket_written_bytes: Counter,
    /// Bytes that followers were told to download.
    pub via_bucket_bytes: Counter,
    /// Bytes that went directly instead, indexed by [`engine::replication::via_bucket::Fallback`].
    pub fallback_bytes: [Counter; engine::replication::via_bucket::Fallback::NAMES.len()],
    /// Partition reads for consumers, indexed by [`ReadOrigin`].
    pub reads: [Counter; ReadOrigin::NAMES.len()],
    /// Indexed by [`super::Topics::slot`].
    topics: Box<[TopicTraffic]>,
}

/// The bytes and records that clients produce to and consume from a topic.
#[derive(Debug, Default)]
pub struct TopicTraffic {
    pub received_bytes: Counter,
    pub received_records: Counter,
    pub sent_bytes: Counter,
    pub sent_records: Counter,
}

impl TopicTraffic {
    /// Resets the counters, so that another topic can use the slot.
    pub fn clear(&self) {
        let Self { received_bytes, received_records, sent_bytes, sent_records } = self;
        for counter in [received_bytes, received_records, sent_bytes, sent_records] {
            counter.clear();
        }
    }
}

impl ShardCounters {
    /// Creates the counters, with `topics` topic slots.
    pub fn new(topics: usize) -> Self {
        Self {
            requests: RequestCounters::new(),
            share: super::ShareCounts::default(),
            waiting_fetches: Gauge::default(),
            waiting_produces: Gauge::default(),
            replication_received_bytes: Counter::default(),
            replication_sent_bytes: Counter::default(),
            cross_rack_replication_bytes: Counter::default(),
            cross_rack_consumer_bytes: Counter::default(),
            via_bucket_written_bytes: Counter::default(),
            via_bucket_bytes: Counter::default(),
            fallback_bytes: Default::default(),
            reads: Default::default(),
            topics: (0..topics).map(|_| TopicTraffic::default()).collect(),
        }
    }

    /// Counts records that were produced to a topic.
    pub fn record_received(&self, slot: usize, bytes: u64, records: u64) {
        self.topics[slot].received_bytes.add(bytes);
        self.topics[slot].received_records.add(records);
    }

    /// Counts records that were consumed from a topic.
    pub fn record_sent(&self, slot: usize, bytes: u64, records: u64) {
        self.topics[slot].sent_bytes.add(bytes);
        self.topics[slot].sent_records.add(records);
    }

    pub fn topic(&self, slot: usize) -> &TopicTraffic {
        &self.topics[slot]
    }
}

/// The request counters, by API.
pub struct RequestCounters(Box<[ApiCounters]>);

#[derive(Debug, Default)]
struct ApiCounters {
    count: Counter,
    failures: [Counter; FailureClass::ALL.len()],
    duration: Histogram,
}

impl RequestCounters {
    fn new() -> Self {
        Self(ApiKey::ALL.iter().map(|_| ApiCounters::default()).collect())
    }

    fn api(&self, key: ApiKey) -> &ApiCounters {
        &self.0[ApiKey::ALL.binary_search(&key).expect("ApiKey::ALL is complete and sorted")]
    }

    /// Counts a request whose header was parsed.
    pub fn record_request(&self, key: ApiKey) {
        self.api(key).count.inc();
    }

    /// Counts a failed request.
    pub fn record_failure(&self, key: ApiKey, failure: FailureClass) {
        self.api(key).failures[failure as usize].inc();
    }

    /// Records the duration of a completed request.
    pub fn record_duration(&self, key: ApiKey, duration: Duration) {
        self.api(key).duration.observe(duration);
    }

    pub fn count(&self, key: ApiKey) -> u64 {
        self.api(key).count.get()
    }

    pub fn failures(&self, key: ApiKey, failure: FailureClass) -> u64 {
        self.api(key).failures[failure as usize].get()
    }

    pub fn durations(&self, key: ApiKey) -> HistogramSnapshot {
        self.api(key).duration.read()
    }
}
