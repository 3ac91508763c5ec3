//! Uploading and reading remote segments, and resetting a log to the remote end offset.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io::IoSlice;

use crate::harness::bucket::{MemoryBucket, read_all, with_chunks};
use crate::harness::{LogFixture, NOW_MS, now, small_config};
use bytes::Bytes;
use engine::log::admit::Origin;
use engine::log::{LogConfig, TieringConfig};
use engine::tier::ManifestEntry;
use engine::{LeaderEpoch, Now, Offset};
use storage::{
    ReadError, ReadRequest, ResetState, SegmentInspector, TimestampAndOffset, Truncation,
};
use wire::record::{BatchBuilder, ControlType, EndMarker};
use world::OpenMode;

/// Returns a tiered configuration with a short local retention.
fn tiered_config() -> LogConfig {
    let tiering = TieringConfig { local_retention_ms: 1000, ..TieringConfig::default() };
    LogConfig { tiering: Some(tiering), ..small_config() }
}

fn later() -> Now {
    Now { wall_ms: NOW_MS + 100_000, ..now() }
}

/// Builds a log with several leader epochs and varying record sizes.
fn filled_with_epochs(config: LogConfig, batches: usize) -> LogFixture {
    let mut fixture = LogFixture::new(config);
    for index in 0..batches {
        fixture.epoch = i32::try_from(index / 25).unwrap();
        let value = "x".repeat(index * 7 % 90);
        let sequence = i32::try_from(2 * index).unwrap();
        let timestamp = NOW_MS + i64::try_from(index).unwrap();
        fixture.append(&LogFixture::batch(&[&value, "other"], timestamp).producer(4, 0, sequence));
    }
    fixture.flush();
    fixture.log.tail_mut().trim(0);
    fixture
}

fn fill(fixture: &mut LogFixture, batches: usize) {
    for _ in 0..batches {
        fixture.append(&LogFixture::batch(&["some value"], NOW_MS));
    }
}

#[test]
fn uploaded_records_are_read_remotely_after_local_deletion() {
    for part_size in [1, 700, 1 << 20] {
        let (mut fixture, mut bucket) =
            (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
        let expected = fixture.records(0);
        assert!(fixture.log.apply_retention(later()).is_none(), "nothing was uploaded yet");
        bucket.upload_all(&mut fixture, part_size);
        let closed = fixture.log.segments().len() - 1;
        assert!(closed > 3);
        assert_eq!(bucket.objects.len(), closed);
        let removed = fixture.log.apply_retention(later()).unwrap();
        fixture.checkpoint();
        assert_eq!(removed.run().unwrap().segments, closed);
        let local_start = fixture.log.local_start();
        assert_eq!(Some(local_start), bucket.manifest.end());
        assert_eq!((fixture.log.state().start(), fixture.log.segments().len()), (0, 1));
        assert_eq!(fixture.log.uploads().local_only_bytes(), fixture.log.segments().size_bytes());
        assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
        for from in [1, 57, local_start - 1, local_start] {
            let skipped = usize::try_from(from).unwrap();
            assert_eq!(read_all(&mut fixture, &bucket, from), expected[skipped..]);
        }
        // The result is the same after a clean shutdown and after a kill.
        let (mut fixture, _) = fixture.close();
        assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
        let (mut fixture, _) = fixture.kill().unwrap();
        assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
        assert_eq!(fixture.log.epochs().starts().len(), 4);
    }
}

#[test]
fn object_starts_with_the_exact_bytes_of_the_segment() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 60), MemoryBucket::default());
    bucket.upload_all(&mut fixture, 1000);
    for (entry, object) in &bucket.objects {
        let path = fixture.partition_dir().join(format!("{:020}.log", entry.base));
        let log = fixture.disk.read(&path).unwrap();
        assert!(object.starts_with(&log) && entry.log_bytes == log.len() as u64);
    }
}

