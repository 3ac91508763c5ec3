//! The nemesis: fault injection into real brokers, with continuous real clients and a history
//! checker.
//!
//! A run starts three brokers, injects faults for a while, heals them, waits until all replicas are
//! in sync and reads everything back. `faults.rs` has the faults and `checker/` the checks. Some
//! runs also tier old segments to an object store with faults (`store.rs`).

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
/// The name under which a store outage is counted among the faults.
pub const OUTAGE: &str = "outage";
/// The timeout for writes to resume after an outage.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// Broker settings that let a group form immediately. The default initial delay is longer than the
/// time between faults.
pub(crate) const SETTINGS: [&str; 2] =
    ["offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0"];

/// The parameters of a run.
pub struct Plan {
    /// The seed that selects the faults.
    pub seed: u64,
    /// How long faults are injected.
    pub duration: Duration,
    /// Whether producers use `acks=all`, instead of `acks=1`, which can lose records.
    pub acks_all: bool,
    /// The faults to choose from.
    pub faults: Vec<Fault>,
    /// The object store's fault, or `None` for a run without tiered storage.
    pub store: Option<StoreFault>,
}

/// The result of a run, as a line of the results file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// The commit under test.
    pub commit: String,
    /// The seed that selected the faults.
    pub seed: u64,
    /// How long faults were injected, in seconds.
    pub seconds: u64,
    /// The number of injections of each fault.
    pub faults: BTreeMap<String, u64>,
    /// Milliseconds from the end of the faults until all replicas were in sync.
    pub converged_ms: Option<u64>,
    /// The longest gap in a partition's acknowledgements, in milliseconds.
    #[serde(default)]
    pub pause_ms: u64,
    /// The checker's counts and violations.
    #[serde(rename = "verdict")]
    pub report: CheckReport,
}

impl Outcome {
    /// Returns the total number of faults.
    pub fn faults(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Whether the checker found no violations.
    pub fn passed(&self) -> bool {
        self.report.violations.is_empty()
    }
}

/// Executes one run, with the brokers' disks in `dir`.
///
/// # Errors
/// If the harness fails. Violations by the brokers are reported in the outcome.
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

    let history_client = HistoryClient::new(cluster.bootstrap(), TOPIC, PARTITIONS)?.patient();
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
    // Stop the brokers before unmounting their disks.
    let network = cluster.into_network().context("the cluster has no private network")?;
    drop(nemesis);
    if let Some(store) = &store {
        store.check()?;
    }
    Ok((outcome, network))
}

/// Injects and heals faults in sequence for `duration`.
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
