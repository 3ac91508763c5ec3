//! What a follower makes of what its leader sends.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::path::PathBuf;
use std::sync::Arc;

use crate::harness::{House, NOW_MS, last_log, now, small};
use engine::LeaderEpoch;
use engine::log::LogConfig;
use storage::AppendError;
use world::OpenMode;
use world::real::RealDisk;
use world::simulated::{Simulation, SimulationOptions};

#[test]
fn a_follower_takes_what_its_leader_wrote_and_refuses_a_gap() {
    let mut leader = House::new(small());
    let mut follower = House::new(small());
    for index in 0..30 {
        leader.append(&House::batch(&["a"], NOW_MS).producer(1, 0, index));
    }
    let bytes = |leader: &mut House, from| {
        let pieces = leader.read(from, 700).unwrap();
        pieces.concat()
    };
    while follower.log.state().end() < 30 {
        let from = follower.log.state().end();
        let bytes = bytes(&mut leader, from);
        follower.log.admit_replica(&bytes[..bytes.len() - 1], now()).unwrap();
        let cut = bytes.len();
        follower.log.write(now()).unwrap();
        assert!(cut > 0);
        if follower.log.state().end() == from {
            follower.log.admit_replica(&bytes, now()).unwrap();
            follower.log.write(now()).unwrap();
        }
    }
    assert_eq!(follower.records(0), leader.records(0));
    assert_eq!(follower.log.producers(), leader.log.producers());
    let old = bytes(&mut leader, 3);
    let error = follower.log.admit_replica(&old, now()).unwrap_err();
    assert!(matches!(error, AppendError::NotContiguous { expected: 30, .. }));
}

#[test]
fn a_leader_that_wrote_nothing_takes_what_others_wrote_under_older_epochs() {
    let mut leader = House::new(small());
    leader.append(&House::batch(&["a"], NOW_MS));
    let bytes = leader.read(0, 700).unwrap().concat();
    let mut follower = House::new(small());
    follower.log.assign_epoch(LeaderEpoch(9), 0);
    assert_eq!(follower.log.latest_epoch(), None, "it has no records");
    follower.log.admit_replica(&bytes, now()).unwrap();
    follower.log.write(now()).unwrap();
    assert_eq!(follower.log.latest_epoch(), leader.log.latest_epoch());
    assert_eq!(follower.log.epochs(), leader.log.epochs());
}

/// Records are deleted up to any offset, and batches are sent whole.
#[test]
fn a_log_that_starts_within_a_batch_is_copied() {
    for is_cut in [false, true] {
        let mut leader = House::new(small());
        leader.append(&House::batch(&["a"; 10], NOW_MS).producer(1, 0, 0));
        leader.append(&House::batch(&["b"], NOW_MS).producer(1, 0, 10));
        let mut follower = House::new(small());
        if is_cut {
            follower.follow(&mut leader);
            follower.log.advance_start(5);
            assert_eq!(follower.log.truncate_to(7).unwrap(), 5, "the batch goes whole");
        } else {
            follower.log.truncate_fully_and_start_at(5).unwrap();
        }
        follower.checkpoint();
        leader.log.advance_start(5);
        follower.follow(&mut leader);
        let check = |follower: &mut House| {
            assert_eq!(follower.log.state(), leader.log.state());
            assert_eq!(follower.log.epochs(), leader.log.epochs());
            assert_eq!(follower.log.producers(), leader.log.producers());
            assert_eq!((follower.records(5).len(), follower.log.segment_count()), (6, 1));
        };
        check(&mut follower);
        // Before a checkpoint tells of what was copied.
        let (mut follower, recovered) = follower.kill().unwrap();
        follower.log.advance_high_watermark(11);
        check(&mut follower);
        assert_eq!((recovered.truncated, recovered.missing), (None, 0));
        let (mut follower, _) = follower.close();
        check(&mut follower);
    }
}

/// Its checkpoint says that all below the start is on disk, and the batch came later.
#[test]
fn a_torn_batch_within_which_a_log_starts_is_copied_again() {
    for is_short in [false, true] {
        let mut leader = House::new(small());
        leader.append(&House::batch(&["a"; 10], NOW_MS));
        let mut follower = House::new(small());
        follower.log.truncate_fully_and_start_at(5).unwrap();
        follower.checkpoint();
        follower.follow(&mut leader);
        let (path, len) = last_log(&follower);
        let file = follower.disk.open(&path, OpenMode::Write).unwrap();
        file.set_len(len / 2).unwrap();
        if !is_short {
            // The other half is zeros.
            file.set_len(len).unwrap();
        }
        let another_boot = Arc::new(RealDisk::new(PathBuf::new()));
        let (mut follower, recovered) = follower.restart_on(another_boot).unwrap();
        assert_eq!(recovered.truncated.map(|cut| (cut.end, cut.bytes > 0)), Some((0, true)));
        assert_eq!((follower.log.state().start(), follower.log.state().end()), (5, 5));
        follower.follow(&mut leader);
        assert_eq!(follower.records(5), leader.records(5));
    }
}

#[test]
fn a_segment_that_found_no_room_behind_a_gap_is_not_in_the_way_of_who_has_the_records() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("follower");
    // Each batch begins a segment.
    let config = LogConfig { compact: true, segment_bytes: 100, ..small() };
    let mut follower = House::on(simulation.world(host).disk, PathBuf::from("/data"), config);
    let mut take = |offset| {
        let mut batch = House::batch(&["some value"], NOW_MS);
        (batch.base_offset, batch.leader_epoch) = (offset, 0);
        follower.log.admit_replica(&batch.finish(), now()).unwrap();
        follower.log.write(now()).map(|written| written.end)
    };
    assert_eq!(take(0).unwrap(), 1);
    simulation.disk(host).set_capacity(1);
    assert!(matches!(take(50), Err(AppendError::DiskFull { .. })));
    simulation.disk(host).set_capacity(1 << 20);
    // Another leader has compacted less.
    assert_eq!(take(1).unwrap(), 2);
    assert_eq!(take(50).unwrap(), 51);
    let (mut follower, _) = follower.kill().unwrap();
    let offsets: Vec<i64> = follower.records(0).iter().map(|(offset, _)| *offset).collect();
    assert_eq!(offsets, [0, 1, 50]);
}
