//! Tests that slow disks slow a cluster down no more than they must, and never stop it.

use std::time::Duration;

use client::admin::ConfigResource;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use world::simulated::PoolLatency;

use crate::cluster::{Cluster, NODES, run, run_with};
use crate::topics::{create_on, wait_for_isr};

const TOPIC: &str = "orders";
const SYNC_TIME: Duration = Duration::from_millis(100);

fn set_sync_time(cluster: &Cluster, id: i32, time: Duration) {
    let latency = PoolLatency { flush: time..time + time / 10, ..PoolLatency::default() };
    cluster.simulation.set_pool_latency(cluster.host(id), latency);
}

/// Returns how long one record takes to be acknowledged.
async fn time_write(cluster: &Cluster, producer: &Producer) -> Duration {
    let started_at = cluster.simulation.elapsed();
    let record = ProducerRecord { topic: TOPIC.to_owned(), ..Default::default() };
    producer.send(record).await.expect("it is queued").wait().await.expect("it is acknowledged");
    cluster.simulation.elapsed().saturating_sub(started_at)
}

#[test]
fn one_slow_disk_of_three_delays_no_acknowledgement() {
    for slow in NODES {
        run_with(7100, &[("min.insync.replicas", "2")], async |cluster| {
            let via = cluster.wait_until_ready().await;
            create_on(cluster, via, TOPIC, &NODES).await;
            wait_for_isr(cluster, via, TOPIC, 3).await;
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            time_write(cluster, &producer).await;
            set_sync_time(cluster, slow, Duration::from_millis(800));
            for _ in 0..50 {
                let time = time_write(cluster, &producer).await;
                assert!(time < Duration::from_millis(100), "broker {slow} is slow: {time:?}");
            }
        });
    }
}

#[test]
fn a_follower_reports_its_sync_without_waiting_for_its_next_fetch() {
    run(7101, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        time_write(cluster, &producer).await;
        NODES.into_iter().for_each(|id| set_sync_time(cluster, id, SYNC_TIME));
        for _ in 0..10 {
            cluster.simulation.sleep(Duration::from_millis(330)).await;
            let time = time_write(cluster, &producer).await;
            assert!((SYNC_TIME..2 * SYNC_TIME).contains(&time), "{time:?}");
        }
    });
}

#[test]
fn the_leaders_default_durability_applies_whatever_the_followers_have() {
    run(7102, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        let replicated = [("klamm.durability".to_owned(), Some("replicated".to_owned()))].into();
        for follower in [2, 3] {
            let broker = ConfigResource::Broker(Some(follower));
            admin.alter_configs(&broker, &replicated, false).await.expect("it is set");
        }
        create_on(cluster, via, TOPIC, &NODES).await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        time_write(cluster, &producer).await;
        NODES.into_iter().for_each(|id| set_sync_time(cluster, id, SYNC_TIME));
        for _ in 0..5 {
            let time = time_write(cluster, &producer).await;
            assert!((SYNC_TIME..2 * SYNC_TIME).contains(&time), "{time:?}");
        }
        let leader = ConfigResource::Broker(Some(1));
        admin.alter_configs(&leader, &replicated, false).await.expect("it is set");
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        let time = time_write(cluster, &producer).await;
        assert!(time < SYNC_TIME, "{time:?}");
        let unset = [("klamm.durability".to_owned(), None)].into();
        admin.alter_configs(&leader, &unset, false).await.expect("it is unset");
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        let time = time_write(cluster, &producer).await;
        assert!((SYNC_TIME..2 * SYNC_TIME).contains(&time), "{time:?}");
    });
}

/// A simulated job stands for all of its syncs, and storing a vote takes two.
#[test]
fn a_cluster_on_slow_disks_forms_takes_writes_and_fails_over() {
    for (seed, millis) in (7110..).zip([200, 300, 1000, 4000, 4000]) {
        let job_time = Duration::from_millis(millis);
        let patience = Duration::from_secs(20) + 40 * job_time;
        run_with(seed, &[("min.insync.replicas", "2")], async |cluster| {
            NODES.into_iter().for_each(|id| set_sync_time(cluster, id, job_time));
            let serves = |it: &Cluster| NODES.iter().all(|id| it.is_serving(*id));
            cluster.wait_until(patience, "all brokers serve", serves).await;
            let admin = Admin::new(cluster.clients());
            let topic = client::admin::NewTopic {
                name: TOPIC.to_owned(),
                partitions: Some(1),
                replicas: Some(3),
                configs: [].into(),
            };
            admin.create_topic(&topic, false).await.unwrap();
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            time_write(cluster, &producer).await;
            cluster.kill(cluster.leader().expect("the brokers agree on a controller"));
            cluster.wait_until(patience, "a new controller", |it| it.leader().is_some()).await;
            time_write(cluster, &producer).await;
        });
    }
}
