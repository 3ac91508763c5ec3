//! A compacted log whose old segments are in the bucket, and compacted there as well.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::sync::Arc;
use std::time::Duration;

use crate::harness::bucket::{Bucket, read};
use crate::harness::keys::{append, begin, compact, keys_of, newest};
use crate::harness::{House, NOW_MS, now, small};
use engine::log::{LogConfig, Tiering};
use engine::tier::Tier;
use engine::{Now, Offset};
use storage::{Read, ReadError, ReadRequest};
use wire::record::Codec;

/// For so long readers are told that a key is gone.
const TOMBSTONES_MS: i64 = 5000;

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        delete: false,
        dirty_ratio_min: 0.0,
        tombstone_retention_ms: TOMBSTONES_MS,
        tiering: Some(Tiering { local_retention_ms: 100_000, ..Tiering::default() }),
        ..small()
    }
}

fn after(ms: i64) -> Now {
    Now { wall_ms: NOW_MS + ms, tick: Duration::from_millis(ms.unsigned_abs()) }
}

/// What a reader finds from the start on, wherever it is.
fn readable(house: &mut House, bucket: &Bucket) -> Vec<(Offset, char)> {
    house.log.trim_tail(0);
    let (mut all, mut at) = (Vec::new(), house.log.state().start());
    while at < house.log.state().end() {
        let end = keys_of(&read(house, bucket, at), &mut all);
        assert!(end > Some(at), "a reader comes to the end");
        at = end.unwrap();
    }
    all
}

fn fill(house: &mut House, keys: &str, rounds: usize) {
    (0..rounds).for_each(|_| append(house, keys, Codec::None));
    house.flush();
    house.flush();
}

#[test]
fn each_key_keeps_its_newest_record_wherever_that_is() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    for (epoch, keys) in (0..).zip(["ABCX", "ABDY", "BCDZ"]) {
        house.epoch = epoch;
        fill(&mut house, keys, 100);
        bucket.copy_all(&mut house, 1000);
        let (before, had) = (newest(&readable(&mut house, &bucket)), bucket.manifest.log_bytes());
        assert!(bucket.compact(&mut house, now()));
        assert!(bucket.manifest.log_bytes() < had / 2, "of {had} bytes");
        // All that was copied leaves the disk.
        let removal = house.log.retain(after(200_000)).expect("it is too old");
        removal.run().unwrap();
        assert_eq!(newest(&readable(&mut house, &bucket)), before);
        assert!(!bucket.compact(&mut house, now()), "there is nothing to gain");
    }
    let left = std::fs::read_dir(house.folder()).unwrap();
    let left: Vec<String> = left.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    assert!(!left.iter().any(|name| name.ends_with(".tmp")), "{left:?}");
    let (mut house, _) = house.kill().unwrap();
    assert_eq!(newest(&readable(&mut house, &bucket)).len(), 7);
}

/// Whether somebody who reads what is on disk finds out that a key is gone.
fn is_told(house: &mut House) -> bool {
    house.log.trim_tail(0);
    let (mut all, mut at) = (Vec::new(), house.log.local_start());
    while at < house.log.state().end() {
        at = keys_of(&house.read(at, 300).unwrap(), &mut all).unwrap();
    }
    all.iter().any(|(_, key)| *key == 'a')
}

#[test]
fn a_tombstone_stays_on_disk_until_what_it_covers_has_gone_from_the_bucket() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "AB", 60);
    bucket.copy_all(&mut house, 1000);
    fill(&mut house, "a", 1);
    fill(&mut house, "B", 60);
    // The first pass gives it a time to go.
    compact(&mut house, now(), usize::MAX);
    fill(&mut house, "B", 60);
    compact(&mut house, after(2 * TOMBSTONES_MS), usize::MAX);
    assert!(is_told(&mut house), "the bucket still has an A");
    bucket.copy_all(&mut house, 1000);
    assert!(bucket.compact(&mut house, after(2 * TOMBSTONES_MS)));
    fill(&mut house, "B", 60);
    compact(&mut house, after(2 * TOMBSTONES_MS), usize::MAX);
    assert!(is_told(&mut house), "somebody may have read that A a moment ago");
    fill(&mut house, "B", 60);
    compact(&mut house, after(3 * TOMBSTONES_MS), usize::MAX);
    assert!(!is_told(&mut house));
    bucket.copy_all(&mut house, 1000);
    house.log.retain(after(200_000)).expect("it is too old").run().unwrap();
    let all = readable(&mut house, &bucket);
    assert!(!all.iter().any(|(_, key)| *key == 'A'), "{all:?}");
}

