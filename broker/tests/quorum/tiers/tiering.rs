//! Old segments in a bucket: copied while brokers die and the bucket misbehaves, read as if they were on disk, and gone when
//! nobody needs them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use client::admin::OffsetAt;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use engine::tier::ObjectKind;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_for_leader_epoch::request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, Str};
use world::bucket::Condition;
use world::simulated::{BucketFaults, PoolLatency};

use super::bucket::{
    SETTINGS, SWEPT, TOPIC, VALUE, bound, bucket, create, create_at, elect_unclean, has_all, keys,
    leader, nothing_leaked, objects, only_active_left, partition, produce, read, segments, value,
};
use crate::cluster::{Cluster, NODES, TIMEOUT, run_with};
use crate::topics::{self, create_on, in_sync, reassign};
use crate::upkeep::ask;

/// What ListOffsets answers to a timestamp with a meaning of its own.
async fn special(cluster: &Cluster, through: i32, timestamp: i64) -> i64 {
    let partition = ListOffsetsPartition { timestamp, ..Default::default() };
    let topic = ListOffsetsTopic {
        name: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let answer = ask(cluster, through, request).await.topics.remove(0).partitions.remove(0);
    assert_eq!(answer.error_code, 0, "{timestamp}");
    answer.offset
}

#[test]
fn what_is_only_in_the_bucket_is_read_as_if_it_were_here() {
    run_with(300, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        only_active_left(cluster, &[1, 2, 3]).await;
        has_all(cluster, 0, 400).await;
        has_all(cluster, 333, 400).await;
        let through = leader(&admin).await.expect("it has one");
        let local_start = segments(cluster, through)[0];
        assert_eq!(bound(&admin, OffsetAt::Earliest).await, 0);
        let found = [special(cluster, through, -4).await, special(cluster, through, -5).await];
        assert_eq!(found, [local_start, local_start - 1]);
        assert_eq!(special(cluster, through, -6).await, local_start);
        // By time, wherever the record is.
        let records = read(cluster, 0).await;
        for wanted in [0, 57, 200, 399].map(|at| &records[at]) {
            let first = records.iter().find(|record| record.timestamp >= wanted.timestamp);
            let found = bound(&admin, OffsetAt::Time(wanted.timestamp)).await;
            assert_eq!(Some(found), first.map(|record| record.offset));
        }
        let newest = records.iter().map(|record| record.timestamp).max();
        let found = bound(&admin, OffsetAt::MaxTimestamp).await;
        assert_eq!(usize::try_from(found).map(|at| Some(records[at].timestamp)), Ok(newest));
        // Which leader wrote the first records is known as well.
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
        let answer = ask(cluster, through, request).await.topics.remove(0).partitions.remove(0);
        assert_eq!((answer.error_code, answer.leader_epoch, answer.end_offset), (0, 0, 400));
    });
}

#[test]
fn the_newest_record_is_the_newest_of_those_that_are_left() {
    run_with(353, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let now_ms = cluster.simulation.world(cluster.host(1)).clock.wall_ms();
        for minutes in [40, 20] {
            let record = ProducerRecord {
                topic: TOPIC.to_owned(),
                timestamp: Some(now_ms + minutes * 60_000),
                ..Default::default()
            };
            producer.send(record).await.expect("it is taken").wait().await.expect("it is written");
        }
        produce(cluster, 2..200).await;
        only_active_left(cluster, &NODES).await;
        for newest in [0, 1] {
            assert_eq!(bound(&admin, OffsetAt::MaxTimestamp).await, newest);
            let deleted = admin.delete_records(&BTreeMap::from([(partition(), newest + 1)])).await;
            deleted.expect("they are deleted");
        }
        let left = read(cluster, 2).await;
        let found = bound(&admin, OffsetAt::MaxTimestamp).await;
        let found = left.iter().find(|record| record.offset == found);
        let newest = left.iter().map(|record| record.timestamp).max();
        assert_eq!(found.map(|record| record.timestamp), newest);
    });
}

