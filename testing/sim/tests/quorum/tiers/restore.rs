//! Tests of restoring a cluster from its bucket after all disks are lost. A new cluster uses the
//! bucket only if a restore is configured, and otherwise leaves it untouched.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use client::admin::CommittedOffset;
use client::{Producer, ProducerOptions, ProducerRecord, TopicPartition};
use world::bucket::Condition;

use super::bucket::{
    CLEANUP_TIME, SETTINGS, TOPIC, assert_no_orphans, assert_records, bucket, create, keys,
    partition, produce,
};
use crate::cluster::{Cluster, NODES, run_with};
use crate::topics::wait_for_isr;

/// The time within which all records and a metadata snapshot are uploaded.
const SNAPSHOT_TIME: Duration = Duration::from_secs(240);
/// The time within which a possible restore completes.
pub(super) const RESTORE_TIME: Duration = Duration::from_secs(30);
pub(super) const SHORT_COPY_LAG: (&str, &str) = ("klamm.remote.copy.max.lag.ms", "5000");

pub(super) fn lose_all_disks(cluster: &Cluster) {
    NODES.into_iter().for_each(|id| {
        cluster.kill(id);
        cluster.wipe(id);
    });
}

/// Removes the metadata snapshots from the bucket, and returns them.
pub(super) async fn take_snapshots(cluster: &Cluster) -> Vec<(String, Bytes)> {
    let (bucket, mut snapshots) = (bucket(cluster), Vec::new());
    for key in keys(cluster).await.into_iter().filter(|key| key.starts_with("state/")) {
        snapshots.push((key.clone(), bucket.get(&key).await.expect("the object exists").bytes));
        bucket.delete(&key).await.expect("the object is deleted");
    }
    assert!(!snapshots.is_empty(), "a metadata snapshot was uploaded");
    snapshots
}

pub(super) async fn put(cluster: &Cluster, objects: &[(String, Bytes)]) {
    for (key, object) in objects {
        let result = bucket(cluster).put(key, object.clone(), Condition::None).await;
        result.expect("the object is written");
    }
}

/// The bucket is added to an existing cluster. Committed offsets are restored regardless, and
/// partitions keep their replication factor even if the brokers start at different times.
#[test]
fn new_cluster_restores_from_the_bucket() {
    run_with(323, &[], async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("before").await;
        let admin = client::Admin::new(cluster.clients());
        let commit = async |partition: TopicPartition| {
            let committed =
                CommittedOffset { offset: 123, leader_epoch: -1, metadata: String::new() };
            let offsets = BTreeMap::from([(partition, committed)]);
            admin.commit_offsets("readers", &offsets).await.expect("the offset is committed");
        };
        commit(TopicPartition::new("before", 0)).await;
        SETTINGS.into_iter().for_each(|(key, value)| cluster.set(key, value));
        NODES.into_iter().for_each(|id| {
            cluster.kill(id);
            cluster.start(id);
        });
        cluster.wait_until_ready().await;

        create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..300).await;
        commit(partition()).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        lose_all_disks(cluster);
        cluster.set("klamm.tier.restore", "true");
        // All nodes form the quorum, and then one goes down.
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.kill(3);
        cluster.simulation.sleep(2 * RESTORE_TIME).await;
        assert!(cluster.topics(1).await.is_empty(), "the restore waits for the missing broker");
        cluster.start(3);
        let via = cluster.wait_until_ready().await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_records(cluster, 0, 300).await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        let offsets = admin.fetch_offsets("readers").await.expect("the offsets are fetched");
        assert_eq!(offsets.get(&partition()).map(|it| it.offset), Some(123));
        produce(cluster, 300..400).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_records(cluster, 0, 400).await;
    });
}

