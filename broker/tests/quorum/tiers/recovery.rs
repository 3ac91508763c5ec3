//! A quorum that was recovered from a minority knows less of the bucket than there is. Nothing that is there is lost by
//! that, and none of its offsets is given away again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use client::admin::OffsetAt;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use engine::tier::ObjectKind;

use super::bucket::{
    BUCKET, SETTINGS, SWEPT, TOPIC, alter, bound, bucket, create, create_at, elect_unclean,
    has_all, keys, leader, nothing_leaked, objects, only_active_left, partition, produce, segments,
    value,
};
use crate::cluster::{Cluster, NODES, run_with};
use crate::recover::recover;

/// Has no vote, and all records.
const HOLDER: i32 = 4;

/// What is copied from here on node 1 does not hear of.
async fn lose_touch(cluster: &Cluster) {
    cluster.simulation.sleep(Duration::from_secs(2)).await;
    cluster.kill(1);
    cluster.within(Duration::from_secs(10), "others decide", |it| it.leader().is_some()).await;
}

/// Node 1 is all that is left of the quorum.
async fn go_on_with_one(cluster: &Cluster) {
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    recover(cluster, 1);
    [2, 3].into_iter().for_each(|id| cluster.wipe(id));
    cluster.start(1);
    cluster.simulation.sleep(Duration::from_secs(30)).await;
}

#[test]
fn what_a_recovered_quorum_has_forgotten_is_found_in_the_bucket() {
    for known in [0, 200] {
        run_with(322, &SETTINGS, async |cluster| {
            cluster.start(HOLDER);
            let through = cluster.settle().await;
            create_at(cluster, through, HOLDER).await;
            produce(cluster, 0..known).await;
            lose_touch(cluster).await;
            produce(cluster, known..400).await;
            only_active_left(cluster, &[HOLDER]).await;
            go_on_with_one(cluster).await;
            has_all(cluster, 0, 400).await;
            produce(cluster, 400..500).await;
            cluster.simulation.sleep(SWEPT).await;
            has_all(cluster, 0, 500).await;
            nothing_leaked(cluster).await;
        });
    }
}

/// The manifest that the quorum knows is still there, or was removed long ago, or it knows none; and the log may start
/// behind all of it.
#[test]
fn who_was_away_goes_on_behind_what_the_others_had_copied() {
    let briefly = (200, Duration::from_secs(20), 0);
    let for_long = [(200, 0), (200, 300), (200, 400), (0, 0), (0, 400)];
    let for_long = for_long.map(|(known, start)| (known, SWEPT, start));
    for (known, away, start) in for_long.into_iter().chain([briefly]) {
        run_with(368, &SETTINGS, async |cluster| {
            cluster.settle().await;
            let soon = [("klamm.remote.copy.max.lag.ms", "5000"), ("min.insync.replicas", "1")];
            create(cluster, 3, &soon).await;
            if known > 0 {
                produce(cluster, 0..known).await;
                only_active_left(cluster, &NODES).await;
            }
            lose_touch(cluster).await;
            produce(cluster, known..400).await;
            let admin = Admin::new(cluster.clients());
            cluster.simulation.sleep(Duration::from_secs(15)).await;
            assert_eq!(bound(&admin, OffsetAt::LatestTiered).await, 399, "all of it is copied");
            let deleted = admin.delete_records(&BTreeMap::from([(partition(), start)])).await;
            deleted.expect("they are deleted");
            cluster.simulation.sleep(away).await;

            go_on_with_one(cluster).await;
            let (admin, from) = (Admin::new(cluster.clients()), start.try_into().expect("few"));
            elect_unclean_if_need_be(cluster, &admin).await;
            produce(cluster, 400..700).await;
            // Each manifest that lets go of others becomes one itself, to be let go of with the next ones.
            cluster.simulation.sleep(2 * SWEPT).await;
            assert!(segments(cluster, 1)[0] > 400, "copies go on");
            assert_eq!(bound(&admin, OffsetAt::Earliest).await, start);
            has_all(cluster, from, 700).await;
            nothing_leaked(cluster).await;
        });
    }
}

/// Whether it has a standing depends on whether it had heard of its own absence.
async fn elect_unclean_if_need_be(cluster: &Cluster, admin: &Admin) {
    if leader(admin).await != Some(1) {
        elect_unclean(cluster, admin, 1).await;
    }
}

