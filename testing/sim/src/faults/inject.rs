//! Injects each kind of fault into a simulation, and heals it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use world::simulated::{BucketFaults, HostId, NetFaults, PoolLatency, SeededRng, Simulation};

use super::flush_tracker::FlushTracker;
use super::maintenance::MaintenanceTasks;
use super::{Fault, FaultCounts, FaultKind, Schedule, millis, tiers};
use crate::runner::System;

/// The capacity of a healthy disk, far more than a run needs.
const DISK_BYTES: u64 = 1 << 30;

/// How long brokers must have run before a disk may be lost, so that the cluster has noticed their
/// restarts.
const MIN_UPTIME: Duration = Duration::from_secs(5);
/// The timeout for asking the system whether a disk may be lost, or is back in sync.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// A scheduled step of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// Starts the fault with this index.
    Inject(usize),
    /// Ends the fault with this index on one of its hosts.
    Heal(usize, HostId),
}

/// Injects faults, and tracks the resulting state of hosts and disks.
struct Injector<'a, S> {
    simulation: &'a Simulation,
    system: &'a S,
    flush_tracker: BTreeMap<HostId, FlushTracker>,
    /// The number of active faults on each disk.
    failing: BTreeMap<HostId, u32>,
    /// Hosts with a replaced disk that may not be back in sync yet.
    resyncing: BTreeSet<HostId>,
}

impl Schedule {
    /// Runs the schedule against `hosts`. Returns the fault counts and the maintenance operations
    /// that are still running. When a machine loses power, `on_power_loss` receives the last time
    /// at which its broker was able to flush.
    pub async fn run(
        &self,
        simulation: &Simulation,
        system: &impl System,
        hosts: &[HostId],
        mut on_power_loss: impl FnMut(Duration),
    ) -> (FaultCounts, MaintenanceTasks) {
        let (mut fault_counts, mut maintenance) = (FaultCounts::new(), MaintenanceTasks::default());
        let (flush_tracker, failing, resyncing) =
            (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        let mut injector = Injector { simulation, system, flush_tracker, failing, resyncing };
        // Each fault as it was actually injected.
        let mut injected: BTreeMap<usize, Fault> = BTreeMap::new();
        // A fault that waits for an upload step delays all later steps by the same amount.
        let mut delay = Duration::ZERO;
        for (due, step) in self.steps(hosts) {
            simulation.sleep((due + delay).saturating_sub(simulation.elapsed())).await;
            match step {
                Step::Inject(index) => {
                    let fault = injector.apply_budget(&self.faults[index]).await;
                    let fault = &*injected.entry(index).insert_entry(fault).into_mut();
                    let (started, first) = (simulation.elapsed(), fault.hosts(hosts)[0]);
                    let _hold = match system.has_bucket(simulation) {
                        true => {
                            tiers::wait_for_upload_step(simulation, fault, first, &mut fault_counts)
                                .await
                        }
                        false => None,
                    };
                    delay += simulation.elapsed().saturating_sub(started);
                    let mut is_injected = false;
                    for host in fault.hosts(hosts) {
                        if fault.kind.is_maintenance() {
                            maintenance
                                .spawn(fault.kind, system.maintenance(simulation, host, fault));
                        } else if fault.kind == FaultKind::DiskLost {
                            is_injected |= injector.lose_disk(host, hosts).await;
                        } else {
                            is_injected |= injector.inject(fault, host, hosts, &mut on_power_loss);
                        }
                    }
                    if is_injected {
                        *fault_counts.entry(fault.kind.name()).or_default() += 1;
                    }
                }
                Step::Heal(index, host) => {
                    injector.heal(&injected[&index], host, hosts, &mut on_power_loss);
                }
            }
        }
        simulation.heal_all();
        (fault_counts, maintenance)
    }

    /// Returns the starts and ends of all faults, in time order.
    fn steps(&self, hosts: &[HostId]) -> Vec<(Duration, Step)> {
        let mut steps: Vec<(Duration, Step)> = Vec::new();
        for (index, fault) in self.faults.iter().enumerate() {
            steps.push((fault.at, Step::Inject(index)));
            let mut stagger_rng = SeededRng::new(fault.param, &["apart"]);
            let mut end = fault.at + fault.duration;
            for host in fault.hosts(hosts) {
                steps.push((end, Step::Heal(index, host)));
                end += stagger_rng.duration(&millis(0, 2000));
            }
        }
        steps.sort_unstable();
        steps
    }
}

impl Fault {
    /// Returns the affected hosts, in the order in which they recover.
    fn hosts(&self, hosts: &[HostId]) -> Vec<HostId> {
        let first = self.target % hosts.len();
        let count = if self.kind.affects_all_brokers() { hosts.len() } else { 1 };
        hosts.iter().cycle().skip(first).take(count).copied().collect()
    }

    /// Returns the size of a clock jump, up to an hour in either direction.
    fn jump_ms(&self) -> i64 {
        let hour = 3_600_000;
        let offset_ms =
            i64::try_from(self.param % (2 * hour)).expect("the value is below two hours");
        offset_ms - 3_600_000
    }

