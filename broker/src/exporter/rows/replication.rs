//! Copies of partitions, here and from here.

metrics! {
    /// Partitions that this broker leads.
    Gauge leaders() = |seen, to| to.value(seen.health.leaders);

    /// Partition replicas on this broker, both leaders and followers.
    Gauge replicas() = |seen, to| to.value(seen.health.replicas);

    /// Partitions led by this broker that have an out-of-sync replica. Excludes replicas being
    /// reassigned.
    Gauge under_replicated_partitions() = |seen, to| to.value(seen.health.under_replicated);

    /// Partitions led by this broker with fewer in-sync replicas than `min.insync.replicas`. They
    /// reject writes with `acks=all`.
    Gauge under_min_isr_partitions() = |seen, to| to.value(seen.health.under_min_isr);

    /// Maximum follower lag, in records, across the partitions led by this broker.
    Gauge replica_lag_records() = |seen, to| to.value(seen.logs.replica_lag);

    /// Bytes replicated from other brokers.
    Counter replication_received_bytes_total() = |seen, to| {
        to.value(seen.exporter.metrics.sum(|shard| shard.copied_to_here.get()));
    };

    /// Bytes replicated to other brokers.
    Counter replication_sent_bytes_total() = |seen, to| {
        to.value(seen.exporter.metrics.sum(|shard| shard.copied_from_here.get()));
    };

    /// Throttled replication traffic in bytes, by direction: `received` or `sent`.
    Counter replication_throttled_bytes_total(direction) = |seen, to| {
        to.of(&["received"], seen.exporter.throttles.follower.spent());
        to.of(&["sent"], seen.exporter.throttles.leader.spent());
    };
}
