//! Java and librdkafka workers, whose dependency is down for a minute while a broker is killed.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::process::{Process, wait_until_every};
use serde_json::Value;

use super::harness::{POLL_INTERVAL, TIMEOUT, consume, java, produce, source, start_cluster};

const OUTAGE: Duration = Duration::from_secs(60);
/// The jobs that are sent at the start of each third of the outage.
const JOBS_PER_STEP: usize = 100;
const JOBS: usize = 3 * JOBS_PER_STEP;

/// An output line of a worker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Attempt {
    Failed,
    Done(usize),
}

fn parse(line: &str) -> Option<Attempt> {
    match line.split_once(' ')? {
        ("failed", _) => Some(Attempt::Failed),
        ("done", job) => job.parse().ok().map(Attempt::Done),
        _ => None,
    }
}

pub(crate) fn run() -> Result<()> {
    let mut java = java("e2e/clients/jobs")?;
    java.arg("Outage");
    let words = e2e::library::python(&source("e2e/clients/python"), "outage.py")?;
    let mut python = Command::new(&words[0]);
    python.args(&words[1..]);

    let mut cluster = start_cluster(&["jobs"], &[])?;
    let bootstrap = cluster.bootstrap();
    let outage = tempfile::NamedTempFile::new()?;
    let mut workers = Vec::new();
    for (group, mut command) in [("java", java), ("librdkafka", python)] {
        cluster.create_dead_letter_topic(group)?;
        // The five attempts of the default then span 75 seconds.
        cluster.configure_queue(group, &[("klamm.share.retry.backoff.ms", "5000")])?;
        command.args([&bootstrap, group]).arg(outage.path());
        workers.push(Process::start(group, &mut command, parse)?);
    }
    let leader = cluster.wait_until_in_sync("jobs")?[0].leader;
    for step in 0..3 {
        let jobs = step * JOBS_PER_STEP..(step + 1) * JOBS_PER_STEP;
        produce(&bootstrap, "jobs", jobs.map(|id| format!("{id}:{id}")))?;
        match step {
            0 => wait_until_every(POLL_INTERVAL / 10, "both workers fail", TIMEOUT, || {
                Ok(workers.iter().all(|it| it.with_events(|all| !all.is_empty())).then_some(()))
            })?,
            1 => _ = cluster.kill(leader)?,
            _ => cluster.start_broker(leader)?,
        }
        sleep(OUTAGE / 3);
    }
    outage.close()?;
    for worker in &mut workers {
        let group = worker.name().to_owned();
        let jobs = wait_until_every(POLL_INTERVAL, "the queue is empty", TIMEOUT, || {
            ensure!(worker.is_running()?, "a worker exited\n{}", worker.recent_output());
            let described = cluster.run_klamm(&format!("group describe {group} -o json"))?;
            let jobs = serde_json::from_str::<Value>(&described)?["jobs"][0].take();
            Ok(["ready", "running", "waiting"].iter().all(|it| jobs[it] == 0).then_some(jobs))
        })?;
        let attempts = worker.take_events().into_iter().map(|it| it.event);
        let (failed, done): (Vec<_>, Vec<_>) = attempts.partition(|it| *it == Attempt::Failed);
        let done = BTreeSet::from_iter(done).len();
        let letters = consume(&bootstrap, &format!("dlq.{group}"))?.len();
        println!(
            "{group}: {done} of {JOBS} jobs done after {} failed attempts; {letters} dead letters",
            failed.len()
        );
        ensure!(done == JOBS && letters == 0 && jobs["accepted"] == JOBS, "{jobs}");
    }
    Ok(())
}
