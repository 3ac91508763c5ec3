//! Segments on their way to a bucket and back, and logs that begin behind them.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::io::IoSlice;

use crate::harness::bucket::{Bucket, read_all, with_chunks};
use crate::harness::{House, NOW_MS, now, small};
use bytes::Bytes;
use engine::log::admit::Origin;
use engine::log::{LogConfig, Tiering};
use engine::tier::Entry;
use engine::{LeaderEpoch, Now, Offset};
use storage::{Behind, Inspection, ReadError, ReadRequest, TimestampFound};
use wire::record::{BatchBuilder, ControlType, EndMarker};
use world::OpenMode;

/// Nothing that was copied stays here for long.
fn tiered() -> LogConfig {
    let tiering = Tiering { local_retention_ms: 1000, ..Tiering::default() };
    LogConfig { tiering: Some(tiering), ..small() }
}

fn later() -> Now {
    Now { wall_ms: NOW_MS + 100_000, ..now() }
}

/// A log of several leaders, whose records differ in size.
fn filled(config: LogConfig, batches: usize) -> House {
    let mut house = House::new(config);
    for index in 0..batches {
        house.epoch = i32::try_from(index / 25).unwrap();
        let value = "x".repeat(index * 7 % 90);
        let sequence = i32::try_from(2 * index).unwrap();
        let at_ms = NOW_MS + i64::try_from(index).unwrap();
        house.append(&House::batch(&[&value, "other"], at_ms).producer(4, 0, sequence));
    }
    house.flush();
    house.log.trim_tail(0);
    house
}

fn fill(house: &mut House, batches: usize) {
    for _ in 0..batches {
        house.append(&House::batch(&["some value"], NOW_MS));
    }
}

#[test]
fn what_was_copied_is_read_from_there_once_it_is_gone_here() {
    for part in [1, 700, 1 << 20] {
        let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
        let expected = house.records(0);
        assert!(house.log.retain(later()).is_none(), "nothing is in the bucket");
        bucket.copy_all(&mut house, part);
        let closed = house.log.segment_count() - 1;
        assert!(closed > 3);
        assert_eq!(bucket.objects.len(), closed);
        let removed = house.log.retain(later()).unwrap();
        house.checkpoint();
        assert_eq!(removed.run().unwrap().segments, closed);
        let local_start = house.log.local_start();
        assert_eq!(Some(local_start), bucket.manifest.end());
        assert_eq!((house.log.state().start(), house.log.segment_count()), (0, 1));
        assert_eq!(house.log.untiered_bytes(), house.log.size_bytes());
        assert_eq!(read_all(&mut house, &bucket, 0), expected);
        for from in [1, 57, local_start - 1, local_start] {
            let skipped = usize::try_from(from).unwrap();
            assert_eq!(read_all(&mut house, &bucket, from), expected[skipped..]);
        }
        // After a restart as well, whatever ended it.
        let (mut house, _) = house.close();
        assert_eq!(read_all(&mut house, &bucket, 0), expected);
        let (mut house, _) = house.kill().unwrap();
        assert_eq!(read_all(&mut house, &bucket, 0), expected);
        assert_eq!(house.log.epochs().starts().len(), 4);
    }
}

#[test]
fn the_object_begins_with_the_segment_as_it_is_on_disk() {
    let (mut house, mut bucket) = (filled(tiered(), 60), Bucket::default());
    bucket.copy_all(&mut house, 1000);
    for (stored, object) in &bucket.objects {
        let path = house.folder().join(format!("{:020}.log", stored.base));
        let log = house.disk.read(&path).unwrap();
        assert!(object.starts_with(&log) && stored.log_bytes == log.len() as u64);
    }
}

#[test]
fn what_a_lost_manifest_has_said_of_a_segment_is_found_in_its_object() {
    let (mut house, mut bucket) = (filled(tiered(), 60), Bucket::default());
    bucket.copy_all(&mut house, 1000);
    for (stored, object) in &bucket.objects {
        let inspect = |object: &[u8], part| {
            let mut inspection = Inspection::new(&stored.name(), house.log.epochs().clone());
            let may_be_whole = object.chunks(part).all(|part| inspection.take(part));
            inspection.stored().filter(|_| may_be_whole)
        };
        for part in [1, 700, 1 << 20] {
            assert_eq!(inspect(object, part), Some(*stored), "in parts of {part}");
        }
        assert_eq!(inspect(&object[..object.len() - 1], 700), None);
        // An offset, an epoch, and what has a checksum.
        for at in [7, 15, object.len() / 2, object.len() - 1] {
            let mut rotten = object.clone();
            rotten[at] ^= 1;
            assert_eq!(inspect(&rotten, 700), None, "byte {at}");
        }
    }
}

