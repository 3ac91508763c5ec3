//! Log recovery after kills, torn writes and corruption.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::harness::{
    LogFixture, NOW_MS, TOPIC_ID, filled_log, last_segment, now, partition, small_config,
};
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::log::producers::{GUARANTEED_PRODUCERS, PRODUCER_BYTES};
use engine::{LeaderEpoch, Now, TopicPartition};
use storage::{Checkpoint, LogDir, OpenError, PartitionLog, ReadError};
use world::OpenMode;
use world::real::RealDisk;
use world::simulated::{Simulation, SimulationOptions};

const HOUR_MS: i64 = 3_600_000;

#[test]
fn recovery_after_clean_shutdown_skips_verification() {
    let mut fixture = filled_log(small_config(), 60);
    let expected = fixture.records(0);
    let (mut fixture, report) = fixture.close();
    assert_eq!((report.verified_bytes, report.truncated), (0, None));
    assert_eq!(report.rebuilt_indexes, []);
    assert_eq!(fixture.records(0), expected);
    assert_eq!(fixture.append(&LogFixture::batch(&["x"], NOW_MS)).base_offset, 120);
    // Opening the directory consumed the clean shutdown marker.
    let (fixture, _) = fixture.kill().unwrap();
    assert!(!fixture.dir.was_clean());
}

#[test]
fn kill_keeps_all_writes_and_only_unflushed_data_is_verified() {
    let mut fixture = filled_log(LogConfig { segment_bytes: 1 << 20, ..small_config() }, 50);
    fixture.flush();
    for _ in 0..3 {
        fixture.append(&LogFixture::batch(&["late"], NOW_MS));
    }
    let expected = fixture.records(0);
    let producers = fixture.log.producers().clone();
    let (mut fixture, report) = fixture.kill().unwrap();
    assert!(report.verified_bytes > 0 && report.verified_bytes < 400, "{report:?}");
    assert_eq!(report.rebuilt_indexes, []);
    assert_eq!(fixture.records(0), expected);
    assert_eq!(fixture.log.producers(), &producers);
    assert_eq!(fixture.log.flush_progress().flushed_offset(), 100);
    fixture.flush();
    assert_eq!(fixture.log.flush_progress().flushed_offset(), 103);
}

#[test]
fn torn_tail_of_any_length_leaves_complete_batches() {
    let size = {
        let mut fixture = filled_log(small_config(), 4);
        fixture.flush();
        last_segment(&fixture).1
    };
    let batch_size = size / 4;
    // Test every length near a batch boundary and a sample of the others, because each case takes
    // several real syncs.
    let is_sampled = |truncated_len: &u64| {
        (truncated_len % batch_size) < 3
            || (truncated_len % batch_size) > batch_size - 3
            || truncated_len.is_multiple_of(29)
    };
    for truncated_len in (0..=size).filter(is_sampled) {
        let mut fixture = filled_log(small_config(), 2);
        fixture.flush();
        for sequence in [4, 6] {
            let builder =
                LogFixture::batch(&["some value", "other"], NOW_MS).producer(4, 0, sequence);
            fixture.append(&builder);
        }
        fixture.log.advance_high_watermark(8);
        fixture.checkpoint();
        let (path, len) = last_segment(&fixture);
        assert_eq!(len, size);
        fixture.disk.open(&path, OpenMode::Write).unwrap().set_len(truncated_len).unwrap();
        let expected_end = i64::try_from(truncated_len / batch_size).unwrap() * 2;
        match fixture.kill() {
            Ok((mut fixture, report)) => {
                assert!(expected_end >= 4);
                assert_eq!(fixture.log.state().end(), expected_end);
                assert_eq!(report.truncated.is_some(), truncated_len % batch_size != 0);
                assert_eq!(
                    report.missing_offsets,
                    8 - expected_end,
                    "lost committed offsets are reported"
                );
                assert_eq!(fixture.records(0).len(), usize::try_from(expected_end).unwrap());
                let next = LogFixture::batch(&["new"], NOW_MS).producer(
                    4,
                    0,
                    i32::try_from(expected_end).unwrap(),
                );
                assert_eq!(fixture.append(&next).base_offset, expected_end);
            }
            Err(error) => {
                assert!(expected_end < 4, "{error}");
                assert!(matches!(error, OpenError::Quarantined { recovery_point: 4, .. }));
            }
        }
    }
}

