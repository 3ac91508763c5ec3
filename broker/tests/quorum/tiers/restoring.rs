//! What is in the bucket outlives all disks: a new cluster goes on with it, if a person wants that, and leaves it alone otherwise.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use client::admin::Committed;
use client::{Producer, ProducerOptions, ProducerRecord, TopicPartition};
use world::bucket::Condition;

use super::bucket::{
    SETTINGS, SWEPT, TOPIC, bucket, create, has_all, keys, nothing_leaked, partition, produce,
};
use crate::cluster::{Cluster, NODES, run_with};
use crate::topics::in_sync;

/// All is copied after this time, and noted.
const NOTED: Duration = Duration::from_secs(240);
/// A cluster that can go on with what is there has done so.
const RESTORED: Duration = Duration::from_secs(30);
const SOON: (&str, &str) = ("klamm.remote.copy.max.lag.ms", "5000");

fn lose_all_disks(cluster: &Cluster) {
    NODES.into_iter().for_each(|id| {
        cluster.kill(id);
        cluster.wipe(id);
    });
}

/// Takes the cluster's states out of the bucket.
async fn take_states(cluster: &Cluster) -> Vec<(String, Bytes)> {
    let (bucket, mut taken) = (bucket(cluster), Vec::new());
    for key in keys(cluster).await.into_iter().filter(|key| key.starts_with("state/")) {
        taken.push((key.clone(), bucket.get(&key).await.expect("it is there").bytes));
        bucket.delete(&key).await.expect("it is removed");
    }
    assert!(!taken.is_empty(), "it was noted");
    taken
}

async fn put(cluster: &Cluster, objects: &[(String, Bytes)]) {
    for (key, object) in objects {
        let written = bucket(cluster).put(key, object.clone(), Condition::None).await;
        written.expect("it is written");
    }
}

/// The cluster is older than its bucket. What groups have read comes back all the same, and partitions have as many replicas as
/// before though the brokers do not come together.
#[test]
fn a_new_cluster_goes_on_with_what_is_in_the_bucket() {
    run_with(323, &[], async |cluster| {
        cluster.settle().await;
        cluster.create("before").await;
        let admin = client::Admin::new(cluster.clients());
        let commit = async |partition: TopicPartition| {
            let committed = Committed { offset: 123, leader_epoch: -1, metadata: String::new() };
            let offsets = BTreeMap::from([(partition, committed)]);
            admin.commit_offsets("readers", &offsets).await.expect("it is committed");
        };
        commit(TopicPartition::new("before", 0)).await;
        SETTINGS.into_iter().for_each(|(key, value)| cluster.set(key, value));
        NODES.into_iter().for_each(|id| {
            cluster.kill(id);
            cluster.start(id);
        });
        cluster.settle().await;

        create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..300).await;
        commit(partition()).await;
        cluster.simulation.sleep(NOTED).await;
        lose_all_disks(cluster);
        cluster.set("klamm.tier.restore", "true");
        // They form a quorum together, and then one is missed.
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        cluster.kill(3);
        cluster.simulation.sleep(2 * RESTORED).await;
        assert!(cluster.topics(1).await.is_empty(), "one broker is missing");
        cluster.start(3);
        let through = cluster.settle().await;
        cluster.simulation.sleep(RESTORED).await;
        has_all(cluster, 0, 300).await;
        in_sync(cluster, through, TOPIC, 3).await;
        let found = admin.fetch_offsets("readers").await.expect("it is known");
        assert_eq!(found.get(&partition()).map(|it| it.offset), Some(123));
        produce(cluster, 300..400).await;
        cluster.simulation.sleep(SWEPT).await;
        has_all(cluster, 0, 400).await;
    });
}