/// Whoever has read it there just before is on the way to its tombstone.
#[test]
fn a_tombstone_stays_in_the_bucket_for_a_while_after_what_it_covers_has_gone_from_there() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "AB", 60);
    bucket.copy_all(&mut house, 1000);
    fill(&mut house, "a", 1);
    fill(&mut house, "B", 60);
    // It was compacted on disk long before it is in the bucket.
    compact(&mut house, now(), usize::MAX);
    bucket.copy_all(&mut house, 1000);
    house.log.retain(after(200_000)).expect("it is too old").run().unwrap();
    for (ms, tells) in [(2 * TOMBSTONES_MS, true), (4 * TOMBSTONES_MS, false)] {
        assert!(bucket.compact(&mut house, after(ms)));
        let all = readable(&mut house, &bucket);
        let has = |key| all.iter().any(|(_, it)| *it == key);
        assert_eq!((has('A'), has('a')), (false, tells), "after {ms} ms");
        fill(&mut house, "B", 60);
        bucket.copy_all(&mut house, 1000);
    }
}

#[test]
fn a_tombstone_covers_nothing_in_a_bucket_that_the_log_has_left() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "AB", 60);
    bucket.copy_all(&mut house, 1000);
    house.log.retain(after(200_000)).expect("it is too old").run().unwrap();
    fill(&mut house, "a", 1);
    fill(&mut house, "B", 60);
    house.log.set_config(Arc::new(LogConfig { tiering: None, ..config() }));
    compact(&mut house, now(), usize::MAX);
    fill(&mut house, "B", 60);
    compact(&mut house, after(2 * TOMBSTONES_MS), usize::MAX);
    assert!(is_told(&mut house), "the log still starts in the bucket");
    assert!(house.log.advance_start(house.log.local_start()).is_none());
    fill(&mut house, "B", 60);
    compact(&mut house, after(2 * TOMBSTONES_MS), usize::MAX);
    assert!(!is_told(&mut house));
}

#[test]
fn a_segment_is_copied_as_it_was_or_not_at_all_while_the_log_is_compacted() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "ABC", 100);
    let before = newest(&readable(&mut house, &bucket));
    let first = house.disk.read(&house.folder().join("00000000000000000000.log")).unwrap();
    let mut pass = begin(&mut house, now()).unwrap();
    let late = house.log.copy_job(now()).expect("a copy does not wait for the pass");
    let mut early = house.log.copy_job(now()).unwrap();
    let mut object = early.part(100).unwrap().unwrap().to_vec();
    while let Some(done) = pass.step().unwrap() {
        house.log.compacted(done);
    }
    house.log.compaction_ended(&pass);
    while let Some(part) = early.part(100).unwrap() {
        object.extend(part);
    }
    assert!(object.starts_with(&first), "it had begun before");
    let refused = bucket.take(&house, late, 1000);
    assert!(matches!(refused, Err(ReadError::Gone(_))), "{refused:?}");
    bucket.copy_all(&mut house, 1000);
    house.log.retain(after(200_000)).expect("it is too old").run().unwrap();
    assert_eq!(newest(&readable(&mut house, &bucket)), before);
}

/// Readers pass over what a compacted log lacks for good. They must not do so with what is only not here.
#[test]
fn what_a_recovered_quorum_has_forgotten_is_missing() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "ABC", 100);
    let first = house.log.copy_job(now()).unwrap();
    bucket.take(&house, first, 1000).unwrap();
    let old = bucket.tier();
    house.log.set_tiered(Some(&old));
    bucket.copy_all(&mut house, 1000);
    house.log.retain(after(200_000)).expect("it is too old").run().unwrap();
    house.log.trim_tail(0);
    assert_eq!(house.log.hole(), None);
    let (local_start, limit) = (house.log.local_start(), house.log.state().end());
    for (known, from) in [(Some(&old), old.end), (None, 0)] {
        house.log.set_tiered(known);
        assert_eq!(house.log.hole(), Some(from..local_start));
        let request = ReadRequest { from, limit, max_bytes: 300, at_least_one: true };
        assert!(matches!(house.log.read(request), Ok(Read::Bucket)));
    }
}