/// A power loss can lose the end of a file but keep the directory entry of the next one.
#[test]
fn lost_tail_before_an_empty_segment_is_detected_even_if_compacted() {
    for compact in [false, true] {
        let mut fixture =
            LogFixture::new(LogConfig { compact, segment_bytes: 400, ..small_config() });
        while fixture.log.segments().len() < 2 {
            fixture.append(&LogFixture::batch(&["some value"], NOW_MS));
        }
        let end = fixture.log.state().end();
        let (path, batch_size) = last_segment(&fixture);
        fixture.disk.open(&path, OpenMode::Write).unwrap().set_len(0).unwrap();
        let first = fixture
            .disk
            .open(&fixture.partition_dir().join("00000000000000000000.log"), OpenMode::Write);
        let first = first.unwrap();
        first.set_len(first.len().unwrap() - batch_size).unwrap();
        let rebooted_disk = Arc::new(RealDisk::new(PathBuf::new()));
        let (mut fixture, report) = fixture.restart_on(rebooted_disk).unwrap();
        assert_eq!(report.truncated.map(|tail| tail.end), Some(end - 2), "compact: {compact}");
        assert_eq!(fixture.records(0).len(), usize::try_from(end - 2).unwrap());
        assert_eq!(fixture.append(&LogFixture::batch(&["new"], NOW_MS)).base_offset, end - 2);
    }
}

#[test]
fn trailing_garbage_and_zeros_are_truncated() {
    let tails: [&[u8]; 4] = [&[0; 500], &[0xff; 61], b"x", &[0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 49]];
    for tail in tails {
        let mut fixture = filled_log(small_config(), 5);
        fixture.flush();
        let expected = fixture.records(0);
        let (path, len) = last_segment(&fixture);
        let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
        file.write_all_at(&[IoSlice::new(tail)], len).unwrap();
        let (mut fixture, report) = fixture.kill().unwrap();
        let truncated = report.truncated.unwrap();
        assert_eq!((truncated.end, truncated.position), (10, len));
        assert_eq!(truncated.bytes, tail.len() as u64);
        assert_eq!(fixture.records(0), expected);
        assert_eq!(last_segment(&fixture).1, len);
    }
}

#[test]
fn corruption_below_the_recovery_point_quarantines_the_log() {
    let mut fixture = filled_log(small_config(), 60);
    fixture.flush();
    let (path, len) = last_segment(&fixture);
    // Truncate the last flushed batch.
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    file.set_len(len - 20).unwrap();
    let error = fixture.kill().err().unwrap();
    assert!(matches!(error, OpenError::Quarantined { recovery_point: 120, .. }), "{error}");
}

/// Truncating at the batch would lose all later records, and accepting it would claim offsets that
/// were never written.
#[test]
fn corrupt_base_offset_quarantines_the_log() {
    for (is_sealed, bit) in [(true, 8), (true, 60), (false, 8), (false, 60)] {
        let mut fixture = filled_log(small_config(), 60);
        fixture.flush();
        let first = fixture.partition_dir().join("00000000000000000000.log");
        let path = if is_sealed { first } else { last_segment(&fixture).0 };
        fixture.corrupt_last_offset(&path, |offset| offset | 1 << bit);
        let error = fixture.kill().err().unwrap();
        assert!(matches!(error, OpenError::Quarantined { .. }), "{is_sealed} {bit}: {error}");
    }
}

#[test]
fn missing_segment_below_the_recovery_point_quarantines_the_log() {
    let mut fixture = filled_log(small_config(), 60);
    fixture.flush();
    assert!(fixture.log.segments().len() > 2);
    let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
    let logs: Vec<_> = entries.iter().filter(|entry| entry.name.ends_with(".log")).collect();
    fixture.disk.remove_file(&fixture.partition_dir().join(&logs[1].name)).unwrap();
    assert!(matches!(fixture.kill().err(), Some(OpenError::Quarantined { .. })));
}

