//! Appends, reads, timestamp lookups and retention on an open log.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use crate::harness::{LogFixture, NOW_MS, now, partition, records_of, small_config};
use bytes::BytesMut;
use engine::log::{AdmitError, LogConfig, SequenceError};
use engine::{LeaderEpoch, Now};
use storage::{AppendError, FlushJob, ReadError, TimestampQuery, detach_from_request};
use wire::record::{
    BatchBuilder, Codec, ControlType, EndMarker, HEADER_LEN, NewRecord, TimestampType, batch,
};
use world::simulated::{Simulation, SimulationOptions};
use world::{Disk, OpenMode};

#[test]
fn idle_partition_has_no_files() {
    let fixture = LogFixture::new(small_config());
    let log = fixture.dir.create(&partition(), crate::harness::TOPIC_ID, fixture.config.clone());
    assert_eq!(log.open_files(), 0);
    assert!(log.segments().search_size(3).is_none());
    assert!(!fixture.disk.exists(&fixture.partition_dir()));
}

#[test]
fn the_size_from_an_offset_on_is_not_an_average() {
    let mut fixture = LogFixture::new(LogConfig::default());
    for len in [[100; 500].as_slice(), &[50_000; 2]].concat() {
        fixture.append(&LogFixture::batch(&[&"x".repeat(len)], NOW_MS));
    }
    assert_eq!(
        fixture.log.segments().search_size(0).unwrap().run(),
        fixture.log.segments().size_bytes()
    );
    assert!((100_000..105_000).contains(&fixture.log.segments().search_size(500).unwrap().run()));
}

#[test]
fn queued_batches_are_written_once_and_read_from_memory_or_disk() {
    let mut fixture = LogFixture::new(LogConfig::default());
    let large = "x".repeat(40_000);
    for values in [&["a", "b"][..], &["c"], &[&large], &["d", "e"]] {
        fixture.admit(&LogFixture::batch(values, NOW_MS)).unwrap();
    }
    assert_eq!(fixture.log.state().end(), 0);
    let summary = fixture.log.write(now()).unwrap();
    assert_eq!((summary.end, summary.rolled), (6, 1));
    fixture.log.advance_high_watermark(6);
    let expected = fixture.records(0);
    assert_eq!(expected.len(), 6);
    assert_eq!(expected[5], (5, "e".to_owned()));
    fixture.log.tail_mut().trim(0);
    assert_eq!(fixture.records(0), expected);
    fixture.log.segments_mut().release_files();
    assert_eq!(fixture.records(2), expected[2..]);
}

#[test]
fn fetch_inside_a_batch_returns_the_whole_batch() {
    let mut fixture = LogFixture::new(LogConfig::default());
    fixture.append(&LogFixture::batch(&["a", "b", "c"], NOW_MS));
    fixture.append(&LogFixture::batch(&["d"], NOW_MS));
    for is_trimmed in [false, true] {
        if is_trimmed {
            fixture.log.tail_mut().trim(0);
        }
        assert_eq!(records_of(&fixture.read(1, 1).unwrap()).len(), 3);
        assert_eq!(records_of(&fixture.read(1, 10_000).unwrap()).len(), 4);
        assert!(fixture.read(4, 10_000).unwrap().is_empty());
        assert!(matches!(fixture.read(5, 1), Err(ReadError::OutOfRange { start: 0, end: 4, .. })));
    }
}

#[test]
fn oversized_batch_is_not_skipped() {
    let mut fixture = LogFixture::new(small_config());
    let large = "x".repeat(1000);
    for value in ["a", &large, "b", &large, "c", &large, "d"] {
        fixture.append(&LogFixture::batch(&[value], NOW_MS));
    }
    assert!(fixture.log.segments().len() > 1);
    fixture.log.tail_mut().trim(0);
    let request = storage::ReadRequest { from: 1, limit: 7, max_bytes: 300, at_least_one: false };
    let storage::ReadSource::File(job) = fixture.log.read(request).unwrap() else {
        panic!("trimmed")
    };
    assert!(job.run().unwrap().is_empty());
}

