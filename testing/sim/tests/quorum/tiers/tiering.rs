//! Tests of tiered storage: segments are uploaded despite broker and bucket faults, read
//! transparently, and deleted when they are no longer needed.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use client::admin::OffsetSpec;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use engine::tier::ObjectKind;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_for_leader_epoch::request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, Str};
use world::bucket::Condition;
use world::simulated::{BucketFaults, PoolLatency};

use super::bucket::{
    CLEANUP_TIME, SETTINGS, TOPIC, VALUE_BYTES, assert_no_orphans, assert_records, bucket, create,
    create_at, elect_unclean, keys, leader, list_offset, local_segments, objects, partition,
    produce, read, value, wait_for_local_deletion,
};
use crate::cluster::{Cluster, NODES, TIMEOUT, run_with};
use crate::maintenance::send_to;
use crate::topics::{self, create_on, reassign, wait_for_isr};

/// Returns the ListOffsets result for a special negative timestamp.
async fn special_offset(cluster: &Cluster, via: i32, timestamp: i64) -> i64 {
    let partition = ListOffsetsPartition { timestamp, ..Default::default() };
    let topic = ListOffsetsTopic {
        name: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = send_to(cluster, via, request).await.topics.remove(0).partitions.remove(0);
    assert_eq!(response.error_code, 0, "{timestamp}");
    response.offset
}

#[test]
fn remote_records_are_read_and_looked_up_like_local_ones() {
    run_with(300, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &[1, 2, 3]).await;
        assert_records(cluster, 0, 400).await;
        assert_records(cluster, 333, 400).await;
        let via = leader(&admin).await.expect("the partition has a leader");
        let local_start = local_segments(cluster, via)[0];
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, 0);
        let actual =
            [special_offset(cluster, via, -4).await, special_offset(cluster, via, -5).await];
        assert_eq!(actual, [local_start, local_start - 1]);
        assert_eq!(special_offset(cluster, via, -6).await, local_start);
        // Timestamp lookups work for both remote and local records.
        let records = read(cluster, 0).await;
        for target in [0, 57, 200, 399].map(|index| &records[index]) {
            let first = records.iter().find(|record| record.timestamp >= target.timestamp);
            let actual = list_offset(&admin, OffsetSpec::Time(target.timestamp)).await;
            assert_eq!(Some(actual), first.map(|record| record.offset));
        }
        let newest = records.iter().map(|record| record.timestamp).max();
        let actual = list_offset(&admin, OffsetSpec::MaxTimestamp).await;
        assert_eq!(usize::try_from(actual).map(|index| Some(records[index].timestamp)), Ok(newest));
        // The leader epoch of the remote records is known too.
        let partition = OffsetForLeaderPartition { current_leader_epoch: -1, ..Default::default() };
        let topic = OffsetForLeaderTopic {
            topic: Str::from_static(TOPIC),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let response = send_to(cluster, via, request).await.topics.remove(0).partitions.remove(0);
        assert_eq!((response.error_code, response.leader_epoch, response.end_offset), (0, 0, 400));
    });
}

#[test]
fn max_timestamp_ignores_deleted_records() {
    run_with(353, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let now_ms = cluster.simulation.world(cluster.host(1)).clock.wall_ms();
        for minutes in [40, 20] {
            let record = ProducerRecord {
                topic: TOPIC.to_owned(),
                timestamp: Some(now_ms + minutes * 60_000),
                ..Default::default()
            };
            producer
                .send(record)
                .await
                .expect("the record is queued")
                .wait()
                .await
                .expect("the record is acknowledged");
        }
        produce(cluster, 2..200).await;
        wait_for_local_deletion(cluster, &NODES).await;
        for newest in [0, 1] {
            assert_eq!(list_offset(&admin, OffsetSpec::MaxTimestamp).await, newest);
            let deleted = admin.delete_records(&BTreeMap::from([(partition(), newest + 1)])).await;
            deleted.expect("the records are deleted");
        }
        let remaining = read(cluster, 2).await;
        let actual = list_offset(&admin, OffsetSpec::MaxTimestamp).await;
        let actual = remaining.iter().find(|record| record.offset == actual);
        let newest = remaining.iter().map(|record| record.timestamp).max();
        assert_eq!(actual.map(|record| record.timestamp), newest);
    });
}

