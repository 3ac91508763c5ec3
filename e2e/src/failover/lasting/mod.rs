//! Trials of faults that last and leave a broker running. Three client libraries write, read and
//! commit with their default settings, and a trial measures their longest pauses. Each trial has
//! its own cluster, whose brokers find each other by name on an internal listener.

mod disks;
mod report;
mod watcher;

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::Target;
use crate::cluster::{Cluster, ClusterSpec};
use crate::library::{Library, Program};
use crate::name_servers::NameServers;
use crate::network::{Isolation, Network};
use crate::results;
use disks::Disks;
use watcher::Watcher;

pub use disks::ThawGuard;
pub use report::report;
pub use watcher::Pauses;

/// The libraries whose clients are measured.
pub const LIBRARIES: [Library; 3] = [Library::Java, Library::Python, Library::FranzGo];
/// The tools needed, in addition to those of the libraries, the network and root privileges.
pub const TOOLS: &[&str] = &["mkfs.ext4", "losetup", "fsfreeze"];
/// How long a fault lasts.
pub const FAULT_TIME: Duration = Duration::from_secs(45);
const PARTITIONS: i32 = 6;
const INTERNAL_PORT: u16 = 9094;

/// A fault of one broker, which keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LastingFault {
    /// The file system of a broker that is not the active controller is frozen.
    FrozenLeader,
    /// The file system of the active controller is frozen.
    FrozenController,
    /// A device completes no writes, but the page cache takes them.
    HungDevice,
    /// No other broker can connect to a broker's internal listener.
    UnreachableLeader,
    /// A broker loses 30% of the packets that are sent to it.
    PacketLoss,
    /// A broker is cut off from the other brokers, but not from clients.
    CutFromPeers,
    /// The first of two name servers is down, and the active controller is killed.
    NameServerDown,
}

/// The measurements of one trial.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LastingResult {
    /// The commit under test.
    pub commit: String,
    /// The product under test.
    #[serde(rename = "against")]
    pub target: Target,
    /// The injected fault.
    pub kind: LastingFault,
    /// The longest pauses of each library, by its name.
    pub pauses: BTreeMap<String, Pauses>,
}

impl LastingFault {
    /// All faults.
    pub const ALL: [Self; 7] = [
        Self::FrozenLeader,
        Self::FrozenController,
        Self::HungDevice,
        Self::UnreachableLeader,
        Self::PacketLoss,
        Self::CutFromPeers,
        Self::NameServerDown,
    ];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::FrozenLeader => "frozen-leader",
            Self::FrozenController => "frozen-controller",
            Self::HungDevice => "hung-device",
            Self::UnreachableLeader => "unreachable-leader",
            Self::PacketLoss => "packet-loss",
            Self::CutFromPeers => "cut-from-peers",
            Self::NameServerDown => "name-server-down",
        }
    }

    /// Whether trial `number` hits the active controller. Unless the fault says, every other does.
    fn hits_controller(self, number: usize) -> bool {
        match self {
            Self::FrozenLeader => false,
            Self::FrozenController | Self::NameServerDown => true,
            _ => !number.is_multiple_of(2),
        }
    }
}

/// What the trials of one sandbox share.
pub struct LastingTrials {
    /// `None` while a cluster has it.
    network: Option<Network>,
    name_servers: NameServers,
    programs: Vec<Program>,
}

impl LastingTrials {
    /// Starts the name servers.
    ///
    /// # Errors
    /// If they cannot be started, or a client is not built.
    pub fn new(network: Network) -> Result<Self> {
        let name_servers = NameServers::start(&network)?;
        let programs = LIBRARIES.into_iter().map(Library::build).collect::<Result<_>>()?;
        Ok(Self { network: Some(network), name_servers, programs })
    }

