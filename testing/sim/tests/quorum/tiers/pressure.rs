//! Tests of brokers that have less disk space than their tiered topics need.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{
    Admin, Producer, ProducerOptions, ProducerRecord, TransactionOptions, TransactionalProducer,
};
use wire::record::NewRecord;
use world::simulated::BucketFaults;

use super::bucket::{
    BUCKET, SETTINGS, TOPIC, VALUE_BYTES, alter, assert_records, create, list_offset,
    local_segments, partition, produce, read, value, wait_for_local_deletion,
};
use super::metrics::{HTTP, sum_metric};
use crate::cluster::{Cluster, NODES, run_with};
use crate::maintenance;
use crate::topics::create_on;

pub(super) const LIMIT: (&str, &str) = ("klamm.storage.limit.bytes", "2097152");
/// The number of records that fill [`LIMIT`].
pub(super) const FULL: usize = (2 << 20) / VALUE_BYTES;
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const SEGMENTS_FREED: &str = r#"klamm_disk_reclaimed_bytes_total{kind="uploaded_segments"}"#;

/// Creates a tiered topic with otherwise default settings, in a slow bucket.
pub(super) async fn create_tiered(cluster: &Cluster, brokers: &[i32]) -> Admin {
    create_on(cluster, cluster.wait_until_ready().await, TOPIC, brokers).await;
    enable_tiering(cluster).await
}

async fn enable_tiering(cluster: &Cluster) -> Admin {
    let latency = Duration::from_millis(100)..Duration::from_millis(200);
    cluster.simulation.set_bucket_faults(BucketFaults { latency, ..Default::default() });
    let admin = Admin::new(cluster.clients());
    alter(&admin, &[TIERED]).await;
    cluster.simulation.sleep(Duration::from_secs(6)).await;
    admin
}