#[test]
fn small_segments_of_a_quiet_topic_are_merged() {
    run_with(354, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "2000")]).await;
        for number in 0..40 {
            produce(cluster, number..number + 1).await;
            cluster.simulation.sleep(Duration::from_secs(4)).await;
        }
        // Wait for several rounds, because a manifest that drops obsolete ones makes its own
        // predecessor obsolete.
        cluster.simulation.sleep(3 * CLEANUP_TIME).await;
        let segments = objects(cluster, ObjectKind::Segment).await;
        assert!(segments.len() < 20, "{segments:?}");
        assert_no_orphans(cluster).await;
        assert_records(cluster, 0, 40).await;
    });
}

#[test]
fn records_uploaded_early_are_deleted_from_followers_too() {
    run_with(359, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let large = [("segment.bytes", "1073741824"), ("klamm.remote.copy.max.lag.ms", "2000")];
        create(cluster, 3, &large).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        // Local retention keeps the last byte, and therefore its whole segment.
        produce(cluster, 200..201).await;
        let is_deleted = |it: &Cluster| NODES.iter().all(|id| local_segments(it, *id)[0] == 200);
        cluster
            .wait_until(
                Duration::from_secs(60),
                "the uploaded segment is deleted locally",
                is_deleted,
            )
            .await;
        assert_records(cluster, 0, 201).await;
    });
}

/// There are no more writes, so no later flush would cover the segment.
#[test]
fn segment_closed_during_a_flush_is_uploaded() {
    for seed in 360..364 {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            let admin = create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "2000")]).await;
            let slow = Duration::from_millis(2500)..Duration::from_millis(3500);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            for id in NODES {
                cluster.simulation.set_pool_latency(cluster.host(id), slow.clone());
            }
            produce(cluster, 0..20).await;
            cluster.simulation.sleep(Duration::from_secs(60)).await;
            let via = leader(&admin).await.expect("the partition has a leader");
            assert_eq!(
                special_offset(cluster, via, -5).await,
                19,
                "seed {seed}: the last offset is uploaded"
            );
        });
    }
}

#[test]
fn small_segments_are_kept_until_their_merge_is_committed() {
    let rare_retention = [("log.retention.check.interval.ms", "60000")];
    let settings: Vec<(&str, &str)> = SETTINGS.into_iter().chain(rare_retention).collect();
    run_with(355, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "1000")]).await;
        for number in 0..20 {
            produce(cluster, number..number + 1).await;
            cluster.simulation.sleep(Duration::from_millis(2100)).await;
        }
        // All segments are uploaded, and the retention check that merges them has not run yet.
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        cluster.bucket_faults.rejects_manifests.store(true, Ordering::Relaxed);
        // The merge is retried repeatedly, while clock jumps make the grace period for readers
        // expire.
        for _ in 0..2000 {
            NODES.iter().for_each(|id| cluster.simulation.jump_clock(cluster.host(*id), 61_000));
            cluster.simulation.sleep(Duration::from_millis(20)).await;
        }
        cluster.bucket_faults.rejects_manifests.store(false, Ordering::Relaxed);
        assert_records(cluster, 0, 20).await;
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert!(objects(cluster, ObjectKind::Segment).await.len() < 10);
        assert_records(cluster, 0, 20).await;
    });
}

#[test]
fn leader_killed_during_an_upload_leaves_no_gap_or_orphan() {
    for seed in 301..304 {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            let admin = create(cluster, 3, &[]).await;
            let slow = Duration::from_secs(1)..Duration::from_secs(3);
            cluster
                .simulation
                .set_bucket_faults(BucketFaults { latency: slow, ..Default::default() });
            produce(cluster, 0..300).await;
            let first = leader(&admin).await.expect("the partition has a leader");
            cluster.simulation.sleep(Duration::from_millis(2000 + 1500 * (seed - 300))).await;
            cluster.kill(first);
            cluster
                .wait_until(Duration::from_secs(10), "a controller is elected", |it| {
                    it.leader().is_some()
                })
                .await;
            produce(cluster, 300..400).await;
            cluster.start(first);
            cluster.wait_until_ready().await;
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            wait_for_local_deletion(cluster, &[1, 2, 3]).await;
            assert_records(cluster, 0, 400).await;
            cluster.simulation.sleep(CLEANUP_TIME).await;
            assert_no_orphans(cluster).await;
            assert_records(cluster, 0, 400).await;
        });
    }
}

#[test]
fn rejected_lost_and_delayed_bucket_requests_only_cause_delays() {
    for seed in 310..313 {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            create(cluster, 3, &[]).await;
            let faults = BucketFaults {
                refused: 100,
                response_lost: 100,
                delayed_write: 50,
                stale_list: 200,
                ..Default::default()
            };
            cluster.simulation.set_bucket_faults(faults);
            produce(cluster, 0..400).await;
            // A fifth of the requests fail, and each failed upload backs off for up to a minute.
            let is_done = |it: &Cluster| {
                (1..=3).all(|id| matches!(local_segments(it, id)[..], [base] if base > 0))
            };
            cluster.wait_until(5 * CLEANUP_TIME, "old local segments are deleted", is_done).await;
            assert_records(cluster, 0, 400).await;
            cluster.simulation.sleep(CLEANUP_TIME).await;
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            cluster.simulation.sleep(CLEANUP_TIME).await;
            assert_no_orphans(cluster).await;
            assert_records(cluster, 0, 400).await;
        });
    }
}

