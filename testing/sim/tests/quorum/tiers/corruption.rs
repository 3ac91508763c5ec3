//! Tests that corrupt or lost data, in the bucket or before its upload, affects nothing else.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::admin::{ConfigResource, OffsetSpec};
use engine::tier::ObjectKind;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::{ErrorCode, FetchRequest, Str};
use world::bucket::Condition;
use world::simulated::BucketFaults;

use super::bucket::{
    CLEANUP_TIME, SETTINGS, TOPIC, alter, assert_records, bucket, create, create_at, keys,
    list_offset, local_segments, objects, partition, produce, wait_for_local_deletion,
};
use crate::cluster::{Cluster, NODES, TIMEOUT, run_with};

/// Fetches the first record from broker 1 once, and returns the error code.
async fn fetch_first(cluster: &Cluster) -> i16 {
    /// A version that identifies topics by name.
    const VERSION: i16 = 12;
    let topic = FetchTopic {
        topic: Str::from_static(TOPIC),
        partitions: vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }],
        ..Default::default()
    };
    let request = FetchRequest {
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let connection = cluster.connect(1).await.expect("the broker is listening");
    let response = connection
        .send_with_version(&request, VERSION, TIMEOUT)
        .await
        .expect("the broker responds");
    response.responses[0].partitions[0].error_code
}

/// The Java consumer treats a corruption error as fatal.
#[test]
fn corrupt_remote_segment_gives_a_retriable_error() {
    run_with(356, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_at(cluster, via, 1).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &[1]).await;
        let bucket = bucket(cluster);
        let first = keys(cluster).await.into_iter().find(|key| key.ends_with(".segment"));
        let first = first.expect("the bucket has a segment");
        let intact = bucket.get(&first).await.expect("the object exists").bytes;
        let mut corrupt = intact.to_vec();
        corrupt[1000] ^= 1;
        bucket.put(&first, corrupt.into(), Condition::None).await.expect("the object is replaced");
        let mut codes = BTreeSet::new();
        for _ in 0..40 {
            codes.insert(fetch_first(cluster).await);
            cluster.simulation.sleep(Duration::from_millis(50)).await;
        }
        let expected = [ErrorCode::None, ErrorCode::KafkaStorageError].map(ErrorCode::number);
        assert_eq!(codes, BTreeSet::from(expected));
        bucket.put(&first, intact, Condition::None).await.expect("the object is restored");
        assert_records(cluster, 0, 200).await;
    });
}

/// Otherwise nothing would expire from the bucket or the disk, and the disk would fill up.
#[test]
fn segment_that_cannot_be_uploaded_does_not_block_retention() {
    run_with(357, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = create_at(cluster, via, 1).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &[1]).await;
        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        produce(cluster, 200..400).await;
        let next = local_segments(cluster, 1)[0];
        let log = format!("/data/{TOPIC}-0/{next:020}.log");
        let disk = cluster.simulation.disk(cluster.host(1));
        disk.corrupt(Path::new(&log), 1000, 0).expect("the segment is long enough");
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        let short_retention = ("retention.ms".to_owned(), Some("1000".to_owned()));
        let topic = ConfigResource::Topic(TOPIC.to_owned());
        admin
            .alter_configs(&topic, &[short_retention].into(), false)
            .await
            .expect("the setting is changed");
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, 400);
    });
}

/// Only the lost manifests referenced the newest segments. Records are missing only if their
/// segment is lost too.
#[test]
fn partition_continues_after_its_newest_manifests_are_lost() {
    for loses_segment in [false, true] {
        run_with(358, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            create(cluster, 3, &[]).await;
            for records in [0..100, 100..200] {
                produce(cluster, records).await;
                wait_for_local_deletion(cluster, &NODES).await;
            }
            let end = local_segments(cluster, 1)[0];
            let mut manifests = objects(cluster, ObjectKind::Manifest).await;
            manifests.sort_unstable_by_key(|name| (name.epoch, name.id));
            let uploaded = objects(cluster, ObjectKind::Segment).await;
            let last = uploaded
                .into_iter()
                .max_by_key(|name| name.base)
                .expect("the bucket has a segment");
            let lost = manifests.into_iter().skip(1).chain(loses_segment.then_some(last));
            let lost: Vec<String> = lost.map(|name| name.to_string()).collect();
            assert!(lost.len() > usize::from(loses_segment), "there are several manifests");
            for key in keys(cluster).await {
                if lost.iter().any(|name| key.ends_with(name)) {
                    bucket(cluster).delete(&key).await.expect("the object is deleted");
                }
            }
            // Restart the brokers, so that none has the manifests cached.
            NODES.into_iter().for_each(|id| cluster.kill(id));
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.wait_until_ready().await;
            cluster.simulation.sleep(Duration::from_secs(30)).await;
            produce(cluster, 200..400).await;
            wait_for_local_deletion(cluster, &NODES).await;
            if loses_segment {
                let mut consumer =
                    client::Consumer::new(cluster.clients(), client::ConsumerOptions::default());
                consumer.assign([(partition(), last.base)].into());
                while let Ok(records) = consumer.poll().await {
                    assert!(records.is_empty(), "the lost records are not skipped");
                }
            }
            assert_records(cluster, if loses_segment { end as usize } else { 0 }, 400).await;
        });
    }
}

/// Small segments are merged in the bucket, so one object spans several local files.
#[test]
fn a_damaged_object_is_uploaded_again_while_the_disk_has_its_records() {
    run_with(404, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let settings = [
            ("local.retention.bytes", "-2"),
            ("local.retention.ms", "-2"),
            ("klamm.remote.copy.max.lag.ms", "2000"),
        ];
        let admin = create(cluster, 3, &settings).await;
        for offset in 0..40 {
            produce(cluster, offset..offset + 1).await;
            cluster.simulation.sleep(Duration::from_secs(5)).await;
        }
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        let mut damaged = keys(cluster).await;
        damaged.retain(|key| key.ends_with(".segment"));
        for key in &damaged {
            bucket(cluster).put(key, "garbage".into(), Condition::None).await.unwrap();
        }
        assert!(damaged.len() < 40, "some are merged");
        for from in 0..40 {
            admin.verify_segment(&partition(), from).await.unwrap();
            cluster.simulation.sleep(Duration::from_secs(3)).await;
        }
        alter(&admin, &[("local.retention.bytes", "0")]).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 0, 40).await;
    });
}

#[test]
fn segment_stays_on_disk_until_its_upload_is_verified() {
    run_with(405, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        cluster.bucket_faults.loses_uploads.store(true, Ordering::Relaxed);
        create_at(cluster, via, 1).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert_eq!(local_segments(cluster, 1)[0], 0);
        cluster.bucket_faults.loses_uploads.store(false, Ordering::Relaxed);
        wait_for_local_deletion(cluster, &[1]).await;
        assert_records(cluster, 0, 200).await;
    });
}
