//! All brokers killed at once, again and again; their machines lose power as well, or one of them does: what
//! was not synced may be gone then. Nothing that was acknowledged may be.

mod disk;
mod mount;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use world::simulated::SeededRng;

use crate::cluster::{Cluster, ClusterSpec, Machine, Product};
use crate::history::HistoryClient;
use crate::nemesis::checker::{CheckReport, Violation};
use crate::nemesis::{self, Clients};
use crate::network::Network;
use mount::MountedDisk;

const TOPIC: &str = "journal";
const PARTITIONS: i32 = 12;
/// How long all is well between two losses.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long it may take until records are acknowledged again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// What happens when all brokers are killed at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    /// The machines stay up.
    Processes,
    /// All machines lose power; topics are `durability=fsync`.
    AllPower,
    /// One machine loses power.
    OnePower,
    /// One machine loses power, and does not know: its boot id is the one of before. A control, which ends
    /// when something is wrong: that takes until this machine happens to lead.
    Unnoticed,
}

/// What a run came to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// What was tried.
    pub commit: String,
    /// What happened.
    pub loss: Loss,
    /// How often at most.
    pub rounds: u64,
    /// The longest time from the start of the brokers until a record was acknowledged, in milliseconds.
    #[serde(rename = "back_ms")]
    pub recovery_ms: u64,
    /// What was counted, and what is wrong.
    #[serde(rename = "verdict")]
    pub report: CheckReport,
}

impl Loss {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Processes, Self::AllPower, Self::OnePower, Self::Unnoticed];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Processes => "processes",
            Self::AllPower => "all-power",
            Self::OnePower => "one-power",
            Self::Unnoticed => "unnoticed",
        }
    }

    fn settings(self) -> Vec<String> {
        let settings: &[&str] = match self {
            Self::Processes | Self::AllPower => &[],
            // What is not synced on demand is not synced, so that there is something to lose.
            Self::OnePower | Self::Unnoticed => &["klamm.flush.interval.ms=60000"],
        };
        nemesis::SETTINGS.iter().chain(settings).map(ToString::to_string).collect()
    }

    fn durability(self) -> &'static str {
        if self == Self::AllPower { "fsync" } else { "replicated" }
    }
}

/// The machines: a disk that can lose its power, and the file that says since when it is up.
struct Machines {
    disks: Vec<MountedDisk>,
    boot_ids: Vec<PathBuf>,
    rng: SeededRng,
}

impl Machines {
    fn set_up(dir: &Path, seed: u64) -> Result<(Self, Vec<Machine>)> {
        let mut machines = Vec::new();
        let (disks, boot_ids, rng) = (Vec::new(), Vec::new(), SeededRng::new(seed, &["power"]));
        let mut hosts = Self { disks, boot_ids, rng };
        for id in 1..=3 {
            let (disk, boot_id) = (dir.join(format!("disk-{id}")), dir.join(format!("boot-{id}")));
            fs::create_dir(&disk)?;
            hosts.disks.push(MountedDisk::mount(&disk)?);
            hosts.boot_ids.push(boot_id.clone());
            hosts.boot(machines.len())?;
            machines.push(Machine { data_dir: disk.join("data"), boot_id: Some(boot_id) });
        }
        Ok((hosts, machines))
    }

    fn lose_power(&mut self, index: usize) {
        self.disks[index].lose_power(&mut self.rng);
    }

    /// A new boot has a new id.
    fn boot(&mut self, index: usize) -> Result<()> {
        Ok(fs::write(&self.boot_ids[index], format!("{:032x}\n", self.rng.next_u64()))?)
    }

    fn inject(&mut self, loss: Loss, round: u64) -> Result<()> {
        let victim = usize::try_from(round)? % self.disks.len();
        match loss {
            Loss::Processes => {}
            Loss::AllPower => {
                for index in 0..self.disks.len() {
                    self.lose_power(index);
                    self.boot(index)?;
                }
            }
            Loss::OnePower => {
                self.lose_power(victim);
                self.boot(victim)?;
            }
            Loss::Unnoticed => self.lose_power(victim),
        }
        Ok(())
    }
}

/// Kills all brokers at once, so many times, with disks in `folder`.
///
/// # Errors
/// When the run itself fails; what brokers do wrong is in the outcome.
pub fn run(loss: Loss, rounds: u64, seed: u64, dir: &Path, commit: &str) -> Result<Outcome> {
    let (mut hosts, machines) = Machines::set_up(dir, seed)?;
    let spec = ClusterSpec {
        count: 3,
        product: Product::klamm()?,
        network: Some(Network::create(&[1, 2, 3])?),
        settings: loss.settings(),
        prefix: Vec::new(),
        machines: Some(machines),
    };
    let mut cluster = Cluster::launch(spec)?;
    cluster.create_topic_with(TOPIC, PARTITIONS, &[("klamm.durability", loss.durability())])?;
    cluster.wait_until_in_sync(TOPIC)?;
    let history_client = HistoryClient::new(cluster.bootstrap(), TOPIC, PARTITIONS)?;
    let mut clients = Clients::start(history_client, Clients::RATE, true)?;
    let mut longest_recovery = Duration::ZERO;
    for round in 0..rounds {
        poll_for(&mut clients, SETTLE_TIME);
        for id in cluster.ids() {
            cluster.kill(id)?;
        }
        hosts.inject(loss, round)?;
        match restart_all(&mut cluster, &mut clients) {
            Ok(elapsed) => longest_recovery = longest_recovery.max(elapsed),
            Err(error) => {
                clients.report_violation(Violation::Stuck, format!("round {round}: {error:#}"));
                break;
            }
        }
        if loss == Loss::Unnoticed && clients.has_violations() {
            break;
        }
    }
    poll_for(&mut clients, SETTLE_TIME);
    let outcome = Outcome {
        commit: commit.to_owned(),
        loss,
        rounds,
        recovery_ms: u64::try_from(longest_recovery.as_millis())?,
        report: clients.finish(|| cluster.recent_output()),
    };
    // Brokers before their disks.
    drop(cluster);
    drop(hosts);
    Ok(outcome)
}

fn poll_for(clients: &mut Clients, duration: Duration) {
    let deadline = Instant::now() + duration;
    while Instant::now() < deadline {
        clients.poll();
    }
}

/// Starts all brokers; gives how long it took until something was acknowledged.
fn restart_all(cluster: &mut Cluster, clients: &mut Clients) -> Result<Duration> {
    // What was acknowledged before is heard by now.
    poll_for(clients, SETTLE_TIME / 4);
    let (before, started_at) = (clients.acked(), Instant::now());
    for id in cluster.ids() {
        cluster.start_broker(id)?;
    }
    while clients.acked() == before {
        clients.poll();
        anyhow::ensure!(
            started_at.elapsed() < RECOVERY_TIMEOUT,
            "nothing is acknowledged\n{}",
            cluster.recent_output()
        );
    }
    let elapsed = started_at.elapsed();
    for id in cluster.ids() {
        cluster.wait_until_ready(id)?;
    }
    cluster.wait_until_in_sync(TOPIC).context("after a loss")?;
    Ok(elapsed)
}
