//! Statistics of a shard's partitions, collected at each scrape.

use std::collections::BTreeMap;

use engine::tier::overdue_ms;
use engine::{Now, Offset, TopicPartition};

use crate::partition::{Partition, Role};
use crate::replica_manager::ReplicaManager;
use crate::tier;

/// What is led here, added up.
#[derive(Debug, Default)]
pub(super) struct PartitionStats {
    /// By the index of their topic in the counters.
    pub(super) topics: BTreeMap<usize, Logs>,
    /// How many records the follower lacks that is furthest behind.
    pub(super) replica_lag: i64,
    /// Logs that could not be opened.
    pub(super) offline_logs: Vec<TopicPartition>,
    /// Logs in which a read found a corrupt batch.
    pub(super) damaged_logs: Vec<TopicPartition>,
    /// What is yet to be copied to the bucket.
    pub(super) backlog: Backlog,
    pub(super) transactions: Vec<OpenTransaction>,
}

/// The oldest open transaction of a partition.
#[derive(Clone, Debug)]
pub(super) struct OpenTransaction {
    pub(super) partition: TopicPartition,
    pub(super) producer_id: i64,
    pub(super) idle_ms: i64,
}

/// The logs of a topic's partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Logs {
    pub(super) bytes: u64,
    pub(super) segments: usize,
    pub(super) start: Offset,
    pub(super) end: Offset,
}

/// Segments that only disks have, of topics that go to the bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    pub(super) bytes: u64,
    pub(super) segments: usize,
    /// When the first record of them was written.
    pub(super) since_ms: Option<i64>,
    /// For how many milliseconds one of them should have been there by now, by its topic's settings.
    pub(super) overdue_ms: i64,
}

impl PartitionStats {
    /// Looks at all that is open.
    pub(super) fn of(replicas: &ReplicaManager) -> Self {
        let mut survey = Self { offline_logs: replicas.offline_logs(), ..Self::default() };
        let now = replicas.now();
        for partition in replicas.open_partitions() {
            survey.look(&partition.borrow(), now);
        }
        survey
    }

    fn look(&mut self, partition: &Partition, now: Now) {
        if partition.has_corrupt_batch() {
            self.damaged_logs.push(partition.name().clone());
        }
        let Role::Leader(progress) = &partition.role else { return };
        let log = &partition.log;
        let (start, end) = (log.state().start(), log.state().end());
        self.replica_lag = self.replica_lag.max(progress.lag(end));
        let (bytes, segments) = (log.size_bytes(), log.segment_count());
        let logs = Logs { bytes, segments, start, end };
        self.topics.entry(partition.counted_as).or_default().add(logs);
        if let Some((_, producer_id)) = log.producers().open_transactions().next()
            && let Some(producer) = log.producers().get(producer_id)
        {
            let (partition, idle_ms) = (partition.name().clone(), now.wall_ms - producer.seen_ms);
            self.transactions.push(OpenTransaction { partition, producer_id, idle_ms });
        }
        if tier::copies(partition) {
            let since_ms = log.here_alone_since_ms();
            let open_max_ms = partition.settings.copy_lag_max_ms;
            let late = |since_ms| overdue_ms(since_ms, open_max_ms, log.config(), now.wall_ms);
            self.backlog.add(Backlog {
                bytes: log.untiered_bytes(),
                segments: log.untiered_count(),
                since_ms,
                overdue_ms: since_ms.map_or(0, late),
            });
        }
    }

    /// Takes in what another shard has.
    pub(super) fn add(&mut self, other: Self) {
        for (topic, logs) in other.topics {
            self.topics.entry(topic).or_default().add(logs);
        }
        self.replica_lag = self.replica_lag.max(other.replica_lag);
        self.offline_logs.extend(other.offline_logs);
        self.damaged_logs.extend(other.damaged_logs);
        self.backlog.add(other.backlog);
        self.transactions.extend(other.transactions);
    }
}

impl Logs {
    fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.segments += other.segments;
        self.start += other.start;
        self.end += other.end;
    }
}

impl Backlog {
    fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.segments += other.segments;
        self.since_ms = self.since_ms.into_iter().chain(other.since_ms).min();
        self.overdue_ms = self.overdue_ms.max(other.overdue_ms);
    }
}
