//! InitProducerId, and how many producers are remembered.

mod transactions;

use std::ops::Range;
use std::path::Path;

use wire::InitProducerIdRequest;
use wire::record::{BatchBuilder, Codec, NewRecord};

use crate::exchange::{text, versions, with_broker, with_settings};

#[test]
fn every_version_of_init_producer_id_gives_an_id_that_nobody_had() {
    with_broker(async |peer| {
        let mut ids = Vec::new();
        for version in versions::<InitProducerIdRequest>() {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            let given = peer.ask(request, version).await;
            assert_eq!((given.error_code, given.producer_epoch), (0, 0), "v{version}");
            assert!(!ids.contains(&given.producer_id) && given.producer_id >= 0);
            ids.push(given.producer_id);
        }
    });
}

#[test]
fn a_producer_that_comes_back_with_its_id_gets_a_new_one() {
    with_broker(async |peer| {
        let ask = |producer_id, producer_epoch| InitProducerIdRequest {
            transactional_id: None,
            producer_id,
            producer_epoch,
            ..Default::default()
        };
        let first = peer.ask(ask(-1, -1), 5).await;
        for version in 3..=5 {
            let second = peer.ask(ask(first.producer_id, 0), version).await;
            assert_eq!((second.error_code, second.producer_epoch), (0, 0));
            assert_ne!(second.producer_id, first.producer_id);
            let half = peer.ask(ask(first.producer_id, -1), version).await;
            assert_eq!((half.error_code, half.producer_id, half.producer_epoch), (42, -1, -1));
        }
    });
}

#[test]
fn an_empty_transactional_id_is_an_invalid_request() {
    with_broker(async |peer| {
        for version in versions::<InitProducerIdRequest>() {
            let transactional_id = Some(text(""));
            let request = InitProducerIdRequest { transactional_id, ..Default::default() };
            assert_eq!(peer.ask(request, version).await.error_code, 42);
        }
    });
}

const PARTITIONS: i32 = 8;

/// How many producers the partitions of a stopped broker remember, all together.
fn remembered(data: &Path) -> u64 {
    let of = |index: i32| {
        let files = std::fs::read_dir(data.join(format!("orders-{index}"))).expect("it is there");
        let files = files.map(|file| file.expect("it can be read"));
        let is_snapshot = |name: &Path| name.extension().is_some_and(|kind| kind == "snapshot");
        let snapshots = files.filter(|file| is_snapshot(&file.path()));
        let newest = snapshots.max_by_key(std::fs::DirEntry::file_name).expect("it has one");
        newest.metadata().expect("it is there").len()
    };
    // Behind its head a snapshot has as many bytes for each.
    (0..PARTITIONS).map(|index| (of(index) - 10) / 46).sum()
}

/// Whoever writes under ever new ids would else fill the memory of a broker, and again with each start.
#[test]
fn a_broker_remembers_no_more_producers_than_it_has_memory_for() {
    let dir = tempfile::tempdir().expect("there is room for a folder");
    let data = dir.path().join("data");
    let run = |memory_bytes: &str, ids: Range<i64>| {
        let settings = [
            ("log.dirs", data.to_str().expect("its name is text")),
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
        remembered(&data)
    };
    assert_eq!(run("100000000", 0..400), 3200);
    // A few hundred stay in each partition.
    for ids in [400..401, 401..800] {
        let remembered = run("1000000", ids);
        assert!((1000..2500).contains(&remembered), "{remembered}");
    }
}