#[test]
fn read_stops_at_the_limit_offset() {
    let mut fixture = LogFixture::new(LogConfig::default());
    for value in ["a", "b", "c"] {
        fixture.append(&LogFixture::batch(&[value], NOW_MS));
    }
    for is_trimmed in [false, true] {
        if is_trimmed {
            fixture.log.tail_mut().trim(0);
        }
        let request =
            storage::ReadRequest { from: 0, limit: 2, max_bytes: 10_000, at_least_one: true };
        let chunks = match fixture.log.read(request).unwrap() {
            storage::ReadSource::Memory(chunks) => chunks,
            storage::ReadSource::File(job) => job.run().unwrap(),
            storage::ReadSource::Remote => panic!("the log has no remote data"),
        };
        assert_eq!(records_of(&chunks).len(), 2);
    }
}

#[test]
fn duplicate_returns_original_offset_and_sequence_gap_is_rejected() {
    let mut fixture = LogFixture::new(LogConfig::default());
    let batch = |sequence| LogFixture::batch(&["a", "b"], NOW_MS).producer(9, 0, sequence);
    assert_eq!(fixture.append(&batch(0)).base_offset, 0);
    assert_eq!(fixture.append(&batch(2)).base_offset, 2);
    let retry = fixture.append(&batch(0));
    assert!(retry.is_duplicate);
    assert_eq!((retry.base_offset, retry.last_offset), (0, 1));
    let gap = fixture.admit(&batch(6)).unwrap_err();
    let expected = SequenceError::OutOfOrder { producer_id: 9, expected: 4, found: 6 };
    assert!(matches!(gap, AppendError::Sequence(found) if found == expected));
    // A duplicate within one write: the second batch is checked against the first, which is only
    // queued.
    fixture.admit(&batch(4)).unwrap();
    assert!(fixture.admit(&batch(4)).unwrap().is_duplicate);
    fixture.log.write(now()).unwrap();
    assert_eq!(fixture.log.state().end(), 6);
}

#[test]
fn last_five_batches_are_deduplicated_after_roll_and_restart() {
    let mut fixture = LogFixture::new(LogConfig { segment_bytes: 700, ..small_config() });
    for sequence in 0..40 {
        fixture.append(&LogFixture::batch(&["a"], NOW_MS).producer(9, 0, sequence));
    }
    assert!(fixture.log.segments().len() > 3);
    for is_clean in [true, false] {
        fixture = if is_clean { fixture.close().0 } else { fixture.kill().unwrap().0 };
        for sequence in 35..40 {
            let retry = fixture.admit(&LogFixture::batch(&["a"], NOW_MS).producer(9, 0, sequence));
            let retry = retry.unwrap();
            assert!(retry.is_duplicate, "sequence {sequence}");
            assert_eq!(retry.base_offset, i64::from(sequence));
        }
    }
}

#[test]
fn log_append_time_uses_the_broker_clock() {
    let config = LogConfig { timestamp_type: TimestampType::LogAppendTime, ..LogConfig::default() };
    let mut fixture = LogFixture::new(config);
    let info = fixture.append(&LogFixture::batch(&["a"], 5));
    assert_eq!(info.append_time_ms, Some(NOW_MS));
    let chunks = fixture.read(0, 1000).unwrap();
    let batch = wire::record::Batch::parse(&chunks[0]).unwrap();
    batch.verify().unwrap();
    assert_eq!(batch.header().max_timestamp, NOW_MS);
    let found = fixture.log.search_timestamp(TimestampQuery::AtOrAfter(6)).run().unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (0, NOW_MS));
}

