//! Kills each broker in turn while the keys of a compacted topic are updated, for Klamm and for
//! Apache Kafka. Checks that each key keeps its latest value, and reports the disk and CPU cost.
//!
//! For Klamm, the topic is then tiered, leadership moves, one broker loses its disk, and finally
//! all do. Deleted keys must never reappear.

mod table;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use e2e::cache;
use e2e::cluster::{Cluster, Product};
use e2e::history::{self, HistoryClient, HistoryEvent};
use e2e::kafka::Kafka;
use e2e::process::{Process, wait_until, wait_until_every};
use serde_json::Value;

use self::table::{Table, VALUE_BYTES};
use crate::disks::{BROKERS, disk_usage, launch};
use crate::load::{self, Target};
use crate::usage::{cpu_seconds, total_cpu_seconds};

const TOPIC: &str = "stock";
const PARTITIONS: i32 = 6;
const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "4194304"),
    ("min.cleanable.dirty.ratio", "0.1"),
    // Replaced segments soon stop counting toward disk usage.
    ("file.delete.delay.ms", "1000"),
    // Tombstones expire quickly, so an older value that survives anywhere becomes visible.
    ("delete.retention.ms", "1000"),
];
/// Topic settings that delete local segments as soon as they are uploaded.
const TIERED_SETTINGS: [&str; 3] =
    ["remote.storage.enable=true", "local.retention.ms=1", "klamm.remote.copy.max.lag.ms=2000"];
/// How long the writer runs before a broker is killed.
const KILL_DELAY: Duration = Duration::from_secs(1);
const DOWNTIME: Duration = Duration::from_secs(2);
/// How often to check disk usage and the tiering status.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Covers two idle runs of the log cleaner, which by default checks for work every 15 s.
const SETTLE_TIME: Duration = Duration::from_secs(35);
/// The cluster's metadata is backed up to the bucket within a minute.
const METADATA_BACKUP_WAIT: Duration = Duration::from_secs(70);
/// The timeout of each wait.
const TIMEOUT: Duration = Duration::from_secs(900);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// Number of updates while brokers are killed.
    #[arg(long, default_value_t = 10_000_000)]
    updates: u64,
    /// Number of keys. The last tenth is deleted after the updates.
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// Skip the comparison with Apache Kafka.
    #[arg(long)]
    alone: bool,
}

impl Args {
    /// Returns the number of keys that are not deleted, which are the lowest ones.
    fn live_keys(&self) -> u64 {
        self.keys - self.keys / 10
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if cache::is_skipped("compaction", history::TOOLS)? {
        return Ok(());
    }
    let dir = tempfile::Builder::new().prefix("klamm-compaction-").tempdir()?;
    let dir = |name: &str| dir.path().join(name);
    // Leadership moves only when the benchmark moves it.
    let mut settings = vec!["auto.leader.rebalance.enable=false".to_owned()];
    if !args.alone
        && let Some(kafka) = Kafka::find()?
    {
        let mut ctx = TestContext::new(Product::Kafka(kafka), &dir("kafka"), settings.clone())?;
        ctx.run_with_kills("kafka", args)?;
    }
    let klamm = || Product::Klamm(args.klamm.clone());
    settings.push(format!("klamm.tier.bucket=file://{}", dir("bucket").display()));
    settings.push("log.retention.check.interval.ms=1000".to_owned());
    let mut ctx = TestContext::new(klamm(), &dir("klamm"), settings.clone())?;
    ctx.run_with_kills("klamm", args)?;
    ctx.run_tiered_failovers(args.live_keys())?;

    ctx.wait_for_bucket()?;
    std::thread::sleep(METADATA_BACKUP_WAIT);
    let TestContext { cluster, writer, expected, .. } = ctx;
    drop((cluster, writer));
    settings.push("klamm.tier.restore=true".to_owned());
    let cluster = launch(klamm(), &dir("klamm-again"), settings)?;
    cluster.wait_until_in_sync(TOPIC)?;
    check(&cluster, &expected, "restored from the bucket onto new disks")
}

/// A Klamm or Kafka cluster, the writer process, and the expected contents of the topic.
struct TestContext {
    cluster: Cluster,
    /// The parent of the brokers' data directories.
    dir: PathBuf,
    writer: Process<HistoryEvent>,
    expected: Table,
    /// CPU seconds used by brokers that were killed.
    killed_cpu_seconds: f64,
}

impl TestContext {
    fn new(product: Product, dir: &Path, settings: Vec<String>) -> Result<Self> {
        let cluster = launch(product, dir, settings)?;
        cluster.create_topic_with(TOPIC, PARTITIONS, &SETTINGS)?;
        cluster.wait_until_in_sync(TOPIC)?;
        let history_client = HistoryClient::new(cluster.bootstrap(), TOPIC, PARTITIONS)?;
        let writer = history_client.start_updater(VALUE_BYTES)?;
        let (dir, expected) = (dir.to_owned(), Table::default());
        Ok(Self { cluster, dir, writer, expected, killed_cpu_seconds: 0.0 })
    }

