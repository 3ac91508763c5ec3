//! Tests of the batch format: round trips, errors for corrupt input, and absence of panics.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;

use super::compress::{Limits, compress, decompress};
use super::*;

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

fn record() -> impl Strategy<Value = NewRecord> {
    let bytes =
        || prop::option::of(prop::collection::vec(any::<u8>(), 0..50).prop_map(Bytes::from));
    let header = (prop::collection::vec(any::<u8>(), 0..9).prop_map(Bytes::from), bytes());
    (-1..i64::MAX / 4, bytes(), bytes(), prop::collection::vec(header, 0..4))
        .prop_map(|(timestamp, key, value, headers)| NewRecord { timestamp, key, value, headers })
}

fn read_back(bytes: &[u8]) -> Vec<NewRecord> {
    let batch = Batch::parse(bytes).unwrap();
    batch.verify().unwrap();
    let records = batch.records(Limits::default()).unwrap();
    let to_owned = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
    records
        .iter()
        .map(|record| record.unwrap())
        .map(|record| NewRecord {
            timestamp: record.timestamp,
            key: record.key.map(to_owned),
            value: record.value.map(to_owned),
            headers: record
                .headers()
                .map(|item| (to_owned(item.key), item.value.map(to_owned)))
                .collect(),
        })
        .collect()
}

fn sample_batch(codec: Codec) -> BytesMut {
    let mut builder = BatchBuilder::new(codec);
    for index in 0..20 {
        builder.push(&NewRecord::new(format!("key {index}"), "value ".repeat(index), 1000));
    }
    builder.finish()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn built_batch_round_trips(
        codec in prop::sample::select(&CODECS[..]),
        records in prop::collection::vec(record(), 1..20),
        offset in 0..i64::MAX / 2,
    ) {
        let mut builder = BatchBuilder::new(codec);
        for record in &records {
            builder.push(record);
        }
        let mut bytes = builder.finish();
        batch::set_offset_and_epoch(&mut bytes, offset, 7);
        let header = Header::parse(&bytes).unwrap();
        prop_assert_eq!(header.base_offset, offset);
        prop_assert_eq!(header.leader_epoch, 7);
        prop_assert_eq!(header.size, bytes.len());
        prop_assert_eq!(header.next_offset(), offset + records.len() as i64);
        let largest = records.iter().map(|record| record.timestamp).max();
        prop_assert_eq!(Some(header.max_timestamp), largest);
        prop_assert_eq!(read_back(&bytes), records);
    }

    #[test]
    fn mutated_batches_never_panic(
        codec in prop::sample::select(&CODECS[..]),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        truncate_at in any::<prop::sample::Index>(),
        fix_checksum in any::<bool>(),
    ) {
        let mut bytes = sample_batch(codec);
        for (position, value) in &changes {
            let position = position.index(bytes.len());
            bytes[position] = *value;
        }
        if fix_checksum {
            batch::update_crc(&mut bytes);
        } else {
            bytes.truncate(truncate_at.index(bytes.len()));
        }
        for batch in Batches::new(&bytes) {
            let Ok(batch) = batch else { break };
            let _ = batch.verify();
            let Ok(records) = batch.records(Limits::default()) else { continue };
            let count = records.iter().filter(Result::is_ok).count();
            prop_assert!(count <= records.bytes().len() / records::RECORD_LEN_MIN + 1);
            if scan::scan(&batch, |_| ()).is_ok() {
                prop_assert!(records.iter().all(|record| record.is_ok()));
            }
        }
    }

    /// A scan for keys never takes the fast path.
    #[test]
    fn fast_and_field_by_field_scans_agree(
        records in prop::collection::vec(record(), 1..6),
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![0..4_u8, any::<u8>()]), 0..3),
    ) {
        let mut builder = BatchBuilder::new(Codec::None);
        records.iter().for_each(|record| { builder.push(record); });
        let mut bytes = builder.finish();
        for (position, byte) in changes {
            *position.get_mut(&mut bytes[HEADER_LEN..]) = byte;
        }
        let batch = Batch::parse(&bytes).unwrap();
        let (mut fast, mut slow) = (Vec::new(), Vec::new());
        let fast_result = scan::scan(&batch, |summary| fast.push(*summary));
        let slow_result = scan::scan_keys(&batch, |summary, _| slow.push(*summary));
        prop_assert_eq!((fast_result.ok(), fast), (slow_result.ok(), slow));
    }

    #[test]
    fn scan_summary_matches_the_record(records in prop::collection::vec(record(), 1..10)) {
        let mut builder = BatchBuilder::default();
        for record in &records {
            builder.push(record);
        }
        let bytes = builder.finish();
        let batch = Batch::parse(&bytes).unwrap();
        let mut summaries = Vec::new();
        scan::scan(&batch, |summary| summaries.push(*summary)).unwrap();
        prop_assert_eq!(summaries.len(), records.len());
        for (index, (summary, record)) in (0i32..).zip(summaries.iter().zip(&records)) {
            prop_assert_eq!(summary.offset, i64::from(index));
            prop_assert_eq!(summary.timestamp, record.timestamp);
            prop_assert_eq!(summary.key_len.is_some(), record.key.is_some());
        }
        // The length prefix is a zigzag varint, so its size depends on the record's size.
        let prefix = |size: usize| 1 + usize::from(size > 63) + usize::from(size > 8191);
        let total: usize = summaries.iter().map(|item| item.size + prefix(item.size)).sum();
        prop_assert_eq!(total, batch.payload().len());
    }

    #[test]
    fn recompressed_batch_has_the_same_records(
        from in prop::sample::select(&CODECS[..]),
        to in prop::sample::select(&CODECS[..]),
        level in prop::option::of(-3..30),
        records in prop::collection::vec(record(), 1..10),
    ) {
        let mut builder = BatchBuilder::new(from).producer(7, 3, 11);
        builder.transactional = true;
        for record in &records {
            builder.push(record);
        }
        let bytes = builder.finish();
        let batch = Batch::parse(&bytes).unwrap();
        let compression = CompressionConfig { codec: to, level };
        let len = scan::scan(&batch, |_| ()).unwrap().len;
        let recompressed = batch::recompress(&batch, len, compression, Limits::default()).unwrap();
        prop_assert_eq!(read_back(&recompressed), records);
        let header = Header::parse(&recompressed).unwrap();
        prop_assert_eq!(header.codec().unwrap(), to);
        let expected = Header {
            size: header.size,
            crc: header.crc,
            attributes: header.attributes,
            ..*batch.header()
        };
        prop_assert_eq!(header, expected);
        prop_assert!(header.is_transactional());
    }
}

