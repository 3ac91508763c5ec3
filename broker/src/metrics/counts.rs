//! What a shard counts while it serves. Each has counters of its own: none waits for memory that another one writes. A
//! scrape adds them up.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use collectors::{Histogram, HistogramSnapshot};
use wire::ApiKey;

/// Counts what happens, since the start.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub(crate) fn inc(&self) {
        self.add(1);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Counts who is somewhere now.
#[derive(Debug, Default)]
pub(crate) struct Gauge(AtomicU64);

impl Gauge {
    /// One more, until what this gives is dropped.
    pub(crate) fn enter(&self) -> GaugeGuard<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        GaugeGuard(self)
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts one less when it is dropped.
pub(crate) struct GaugeGuard<'a>(&'a Gauge);

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What kind of failure a request ended with; the later ones are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FailureClass {
    /// It was not read, and its connection ended: its bytes make no sense, or its API or version is not served there.
    Unreadable,
    /// The client is to try again, here or elsewhere.
    Retriable,
    /// It asks for what cannot be.
    Refused,
    /// The broker did not do what it should.
    Failed,
}

impl FailureClass {
    pub(crate) const ALL: [Self; 4] =
        [Self::Unreadable, Self::Retriable, Self::Refused, Self::Failed];

    /// How a label names it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::Retriable => "retriable",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

/// Where records were that consumers have read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadOrigin {
    Memory,
    PageCache,
    Disk,
    Bucket,
}

impl ReadOrigin {
    /// How labels name them, in their order.
    pub(crate) const NAMES: [&str; 4] = ["memory", "page_cache", "disk", "bucket"];
}

/// What one shard counts. The alignment keeps others out of its cache lines.
#[repr(align(128))]
pub(crate) struct ShardCounters {
    pub(crate) requests: RequestCounters,
    pub(crate) share: super::ShareCounts,
    /// Fetches that wait for records.
    pub(crate) waiting_fetches: Gauge,
    /// Produces that wait until they are committed.
    pub(crate) waiting_produces: Gauge,
    /// Bytes that were copied from other brokers.
    pub(crate) replication_received_bytes: Counter,
    /// Bytes that other brokers were sent.
    pub(crate) replication_sent_bytes: Counter,
    /// Answers to consumers, by [`ReadFrom`].
    pub(crate) reads: [Counter; ReadOrigin::NAMES.len()],
    /// By [`super::Topics::counted_as`].
    topics: Box<[TopicTraffic]>,
}

/// What clients write to a topic, and read.
#[derive(Debug, Default)]
pub(crate) struct TopicTraffic {
    pub(crate) received_bytes: Counter,
    pub(crate) received_records: Counter,
    pub(crate) sent_bytes: Counter,
    pub(crate) sent_records: Counter,
}

impl TopicTraffic {
    /// Begins anew, for another topic.
    pub(crate) fn clear(&self) {
        let Self { received_bytes, received_records, sent_bytes, sent_records } = self;
        for counter in [received_bytes, received_records, sent_bytes, sent_records] {
            counter.clear();
        }
    }
}

impl ShardCounters {
    /// With counters for so many topics.
    pub(crate) fn new(topics: usize) -> Self {
        Self {
            requests: RequestCounters::new(),
            share: super::ShareCounts::default(),
            waiting_fetches: Gauge::default(),
            waiting_produces: Gauge::default(),
            replication_received_bytes: Counter::default(),
            replication_sent_bytes: Counter::default(),
            reads: Default::default(),
            topics: (0..topics).map(|_| TopicTraffic::default()).collect(),
        }
    }

    /// Clients have written to a topic.
    pub(crate) fn record_received(&self, slot: usize, bytes: u64, records: u64) {
        self.topics[slot].received_bytes.add(bytes);
        self.topics[slot].received_records.add(records);
    }

    /// They have read from it.
    pub(crate) fn record_sent(&self, slot: usize, bytes: u64, records: u64) {
        self.topics[slot].sent_bytes.add(bytes);
        self.topics[slot].sent_records.add(records);
    }

    pub(crate) fn topic(&self, slot: usize) -> &TopicTraffic {
        &self.topics[slot]
    }
}

/// Requests, by API.
pub(crate) struct RequestCounters(Box<[ApiCounters]>);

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
        &self.0[ApiKey::ALL.binary_search(&key).expect("all keys are there, in order")]
    }

    /// A request's header was read.
    pub(crate) fn record_request(&self, key: ApiKey) {
        self.api(key).count.inc();
    }

    /// A request has failed.
    pub(crate) fn record_failure(&self, key: ApiKey, failure: FailureClass) {
        self.api(key).failures[failure as usize].inc();
    }

    /// A request was carried out in this time.
    pub(crate) fn record_duration(&self, key: ApiKey, duration: Duration) {
        self.api(key).duration.observe(duration);
    }

    pub(crate) fn count(&self, key: ApiKey) -> u64 {
        self.api(key).count.get()
    }

    pub(crate) fn failures(&self, key: ApiKey, failure: FailureClass) -> u64 {
        self.api(key).failures[failure as usize].get()
    }

    pub(crate) fn durations(&self, key: ApiKey) -> HistogramSnapshot {
        self.api(key).duration.read()
    }
}
