//! Tests that planned leader changes lose no record that was acknowledged with `acks=1`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::admin::DrainMode;
use client::{Acks, Admin, Producer, ProducerOptions, ProducerRecord};
use world::simulated::NetFaults;

use crate::cluster::{Cluster, run_with};
use crate::tiers::bucket::{TOPIC, alter, leader, partition, read};
use crate::tiers::via_bucket::{SETTINGS, slow_down_bucket};
use crate::topics::{create_on, reassign, wait_for_isr};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `change` under a steady load, and checks that it moves the leadership of broker 1 without a loss.
fn check(replicas: &[i32], change: impl AsyncFn(&Cluster, &Admin) + Copy) {
    for (seed, path) in [(0, "direct"), (1, "bucket")] {
        run_with(seed, &SETTINGS, async |cluster| {
            if replicas.contains(&4) {
                cluster.start(4);
            }
            let controller = cluster.wait_until_ready().await;
            slow_down_bucket(cluster);
            create_on(cluster, controller, TOPIC, replicas).await;
            wait_for_isr(cluster, controller, TOPIC, replicas.len()).await;
            let admin = Admin::new(cluster.clients());
            alter(&admin, &[("klamm.replication.path", path)]).await;
            cluster.simulation.sleep(2 * SECOND).await;
            // A slow network leaves followers further behind, and makes for fewer writes.
            let delay = Duration::from_millis(1)..Duration::from_millis(30);
            cluster.simulation.set_net_faults(NetFaults { delay, ..Default::default() });
            let is_done = Cell::new(false);
            let changed = async {
                cluster.simulation.sleep(SECOND).await;
                change(cluster, &admin).await;
                let deadline = cluster.simulation.elapsed() + 5 * SECOND;
                while leader(&admin).await == Some(1) {
                    assert!(cluster.simulation.elapsed() < deadline, "the leader stays");
                    cluster.simulation.sleep(SECOND / 10).await;
                }
                is_done.set(true);
            };
            let (mut missing, ()) = tokio::join!(biased; write_until(cluster, &is_done), changed);
            cluster.simulation.sleep(2 * SECOND).await;
            for value in read(cluster, 0).await.into_iter().filter_map(|it| it.value) {
                missing.remove(&value);
            }
            assert_eq!(missing.len(), 0, "seed {seed}: records lost on the {path} path");
        });
    }
}

/// Returns the acknowledged values.
async fn write_until(cluster: &Cluster, is_done: &Cell<bool>) -> BTreeSet<Bytes> {
    let options = ProducerOptions { acks: Acks::Leader, idempotent: false, ..Default::default() };
    let producer = Producer::new(cluster.clients(), options);
    let mut values = BTreeSet::new();
    while !is_done.get() {
        let value = Bytes::from(values.len().to_string());
        let record = ProducerRecord {
            topic: TOPIC.to_owned(),
            value: Some(value.clone()),
            ..Default::default()
        };
        let delivery = producer.send(record).await.expect("the record is queued");
        delivery.wait().await.expect("the record is acknowledged");
        values.insert(value);
    }
    values
}

#[test]
fn preferred_election_loses_nothing() {
    check(&[1, 2, 3], async |cluster, _| {
        reassign(cluster, 2, TOPIC, &[2, 3, 1]).await;
        cluster.elect_preferred().await;
    });
}

#[test]
fn graceful_stop_loses_nothing() {
    check(&[1, 2, 3], async |cluster, _| cluster.stop(1));
}

#[test]
fn drain_loses_nothing() {
    check(&[1, 2, 3], async |_, admin| {
        admin.drain_broker(1, DrainMode::Leadership).await.expect("the drain starts");
    });
}

#[test]
fn leader_rack_loses_nothing() {
    check(&[1, 2, 3], async |_, admin| alter(admin, &[("klamm.leader.rack", "rack-3")]).await);
}

#[test]
fn balancing_loses_nothing() {
    check(&[1, 2, 3], async |cluster, admin| {
        reassign(cluster, 2, TOPIC, &[2, 3, 1]).await;
        admin.balance(true).await.expect("balancing starts");
    });
}

#[test]
fn reassignment_loses_nothing() {
    check(&[1, 2], async |cluster, _| reassign(cluster, 2, TOPIC, &[2, 3]).await);
    check(&[1], async |cluster, _| reassign(cluster, 2, TOPIC, &[3]).await);
}

#[test]
fn election_waits_for_a_successor_that_lags() {
    check(&[1, 4], async |cluster, admin| {
        reassign(cluster, 2, TOPIC, &[4, 1]).await;
        cluster.simulation.pause(cluster.host(4), SECOND);
        cluster.simulation.sleep(SECOND / 4).await;
        admin.elect_leaders(false, Some(&[partition()])).await.expect("the controller responds");
    });
}

#[test]
fn stop_chooses_another_successor_if_the_first_dies() {
    check(&[1, 4, 2, 3], async |cluster, _| {
        cluster.simulation.pause(cluster.host(4), SECOND);
        cluster.simulation.sleep(SECOND / 4).await;
        cluster.stop(1);
        cluster.simulation.sleep(SECOND / 4).await;
        cluster.kill(4);
    });
}

#[test]
fn stopping_all_brokers_loses_nothing_if_the_leader_returns_last() {
    check(&[1, 2, 3], async |cluster, admin| {
        alter(admin, &[("min.insync.replicas", "2")]).await;
        [2, 3, 1].into_iter().for_each(|id| cluster.stop(id));
        cluster.simulation.sleep(15 * SECOND).await;
        assert!(cluster.is_marked_clean(1), "a write that cannot be committed delays no stop");
        [1, 2, 3].into_iter().for_each(|id| cluster.kill(id));
        [2, 3].into_iter().for_each(|id| cluster.start(id));
        cluster.simulation.sleep(10 * SECOND).await;
    });
}

#[test]
fn leader_that_stops_last_and_returns_last_keeps_its_records_aside() {
    run_with(0, &[("min.insync.replicas", "2")], async |cluster| {
        cluster.start(4);
        let controller = cluster.wait_until_ready().await;
        create_on(cluster, controller, TOPIC, &[1, 4]).await;
        wait_for_isr(cluster, controller, TOPIC, 2).await;
        let is_done = Cell::new(false);
        let stop_follower = async {
            cluster.simulation.sleep(SECOND / 4).await;
            cluster.stop(4);
            wait_for_isr(cluster, controller, TOPIC, 1).await;
            cluster.simulation.sleep(SECOND).await;
            is_done.set(true);
        };
        tokio::join!(biased; write_until(cluster, &is_done), stop_follower);
        cluster.stop(1);
        for id in [4, 1] {
            cluster.simulation.sleep(10 * SECOND).await;
            cluster.kill(id);
            cluster.start(id);
        }
        wait_for_isr(cluster, 2, TOPIC, 2).await;
        let entries =
            cluster.simulation.world(cluster.host(1)).disk.read_dir("/data".as_ref()).unwrap();
        assert!(entries.iter().any(|entry| entry.name.contains("-truncated.")), "{entries:?}");
    });
}