#[test]
fn a_length_that_has_rotted_does_not_have_the_rest_of_the_object_loaded() {
    // Large enough for the index of an object to have several entries.
    let config = LogConfig { segment_bytes: 400_000, ..tiered() };
    let (mut house, mut bucket) = (House::new(config), Bucket::default());
    for _ in 0..50 {
        house.append(&House::batch(&[&"x".repeat(10_000)], NOW_MS));
    }
    house.flush();
    bucket.copy_all(&mut house, 1 << 20);
    let (segment, log) = bucket.segment(&house, 0);
    let mut rotten = log.to_vec();
    // The first batch seems to end where the segment does.
    rotten[8..12].copy_from_slice(&u32::try_from(log.len() - 12).unwrap().to_be_bytes());
    let read = |at: u64, needed: usize| {
        assert!(needed < log.len() / 2, "{needed} of {} bytes are asked for", log.len());
        Ok(Bytes::copy_from_slice(&rotten[usize::try_from(at).unwrap()..][..100]))
    };
    let request = ReadRequest { from: 0, limit: Offset::MAX, max_bytes: 300, at_least_one: true };
    assert!(matches!(segment.fetch(&request, &read), Err(ReadError::Corrupt { position: 0, .. })));
}

#[test]
fn a_record_is_found_there_by_its_time() {
    let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
    bucket.copy_all(&mut house, 1000);
    for (timestamp, from, expected) in
        [(0, 0, Some(0)), (NOW_MS + 30, 0, Some(60)), (NOW_MS + 30, 63, Some(63))]
    {
        let Some(Entry::Segment(found)) = bucket.manifest.find_time(timestamp, from) else {
            panic!("there is one")
        };
        let (segment, log) = bucket.segment(&house, found.base);
        let found = with_chunks(log, 64, |read| segment.search(timestamp, from, read));
        assert_eq!(found.map(|found| found.offset), expected);
    }
    assert_eq!(bucket.manifest.find_time(NOW_MS + 100, 0), None);
}

#[test]
fn the_newest_record_there_is_the_newest_of_those_that_are_left() {
    let (mut house, mut bucket) = (House::new(tiered()), Bucket::default());
    for at_ms in [5, 9, 2, 7, 3] {
        house.append(&House::batch(&["one", "two"], NOW_MS + at_ms));
    }
    assert!(house.log.seal(0, later()));
    house.flush();
    house.flush();
    bucket.copy_all(&mut house, 1000);
    let (segment, log) = bucket.segment(&house, 0);
    for (from, offset, at_ms) in [(0, 2, 9), (3, 3, 9), (4, 6, 7), (8, 8, 3)] {
        let (mut at, mut newest) = (None, None);
        loop {
            let look = with_chunks(log, 64, |read| segment.newest(at, from, read));
            (newest, at) = (TimestampFound::newer(newest, look.0), look.1);
            if at.is_none() {
                break;
            }
        }
        let newest = newest.map(|found| (found.offset, found.timestamp));
        assert_eq!(newest, Some((offset, NOW_MS + at_ms)), "from {from}");
    }
}

#[test]
fn another_leader_goes_on_where_the_last_one_ended() {
    let (mut house, mut bucket) = (filled(tiered(), 60), Bucket::default());
    let expected = house.records(0);
    // Its segments had begun elsewhere.
    let other = LogConfig { segment_bytes: 1500, ..tiered() };
    let before = filled(other, 60);
    let job = before.log.copy_job(now()).unwrap();
    bucket.take(&before, job, 1000).unwrap();
    let end = bucket.manifest.end().unwrap();
    house.log.set_tiered(Some(&bucket.tier()));
    let counted = bucket.manifest.log_bytes() + house.log.untiered_bytes();
    assert!(counted <= house.log.size_bytes(), "nothing counts twice");
    let job = house.log.copy_job(now()).unwrap();
    assert_eq!(job.base(), end);
    bucket.take(&house, job, 1000).unwrap();
    house.log.set_tiered(Some(&bucket.tier()));
    bucket.copy_all(&mut house, 1000);
    house.log.retain(later()).unwrap().run().unwrap();
    assert_eq!(read_all(&mut house, &bucket, 0), expected);
}

