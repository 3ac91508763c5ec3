//! Tests of a broker whose logs are corrupt.

use std::fs::OpenOptions;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;

use wire::record::Batches;
use wire::{ListOffsetsRequest, Request};

use crate::harness::{TestClient, with_settings};
use crate::metrics::{HTTP_LISTENER, scrape};
use crate::offsets::commit;

/// Returns the error code of a Fetch, and the base offsets of its batches.
async fn fetch(peer: &mut TestClient, from: i64) -> (i16, Vec<i64>) {
    let (error, bytes) = peer.fetch("orders", from).await;
    let offsets = Batches::new(&bytes)
        .map(|batch| batch.expect("the batch is complete").header().base_offset);
    (error, offsets.collect())
}

#[test]
fn corrupt_batch_is_never_served_and_is_counted() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let settings = [
        ("log.dirs", data.to_str().expect("the path is UTF-8")),
        ("klamm.tail.cache.bytes", "0"),
        HTTP_LISTENER,
    ];
    with_settings(&settings, async |peer| {
        let http = peer.http_port.expect("HTTP is served");
        peer.create("orders", 1).await;
        for timestamp in [1000, 2000, 3000] {
            peer.produce("orders", 0, &[timestamp]).await;
        }
        assert_eq!(fetch(peer, 0).await, (0, vec![0, 1, 2]));
        let path = data.join("orders-0/00000000000000000000.log");
        let mut log =
            OpenOptions::new().read(true).write(true).open(&path).expect("the segment exists");
        let size = log.metadata().expect("the segment exists").len() / 3;
        // Corrupt the record of the second batch.
        log.seek(SeekFrom::Start(size + 65)).expect("the seek succeeds");
        log.write_all(b"rotten").expect("the write succeeds");
        for _ in 0..5 {
            assert_eq!(fetch(peer, 0).await, (0, vec![0]));
            assert_eq!(fetch(peer, 1).await, (2, vec![]));
            assert_eq!(fetch(peer, 2).await, (0, vec![2]));
        }
        let version = *ListOffsetsRequest::API_KEY.versions().end();
        assert_eq!(peer.offset(("orders", 0), 1500, version).await, (2, -1, -1, -1));
        let metrics = scrape(http).await;
        assert!(metrics.contains("\nklamm_corrupt_reads_total 6\n"), "{metrics}");
        assert!(
            metrics.contains(r#"klamm_log_damaged{topic="orders",partition="0"} 1"#),
            "{metrics}"
        );
    });
}

#[test]
fn segment_that_was_emptied_by_hand_is_reported_as_corrupt() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let settings = [
        ("log.dirs", data.to_str().expect("the path is UTF-8")),
        ("klamm.tail.cache.bytes", "0"),
        HTTP_LISTENER,
    ];
    with_settings(&settings, async |peer| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[1000]).await;
        let path = data.join("orders-0/00000000000000000000.log");
        OpenOptions::new().write(true).truncate(true).open(path).expect("the segment exists");
        assert_eq!(fetch(peer, 0).await, (2, vec![]));
        let metrics = scrape(peer.http_port.expect("HTTP is served")).await;
        assert!(metrics.contains("\nklamm_corrupt_reads_total 1\n"), "{metrics}");
        assert!(
            metrics.contains(r#"klamm_log_damaged{topic="orders",partition="0"} 1"#),
            "{metrics}"
        );
    });
}

/// Corrupts the first record of a segment.
fn corrupt_first_record(path: &Path) {
    let mut log = OpenOptions::new().write(true).open(path).expect("the segment exists");
    log.seek(SeekFrom::Start(65)).expect("the seek succeeds");
    log.write_all(b"rotten").expect("the write succeeds");
}

#[test]
fn broker_with_a_corrupt_offsets_log_still_serves_topics() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let settings = [
        ("log.dirs", data.to_str().expect("the path is UTF-8")),
        ("offsets.topic.num.partitions", "1"),
    ];
    with_settings(&settings, async |peer| {
        peer.create("orders", 1).await;
        commit(peer, "inventory", "orders", 0).await;
    });
    corrupt_first_record(&data.join("__consumer_offsets-0/00000000000000000000.log"));
    with_settings(&settings, async |peer| {
        peer.produce("orders", 0, &[1000]).await;
        assert_eq!(fetch(peer, 0).await, (0, vec![0]));
    });
}

#[test]
fn list_groups_returns_readable_groups_with_a_storage_error() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let settings = [("log.dirs", data.to_str().expect("the path is UTF-8"))];
    with_settings(&settings, async |peer| {
        peer.create("orders", 1).await;
        for group in ["a", "b"] {
            commit(peer, group, "orders", 0).await;
        }
    });
    // Group "a" is in the second of three partitions, and "b" in the third.
    corrupt_first_record(&data.join("__consumer_offsets-1/00000000000000000000.log"));
    with_settings(&settings, async |peer| {
        peer.wait_for_coordinator("b").await;
        let response = peer.call_latest(wire::ListGroupsRequest::default()).await;
        let groups: Vec<&str> = response.groups.iter().map(|it| &*it.group_id).collect();
        assert_eq!((response.error_code, groups), (56, vec!["b"]));
    });
}

#[test]
fn names_that_differ_in_case_collide_on_a_case_insensitive_disk() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::File::create(dir.path().join(".lock")).unwrap();
    if !dir.path().join(".LOCK").exists() {
        // The symlink makes the file system look case-insensitive to the broker.
        std::os::unix::fs::symlink(".lock", dir.path().join(".LOCK")).unwrap();
    }
    with_settings(&[("log.dirs", dir.path().to_str().unwrap())], async |peer| {
        peer.create("orders", 1).await;
        let topic = wire::create_topics::request::CreatableTopic {
            name: "Orders".into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = wire::CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let rejected = peer.call_latest(request).await.topics.remove(0);
        assert_eq!(rejected.error_code, 17);
        assert!(rejected.error_message.unwrap().contains("ignores case"));
    });
}
