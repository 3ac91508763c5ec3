//! Share groups with Java workers. Jobs run at least once, and none is redelivered after a
//! confirmed accept.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::process::{Process, wait_until_every};

use super::harness::{ROUNDS, TIMEOUT, Worker, consume, java, produce, start_cluster};

const JOBS: usize = 1_000_000;
const PROCESSES: usize = 4;
const WORKERS_PER_PROCESS: usize = 5;
/// Workers and brokers are killed in turns, at equal steps of progress.
const FAULTS: usize = 16;

fn start_queue() -> Result<Cluster> {
    let settings = [
        "group.share.min.heartbeat.interval.ms=1000",
        "group.share.heartbeat.interval.ms=1000",
        "group.share.min.session.timeout.ms=6000",
        "group.share.session.timeout.ms=6000",
    ];
    let cluster = start_cluster(&["jobs", "invoices"], &settings)?;
    cluster.configure_queue("workers", &[("errors.deadletterqueue.copy.record.enable", "true")])?;
    cluster.create_dead_letter_topic("workers")?;
    Ok(cluster)
}

/// Runs `examples/work-queue`.
pub(crate) fn example() -> Result<()> {
    let mut cluster = start_queue()?;
    let (bootstrap, mut command) = (cluster.bootstrap(), java("examples/work-queue")?);
    command.args(["InvoiceWorker", &bootstrap]);
    let mut worker = Worker::start(command)?;
    let distinct = |topic| Ok(Vec::from_iter(BTreeSet::from_iter(consume(&bootstrap, topic)?)));
    let feed = |round| {
        let jobs = (20 * round..20 * (round + 1)).map(|id| format!("{id}:{id},250"));
        produce(&bootstrap, "jobs", jobs.chain([format!("{round}:malformed {round}")]))
    };
    worker.run_with_kills(&mut cluster, feed, || distinct("invoices"))?;
    let invoices: Vec<_> =
        (0..20 * ROUNDS).map(|id| format!("order {id} owes 250 cents")).collect();
    worker.expect(&invoices, || distinct("invoices"))?;
    let malformed: Vec<_> = (0..ROUNDS).map(|round| format!("malformed {round}")).collect();
    worker.expect(&malformed, || distinct("dlq.workers"))
}

/// An output line of `Jobs.java`.
struct Report {
    is_confirmation: bool,
    nanos: u64,
    jobs: Vec<usize>,
}

impl Report {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.strip_suffix('.')?.split(' ');
        let event = words.next().filter(|it| ["processed", "confirmed"].contains(it))?;
        Some(Self {
            is_confirmation: event == "confirmed",
            nanos: words.next()?.parse().ok()?,
            jobs: words.map(|it| it.parse().ok()).collect::<Option<_>>()?,
        })
    }
}

#[derive(Clone, Default)]
struct Job {
    runs: u32,
    /// The earliest time at which its last delivery can have reached a worker.
    delivered_at: u64,
    confirmed_at: Option<u64>,
    is_dead_letter: bool,
}

struct Ledger {
    jobs: Vec<Job>,
    processed: usize,
}

impl Ledger {
    fn collect(&mut self, process: &Process<Report>) -> Result<()> {
        for Report { is_confirmation, nanos, jobs } in
            process.take_events().into_iter().map(|it| it.event)
        {
            for id in jobs {
                let job = self.jobs.get_mut(id).context("unknown job")?;
                if is_confirmation {
                    ensure!(
                        job.confirmed_at.replace(nanos).is_none(),
                        "job {id} was confirmed twice"
                    );
                } else {
                    self.processed += usize::from(job.runs == 0);
                    (job.runs, job.delivered_at) = (job.runs + 1, job.delivered_at.max(nanos));
                }
            }
        }
        Ok(())
    }

    fn wait(
        &mut self,
        processes: &mut [Process<Report>],
        description: &str,
        is_done: impl Fn(&Self) -> Result<bool>,
    ) -> Result<()> {
        wait_until_every(Duration::from_millis(250), description, TIMEOUT, || {
            for process in &mut *processes {
                ensure!(process.is_running()?, "a worker exited\n{}", process.recent_output());
                self.collect(process)?;
            }
            Ok(is_done(self)?.then_some(()))
        })
    }