#[test]
fn timestamp_lookup_handles_compressed_and_out_of_order_records() {
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let mut fixture = LogFixture::new(small_config());
        let mut offset = 0;
        for round in 0..40i64 {
            let mut builder = BatchBuilder::new(codec);
            for timestamp in [round * 10 + 5, round * 10, round * 10 + 9] {
                builder.push(&NewRecord::new("k", format!("{offset}"), 1000 + timestamp));
                offset += 1;
            }
            fixture.append(&builder);
        }
        assert!(fixture.log.segments().len() > 1);
        let find = |fixture: &LogFixture, timestamp| {
            let query = TimestampQuery::AtOrAfter(timestamp);
            let found = fixture.log.search_timestamp(query).run().unwrap();
            found.map(|found| (found.offset, found.timestamp))
        };
        for is_clean in [true, false] {
            assert_eq!(find(&fixture, 0), Some((0, 1005)));
            assert_eq!(find(&fixture, 1006), Some((2, 1009)));
            assert_eq!(find(&fixture, 1010), Some((3, 1015)));
            assert_eq!(find(&fixture, 1216), Some((65, 1219)));
            assert_eq!(find(&fixture, 1399), Some((119, 1399)));
            assert_eq!(find(&fixture, 1400), None);
            let newest = fixture.log.search_timestamp(TimestampQuery::Max).run().unwrap().unwrap();
            assert_eq!((newest.offset, newest.timestamp), (119, 1399));
            fixture.flush();
            fixture = if is_clean { fixture.close().0 } else { fixture.kill().unwrap().0 };
        }
        assert_eq!(find(&fixture, 1216), Some((65, 1219)));
    }
}

#[test]
fn timestamp_lookup_skips_many_earlier_records() {
    let mut fixture = LogFixture::new(LogConfig::default());
    fixture.append(&LogFixture::batch(&["first"], 100));
    let early = "e".repeat(100);
    for _ in 0..3000 {
        fixture.append(&LogFixture::batch(&[&early], 50));
    }
    let late = fixture.append(&LogFixture::batch(&["late"], 200)).base_offset;
    // The search starts at the log start offset, which has no index entry.
    for start in [0, 10, 17, 1500] {
        fixture.log.advance_start(start);
        let found = fixture.log.search_timestamp(TimestampQuery::AtOrAfter(150)).run();
        assert_eq!(found.unwrap().map(|found| found.offset), Some(late), "from {start}");
    }
}

/// The producer sent the batch that way, so it is not corruption that other replicas could repair.
#[test]
fn timestamp_lookup_finds_batch_that_cannot_be_decompressed() {
    let mut fixture =
        LogFixture::new(LogConfig { validate_compressed: false, ..LogConfig::default() });
    fixture.append(&LogFixture::batch(&["a"], 100));
    let mut compressed = LogFixture::batch(&["b", "c"], 200);
    compressed.codec = Codec::Zstd;
    let mut bytes = compressed.finish();
    bytes[HEADER_LEN..].fill(0xa5);
    let crc = batch::crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    let origin = engine::log::admit::Origin::Client;
    fixture.log.admit(bytes, origin, LeaderEpoch(0), now()).unwrap();
    fixture.log.write(now()).unwrap();
    for (query, offset) in [
        (TimestampQuery::AtOrAfter(150), 1),
        (TimestampQuery::Max, 1),
        (TimestampQuery::From(2), 2),
    ] {
        let found = fixture.log.search_timestamp(query).run().unwrap().unwrap();
        assert_eq!((found.offset, found.timestamp), (offset, 200), "{query:?}");
    }
}

/// The timestamp in a compressed batch's header comes from the producer, and may not match the
/// records.
#[test]
fn max_timestamp_lookup_tolerates_wrong_batch_headers() {
    let mut fixture = LogFixture::new(LogConfig::default());
    for (header_timestamp, timestamps) in [(NOW_MS, &[10][..]), (20, &[10, NOW_MS + 5][..])] {
        let mut compressed = BatchBuilder::new(Codec::Zstd);
        for timestamp in timestamps {
            compressed.push(&NewRecord::new("key", "a", *timestamp));
        }
        let mut bytes = compressed.finish();
        batch::set_max_timestamp(&mut bytes, TimestampType::CreateTime, header_timestamp);
        let origin = engine::log::admit::Origin::Client;
        fixture.log.admit(bytes, origin, LeaderEpoch(0), now()).unwrap();
    }
    fixture.log.write(now()).unwrap();
    let found = fixture.log.search_timestamp(TimestampQuery::Max).run().unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (2, NOW_MS + 5));
}