#[test]
fn manifest_entry_is_rebuilt_from_its_object() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 60), MemoryBucket::default());
    bucket.upload_all(&mut fixture, 1000);
    for (entry, object) in &bucket.objects {
        let inspect = |object: &[u8], part| {
            let mut inspector = SegmentInspector::new(&entry.name(), fixture.log.epochs().clone());
            let may_be_valid = object.chunks(part).all(|part| inspector.feed(part));
            inspector.finish().filter(|_| may_be_valid)
        };
        for part in [1, 700, 1 << 20] {
            assert_eq!(inspect(object, part), Some(*entry), "in parts of {part}");
        }
        assert_eq!(inspect(&object[..object.len() - 1], 700), None);
        // Corrupt a base offset, an epoch, and bytes that a checksum covers.
        for position in [7, 15, object.len() / 2, object.len() - 1] {
            let mut corrupt = object.clone();
            corrupt[position] ^= 1;
            assert_eq!(inspect(&corrupt, 700), None, "byte {position}");
        }
    }
}

#[test]
fn corrupt_batch_length_does_not_download_the_whole_object() {
    // Use a segment large enough for its remote index to have several entries.
    let config = LogConfig { segment_bytes: 400_000, ..tiered_config() };
    let (mut fixture, mut bucket) = (LogFixture::new(config), MemoryBucket::default());
    for _ in 0..50 {
        fixture.append(&LogFixture::batch(&[&"x".repeat(10_000)], NOW_MS));
    }
    fixture.flush();
    bucket.upload_all(&mut fixture, 1 << 20);
    let (segment, log) = bucket.segment(&fixture, 0);
    let mut corrupt = log.to_vec();
    // Make the first batch appear to extend to the end of the segment.
    corrupt[8..12].copy_from_slice(&u32::try_from(log.len() - 12).unwrap().to_be_bytes());
    let read = |position: u64, needed: usize| {
        assert!(needed < log.len() / 2, "requested {needed} of {} bytes", log.len());
        Ok(Bytes::copy_from_slice(&corrupt[usize::try_from(position).unwrap()..][..100]))
    };
    let request = ReadRequest { from: 0, limit: Offset::MAX, max_bytes: 300, at_least_one: true };
    assert!(matches!(segment.fetch(&request, &read), Err(ReadError::Corrupt { position: 0, .. })));
}

#[test]
fn remote_record_is_found_by_timestamp() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
    bucket.upload_all(&mut fixture, 1000);
    for (timestamp, from, expected) in
        [(0, 0, Some(0)), (NOW_MS + 30, 0, Some(60)), (NOW_MS + 30, 63, Some(63))]
    {
        let Some(ManifestEntry::Segment(hit)) = bucket.manifest.find_by_timestamp(timestamp, from)
        else {
            panic!("a segment matches the timestamp")
        };
        let (segment, log) = bucket.segment(&fixture, hit.base);
        let hit = with_chunks(log, 64, |read| segment.search(timestamp, from, read));
        assert_eq!(hit.map(|hit| hit.offset), expected);
    }
    assert_eq!(bucket.manifest.find_by_timestamp(NOW_MS + 100, 0), None);
}

#[test]
fn remote_max_timestamp_ignores_records_below_the_start() {
    let (mut fixture, mut bucket) = (LogFixture::new(tiered_config()), MemoryBucket::default());
    for delta_ms in [5, 9, 2, 7, 3] {
        fixture.append(&LogFixture::batch(&["one", "two"], NOW_MS + delta_ms));
    }
    assert!(fixture.log.roll_if_older(0, later()));
    fixture.flush();
    fixture.flush();
    bucket.upload_all(&mut fixture, 1000);
    let (segment, log) = bucket.segment(&fixture, 0);
    for (from, offset, delta_ms) in [(0, 2, 9), (3, 3, 9), (4, 6, 7), (8, 8, 3)] {
        let (mut resume_at, mut latest) = (None, None);
        loop {
            let step =
                with_chunks(log, 64, |read| segment.scan_max_timestamp(resume_at, from, read));
            (latest, resume_at) = (TimestampAndOffset::latest_of(latest, step.0), step.1);
            if resume_at.is_none() {
                break;
            }
        }
        let latest = latest.map(|hit| (hit.offset, hit.timestamp));
        assert_eq!(latest, Some((offset, NOW_MS + delta_ms)), "from {from}");
    }
}

