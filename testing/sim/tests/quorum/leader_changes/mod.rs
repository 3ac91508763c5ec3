//! Tests of client availability and latency during leader changes, with missing replicas, and over
//! slow links.

pub(crate) mod degraded;
mod handovers;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{
    Acks, Admin, Consumer, ConsumerOptions, Isolation, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
use wire::elect_leaders::request::TopicPartitions;
use wire::{ElectLeadersRequest, Str};
use world::simulated::{NetFaults, PoolLatency};

use super::cluster::{Cluster, run, run_with};
use super::maintenance::{others, send_to, wait_for_broker};
use super::topics::{create_on, produce, reassign, wait_for_isr};

const TOPIC: &str = "orders";
const TWO_IN_SYNC: [(&str, &str); 1] = [("min.insync.replicas", "2")];
/// Long enough for every broker to apply a metadata change.
const PROPAGATION_TIME: Duration = Duration::from_millis(500);

async fn elect(cluster: &Cluster, via: i32, topic: &str) {
    let partitions =
        TopicPartitions { topic: Str::from(topic), partitions: vec![0], ..Default::default() };
    let topic_partitions = Some(vec![partitions]);
    let request = ElectLeadersRequest { topic_partitions, ..Default::default() };
    let response = send_to(cluster, via, request).await;
    assert_eq!(
        response.replica_election_results[0].partition_result[0].error_code, 0,
        "{response:?}"
    );
}

async fn send(producer: &Producer, topic: &str) {
    let value = Some(b"paid".to_vec().into());
    let record = ProducerRecord { topic: topic.to_owned(), value, ..Default::default() };
    producer
        .send(record)
        .await
        .expect("the record is queued")
        .wait()
        .await
        .expect("the record is acknowledged");
}

#[test]
fn second_partition_of_a_new_leader_is_replicated_immediately() {
    for seed in 0..20 {
        run(seed, async |cluster| {
            let controller = cluster.wait_until_ready().await;
            for topic in ["idle", "busy"] {
                create_on(cluster, controller, topic, &[1, 2, 3]).await;
                wait_for_isr(cluster, controller, topic, 3).await;
                reassign(cluster, controller, topic, &[2, 3, 1]).await;
            }
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            send(&producer, "busy").await;
            // The followers have just sent a Fetch to broker 2, which holds it because the topic is
            // idle.
            elect(cluster, controller, "idle").await;
            cluster.simulation.sleep(Duration::from_millis(15)).await;
            elect(cluster, controller, "busy").await;
            let started_at = cluster.simulation.elapsed();
            send(&producer, "busy").await;
            let latency = cluster.simulation.elapsed().saturating_sub(started_at);
            assert!(latency < Duration::from_millis(70), "seed {seed}: {latency:?}");
        });
    }
}

/// The old leader has records that its successor lacks. It stays in the ISR until it is known to
/// follow the successor, so nothing is acknowledged before it has truncated them.
#[test]
fn slow_disk_of_the_old_leader_does_not_delay_its_successor() {
    // These brokers are not voters, so their disks do not delay the controller.
    const STOPPING: i32 = 4;
    const SUCCESSOR: i32 = 5;
    for seed in 20..30 {
        // Avoid periodic flushes, because a truncation waits for a running flush.
        run_with(seed, &[("klamm.flush.interval.ms", "60000")], async |cluster| {
            let controller = cluster.wait_until_ready().await;
            cluster.start(STOPPING);
            cluster.start(SUCCESSOR);
            cluster.wait_until_ready().await;
            create_on(cluster, controller, "busy", &[STOPPING, SUCCESSOR]).await;
            wait_for_isr(cluster, controller, "busy", 2).await;
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            send(&producer, "busy").await;
            // Wait for a checkpoint, so that the next one is five seconds away.
            let disk = cluster.simulation.disk(cluster.host(STOPPING));
            let is_checkpointed = |_: &Cluster| {
                let watermarks = disk.read(Path::new("/data/replication-offset-checkpoint"));
                watermarks.is_ok_and(|it| String::from_utf8_lossy(&it).contains("busy 0 1\n"))
            };
            cluster.wait_until(Duration::from_secs(10), "checkpoints", is_checkpointed).await;
            let slow = Duration::from_millis(400)..Duration::from_millis(410);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(STOPPING), slow);
            cluster.stop(STOPPING);
            let mut longest = Duration::ZERO;
            while cluster.simulation.is_running(cluster.host(STOPPING)) {
                let started_at = cluster.simulation.elapsed();
                send(&producer, "busy").await;
                longest = longest.max(cluster.simulation.elapsed().saturating_sub(started_at));
            }
            assert!(longest < Duration::from_millis(200), "seed {seed}: {longest:?}");
        });
    }
}

