//! Bad luck of those who use a bucket. A step of a copy takes milliseconds, and objects are removed only a minute after
//! the others' faults have begun: chance alone would seldom meet the one, and never the other.
//!
//! ```text
//! segment ─► manifest ─► the pointer is asked for ─► files go     …     objects go
//!        ▲           ▲              ▲               ▲                       ▲
//! ```

use std::time::Duration;

use world::simulated::{BucketFaults, HostId, ResponseHold, SeededRng, Simulation};

use super::{Fault, FaultCounts, FaultKind, millis};
use crate::runner::System;

/// So long a fault waits for its step: a leader copies more often.
const STEP_TIMEOUT: Duration = Duration::from_millis(2500);
/// Who stands still or is cut off for so long leads no more.
const LEADERSHIP_LOSS_TIME: Duration = Duration::from_secs(4);
/// How long the bucket misbehaves after the clients' end: a grace, in which each leader looks through it.
const GC_FAULT_DURATION: Duration = Duration::from_secs(60);
/// A broker is killed within so much of that, or not at all.
const GC_KILL_TIMEOUT: Duration = Duration::from_secs(45);

const CRASH_AFTER_SEGMENT: &str = "crash_after_segment";
const CRASH_AFTER_MANIFEST: &str = "crash_after_manifest";
const CRASH_IN_COMMIT: &str = "crash_in_commit";
const CRASH_AFTER_COMMIT: &str = "crash_after_commit";
const CRASH_IN_GC: &str = "crash_in_collection";
const STALL_AFTER_SEGMENT: &str = "stall_after_segment";
const STALL_AFTER_MANIFEST: &str = "stall_after_manifest";

/// What is counted beside the kinds of faults: the steps that those have met, and what became of requests
/// ([`Simulation::bucket_mishaps`]).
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

/// A little of all that a store does wrong.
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

/// Has two of three faults that end a leadership wait until their host is amid a copy, and counts the step. The host
/// goes on when what is given is dropped.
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
    // Those of the first moment are about how a cluster is formed.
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
        // As long as the quorum takes, about.
        CRASH_IN_COMMIT => millis(1, 20),
        // Until the leader looks for what may leave its disk.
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

/// In half of the runs: the bucket misbehaves while the brokers tidy it up, and one of them is killed amid that.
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
