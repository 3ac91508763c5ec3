//! Tests of Produce responses for a topic with schema validation.

use std::time::Duration;

use client::admin::ConfigResource;
use client::connection::Connection;
use futures_util::future::join_all;
use serde_json::{Value, json};
use wire::ErrorCode;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::produce::response::PartitionProduceResponse;
use wire::record::{BatchBuilder, Codec, NewRecord};

use super::{ENABLED, get, leader_of, pause, register, rest};
use crate::cluster::{Cluster, run_with};

const GOOD: Option<&[u8]> = Some(b"\0\0\0\0\x01\x01");
const BAD_PAYLOAD: Option<&[u8]> = Some(b"\0\0\0\0\x01\x07");
const SECOND_ID: Option<&[u8]> = Some(b"\0\0\0\0\x02\x01");
const INVALID: i16 = ErrorCode::InvalidRecord as i16;

/// Sets `klamm.schema.{key}` on the topic.
pub(super) async fn set(cluster: &Cluster, key: &str, value: &str) {
    let changes = [(format!("klamm.schema.{key}"), Some(value.to_owned()))].into();
    client::Admin::new(cluster.clients())
        .alter_configs(&ConfigResource::Topic("orders".into()), &changes, false)
        .await
        .unwrap();
    pause(cluster, 1).await;
}

/// Creates the topic and its schema, and connects to its leader.
async fn prepare(cluster: &Cluster, level: &str) -> (i32, Connection) {
    cluster.wait_until_ready().await;
    cluster.create("orders").await;
    set(cluster, "value.validation", level).await;
    let leader = leader_of(cluster, "orders").await;
    assert_eq!(register(cluster, leader % 3 + 1, "orders").await, Some(1));
    (leader, cluster.connect(leader).await.unwrap())
}

async fn send(
    connection: &Connection,
    mut batch: BatchBuilder,
    values: &[Option<&[u8]>],
) -> PartitionProduceResponse {
    for value in values {
        batch.push(&NewRecord {
            value: value.map(|it| it.to_vec().into()),
            ..NewRecord::new("k", "", 1)
        });
    }
    let partition_data = vec![PartitionProduceData {
        records: Some(batch.finish().freeze().into()),
        ..Default::default()
    }];
    let topic_data =
        vec![TopicProduceData { name: "orders".into(), partition_data, ..Default::default() }];
    let request =
        wire::ProduceRequest { acks: -1, timeout_ms: 20_000, topic_data, ..Default::default() };
    connection
        .send_with_version(&request, 11, Duration::from_secs(30))
        .await
        .unwrap()
        .responses
        .remove(0)
        .partition_responses
        .remove(0)
}

async fn produce_error(connection: &Connection, value: Option<&[u8]>) -> i16 {
    send(connection, BatchBuilder::new(Codec::Zstd), &[value]).await.error_code
}

