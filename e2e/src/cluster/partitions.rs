//! Measures thousands of partitions on three brokers: the time until all are usable, the failover
//! and recovery times after a kill, and memory use.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::{Cluster, ClusterSpec, Product};
use crate::history::{HistoryClient, HistoryEvent};
use crate::process::{Process, memory_bytes, wait_until};
use crate::results;

/// The partitions per topic. Kafka's controller rejects ten thousand in one request.
const PARTITIONS_PER_TOPIC: usize = 1000;
/// The timeout for each step.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The pause between trials. For minutes, ext4 skips over each recently deleted inode instead of
/// reusing it, which makes file creation in the next trial many times slower. A fresh file system
/// per trial (`TMPDIR`) avoids this.
pub const TRIAL_PAUSE: Duration = Duration::from_secs(45);
/// How long the brokers idle before one is killed.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// The measurements of one trial.
#[derive(Clone, Debug, Serialize)]
pub struct TrialResult {
    /// The commit under test.
    pub commit: String,
    /// The number of partitions, each with three replicas.
    pub partitions: usize,
    /// Seconds from the first CreateTopics request to the last response.
    pub created_s: f64,
    /// Seconds from the first CreateTopics request until every partition had acknowledged a record.
    pub usable_s: f64,
    /// Seconds to send a second record to every partition.
    #[serde(rename = "again_s")]
    pub second_round_s: f64,
    /// The number of partitions that the killed broker led.
    pub led: usize,
    /// Whether the killed broker was the active controller.
    pub was_controller: bool,
    /// Seconds from the kill until a surviving broker reported new leaders for all those
    /// partitions.
    pub moved_s: f64,
    /// Seconds from the kill until every partition had acknowledged a record sent after it.
    pub acknowledged_s: f64,
    /// Seconds from the restart until the broker was ready.
    pub ready_s: f64,
    /// Seconds from the restart until all replicas were in sync.
    pub in_sync_s: f64,
    /// The resident memory of each broker at the end, in MiB.
    pub resident_mib: Vec<u64>,
    /// The peak memory of each broker in MiB; for the killed broker, since its restart.
    pub peak_mib: Vec<u64>,
}

/// Three brokers, their topics, and a client that produces to every partition.
struct Fixture {
    cluster: Cluster,
    topics: Vec<String>,
    producer: Process<HistoryEvent>,
    /// The number of records sent to each partition.
    rounds: u64,
}

/// Runs one trial, with `partitions` rounded up to whole topics of a thousand.
///
/// # Errors
/// If a step times out, or the client fails to deliver a record.
pub fn run_trial(
    product: Product,
    partitions: usize,
    kills_controller: bool,
) -> Result<TrialResult> {
    let (network, settings, prefix, machines) = (None, Vec::new(), Vec::new(), None);
    let cluster =
        Cluster::launch(ClusterSpec { count: 3, product, network, settings, prefix, machines })?;
    let topics: Vec<String> = (0..partitions.div_ceil(PARTITIONS_PER_TOPIC))
        .map(|number| format!("orders-{number}"))
        .collect();
    let per_topic = i32::try_from(PARTITIONS_PER_TOPIC)?;
    let history_client = HistoryClient::new(cluster.bootstrap(), &topics.join(","), per_topic)?;
    let started_at = Instant::now();
    for topic in &topics {
        cluster.create_topic(topic, per_topic)?;
    }
    let created = started_at.elapsed();
    let producer = history_client.start_round_producer()?;
    let mut fixture = Fixture { cluster, topics, producer, rounds: 0 };
    fixture.send_to_each()?;
    let usable = started_at.elapsed();
    let started_at = Instant::now();
    fixture.send_to_each()?;
    let second_round = started_at.elapsed();
    let result = fixture.kill_and_start(kills_controller);
    let (led, times) = result.with_context(|| fixture.cluster.recent_output())?;
    let [moved_s, acknowledged_s, ready_s, in_sync_s] = times.map(|time| time.as_secs_f64());
    let mib = |field: &str| -> Result<Vec<u64>> {
        let pids = fixture.cluster.pids().into_iter();
        pids.map(|id| Ok(memory_bytes(id, field)? >> 20)).collect()
    };
    Ok(TrialResult {
        commit: results::commit()?,
        partitions: fixture.partition_count(),
        created_s: created.as_secs_f64(),
        usable_s: usable.as_secs_f64(),
        second_round_s: second_round.as_secs_f64(),
        led,
        was_controller: kills_controller,
        moved_s,
        acknowledged_s,
        ready_s,
        in_sync_s,
        resident_mib: mib("VmRSS")?,
        peak_mib: mib("VmHWM")?,
    })
}

