//! A workload that runs continuously during a scenario. It uses the clients and history checker of
//! [`crate::nemesis`], in a network that reaches pods.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::{TestContext, scenarios};
use crate::history::HistoryClient;
use crate::nemesis::Clients;
use crate::nemesis::checker::CheckReport;

/// The topic that the clients use.
pub const TOPIC: &str = "journal";
/// The number of partitions of [`TOPIC`].
pub const PARTITIONS: i32 = 12;
/// Records per second and producer. Each partition gets a record every 20 ms, and most of the
/// machine remains for the scenario.
const RATE: u32 = 300;
/// The timeout for the Cluster and the topic to become available.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates the Cluster `demo` with `brokers` brokers, and the topic.
///
/// # Errors
/// If either does not become ready.
pub fn prepare(ctx: &TestContext<'_>, brokers: u8) -> Result<()> {
    prepare_with(ctx, &scenarios::cluster("demo", brokers))
}

/// Like [`prepare`], with this YAML for the Cluster `demo`.
///
/// # Errors
/// As [`prepare`].
pub fn prepare_with(ctx: &TestContext<'_>, cluster: &str) -> Result<()> {
    let topic_spec =
        format!("partitions: {PARTITIONS}, replicas: 3, config: {{min.insync.replicas: \"2\"}}");
    ctx.apply(&(cluster.to_owned() + &scenarios::topic(TOPIC, &topic_spec)))?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", TOPIC, "True", READY_TIMEOUT)?;
    Ok(())
}

/// Returns a client for a topic of the Cluster `demo` with as many partitions as [`TOPIC`].
///
/// # Errors
/// If the client cannot be built.
pub fn history_client(ctx: &TestContext<'_>, topic: &str) -> Result<HistoryClient> {
    let bootstrap = format!("demo-bootstrap.{}.svc:9092", ctx.namespace());
    Ok(HistoryClient::new(bootstrap, topic, PARTITIONS)?.with_prefix(ctx.env().prefix()))
}

/// Running producers with `acks=all`, a reader and a consumer group.
pub struct Workload {
    stop_flag: StopOnDrop,
    longest_pause_ms: Arc<AtomicU64>,
    thread: JoinHandle<Clients>,
}

/// Ends the workload's thread when dropped, so that the clients of a failed scenario do not load
/// the machine during the following ones.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The results of a workload.
pub struct WorkloadResult {
    /// The checker's counts. It found no violations.
    pub report: CheckReport,
    /// The longest gap in a partition's acknowledgements.
    pub longest_pause: Duration,
    /// The 99th percentile of the produce latency.
    pub p99: Duration,
}

impl Workload {
    /// Starts the workload on the existing topic of the Cluster `demo`.
    ///
    /// # Errors
    /// If a client cannot be started.
    pub fn start(ctx: &TestContext<'_>) -> Result<Self> {
        Self::start_with(history_client(ctx, TOPIC)?)
    }

    /// Starts the workload with this client.
    ///
    /// # Errors
    /// If a client cannot be started.
    pub fn start_with(history_client: HistoryClient) -> Result<Self> {
        let mut clients = Clients::start(history_client, RATE, true)?;
        let stop_flag = Arc::new(AtomicBool::new(false));
        let longest_pause_ms = Arc::new(AtomicU64::new(0));
        let (thread_stop_flag, longest) = (Arc::clone(&stop_flag), Arc::clone(&longest_pause_ms));
        let thread = std::thread::spawn(move || {
            while !thread_stop_flag.load(Ordering::Relaxed) {
                clients.poll();
                let pause = clients.longest_pause().as_millis();
                longest.store(pause.try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
            }
            clients
        });
        Ok(Self { stop_flag: StopOnDrop(stop_flag), longest_pause_ms, thread })
    }

    /// Returns the longest completed gap in a partition's acknowledgements so far.
    pub fn longest_pause(&self) -> Duration {
        Duration::from_millis(self.longest_pause_ms.load(Ordering::Relaxed))
    }

    /// Like [`Self::finish`], but also records the measurements and limits the longest gap to
    /// `pause_max` and p99 to half of it.
    ///
    /// # Errors
    /// As [`Self::finish`], or if a limit is exceeded.
    pub fn finish_within(self, ctx: &mut TestContext<'_>, pause_max: Duration) -> Result<()> {
        let WorkloadResult { report, longest_pause, p99 } = self.finish()?;
        ctx.record("acked", report.acked as f64);
        ctx.record("longest_pause_s", longest_pause.as_secs_f64());
        ctx.record("p99_s", p99.as_secs_f64());
        ensure!(
            longest_pause <= pause_max,
            "a partition acknowledged nothing for {longest_pause:?}"
        );
        ensure!(p99 < pause_max / 2, "the p99 produce latency is {p99:?}");
        Ok(())
    }

    /// Stops the clients, reads everything back and checks the history.
    ///
    /// # Errors
    /// If a record was lost, duplicated, reordered or not delivered.
    pub fn finish(self) -> Result<WorkloadResult> {
        drop(self.stop_flag);
        let mut clients =
            self.thread.join().map_err(|_| anyhow!("the workload thread panicked"))?;
        // A gap is measured only when it ends.
        clients.wait_for_acks(READY_TIMEOUT)?;
        let (longest_pause, p99) = (clients.longest_pause(), clients.p99());
        let report = clients.finish(String::new);
        ensure!(report.violations.is_empty(), "{:#?}", report.examples);
        ensure!(report.unknown == 0, "a client failed to deliver {} records", report.unknown);
        ensure!(report.acked > 0, "nothing was acknowledged");
        Ok(WorkloadResult { report, longest_pause, p99 })
    }
}