/// The remaining metadata snapshot is so old that its manifests have been deleted.
#[test]
fn records_uploaded_after_the_last_snapshot_are_restored() {
    run_with(324, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        let old = take_snapshots(cluster).await;
        produce(cluster, 200..500).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        lose_all_disks(cluster);
        take_snapshots(cluster).await;
        put(cluster, &old).await;
        // An unreadable snapshot must not prevent the restore.
        put(cluster, &[("state/9".to_owned(), Bytes::from_static(b"klamm-state 1"))]).await;
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_records(cluster, 0, 500).await;
        produce(cluster, 500..600).await;
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_records(cluster, 0, 600).await;
        assert_no_orphans(cluster).await;
    });
}

#[test]
fn cluster_waiting_for_its_restore_deletes_nothing() {
    run_with(325, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        lose_all_disks(cluster);
        let snapshots = take_snapshots(cluster).await;
        let expected_keys = keys(cluster).await;
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert!(
            admin.purge_deleted_topics().await.is_err(),
            "the cluster does not know its topics yet"
        );
        assert_eq!(keys(cluster).await, expected_keys);
        put(cluster, &snapshots).await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_records(cluster, 0, 200).await;
    });
}

/// The new cluster has the same ID as the old one, but none of its metadata.
#[test]
fn recreated_cluster_leaves_the_bucket_untouched() {
    run_with(326, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        lose_all_disks(cluster);
        let expected_keys = keys(cluster).await;
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert_eq!(keys(cluster).await, expected_keys);
        let error = admin
            .bucket_error()
            .await
            .expect("the brokers respond")
            .expect("the bucket belongs to another incarnation");
        assert!(
            error.contains("recreated elsewhere") && error.contains("klamm.tier.restore"),
            "{error}"
        );
        assert_records(cluster, 0, 200).await;
    });
}

/// The copy starts from an old snapshot, whose manifests may have been deleted.
#[test]
fn read_only_copy_follows_the_bucket_without_changing_it() {
    run_with(327, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..200).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        let old = take_snapshots(cluster).await;
        produce(cluster, 200..500).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        lose_all_disks(cluster);
        let new = take_snapshots(cluster).await;
        put(cluster, &old).await;
        cluster.set("klamm.tier.restore", "read-only");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert!(cluster.topics(1).await.contains(&TOPIC.to_owned()));

        put(cluster, &new).await;
        let expected_keys = keys(cluster).await;
        cluster.simulation.sleep(2 * CLEANUP_TIME).await;
        assert_records(cluster, 0, 500).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        let record = ProducerRecord { topic: TOPIC.to_owned(), ..Default::default() };
        let delivery = producer.send(record).await.expect("the record is queued");
        let error = delivery.wait().await.expect_err("a read-only copy rejects writes").to_string();
        assert!(error.contains("read-only copy"), "{error}");
        assert_eq!(keys(cluster).await, expected_keys);
    });
}

#[test]
fn store_without_conditional_writes_needs_a_confirmed_takeover() {
    run_with(328, &SETTINGS, async |cluster| {
        cluster.bucket_faults.ignores_conditions.store(true, Ordering::Relaxed);
        cluster.wait_until_ready().await;
        create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..100).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        lose_all_disks(cluster);
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(2 * RESTORE_TIME).await;
        assert!(cluster.topics(1).await.is_empty(), "the previous cluster may still be running");
        let owner = bucket(cluster).get("owner").await.expect("the owner object exists").bytes;
        let owner = String::from_utf8(owner.to_vec()).expect("the owner object is UTF-8");
        let incarnation = owner.lines().find_map(|line| line.strip_prefix("lifeId="));
        cluster.set(
            "klamm.tier.takeover",
            incarnation.expect("the owner object has an incarnation").to_owned().leak(),
        );
        NODES.into_iter().for_each(|id| {
            cluster.kill(id);
            cluster.start(id);
        });
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_records(cluster, 0, 100).await;
    });
}

/// Uploads 100 records, loses all disks, and prepares a restore.
async fn upload_and_lose_disks(cluster: &Cluster) {
    cluster.wait_until_ready().await;
    create(cluster, 3, &[SHORT_COPY_LAG]).await;
    produce(cluster, 0..100).await;
    cluster.simulation.sleep(SNAPSHOT_TIME).await;
    lose_all_disks(cluster);
    cluster.set("klamm.tier.restore", "true");
}

