//! Tests of starts from snapshots, and of what a starting node reports. The simulator's workload
//! `copies` varies the timing and adds clones.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use broker::{Recovery, RecoveryKind};
use bytes::Bytes;
use client::Admin;
use client::admin::{ConfigResource, OffsetSpec};
use engine::tier::ObjectKind;
use wire::{DescribeBrokersRequest, Tag, TaggedFields};
use world::bucket::Condition;
use world::simulated::BucketFaults;

use crate::cluster::{Cluster, DATA_DIR, NODES, TIMEOUT, run_with};
use crate::tiers::bucket::{
    CLEANUP_TIME, MINIMAL_LOCAL_RETENTION, SETTINGS, TOPIC, alter, assert_records, bucket, create,
    keys, list_offset, objects, produce,
};

const PROMPT_UPLOADS: [(&str, &str); 1] = [("klamm.remote.copy.max.lag.ms", "2000")];
/// A new cluster has claimed its bucket within this time. An earlier snapshot has another history.
const BUCKET_CLAIM_SECONDS: u64 = 3;

async fn sleep(cluster: &Cluster, seconds: u64) {
    cluster.simulation.sleep(Duration::from_secs(seconds)).await;
}

/// Creates a tiered topic with one uploaded record.
async fn create_later_topic(cluster: &Cluster, admin: &Admin) {
    let configs = MINIMAL_LOCAL_RETENTION.iter().chain(&PROMPT_UPLOADS);
    let topic = client::admin::NewTopic {
        name: "later".to_owned(),
        partitions: Some(1),
        replicas: Some(3),
        configs: configs.map(|(key, value)| (key.to_string(), value.to_string())).collect(),
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
    let producer = client::Producer::new(cluster.clients(), client::ProducerOptions::default());
    let record = client::ProducerRecord { topic: topic.name, ..Default::default() };
    producer.send(record).await.expect("it is queued").wait().await.expect("it is acknowledged");
}

/// Returns the disks' stamps in the bucket.
async fn stamps(cluster: &Cluster) -> BTreeMap<String, Bytes> {
    let mut stamps = BTreeMap::new();
    for key in keys(cluster).await.into_iter().filter(|key| key.starts_with("disks/")) {
        let object = bucket(cluster).get(&key).await.expect("the object exists");
        stamps.insert(key, object.bytes);
    }
    stamps
}

async fn put_all(cluster: &Cluster, objects: &BTreeMap<String, Bytes>) {
    for (key, bytes) in objects {
        bucket(cluster).put(key, bytes.clone(), Condition::None).await.expect("it is stored");
    }
}

async fn readiness(cluster: &Cluster, id: i32) -> String {
    let host = cluster.host(id).address().to_string();
    let stream = cluster.client.net.connect(&host, 9644).await.expect("it is listening");
    client::http::get(stream, &host, "/readyz").await.expect("it responds").into_body()
}

#[test]
fn one_voter_from_a_snapshot_rejoins_as_a_new_disk() {
    // The first snapshot is too recent for its stamp to show it.
    for (seed, age_seconds) in [(1, 0), (2, 5)] {
        run_with(seed, &[], async |cluster| {
            let id = cluster.wait_until_ready().await % 3 + 1;
            sleep(cluster, 3).await;
            let (disk, directory) =
                (cluster.simulation.disk(cluster.host(id)), cluster.directory(id));
            let snapshot = disk.snapshot();
            cluster.create("later").await;
            cluster.wait_for_topics(id, &["later".to_owned()]).await;
            sleep(cluster, age_seconds).await;
            // The second time, the other nodes know only the disk that has replaced it.
            for _ in 0..2 {
                cluster.kill(id);
                disk.restore(&snapshot);
                cluster.start(id);
                let has_exited = |it: &Cluster| it.start_failure(id).is_some();
                cluster.wait_until(Duration::from_secs(10), "it restarts", has_exited).await;
                let reason = cluster.start_failure(id).expect("it has exited");
                assert!(reason.contains("rejoins as with a new disk"), "{reason}");
                cluster.start(id);
                cluster.wait_until_ready().await;
                cluster.wait_for_topics(id, &["later".to_owned()]).await;
                assert_ne!(cluster.directory(id), directory);
                sleep(cluster, 10).await;
            }
        });
    }
}

/// The node with the older snapshot registers last, so it is the last member of the ISR.
#[test]
fn cluster_with_one_older_snapshot_starts_with_the_best_logs() {
    for (seed, older) in [(1, 1), (2, 2), (3, 3)] {
        run_with(seed, &SETTINGS, async |cluster| {
            cluster.wait_until_ready().await;
            create(cluster, 3, &[]).await;
            produce(cluster, 0..50).await;
            sleep(cluster, BUCKET_CLAIM_SECONDS).await;
            let disk = cluster.simulation.disk(cluster.host(older));
            let older_snapshot = disk.snapshot();
            produce(cluster, 50..100).await;
            sleep(cluster, 5).await;
            cluster.restore(&cluster.snapshots());
            disk.restore(&older_snapshot);
            NODES.into_iter().for_each(|id| cluster.start(id));
            let has_exited = |it: &Cluster| it.start_failure(older).is_some();
            cluster.wait_until(Duration::from_secs(10), "it restarts", has_exited).await;
            sleep(cluster, 1).await;
            cluster.start(older);
            cluster.wait_until_ready().await;
            sleep(cluster, 10).await;
            assert_records(cluster, 0, 100).await;
        });
    }
}

#[test]
fn second_restore_of_the_same_snapshots_stops_until_the_command_is_repeated() {
    run_with(4, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &PROMPT_UPLOADS).await;
        produce(cluster, 0..100).await;
        sleep(cluster, BUCKET_CLAIM_SECONDS).await;
        let snapshots = cluster.snapshots();
        sleep(cluster, 60).await;
        cluster.restore(&snapshots);
        cluster.recover_from_snapshots().await;
        produce(cluster, 100..200).await;
        sleep(cluster, 60).await;
        cluster.restore(&snapshots);
        cluster.accept_snapshots();
        cluster.start(1);
        let has_exited = |it: &Cluster| it.start_failure(1).is_some();
        cluster.wait_until(Duration::from_secs(10), "it stops", has_exited).await;
        let reason = cluster.start_failure(1).expect("it has exited");
        assert!(reason.contains("runs needed: 1"), "{reason}");
        cluster.recover_from_snapshots().await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_records(cluster, 0, 200).await;
    });
}

