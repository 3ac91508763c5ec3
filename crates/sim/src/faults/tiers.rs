//! Bad luck of those who use a bucket. A step of a copy takes milliseconds, and objects are removed only a minute after
//! the others' faults have begun: chance alone would seldom meet the one, and never the other.
//!
//! ```text
//! segment ─► manifest ─► the pointer is asked for ─► files go     …     objects go
//!        ▲           ▲              ▲               ▲                       ▲
//! ```

use std::time::Duration;

use world::simulated::{BucketFaults, Held, HostId, Random, Simulation};

use super::{Fault, FaultKind, Struck, millis};
use crate::storm::System;

/// So long a fault waits for its step: a leader copies more often.
const AIM: Duration = Duration::from_millis(2500);
/// Who stands still or is cut off for so long leads no more.
const DEPOSED: Duration = Duration::from_secs(4);
/// How long the bucket misbehaves after the clients' end: a grace, in which each leader looks through it.
const AFTERMATH: Duration = Duration::from_secs(60);
/// A broker is killed within so much of that, or not at all.
const AFTERMATH_KILL: Duration = Duration::from_secs(45);

const CRASH_AFTER_SEGMENT: &str = "crash_after_segment";
const CRASH_AFTER_MANIFEST: &str = "crash_after_manifest";
const CRASH_IN_COMMIT: &str = "crash_in_commit";
const CRASH_AFTER_COMMIT: &str = "crash_after_commit";
const CRASH_IN_COLLECTION: &str = "crash_in_collection";
const STALL_AFTER_SEGMENT: &str = "stall_after_segment";
const STALL_AFTER_MANIFEST: &str = "stall_after_manifest";

/// What is counted beside the kinds of faults: the steps that those have met, and what became of requests
/// ([`Simulation::bucket_mishaps`]).
pub const MISHAPS: [&str; 11] = [
    CRASH_AFTER_SEGMENT,
    CRASH_AFTER_MANIFEST,
    CRASH_IN_COMMIT,
    CRASH_AFTER_COMMIT,
    CRASH_IN_COLLECTION,
    STALL_AFTER_SEGMENT,
    STALL_AFTER_MANIFEST,
    "request_refused",
    "answer_lost",
    "late_success",
    "stale_list",
];

/// A little of all that a store does wrong.
pub(super) fn flaky() -> BucketFaults {
    let usual = BucketFaults::default();
    BucketFaults { refused: 100, answer_lost: 100, late: 200, stale_list: 500, ..usual }
}

/// Has two of three faults that end a leadership wait until their host is amid a copy, and counts the step. The host
/// goes on when what is given is dropped.
pub(super) async fn aim(
    simulation: &Simulation,
    fault: &Fault,
    host: HostId,
    struck: &mut Struck,
) -> Option<Held> {
    let steps: &[&'static str] = match fault.kind {
        FaultKind::Kill | FaultKind::PowerLoss | FaultKind::KillAll | FaultKind::PowerLossAll => {
            &[CRASH_AFTER_SEGMENT, CRASH_AFTER_MANIFEST, CRASH_IN_COMMIT, CRASH_AFTER_COMMIT]
        }
        FaultKind::Pause | FaultKind::Isolate if fault.lasts >= DEPOSED => {
            &[STALL_AFTER_SEGMENT, STALL_AFTER_MANIFEST]
        }
        _ => return None,
    };
    let mut random = Random::new(fault.detail, &["aim"]);
    // Those of the first moment are about how a cluster is formed.
    if fault.at.is_zero() || random.chance(1, 3) {
        return None;
    }
    let step = steps[random.index(steps.len())];
    let is_it: fn(&str) -> bool = match step {
        CRASH_AFTER_SEGMENT | STALL_AFTER_SEGMENT => |what| is_put(what, ".segment "),
        _ => |what| is_put(what, ".manifest "),
    };
    let held = simulation.hold_at_bucket(host, is_it, AIM).await?;
    *struck.entry(step).or_default() += 1;
    let later = match step {
        // As long as the quorum takes, about.
        CRASH_IN_COMMIT => millis(1, 20),
        // Until the leader looks for what may leave its disk.
        CRASH_AFTER_COMMIT => millis(20, 1000),
        _ => return Some(held),
    };
    drop(held);
    simulation.sleep(random.duration(&later)).await;
    None
}

fn is_put(what: &str, ending: &str) -> bool {
    what.starts_with("put ") && what.contains(ending)
}

/// In half of the runs: the bucket misbehaves while the brokers tidy it up, and one of them is killed amid that.
pub async fn harm_collection(
    simulation: &Simulation,
    system: &impl System,
    hosts: &[HostId],
    struck: &mut Struck,
) {
    let mut random = simulation.random("collection");
    if random.chance(1, 2) {
        return;
    }
    system.stop_clients(simulation);
    let ends = simulation.elapsed() + AFTERMATH;
    simulation.set_bucket_faults(flaky());
    let host = hosts[random.index(hosts.len())];
    let is_removal = |what: &str| what.starts_with("delete ");
    if let Some(held) = simulation.hold_at_bucket(host, is_removal, AFTERMATH_KILL).await {
        simulation.kill(host);
        drop(held);
        *struck.entry(CRASH_IN_COLLECTION).or_default() += 1;
        simulation.sleep(random.duration(&millis(10, 5000))).await;
        system.start(simulation, host);
    }
    simulation.sleep(ends.saturating_sub(simulation.elapsed())).await;
    simulation.set_bucket_faults(BucketFaults::default());
}
