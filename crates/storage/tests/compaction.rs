//! What is left of a compacted log, whatever ends a pass.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::harness::keys::{
    KEYS_BYTES, append, begin, begin_within, carry_out, compact, keys_of, newest, records,
};
use crate::harness::{House, NOW_MS, now, records_of, small};
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::{LeaderEpoch, Now, Offset};
use storage::{CompactError, FileRead, Read, ReadError, ReadRequest};
use wire::record::{Batch, BatchBuilder, Codec, ControlType, EndMarker, batch, thin};
use world::disk::{DirEntry, LockGuard, Space};
use world::simulated::{Simulation, SimulationOptions};
use world::{Disk, File, OpenMode};

fn compacted() -> LogConfig {
    LogConfig { compact: true, delete: false, dirty_ratio_min: 0.0, ..small() }
}

/// As [`readable`], of what is on disk.
fn left(house: &mut House) -> Vec<(Offset, char)> {
    house.log.trim_tail(0);
    readable(house)
}

/// Offsets and keys that can be read; in upper case where there is a value.
fn readable(house: &mut House) -> Vec<(Offset, char)> {
    let (mut all, mut at) = (Vec::new(), house.log.state().start());
    while at < house.log.state().end() {
        let pieces = house.read(at, 300).unwrap();
        let end = keys_of(&pieces, &mut all);
        assert!(end > Some(at), "a reader comes to the end");
        at = end.unwrap();
    }
    all
}

#[test]
fn each_key_keeps_its_newest_record_and_offsets_stay() {
    for codec in [Codec::None, Codec::Lz4] {
        let mut house = House::new(compacted());
        for round in 0..200 {
            append(&mut house, if round % 2 == 0 { "ABC" } else { "BD" }, codec);
        }
        compact(&mut house, now(), usize::MAX);
        (0..100).for_each(|_| append(&mut house, "ABCD", codec));
        let end = house.log.state().end();
        let before = newest(&left(&mut house));
        let segments = house.log.segment_count();
        compact(&mut house, now(), usize::MAX);
        let after = readable(&mut house);
        assert_eq!(left(&mut house), after, "memory and disk say the same");
        assert!(after.len() < 150, "{after:?}");
        assert_eq!(newest(&after), before);
        assert_eq!(house.log.state().end(), end);
        assert!(house.log.segment_count() < segments, "small ones become one");
        let (mut house, recovered) = house.close();
        assert_eq!((recovered.truncated, recovered.missing), (None, 0));
        assert_eq!(left(&mut house), after);
        let (mut house, _) = house.kill().unwrap();
        assert_eq!(left(&mut house), after);
        assert!(begin(&mut house, now()).is_none(), "it is remembered as clean");
    }
}

/// What a leader wrote first may be gone: its epoch begins there all the same.
#[test]
fn epochs_begin_where_they_did_though_their_first_records_are_gone() {
    let mut house = House::new(compacted());
    for (epoch, last) in (0..).zip("ABCDEF".chars()) {
        house.epoch = epoch;
        (0..30).for_each(|_| append(&mut house, "X", Codec::None));
        append(&mut house, &last.to_string(), Codec::None);
    }
    compact(&mut house, now(), usize::MAX);
    let (epochs, left) = (house.log.epochs().clone(), left(&mut house));
    assert!(left.len() < 60 && left[0].0 > 0, "{left:?}");
    let (mut house, _) = house.kill().unwrap();
    assert_eq!(house.log.epochs(), &epochs);
    assert_eq!(readable(&mut house), left);
}

/// A copy knows them from its batches alone. If it took one to begin later, or missed one, it would seem to differ from
/// the logs of others, and from the bucket (seed 6513 of the storm).
#[test]
fn a_copy_of_a_compacted_log_has_all_its_epochs() {
    let mut leader = House::new(compacted());
    for (epoch, count) in (0..).zip([30, 1, 2, 30, 1, 30]) {
        leader.epoch = epoch;
        (0..count).for_each(|_| append(&mut leader, "X", Codec::None));
    }
    compact(&mut leader, now(), usize::MAX);
    assert!(left(&mut leader)[0].0 > 64, "only the last epoch has records");
    let mut copy = House::new(compacted());
    copy.follow(&mut leader);
    assert_eq!(copy.log.epochs(), leader.log.epochs());
}

