//! How each kind of bad luck is done to a simulation, and undone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use world::simulated::{BucketFaults, HostId, NetFaults, PoolLatency, SeededRng, Simulation};

use super::flush_tracker::FlushTracker;
use super::maintenance::MaintenanceTasks;
use super::{Fault, FaultCounts, FaultKind, Schedule, millis, tiers};
use crate::runner::System;

/// Room on a sound disk, far more than a run needs.
const DISK_BYTES: u64 = 1 << 30;

/// How long others must have run when a disk is lost: those that came back are known to have by then.
const MIN_UPTIME: Duration = Duration::from_secs(5);
/// How long they may take to say that they can do without it.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// What is due at a moment of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// A fault begins.
    Inject(usize),
    /// It ends, for one of the hosts that it struck.
    Heal(usize, HostId),
}

/// What happens to hosts, and what their disks could have kept.
struct Injector<'a, S> {
    simulation: &'a Simulation,
    system: &'a S,
    flush_tracker: BTreeMap<HostId, FlushTracker>,
    /// How many faults each disk suffers from.
    failing: BTreeMap<HostId, u32>,
    /// Who has got an empty disk, and may not have filled it yet.
    resyncing: BTreeSet<HostId>,
}

impl Schedule {
    /// Lets it all happen to `hosts`; says what struck, and what people have still under way. `power_lost` is
    /// told, when a machine loses its power, how long its broker had run until then, long enough to flush.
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
        // What really happened of each.
        let mut injected: BTreeMap<usize, Fault> = BTreeMap::new();
        // Behind a fault that has waited for its moment, all is so much later.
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

    /// Begins and ends, in the order of time.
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
    /// Whom it strikes, in the order in which they recover.
    fn hosts(&self, hosts: &[HostId]) -> Vec<HostId> {
        let first = self.target % hosts.len();
        let count = if self.kind.affects_all_brokers() { hosts.len() } else { 1 };
        hosts.iter().cycle().skip(first).take(count).copied().collect()
    }

    /// How far a clock jumps: up to an hour either way.
    fn jump_ms(&self) -> i64 {
        let hour = 3_600_000;
        let offset_ms = i64::try_from(self.param % (2 * hour)).expect("it is below two hours");
        offset_ms - 3_600_000
    }

    /// Which links are cut between `host` and `others`: one way, the other, or both.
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
    /// What it does to the bucket.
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

    /// Whom a cut of `host` concerns: one other host, or all other brokers.
    fn blocked_peers(&self, fault: &Fault, host: HostId, brokers: &[HostId]) -> Vec<HostId> {
        let is_other = |other: &HostId| *other != host;
        if fault.kind == FaultKind::Isolate {
            return brokers.iter().copied().filter(is_other).collect();
        }
        let others: Vec<HostId> = self.simulation.hosts().into_iter().filter(is_other).collect();
        let choice = usize::try_from(fault.param >> 32).expect("it is 32 bits");
        others.get(choice % others.len().max(1)).copied().into_iter().collect()
    }

    /// Ends one of a disk's faults; with the last of them the disk is sound again.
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

    /// Until a new disk is filled, another machine that crashes is one too many, and so is a disk that cannot be read
    /// when a broker begins: its process is killed instead.
    async fn apply_budget(&mut self, fault: &Fault) -> Fault {
        let fallback = match fault.kind {
            kind if kind.causes_unclean_restart() => FaultKind::Kill,
            FaultKind::PowerLossAll => FaultKind::KillAll,
            _ => return fault.clone(),
        };
        for host in self.resyncing.clone() {
            // Else it may still be said of the disk before.
            let is_stable = self.is_healthy(host);
            let query = self.system.is_in_sync(self.simulation, host);
            if is_stable && self.simulation.timeout(QUERY_TIMEOUT, query).await == Some(true) {
                self.resyncing.remove(&host);
            }
        }
        let kind = if self.resyncing.is_empty() { fault.kind } else { fallback };
        Fault { kind, ..fault.clone() }
    }

    /// Whether a host has run for a while, and its disk is sound.
    fn is_healthy(&self, host: HostId) -> bool {
        let started = self.flush_tracker.get(&host).copied().unwrap_or_default().started();
        let is_failing = self.failing.get(&host).is_some_and(|count| *count > 0);
        self.simulation.is_running(host) && !is_failing && self.now() >= started + MIN_UPTIME
    }

    /// Has a host lose its disk, if all are whole and the system says that it can do without; whether it did.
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

    /// Begins a fault; false if there was nothing to be struck.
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
            | FaultKind::AddBroker => unreachable!("not done to the host alone"),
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
        // From here on it is not known what it flushes, until it begins again.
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

    /// Ends what a fault began.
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
            // As long as that was its time to stop.
            FaultKind::Restart => simulation.kill(host),
            FaultKind::SlowDisk => simulation.set_pool_latency(host, PoolLatency::default()),
            FaultKind::BlockLink | FaultKind::Isolate => {
                for (from, to) in fault.links(host, &self.blocked_peers(fault, host, brokers)) {
                    simulation.heal(from, to);
                }
            }
            // Whoever set it wrong sets it right: a clock that stays an hour behind makes a broker refuse
            // its clients' records, as it should.
            FaultKind::ClockJump => simulation.jump_clock(host, -fault.jump_ms()),
            FaultKind::Pause => {}
            FaultKind::SlowNet => simulation.set_net_faults(NetFaults::default()),
            FaultKind::Bucket => simulation.set_bucket_faults(BucketFaults::default()),
            FaultKind::DiskError | FaultKind::ReadError | FaultKind::DiskFull => {
                self.repair_disk(host)
            }
        }
        let flush_tracker = self.flush_tracker.entry(host).or_default();
        if fault.kind == FaultKind::DiskError {
            // All that it wrote since the last flush before may be gone.
            on_power_loss(flush_tracker.flushed_until());
        }
        if was_running && fault.kind == FaultKind::Restart {
            flush_tracker.on_stop(now);
        }
        // Whoever repairs a disk starts the broker that has given up.
        let needs_start = fault.kind.is_restart() || fault.kind.is_disk_fault();
        if needs_start && !simulation.is_running(host) {
            self.system.start(simulation, host);
            flush_tracker.on_start(now);
        }
    }
}