/// Some clients leave the max timestamp for the broker to fill in, as Kafka does.
#[test]
fn timestamp_lookup_finds_batch_without_max_timestamp() {
    let mut fixture = LogFixture::new(LogConfig::default());
    let mut compressed = LogFixture::batch(&["a"], 100);
    compressed.codec = Codec::Zstd;
    let mut bytes = compressed.finish();
    batch::set_max_timestamp(&mut bytes, TimestampType::CreateTime, -1);
    let origin = engine::log::admit::Origin::Client;
    fixture.log.admit(bytes, origin, LeaderEpoch(0), now()).unwrap();
    fixture.log.write(now()).unwrap();
    let found = fixture.log.search_timestamp(TimestampQuery::AtOrAfter(50)).run().unwrap();
    assert_eq!(found.map(|found| (found.offset, found.timestamp)), Some((0, 100)));
}

#[test]
fn max_timestamp_lookup_ignores_markers_and_deleted_records() {
    for is_one_batch in [true, false] {
        let mut fixture = LogFixture::new(LogConfig::default());
        let mut builder = BatchBuilder::default();
        for timestamp in [100, 50, 60] {
            builder.push(&NewRecord::new("k", "v", timestamp));
            if !is_one_batch {
                fixture.append(&LogFixture::batch(&["v"], timestamp));
            }
        }
        if is_one_batch {
            fixture.append(&builder);
        }
        let marker = EndMarker { kind: ControlType::Commit, coordinator_epoch: 0 };
        let bytes = BatchBuilder::end_marker(5, 0, marker, 1000);
        let origin = engine::log::admit::Origin::Coordinator;
        fixture.log.admit(bytes, origin, LeaderEpoch(0), now()).unwrap();
        fixture.log.write(now()).unwrap();
        for (start, expected) in [(0, (0, 100)), (1, (2, 60))] {
            fixture.log.advance_start(start);
            let found = fixture.log.search_timestamp(TimestampQuery::Max).run().unwrap().unwrap();
            assert_eq!((found.offset, found.timestamp), expected);
        }
        fixture.log.advance_high_watermark(4);
        fixture.log.advance_start(3);
        assert_eq!(fixture.log.search_timestamp(TimestampQuery::Max).run().unwrap(), None);
    }
}

#[test]
fn small_batch_does_not_keep_a_large_request_in_memory() {
    let request_bytes = 1 << 20;
    for (batch_bytes, is_copied) in [(20_000, true), (300_000, false), (request_bytes, false)] {
        let mut request = BytesMut::zeroed(request_bytes);
        let batch = request.split_to(batch_bytes);
        let original_ptr = batch.as_ptr();
        assert_eq!(
            detach_from_request(batch, request_bytes).as_ptr() != original_ptr,
            is_copied,
            "{batch_bytes}"
        );
    }
}

#[test]
fn invalid_batches_are_rejected_and_not_written() {
    let mut fixture =
        LogFixture::new(LogConfig { max_message_bytes: 1000, ..LogConfig::default() });
    let mut reject = |bytes: BytesMut| {
        let origin = engine::log::admit::Origin::Client;
        fixture.log.admit(bytes, origin, LeaderEpoch(0), now()).unwrap_err()
    };
    let valid = LogFixture::batch(&["a", "b"], NOW_MS).finish();
    let mut corrupt = valid.clone();
    corrupt[70] ^= 1;
    assert!(matches!(reject(corrupt), AppendError::Rejected(AdmitError::Corrupt(_))));
    let mut old_format = valid.clone();
    old_format[16] = 1;
    assert!(matches!(reject(old_format), AppendError::Rejected(AdmitError::Magic(1))));
    let large = LogFixture::batch(&["x".repeat(1000).as_str()], NOW_MS).finish();
    assert!(matches!(reject(large), AppendError::Rejected(AdmitError::TooLarge { .. })));
    let late = LogFixture::batch(&["a"], NOW_MS + 4_000_000).finish();
    let late = reject(late);
    let AppendError::Rejected(AdmitError::InvalidTimestamp { record_errors: faults }) = late else {
        panic!("{late:?}")
    };
    assert_eq!(faults[0].index, 0);
    let marker = EndMarker { kind: ControlType::Commit, coordinator_epoch: 0 };
    let control = BatchBuilder::end_marker(1, 0, marker, NOW_MS);
    assert!(matches!(reject(control), AppendError::Rejected(AdmitError::InvalidRecord { .. })));
    let mut two_batches = valid.clone();
    two_batches.extend_from_slice(&valid);
    assert!(matches!(reject(two_batches), AppendError::Rejected(AdmitError::InvalidRecord { .. })));
    assert_eq!(fixture.log.write(now()).unwrap().bytes, 0);
}