/// Where a log is dense, the next batch takes the place of such an epoch.
#[test]
fn an_epoch_without_records_is_forgotten_before_a_gap_as_well() {
    for is_killed in [false, true] {
        let (mut leader, mut copy) = (House::new(compacted()), House::new(compacted()));
        append(&mut leader, "X", Codec::None);
        copy.follow(&mut leader);
        copy.log.assign_epoch(LeaderEpoch(1), 1);
        copy.flush();
        (0..3).for_each(|_| append(&mut leader, "X", Codec::None));
        leader.epoch = 2;
        (0..60).for_each(|_| append(&mut leader, "X", Codec::None));
        compact(&mut leader, now(), usize::MAX);
        leader.log.trim_tail(0);
        copy.follow(&mut leader);
        if is_killed {
            (copy, _) = copy.kill().unwrap();
        }
        assert_eq!(copy.log.epochs(), leader.log.epochs(), "killed: {is_killed}");
    }
}

#[test]
fn a_pass_that_is_cut_off_after_any_step_loses_nothing() {
    for steps in 0..6 {
        let mut house = House::new(compacted());
        for _ in 0..60 {
            append(&mut house, "ABCDEFGH", Codec::None);
        }
        let before = newest(&left(&mut house));
        compact(&mut house, now(), steps);
        let (mut house, _) = house.kill().unwrap();
        assert_eq!(newest(&left(&mut house)), before, "after {steps} steps");
        compact(&mut house, now(), usize::MAX);
        assert_eq!(newest(&left(&mut house)), before);
    }
}

#[test]
fn a_deleted_key_is_told_for_a_while_and_never_comes_back() {
    let mut house = House::new(LogConfig { tombstone_retention_ms: 1000, ..compacted() });
    append(&mut house, "AB", Codec::None);
    append(&mut house, "a", Codec::None);
    let fill = |house: &mut House| (0..30).for_each(|_| append(house, "CD", Codec::None));
    fill(&mut house);
    let has = |house: &mut House, key: char| left(house).iter().any(|(_, it)| *it == key);
    let at = |ms: i64| Now { wall_ms: NOW_MS + ms, ..now() };
    compact(&mut house, at(0), usize::MAX);
    assert!(has(&mut house, 'a') && !has(&mut house, 'A') && has(&mut house, 'B'));
    fill(&mut house);
    compact(&mut house, at(500), usize::MAX);
    assert!(has(&mut house, 'a'), "readers may not have seen it yet");
    fill(&mut house);
    compact(&mut house, at(1500), usize::MAX);
    assert!(!has(&mut house, 'a') && !has(&mut house, 'A') && has(&mut house, 'B'));
}

/// Whoever has read there what it deletes is on the way to it.
#[test]
fn a_copy_tells_of_a_deletion_although_its_leader_has_told_for_long_enough() {
    let mut house = House::new(LogConfig { tombstone_retention_ms: 1000, ..compacted() });
    append(&mut house, "AB", Codec::None);
    let deletion = records("a", Codec::None).finish();
    let deletion = Batch::parse(&deletion).unwrap();
    let mut told = thin::mark(&deletion, NOW_MS - 1).unwrap();
    batch::stamp(&mut told, house.log.state().end(), 0);
    house.log.admit_replica(&told, now()).unwrap();
    house.log.write(now()).unwrap();
    for (ms, expected) in [(0, "a"), (500, "a"), (1500, "")] {
        (0..30).for_each(|_| append(&mut house, "CD", Codec::None));
        compact(&mut house, Now { wall_ms: NOW_MS + ms, ..now() }, usize::MAX);
        let keys = left(&mut house).into_iter().map(|(_, key)| key);
        let found: String = keys.filter(|key| "Aa".contains(*key)).collect();
        assert_eq!(found, expected, "after {ms} ms");
    }
}