#[test]
fn what_is_not_safe_or_not_whole_is_not_copied() {
    let mut house = House::new(tiered());
    fill(&mut house, 60);
    assert!(house.log.segment_count() > 2);
    assert!(house.log.copy_job(now()).is_none(), "it is not flushed");
    house.flush();
    let path = house.folder().join("00000000000000000000.log");
    let good = house.disk.read(&path).unwrap();
    let file = house.disk.open(&path, OpenMode::Write).unwrap();
    // An offset, an epoch, a value: of these the first two have no checksum.
    for at in [7, 15, good.len() / 2, good.len() - 1] {
        file.write_all_at(&[IoSlice::new(&[good[at] ^ 1])], at as u64).unwrap();
        let mut bucket = Bucket::default();
        let job = house.log.copy_job(now()).unwrap();
        let refused = bucket.take(&house, job, 1000);
        assert!(matches!(refused, Err(ReadError::Corrupt { .. })), "byte {at}: {refused:?}");
        file.write_all_at(&[IoSlice::new(&good[at..=at])], at as u64).unwrap();
    }
    let job = house.log.copy_job(now()).unwrap();
    assert!(Bucket::default().take(&house, job, 1000).is_ok());
}

#[test]
fn an_active_segment_is_sealed_when_it_is_old_and_copied_with_its_producers() {
    let (mut house, mut bucket) = (House::new(tiered()), Bucket::default());
    house.append(&House::batch(&["first"], NOW_MS).producer(4, 0, 0));
    house.append(&House::batch(&["second"], NOW_MS).producer(4, 0, 1));
    house.flush();
    assert!(!house.log.seal(200_000, later()), "it is young");
    assert!(house.log.seal(100_000, later()));
    assert!(house.log.copy_job(now()).is_none(), "its producers are not on disk yet");
    assert!(!house.log.seal(0, later()), "there is nothing in the next one");
    house.flush();
    bucket.copy_all(&mut house, 1000);
    assert_eq!(bucket.manifest.end(), Some(2));
    let (segment, _) = bucket.segment(&house, 1);
    assert_eq!(segment.producers(NOW_MS).iter().map(|(id, _)| id).collect::<Vec<_>>(), [4]);
    house.append(&House::batch(&["third"], NOW_MS).producer(4, 0, 2));
    let expected = house.records(0);
    house.log.retain(later()).unwrap().run().unwrap();
    assert_eq!(read_all(&mut house, &bucket, 0), expected);
}

/// Two batches of one producer, of which another replica has told the bucket.
fn followed_into_the_bucket() -> House {
    let (mut leader, mut follower) = (House::new(tiered()), House::new(tiered()));
    for house in [&mut leader, &mut follower] {
        house.append(&House::batch(&["first"], NOW_MS).producer(4, 0, 0));
        house.append(&House::batch(&["second"], NOW_MS).producer(4, 0, 1));
    }
    assert!(leader.log.seal(0, later()));
    leader.flush();
    let mut bucket = Bucket::default();
    bucket.copy_all(&mut leader, 1000);
    follower.tier = Some(bucket.tier());
    follower.log.set_tiered(follower.tier.as_ref());
    follower
}

/// Removes what retention lets go of, kills the process, and sends the producer's last batch again.
fn retain_and_kill(mut house: House) -> House {
    if let Some(removal) = house.log.retain(later()) {
        house.checkpoint();
        removal.run().unwrap();
    }
    let (mut house, _) = house.kill().unwrap();
    let again = House::batch(&["second"], NOW_MS).producer(4, 0, 1);
    assert!(house.admit(&again).unwrap().is_duplicate);
    house
}

#[test]
fn a_segment_stays_here_until_its_producers_are_on_disk() {
    let mut house = followed_into_the_bucket();
    assert!(
        house.log.retain(later()).is_none(),
        "it is closed, and its producers wait for a flush"
    );
    let mut flush = house.log.flush_job().unwrap();
    assert!(house.log.retain(later()).is_none(), "the flush has not ended");
    house.log.flushed(flush.run().unwrap());
    assert_eq!(retain_and_kill(house).log.local_start(), 2);
}

