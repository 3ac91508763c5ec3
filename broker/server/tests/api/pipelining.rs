//! Tests of several requests in flight on one connection.

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{ProduceRequest, ProduceResponse, Records, frame};

use crate::harness::{TestClient, text, with_broker, with_settings};
use crate::settings::{BROKER, alter_incrementally};

const REQUESTS: i32 = 300;
/// Half of them are on another shard. The requests in flight then need more steps there than
/// tokio's budget of about a hundred, which forces the task to yield.
const PARTITIONS: i32 = 16;
const VERSION: i16 = 9;

#[test]
fn pipelined_batches_are_appended_in_send_order() {
    with_broker(async |peer| {
        peer.create("order-placed", PARTITIONS).await;
        let mut sent = Vec::new();
        for number in 0..REQUESTS {
            sent.extend_from_slice(&produce(number));
        }
        let (mut reader, mut writer) = tokio::io::split(&mut peer.stream);
        let writing = async { writer.write_all(&sent).await.expect("the broker is reading") };
        let reading = async {
            for number in 0..REQUESTS {
                let length = reader.read_i32().await.expect("the broker responds");
                let mut body =
                    vec![0; usize::try_from(length).expect("the length is not negative")];
                reader.read_exact(&mut body).await.expect("the response is complete");
                let body = frame::decode_response::<ProduceResponse>(body.into(), VERSION);
                let (correlation_id, response) = body.expect("the response decodes");
                assert_eq!(correlation_id, number, "responses arrive in order");
                for partition in &response.responses[0].partition_responses {
                    let actual = (partition.error_code, partition.base_offset);
                    let index = partition.index;
                    assert_eq!(actual, (0, number.into()), "request {number}, partition {index}");
                }
            }
        };
        tokio::join!(writing, reading);
    });
}

/// Appends one record as an idempotent producer, and returns the error code.
async fn append(peer: &mut TestClient, producer: i64, sequence: i32) -> i16 {
    let mut batch = BatchBuilder::new(Codec::None).producer(producer, 0, sequence);
    batch.push(&NewRecord::new("key", "value", 1));
    peer.append("orders", 0, &batch).await.error_code
}

/// Clients would treat the success of the second batch as acknowledging the first.
#[test]
fn second_batch_is_not_appended_before_the_rejected_first() {
    with_settings(&[("klamm.storage.limit.bytes", "1")], async |peer| {
        // The topic does not exist yet.
        assert_eq!(append(peer, 1000, 0).await, 3);
        peer.create("orders", 1).await;
        assert_eq!(append(peer, 1000, 1).await, 19);
        assert_eq!(append(peer, 1000, 0).await, 0);
        // The storage limit is reached.
        assert_eq!(append(peer, 2000, 0).await, 56);
        let limit = [("klamm.storage.limit.bytes", 0, Some("1000000"))];
        assert_eq!(alter_incrementally(peer, (BROKER, "0"), &limit, 1).await, 0);
        for (producer, sequence, error) in [(2000, 1, 19), (2000, 0, 0), (2000, 1, 0), (1000, 1, 0)]
        {
            assert_eq!(append(peer, producer, sequence).await, error, "{producer} {sequence}");
        }
    });
}

/// The first batch may be waiting at the previous leader, or its producer's state may have expired.
#[test]
fn unknown_producer_continues_its_sequence_only_on_retry() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let first_batch_is_late = [(1, 19), (2, 19), (0, 0), (1, 0), (2, 0)];
        let state_has_expired = [(7, 19), (8, 19), (7, 0), (8, 0)];
        for (producer, steps) in [(1000, &first_batch_is_late[..]), (2000, &state_has_expired)] {
            for (sequence, error) in steps {
                assert_eq!(
                    append(peer, producer, *sequence).await,
                    *error,
                    "{producer} {sequence}"
                );
            }
        }
    });
}

/// Encodes a Produce request with one record for each partition.
fn produce(number: i32) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None);
    let value = Some(Bytes::from(number.to_string()));
    batch.push(&NewRecord { timestamp: 1, key: None, value, headers: Vec::new() });
    let records = batch.finish().freeze();
    let partition_data = (0..PARTITIONS)
        .map(|index| PartitionProduceData {
            index,
            records: Some(Records::from(records.clone())),
            ..Default::default()
        })
        .collect();
    let name = text("order-placed");
    let topic = TopicProduceData { name, partition_data, ..Default::default() };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    frame::request(&request, VERSION, number, None).expect("the request encodes").into_bytes()
}
