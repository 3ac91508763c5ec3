//! Bad luck: what happens to which broker when, drawn from the seed before the run begins.
//!
//! | file | knows |
//! | --- | --- |
//! | `mod` | which kinds there are; what is drawn |
//! | `budget` | how much of it the brokers promise to bear |
//! | `themes` | schedules for a single situation |
//! | `perform` | how each kind is done to a simulation, and undone |
//! | `tiers` | how faults are made to meet each step of a copy to the bucket, and of its collection |
//! | `upkeep` | what the system does to itself meanwhile, because people ask for it |
//! | `flushed` | what a machine could have brought to its disk before it lost power |

mod budget;
mod flush_tracker;
mod inject;
mod maintenance;
mod scenarios;
pub mod tiers;

use std::collections::BTreeMap;
use std::time::Duration;

use world::simulated::SeededRng;

/// A kind of bad luck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The process is killed, and started again after a while.
    Kill,
    /// The machine loses power, and is on again after a while.
    PowerLoss,
    /// The process is asked to stop, killed if it takes too long, and started again.
    Restart,
    /// The wall clock jumps, either way.
    ClockJump,
    /// Syncs take up to a second.
    SlowDisk,
    /// The process stands still.
    Pause,
    /// Nothing gets through between the broker and one other host, in one direction or both.
    BlockLink,
    /// Nothing gets through between the broker and all other brokers, in one direction or both. Clients
    /// reach it.
    Isolate,
    /// Everything takes up to a second on its way, so that connections overtake each other.
    SlowNet,
    /// All processes are killed at once, and started again one after the other.
    KillAll,
    /// All machines lose power at once, and are on again one after the other.
    PowerLossAll,
    /// Some writes or syncs fail: once, or as long as it lasts.
    DiskError,
    /// Some reads fail: once, or as long as it lasts.
    ReadError,
    /// No space is left.
    DiskFull,
    /// A bit of what the broker has stored is another one from now on.
    BitRot,
    /// The machine gets an empty disk, once the others say that they can do without the old one.
    DiskLost,
    /// Its vote in the quorum is taken away, and given back.
    RemoveVoter,
    /// Its leaderships go elsewhere, or all that it holds, until that is cancelled.
    Drain,
    /// Somebody has the leave to take it out of service; gives it back, or lets it run out.
    Lease,
    /// Equal shares are asked for, and perhaps no longer.
    Balance,
    /// Another broker joins with an empty disk, gets replicas, is emptied, and forgotten.
    AddBroker,
    /// The bucket is away, slow, or does not say whether it has done what it was asked.
    Bucket,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 22] = [
        Self::Kill,
        Self::PowerLoss,
        Self::Restart,
        Self::ClockJump,
        Self::SlowDisk,
        Self::Pause,
        Self::BlockLink,
        Self::Isolate,
        Self::SlowNet,
        Self::KillAll,
        Self::PowerLossAll,
        Self::DiskError,
        Self::ReadError,
        Self::DiskFull,
        Self::BitRot,
        Self::DiskLost,
        Self::RemoveVoter,
        Self::Drain,
        Self::Lease,
        Self::Balance,
        Self::AddBroker,
        Self::Bucket,
    ];

    /// The kind's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::PowerLoss => "power_loss",
            Self::Restart => "restart",
            Self::ClockJump => "clock_jump",
            Self::SlowDisk => "slow_disk",
            Self::Pause => "pause",
            Self::BlockLink => "cut",
            Self::Isolate => "isolate",
            Self::SlowNet => "slow_net",
            Self::KillAll => "kill_all",
            Self::PowerLossAll => "power_loss_all",
            Self::DiskError => "disk_error",
            Self::ReadError => "read_error",
            Self::DiskFull => "disk_full",
            Self::BitRot => "rot",
            Self::DiskLost => "disk_lost",
            Self::RemoveVoter => "vote",
            Self::Drain => "drain",
            Self::Lease => "lease",
            Self::Balance => "balance",
            Self::AddBroker => "join",
            Self::Bucket => "bucket",
        }
    }

    /// The kinds that a system of so many brokers meets. One alone has nobody to be cut off from, or to be
    /// healed by.
    pub fn applicable(brokers: usize) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |kind| brokers > 1 || !kind.needs_multiple_brokers())
    }

    fn needs_multiple_brokers(self) -> bool {
        let needs_replica = matches!(self, Self::BitRot | Self::DiskLost);
        self.affects_all_brokers()
            || self.is_maintenance()
            || needs_replica
            || self == Self::Isolate
    }

    /// Whether it is a thing that people do to a cluster: the system carries it out and undoes it.
    fn is_maintenance(self) -> bool {
        matches!(
            self,
            Self::RemoveVoter | Self::Drain | Self::Lease | Self::Balance | Self::AddBroker
        )
    }

    /// Whether it strikes all brokers at once.
    fn affects_all_brokers(self) -> bool {
        matches!(self, Self::KillAll | Self::PowerLossAll)
    }

    /// Whether the broker's disk fails: its process may end by itself, and not begin.
    fn is_disk_fault(self) -> bool {
        matches!(self, Self::DiskError | Self::ReadError | Self::DiskFull)
    }

    /// Whether one machine may lose by it what was not flushed: a failed sync leaves pages that the system takes for
    /// written.
    fn loses_unflushed_writes(self) -> bool {
        matches!(self, Self::PowerLoss | Self::DiskError)
    }

    /// Whether one machine's broker cannot prove afterwards that it has all that it wrote: so it is when it cannot read
    /// its disk as it begins.
    fn causes_unclean_restart(self) -> bool {
        self.loses_unflushed_writes() || self == Self::ReadError
    }

    /// Whether the broker has to recover from it.
    pub fn is_restart(self) -> bool {
        let is_single =
            matches!(self, Self::Kill | Self::PowerLoss | Self::Restart | Self::DiskLost);
        self.affects_all_brokers() || is_single
    }
}