/// Sends one record at a time, with its number as its key, and returns the first error.
pub(super) async fn try_produce(cluster: &Cluster, numbers: Range<usize>) -> Result<(), String> {
    let options =
        ProducerOptions { delivery_timeout: Duration::from_secs(40), ..Default::default() };
    let producer = Producer::new(cluster.clients(), options);
    for number in numbers {
        let (key, value) = (Some(number.to_string().into()), Some(value(number)));
        let record = ProducerRecord { topic: TOPIC.to_owned(), key, value, ..Default::default() };
        let delivery = producer.send(record).await.expect("the record is queued");
        delivery.wait().await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

async fn assert_no_write_was_refused(cluster: &Cluster) {
    for id in NODES {
        let page = cluster.metrics(id).await;
        let mut errors =
            page.lines().filter(|it| it.starts_with(r#"klamm_request_errors_total{api="Produce""#));
        assert_eq!(errors.find(|line| !line.ends_with(" 0")), None);
    }
}

#[test]
fn default_topic_takes_three_times_the_storage_limit() {
    run_with(900, &[BUCKET, HTTP, LIMIT], async |cluster| {
        create_tiered(cluster, &NODES).await;
        produce(cluster, 0..3 * FULL).await;
        assert_no_write_was_refused(cluster).await;
        assert_records(cluster, 0, 3 * FULL).await;
        for id in NODES {
            assert!(sum_metric(cluster, &[id], SEGMENTS_FREED).await > f64::from(4 << 20));
        }
    });
}

#[test]
fn active_segments_of_many_partitions_do_not_fill_a_volume_without_a_limit() {
    run_with(901, &[BUCKET, HTTP], async |cluster| {
        maintenance::create(cluster, cluster.wait_until_ready().await, 24, 3).await;
        for host in NODES.map(|id| cluster.host(id)) {
            let space = cluster.simulation.world(host).disk.space(Path::new("/data"));
            let space = space.expect("the disk reports its space");
            cluster.simulation.disk(host).set_capacity(space.total - space.available + (4 << 20));
        }
        enable_tiering(cluster).await;
        assert_eq!(try_produce(cluster, 0..3 * FULL).await, Ok(()));
        assert_no_write_was_refused(cluster).await;
    });
}

#[test]
fn follower_with_less_space_makes_its_leader_upload_despite_the_upload_lag() {
    run_with(902, &[BUCKET, HTTP], async |cluster| {
        cluster.wait_until_ready().await;
        cluster.set(LIMIT.0, LIMIT.1);
        cluster.start(4);
        let admin = create_tiered(cluster, &[1, 4]).await;
        alter(&admin, &[("remote.copy.lag.ms", "3600000")]).await;
        for first in (0..2 * FULL).step_by(8) {
            produce(cluster, first..first + 8).await;
            cluster.simulation.sleep(Duration::from_secs(1)).await;
            assert!(sum_metric(cluster, &[4], "klamm_log_bytes").await < f64::from(2 << 20));
        }
        assert!(local_segments(cluster, 1)[0] == 0 && local_segments(cluster, 4)[0] > 0);
    });
}

#[test]
fn compacted_topic_outgrows_the_disk() {
    run_with(903, &[BUCKET, HTTP, LIMIT, ("log.cleaner.backoff.ms", "500")], async |cluster| {
        let admin = create_tiered(cluster, &[1, 2]).await;
        alter(&admin, &[("cleanup.policy", "compact")]).await;
        assert_eq!(try_produce(cluster, 0..3 * FULL).await, Ok(()));
        assert_no_write_was_refused(cluster).await;
        assert_records(cluster, 0, 3 * FULL).await;
    });
}

#[test]
fn cache_is_dropped_before_any_segment() {
    run_with(904, &[BUCKET, HTTP, ("klamm.storage.limit.bytes", "16777216")], async |cluster| {
        let admin = create_tiered(cluster, &[1]).await;
        alter(&admin, &super::bucket::MINIMAL_LOCAL_RETENTION).await;
        produce(cluster, 0..FULL + 9).await;
        wait_for_local_deletion(cluster, &[1]).await;
        alter(&admin, &[("local.retention.bytes", "-2")]).await;
        read(cluster, 0).await;
        let has_cache = || {
            let files = cluster.simulation.disk(cluster.host(1)).files();
            files.iter().any(|(path, _)| path.ends_with("tier-cache"))
        };
        cluster.wait_until(Duration::from_secs(5), "the cache is used", |_| has_cache()).await;
        produce(cluster, 0..6 * FULL).await;
        cluster.wait_until(Duration::from_secs(5), "the cache is dropped", |_| !has_cache()).await;
        assert!(sum_metric(cluster, &[1], SEGMENTS_FREED).await < 1.0);
        assert_eq!(admin.bucket_cache_error().await.expect("the brokers respond"), None);
    });
}

#[test]
fn segments_stay_unless_their_upload_is_verified_and_committed() {
    for verify_ms in ["0", "86400000"] {
        let settings = [BUCKET, LIMIT, ("klamm.tier.verify.interval.ms", verify_ms)];
        run_with(905, &settings, async |cluster| {
            let admin = create_tiered(cluster, &[1]).await;
            alter(&admin, &[("segment.bytes", "1048576")]).await;
            cluster.bucket_faults.rejects_manifests.store(verify_ms != "0", Ordering::Relaxed);
            let error = try_produce(cluster, 0..2 * FULL).await.expect_err("the disk fills");
            assert!(error.contains("storage limit is reached"), "{error}");
            assert_eq!(local_segments(cluster, 1)[0], 0);
        });
    }
}

/// Once tiering is disabled in this way, the bucket's copy is deleted with the local one.
#[test]
fn segments_stay_after_tiering_is_disabled() {
    run_with(906, &[BUCKET, LIMIT], async |cluster| {
        let admin = create_tiered(cluster, &[1]).await;
        produce(cluster, 0..FULL / 2).await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        alter(&admin, &[(TIERED.0, "false"), ("remote.log.delete.on.disable", "true")]).await;
        try_produce(cluster, 0..FULL).await.expect_err("the disk fills");
        assert_eq!(local_segments(cluster, 1)[0], 0);
    });
}

#[test]
fn open_transaction_keeps_its_records_on_disk_until_it_ends() {
    let partitions = ("transaction.state.log.num.partitions", "1");
    run_with(907, &[BUCKET, LIMIT, partitions], async |cluster| {
        create_tiered(cluster, &[1]).await;
        let options = TransactionOptions { id: "t".to_owned(), timeout_ms: 900_000, is_v2: true };
        let producer = TransactionalProducer::init(cluster.clients(), options).await;
        let mut producer = producer.expect("the producer is initialized");
        let record = NewRecord::new("key", "open", cluster.client.clock.wall_ms());
        producer.send(&partition(), &[record]).await.expect("the record is written");
        try_produce(cluster, 0..2 * FULL).await.expect_err("the disk fills");
        assert_eq!(local_segments(cluster, 1)[0], 0);
        producer.commit().await.expect("a full broker accepts markers");
        assert_eq!(try_produce(cluster, 0..FULL).await, Ok(()));
        assert_eq!(read(cluster, 0).await[0].value.as_deref(), Some(&b"open"[..]));
    });
}

#[test]
fn expired_segments_skip_their_deletion_delay() {
    run_with(908, &[HTTP, LIMIT], async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, TOPIC, &[1]).await;
        let admin = Admin::new(cluster.clients());
        alter(&admin, &[("segment.bytes", "1048576")]).await;
        produce(cluster, 0..80).await;
        admin.delete_records(&[(partition(), 80)].into()).await.expect("records are deleted");
        produce(cluster, 80..160).await;
        assert_no_write_was_refused(cluster).await;
    });
}

#[test]
fn future_timestamp_does_not_keep_uploaded_segments_on_disk() {
    run_with(909, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[("local.retention.bytes", "-2"), ("local.retention.ms", "1000")])
            .await;
        let record = ProducerRecord {
            topic: TOPIC.to_owned(),
            value: Some(value(0)),
            timestamp: Some(cluster.client.clock.wall_ms() + 3_000_000),
            ..Default::default()
        };
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let delivery = producer.send(record).await.expect("the record is queued");
        delivery.wait().await.expect("the timestamp is permitted");
        produce(cluster, 1..150).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 0, 150).await;
    });
}

#[test]
fn retention_applies_during_a_bucket_outage() {
    run_with(910, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[("retention.ms", "60000")]).await;
        produce(cluster, 0..100).await;
        wait_for_local_deletion(cluster, &NODES).await;
        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        produce(cluster, 100..200).await;
        let is_empty = |it: &Cluster| NODES.iter().all(|id| local_segments(it, *id) == [200]);
        cluster.wait_until(Duration::from_secs(80), "all records expire", is_empty).await;
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, 200);
        alter(&admin, &[("retention.ms", "-1")]).await;
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        produce(cluster, 200..300).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 200, 300).await;
    });
}

#[test]
fn follower_with_less_space_slows_the_producers_of_its_leader() {
    run_with(
        911,
        &[BUCKET, HTTP, ("remote.log.manager.copy.max.bytes.per.second", "100000")],
        async |cluster| {
            cluster.wait_until_ready().await;
            cluster.set(LIMIT.0, LIMIT.1);
            cluster.start(4);
            create_tiered(cluster, &[1, 4]).await;
            for first in (0..2 * FULL).step_by(8) {
                produce(cluster, first..first + 8).await;
                cluster.simulation.sleep(Duration::from_millis(400)).await;
                assert!(sum_metric(cluster, &[4], "klamm_log_bytes").await < f64::from(2 << 20));
            }
        },
    );
}
