//! Tests of segments that the bucket loses or refuses after their upload was verified.

use std::time::Duration;

use client::admin::Restorability;
use client::{Consumer, ConsumerOptions};
use world::bucket::{BucketError, Condition};

use super::bucket::{
    BUCKET, SETTINGS, alter, assert_records, bucket, create, keys, local_segments, partition,
    produce, wait_for_local_deletion,
};
use super::objects::{fail, segments, upload};
use super::pressure::{FULL, LIMIT, create_tiered, try_produce};
use super::restore::{RESTORE_TIME, SHORT_COPY_LAG, lose_all_disks, put, take_snapshots};
use crate::cluster::{Cluster, NODES, run_with};

const UPLOAD_TIME: Duration = Duration::from_secs(10);

#[test]
fn last_copy_is_uploaded_again_before_its_space_is_reclaimed() {
    for error in [BucketError::NotFound("gone".into()), BucketError::Refused("gone".into())] {
        run_with(8120, &[BUCKET, LIMIT], async |cluster| {
            create_tiered(cluster, &[1]).await;
            try_produce(cluster, 0..FULL / 2).await.unwrap();
            cluster.simulation.sleep(UPLOAD_TIME).await;
            fail(cluster, &segments(cluster).await[1], error.clone());
            produce(cluster, FULL / 2..FULL + FULL / 2).await;
            assert!(local_segments(cluster, 1)[0] > 0);
            assert_records(cluster, 0, FULL + FULL / 2).await;
        });
    }
}

#[test]
fn copies_stay_while_the_store_refuses_the_whole_bucket() {
    run_with(8121, &[BUCKET, LIMIT], async |cluster| {
        create_tiered(cluster, &[1]).await;
        produce(cluster, 0..FULL / 2).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        for key in keys(cluster).await {
            fail(cluster, &key, BucketError::Refused("no such bucket".into()));
        }
        try_produce(cluster, 0..FULL).await.expect_err("the disk fills");
        assert_eq!(local_segments(cluster, 1)[0], 0);
        cluster.bucket_faults.failing_objects.lock().unwrap().clear();
        produce(cluster, 0..8).await;
    });
}

#[test]
fn controller_has_the_leader_repair_what_its_check_finds() {
    run_with(8122, &SETTINGS, async |cluster| {
        let leader = cluster.wait_until_ready().await % 3 + 1;
        let admin = create_tiered(cluster, &[leader]).await;
        alter(&admin, &[("segment.bytes", "1048576")]).await;
        produce(cluster, 0..150).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        for key in segments(cluster).await {
            bucket(cluster).delete(&key).await.unwrap();
        }
        assert!(matches!(admin.check_restore().await.unwrap().restore, Restorability::Fails(_)));
        cluster.simulation.sleep(UPLOAD_TIME).await;
        assert!(matches!(
            admin.check_restore().await.unwrap().restore,
            Restorability::Works { .. }
        ));
        alter(&admin, &super::bucket::MINIMAL_LOCAL_RETENTION).await;
        wait_for_local_deletion(cluster, &[leader]).await;
        assert_records(cluster, 0, 150).await;
    });
}

#[test]
fn damage_that_a_consumer_finds_counts_until_the_object_is_intact() {
    run_with(8123, &SETTINGS, async |cluster| {
        let admin = upload(cluster).await;
        let key = segments(cluster).await.remove(0);
        let intact = bucket(cluster).get(&key).await.unwrap().bytes;
        let mut corrupt = intact.to_vec();
        corrupt[1000] ^= 1;
        bucket(cluster).put(&key, corrupt.into(), Condition::None).await.unwrap();
        let mut consumer = Consumer::new(cluster.clients(), ConsumerOptions::default());
        consumer.seek(partition(), 0);
        assert!(consumer.poll().await.unwrap_or_default().is_empty());
        cluster.simulation.sleep(Duration::from_secs(3)).await;
        for _ in 0..2 {
            let restore = admin.check_restore().await.unwrap().restore;
            assert!(
                matches!(&restore, Restorability::Fails(problems) if problems[0].contains(&key)),
                "{restore:?}"
            );
            NODES.into_iter().for_each(|id| cluster.kill(id));
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.simulation.sleep(UPLOAD_TIME).await;
        }
        bucket(cluster).put(&key, intact, Condition::None).await.unwrap();
        cluster.simulation.sleep(Duration::from_secs(65)).await;
        assert!(!keys(cluster).await.iter().any(|key| key.starts_with("damaged/")));
        assert!(matches!(
            admin.check_restore().await.unwrap().restore,
            Restorability::Works { .. }
        ));
    });
}

