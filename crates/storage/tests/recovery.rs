//! What a log is after it was killed, cut, or damaged.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::harness::{House, NOW_MS, TOPIC_ID, filled, last_log, now, partition, small};
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::log::producers::{PRODUCER_BYTES, PRODUCERS_MIN};
use engine::{LeaderEpoch, Now, TopicPartition};
use storage::{Checkpoint, LogDir, OpenError, PartitionLog, ReadError};
use world::OpenMode;
use world::real::RealDisk;
use world::simulated::{Simulation, SimulationOptions};

const HOUR_MS: i64 = 3_600_000;

#[test]
fn a_clean_stop_opens_without_verifying() {
    let mut house = filled(small(), 60);
    let expected = house.records(0);
    let (mut house, recovered) = house.close();
    assert_eq!((recovered.verified_bytes, recovered.truncated), (0, None));
    assert_eq!(recovered.rebuilt, []);
    assert_eq!(house.records(0), expected);
    assert_eq!(house.append(&House::batch(&["x"], NOW_MS)).base_offset, 120);
    // The marker was consumed.
    let (house, _) = house.kill().unwrap();
    assert!(!house.dir.was_clean());
}

#[test]
fn a_kill_keeps_all_that_was_written_and_verifies_only_what_was_not_flushed() {
    let mut house = filled(LogConfig { segment_bytes: 1 << 20, ..small() }, 50);
    house.flush();
    for _ in 0..3 {
        house.append(&House::batch(&["late"], NOW_MS));
    }
    let expected = house.records(0);
    let producers = house.log.producers().clone();
    let (mut house, recovered) = house.kill().unwrap();
    assert!(recovered.verified_bytes > 0 && recovered.verified_bytes < 400, "{recovered:?}");
    assert_eq!(recovered.rebuilt, []);
    assert_eq!(house.records(0), expected);
    assert_eq!(house.log.producers(), &producers);
    assert_eq!(house.log.flushed_offset(), 100);
    house.flush();
    assert_eq!(house.log.flushed_offset(), 103);
}

#[test]
fn a_cut_anywhere_in_the_tail_leaves_whole_batches() {
    let size = {
        let mut house = filled(small(), 4);
        house.flush();
        last_log(&house).1
    };
    let one = size / 4;
    // Every byte around the batches' edges, and some between: each takes a few real syncs.
    let near = |cut: &u64| (cut % one) < 3 || (cut % one) > one - 3 || cut.is_multiple_of(29);
    for cut in (0..=size).filter(near) {
        let mut house = filled(small(), 2);
        house.flush();
        for sequence in [4, 6] {
            let builder = House::batch(&["some value", "other"], NOW_MS).producer(4, 0, sequence);
            house.append(&builder);
        }
        house.log.advance_high_watermark(8);
        house.checkpoint();
        let (path, len) = last_log(&house);
        assert_eq!(len, size);
        house.disk.open(&path, OpenMode::Write).unwrap().set_len(cut).unwrap();
        let whole = i64::try_from(cut / one).unwrap() * 2;
        match house.kill() {
            Ok((mut house, recovered)) => {
                assert!(whole >= 4);
                assert_eq!(house.log.state().end(), whole);
                assert_eq!(recovered.truncated.is_some(), cut % one != 0);
                assert_eq!(recovered.missing, 8 - whole, "what was committed is missed");
                assert_eq!(house.records(0).len(), usize::try_from(whole).unwrap());
                let next =
                    House::batch(&["new"], NOW_MS).producer(4, 0, i32::try_from(whole).unwrap());
                assert_eq!(house.append(&next).base_offset, whole);
            }
            Err(error) => {
                assert!(whole < 4, "{error}");
                assert!(matches!(error, OpenError::Quarantined { recovery_point: 4, .. }));
            }
        }
    }
}

