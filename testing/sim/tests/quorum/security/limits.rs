//! Tests of the limits on metadata memory, and on the work that one client can cause.

use std::time::Duration;

use client::Admin;
use client::admin::{ConfigResource, NewTopic};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec};
use wire::{ErrorCode, ProduceRequest};
use world::simulated::PoolLatency;

use crate::cluster::{Cluster, NODES, run, run_with};
use crate::tiers::bucket::TOPIC;
use crate::topics::create_on;

#[test]
fn metadata_at_its_memory_limit_rejects_growth_until_something_is_deleted() {
    run_with(6311, &[("klamm.metadata.memory.bytes", "1000000")], async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        let create = async |name: &str, partitions| {
            let topic = NewTopic {
                name: name.into(),
                partitions: Some(partitions),
                replicas: Some(3),
                ..Default::default()
            };
            admin.create_topic(&topic, false).await.map(drop).map_err(|it| it.code())
        };
        let set = async |resource, key: &str, value: &str| {
            let changes = [(key.to_owned(), Some(value.to_owned()))].into();
            admin.alter_configs(&resource, &changes, false).await.map_err(|it| it.code())
        };
        let rejected = Err(Some(ErrorCode::PolicyViolation));
        assert_eq!(create("first", 100).await, Ok(()));
        assert_eq!(create("second", 100).await, rejected);
        let mut groups = 0;
        while set(
            ConfigResource::Group(format!("g{groups}")),
            "share.auto.offset.reset",
            "earliest",
        )
        .await
        .is_ok()
        {
            groups += 1;
            assert!(groups < 200, "group settings have no limit");
        }
        // An administrator can still change topics, and groups still get their coordinator.
        assert_eq!(
            set(ConfigResource::Topic("first".into()), "retention.ms", "1000").await,
            Ok(())
        );
        assert!(admin.fetch_offsets("readers").await.unwrap().is_empty());
        admin.delete_topic("first").await.unwrap();
        assert_eq!(create("second", 10).await, Ok(()));
    });
}

/// Sends one request with a batch of zeros for each size in MiB, and returns their offsets.
async fn write(cluster: &Cluster, mebibytes: &[usize]) -> Vec<i64> {
    let data = |mebibytes: &usize| {
        let mut batch = BatchBuilder::new(Codec::Zstd);
        batch.push_parts(-1, None, Some(&vec![0; mebibytes << 20]), []);
        PartitionProduceData { records: Some(batch.finish().freeze().into()), ..Default::default() }
    };
    let partition_data = mebibytes.iter().map(data).collect();
    let topic_data =
        vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: 1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let connection = cluster.connect(1).await.unwrap();
    let response =
        connection.send_with_version(&request, 12, Duration::from_secs(30)).await.unwrap();
    response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses)
        .map(|it| it.base_offset)
        .collect()
}

#[test]
fn highly_compressed_batch_delays_only_its_own_connection() {
    run(6312, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        let read = Duration::from_secs(1)..Duration::from_secs(2);
        cluster
            .simulation
            .set_pool_latency(cluster.host(1), PoolLatency { read, ..Default::default() });
        let other = async {
            cluster.simulation.sleep(Duration::from_millis(500)).await;
            write(cluster, &[0]).await
        };
        let (large, other) = tokio::join!(write(cluster, &[40, 0, 3, 3, 3, 9]), other);
        assert_eq!((large, other), (vec![1, 2, 3, 4, 5, 6], vec![0]));
    });
}
