//! Repeatedly kills all brokers at once. One or all of their machines may also lose power, which
//! can discard unsynced data. No acknowledged record may be lost.

mod disk;
mod file_system;
mod machines;
mod mount;
mod transactions;

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use world::simulated::SeededRng;

use crate::cluster::{Cluster, ClusterSpec, Product};
use crate::history::HistoryClient;
use crate::monitoring;
use crate::nemesis::checker::{CheckReport, Violation};
use crate::nemesis::{self, Clients};
use crate::network::Network;
use crate::process::wait_until;
pub use file_system::FileSystem;
use machines::Machines;
use transactions::{INVOICES, PAYMENTS, Transactions};

const TOPIC: &str = "journal";
/// The other topics of [`Loss::AllPower`].
const OTHER_TOPICS: [&str; 4] = [PAYMENTS, INVOICES, "__consumer_offsets", "__transaction_state"];
const UNCLEAN_ELECTIONS: &str = "klamm_unclean_leader_elections_total";
/// Records per second and producer beside the large records. A backlog would lengthen each round.
const ALL_POWER_RATE: u32 = 300;
/// How long a whole cluster runs before all its machines lose power. This spans the interval of background flushes.
const LOAD_TIME: Range<Duration> = Duration::from_millis(300)..Duration::from_millis(1300);
/// How long it runs before the other failures.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The timeout for acknowledgements to resume.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// With [`Loss::Unnoticed`], this broker keeps its data, and starts once the others serve.
const INTACT_BROKER: i32 = 3;
/// It waits no longer than this, in case the others need it.
const HEAD_START: Duration = Duration::from_secs(8);

/// The failure that accompanies the kill of all brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    /// The machines stay up.
    Processes,
    /// All machines lose power, under a load that has transactions and needs both ways of syncing. In every third round,
    /// one of three disks is lost too. Its broker returns empty, once the other two serve.
    AllPower,
    /// One machine loses power.
    OnePower,
    /// Two machines lose power but keep their boot IDs, and their brokers return first. They would wait
    /// for the third if they noticed the loss. This is a control.
    Unnoticed,
}

/// A value of `klamm.durability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Durability {
    /// No record may be lost.
    Fsync,
    /// The control, which must lose records.
    Replicated,
}

/// The parameters of a run, which has one cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The failure to inject.
    pub loss: Loss,
    /// With [`Loss::AllPower`], the topics' durability, or `None` for the default. Otherwise it is `replicated`.
    pub durability: Option<Durability>,
    /// The brokers' file system.
    pub file_system: FileSystem,
    /// One or three. With one, no intact replica can hide a bad replay of the journal.
    pub brokers: i32,
    /// The number of partitions that are written to.
    pub partitions: i32,
    /// The numbers of the rounds.
    pub rounds: Range<u64>,
    /// The seed that selects the times of the cuts, the lost pages and the write mode.
    pub seed: u64,
}

impl Plan {
    /// Whether the run must lose records, to show that the check can fail.
    pub fn is_control(&self) -> bool {
        self.loss == Loss::Unnoticed || self.durability == Some(Durability::Replicated)
    }

    fn topic_settings(&self) -> &'static [(&'static str, &'static str)] {
        match (self.loss, self.durability) {
            (Loss::AllPower, None) => &[],
            (Loss::AllPower, Some(Durability::Fsync)) => &[("klamm.durability", "fsync")],
            _ => &[("klamm.durability", "replicated")],
        }
    }

    /// Returns the broker whose disk is lost in a round. The control has none: its partitions would wait for it.
    fn lost_disk(&self, round: u64) -> Option<i32> {
        let is_lost = self.brokers == 3 && !self.is_control() && round % 3 == 1;
        is_lost.then_some((round / 3 % 3) as i32 + 1)
    }
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// The commit under test.
    pub commit: String,
    /// The injected failure.
    pub loss: Loss,
    /// The number of brokers.
    pub brokers: i32,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of completed rounds.
    pub rounds: u64,
    /// The number of those in which a disk was lost.
    pub lost_disks: u64,
    /// The number of transactions whose commit was acknowledged.
    pub transactions: u64,
    /// The longest time from restarting the brokers until they acknowledge records, in milliseconds.
    #[serde(rename = "back_ms")]
    pub recovery_ms: u64,
    /// The checker's counts and violations.
    #[serde(rename = "verdict")]
    pub report: CheckReport,
}