#[test]
fn a_quiet_topic_has_few_objects() {
    run_with(354, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "2000")]).await;
        for number in 0..40 {
            produce(cluster, number..number + 1).await;
            cluster.simulation.sleep(Duration::from_secs(4)).await;
        }
        // Each manifest that lets go of others becomes one itself, to be let go of with the next ones.
        cluster.simulation.sleep(3 * SWEPT).await;
        let segments = objects(cluster, ObjectKind::Segment).await;
        assert!(segments.len() < 20, "{segments:?}");
        nothing_leaked(cluster).await;
        has_all(cluster, 0, 40).await;
    });
}

#[test]
fn what_was_copied_early_leaves_the_disks_of_followers_too() {
    run_with(359, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let large = [("segment.bytes", "1073741824"), ("klamm.remote.copy.max.lag.ms", "2000")];
        create(cluster, 3, &large).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        // The newest byte stays here, with all of its segment.
        produce(cluster, 200..201).await;
        let is_gone = |it: &Cluster| NODES.iter().all(|id| segments(it, *id)[0] == 200);
        cluster.within(Duration::from_secs(60), "it is let go of", is_gone).await;
        has_all(cluster, 0, 201).await;
    });
}

/// Nobody writes any more, so no later flush would take note of it.
#[test]
fn what_is_closed_while_a_flush_runs_is_copied_as_well() {
    for seed in 360..364 {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.settle().await;
            let admin = create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "2000")]).await;
            let slow = Duration::from_millis(2500)..Duration::from_millis(3500);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            for id in NODES {
                cluster.simulation.set_pool_latency(cluster.host(id), slow.clone());
            }
            produce(cluster, 0..20).await;
            cluster.simulation.sleep(Duration::from_secs(60)).await;
            let through = leader(&admin).await.expect("it has one");
            assert_eq!(special(cluster, through, -5).await, 19, "seed {seed}: the newest there");
        });
    }
}

#[test]
fn small_segments_stay_until_what_they_have_become_counts() {
    let rarely = [("log.retention.check.interval.ms", "60000")];
    let settings: Vec<(&str, &str)> = SETTINGS.into_iter().chain(rarely).collect();
    run_with(355, &settings, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "1000")]).await;
        for number in 0..20 {
            produce(cluster, number..number + 1).await;
            cluster.simulation.sleep(Duration::from_millis(2100)).await;
        }
        // All are copied, and not looked at yet.
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        cluster.flaws.refuses_manifests.store(true, Ordering::Relaxed);
        // They become one again and again, and clocks say that nobody can be reading them any more.
        for _ in 0..2000 {
            NODES.iter().for_each(|id| cluster.simulation.jump_clock(cluster.host(*id), 61_000));
            cluster.simulation.sleep(Duration::from_millis(20)).await;
        }
        cluster.flaws.refuses_manifests.store(false, Ordering::Relaxed);
        has_all(cluster, 0, 20).await;
        cluster.simulation.sleep(2 * SWEPT).await;
        assert!(objects(cluster, ObjectKind::Segment).await.len() < 10);
        has_all(cluster, 0, 20).await;
    });
}

#[test]
fn a_leader_that_dies_while_it_copies_leaves_no_hole_and_nothing_for_ever() {
    for seed in 301..304 {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.settle().await;
            let admin = create(cluster, 3, &[]).await;
            let slow = Duration::from_secs(1)..Duration::from_secs(3);
            cluster
                .simulation
                .set_bucket_faults(BucketFaults { latency: slow, ..Default::default() });
            produce(cluster, 0..300).await;
            let first = leader(&admin).await.expect("it has one");
            cluster.simulation.sleep(Duration::from_millis(2000 + 1500 * (seed - 300))).await;
            cluster.kill(first);
            cluster
                .within(Duration::from_secs(10), "others decide", |it| it.leader().is_some())
                .await;
            produce(cluster, 300..400).await;
            cluster.start(first);
            cluster.settle().await;
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            only_active_left(cluster, &[1, 2, 3]).await;
            has_all(cluster, 0, 400).await;
            cluster.simulation.sleep(SWEPT).await;
            nothing_leaked(cluster).await;
            has_all(cluster, 0, 400).await;
        });
    }
}