/// The log was offline, so a clean shutdown must carry its old checkpoint over to the next startup.
#[test]
fn quarantine_persists_across_a_clean_shutdown() {
    for is_removed in [false, true] {
        let mut fixture = filled_log(LogConfig { segment_bytes: 1 << 20, ..small_config() }, 60);
        fixture.flush();
        let (path, _) = last_segment(&fixture);
        if is_removed {
            fixture.disk.remove_file(&path).unwrap();
        } else {
            fixture.disk.open(&path, OpenMode::Write).unwrap().set_len(0).unwrap();
        }
        for is_clean in [false, true] {
            let dir = LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
            assert_eq!(dir.was_clean(), is_clean);
            let config = fixture.config.clone();
            let error = dir.load(&partition(), TOPIC_ID, config, None, NOW_MS).err();
            let is_quarantined =
                matches!(error, Some(OpenError::Quarantined { recovery_point: 120, .. }));
            assert!(is_quarantined, "{is_removed} {is_clean}: {error:?}");
            dir.close(&[dir.stored_checkpoint(&partition()).unwrap()]).unwrap();
        }
    }
}

/// After a power loss, unflushed data stays suspect until a startup has verified all logs.
#[test]
fn boot_is_trusted_only_after_its_id_is_recorded() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("broker");
    let open = || LogDir::open(simulation.world(host).disk, Path::new("/data")).unwrap();
    open().record_boot_id();
    simulation.kill(host);
    assert!(open().is_same_boot());
    simulation.power_loss(host);
    for _ in 0..2 {
        assert!(
            !open().is_same_boot(),
            "the previous process was killed before it recorded the boot ID"
        );
        simulation.kill(host);
    }
    open().record_boot_id();
    simulation.kill(host);
    assert!(open().is_same_boot());
}

#[test]
fn batch_discarded_on_close_is_not_a_duplicate_afterwards() {
    let mut fixture = filled_log(small_config(), 1);
    let queued = LogFixture::batch(&["late"], NOW_MS).producer(4, 0, 2);
    fixture.admit(&queued).unwrap();
    let (mut fixture, _) = fixture.close();
    let retry = fixture.append(&queued);
    assert!(!retry.is_duplicate && retry.base_offset == 2, "{retry:?}");
}

#[test]
fn missing_or_corrupt_index_is_rebuilt() {
    for damage in ["missing", "cut", "wrong"] {
        let mut fixture = filled_log(small_config(), 60);
        let expected = fixture.records(0);
        fixture.flush();
        let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
        let index = entries.iter().find(|entry| entry.name.ends_with(".index")).unwrap();
        assert!(index.len >= 16);
        let path = fixture.partition_dir().join(&index.name);
        let original = fixture.disk.read(&path).unwrap();
        let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
        match damage {
            "missing" => fixture.disk.remove_file(&path).unwrap(),
            "cut" => file.set_len(index.len - 3).unwrap(),
            _ => file.write_all_at(&[IoSlice::new(&[0, 0, 0, 1])], index.len - 4).unwrap(),
        }
        let (mut fixture, report) = fixture.kill().unwrap();
        assert_eq!(report.rebuilt_indexes.len(), usize::from(damage != "cut"), "{damage}");
        assert_eq!(fixture.records(0), expected);
        fixture.append(&LogFixture::batch(&["x"], NOW_MS));
        fixture.flush();
        let (mut fixture, report) = fixture.close();
        assert_eq!(report.rebuilt_indexes, []);
        assert_eq!(fixture.disk.read(&path).unwrap(), original, "{damage}");
        assert_eq!(fixture.records(0)[..120], expected);
    }
}

/// Thousands of partitions hold little data, and every extra file is costly when they all start at
/// once.
#[test]
fn index_has_no_file_before_its_first_entry() {
    let indexes = |fixture: &LogFixture| {
        let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
        entries.iter().filter(|entry| entry.name.ends_with("index")).count()
    };
    let mut fixture = filled_log(small_config(), 1);
    let stale_index = fixture.partition_dir().join("00000000000000000000.index");
    fixture.disk.write_atomic(&stale_index, &[1; 24]).unwrap();
    fixture.flush();
    assert_eq!(indexes(&fixture), 0);
    let (fixture, report) = fixture.close();
    assert_eq!((indexes(&fixture), report.rebuilt_indexes), (0, vec![]));
    let (mut fixture, report) = fixture.kill().unwrap();
    assert_eq!((indexes(&fixture), report.rebuilt_indexes), (0, vec![]));
    for _ in 0..4 {
        fixture.append(&LogFixture::batch(&["enough for an entry"; 8], NOW_MS));
    }
    fixture.flush();
    assert_eq!(indexes(&fixture), 2);
}

