//! Tests that clients which retry a connection or a topic cannot flood a broker's log.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use wire::metadata::request::MetadataRequestTopic;
use wire::{FindCoordinatorRequest, MetadataRequest, Request, frame};

use crate::process::binary;

const ATTEMPTS: usize = 300;

/// Repeats `attempt` against a new broker, and checks that most attempts leave no `message`.
fn assert_limited(settings: &[&str], message: &str, attempt: impl Fn(SocketAddr)) {
    let dir = tempfile::tempdir().expect("cannot create a temporary directory");
    let broker = launch::Broker::new(binary(), dir.path()).expect("ports are free");
    let broker = broker.with(["klamm.shards=1"]).with(settings);
    let mut process = broker.start().expect("the broker starts");
    for _ in 0..ATTEMPTS {
        attempt(broker.address());
    }
    process.stop().expect("the broker stops");
    let log = process.wait_for(message).expect("the first attempt is logged");
    let lines = log.matches(message).count();
    assert!(lines < ATTEMPTS / 3, "{lines} lines for {ATTEMPTS} attempts");
}

/// Sends the bytes on a new connection, and waits until the broker answers or closes it.
fn send_bytes(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).expect("the broker listens");
    // A connection that the broker closes can fail in either call.
    let _ = stream.write_all(bytes).and_then(|()| stream.read_exact(&mut [0]));
}

fn send<R: Request>(address: SocketAddr, request: &R, version: i16) {
    let frame = frame::request(request, version, 1, None).expect("the request can be encoded");
    send_bytes(address, &frame.into_bytes());
}

#[test]
fn a_topic_that_cannot_be_created_does_not_flood_the_log() {
    let topic = MetadataRequestTopic { name: Some("orders".into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let settings = ["auto.create.topics.enable=true", "default.replication.factor=3"];
    assert_limited(&settings, "cannot auto-create topic", |address| send(address, &request, 4));
}

#[test]
fn an_internal_topic_that_cannot_be_created_does_not_flood_the_log() {
    let request = FindCoordinatorRequest { key: "billing".into(), ..Default::default() };
    let settings = ["offsets.topic.num.partitions=1000000"];
    assert_limited(&settings, "cannot create an internal topic", |address| {
        send(address, &request, 1);
    });
}

#[test]
fn refused_connections_do_not_flood_the_log() {
    assert_limited(&["max.connections.per.ip=0"], "connection refused: max", |address| {
        send(address, &MetadataRequest::default(), 4);
    });
}

#[test]
fn clients_of_another_protocol_do_not_flood_the_log() {
    assert_limited(&[], "connection closed", |address| {
        send_bytes(address, b"GET / HTTP/1.1\r\n\r\n");
    });
}