#[test]
fn new_leader_continues_uploading_at_the_remote_end() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 60), MemoryBucket::default());
    let expected = fixture.records(0);
    // The previous leader had different segment boundaries.
    let previous_config = LogConfig { segment_bytes: 1500, ..tiered_config() };
    let previous_leader = filled_with_epochs(previous_config, 60);
    let job = previous_leader.copy_job(now()).unwrap();
    bucket.upload(&previous_leader, job, 1000).unwrap();
    let end = bucket.manifest.end().unwrap();
    fixture.log.tiering_mut().set_remote_state(Some(&bucket.tier()));
    let counted = bucket.manifest.log_bytes() + fixture.log.uploads().local_only_bytes();
    assert!(counted <= fixture.log.segments().size_bytes(), "no bytes are counted twice");
    let job = fixture.copy_job(now()).unwrap();
    assert_eq!(job.base(), end);
    bucket.upload(&fixture, job, 1000).unwrap();
    fixture.log.tiering_mut().set_remote_state(Some(&bucket.tier()));
    bucket.upload_all(&mut fixture, 1000);
    fixture.log.apply_retention(later()).unwrap().run().unwrap();
    assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
}

#[test]
fn unflushed_or_corrupt_segment_is_not_uploaded() {
    let mut fixture = LogFixture::new(tiered_config());
    fill(&mut fixture, 60);
    assert!(fixture.log.segments().len() > 2);
    assert!(fixture.copy_job(now()).is_none(), "the segments are not flushed");
    fixture.flush();
    let path = fixture.partition_dir().join("00000000000000000000.log");
    let original = fixture.disk.read(&path).unwrap();
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    // Corrupt a base offset, an epoch and record data. The checksum covers only the data.
    for position in [7, 15, original.len() / 2, original.len() - 1] {
        file.write_all_at(&[IoSlice::new(&[original[position] ^ 1])], position as u64).unwrap();
        let mut bucket = MemoryBucket::default();
        let job = fixture.copy_job(now()).unwrap();
        let result = bucket.upload(&fixture, job, 1000);
        assert!(matches!(result, Err(ReadError::Corrupt { .. })), "byte {position}: {result:?}");
        file.write_all_at(&[IoSlice::new(&original[position..=position])], position as u64)
            .unwrap();
    }
    let job = fixture.copy_job(now()).unwrap();
    assert!(MemoryBucket::default().upload(&fixture, job, 1000).is_ok());
}

#[test]
fn old_active_segment_is_rolled_and_uploaded_with_producer_state() {
    let (mut fixture, mut bucket) = (LogFixture::new(tiered_config()), MemoryBucket::default());
    fixture.append(&LogFixture::batch(&["first"], NOW_MS).producer(4, 0, 0));
    fixture.append(&LogFixture::batch(&["second"], NOW_MS).producer(4, 0, 1));
    fixture.flush();
    assert!(!fixture.log.roll_if_older(200_000, later()), "the segment is too recent");
    assert!(fixture.log.roll_if_older(100_000, later()));
    assert!(fixture.copy_job(now()).is_none(), "the producer snapshot is not on disk yet");
    assert!(!fixture.log.roll_if_older(0, later()), "the new segment is empty");
    fixture.flush();
    bucket.upload_all(&mut fixture, 1000);
    assert_eq!(bucket.manifest.end(), Some(2));
    let (segment, _) = bucket.segment(&fixture, 1);
    assert_eq!(segment.producers(NOW_MS).iter().map(|(id, _)| id).collect::<Vec<_>>(), [4]);
    fixture.append(&LogFixture::batch(&["third"], NOW_MS).producer(4, 0, 2));
    let expected = fixture.records(0);
    fixture.log.apply_retention(later()).unwrap().run().unwrap();
    assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
}

