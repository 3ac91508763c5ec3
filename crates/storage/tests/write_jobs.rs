//! Appends whose write runs on another thread.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use storage::Truncation;

use crate::harness::{House, NOW_MS, filled, now, small};

fn queue(house: &mut House, sequence: i64) -> bool {
    let batch = House::batch(&["queued"], NOW_MS).producer(4, 0, sequence.try_into().unwrap());
    !house.admit(&batch).unwrap().is_duplicate
}

#[test]
fn batches_queued_during_a_job_follow_it_across_segments() {
    let mut house = House::new(small());
    assert!(queue(&mut house, 0));
    for next in 1..100 {
        let job = house.log.write_job(0, now()).unwrap();
        assert!(queue(&mut house, next));
        job.run();
        house.flush();
        assert_eq!(house.log.flushed_offset(), next - 1);
        assert_eq!(house.log.write(now()).unwrap().end, next);
    }
    let (mut house, _) = house.kill().unwrap();
    assert!(house.log.segment_count() > 1);
    assert_eq!(house.records(0).len(), 99);
    assert!(!queue(&mut house, 98) && queue(&mut house, 99));
}

#[test]
fn a_forgotten_job_leaves_nothing_whenever_it_runs() {
    for (batches, runs_first) in (0..25).flat_map(|count| [(count, true), (count, false)]) {
        let mut house = filled(small(), batches);
        let end = house.log.state().end();
        queue(&mut house, end);
        let job = house.log.write_job(0, now()).unwrap();
        if runs_first {
            job.run();
        }
        house.log.forget_queued();
        job.run();
        let (mut house, _) = house.kill().unwrap();
        assert_eq!(house.log.state().end(), end);
        assert!(queue(&mut house, end));
    }
}

#[test]
fn a_late_job_does_not_recreate_a_deleted_partition() {
    let mut house = House::new(small());
    queue(&mut house, 0);
    let (job, folder) = (house.log.write_job(usize::MAX, now()).unwrap(), house.folder());
    house.log.delete(1).run().unwrap();
    job.run();
    assert!(!house.disk.exists(&folder));
}

#[test]
fn a_job_rolls_a_log_with_or_without_queued_batches() {
    for queues_first in [true, false] {
        let mut house = filled(small(), 1);
        let end = house.log.state().end();
        house.log.request_roll();
        assert!(!queues_first || queue(&mut house, end));
        house.log.write_job(usize::MAX, now()).unwrap().run();
        assert!(queues_first || queue(&mut house, end));
        assert_eq!(house.log.write(now()).unwrap().rolled, 1);
        assert!(house.log.write_job(usize::MAX, now()).is_none());
        house.log.write(now()).unwrap();
        let (house, _) = house.kill().unwrap();
        assert!(house.log.has_segment_at(end));
        assert_eq!(house.log.state().end(), end + 1);
    }
}

#[test]
fn a_log_starts_no_other_work_during_a_truncation_job() {
    let mut house = House::new(small());
    for sequence in 0..60 {
        queue(&mut house, sequence);
    }
    house.log.write(now()).unwrap();
    let ticket = house.log.truncate_job(Truncation::To(7)).run();
    house.log.request_roll();
    assert!(house.log.flush_job().is_none() && house.log.write_job(0, now()).is_none());
    house.log.truncated(ticket).unwrap();
    assert!(!queue(&mut house, 6) && queue(&mut house, 7));
    house.log.write(now()).unwrap();
    house.flush();
    assert_eq!(house.kill().unwrap().0.records(0).len(), 8);
}
