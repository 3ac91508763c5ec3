//! Tests that Kafka's `DumpLogSegments` reads Klamm's logs and that Klamm reads Kafka's, with all
//! codecs and with idempotent and transactional producers.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use e2e::kafka::{Kafka, disk};
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::{LeaderEpoch, Now, TopicPartition};
use storage::dump::{DumpEntry, dump};
use storage::{LogDir, PartitionLog, ReadRequest, ReadSource};
use wire::record::{BatchBuilder, Codec, ControlType, EndMarker, NewRecord};
use world::{Disk, OpenMode};

const DUMP: &str = "org.apache.kafka.tools.DumpLogSegments";
const DUMP_OLD: &str = "org.apache.kafka.tools.DumpLogSegments";
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
const TOPIC_ID: wire::Uuid = wire::Uuid([9; 16]);

fn now() -> Now {
    Now { wall_ms: 1_700_000_000_000, tick: Duration::ZERO }
}

fn open(root: &Path, partition: &TopicPartition, topic_id: wire::Uuid) -> (LogDir, PartitionLog) {
    let config =
        LogConfig { segment_bytes: 20_000, index_interval_bytes: 1000, ..LogConfig::default() };
    let dir = LogDir::open(Arc::new(disk()), root).unwrap();
    let (log, _) = dir.load(partition, topic_id, Arc::new(config), None, 0).unwrap();
    (dir, log)
}

fn append(log: &mut PartitionLog, batch: &BatchBuilder) {
    log.admit(batch.finish(), Origin::Client, LeaderEpoch(3), now()).unwrap();
    log.write(now()).unwrap();
    log.advance_high_watermark(log.state().end());
}

/// Writes several segments with all codecs, an idempotent producer, and aborted and committed
/// transactions.
fn fill(log: &mut PartitionLog) {
    let mut sequence = 0;
    for round in 0..60i64 {
        for codec in CODECS {
            let mut batch = BatchBuilder::new(codec).producer(1000, 2, sequence);
            for index in 0..7 {
                let value = format!("order {round}/{index} {}", "abc".repeat(20));
                let timestamp = now().wall_ms + round * 100 - index;
                batch.push(&NewRecord::new(format!("key-{index}"), value, timestamp));
                sequence += 1;
            }
            append(log, &batch);
        }
        let mut batch = BatchBuilder::new(Codec::None);
        batch = batch.producer(2000, 0, i32::try_from(round).unwrap());
        batch.transactional = true;
        batch.push(&NewRecord::new("t", "in a transaction", now().wall_ms + round * 100));
        append(log, &batch);
        let kind = if round % 2 == 0 { ControlType::Abort } else { ControlType::Commit };
        let marker = EndMarker { kind, coordinator_epoch: 1 };
        let timestamp = now().wall_ms + round * 100;
        let bytes = BatchBuilder::end_marker(2000, 0, marker, timestamp);
        log.admit(bytes, Origin::Coordinator, LeaderEpoch(3), now()).unwrap();
        log.write(now()).unwrap();
        log.advance_high_watermark(log.state().end());
    }
}

fn files(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = disk().read_dir(dir).unwrap();
    let matching = entries.iter().filter(|entry| entry.name.ends_with(suffix));
    matching.map(|entry| dir.join(&entry.name)).collect()
}

fn dump_class(kafka: &Kafka) -> &'static str {
    let output = kafka.run_tool(DUMP, &["--help"]).unwrap();
    if output.contains("ClassNotFound") { DUMP_OLD } else { DUMP }
}

fn dump_with_kafka(kafka: &Kafka, files: &[PathBuf], flags: &[&str]) -> String {
    let list: Vec<&str> = files.iter().map(|path| path.to_str().unwrap()).collect();
    let list = list.join(",");
    let mut arguments = vec!["--files", &list];
    arguments.extend_from_slice(flags);
    let output = kafka.run_tool(dump_class(kafka), &arguments).unwrap();
    assert!(!output.contains("Exception"), "{output}");
    output
}