/// Else the value that it deletes, which was not compared with it yet, would be the key's newest.
#[test]
fn a_deletion_stays_until_a_pass_has_room_for_its_key() {
    let mut house = House::new(LogConfig { tombstone_retention_ms: 1000, ..compacted() });
    for keys in ["Z", "ABCDEFGHIJKLMNOPQRSTUVWXY", "z"] {
        append(&mut house, keys, Codec::None);
    }
    // Only the pass that takes the value knows of the deletion: it is told for a while from then on.
    for (ms, expected) in [(0, "Zz"), (2000, "Zz"), (2000, "z"), (4000, "")] {
        (0..30).for_each(|_| append(&mut house, "Y", Codec::None));
        let at = Now { wall_ms: NOW_MS + ms, ..now() };
        // Ten keys is the least there is room for.
        let job = begin_within(&mut house, at, 1).unwrap();
        carry_out(&mut house, job, usize::MAX);
        let keys = left(&mut house).into_iter().map(|(_, key)| key);
        assert_eq!(keys.filter(|key| "Zz".contains(*key)).collect::<String>(), expected);
    }
}

#[test]
fn what_was_deleted_while_a_replica_was_away_does_not_come_back_with_it() {
    let config = LogConfig { tombstone_retention_ms: 1000, ..compacted() };
    let (mut leader, mut replica) = (House::new(config.clone()), House::new(config));
    append(&mut leader, "A", Codec::None);
    replica.follow(&mut leader);
    append(&mut leader, "a", Codec::None);
    for ms in [0, 2000, 4000] {
        (0..30).for_each(|_| append(&mut leader, "BC", Codec::None));
        let at = Now { wall_ms: NOW_MS + ms, ..now() };
        let job = begin(&mut leader, at).unwrap().keeping_tombstones();
        carry_out(&mut leader, job, usize::MAX);
    }
    replica.follow(&mut leader);
    let left = left(&mut replica);
    let last = left.iter().rfind(|(_, key)| key.eq_ignore_ascii_case(&'a'));
    assert_eq!(last.map(|(_, key)| *key), Some('a'), "{left:?}");
}

#[test]
fn what_a_producer_sent_last_is_known_after_all_of_it_went() {
    let mut house = House::new(compacted());
    let sent = House::batch(&["old"], NOW_MS).producer(7, 0, 5);
    house.append(&sent);
    for _ in 0..40 {
        house.append(&House::batch(&["new"], NOW_MS));
    }
    compact(&mut house, now(), usize::MAX);
    let (mut house, _) = house.kill().unwrap();
    assert!(house.append(&sent).is_duplicate);
}

/// Each segment begins with one, and where there is a bucket a new one begins every minute.
#[test]
fn segments_that_became_one_leave_no_producer_snapshots() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("one");
    let mut house = House::on(simulation.world(host).disk, "/data".into(), compacted());
    for _ in 0..100 {
        append(&mut house, "A", Codec::None);
        assert!(house.log.seal(0, now()));
        house.flush();
        compact(&mut house, now(), usize::MAX);
    }
    let snapshots = |house: &House| {
        let entries = house.disk.read_dir(&house.folder()).unwrap();
        entries.iter().filter(|entry| entry.name.ends_with(".snapshot")).count()
    };
    assert!(snapshots(&house) <= house.log.segment_count() + 1, "{}", snapshots(&house));
    // As earlier versions have left them.
    for offset in 1..100 {
        let path = house.folder().join(format!("{offset:020}.snapshot"));
        house.disk.open(&path, OpenMode::Create).unwrap();
    }
    simulation.kill(host);
    let (house, _) = house.restart_on(simulation.world(host).disk).unwrap();
    assert!(snapshots(&house) <= house.log.segment_count() + 1, "{}", snapshots(&house));
}

