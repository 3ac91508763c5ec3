//! Log compaction, including passes that are interrupted or crash.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::harness::keys::{
    OFFSET_MAP_BYTES, append, collect_keys, compact, latest_offsets, records, run_steps,
    start_compaction, start_compaction_with,
};
use crate::harness::{LogFixture, NOW_MS, now, records_of, small_config};
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::{LeaderEpoch, Now, Offset};
use storage::{CompactError, FileRead, ReadError, ReadRequest, ReadSource, Truncation};
use wire::record::{Batch, BatchBuilder, Codec, ControlType, EndMarker, batch, filter};
use world::disk::{DirEntry, LockGuard, Space};
use world::simulated::{Simulation, SimulationOptions};
use world::{Disk, File, OpenMode};

fn compact_config() -> LogConfig {
    LogConfig { compact: true, delete: false, dirty_ratio_min: 0.0, ..small_config() }
}

/// Like [`read_all_keys`], but bypasses the tail cache.
fn keys_on_disk(fixture: &mut LogFixture) -> Vec<(Offset, char)> {
    fixture.log.tail_mut().trim(0);
    read_all_keys(fixture)
}

/// Reads the offsets and keys of the whole log. A key is in upper case if its record has a value.
fn read_all_keys(fixture: &mut LogFixture) -> Vec<(Offset, char)> {
    let (mut keys_read, mut offset) = (Vec::new(), fixture.log.state().start());
    while offset < fixture.log.state().end() {
        let chunks = fixture.read(offset, 300).unwrap();
        let end = collect_keys(&chunks, &mut keys_read);
        assert!(end > Some(offset), "every read must make progress");
        offset = end.unwrap();
    }
    keys_read
}

#[test]
fn compaction_keeps_the_latest_record_of_each_key_and_its_offset() {
    for codec in [Codec::None, Codec::Lz4] {
        let mut fixture = LogFixture::new(compact_config());
        for round in 0..200 {
            append(&mut fixture, if round % 2 == 0 { "ABC" } else { "BD" }, codec);
        }
        compact(&mut fixture, now(), usize::MAX);
        (0..100).for_each(|_| append(&mut fixture, "ABCD", codec));
        let end = fixture.log.state().end();
        let before = latest_offsets(&keys_on_disk(&mut fixture));
        let segments = fixture.log.segments().len();
        compact(&mut fixture, now(), usize::MAX);
        let after = read_all_keys(&mut fixture);
        assert_eq!(keys_on_disk(&mut fixture), after, "the tail cache must match the disk");
        assert!(after.len() < 150, "{after:?}");
        assert_eq!(latest_offsets(&after), before);
        assert_eq!(fixture.log.state().end(), end);
        assert!(fixture.log.segments().len() < segments, "small segments are merged");
        let (mut fixture, report) = fixture.close();
        assert_eq!((report.truncated, report.missing_offsets), (None, 0));
        assert_eq!(keys_on_disk(&mut fixture), after);
        let (mut fixture, _) = fixture.kill().unwrap();
        assert_eq!(keys_on_disk(&mut fixture), after);
        assert!(
            start_compaction(&mut fixture, now()).is_none(),
            "the cleaned offset survives restarts"
        );
    }
}

/// An epoch keeps its start offset even if compaction removes its first records.
#[test]
fn epoch_start_offsets_survive_compaction() {
    let mut fixture = LogFixture::new(compact_config());
    for (epoch, last) in (0..).zip("ABCDEF".chars()) {
        fixture.epoch = epoch;
        (0..30).for_each(|_| append(&mut fixture, "X", Codec::None));
        append(&mut fixture, &last.to_string(), Codec::None);
    }
    compact(&mut fixture, now(), usize::MAX);
    let (epochs, retained) = (fixture.log.epochs().clone(), keys_on_disk(&mut fixture));
    assert!(retained.len() < 60 && retained[0].0 > 0, "{retained:?}");
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.epochs(), &epochs);
    assert_eq!(read_all_keys(&mut fixture), retained);
}

/// A follower learns the epochs only from the batches. If it missed one or saw it start later, its
/// log would seem to diverge from the other replicas and from remote storage (simulator seed 6513).
#[test]
fn follower_of_a_compacted_log_has_all_epochs() {
    let mut leader = LogFixture::new(compact_config());
    for (epoch, count) in (0..).zip([30, 1, 2, 30, 1, 30]) {
        leader.epoch = epoch;
        (0..count).for_each(|_| append(&mut leader, "X", Codec::None));
    }
    compact(&mut leader, now(), usize::MAX);
    assert!(keys_on_disk(&mut leader)[0].0 > 64, "only the last epoch has records");
    let mut follower = LogFixture::new(compact_config());
    follower.replicate_from(&mut leader);
    assert_eq!(follower.log.epochs(), leader.log.epochs());
}