    /// Updates all keys while each broker is killed once, then deletes a tenth of them. When
    /// compaction has finished, prints the remaining size and the CPU cost, and verifies the topic.
    fn run_with_kills(&mut self, name: &str, args: &Args) -> Result<()> {
        let before = self.cpu()?;
        let ids = self.cluster.ids();
        let updates_per_broker = args.updates.div_ceil(ids.len() as u64);
        for id in ids {
            self.writer.write(&self.expected.update(updates_per_broker, args.keys))?;
            std::thread::sleep(KILL_DELAY);
            let is_writing = self.writer.with_events(<[_]>::is_empty);
            ensure!(
                is_writing,
                "the writer finished before broker {id} was killed; hint: increase --updates"
            );
            self.kill(id)?;
            self.start(id)?;
            self.wait_for_acks()?;
            self.cluster.wait_until_in_sync(TOPIC)?;
        }
        self.writer.write(&self.expected.delete(args.live_keys()..args.keys))?;
        self.wait_for_acks()?;
        let (remaining_bytes, cpu) = self.wait_until_compacted()?;
        let gb = args.updates as f64 * (size_of::<u64>() + VALUE_BYTES) as f64 / 1e9;
        println!(
            "{name}: {:.1} MB remain per disk of {gb:.2} GB produced, at {:.1} s of CPU per GB",
            remaining_bytes as f64 / 1e6 / f64::from(BROKERS),
            (cpu - before) / gb,
        );
        check(&self.cluster, &self.expected, name)
    }

    /// Enables tiering, kills each broker in turn and replaces one disk. Updates the first `keys`
    /// keys in between, and verifies the topic after each step.
    fn run_tiered_failovers(&mut self, keys: u64) -> Result<()> {
        let settings = TIERED_SETTINGS.iter().flat_map(|setting| ["--config", *setting]);
        let alter: Vec<&str> = ["topic", "alter", TOPIC].into_iter().chain(settings).collect();
        self.cluster.klamm(&alter)?;
        self.update_keys(keys)?;
        self.wait_for_bucket()?;
        check(&self.cluster, &self.expected, "all records are in the bucket")?;
        for id in self.cluster.ids() {
            self.kill(id)?;
            self.update_keys(keys)?;
            self.start(id)?;
            self.cluster.wait_until_in_sync(TOPIC)?;
            check(&self.cluster, &self.expected, &format!("after failover from broker {id}"))?;
        }
        self.kill(BROKERS)?;
        self.cluster.replace_disk(BROKERS)?;
        self.start(BROKERS)?;
        self.cluster.elect_preferred(TOPIC)?;
        check(&self.cluster, &self.expected, "a broker leads after its disk was replaced")
    }

