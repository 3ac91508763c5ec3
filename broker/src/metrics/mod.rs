//! Counters that requests, reads and writes update. `exporter` reads them at each scrape.

mod clients;
mod counts;
mod flushes;
mod share;
mod topics;

use config::BrokerConfig;
use world::Clock;

use self::clients::ClientCounts;
use self::flushes::FlushMetrics;
use self::topics::TopicSlots;

pub(crate) use self::clients::ClientGuard;
pub(crate) use self::counts::{Counter, FailureClass, ReadOrigin, ShardCounters};
pub(crate) use self::share::ShareCounts;
pub(crate) use self::topics::OTHERS;

/// What is counted, for all shards.
pub(crate) struct Metrics {
    pub(crate) shards: Vec<ShardCounters>,
    pub(crate) topics: TopicSlots,
    /// By name and version of their software.
    pub(crate) clients: ClientCounts,
    /// By their ids and what they have asked.
    pub(crate) old_clients: ClientCounts,
    pub(crate) flushes: FlushMetrics,
    pub(crate) compaction: CompactionMetrics,
    /// When the process began, by the wall clock.
    pub(crate) started_ms: i64,
}

/// What became of logs that were compacted on this disk.
#[derive(Default)]
pub(crate) struct CompactionMetrics {
    /// What they had.
    pub(crate) read_bytes: Counter,
    /// What they have in its place.
    pub(crate) written_bytes: Counter,
    pub(crate) failures: Counter,
}

impl Metrics {
    pub(crate) fn new(shards: usize, broker: &BrokerConfig, clock: &dyn Clock) -> Self {
        let topics_max = usize::try_from(broker.metrics_topics_max).unwrap_or(0);
        let age_ms = i64::try_from(clock.tick().as_millis()).unwrap_or(0);
        Self {
            // One more for all others.
            shards: (0..shards).map(|_| ShardCounters::new(topics_max + 1)).collect(),
            topics: TopicSlots::new(topics_max),
            clients: ClientCounts::default(),
            old_clients: ClientCounts::default(),
            flushes: FlushMetrics::default(),
            compaction: CompactionMetrics::default(),
            started_ms: clock.wall_ms() - age_ms,
        }
    }

    /// What a shard counts.
    pub(crate) fn shard(&self, shard: usize) -> &ShardCounters {
        &self.shards[shard]
    }

    /// A topic was deleted: its counters are for others, unless one of its name `exists` again.
    pub(crate) fn topic_deleted(&self, topic: &str, exists: impl FnOnce() -> bool) {
        self.topics.release(topic, &self.shards, exists);
    }

    /// What all shards have counted, of one thing.
    pub(crate) fn sum(&self, counter: impl Fn(&ShardCounters) -> u64) -> u64 {
        self.shards.iter().map(counter).sum()
    }
}