/// A small log needs no epoch checkpoint, because recovery scans it completely.
#[test]
fn small_log_has_two_files_and_recovers_its_epochs() {
    let files =
        |fixture: &LogFixture| fixture.disk.read_dir(&fixture.partition_dir()).unwrap().len();
    let mut fixture = LogFixture::new(LogConfig { index_interval_bytes: 4096, ..small_config() });
    for epoch in [3, 3, 5, 8] {
        fixture.epoch = epoch;
        fixture.append(&LogFixture::batch(&["one", "two"], NOW_MS));
    }
    fixture.flush();
    assert_eq!(files(&fixture), 2);
    let expected = fixture.log.epochs().clone();
    assert_eq!(expected.starts().len(), 3);
    let (mut fixture, _) = fixture.kill().unwrap();
    fixture.flush();
    assert_eq!((fixture.log.epochs(), files(&fixture)), (&expected, 2));
    // Closing writes the epoch checkpoint, which must be kept up to date from then on.
    let (mut fixture, _) = fixture.close();
    fixture.epoch = 9;
    fixture.append(&LogFixture::batch(&["three"], NOW_MS));
    fixture.flush();
    let expected = fixture.log.epochs().clone();
    let (fixture, _) = fixture.kill().unwrap();
    assert_eq!((fixture.log.epochs(), expected.starts().len()), (&expected, 4));
}

#[test]
fn epochs_stay_correct_after_a_kill_during_full_truncation() {
    let write = |fixture: &mut LogFixture, epoch: i32| {
        fixture.epoch = epoch;
        for _ in 0..12 {
            fixture.append(&LogFixture::batch(&["some value"], NOW_MS));
        }
    };
    let mut fixture = LogFixture::new(small_config());
    write(&mut fixture, 3);
    let (fixture, _) = fixture.close();
    fixture.dir.write_checkpoints(&[fixture.log.checkpoint_before_start_at(0)]).unwrap();
    fixture.disk.remove_file(&last_segment(&fixture).0).unwrap();
    let (mut fixture, _) = fixture.kill().unwrap();
    write(&mut fixture, 5);
    fixture.flush();
    let expected = fixture.records(0);
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.records(0), expected);
}

#[test]
fn corrupt_producer_snapshot_is_skipped() {
    let mut fixture = filled_log(small_config(), 60);
    fixture.flush();
    let producers = fixture.log.producers().clone();
    let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
    let newest = entries.iter().rfind(|entry| entry.name.ends_with(".snapshot")).unwrap();
    let path = fixture.partition_dir().join(&newest.name);
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[IoSlice::new(&[0xaa])], newest.len - 1).unwrap();
    let (fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.producers(), &producers);
}

/// Otherwise every restart would keep the producers for another day.
#[test]
fn idle_producers_expire_across_a_restart() {
    let mut fixture = LogFixture::new(small_config());
    for (id, hours) in (0..).zip([25, 25, 25, 23]) {
        let append_time = Now { wall_ms: NOW_MS - hours * HOUR_MS, ..now() };
        let batch =
            LogFixture::batch(&["some value"], append_time.wall_ms).producer(id, 0, 0).finish();
        fixture.log.admit(batch, Origin::Client, LeaderEpoch(0), append_time).unwrap();
        fixture.log.write(append_time).unwrap();
    }
    assert_eq!(fixture.log.producers().len(), 4);
    let (mut fixture, _) = fixture.close();
    assert_eq!(fixture.log.producers().len(), 4, "the clock may be wrong at startup");
    fixture.log.producer_state_mut().expire(24 * HOUR_MS, now());
    let producer_ids: Vec<i64> = fixture.log.producers().iter().map(|(id, _)| id).collect();
    assert_eq!(producer_ids, [3]);
}

/// A producer that mirrors old records writes their timestamps, and retries like any other
/// producer.
#[test]
fn batch_with_old_timestamps_is_deduplicated_after_a_restart() {
    for is_clean in [false, true] {
        let mut fixture = LogFixture::new(small_config());
        let batch = LogFixture::batch(&["old"], NOW_MS - 48 * HOUR_MS).producer(7, 0, 0);
        fixture.append(&batch);
        let mut fixture = if is_clean { fixture.close().0 } else { fixture.kill().unwrap().0 };
        assert!(fixture.append(&batch).is_duplicate, "clean: {is_clean}");
    }
}