impl Loss {
    /// All kinds of failure.
    pub const ALL: [Self; 4] = [Self::Processes, Self::AllPower, Self::OnePower, Self::Unnoticed];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Processes => "processes",
            Self::AllPower => "all-power",
            Self::OnePower => "one-power",
            Self::Unnoticed => "unnoticed",
        }
    }

    fn settings(self, seed: u64) -> Vec<String> {
        let settings: &[&str] = match self {
            Self::Processes => &[],
            // The operator and `klamm up` set this minimum, which the offsets topic needs to do without a broker.
            Self::AllPower => &["min.insync.replicas=2", "transaction.state.log.num.partitions=3"],
            // Effectively disable background flushes, so that there is unsynced data to lose.
            Self::OnePower | Self::Unnoticed => &["klamm.flush.interval.ms=60000"],
        };
        // The load is too light for direct writes and for the journal's buffers with the default settings.
        let write_mode = match seed % 4 {
            0 | 2 => Some(&"klamm.direct.write.min.bytes=0"),
            1 => Some(&"klamm.journal.buffer.min.partitions=0"),
            _ => None,
        };
        nemesis::SETTINGS
            .iter()
            .chain(settings)
            .chain(write_mode)
            .map(ToString::to_string)
            .collect()
    }
}

/// A cluster under load. The fields are in the order of dropping: brokers stop before their disks are unmounted.
struct Run<'a> {
    plan: &'a Plan,
    clients: Clients,
    /// Only with [`Loss::AllPower`]. They sync the journal, which would leave the other failures nothing to lose.
    transactions: Option<Transactions>,
    cluster: Cluster,
    machines: Machines,
    rng: SeededRng,
    lost_disks: u64,
}

/// Kills all brokers at once in each round, with their disks in `dir`. The run ends at the first violation. It returns
/// the network for the next run, because a sandbox has only one.
///
/// # Errors
/// If the harness fails. Violations by the brokers are reported in the outcome.
pub fn run(plan: &Plan, dir: &Path, network: Network, commit: &str) -> Result<(Outcome, Network)> {
    let mut run = Run::start(plan, dir, network)?;
    let mut longest_recovery = Duration::ZERO;
    let mut rounds = 0;
    for round in plan.rounds.clone() {
        let started_at = Instant::now();
        let result = match plan.loss {
            Loss::AllPower => run.cut_all(round),
            _ => run.kill_all(round),
        };
        match result {
            Ok(recovery) => {
                let took = started_at.elapsed();
                println!("round {round} took {took:.1?}; writes resumed in {recovery:.1?}");
                longest_recovery = longest_recovery.max(recovery);
            }
            Err(error) => {
                let detail = format!("round {round}: {error:#}\n{}", run.cluster.recent_output());
                run.clients.report_violation(Violation::Stuck, detail);
                break;
            }
        }
        rounds += 1;
        if run.clients.has_violations() {
            break;
        }
    }
    poll_for(&mut run.clients, LOAD_TIME.start);
    let transactions = run.transactions.as_ref().map_or(0, Transactions::committed);
    for (violation, detail) in run.transactions.map(Transactions::finish).unwrap_or_default() {
        run.clients.report_violation(violation, detail);
    }
    let outcome = Outcome {
        commit: commit.to_owned(),
        loss: plan.loss,
        brokers: plan.brokers,
        partitions: plan.partitions,
        rounds,
        lost_disks: run.lost_disks,
        transactions,
        recovery_ms: u64::try_from(longest_recovery.as_millis())?,
        report: run.clients.finish(|| run.cluster.recent_output()),
    };
    Ok((outcome, run.cluster.into_network().context("the cluster has no network")?))
}

impl<'a> Run<'a> {
    fn start(plan: &'a Plan, dir: &Path, network: Network) -> Result<Self> {
        let is_all_power = plan.loss == Loss::AllPower;
        let machines = Machines::set_up(plan, dir)?;
        let cluster = Cluster::launch(ClusterSpec {
            count: plan.brokers,
            product: Product::klamm()?,
            network: Some(network),
            settings: plan.loss.settings(plan.seed),
            prefix: Vec::new(),
            machines: Some(machines.for_cluster()),
        })?;
        cluster.create_topic_with(TOPIC, plan.partitions, plan.topic_settings())?;
        cluster.wait_until_in_sync(TOPIC)?;
        if is_all_power {
            for topic in [PAYMENTS, INVOICES] {
                cluster.create_topic_with(
                    topic,
                    transactions::PARTITIONS,
                    plan.topic_settings(),
                )?;
                cluster.wait_until_in_sync(topic)?;
            }
        }
        let history_client = HistoryClient::new(cluster.bootstrap(), TOPIC, plan.partitions)?
            .patient()
            .with_bursts(is_all_power);
        let rate = if is_all_power { ALL_POWER_RATE } else { Clients::RATE };
        let mut run = Self {
            plan,
            clients: Clients::start(history_client, rate, true)?,
            transactions: is_all_power.then(|| Transactions::start(&cluster.bootstrap())),
            cluster,
            machines,
            rng: SeededRng::new(plan.seed, &["rounds"]),
            lost_disks: 0,
        };
        if is_all_power {
            run.wait_until_served().with_context(|| run.cluster.recent_output())?;
            run.wait_until_whole()?;
        }
        Ok(run)
    }

