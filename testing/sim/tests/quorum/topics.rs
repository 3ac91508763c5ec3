//! Test helpers that create topics on given brokers, produce to them, reassign them and wait for
//! their ISR.

use std::time::Duration;

use client::{Producer, ProducerOptions, ProducerRecord};
use wire::alter_partition_reassignments::request::{ReassignablePartition, ReassignableTopic};
use wire::create_topics::request::{CreatableReplicaAssignment, CreatableTopic};
use wire::{AlterPartitionReassignmentsRequest, CreateTopicsRequest, MetadataRequest, Str};

use super::cluster::Cluster;
use super::maintenance::send_to;

/// The size of a record's value.
pub(crate) const RECORD_BYTES: usize = 16 << 10;
/// The producer's batch size.
pub(crate) const BATCH_BYTES: u64 = 64 << 10;

/// Creates a topic with one partition on `brokers`.
pub(crate) async fn create_on(cluster: &Cluster, via: i32, name: &str, brokers: &[i32]) {
    let assignment = CreatableReplicaAssignment {
        partition_index: 0,
        broker_ids: brokers.to_vec(),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: Str::from(name),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let created = send_to(cluster, via, request).await.topics.remove(0);
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
}

/// Sends `records` records, and waits until they are acknowledged.
pub(crate) async fn produce(cluster: &Cluster, name: &str, records: usize) {
    let batch_bytes = usize::try_from(BATCH_BYTES).expect("the batch size is small");
    let options = ProducerOptions { batch_bytes, ..Default::default() };
    let producer = Producer::new(cluster.clients(), options);
    let mut deliveries = Vec::new();
    for _ in 0..records {
        let value = Some(vec![b'x'; RECORD_BYTES].into());
        let record = ProducerRecord { topic: name.to_owned(), value, ..Default::default() };
        deliveries.push(producer.send(record).await.expect("the record is queued"));
    }
    for delivery in deliveries {
        delivery.wait().await.expect("the record is acknowledged");
    }
}

pub(crate) async fn reassign(cluster: &Cluster, via: i32, name: &str, replicas: &[i32]) {
    let partition = ReassignablePartition {
        partition_index: 0,
        replicas: Some(replicas.to_vec()),
        ..Default::default()
    };
    let topic = ReassignableTopic {
        name: Str::from(name),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
    let response = send_to(cluster, via, request).await;
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
}

/// Waits until the partition's ISR has `count` members, and returns the elapsed time.
pub(crate) async fn wait_for_isr(
    cluster: &Cluster,
    via: i32,
    name: &str,
    count: usize,
) -> Duration {
    let started_at = cluster.simulation.elapsed();
    for _ in 0..10_000 {
        let request = MetadataRequest { topics: None, ..Default::default() };
        let response = send_to(cluster, via, request).await;
        let topic = response.topics.iter().find(|it| it.name.as_deref() == Some(name));
        let partition = &topic.expect("the topic exists").partitions[0];
        if partition.isr_nodes.len() == count {
            return cluster.simulation.elapsed().saturating_sub(started_at);
        }
        cluster.simulation.sleep(Duration::from_millis(20)).await;
    }
    panic!("the ISR of {name} did not reach {count} members");
}