/// The state that is left is so old that its manifests are gone.
#[test]
fn what_was_copied_after_the_last_state_comes_back_as_well() {
    run_with(324, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(NOTED).await;
        let old = take_states(cluster).await;
        produce(cluster, 200..500).await;
        cluster.simulation.sleep(NOTED).await;
        lose_all_disks(cluster);
        take_states(cluster).await;
        put(cluster, &old).await;
        // One that cannot be read is no reason to give up.
        put(cluster, &[("state/9".to_owned(), Bytes::from_static(b"klamm-state 1"))]).await;
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        cluster.simulation.sleep(RESTORED).await;
        has_all(cluster, 0, 500).await;
        produce(cluster, 500..600).await;
        cluster.simulation.sleep(SWEPT).await;
        has_all(cluster, 0, 600).await;
        nothing_leaked(cluster).await;
    });
}

#[test]
fn a_cluster_that_waits_for_its_restore_removes_nothing() {
    run_with(325, &SETTINGS, async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(NOTED).await;
        lose_all_disks(cluster);
        let states = take_states(cluster).await;
        let known = keys(cluster).await;
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        cluster.simulation.sleep(2 * SWEPT).await;
        assert!(admin.sweep_deleted_topics().await.is_err(), "it does not know yet what it needs");
        assert_eq!(keys(cluster).await, known);
        put(cluster, &states).await;
        cluster.simulation.sleep(RESTORED).await;
        has_all(cluster, 0, 200).await;
    });
}

/// It has the id of the earlier one, and knows nothing of it.
#[test]
fn a_cluster_that_is_formed_anew_leaves_the_bucket_alone() {
    run_with(326, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(NOTED).await;
        lose_all_disks(cluster);
        let known = keys(cluster).await;
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        let admin = create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(2 * SWEPT).await;
        assert_eq!(keys(cluster).await, known);
        let why = admin.bucket_error().await.expect("they answer").expect("it is another's");
        assert!(why.contains("recreated elsewhere") && why.contains("klamm.tier.restore"), "{why}");
        has_all(cluster, 0, 200).await;
    });
}

/// What it shows at first is old, and its manifests may be gone.
#[test]
fn a_read_only_copy_follows_what_is_there_and_changes_nothing() {
    run_with(327, &SETTINGS, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(NOTED).await;
        let old = take_states(cluster).await;
        produce(cluster, 200..500).await;
        cluster.simulation.sleep(NOTED).await;
        lose_all_disks(cluster);
        let new = take_states(cluster).await;
        put(cluster, &old).await;
        cluster.set("klamm.tier.restore", "read-only");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        cluster.simulation.sleep(RESTORED).await;
        assert!(cluster.topics(1).await.contains(&TOPIC.to_owned()));

        put(cluster, &new).await;
        let known = keys(cluster).await;
        cluster.simulation.sleep(2 * SWEPT).await;
        has_all(cluster, 0, 500).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let record = ProducerRecord { topic: TOPIC.to_owned(), ..Default::default() };
        let sent = producer.send(record).await.expect("it is taken");
        let refusal = sent.wait().await.expect_err("nobody writes there").to_string();
        assert!(refusal.contains("read-only copy"), "{refusal}");
        assert_eq!(keys(cluster).await, known);
    });
}

#[test]
fn where_conditions_are_passed_over_somebody_has_to_say_that_the_former_cluster_has_ended() {
    run_with(328, &SETTINGS, async |cluster| {
        cluster.flaws.has_no_conditions.store(true, Ordering::Relaxed);
        cluster.settle().await;
        create(cluster, 3, &[SOON]).await;
        produce(cluster, 0..100).await;
        cluster.simulation.sleep(NOTED).await;
        lose_all_disks(cluster);
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.settle().await;
        cluster.simulation.sleep(2 * RESTORED).await;
        assert!(cluster.topics(1).await.is_empty(), "the other one may live on");
        let owner = bucket(cluster).get("owner").await.expect("it is there").bytes;
        let owner = String::from_utf8(owner.to_vec()).expect("it is text");
        let life = owner.lines().find_map(|line| line.strip_prefix("lifeId="));
        cluster.set("klamm.tier.takeover", life.expect("it has one").to_owned().leak());
        NODES.into_iter().for_each(|id| {
            cluster.kill(id);
            cluster.start(id);
        });
        cluster.settle().await;
        cluster.simulation.sleep(RESTORED).await;
        has_all(cluster, 0, 100).await;
    });
}

