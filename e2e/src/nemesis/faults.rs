//! What is done to brokers, drawn from a seed, and undone again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use world::simulated::SeededRng;

use crate::cluster::Cluster;
use crate::network::Isolation;
use crate::volume::Volume;

/// How long to wait before the next thing is done or undone.
const PAUSE: Range<Duration> = Duration::from_millis(300)..Duration::from_millis(3000);
/// How late connections are.
const DELAY: Range<Duration> = Duration::from_millis(20)..Duration::from_millis(500);

/// What is done to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// kill -9.
    Kill,
    /// Asked to stop (SIGTERM).
    Stop,
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// Cut off.
    Isolate(Isolation),
    /// Cut off from the others, not from clients; killed before that ends.
    IsolateThenKill,
    /// Its connections to the others are late.
    Delay,
    /// No room on its disk.
    FullDisk,
    /// All brokers killed at once.
    KillAll,
}

/// All that a run of Klamm goes through.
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

impl Fault {
    /// The fault of this name.
    ///
    /// # Errors
    /// When there is none.
    pub fn from_name(name: &str) -> Result<Self> {
        let names = || ALL.map(Self::name).join(", ");
        let matching = ALL.into_iter().find(|fault| fault.name() == name);
        matching.with_context(|| format!("no fault {name}; there are {}", names()))
    }

    /// Its name in reports, and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Pause => "halt",
            Self::Isolate(Isolation::All) => "cut",
            Self::Isolate(Isolation::Peers) => "cut-peers",
            Self::Isolate(Isolation::FromPeers) => "cut-from-peers",
            Self::Isolate(Isolation::ToPeers) => "cut-to-peers",
            Self::IsolateThenKill => "severed",
            Self::Delay => "delay",
            Self::FullDisk => "full-disk",
            Self::KillAll => "kill-all",
        }
    }
}

/// Who does it.
pub struct Nemesis {
    rng: SeededRng,
    enabled: Vec<Fault>,
    volumes: Vec<Volume>,
    /// What is being done to whom, in the order in which it began.
    active: Vec<(i32, Fault)>,
    /// How often each was done.
    pub counts: BTreeMap<String, u64>,
    /// Faults yet to be done before one is done a second time.
    remaining: Vec<Fault>,
}

impl Nemesis {
    /// Faults of this kind, from this seed. Broker 1 is on the first of `volumes`, and so on.
    pub fn new(seed: u64, enabled: &[Fault], volumes: Vec<Volume>) -> Self {
        let rng = SeededRng::new(seed, &["nemesis"]);
        let (enabled, active, remaining) = (enabled.to_vec(), Vec::new(), Vec::new());
        Self { rng, enabled, volumes, active, counts: BTreeMap::new(), remaining }
    }

    /// Does or undoes one thing, if there is any that may be done. Gives how long to wait then.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn step(&mut self, cluster: &mut Cluster) -> Result<Duration> {
        if self.enabled.is_empty() {
            return Ok(PAUSE.end);
        }
        let healthy: Vec<i32> =
            cluster.ids().into_iter().filter(|id| self.is_healthy(*id)).collect();
        // One at a time for most of the time: with more, nothing is acknowledged.
        let should_heal = match self.active.len() {
            0 => false,
            1 => !self.rng.chance(1, 5),
            _ => true,
        };
        if should_heal || healthy.is_empty() {
            self.undo_first(cluster)?;
        } else {
            let victim = healthy[self.rng.index(healthy.len())];
            let fault = self.draw();
            *self.counts.entry(fault.name().to_owned()).or_default() += 1;
            self.inject(cluster, victim, fault)
                .with_context(|| format!("{} of broker {victim}", fault.name()))?;
        }
        Ok(self.rng.duration(&PAUSE))
    }

    /// Undoes everything.
    ///
    /// # Errors
    /// When a broker does not come back.
    pub fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        while !self.active.is_empty() {
            self.undo_first(cluster)?;
        }
        for id in cluster.ids() {
            cluster.wait_until_ready(id)?;
        }
        Ok(())
    }

    /// Whether nothing is being done to this broker.
    pub fn is_healthy(&self, id: i32) -> bool {
        self.active.iter().all(|(victim, _)| *victim != id)
    }

    /// Each fault once, in some order, before one comes again.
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
            self.undo_first(cluster)?;
        }
        // All first, then what follows from it.
        for id in cluster.ids() {
            cluster.kill(id)?;
            self.active.push((id, Fault::Kill));
        }
        Ok(())
    }

    fn undo_first(&mut self, cluster: &mut Cluster) -> Result<()> {
        let (id, fault) = self.active.remove(0);
        self.undo(cluster, id, fault)
            .with_context(|| format!("the end of {} of broker {id}", fault.name()))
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
                // It may have chosen to end rather than to go on without a disk.
                if !cluster.is_running(id)? {
                    cluster.start_broker(id)?;
                }
                Ok(())
            }
        }
    }

    fn volume(&self, id: i32) -> Result<&Volume> {
        self.volumes.get(usize::try_from(id - 1)?).context("the broker has no disk of its own")
    }
}

fn set_delay(cluster: &mut Cluster, id: i32, delay: Duration) -> Result<()> {
    cluster.network_mut().context("a delay needs a network of its own")?.delay(id, delay)
}

fn network(cluster: &Cluster) -> Result<&crate::network::Network> {
    cluster.network().context("a cut needs a network of its own")
}