    /// Runs trial `number` of a fault.
    ///
    /// # Errors
    /// If the clients do not work before the fault or after its repair, or miss an acknowledged
    /// record.
    pub fn run(
        &mut self,
        target: Target,
        fault: LastingFault,
        number: usize,
    ) -> Result<LastingResult> {
        let disks = Disks::mount(3)?;
        let mut cluster = Cluster::launch(ClusterSpec {
            count: 3,
            product: target.product()?,
            network: self.network.take(),
            settings: settings(target),
            prefix: Vec::new(),
            machines: Some(disks.machines()),
        })?;
        let pauses = self.measure(&mut cluster, &disks, fault, number);
        // A broker cannot exit while it waits for a frozen disk.
        disks.thaw();
        let pauses = pauses.with_context(|| cluster.recent_output())?;
        self.network = cluster.into_network();
        Ok(LastingResult { commit: results::commit()?, target, kind: fault, pauses })
    }

    fn measure(
        &self,
        cluster: &mut Cluster,
        disks: &Disks,
        fault: LastingFault,
        number: usize,
    ) -> Result<BTreeMap<String, Pauses>> {
        for program in &self.programs {
            let topic = program.library().name();
            cluster.create_topic(topic, PARTITIONS)?;
            cluster.elect_preferred(topic)?;
        }
        let controller = cluster.controller()?;
        let victim = if fault.hits_controller(number) { controller } else { controller % 3 + 1 };
        let mut watchers = Vec::new();
        for program in &self.programs {
            let group = cluster.group_coordinated_by(victim, program.library().name())?;
            watchers.push(Watcher::start(program, &cluster.bootstrap(), PARTITIONS, &group)?);
        }
        watchers.iter().try_for_each(Watcher::wait_until_steady)?;

        let failed_at = Instant::now();
        self.inject(cluster, disks, fault, victim)?;
        sleep(FAULT_TIME);
        let repaired_at = Instant::now();
        let pauses = watchers.iter().map(|it| (it.name(), it.pauses(failed_at, repaired_at)));
        let pauses = pauses.collect();

        disks.thaw();
        self.name_servers.set_first_silent(false);
        network_of(cluster)?.heal(victim)?;
        if fault == LastingFault::NameServerDown {
            cluster.start_broker(victim)?;
        }
        watchers.iter().try_for_each(|it| it.wait_until_all_read(repaired_at))?;
        Ok(pauses)
    }

    fn inject(
        &self,
        cluster: &mut Cluster,
        disks: &Disks,
        fault: LastingFault,
        victim: i32,
    ) -> Result<()> {
        match fault {
            LastingFault::FrozenLeader | LastingFault::FrozenController => {
                disks.freeze_file_system(victim)
            }
            LastingFault::HungDevice => disks.hang_device(victim),
            LastingFault::UnreachableLeader => {
                network_of(cluster)?.drop_inbound(victim, &format!("tcp dport {INTERNAL_PORT}"))
            }
            LastingFault::PacketLoss => {
                network_of(cluster)?.drop_inbound(victim, "numgen random mod 100 < 30")
            }
            LastingFault::CutFromPeers => network_of(cluster)?.isolate(victim, Isolation::Peers),
            LastingFault::NameServerDown => {
                self.name_servers.set_first_silent(true);
                cluster.kill(victim).map(drop)
            }
        }
    }
}

fn network_of(cluster: &Cluster) -> Result<&Network> {
    cluster.network().context("the cluster has no private network")
}

/// Returns the settings that give each broker a listener for clients and a named one for brokers.
fn settings(target: Target) -> Vec<String> {
    // Kafka's quorum needs a third listener.
    let (quorum_port, quorum_listener) = match target {
        Target::Klamm => (INTERNAL_PORT, ""),
        Target::Kafka | Target::Kafka3s => (9093, ",CONTROLLER://10.77.0.{id}:9093"),
    };
    let voters = [1, 2, 3].map(|id| format!("{id}@broker-{id}.test:{quorum_port}"));
    let clients = "PLAINTEXT://10.77.0.{id}:9092";
    let own = [
        format!("listeners={clients},INTERNAL://10.77.0.{{id}}:{INTERNAL_PORT}{quorum_listener}"),
        format!("advertised.listeners={clients},INTERNAL://broker-{{id}}.test:{INTERNAL_PORT}"),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"
            .to_owned(),
        "inter.broker.listener.name=INTERNAL".to_owned(),
        format!("controller.quorum.voters={}", voters.join(",")),
    ];
    [target.settings(), own.to_vec()].concat()
}
