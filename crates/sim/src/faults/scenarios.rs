//! Bad luck that matters together, and that chance alone seldom brings together: a few schedules are made for
//! one situation each. None is beyond the budget.

use std::time::Duration;

use world::simulated::SeededRng;

use super::{Fault, FaultKind, Schedule, millis};

/// What a schedule is about.
#[derive(Clone, Copy)]
enum Scenario {
    /// One machine loses power, and the other brokers' processes die at the same time. Its log lacks an end
    /// that the others have, and it may be back before them: it must not lead.
    PowerLossWithKillAll,
    /// Two disks take long to sync, then all machines lose power: what was acknowledged is on enough disks.
    OutageWithSlowDisks,
    /// A disk is lost, then perhaps another machine's, both in quiet times; a process dies meanwhile. Nobody
    /// loses power, so nothing may be lost, whatever it waits for.
    LostDisks,
}

const ALL: [Scenario; 3] =
    [Scenario::PowerLossWithKillAll, Scenario::OutageWithSlowDisks, Scenario::LostDisks];

impl Schedule {
    /// Draws a schedule with a theme, for several brokers.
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

/// A short one.
fn short_fault(rng: &mut SeededRng, kind: FaultKind, at: Duration) -> Fault {
    let duration = rng.duration(&millis(10, 2000));
    Fault { kind, at, duration, target: rng.index(1 << 16), param: rng.next_u64() }
}
