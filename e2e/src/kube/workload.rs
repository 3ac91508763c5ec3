//! Clients that never pause while a scenario changes things, and who judges every word of theirs: the nemesis' own
//! ([`crate::nemesis`]), where pods are reached.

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
/// How many partitions it has.
const PARTITIONS: i32 = 12;
/// Records per second and producer: one for each partition every 20 ms, and most of the machine is left to what is tried.
const RATE: u32 = 300;
/// How long it may take until there is something to be a witness of.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the Cluster `demo` of so many brokers, and the topic.
///
/// # Errors
/// When one of them does not become ready.
pub fn prepare(ctx: &TestContext<'_>, brokers: u8) -> Result<()> {
    prepare_with(ctx, &scenarios::cluster("demo", brokers))
}

/// The same with this Cluster `demo`.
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

/// Clients of a topic of the Cluster `demo` that has as many partitions as [`TOPIC`].
///
/// # Errors
/// When they cannot be built.
pub fn history_client(ctx: &TestContext<'_>, topic: &str) -> Result<HistoryClient> {
    let bootstrap = format!("demo-bootstrap.{}.svc:9092", ctx.namespace());
    Ok(HistoryClient::new(bootstrap, topic, PARTITIONS)?.with_prefix(ctx.env().prefix()))
}

/// Producers with acks=all, a reader and a group, at work.
pub struct Workload {
    stop_flag: Arc<AtomicBool>,
    longest_pause_ms: Arc<AtomicU64>,
    thread: JoinHandle<Clients>,
}

/// What they saw.
pub struct WorkloadResult {
    /// What was counted; nothing is wrong.
    pub report: CheckReport,
    /// The longest time in which a partition acknowledged nothing.
    pub longest_pause: Duration,
    /// How long 99 of 100 acknowledged records took at most.
    pub p99: Duration,
}

impl Workload {
    /// Begins with a topic that is there, of the Cluster `demo`.
    ///
    /// # Errors
    /// When a client cannot be started.
    pub fn start(ctx: &TestContext<'_>) -> Result<Self> {
        Self::start_with(history_client(ctx, TOPIC)?)
    }

    /// Starts these clients.
    ///
    /// # Errors
    /// A client cannot be started.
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
        Ok(Self { stop_flag, longest_pause_ms, thread })
    }

    /// The longest time so far in which a partition acknowledged nothing, of those that are over.
    pub fn longest_pause(&self) -> Duration {
        Duration::from_millis(self.longest_pause_ms.load(Ordering::Relaxed))
    }

    /// As [`Self::end`], keeps the figures, and holds the longest pause to a bound, and p99 to half of it.
    ///
    /// # Errors
    /// As [`Self::end`], or when a partition acknowledged nothing for longer, or many records took longer.
    pub fn finish_within(self, ctx: &mut TestContext<'_>, pause_max: Duration) -> Result<()> {
        let WorkloadResult { report, longest_pause, p99 } = self.finish()?;
        ctx.record("acked", report.acked as f64);
        ctx.record("longest_pause_s", longest_pause.as_secs_f64());
        ctx.record("p99_s", p99.as_secs_f64());
        ensure!(
            longest_pause <= pause_max,
            "a partition acknowledged nothing for {longest_pause:?}"
        );
        ensure!(p99 < pause_max / 2, "one of a hundred records took {p99:?} or longer");
        Ok(())
    }

    /// Lets the clients finish, reads everything and judges.
    ///
    /// # Errors
    /// When something was lost, came twice, out of order, or was given up.
    pub fn finish(self) -> Result<WorkloadResult> {
        self.stop_flag.store(true, Ordering::Relaxed);
        let mut clients = self.thread.join().map_err(|_| anyhow!("the witness panicked"))?;
        // A pause is known once it is over.
        clients.wait_for_acks(READY_TIMEOUT)?;
        let (longest_pause, p99) = (clients.longest_pause(), clients.p99());
        let report = clients.finish(String::new);
        ensure!(report.violations.is_empty(), "{:#?}", report.examples);
        ensure!(report.unknown == 0, "a client gave up on {} records", report.unknown);
        ensure!(report.acked > 0, "nothing was acknowledged");
        Ok(WorkloadResult { report, longest_pause, p99 })
    }
}
