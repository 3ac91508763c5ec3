//! Tests of tiered storage after the quorum was recovered from a minority of its voters. Its
//! metadata then points to outdated manifests (the lists of a partition's remote segments). No
//! remote record may be lost, and no remote offset reused.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use engine::tier::ObjectKind;

use super::bucket::{
    BUCKET, CLEANUP_TIME, SETTINGS, TOPIC, alter, assert_no_orphans, assert_records, bucket,
    create, create_at, elect_unclean, keys, leader, list_offset, local_segments, objects,
    partition, produce, value, wait_for_local_deletion,
};
use crate::cluster::{Cluster, NODES, run_with};
use crate::recovery::recover;

/// A broker that is not a voter, and hosts the only replica.
const DATA_BROKER: i32 = 4;

/// Kills node 1, so that it misses all later uploads.
async fn kill_node_1(cluster: &Cluster) {
    cluster.simulation.sleep(Duration::from_secs(2)).await;
    cluster.kill(1);
    cluster
        .wait_until(Duration::from_secs(10), "a controller is elected", |it| it.leader().is_some())
        .await;
}

/// Destroys nodes 2 and 3, and recovers the quorum from node 1.
async fn recover_from_node_1(cluster: &Cluster) {
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    recover(cluster, 1);
    [2, 3].into_iter().for_each(|id| cluster.wipe(id));
    cluster.start(1);
    cluster.simulation.sleep(Duration::from_secs(30)).await;
}

#[test]
fn uploads_unknown_to_a_recovered_quorum_are_found_in_the_bucket() {
    for known_records in [0, 200] {
        run_with(322, &SETTINGS, async |cluster| {
            cluster.start(DATA_BROKER);
            let via = cluster.wait_until_ready().await;
            create_at(cluster, via, DATA_BROKER).await;
            produce(cluster, 0..known_records).await;
            kill_node_1(cluster).await;
            produce(cluster, known_records..400).await;
            wait_for_local_deletion(cluster, &[DATA_BROKER]).await;
            recover_from_node_1(cluster).await;
            assert_records(cluster, 0, 400).await;
            produce(cluster, 400..500).await;
            cluster.simulation.sleep(CLEANUP_TIME).await;
            assert_records(cluster, 0, 500).await;
            assert_no_orphans(cluster).await;
        });
    }
}

/// Covers a manifest pointer whose manifest still exists, one whose manifest is long deleted, and
/// no pointer. The log start offset may be beyond every segment in that manifest.
#[test]
fn stale_replica_continues_after_the_end_of_the_remote_log() {
    let short_outage = (200, Duration::from_secs(20), 0);
    let long_outages = [(200, 0), (200, 300), (200, 400), (0, 0), (0, 400)];
    let long_outages =
        long_outages.map(|(known_records, start)| (known_records, CLEANUP_TIME, start));
    for (known_records, outage, start) in long_outages.into_iter().chain([short_outage]) {
        run_with(368, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            let settings = [("klamm.remote.copy.max.lag.ms", "5000"), ("min.insync.replicas", "1")];
            create(cluster, 3, &settings).await;
            if known_records > 0 {
                produce(cluster, 0..known_records).await;
                wait_for_local_deletion(cluster, &NODES).await;
            }
            kill_node_1(cluster).await;
            produce(cluster, known_records..400).await;
            let admin = Admin::new(cluster.clients());
            cluster.simulation.sleep(Duration::from_secs(15)).await;
            assert_eq!(
                list_offset(&admin, OffsetSpec::LatestTiered).await,
                399,
                "all records are uploaded"
            );
            let deleted = admin.delete_records(&BTreeMap::from([(partition(), start)])).await;
            deleted.expect("the records are deleted");
            cluster.simulation.sleep(outage).await;

            recover_from_node_1(cluster).await;
            let (admin, from) = (Admin::new(cluster.clients()), start.try_into().expect("few"));
            ensure_node_1_leads(cluster, &admin).await;
            produce(cluster, 400..700).await;
            // Wait for two rounds, because a manifest that drops obsolete ones makes its own
            // predecessor obsolete.
            cluster.simulation.sleep(2 * CLEANUP_TIME).await;
            assert!(local_segments(cluster, 1)[0] > 400, "uploads continue");
            assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, start);
            assert_records(cluster, from, 700).await;
            assert_no_orphans(cluster).await;
        });
    }
}

/// Runs an unclean election unless node 1 already leads. That depends on whether its metadata
/// records its own removal from the ISR.
async fn ensure_node_1_leads(cluster: &Cluster, admin: &Admin) {
    if leader(admin).await != Some(1) {
        elect_unclean(cluster, admin, 1).await;
    }
}