#[test]
fn producers_that_a_kill_has_kept_off_the_disk_are_written_after_the_start() {
    let mut house = followed_into_the_bucket();
    house.flush();
    assert!(house.log.seal(0, later()));
    let (house, _) = house.kill().unwrap();
    let mut house = retain_and_kill(house);
    house.flush();
    assert_eq!(retain_and_kill(house).log.local_start(), 2);
}

/// It would else be on this disk alone for as long as a clock was ahead.
#[test]
fn a_segment_from_the_future_is_sealed_at_once() {
    let mut house = House::new(tiered());
    fill(&mut house, 1);
    let earlier = Now { wall_ms: NOW_MS - 100_000, ..now() };
    assert!(!house.log.seal(1000, now()), "it is young");
    assert!(house.log.seal(1000, earlier));
    assert!(!house.log.seal(1000, earlier), "there is nothing in the next one");
}

#[test]
fn what_a_recovered_quorum_does_not_know_is_copied_again() {
    let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
    let first = house.log.copy_job(now()).unwrap();
    bucket.take(&house, first, 1000).unwrap();
    let old = bucket.tier();
    house.log.set_tiered(Some(&old));
    Bucket::default().copy_all(&mut house, 1000);
    assert!(house.log.copy_job(now()).is_none());
    house.log.set_tiered(Some(&old));
    assert_eq!(house.log.copy_job(now()).map(|job| job.base()), Some(old.end));
}

fn transactional(value: &str, sequence: i32) -> BatchBuilder {
    let mut batch = House::batch(&[value], NOW_MS).producer(5, 0, sequence);
    batch.transactional = true;
    batch
}

/// Ends the transaction; says where the log ends then.
fn abort(house: &mut House) -> Offset {
    let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 3 };
    let bytes = BatchBuilder::end_marker(5, 0, marker, NOW_MS);
    house.log.admit(bytes, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
    house.log.write(now()).unwrap();
    let end = house.log.state().end();
    house.log.advance_high_watermark(end);
    end
}

#[test]
fn a_transaction_is_copied_when_it_has_ended_and_told_wherever_its_end_is() {
    let (mut house, mut bucket) = (House::new(tiered()), Bucket::default());
    house.append(&transactional("void", 0));
    fill(&mut house, 40);
    house.flush();
    house.append(&transactional("void as well", 1));
    assert!(house.log.copy_job(now()).is_none(), "who knows what becomes of it");
    let end = abort(&mut house);
    fill(&mut house, 40);
    house.flush();
    bucket.copy_all(&mut house, 1000);
    assert!(bucket.manifest.end().unwrap() >= end && bucket.objects.len() > 2);
    for (stored, _) in bucket.objects.iter().filter(|(stored, _)| stored.base < end) {
        let (segment, _) = bucket.segment(&house, stored.base);
        let aborted = segment.aborted(stored.base, stored.end);
        assert_eq!(aborted.len(), 1, "{stored:?}");
        assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (5, 0));
    }
}

#[test]
fn small_segments_become_one_and_nothing_of_them_is_lost() {
    let (mut house, mut bucket) = (House::new(tiered()), Bucket::default());
    for index in 0..20 {
        match index {
            0 | 9 => {
                house.append(&transactional("void", i32::from(index > 0)));
            }
            12 => {
                abort(&mut house);
            }
            _ => fill(&mut house, 1),
        }
        assert!(house.log.seal(0, later()));
        house.flush();
    }
    house.flush();
    bucket.copy_all(&mut house, 1000);
    assert_eq!(bucket.objects.len(), 20);
    house.log.retain(later()).unwrap().run().unwrap();
    let expected = read_all(&mut house, &bucket, 0);
    assert!(bucket.merge(&mut house) && !bucket.merge(&mut house));
    assert_eq!(read_all(&mut house, &bucket, 0), expected);
    let (segment, _) = bucket.segment(&house, 0);
    assert_eq!((segment.stored().base, segment.stored().end), (0, 20));
    let aborted = segment.aborted(0, 20);
    assert_eq!(aborted.len(), 1, "{aborted:?}");
    assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (5, 0));
    assert_eq!(segment.producers(NOW_MS).iter().map(|(id, _)| id).collect::<Vec<_>>(), [5]);
}