/// In a log without gaps, the next batch replaces such an epoch.
#[test]
fn empty_epoch_before_a_gap_is_dropped() {
    for is_killed in [false, true] {
        let (mut leader, mut follower) =
            (LogFixture::new(compact_config()), LogFixture::new(compact_config()));
        append(&mut leader, "X", Codec::None);
        follower.replicate_from(&mut leader);
        follower.log.epoch_cache_mut().assign(LeaderEpoch(1), 1);
        follower.flush();
        (0..3).for_each(|_| append(&mut leader, "X", Codec::None));
        leader.epoch = 2;
        (0..60).for_each(|_| append(&mut leader, "X", Codec::None));
        compact(&mut leader, now(), usize::MAX);
        leader.log.tail_mut().trim(0);
        follower.replicate_from(&mut leader);
        if is_killed {
            (follower, _) = follower.kill().unwrap();
        }
        assert_eq!(follower.log.epochs(), leader.log.epochs(), "killed: {is_killed}");
    }
}

#[test]
fn pass_interrupted_after_any_step_loses_no_data() {
    for steps in 0..6 {
        let mut fixture = LogFixture::new(compact_config());
        for _ in 0..60 {
            append(&mut fixture, "ABCDEFGH", Codec::None);
        }
        let before = latest_offsets(&keys_on_disk(&mut fixture));
        compact(&mut fixture, now(), steps);
        let (mut fixture, _) = fixture.kill().unwrap();
        assert_eq!(latest_offsets(&keys_on_disk(&mut fixture)), before, "after {steps} steps");
        compact(&mut fixture, now(), usize::MAX);
        assert_eq!(latest_offsets(&keys_on_disk(&mut fixture)), before);
    }
}

#[test]
fn tombstone_is_retained_until_it_expires_and_key_stays_deleted() {
    let mut fixture =
        LogFixture::new(LogConfig { tombstone_retention_ms: 1000, ..compact_config() });
    append(&mut fixture, "AB", Codec::None);
    append(&mut fixture, "a", Codec::None);
    let fill = |fixture: &mut LogFixture| (0..30).for_each(|_| append(fixture, "CD", Codec::None));
    fill(&mut fixture);
    let has_key = |fixture: &mut LogFixture, key: char| {
        keys_on_disk(fixture).iter().any(|(_, it)| *it == key)
    };
    let time_at = |ms: i64| Now { wall_ms: NOW_MS + ms, ..now() };
    compact(&mut fixture, time_at(0), usize::MAX);
    assert!(
        has_key(&mut fixture, 'a') && !has_key(&mut fixture, 'A') && has_key(&mut fixture, 'B')
    );
    fill(&mut fixture);
    compact(&mut fixture, time_at(500), usize::MAX);
    assert!(has_key(&mut fixture, 'a'), "consumers may not have seen the tombstone yet");
    fill(&mut fixture);
    compact(&mut fixture, time_at(1500), usize::MAX);
    assert!(
        !has_key(&mut fixture, 'a') && !has_key(&mut fixture, 'A') && has_key(&mut fixture, 'B')
    );
}

/// A consumer that read the value from this replica must still reach the tombstone.
#[test]
fn follower_ignores_the_expired_delete_horizon_of_its_leader() {
    let mut fixture =
        LogFixture::new(LogConfig { tombstone_retention_ms: 1000, ..compact_config() });
    append(&mut fixture, "AB", Codec::None);
    let tombstone = records("a", Codec::None).finish();
    let tombstone = Batch::parse(&tombstone).unwrap();
    let mut marked = filter::with_delete_horizon(&tombstone, NOW_MS - 1).unwrap();
    batch::set_offset_and_epoch(&mut marked, fixture.log.state().end(), 0);
    fixture.log.admit_replica(&marked, now()).unwrap();
    fixture.log.write(now()).unwrap();
    for (ms, expected) in [(0, "a"), (500, "a"), (1500, "")] {
        (0..30).for_each(|_| append(&mut fixture, "CD", Codec::None));
        compact(&mut fixture, Now { wall_ms: NOW_MS + ms, ..now() }, usize::MAX);
        let keys = keys_on_disk(&mut fixture).into_iter().map(|(_, key)| key);
        let actual: String = keys.filter(|key| "Aa".contains(*key)).collect();
        assert_eq!(actual, expected, "after {ms} ms");
    }
}

