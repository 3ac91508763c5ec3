//! Tests of rejected quorum messages, startup configurations and incomplete requests.

use std::path::Path;
use std::time::Duration;

use broker::Broker;
use config::Settings;
use futures_util::future::join;
use tokio::io::AsyncWriteExt;
use tokio::task::LocalSet;
use wire::{ErrorCode, FetchRequest, QuorumMessageRequest, Str, Uuid, frame};
use world::World;
use world::real::RealOptions;

use super::cluster::{CLUSTER_ID, Cluster, PORT, TIMEOUT, run};

const HELLO: i8 = 0;
const VOTE: i8 = 2;
const APPEND: i8 = 3;

/// Sends a quorum message to node 1, and returns the error code.
async fn send_message(cluster: &Cluster, cluster_id: &str, kind: i8) -> Option<ErrorCode> {
    let request = QuorumMessageRequest {
        cluster_id: Str::from(cluster_id),
        from: 2,
        to_directory: Uuid([7; 16]),
        kind,
        ..Default::default()
    };
    let connection = cluster.connect(1).await.expect("the broker is listening");
    let response = connection.send(&request, TIMEOUT).await.expect("the broker responds");
    ErrorCode::from_number(response.error_code)
}

#[test]
fn message_for_another_cluster_or_directory_is_rejected() {
    run(70, async |cluster| {
        cluster.wait_until_ready().await;
        let other_cluster = "AAAAAAAAAAAAAAAAAAAAAg";
        let code = send_message(cluster, other_cluster, HELLO).await;
        assert_eq!(code, Some(ErrorCode::InconsistentClusterId));
        assert_eq!(send_message(cluster, CLUSTER_ID, HELLO).await, Some(ErrorCode::None));
        assert_eq!(send_message(cluster, CLUSTER_ID, VOTE).await, Some(ErrorCode::InvalidVoterKey));
        assert_eq!(send_message(cluster, CLUSTER_ID, 99).await, Some(ErrorCode::InvalidRequest));
    });
}

/// Sends a quorum message to node 1 with the identity of node 2, and returns the error code.
async fn send_as_node_2(cluster: &Cluster, request: QuorumMessageRequest) -> Option<ErrorCode> {
    let request = QuorumMessageRequest {
        cluster_id: Str::from(CLUSTER_ID),
        from: 2,
        from_directory: cluster.directory(2),
        to_directory: cluster.directory(1),
        ..request
    };
    let connection = cluster.connect(1).await.expect("the broker is listening");
    let response = connection.send(&request, TIMEOUT).await.expect("the broker responds");
    ErrorCode::from_number(response.error_code)
}

#[test]
fn malformed_quorum_message_does_not_stop_the_node() {
    run(71, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("topic-000").await;
        let (term, blank) = (9u64.to_be_bytes(), [0]);
        let invalid_node = u64::MAX.to_be_bytes();
        let valid_node = 2u64.to_be_bytes();
        let append = |voted_for: [u8; 8], entries: &[u64]| {
            let mut body = [&term[..], &voted_for, &[1], &[0]].concat();
            body.extend(u32::try_from(entries.len()).expect("few").to_be_bytes());
            for index in entries {
                body.extend([&term[..], &index.to_be_bytes(), &blank].concat());
            }
            body.push(0);
            QuorumMessageRequest { kind: APPEND, body: body.into(), ..Default::default() }
        };
        let invalid = Some(ErrorCode::InvalidRequest);
        assert_eq!(send_as_node_2(cluster, append(invalid_node, &[])).await, invalid);
        assert_eq!(send_as_node_2(cluster, append(valid_node, &[0, 7])).await, invalid);
        let message = QuorumMessageRequest {
            kind: VOTE,
            recoveries: 7,
            recovery: Uuid([7; 16]),
            ..Default::default()
        };
        assert_eq!(send_as_node_2(cluster, message).await, Some(ErrorCode::NotController));
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        assert_eq!(cluster.failure(1), None);
        assert!(!cluster.has_file(1, "quorum.over"));
        cluster.wait_until_ready().await;
        cluster.create("topic-001").await;
    });
}

/// Returns the settings of a single broker, plus `extra`.
fn settings(dir: &Path, extra: &[(&str, &str)]) -> Settings {
    let mut settings: config::Properties = [
        ("log.dirs", dir.to_str().expect("the path is UTF-8")),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("klamm.http.listener", ""),
        ("node.id", "1"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    settings.extend(extra.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    Settings::resolve(settings).expect("the settings are valid")
}

/// Runs `test` in real time.
fn in_real_time<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    LocalSet::new().block_on(&runtime.expect("the runtime starts"), test)
}

/// Returns the startup error of a broker with these settings.
async fn start_error(world: &World, settings: Settings) -> String {
    let started = Broker::start(world.clone(), settings, None).await;
    started.err().expect("startup fails").to_string()
}

#[test]
fn multi_node_quorum_requires_a_cluster_id() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let world = World::real(RealOptions::default());
    for voters in ["1@localhost:1,2@localhost:2", "2@localhost:2"] {
        let settings = settings(dir.path(), &[("controller.quorum.voters", voters)]);
        let error = in_real_time(start_error(&world, settings));
        assert!(
            error.contains("klamm.cluster.id is required when controller.quorum.voters"),
            "{error}"
        );
    }
}

/// This happens when a pod starts while its predecessor is still terminating.
#[test]
fn startup_waits_for_a_locked_data_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let (world, settings) = (World::real(RealOptions::default()), settings(dir.path(), &[]));
    let lock = world.disk.lock(&dir.path().join(".lock")).expect("the lock is free");
    in_real_time(async {
        let error = start_error(&world, settings.clone()).await;
        assert!(error.contains("is in use by another klamm; hint: "), "{error}");
        let release = async {
            world.clock.sleep(Duration::from_millis(400)).await;
            drop(lock);
        };
        let (launched, ()) = join(Broker::launch(world.clone(), settings, None), release).await;
        launched
            .expect("the broker starts once the lock is released")
            .stop()
            .await
            .expect("the broker stops cleanly");
    });
}

#[test]
fn incomplete_frame_times_out_even_behind_a_running_request() {
    run(96, async |cluster| {
        let id = cluster.wait_until_ready().await;
        let host = cluster.host(id).address().to_string();
        let clients = cluster.clients();
        let mut stream =
            clients.world().net.connect(&host, PORT).await.expect("the broker is listening");
        let poll = FetchRequest { max_wait_ms: i32::MAX, min_bytes: 1, ..Default::default() };
        let poll = frame::request(&poll, 12, 1, None).expect("the request encodes").into_bytes();
        // Follow it with the start of a Metadata request of 100 MiB.
        let sent = [&poll[..], &[0x06, 0x40, 0x00, 0x00, 0x00, 0x03]].concat();
        stream.write_all(&sent).await.expect("the write succeeds");
        let started_at = cluster.simulation.elapsed();
        // A new connection sends ApiVersions, which also waits for request memory.
        while cluster.connect(id).await.is_err() {
            let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
            assert!(
                elapsed < Duration::from_secs(30),
                "other clients were blocked beyond the frame timeout"
            );
        }
    });
}
