//! Appends of batches that a follower has fetched from its leader.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::path::PathBuf;
use std::sync::Arc;

use crate::harness::{LogFixture, NOW_MS, last_segment, now, small_config};
use engine::LeaderEpoch;
use engine::log::LogConfig;
use storage::{AppendError, Truncation};
use world::OpenMode;
use world::real::RealDisk;
use world::simulated::{Simulation, SimulationOptions};

#[test]
fn follower_appends_leader_batches_and_rejects_non_contiguous_ones() {
    let mut leader = LogFixture::new(small_config());
    let mut follower = LogFixture::new(small_config());
    for index in 0..30 {
        leader.append(&LogFixture::batch(&["a"], NOW_MS).producer(1, 0, index));
    }
    let bytes = |leader: &mut LogFixture, from| {
        let chunks = leader.read(from, 700).unwrap();
        chunks.concat()
    };
    while follower.log.state().end() < 30 {
        let from = follower.log.state().end();
        let bytes = bytes(&mut leader, from);
        follower.log.admit_replica(&bytes[..bytes.len() - 1], now()).unwrap();
        let len = bytes.len();
        follower.log.write(now()).unwrap();
        assert!(len > 0);
        if follower.log.state().end() == from {
            follower.log.admit_replica(&bytes, now()).unwrap();
            follower.log.write(now()).unwrap();
        }
    }
    assert_eq!(follower.records(0), leader.records(0));
    assert_eq!(follower.log.producers(), leader.log.producers());
    let stale = bytes(&mut leader, 3);
    let error = follower.log.admit_replica(&stale, now()).unwrap_err();
    assert!(matches!(error, AppendError::NotContiguous { expected: 30, .. }));
}

#[test]
fn former_leader_without_records_accepts_batches_of_older_epochs() {
    let mut leader = LogFixture::new(small_config());
    leader.append(&LogFixture::batch(&["a"], NOW_MS));
    let bytes = leader.read(0, 700).unwrap().concat();
    let mut follower = LogFixture::new(small_config());
    follower.log.epoch_cache_mut().assign(LeaderEpoch(9), 0);
    assert_eq!(follower.log.latest_epoch(), None, "the log has no records");
    follower.log.admit_replica(&bytes, now()).unwrap();
    follower.log.write(now()).unwrap();
    assert_eq!(follower.log.latest_epoch(), leader.log.latest_epoch());
    assert_eq!(follower.log.epochs(), leader.log.epochs());
}

/// DeleteRecords can move the log start offset into a batch, and the leader always sends complete
/// batches.
#[test]
fn log_that_starts_inside_a_batch_is_replicated() {
    for is_truncated in [false, true] {
        let mut leader = LogFixture::new(small_config());
        leader.append(&LogFixture::batch(&["a"; 10], NOW_MS).producer(1, 0, 0));
        leader.append(&LogFixture::batch(&["b"], NOW_MS).producer(1, 0, 10));
        let mut follower = LogFixture::new(small_config());
        if is_truncated {
            follower.replicate_from(&mut leader);
            follower.log.advance_start(5);
            assert_eq!(follower.truncate(Truncation::To(7)), 5, "the whole batch is removed");
        } else {
            follower.truncate(Truncation::StartAt(5));
        }
        follower.checkpoint();
        leader.log.advance_start(5);
        follower.replicate_from(&mut leader);
        let check = |follower: &mut LogFixture| {
            assert_eq!(follower.log.state(), leader.log.state());
            assert_eq!(follower.log.epochs(), leader.log.epochs());
            assert_eq!(follower.log.producers(), leader.log.producers());
            assert_eq!((follower.records(5).len(), follower.log.segments().len()), (6, 1));
        };
        check(&mut follower);
        // Crash before a checkpoint covers the replicated batches.
        let (mut follower, report) = follower.kill().unwrap();
        follower.log.advance_high_watermark(11);
        check(&mut follower);
        assert_eq!((report.truncated, report.missing_offsets), (None, 0));
        let (mut follower, _) = follower.close();
        check(&mut follower);
    }
}

/// The checkpoint claims that everything below the log start offset is flushed, but this batch was
/// written later.
#[test]
fn torn_batch_containing_the_log_start_is_replicated_again() {
    for is_short in [false, true] {
        let mut leader = LogFixture::new(small_config());
        leader.append(&LogFixture::batch(&["a"; 10], NOW_MS));
        let mut follower = LogFixture::new(small_config());
        follower.truncate(Truncation::StartAt(5));
        follower.checkpoint();
        follower.replicate_from(&mut leader);
        let (path, len) = last_segment(&follower);
        let file = follower.disk.open(&path, OpenMode::Write).unwrap();
        file.set_len(len / 2).unwrap();
        if !is_short {
            // Fill the second half with zeros.
            file.set_len(len).unwrap();
        }
        let rebooted_disk = Arc::new(RealDisk::new(PathBuf::new()));
        let (mut follower, report) = follower.restart_on(rebooted_disk).unwrap();
        assert_eq!(report.truncated.map(|tail| (tail.end, tail.bytes > 0)), Some((0, true)));
        assert_eq!((follower.log.state().start(), follower.log.state().end()), (5, 5));
        follower.replicate_from(&mut leader);
        assert_eq!(follower.records(5), leader.records(5));
    }
}

#[test]
fn failed_roll_after_a_gap_does_not_block_records_in_the_gap() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("follower");
    // Every batch rolls a new segment.
    let config = LogConfig { compact: true, segment_bytes: 100, ..small_config() };
    let mut follower =
        LogFixture::on_disk(simulation.world(host).disk, PathBuf::from("/data"), config);
    let mut replicate = |offset| {
        let mut batch = LogFixture::batch(&["some value"], NOW_MS);
        (batch.base_offset, batch.leader_epoch) = (offset, 0);
        follower.log.admit_replica(&batch.finish(), now()).unwrap();
        follower.log.write(now()).map(|summary| summary.end)
    };
    assert_eq!(replicate(0).unwrap(), 1);
    simulation.disk(host).set_capacity(1);
    assert!(matches!(replicate(50), Err(AppendError::DiskFull { .. })));
    simulation.disk(host).set_capacity(1 << 20);
    // A new leader has compacted less, and still has offset 1.
    assert_eq!(replicate(1).unwrap(), 2);
    assert_eq!(replicate(50).unwrap(), 51);
    let (mut follower, _) = follower.kill().unwrap();
    let offsets: Vec<i64> = follower.records(0).iter().map(|(offset, _)| *offset).collect();
    assert_eq!(offsets, [0, 1, 50]);
}

#[test]
fn follower_returns_the_memory_of_a_catch_up() {
    let mut leader = LogFixture::new(LogConfig::default());
    for index in 0..1000 {
        leader.append(&LogFixture::batch(&["a"], NOW_MS).producer(1, 0, index));
    }
    leader.log.tail_mut().trim(0);
    let fetched = leader.read(0, 1 << 20).unwrap().concat();
    for uses_job in [false, true] {
        let mut follower = LogFixture::new(LogConfig::default());
        assert_eq!(follower.log.admit_replica(&fetched, now()).unwrap(), 1000);
        if uses_job {
            follower.log.write_job(0, now()).unwrap().run();
        }
        follower.log.write(now()).unwrap();
        let kept = follower.log.queue().memory_bytes();
        assert!(kept <= 2048, "{kept} bytes");
    }
}