/// Otherwise the value, which has not been compared with the tombstone yet, would become the key's
/// latest record.
#[test]
fn tombstone_stays_until_its_key_fits_into_the_offset_map() {
    let mut fixture =
        LogFixture::new(LogConfig { tombstone_retention_ms: 1000, ..compact_config() });
    for keys in ["Z", "ABCDEFGHIJKLMNOPQRSTUVWXY", "z"] {
        append(&mut fixture, keys, Codec::None);
    }
    // The tombstone's retention starts only with the pass that maps its key and removes the value.
    for (ms, expected) in [(0, "Zz"), (2000, "Zz"), (2000, "z"), (4000, "")] {
        (0..30).for_each(|_| append(&mut fixture, "Y", Codec::None));
        let time = Now { wall_ms: NOW_MS + ms, ..now() };
        // The smallest offset map holds ten keys.
        let job = start_compaction_with(&mut fixture, time, 1).unwrap();
        run_steps(&mut fixture, job, usize::MAX);
        let keys = keys_on_disk(&mut fixture).into_iter().map(|(_, key)| key);
        assert_eq!(keys.filter(|key| "Zz".contains(*key)).collect::<String>(), expected);
    }
}

#[test]
fn offline_replica_does_not_restore_a_deleted_key() {
    let config = LogConfig { tombstone_retention_ms: 1000, ..compact_config() };
    let (mut leader, mut replica) = (LogFixture::new(config.clone()), LogFixture::new(config));
    append(&mut leader, "A", Codec::None);
    replica.replicate_from(&mut leader);
    append(&mut leader, "a", Codec::None);
    for ms in [0, 2000, 4000] {
        (0..30).for_each(|_| append(&mut leader, "BC", Codec::None));
        let time = Now { wall_ms: NOW_MS + ms, ..now() };
        let job = start_compaction(&mut leader, time).unwrap().retaining_tombstones();
        run_steps(&mut leader, job, usize::MAX);
    }
    replica.replicate_from(&mut leader);
    let retained = keys_on_disk(&mut replica);
    let last = retained.iter().rfind(|(_, key)| key.eq_ignore_ascii_case(&'a'));
    assert_eq!(last.map(|(_, key)| *key), Some('a'), "{retained:?}");
}

#[test]
fn last_batch_of_a_producer_is_deduplicated_after_compaction() {
    let mut fixture = LogFixture::new(compact_config());
    let batch = LogFixture::batch(&["old"], NOW_MS).producer(7, 0, 5);
    fixture.append(&batch);
    for _ in 0..40 {
        fixture.append(&LogFixture::batch(&["new"], NOW_MS));
    }
    compact(&mut fixture, now(), usize::MAX);
    let (mut fixture, _) = fixture.kill().unwrap();
    assert!(fixture.append(&batch).is_duplicate);
}

/// Every roll writes a snapshot, and a tiered topic may roll every minute.
#[test]
fn merged_segments_leave_no_producer_snapshots() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("one");
    let mut fixture =
        LogFixture::on_disk(simulation.world(host).disk, "/data".into(), compact_config());
    for _ in 0..100 {
        append(&mut fixture, "A", Codec::None);
        assert!(fixture.log.roll_if_older(0, now()));
        fixture.flush();
        compact(&mut fixture, now(), usize::MAX);
    }
    let snapshots = |fixture: &LogFixture| {
        let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
        entries.iter().filter(|entry| entry.name.ends_with(".snapshot")).count()
    };
    assert!(snapshots(&fixture) <= fixture.log.segments().len() + 1, "{}", snapshots(&fixture));
    // Add the leftover snapshots of an earlier version.
    for offset in 1..100 {
        let path = fixture.partition_dir().join(format!("{offset:020}.snapshot"));
        fixture.disk.open(&path, OpenMode::Create).unwrap();
    }
    simulation.kill(host);
    let (fixture, _) = fixture.restart_on(simulation.world(host).disk).unwrap();
    assert!(snapshots(&fixture) <= fixture.log.segments().len() + 1, "{}", snapshots(&fixture));
}

