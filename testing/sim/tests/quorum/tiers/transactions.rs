//! Tests of transactions after a restore from the bucket.

use std::time::Duration;

use client::{TransactionOptions, TransactionalProducer};
use wire::record::NewRecord;

use super::bucket::{SETTINGS, create, partition, read};
use crate::cluster::{Cluster, NODES, run_with};

/// Starts a transaction that writes a record, and an offset for the group named after the
/// transactional ID.
async fn begin_transaction(
    cluster: &Cluster,
    id: &'static str,
    offset: i64,
) -> TransactionalProducer {
    let options = TransactionOptions { id: id.to_owned(), timeout_ms: 900_000, is_v2: true };
    let mut producer = TransactionalProducer::init(cluster.clients(), options)
        .await
        .expect("the producer is initialized");
    let record = NewRecord::new("key", id, cluster.client.clock.wall_ms());
    producer.send(&partition(), &[record]).await.expect("the record is written");
    producer.send_offset(id, &partition(), offset).await.expect("the offset is written");
    producer
}

#[test]
fn restore_preserves_commits_and_aborts_without_uploaded_markers() {
    let extra_settings = [
        super::metrics::HTTP,
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    run_with(5101, &[&SETTINGS[..], &extra_settings].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "5000")]).await;
        let mut committed = begin_transaction(cluster, "committed", 1).await;
        let mut aborted = begin_transaction(cluster, "aborted", 2).await;
        cluster.simulation.sleep(Duration::from_secs(120)).await;
        // This transaction stays open, which keeps the segments with the commit and abort markers
        // out of the bucket.
        let (producer_id, _) = begin_transaction(cluster, "open", 3).await.identity();
        committed.commit().await.expect("it commits");
        aborted.abort().await.expect("it aborts");
        cluster.simulation.sleep(Duration::from_secs(240)).await;
        let mut metrics = String::new();
        for id in NODES {
            metrics += &cluster.metrics(id).await;
        }
        let labels = format!(r#"topic="orders",partition="0",producer_id="{producer_id}""#);
        assert!(metrics.contains(&format!("klamm_transaction_idle_seconds{{{labels}}} 24")));

        for id in NODES {
            cluster.kill(id);
            cluster.wipe(id);
        }
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        for (group, offset) in [("committed", Some(1)), ("aborted", None), ("open", None)] {
            assert_eq!(
                committed.stable_offset(group, &partition()).await.expect("it is stable"),
                offset
            );
        }
        begin_transaction(cluster, "open", 4).await.commit().await.expect("it commits");
        let records = read(cluster, 0).await;
        assert!(records.iter().map(|it| it.offset).eq([0, 2]), "{records:?}");
    });
}
