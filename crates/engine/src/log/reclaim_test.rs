//! Tests of the order in which space is freed, and of when writes wait.

use proptest::prelude::*;

use super::*;

const LIMIT: u64 = 1000;
const SEGMENT_BYTES: u64 = 30;

/// Returns a log with one uploaded segment of ten records for each write time.
fn log(written_ms: &[i64], closed_bytes: u64, active_bytes: u64) -> TieredLog {
    let segment = |(index, written_ms): (i64, &i64)| SegmentInfo {
        base: index * 10,
        end: index * 10 + 10,
        size: SEGMENT_BYTES,
        oldest_ms: 0,
        newest_ms: 0,
        written_ms: *written_ms,
    };
    TieredLog { uploaded: (0..).zip(written_ms).map(segment).collect(), closed_bytes, active_bytes }
}

fn disk(used: u64) -> DiskUsage {
    DiskUsage { used, limit: Some(LIMIT), ..DiskUsage::default() }
}

#[test]
fn cache_and_scheduled_deletions_go_before_the_oldest_segments() {
    let logs = [log(&[1, 5, 6], 0, 0), log(&[2, 3, 9], 0, 0)];
    let check = |disk| {
        let plan = plan(&disk, &logs, true);
        (plan.is_under_pressure, Vec::from_iter(plan.deletions))
    };
    assert_eq!(check(disk(800)), (false, vec![]));
    assert_eq!(check(DiskUsage { cache: 100, ..disk(800) }), (true, vec![]));
    assert_eq!(check(DiskUsage { deleting: 50, ..disk(840) }), (true, vec![]));
    assert_eq!(check(disk(840)), (true, vec![(0, 10), (1, 20)]));
    let volume = DiskUsage { limit: None, available: Some(160), ..disk(840) };
    assert_eq!(check(volume), check(disk(840)));
    assert_eq!(check(DiskUsage { limit: None, ..disk(840) }), (false, vec![]));
}

#[test]
fn active_segments_share_the_space_that_other_topics_leave() {
    let logs = [log(&[], 0, 20), log(&[], 0, 50), log(&[], 0, 30)];
    assert!(plan(&disk(100), &logs, true).rolls.is_empty());
    assert_eq!(plan(&disk(200), &logs, true).rolls, [1]);
    assert_eq!(plan(&disk(800), &logs, true).rolls, [1, 2]);
}

#[test]
fn writes_wait_for_a_slow_bucket_but_not_for_a_failing_one() {
    let logs = [log(&[], 940, 10)];
    let slow = plan(&disk(950), &logs, true);
    assert_eq!((slow.throttle_at, slow.pause_at), (Some(0), Some(900)));
    let failing = plan(&disk(950), &logs, false);
    assert_eq!((failing.throttle_at, failing.pause_at), (None, Some(995)));
    assert_eq!(plan(&disk(995), &logs, false).pause_at, None);
}

proptest! {
    #[test]
    fn plan_frees_enough_and_never_waits_in_vain(
        logs in prop::collection::vec((prop::collection::vec(0..9i64, 0..9), 0..200u64, 0..200u64), 0..5),
        untiered in 0..1100u64,
        deleting in 0..100u64,
        are_uploads_working: bool,
    ) {
        let logs: Vec<_> = logs.iter().map(|(ms, closed, active)| log(ms, *closed, *active)).collect();
        let uploaded: u64 = logs.iter().map(TieredLog::uploaded_bytes).sum();
        let backlog: u64 = logs.iter().map(|it| it.closed_bytes + it.active_bytes).sum();
        let retained = untiered + uploaded + backlog;
        let disk = DiskUsage { deleting, ..disk(retained + deleting) };
        let plan = plan(&disk, &logs, are_uploads_working);
        let freed: u64 = plan.deletions.values().map(|end| end.unsigned_abs() / 10 * SEGMENT_BYTES).sum();
        prop_assert!(freed <= uploaded);
        prop_assert!(retained - freed <= 800 || freed == uploaded);
        prop_assert!(freed == 0 || plan.is_under_pressure && retained - freed + SEGMENT_BYTES > 750);
        if let Some(pause_at) = plan.pause_at.filter(|at| disk.used >= *at) {
            // Carrying out this plan and the following ones ends the pause.
            let unrolled = (0..logs.len()).filter(|it| !plan.rolls.contains(it));
            let unrolled: u64 = unrolled.map(|it| logs[it].active_bytes).sum();
            let remaining = untiered + if are_uploads_working { unrolled } else { backlog };
            prop_assert!(plan.is_under_pressure && remaining.max(800) < pause_at && pause_at < LIMIT);
        }
    }
}

#[test]
fn deleted_topics_are_purged_late_but_before_writes_wait() {
    for purgeable in [1, 30, 400, 850] {
        for used in 850..=LIMIT {
            let plan = plan(&DiskUsage { purgeable, ..disk(used) }, &[], true);
            assert!(plan.purge_bytes == 0 || used >= LIMIT / 10 * 9);
            assert!(plan.purge_bytes > 0 || used < plan.pause_at.unwrap_or(LIMIT));
        }
    }
}

#[test]
fn small_topics_are_purged_only_if_they_add_up() {
    let disk = DiskUsage { limit: Some(1_000_000), ..DiskUsage::default() };
    assert_eq!(purge_bytes_min(&disk, vec![83]), u64::MAX);
    assert_eq!(purge_bytes_min(&disk, vec![50_000, 83]), 50_000);
    assert_eq!(purge_bytes_min(&disk, vec![83; 100]), 83);
}