/// With `replicated`, neither acknowledgements nor the heartbeats that renew the leader lease
/// wait for a disk.
#[test]
fn leaders_keep_serving_while_slow_disks_delay_a_metadata_change() {
    for seed in 30..36 {
        run_with(seed, &[("klamm.durability", "replicated")], async |cluster| {
            let controller = cluster.wait_until_ready().await;
            for leader in 1..=3 {
                let replicas = [leader, leader % 3 + 1, (leader + 1) % 3 + 1];
                create_on(cluster, controller, &format!("of-{leader}"), &replicas).await;
                wait_for_isr(cluster, controller, &format!("of-{leader}"), 3).await;
            }
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            for leader in 1..=3 {
                send(&producer, &format!("of-{leader}")).await;
            }
            let slow = Duration::from_secs(4)..Duration::from_secs(5);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            for id in 1..=3 {
                cluster.simulation.set_pool_latency(cluster.host(id), slow.clone());
            }
            let sends = async {
                let mut longest = Duration::ZERO;
                for number in 0..120 {
                    let started_at = cluster.simulation.elapsed();
                    send(&producer, &format!("of-{}", number % 3 + 1)).await;
                    longest = longest.max(cluster.simulation.elapsed().saturating_sub(started_at));
                    cluster.simulation.sleep(Duration::from_millis(50)).await;
                }
                longest
            };
            let (longest, ()) = tokio::join!(sends, cluster.create("decided-slowly"));
            assert!(longest < Duration::from_millis(100), "seed {seed}: {longest:?}");
            assert_eq!(cluster.leader(), Some(controller), "seed {seed}");
        });
    }
}

/// Returns the controller and the two other brokers.
async fn set_up(cluster: &Cluster) -> (i32, [i32; 2]) {
    let controller = cluster.wait_until_ready().await;
    let others = others(controller, controller).try_into().expect("there are two other brokers");
    (controller, others)
}

#[test]
fn topic_accepts_writes_while_its_replication_factor_grows() {
    run_with(150, &TWO_IN_SYNC, async |cluster| {
        let (controller, [leader, down]) = set_up(cluster).await;
        create_on(cluster, controller, TOPIC, &[leader]).await;
        // The new replica cannot catch up while its broker is down.
        cluster.kill(down);
        reassign(cluster, controller, TOPIC, &[leader, down]).await;
        cluster.simulation.sleep(PROPAGATION_TIME).await;
        produce(cluster, TOPIC, 1).await;
    });
}

#[test]
fn committed_records_are_readable_below_min_isr() {
    run_with(151, &TWO_IN_SYNC, async |cluster| {
        let (controller, [leader, down]) = set_up(cluster).await;
        create_on(cluster, controller, TOPIC, &[leader, down]).await;
        produce(cluster, TOPIC, 1).await;
        let options =
            ProducerOptions { acks: Acks::Leader, idempotent: false, ..Default::default() };
        let producer = Producer::new(cluster.clients(), options);
        cluster.kill(down);
        // Only the leader has this record, so it is not committed until the follower returns.
        let record = ProducerRecord {
            topic: TOPIC.to_owned(),
            value: Some("not yet".into()),
            ..Default::default()
        };
        producer
            .send(record)
            .await
            .expect("the record is queued")
            .wait()
            .await
            .expect("the record is acknowledged");
        wait_for_broker(cluster, (controller, down), "the broker is fenced", |it| it.is_fenced)
            .await;
        cluster.simulation.sleep(PROPAGATION_TIME).await;
        let mut consumer = Consumer::new(cluster.clients(), ConsumerOptions::default());
        consumer.seek(TopicPartition::new(TOPIC, 0), 0);
        let read = consumer.poll().await.expect("the poll succeeds");
        let offsets: Vec<i64> = read.iter().map(|record| record.offset).collect();
        assert_eq!(offsets, [0]);
    });
}

