//! Tests of replication throttles, which apply only to out-of-sync replicas, and of slow links and
//! clients.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use client::{Acks, Producer, ProducerOptions, ProducerRecord};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::{IncrementalAlterConfigsRequest, ProduceRequest, Records, Str, frame};
use world::Stream;
use world::simulated::NetFaults;

use super::cluster::{Cluster, PORT, run, run_with};
use super::maintenance::{others, send_to};
use super::topics::{BATCH_BYTES, RECORD_BYTES, create_on, produce, reassign, wait_for_isr};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

const RECORDS: usize = 128;
const BYTES: u64 = (RECORD_BYTES * RECORDS) as u64;

/// Creates a topic on one broker and writes [`BYTES`] to it.
async fn create_filled(cluster: &Cluster, via: i32, name: &str, broker: i32) {
    create_on(cluster, via, name, &[broker]).await;
    produce(cluster, name, RECORDS).await;
}

/// The config resource of the cluster-wide broker defaults.
pub(crate) const ALL_BROKERS: (i8, &str) = (4, "");

/// Sets a dynamic setting on the resource with this type and name.
pub(crate) async fn set_config(
    cluster: &Cluster,
    via: i32,
    (kind, name): (i8, &str),
    key: &str,
    value: &str,
) {
    let config = AlterableConfig {
        name: Str::from(key),
        config_operation: 0,
        value: Some(Str::from(value)),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: Str::from(name),
        configs: vec![config],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = send_to(cluster, via, request).await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

fn time_at(rate: u64, bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / rate as f64)
}

/// Checks that these settings throttle the replication of one topic, while another is replicated at
/// full speed.
fn assert_throttled(
    seed: u64,
    rate: u64,
    throttled: impl Fn(i32, i32) -> [(i8, String, String, String); 2],
) {
    run(seed, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let [from, to] = others(via, via)[..] else { unreachable!("there are two other brokers") };
        create_filled(cluster, via, "slow", from).await;
        create_filled(cluster, via, "fast", from).await;
        for (kind, name, key, value) in throttled(from, to) {
            set_config(cluster, via, (kind, &name), &key, &value).await;
        }
        reassign(cluster, via, "slow", &[from, to]).await;
        reassign(cluster, via, "fast", &[from, to]).await;
        let fast = wait_for_isr(cluster, via, "fast", 2).await;
        assert!(fast < Duration::from_secs(2), "the other topic is not throttled: {fast:?}");
        let slow = fast + wait_for_isr(cluster, via, "slow", 2).await;
        // The last batch counts against the quota only after it has been sent.
        let minimum = time_at(rate, BYTES - BATCH_BYTES);
        assert!(slow >= minimum, "{slow:?}, at least {minimum:?}");
        assert!(
            slow < minimum * 3 / 2,
            "replication is not slower than its rate: {slow:?}, {minimum:?}"
        );
        // Once the replica is in sync, the throttle does not affect producers.
        let started_at = cluster.simulation.elapsed();
        produce(cluster, "slow", RECORDS).await;
        let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
        assert!(elapsed < Duration::from_secs(2), "{elapsed:?}");
    });
}

fn setting(kind: i8, name: &str, key: &str, value: &str) -> (i8, String, String, String) {
    (kind, name.to_owned(), key.to_owned(), value.to_owned())
}

#[test]
fn follower_throttle_limits_a_replica_until_it_is_in_sync() {
    const RATE: u64 = 200_000;
    assert_throttled(130, RATE, |_, to| {
        let (name, replicas) = (to.to_string(), format!("0:{to}"));
        [
            setting(BROKER, &name, "follower.replication.throttled.rate", &RATE.to_string()),
            setting(TOPIC, "slow", "follower.replication.throttled.replicas", &replicas),
        ]
    });
}

#[test]
fn leader_throttle_limits_out_of_sync_followers() {
    const RATE: u64 = 300_000;
    assert_throttled(131, RATE, |from, _| {
        let (name, replicas) = (from.to_string(), format!("0:{from}"));
        [
            setting(BROKER, &name, "leader.replication.throttled.rate", &RATE.to_string()),
            setting(TOPIC, "slow", "leader.replication.throttled.replicas", &replicas),
        ]
    });
}

#[test]
fn raised_rate_applies_immediately() {
    run(132, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let [from, to] = others(via, via)[..] else { unreachable!("there are two other brokers") };
        create_filled(cluster, via, "slow", from).await;
        let (rate, name) = ("follower.replication.throttled.rate", to.to_string());
        set_config(cluster, via, (BROKER, &name), rate, "1000").await;
        let replicas = "follower.replication.throttled.replicas";
        set_config(cluster, via, (TOPIC, "slow"), replicas, "*").await;
        reassign(cluster, via, "slow", &[from, to]).await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        set_config(cluster, via, (BROKER, &name), rate, "100000000").await;
        let elapsed = wait_for_isr(cluster, via, "slow", 2).await;
        assert!(elapsed < Duration::from_secs(2), "{elapsed:?}");
    });
}

