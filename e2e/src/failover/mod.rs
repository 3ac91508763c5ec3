//! Failover trials. A broker fails while a producer sends continuously to twelve partitions, and
//! the trial measures the longest gap in the acknowledgements of the partitions that it led. The
//! broker's return and the transfer of leadership back to it are measured too.

mod gap;
pub mod lasting;
mod report;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, ClusterSpec, Product};
use crate::history::{HistoryClient, HistoryEvent, ProducerOptions, now_us};
use crate::network::{Isolation, Network};
use crate::process::{Process, wait_until};
use crate::results;

pub use gap::AckTimeline;
pub use report::report;

const TOPIC: &str = "order-placed";
const PARTITIONS: i32 = 12;
/// Two hundred records per second and partition, which is an acknowledgement every 5 ms.
const PRODUCER: ProducerOptions = ProducerOptions { producer: 1, rate: 200 * 12, acks_all: true };
/// How long acknowledgements must be steady before a fault and after the recovery.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The timeout for acknowledgements to resume.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The way in which a broker fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// SIGKILL.
    Kill,
    /// SIGSTOP, and SIGCONT later.
    StopCont,
    /// A network partition from all brokers and clients.
    #[serde(rename = "cut")]
    Isolate,
    /// A controlled shutdown (SIGTERM).
    #[serde(rename = "move")]
    Terminate,
}

/// The product under test and its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// Klamm with default settings.
    Klamm,
    /// Apache Kafka with default settings.
    Kafka,
    /// Apache Kafka with a broker session timeout of three seconds.
    #[serde(rename = "kafka-3s")]
    Kafka3s,
}

/// The measurements of one trial. Times are in milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TrialResult {
    /// The commit under test.
    pub commit: String,
    /// The product under test.
    #[serde(rename = "against")]
    pub target: Target,
    /// The injected fault.
    pub kind: FaultKind,
    /// The ID of the failed broker.
    pub victim: i32,
    /// Whether the failed broker was the active controller.
    pub was_controller: bool,
    /// The number of partitions that it led.
    pub led: usize,
    /// The longest gap in those partitions.
    pub gap_ms: f64,
    /// The partition with that gap.
    #[serde(rename = "worst")]
    pub worst_partition: i32,
    /// The longest gap in any partition while the broker recovered.
    pub return_gap_ms: f64,
    /// The time from the start of the recovery until all replicas were in sync.
    pub settled_ms: f64,
    /// The longest gap in the partitions that ElectLeaders moved back.
    pub elect_gap_ms: Option<f64>,
    /// The client's settings.
    pub client: String,
}

impl FaultKind {
    /// All kinds of fault.
    pub const ALL: [Self; 4] = [Self::Kill, Self::StopCont, Self::Isolate, Self::Terminate];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::StopCont => "stop-cont",
            Self::Isolate => "cut",
            Self::Terminate => "move",
        }
    }
}

impl Target {
    /// All targets.
    pub const ALL: [Self; 3] = [Self::Klamm, Self::Kafka, Self::Kafka3s];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Klamm => "klamm",
            Self::Kafka => "kafka",
            Self::Kafka3s => "kafka-3s",
        }
    }

    fn product(self) -> Result<Product> {
        match self {
            Self::Klamm => Product::klamm(),
            Self::Kafka | Self::Kafka3s => Product::kafka(),
        }
    }

    fn settings(self) -> Vec<String> {
        let settings: &[&str] = match self {
            Self::Klamm | Self::Kafka => &[],
            Self::Kafka3s => {
                &["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=1000"]
            }
        };
        settings.iter().map(ToString::to_string).collect()
    }
}

/// A cluster under load.
pub struct Fixture {
    target: Target,
    cluster: Cluster,
    producer: Process<HistoryEvent>,
    acks: AckTimeline,
    commit: String,
}

impl Fixture {
    /// Starts the cluster and the producer.
    ///
    /// # Errors
    /// If either cannot be started.
    pub fn start(target: Target, network: Option<Network>) -> Result<Self> {
        let (product, settings) = (target.product()?, target.settings());
        let cluster = Cluster::launch(ClusterSpec {
            count: 3,
            product,
            network,
            settings,
            prefix: Vec::new(),
            machines: None,
        })?;
        cluster.create_topic(TOPIC, PARTITIONS)?;
        cluster.wait_until_in_sync(TOPIC)?;
        let history_client = HistoryClient::new(cluster.bootstrap(), TOPIC, PARTITIONS)?;
        let producer = history_client.start_producer(PRODUCER)?;
        let commit = results::commit()?;
        Ok(Self { target, cluster, producer, acks: AckTimeline::default(), commit })
    }

    /// Runs one trial. Even-numbered trials fail the active controller, and the rest fail the other
    /// brokers in turn.
    ///
    /// # Errors
    /// If acknowledgements do not resume, or the cluster does not recover.
    pub fn run_trial(&mut self, kind: FaultKind, number: usize) -> Result<TrialResult> {
        let result = self.fail_and_recover(kind, number);
        result.with_context(|| {
            format!("{}{}", self.producer.recent_output(), self.cluster.recent_output())
        })
    }

