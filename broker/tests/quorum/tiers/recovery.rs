//! A quorum that was recovered from a minority knows less of the bucket than there is. Nothing that is there is lost by
//! that, and none of its offsets is given away again.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::OffsetAt;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use engine::tier::ObjectKind;

use super::bucket::{
    SETTINGS, SWEPT, TOPIC, alter, bound, bucket, create, create_at, elect_unclean, has_all, keys,
    leader, nothing_leaked, objects, only_active_left, partition, produce, segments, value,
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

/// The manifest that the quorum knows is still there, or was removed long ago; and the log may start behind all of it.
#[test]
fn who_was_away_goes_on_behind_what_the_others_had_copied() {
    for (away, start) in [(Duration::from_secs(20), 0), (SWEPT, 0), (SWEPT, 300), (SWEPT, 400)] {
        run_with(368, &SETTINGS, async |cluster| {
            cluster.settle().await;
            let soon = [("klamm.remote.copy.max.lag.ms", "5000"), ("min.insync.replicas", "1")];
            create(cluster, 3, &soon).await;
            produce(cluster, 0..200).await;
            only_active_left(cluster, &NODES).await;
            lose_touch(cluster).await;
            produce(cluster, 200..400).await;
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
fn nobody_waits_for_a_bucket_that_the_cluster_has_no_more() {
    run_with(374, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        let admin = create_at(cluster, through, 1).await;
        alter(&admin, &[("local.retention.bytes", "104857600")]).await;
        produce(cluster, 0..200).await;
        lose_touch(cluster).await;
        assert!(!objects(cluster, ObjectKind::Manifest).await.is_empty());
        cluster.unset("klamm.tier.bucket");
        go_on_with_one(cluster).await;
        has_all(cluster, 0, 200).await;
    });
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
        let produce = async |numbers: std::ops::Range<usize>| {
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            for number in numbers {
                let (key, value) = (Some(number.to_string().into()), Some(value(number)));
                let topic = TOPIC.to_owned();
                let sent =
                    producer.send(ProducerRecord { topic, key, value, ..Default::default() });
                sent.await.expect("it is taken").wait().await.expect("it is written");
            }
        };
        produce(0..200).await;
        only_active_left(cluster, &[HOLDER]).await;
        cluster.simulation.sleep(SWEPT).await;
        for key in keys(cluster).await.iter().filter(|key| key.ends_with(".manifest")) {
            bucket(cluster).delete(key).await.expect("it is removed");
        }
        let before = objects(cluster, ObjectKind::Segment).await;
        go_on_with_one(cluster).await;
        produce(200..400).await;
        cluster.simulation.sleep(SWEPT).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, before);
    });
}
