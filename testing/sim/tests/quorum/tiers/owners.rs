//! Tests of restoring from a prefix that has had several owners.

use std::time::Duration;

use super::bucket::{SETTINGS, TOPIC, alter, assert_records, bucket, create, keys, produce};
use super::restore::{RESTORE_TIME, SHORT_COPY_LAG, lose_all_disks, put, take_snapshots};
use crate::cluster::{Cluster, NODES, run_with};

/// The time within which changed metadata is uploaded.
const SNAPSHOT_TIME: Duration = Duration::from_secs(70);

async fn start_empty(cluster: &Cluster) {
    lose_all_disks(cluster);
    NODES.into_iter().for_each(|id| cluster.start(id));
    cluster.wait_until_ready().await;
}

/// Runs a cluster whose metadata has a higher version than a new one's.
async fn run_previous_owner(cluster: &Cluster) {
    cluster.wait_until_ready().await;
    cluster.create("trial").await;
    let admin = create(cluster, 3, &[]).await;
    for number in 0..50 {
        alter(&admin, &[("retention.ms", &format!("1000000{number}"))]).await;
    }
    cluster.simulation.sleep(SNAPSHOT_TIME).await;
}

async fn run_next_owner(cluster: &Cluster) {
    start_empty(cluster).await;
    bucket(cluster).delete("owner").await.expect("the owner is deleted");
    create(cluster, 3, &[SHORT_COPY_LAG]).await;
    produce(cluster, 0..10).await;
    cluster.simulation.sleep(SNAPSHOT_TIME).await;
}

pub(super) async fn restore(cluster: &Cluster) {
    cluster.set("klamm.tier.restore", "true");
    start_empty(cluster).await;
    cluster.simulation.sleep(RESTORE_TIME).await;
}

#[test]
fn cluster_on_a_reused_prefix_is_restored_and_keeps_the_old_metadata() {
    run_with(8101, &SETTINGS, async |cluster| {
        run_previous_owner(cluster).await;
        cluster.set("klamm.cluster.id", "c2Vjb25kLWNsdXN0ZXItMQ");
        run_next_owner(cluster).await;
        restore(cluster).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
        assert_records(cluster, 0, 10).await;
        assert!(keys(cluster).await.iter().any(|key| key.starts_with("previous-state/")));
    });
}

/// Both clusters have the same ID, and the old snapshots stay where they were.
#[test]
fn only_the_owner_decides_between_two_histories() {
    run_with(8102, &SETTINGS, async |cluster| {
        run_previous_owner(cluster).await;
        let old = take_snapshots(cluster).await;
        run_next_owner(cluster).await;
        put(cluster, &old).await;
        let owner = bucket(cluster).get("owner").await.unwrap().bytes;
        bucket(cluster).delete("owner").await.unwrap();
        restore(cluster).await;
        assert_eq!(cluster.topics(1).await, [""; 0]);
        put(cluster, &[("owner".to_owned(), owner)]).await;
        cluster.simulation.sleep(RESTORE_TIME).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
        assert_records(cluster, 0, 10).await;
    });
}

#[test]
fn restored_cluster_does_not_take_the_bucket_a_second_time() {
    run_with(8103, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        admin.check_restore().await.unwrap();
        let original = bucket(cluster).get("owner").await.unwrap().bytes;
        restore(cluster).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
        put(cluster, &[("owner".to_owned(), original.clone())]).await;
        admin.check_restore().await.unwrap();
        assert_eq!(bucket(cluster).get("owner").await.unwrap().bytes, original);
    });
}

#[test]
fn replaced_cluster_does_not_claim_a_bucket_that_has_lost_its_owner() {
    run_with(8105, &SETTINGS, async |cluster| {
        let swap_disks = async || {
            for id in NODES {
                cluster.kill(id);
                cluster.swap_disk(id);
            }
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.wait_until_ready().await;
            cluster.simulation.sleep(SNAPSHOT_TIME).await;
        };
        cluster.wait_until_ready().await;
        create(cluster, 3, &[SHORT_COPY_LAG]).await;
        produce(cluster, 0..10).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;
        cluster.set("klamm.tier.restore", "true");
        swap_disks().await;
        produce(cluster, 10..20).await;
        cluster.simulation.sleep(SNAPSHOT_TIME).await;

        NODES.into_iter().for_each(|id| cluster.kill(id));
        bucket(cluster).delete("owner").await.unwrap();
        let objects = keys(cluster).await;
        swap_disks().await;
        assert_eq!(keys(cluster).await, objects);

        swap_disks().await;
        bucket(cluster).get("owner").await.expect("the restored cluster claims the bucket again");
        assert_records(cluster, 0, 20).await;
    });
}

#[test]
fn restore_waits_for_the_old_default_retention() {
    run_with(8104, &SETTINGS, async |cluster| {
        cluster.set("log.retention.ms", "-1");
        start_empty(cluster).await;
        let admin = create(cluster, 3, &[]).await;
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        admin.check_restore().await.unwrap();
        cluster.unset("log.retention.ms");
        restore(cluster).await;
        assert_eq!(cluster.topics(1).await, [""; 0]);
        assert!(
            format!("{:?}", admin.check_restore().await.unwrap().restore)
                .contains("log.retention.ms=-1")
        );
        cluster.set("log.retention.ms", "-1");
        restore(cluster).await;
        assert_eq!(cluster.topics(1).await, [TOPIC]);
    });
}
