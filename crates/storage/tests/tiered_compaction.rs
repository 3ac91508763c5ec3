//! Compaction of a tiered log, both locally and in remote storage.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::sync::Arc;
use std::time::Duration;

use crate::harness::bucket::{MemoryBucket, read};
use crate::harness::keys::{append, collect_keys, compact, latest_offsets, start_compaction};
use crate::harness::{LogFixture, NOW_MS, now, small_config};
use engine::log::{LogConfig, TieringConfig};
use engine::tier::ManifestPointer;
use engine::{Now, Offset};
use storage::{ReadError, ReadRequest, ReadSource};
use wire::record::Codec;

/// The `delete.retention.ms` of these tests.
const DELETE_RETENTION_MS: i64 = 5000;

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        delete: false,
        dirty_ratio_min: 0.0,
        tombstone_retention_ms: DELETE_RETENTION_MS,
        tiering: Some(TieringConfig { local_retention_ms: 100_000, ..TieringConfig::default() }),
        ..small_config()
    }
}

fn after(ms: i64) -> Now {
    Now { wall_ms: NOW_MS + ms, tick: Duration::from_millis(ms.unsigned_abs()) }
}

/// Reads the offsets and keys of the whole log, from both tiers.
fn read_all_keys(fixture: &mut LogFixture, bucket: &MemoryBucket) -> Vec<(Offset, char)> {
    fixture.log.tail_mut().trim(0);
    let (mut keys_read, mut offset) = (Vec::new(), fixture.log.state().start());
    while offset < fixture.log.state().end() {
        let end = collect_keys(&read(fixture, bucket, offset), &mut keys_read);
        assert!(end > Some(offset), "every read must make progress");
        offset = end.unwrap();
    }
    keys_read
}

fn fill(fixture: &mut LogFixture, keys: &str, rounds: usize) {
    (0..rounds).for_each(|_| append(fixture, keys, Codec::None));
    fixture.flush();
    fixture.flush();
}

#[test]
fn latest_record_of_each_key_is_kept_across_tiers() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    for (epoch, keys) in (0..).zip(["ABCX", "ABDY", "BCDZ"]) {
        fixture.epoch = epoch;
        fill(&mut fixture, keys, 100);
        bucket.upload_all(&mut fixture, 1000);
        let (before, bytes_before) =
            (latest_offsets(&read_all_keys(&mut fixture, &bucket)), bucket.manifest.log_bytes());
        assert!(bucket.compact(&mut fixture, now()));
        assert!(
            bucket.manifest.log_bytes() < bytes_before / 2,
            "{bytes_before} bytes before compaction"
        );
        // Delete all uploaded segments locally.
        let removal =
            fixture.log.apply_retention(after(200_000)).expect("local retention has expired");
        removal.run().unwrap();
        assert_eq!(latest_offsets(&read_all_keys(&mut fixture, &bucket)), before);
        assert!(!bucket.compact(&mut fixture, now()), "nothing is left to compact");
    }
    let files = std::fs::read_dir(fixture.partition_dir()).unwrap();
    let files: Vec<String> =
        files.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    assert!(!files.iter().any(|name| name.ends_with(".tmp")), "{files:?}");
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(latest_offsets(&read_all_keys(&mut fixture, &bucket)).len(), 7);
}

/// Whether the local segments contain the tombstone of key `a`.
fn has_local_tombstone(fixture: &mut LogFixture) -> bool {
    fixture.log.tail_mut().trim(0);
    let (mut keys_read, mut offset) = (Vec::new(), fixture.log.local_start());
    while offset < fixture.log.state().end() {
        offset = collect_keys(&fixture.read(offset, 300).unwrap(), &mut keys_read).unwrap();
    }
    keys_read.iter().any(|(_, key)| *key == 'a')
}

#[test]
fn local_tombstone_stays_until_its_value_is_removed_from_remote_storage() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "AB", 60);
    bucket.upload_all(&mut fixture, 1000);
    fill(&mut fixture, "a", 1);
    fill(&mut fixture, "B", 60);
    // The first pass sets the tombstone's delete horizon.
    compact(&mut fixture, now(), usize::MAX);
    fill(&mut fixture, "B", 60);
    compact(&mut fixture, after(2 * DELETE_RETENTION_MS), usize::MAX);
    assert!(has_local_tombstone(&mut fixture), "remote storage still has the value of A");
    bucket.upload_all(&mut fixture, 1000);
    assert!(bucket.compact(&mut fixture, after(2 * DELETE_RETENTION_MS)));
    fill(&mut fixture, "B", 60);
    compact(&mut fixture, after(2 * DELETE_RETENTION_MS), usize::MAX);
    assert!(has_local_tombstone(&mut fixture), "a consumer may have just read the value of A");
    fill(&mut fixture, "B", 60);
    compact(&mut fixture, after(3 * DELETE_RETENTION_MS), usize::MAX);
    assert!(!has_local_tombstone(&mut fixture));
    bucket.upload_all(&mut fixture, 1000);
    fixture
        .log
        .apply_retention(after(200_000))
        .expect("local retention has expired")
        .run()
        .unwrap();
    let keys_read = read_all_keys(&mut fixture, &bucket);
    assert!(!keys_read.iter().any(|(_, key)| *key == 'A'), "{keys_read:?}");
}