#[test]
fn checksum_detects_changes_except_to_offset_and_epoch() {
    let original = sample_batch(Codec::None);
    for position in 0..original.len() {
        let mut bytes = original.clone();
        bytes[position] ^= 1;
        let verified = Batch::parse(&bytes).and_then(|batch| batch.verify());
        let is_outside_crc = position < 8 || (12..16).contains(&position);
        assert_eq!(verified.is_ok(), is_outside_crc, "byte {position}");
    }
}

#[test]
fn log_append_time_applies_to_every_record() {
    let mut bytes = sample_batch(Codec::Zstd);
    batch::set_max_timestamp(&mut bytes, TimestampType::LogAppendTime, 77);
    assert!(read_back(&bytes).iter().all(|record| record.timestamp == 77));
    batch::set_max_timestamp(&mut bytes, TimestampType::CreateTime, 1000);
    assert_eq!(bytes, sample_batch(Codec::Zstd));
}

#[test]
fn decompression_bomb_stops_at_the_limit() {
    let uncompressed = vec![0; 3 << 20];
    let limits = Limits { output_max: 2 << 20 };
    for codec in &CODECS[1..] {
        let compressed = compress(*codec, &uncompressed).unwrap();
        let error = decompress(*codec, &compressed, limits).unwrap_err();
        assert!(matches!(error, CompressError::TooLarge { .. }), "{codec}: {error}");
    }
    // A raw snappy block that claims 4 GiB.
    let oversized_block = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
    assert!(decompress(Codec::Snappy, &oversized_block, Limits::default()).is_err());
}

#[test]
fn raw_snappy_and_multi_member_gzip_are_supported() {
    let uncompressed = b"one after the other ".repeat(50);
    let raw = snap::raw::Encoder::new().compress_vec(&uncompressed).unwrap();
    assert_eq!(*decompress(Codec::Snappy, &raw, Limits::default()).unwrap(), uncompressed);
    let mut members = compress(Codec::Gzip, &uncompressed[..100]).unwrap().into_owned();
    members.extend_from_slice(&compress(Codec::Gzip, &uncompressed[100..]).unwrap());
    assert_eq!(*decompress(Codec::Gzip, &members, Limits::default()).unwrap(), uncompressed);
}

#[test]
fn end_marker_round_trips() {
    let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 12 };
    let bytes = BatchBuilder::end_marker(5, 1, marker, 99);
    let batch = Batch::parse(&bytes).unwrap();
    assert!(batch.header().is_control() && batch.header().is_transactional());
    let records = batch.records(Limits::default()).unwrap();
    let record = records.iter().next().unwrap().unwrap();
    assert_eq!(EndMarker::from_record(&record), Some(marker));
}

#[test]
fn sequence_wraps_from_max_to_zero() {
    let mut builder = BatchBuilder::default().producer(1, 0, i32::MAX - 1);
    for _ in 0..3 {
        builder.push(&NewRecord::new("k", "v", 0));
    }
    let bytes = builder.finish();
    assert_eq!(Header::parse(&bytes).unwrap().last_sequence(), 0);
}