#[test]
fn broker_with_a_new_disk_starts_at_the_remote_end() {
    run_with(320, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &[1, 2, 3]).await;
        let wiped = if via == 1 { 2 } else { 1 };
        cluster.kill(wiped);
        cluster.wipe(wiped);
        cluster.start(wiped);
        cluster.wait_until_ready().await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        assert_eq!(local_segments(cluster, wiped), local_segments(cluster, via));
        // The refilled replica also works as the only replica.
        reassign(cluster, via, TOPIC, &[wiped]).await;
        wait_for_isr(cluster, via, TOPIC, 1).await;
        produce(cluster, 400..500).await;
        wait_for_local_deletion(cluster, &[wiped]).await;
        assert_records(cluster, 0, 500).await;
    });
}

#[test]
fn remote_records_survive_the_loss_of_the_only_disk() {
    run_with(321, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = create(cluster, 1, &[("klamm.remote.copy.max.lag.ms", "5000")]).await;
        produce(cluster, 0..200).await;
        // The active segment is uploaded too, once it exceeds the maximum copy lag.
        let broker = leader(&admin).await.expect("the partition has a leader");
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        cluster.kill(broker);
        cluster.wipe(broker);
        cluster.start(broker);
        cluster.wait_until_ready().await;
        let via = if via == broker { cluster.wait_until_ready().await } else { via };
        // With an empty disk, the replica is no longer eligible for a clean election.
        elect_unclean(cluster, &admin, broker).await;
        wait_for_isr(cluster, via, TOPIC, 1).await;
        assert_records(cluster, 0, 200).await;
        produce(cluster, 200..300).await;
        assert_records(cluster, 0, 300).await;
    });
}

#[test]
fn deleted_topic_is_removed_from_the_bucket() {
    run_with(330, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &[1, 2, 3]).await;
        assert!(keys(cluster).await.len() > 5);
        admin.delete_topic(TOPIC).await.expect("the topic is deleted");
        cluster.simulation.sleep(CLEANUP_TIME).await;
        let mut remaining = keys(cluster).await;
        remaining.retain(|key| !key.starts_with("disks/"));
        assert_eq!(remaining, ["owner"]);
    });
}

#[test]
fn expired_and_deleted_records_are_removed_from_the_bucket() {
    run_with(331, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[("retention.bytes", "3145728")]).await;
        produce(cluster, 0..600).await;
        wait_for_local_deletion(cluster, &[1, 2, 3]).await;
        cluster.simulation.sleep(Duration::from_secs(20)).await;
        let start = list_offset(&admin, OffsetSpec::Earliest).await;
        assert!((350..420).contains(&start), "three segments are kept: {start}");
        let from = usize::try_from(start).expect("the offset is not negative");
        assert_records(cluster, from, 600).await;
        let deleted = admin.delete_records(&BTreeMap::from([(partition(), start + 100)])).await;
        assert_eq!(deleted.expect("the records are deleted")[&partition()], start + 100);
        cluster.simulation.sleep(CLEANUP_TIME).await;
        let oldest = objects(cluster, ObjectKind::Segment).await;
        let oldest = oldest.iter().map(|name| name.base).min();
        assert!(oldest.is_some_and(|base| base > start), "{oldest:?}, {start}");
        assert_records(cluster, from + 100, 600).await;
    });
}

#[test]
fn writes_continue_during_a_bucket_outage_up_to_the_storage_limit() {
    let limit = [("klamm.storage.limit.bytes", "12582912")];
    let settings: Vec<(&str, &str)> = SETTINGS.into_iter().chain(limit).collect();
    run_with(340, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        produce(cluster, 0..600).await;
        assert_records(cluster, 0, 600).await;
        // A new cluster first tries its bucket after a second or two.
        cluster.simulation.sleep(Duration::from_secs(3)).await;
        let options = ProducerOptions {
            delivery_timeout: Duration::from_secs(5),
            batch_bytes: VALUE_BYTES,
            ..Default::default()
        };
        let producer = Producer::new(cluster.clients(), options);
        let mut accepted = 600;
        let error = loop {
            let value = Some(value(accepted));
            let record = ProducerRecord { topic: TOPIC.to_owned(), value, ..Default::default() };
            match producer.send(record).await.expect("the record is queued").wait().await {
                Ok(_) => accepted += 1,
                Err(error) => break error.to_string(),
            }
            assert!(accepted < 900, "the storage limit is enforced");
        };
        assert!(error.contains("cannot be uploaded to the bucket: bucket unavailable"), "{error}");
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        wait_for_local_deletion(cluster, &[1, 2, 3]).await;
        produce(cluster, accepted..accepted + 100).await;
        assert_records(cluster, 0, accepted + 100).await;
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, 0);
    });
}