fn reports_mismatch(output: &str) -> bool {
    let patterns = ["ismatch", "isvalid: false", "orrupt", "not found", "out of order", "does not"];
    patterns.iter().any(|pattern| output.contains(pattern)) || output.contains("Found")
}

#[test]
fn kafka_dump_tool_accepts_our_log_and_reports_a_corrupt_index() {
    let Some(kafka) = Kafka::find().unwrap() else { return };
    let temp = tempfile::tempdir().unwrap();
    let partition = TopicPartition::new("orders", 0);
    let (dir, mut log) = open(temp.path(), &partition, TOPIC_ID);
    fill(&mut log);
    let end = log.state().end();
    assert!(log.segments().len() > 3);
    let checkpoint = log.close().run().unwrap();
    dir.close(&[checkpoint]).unwrap();
    let dir = temp.path().join("orders-0");

    let output = dump_with_kafka(&kafka, &files(&dir, ".log"), &["--deep-iteration"]);
    assert!(!reports_mismatch(&output), "{output}");
    assert!(output.contains(&format!("lastOffset: {}", end - 1)), "{output}");
    for codec in CODECS {
        assert!(output.contains(&format!("compresscodec: {}", codec.name())), "{codec}");
    }
    assert!(output.contains("endTxnMarker: ABORT"), "{output}");
    let indexes: Vec<PathBuf> =
        [".index", ".timeindex"].iter().flat_map(|kind| files(&dir, kind)).collect();
    for check in ["--index-sanity-check", "--verify-index-only"] {
        let output = dump_with_kafka(&kafka, &indexes, &["--deep-iteration", check]);
        assert!(!reports_mismatch(&output), "{check}: {output}");
    }
    let output = dump_with_kafka(&kafka, &files(&dir, ".snapshot"), &[]);
    assert!(output.contains("producerId: 1000 producerEpoch: 2"), "{output}");
    let output = dump_with_kafka(&kafka, &files(&dir, ".txnindex"), &[]);
    assert!(output.contains("producerId: 2000"), "{output}");

    let corrupted = files(&dir, ".index")[0].clone();
    let file = disk().open(&corrupted, OpenMode::Write).unwrap();
    let mut offset = [0];
    file.read_exact_at(&mut offset, 11).unwrap();
    file.write_all_at(&[std::io::IoSlice::new(&[offset[0] ^ 1])], 11).unwrap();
    let mut reported = Vec::new();
    dump(&disk(), &dir, &mut |line| {
        if let DumpEntry::Problem { path, .. } = line {
            reported.push(path);
        }
    })
    .unwrap();
    assert_eq!(reported, std::slice::from_ref(&corrupted));
    let output = dump_with_kafka(&kafka, &[corrupted], &["--verify-index-only"]);
    assert!(reports_mismatch(&output), "{output}");
}

fn produce(kafka: &Kafka, address: &str, codec: Codec) {
    let lines: String = (0..200).map(|line| format!("{codec} line {line}\n")).collect();
    let output = kafka
        .run_tool_with_input(
            "org.apache.kafka.tools.ConsoleProducer",
            &[
                "--bootstrap-server",
                address,
                "--topic",
                "orders",
                "--compression-codec",
                codec.name(),
            ],
            &lines,
        )
        .unwrap();
    assert!(!output.contains("xception"), "{output}");
}

/// Counts the records in the log, excluding control records.
fn count_records(log: &mut PartitionLog) -> usize {
    let (mut offset, end) = (log.state().start(), log.state().end());
    let mut total = 0;
    while offset < end {
        let request = ReadRequest { from: offset, limit: end, max_bytes: 4096, at_least_one: true };
        let pieces = match log.read(request).unwrap() {
            ReadSource::Memory(pieces) => pieces,
            ReadSource::File(job) => job.run().unwrap(),
            ReadSource::Remote => panic!("the log has no remote segments"),
        };
        for batch in pieces.iter().flat_map(|piece| wire::record::Batches::new(piece)) {
            let batch = batch.unwrap();
            offset = batch.header().next_offset();
            let records = batch.records(wire::record::Limits::default()).unwrap();
            for record in &records {
                record.unwrap();
                total += usize::from(!batch.header().is_control());
            }
        }
    }
    total
}