    /// Updates each of the first `keys` keys about once, so that there is something to compact
    /// again.
    fn update_keys(&mut self, keys: u64) -> Result<()> {
        self.writer.write(&self.expected.update(keys, keys))?;
        self.wait_for_acks()
    }

    /// Waits until all of the writer's records are acknowledged.
    fn wait_for_acks(&mut self) -> Result<()> {
        let finished = wait_until("all records are acknowledged", TIMEOUT, || {
            ensure!(self.writer.is_running()?, "the writer exited");
            for entry in self.writer.take_events() {
                match entry.event {
                    HistoryEvent::Updated { .. } => return Ok(Some(())),
                    HistoryEvent::Failed { partition, error, .. } => {
                        bail!("partition {partition}: {error}")
                    }
                    _ => {}
                }
            }
            Ok(None)
        });
        finished.with_context(|| {
            format!("{}{}", self.writer.recent_output(), self.cluster.recent_output())
        })
    }

    /// Kills a broker and records its CPU time. All brokers must be running.
    fn kill(&mut self, id: i32) -> Result<()> {
        let mut running = self.cluster.ids().into_iter().zip(self.cluster.pids());
        let (_, pid) =
            running.find(|(running, _)| *running == id).context("the broker is not running")?;
        let (user, system) = cpu_seconds(pid)?;
        self.killed_cpu_seconds += user + system;
        self.cluster.kill(id).map(drop)
    }

    /// Restarts a broker after `DOWNTIME`.
    fn start(&mut self, id: i32) -> Result<()> {
        std::thread::sleep(DOWNTIME);
        self.cluster.start_broker(id)?;
        self.cluster.wait_until_ready(id)
    }

    /// Returns the CPU seconds used by all brokers so far.
    fn cpu(&self) -> Result<f64> {
        let (user, system) = total_cpu_seconds(&self.cluster.pids())?;
        Ok(self.killed_cpu_seconds + user + system)
    }

    /// Waits until disk usage stops changing. Returns the bytes on all disks, and the CPU seconds
    /// at the last change.
    fn wait_until_compacted(&self) -> Result<(u64, f64)> {
        let (mut remaining_bytes, mut cpu, mut since) = (0, 0.0, Instant::now());
        wait_until_every(POLL_INTERVAL, "compaction has finished", TIMEOUT, || {
            // A file may be deleted during the count.
            let Ok(bytes) = disk_usage(&self.dir, TOPIC) else { return Ok(None) };
            if bytes != remaining_bytes {
                (remaining_bytes, cpu, since) = (bytes, self.cpu()?, Instant::now());
            }
            Ok((since.elapsed() > SETTLE_TIME).then_some((remaining_bytes, cpu)))
        })
    }

    /// Waits until all records are in the bucket and none are on local disks.
    fn wait_for_bucket(&self) -> Result<()> {
        wait_until_every(POLL_INTERVAL, "all records are only in the bucket", TIMEOUT, || {
            let status = self.cluster.klamm(&["tier", "status", TOPIC, "--output", "json"])?;
            let status: Value = serde_json::from_str(&status)?;
            let topic_status = &status["topics"][TOPIC];
            let has_all_partitions = topic_status["partitions"] == PARTITIONS;
            Ok((has_all_partitions && topic_status["both"] == 0 && topic_status["disks"] == 0)
                .then_some(()))
        })
    }
}

/// Reads the topic from the beginning and compares it with the expected contents.
fn check(cluster: &Cluster, expected: &Table, phase: &str) -> Result<()> {
    let (mut actual, mut records) = (Table::default(), 0);
    load::read_all(&Target::for_cluster(cluster, TOPIC, PARTITIONS)?, |_, record| {
        records += 1;
        actual.apply(record)
    })?;
    let keys = expected.check(&actual).with_context(|| phase.to_owned())?;
    println!(
        "{phase}: {keys} keys have their latest value, and no other key has one; {records} records"
    );
    Ok(())
}