#[test]
fn bucket_that_rejects_deletes_still_serves_uploads_and_reads() {
    run_with(341, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.bucket_faults.rejects_deletes.store(true, Ordering::Relaxed);
        let admin = create(cluster, 3, &[("retention.bytes", "3145728")]).await;
        produce(cluster, 0..300).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        let error = admin
            .bucket_error()
            .await
            .expect("the brokers respond")
            .expect("the error is reported");
        assert!(error.ends_with("nothing may be deleted"), "{error}");
        produce(cluster, 300..600).await;
        wait_for_local_deletion(cluster, &NODES).await;
        let start = list_offset(&admin, OffsetSpec::Earliest).await;
        assert_records(cluster, usize::try_from(start).expect("the offset is not negative"), 600)
            .await;
        cluster.bucket_faults.rejects_deletes.store(false, Ordering::Relaxed);
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert_no_orphans(cluster).await;
    });
}

/// Fetches both topics from offset 0 in one request, and returns the first offset that each yields.
async fn fetch(cluster: &Cluster, topics: [&'static str; 2], max_bytes: i32) -> [Option<i64>; 2] {
    /// A version that identifies topics by name.
    const VERSION: i16 = 12;
    let topics = topics.map(|name| FetchTopic {
        topic: Str::from_static(name),
        partitions: vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }],
        ..Default::default()
    });
    let request = FetchRequest {
        min_bytes: 1,
        max_bytes,
        session_epoch: -1,
        topics: topics.into(),
        ..Default::default()
    };
    let connection = cluster.connect(1).await.expect("the broker is listening");
    let response = connection
        .send_with_version(&request, VERSION, TIMEOUT)
        .await
        .expect("the broker responds");
    [0, 1].map(|index| {
        let records = response.responses[index].partitions[0].records.clone()?.into_bytes();
        records.first_chunk().map(|offset| i64::from_be_bytes(*offset))
    })
}

#[test]
fn remote_reads_neither_block_local_ones_nor_skip_records() {
    run_with(342, &SETTINGS, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_at(cluster, via, 1).await;
        create_on(cluster, via, "news", &[1]).await;
        // Write a large batch, followed by segments of smaller ones.
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let (topic, value) = (TOPIC.to_owned(), Some(vec![7; 300 << 10].into()));
        let large = ProducerRecord { topic, value, ..Default::default() };
        producer
            .send(large)
            .await
            .expect("the record is queued")
            .wait()
            .await
            .expect("the record is acknowledged");
        produce(cluster, 0..200).await;
        topics::produce(cluster, "news", 1).await;
        wait_for_local_deletion(cluster, &[1]).await;

        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        assert_eq!(fetch(cluster, [TOPIC, "news"], 64 << 10).await, [None, Some(0)]);
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        cluster.simulation.sleep(Duration::from_secs(60)).await;
        for _ in 0..10 {
            assert_eq!(fetch(cluster, ["news", TOPIC], 200 << 10).await, [Some(0), None]);
            cluster.simulation.sleep(Duration::from_millis(500)).await;
        }
        assert_eq!(fetch(cluster, [TOPIC, "news"], 200 << 10).await, [Some(0), Some(0)]);
    });
}