#[test]
fn restored_partition_leads_without_its_last_segment() {
    run_with(8124, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..100).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        admin.check_restore().await.unwrap();
        lose_all_disks(cluster);
        bucket(cluster).delete(&segments(cluster).await.pop().unwrap()).await.unwrap();
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.simulation.sleep(RESTORE_TIME).await;
        produce(cluster, 100..105).await;
        assert_records(cluster, 100, 105).await;
    });
}

#[test]
fn restore_rebuilds_a_lost_or_corrupt_manifest() {
    for (kept_count, is_corrupt) in [(1, false), (0, true)] {
        run_with(8125, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            let admin = create(cluster, 3, &[SHORT_COPY_LAG]).await;
            for numbers in [0..1, 1..9] {
                produce(cluster, numbers).await;
                cluster.simulation.sleep(UPLOAD_TIME).await;
            }
            admin.check_restore().await.unwrap();
            lose_all_disks(cluster);
            for key in
                keys(cluster).await.iter().filter(|it| it.ends_with(".manifest")).skip(kept_count)
            {
                bucket(cluster).delete(key).await.unwrap();
                if is_corrupt {
                    bucket(cluster).put(key, "garbage".into(), Condition::None).await.unwrap();
                }
            }
            cluster.set("klamm.tier.restore", "true");
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.simulation.sleep(RESTORE_TIME).await;
            produce(cluster, 9..10).await;
            assert_records(cluster, 0, 10).await;
        });
    }
}

#[test]
fn emptied_bucket_is_filled_again_before_local_retention_deletes_anything() {
    run_with(8126, &SETTINGS, async |cluster| {
        let admin = create_tiered(cluster, &[1]).await;
        alter(&admin, &[("segment.bytes", "1048576")]).await;
        produce(cluster, 0..150).await;
        admin.delete_records(&[(partition(), 5)].into()).await.unwrap();
        cluster.simulation.sleep(UPLOAD_TIME).await;
        cluster.kill(1);
        for key in keys(cluster).await {
            bucket(cluster).delete(&key).await.unwrap();
        }
        alter(&admin, &super::bucket::MINIMAL_LOCAL_RETENTION).await;
        cluster.start(1);
        wait_for_local_deletion(cluster, &[1]).await;
        assert_records(cluster, 5, 150).await;
    });
}

#[test]
fn copy_stays_until_the_store_has_confirmed_its_object() {
    run_with(8127, &SETTINGS, async |cluster| {
        let admin = create_tiered(cluster, &[1]).await;
        alter(&admin, &[("segment.bytes", "1048576")]).await;
        produce(cluster, 0..150).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        let before = local_segments(cluster, 1);
        fail(cluster, &segments(cluster).await[1], BucketError::Unavailable("slow".into()));
        alter(&admin, &super::bucket::MINIMAL_LOCAL_RETENTION).await;
        cluster.simulation.sleep(2 * UPLOAD_TIME).await;
        assert_eq!(local_segments(cluster, 1), before[1..]);
    });
}

#[test]
fn local_retention_waits_for_the_end_of_an_outage() {
    run_with(8128, &SETTINGS, async |cluster| {
        let admin = create_tiered(cluster, &[1]).await;
        alter(&admin, &[("segment.bytes", "1048576")]).await;
        produce(cluster, 0..150).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        for key in keys(cluster).await {
            fail(cluster, &key, BucketError::Unavailable("slow down".into()));
        }
        alter(&admin, &super::bucket::MINIMAL_LOCAL_RETENTION).await;
        cluster.simulation.sleep(2 * UPLOAD_TIME).await;
        assert_eq!(local_segments(cluster, 1)[0], 0);
    });
}