#[test]
fn what_is_not_committed_is_not_copied() {
    let mut house = House::new(tiered());
    house.admit(&House::batch(&["not yet"], NOW_MS)).unwrap();
    house.log.write(now()).unwrap();
    assert!(house.log.seal(0, later()));
    house.flush();
    house.flush();
    assert!(house.log.copy_job(now()).is_none(), "another leader may not have it");
    house.log.advance_high_watermark(1);
    assert!(house.log.copy_job(now()).is_some());
}

#[test]
fn a_transaction_whose_end_was_lost_holds_nobody_back() {
    let (mut house, mut bucket) = (House::new(tiered()), Bucket::default());
    house.append(&transactional("void", 0));
    while house.log.segment_count() < 2 {
        fill(&mut house, 1);
    }
    abort(&mut house);
    house.flush();
    bucket.copy_all(&mut house, 1000);
    let end = bucket.manifest.end().unwrap();
    assert!(end < house.log.state().end(), "the transaction ends behind what was copied");
    let (last, _) = bucket.segment(&house, end - 1);
    let mut other = House::new(tiered());
    let (epochs, producers) = (bucket.manifest.epochs().clone(), last.producers(NOW_MS));
    other.log.begin_behind(Behind { start: 0, end, epochs, producers }).unwrap();
    fill(&mut other, 1);
    assert_eq!(other.log.last_stable_offset(), end + 1);
    // What it writes next is another one, or the rest.
    other.append(&transactional("void", 1));
    assert_eq!(other.log.last_stable_offset(), end + 1);
    let after = abort(&mut other);
    assert_eq!(other.log.last_stable_offset(), after);
}

#[test]
fn a_replica_without_a_log_begins_behind_what_is_in_the_bucket() {
    let (mut leader, mut bucket) = (filled(tiered(), 100), Bucket::default());
    bucket.copy_all(&mut leader, 1000);
    let end = bucket.manifest.end().unwrap();
    let (last, _) = bucket.segment(&leader, end - 1);
    let mut replica = House::new(tiered());
    replica.append(&House::batch(&["of another life"], NOW_MS));
    replica.dir.write_checkpoints(&[replica.log.checkpoint_before_start_at(5)]).unwrap();
    let (epochs, producers) = (bucket.manifest.epochs().clone(), last.producers(NOW_MS));
    replica.log.begin_behind(Behind { start: 5, end, epochs, producers }).unwrap();
    replica.tier = Some(bucket.tier());
    let state = *replica.log.state();
    assert_eq!((state.start(), state.high_watermark(), state.end()), (5, end, end));
    assert_eq!(replica.log.local_start(), end);
    replica.checkpoint();
    let (mut replica, _) = replica.kill().unwrap();
    assert_eq!(*replica.log.state(), state);
    assert_eq!(replica.log.latest_epoch(), leader.log.epochs().epoch_of(end - 1));
    // The producer's last batch there is known, and the next one is the next.
    let sequence = i32::try_from(end).unwrap();
    replica.epoch = 9;
    let again = House::batch(&["x", "other"], NOW_MS).producer(4, 0, sequence - 2);
    assert!(replica.admit(&again).unwrap().is_duplicate);
    let gap = House::batch(&["x", "other"], NOW_MS).producer(4, 0, sequence + 2);
    assert!(replica.admit(&gap).is_err());
    let next = House::batch(&["x", "other"], NOW_MS).producer(4, 0, sequence);
    assert_eq!(replica.append(&next).base_offset, end);
    let before = read_all(&mut leader, &bucket, 5);
    let count = usize::try_from(end - 5).unwrap();
    assert_eq!(read_all(&mut replica, &bucket, 5)[..count], before[..count]);
    // Another leader wrote what is here. That is so little that a start could find out, but for what is in the bucket.
    fill(&mut replica, 12);
    replica.flush();
    let (expected, epochs) = (read_all(&mut replica, &bucket, 5), replica.log.epochs().clone());
    let (mut replica, _) = replica.kill().unwrap();
    assert_eq!(replica.log.epochs(), &epochs);
    assert_eq!(read_all(&mut replica, &bucket, 5), expected);
}

