//! The faults that the nemesis selects from a seed, injects and heals.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use world::simulated::SeededRng;

use crate::cluster::Cluster;
use crate::network::Isolation;
use crate::volume::Volume;

/// The range of pauses between steps.
const STEP_INTERVAL: Range<Duration> = Duration::from_millis(300)..Duration::from_millis(3000);
/// The range of injected network delays.
const DELAY: Range<Duration> = Duration::from_millis(20)..Duration::from_millis(500);

/// A broker fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL.
    Kill,
    /// A controlled shutdown (SIGTERM).
    Stop,
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// A network partition.
    Isolate(Isolation),
    /// A network partition from the other brokers but not from clients. The broker is killed before
    /// the network is restored.
    IsolateThenKill,
    /// Added latency on connections to other brokers.
    Delay,
    /// A full disk.
    FullDisk,
    /// SIGKILL for all brokers at once.
    KillAll,
}

/// All faults that a Klamm run uses.
pub const ALL: [Fault; 11] = [
    Fault::Kill,
    Fault::Stop,
    Fault::Pause,
    Fault::Isolate(Isolation::All),
    Fault::Isolate(Isolation::Peers),
    Fault::Isolate(Isolation::FromPeers),
    Fault::Isolate(Isolation::ToPeers),
    Fault::IsolateThenKill,
    Fault::Delay,
    Fault::FullDisk,
    Fault::KillAll,
];

/// Other accepted names of faults.
const ALIASES: [(&str, &str); 6] = [
    ("halt", "pause"),
    ("cut", "isolate"),
    ("cut-peers", "isolate-peers"),
    ("cut-from-peers", "isolate-from-peers"),
    ("cut-to-peers", "isolate-to-peers"),
    ("severed", "isolate-then-kill"),
];

impl Fault {
    /// Returns the fault with this name.
    ///
    /// # Errors
    /// If the name is unknown.
    pub fn from_name(name: &str) -> Result<Self> {
        let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
        let name = alias.map_or(name, |(_, name)| name);
        let names = || ALL.map(Self::name).join(", ");
        let matching = ALL.into_iter().find(|fault| fault.name() == name);
        matching.with_context(|| format!("unknown fault {name}; expected one of {}", names()))
    }

    /// Returns the name used in reports and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Pause => "pause",
            Self::Isolate(Isolation::All) => "isolate",
            Self::Isolate(Isolation::Peers) => "isolate-peers",
            Self::Isolate(Isolation::FromPeers) => "isolate-from-peers",
            Self::Isolate(Isolation::ToPeers) => "isolate-to-peers",
            Self::IsolateThenKill => "isolate-then-kill",
            Self::Delay => "delay",
            Self::FullDisk => "full-disk",
            Self::KillAll => "kill-all",
        }
    }
}

/// The fault injector.
pub struct Nemesis {
    rng: SeededRng,
    enabled: Vec<Fault>,
    volumes: Vec<Volume>,
    /// The active faults and their brokers, oldest first.
    active: Vec<(i32, Fault)>,
    /// The number of injections of each fault.
    pub counts: BTreeMap<String, u64>,
    /// The faults to inject before any is repeated.
    remaining: Vec<Fault>,
}

impl Nemesis {
    /// Creates an injector for the `enabled` faults. `volumes` has the disk of each broker, from
    /// broker 1.
    pub fn new(seed: u64, enabled: &[Fault], volumes: Vec<Volume>) -> Self {
        let rng = SeededRng::new(seed, &["nemesis"]);
        let (enabled, active, remaining) = (enabled.to_vec(), Vec::new(), Vec::new());
        Self { rng, enabled, volumes, active, counts: BTreeMap::new(), remaining }
    }