#[test]
fn a_bucket_that_refuses_forgets_to_answer_and_acts_late_costs_time_only() {
    for seed in 310..313 {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.settle().await;
            create(cluster, 3, &[]).await;
            let faults = BucketFaults {
                refused: 100,
                answer_lost: 100,
                late: 50,
                stale_list: 200,
                ..Default::default()
            };
            cluster.simulation.set_bucket_faults(faults);
            produce(cluster, 0..400).await;
            only_active_left(cluster, &[1, 2, 3]).await;
            has_all(cluster, 0, 400).await;
            cluster.simulation.sleep(SWEPT).await;
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            cluster.simulation.sleep(SWEPT).await;
            nothing_leaked(cluster).await;
            has_all(cluster, 0, 400).await;
        });
    }
}

#[test]
fn a_broker_with_a_new_disk_begins_behind_the_bucket() {
    run_with(320, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        only_active_left(cluster, &[1, 2, 3]).await;
        let wiped = if through == 1 { 2 } else { 1 };
        cluster.kill(wiped);
        cluster.wipe(wiped);
        cluster.start(wiped);
        cluster.settle().await;
        in_sync(cluster, through, TOPIC, 3).await;
        assert_eq!(segments(cluster, wiped), segments(cluster, through));
        // It can do all that the others can.
        reassign(cluster, through, TOPIC, &[wiped]).await;
        in_sync(cluster, through, TOPIC, 1).await;
        produce(cluster, 400..500).await;
        only_active_left(cluster, &[wiped]).await;
        has_all(cluster, 0, 500).await;
    });
}

#[test]
fn what_is_in_the_bucket_outlives_the_only_disk() {
    run_with(321, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        let admin = create(cluster, 1, &[("klamm.remote.copy.max.lag.ms", "5000")]).await;
        produce(cluster, 0..200).await;
        // The active segment is copied as well, as it is old by then.
        let only = leader(&admin).await.expect("it has one");
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        cluster.kill(only);
        cluster.wipe(only);
        cluster.start(only);
        cluster.settle().await;
        let through = if through == only { cluster.settle().await } else { through };
        // It has lost its standing with its disk.
        elect_unclean(cluster, &admin, only).await;
        in_sync(cluster, through, TOPIC, 1).await;
        has_all(cluster, 0, 200).await;
        produce(cluster, 200..300).await;
        has_all(cluster, 0, 300).await;
    });
}

#[test]
fn nothing_is_left_of_a_deleted_topic() {
    run_with(330, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        only_active_left(cluster, &[1, 2, 3]).await;
        assert!(keys(cluster).await.len() > 5);
        admin.delete_topic(TOPIC).await.expect("it is deleted");
        cluster.simulation.sleep(SWEPT).await;
        assert_eq!(keys(cluster).await, ["owner"]);
    });
}

#[test]
fn what_is_too_old_or_deleted_leaves_the_bucket() {
    run_with(331, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[("retention.bytes", "3145728")]).await;
        produce(cluster, 0..600).await;
        only_active_left(cluster, &[1, 2, 3]).await;
        cluster.simulation.sleep(Duration::from_secs(20)).await;
        let start = bound(&admin, OffsetAt::Earliest).await;
        assert!((350..420).contains(&start), "three segments are kept: {start}");
        let from = usize::try_from(start).expect("it is an offset");
        has_all(cluster, from, 600).await;
        let deleted = admin.delete_records(&BTreeMap::from([(partition(), start + 100)])).await;
        assert_eq!(deleted.expect("they are deleted")[&partition()], start + 100);
        cluster.simulation.sleep(SWEPT).await;
        let oldest = objects(cluster, ObjectKind::Segment).await;
        let oldest = oldest.iter().map(|name| name.base).min();
        assert!(oldest.is_some_and(|base| base > start), "{oldest:?}, {start}");
        has_all(cluster, from + 100, 600).await;
    });
}