/// Otherwise a client that keeps using new producer IDs would exhaust the memory of all replicas,
/// and again at every restart.
#[test]
fn logs_share_one_producer_memory_budget() {
    const PRODUCERS_MAX: usize = 4000;
    const LAST_PRODUCER_ID: i64 = 1999;
    let check = |logs: &[PartitionLog]| {
        let counts: Vec<usize> = logs.iter().map(|log| log.producers().len()).collect();
        assert!(
            counts.iter().sum::<usize>() <= PRODUCERS_MAX + counts.len() * GUARANTEED_PRODUCERS,
            "{counts:?}"
        );
        assert!(counts.iter().all(|counts| *counts > GUARANTEED_PRODUCERS / 2), "{counts:?}");
        assert!(
            logs.iter().all(|log| log.producers().get(LAST_PRODUCER_ID).is_some()),
            "the newest producers are kept"
        );
    };
    let fixture = LogFixture::new(LogConfig::default());
    fixture.dir.limit_producer_memory(PRODUCERS_MAX * PRODUCER_BYTES);
    let names: Vec<_> = (0..8).map(|index| TopicPartition::new("many", index)).collect();
    let mut logs = Vec::new();
    for name in &names {
        let mut log = fixture.dir.create(name, TOPIC_ID, fixture.config.clone());
        for id in 0..=LAST_PRODUCER_ID {
            let batch = LogFixture::batch(&["a"], NOW_MS).producer(id, 0, 0).finish();
            log.admit(batch, Origin::Client, LeaderEpoch(0), now()).unwrap();
        }
        log.write(now()).unwrap();
        logs.push(log);
    }
    check(&logs);
    drop(logs);
    let dir = LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
    dir.limit_producer_memory(PRODUCERS_MAX * PRODUCER_BYTES);
    let load = |name: &TopicPartition| {
        let config = fixture.config.clone();
        dir.load(name, TOPIC_ID, config, None, NOW_MS).unwrap().0
    };
    check(&names.iter().map(load).collect::<Vec<_>>());
}

#[test]
fn leftovers_of_interrupted_deletions_are_removed() {
    let mut fixture = filled_log(small_config(), 10);
    fixture.flush();
    let partition_dir = fixture.partition_dir();
    for name in ["00000000000000000000.log.deleted", "00000000000000009999.index", "x.tmp"] {
        fixture.disk.open(&partition_dir.join(name), OpenMode::Create).unwrap();
    }
    fixture.disk.create_dir_all(&fixture.root.join("gone-0.abc-delete")).unwrap();
    let (fixture, report) = fixture.kill().unwrap();
    assert_eq!(report.removed_files.len(), 3);
    assert!(!fixture.disk.exists(&fixture.root.join("gone-0.abc-delete")));
}

#[test]
fn loading_many_partitions_leaves_no_files_open() {
    let mut fixture = filled_log(small_config(), 2);
    let count = 300;
    let mut checkpoints = Vec::new();
    for index in 0..count {
        let partition = TopicPartition::new("many", index);
        let mut log = fixture.dir.create(&partition, TOPIC_ID, fixture.config.clone());
        let batch = LogFixture::batch(&["a"], NOW_MS).finish();
        log.admit(batch, Origin::Client, LeaderEpoch(0), now()).unwrap();
        log.write(now()).unwrap();
        checkpoints.push(log.checkpoint());
    }
    fixture.flush();
    checkpoints.push(fixture.log.checkpoint());
    fixture.dir.write_checkpoints(&checkpoints).unwrap();
    let (fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.dir.discovered_partitions().len(), usize::try_from(count).unwrap() + 1);
    for discovered in fixture.dir.discovered_partitions() {
        assert_eq!(discovered.topic_id, Some(TOPIC_ID));
        let config = fixture.config.clone();
        let (log, _) =
            fixture.dir.load(&discovered.partition, TOPIC_ID, config, None, NOW_MS).unwrap();
        assert!(log.state().end() > 0);
        assert_eq!(log.open_files(), 0);
    }
}