    /// Runs a round of [`Loss::AllPower`], and returns the time from the restart until all partitions acknowledge.
    fn cut_all(&mut self, round: u64) -> Result<Duration> {
        poll_for(&mut self.clients, self.rng.duration(&LOAD_TIME));
        let lost = self.plan.lost_disk(round);
        self.machines.cut_all(&mut self.cluster, lost)?;
        for id in self.cluster.ids().into_iter().filter(|id| Some(*id) != lost) {
            self.cluster.start_broker(id)?;
        }
        let recovery = self.wait_until_served()?;
        if let Some(id) = lost {
            self.cluster.start_broker(id)?;
            self.lost_disks += 1;
        }
        self.wait_until_whole()?;
        // Each broker counts since its start. The control is expected to need such elections.
        let unclean = monitoring::sum(&self.cluster.metrics()?, UNCLEAN_ELECTIONS)
            .with_context(|| format!("no broker exports {UNCLEAN_ELECTIONS}"))?;
        if unclean > 0.0 && !self.plan.is_control() {
            let detail = format!("{unclean} in round {round}\n{}", self.cluster.recent_output());
            self.clients.report_violation(Violation::UncleanElection, detail);
        }
        Ok(recovery)
    }

    /// Waits until every partition has taken and served new records, and a new transaction is committed. Returns the
    /// time until the first of these.
    fn wait_until_served(&mut self) -> Result<Duration> {
        let started_at = Instant::now();
        let transactions = self.transactions.as_ref().context("there are no transactions")?;
        // The next commit may belong to a transaction from before the cut.
        let commits = transactions.committed() + 2;
        self.clients.wait_for_acks(RECOVERY_TIMEOUT)?;
        let recovery = started_at.elapsed();
        self.clients.wait_for_reads(RECOVERY_TIMEOUT)?;
        wait_until("a transaction is committed", RECOVERY_TIMEOUT, || {
            self.clients.poll();
            Ok((transactions.committed() >= commits).then_some(()))
        })?;
        Ok(recovery)
    }

    /// Waits until every broker is a voter and all replicas are in sync, so that the next cut is the only fault.
    fn wait_until_whole(&mut self) -> Result<()> {
        let ids = self.cluster.ids();
        ids.iter().try_for_each(|id| self.cluster.wait_until_ready(*id))?;
        for topic in [TOPIC].into_iter().chain(OTHER_TOPICS) {
            self.cluster.wait_until_in_sync(topic)?;
        }
        wait_until("all brokers are voters", RECOVERY_TIMEOUT, || {
            Ok(self.cluster.voters().is_ok_and(|voters| voters.len() == ids.len()).then_some(()))
        })
    }

    /// Runs a round of the other failures, and returns the time from the restart until the first acknowledgement.
    fn kill_all(&mut self, round: u64) -> Result<Duration> {
        let loss = self.plan.loss;
        poll_for(&mut self.clients, SETTLE_TIME);
        // Each offset commit syncs the journal, which would leave almost nothing to lose.
        if loss != Loss::Processes {
            self.clients.set_members_paused(true)?;
            poll_for(&mut self.clients, SETTLE_TIME / 2);
        }
        for id in self.cluster.ids() {
            self.cluster.kill(id)?;
        }
        self.clients.set_members_paused(false)?;
        match loss {
            Loss::OnePower => self.machines.cut_one(round)?,
            Loss::Unnoticed => self.machines.cut_two_unnoticed()?,
            Loss::Processes | Loss::AllPower => {}
        }
        restart_all(&mut self.cluster, &mut self.clients, loss)
    }
}

fn poll_for(clients: &mut Clients, duration: Duration) {
    let deadline = Instant::now() + duration;
    while Instant::now() < deadline {
        clients.poll();
    }
}

/// Starts all brokers and returns the time until the first acknowledgement.
fn restart_all(cluster: &mut Cluster, clients: &mut Clients, loss: Loss) -> Result<Duration> {
    // Drain the acknowledgements from before the kill.
    poll_for(clients, SETTLE_TIME / 4);
    let (before, started_at) = (clients.acked(), Instant::now());
    for id in cluster.ids() {
        let is_held_back = loss == Loss::Unnoticed && id == INTACT_BROKER;
        while is_held_back && clients.acked() == before && started_at.elapsed() < HEAD_START {
            clients.poll();
        }
        cluster.start_broker(id)?;
    }
    while clients.acked() == before {
        clients.poll();
        anyhow::ensure!(started_at.elapsed() < RECOVERY_TIMEOUT, "nothing is acknowledged");
    }
    let elapsed = started_at.elapsed();
    for id in cluster.ids() {
        cluster.wait_until_ready(id)?;
    }
    cluster.wait_until_in_sync(TOPIC).context("recovering after the failure")?;
    Ok(elapsed)
}
