//! Tests of when a deleted topic is erased.

use engine::tier::ObjectKind;
use world::simulated::BucketFaults;

use super::*;
use crate::cluster::{NODES, run_with};
use crate::tiers::bucket::{
    CLEANUP_TIME, SETTINGS, TOPIC, assert_records, create, local_segments, objects, produce,
    wait_for_local_deletion,
};
use crate::topics::create_on;

#[test]
fn deadline_erases_the_topic_from_disks_and_bucket() {
    run_with(8320, &[&SETTINGS[..], &[(ONE_DAY.0, "30000")]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..80).await;
        wait_for_local_deletion(cluster, &NODES).await;
        let id = delete(cluster, TOPIC).await;
        sleep_secs(cluster, 25).await;
        assert_eq!(deleted_ids(&admin).await, [id]);
        cluster.kill(3);
        sleep_secs(cluster, 20).await;
        assert_eq!(deleted_ids(&admin).await, []);
        cluster.start(3);
        cluster.simulation.sleep(CLEANUP_TIME).await;
        assert_eq!(objects(cluster, ObjectKind::Segment).await, []);
        assert!(NODES.iter().all(|id| local_segments(cluster, *id).is_empty()));
    });
}

#[test]
fn disk_pressure_purges_the_oldest_topic_before_a_write_is_refused() {
    let settings = [
        ONE_DAY,
        ("klamm.storage.limit.bytes", "4194304"),
        ("klamm.http.listener", "{address}:9644"),
    ];
    run_with(8321, &settings, async |cluster| {
        let controller = cluster.wait_until_ready().await;
        let mut ids = Vec::new();
        // The limit is 256 records.
        for count in [120, 40] {
            create_on(cluster, controller, TOPIC, &NODES).await;
            produce(cluster, 0..count).await;
            ids.push(delete(cluster, TOPIC).await);
        }
        create_on(cluster, controller, TOPIC, &NODES).await;
        produce(cluster, 0..150).await;
        sleep_secs(cluster, 10).await;
        assert_eq!(deleted_ids(&Admin::new(cluster.clients())).await, ids[1..]);
        assert!(
            cluster
                .metrics(controller)
                .await
                .contains("klamm_deleted_topics_purged_early_total 1\n")
        );
        let page = cluster.metrics(1).await;
        let mut errors =
            page.lines().filter(|it| it.starts_with(r#"klamm_request_errors_total{api="Produce""#));
        assert_eq!(errors.find(|line| !line.ends_with(" 0")), None);
        undelete(cluster, ids[1], TOPIC).await;
        assert_records(cluster, 0, 40).await;
    });
}

#[test]
fn a_restart_in_a_short_bucket_outage_purges_nothing() {
    let limit = ("klamm.storage.limit.bytes", "8388608");
    run_with(8322, &[&SETTINGS[..], &[ONE_DAY, limit]].concat(), async |cluster| {
        let controller = cluster.wait_until_ready().await;
        // The limit is 512 records.
        create_on(cluster, controller, TOPIC, &NODES).await;
        produce(cluster, 0..200).await;
        let id = delete(cluster, TOPIC).await;
        let admin = create(cluster, 3, &[("local.retention.bytes", "-2")]).await;
        produce(cluster, 0..190).await;
        sleep_secs(cluster, 30).await;

        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        cluster.kill(3);
        cluster.start(3);
        produce(cluster, 190..280).await;
        sleep_secs(cluster, 15).await;
        cluster.simulation.set_bucket_faults(BucketFaults::default());
        sleep_secs(cluster, 60).await;
        assert_eq!(deleted_ids(&admin).await, [id]);
    });
}
