//! Faults aimed at tiered storage.
//!
//! A step of an upload takes milliseconds, and objects are deleted only a minute after the other
//! faults have started. Random faults would rarely hit the former and never the latter, so they are
//! timed to each of these points:
//!
//! 1. after the segment is uploaded
//! 2. after the manifest is uploaded
//! 3. while the manifest pointer is being committed
//! 4. after the commit, before local segments are deleted
//! 5. while objects are deleted from the bucket

use std::time::Duration;

use world::simulated::{BucketFaults, HostId, ResponseHold, SeededRng, Simulation};

use super::{Fault, FaultCounts, FaultKind, millis};
use crate::runner::System;

/// How long a fault waits for its upload step. A leader uploads more often than this.
const STEP_TIMEOUT: Duration = Duration::from_millis(2500);
/// A broker that is suspended or isolated for this long loses its leadership.
const LEADERSHIP_LOSS_TIME: Duration = Duration::from_secs(4);
/// How long the bucket keeps failing after the clients have stopped: one grace period, in which
/// each leader scans it.
const GC_FAULT_DURATION: Duration = Duration::from_secs(60);
/// How long to wait for a deletion during which to kill a broker.
const GC_KILL_TIMEOUT: Duration = Duration::from_secs(45);

const CRASH_AFTER_SEGMENT: &str = "crash_after_segment";
const CRASH_AFTER_MANIFEST: &str = "crash_after_manifest";
const CRASH_IN_COMMIT: &str = "crash_in_commit";
const CRASH_AFTER_COMMIT: &str = "crash_after_commit";
const CRASH_IN_GC: &str = "crash_in_collection";
const STALL_AFTER_SEGMENT: &str = "stall_after_segment";
const STALL_AFTER_MANIFEST: &str = "stall_after_manifest";

/// The events counted in addition to the fault kinds: the upload steps that faults have hit, and
/// the outcomes of requests ([`Simulation::bucket_fault_counts`]).
pub const BUCKET_FAULTS: [&str; 11] = [
    CRASH_AFTER_SEGMENT,
    CRASH_AFTER_MANIFEST,
    CRASH_IN_COMMIT,
    CRASH_AFTER_COMMIT,
    CRASH_IN_GC,
    STALL_AFTER_SEGMENT,
    STALL_AFTER_MANIFEST,
    "request_refused",
    "answer_lost",
    "late_success",
    "stale_list",
];

/// Returns a mild mix of all bucket faults.
pub(super) fn flaky() -> BucketFaults {
    let defaults = BucketFaults::default();
    BucketFaults {
        refused: 100,
        response_lost: 100,
        delayed_write: 200,
        stale_list: 500,
        ..defaults
    }
}

/// Delays two thirds of the faults that end a leadership until their host reaches an upload step,
/// and counts that step. The host continues when the returned hold is dropped.
pub(super) async fn wait_for_upload_step(
    simulation: &Simulation,
    fault: &Fault,
    host: HostId,
    fault_counts: &mut FaultCounts,
) -> Option<ResponseHold> {
    let steps: &[&'static str] = match fault.kind {
        FaultKind::Kill | FaultKind::PowerLoss | FaultKind::KillAll | FaultKind::PowerLossAll => {
            &[CRASH_AFTER_SEGMENT, CRASH_AFTER_MANIFEST, CRASH_IN_COMMIT, CRASH_AFTER_COMMIT]
        }
        FaultKind::Pause | FaultKind::Isolate if fault.duration >= LEADERSHIP_LOSS_TIME => {
            &[STALL_AFTER_SEGMENT, STALL_AFTER_MANIFEST]
        }
        _ => return None,
    };
    let mut rng = SeededRng::new(fault.param, &["aim"]);
    // Faults at time zero target cluster formation and must not be delayed.
    if fault.at.is_zero() || rng.chance(1, 3) {
        return None;
    }
    let step = steps[rng.index(steps.len())];
    let matches_step: fn(&str) -> bool = match step {
        CRASH_AFTER_SEGMENT | STALL_AFTER_SEGMENT => |request| is_put(request, ".segment "),
        _ => |request| is_put(request, ".manifest "),
    };
    let hold = simulation.hold_bucket_response(host, matches_step, STEP_TIMEOUT).await?;
    *fault_counts.entry(step).or_default() += 1;
    let delay = match step {
        // Roughly the duration of a quorum commit.
        CRASH_IN_COMMIT => millis(1, 20),
        // Up to the leader's next local retention check.
        CRASH_AFTER_COMMIT => millis(20, 1000),
        _ => return Some(hold),
    };
    drop(hold);
    simulation.sleep(rng.duration(&delay)).await;
    None
}

fn is_put(request: &str, suffix: &str) -> bool {
    request.starts_with("put ") && request.contains(suffix)
}

/// In half of the runs, makes the bucket flaky during garbage collection, and kills one broker in
/// the middle of a deletion.
pub async fn inject_gc_faults(
    simulation: &Simulation,
    system: &impl System,
    hosts: &[HostId],
    fault_counts: &mut FaultCounts,
) {
    let mut rng = simulation.random("collection");
    if rng.chance(1, 2) {
        return;
    }
    system.stop_clients(simulation);
    let end = simulation.elapsed() + GC_FAULT_DURATION;
    simulation.set_bucket_faults(flaky());
    let host = hosts[rng.index(hosts.len())];
    let is_delete = |request: &str| request.starts_with("delete ");
    if let Some(hold) = simulation.hold_bucket_response(host, is_delete, GC_KILL_TIMEOUT).await {
        simulation.kill(host);
        drop(hold);
        *fault_counts.entry(CRASH_IN_GC).or_default() += 1;
        simulation.sleep(rng.duration(&millis(10, 5000))).await;
        system.start(simulation, host);
    }
    simulation.sleep(end.saturating_sub(simulation.elapsed())).await;
    simulation.set_bucket_faults(BucketFaults::default());
}