/// A consumer that read the value just before its removal must still reach the tombstone.
#[test]
fn remote_tombstone_outlives_its_value_by_the_delete_retention() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "AB", 60);
    bucket.upload_all(&mut fixture, 1000);
    fill(&mut fixture, "a", 1);
    fill(&mut fixture, "B", 60);
    // Compact the local log long before remote storage.
    compact(&mut fixture, now(), usize::MAX);
    bucket.upload_all(&mut fixture, 1000);
    fixture
        .log
        .apply_retention(after(200_000))
        .expect("local retention has expired")
        .run()
        .unwrap();
    for (ms, has_tombstone) in [(2 * DELETE_RETENTION_MS, true), (4 * DELETE_RETENTION_MS, false)] {
        assert!(bucket.compact(&mut fixture, after(ms)));
        let keys_read = read_all_keys(&mut fixture, &bucket);
        let has_key = |key| keys_read.iter().any(|(_, it)| *it == key);
        assert_eq!((has_key('A'), has_key('a')), (false, has_tombstone), "after {ms} ms");
        fill(&mut fixture, "B", 60);
        bucket.upload_all(&mut fixture, 1000);
    }
}

#[test]
fn tombstone_expires_once_log_start_passes_all_remote_data() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "AB", 60);
    bucket.upload_all(&mut fixture, 1000);
    fixture
        .log
        .apply_retention(after(200_000))
        .expect("local retention has expired")
        .run()
        .unwrap();
    fill(&mut fixture, "a", 1);
    fill(&mut fixture, "B", 60);
    fixture.log.set_config(Arc::new(LogConfig { tiering: None, ..config() }));
    compact(&mut fixture, now(), usize::MAX);
    fill(&mut fixture, "B", 60);
    compact(&mut fixture, after(2 * DELETE_RETENTION_MS), usize::MAX);
    assert!(has_local_tombstone(&mut fixture), "the log still starts in remote storage");
    assert!(fixture.log.advance_start(fixture.log.local_start()).is_none());
    fill(&mut fixture, "B", 60);
    compact(&mut fixture, after(2 * DELETE_RETENTION_MS), usize::MAX);
    assert!(!has_local_tombstone(&mut fixture));
}

#[test]
fn upload_during_compaction_reads_the_original_segment_or_fails() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "ABC", 100);
    let before = latest_offsets(&read_all_keys(&mut fixture, &bucket));
    let first =
        fixture.disk.read(&fixture.partition_dir().join("00000000000000000000.log")).unwrap();
    let mut pass = start_compaction(&mut fixture, now()).unwrap();
    let late_copy = fixture.copy_job(now()).expect("an upload does not wait for compaction");
    let mut early_copy = fixture.copy_job(now()).unwrap();
    let mut object = early_copy.next_part(100).unwrap().unwrap().to_vec();
    while let Some(replacement) = pass.step().unwrap() {
        fixture.log.apply_compaction(replacement);
    }
    fixture.log.compaction_mut().finish(&pass);
    while let Some(part) = early_copy.next_part(100).unwrap() {
        object.extend(part);
    }
    assert!(object.starts_with(&first), "an upload that has started keeps reading the original");
    let result = bucket.upload(&fixture, late_copy, 1000);
    assert!(matches!(result, Err(ReadError::SegmentChanged(_))), "{result:?}");
    bucket.upload_all(&mut fixture, 1000);
    fixture
        .log
        .apply_retention(after(200_000))
        .expect("local retention has expired")
        .run()
        .unwrap();
    assert_eq!(latest_offsets(&read_all_keys(&mut fixture, &bucket)), before);
}

/// Consumers skip the gaps that compaction leaves, but must not skip offsets that are merely not
/// local.
#[test]
fn range_lost_in_quorum_recovery_is_reported_as_missing() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "ABC", 100);
    let first = fixture.copy_job(now()).unwrap();
    bucket.upload(&fixture, first, 1000).unwrap();
    let stale_tier = bucket.tier();
    fixture.log.tiering_mut().set_remote_state(Some(&stale_tier));
    bucket.upload_all(&mut fixture, 1000);
    fixture
        .log
        .apply_retention(after(200_000))
        .expect("local retention has expired")
        .run()
        .unwrap();
    fixture.log.tail_mut().trim(0);
    assert_eq!(fixture.log.uploads().missing_range(), None);
    let (local_start, limit) = (fixture.log.local_start(), fixture.log.state().end());
    for (remote_state, from) in [(Some(&stale_tier), stale_tier.end), (None, 0)] {
        fixture.log.tiering_mut().set_remote_state(remote_state);
        assert_eq!(fixture.log.uploads().missing_range(), Some(from..local_start));
        let request = ReadRequest { from, limit, max_bytes: 300, at_least_one: true };
        assert!(matches!(fixture.log.read(request), Ok(ReadSource::Remote)));
    }
}