/// Uploads three segments of one record, and loses all disks. The snapshot knows the first `known_count` of them.
async fn lose_cluster_with_three_segments(cluster: &Cluster, known_count: usize) -> client::Admin {
    cluster.wait_until_ready().await;
    let admin = create(cluster, 3, &[SHORT_COPY_LAG]).await;
    let mut snapshots = Vec::new();
    for number in 0..3 {
        produce(cluster, number..number + 1).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        if number + 1 == known_count {
            admin.check_restore().await.expect("the check runs");
            snapshots = take_snapshots(cluster).await;
        }
    }
    lose_all_disks(cluster);
    put(cluster, &snapshots).await;
    cluster.set("klamm.tier.restore", "true");
    admin
}

#[test]
fn restore_keeps_what_follows_an_unreadable_segment_that_is_newer_than_the_snapshot() {
    for error in [BucketError::NotFound("gone".into()), BucketError::Refused("gone".into())] {
        run_with(8129, &SETTINGS, async |cluster| {
            lose_cluster_with_three_segments(cluster, 1).await;
            fail(cluster, &segments(cluster).await[1], error.clone());
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.simulation.sleep(RESTORE_TIME).await;
            assert_records(cluster, 2, 3).await;
        });
    }
}

#[test]
fn segment_that_comes_back_replaces_its_placeholder() {
    run_with(8130, &SETTINGS, async |cluster| {
        let admin = lose_cluster_with_three_segments(cluster, 3).await;
        let key = segments(cluster).await.remove(1);
        let backup = bucket(cluster).get(&key).await.unwrap().bytes;
        for lost in
            keys(cluster).await.iter().filter(|it| it.ends_with(".manifest")).skip(1).chain([&key])
        {
            bucket(cluster).delete(lost).await.unwrap();
        }
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert!(matches!(admin.check_restore().await.unwrap().restore, Restorability::Fails(_)));
        put(cluster, &[(key, backup)]).await;
        cluster.simulation.sleep(7 * UPLOAD_TIME).await;
        assert_records(cluster, 0, 3).await;
    });
}

#[test]
fn replica_that_is_reset_or_moved_keeps_the_last_copy_aside() {
    for is_moved in [false, true] {
        run_with(8131, &SETTINGS, async |cluster| {
            let admin = create_tiered(cluster, &[1, 2]).await;
            alter(&admin, &[("segment.bytes", "1048576"), ("min.insync.replicas", "1")]).await;
            produce(cluster, 0..150).await;
            cluster.simulation.sleep(UPLOAD_TIME).await;
            cluster.kill(2);
            alter(&admin, &super::bucket::MINIMAL_LOCAL_RETENTION).await;
            produce(cluster, 150..if is_moved { 150 } else { 300 }).await;
            cluster.simulation.sleep(2 * UPLOAD_TIME).await;
            bucket(cluster).delete(&segments(cluster).await[0]).await.unwrap();
            cluster.start(2);
            cluster.simulation.sleep(UPLOAD_TIME).await;
            if is_moved {
                crate::topics::reassign(cluster, 1, super::bucket::TOPIC, &[1]).await;
                cluster.simulation.sleep(UPLOAD_TIME).await;
            }
            let files = cluster.simulation.disk(cluster.host(2)).files();
            let is_kept = files.iter().any(|(path, _)| {
                path.to_string_lossy().ends_with(&format!("-stray/{:020}.log", 0))
            });
            assert!(is_kept, "{files:?}");
        });
    }
}

#[test]
fn moving_a_replica_does_not_advance_the_time_of_the_backup() {
    run_with(8132, &SETTINGS, async |cluster| {
        let admin = create_tiered(cluster, &[1]).await;
        produce(cluster, 0..1).await;
        let written_ms = cluster.simulation.world(cluster.host(1)).clock.wall_ms();
        cluster.simulation.sleep(UPLOAD_TIME).await;
        crate::topics::reassign(cluster, 1, super::bucket::TOPIC, &[2]).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        let restore = admin.check_restore().await.unwrap().restore;
        assert!(
            matches!(restore, Restorability::Works { until_ms: Some(ms) } if ms <= written_ms),
            "{restore:?}"
        );
    });
}
