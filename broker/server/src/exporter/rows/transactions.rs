//! Open transactions and the transaction coordinator.

use super::seconds;

/// The maximum number of series of `transaction_idle_seconds`.
const SERIES_MAX: usize = 20;

metrics! {
    /// Partitions led by this broker that have an open transaction.
    Gauge partitions_with_open_transactions() = |scrape, out| {
        if let Some(logs) = &scrape.logs {
            out.value(logs.transactions.len());
        }
    };

    /// Time since the producer that holds back a partition's last stable offset last wrote to it.
    /// Reported by the leader, for its 20 longest times above a minute.
    Gauge transaction_idle_seconds(topic, partition, producer_id) = |scrape, out| {
        let mut idle: Vec<_> =
            scrape.logs.iter().flat_map(|it| &it.transactions).filter(|it| it.idle_ms > 60_000).collect();
        idle.sort_by_key(|it| -it.idle_ms);
        for it in idle.into_iter().take(SERIES_MAX) {
            let (index, producer) = (it.partition.partition.to_string(), it.producer_id.to_string());
            out.add(&[&it.partition.topic, &index, &producer], seconds(it.idle_ms));
        }
    };

    /// Memory used by the transactional ids that this broker coordinates.
    Gauge transaction_memory_bytes() = |scrape, out| out.value(scrape.exporter.transaction_memory.used());

    /// Memory limit of the transaction coordinator. New transactional ids are rejected at three
    /// quarters of it.
    Gauge transaction_memory_limit_bytes() = |scrape, out| {
        out.value(scrape.exporter.transaction_memory.total());
    };
}
