//! Tests that one object's failure holds up no other.

use std::time::Duration;

use client::{Admin, Consumer, ConsumerOptions};
use world::bucket::BucketError;

use super::bucket::{
    BUCKET, CLEANUP_TIME, SETTINGS, TOPIC, assert_records, create_at, keys, partition, produce,
    wait_for_local_deletion,
};
use crate::cluster::{Cluster, run_with};

pub(super) async fn segments(cluster: &Cluster) -> Vec<String> {
    keys(cluster).await.into_iter().filter(|key| key.ends_with(".segment")).collect()
}

pub(super) async fn upload(cluster: &Cluster) -> Admin {
    let via = cluster.wait_until_ready().await;
    let admin = create_at(cluster, via, 1).await;
    produce(cluster, 0..200).await;
    wait_for_local_deletion(cluster, &[1]).await;
    admin
}

pub(super) fn fail(cluster: &Cluster, key: &str, error: BucketError) {
    cluster
        .bucket_faults
        .failing_objects
        .lock()
        .expect("no thread has panicked")
        .insert(key.to_owned(), error);
}

#[test]
fn consumer_of_an_unreadable_segment_delays_no_other() {
    for error in [BucketError::Refused, BucketError::Unavailable] {
        run_with(8111, &[BUCKET, ("log.retention.check.interval.ms", "60000")], async |cluster| {
            cluster.keep_only_first();
            let admin = upload(cluster).await;
            let first = segments(cluster).await.remove(0);
            fail(cluster, &first, error("archived".into()));
            let mut stuck = Consumer::new(cluster.clients(), ConsumerOptions::default());
            stuck.seek(partition(), 0);
            for _ in 0..40 {
                assert!(stuck.poll().await.unwrap_or_default().is_empty());
                assert_eq!(admin.bucket_error().await.unwrap(), None);
                cluster.simulation.sleep(Duration::from_millis(500)).await;
            }
            let started_at = cluster.simulation.elapsed();
            assert_records(cluster, 100, 200).await;
            assert!(cluster.simulation.elapsed() < started_at + Duration::from_secs(2));
            let attempts: usize = cluster
                .bucket_faults
                .reads
                .lock()
                .unwrap()
                .iter()
                .filter(|((key, _), _)| *key == first)
                .map(|(_, count)| count)
                .sum();
            assert!(attempts < 25, "{attempts} attempts");
        });
    }
}

#[test]
fn verification_names_an_archived_segment_and_continues() {
    run_with(8112, &SETTINGS, async |cluster| {
        let admin = upload(cluster).await;
        let key = segments(cluster).await.remove(0);
        fail(cluster, &key, BucketError::Refused("archived".into()));
        let first = admin.verify_segment(&partition(), 0).await.unwrap().unwrap();
        assert_eq!(first.corruption, Some(format!("{key} of orders-0: archived")));
        let second = admin.verify_segment(&partition(), first.next_offset).await.unwrap().unwrap();
        assert_eq!(second.corruption, None);
    });
}

#[test]
fn locked_object_keeps_no_other_from_being_deleted() {
    run_with(8113, &SETTINGS, async |cluster| {
        cluster.keep_only_first();
        let admin = upload(cluster).await;
        let locked = segments(cluster).await.remove(0);
        fail(cluster, &locked, BucketError::Refused("legal hold".into()));
        admin.delete_records(&[(partition(), 200)].into()).await.unwrap();
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_eq!(segments(cluster).await, [locked.as_str()]);
        assert_eq!(admin.bucket_error().await.unwrap(), None);

        admin.delete_topic(TOPIC).await.unwrap();
        upload(cluster).await.delete_topic(TOPIC).await.unwrap();
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_eq!(segments(cluster).await, [locked]);
    });
}