#[test]
fn aborted_records_do_not_replace_earlier_values() {
    let mut fixture = LogFixture::new(compact_config());
    append(&mut fixture, "ABC", Codec::None);
    let mut aborted = records("Ab", Codec::None).producer(7, 0, 0);
    aborted.transactional = true;
    fixture.append(&aborted);
    let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 0 };
    let marker = BatchBuilder::end_marker(7, 0, marker, NOW_MS);
    fixture.log.admit(marker, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
    fixture.log.write(now()).unwrap();
    (0..40).for_each(|_| append(&mut fixture, "DEF", Codec::None));
    compact(&mut fixture, now(), usize::MAX);
    let actual: Vec<_> =
        keys_on_disk(&mut fixture).into_iter().filter(|(_, key)| "ABC".contains(*key)).collect();
    assert_eq!(actual, [(0, 'A'), (1, 'B'), (2, 'C')]);
}

#[test]
fn truncation_cancels_the_pass() {
    let mut fixture = LogFixture::new(compact_config());
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    let mut job = start_compaction(&mut fixture, now()).unwrap();
    let replacement = job.step().unwrap().unwrap();
    fixture.log.apply_compaction(replacement);
    assert!(fixture.log.compaction().is_active(&job));
    fixture.truncate(Truncation::StartAt(1000));
    assert!(!fixture.log.compaction().is_active(&job));
}

/// The checksum does not cover the base offset, and a segment's last batch has no successor that
/// would expose a wrong one.
#[test]
fn corrupt_base_offset_is_reported_and_not_compacted() {
    let mut fixture = LogFixture::new(compact_config());
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    let mut job = start_compaction(&mut fixture, now()).unwrap();
    let path = fixture.partition_dir().join("00000000000000000000.log");
    let last = fixture.corrupt_last_offset(&path, |offset| offset | 1 << 60);
    let result = job.step().map(|_| ());
    let Err(CompactError::Read(ReadError::Corrupt { position, .. })) = result else {
        panic!("{result:?}")
    };
    assert_eq!(position, last);
}

/// After a compaction gap, a base offset that is too low does not overlap the previous batch.
#[test]
fn corrupt_base_offset_inside_a_gap_is_reported() {
    let mut fixture = LogFixture::new(compact_config());
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    compact(&mut fixture, now(), usize::MAX);
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    let mut job = start_compaction(&mut fixture, now()).unwrap();
    fixture
        .corrupt_last_offset(&fixture.partition_dir().join("00000000000000000000.log"), |offset| {
            offset - 1
        });
    let result = job.step().map(|_| ());
    let Err(CompactError::Read(error)) = &result else { panic!("{result:?}") };
    assert_eq!(error.corrupt_segment_base(), Some(0));
}

#[test]
fn cancelled_pass_stops_immediately_and_leaves_no_files() {
    let mut fixture = LogFixture::new(compact_config());
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    let mut job = start_compaction(&mut fixture, now()).unwrap();
    fixture.log.compaction().interrupt();
    assert!(matches!(job.step(), Err(CompactError::Interrupted)));
    assert!(!fixture.log.compaction().is_active(&job));
    let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
    assert!(entries.iter().all(|entry| !entry.name.contains("cleaned")), "{entries:?}");
    fixture.log.compaction_mut().finish(&job);
    assert!(start_compaction(&mut fixture, now()).is_some());
}

/// If retention cancelled passes, compaction would never finish on a log with frequent expiry.
#[test]
fn retention_waits_for_a_pass_and_runs_before_the_next() {
    let config = LogConfig { delete: true, retention_ms: Some(1000), ..compact_config() };
    let mut fixture = LogFixture::new(config);
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    let mut job = start_compaction(&mut fixture, now()).unwrap();
    let later = Now { wall_ms: NOW_MS + 5000, ..now() };
    loop {
        assert!(fixture.log.apply_retention(later).is_none(), "retention must wait for the pass");
        assert!(fixture.log.compaction().is_active(&job), "the pass must not be cancelled");
        let Some(replacement) = job.step().unwrap() else { break };
        fixture.log.apply_compaction(replacement);
    }
    fixture.log.compaction_mut().finish(&job);
    assert!(fixture.log.checkpoint().cleaned_offset > Some(0), "the pass has completed");
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    assert!(
        start_compaction(&mut fixture, later).is_none(),
        "no pass starts before retention has run"
    );
    fixture.log.apply_retention(later).unwrap().run().unwrap();
    assert!(keys_on_disk(&mut fixture).len() < 10);
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    assert!(start_compaction(&mut fixture, now()).is_some());
}