/// One piece of bad luck.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What happens.
    pub kind: FaultKind,
    /// When, after the beginning of the run.
    pub at: Duration,
    /// How long it lasts.
    pub duration: Duration,
    /// Which host it strikes, as a number to be taken modulo their count.
    pub target: usize,
    /// A number for the kind's own use: how far a clock jumps, which link is cut.
    pub param: u64,
}

/// The bad luck of a run, in the order in which it begins. One may strike while another lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// In order.
    pub faults: Vec<Fault>,
}

/// How often each kind has struck.
pub type FaultCounts = BTreeMap<&'static str, u64>;

fn millis(from: u64, to: u64) -> std::ops::Range<Duration> {
    Duration::from_millis(from)..Duration::from_millis(to)
}

impl Schedule {
    /// Draws a schedule for so many brokers: three faults at least, of which the first is one to recover
    /// from. Some clusters have to be formed although a broker is cut off, some meet one situation alone.
    pub fn generate(rng: &mut SeededRng, brokers: usize) -> Self {
        // The bucket's are drawn last: it concerns few, and all else stays as it is.
        let kinds = FaultKind::applicable(brokers).filter(|kind| *kind != FaultKind::Bucket);
        let kinds: Vec<FaultKind> = kinds.collect();
        let count = 3 + rng.index(5);
        let mut faults: Vec<Fault> = Vec::new();
        let mut all_healed_at = Duration::ZERO;
        for at in 0..count {
            let restarts = [FaultKind::Kill, FaultKind::PowerLoss];
            let kind = match at {
                0 => restarts[rng.index(restarts.len())],
                _ => kinds[rng.index(kinds.len())],
            };
            let start = match faults.last() {
                // Not before the others have recovered: it is told then that they have not.
                Some(_) if kind == FaultKind::DiskLost => {
                    all_healed_at + rng.duration(&millis(7000, 10_000))
                }
                // Bad luck seldom comes alone: recoveries that are interrupted, answers that are lost
                // on their way while the broker dies.
                Some(last) if rng.chance(1, 3) => {
                    let overlap = rng.duration(&millis(0, 3000));
                    last.at + overlap.min(last.duration + Duration::from_millis(200))
                }
                Some(_) => all_healed_at + rng.duration(&millis(500, 4000)),
                None => rng.duration(&millis(3000, 6000)),
            };
            // Often shorter than any timeout, sometimes longer than most.
            let duration = match rng.index(4) {
                0 => rng.duration(&millis(4000, 20_000)),
                _ => rng.duration(&millis(10, 2000)),
            };
            all_healed_at = all_healed_at.max(start + duration);
            let (target, param) = (rng.index(1 << 16), rng.next_u64());
            faults.push(Fault { kind, at: start, duration, target, param });
            if kind == FaultKind::Lease {
                // What the lease is for.
                let (kind, at) = (FaultKind::Restart, start + Duration::from_millis(500));
                faults.push(Fault { kind, at, duration: duration / 2, target, param });
            }
        }
        if brokers > 1 && rng.chance(1, 6) {
            let duration = rng.duration(&millis(1000, 8000));
            let (target, param) = (rng.index(1 << 16), rng.next_u64());
            let (kind, at) = (FaultKind::Isolate, Duration::ZERO);
            faults.insert(0, Fault { kind, at, duration, target, param });
        }
        let mut schedule = Self { faults };
        schedule.apply_budget(rng, brokers);
        if brokers > 1 && rng.chance(1, 8) {
            return Self::from_scenario(rng);
        }
        if rng.chance(2, 3) {
            let (at, duration) =
                (rng.duration(&millis(0, 20_000)), rng.duration(&millis(2000, 20_000)));
            let (kind, target, param) = (FaultKind::Bucket, 0, rng.next_u64());
            let position = schedule.faults.partition_point(|fault| fault.at <= at);
            schedule.faults.insert(position, Fault { kind, at, duration, target, param });
        }
        schedule
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_is_deterministic_and_covers_all_applicable_kinds() {
        for brokers in [1, 3] {
            let generate =
                |seed| Schedule::generate(&mut SeededRng::new(seed, &["faults"]), brokers);
            let mut kinds = Vec::new();
            for seed in 0..200 {
                let schedule = generate(seed);
                assert_eq!(schedule, generate(seed));
                assert!(schedule.faults.len() >= 3);
                assert!(schedule.faults.is_sorted_by_key(|fault| fault.at));
                assert!(schedule.faults.iter().any(|fault| fault.kind.is_restart()));
                kinds.extend(schedule.faults.iter().map(|fault| fault.kind));
            }
            for kind in FaultKind::ALL {
                let is_applicable = FaultKind::applicable(brokers).any(|other| other == kind);
                assert_eq!(kinds.contains(&kind), is_applicable, "{kind:?} with {brokers} brokers");
            }
        }
    }
}