/// Returns a follower with two batches of one producer, which its leader has uploaded.
fn follower_of_uploaded_log() -> LogFixture {
    let (mut leader, mut follower) =
        (LogFixture::new(tiered_config()), LogFixture::new(tiered_config()));
    for fixture in [&mut leader, &mut follower] {
        fixture.append(&LogFixture::batch(&["first"], NOW_MS).producer(4, 0, 0));
        fixture.append(&LogFixture::batch(&["second"], NOW_MS).producer(4, 0, 1));
    }
    assert!(leader.log.roll_if_older(0, later()));
    leader.flush();
    let mut bucket = MemoryBucket::default();
    bucket.upload_all(&mut leader, 1000);
    follower.tier = Some(bucket.tier());
    follower.log.tiering_mut().set_remote_state(follower.tier.as_ref());
    follower
}

/// Applies retention, kills the process, and checks that the producer's last batch is still
/// deduplicated.
fn retain_and_kill(mut fixture: LogFixture) -> LogFixture {
    if let Some(removal) = fixture.log.apply_retention(later()) {
        fixture.checkpoint();
        removal.run().unwrap();
    }
    let (mut fixture, _) = fixture.kill().unwrap();
    let retry = LogFixture::batch(&["second"], NOW_MS).producer(4, 0, 1);
    assert!(fixture.admit(&retry).unwrap().is_duplicate);
    fixture
}

#[test]
fn segment_stays_local_until_its_producer_snapshot_is_flushed() {
    let mut fixture = follower_of_uploaded_log();
    assert!(
        fixture.log.apply_retention(later()).is_none(),
        "the segment is rolled, but its producer snapshot is not flushed"
    );
    let mut flush = fixture.log.flush_job().unwrap();
    assert!(fixture.log.apply_retention(later()).is_none(), "the flush has not completed");
    fixture.log.complete_flush(flush.run().unwrap());
    assert_eq!(retain_and_kill(fixture).log.local_start(), 2);
}

#[test]
fn producer_snapshot_lost_in_a_kill_is_written_after_restart() {
    let mut fixture = follower_of_uploaded_log();
    fixture.flush();
    assert!(fixture.log.roll_if_older(0, later()));
    let (fixture, _) = fixture.kill().unwrap();
    let mut fixture = retain_and_kill(fixture);
    fixture.flush();
    assert_eq!(retain_and_kill(fixture).log.local_start(), 2);
}

/// Otherwise the segment would not be uploaded for as long as the clock had been ahead.
#[test]
fn segment_created_in_the_future_is_rolled_immediately() {
    let mut fixture = LogFixture::new(tiered_config());
    fill(&mut fixture, 1);
    let earlier = Now { wall_ms: NOW_MS - 100_000, ..now() };
    assert!(!fixture.log.roll_if_older(1000, now()), "the segment is too recent");
    assert!(fixture.log.roll_if_older(1000, earlier));
    assert!(!fixture.log.roll_if_older(1000, earlier), "the new segment is empty");
}

#[test]
fn range_lost_in_quorum_recovery_is_uploaded_again() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
    let first = fixture.copy_job(now()).unwrap();
    bucket.upload(&fixture, first, 1000).unwrap();
    let stale_tier = bucket.tier();
    fixture.log.tiering_mut().set_remote_state(Some(&stale_tier));
    MemoryBucket::default().upload_all(&mut fixture, 1000);
    assert!(fixture.copy_job(now()).is_none());
    fixture.log.tiering_mut().set_remote_state(Some(&stale_tier));
    assert_eq!(fixture.copy_job(now()).map(|job| job.base()), Some(stale_tier.end));
}

fn transactional(value: &str, sequence: i32) -> BatchBuilder {
    let mut batch = LogFixture::batch(&[value], NOW_MS).producer(5, 0, sequence);
    batch.transactional = true;
    batch
}

/// Aborts the transaction, and returns the log end offset.
fn abort(fixture: &mut LogFixture) -> Offset {
    let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 3 };
    let bytes = BatchBuilder::end_marker(5, 0, marker, NOW_MS);
    fixture.log.admit(bytes, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
    fixture.log.write(now()).unwrap();
    let end = fixture.log.state().end();
    fixture.log.advance_high_watermark(end);
    end
}

