//! Tests of the scheduler against models of disks.

use proptest::prelude::*;

use super::*;

const MIB: f64 = (1 << 20) as f64;
const STEP: Duration = Duration::from_millis(1);
const REQUEST_BYTES: u64 = 256 << 10;
/// Each kind of heavy work has this much at the disk, or waiting for its turn.
const WINDOW_BYTES: u64 = 16 * REQUEST_BYTES;
const SYNC_TIME: Duration = Duration::from_millis(1);
/// The first part of a run, which is not measured.
const SETTLING: Duration = Duration::from_secs(10);
const MEASURED: Duration = Duration::from_secs(60);

/// A disk that serves requests in the order of their arrival, with heavy work that would use all of it.
struct Load {
    /// In MiB per second.
    disk_rate: f64,
    heavy: Vec<Work>,
    has_live_traffic: bool,
    is_filling: bool,
    /// A delay of every sync that has another cause.
    other_delay: Duration,
}

struct Outcome {
    /// The MiB per second of each kind of heavy work.
    rates: Vec<f64>,
    sync_p99: Duration,
}

impl Load {
    fn new(disk_rate: f64, heavy: &[Work]) -> Self {
        Self {
            disk_rate,
            heavy: heavy.to_vec(),
            has_live_traffic: true,
            is_filling: false,
            other_delay: Duration::ZERO,
        }
    }

    fn run(&self) -> Outcome {
        let mut scheduler = Scheduler::default();
        scheduler.set_filling(self.is_filling);
        let request_time = Duration::from_secs_f64(REQUEST_BYTES as f64 / MIB / self.disk_rate);
        let mut windows =
            vec![vec![Request::Done; (WINDOW_BYTES / REQUEST_BYTES) as usize]; self.heavy.len()];
        let mut bytes = vec![0; self.heavy.len()];
        let mut syncs = Vec::new();
        let mut running_sync: Option<(Duration, Duration)> = None;
        let mut disk_free_at = Duration::ZERO;
        let mut now = Duration::ZERO;
        while now < SETTLING + MEASURED {
            for (index, window) in windows.iter_mut().enumerate() {
                for request in window {
                    if matches!(*request, Request::AtDiskUntil(end) if end <= now) {
                        bytes[index] += if now >= SETTLING { REQUEST_BYTES } else { 0 };
                        *request = Request::Done;
                    }
                    if matches!(request, Request::Done) {
                        let start = scheduler.reserve(self.heavy[index], REQUEST_BYTES, now);
                        *request = Request::WaitsUntil(start);
                    }
                    if matches!(*request, Request::WaitsUntil(start) if start <= now) {
                        disk_free_at = disk_free_at.max(now) + request_time;
                        *request = Request::AtDiskUntil(disk_free_at);
                    }
                }
            }
            if let Some((start, end)) = running_sync.take_if(|(_, end)| *end <= now) {
                scheduler.record_journal_sync(end - start, now);
                syncs.extend((now >= SETTLING).then_some(end - start));
            }
            if self.has_live_traffic && running_sync.is_none() {
                running_sync = Some((now, disk_free_at.max(now) + SYNC_TIME + self.other_delay));
            }
            now += STEP;
        }
        Outcome {
            rates: bytes.iter().map(|it| *it as f64 / MIB / MEASURED.as_secs_f64()).collect(),
            sync_p99: time_weighted_p99(syncs),
        }
    }
}

#[derive(Clone, Copy)]
enum Request {
    WaitsUntil(Duration),
    AtDiskUntil(Duration),
    Done,
}

/// Returns the duration that the syncs of 99% of the time do not exceed. Appends arrive evenly, so long syncs have more.
fn time_weighted_p99(mut syncs: Vec<Duration>) -> Duration {
    syncs.sort();
    let mut remaining = syncs.iter().sum::<Duration>().mul_f64(0.99);
    let reached = |sync: &Duration| {
        remaining = remaining.saturating_sub(*sync);
        remaining.is_zero()
    };
    syncs.into_iter().find(reached).unwrap_or_default()
}

