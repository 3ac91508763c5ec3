//! Runs jobs concurrently without overloading the machine.

use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

/// How a job uses the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// Has no real-time timeouts, so it runs at the lowest priority and takes no slot.
    Background,
    /// Mostly waits. Takes one slot.
    Waiting,
    /// Keeps about one core busy. Takes two slots.
    Busy,
    /// Takes all slots.
    Exclusive,
}

pub(super) struct Job {
    pub(super) stage: &'static str,
    pub(super) name: String,
    pub(super) load: Load,
    /// The tools that the job needs. It is skipped if one is missing.
    pub(super) needs: &'static [&'static str],
    pub(super) command: Command,
}

/// A finished job.
pub(super) struct Outcome {
    pub(super) stage: &'static str,
    pub(super) name: String,
    pub(super) started: Instant,
    pub(super) ended: Instant,
    pub(super) succeeded: bool,
    pub(super) output: String,
}

impl Outcome {
    pub(super) fn new(
        stage: &'static str,
        name: String,
        started: Instant,
        result: Result<String>,
    ) -> Self {
        let succeeded = result.is_ok();
        let output = result.unwrap_or_else(|error| format!("{error:#}"));
        Self { stage, name, started, ended: Instant::now(), succeeded, output }
    }
}

impl Job {
    pub(super) fn missing(&self) -> Vec<&'static str> {
        self.needs.iter().copied().filter(|tool| !super::is_installed(tool)).collect()
    }

    fn output(&mut self) -> Result<String> {
        let missing = self.missing();
        if !missing.is_empty() {
            return Ok(format!("skipped: {} missing", missing.join(", ")));
        }
        // Reading a pipe would also wait for any process that a failed test has left behind.
        let log = tempfile::NamedTempFile::with_prefix("klamm-job-")?;
        let command = &mut self.command;
        command
            .stdin(Stdio::null())
            .stdout(log.as_file().try_clone()?)
            .stderr(log.as_file().try_clone()?);
        let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
        let output = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
        ensure!(status.success(), "{output}\n{command:?}: {status}");
        Ok(output)
    }
}

/// Runs all jobs, always starting the first one that fits. The jobs that `on_finished` returns go first.
pub(super) fn run(
    mut jobs: Vec<Job>,
    slots: usize,
    cores: usize,
    mut on_finished: impl FnMut(Outcome) -> Vec<Job>,
) {
    let (sender, outcomes) = mpsc::channel();
    let mut running = Vec::new();
    while !(jobs.is_empty() && running.is_empty()) {
        if let Some(next) = jobs.iter().position(|job| fits(job.load, &running, slots, cores)) {
            let (mut job, sender) = (jobs.remove(next), sender.clone());
            running.push(job.load);
            std::thread::spawn(move || {
                let (started, result) = (Instant::now(), job.output());
                let _ = sender.send((job.load, Outcome::new(job.stage, job.name, started, result)));
            });
        } else {
            let (load, outcome) = outcomes.recv().expect("a sender is held here");
            running.remove(running.iter().position(|it| *it == load).expect("it was running"));
            jobs.splice(..0, on_finished(outcome));
        }
    }
}

fn fits(load: Load, running: &[Load], slots: usize, cores: usize) -> bool {
    let weight = |load: &Load| match load {
        Load::Background => 0,
        Load::Waiting => 1,
        Load::Busy => slots.min(2),
        Load::Exclusive => slots,
    };
    if load == Load::Background {
        return running.iter().filter(|it| **it == load).count() < cores;
    }
    running.iter().chain([&load]).map(weight).sum::<usize>() <= slots
}

#[cfg(test)]
mod tests {
    use super::Load::{Background, Busy, Exclusive, Waiting};
    use super::*;

    #[test]
    fn jobs_stay_within_the_slots() {
        assert!(fits(Waiting, &[Busy, Busy, Background], 5, 2));
        assert!(!fits(Busy, &[Busy, Busy], 5, 2));
        assert!(!fits(Exclusive, &[Waiting], 5, 2));
        assert!(!fits(Waiting, &[Exclusive], 5, 2));
        assert!(!fits(Background, &[Background, Background], 5, 2));
        assert!([Background, Waiting, Busy, Exclusive].iter().all(|load| fits(*load, &[], 1, 1)));
    }

    #[test]
    fn jobs_run_after_a_failure_and_those_without_tools_are_skipped() {
        let job = |program: &str, needs| Job {
            stage: "unit",
            name: program.into(),
            load: Busy,
            needs,
            command: Command::new(program),
        };
        let jobs = vec![
            job("false", &[]),
            job("no-such-tool", &[]),
            job("true", &[]),
            job("false", &["no-such-tool"]),
        ];
        let mut outcomes = Vec::new();
        run(jobs, 1, 1, |outcome| {
            outcomes.push(outcome);
            Vec::from_iter((outcomes.len() == 3).then(|| job("false", &[])))
        });
        assert_eq!(
            outcomes.iter().map(|it| it.succeeded).collect::<Vec<_>>(),
            [false, false, true, false, true]
        );
        assert_eq!(outcomes[4].output, "skipped: no-such-tool missing");
    }
}