/// Starts the brokers, and returns the reason why they do not restore.
async fn restore_error(cluster: &Cluster) -> String {
    NODES.into_iter().for_each(|id| cluster.start(id));
    cluster.simulation.sleep(RESTORE_TIME).await;
    assert!(cluster.topics(1).await.is_empty());
    let error = client::Admin::new(cluster.clients()).bucket_error().await;
    error.expect("the brokers respond").expect("there is a reason")
}

#[test]
fn a_restore_waits_while_a_listing_hides_a_partition() {
    run_with(401, &SETTINGS, async |cluster| {
        upload_and_lose_disks(cluster).await;
        cluster.bucket_faults.hides_partitions.store(true, Ordering::Relaxed);
        let error = restore_error(cluster).await;
        assert!(error.contains("listing omits"), "{error}");
        cluster.bucket_faults.hides_partitions.store(false, Ordering::Relaxed);
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_records(cluster, 0, 100).await;
    });
}

#[test]
fn a_partition_without_manifests_is_restored_empty_only_on_confirmation() {
    run_with(402, &SETTINGS, async |cluster| {
        upload_and_lose_disks(cluster).await;
        for key in keys(cluster).await.iter().filter(|key| key.ends_with(".manifest")) {
            bucket(cluster).delete(key).await.unwrap();
        }
        bucket(cluster).delete(&super::objects::segments(cluster).await[0]).await.unwrap();
        let error = restore_error(cluster).await;
        assert!(error.contains("orders-0 was uploaded up to offset 100"), "{error}");
        let marker = error.split(' ').find(|token| token.ends_with("/lost")).unwrap();
        put(cluster, &[(marker.to_owned(), Bytes::new())]).await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
    });
}

#[test]
fn store_that_rejects_every_etag_needs_a_confirmed_takeover() {
    run_with(403, &SETTINGS, async |cluster| {
        cluster.bucket_faults.rejects_tags.store(true, Ordering::Relaxed);
        upload_and_lose_disks(cluster).await;
        let error = restore_error(cluster).await.leak();
        cluster.set("klamm.tier.takeover", error.split_once("klamm.tier.takeover=").unwrap().1);
        for id in NODES {
            cluster.kill(id);
            cluster.start(id);
        }
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_records(cluster, 0, 100).await;
    });
}

#[test]
fn restore_recovers_acls_but_no_credentials_and_requires_an_authorizer() {
    use client::admin::{AclFilter, Operation, ResourceType};

    use crate::security::{AUTHORIZER, allow, set_password};
    run_with(551, &[&SETTINGS[..], &AUTHORIZER].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[SHORT_COPY_LAG]).await;
        let acl = allow(cluster, Operation::Read, ResourceType::Topic, TOPIC).await;
        set_password(cluster, "app", auth::sasl::scram::Hash::Sha512, "secret").await;
        cluster.simulation.sleep(Duration::from_secs(70)).await;
        let snapshots = take_snapshots(cluster).await;
        assert!(
            snapshots.iter().all(|(_, bytes)| !String::from_utf8_lossy(bytes).contains("canary"))
        );
        put(cluster, &snapshots).await;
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
            cluster.wait_until_ready().await;
            cluster.simulation.sleep(RESTORE_TIME).await;
            assert_eq!(cluster.topics(1).await.is_empty(), !is_secured);
        }
        assert_eq!(admin.describe_acls(&AclFilter::default()).await.unwrap(), [acl]);
    });
}

#[test]
fn a_restore_has_recent_dead_letters_and_deletions() {
    run_with(8106, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("erased").await;
        let admin = create(cluster, 3, &[("errors.deadletterqueue.group.enable", "true")]).await;
        produce(cluster, 0..1).await;
        cluster.simulation.sleep(Duration::from_secs(70)).await;
        admin.delete_topic("erased").await.unwrap();
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        super::owners::restore(cluster).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
        assert_records(cluster, 0, 1).await;
    });
}
