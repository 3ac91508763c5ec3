//! What nothing names leaves the bucket, whatever else happens; so does what was overwritten in a compacted topic.

use std::path::Path;
use std::time::Duration;

use client::{Producer, ProducerOptions, ProducerRecord};
use world::simulated::BucketFaults;

use super::bucket::{
    SETTINGS, SWEPT, TOPIC, alter, create, create_at, keys, leave_orphan, only_active_left,
    partition, produce, read, segments, value,
};
use crate::cluster::{Cluster, NODES, run_with};

fn now_ms(cluster: &Cluster) -> i64 {
    cluster.simulation.world(cluster.host(1)).clock.wall_ms()
}

#[test]
fn what_nothing_names_is_removed_when_somebody_asks_for_it() {
    run_with(351, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        only_active_left(cluster, &NODES).await;
        cluster.simulation.sleep(SWEPT).await;
        let known = keys(cluster).await;
        leave_orphan(cluster, 0).await;
        assert_eq!(admin.sweep_partition(&partition()).await.expect("it is led"), 1);
        assert_eq!(admin.sweep_deleted_topics().await.expect("somebody decides"), 0);
        assert_eq!(keys(cluster).await, known);
    });
}

/// Seed 2557 of the storm, where a sync failed. Else the segment takes room until the next start.
#[test]
fn a_segment_that_could_not_be_removed_from_a_disk_goes_later() {
    run_with(377, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..1).await;
        let disk = cluster.simulation.world(cluster.host(1)).disk;
        // A segment takes this name before it goes.
        let in_the_way = Path::new("/data").join(format!("{TOPIC}-0/{:020}.log.deleted", 0));
        disk.create_dir_all(&in_the_way).expect("it is made");
        produce(cluster, 1..200).await;
        only_active_left(cluster, &[2, 3]).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert_eq!(segments(cluster, 1)[0], 0);
        disk.remove_dir_all(&in_the_way).expect("it is removed");
        only_active_left(cluster, &[1]).await;
    });
}

/// Seed 13685 of the storm, where the cleaner was faster than one copy after another.
#[test]
fn copies_that_fail_again_and_again_keep_no_orphan() {
    run_with(365, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        create_at(cluster, through, 1).await;
        produce(cluster, 0..200).await;
        only_active_left(cluster, &[1]).await;
        let orphan = leave_orphan(cluster, 0).await;
        let log = format!("/data/{TOPIC}-0/{:020}.log", segments(cluster, 1)[0]);
        let disk = cluster.simulation.disk(cluster.host(1));
        disk.rot(Path::new(&log), 1000, 0).expect("it is that long");
        produce(cluster, 200..400).await;
        cluster.simulation.sleep(SWEPT).await;
        assert!(segments(cluster, 1).len() > 1, "it cannot be copied");
        assert!(!keys(cluster).await.contains(&orphan));
    });
}

/// Seed 18833, where a clock had been twenty minutes ahead.
#[test]
fn an_orphan_from_the_future_keeps_no_other() {
    run_with(366, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        only_active_left(cluster, &NODES).await;
        let young = leave_orphan(cluster, now_ms(cluster)).await;
        let unborn = leave_orphan(cluster, now_ms(cluster) + 1_200_000).await;
        assert_eq!(admin.sweep_partition(&partition()).await.expect("it is led"), 0);
        cluster.simulation.sleep(SWEPT).await;
        let left = keys(cluster).await;
        assert!(!left.contains(&young) && left.contains(&unborn), "{left:?}");
    });
}

/// A pass that began anew each time would never end, and no tombstone would ever go.
#[test]
fn a_slow_pass_over_the_bucket_ends_though_that_is_away_now_and_then() {
    const KEYS: u8 = 40;
    const ROUNDS: usize = 16;
    // Ten megabytes, each read twice: more than three minutes.
    let slow = ("log.cleaner.io.max.bytes.per.second", "100000");
    run_with(367, &[&SETTINGS[..], &[slow]].concat(), async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "3000")]).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        for (round, key) in (0..ROUNDS).flat_map(|round| (0..KEYS).map(move |key| (round, key))) {
            let (key, value) = (Some(vec![key].into()), Some(value(round)));
            let record =
                ProducerRecord { topic: TOPIC.to_owned(), key, value, ..Default::default() };
            producer.send(record).await.expect("it is taken").wait().await.expect("it is written");
        }
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        alter(&admin, &[("cleanup.policy", "compact")]).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        let left = read(cluster, 0).await.len();
        assert_eq!(left, ROUNDS * usize::from(KEYS), "the cleaner keeps to its rate");
        for _ in 0..30 {
            let away = BucketFaults { refused: 1000, ..Default::default() };
            cluster.simulation.set_bucket_faults(away);
            cluster.simulation.sleep(Duration::from_secs(6)).await;
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            cluster.simulation.sleep(Duration::from_secs(34)).await;
        }
        assert_eq!(read(cluster, 0).await.len(), usize::from(KEYS));
    });
}
