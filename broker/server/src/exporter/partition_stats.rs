//! Statistics of a shard's partitions, collected at each scrape.

use std::collections::BTreeMap;

use broker_replicas::partition::{Partition, UploadBacklog};
use broker_replicas::replica_manager::ReplicaManager;
use engine::{Now, Offset, TopicPartition};

/// Totals over the partitions that this broker leads, and lists of its unhealthy logs.
#[derive(Debug, Default)]
pub(super) struct PartitionStats {
    /// The totals of each topic, by the index of the topic's metric counters.
    pub(super) topics: BTreeMap<usize, LogTotals>,
    /// The maximum follower lag, in records.
    pub(super) replica_lag: i64,
    /// Logs that could not be opened.
    pub(super) offline_logs: Vec<TopicPartition>,
    /// Logs in which a read found a corrupt batch.
    pub(super) corrupt_logs: Vec<TopicPartition>,
    /// The data that has not been uploaded to the bucket yet.
    pub(super) backlog: UploadBacklog,
    pub(super) transactions: Vec<OpenTransaction>,
}

/// The oldest open transaction of a partition.
#[derive(Clone, Debug)]
pub(super) struct OpenTransaction {
    pub(super) partition: TopicPartition,
    pub(super) producer_id: i64,
    pub(super) idle_ms: i64,
}

/// Totals over the logs of a topic's partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogTotals {
    pub(super) bytes: u64,
    pub(super) segments: usize,
    pub(super) start: Offset,
    pub(super) end: Offset,
}

impl PartitionStats {
    /// Collects the statistics of a shard's open partitions.
    pub(super) fn collect(replicas: &ReplicaManager) -> Self {
        let mut stats = Self { offline_logs: replicas.offline_logs(), ..Self::default() };
        let now = replicas.now();
        for partition in replicas.open_partitions() {
            stats.add_partition(&partition.borrow(), now);
        }
        stats
    }

    fn add_partition(&mut self, partition: &Partition, now: Now) {
        if partition.has_corrupt_batch() {
            self.corrupt_logs.push(partition.log().dir().partition().clone());
        }
        let Some(stats) = partition.leader_stats() else { return };
        let (offsets, producers) = (partition.offsets(), partition.log().producers());
        self.replica_lag = self.replica_lag.max(stats.replica_lag);
        let logs = LogTotals {
            bytes: stats.bytes,
            segments: stats.segments,
            start: offsets.start,
            end: offsets.end,
        };
        self.topics.entry(partition.topic_metrics_index()).or_default().add(logs);
        if let Some((_, producer_id)) = producers.open_transactions().next()
            && let Some(producer) = producers.get(producer_id)
        {
            let (partition, idle_ms) =
                (partition.name().clone(), now.wall_ms - producer.last_seen_ms);
            self.transactions.push(OpenTransaction { partition, producer_id, idle_ms });
        }
        self.backlog.add(partition.uploads().upload_backlog(now).unwrap_or_default());
    }

    /// Merges the statistics of another shard.
    pub(super) fn add(&mut self, other: Self) {
        for (topic, logs) in other.topics {
            self.topics.entry(topic).or_default().add(logs);
        }
        self.replica_lag = self.replica_lag.max(other.replica_lag);
        self.offline_logs.extend(other.offline_logs);
        self.corrupt_logs.extend(other.corrupt_logs);
        self.backlog.add(other.backlog);
        self.transactions.extend(other.transactions);
    }
}

impl LogTotals {
    fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.segments += other.segments;
        self.start += other.start;
        self.end += other.end;
    }
}
