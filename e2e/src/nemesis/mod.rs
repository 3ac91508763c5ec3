//! The nemesis: real brokers under faults, real clients that never pause, and a judge of every word.
//!
//! A run starts three brokers, harms them for a while, heals them, waits until all replicas are in sync
//! again, and reads everything. What is judged is in `checker/`, what is done in `faults.rs`. In some runs old
//! segments go to a store that is harmed as well (`store.rs`).

pub mod checker;
mod clients;
pub mod faults;
mod store;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, ClusterSpec, Machine, Product};
use crate::history::HistoryClient;
use crate::network::Network;
use crate::volume::Volume;
use checker::{CheckReport, Violation};
pub(crate) use clients::Clients;
use faults::{Fault, Nemesis};
use store::Store;
pub use store::StoreFault;

const TOPIC: &str = "journal";
const OFFSETS: &str = "__consumer_offsets";
const PARTITIONS: i32 = 12;
/// How an outage of the store is called among faults.
pub const OUTAGE: &str = "outage";
/// How long it may take after one until records are taken again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// A group is there at once: it would wait for more members longer than brokers are left alone.
pub(crate) const SETTINGS: [&str; 2] =
    ["offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0"];

/// What a run is about.
pub struct Plan {
    /// Where the faults come from.
    pub seed: u64,
    /// How long brokers are harmed.
    pub duration: Duration,
    /// Whether producers wait for all in sync; else for the leader alone, which loses records.
    pub acks_all: bool,
    /// What is done.
    pub faults: Vec<Fault>,
    /// What goes wrong with the store where old segments go; none is no store.
    pub store: Option<StoreFault>,
}

/// What a run came to, as a line of a campaign.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// What was tried.
    pub commit: String,
    /// Where the faults came from.
    pub seed: u64,
    /// How long brokers were harmed, in seconds.
    pub seconds: u64,
    /// How often each fault was done.
    pub faults: BTreeMap<String, u64>,
    /// From the end of the faults until all replicas were in sync, in milliseconds.
    pub converged_ms: Option<u64>,
    /// The longest time in which a partition acknowledged nothing, in milliseconds.
    #[serde(default)]
    pub pause_ms: u64,
    /// What was counted, and what is wrong.
    #[serde(rename = "verdict")]
    pub report: CheckReport,
}

impl Outcome {
    /// How many faults there were.
    pub fn faults(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Whether nothing is wrong.
    pub fn passed(&self) -> bool {
        self.report.violations.is_empty()
    }
}

/// One run in `folder`, which holds the brokers' disks.
///
/// # Errors
/// When the run itself fails; what brokers do wrong is in the outcome.
pub fn run(
    plan: &Plan,
    product: Product,
    mut network: Network,
    dir: &Path,
    commit: &str,
) -> Result<(Outcome, Network)> {
    if plan.faults.contains(&Fault::Delay) {
        network.add_forwarders()?;
    }
    let mount = |id| Volume::mount(&dir.join(format!("disk-{id}")));
    let volumes = (1..=3).map(mount).collect::<Result<Vec<_>>>()?;
    let machine = |volume: &Volume| Machine { data_dir: volume.data_dir(), boot_id: None };
    let machines = Some(volumes.iter().map(machine).collect());
    let mut settings = SETTINGS.map(str::to_owned).to_vec();
    let store = plan.store.map(|fault| Store::start(&network, fault)).transpose()?;
    if let Some(store) = &store {
        settings.extend(store.settings(plan.duration)?);
    }
    let topic_settings: &[(&str, &str)] =
        if store.is_some() { &store::TOPIC_SETTINGS } else { &[] };
    let (network, prefix) = (Some(network), Vec::new());
    let spec = ClusterSpec { count: 3, product, network, settings, prefix, machines };
    let mut cluster = Cluster::launch(spec)?;
    cluster.create_topic_with(TOPIC, PARTITIONS, topic_settings)?;
    cluster.wait_until_in_sync(TOPIC)?;

    let history_client = HistoryClient::new(cluster.bootstrap(), TOPIC, PARTITIONS)?;
    let mut clients = Clients::start(history_client, Clients::RATE, plan.acks_all)?;
    let mut nemesis = Nemesis::new(plan.seed, &plan.faults, volumes);
    if let Some(store) = &store {
        store.inject(plan.seed);
    }
    inject_faults(plan.duration, &mut cluster, &mut nemesis, &mut clients)?;
    if let Some(store) = &store {
        store.heal();
    }
    let healed_at = Instant::now();
    let mut converged = converge(&mut cluster, &mut nemesis);
    if plan.store == Some(StoreFault::Outage) {
        nemesis.counts.insert(OUTAGE.to_owned(), 1);
        converged = converged.and_then(|()| clients.wait_for_acks(RECOVERY_TIMEOUT));
    }
    let converged_ms = match converged {
        Ok(()) => Some(u64::try_from(healed_at.elapsed().as_millis())?),
        Err(error) => {
            clients.report_violation(Violation::Stuck, format!("{error:#}"));
            None
        }
    };
    let outcome = Outcome {
        commit: commit.to_owned(),
        seed: plan.seed,
        seconds: plan.duration.as_secs(),
        faults: std::mem::take(&mut nemesis.counts),
        converged_ms,
        pause_ms: u64::try_from(clients.longest_pause().as_millis())?,
        report: clients.finish(|| cluster.recent_output()),
    };
    // Brokers before their disks.
    let network = cluster.into_network().context("the network was lent")?;
    drop(nemesis);
    if let Some(store) = &store {
        store.check()?;
    }
    Ok((outcome, network))
}

/// Faults, one after the other.
fn inject_faults(
    duration: Duration,
    cluster: &mut Cluster,
    nemesis: &mut Nemesis,
    clients: &mut Clients,
) -> Result<()> {
    let started_at = Instant::now();
    let mut next = started_at + Duration::from_secs(2);
    while started_at.elapsed() < duration {
        clients.poll();
        for id in cluster.ids() {
            if nemesis.is_healthy(id) && !cluster.is_running(id)? {
                let output = cluster.recent_output();
                clients.report_violation(Violation::Died, format!("broker {id}\n{output}"));
                cluster.start_broker(id)?;
            }
        }
        if Instant::now() >= next {
            let pause = nemesis.step(cluster).with_context(|| cluster.recent_output())?;
            next = Instant::now() + pause;
        }
    }
    Ok(())
}

fn converge(cluster: &mut Cluster, nemesis: &mut Nemesis) -> Result<()> {
    nemesis.heal(cluster)?;
    cluster.wait_until_in_sync(TOPIC)?;
    cluster.wait_until_in_sync(OFFSETS)?;
    Ok(())
}