#[test]
fn without_its_bucket_a_recovered_partition_waits_until_tiering_is_disabled() {
    run_with(374, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        let admin = create_at(cluster, through, 1).await;
        alter(&admin, &[("local.retention.bytes", "104857600")]).await;
        produce(cluster, 0..200).await;
        lose_touch(cluster).await;
        assert!(!objects(cluster, ObjectKind::Manifest).await.is_empty());
        cluster.unset(BUCKET.0);
        go_on_with_one(cluster).await;
        let end = admin
            .list_offsets(OffsetAt::Latest, &[partition()].into(), client::Isolation::Uncommitted)
            .await;
        assert!(end.is_err(), "it does not lead");
        alter(&admin, &[("remote.storage.enable", "false")]).await;
        has_all(cluster, 0, 200).await;
    });
}

#[test]
fn what_was_written_without_the_bucket_stays_when_that_is_back() {
    run_with(375, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let soon = [("klamm.remote.copy.max.lag.ms", "5000"), ("min.insync.replicas", "1")];
        create(cluster, 3, &soon).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(15)).await;
        lose_touch(cluster).await;
        // Those who are lost have other records at the offsets that follow.
        produce(cluster, 1000..1200).await;
        cluster.simulation.sleep(Duration::from_secs(15)).await;
        let admin = Admin::new(cluster.clients());
        assert_eq!(bound(&admin, OffsetAt::LatestTiered).await, 399, "all of it is copied");

        cluster.unset(BUCKET.0);
        go_on_with_one(cluster).await;
        elect_unclean_if_need_be(cluster, &Admin::new(cluster.clients())).await;
        alter(&admin, &[("remote.storage.enable", "false")]).await;
        produce(cluster, 200..700).await;
        cluster.kill(1);
        cluster.set(BUCKET.0, BUCKET.1);
        cluster.start(1);
        alter(&admin, &[("remote.storage.enable", "true")]).await;
        cluster.simulation.sleep(2 * SWEPT).await;
        has_all(cluster, 0, 700).await;
        assert!(segments(cluster, 1)[0] > 400, "copies go on");
        nothing_leaked(cluster).await;
    });
}

/// So it is with one that never came to count, for a while: its segment is older, and is collected first.
#[test]
fn a_manifest_whose_rewritten_segment_is_gone_is_passed_over() {
    run_with(376, &SETTINGS, async |cluster| {
        cluster.start(HOLDER);
        let through = cluster.settle().await;
        let admin = create_at(cluster, through, HOLDER).await;
        produce_keys(cluster, 0..200).await;
        only_active_left(cluster, &[HOLDER]).await;
        lose_touch(cluster).await;
        let before = keys(cluster).await;
        alter(&admin, &[("cleanup.policy", "compact")]).await;
        cluster.simulation.sleep(Duration::from_secs(20)).await;
        let mut rewritten = keys(cluster).await;
        rewritten.retain(|key| key.ends_with(".segment") && !before.contains(key));
        cluster.kill(HOLDER);
        bucket(cluster).delete(rewritten.first().expect("there is one")).await.expect("it goes");
        go_on_with_one(cluster).await;
        cluster.start(HOLDER);
        cluster.simulation.sleep(2 * SWEPT).await;
        has_all(cluster, 0, 200).await;
    });
}

/// As [`produce`], each record with a key of its own.
async fn produce_keys(cluster: &Cluster, numbers: Range<usize>) {
    let producer = Producer::new(cluster.clients(), ProducerOptions::default());
    for number in numbers {
        let (key, value) = (Some(number.to_string().into()), Some(value(number)));
        let record = ProducerRecord { topic: TOPIC.to_owned(), key, value, ..Default::default() };
        producer.send(record).await.expect("it is taken").wait().await.expect("it is written");
    }
}

/// Else nothing would name those that are left, and they would be removed.
#[test]
fn a_compacted_log_does_not_pass_over_segments_that_nothing_names() {
    run_with(369, &SETTINGS, async |cluster| {
        cluster.start(HOLDER);
        let through = cluster.settle().await;
        let admin = create_at(cluster, through, HOLDER).await;
        alter(&admin, &[("cleanup.policy", "compact")]).await;
        lose_touch(cluster).await;
        produce_keys(cluster, 0..200).await;
        only_active_left(cluster, &[HOLDER]).await;
        cluster.simulation.sleep(SWEPT).await;
        for key in keys(cluster).await.iter().filter(|key| key.ends_with(".manifest")) {
            bucket(cluster).delete(key).await.expect("it is removed");
        }
        let before = objects(cluster, ObjectKind::Segment).await;
        go_on_with_one(cluster).await;
        produce_keys(cluster, 200..400).await;
        cluster.simulation.sleep(SWEPT).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, before);
    });
}
