//! Tests of starts from snapshots, and of what a starting node reports. The simulator's workload
//! `copies` varies the timing and adds clones.

use std::time::Duration;

use client::Admin;
use client::admin::{ConfigResource, OffsetSpec};
use engine::tier::ObjectKind;
use wire::{DescribeBrokersRequest, Tag, TaggedFields};

use crate::cluster::{Cluster, NODES, TIMEOUT, run_with};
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
        let host = cluster.host(1).address().to_string();
        let stream = cluster.client.net.connect(&host, 9644).await.expect("it is listening");
        let page = client::http::get(stream, &host, "/readyz").await.expect("it responds");
        assert_eq!(page.into_body().trim_end(), expected);
        let unknown = TaggedFields::flag(Tag::StartupWait);
        let request = DescribeBrokersRequest { unknown, ..Default::default() };
        let connection = cluster.connect(1).await.expect("it is listening");
        let response = connection.send(&request, TIMEOUT).await.expect("it responds");
        assert_eq!(response.error_message.as_deref(), Some(expected));
    });
}