#[test]
fn without_its_bucket_a_recovered_partition_waits_until_tiering_is_disabled() {
    run_with(374, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = create_at(cluster, via, 1).await;
        alter(&admin, &[("local.retention.bytes", "104857600")]).await;
        produce(cluster, 0..200).await;
        kill_node_1(cluster).await;
        assert!(!objects(cluster, ObjectKind::Manifest).await.is_empty());
        cluster.unset(BUCKET.0);
        recover_from_node_1(cluster).await;
        let end = admin
            .list_offsets(OffsetSpec::Latest, &[partition()].into(), client::Isolation::Uncommitted)
            .await;
        assert!(end.is_err(), "it does not lead");
        alter(&admin, &[("remote.storage.enable", "false")]).await;
        assert_records(cluster, 0, 200).await;
    });
}

#[test]
fn records_written_without_the_bucket_survive_its_return() {
    run_with(375, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let settings = [("klamm.remote.copy.max.lag.ms", "5000"), ("min.insync.replicas", "1")];
        create(cluster, 3, &settings).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(15)).await;
        kill_node_1(cluster).await;
        // The brokers that will be lost get different records at the following offsets.
        produce(cluster, 1000..1200).await;
        cluster.simulation.sleep(Duration::from_secs(15)).await;
        let admin = Admin::new(cluster.clients());
        assert_eq!(
            list_offset(&admin, OffsetSpec::LatestTiered).await,
            399,
            "all records are uploaded"
        );
        let lost = objects(cluster, ObjectKind::Segment).await;

        cluster.unset(BUCKET.0);
        recover_from_node_1(cluster).await;
        ensure_node_1_leads(cluster, &Admin::new(cluster.clients())).await;
        alter(&admin, &[("remote.storage.enable", "false")]).await;
        produce(cluster, 200..700).await;
        cluster.kill(1);
        cluster.set(BUCKET.0, BUCKET.1);
        cluster.start(1);
        alter(&admin, &[("remote.storage.enable", "true")]).await;
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert_records(cluster, 0, 700).await;
        assert!(local_segments(cluster, 1)[0] > 400, "uploads continue");
        let segments = objects(cluster, ObjectKind::Segment).await;
        let is_kept = lost.iter().all(|it| it.base < 200 || segments.contains(it));
        assert!(is_kept, "only the bucket has the lost brokers' records");
    });
}

/// An uncommitted manifest is temporarily in this state, because its segment is older and is
/// cleaned up first.
#[test]
fn manifest_whose_rewritten_segment_is_missing_is_skipped() {
    run_with(376, &SETTINGS, async |cluster| {
        cluster.start(DATA_BROKER);
        let via = cluster.wait_until_ready().await;
        let admin = create_at(cluster, via, DATA_BROKER).await;
        produce_keys(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &[DATA_BROKER]).await;
        kill_node_1(cluster).await;
        let before = keys(cluster).await;
        alter(&admin, &[("cleanup.policy", "compact")]).await;
        cluster.simulation.sleep(Duration::from_secs(20)).await;
        let mut rewritten = keys(cluster).await;
        rewritten.retain(|key| key.ends_with(".segment") && !before.contains(key));
        cluster.kill(DATA_BROKER);
        bucket(cluster)
            .delete(rewritten.first().expect("a segment was rewritten"))
            .await
            .expect("the object is deleted");
        recover_from_node_1(cluster).await;
        cluster.start(DATA_BROKER);
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert_records(cluster, 0, 200).await;
    });
}

/// Like [`produce`], with a distinct key for each record.
async fn produce_keys(cluster: &Cluster, numbers: Range<usize>) {
    let producer = Producer::new(cluster.clients(), ProducerOptions::default());
    for number in numbers {
        let (key, value) = (Some(number.to_string().into()), Some(value(number)));
        let record = ProducerRecord { topic: TOPIC.to_owned(), key, value, ..Default::default() };
        producer
            .send(record)
            .await
            .expect("the record is queued")
            .wait()
            .await
            .expect("the record is acknowledged");
    }
}

/// Otherwise no manifest would reference the remaining segments, and they would be deleted as
/// orphans.
#[test]
fn compacted_log_does_not_skip_segments_without_a_manifest() {
    run_with(369, &SETTINGS, async |cluster| {
        cluster.start(DATA_BROKER);
        let via = cluster.wait_until_ready().await;
        let admin = create_at(cluster, via, DATA_BROKER).await;
        alter(&admin, &[("cleanup.policy", "compact")]).await;
        kill_node_1(cluster).await;
        produce_keys(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &[DATA_BROKER]).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        for key in keys(cluster).await.iter().filter(|key| key.ends_with(".manifest")) {
            bucket(cluster).delete(key).await.expect("the object is deleted");
        }
        let before = objects(cluster, ObjectKind::Segment).await;
        recover_from_node_1(cluster).await;
        produce_keys(cluster, 200..400).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, before);
    });
}