/// A loss of power may take the end of a file, and leave the name of the next one.
#[test]
fn an_end_that_is_lost_before_an_empty_segment_is_missed_in_a_compacted_log_too() {
    for compact in [false, true] {
        let mut house = House::new(LogConfig { compact, segment_bytes: 400, ..small() });
        while house.log.segment_count() < 2 {
            house.append(&House::batch(&["some value"], NOW_MS));
        }
        let end = house.log.state().end();
        let (path, one) = last_log(&house);
        house.disk.open(&path, OpenMode::Write).unwrap().set_len(0).unwrap();
        let first =
            house.disk.open(&house.folder().join("00000000000000000000.log"), OpenMode::Write);
        let first = first.unwrap();
        first.set_len(first.len().unwrap() - one).unwrap();
        let another_boot = Arc::new(RealDisk::new(PathBuf::new()));
        let (mut house, recovered) = house.restart_on(another_boot).unwrap();
        assert_eq!(recovered.truncated.map(|cut| cut.end), Some(end - 2), "compact: {compact}");
        assert_eq!(house.records(0).len(), usize::try_from(end - 2).unwrap());
        assert_eq!(house.append(&House::batch(&["new"], NOW_MS)).base_offset, end - 2);
    }
}

#[test]
fn garbage_and_zeros_after_the_end_are_cut_off() {
    let tails: [&[u8]; 4] = [&[0; 500], &[0xff; 61], b"x", &[0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 49]];
    for tail in tails {
        let mut house = filled(small(), 5);
        house.flush();
        let expected = house.records(0);
        let (path, len) = last_log(&house);
        let file = house.disk.open(&path, OpenMode::Write).unwrap();
        file.write_all_at(&[IoSlice::new(tail)], len).unwrap();
        let (mut house, recovered) = house.kill().unwrap();
        let truncated = recovered.truncated.unwrap();
        assert_eq!((truncated.end, truncated.position), (10, len));
        assert_eq!(truncated.bytes, tail.len() as u64);
        assert_eq!(house.records(0), expected);
        assert_eq!(last_log(&house).1, len);
    }
}

#[test]
fn damage_below_the_recovery_point_is_quarantined_not_cut() {
    let mut house = filled(small(), 60);
    house.flush();
    let (path, len) = last_log(&house);
    // A header near the end of what was flushed.
    let file = house.disk.open(&path, OpenMode::Write).unwrap();
    file.set_len(len - 20).unwrap();
    let error = house.kill().err().unwrap();
    assert!(matches!(error, OpenError::Quarantined { recovery_point: 120, .. }), "{error}");
}

/// Cut there, the log would lose all that follows; not cut, it would say that it holds records that nobody wrote.
#[test]
fn an_offset_that_has_rotted_is_damage_like_any_other() {
    for (is_sealed, bit) in [(true, 8), (true, 60), (false, 8), (false, 60)] {
        let mut house = filled(small(), 60);
        house.flush();
        let first = house.folder().join("00000000000000000000.log");
        let path = if is_sealed { first } else { last_log(&house).0 };
        house.rot_last_offset(&path, |offset| offset | 1 << bit);
        let error = house.kill().err().unwrap();
        assert!(matches!(error, OpenError::Quarantined { .. }), "{is_sealed} {bit}: {error}");
    }
}

#[test]
fn a_lost_segment_below_the_recovery_point_is_quarantined() {
    let mut house = filled(small(), 60);
    house.flush();
    assert!(house.log.segment_count() > 2);
    let entries = house.disk.read_dir(&house.folder()).unwrap();
    let logs: Vec<_> = entries.iter().filter(|entry| entry.name.ends_with(".log")).collect();
    house.disk.remove_file(&house.folder().join(&logs[1].name)).unwrap();
    assert!(matches!(house.kill().err(), Some(OpenError::Quarantined { .. })));
}