#[test]
fn compacted_topic_reports_each_record_without_a_key() {
    let mut fixture = LogFixture::new(LogConfig { compact: true, ..LogConfig::default() });
    for codec in [Codec::None, Codec::Zstd] {
        let mut builder = BatchBuilder::new(codec);
        builder.push(&NewRecord::new("k", "v", NOW_MS));
        builder.push(&NewRecord { key: None, ..NewRecord::new("", "v", NOW_MS) });
        let Err(AppendError::Rejected(error)) = fixture.admit(&builder) else { panic!() };
        assert_eq!(error.record_errors().len(), 1);
        assert_eq!(error.record_errors()[0].index, 1);
    }
}

#[test]
fn open_transaction_holds_last_stable_offset_and_abort_is_listed() {
    let mut fixture = LogFixture::new(LogConfig::default());
    fixture.append(&LogFixture::batch(&["a"], NOW_MS));
    let mut batch = LogFixture::batch(&["b", "c"], NOW_MS).producer(5, 0, 0);
    batch.transactional = true;
    fixture.append(&batch);
    fixture.append(&LogFixture::batch(&["d"], NOW_MS));
    assert_eq!(fixture.log.last_stable_offset(), 1);
    let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 3 };
    let bytes = BatchBuilder::end_marker(5, 0, marker, NOW_MS);
    let origin = engine::log::admit::Origin::Coordinator;
    fixture.log.admit(bytes, origin, LeaderEpoch(0), now()).unwrap();
    fixture.log.write(now()).unwrap();
    assert_eq!(fixture.log.last_stable_offset(), 1);
    fixture.log.advance_high_watermark(5);
    assert_eq!(fixture.log.last_stable_offset(), 5);
    let aborted = |fixture: &LogFixture, from, to| {
        fixture.log.segments().search_aborted(from, to).map_or(0, |job| job.run().unwrap().len())
    };
    assert_eq!((aborted(&fixture, 0, 5), aborted(&fixture, 0, 1)), (1, 0));
    fixture.flush();
    for is_clean in [true, false] {
        fixture = if is_clean { fixture.close().0 } else { fixture.kill().unwrap().0 };
        assert_eq!((aborted(&fixture, 0, 5), aborted(&fixture, 0, 1)), (1, 0));
        assert_eq!(fixture.log.last_stable_offset(), 5);
    }
}

#[test]
fn retention_deletes_expired_segments_and_their_files() {
    let mut fixture = LogFixture::new(LogConfig { retention_ms: Some(1000), ..small_config() });
    for index in 0..60 {
        fixture.append(&LogFixture::batch(&["some value or other"], NOW_MS - 3500 + index * 50));
    }
    fixture.flush();
    let before = fixture.log.segments().len();
    let job = fixture.log.apply_retention(now()).unwrap();
    let start = fixture.log.state().start();
    assert!(start > 0 && fixture.log.segments().len() < before);
    assert_eq!(job.run().unwrap().segments, before - fixture.log.segments().len());
    assert!(matches!(fixture.read(start - 1, 10), Err(ReadError::OutOfRange { .. })));
    assert_eq!(fixture.records(start).len(), usize::try_from(60 - start).unwrap());
    // A day later, all segments have expired, and an empty one preserves the log end offset.
    let later = Now { wall_ms: NOW_MS + 86_400_000, ..now() };
    fixture.log.apply_retention(later).unwrap().run().unwrap();
    assert_eq!((fixture.log.state().start(), fixture.log.state().end()), (60, 60));
    fixture.flush();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!((fixture.log.state().start(), fixture.log.state().end()), (60, 60));
    assert_eq!(fixture.append(&LogFixture::batch(&["z"], NOW_MS)).base_offset, 60);
}

