//! Tests of InitProducerId, and of the memory limit on producer state.

mod transactions;

use std::ops::Range;
use std::path::Path;

use wire::InitProducerIdRequest;
use wire::record::{BatchBuilder, Codec, NewRecord};

use crate::harness::{text, versions, with_broker, with_settings};

#[test]
fn every_version_of_init_producer_id_returns_a_unique_id() {
    with_broker(async |peer| {
        let mut ids = Vec::new();
        for version in versions::<InitProducerIdRequest>() {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            let response = peer.call(request, version).await;
            assert_eq!((response.error_code, response.producer_epoch), (0, 0), "v{version}");
            assert!(!ids.contains(&response.producer_id) && response.producer_id >= 0);
            ids.push(response.producer_id);
        }
    });
}

#[test]
fn producer_that_sends_its_old_id_gets_a_new_one() {
    with_broker(async |peer| {
        let request = |producer_id, producer_epoch| InitProducerIdRequest {
            transactional_id: None,
            producer_id,
            producer_epoch,
            ..Default::default()
        };
        let first = peer.call(request(-1, -1), 5).await;
        for version in 3..=5 {
            let second = peer.call(request(first.producer_id, 0), version).await;
            assert_eq!((second.error_code, second.producer_epoch), (0, 0));
            assert_ne!(second.producer_id, first.producer_id);
            let without_epoch = peer.call(request(first.producer_id, -1), version).await;
            assert_eq!(
                (without_epoch.error_code, without_epoch.producer_id, without_epoch.producer_epoch),
                (42, -1, -1)
            );
        }
    });
}

#[test]
fn an_empty_transactional_id_is_an_invalid_request() {
    with_broker(async |peer| {
        for version in versions::<InitProducerIdRequest>() {
            let transactional_id = Some(text(""));
            let request = InitProducerIdRequest { transactional_id, ..Default::default() };
            assert_eq!(peer.call(request, version).await.error_code, 42);
        }
    });
}

const PARTITIONS: i32 = 8;

/// Returns the total number of producers in the latest snapshots of a stopped broker's partitions.
fn producer_count(data: &Path) -> u64 {
    let snapshot_bytes = |index: i32| {
        let files = std::fs::read_dir(data.join(format!("orders-{index}")))
            .expect("the partition directory exists");
        let files = files.map(|file| file.expect("the directory entry is readable"));
        let is_snapshot = |name: &Path| name.extension().is_some_and(|kind| kind == "snapshot");
        let snapshots = files.filter(|file| is_snapshot(&file.path()));
        let latest = snapshots
            .max_by_key(std::fs::DirEntry::file_name)
            .expect("the partition has a snapshot");
        latest.metadata().expect("the snapshot exists").len()
    };
    // A snapshot has a 10-byte header and 46 bytes per producer.
    (0..PARTITIONS).map(|index| (snapshot_bytes(index) - 10) / 46).sum()
}

/// Otherwise a client that keeps using new producer IDs would exhaust the broker's memory, and
/// again after each restart.
#[test]
fn producer_state_is_bounded_by_memory() {
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let run = |memory_bytes: &str, ids: Range<i64>| {
        let settings = [
            ("log.dirs", data.to_str().expect("the path is UTF-8")),
            ("klamm.memory.bytes", memory_bytes),
            ("klamm.durability", "replicated"),
        ];
        with_settings(&settings, async |peer| {
            if ids.start == 0 {
                peer.create("orders", PARTITIONS).await;
                peer.set("orders", &[("message.timestamp.type", "LogAppendTime")]).await;
            }
            for id in ids.clone() {
                let mut batch = BatchBuilder::new(Codec::None).producer(id, 0, 0);
                batch.push(&NewRecord::new("key", "value", 1));
                for index in 0..PARTITIONS {
                    assert_eq!(peer.append("orders", index, &batch).await.error_code, 0);
                }
            }
        });
        producer_count(&data)
    };
    assert_eq!(run("100000000", 0..400), 3200);
    // Each partition keeps a few hundred producers.
    for ids in [400..401, 401..800] {
        let producer_count = run("1000000", ids);
        assert!((1000..2500).contains(&producer_count), "{producer_count}");
    }
}
