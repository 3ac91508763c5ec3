//! Tests of `flush.messages` and `flush.ms`, which flush records that no producer waits for.

use std::path::Path;
use std::time::Duration;

use wire::DeleteRecordsRequest;
use wire::delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};

use crate::harness::{TestClient, text, with_settings};

const ATTEMPTS: u32 = 500;

/// Runs `test` against a broker whose periodic flush does not run during the test.
fn with_rarely_flushing_broker(test: impl AsyncFnOnce(&mut TestClient, &Path)) {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let settings = [
        ("log.dirs", data.to_str().expect("the path is UTF-8")),
        ("klamm.flush.interval.ms", "60000"),
        ("klamm.durability", "replicated"),
    ];
    with_settings(&settings, async |peer| test(peer, &data).await);
}

/// Returns the offset up to which records are known to be on disk.
async fn recovery_point(peer: &mut TestClient, data: &Path) -> i64 {
    // This request deletes nothing, but writes the checkpoints.
    let partition = DeleteRecordsPartition { offset: 0, ..Default::default() };
    let topic = DeleteRecordsTopic {
        name: text("orders"),
        partitions: vec![partition],
        ..Default::default()
    };
    let request =
        DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    assert_eq!(peer.call_latest(request).await.topics[0].partitions[0].error_code, 0);
    let checkpoint = data.join("recovery-point-offset-checkpoint");
    let checkpoint = std::fs::read_to_string(checkpoint).expect("the checkpoint file exists");
    let line = checkpoint.lines().find_map(|line| line.strip_prefix("orders 0 "));
    line.expect("the checkpoint lists the partition").parse().expect("the offset is a number")
}

/// Waits until all `count` records are on disk.
async fn wait_until_flushed(peer: &mut TestClient, data: &Path, count: i64) {
    for _ in 0..ATTEMPTS {
        if recovery_point(peer, data).await == count {
            return;
        }
        #[expect(clippy::disallowed_methods, reason = "the client waits in real time")]
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{count} records are not on disk");
}

#[test]
fn flush_messages_triggers_a_flush() {
    with_rarely_flushing_broker(async |peer, data| {
        peer.create("orders", 1).await;
        peer.set("orders", &[("flush.messages", "3")]).await;
        for n in [0, 2, 4] {
            peer.produce("orders", 0, &[1, 2]).await;
            match n {
                // Fewer than three records are unflushed.
                0 | 4 => assert_eq!(recovery_point(peer, data).await, n),
                _ => wait_until_flushed(peer, data, n + 2).await,
            }
        }
    });
}

#[test]
fn flush_ms_bounds_the_time_to_a_flush() {
    with_rarely_flushing_broker(async |peer, data| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[1]).await;
        assert_eq!(recovery_point(peer, data).await, 0);
        peer.set("orders", &[("flush.ms", "20")]).await;
        for count in [2, 3, 4] {
            peer.produce("orders", 0, &[1]).await;
            wait_until_flushed(peer, data, count).await;
        }
    });
}