/// The start after it finds a log that nobody could write to, and that claims no more than it did before.
#[test]
fn a_lost_end_is_not_forgotten_by_a_clean_stop() {
    for is_removed in [false, true] {
        let mut house = filled(LogConfig { segment_bytes: 1 << 20, ..small() }, 60);
        house.flush();
        let (path, _) = last_log(&house);
        if is_removed {
            house.disk.remove_file(&path).unwrap();
        } else {
            house.disk.open(&path, OpenMode::Write).unwrap().set_len(0).unwrap();
        }
        for is_clean in [false, true] {
            let dir = LogDir::open(house.disk.clone(), &house.root).unwrap();
            assert_eq!(dir.was_clean(), is_clean);
            let config = house.config.clone();
            let error = dir.load(&partition(), TOPIC_ID, config, None, NOW_MS).err();
            let is_quarantined =
                matches!(error, Some(OpenError::Quarantined { recovery_point: 120, .. }));
            assert!(is_quarantined, "{is_removed} {is_clean}: {error:?}");
            dir.close(&[dir.remembered(&partition()).unwrap()]).unwrap();
        }
    }
}

/// What was written before a power loss may not be what is found, until somebody has looked at all of it.
#[test]
fn a_boot_is_the_same_once_all_logs_were_opened_in_it() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("broker");
    let open = || LogDir::open(simulation.world(host).disk, Path::new("/data")).unwrap();
    open().trust();
    simulation.kill(host);
    assert!(open().is_same_boot());
    simulation.power_loss(host);
    for _ in 0..2 {
        assert!(!open().is_same_boot(), "whoever began before was killed too early");
        simulation.kill(host);
    }
    open().trust();
    simulation.kill(host);
    assert!(open().is_same_boot());
}

#[test]
fn what_was_queued_when_a_log_was_closed_is_no_duplicate_afterwards() {
    let mut house = filled(small(), 1);
    let queued = House::batch(&["late"], NOW_MS).producer(4, 0, 2);
    house.admit(&queued).unwrap();
    let (mut house, _) = house.close();
    let again = house.append(&queued);
    assert!(!again.is_duplicate && again.base_offset == 2, "{again:?}");
}

#[test]
fn a_missing_or_wrong_index_is_built_again() {
    for damage in ["missing", "cut", "wrong"] {
        let mut house = filled(small(), 60);
        let expected = house.records(0);
        house.flush();
        let entries = house.disk.read_dir(&house.folder()).unwrap();
        let index = entries.iter().find(|entry| entry.name.ends_with(".index")).unwrap();
        assert!(index.len >= 16);
        let path = house.folder().join(&index.name);
        let whole = house.disk.read(&path).unwrap();
        let file = house.disk.open(&path, OpenMode::Write).unwrap();
        match damage {
            "missing" => house.disk.remove_file(&path).unwrap(),
            "cut" => file.set_len(index.len - 3).unwrap(),
            _ => file.write_all_at(&[IoSlice::new(&[0, 0, 0, 1])], index.len - 4).unwrap(),
        }
        let (mut house, recovered) = house.kill().unwrap();
        assert_eq!(recovered.rebuilt.len(), usize::from(damage != "cut"), "{damage}");
        assert_eq!(house.records(0), expected);
        house.append(&House::batch(&["x"], NOW_MS));
        house.flush();
        let (mut house, recovered) = house.close();
        assert_eq!(recovered.rebuilt, []);
        assert_eq!(house.disk.read(&path).unwrap(), whole, "{damage}");
        assert_eq!(house.records(0)[..120], expected);
    }
}

/// Thousands of partitions hold little, and each file more takes its time when all begin at once.
#[test]
fn an_index_has_no_file_before_its_first_entry() {
    let indexes = |house: &House| {
        let entries = house.disk.read_dir(&house.folder()).unwrap();
        entries.iter().filter(|entry| entry.name.ends_with("index")).count()
    };
    let mut house = filled(small(), 1);
    let left_behind = house.folder().join("00000000000000000000.index");
    house.disk.write_atomic(&left_behind, &[1; 24]).unwrap();
    house.flush();
    assert_eq!(indexes(&house), 0);
    let (house, recovered) = house.close();
    assert_eq!((indexes(&house), recovered.rebuilt), (0, vec![]));
    let (mut house, recovered) = house.kill().unwrap();
    assert_eq!((indexes(&house), recovered.rebuilt), (0, vec![]));
    for _ in 0..4 {
        house.append(&House::batch(&["enough for an entry"; 8], NOW_MS));
    }
    house.flush();
    assert_eq!(indexes(&house), 2);
}