/// The leader must not keep using the fetch offset that the replica sent while it was throttled.
#[test]
fn replica_that_joins_while_others_are_throttled_delays_no_ack() {
    // The leader reads a Fetch's partitions once more when it times out. A short wait would hide
    // the delay.
    let long_poll = [("replica.fetch.wait.max.ms", "5000")];
    run_with(155, &long_poll, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let [from, to] = others(via, via)[..] else { unreachable!("there are two other brokers") };
        create_filled(cluster, via, "large", from).await;
        create_on(cluster, via, "busy", &[from, via]).await;
        let (rate, name) = ("follower.replication.throttled.rate", to.to_string());
        set_config(cluster, via, (BROKER, &name), rate, "200000").await;
        for topic in ["large", "busy"] {
            let replicas = "follower.replication.throttled.replicas";
            set_config(cluster, via, (TOPIC, topic), replicas, "*").await;
        }
        reassign(cluster, via, "large", &[from, to]).await;
        let record = || {
            let value = Some(Bytes::from_static(b"x"));
            ProducerRecord { topic: "busy".to_owned(), value, ..Default::default() }
        };
        let pause = || cluster.simulation.sleep(Duration::from_millis(10));
        let has_joined = Cell::new(false);
        // With this load, each response has records of both topics, and the fetcher is sleeping
        // when the replica joins.
        let load = async {
            let acks = Acks::Leader;
            let options = ProducerOptions { acks, idempotent: false, ..Default::default() };
            let producer = Producer::new(cluster.clients(), options);
            while !has_joined.get() {
                producer.send(record()).await.expect("the record is queued");
                pause().await;
            }
        };
        let add_replica = async {
            cluster.simulation.sleep(Duration::from_secs(1)).await;
            reassign(cluster, via, "busy", &[from, via, to]).await;
            wait_for_isr(cluster, via, "busy", 3).await;
            has_joined.set(true);
        };
        tokio::join!(load, add_replica);
        let producer = Producer::new(cluster.clients(), ProducerOptions::default());
        for number in 0..100 {
            let started_at = cluster.simulation.elapsed();
            let delivery = producer.send(record()).await.expect("the record is queued");
            delivery.wait().await.expect("the record is acknowledged");
            let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
            assert!(elapsed < Duration::from_secs(1), "record {number}: {elapsed:?}");
            pause().await;
        }
        let remaining = wait_for_isr(cluster, via, "large", 2).await;
        assert!(
            remaining > Duration::from_secs(1),
            "the other topic was throttled throughout: {remaining:?}"
        );
    });
}

#[test]
fn replication_progresses_when_a_full_response_would_time_out() {
    const FETCH_BYTES: &str = "33554432";
    let settings = [
        ("replica.fetch.max.bytes", FETCH_BYTES),
        ("replica.fetch.response.max.bytes", FETCH_BYTES),
        ("klamm.tail.cache.bytes", "268435456"),
    ];
    run_with(133, &settings, async |cluster| {
        let via = cluster.wait_until_ready().await;
        let [from, to] = others(via, via)[..] else { unreachable!("there are two other brokers") };
        create_on(cluster, via, "large", &[from]).await;
        produce(cluster, "large", 12 * RECORDS).await;
        // A connection then carries 256 KiB per delay, so the whole log takes four seconds.
        let delay = Duration::from_millis(44)..Duration::from_millis(45);
        cluster.simulation.set_net_faults(NetFaults {
            delay,
            short_write: 0,
            ..NetFaults::default()
        });
        reassign(cluster, via, "large", &[from, to]).await;
        let elapsed = wait_for_isr(cluster, via, "large", 2).await;
        assert!(elapsed < Duration::from_secs(30), "{elapsed:?}");
    });
}

/// Returns a request of 400 KiB, and a connection to send it on.
async fn large_request(cluster: &Cluster) -> (Bytes, Box<dyn Stream>) {
    let id = cluster.wait_until_ready().await;
    let host = cluster.host(id).address().to_string();
    let clients = cluster.clients();
    let stream = clients.world().net.connect(&host, PORT).await.expect("the broker is listening");
    let records = Some(Records::from(Bytes::from(vec![0; 400 << 10])));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let name = Str::from_static("missing");
    let topic = TopicProduceData { name, partition_data, ..Default::default() };
    let request = ProduceRequest { acks: 1, topic_data: vec![topic], ..Default::default() };
    let frame = frame::request(&request, 9, 1, None).expect("the request encodes").into_bytes();
    (frame, stream)
}

#[test]
fn slow_frame_is_accepted_if_it_arrives_steadily() {
    run(153, async |cluster| {
        let (frame, mut stream) = large_request(cluster).await;
        // This takes 25 seconds in total.
        for chunk in frame.chunks(4 << 10) {
            stream.write_all(chunk).await.expect("the write succeeds");
            cluster.simulation.sleep(Duration::from_millis(250)).await;
        }
        assert!(stream.read_i32().await.is_ok_and(|length| length > 0), "the broker responds");
    });
}

#[test]
fn client_that_stalls_in_the_middle_of_a_frame_is_disconnected() {
    run(154, async |cluster| {
        let (frame, mut stream) = large_request(cluster).await;
        stream.write_all(&frame[..frame.len() - 1]).await.expect("the write succeeds");
        let started_at = cluster.simulation.elapsed();
        assert!(stream.read_i32().await.is_err(), "the connection is closed");
        let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
        assert!(elapsed < Duration::from_secs(21), "{elapsed:?}");
    });
}