#[test]
fn what_was_aborted_takes_the_place_of_nothing() {
    let mut house = House::new(compacted());
    append(&mut house, "ABC", Codec::None);
    let mut aborted = records("Ab", Codec::None).producer(7, 0, 0);
    aborted.transactional = true;
    house.append(&aborted);
    let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 0 };
    let marker = BatchBuilder::end_marker(7, 0, marker, NOW_MS);
    house.log.admit(marker, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
    house.log.write(now()).unwrap();
    (0..40).for_each(|_| append(&mut house, "DEF", Codec::None));
    compact(&mut house, now(), usize::MAX);
    let found: Vec<_> =
        left(&mut house).into_iter().filter(|(_, key)| "ABC".contains(*key)).collect();
    assert_eq!(found, [(0, 'A'), (1, 'B'), (2, 'C')]);
}

#[test]
fn a_log_that_is_cut_meanwhile_ends_the_pass() {
    let mut house = House::new(compacted());
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    let mut job = begin(&mut house, now()).unwrap();
    let done = job.step().unwrap().unwrap();
    house.log.compacted(done);
    assert!(house.log.is_compacted_by(&job));
    house.log.truncate_fully_and_start_at(1000).unwrap();
    assert!(!house.log.is_compacted_by(&job));
}

/// No checksum covers where a batch begins, and behind the last one of a segment none follows that would tell.
#[test]
fn a_batch_whose_offset_has_rotted_is_told_and_not_compacted() {
    let mut house = House::new(compacted());
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    let mut job = begin(&mut house, now()).unwrap();
    let path = house.folder().join("00000000000000000000.log");
    let last = house.rot_last_offset(&path, |offset| offset | 1 << 60);
    let told = job.step().map(|_| ());
    let Err(CompactError::Read(ReadError::Corrupt { position, .. })) = told else {
        panic!("{told:?}")
    };
    assert_eq!(position, last);
}

/// Where batches were taken out before it, it may as well be an earlier one.
#[test]
fn a_batch_whose_offset_has_rotted_is_told_though_nothing_contradicts_it() {
    let mut house = House::new(compacted());
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    compact(&mut house, now(), usize::MAX);
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    let mut job = begin(&mut house, now()).unwrap();
    house.rot_last_offset(&house.folder().join("00000000000000000000.log"), |offset| offset - 1);
    let told = job.step().map(|_| ());
    let Err(CompactError::Read(error)) = &told else { panic!("{told:?}") };
    assert_eq!(error.damaged_from(), Some(0));
}

#[test]
fn a_pass_that_is_not_wanted_any_more_ends_at_once_and_leaves_nothing() {
    let mut house = House::new(compacted());
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    let mut job = begin(&mut house, now()).unwrap();
    house.log.interrupt_compaction();
    assert!(matches!(job.step(), Err(CompactError::Interrupted)));
    assert!(!house.log.is_compacted_by(&job));
    let entries = house.disk.read_dir(&house.folder()).unwrap();
    assert!(entries.iter().all(|entry| !entry.name.contains("cleaned")), "{entries:?}");
    house.log.compaction_ended(&job);
    assert!(begin(&mut house, now()).is_some());
}

/// If a pass gave way, none would come to its end where records expire more often than one takes.
#[test]
fn retention_waits_for_a_pass_and_comes_before_the_next_one() {
    let config = LogConfig { delete: true, retention_ms: Some(1000), ..compacted() };
    let mut house = House::new(config);
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    let mut job = begin(&mut house, now()).unwrap();
    let late = Now { wall_ms: NOW_MS + 5000, ..now() };
    loop {
        assert!(house.log.retain(late).is_none(), "the pass may replace what is let go of");
        assert!(house.log.is_compacted_by(&job), "it goes on");
        let Some(done) = job.step().unwrap() else { break };
        house.log.compacted(done);
    }
    house.log.compaction_ended(&job);
    assert!(house.log.checkpoint().cleaned > Some(0), "it has come to its end");
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    assert!(begin(&mut house, late).is_none(), "none begins meanwhile");
    house.log.retain(late).unwrap().run().unwrap();
    assert!(left(&mut house).len() < 10);
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    assert!(begin(&mut house, now()).is_some());
}

