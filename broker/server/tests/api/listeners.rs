//! Tests of which APIs each listener serves.

use client::connection::Connection;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use wire::{
    ApiKey, ApiVersionsRequest, BrokerHeartbeatRequest, DescribeBrokersRequest,
    DescribeQuorumRequest, EnvelopeRequest, QuorumMessageRequest, Request,
};
use world::World;
use world::real::RealOptions;

use crate::harness::{TestClient, with_settings};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `test` with the port of each listener.
fn with_listeners(
    names: [&str; 3],
    extra_settings: &[(&str, &str)],
    test: impl AsyncFnOnce(&mut TestClient, [u16; 3]),
) {
    let listeners = names.map(|name| format!("{name}://127.0.0.1:0")).join(",");
    let protocols = names.map(|name| format!("{name}:PLAINTEXT")).join(",");
    let mut settings =
        vec![("listeners", &*listeners), ("listener.security.protocol.map", &*protocols)];
    settings.extend(extra_settings);
    with_settings(&settings, async |peer| {
        let response = peer.call_latest(DescribeQuorumRequest::default()).await;
        let bound = &response.nodes[0].listeners;
        let port = |name: &str| {
            bound.iter().find(|it| *it.name == *name).expect("the listener is reported").port
        };
        test(peer, names.map(port)).await;
    });
}

async fn connect(port: u16) -> Connection {
    let world = World::real(RealOptions::default());
    Connection::open(&world, "127.0.0.1", port, "tester").await.expect("the broker is listening")
}

async fn is_served<R: Request + Default>(port: u16) -> bool {
    let version = *R::API_KEY.versions().end();
    connect(port).await.send_with_version(&R::default(), version, TIMEOUT).await.is_ok()
}

#[test]
fn inter_broker_and_private_apis_need_an_internal_listener() {
    let names = ["CLIENTS", "BROKERS", "FORWARD"];
    let internal = [("inter.broker.listener.name", "BROKERS")];
    with_listeners(names, &internal, async |_, ports| {
        for (port, is_internal) in ports.into_iter().zip([false, true, true]) {
            assert_eq!(is_served::<DescribeBrokersRequest>(port).await, is_internal);
            assert_eq!(is_served::<QuorumMessageRequest>(port).await, is_internal);
            assert_eq!(is_served::<EnvelopeRequest>(port).await, is_internal);
            assert_eq!(is_served::<BrokerHeartbeatRequest>(port).await, is_internal);
            assert!(is_served::<DescribeQuorumRequest>(port).await, "DescribeQuorum is public");
        }
    });
}

#[test]
fn private_apis_are_not_advertised_and_the_error_names_the_listener() {
    let internal = [("inter.broker.listener.name", "BROKERS")];
    with_listeners(["CLIENTS", "BROKERS", "FORWARD"], &internal, async |peer, ports| {
        let advertised = peer.call_latest(ApiVersionsRequest::default()).await.api_keys;
        let is_advertised = |key: ApiKey| advertised.iter().any(|it| it.api_key == key.number());
        assert!(!is_advertised(ApiKey::DescribeBrokers) && !is_advertised(ApiKey::Envelope));
        let result =
            connect(ports[0]).await.send(&DescribeBrokersRequest::default(), TIMEOUT).await;
        let error = result.expect_err("the client listener rejects the request");
        assert!(error.hint().expect("the error has a hint").contains("inter.broker.listener.name"));
    });
}

#[test]
fn incomplete_client_frames_do_not_block_brokers() {
    let internal = [("inter.broker.listener.name", "BROKERS")];
    with_listeners(["CLIENTS", "BROKERS", "FORWARD"], &internal, async |_, ports| {
        let mut stalled = Vec::new();
        for _ in 0..2 {
            let mut stream =
                TcpStream::connect(("127.0.0.1", ports[0])).await.expect("the broker is listening");
            // The start of a Metadata request of 100 MiB.
            stream
                .write_all(&[0x06, 0x40, 0x00, 0x00, 0x00, 0x03])
                .await
                .expect("the write succeeds");
            stalled.push(stream);
        }
        #[expect(clippy::disallowed_methods, reason = "the client waits in real time")]
        let result = {
            tokio::time::sleep(Duration::from_millis(200)).await;
            // This timeout is shorter than the frame timeout, so the stalled connections are still
            // open.
            let heartbeat = is_served::<BrokerHeartbeatRequest>(ports[1]);
            tokio::time::timeout(Duration::from_secs(5), heartbeat).await
        };
        assert_eq!(result, Ok(true));
    });
}

#[test]
fn clients_cannot_choose_what_is_traced() {
    let settings = [("inter.broker.listener.name", "BROKERS"), ("klamm.trace.sample.every", "0")];
    with_listeners(["CLIENTS", "BROKERS", "FORWARD"], &settings, async |peer, ports| {
        let trace = wire::TraceContext { trace_id: 7, span_id: 8, is_sampled: true };
        for (port, is_internal) in ports.into_iter().zip([false, true]) {
            client::trace::within(trace, connect(port)).await;
            let mut spans = std::iter::from_fn(|| peer.spans.try_recv().ok());
            assert_eq!(spans.any(|span| span.trace.trace_id == 7), is_internal);
        }
    });
}

#[test]
fn a_host_name_is_bound_and_an_empty_host_is_advertised_as_this_machine() {
    // In upper case, the name goes through the resolver.
    let settings = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,OUTSIDE://LOCALHOST:0"),
        ("advertised.listeners", "PLAINTEXT://127.0.0.1:0,OUTSIDE://:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT"),
    ];
    with_settings(&settings, async |peer| {
        let response = peer.call_latest(DescribeQuorumRequest::default()).await;
        let outside = &response.nodes[0].listeners[1];
        assert_eq!(*outside.host, World::real(RealOptions::default()).net.host_name());
        assert!(is_served::<ApiVersionsRequest>(outside.port).await);
    });
}
