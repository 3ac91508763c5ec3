//! Appends whose write runs on another thread.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use storage::Truncation;

use crate::harness::{LogFixture, NOW_MS, filled_log, now, small_config};

fn queue(fixture: &mut LogFixture, sequence: i64) -> bool {
    let batch = LogFixture::batch(&["queued"], NOW_MS).producer(4, 0, sequence.try_into().unwrap());
    !fixture.admit(&batch).unwrap().is_duplicate
}

#[test]
fn batches_queued_during_a_job_follow_it_across_segments() {
    let mut fixture = LogFixture::new(small_config());
    assert!(queue(&mut fixture, 0));
    for next in 1..100 {
        let job = fixture.log.write_job(0, now()).unwrap();
        assert!(queue(&mut fixture, next));
        job.run();
        fixture.flush();
        assert_eq!(fixture.log.flush_progress().flushed_offset(), next - 1);
        assert_eq!(fixture.log.write(now()).unwrap().end, next);
    }
    let (mut fixture, _) = fixture.kill().unwrap();
    assert!(fixture.log.segments().len() > 1);
    assert_eq!(fixture.records(0).len(), 99);
    assert!(!queue(&mut fixture, 98) && queue(&mut fixture, 99));
}

#[test]
fn discarded_job_leaves_no_data_whenever_it_runs() {
    for (batches, runs_first) in (0..25).flat_map(|count| [(count, true), (count, false)]) {
        let mut fixture = filled_log(small_config(), batches);
        let end = fixture.log.state().end();
        queue(&mut fixture, end);
        let job = fixture.log.write_job(0, now()).unwrap();
        if runs_first {
            job.run();
        }
        fixture.log.discard_queued();
        job.run();
        let (mut fixture, _) = fixture.kill().unwrap();
        assert_eq!(fixture.log.state().end(), end);
        assert!(queue(&mut fixture, end));
    }
}

#[test]
fn a_late_job_does_not_recreate_a_deleted_partition() {
    let mut fixture = LogFixture::new(small_config());
    queue(&mut fixture, 0);
    let (job, partition_dir) =
        (fixture.log.write_job(usize::MAX, now()).unwrap(), fixture.partition_dir());
    fixture.log.delete(1).run().unwrap();
    job.run();
    assert!(!fixture.disk.exists(&partition_dir));
}

#[test]
fn a_job_rolls_a_log_with_or_without_queued_batches() {
    for queues_first in [true, false] {
        let mut fixture = filled_log(small_config(), 1);
        let end = fixture.log.state().end();
        fixture.log.segments_mut().request_roll();
        assert!(!queues_first || queue(&mut fixture, end));
        fixture.log.write_job(usize::MAX, now()).unwrap().run();
        assert!(queues_first || queue(&mut fixture, end));
        assert_eq!(fixture.log.write(now()).unwrap().rolled, 1);
        assert!(fixture.log.write_job(usize::MAX, now()).is_none());
        fixture.log.write(now()).unwrap();
        let (fixture, _) = fixture.kill().unwrap();
        assert!(fixture.log.has_segment_at(end));
        assert_eq!(fixture.log.state().end(), end + 1);
    }
}

#[test]
fn a_log_starts_no_other_work_during_a_truncation_job() {
    let mut fixture = LogFixture::new(small_config());
    for sequence in 0..60 {
        queue(&mut fixture, sequence);
    }
    fixture.log.write(now()).unwrap();
    let outcome = fixture.log.truncate_job(Truncation::To(7)).run();
    fixture.log.segments_mut().request_roll();
    assert!(fixture.log.flush_job().is_none() && fixture.log.write_job(0, now()).is_none());
    fixture.log.complete_truncation(outcome).unwrap();
    assert!(!queue(&mut fixture, 6) && queue(&mut fixture, 7));
    fixture.log.write(now()).unwrap();
    fixture.flush();
    assert_eq!(fixture.kill().unwrap().0.records(0).len(), 8);
}
