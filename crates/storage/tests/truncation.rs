//! Log truncation, and crashes before, during and after it.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::path::PathBuf;

use crate::harness::{LogFixture, NOW_MS, filled_log, last_segment, now, small_config};
use engine::LeaderEpoch;
use engine::log::LogConfig;
use storage::Truncation;
use world::simulated::{Simulation, SimulationOptions};

#[test]
fn truncation_rounds_down_to_a_batch_and_reverts_epochs_and_producers() {
    let mut fixture = filled_log(small_config(), 40);
    fixture.flush();
    fixture.epoch = 1;
    fixture.append(&LogFixture::batch(&["x"], NOW_MS));
    assert_eq!(fixture.log.end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), 80)));
    assert_eq!(fixture.truncate(Truncation::To(31)), 30);
    fixture.checkpoint();
    assert_eq!(fixture.log.end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), 30)));
    assert_eq!(fixture.log.producers().get(4).unwrap().last_sequence(), 29);
    assert_eq!(fixture.records(0).len(), 30);
    fixture.epoch = 2;
    for sequence in 15..60 {
        let builder = LogFixture::batch(&["fork", "fork"], NOW_MS).producer(4, 0, 2 * sequence);
        fixture.append(&builder);
    }
    let expected = fixture.records(0);
    fixture.flush();
    let (mut fixture, report) = fixture.kill().unwrap();
    assert_eq!((report.truncated, report.rebuilt_indexes), (None, vec![]));
    assert_eq!(fixture.records(0), expected);
    fixture.truncate(Truncation::StartAt(500));
    fixture.checkpoint();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!((fixture.log.state().start(), fixture.log.state().end()), (500, 500));
    assert_eq!(fixture.append(&LogFixture::batch(&["y"], NOW_MS)).base_offset, 500);
}

#[test]
fn log_is_intact_after_a_kill_before_or_after_truncation() {
    // Inside a batch, between batches, in the segment of the log start offset, and below that
    // offset.
    for to in [171, 170, 60, 51, 45, 0] {
        for truncates in [false, true] {
            let mut fixture = filled_log(small_config(), 120);
            // The job is dropped, so the segments below the start stay on disk.
            assert!(fixture.log.advance_start(50).is_some());
            fixture.flush();
            fixture.dir.write_checkpoints(&[fixture.log.checkpoint_before_truncation(to)]).unwrap();
            if truncates {
                fixture.truncate(Truncation::To(to));
                fixture.append(&LogFixture::batch(&["x", "y", "z"], NOW_MS));
            }
            let expected = fixture.records(fixture.log.state().start());
            let (mut fixture, report) = fixture.kill().unwrap();
            assert_eq!(report.truncated, None, "{to} {truncates}");
            let start = fixture.log.state().start();
            assert_eq!((start, fixture.records(start)), (50, expected), "{to} {truncates}");
        }
    }
}

#[test]
fn log_is_intact_after_a_kill_during_truncation() {
    let count = filled_log(small_config(), 120).log.segments().len();
    assert!(count > 3);
    for removed in 0..count {
        let mut fixture = filled_log(small_config(), 120);
        fixture.flush();
        fixture.dir.write_checkpoints(&[fixture.log.checkpoint_before_truncation(3)]).unwrap();
        for _ in 0..removed {
            fixture.disk.remove_file(&last_segment(&fixture).0).unwrap();
        }
        let (fixture, report) = fixture.kill().unwrap();
        assert_eq!(report.truncated, None, "{removed}");
        assert_eq!(fixture.log.segments().len(), count - removed);
    }
}