#[test]
fn a_pass_waits_for_the_flush_that_has_yet_to_write_indexes() {
    let mut house = House::new(compacted());
    while house.log.segment_count() < 2 {
        house.flush();
        append(&mut house, "ABCDEFGH", Codec::None);
    }
    assert!(house.log.compact_job(now(), KEYS_BYTES).is_none());
    let mut flush = house.log.flush_job().expect("it waits for one");
    assert!(house.log.compact_job(now(), KEYS_BYTES).is_none());
    house.log.flushed(flush.run().unwrap());
    assert!(house.log.compact_job(now(), KEYS_BYTES).is_some());
}

#[test]
fn a_read_that_meets_a_pass_finds_what_is_there_or_asks_again() {
    let mut house = House::new(compacted());
    (0..60).for_each(|_| append(&mut house, "ABCDEFGH", Codec::None));
    let mut job = begin(&mut house, now()).unwrap();
    let before = left(&mut house);
    let end = house.log.state().end();
    let ask = |house: &mut House| -> Vec<(Offset, FileRead)> {
        let request = |from| ReadRequest { from, limit: end, max_bytes: 300, at_least_one: true };
        let read = |from| match house.log.read(request(from)).unwrap() {
            Read::File(read) => (from, read),
            Read::Memory(_) | Read::Bucket => panic!("it is on disk alone"),
        };
        (0..end).map(read).collect()
    };
    let (mut found, mut sent_back) = (0, 0);
    let mut check = |reads: Vec<(Offset, FileRead)>| {
        for (from, read) in reads {
            match read.run() {
                Ok(pieces) => {
                    let first = records_of(&pieces).into_iter().find(|(at, _)| *at >= from);
                    let expected = before.iter().find(|(at, _)| *at >= from);
                    assert_eq!(first.map(|it| it.0), expected.map(|it| it.0), "from {from}");
                    found += 1;
                }
                Err(ReadError::Gone(_)) => sent_back += 1,
                Err(error) => panic!("from {from}: {error}"),
            }
        }
    };
    let early = ask(&mut house);
    let done = job.step().unwrap().unwrap();
    // The log does not know yet.
    let meanwhile = ask(&mut house);
    check(meanwhile);
    house.log.compacted(done);
    check(early);
    assert!(found > 0 && sent_back > 0, "{found}, {sent_back}");
    assert_eq!(newest(&left(&mut house)), newest(&before));
}

/// Who copies a compacted log gets gaps; that they are none of damage must be known when the topic is compacted no more.
#[test]
fn a_copy_of_a_compacted_log_is_whole_whatever_the_topic_is_now() {
    let mut leader = House::new(compacted());
    for key in "ABCDEFGHIJKLMNOPQRSTUVWXY0123456789".chars() {
        append(&mut leader, &key.to_string(), Codec::None);
        append(&mut leader, "Z", Codec::None);
    }
    (0..30).for_each(|_| append(&mut leader, "Z", Codec::None));
    compact(&mut leader, now(), usize::MAX);
    let expected = left(&mut leader);
    let mut copy = House::new(LogConfig { segment_bytes: 400, ..small() });
    copy.follow(&mut leader);
    assert!(copy.log.segment_count() > 5);
    assert_eq!(left(&mut copy), expected);
    copy.flush();
    let (copy, recovered) = copy.kill().unwrap();
    assert_eq!((recovered.truncated, recovered.missing), (None, 0));
    let (mut copy, recovered) = copy.close();
    assert_eq!((recovered.truncated, recovered.missing), (None, 0));
    assert_eq!(left(&mut copy), expected);
}

/// A disk of which nothing more is heard after so many changes of names.
struct Fuse {
    disk: Arc<dyn Disk>,
    left: AtomicU32,
}

impl Fuse {
    fn burn(&self) -> io::Result<()> {
        let less = |left: u32| left.checked_sub(1);
        let burnt = self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
        burnt.map(drop).map_err(|_| io::Error::other("the power is gone"))
    }
}

impl Disk for Fuse {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, mode)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.burn()?;
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.burn()?;
        self.disk.remove_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.burn()?;
        self.disk.rename(from, to)
    }
    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.burn()?;
        self.disk.exchange(from, to)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.read_dir(path)
    }
    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.burn()?;
        self.disk.sync_dir(path)
    }
    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_volume(path)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        self.disk.space(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        self.disk.lock(path)
    }
    fn boot_id(&self, path: &Path) -> Option<String> {
        self.disk.boot_id(path)
    }
}