    /// Injects or heals one fault, if any is enabled. Returns the pause before the next step.
    ///
    /// # Errors
    /// If a system command fails.
    pub fn step(&mut self, cluster: &mut Cluster) -> Result<Duration> {
        if self.enabled.is_empty() {
            return Ok(STEP_INTERVAL.end);
        }
        let healthy: Vec<i32> =
            cluster.ids().into_iter().filter(|id| self.is_healthy(*id)).collect();
        // Mostly keep one fault active, because with more no record is acknowledged.
        let should_heal = match self.active.len() {
            0 => false,
            1 => !self.rng.chance(1, 5),
            _ => true,
        };
        if should_heal || healthy.is_empty() {
            self.heal_oldest(cluster)?;
        } else {
            let victim = healthy[self.rng.index(healthy.len())];
            let fault = self.draw();
            *self.counts.entry(fault.name().to_owned()).or_default() += 1;
            self.inject(cluster, victim, fault)
                .with_context(|| format!("injecting {} into broker {victim}", fault.name()))?;
        }
        Ok(self.rng.duration(&STEP_INTERVAL))
    }

    /// Heals all faults.
    ///
    /// # Errors
    /// If a broker does not recover.
    pub fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        while !self.active.is_empty() {
            self.heal_oldest(cluster)?;
        }
        for id in cluster.ids() {
            cluster.wait_until_ready(id)?;
        }
        Ok(())
    }

    /// Whether a broker has no active fault.
    pub fn is_healthy(&self, id: i32) -> bool {
        self.active.iter().all(|(victim, _)| *victim != id)
    }

    /// Draws every fault once, in random order, before repeating any.
    fn draw(&mut self) -> Fault {
        if self.remaining.is_empty() {
            self.remaining.clone_from(&self.enabled);
        }
        self.remaining.swap_remove(self.rng.index(self.remaining.len()))
    }

    fn inject(&mut self, cluster: &mut Cluster, id: i32, fault: Fault) -> Result<()> {
        match fault {
            Fault::Kill => cluster.kill(id).map(drop)?,
            Fault::Stop => cluster.terminate(id).map(drop)?,
            Fault::Pause => cluster.set_paused(id, true)?,
            Fault::Isolate(isolation) => network(cluster)?.isolate(id, isolation)?,
            Fault::IsolateThenKill => network(cluster)?.isolate(id, Isolation::Peers)?,
            Fault::Delay => {
                let delay = self.rng.duration(&DELAY);
                set_delay(cluster, id, delay)?;
            }
            Fault::FullDisk => self.volume(id)?.fill()?,
            Fault::KillAll => return self.kill_all(cluster),
        }
        self.active.push((id, fault));
        Ok(())
    }

    fn kill_all(&mut self, cluster: &mut Cluster) -> Result<()> {
        while !self.active.is_empty() {
            self.heal_oldest(cluster)?;
        }
        // Kill all brokers first. Later steps restart them one by one.
        for id in cluster.ids() {
            cluster.kill(id)?;
            self.active.push((id, Fault::Kill));
        }
        Ok(())
    }

    fn heal_oldest(&mut self, cluster: &mut Cluster) -> Result<()> {
        let (id, fault) = self.active.remove(0);
        self.undo(cluster, id, fault)
            .with_context(|| format!("healing {} on broker {id}", fault.name()))
    }

    fn undo(&mut self, cluster: &mut Cluster, id: i32, fault: Fault) -> Result<()> {
        match fault {
            Fault::Kill | Fault::KillAll => cluster.start_broker(id),
            Fault::Stop => {
                cluster.wait_for_exit(id)?;
                cluster.start_broker(id)
            }
            Fault::Pause => cluster.set_paused(id, false),
            Fault::Isolate(_) => network(cluster)?.heal(id),
            Fault::Delay => set_delay(cluster, id, Duration::ZERO),
            Fault::IsolateThenKill => {
                cluster.kill(id)?;
                network(cluster)?.heal(id)?;
                self.active.push((id, Fault::Kill));
                Ok(())
            }
            Fault::FullDisk => {
                self.volume(id)?.free()?;
                // The broker may have exited because of the full disk.
                if !cluster.is_running(id)? {
                    cluster.start_broker(id)?;
                }
                Ok(())
            }
        }
    }

    fn volume(&self, id: i32) -> Result<&Volume> {
        self.volumes.get(usize::try_from(id - 1)?).context("the broker has no separate disk")
    }
}

fn set_delay(cluster: &mut Cluster, id: i32, delay: Duration) -> Result<()> {
    cluster.network_mut().context("a delay needs a private network")?.delay(id, delay)
}

fn network(cluster: &Cluster) -> Result<&crate::network::Network> {
    cluster.network().context("a network partition needs a private network")
}