    /// Returns the links to block between `host` and `others`: inbound, outbound or both.
    fn links(&self, host: HostId, others: &[HostId]) -> Vec<(HostId, HostId)> {
        let between = |other: &HostId| match self.param % 3 {
            0 => vec![(*other, host)],
            1 => vec![(host, *other)],
            _ => vec![(host, *other), (*other, host)],
        };
        others.iter().flat_map(between).collect()
    }
}

impl Fault {
    /// Returns the bucket's behavior during this fault.
    fn bucket_faults(&self) -> BucketFaults {
        let defaults = BucketFaults::default();
        match self.param % 4 {
            0 => BucketFaults { refused: 1000, ..defaults },
            1 => BucketFaults { latency: millis(500, 5000), ..defaults },
            2 => BucketFaults { response_lost: 500, ..defaults },
            _ => tiers::flaky(),
        }
    }
}

impl<S: System> Injector<'_, S> {
    fn now(&self) -> Duration {
        self.simulation.elapsed()
    }

    /// Returns the hosts that `host` is cut off from: one other host, or all other brokers.
    fn blocked_peers(&self, fault: &Fault, host: HostId, brokers: &[HostId]) -> Vec<HostId> {
        let is_other = |other: &HostId| *other != host;
        if fault.kind == FaultKind::Isolate {
            return brokers.iter().copied().filter(is_other).collect();
        }
        let others: Vec<HostId> = self.simulation.hosts().into_iter().filter(is_other).collect();
        let choice = usize::try_from(fault.param >> 32).expect("the value has 32 bits");
        others.get(choice % others.len().max(1)).copied().into_iter().collect()
    }

    /// Ends one fault of a disk. After the last one, the disk is healthy again.
    fn repair_disk(&mut self, host: HostId) {
        let remaining = self.failing.entry(host).or_default();
        *remaining -= 1;
        if *remaining == 0 {
            let disk = self.simulation.disk(host);
            disk.fail_writes(0);
            disk.fail_reads(0);
            disk.fail_syncs(0);
            disk.set_capacity(DISK_BYTES);
            self.system.set_disk_failing(host, false);
        }
    }

    /// Replaces the fault with a kill while a new disk is not back in sync. Another machine crash,
    /// or a read error at startup, would then exceed the budget.
    async fn apply_budget(&mut self, fault: &Fault) -> Fault {
        let is_allowed = match fault.kind {
            FaultKind::DiskFull => self.system.may_fill_disks(),
            FaultKind::ClockJump => self.system.may_jump_clocks(self.simulation.seed()),
            _ => true,
        };
        if !is_allowed {
            return Fault { kind: FaultKind::Kill, ..fault.clone() };
        }
        let fallback = match fault.kind {
            kind if kind.causes_unclean_restart() => FaultKind::Kill,
            FaultKind::PowerLossAll => FaultKind::KillAll,
            _ => return fault.clone(),
        };
        for host in self.resyncing.clone() {
            // Too early, the response could still describe the previous disk.
            let is_stable = self.is_healthy(host);
            let query = self.system.is_in_sync(self.simulation, host);
            if is_stable && self.simulation.timeout(QUERY_TIMEOUT, query).await == Some(true) {
                self.resyncing.remove(&host);
            }
        }
        let kind = if self.resyncing.is_empty() { fault.kind } else { fallback };
        Fault { kind, ..fault.clone() }
    }

    /// Whether the host has been running for a while with a healthy disk.
    fn is_healthy(&self, host: HostId) -> bool {
        let started = self.flush_tracker.get(&host).copied().unwrap_or_default().started();
        let is_failing = self.failing.get(&host).is_some_and(|count| *count > 0);
        self.simulation.is_running(host) && !is_failing && self.now() >= started + MIN_UPTIME
    }

    /// Replaces a host's disk if all brokers are healthy and the system reports that this is safe.
    /// Returns whether it did.
    async fn lose_disk(&mut self, host: HostId, brokers: &[HostId]) -> bool {
        let query = self.system.can_lose_disk(self.simulation, host);
        let is_safe = self.simulation.timeout(QUERY_TIMEOUT, query).await;
        if is_safe != Some(true) || !brokers.iter().all(|broker| self.is_healthy(*broker)) {
            return false;
        }
        self.simulation.kill(host);
        self.simulation.disk(host).replace();
        self.resyncing.insert(host);
        let now = self.now();
        self.flush_tracker.entry(host).or_default().on_stop(now);
        true
    }