#[test]
fn heavy_work_gets_most_of_any_disk_and_syncs_stay_fast() {
    for disk_rate in [60.0, 125.0] {
        for work in [Work::BulkWrite, Work::CatchUp, Work::ColdRead, Work::Compaction] {
            let Outcome { rates, sync_p99 } = Load::new(disk_rate, &[work]).run();
            let case = format!("{work:?} on {disk_rate} MiB/s: {rates:?}, {sync_p99:?}");
            assert!(rates[0] >= 0.85 * disk_rate, "{case}");
            let unscheduled = Duration::from_secs_f64(WINDOW_BYTES as f64 / MIB / disk_rate);
            assert!(sync_p99 <= unscheduled * 2 / 3, "{case}");
        }
    }
}

#[test]
fn nothing_is_limited_without_live_traffic() {
    for work in Work::ALL {
        let Outcome { rates, .. } =
            Load { has_live_traffic: false, ..Load::new(1000.0, &[work]) }.run();
        assert!(rates[0] > 990.0, "{work:?}: {rates:?}");
    }
}

#[test]
fn more_important_work_gets_more_and_none_starves() {
    let heavy = [Work::BulkWrite, Work::CatchUp, Work::ColdRead, Work::Deletion];
    for first in 0..heavy.len() - 1 {
        let Outcome { rates, .. } = Load::new(250.0, &heavy[first..]).run();
        for (work, rate) in heavy[first..].iter().zip(&rates).skip(1) {
            assert!(rates[0] > 2.0 * rate, "{work:?} in {rates:?}");
            assert!(*rate >= 0.95 * work.rate_min(0.0) / MIB, "{work:?} in {rates:?}");
        }
    }
}

#[test]
fn filling_disk_frees_space_at_full_speed() {
    let load = Load::new(250.0, &[Work::BulkWrite, Work::Deletion]);
    let usual = load.run().rates[1];
    let filling = Load { is_filling: true, ..load }.run().rates[1];
    assert!(usual < 60.0 && filling > 120.0, "{usual} and {filling} MiB/s");
}

#[test]
fn syncs_that_are_always_slow_do_not_hold_work_back() {
    for work in [Work::BulkWrite, Work::Compaction] {
        let load = Load { other_delay: Duration::from_millis(40), ..Load::new(250.0, &[work]) };
        let Outcome { rates, .. } = load.run();
        assert!(rates[0] > 0.7 * 250.0, "{work:?}: {rates:?}");
    }
}

#[test]
fn journal_syncs_are_limited_to_the_requests_that_the_disk_allows() {
    const SLICE: Duration = Duration::from_millis(100);
    const SYNCS_PER_SLICE: u32 = 100;
    let mut scheduler = Scheduler::default();
    let mut now = Duration::ZERO;
    let mut slice_end = SLICE;
    let mut syncs_in_slice = 0;
    let mut syncs = Vec::new();
    while now < SETTLING + MEASURED {
        let start = scheduler.reserve_journal_sync(now);
        now = if syncs_in_slice < SYNCS_PER_SLICE { start } else { start.max(slice_end) };
        if now >= slice_end {
            slice_end = now + SLICE;
            syncs_in_slice = 0;
        }
        syncs_in_slice += 1;
        now += SYNC_TIME / 4;
        scheduler.record_journal_sync(now - start, now);
        syncs.extend((now >= SETTLING).then_some(now - start));
    }
    let rate = syncs.len() as f64 / MEASURED.as_secs_f64();
    let waited: Duration = syncs.into_iter().filter(|it| *it > SYNC_TIME).sum();
    assert!(rate > 850.0, "{rate} syncs per second");
    assert!(waited < MEASURED / 10, "{waited:?}, where three quarters of the time would be usual");
}

