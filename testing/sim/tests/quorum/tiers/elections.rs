//! Tests of leadership during a bucket outage: a replica may lead only if it is known to match the
//! remote log.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Acks;
use client::admin::{ConfigResource, OffsetSpec};
use engine::tier::ObjectKind;
use world::simulated::BucketFaults;

use super::bucket::{
    SETTINGS, TOPIC, assert_records, create, create_at, elect_unclean, leader, list_offset,
    objects, partition, produce, produce_with, wait_for_local_deletion,
};
use crate::cluster::{Cluster, NODES, run_with};
use crate::topics::{reassign, wait_for_isr};

/// The time within which brokers retry the bucket after an outage.
const RETRY_TIME: Duration = Duration::from_secs(60);

fn start_bucket_outage(cluster: &Cluster) {
    cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
}

async fn end_bucket_outage(cluster: &Cluster) {
    cluster.simulation.set_bucket_faults(BucketFaults::default());
    cluster.simulation.sleep(RETRY_TIME).await;
}

/// Otherwise different records would permanently replace acknowledged ones.
#[test]
fn uncleanly_elected_leader_waits_for_the_bucket_even_after_a_restart() {
    /// Two brokers that are not voters.
    const FIRST: i32 = 4;
    const SECOND: i32 = 5;
    run_with(363, &SETTINGS, async |cluster| {
        [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
        let via = cluster.wait_until_ready().await;
        let admin = create_at(cluster, via, FIRST).await;
        let short_copy_lag = ("klamm.remote.copy.max.lag.ms".to_owned(), Some("5000".to_owned()));
        let topic = ConfigResource::Topic(TOPIC.to_owned());
        admin
            .alter_configs(&topic, &[short_copy_lag].into(), false)
            .await
            .expect("the setting is changed");
        reassign(cluster, via, TOPIC, &[FIRST, SECOND]).await;
        wait_for_isr(cluster, via, TOPIC, 2).await;
        produce(cluster, 0..100).await;

        // The first broker appends records that the second never gets, and is killed before the ISR
        // shrinks.
        for (from, to) in [(FIRST, SECOND), (SECOND, FIRST)] {
            cluster.simulation.block_link(cluster.host(from), cluster.host(to));
        }
        produce_with(cluster, Acks::Leader, 1000..1200).await;
        cluster.kill(FIRST);
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(leader(&admin).await, Some(SECOND));
        cluster.simulation.heal_all();
        produce(cluster, 100..200).await;
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert_eq!(
            list_offset(&admin, OffsetSpec::LatestTiered).await,
            199,
            "all records are uploaded"
        );

        cluster.kill(SECOND);
        cluster.wipe(SECOND);
        start_bucket_outage(cluster);
        cluster.start(FIRST);
        cluster.wait_until_ready().await;
        elect_unclean(cluster, &admin, FIRST).await;
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        cluster.kill(FIRST);
        cluster.start(FIRST);
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        end_bucket_outage(cluster).await;
        assert_records(cluster, 0, 200).await;
        produce(cluster, 200..300).await;
        assert_records(cluster, 0, 300).await;
    });
}

/// The last leader committed a manifest without writing any record.
#[test]
fn brokers_lead_after_a_full_restart_during_a_bucket_outage() {
    run_with(364, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &NODES).await;
        let first = leader(&admin).await.expect("the partition has a leader");
        cluster.kill(first);
        cluster
            .wait_until(Duration::from_secs(10), "a controller is elected", |it| {
                it.leader().is_some()
            })
            .await;
        cluster.start(first);
        cluster.wait_until_ready().await;
        let deleted = admin.delete_records(&BTreeMap::from([(partition(), 100)])).await;
        deleted.expect("the records are deleted");
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        let manifests = objects(cluster, ObjectKind::Manifest).await;
        assert!(manifests.iter().any(|name| name.epoch.0 > 0), "{manifests:?}");

        start_bucket_outage(cluster);
        NODES.into_iter().for_each(|id| cluster.kill(id));
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        produce(cluster, 200..300).await;
        end_bucket_outage(cluster).await;
        assert_records(cluster, 100, 300).await;
    });
}
