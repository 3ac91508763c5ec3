//! What people set about tiers, before the start or at any time after it, is obeyed.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::admin::{ConfigResource, OffsetAt};
use engine::tier::ObjectKind;
use world::bucket::Condition;

use super::bucket::{
    SETTINGS, SWEPT, alter, bound, bucket, create, create_at, has_all, keys, nothing_leaked,
    objects, only_active_left, produce, segments,
};
use super::metrics::{HTTP, told};
use crate::cluster::{NODES, run_with};

const OFF: (&str, &str) = ("remote.storage.enable", "false");

#[test]
fn what_is_in_the_bucket_stays_readable_when_tiering_is_switched_off_and_on_again() {
    run_with(332, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        only_active_left(cluster, &NODES).await;
        let copied = objects(cluster, ObjectKind::Segment).await;
        alter(&admin, &[OFF]).await;
        produce(cluster, 200..400).await;
        cluster.simulation.sleep(SWEPT).await;
        has_all(cluster, 0, 400).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, copied);
        alter(&admin, &[("remote.storage.enable", "true")]).await;
        only_active_left(cluster, &NODES).await;
        has_all(cluster, 0, 400).await;
        cluster.simulation.sleep(SWEPT).await;
        nothing_leaked(cluster).await;
    });
}

#[test]
fn what_is_in_the_bucket_alone_goes_with_tiering_if_that_is_asked_for() {
    run_with(370, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        let admin = create_at(cluster, through, 1).await;
        produce(cluster, 0..200).await;
        only_active_left(cluster, &[1]).await;
        let here = segments(cluster, 1)[0];
        alter(&admin, &[OFF, ("remote.log.delete.on.disable", "true")]).await;
        cluster.simulation.sleep(SWEPT).await;
        assert_eq!(bound(&admin, OffsetAt::Earliest).await, here);
        has_all(cluster, here.try_into().expect("it is an offset"), 200).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, []);
    });
}

#[test]
fn disks_keep_as_much_as_is_asked_for_now() {
    run_with(371, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[("local.retention.bytes", "104857600")]).await;
        produce(cluster, 0..400).await;
        cluster.simulation.sleep(SWEPT).await;
        assert!(bound(&admin, OffsetAt::LatestTiered).await > 300, "it is copied all the same");
        assert!(NODES.iter().all(|id| segments(cluster, *id)[0] == 0));
        alter(&admin, &[("local.retention.bytes", "1")]).await;
        only_active_left(cluster, &NODES).await;
        has_all(cluster, 0, 400).await;
    });
}

/// Lets all brokers move so many bytes per second to the bucket (`copy`), or from there (`fetch`).
async fn limit(admin: &Admin, way: &str, rate: Option<u64>) {
    let key = format!("remote.log.manager.{way}.max.bytes.per.second");
    let changes = BTreeMap::from([(key, rate.map(|rate| rate.to_string()))]);
    admin.alter_configs(&ConfigResource::Broker(None), &changes, false).await.expect("it is set");
}

/// Six segments of a megabyte, of which the first need not wait.
#[test]
fn copies_and_reads_keep_to_their_rates() {
    const RATE: u64 = 100_000;
    let seconds = Duration::from_secs(45)..Duration::from_secs(75);
    run_with(372, &SETTINGS, async |cluster| {
        let (through, simulation) = (cluster.settle().await, &cluster.simulation);
        let admin = create_at(cluster, through, 1).await;
        for way in ["copy", "fetch"] {
            limit(&admin, way, Some(RATE)).await;
        }
        simulation.sleep(Duration::from_secs(2)).await;
        let began = simulation.elapsed();
        produce(cluster, 0..400).await;
        only_active_left(cluster, &[1]).await;
        let copied = simulation.elapsed();
        has_all(cluster, 0, 400).await;
        for took in [copied.saturating_sub(began), simulation.elapsed().saturating_sub(copied)] {
            assert!(seconds.contains(&took), "{took:?}");
        }
        // Who has set too little need not wait for that to pass.
        limit(&admin, "copy", Some(1)).await;
        simulation.sleep(Duration::from_secs(2)).await;
        produce(cluster, 400..800).await;
        simulation.sleep(SWEPT).await;
        assert!(segments(cluster, 1).len() > 3);
        limit(&admin, "copy", None).await;
        let began = simulation.elapsed();
        only_active_left(cluster, &[1]).await;
        assert!(simulation.elapsed().saturating_sub(began) < Duration::from_secs(15));
    });
}

#[test]
fn what_has_rotted_is_found_though_nobody_reads_it() {
    let often = [HTTP, ("klamm.tier.verify.interval.ms", "60000")];
    run_with(373, &[&SETTINGS[..], &often].concat(), async |cluster| {
        let through = cluster.settle().await;
        create_at(cluster, through, 1).await;
        produce(cluster, 0..200).await;
        only_active_left(cluster, &[1]).await;
        let first = keys(cluster).await.into_iter().find(|key| key.ends_with(".segment"));
        let (first, bucket) = (first.expect("there is one"), bucket(cluster));
        let mut rotten = bucket.get(&first).await.expect("it is there").bytes.to_vec();
        rotten[1000] ^= 1;
        bucket.put(&first, rotten.into(), Condition::None).await.expect("it is replaced");
        let damaged = async || told(cluster, &[1], "klamm_bucket_damaged_objects_total").await;
        assert_eq!(damaged().await, 0.0);
        cluster.simulation.sleep(Duration::from_secs(120)).await;
        assert!(damaged().await >= 1.0);
    });
}