#[test]
fn each_validation_level_and_mode_takes_effect() {
    run_with(1, &ENABLED, async |cluster| {
        let (leader, connection) = &prepare(cluster, "full").await;
        let response =
            send(connection, BatchBuilder::new(Codec::Lz4), &[GOOD, None, BAD_PAYLOAD]).await;
        assert_eq!((response.error_code, response.record_errors[0].batch_index), (INVALID, 2));
        assert_eq!(
            response.error_message.unwrap(),
            "record 2 has an invalid value: field paid: a boolean must be 0 or 1"
        );
        assert_eq!(
            produce_error(connection, Some(&vec![0; 33 << 20])).await,
            ErrorCode::MessageTooLarge.number()
        );

        set(cluster, "value.validation", "id").await;
        register(cluster, 1, "other").await;
        assert_eq!(
            [
                produce_error(connection, BAD_PAYLOAD).await,
                produce_error(connection, SECOND_ID).await,
                produce_error(connection, Some(b"{}")).await
            ],
            [0, INVALID, INVALID]
        );
        set(cluster, "value.subject", "o*").await;
        assert_eq!(produce_error(connection, SECOND_ID).await, 0);

        set(cluster, "value.subject", "plain").await;
        set(cluster, "value.validation", "json").await;
        rest(
            cluster,
            1,
            "POST /subjects/plain/versions",
            &json!({"schemaType": "JSON", "schema": r#"{"type":"object"}"#}),
        )
        .await;
        assert_eq!(
            [
                produce_error(connection, Some(b"{}")).await,
                produce_error(connection, Some(b"[]")).await
            ],
            [0, INVALID]
        );
        set(cluster, "key.validation", "id").await;
        assert_eq!(produce_error(connection, None).await, INVALID);
        set(cluster, "validation.mode", "audit").await;
        assert_eq!(produce_error(connection, None).await, 0);
        let page = cluster.metrics(*leader).await;
        let count = |action| {
            page.lines()
                .find(|it| it.starts_with("klamm_schema_invalid") && it.contains(action))?
                .rsplit(' ')
                .next()
        };
        assert_eq!([count("rejected"), count("stored")], [Some("6"), Some("1")]);
    });
}

#[test]
fn validation_of_a_record_does_not_depend_on_the_size_of_its_batch() {
    run_with(4, &ENABLED, async |cluster| {
        let (_, connection) = &prepare(cluster, "json").await;
        set(cluster, "value.subject", "plain").await;
        // Validating one record against this schema costs about 25,000 steps of the work budget.
        let schema = json!({"enum": ["a", "b".repeat(400_000)]}).to_string();
        let body = json!({"schemaType": "JSON", "schema": schema});
        rest(cluster, 1, "POST /subjects/plain/versions", &body).await;
        let batch = || BatchBuilder::new(Codec::Lz4);
        let mut values: Vec<Option<&[u8]>> = vec![Some(br#""a""#); 5000];
        assert_eq!(send(connection, batch(), &values).await.error_code, 0);
        values.push(Some(br#""c""#));
        let response = send(connection, batch(), &values).await;
        assert_eq!((response.error_code, response.record_errors[0].batch_index), (INVALID, 5000));
        let response = send(connection, batch(), &vec![values[0]; 90_000]).await;
        assert_eq!(response.error_code, ErrorCode::MessageTooLarge.number());
    });
}

#[test]
fn waiting_batches_keep_their_order_and_retries_are_deduplicated() {
    run_with(2, &ENABLED, async |cluster| {
        let (leader, connection) = &prepare(cluster, "full").await;
        let send_sequence = async |(sequence, value)| {
            send(connection, BatchBuilder::new(Codec::None).producer(7, 0, sequence), &[value])
                .await
        };
        // Only the first batch needs a schema, which is not compiled yet.
        let responses = join_all([(0, GOOD), (1, None), (2, None)].map(&send_sequence)).await;
        assert_eq!(responses.iter().map(|it| it.base_offset).collect::<Vec<_>>(), [0, 1, 2]);
        rest(cluster, leader % 3 + 1, "DELETE /subjects/orders-value", &Value::Null).await;
        pause(cluster, 2).await;
        assert_eq!(send_sequence((3, GOOD)).await.error_code, INVALID);
        assert_eq!(send_sequence((0, GOOD)).await.base_offset, 0);
    });
}

#[test]
fn an_outage_of_the_registry_delays_only_unknown_ids() {
    run_with(
        3,
        &[&ENABLED[..], &[("offsets.topic.replication.factor", "1")]].concat(),
        async |cluster| {
            let (leader, connection) = &prepare(cluster, "full").await;
            let registry = leader_of(cluster, "__schema_registry").await;
            assert_ne!(registry, *leader, "the topics are placed on different brokers");
            pause(cluster, 2).await;
            cluster.kill(registry);
            pause(cluster, 10).await;
            assert_eq!(
                [produce_error(connection, GOOD).await, produce_error(connection, SECOND_ID).await],
                [0, ErrorCode::NotEnoughReplicas.number()]
            );
            assert_eq!(register(cluster, *leader, "orders").await, Some(1));
            assert_eq!(get(cluster, *leader, "/schemas/ids/2").await["error_code"], 50001);
        },
    );
}