#[test]
fn replicated_compaction_gaps_are_not_reported_as_missing() {
    let mut leader = LogFixture::new(config());
    for key in "ABCDEFGHIJKLMNOPQRSTUVWXY0123456789".chars() {
        append(&mut leader, "Z", Codec::None);
        append(&mut leader, &key.to_string(), Codec::None);
    }
    fill(&mut leader, "Z", 30);
    compact(&mut leader, now(), usize::MAX);
    leader.log.tail_mut().trim(0);
    let mut fixture = LogFixture::new(LogConfig { segment_bytes: 400, ..config() });
    fixture.replicate_from(&mut leader);
    fixture.flush();
    assert_eq!(fixture.log.uploads().missing_range(), None);
    let mut bucket = MemoryBucket::default();
    let expected = read_all_keys(&mut fixture, &bucket);
    while let Some(job) = fixture.copy_job(now()) {
        bucket.upload(&fixture, job, 1000).unwrap();
        fixture.log.tiering_mut().set_remote_state(Some(&bucket.tier()));
        fixture
            .log
            .apply_retention(after(200_000))
            .expect("local retention has expired")
            .run()
            .unwrap();
        assert_eq!(fixture.log.uploads().missing_range(), None);
    }
    assert!(bucket.objects.len() > 5);
    assert_eq!(read_all_keys(&mut fixture, &bucket), expected);
}

#[test]
fn missing_local_segment_is_read_from_remote_storage() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "ABC", 100);
    let expected = read_all_keys(&mut fixture, &bucket);
    bucket.upload_all(&mut fixture, 1000);
    // Simulate an interrupted deletion, after which a power loss restored the oldest segment.
    let second = fixture.partition_dir().join(format!("{:020}.log", bucket.objects[1].0.base));
    fixture.disk.remove_file(&second).unwrap();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(read_all_keys(&mut fixture, &bucket), expected);
}

/// Otherwise the upload lag would never show that nothing was uploaded for days.
#[test]
fn compaction_preserves_the_age_of_local_only_records() {
    let mut fixture = LogFixture::new(config());
    fill(&mut fixture, "AB", 60);
    // The second pass merges the output of the first with the next segment.
    compact(&mut fixture, after(1000), usize::MAX);
    fill(&mut fixture, "AB", 60);
    let segments = fixture.log.segments().len();
    compact(&mut fixture, after(2000), usize::MAX);
    assert!(fixture.log.segments().len() < segments);
    assert_eq!(fixture.log.uploads().oldest_local_only_ms(), Some(NOW_MS));
}

/// Compaction can merge uploaded records and new ones into one segment.
#[test]
fn new_record_in_a_partially_uploaded_segment_has_its_own_age() {
    let (mut fixture, mut bucket) = (LogFixture::new(config()), MemoryBucket::default());
    fill(&mut fixture, "AB", 60);
    bucket.upload_all(&mut fixture, 1000);
    assert_eq!(fixture.log.uploads().oldest_local_only_ms(), Some(NOW_MS));
    let later = NOW_MS + 5000;
    fixture.append(&LogFixture::batch(&["x"], later));
    let tier = ManifestPointer { end: fixture.log.state().end() - 1, ..bucket.tier() };
    fixture.log.tiering_mut().set_remote_state(Some(&tier));
    assert_eq!(fixture.log.uploads().oldest_local_only_ms(), Some(later));
    assert_eq!(fixture.log.uploads().uploaded_until_ms(), Some(NOW_MS), "a restore counts on less");
}

/// Another replica may have dropped the tombstone before tiering was enabled.
#[test]
fn a_value_with_an_old_tombstone_is_never_uploaded() {
    let mut fixture = LogFixture::new(LogConfig { dirty_ratio_min: 2.0, ..config() });
    append(&mut fixture, "A", Codec::None);
    fill(&mut fixture, "CD", 30);
    append(&mut fixture, "a", Codec::None);
    fixture.flush();
    let later = after(config().tombstone_retention_ms + 60_000);
    assert!(fixture.copy_job(later).is_some());
    fixture.log.compact_before_copy(true, later);
    assert!(fixture.copy_job(later).is_none());
    compact(&mut fixture, later, usize::MAX);
    assert!(fixture.copy_job(later).is_some());
    let mut keys_read = Vec::new();
    collect_keys(&fixture.read(0, 1 << 20).unwrap(), &mut keys_read);
    assert!(!keys_read.contains(&(0, 'A')), "{keys_read:?}");
}