#[test]
fn without_its_bucket_a_cluster_takes_records_until_its_disks_are_full() {
    let limit = [("klamm.storage.limit.bytes", "12582912")];
    let settings: Vec<(&str, &str)> = SETTINGS.into_iter().chain(limit).collect();
    run_with(340, &settings, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        produce(cluster, 0..600).await;
        has_all(cluster, 0, 600).await;
        let options = ProducerOptions {
            delivery_timeout: Duration::from_secs(5),
            batch_bytes: VALUE,
            ..Default::default()
        };
        let producer = Producer::new(cluster.clients(), options);
        let mut taken = 600;
        let refusal = loop {
            let value = Some(value(taken));
            let record = ProducerRecord { topic: TOPIC.to_owned(), value, ..Default::default() };
            match producer.send(record).await.expect("it is taken").wait().await {
                Ok(_) => taken += 1,
                Err(error) => break error.to_string(),
            }
            assert!(taken < 900, "there is a limit");
        };
        assert!(
            refusal.contains("cannot be uploaded to the bucket: bucket unavailable"),
            "{refusal}"
        );
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        only_active_left(cluster, &[1, 2, 3]).await;
        produce(cluster, taken..taken + 100).await;
        has_all(cluster, 0, taken + 100).await;
        assert_eq!(bound(&admin, OffsetAt::Earliest).await, 0);
    });
}

#[test]
fn a_bucket_that_lets_go_of_nothing_takes_and_gives_as_ever() {
    run_with(341, &SETTINGS, async |cluster| {
        cluster.settle().await;
        cluster.flaws.keeps_all.store(true, Ordering::Relaxed);
        let admin = create(cluster, 3, &[("retention.bytes", "3145728")]).await;
        produce(cluster, 0..300).await;
        cluster.simulation.sleep(SWEPT).await;
        let why = admin.bucket_error().await.expect("they answer").expect("somebody has to know");
        assert!(why.ends_with("nothing may be deleted"), "{why}");
        produce(cluster, 300..600).await;
        only_active_left(cluster, &NODES).await;
        let start = bound(&admin, OffsetAt::Earliest).await;
        has_all(cluster, usize::try_from(start).expect("it is an offset"), 600).await;
        cluster.flaws.keeps_all.store(false, Ordering::Relaxed);
        cluster.simulation.sleep(2 * SWEPT).await;
        nothing_leaked(cluster).await;
    });
}

/// The first offset that one Fetch gives of each topic, in this order, when all are read from their starts.
async fn fetch(cluster: &Cluster, topics: [&'static str; 2], max_bytes: i32) -> [Option<i64>; 2] {
    /// Names topics.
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
    let connection = cluster.connect(1).await.expect("it listens");
    let answer = connection.ask_at(&request, VERSION, TIMEOUT).await.expect("it answers");
    [0, 1].map(|at| {
        let records = answer.responses[at].partitions[0].records.clone()?.into_bytes();
        records.first_chunk().map(|offset| i64::from_be_bytes(*offset))
    })
}

#[test]
fn old_records_keep_nobody_from_new_ones_and_none_is_passed_over() {
    run_with(342, &SETTINGS, async |cluster| {
        let through = cluster.settle().await;
        create_at(cluster, through, 1).await;
        create_on(cluster, through, "news", &[1]).await;
        // A large batch, and smaller ones in the segments behind it.
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let (topic, value) = (TOPIC.to_owned(), Some(vec![7; 300 << 10].into()));
        let large = ProducerRecord { topic, value, ..Default::default() };
        producer.send(large).await.expect("it is taken").wait().await.expect("it is written");
        produce(cluster, 0..200).await;
        topics::produce(cluster, "news", 1).await;
        only_active_left(cluster, &[1]).await;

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
fn a_deleted_key_stays_so_though_the_bucket_is_compacted_with_interruptions() {
    const COMPACTED: [(&str, &str); 4] = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "1000"),
        ("klamm.remote.copy.max.lag.ms", "3000"),
    ];
    // In the end there is room for ten keys at a time.
    for (seed, memory) in [(343, "134217728"), (344, "134217728"), (345, "1")] {
        let memory = [("log.cleaner.dedupe.buffer.size", memory)];
        let settings: Vec<(&str, &str)> = SETTINGS.into_iter().chain(memory).collect();
        run_with(seed, &settings, async |cluster| {
            cluster.settle().await;
            create(cluster, 3, &COMPACTED).await;
            let faults = BucketFaults { refused: 100, answer_lost: 100, ..Default::default() };
            cluster.simulation.set_bucket_faults(faults);
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            // Of forty keys the first half is deleted in the end.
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
                    let sent = producer.send(record).await.expect("it is taken");
                    sent.wait().await.expect("it is written");
                }
                cluster.simulation.sleep(Duration::from_secs(45)).await;
            }
            cluster.simulation.set_bucket_faults(BucketFaults::default());
            cluster.simulation.sleep(2 * SWEPT).await;
            let last: BTreeMap<_, _> =
                read(cluster, 0).await.into_iter().map(|it| (it.key, it.value)).collect();
            let alive = last.into_iter().filter_map(|(key, value)| Some((key?, value?)));
            let expected = (20..40u8).map(|key| (Bytes::from(vec![key]), value(7)));
            assert!(alive.eq(expected), "seed {seed}");
        });
    }
}