    /// Stops the cluster and the producer, and returns the network for reuse.
    pub fn into_network(self) -> Option<Network> {
        self.cluster.into_network()
    }

    fn fail_and_recover(&mut self, kind: FaultKind, number: usize) -> Result<TrialResult> {
        let all_partitions: Vec<i32> = (0..PARTITIONS).collect();
        self.cluster.elect_preferred(TOPIC)?;
        self.wait_until_steady(&all_partitions)?;
        let active = self.cluster.controller()?;
        let others: Vec<i32> = self.cluster.ids().into_iter().filter(|id| *id != active).collect();
        let victim =
            if number.is_multiple_of(2) { active } else { others[number / 2 % others.len()] };
        let states = self.cluster.wait_until_in_sync(TOPIC)?;
        let led = (0..).zip(&states).filter(|(_, state)| state.leader == victim);
        let led: Vec<i32> = led.map(|(partition, _)| partition).collect();
        ensure!(!led.is_empty(), "broker {victim} leads no partition: {states:?}");

        self.acks.trim();
        let failed_at = now_us();
        self.inject_fault(victim, kind)?;
        // Ignore acknowledgements that were already in flight.
        let after_in_flight = now_us().max(failed_at + micros(Duration::from_secs(1)));
        let resumed_at = self.wait_for_acks(&led, after_in_flight)?;
        let (gap, worst_partition) =
            self.acks.longest_gap(&led, failed_at, resumed_at).context("no gap was measured")?;

        let restarted_at = now_us();
        self.recover(victim, kind)?;
        self.cluster.wait_until_in_sync(TOPIC)?;
        let in_sync_at = now_us();
        self.wait_until_steady(&all_partitions)?;
        let return_gap = self.acks.longest_gap(&all_partitions, restarted_at, now_us());
        let elect_gap_ms = self.elect(&all_partitions)?;
        ensure!(
            self.acks.failed().is_empty(),
            "the client failed to deliver {:?}",
            self.acks.failed()
        );
        Ok(TrialResult {
            commit: self.commit.clone(),
            target: self.target,
            kind,
            victim,
            was_controller: victim == active,
            led: led.len(),
            gap_ms: millis(gap),
            worst_partition,
            return_gap_ms: return_gap.map_or(0.0, |(gap, _)| millis(gap)),
            settled_ms: millis(in_sync_at - restarted_at),
            elect_gap_ms,
            client: crate::history::SETTINGS.to_owned(),
        })
    }

    fn inject_fault(&mut self, victim: i32, kind: FaultKind) -> Result<()> {
        match kind {
            FaultKind::Kill => self.cluster.kill(victim).map(drop),
            FaultKind::StopCont => self.cluster.set_paused(victim, true),
            FaultKind::Isolate => {
                let network = self
                    .cluster
                    .network()
                    .context("a network partition needs a private network")?;
                network.isolate(victim, Isolation::All)
            }
            FaultKind::Terminate => {
                self.cluster.terminate(victim)?;
                self.cluster.wait_for_exit(victim)
            }
        }
    }

    fn recover(&mut self, victim: i32, kind: FaultKind) -> Result<()> {
        match kind {
            FaultKind::StopCont => return self.cluster.set_paused(victim, false),
            FaultKind::Isolate => {
                let network = self
                    .cluster
                    .network()
                    .context("a network partition needs a private network")?;
                return network.heal(victim);
            }
            FaultKind::Kill | FaultKind::Terminate => {}
        }
        self.cluster.start_broker(victim)?;
        self.cluster.wait_until_ready(victim)
    }

    /// Moves leadership back to the preferred replicas, and returns the longest gap in the moved
    /// partitions.
    fn elect(&mut self, all_partitions: &[i32]) -> Result<Option<f64>> {
        self.acks.trim();
        let started_at = now_us();
        let moved = self.cluster.elect_preferred(TOPIC)?;
        self.wait_until_steady(all_partitions)?;
        let gap = self.acks.longest_gap(&moved, started_at, now_us());
        Ok(gap.map(|(gap, _)| millis(gap)))
    }

    /// Waits until each of `partitions` has an acknowledgement later than `after`, and returns the
    /// time by which all had one.
    fn wait_for_acks(&mut self, partitions: &[i32], after: i64) -> Result<i64> {
        wait_until("every partition acknowledges", TIMEOUT, || {
            self.acks.record(self.producer.take_events());
            Ok(self.acks.last_ack(partitions).filter(|last| *last > after))
        })
    }

    /// Waits until there have been only short gaps for `SETTLE_TIME`.
    fn wait_until_steady(&mut self, partitions: &[i32]) -> Result<()> {
        let mut since = now_us();
        wait_until("all partitions acknowledge without a pause", TIMEOUT, || {
            let last = self.wait_for_acks(partitions, since)?;
            let pause = self.acks.longest_gap(partitions, since, last);
            if pause.is_some_and(|(pause, _)| pause > micros(SETTLE_TIME) / 4) {
                since = last;
            }
            Ok((last - since > micros(SETTLE_TIME)).then_some(()))
        })
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

fn millis(micros: i64) -> f64 {
    micros as f64 / 1000.0
}
