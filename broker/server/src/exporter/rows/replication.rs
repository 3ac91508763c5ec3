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
    Gauge replica_lag_records() = |scrape, out| {
        if let Some(logs) = &scrape.logs {
            out.value(logs.replica_lag);
        }
    };

    /// Bytes replicated from other brokers.
    Counter replication_received_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|shard| shard.replication_received_bytes.get()));
    };

    /// Bytes replicated to other brokers.
    Counter replication_sent_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|shard| shard.replication_sent_bytes.get()));
    };

    /// Bytes of records sent to other racks. `kind` is `replication`, or `consumer` for consumers that
    /// set `client.rack`. Producers do not name their rack.
    Counter cross_rack_sent_bytes_total(kind) = |scrape, out| {
        out.add(&["replication"], scrape.exporter.metrics.sum(|shard| shard.cross_rack_replication_bytes.get()));
        out.add(&["consumer"], scrape.exporter.metrics.sum(|shard| shard.cross_rack_consumer_bytes.get()));
    };

    /// Bytes that this leader's followers were told to download from the bucket.
    Counter replication_bucket_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|shard| shard.via_bucket_bytes.get()));
    };

    /// Bytes sent directly to in-sync followers in other racks despite `klamm.replication.path=bucket`.
    /// `reason` is `quiet`, a failing or slow `upload` or `download`, a follower that is `behind`, `throttled` producers,
    /// or a leader's `handover`.
    Counter replication_bucket_fallback_bytes_total(reason) = |scrape, out| {
        for (index, reason) in engine::replication::via_bucket::Fallback::NAMES.into_iter().enumerate() {
            out.add(&[reason], scrape.exporter.metrics.sum(|shard| shard.fallback_bytes[index].get()));
        }
    };

    /// Throttled replication traffic in bytes, by direction: `received` or `sent`.
    Counter replication_throttled_bytes_total(direction) = |scrape, out| {
        out.add(&["received"], scrape.exporter.throttles.follower.total_bytes());
        out.add(&["sent"], scrape.exporter.throttles.leader.total_bytes());
    };
}