#[test]
fn producer_state_survives_expiry_of_all_its_records() {
    let mut fixture = LogFixture::new(LogConfig { retention_ms: Some(1000), ..small_config() });
    let batch = LogFixture::batch(&["a"], NOW_MS).producer(9, 0, 0);
    fixture.append(&batch);
    let later = Now { wall_ms: NOW_MS + 2000, ..now() };
    let job = fixture.log.apply_retention(later).unwrap();
    fixture.flush();
    job.run().unwrap();
    assert_eq!(fixture.log.segments().size_bytes(), 0);
    let (mut fixture, _) = fixture.kill().unwrap();
    assert!(fixture.append(&batch).is_duplicate);
}

#[test]
fn log_start_offset_survives_a_restart() {
    let mut fixture = LogFixture::new(small_config());
    for _ in 0..30 {
        fixture.append(&LogFixture::batch(&["a", "b"], NOW_MS));
    }
    fixture.log.advance_start(31).map(|job| job.run().unwrap());
    fixture.checkpoint();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.state().start(), 31);
    assert_eq!(fixture.records(31).len(), 29);
}

#[test]
fn records_without_timestamps_expire_by_write_time() {
    let mut fixture = LogFixture::new(LogConfig { retention_ms: Some(1000), ..small_config() });
    fixture.append(&LogFixture::batch(&["a"], -1));
    let time_at = |wall_ms| Now { wall_ms, ..now() };
    assert!(fixture.log.apply_retention(time_at(NOW_MS + 1000)).is_none());
    fixture.flush();
    let (mut fixture, _) = fixture.kill().unwrap();
    let path = fixture.partition_dir().join("00000000000000000000.log");
    let written_ms = fixture.disk.open(&path, OpenMode::Read).unwrap().modified_ms().unwrap();
    assert!(written_ms > NOW_MS, "the file's modification time is later than NOW_MS");
    assert!(fixture.log.apply_retention(time_at(written_ms + 1000)).is_none());
    assert!(fixture.log.apply_retention(time_at(written_ms + 1001)).is_some());
    assert_eq!(fixture.log.state().start(), 1);
}

#[test]
fn batches_before_a_corrupt_batch_are_served() {
    for (position, problem) in [(65, "checksum"), (8, "length"), (16, "format")] {
        let mut fixture = LogFixture::new(small_config());
        for value in ["a", "b", "c"] {
            fixture.append(&LogFixture::batch(&[value], NOW_MS));
        }
        fixture.log.tail_mut().trim(0);
        let size = fixture.log.segments().size_bytes() / 3;
        let path = fixture.partition_dir().join("00000000000000000000.log");
        let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
        file.write_all_at(&[std::io::IoSlice::new(&[0xa5])], size + position).unwrap();
        assert_eq!(records_of(&fixture.read(0, 1 << 20).unwrap()), [(0, "a".to_owned())]);
        let error = fixture.read(1, 1 << 20).unwrap_err();
        assert!(
            matches!(error, ReadError::Corrupt { position, .. } if position == size),
            "{error}"
        );
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[test]
fn corrupt_bytes_are_never_served() {
    let mut fixture = LogFixture::new(LogConfig::default());
    fixture.append(&LogFixture::batch(&["a"], NOW_MS));
    fixture.append(&LogFixture::batch(&["b"], NOW_MS));
    fixture.log.tail_mut().trim(0);
    let path = fixture.partition_dir().join("00000000000000000000.log");
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[std::io::IoSlice::new(&[0xff])], 65).unwrap();
    assert!(matches!(fixture.read(0, 1000), Err(ReadError::Corrupt { position: 0, .. })));
    assert_eq!(fixture.records(1).len(), 1);
}

#[test]
fn bit_flip_in_any_byte_is_detected() {
    let mut fixture = LogFixture::new(small_config());
    for number in 0..12 {
        fixture.epoch = number / 5;
        fixture.append(&LogFixture::batch(&["value", &number.to_string()], NOW_MS));
    }
    let expected = fixture.records(0);
    fixture.flush();
    fixture.log.tail_mut().trim(0);
    let path = fixture.partition_dir().join("00000000000000000000.log");
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    let valid = fixture.disk.read(&path).unwrap();
    for position in 0..valid.len() {
        let corrupt = valid[position] ^ (1 << (position % 8));
        file.write_all_at(&[std::io::IoSlice::new(&[corrupt])], position as u64).unwrap();
        let mut served = Vec::new();
        let read_error = loop {
            let from = served.last().map_or(0, |(offset, _): &(i64, String)| offset + 1);
            match fixture.read(from, 300) {
                Ok(chunks) if !chunks.is_empty() => served.extend(records_of(&chunks)),
                Ok(_) => break None,
                Err(error) => break Some(error),
            }
        };
        assert!(
            matches!(read_error, Some(ReadError::Corrupt { .. })),
            "byte {position}: {read_error:?}"
        );
        assert_eq!(served, expected[..served.len()], "byte {position}");
        file.write_all_at(&[std::io::IoSlice::new(&valid[position..=position])], position as u64)
            .unwrap();
    }
    assert_eq!(fixture.records(0), expected);
}

#[test]
fn deleting_a_partition_removes_its_directory() {
    let mut fixture = LogFixture::new(small_config());
    fixture.append(&LogFixture::batch(&["a"], NOW_MS));
    let partition_dir = fixture.partition_dir();
    let LogFixture { disk, root, log, .. } = &mut fixture;
    let _ = (root, log.flush_job());
    let disk: std::sync::Arc<dyn Disk> = disk.clone();
    fixture.log.delete(77).run().unwrap();
    assert!(!disk.exists(&partition_dir));
}

/// Otherwise the directory's name would stay in use.
#[test]
fn failed_deletion_can_be_retried() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("one");
    let disk = simulation.world(host).disk;
    let mut fixture = LogFixture::on_disk(disk.clone(), "/data".into(), small_config());
    fixture.append(&LogFixture::batch(&["a"], NOW_MS));
    let partition_dir = fixture.partition_dir();
    let job = fixture.log.delete(77);
    simulation.disk(host).fail_syncs(1);
    assert!(job.run().is_err());
    assert!(job.run().unwrap().bytes > 0);
    assert!(!disk.exists(&partition_dir));
    let entries = disk.read_dir(partition_dir.parent().unwrap()).unwrap();
    assert!(entries.iter().all(|entry| !entry.is_dir), "{entries:?}");
}