#[test]
fn klamm_and_kafka_open_each_others_logs() {
    let Some(kafka) = Kafka::find().unwrap() else { return };
    let temp = tempfile::tempdir().unwrap();
    let base = temp.path().join("kafka");
    let extra = "num.partitions=1\nlog.index.interval.bytes=500\nlog.segment.bytes=1048576";
    let broker = kafka.start(&base, extra).unwrap();
    let address = broker.address.to_string();
    for codec in CODECS {
        produce(&kafka, &address, codec);
    }
    let output = kafka
        .run_tool(
            "org.apache.kafka.tools.ProducerPerformance",
            &[
                "--topic",
                "orders",
                "--num-records",
                "500",
                "--record-size",
                "100",
                "--throughput",
                "-1",
                "--transaction-duration-ms",
                "20",
                "--bootstrap-server",
                &address,
            ],
        )
        .unwrap();
    assert!(output.contains("500 records sent"), "{output}");
    let data = broker.data.clone();
    broker.stop().unwrap();

    let dir = data.join("orders-0");
    let (mut batches, mut producers, mut topic_id) = (0, 0, None);
    let mut codecs = std::collections::BTreeSet::new();
    dump(&disk(), &dir, &mut |line| match line {
        DumpEntry::Batch { header, is_valid, .. } => {
            assert!(is_valid);
            codecs.insert(header.codec().unwrap());
            batches += 1;
        }
        DumpEntry::Producer { .. } => producers += 1,
        DumpEntry::TopicId(id) => topic_id = Some(id),
        DumpEntry::Problem { path, problem } => panic!("{}: {problem}", path.display()),
        DumpEntry::Epochs(_) | DumpEntry::Segment { .. } | DumpEntry::Aborted { .. } => {}
    })
    .unwrap();
    assert!(batches > 5 && producers > 5, "{batches} batches, {producers} producers");
    assert_eq!(codecs.len(), 5);

    let partition = TopicPartition::new("orders", 0);
    let dir = LogDir::open(Arc::new(disk()), &data).unwrap();
    assert!(dir.was_clean());
    let mut checkpoints = Vec::new();
    for discovered in dir.discovered_partitions() {
        let config = LogConfig {
            index_interval_bytes: 500,
            compact: discovered.partition.topic.starts_with("__"),
            ..LogConfig::default()
        };
        let (mut log, recovered) = dir
            .load(&discovered.partition, discovered.topic_id.unwrap(), Arc::new(config), None, 0)
            .unwrap();
        assert_eq!((recovered.truncated, recovered.rebuilt_indexes), (None, vec![]));
        if discovered.partition == partition {
            assert_eq!(count_records(&mut log), 1500);
            assert_eq!(log.last_stable_offset(), log.state().end());
            let mut batch = BatchBuilder::new(Codec::Lz4);
            batch.push(&NewRecord::new("klamm", "was here", now().wall_ms));
            append(&mut log, &batch);
        }
        checkpoints.push(log.close().run().unwrap());
    }
    dir.close(&checkpoints).unwrap();

    let broker = kafka.start(&base, extra).unwrap();
    let address = broker.address.to_string();
    let output = kafka
        .run_tool(
            "org.apache.kafka.tools.consumer.ConsoleConsumer",
            &[
                "--bootstrap-server",
                &address,
                "--topic",
                "orders",
                "--from-beginning",
                "--max-messages",
                "1501",
                "--timeout-ms",
                "30000",
                "--command-property",
                "isolation.level=read_committed",
            ],
        )
        .unwrap();
    assert!(output.contains("was here") && output.contains("1501 messages"), "{output}");
    broker.kill().unwrap();

    // After a crash, Kafka leaves preallocated index files and no clean shutdown marker.
    let (_, mut log) = open(&data, &partition, topic_id.unwrap());
    assert_eq!(count_records(&mut log), 1501);
}