#[test]
fn pass_waits_for_pending_index_flush() {
    let mut fixture = LogFixture::new(compact_config());
    while fixture.log.segments().len() < 2 {
        fixture.flush();
        append(&mut fixture, "ABCDEFGH", Codec::None);
    }
    assert!(fixture.log.compact_job(now(), OFFSET_MAP_BYTES).is_none());
    let mut flush = fixture.log.flush_job().expect("a flush is pending");
    assert!(fixture.log.compact_job(now(), OFFSET_MAP_BYTES).is_none());
    fixture.log.complete_flush(flush.run().unwrap());
    assert!(fixture.log.compact_job(now(), OFFSET_MAP_BYTES).is_some());
}

#[test]
fn read_during_a_swap_is_correct_or_retried() {
    let mut fixture = LogFixture::new(compact_config());
    (0..60).for_each(|_| append(&mut fixture, "ABCDEFGH", Codec::None));
    let mut job = start_compaction(&mut fixture, now()).unwrap();
    let before = keys_on_disk(&mut fixture);
    let end = fixture.log.state().end();
    let plan_reads = |fixture: &mut LogFixture| -> Vec<(Offset, FileRead)> {
        let request = |from| ReadRequest { from, limit: end, max_bytes: 300, at_least_one: true };
        let read = |from| match fixture.log.read(request(from)).unwrap() {
            ReadSource::File(read) => (from, read),
            ReadSource::Memory(_) | ReadSource::Remote => panic!("the batches are only on disk"),
        };
        (0..end).map(read).collect()
    };
    let (mut succeeded, mut retried) = (0, 0);
    let mut check = |reads: Vec<(Offset, FileRead)>| {
        for (from, read) in reads {
            match read.run() {
                Ok(chunks) => {
                    let first = records_of(&chunks).into_iter().find(|(offset, _)| *offset >= from);
                    let expected = before.iter().find(|(offset, _)| *offset >= from);
                    assert_eq!(first.map(|it| it.0), expected.map(|it| it.0), "from {from}");
                    succeeded += 1;
                }
                Err(ReadError::SegmentChanged(_)) => retried += 1,
                Err(error) => panic!("from {from}: {error}"),
            }
        }
    };
    let before_swap = plan_reads(&mut fixture);
    let replacement = job.step().unwrap().unwrap();
    // The log has not applied the replacement yet.
    let during_swap = plan_reads(&mut fixture);
    check(during_swap);
    fixture.log.apply_compaction(replacement);
    check(before_swap);
    assert!(succeeded > 0 && retried > 0, "{succeeded}, {retried}");
    assert_eq!(latest_offsets(&keys_on_disk(&mut fixture)), latest_offsets(&before));
}

/// A follower of a compacted log has offset gaps. They must not count as corruption after
/// compaction is disabled.
#[test]
fn follower_keeps_compaction_gaps_after_compaction_is_disabled() {
    let mut leader = LogFixture::new(compact_config());
    for key in "ABCDEFGHIJKLMNOPQRSTUVWXY0123456789".chars() {
        append(&mut leader, &key.to_string(), Codec::None);
        append(&mut leader, "Z", Codec::None);
    }
    (0..30).for_each(|_| append(&mut leader, "Z", Codec::None));
    compact(&mut leader, now(), usize::MAX);
    let expected = keys_on_disk(&mut leader);
    let mut follower = LogFixture::new(LogConfig { segment_bytes: 400, ..small_config() });
    follower.replicate_from(&mut leader);
    assert!(follower.log.segments().len() > 5);
    assert_eq!(keys_on_disk(&mut follower), expected);
    follower.flush();
    let (follower, report) = follower.kill().unwrap();
    assert_eq!((report.truncated, report.missing_offsets), (None, 0));
    let (mut follower, report) = follower.close();
    assert_eq!((report.truncated, report.missing_offsets), (None, 0));
    assert_eq!(keys_on_disk(&mut follower), expected);
}

/// A disk that fails all directory operations after a given number of them.
struct FailingDisk {
    disk: Arc<dyn Disk>,
    remaining: AtomicU32,
}

impl FailingDisk {
    fn count_operation(&self) -> io::Result<()> {
        let decrement = |remaining: u32| remaining.checked_sub(1);
        let updated = self.remaining.try_update(Ordering::Relaxed, Ordering::Relaxed, decrement);
        updated.map(drop).map_err(|_| io::Error::other("simulated power loss"))
    }
}

impl Disk for FailingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, mode)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.count_operation()?;
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.count_operation()?;
        self.disk.remove_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.count_operation()?;
        self.disk.rename(from, to)
    }
    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.count_operation()?;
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
        self.count_operation()?;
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
    fn is_locked(&self, path: &Path) -> bool {
        self.disk.is_locked(path)
    }
    fn boot_id(&self, path: &Path) -> Option<String> {
        self.disk.boot_id(path)
    }
}