#[test]
fn shards_share_the_next_sync_of_the_journal() {
    let mut scheduler = Scheduler::default();
    scheduler.journal_syncs.set_limit(JOURNAL_SYNCS_MIN);
    let now = ROUND / 2;
    let last = (0..16).map(|_| scheduler.reserve_journal_sync(now)).max().unwrap();
    assert!(last > now && last < now + Duration::from_millis(5), "{last:?}");
}

#[test]
fn work_at_its_lowest_rate_keeps_its_rank() {
    let mut scheduler = Scheduler::default();
    scheduler.lanes[Work::BulkWrite as usize].set_limit(Work::BulkWrite.rate_min(0.0));
    scheduler.reserve(Work::BulkWrite, REQUEST_BYTES, Duration::ZERO);
    assert!(scheduler.reserve(Work::BulkWrite, REQUEST_BYTES, Duration::ZERO) > Duration::ZERO);
    scheduler.reserve(Work::ColdRead, 40 << 20, Duration::ZERO);
    scheduler.record_journal_sync(ROUND / 2, ROUND);
    assert_eq!(scheduler.limit(Work::ColdRead, ROUND), Some(100 << 20));
}

#[test]
fn sync_is_stalled_while_it_runs_too_long() {
    let mut scheduler = Scheduler::default();
    assert!(!scheduler.is_stalled(ROUND));
    scheduler.begin_journal_sync(ROUND);
    assert!(!scheduler.is_stalled(ROUND + SYNC_TOLERANCE));
    assert!(scheduler.is_stalled(2 * ROUND));
    scheduler.record_journal_sync(ROUND, 2 * ROUND);
    assert!(!scheduler.is_stalled(3 * ROUND));
}

#[test]
fn bulk_writes_alone_limit_only_deletion() {
    let mut scheduler = Scheduler::default();
    scheduler.lanes[Work::Deletion as usize].set_limit(MIB);
    scheduler.record_bulk_sync(SYNC_TIME, ROUND);
    let limits = [Work::Deletion, Work::Compaction].map(|work| scheduler.limit(work, ROUND));
    assert_eq!(limits, [Some(128 << 20), None]);
}

#[test]
fn deletion_after_a_burst_of_writes_starts_slowly() {
    let mut scheduler = Scheduler::default();
    scheduler.record_appends(200 << 20);
    scheduler.record_journal_sync(SYNC_TIME, ROUND);
    assert_eq!(scheduler.limit(Work::Deletion, ROUND), Some(1250 << 20));
    scheduler.record_journal_sync(SYNC_TIME, 2 * ROUND);
    assert_eq!(scheduler.limit(Work::Deletion, 2 * ROUND), Some(128 << 20));
}

#[test]
fn limits_end_with_the_live_traffic() {
    let mut scheduler = Scheduler::default();
    scheduler.record_journal_sync(SYNC_TIME, ROUND);
    assert!(scheduler.limit(Work::Deletion, ROUND).is_some());
    assert_eq!(scheduler.limit(Work::BulkWrite, ROUND), None, "no sync was late");
    assert_eq!(scheduler.limit(Work::Deletion, ROUND + PROTECTION), None);
}

proptest! {
    #[test]
    fn no_work_waits_long_or_falls_below_its_lowest_rate(
        steps in prop::collection::vec((0..4u8, 0..Work::ALL.len(), 0..1u64 << 32, 0..3_000_000u64), 1..300),
    ) {
        let mut scheduler = Scheduler::default();
        let mut now = Duration::ZERO;
        for (kind, index, bytes, micros) in steps {
            let work = Work::ALL[index];
            let duration = Duration::from_micros(micros);
            match kind {
                0 => scheduler.record_journal_sync(duration, now),
                1 => scheduler.settle(work, bytes, micros, now),
                2 => now += duration / 10,
                _ => {
                    let start = scheduler.reserve(work, bytes, now);
                    prop_assert!((now..=now + Duration::from_secs(2)).contains(&start));
                }
            }
            let limit = scheduler.limit(work, now).unwrap_or(u64::MAX);
            prop_assert!(limit as f64 >= work.rate_min(0.0));
        }
    }
}