    fn kill(&mut self, process: &mut Process<Report>) -> Result<()> {
        process.kill()?;
        process.wait(TIMEOUT)?;
        self.collect(process)
    }

    fn check(&self) -> Result<()> {
        for (id, job) in self.jobs.iter().enumerate() {
            ensure!(job.runs > 0 || job.is_dead_letter, "job {id} was lost");
            let Some(confirmed_at) = job.confirmed_at else { continue };
            ensure!(!job.is_dead_letter, "job {id} is a dead letter despite a confirmed accept");
            ensure!(job.delivered_at < confirmed_at, "job {id} returned after a confirmed accept");
        }
        let count = |test: fn(&&Job) -> bool| self.jobs.iter().filter(test).count();
        println!(
            "{JOBS} jobs: {} accepted with a confirmation, {} without, {} dead letters; {} ran more than once",
            count(|it| it.confirmed_at.is_some()),
            count(|it| it.confirmed_at.is_none() && !it.is_dead_letter),
            count(|it| it.is_dead_letter),
            count(|it| it.runs > 1),
        );
        Ok(())
    }
}

/// Twenty workers on three partitions process a million jobs.
pub(crate) fn jobs() -> Result<()> {
    let mut cluster = start_queue()?;
    let (bootstrap, input) = (cluster.bootstrap(), tempfile::NamedTempFile::new()?);
    std::fs::write(&input, (0..JOBS).map(|id| format!("{id}:{id}\n")).collect::<String>())?;
    let options = ["-P", "-K:", "-tjobs", "-Xenable.idempotence=true", "-Xbatch.num.messages=100"];
    e2e::cache::run(
        Command::new("kcat").args(options).args(["-b", &bootstrap, "-l"]).arg(input.path()),
    )?;
    let mut command = java("e2e/clients/jobs")?;
    command.args(["Jobs", &bootstrap, &WORKERS_PER_PROCESS.to_string()]);
    let mut start = || Process::start("workers", &mut command, Report::parse);
    let mut processes = (0..PROCESSES).map(|_| start()).collect::<Result<Vec<_>>>()?;

    let mut ledger = Ledger { jobs: vec![Job::default(); JOBS], processed: 0 };
    let (mut down, mut broker_kills) = (Vec::new(), 0);
    for fault in 0..FAULTS {
        let (turn, due) = (fault / 2, JOBS / (FAULTS + 2) * (fault + 1));
        ledger.wait(&mut processes, "the workers make progress", |it| Ok(it.processed >= due))?;
        println!("{} jobs processed", ledger.processed);
        if fault % 2 == 1 {
            ledger.kill(&mut processes[turn % PROCESSES])?;
            processes[turn % PROCESSES] = start()?;
        } else {
            cluster.wait_until_in_sync("__consumer_offsets")?;
            // Once, all brokers are killed.
            down = if turn == 4 { cluster.ids() } else { vec![i32::try_from(turn % 3)? + 1] };
            down.iter().try_for_each(|broker| cluster.kill(*broker).map(drop))?;
            broker_kills += down.len();
        }
        if fault % 2 == 1 || down.len() > 1 {
            down.drain(..).try_for_each(|broker| cluster.start_broker(broker))?;
        }
    }
    let drained = r#"klamm_group_lag_records{group="workers",topic="jobs"} 0"#;
    ledger.wait(&mut processes, "the queue is empty", |_| {
        Ok(cluster.metrics().is_ok_and(|it| it.contains(drained)))
    })?;
    processes.iter_mut().try_for_each(|process| ledger.kill(process))?;
    for id in consume(&bootstrap, "dlq.workers")? {
        ledger.jobs.get_mut(id.parse::<usize>()?).context("unknown job")?.is_dead_letter = true;
    }
    println!("{broker_kills} broker kills, {} worker kills", FAULTS / 2 * WORKERS_PER_PROCESS);
    ledger.check()
}
