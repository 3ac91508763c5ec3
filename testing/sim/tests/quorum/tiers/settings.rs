//! Tests that tiered storage settings take effect, both at startup and at runtime.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::admin::{ConfigResource, OffsetSpec};
use engine::tier::ObjectKind;
use world::bucket::Condition;

use super::bucket::{
    CLEANUP_TIME, SETTINGS, alter, assert_no_orphans, assert_records, bucket, create, create_at,
    keys, list_offset, local_segments, objects, produce, wait_for_local_deletion,
};
use super::metrics::{HTTP, sum_metric};
use crate::cluster::{NODES, run_with};

const TIERING_OFF: (&str, &str) = ("remote.storage.enable", "false");

#[test]
fn remote_records_stay_readable_when_tiering_is_disabled_and_reenabled() {
    run_with(332, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &NODES).await;
        let uploaded = objects(cluster, ObjectKind::Segment).await;
        alter(&admin, &[TIERING_OFF]).await;
        produce(cluster, 200..400).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_records(cluster, 0, 400).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, uploaded);
        alter(&admin, &[("remote.storage.enable", "true")]).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 0, 400).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_no_orphans(cluster).await;
    });
}

#[test]
fn delete_on_disable_removes_remote_records() {
    run_with(370, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = create_at(cluster, via, 1).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &[1]).await;
        let local_start = local_segments(cluster, 1)[0];
        alter(&admin, &[TIERING_OFF, ("remote.log.delete.on.disable", "true")]).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, local_start);
        assert_records(cluster, local_start.try_into().expect("the offset is not negative"), 200)
            .await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, []);
    });
}

#[test]
fn local_retention_changes_take_effect() {
    run_with(371, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[("local.retention.bytes", "104857600")]).await;
        produce(cluster, 0..400).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert!(
            list_offset(&admin, OffsetSpec::LatestTiered).await > 300,
            "segments are uploaded regardless"
        );
        assert!(NODES.iter().all(|id| local_segments(cluster, *id)[0] == 0));
        alter(&admin, &[("local.retention.bytes", "1")]).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 0, 400).await;
    });
}

/// Limits all brokers' uploads (`copy`) or downloads (`fetch`) to `rate` bytes per second.
async fn set_rate(admin: &Admin, direction: &str, rate: Option<u64>) {
    let key = format!("remote.log.manager.{direction}.max.bytes.per.second");
    let changes = BTreeMap::from([(key, rate.map(|rate| rate.to_string()))]);
    admin
        .alter_configs(&ConfigResource::Broker(None), &changes, false)
        .await
        .expect("the setting is changed");
}

/// There are six segments of a megabyte each, and the first is not delayed.
#[test]
fn uploads_and_downloads_respect_their_rate_limits() {
    const RATE: u64 = 100_000;
    let expected = Duration::from_secs(45)..Duration::from_secs(75);
    run_with(372, &SETTINGS, async |cluster| {
        let (via, simulation) = (cluster.wait_until_ready().await, &cluster.simulation);
        let admin = create_at(cluster, via, 1).await;
        for direction in ["copy", "fetch"] {
            set_rate(&admin, direction, Some(RATE)).await;
        }
        simulation.sleep(Duration::from_secs(2)).await;
        let started_at = simulation.elapsed();
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &[1]).await;
        let uploaded_at = simulation.elapsed();
        assert_records(cluster, 0, 400).await;
        for elapsed in [
            uploaded_at.saturating_sub(started_at),
            simulation.elapsed().saturating_sub(uploaded_at),
        ] {
            assert!(expected.contains(&elapsed), "{elapsed:?}");
        }
        // Raising a rate that was set too low takes effect without waiting out the old delay.
        set_rate(&admin, "copy", Some(1)).await;
        simulation.sleep(Duration::from_secs(2)).await;
        produce(cluster, 400..800).await;
        simulation.sleep(CLEANUP_TIME).await;
        assert!(local_segments(cluster, 1).len() > 3);
        set_rate(&admin, "copy", None).await;
        let started_at = simulation.elapsed();
        wait_for_local_deletion(cluster, &[1]).await;
        assert!(simulation.elapsed().saturating_sub(started_at) < Duration::from_secs(15));
    });
}

#[test]
fn background_verification_finds_a_corrupt_remote_segment() {
    let frequent_verification = [HTTP, ("klamm.tier.verify.interval.ms", "60000")];
    run_with(373, &[&SETTINGS[..], &frequent_verification].concat(), async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_at(cluster, via, 1).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &[1]).await;
        let first = keys(cluster).await.into_iter().find(|key| key.ends_with(".segment"));
        let (first, bucket) = (first.expect("the bucket has a segment"), bucket(cluster));
        let mut corrupt = bucket.get(&first).await.expect("the object exists").bytes.to_vec();
        corrupt[1000] ^= 1;
        bucket.put(&first, corrupt.into(), Condition::None).await.expect("the object is replaced");
        let damaged =
            async || sum_metric(cluster, &[1], "klamm_bucket_damaged_objects_total").await;
        assert_eq!(damaged().await, 0.0);
        cluster.simulation.sleep(Duration::from_secs(120)).await;
        assert!(damaged().await >= 1.0);
    });
}