/// The old leader may have reported a higher watermark than the new one knows, and nothing more
/// commits until the old leader returns.
#[test]
fn new_leader_below_min_isr_serves_what_it_knows_is_committed() {
    run_with(152, &TWO_IN_SYNC, async |cluster| {
        let (controller, [old_leader, leader]) = set_up(cluster).await;
        create_on(cluster, controller, TOPIC, &[old_leader, leader]).await;
        produce(cluster, TOPIC, 1).await;
        // A follower learns the high watermark from its next fetch response, which may take half a
        // second.
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        produce(cluster, TOPIC, 1).await;
        cluster.kill(old_leader);
        wait_for_broker(cluster, (controller, leader), "the broker leads", |it| it.leaders == 1)
            .await;
        cluster.simulation.sleep(PROPAGATION_TIME).await;
        let partition = TopicPartition::new(TOPIC, 0);
        let partitions = BTreeSet::from([partition.clone()]);
        let admin = Admin::new(cluster.clients());
        let earliest =
            admin.list_offsets(OffsetSpec::Earliest, &partitions, Isolation::Uncommitted).await;
        assert_eq!(earliest.expect("the log start is known")[&partition].offset, 0);
        let mut consumer = Consumer::new(cluster.clients(), ConsumerOptions::default());
        consumer.seek(partition.clone(), 0);
        let read = consumer.poll().await.expect("the poll succeeds");
        let offsets: Vec<i64> = read.iter().map(|record| record.offset).collect();
        assert_eq!(
            (offsets, consumer.end_offset(&partition)),
            (vec![0], None),
            "the end offset is not reported yet"
        );
        cluster.start(old_leader);
        for _ in 0..100 {
            if consumer.end_offset(&partition).is_some() {
                break;
            }
            consumer.poll().await.expect("the poll succeeds");
        }
        assert_eq!(consumer.end_offset(&partition), Some(2));
    });
}

#[test]
fn quorum_and_replication_work_with_45_ms_of_latency() {
    for seed in 155..158 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            let set_latency = |ms: u64| {
                let delay = Duration::from_millis(ms - 1)..Duration::from_millis(ms);
                cluster.simulation.set_net_faults(NetFaults {
                    delay,
                    short_write: 0,
                    ..NetFaults::default()
                });
            };
            set_latency(45);
            for name in ["a", "b", "c"] {
                create_on(cluster, leader, name, &[1, 2, 3]).await;
                wait_for_isr(cluster, leader, name, 3).await;
                produce(cluster, name, 1).await;
                cluster.simulation.sleep(Duration::from_secs(5)).await;
            }
            assert_eq!(cluster.leader(), Some(leader), "seed {seed}: the leader has not changed");
            cluster.kill(leader);
            let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
            cluster.wait_until(Duration::from_secs(5), "another leader", other).await;
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            let leader = cluster.leader().expect("the new leader is stable");
            create_on(cluster, leader, "d", &[leader]).await;
        });
    }
}

/// openraft waits 200 ms for a vote, which includes opening the connection.
#[test]
fn election_succeeds_with_slow_name_lookups() {
    for seed in 158..161 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            let lookup = Duration::from_millis(500);
            cluster.simulation.set_net_faults(NetFaults { lookup, ..NetFaults::default() });
            cluster.kill(leader);
            let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
            cluster.wait_until(Duration::from_secs(5), "another leader", other).await;
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            let leader = cluster.leader().expect("the new leader is stable");
            create_on(cluster, leader, TOPIC, &[leader]).await;
        });
    }
}