/// Builds a log with a value, its tombstone and many other records. If `is_precompacted`, a pass
/// has already removed the value, so that a late pass removes the tombstone too.
fn with_deleted_key(disk: Arc<dyn Disk>, is_precompacted: bool) -> LogFixture {
    // Use smaller segments at first, so that the tested pass merges several.
    let mut fixture = LogFixture::on_disk(
        disk,
        "/data".into(),
        LogConfig { segment_bytes: 500, ..compact_config() },
    );
    let fill = |fixture: &mut LogFixture| (0..4).for_each(|_| append(fixture, "CDEF", Codec::None));
    append(&mut fixture, "AB", Codec::None);
    fill(&mut fixture);
    append(&mut fixture, "a", Codec::None);
    fill(&mut fixture);
    if is_precompacted {
        compact(&mut fixture, now(), usize::MAX);
        fill(&mut fixture);
    }
    fixture.config = Arc::new(compact_config());
    fixture.log.set_config(fixture.config.clone());
    fixture.flush();
    fixture
}

#[test]
fn power_loss_during_a_pass_neither_loses_nor_restores_keys() {
    let other_keys = |actual: &[(Offset, char)]| {
        let mut latest = latest_offsets(actual);
        latest.remove(&'a');
        latest
    };
    let late_ms = NOW_MS + 2 * LogConfig::default().tombstone_retention_ms;
    for (seed, is_precompacted) in (0..).zip([false, true, false, true]) {
        for operations in 0.. {
            let simulation = Simulation::new(SimulationOptions::new(seed));
            let host = simulation.add_host("one");
            let disk = simulation.world(host).disk;
            let failing_disk = Arc::new(FailingDisk { disk, remaining: AtomicU32::new(u32::MAX) });
            let mut fixture = with_deleted_key(failing_disk.clone(), is_precompacted);
            let expected = other_keys(&keys_on_disk(&mut fixture));
            let mut job =
                start_compaction(&mut fixture, Now { wall_ms: late_ms, ..now() }).unwrap();
            failing_disk.remaining.store(operations, Ordering::Relaxed);
            let is_done = loop {
                match job.step() {
                    Ok(Some(replacement)) => fixture.log.apply_compaction(replacement),
                    Ok(None) => break true,
                    Err(_) => break false,
                }
            };
            simulation.power_loss(host);
            let context = format!("seed {seed}, after {operations} operations");
            let (mut fixture, report) =
                fixture.restart_on(simulation.world(host).disk).expect(&context);
            assert_eq!((report.truncated, report.missing_offsets), (None, 0), "{context}");
            let actual = keys_on_disk(&mut fixture);
            let deleted = actual.iter().rfind(|(_, key)| key.eq_ignore_ascii_case(&'a'));
            assert!(
                deleted.map_or(is_precompacted, |(_, key)| *key == 'a'),
                "{context}: {actual:?}"
            );
            assert_eq!(other_keys(&actual), expected, "{context}");
            compact(&mut fixture, now(), usize::MAX);
            assert_eq!(other_keys(&keys_on_disk(&mut fixture)), expected, "{context}");
            if is_done {
                break;
            }
        }
    }
}

/// Older versions stored such batches.
#[test]
fn a_tombstone_stays_as_long_as_an_unreadable_batch_precedes_it() {
    let mut fixture = LogFixture::new(LogConfig { tombstone_retention_ms: 0, ..compact_config() });
    let mut unreadable = records("A", Codec::None).finish();
    // A header count of -1.
    *unreadable.last_mut().unwrap() = 1;
    batch::set_offset_and_epoch(&mut unreadable, 0, 0);
    batch::set_max_timestamp(&mut unreadable, wire::record::TimestampType::CreateTime, NOW_MS);
    fixture.log.admit_replica(&unreadable, now()).unwrap();
    fixture.log.write(now()).unwrap();
    append(&mut fixture, "a", Codec::None);
    for ms in [0, 10, 20] {
        (0..30).for_each(|_| append(&mut fixture, "CD", Codec::None));
        compact(&mut fixture, Now { wall_ms: NOW_MS + ms, ..now() }, usize::MAX);
    }
    let mut actual = Vec::new();
    collect_keys(&fixture.read(1, 1 << 20).unwrap(), &mut actual);
    assert_eq!(actual.first(), Some(&(1, 'a')));
}
