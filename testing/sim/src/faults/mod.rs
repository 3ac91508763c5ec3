//! Fault schedules: which fault affects which broker and when, generated from the seed before the
//! run starts.
//!
//! | File | Purpose |
//! | --- | --- |
//! | `mod` | the kinds of fault, and random schedules |
//! | `budget` | limits a schedule to the failures that brokers must tolerate |
//! | `scenarios` | schedules for specific combinations of faults |
//! | `inject` | injects and heals each kind of fault |
//! | `tiers` | times faults to hit each step of an upload and of garbage collection |
//! | `maintenance` | runs administrative operations alongside the faults |
//! | `flush_tracker` | tracks until when a broker could flush before a power loss |

mod budget;
mod flush_tracker;
mod inject;
mod maintenance;
mod scenarios;
pub mod tiers;

use std::collections::BTreeMap;
use std::time::Duration;

use world::simulated::SeededRng;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The process is killed, and restarted later.
    Kill,
    /// The machine loses power, and restarts later.
    PowerLoss,
    /// The process is asked to stop, is killed if that takes too long, and is restarted.
    Restart,
    /// The wall clock jumps forward or back.
    ClockJump,
    /// Syncs take up to a second.
    SlowDisk,
    /// The process is suspended.
    Pause,
    /// Traffic between the broker and one other host is blocked, in one or both directions.
    BlockLink,
    /// Traffic between the broker and all other brokers is blocked, in one or both directions.
    /// Clients can still reach it.
    Isolate,
    /// Network delays of up to a second, which reorder traffic between connections.
    SlowNet,
    /// All processes are killed at once, and restarted one at a time.
    KillAll,
    /// All machines lose power at once, and restart one at a time.
    PowerLossAll,
    /// Writes or syncs fail, either once or for the fault's duration.
    DiskError,
    /// Reads fail, either once or for the fault's duration.
    ReadError,
    /// The disk has no free space.
    DiskFull,
    /// One stored bit is flipped permanently.
    BitRot,
    /// The disk is replaced by an empty one, if the cluster reports that this is safe.
    DiskLost,
    /// The broker is removed from the quorum's voters, and added again.
    RemoveVoter,
    /// The broker is drained of its leaderships or of all replicas, until the drain is cancelled.
    Drain,
    /// The disruption lease is acquired for the broker, then released or left to expire.
    Lease,
    /// Balancing is started, and possibly stopped again.
    Balance,
    /// A new broker joins with an empty disk, receives replicas, and is drained and unregistered.
    AddBroker,
    /// The bucket is unavailable, is slow, or loses responses.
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

    /// Returns the kinds that apply to a cluster of this size. A single broker cannot be isolated
    /// or repaired from a replica.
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

    /// Whether this is an administrative operation, which the system performs and reverts.
    fn is_maintenance(self) -> bool {
        matches!(
            self,
            Self::RemoveVoter | Self::Drain | Self::Lease | Self::Balance | Self::AddBroker
        )
    }

    /// Whether the fault affects all brokers at once.
    fn affects_all_brokers(self) -> bool {
        matches!(self, Self::KillAll | Self::PowerLossAll)
    }

    /// Whether the broker's disk fails, so that its process may exit or refuse to start.
    fn is_disk_fault(self) -> bool {
        matches!(self, Self::DiskError | Self::ReadError | Self::DiskFull)
    }

    /// Whether one machine may lose unflushed writes. A failed sync does that too, because the OS
    /// marks the pages as clean.
    fn loses_unflushed_writes(self) -> bool {
        matches!(self, Self::PowerLoss | Self::DiskError)
    }

    /// Whether the broker cannot prove afterwards that its logs are complete. That includes being
    /// unable to read its disk at startup.
    fn causes_unclean_restart(self) -> bool {
        self.loses_unflushed_writes() || self == Self::ReadError
    }

    /// Whether the fault restarts the broker.
    pub fn is_restart(self) -> bool {
        let is_single =
            matches!(self, Self::Kill | Self::PowerLoss | Self::Restart | Self::DiskLost);
        self.affects_all_brokers() || is_single
    }
}

/// One scheduled fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The start time, relative to the start of the run.
    pub at: Duration,
    /// How long the fault lasts.
    pub duration: Duration,
    /// The index of the affected host, modulo the number of hosts.
    pub target: usize,
    /// A random parameter whose meaning depends on the kind, such as the size of a clock jump or
    /// the link to block.
    pub param: u64,
}

/// The faults of a run. They may overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The faults, ordered by start time.
    pub faults: Vec<Fault>,
}

/// How often each kind of fault was injected.
pub type FaultCounts = BTreeMap<&'static str, u64>;

fn millis(from: u64, to: u64) -> std::ops::Range<Duration> {
    Duration::from_millis(from)..Duration::from_millis(to)
}

impl Schedule {
    /// Generates a schedule of at least three faults, starting with a kill or a power loss. Some
    /// schedules also isolate a broker while the cluster forms, and some are a fixed scenario
    /// instead.
    pub fn generate(rng: &mut SeededRng, brokers: usize) -> Self {
        // Bucket faults are drawn last, so that they do not change the rest of the schedule. They
        // affect few runs.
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
                // Wait for the other brokers to recover, or the safety check would reject the disk
                // loss.
                Some(_) if kind == FaultKind::DiskLost => {
                    all_healed_at + rng.duration(&millis(7000, 10_000))
                }
                // Overlap faults, to interrupt recoveries and to lose responses while a broker
                // dies.
                Some(last) if rng.chance(1, 3) => {
                    let overlap = rng.duration(&millis(0, 3000));
                    last.at + overlap.min(last.duration + Duration::from_millis(200))
                }
                Some(_) => all_healed_at + rng.duration(&millis(500, 4000)),
                None => rng.duration(&millis(3000, 6000)),
            };
            // Usually shorter than any timeout, and sometimes longer than most.
            let duration = match rng.index(4) {
                0 => rng.duration(&millis(4000, 20_000)),
                _ => rng.duration(&millis(10, 2000)),
            };
            all_healed_at = all_healed_at.max(start + duration);
            let (target, param) = (rng.index(1 << 16), rng.next_u64());
            faults.push(Fault { kind, at: start, duration, target, param });
            if kind == FaultKind::Lease {
                // Restart the broker under the lease.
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