    /// Starts a fault on `host`. Returns `false` if it had no effect.
    fn inject(
        &mut self,
        fault: &Fault,
        host: HostId,
        brokers: &[HostId],
        on_power_loss: &mut impl FnMut(Duration),
    ) -> bool {
        let (simulation, now) = (self.simulation, self.now());
        let was_running = simulation.is_running(host);
        match fault.kind {
            FaultKind::Kill | FaultKind::KillAll => simulation.kill(host),
            FaultKind::PowerLoss | FaultKind::PowerLossAll => simulation.power_loss(host),
            FaultKind::Restart => self.system.stop(simulation, host),
            FaultKind::ClockJump => simulation.jump_clock(host, fault.jump_ms()),
            FaultKind::SlowDisk => {
                let flush = millis(50, 1000);
                simulation.set_pool_latency(host, PoolLatency { flush, ..PoolLatency::default() });
            }
            FaultKind::Pause => simulation.pause(host, fault.duration),
            FaultKind::BlockLink | FaultKind::Isolate => {
                for (from, to) in fault.links(host, &self.blocked_peers(fault, host, brokers)) {
                    simulation.block_link(from, to);
                }
            }
            FaultKind::SlowNet => simulation
                .set_net_faults(NetFaults { delay: millis(1, 1000), ..NetFaults::default() }),
            FaultKind::DiskError => {
                let count = if fault.param.is_multiple_of(2) { u32::MAX } else { 1 };
                let disk = simulation.disk(host);
                match fault.param / 2 % 3 {
                    0 => disk.fail_writes(count),
                    _ => disk.fail_syncs(count),
                }
            }
            FaultKind::ReadError => {
                let count = if fault.param.is_multiple_of(2) { u32::MAX } else { 1 };
                simulation.disk(host).fail_reads(count);
            }
            FaultKind::DiskFull => simulation.disk(host).set_capacity(0),
            FaultKind::DiskLost
            | FaultKind::RemoveVoter
            | FaultKind::Drain
            | FaultKind::Lease
            | FaultKind::Balance
            | FaultKind::AddBroker => unreachable!("this kind is injected separately"),
            FaultKind::BitRot => return self.system.flip_bit(simulation, host, fault.param),
            FaultKind::Bucket => {
                simulation.set_bucket_faults(fault.bucket_faults());
                return self.system.has_bucket(simulation);
            }
        }
        if fault.kind.is_disk_fault() {
            *self.failing.entry(host).or_default() += 1;
            self.system.set_disk_failing(host, true);
        }
        let flush_tracker = self.flush_tracker.entry(host).or_default();
        if was_running && !simulation.is_running(host) {
            flush_tracker.on_stop(now);
        }
        // Flushes cannot be relied on from now until the process resumes.
        if was_running && (fault.kind == FaultKind::Pause || fault.kind.is_disk_fault()) {
            flush_tracker.on_stop(now);
            flush_tracker.on_start(now + fault.duration);
        }
        match fault.kind {
            FaultKind::PowerLoss | FaultKind::PowerLossAll => {
                on_power_loss(flush_tracker.flushed_until());
                true
            }
            FaultKind::ClockJump | FaultKind::SlowNet => true,
            _ => was_running,
        }
    }

    /// Ends a fault on `host`.
    fn heal(
        &mut self,
        fault: &Fault,
        host: HostId,
        brokers: &[HostId],
        on_power_loss: &mut impl FnMut(Duration),
    ) {
        let (simulation, now) = (self.simulation, self.now());
        let was_running = simulation.is_running(host);
        match fault.kind {
            FaultKind::Kill
            | FaultKind::PowerLoss
            | FaultKind::KillAll
            | FaultKind::PowerLossAll
            | FaultKind::DiskLost
            | FaultKind::BitRot
            | FaultKind::RemoveVoter
            | FaultKind::Drain
            | FaultKind::Lease
            | FaultKind::Balance
            | FaultKind::AddBroker => {}
            // The fault's duration was the grace period for stopping.
            FaultKind::Restart => simulation.kill(host),
            FaultKind::SlowDisk => simulation.set_pool_latency(host, PoolLatency::default()),
            FaultKind::BlockLink | FaultKind::Isolate => {
                for (from, to) in fault.links(host, &self.blocked_peers(fault, host, brokers)) {
                    simulation.heal(from, to);
                }
            }
            // Restore the clock. A broker whose clock stayed an hour behind would correctly reject
            // its clients' records.
            FaultKind::ClockJump => simulation.jump_clock(host, -fault.jump_ms()),
            FaultKind::Pause => {}
            FaultKind::SlowNet => simulation.set_net_faults(NetFaults::default()),
            FaultKind::Bucket => simulation.set_bucket_faults(BucketFaults::default()),
            FaultKind::DiskError | FaultKind::ReadError | FaultKind::DiskFull => {
                self.repair_disk(host);
            }
        }
        let flush_tracker = self.flush_tracker.entry(host).or_default();
        if fault.kind == FaultKind::DiskError {
            // All writes since the last flush before the error may be lost.
            on_power_loss(flush_tracker.flushed_until());
        }
        if was_running && fault.kind == FaultKind::Restart {
            flush_tracker.on_stop(now);
        }
        // Also restart a broker that exited because of a disk fault.
        let needs_start = fault.kind.is_restart() || fault.kind.is_disk_fault();
        if needs_start && !simulation.is_running(host) {
            self.system.start(simulation, host);
            flush_tracker.on_start(now);
        }
    }
}