/// The topic was deleted while the broker was offline, so the directory is gone but the checkpoints
/// still list it.
#[test]
fn recreated_log_ignores_the_checkpoint_of_its_predecessor() {
    let mut fixture = LogFixture::new(small_config());
    let stale_checkpoint = Checkpoint {
        partition: partition(),
        recovery_point: 1000,
        log_start: 1000,
        high_watermark: 1000,
        cleaned_offset: None,
    };
    fixture.dir.write_checkpoints(&[stale_checkpoint]).unwrap();
    fixture.disk.create_dir_all(&fixture.partition_dir().with_extension("unknown-stray")).unwrap();
    fixture.dir = LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
    assert!(fixture.dir.stored_checkpoint(&partition()).is_some());
    // Rewrite the checkpoints, as a broker does before it opens a log.
    let discovered = fixture.dir.discovered_partitions().iter();
    let checkpoints: Vec<_> =
        discovered.filter_map(|entry| fixture.dir.stored_checkpoint(&entry.partition)).collect();
    fixture.dir.write_checkpoints(&checkpoints).unwrap();
    fixture.log = fixture.dir.create(&partition(), TOPIC_ID, fixture.config.clone());
    fixture.append(&LogFixture::batch(&["a", "b", "c"], NOW_MS));
    let expected = fixture.records(0);
    fixture.log.flush_job().unwrap().run().unwrap();
    let (mut fixture, report) = fixture.kill().unwrap();
    assert_eq!((report.truncated, fixture.log.state().start()), (None, 0));
    assert_eq!(fixture.records(0), expected);
}

#[test]
fn directory_of_another_topic_with_the_same_name_is_rejected() {
    let fixture = filled_log(small_config(), 2);
    let other_topic_id = wire::Uuid([8; 16]);
    let config = fixture.config.clone();
    let error = fixture.dir.load(&partition(), other_topic_id, config, None, NOW_MS).err().unwrap();
    assert!(matches!(error, OpenError::TopicIdMismatch { found, .. } if found == TOPIC_ID));
}

#[test]
fn scanning_only_segment_tails_preserves_epoch_start_offsets() {
    let mut fixture = LogFixture::new(small_config());
    for number in 0..120 {
        // Make the epochs start in the middle of segments.
        fixture.epoch = (number + 11) / 23;
        fixture.append(&LogFixture::batch(&["value"], NOW_MS));
        if number == 110 {
            fixture.flush();
        }
    }
    assert!(fixture.log.segments().len() > 3);
    let epochs = fixture.log.epochs().clone();
    let (fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.epochs().starts(), epochs.starts());
}

/// The checksum does not cover the epoch, and the epoch checkpoint was correct when the batch was
/// flushed.
#[test]
fn corrupt_leader_epoch_fails_reads_and_is_not_recorded() {
    let mut fixture = LogFixture::new(small_config());
    fixture.epoch = 5;
    let batch = LogFixture::batch(&["some value"], NOW_MS);
    for _ in 0..60 {
        fixture.append(&batch);
    }
    fixture.flush();
    let epochs = fixture.log.epochs().clone();
    let (path, len) = last_segment(&fixture);
    let last = len - batch.finish().len() as u64;
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[IoSlice::new(&[3])], last + 15).unwrap();
    let (mut fixture, _) = fixture.kill().unwrap();
    assert_eq!(fixture.log.epochs(), &epochs);
    let result = fixture.read(59, 300);
    assert!(matches!(result, Err(ReadError::Corrupt { .. })), "{result:?}");
}

/// If the new start offset was not checkpointed yet, the recovered log starts before the first
/// known epoch.
#[test]
fn epoch_start_offsets_survive_advancing_the_log_start() {
    // Inside the first segment's only batch, and after two segments.
    for start in [5, 47] {
        for is_clean in [true, false] {
            let mut fixture = LogFixture::new(small_config());
            let large = "x".repeat(185);
            fixture.append(&LogFixture::batch(&[large.as_str(); 10], NOW_MS));
            for number in 10..90 {
                fixture.epoch = number / 15;
                fixture.append(&LogFixture::batch(&["value"], NOW_MS));
            }
            fixture.flush();
            assert!(fixture.log.segments().len() > 3);
            fixture.log.advance_start(start);
            let epochs = fixture.log.epochs().clone();
            let (mut fixture, start) = if is_clean {
                (fixture.close().0, start)
            } else {
                fixture.log.flush_job().unwrap().run().unwrap();
                (fixture.kill().unwrap().0, 0)
            };
            assert_eq!(fixture.log.epochs().starts(), epochs.starts(), "{start} {is_clean}");
            let remaining = usize::try_from(90 - start).unwrap();
            assert_eq!(
                (fixture.log.state().start(), fixture.records(start).len()),
                (start, remaining)
            );
        }
    }
}