/// Where the last segment ends, and what is wrong with those before.
async fn verify(admin: &Admin) -> (i64, Vec<String>) {
    let (mut end, mut damages) = (0, Vec::new());
    while let Some(segment) = admin.verify_segment(&partition(), end).await.expect("it is led") {
        end = segment.next_offset;
        damages.extend(segment.damage);
    }
    (end, damages)
}

#[test]
fn what_has_rotted_in_the_bucket_is_found() {
    run_with(350, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        only_active_left(cluster, &NODES).await;
        let end = bound(&admin, OffsetAt::LatestTiered).await + 1;
        assert_eq!(verify(&admin).await, (end, Vec::new()));
        let bucket = bucket(cluster);
        let segments = keys(cluster).await.into_iter().filter(|key| key.ends_with(".segment"));
        let segments: Vec<String> = segments.collect();
        let object = bucket.get(&segments[0]).await.expect("it is there");
        let mut rotten = object.bytes.to_vec();
        *rotten.last_mut().expect("it is not empty") ^= 1;
        bucket.put(&segments[0], rotten.into(), Condition::None).await.expect("it is replaced");
        bucket.put(&segments[1], object.bytes.slice(..99), Condition::None).await.expect("cut");
        bucket.delete(&segments[2]).await.expect("it is removed");
        let (to, damages) = verify(&admin).await;
        assert_eq!((to, damages.len()), (end, 3), "{damages:?}");
        for (damage, (key, what)) in damages.iter().zip(segments.iter().zip([
            "does not match its checksum",
            "is shorter than its",
            "is missing",
        ])) {
            assert!(damage.contains(key.as_str()) && damage.contains(what), "{damage}");
        }
    });
}

#[test]
fn a_manifest_that_has_rotted_gives_way_to_the_one_before() {
    run_with(352, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        only_active_left(cluster, &NODES).await;
        cluster.simulation.sleep(SWEPT).await;
        let manifests = objects(cluster, ObjectKind::Manifest).await;
        let newest = manifests.iter().max_by_key(|name| (name.epoch, name.id));
        let newest = newest.expect("there is one").to_string();
        let key = keys(cluster).await.into_iter().find(|key| key.ends_with(&newest));
        let (rotten, key) =
            (Bytes::from_static(b"not what was written"), key.expect("it was listed"));
        bucket(cluster).put(&key, rotten, Condition::None).await.expect("it is replaced");
        // Nobody remembers what it said.
        NODES.into_iter().for_each(|id| cluster.kill(id));
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        has_all(cluster, 0, 400).await;
        produce(cluster, 400..600).await;
        only_active_left(cluster, &NODES).await;
        has_all(cluster, 0, 600).await;
    });
}

/// It may be at it as long as the bucket takes to answer.
#[test]
fn what_a_former_leader_writes_late_is_removed() {
    run_with(358, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        let known = keys(cluster).await;
        let segment = known.iter().find(|key| key.ends_with(".segment")).expect("there is one");
        let (head, _) = segment.rsplit_once('-').expect("it has an id");
        let made_ms = u128::try_from(cluster.client.clock.wall_ms()).expect("it is after 1970");
        let late = format!("{head}-{:032x}.manifest", made_ms << 80);
        bucket(cluster).put(&late, Bytes::new(), Condition::None).await.expect("it is written");
        cluster.simulation.sleep(SWEPT).await;
        assert!(!keys(cluster).await.contains(&late));
    });
}
