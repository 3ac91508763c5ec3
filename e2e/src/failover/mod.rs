//! Failover trials: a broker goes while a producer sends to twelve partitions without a pause, and the
//! longest pause in the acknowledgements of the partitions that it led is measured. Then it comes back,
//! and leadership moves to it again, which is measured too.

mod gap;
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
/// Two hundred records per second and partition: an acknowledgement every 5 ms.
const PRODUCER: ProducerOptions = ProducerOptions { producer: 1, rate: 200 * 12, acks_all: true };
/// How long all must be well before a broker goes, and after it came back.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long the gap may be.
const TIMEOUT: Duration = Duration::from_secs(90);

/// How a broker goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// kill -9.
    Kill,
    /// SIGSTOP, and SIGCONT later.
    StopCont,
    /// Cut off from everybody.
    #[serde(rename = "cut")]
    Isolate,
    /// Asked to stop (SIGTERM).
    #[serde(rename = "move")]
    Terminate,
}

/// Whose brokers, and how they are set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// Klamm as it comes.
    Klamm,
    /// Apache Kafka as it comes.
    Kafka,
    /// Apache Kafka with a session of three seconds.
    #[serde(rename = "kafka-3s")]
    Kafka3s,
}

/// What one trial showed. Times are milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TrialResult {
    /// What was tried.
    pub commit: String,
    /// Whose brokers.
    #[serde(rename = "against")]
    pub target: Target,
    /// How one went.
    pub kind: FaultKind,
    /// Which one.
    pub victim: i32,
    /// Whether it was the active controller.
    pub was_controller: bool,
    /// How many partitions it led.
    pub led: usize,
    /// The longest pause of these partitions.
    pub gap_ms: f64,
    /// Whose it was.
    #[serde(rename = "worst")]
    pub worst_partition: i32,
    /// The longest pause of any partition while the broker came back.
    pub return_gap_ms: f64,
    /// How long it took from its return until all replicas were in sync.
    pub settled_ms: f64,
    /// The longest pause of the partitions that were given back to it by ElectLeaders.
    pub elect_gap_ms: Option<f64>,
    /// How the client was set.
    pub client: String,
}

impl FaultKind {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Kill, Self::StopCont, Self::Isolate, Self::Terminate];

    /// Its name on the command line.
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
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Klamm, Self::Kafka, Self::Kafka3s];

    /// Its name on the command line.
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
    /// Starts cluster and load.
    ///
    /// # Errors
    /// When something cannot be started.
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

    /// One trial; every second time the active controller goes, else one of the others in turn.
    ///
    /// # Errors
    /// When acknowledgements do not come back, or not all is well again.
    pub fn run_trial(&mut self, kind: FaultKind, number: usize) -> Result<TrialResult> {
        let result = self.fail_and_recover(kind, number);
        result.with_context(|| {
            format!("{}{}", self.producer.recent_output(), self.cluster.recent_output())
        })
    }

    /// Ends cluster and load, and leaves the network.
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
        ensure!(!led.is_empty(), "broker {victim} leads nothing: {states:?}");

        self.acks.trim();
        let failed_at = now_us();
        self.inject_fault(victim, kind)?;
        // Later than what may still have been on its way.
        let after_in_flight = now_us().max(failed_at + micros(Duration::from_secs(1)));
        let resumed_at = self.wait_for_acks(&led, after_in_flight)?;
        let (gap, worst_partition) =
            self.acks.longest_gap(&led, failed_at, resumed_at).context("there is a gap")?;

        let restarted_at = now_us();
        self.recover(victim, kind)?;
        self.cluster.wait_until_in_sync(TOPIC)?;
        let in_sync_at = now_us();
        self.wait_until_steady(&all_partitions)?;
        let return_gap = self.acks.longest_gap(&all_partitions, restarted_at, now_us());
        let elect_gap_ms = self.elect(&all_partitions)?;
        ensure!(self.acks.failed().is_empty(), "the client gave up on {:?}", self.acks.failed());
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
                let network = self.cluster.network().context("a cut needs a network of its own")?;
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
                let network = self.cluster.network().context("a cut needs a network of its own")?;
                return network.heal(victim);
            }
            FaultKind::Kill | FaultKind::Terminate => {}
        }
        self.cluster.start_broker(victim)?;
        self.cluster.wait_until_ready(victim)
    }

    /// Gives leadership back, and the longest pause of those partitions that moved.
    fn elect(&mut self, all_partitions: &[i32]) -> Result<Option<f64>> {
        self.acks.trim();
        let started_at = now_us();
        let moved = self.cluster.elect_preferred(TOPIC)?;
        self.wait_until_steady(all_partitions)?;
        let gap = self.acks.longest_gap(&moved, started_at, now_us());
        Ok(gap.map(|(gap, _)| millis(gap)))
    }

    /// Waits until `partitions` have acknowledged something later than `at`; gives when all had.
    fn wait_for_acks(&mut self, partitions: &[i32], after: i64) -> Result<i64> {
        wait_until("every partition acknowledges", TIMEOUT, || {
            self.acks.record(self.producer.take_events());
            Ok(self.acks.last_ack(partitions).filter(|last| *last > after))
        })
    }

    /// Waits until nothing but small pauses was seen for a while.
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