#[test]
fn what_a_follower_never_got_is_not_missing() {
    let mut leader = House::new(config());
    for key in "ABCDEFGHIJKLMNOPQRSTUVWXY0123456789".chars() {
        append(&mut leader, "Z", Codec::None);
        append(&mut leader, &key.to_string(), Codec::None);
    }
    fill(&mut leader, "Z", 30);
    compact(&mut leader, now(), usize::MAX);
    leader.log.trim_tail(0);
    let mut house = House::new(LogConfig { segment_bytes: 400, ..config() });
    house.follow(&mut leader);
    house.flush();
    assert_eq!(house.log.hole(), None);
    let mut bucket = Bucket::default();
    let expected = readable(&mut house, &bucket);
    while let Some(job) = house.log.copy_job(now()) {
        bucket.take(&house, job, 1000).unwrap();
        house.log.set_tiered(Some(&bucket.tier()));
        house.log.retain(after(200_000)).expect("it is too old").run().unwrap();
        assert_eq!(house.log.hole(), None);
    }
    assert!(bucket.objects.len() > 5);
    assert_eq!(readable(&mut house, &bucket), expected);
}

#[test]
fn what_is_missing_here_is_read_from_the_bucket() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "ABC", 100);
    let expected = readable(&mut house, &bucket);
    bucket.copy_all(&mut house, 1000);
    // A removal was interrupted, and the power loss brought the oldest one back.
    let second = house.folder().join(format!("{:020}.log", bucket.objects[1].0.base));
    house.disk.remove_file(&second).unwrap();
    let (mut house, _) = house.kill().unwrap();
    assert_eq!(readable(&mut house, &bucket), expected);
}

/// Nobody would hear that nothing was copied for days.
#[test]
fn a_pass_makes_no_record_younger_that_is_on_this_disk_alone() {
    let mut house = House::new(config());
    fill(&mut house, "AB", 60);
    // What it has made small becomes one with the next.
    compact(&mut house, after(1000), usize::MAX);
    fill(&mut house, "AB", 60);
    let segments = house.log.segment_count();
    compact(&mut house, after(2000), usize::MAX);
    assert!(house.log.segment_count() < segments);
    assert_eq!(house.log.here_alone_since_ms(), Some(NOW_MS));
}

/// A pass may make one segment of what is in the bucket and what has just come.
#[test]
fn what_has_just_come_is_not_as_old_as_what_it_is_in_one_segment_with() {
    let (mut house, mut bucket) = (House::new(config()), Bucket::default());
    fill(&mut house, "AB", 60);
    bucket.copy_all(&mut house, 1000);
    assert_eq!(house.log.here_alone_since_ms(), Some(NOW_MS));
    let later = NOW_MS + 5000;
    house.append(&House::batch(&["x"], later));
    house.log.set_tiered(Some(&Tier { end: house.log.state().end() - 1, ..bucket.tier() }));
    assert_eq!(house.log.here_alone_since_ms(), Some(later));
}

/// Another replica may have dropped the tombstone before tiering was enabled.
#[test]
fn a_value_with_an_old_tombstone_is_never_uploaded() {
    let mut house = House::new(LogConfig { dirty_ratio_min: 2.0, ..config() });
    append(&mut house, "A", Codec::None);
    fill(&mut house, "CD", 30);
    append(&mut house, "a", Codec::None);
    house.flush();
    let later = after(config().tombstone_retention_ms + 60_000);
    assert!(house.log.copy_job(later).is_some());
    house.log.compact_before_copy(true, later);
    assert!(house.log.copy_job(later).is_none());
    compact(&mut house, later, usize::MAX);
    assert!(house.log.copy_job(later).is_some());
    let mut found = Vec::new();
    keys_of(&house.read(0, 1 << 20).unwrap(), &mut found);
    assert!(!found.contains(&(0, 'A')), "{found:?}");
}
