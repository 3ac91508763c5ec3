//! Schedules for combinations of faults that matter but rarely occur at random. All stay within the
//! fault budget.

use std::time::Duration;

use world::simulated::SeededRng;

use super::{Fault, FaultKind, Schedule, millis};

/// A specific combination of faults.
#[derive(Clone, Copy)]
enum Scenario {
    /// One machine loses power while the other brokers are killed. It may return first, but must
    /// not lead, because its log lacks records that the others have.
    PowerLossWithKillAll,
    /// Two disks sync slowly, then all machines lose power. Acknowledged records must be on enough
    /// disks.
    OutageWithSlowDisks,
    /// One or two disks are lost in turn while the cluster is healthy, each followed by a kill. No
    /// machine loses power, so no record may be lost, regardless of durability.
    LostDisks,
}

const ALL: [Scenario; 3] =
    [Scenario::PowerLossWithKillAll, Scenario::OutageWithSlowDisks, Scenario::LostDisks];

impl Schedule {
    /// Generates the schedule of a random scenario, for several brokers.
    pub(super) fn from_scenario(rng: &mut SeededRng) -> Self {
        let scenario = ALL[rng.index(ALL.len())];
        let start = rng.duration(&millis(3000, 6000));
        let mut faults = vec![short_fault(rng, FaultKind::Kill, start)];
        let mut at = faults[0].at + faults[0].duration + rng.duration(&millis(3000, 6000));
        match scenario {
            Scenario::PowerLossWithKillAll => {
                faults.push(short_fault(rng, FaultKind::PowerLoss, at));
                at += rng.duration(&millis(0, 20));
                faults.push(short_fault(rng, FaultKind::KillAll, at));
            }
            Scenario::OutageWithSlowDisks => {
                let first = rng.index(1 << 16);
                let outage_at = at + rng.duration(&millis(1000, 3000));
                for target in [first, first + 1] {
                    let slow = short_fault(rng, FaultKind::SlowDisk, at);
                    faults.push(Fault { target, duration: outage_at - at, ..slow });
                }
                faults.push(short_fault(rng, FaultKind::PowerLossAll, outage_at));
            }
            Scenario::LostDisks => {
                for _ in 0..=rng.index(2) {
                    at += rng.duration(&millis(4000, 8000));
                    let lost = short_fault(rng, FaultKind::DiskLost, at);
                    let kill_at = at + lost.duration + rng.duration(&millis(0, 3000));
                    faults.push(lost);
                    faults.push(short_fault(rng, FaultKind::Kill, kill_at));
                    at = kill_at + faults[faults.len() - 1].duration + Duration::from_secs(6);
                }
            }
        }
        Self { faults }
    }
}

/// Generates a short fault on a random host.
fn short_fault(rng: &mut SeededRng, kind: FaultKind, at: Duration) -> Fault {
    let duration = rng.duration(&millis(10, 2000));
    Fault { kind, at, duration, target: rng.index(1 << 16), param: rng.next_u64() }
}