#[test]
fn cluster_from_old_snapshots_stops_and_its_recovery_takes_back_the_bucket() {
    run_with(3, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[PROMPT_UPLOADS[0], ("retention.ms", "150000")]).await;
        produce(cluster, 0..100).await;
        sleep(cluster, BUCKET_CLAIM_SECONDS).await;
        let snapshots = cluster.snapshots();
        alter(&admin, &[("retention.ms", "-1")]).await;
        produce(cluster, 100..200).await;
        create_later_topic(cluster, &admin).await;
        sleep(cluster, 200).await;
        cluster.restore(&snapshots);
        let before = keys(cluster).await;
        // A crash loop does not wear the refusal out.
        for _ in 0..12 {
            NODES.into_iter().for_each(|id| cluster.start(id));
            sleep(cluster, 8).await;
            let refusal = NODES.into_iter().find_map(|id| cluster.start_failure(id));
            let refusal = refusal.expect("a node has stopped");
            assert!(refusal.contains("`klamm cluster recover --from-snapshot"), "{refusal}");
            assert!(NODES.into_iter().all(|id| !cluster.is_serving(id)));
            NODES.into_iter().for_each(|id| cluster.kill(id));
        }
        assert_eq!(keys(cluster).await, before);
        cluster.recover_from_snapshots().await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_records(cluster, 0, 200).await;
        let admin = Admin::new(cluster.clients());
        let later = [client::TopicPartition::new("later", 0)].into();
        let ends = admin.offsets_or_end(OffsetSpec::Latest, &later, client::Isolation::Uncommitted);
        assert_eq!(ends.await.expect("it has a leader").into_values().collect::<Vec<_>>(), [1]);
        let settings = admin.describe_configs(&ConfigResource::Topic(TOPIC.into()), false).await;
        let retention =
            settings.expect("it exists").into_iter().find(|(name, _)| name == "retention.ms");
        assert_eq!(retention.and_then(|(_, it)| it.value).as_deref(), Some("-1"));
    });
}

/// The test plays the original, which the copy cannot reach.
#[test]
fn copy_that_is_newer_than_the_stamps_writes_nothing_until_its_original_shows() {
    run_with(6, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &PROMPT_UPLOADS).await;
        produce(cluster, 0..100).await;
        sleep(cluster, 40).await;
        let (snapshots, earlier) = (cluster.snapshots(), stamps(cluster).await);
        sleep(cluster, 40).await;
        let later = stamps(cluster).await;
        cluster.restore(&snapshots);
        put_all(cluster, &earlier).await;
        let before = keys(cluster).await;
        // A restart does not end the wait.
        for records in [100..200, 200..300] {
            NODES.into_iter().for_each(|id| cluster.kill(id));
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.wait_until_ready().await;
            produce(cluster, records).await;
            sleep(cluster, 20).await;
        }
        assert_eq!(stamps(cluster).await, earlier, "a restarting original would stop");
        put_all(cluster, &later).await;
        sleep(cluster, 30).await;
        assert!(NODES.into_iter().all(|id| !cluster.is_serving(id)));
        assert_eq!(keys(cluster).await, before);
        cluster.kill(1);
        cluster.start(1);
        sleep(cluster, 1).await;
        let reason = cluster.start_failure(1).expect("it has exited");
        assert!(reason.contains("is a copy of a disk that is in use"), "{reason}");
    });
}