#[test]
fn a_replica_knows_who_led_though_nothing_of_that_is_left_here() {
    let replica = || {
        let mut house = House::new(tiered());
        for epoch in [3, 5] {
            house.epoch = epoch;
            fill(&mut house, 2);
        }
        house.flush();
        house
    };
    let (mut leader, mut follower, mut bucket) = (replica(), replica(), Bucket::default());
    assert!(leader.log.seal(0, later()));
    leader.flush();
    bucket.copy_all(&mut leader, 1000);
    follower.tier = leader.tier;
    follower.log.set_tiered(follower.tier.as_ref());
    assert!(follower.log.retain(later()).is_none(), "its segment is closed first");
    follower.flush();
    follower.log.retain(later()).expect("the bucket has it").run().unwrap();
    let (mut follower, _) = follower.kill().unwrap();
    assert_eq!(follower.log.epochs(), leader.log.epochs());
    assert_eq!(read_all(&mut follower, &bucket, 0), read_all(&mut leader, &bucket, 0));
}

#[test]
fn what_is_missing_or_damaged_here_and_whole_in_the_bucket_is_let_go_of() {
    for damage in ["missing", "cut"] {
        let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
        let expected = house.records(0);
        bucket.copy_all(&mut house, 1000);
        let (second, third) = (bucket.objects[1].0, bucket.objects[2].0);
        let path = house.folder().join(format!("{:020}.log", second.base));
        match damage {
            "missing" => house.disk.remove_file(&path).unwrap(),
            _ => house.disk.open(&path, OpenMode::Write).unwrap().set_len(100).unwrap(),
        }
        let (mut house, recovered) = house.kill().unwrap();
        assert_eq!(house.log.local_start(), third.base, "{damage}");
        assert_eq!((house.log.state().start(), recovered.missing), (0, 0));
        assert_eq!(read_all(&mut house, &bucket, 0), expected);
    }
}

#[test]
fn what_a_recovered_quorum_has_forgotten_is_missing_and_not_too_old() {
    for knows_some in [true, false] {
        let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
        let first = house.log.copy_job(now()).unwrap();
        bucket.take(&house, first, 1000).unwrap();
        let old = knows_some.then(|| bucket.tier());
        house.log.set_tiered(Some(&bucket.tier()));
        bucket.copy_all(&mut house, 1000);
        assert_eq!(house.log.hole(), None);
        house.log.retain(later()).unwrap().run().unwrap();
        house.checkpoint();
        house.tier = old;
        let missing = old.map_or(0, |old| old.end)..house.log.local_start();
        house.log.set_tiered(old.as_ref());
        assert_eq!(house.log.hole().as_ref(), Some(&missing));
        let (house, _) = house.kill().unwrap();
        assert_eq!(house.log.state().start(), 0);
        assert_eq!(house.log.hole(), Some(missing));
    }
}

#[test]
fn a_log_that_is_cut_before_what_is_here_goes_on_behind_the_bucket() {
    let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
    let expected = house.records(0);
    bucket.copy_all(&mut house, 1000);
    house.log.retain(later()).unwrap().run().unwrap();
    let to = house.log.local_start() - 4;
    house.dir.write_checkpoints(&[house.log.checkpoint_before_cut(to)]).unwrap();
    assert_eq!(house.log.truncate_to(to).unwrap(), to);
    let (mut house, _) = house.kill().unwrap();
    assert_eq!((house.log.state().start(), house.log.state().end()), (0, to));
    let left = usize::try_from(to).unwrap();
    assert_eq!(read_all(&mut house, &bucket, 0), expected[..left]);
    assert_eq!(house.append(&House::batch(&["x"], NOW_MS)).base_offset, to);
}

#[test]
fn records_that_were_deleted_stay_so_when_the_log_starts_in_the_bucket() {
    let (mut house, mut bucket) = (filled(tiered(), 100), Bucket::default());
    bucket.copy_all(&mut house, 1000);
    house.log.retain(later()).unwrap().run().unwrap();
    assert!(house.log.advance_start(7).is_none());
    house.checkpoint();
    let (mut house, _) = house.kill().unwrap();
    assert_eq!(house.log.state().start(), 7);
    assert!(matches!(house.read(6, 100), Err(ReadError::OutOfRange { start: 7, .. })));
    // The quorum hears of it later.
    let (end, epochs) = (bucket.manifest.end().unwrap(), bucket.manifest.epochs().clone());
    house.log.begin_behind(Behind { end, epochs, ..Behind::default() }).unwrap();
    assert_eq!((house.log.state().start(), house.log.state().end()), (7, end));
}