/// As above: most partitions hold little, and a start reads it whole.
#[test]
fn a_small_log_has_two_files_and_knows_its_leaders() {
    let files = |house: &House| house.disk.read_dir(&house.folder()).unwrap().len();
    let mut house = House::new(LogConfig { index_interval_bytes: 4096, ..small() });
    for epoch in [3, 3, 5, 8] {
        house.epoch = epoch;
        house.append(&House::batch(&["one", "two"], NOW_MS));
    }
    house.flush();
    assert_eq!(files(&house), 2);
    let known = house.log.epochs().clone();
    assert_eq!(known.starts().len(), 3);
    let (mut house, _) = house.kill().unwrap();
    house.flush();
    assert_eq!((house.log.epochs(), files(&house)), (&known, 2));
    // What is there has to be right from now on.
    let (mut house, _) = house.close();
    house.epoch = 9;
    house.append(&House::batch(&["three"], NOW_MS));
    house.flush();
    let known = house.log.epochs().clone();
    let (house, _) = house.kill().unwrap();
    assert_eq!((house.log.epochs(), known.starts().len()), (&known, 4));
}

#[test]
fn who_led_is_known_though_a_log_was_killed_while_it_was_emptied() {
    let write = |house: &mut House, epoch: i32| {
        house.epoch = epoch;
        for _ in 0..12 {
            house.append(&House::batch(&["some value"], NOW_MS));
        }
    };
    let mut house = House::new(small());
    write(&mut house, 3);
    let (house, _) = house.close();
    house.dir.write_checkpoints(&[house.log.checkpoint_before_start_at(0)]).unwrap();
    house.disk.remove_file(&last_log(&house).0).unwrap();
    let (mut house, _) = house.kill().unwrap();
    write(&mut house, 5);
    house.flush();
    let expected = house.records(0);
    let (mut house, _) = house.kill().unwrap();
    assert_eq!(house.records(0), expected);
}

#[test]
fn a_damaged_producer_snapshot_is_passed_over() {
    let mut house = filled(small(), 60);
    house.flush();
    let producers = house.log.producers().clone();
    let entries = house.disk.read_dir(&house.folder()).unwrap();
    let newest = entries.iter().rfind(|entry| entry.name.ends_with(".snapshot")).unwrap();
    let path = house.folder().join(&newest.name);
    let file = house.disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[IoSlice::new(&[0xaa])], newest.len - 1).unwrap();
    let (house, _) = house.kill().unwrap();
    assert_eq!(house.log.producers(), &producers);
}

/// Each start would else keep them for another day.
#[test]
fn who_was_silent_for_a_day_is_forgotten_though_the_broker_was_restarted() {
    let mut house = House::new(small());
    for (id, hours) in (0..).zip([25, 25, 25, 23]) {
        let then = Now { wall_ms: NOW_MS - hours * HOUR_MS, ..now() };
        let batch = House::batch(&["some value"], then.wall_ms).producer(id, 0, 0).finish();
        house.log.admit(batch, Origin::Client, LeaderEpoch(0), then).unwrap();
        house.log.write(then).unwrap();
    }
    assert_eq!(house.log.producers().len(), 4);
    let (house, _) = house.close();
    let known: Vec<i64> = house.log.producers().iter().map(|(id, _)| id).collect();
    assert_eq!(known, [3]);
}

/// Who copies old records here writes their times, and tries again like anybody else.
#[test]
fn a_batch_is_known_after_a_restart_however_old_its_records_are() {
    for is_clean in [false, true] {
        let mut house = House::new(small());
        let batch = House::batch(&["old"], NOW_MS - 48 * HOUR_MS).producer(7, 0, 0);
        house.append(&batch);
        let mut house = if is_clean { house.close().0 } else { house.kill().unwrap().0 };
        assert!(house.append(&batch).is_duplicate, "clean: {is_clean}");
    }
}