#[test]
fn deleted_key_stays_deleted_when_remote_compaction_is_interrupted() {
    const COMPACTED: [(&str, &str); 4] = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "1000"),
        ("klamm.remote.copy.max.lag.ms", "3000"),
    ];
    // In the last case, the offset map holds only ten keys at a time.
    for (seed, memory) in [(343, "134217728"), (344, "134217728"), (345, "1")] {
        let memory = [("log.cleaner.dedupe.buffer.size", memory)];
        let settings: Vec<(&str, &str)> = SETTINGS.into_iter().chain(memory).collect();
        run_with(seed, &settings, async |cluster| {
            cluster.wait_until_ready().await;
            create(cluster, 3, &COMPACTED).await;
            let faults = BucketFaults { refused: 100, response_lost: 100, ..Default::default() };
            cluster.simulation.set_bucket_faults(faults);
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            // The first twenty of forty keys end with a tombstone.
            for round in 0..8 {
                for key in 0..40u8 {
                    let is_deleted = round == 6 && key < 20;
                    if round == 7 && key < 20 {
                        continue;
                    }
                    let record = ProducerRecord {
                        topic: TOPIC.to_owned(),
                        key: Some(vec![key].into()),
                        value: (!is_deleted).then(|| value(round)),
                        ..Default::default()
                    };
                    let delivery = producer.send(record).await.expect("the record is queued");
                    delivery.wait().await.expect("the record is acknowledged");
                }
                cluster.simulation.sleep(Duration::from_secs(45)).await;
            }
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            cluster.simulation.sleep(2 * CLEANUP_TIME).await;
            let latest: BTreeMap<_, _> =
                read(cluster, 0).await.into_iter().map(|it| (it.key, it.value)).collect();
            let live = latest.into_iter().filter_map(|(key, value)| Some((key?, value?)));
            let expected = (20..40u8).map(|key| (Bytes::from(vec![key]), value(7)));
            assert!(live.eq(expected), "seed {seed}");
        });
    }
}

/// Verifies all remote segments. Returns the end offset of the last one, and the problems found.
async fn verify(admin: &Admin) -> (i64, Vec<String>) {
    let (mut end, mut problems) = (0, Vec::new());
    while let Some(segment) =
        admin.verify_segment(&partition(), end).await.expect("the partition has a leader")
    {
        end = segment.next_offset;
        problems.extend(segment.corruption);
    }
    (end, problems)
}

#[test]
fn verification_finds_corrupt_truncated_and_missing_segments() {
    run_with(350, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &NODES).await;
        let end = list_offset(&admin, OffsetSpec::LatestTiered).await + 1;
        assert_eq!(verify(&admin).await, (end, Vec::new()));
        let bucket = bucket(cluster);
        let segments = keys(cluster).await.into_iter().filter(|key| key.ends_with(".segment"));
        let segments: Vec<String> = segments.collect();
        let object = bucket.get(&segments[0]).await.expect("the object exists");
        let mut corrupt = object.bytes.to_vec();
        *corrupt.last_mut().expect("the object is not empty") ^= 1;
        bucket
            .put(&segments[0], corrupt.into(), Condition::None)
            .await
            .expect("the object is replaced");
        bucket.put(&segments[1], object.bytes.slice(..99), Condition::None).await.expect("cut");
        bucket.delete(&segments[2]).await.expect("the object is deleted");
        let (verified_end, problems) = verify(&admin).await;
        assert_eq!((verified_end, problems.len()), (end, 3), "{problems:?}");
        for (problem, (key, expected)) in problems.iter().zip(segments.iter().zip([
            "does not match its checksum",
            "is shorter than its",
            "is missing",
        ])) {
            assert!(problem.contains(key.as_str()) && problem.contains(expected), "{problem}");
        }
    });
}

#[test]
fn corrupt_manifest_falls_back_to_its_predecessor() {
    run_with(352, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &NODES).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        let manifests = objects(cluster, ObjectKind::Manifest).await;
        let newest = manifests.iter().max_by_key(|name| (name.epoch, name.id));
        let newest = newest.expect("the bucket has a manifest").to_string();
        let key = keys(cluster).await.into_iter().find(|key| key.ends_with(&newest));
        let (corrupt, key) =
            (Bytes::from_static(b"not what was written"), key.expect("the manifest is listed"));
        bucket(cluster).put(&key, corrupt, Condition::None).await.expect("the object is replaced");
        // Restart the brokers, so that none has the manifest cached.
        NODES.into_iter().for_each(|id| cluster.kill(id));
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert_records(cluster, 0, 400).await;
        produce(cluster, 400..600).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 0, 600).await;
    });
}

/// A former leader's write can arrive as late as the bucket takes to respond.
#[test]
fn late_write_of_a_former_leader_is_cleaned_up() {
    run_with(358, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        let existing = keys(cluster).await;
        let segment = existing
            .iter()
            .find(|key| key.ends_with(".segment"))
            .expect("the bucket has a segment");
        let (head, _) = segment.rsplit_once('-').expect("the key has an object ID");
        let created_ms =
            u128::try_from(cluster.client.clock.wall_ms()).expect("the time is after 1970");
        let late = format!("{head}-{:032x}.manifest", created_ms << 80);
        bucket(cluster)
            .put(&late, Bytes::new(), Condition::None)
            .await
            .expect("the object is written");
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert!(!keys(cluster).await.contains(&late));
    });
}