/// A record, that it was deleted, and much else. If a pass has met the deletion, the record is gone, and a late one takes
/// the deletion out as well.
fn with_deleted_key(disk: Arc<dyn Disk>, is_met: bool) -> House {
    // Several segments make one.
    let mut house =
        House::on(disk, "/data".into(), LogConfig { segment_bytes: 500, ..compacted() });
    let fill = |house: &mut House| (0..4).for_each(|_| append(house, "CDEF", Codec::None));
    append(&mut house, "AB", Codec::None);
    fill(&mut house);
    append(&mut house, "a", Codec::None);
    fill(&mut house);
    if is_met {
        compact(&mut house, now(), usize::MAX);
        fill(&mut house);
    }
    house.config = Arc::new(compacted());
    house.log.set_config(house.config.clone());
    house.flush();
    house
}

#[test]
fn power_that_goes_at_any_moment_of_a_pass_loses_no_key_and_brings_none_back() {
    let others = |found: &[(Offset, char)]| {
        let mut newest = newest(found);
        newest.remove(&'a');
        newest
    };
    let late_ms = NOW_MS + 2 * LogConfig::default().tombstone_retention_ms;
    for (seed, is_met) in (0..).zip([false, true, false, true]) {
        for changes in 0.. {
            let simulation = Simulation::new(SimulationOptions::new(seed));
            let host = simulation.add_host("one");
            let disk = simulation.world(host).disk;
            let fuse = Arc::new(Fuse { disk, left: AtomicU32::new(u32::MAX) });
            let mut house = with_deleted_key(fuse.clone(), is_met);
            let expected = others(&left(&mut house));
            let mut job = begin(&mut house, Now { wall_ms: late_ms, ..now() }).unwrap();
            fuse.left.store(changes, Ordering::Relaxed);
            let is_done = loop {
                match job.step() {
                    Ok(Some(done)) => house.log.compacted(done),
                    Ok(None) => break true,
                    Err(_) => break false,
                }
            };
            simulation.power_loss(host);
            let told = format!("seed {seed}, after {changes} changes");
            let (mut house, recovered) =
                house.restart_on(simulation.world(host).disk).expect(&told);
            assert_eq!((recovered.truncated, recovered.missing), (None, 0), "{told}");
            let found = left(&mut house);
            let deleted = found.iter().rfind(|(_, key)| key.eq_ignore_ascii_case(&'a'));
            assert!(deleted.map_or(is_met, |(_, key)| *key == 'a'), "{told}: {found:?}");
            assert_eq!(others(&found), expected, "{told}");
            compact(&mut house, now(), usize::MAX);
            assert_eq!(others(&left(&mut house)), expected, "{told}");
            if is_done {
                break;
            }
        }
    }
}

/// Older versions stored such batches.
#[test]
fn a_tombstone_stays_as_long_as_an_unreadable_batch_precedes_it() {
    let mut house = House::new(LogConfig { tombstone_retention_ms: 0, ..compacted() });
    let mut unreadable = records("A", Codec::None).finish();
    // A header count of -1.
    *unreadable.last_mut().unwrap() = 1;
    batch::stamp(&mut unreadable, 0, 0);
    batch::stamp_timestamp(&mut unreadable, wire::record::TimestampType::CreateTime, NOW_MS);
    house.log.admit_replica(&unreadable, now()).unwrap();
    house.log.write(now()).unwrap();
    append(&mut house, "a", Codec::None);
    for ms in [0, 10, 20] {
        (0..30).for_each(|_| append(&mut house, "CD", Codec::None));
        compact(&mut house, Now { wall_ms: NOW_MS + ms, ..now() }, usize::MAX);
    }
    let mut found = Vec::new();
    keys_of(&house.read(1, 1 << 20).unwrap(), &mut found);
    assert_eq!(found.first(), Some(&(1, 'a')));
}