#[test]
fn kill_around_a_full_truncation_leaves_the_old_or_the_new_log() {
    for new_start in [1, 60, 500] {
        for steps in 0..3 {
            let mut fixture = filled_log(small_config(), 120);
            assert!(fixture.log.advance_start(50).is_some());
            fixture.flush();
            fixture
                .dir
                .write_checkpoints(&[fixture.log.checkpoint_before_start_at(new_start)])
                .unwrap();
            if steps > 0 {
                fixture.truncate(Truncation::StartAt(new_start));
            }
            if steps > 1 {
                fixture.checkpoint();
                fixture.append(&LogFixture::batch(&["x", "y"], NOW_MS));
            }
            let (fixture, report) = fixture.kill().unwrap();
            let state = fixture.log.state();
            match steps {
                0 => assert_eq!((state.end(), report.truncated), (240, None)),
                1 => assert!(state.end() <= new_start.max(50), "{new_start}: {report:?}"),
                _ => assert_eq!(
                    (state.start(), state.end()),
                    (new_start, new_start + 2),
                    "{report:?}"
                ),
            }
        }
    }
}

#[test]
fn truncated_epoch_does_not_reappear_among_replicated_epochs() {
    let leader_batches = |epoch: i32, from: i64, count: i64| {
        let mut leader = LogFixture::new(small_config());
        leader.epoch = epoch;
        leader.truncate(Truncation::StartAt(from));
        for _ in 0..count {
            leader.append(&LogFixture::batch(&["copied"], NOW_MS));
        }
        leader.read(from, 1 << 20).unwrap().concat()
    };
    let mut fixture = LogFixture::new(small_config());
    fixture.log.admit_replica(&leader_batches(5, 0, 10), now()).unwrap();
    fixture.log.write(now()).unwrap();
    fixture.epoch = 6;
    fixture.log.epoch_cache_mut().assign(LeaderEpoch(6), 10);
    fixture.append(&LogFixture::batch(&["mine"], NOW_MS));
    fixture.flush();
    fixture.truncate(Truncation::To(10));
    fixture.checkpoint();
    fixture.log.admit_replica(&leader_batches(5, 10, 3), now()).unwrap();
    fixture.log.admit_replica(&leader_batches(7, 13, 2), now()).unwrap();
    fixture.log.write(now()).unwrap();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.state().end(), 15);
    let end_of_epoch = |epoch| fixture.log.end_offset_for_epoch(LeaderEpoch(epoch));
    assert_eq!(end_of_epoch(6), Some((LeaderEpoch(5), 13)));
    assert_eq!(fixture.records(0).len(), 15);
}

#[test]
fn queued_batches_can_be_discarded() {
    let mut fixture = LogFixture::new(small_config());
    fixture.append(&LogFixture::batch(&["a"], NOW_MS).producer(4, 0, 0));
    let queued = LogFixture::batch(&["b"], NOW_MS).producer(4, 0, 1);
    fixture.admit(&queued).unwrap();
    fixture.log.discard_queued();
    assert_eq!(fixture.truncate(Truncation::To(1)), 1);
    fixture.log.write(now()).unwrap();
    assert_eq!(fixture.records(0).len(), 1);
    let retry = fixture.append(&queued);
    assert!(!retry.is_duplicate && retry.base_offset == 1, "{retry:?}");
}

#[test]
fn truncation_near_the_end_reads_little_of_a_large_segment() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("follower");
    let disk = simulation.world(host).disk;
    let mut fixture = LogFixture::on_disk(disk, PathBuf::from("/data"), LogConfig::default());
    let value = "x".repeat(1000);
    for _ in 0..4000 {
        fixture.append(&LogFixture::batch(&[&value], NOW_MS));
    }
    for to in [3990, 3900] {
        let before = simulation.trace().events();
        assert_eq!(fixture.truncate(Truncation::To(to)), to);
        // Each disk read is one trace event and covers several batches.
        let events = simulation.trace().events() - before;
        assert!(events < 100, "{events}");
        fixture.checkpoint();
        assert_eq!(fixture.records(to - 5).len(), 5);
        fixture.flush();
        // Restart, so that the next truncation reads the index from disk.
        fixture = fixture.kill().unwrap().0;
    }
    assert_eq!(fixture.append(&LogFixture::batch(&["y"], NOW_MS)).base_offset, 3900);
    let expected = fixture.records(0);
    let (mut fixture, report) = fixture.close();
    assert_eq!((report.truncated, report.rebuilt_indexes), (None, vec![]));
    assert_eq!(fixture.records(0), expected);
}

