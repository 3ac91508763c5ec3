//! Metrics of replica counts, replication health and replication traffic.

metrics! {
    /// Partitions that this broker leads.
    Gauge leaders() = |scrape, out| out.value(scrape.health.leaders);

    /// Partition replicas on this broker, both leaders and followers.
    Gauge replicas() = |scrape, out| out.value(scrape.health.replicas);

    /// Partitions led by this broker that have an out-of-sync replica. Excludes replicas being
    /// reassigned.
    Gauge under_replicated_partitions() = |scrape, out| out.value(scrape.health.under_replicated);

    /// Partitions led by this broker with fewer in-sync replicas than `min.insync.replicas`. They
    /// reject writes with `acks=all`.
    Gauge under_min_isr_partitions() = |scrape, out| out.value(scrape.health.under_min_isr);

    /// Maximum follower lag, in records, across the partitions led by this broker.
    Gauge replica_lag_records() = |scrape, out| out.value(scrape.logs.replica_lag);

    /// Bytes replicated from other brokers.
    Counter replication_received_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|shard| shard.replication_received_bytes.get()));
    };

    /// Bytes replicated to other brokers.
    Counter replication_sent_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|shard| shard.replication_sent_bytes.get()));
    };

    /// Throttled replication traffic in bytes, by direction: `received` or `sent`.
    Counter replication_throttled_bytes_total(direction) = |scrape, out| {
        out.add(&["received"], scrape.exporter.throttles.follower.total_bytes());
        out.add(&["sent"], scrape.exporter.throttles.leader.total_bytes());
    };
}