#[test]
fn transaction_is_uploaded_once_ended_and_listed_in_each_segment() {
    let (mut fixture, mut bucket) = (LogFixture::new(tiered_config()), MemoryBucket::default());
    fixture.append(&transactional("void", 0));
    fill(&mut fixture, 40);
    fixture.flush();
    fixture.append(&transactional("void as well", 1));
    assert!(fixture.copy_job(now()).is_none(), "the transaction is still open");
    let end = abort(&mut fixture);
    fill(&mut fixture, 40);
    fixture.flush();
    bucket.upload_all(&mut fixture, 1000);
    assert!(bucket.manifest.end().unwrap() >= end && bucket.objects.len() > 2);
    for (entry, _) in bucket.objects.iter().filter(|(entry, _)| entry.base < end) {
        let (segment, _) = bucket.segment(&fixture, entry.base);
        let aborted = segment.aborted(entry.base, entry.end);
        assert_eq!(aborted.len(), 1, "{entry:?}");
        assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (5, 0));
    }
}

#[test]
fn small_remote_segments_are_merged_without_loss() {
    let (mut fixture, mut bucket) = (LogFixture::new(tiered_config()), MemoryBucket::default());
    for index in 0..20 {
        match index {
            0 | 9 => {
                fixture.append(&transactional("void", i32::from(index > 0)));
            }
            12 => {
                abort(&mut fixture);
            }
            _ => fill(&mut fixture, 1),
        }
        assert!(fixture.log.roll_if_older(0, later()));
        fixture.flush();
    }
    fixture.flush();
    bucket.upload_all(&mut fixture, 1000);
    assert_eq!(bucket.objects.len(), 20);
    fixture.log.apply_retention(later()).unwrap().run().unwrap();
    let expected = read_all(&mut fixture, &bucket, 0);
    assert!(bucket.merge(&mut fixture) && !bucket.merge(&mut fixture));
    assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
    let (segment, _) = bucket.segment(&fixture, 0);
    assert_eq!((segment.metadata().base, segment.metadata().end), (0, 20));
    let aborted = segment.aborted(0, 20);
    assert_eq!(aborted.len(), 1, "{aborted:?}");
    assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (5, 0));
    assert_eq!(segment.producers(NOW_MS).iter().map(|(id, _)| id).collect::<Vec<_>>(), [5]);
}

#[test]
fn uncommitted_records_are_not_uploaded() {
    let mut fixture = LogFixture::new(tiered_config());
    fixture.admit(&LogFixture::batch(&["not yet"], NOW_MS)).unwrap();
    fixture.log.write(now()).unwrap();
    assert!(fixture.log.roll_if_older(0, later()));
    fixture.flush();
    fixture.flush();
    assert!(fixture.copy_job(now()).is_none(), "a new leader may not have the record");
    fixture.log.advance_high_watermark(1);
    assert!(fixture.copy_job(now()).is_some());
}

#[test]
fn lost_transaction_marker_does_not_block_the_last_stable_offset() {
    let (mut fixture, mut bucket) = (LogFixture::new(tiered_config()), MemoryBucket::default());
    fixture.append(&transactional("void", 0));
    while fixture.log.segments().len() < 2 {
        fill(&mut fixture, 1);
    }
    abort(&mut fixture);
    fixture.flush();
    bucket.upload_all(&mut fixture, 1000);
    let end = bucket.manifest.end().unwrap();
    assert!(end < fixture.log.state().end(), "the marker is after the remote end offset");
    let (last, _) = bucket.segment(&fixture, end - 1);
    let mut replica = LogFixture::new(tiered_config());
    let (epochs, producers) = (bucket.manifest.epochs().clone(), last.producers(NOW_MS));
    replica.truncate(Truncation::ResetToRemoteEnd(ResetState { start: 0, end, epochs, producers }));
    fill(&mut replica, 1);
    assert_eq!(replica.log.last_stable_offset(), end + 1);
    // The producer's next batch starts a new transaction or continues the old one.
    replica.append(&transactional("void", 1));
    assert_eq!(replica.log.last_stable_offset(), end + 1);
    let end_after_abort = abort(&mut replica);
    assert_eq!(replica.log.last_stable_offset(), end_after_abort);
}

