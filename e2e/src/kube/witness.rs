//! Clients that never pause while a scenario changes things, and who judges every word of theirs: the nemesis' own
//! ([`crate::nemesis`]), where pods are reached.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::{Stage, scenarios};
use crate::history::Historian;
use crate::nemesis::Court;
use crate::nemesis::checker::Verdict;

/// The topic that the clients use.
pub const TOPIC: &str = "journal";
/// How many partitions it has.
const PARTITIONS: i32 = 12;
/// Records per second and producer: one for each partition every 20 ms, and most of the machine is left to what is tried.
const RATE: u32 = 300;
/// How long it may take until there is something to be a witness of.
const READY: Duration = Duration::from_secs(60);

/// Makes the Cluster `demo` of so many brokers, and the topic.
///
/// # Errors
/// When one of them does not become ready.
pub fn prepare(stage: &Stage<'_>, brokers: u8) -> Result<()> {
    prepare_with(stage, &scenarios::cluster("demo", brokers))
}

/// The same with this Cluster `demo`.
///
/// # Errors
/// As [`prepare`].
pub fn prepare_with(stage: &Stage<'_>, cluster: &str) -> Result<()> {
    let wide =
        format!("partitions: {PARTITIONS}, replicas: 3, config: {{min.insync.replicas: \"2\"}}");
    stage.apply(&(cluster.to_owned() + &scenarios::topic(TOPIC, &wide)))?;
    stage.until_ready("cluster.klamm.io", "demo", "True", READY)?;
    stage.until_ready("topic.klamm.io", TOPIC, "True", READY)?;
    Ok(())
}

/// Clients of a topic of the Cluster `demo` that has as many partitions as [`TOPIC`].
///
/// # Errors
/// When they cannot be built.
pub fn historian(stage: &Stage<'_>, topic: &str) -> Result<Historian> {
    let bootstrap = format!("demo-bootstrap.{}.svc:9092", stage.namespace());
    Ok(Historian::new(bootstrap, topic, PARTITIONS)?.within(stage.site().prefix()))
}

/// Producers with acks=all, a reader and a group, at work.
pub struct Witness {
    is_over: Arc<AtomicBool>,
    longest_pause_ms: Arc<AtomicU64>,
    listening: JoinHandle<Court>,
}

/// What they saw.
pub struct Testimony {
    /// What was counted; nothing is wrong.
    pub verdict: Verdict,
    /// The longest time in which a partition acknowledged nothing.
    pub longest_pause: Duration,
    /// How long 99 of 100 acknowledged records took at most.
    pub p99: Duration,
}

impl Witness {
    /// Begins with a topic that is there, of the Cluster `demo`.
    ///
    /// # Errors
    /// When a client cannot be started.
    pub fn begin(stage: &Stage<'_>) -> Result<Self> {
        Self::with(historian(stage, TOPIC)?)
    }

    /// Starts these clients.
    ///
    /// # Errors
    /// A client cannot be started.
    pub fn with(historian: Historian) -> Result<Self> {
        let mut court = Court::convene(historian, RATE, true)?;
        let is_over = Arc::new(AtomicBool::new(false));
        let longest_pause_ms = Arc::new(AtomicU64::new(0));
        let (told, longest) = (Arc::clone(&is_over), Arc::clone(&longest_pause_ms));
        let listening = std::thread::spawn(move || {
            while !told.load(Ordering::Relaxed) {
                court.listen();
                let pause = court.longest_pause().as_millis();
                longest.store(pause.try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
            }
            court
        });
        Ok(Self { is_over, longest_pause_ms, listening })
    }

    /// The longest time so far in which a partition acknowledged nothing, of those that are over.
    pub fn longest_pause(&self) -> Duration {
        Duration::from_millis(self.longest_pause_ms.load(Ordering::Relaxed))
    }

    /// As [`Self::end`], keeps the figures, and holds the longest pause to a bound, and p99 to half of it.
    ///
    /// # Errors
    /// As [`Self::end`], or when a partition acknowledged nothing for longer, or many records took longer.
    pub fn end_within(self, stage: &mut Stage<'_>, pause_max: Duration) -> Result<()> {
        let Testimony { verdict, longest_pause, p99 } = self.end()?;
        stage.figure("acked", verdict.acked as f64);
        stage.figure("longest_pause_s", longest_pause.as_secs_f64());
        stage.figure("p99_s", p99.as_secs_f64());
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
    pub fn end(self) -> Result<Testimony> {
        self.is_over.store(true, Ordering::Relaxed);
        let mut court = self.listening.join().map_err(|_| anyhow!("the witness panicked"))?;
        // A pause is known once it is over.
        court.wait_for_all(READY)?;
        let (longest_pause, p99) = (court.longest_pause(), court.p99());
        let verdict = court.adjourn(String::new);
        ensure!(verdict.breaches.is_empty(), "{:#?}", verdict.told);
        ensure!(verdict.unknown == 0, "a client gave up on {} records", verdict.unknown);
        ensure!(verdict.acked > 0, "nothing was acknowledged");
        Ok(Testimony { verdict, longest_pause, p99 })
    }
}
