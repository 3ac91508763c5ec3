//! What a shard counts while it serves. Each has counters of its own: none waits for memory that another one writes. A
//! scrape adds them up.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use collectors::{Histogram, Observed};
use wire::ApiKey;

/// Counts what happens, since the start.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub(crate) fn one(&self) {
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
pub(crate) struct Present(AtomicU64);

impl Present {
    /// One more, until what this gives is dropped.
    pub(crate) fn enter(&self) -> Stay<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Stay(self)
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts one less when it is dropped.
pub(crate) struct Stay<'a>(&'a Present);

impl Drop for Stay<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What kind of failure a request ended with; the later ones are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Failure {
    /// It was not read, and its connection ended: its bytes make no sense, or its API or version is not served there.
    Unreadable,
    /// The client is to try again, here or elsewhere.
    Retriable,
    /// It asks for what cannot be.
    Refused,
    /// The broker did not do what it should.
    Failed,
}

impl Failure {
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
pub(crate) enum ReadFrom {
    Memory,
    PageCache,
    Disk,
    Bucket,
}

impl ReadFrom {
    /// How labels name them, in their order.
    pub(crate) const NAMES: [&str; 4] = ["memory", "page_cache", "disk", "bucket"];
}

/// What one shard counts. The alignment keeps others out of its cache lines.
#[repr(align(128))]
pub(crate) struct Counts {
    pub(crate) requests: Requests,
    pub(crate) share: super::ShareCounts,
    /// Fetches that wait for records.
    pub(crate) fetching: Present,
    /// Produces that wait until they are committed.
    pub(crate) producing: Present,
    /// Bytes that were copied from other brokers.
    pub(crate) copied_to_here: Counter,
    /// Bytes that other brokers were sent.
    pub(crate) copied_from_here: Counter,
    /// Answers to consumers, by [`ReadFrom`].
    pub(crate) reads: [Counter; ReadFrom::NAMES.len()],
    /// By [`super::Topics::counted_as`].
    topics: Box<[Traffic]>,
}

/// What clients write to a topic, and read.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) received_bytes: Counter,
    pub(crate) received_records: Counter,
    pub(crate) sent_bytes: Counter,
    pub(crate) sent_records: Counter,
}

impl Traffic {
    /// Begins anew, for another topic.
    pub(crate) fn clear(&self) {
        let Self { received_bytes, received_records, sent_bytes, sent_records } = self;
        for counter in [received_bytes, received_records, sent_bytes, sent_records] {
            counter.clear();
        }
    }
}

impl Counts {
    /// With counters for so many topics.
    pub(crate) fn new(topics: usize) -> Self {
        Self {
            requests: Requests::new(),
            share: super::ShareCounts::default(),
            fetching: Present::default(),
            producing: Present::default(),
            copied_to_here: Counter::default(),
            copied_from_here: Counter::default(),
            reads: Default::default(),
            topics: (0..topics).map(|_| Traffic::default()).collect(),
        }
    }

    /// Clients have written to a topic.
    pub(crate) fn received(&self, counted_as: usize, bytes: u64, records: u64) {
        self.topics[counted_as].received_bytes.add(bytes);
        self.topics[counted_as].received_records.add(records);
    }

    /// They have read from it.
    pub(crate) fn sent(&self, counted_as: usize, bytes: u64, records: u64) {
        self.topics[counted_as].sent_bytes.add(bytes);
        self.topics[counted_as].sent_records.add(records);
    }

    pub(crate) fn topic(&self, counted_as: usize) -> &Traffic {
        &self.topics[counted_as]
    }
}

/// Requests, by API.
pub(crate) struct Requests(Box<[Api]>);

#[derive(Debug, Default)]
struct Api {
    asked: Counter,
    failures: [Counter; Failure::ALL.len()],
    took: Histogram,
}

impl Requests {
    fn new() -> Self {
        Self(ApiKey::ALL.iter().map(|_| Api::default()).collect())
    }

    fn of(&self, key: ApiKey) -> &Api {
        &self.0[ApiKey::ALL.binary_search(&key).expect("all keys are there, in order")]
    }

    /// A request's header was read.
    pub(crate) fn asked(&self, key: ApiKey) {
        self.of(key).asked.one();
    }

    /// A request has failed.
    pub(crate) fn failed(&self, key: ApiKey, failure: Failure) {
        self.of(key).failures[failure as usize].one();
    }

    /// A request was carried out in this time.
    pub(crate) fn took(&self, key: ApiKey, time: Duration) {
        self.of(key).took.observe(time);
    }

    pub(crate) fn count(&self, key: ApiKey) -> u64 {
        self.of(key).asked.get()
    }

    pub(crate) fn failures(&self, key: ApiKey, failure: Failure) -> u64 {
        self.of(key).failures[failure as usize].get()
    }

    pub(crate) fn times(&self, key: ApiKey) -> Observed {
        self.of(key).took.read()
    }
}