#[test]
fn replica_resets_to_the_remote_end_offset() {
    let (mut leader, mut bucket) =
        (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
    bucket.upload_all(&mut leader, 1000);
    let end = bucket.manifest.end().unwrap();
    let (last, _) = bucket.segment(&leader, end - 1);
    let mut replica = LogFixture::new(tiered_config());
    replica.append(&LogFixture::batch(&["of another life"], NOW_MS));
    replica.dir.write_checkpoints(&[replica.log.checkpoint_before_start_at(5)]).unwrap();
    let (epochs, producers) = (bucket.manifest.epochs().clone(), last.producers(NOW_MS));
    replica.truncate(Truncation::ResetToRemoteEnd(ResetState { start: 5, end, epochs, producers }));
    replica.tier = Some(bucket.tier());
    let state = *replica.log.state();
    assert_eq!((state.start(), state.high_watermark(), state.end()), (5, end, end));
    assert_eq!(replica.log.local_start(), end);
    replica.checkpoint();
    let (mut replica, _) = replica.kill().unwrap();
    assert_eq!(*replica.log.state(), state);
    assert_eq!(replica.log.latest_epoch(), leader.log.epochs().epoch_of(end - 1));
    // The producer's last remote batch is deduplicated, and its sequence continues from there.
    let sequence = i32::try_from(end).unwrap();
    replica.epoch = 9;
    let retry = LogFixture::batch(&["x", "other"], NOW_MS).producer(4, 0, sequence - 2);
    assert!(replica.admit(&retry).unwrap().is_duplicate);
    let gap = LogFixture::batch(&["x", "other"], NOW_MS).producer(4, 0, sequence + 2);
    assert!(replica.admit(&gap).is_err());
    let next = LogFixture::batch(&["x", "other"], NOW_MS).producer(4, 0, sequence);
    assert_eq!(replica.append(&next).base_offset, end);
    let before = read_all(&mut leader, &bucket, 5);
    let count = usize::try_from(end - 5).unwrap();
    assert_eq!(read_all(&mut replica, &bucket, 5)[..count], before[..count]);
    // The local records have a later epoch. The log is small enough to scan at startup, but a scan
    // would miss the epochs of the remote data.
    fill(&mut replica, 12);
    replica.flush();
    let (expected, epochs) = (read_all(&mut replica, &bucket, 5), replica.log.epochs().clone());
    let (mut replica, _) = replica.kill().unwrap();
    assert_eq!(replica.log.epochs(), &epochs);
    assert_eq!(read_all(&mut replica, &bucket, 5), expected);
}

#[test]
fn follower_keeps_leader_epochs_after_local_deletion() {
    let replica = || {
        let mut fixture = LogFixture::new(tiered_config());
        for epoch in [3, 5] {
            fixture.epoch = epoch;
            fill(&mut fixture, 2);
        }
        fixture.flush();
        fixture
    };
    let (mut leader, mut follower, mut bucket) = (replica(), replica(), MemoryBucket::default());
    assert!(leader.log.roll_if_older(0, later()));
    leader.flush();
    bucket.upload_all(&mut leader, 1000);
    follower.tier = leader.tier;
    follower.log.tiering_mut().set_remote_state(follower.tier.as_ref());
    assert!(follower.log.apply_retention(later()).is_none(), "the segment must be rolled first");
    follower.flush();
    follower.log.apply_retention(later()).expect("the segment was uploaded").run().unwrap();
    let (mut follower, _) = follower.kill().unwrap();
    assert_eq!(follower.log.epochs(), leader.log.epochs());
    assert_eq!(read_all(&mut follower, &bucket, 0), read_all(&mut leader, &bucket, 0));
}

#[test]
fn missing_or_corrupt_uploaded_segment_is_dropped_on_recovery() {
    for damage in ["missing", "cut"] {
        let (mut fixture, mut bucket) =
            (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
        let expected = fixture.records(0);
        bucket.upload_all(&mut fixture, 1000);
        let (second, third) = (bucket.objects[1].0, bucket.objects[2].0);
        let path = fixture.partition_dir().join(format!("{:020}.log", second.base));
        match damage {
            "missing" => fixture.disk.remove_file(&path).unwrap(),
            _ => fixture.disk.open(&path, OpenMode::Write).unwrap().set_len(100).unwrap(),
        }
        let (mut fixture, report) = fixture.kill().unwrap();
        assert_eq!(fixture.log.local_start(), third.base, "{damage}");
        assert_eq!((fixture.log.state().start(), report.missing_offsets), (0, 0));
        assert_eq!(read_all(&mut fixture, &bucket, 0), expected);
    }
}

#[test]
fn range_lost_in_quorum_recovery_is_missing_rather_than_expired() {
    for has_stale_tier in [true, false] {
        let (mut fixture, mut bucket) =
            (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
        let first = fixture.copy_job(now()).unwrap();
        bucket.upload(&fixture, first, 1000).unwrap();
        let stale_tier = has_stale_tier.then(|| bucket.tier());
        fixture.log.tiering_mut().set_remote_state(Some(&bucket.tier()));
        bucket.upload_all(&mut fixture, 1000);
        assert_eq!(fixture.log.uploads().missing_range(), None);
        fixture.log.apply_retention(later()).unwrap().run().unwrap();
        fixture.checkpoint();
        fixture.tier = stale_tier;
        let missing = stale_tier.map_or(0, |stale_tier| stale_tier.end)..fixture.log.local_start();
        fixture.log.tiering_mut().set_remote_state(stale_tier.as_ref());
        assert_eq!(fixture.log.uploads().missing_range().as_ref(), Some(&missing));
        let (fixture, _) = fixture.kill().unwrap();
        assert_eq!(fixture.log.state().start(), 0);
        assert_eq!(fixture.log.uploads().missing_range(), Some(missing));
    }
}

#[test]
fn truncation_below_the_local_start_continues_after_remote_data() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
    let expected = fixture.records(0);
    bucket.upload_all(&mut fixture, 1000);
    fixture.log.apply_retention(later()).unwrap().run().unwrap();
    let to = fixture.log.local_start() - 4;
    fixture.dir.write_checkpoints(&[fixture.log.checkpoint_before_truncation(to)]).unwrap();
    assert_eq!(fixture.truncate(Truncation::To(to)), to);
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!((fixture.log.state().start(), fixture.log.state().end()), (0, to));
    let remaining = usize::try_from(to).unwrap();
    assert_eq!(read_all(&mut fixture, &bucket, 0), expected[..remaining]);
    assert_eq!(fixture.append(&LogFixture::batch(&["x"], NOW_MS)).base_offset, to);
}

#[test]
fn deleted_records_stay_deleted_when_the_log_starts_remotely() {
    let (mut fixture, mut bucket) =
        (filled_with_epochs(tiered_config(), 100), MemoryBucket::default());
    bucket.upload_all(&mut fixture, 1000);
    fixture.log.apply_retention(later()).unwrap().run().unwrap();
    assert!(fixture.log.advance_start(7).is_none());
    fixture.checkpoint();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.state().start(), 7);
    assert!(matches!(fixture.read(6, 100), Err(ReadError::OutOfRange { start: 7, .. })));
    // The quorum does not have the new log start offset yet.
    let (end, epochs) = (bucket.manifest.end().unwrap(), bucket.manifest.epochs().clone());
    fixture.truncate(Truncation::ResetToRemoteEnd(ResetState {
        end,
        epochs,
        ..ResetState::default()
    }));
    assert_eq!((fixture.log.state().start(), fixture.log.state().end()), (7, end));
}