#[test]
fn recovery_sets_aside_the_records_that_were_written_during_a_bucket_outage() {
    run_with(7, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 1, &PROMPT_UPLOADS).await;
        produce(cluster, 0..100).await;
        sleep(cluster, 10).await;
        let snapshots = cluster.snapshots();
        produce(cluster, 100..200).await;
        sleep(cluster, 10).await;
        cluster.restore(&snapshots);
        // Without a bucket, the nodes see no stamp and upload nothing.
        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        produce(cluster, 1000..1030).await;
        cluster.accept_snapshots();
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        cluster.recover_from_snapshots().await;
        sleep(cluster, 10).await;
        assert_records(cluster, 0, 200).await;
        let is_kept = |id| {
            let files = cluster.simulation.disk(cluster.host(id)).files();
            files.iter().any(|(path, bytes)| {
                let path = path.to_string_lossy();
                path.contains("-stray/") && path.ends_with(".log") && *bytes > 0
            })
        };
        assert!(NODES.into_iter().any(is_kept));
    });
}

/// Depending on the seed, a node elects itself before or after it hears of the last recovery.
#[test]
fn nodes_that_were_all_recovered_say_so_until_one_is_recovered_again() {
    for seed in 0..10 {
        run_with(seed, &[("klamm.http.listener", ":9644")], async |cluster| {
            cluster.wait_until_ready().await;
            for id in NODES {
                cluster.kill(id);
                let world = cluster.simulation.world(cluster.host(id));
                let recovery =
                    Recovery::open(&world, Path::new(DATA_DIR)).expect("it has metadata");
                recovery.execute(RecoveryKind::Snapshots).expect("it is recovered");
            }
            for id in NODES {
                cluster.start(id);
                sleep(cluster, 5).await;
            }
            for id in NODES {
                let page = readiness(cluster, id).await;
                assert!(page.contains("recovered independently"), "{page}");
            }
            cluster.recover_from_snapshots().await;
        });
    }
}

/// The bucket's stamps are up to half a minute old, and a backup of 0.3.0 has none.
#[test]
fn uploads_after_an_unrecognized_snapshot_stay_in_the_bucket() {
    run_with(4, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &PROMPT_UPLOADS).await;
        produce(cluster, 0..100).await;
        sleep(cluster, 10).await;
        let (snapshots, older) = (cluster.snapshots(), objects(cluster, ObjectKind::Segment).await);
        produce(cluster, 100..200).await;
        create_later_topic(cluster, &admin).await;
        sleep(cluster, 10).await;
        cluster.restore(&snapshots);
        for key in keys(cluster).await.iter().filter(|key| key.starts_with("disks/")) {
            bucket(cluster).delete(key).await.expect("the object is deleted");
        }
        let uploaded = objects(cluster, ObjectKind::Segment).await;
        assert!(uploaded.len() > older.len() + 1);
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        assert_eq!(list_offset(&Admin::new(cluster.clients()), OffsetSpec::Latest).await, 100);
        // The log then reaches the same offsets with other records.
        produce(cluster, 1000..1200).await;
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        let remaining = objects(cluster, ObjectKind::Segment).await;
        assert!(uploaded.iter().all(|name| remaining.contains(name)), "{uploaded:?} {remaining:?}");
    });
}

#[test]
fn starting_node_tells_its_probe_and_doctor_what_it_waits_for() {
    run_with(5, &[("klamm.http.listener", ":9644")], async |cluster| {
        cluster.wait_until_ready().await;
        NODES.into_iter().for_each(|id| cluster.kill(id));
        cluster.start(1);
        sleep(cluster, 3).await;
        let expected =
            "starting: waiting for a leader of the metadata quorum: no response from voters 2, 3";
        assert_eq!(readiness(cluster, 1).await.trim_end(), expected);
        let unknown = TaggedFields::flag(Tag::StartupWait);
        let request = DescribeBrokersRequest { unknown, ..Default::default() };
        let connection = cluster.connect(1).await.expect("it is listening");
        let response = connection.send(&request, TIMEOUT).await.expect("it responds");
        assert_eq!(response.error_message.as_deref(), Some(expected));
    });
}
