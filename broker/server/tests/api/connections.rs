//! Tests what happens to a connection and its pending requests when either side closes it.

use std::io::{ErrorKind, Read as _};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use wire::delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::{ApiVersionsRequest, DeleteRecordsRequest, FetchRequest, Request, frame};

use crate::harness::{text, with_broker, with_settings};

const HOUR_MS: i32 = 3_600_000;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a request on a new connection.
async fn send<R: Request>(port: u16, request: &R, version: i16) -> TcpStream {
    let mut stream =
        TcpStream::connect(("127.0.0.1", port)).await.expect("the broker accepts connections");
    let frame = frame::request(request, version, 1, None).expect("the request can be encoded");
    stream.write_all(&frame.into_bytes()).await.expect("the request can be sent");
    stream
}

#[test]
fn a_long_poll_does_not_outlive_its_client() {
    with_settings(&[("max.connections.per.ip", "2")], async |peer| {
        peer.create("orders", 1).await;
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let poll = FetchRequest {
            max_wait_ms: HOUR_MS,
            min_bytes: 1,
            topics: vec![FetchTopic {
                topic: text("orders"),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut waiting = send(peer.port, &poll, 4).await;
        // Two connections are open, which is the limit.
        let api_versions = ApiVersionsRequest::default();
        let mut refused = send(peer.port, &api_versions, 0).await;
        assert_eq!(refused.read(&mut [0]).await.unwrap_or(0), 0, "a third connection was accepted");
        waiting.shutdown().await.expect("the connection is open");
        drop(waiting);
        let accepted = async {
            while send(peer.port, &api_versions, 0).await.read_i32().await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        #[expect(clippy::disallowed_methods, reason = "a client waits in real time")]
        let result = tokio::time::timeout(TIMEOUT, accepted).await;
        assert!(result.is_ok(), "the disconnected client's connection is still counted");
    });
}

#[test]
fn disconnect_during_delete_records_does_not_affect_other_clients() {
    const ROUNDS: i64 = 100;
    let delete = |offset| DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: text("orders"),
            partitions: vec![DeleteRecordsPartition { offset, ..Default::default() }],
            ..Default::default()
        }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[1; 2 * ROUNDS as usize]).await;
        for round in 0..ROUNDS {
            let mut leaving = send(peer.port, &delete(2 * round), 2).await;
            // Give the request time to start but not to finish.
            #[expect(clippy::disallowed_methods, reason = "a client waits in real time")]
            tokio::time::sleep(Duration::from_millis(1)).await;
            // An invalid frame closes the connection and cancels its pending requests.
            leaving.write_all(&[0; 4]).await.expect("the connection is open");
            let response = peer.call(delete(2 * round + 1), 2).await;
            let deleted = &response.topics[0].partitions[0];
            assert_eq!((deleted.error_code, deleted.low_watermark), (0, 2 * round + 1));
        }
    });
}

#[test]
fn shutdown_resets_connections_that_never_got_a_response() {
    let mut streams = Vec::new();
    with_broker(async |peer| {
        let mut answered = send(peer.port, &ApiVersionsRequest::default(), 0).await;
        let size = answered.read_i32().await.expect("the broker responds");
        let mut response = vec![0; usize::try_from(size).expect("the size is not negative")];
        answered.read_exact(&mut response).await.expect("the response is complete");
        let silent = TcpStream::connect(("127.0.0.1", peer.port))
            .await
            .expect("the broker accepts connections");
        streams.extend(
            [answered, silent].map(|stream| stream.into_std().expect("the connection is open")),
        );
    });
    let read_results = streams.into_iter().map(|mut stream| {
        stream.set_nonblocking(false).expect("the socket can be set to blocking");
        stream.read(&mut [0]).map_err(|error| error.kind())
    });
    assert_eq!(read_results.collect::<Vec<_>>(), [Ok(0), Err(ErrorKind::ConnectionReset)]);
}

#[test]
fn running_time_counts_against_the_request_quota() {
    use wire::alter_client_quotas::request::{EntityData, EntryData, OpData};
    with_broker(async |peer| {
        let entity = vec![EntityData {
            entity_type: "client-id".into(),
            entity_name: Some("tester".into()),
            ..Default::default()
        }];
        // A nanosecond per second, which any request exceeds.
        let ops =
            vec![OpData { key: "request_percentage".into(), value: 1e-7, ..Default::default() }];
        peer.call_latest(wire::AlterClientQuotasRequest {
            entries: vec![EntryData { entity, ops, ..Default::default() }],
            ..Default::default()
        })
        .await;
        assert!(peer.call_latest(wire::MetadataRequest::default()).await.throttle_time_ms > 0);
    });
}