/// Whoever writes under ever new ids would else fill the memory of all replicas, and again with each start.
#[test]
fn the_producers_of_many_logs_have_their_memory_together() {
    const MOST: usize = 4000;
    const LAST: i64 = 1999;
    let check = |logs: &[PartitionLog]| {
        let known: Vec<usize> = logs.iter().map(|log| log.producers().len()).collect();
        assert!(known.iter().sum::<usize>() <= MOST + known.len() * PRODUCERS_MIN, "{known:?}");
        assert!(known.iter().all(|known| *known > PRODUCERS_MIN / 2), "{known:?}");
        assert!(logs.iter().all(|log| log.producers().get(LAST).is_some()), "the newest stay");
    };
    let house = House::new(LogConfig::default());
    house.dir.limit_producers(MOST * PRODUCER_BYTES);
    let names: Vec<_> = (0..8).map(|index| TopicPartition::new("many", index)).collect();
    let mut logs = Vec::new();
    for name in &names {
        let mut log = house.dir.create(name, TOPIC_ID, house.config.clone());
        for id in 0..=LAST {
            let batch = House::batch(&["a"], NOW_MS).producer(id, 0, 0).finish();
            log.admit(batch, Origin::Client, LeaderEpoch(0), now()).unwrap();
        }
        log.write(now()).unwrap();
        logs.push(log);
    }
    check(&logs);
    drop(logs);
    let dir = LogDir::open(house.disk.clone(), &house.root).unwrap();
    dir.limit_producers(MOST * PRODUCER_BYTES);
    let load = |name: &TopicPartition| {
        let config = house.config.clone();
        dir.load(name, TOPIC_ID, config, None, NOW_MS).unwrap().0
    };
    check(&names.iter().map(load).collect::<Vec<_>>());
}

#[test]
fn leftovers_of_interrupted_removals_go() {
    let mut house = filled(small(), 10);
    house.flush();
    let folder = house.folder();
    for name in ["00000000000000000000.log.deleted", "00000000000000009999.index", "x.tmp"] {
        house.disk.open(&folder.join(name), OpenMode::Create).unwrap();
    }
    house.disk.create_dir_all(&house.root.join("gone-0.abc-delete")).unwrap();
    let (house, recovered) = house.kill().unwrap();
    assert_eq!(recovered.removed.len(), 3);
    assert!(!house.disk.exists(&house.root.join("gone-0.abc-delete")));
}

#[test]
fn a_dir_of_many_partitions_opens_without_holding_files() {
    let mut house = filled(small(), 2);
    let count = 300;
    let mut checkpoints = Vec::new();
    for index in 0..count {
        let partition = TopicPartition::new("many", index);
        let mut log = house.dir.create(&partition, TOPIC_ID, house.config.clone());
        let batch = House::batch(&["a"], NOW_MS).finish();
        log.admit(batch, Origin::Client, LeaderEpoch(0), now()).unwrap();
        log.write(now()).unwrap();
        checkpoints.push(log.checkpoint());
    }
    house.flush();
    checkpoints.push(house.log.checkpoint());
    house.dir.write_checkpoints(&checkpoints).unwrap();
    let (house, _) = house.kill().unwrap();
    assert_eq!(house.dir.found().len(), usize::try_from(count).unwrap() + 1);
    for found in house.dir.found() {
        assert_eq!(found.topic_id, Some(TOPIC_ID));
        let config = house.config.clone();
        let (log, _) = house.dir.load(&found.partition, TOPIC_ID, config, None, NOW_MS).unwrap();
        assert!(log.state().end() > 0);
        assert_eq!(log.open_files(), 0);
    }
}

