//! Counters that requests, reads and writes update. `exporter` reads them at each scrape.

mod clients;
mod counts;
mod failing_clients;
mod flushes;
mod last_minute;
mod share;
mod topics;

use config::BrokerConfig;
use world::Clock;

use self::clients::ClientCounts;
pub use self::clients::ClientGuard;
pub use self::counts::{Counter, FailureClass, ReadOrigin, ShardCounters};
use self::failing_clients::FailingClients;
use self::flushes::FlushMetrics;
pub use self::last_minute::LastMinute;
pub use self::share::ShareCounts;
pub use self::topics::OTHERS;
use self::topics::TopicSlots;

/// The counters of all shards, and the broker-wide ones.
pub struct Metrics {
    pub shards: Vec<ShardCounters>,
    pub topics: TopicSlots,
    /// Connections by client software name and version.
    pub clients: ClientCounts,
    /// Connections that use old API versions, by client ID and request.
    pub old_clients: ClientCounts,
    pub failing_clients: FailingClients,
    pub flushes: FlushMetrics,
    pub compaction: CompactionMetrics,
    /// The wall-clock time at which the process started.
    pub started_ms: i64,
}

/// The counters of local log compaction.
#[derive(Default)]
pub struct CompactionMetrics {
    /// The size of the segments before compaction.
    pub read_bytes: Counter,
    /// The size of the segments after compaction.
    pub written_bytes: Counter,
    pub failures: Counter,
}

impl Metrics {
    pub fn new(shards: usize, broker: &BrokerConfig, clock: &dyn Clock) -> Self {
        let topics_max = usize::try_from(broker.metrics_topics_max).unwrap_or(0);
        let age_ms = i64::try_from(clock.tick().as_millis()).unwrap_or(0);
        Self {
            // One extra slot combines all other topics.
            shards: (0..shards).map(|_| ShardCounters::new(topics_max + 1)).collect(),
            topics: TopicSlots::new(topics_max),
            clients: ClientCounts::default(),
            old_clients: ClientCounts::default(),
            failing_clients: FailingClients::default(),
            flushes: FlushMetrics::default(),
            compaction: CompactionMetrics::default(),
            started_ms: clock.wall_ms() - age_ms,
        }
    }

    /// Returns the counters of one shard.
    pub fn shard(&self, shard: usize) -> &ShardCounters {
        &self.shards[shard]
    }

    /// Frees the counters of a deleted topic, unless a topic of that name `exists` again.
    pub fn topic_deleted(&self, topic: &str, exists: impl FnOnce() -> bool) {
        self.topics.release(topic, &self.shards, exists);
    }

    /// Returns the sum of one counter over all shards.
    pub fn sum(&self, counter: impl Fn(&ShardCounters) -> u64) -> u64 {
        self.shards.iter().map(counter).sum()
    }
}