impl Fixture {
    fn partition_count(&self) -> usize {
        self.topics.len() * PARTITIONS_PER_TOPIC
    }

    /// Sends a record to each partition and waits for all acknowledgements.
    fn send_to_each(&mut self) -> Result<()> {
        self.begin_round()?;
        self.end_round()
    }

    fn begin_round(&mut self) -> Result<()> {
        self.rounds += 1;
        self.producer.write("again")
    }

    fn end_round(&mut self) -> Result<()> {
        let round = self.rounds - 1;
        let mut acked = BTreeSet::new();
        let result = wait_until("every partition has acknowledged", TIMEOUT, || {
            for timed in self.producer.take_events() {
                match timed.event {
                    HistoryEvent::Acked { partition, number, .. } if number == round => {
                        acked.insert(partition);
                    }
                    HistoryEvent::Failed { partition, error, .. } => {
                        anyhow::bail!("partition {partition}: {error}")
                    }
                    _ => {}
                }
            }
            Ok((acked.len() == self.partition_count()).then_some(()))
        });
        result.with_context(|| {
            format!("{}{}", self.producer.recent_output(), self.cluster.recent_output())
        })
    }

    /// Kills and restarts a broker. Returns how many partitions it led, and the times until new
    /// leaders, acknowledgements, readiness and a full ISR.
    fn kill_and_start(&mut self, kills_controller: bool) -> Result<(usize, [Duration; 4])> {
        for topic in &self.topics {
            self.cluster.wait_until_in_sync(topic)?;
        }
        std::thread::sleep(SETTLE_TIME);
        let controller = self.cluster.controller()?;
        let ids = self.cluster.ids().into_iter();
        let (mut controllers, mut others): (Vec<i32>, Vec<i32>) =
            ids.partition(|id| *id == controller);
        let killed = if kills_controller { &mut controllers } else { &mut others };
        let victim = killed.pop().context("no broker to kill")?;
        let survivor =
            controllers.into_iter().chain(others).next().context("no surviving broker")?;
        let states = |topic: &String| self.cluster.partition_states(survivor, topic);
        let before = self.topics.iter().map(states).collect::<Result<Vec<_>>>()?;
        let led = before.iter().flatten().filter(|state| state.leader == victim).count();
        ensure!(led > 0, "broker {victim} leads no partition");

        let killed = self.cluster.kill(victim)?;
        self.begin_round()?;
        for topic in &self.topics {
            wait_until("other brokers are the leaders", TIMEOUT, || {
                let states = self.cluster.partition_states(survivor, topic)?;
                let is_led = |id: i32| id >= 0 && id != victim;
                Ok(states.iter().all(|state| is_led(state.leader)).then_some(()))
            })?;
        }
        let moved = killed.elapsed();
        self.end_round()?;
        let acknowledged = killed.elapsed();

        let started = Instant::now();
        self.cluster.start_broker(victim)?;
        self.cluster.wait_until_ready(victim)?;
        let ready = started.elapsed();
        for topic in &self.topics {
            self.cluster.wait_until_in_sync(topic)?;
        }
        let in_sync = started.elapsed();
        self.send_to_each()?;
        Ok((led, [moved, acknowledged, ready, in_sync]))
    }
}