#[test]
fn truncation_of_committed_records_keeps_the_originals_as_a_stray() {
    for to in [0, 31] {
        let mut fixture = filled_log(small_config(), 40);
        fixture.flush();
        let logs = |fixture: &LogFixture, dir: &std::path::Path| {
            let mut names: Vec<_> = fixture
                .disk
                .read_dir(dir)
                .unwrap()
                .into_iter()
                .map(|it| dir.join(it.name))
                .collect();
            names.retain(|it| it.extension().is_some_and(|extension| extension == "log"));
            names.sort();
            names
        };
        let open = |path: &PathBuf| fixture.disk.open(path, world::OpenMode::Read).unwrap();
        let files: Vec<_> = logs(&fixture, &fixture.partition_dir()).iter().map(open).collect();
        let lengths = || files.iter().map(|it| it.len().unwrap()).collect::<Vec<_>>();
        let (before, records) = (lengths(), fixture.records(0));

        let stray_dir = fixture.dir.stray_for_truncation(fixture.log.dir().partition(), 7);
        fixture.dir.write_checkpoints(&[fixture.log.checkpoint_before_truncation(to)]).unwrap();
        let job = fixture.log.truncate_job(Truncation::To(to));
        fixture.log.complete_truncation(job.with_stray_dir(stray_dir.clone(), to).run()).unwrap();

        assert_eq!(lengths(), before, "a socket may still refer to these files");
        let stray_segments: Vec<_> = logs(&fixture, &stray_dir)
            .iter()
            .map(|it| fixture.disk.read(it).unwrap().into())
            .collect();
        let end = usize::try_from(fixture.log.state().end()).unwrap();
        assert!(crate::harness::records_of(&stray_segments).ends_with(&records[end..]));
        let (mut fixture, _) = fixture.kill().unwrap();
        assert_eq!(fixture.records(0), records[..end]);
        assert_eq!(fixture.dir.stray_paths(), [stray_dir]);
    }
}

#[test]
fn truncated_records_are_kept_on_a_disk_without_room_for_their_whole_segment() {
    // Only the removed part fits, only the part that stays, nothing stays, or neither part fits.
    [95, 5, 0, 50].into_iter().for_each(truncate_on_a_small_disk);
}

fn truncate_on_a_small_disk(to: i64) {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("follower");
    let disk = simulation.world(host).disk;
    let mut fixture = LogFixture::on_disk(disk, PathBuf::from("/data"), LogConfig::default());
    for _ in 0..100 {
        fixture.append(&LogFixture::batch(&[&"x".repeat(10_000)], NOW_MS));
    }
    let records = fixture.records(0);
    let space = fixture.disk.space(&fixture.root).unwrap();
    simulation.disk(host).set_capacity(space.total - space.available + 300_000);
    let stray_dir = fixture.dir.stray_for_truncation(fixture.log.dir().partition(), 7);
    let job = fixture.log.truncate_job(Truncation::To(to));
    fixture.log.complete_truncation(job.with_stray_dir(stray_dir.clone(), to).run()).unwrap();

    let (stay, removed) = records.split_at(usize::try_from(to).unwrap());
    let files = fixture
        .disk
        .read_dir(&stray_dir)
        .unwrap()
        .into_iter()
        .filter(|it| it.name != "partition.metadata");
    let kept: Vec<_> =
        files.map(|it| fixture.disk.read(&stray_dir.join(it.name)).unwrap().into()).collect();
    assert!(crate::harness::records_of(&kept).ends_with(removed));
    assert_eq!(fixture.append(&LogFixture::batch(&["new"], NOW_MS)).base_offset, to);
    let (mut fixture, _) = fixture.kill().unwrap();
    assert!(fixture.records(0) == [stay, &[(to, "new".to_owned())]].concat());
}