/// Uploads 100 records, loses all disks, and prepares a restore.
async fn upload_and_lose_disks(cluster: &Cluster) {
    cluster.settle().await;
    create(cluster, 3, &[SOON]).await;
    produce(cluster, 0..100).await;
    cluster.simulation.sleep(NOTED).await;
    lose_all_disks(cluster);
    cluster.set("klamm.tier.restore", "true");
}

/// Starts the brokers; returns why they restore nothing.
async fn refusal(cluster: &Cluster) -> String {
    NODES.into_iter().for_each(|id| cluster.start(id));
    cluster.simulation.sleep(RESTORED).await;
    assert!(cluster.topics(1).await.is_empty());
    let why = client::Admin::new(cluster.clients()).bucket_error().await;
    why.expect("they answer").expect("there is a reason")
}

#[test]
fn a_restore_waits_while_a_listing_hides_a_partition() {
    run_with(401, &SETTINGS, async |cluster| {
        upload_and_lose_disks(cluster).await;
        cluster.flaws.hides_partitions.store(true, Ordering::Relaxed);
        let why = refusal(cluster).await;
        assert!(why.contains("listing omits"), "{why}");
        cluster.flaws.hides_partitions.store(false, Ordering::Relaxed);
        cluster.simulation.sleep(SWEPT).await;
        has_all(cluster, 0, 100).await;
    });
}

#[test]
fn a_partition_without_manifests_is_restored_empty_only_on_confirmation() {
    run_with(402, &SETTINGS, async |cluster| {
        upload_and_lose_disks(cluster).await;
        for key in keys(cluster).await.iter().filter(|key| key.ends_with(".manifest")) {
            bucket(cluster).delete(key).await.unwrap();
        }
        let why = refusal(cluster).await;
        assert!(why.contains("orders-0 was uploaded up to offset 100"), "{why}");
        let marker = why.split(' ').find(|word| word.ends_with("/lost")).unwrap();
        put(cluster, &[(marker.to_owned(), Bytes::new())]).await;
        cluster.simulation.sleep(RESTORED).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
    });
}

#[test]
fn a_store_that_rejects_every_etag_is_taken_over_on_confirmation() {
    run_with(403, &SETTINGS, async |cluster| {
        cluster.flaws.rejects_tags.store(true, Ordering::Relaxed);
        upload_and_lose_disks(cluster).await;
        let why = refusal(cluster).await.leak();
        cluster.set("klamm.tier.takeover", why.split_once("klamm.tier.takeover=").unwrap().1);
        for id in NODES {
            cluster.kill(id);
            cluster.start(id);
        }
        cluster.simulation.sleep(RESTORED).await;
        has_all(cluster, 0, 100).await;
    });
}

#[test]
fn a_restore_brings_back_acls_but_no_credentials_and_never_comes_up_open() {
    use client::admin::{AclFilter, Operation, ResourceType};

    use crate::security::{AUTHORIZER, allow, set_password};
    run_with(551, &[&SETTINGS[..], &AUTHORIZER].concat(), async |cluster| {
        cluster.settle().await;
        let admin = create(cluster, 3, &[SOON]).await;
        let acl = allow(cluster, Operation::Read, ResourceType::Topic, TOPIC).await;
        set_password(cluster, "app", auth::sasl::scram::Hash::Sha512, "secret").await;
        cluster.simulation.sleep(Duration::from_secs(70)).await;
        let states = take_states(cluster).await;
        assert!(states.iter().all(|(_, bytes)| !String::from_utf8_lossy(bytes).contains("canary")));
        put(cluster, &states).await;
        cluster.set("klamm.tier.restore", "true");
        for is_secured in [false, true] {
            lose_all_disks(cluster);
            for (key, value) in AUTHORIZER {
                match is_secured {
                    true => cluster.set(key, value),
                    false => cluster.unset(key),
                }
            }
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.settle().await;
            cluster.simulation.sleep(RESTORED).await;
            assert_eq!(cluster.topics(1).await.is_empty(), !is_secured);
        }
        assert_eq!(admin.describe_acls(&AclFilter::default()).await.unwrap(), [acl]);
    });
}