/// Its topic was deleted while the broker was away: the folder is gone, and the checkpoints still tell of it.
#[test]
fn a_log_that_is_made_anew_does_not_begin_where_the_one_before_it_did() {
    let mut house = House::new(small());
    let gone = Checkpoint {
        partition: partition(),
        recovery_point: 1000,
        log_start: 1000,
        high_watermark: 1000,
        cleaned: None,
    };
    house.dir.write_checkpoints(&[gone]).unwrap();
    house.disk.create_dir_all(&house.folder().with_extension("unknown-stray")).unwrap();
    house.dir = LogDir::open(house.disk.clone(), &house.root).unwrap();
    assert!(house.dir.remembered(&partition()).is_some());
    // As a broker does before it opens a log.
    let found = house.dir.found().iter();
    let kept: Vec<_> = found.filter_map(|one| house.dir.remembered(&one.partition)).collect();
    house.dir.write_checkpoints(&kept).unwrap();
    house.log = house.dir.create(&partition(), TOPIC_ID, house.config.clone());
    house.append(&House::batch(&["a", "b", "c"], NOW_MS));
    let expected = house.records(0);
    house.log.flush_job().unwrap().run().unwrap();
    let (mut house, recovered) = house.kill().unwrap();
    assert_eq!((recovered.truncated, house.log.state().start()), (None, 0));
    assert_eq!(house.records(0), expected);
}

#[test]
fn a_folder_of_another_topic_of_the_same_name_is_refused() {
    let house = filled(small(), 2);
    let other = wire::Uuid([8; 16]);
    let config = house.config.clone();
    let refused = house.dir.load(&partition(), other, config, None, NOW_MS).err().unwrap();
    assert!(matches!(refused, OpenError::OtherTopic { found, .. } if found == TOPIC_ID));
}

#[test]
fn a_recovery_that_looks_at_ends_alone_moves_no_epoch() {
    let mut house = House::new(small());
    for number in 0..120 {
        // Epochs begin in the middle of segments.
        house.epoch = (number + 11) / 23;
        house.append(&House::batch(&["value"], NOW_MS));
        if number == 110 {
            house.flush();
        }
    }
    assert!(house.log.segment_count() > 3);
    let epochs = house.log.epochs().clone();
    let (house, _) = house.kill().unwrap();
    assert_eq!(house.log.epochs().starts(), epochs.starts());
}

/// No checksum covers it, and what the epochs' file says was right when the batch was flushed.
#[test]
fn a_leader_epoch_that_has_rotted_is_damage_and_teaches_nothing() {
    let mut house = House::new(small());
    house.epoch = 5;
    let batch = House::batch(&["some value"], NOW_MS);
    for _ in 0..60 {
        house.append(&batch);
    }
    house.flush();
    let epochs = house.log.epochs().clone();
    let (path, len) = last_log(&house);
    let last = len - batch.finish().len() as u64;
    let file = house.disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[IoSlice::new(&[3])], last + 15).unwrap();
    let (mut house, _) = house.kill().unwrap();
    assert_eq!(house.log.epochs(), &epochs);
    let refused = house.read(59, 300);
    assert!(matches!(refused, Err(ReadError::Corrupt { .. })), "{refused:?}");
}

/// Where no checkpoint tells of the new start yet, the log begins before the first epoch that is known.
#[test]
fn epochs_begin_where_they_did_though_the_log_starts_later() {
    // Within the first segment's only batch, and behind two segments.
    for start in [5, 47] {
        for is_clean in [true, false] {
            let mut house = House::new(small());
            let large = "x".repeat(185);
            house.append(&House::batch(&[large.as_str(); 10], NOW_MS));
            for number in 10..90 {
                house.epoch = number / 15;
                house.append(&House::batch(&["value"], NOW_MS));
            }
            house.flush();
            assert!(house.log.segment_count() > 3);
            house.log.advance_start(start);
            let epochs = house.log.epochs().clone();
            let (mut house, start) = if is_clean {
                (house.close().0, start)
            } else {
                house.log.flush_job().unwrap().run().unwrap();
                (house.kill().unwrap().0, 0)
            };
            assert_eq!(house.log.epochs().starts(), epochs.starts(), "{start} {is_clean}");
            let left = usize::try_from(90 - start).unwrap();
            assert_eq!((house.log.state().start(), house.records(start).len()), (start, left));
        }
    }
}