/// A sync of the volume does not report an error that another process has already been told of.
#[test]
fn flush_of_the_whole_volume_reports_a_failed_write_to_a_segment() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("one");
    let disk = simulation.world(host).disk;
    let mut fixture = LogFixture::on_disk(disk, "/data".into(), small_config());
    fixture.append(&LogFixture::batch(&["a"], NOW_MS));
    let segment = fixture.partition_dir().join("00000000000000000000.log");
    simulation.disk(host).fail_writeback(&segment);
    let job = fixture.log.flush_job().unwrap();
    let error = FlushJob::run_all(&mut [job], &fixture.root).map(drop).unwrap_err();
    assert!(error.to_string().contains("00000000000000000000.log"), "{error}");
}

#[test]
fn tail_cache_grows_only_for_lagging_consumers() {
    let mut fixture = LogFixture::new(LogConfig::default());
    fixture.log.tail_mut().set_cap(16 << 20);
    let cached_mib = |fixture: &mut LogFixture, has_consumer: bool| {
        for _ in 0..40 {
            fixture.append(&LogFixture::batch(&[&"x".repeat(100_000)], NOW_MS));
            if has_consumer {
                fixture.log.tail_mut().record_consumer_read();
            }
        }
        fixture.log.tail().bytes().div_ceil(1 << 20)
    };
    assert_eq!(cached_mib(&mut fixture, true), 1);
    fixture.read(0, 1).unwrap();
    assert_eq!(cached_mib(&mut fixture, true), 5);
    assert_eq!(cached_mib(&mut fixture, false), 0);
}

#[test]
fn tail_cache_counts_the_overhead_of_tiny_writes() {
    let mut fixture = LogFixture::new(LogConfig::default());
    fixture.log.tail_mut().set_cap(1 << 20);
    for _ in 0..100 {
        fixture.append(&LogFixture::batch(&["x"], NOW_MS));
    }
    assert!(fixture.log.tail().bytes() as u64 > 2 * fixture.log.segments().size_bytes());
}
