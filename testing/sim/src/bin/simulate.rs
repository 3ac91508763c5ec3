//! The simulator's command line. It runs real brokers under many seeded fault schedules, reports
//! the totals, and prints how to reproduce each failure.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    reason = "this command uses a real terminal, files, threads and time"
)]

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Instant;

use anyhow::{Result, bail};
use clap::{Parser, ValueEnum};
use sim::campaign::{Totals, Trial};
use sim::faults::FaultKind;
use sim::klamm::{Klamm, Workload, has_bucket, replicates_via_bucket};
use sim::panics::PanicRecorder;
use sim::results;
use sim::runner;
use sim::runner::System;

/// The broker's allocator. With the default one, parallel runs would contend for its locks.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The maximum number of trace lines kept for a single seed.
const MAX_TRACE_LINES: usize = 5_000_000;

/// Run real brokers in the deterministic simulator.
#[derive(Parser)]
struct Args {
    /// Seeds to run, as `A..B` with B excluded.
    #[arg(long, default_value = "0..60", value_parser = parse_range)]
    seeds: Range<u64>,
    /// Run only the seeds that use tiered storage: every fourth.
    #[arg(long)]
    bucket: bool,
    /// Run only the seeds that also replicate through the bucket: every eighth.
    #[arg(long)]
    via_bucket: bool,
    /// Run only the seeds whose brokers have less space than the clients write: one in eight.
    #[arg(long, conflicts_with = "workload")]
    disk_pressure: bool,
    /// The client workload.
    #[arg(long, value_enum, default_value_t)]
    workload: Workload,
    /// Run a single seed and report it in detail.
    #[arg(long)]
    seed: Option<u64>,
    /// Print the full trace.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Print the brokers' logs at these levels, such as `broker=debug`.
    #[arg(long, requires = "seed", value_name = "LEVELS")]
    log: Option<String>,
    /// Resume a campaign from this file, which has one line of JSON per run and is created if
    /// missing.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    /// Brokers in each run: 1, 3 or 5.
    #[arg(long, default_value_t = 1)]
    brokers: usize,
    /// Number of parallel runs.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Stop at the first seed with a violation.
    #[arg(long)]
    fail_fast: bool,
    /// Stop at the first seed that violates this property, and succeed only if there is one.
    #[arg(long, value_name = "PROPERTY", conflicts_with = "fail_fast")]
    until: Option<String>,
}

impl Args {
    fn system(&self) -> Klamm {
        Klamm::new(self.brokers).with_workload(self.workload)
    }

    fn includes(&self, seed: u64) -> bool {
        self.seeds.contains(&seed)
            && (!self.bucket || has_bucket(seed))
            && (!self.via_bucket || replicates_via_bucket(seed))
            && (!self.disk_pressure || self.system().has_disk_pressure(seed))
    }
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let parse = |text: &str| text.parse().map_err(|error| format!("{text}: {error}"));
    let (from, to) = text.split_once("..").ok_or("expected a range such as 0..60")?;
    Ok(parse(from)?..parse(to)?)
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Some(levels) = &args.log {
        tracing_subscriber::fmt().with_env_filter(levels).without_time().init();
    }
    let outcome = match args.seed {
        _ if matches!(args.workload, Workload::Recovery | Workload::Mirror | Workload::Drills)
            && args.brokers != 3 =>
        {
            Err(anyhow::anyhow!("this workload needs --brokers 3"))
        }
        _ if matches!(args.workload, Workload::LastingFaults | Workload::Outages)
            && args.brokers < 3 =>
        {
            Err(anyhow::anyhow!("this workload needs --brokers 3 or 5"))
        }
        _ if args.workload == Workload::Copies && ![1, 3].contains(&args.brokers) => {
            Err(anyhow::anyhow!("this workload needs --brokers 1 or 3"))
        }
        Some(seed) => run_seed(seed, &args),
        None => run_campaign(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs one seed twice, and checks that both traces are identical.
fn run_seed(seed: u64, args: &Args) -> Result<()> {
    let panics = PanicRecorder::install();
    let run = || runner::run(&args.system(), seed, MAX_TRACE_LINES, &panics);
    let outcome = run();
    if args.trace {
        for line in outcome.trace.lines() {
            println!("{line}");
        }
    }
    println!(
        "seed {seed}: {:?} of virtual time, {} acknowledged records, {} events, hash {:016x}{}",
        outcome.elapsed,
        outcome.acked,
        outcome.trace.events(),
        outcome.trace.hash(),
        if outcome.is_significant() { "" } else { "; too little activity to be significant" }
    );
    println!("faults: {:?}\nevaluated: {:?}", outcome.faults, outcome.evaluated);
    for (property, message) in &outcome.violations {
        println!("BROKEN {property}: {message}");
    }
    if let Some((index, left, right)) = outcome.trace.first_difference(&run().trace) {
        bail!("two runs of the seed differ at event {index}:\n  {left}\n  {right}");
    }
    if !outcome.violations.is_empty() {
        bail!("seed {seed} failed");
    }
    Ok(())
}

fn run_campaign(args: &Args) -> Result<()> {
    let commit = results::commit()?;
    let mut trials: Vec<Trial> = results::read(args.resume.as_deref())?;
    trials.retain(|trial| args.includes(trial.seed) && trial.brokers == args.brokers);
    let property = args.system().checks()[0].name;
    trials.retain(|trial| trial.evaluated.contains_key(property));
    // A seed that failed runs again: it may have been fixed.
    trials.retain(|trial| trial.violations.is_empty());
    let done: BTreeSet<u64> = trials.iter().map(|trial| trial.seed).collect();
    let started = Instant::now();
    let resumed = trials.len();
    run_pending(args, &commit, &done, &mut trials)?;
    let seconds = started.elapsed().as_secs_f64();
    let ran = trials.len() - resumed;
    println!("{ran} seeds in {seconds:.0} s, {resumed} resumed, at {commit}");
    report(&trials, args)
}

/// Runs the seeds that are not in `done`.
fn run_pending(
    args: &Args,
    commit: &str,
    done: &BTreeSet<u64>,
    trials: &mut Vec<Trial>,
) -> Result<()> {
    let panics = PanicRecorder::install();
    let next = AtomicU64::new(args.seeds.start);
    let should_stop = AtomicBool::new(false);
    let (trials_tx, trials_rx) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..args.jobs.max(1) {
            let (trials_tx, panics, next, should_stop) =
                (trials_tx.clone(), &panics, &next, &should_stop);
            scope.spawn(move || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= args.seeds.end || should_stop.load(Ordering::Relaxed) {
                        return;
                    }
                    if done.contains(&seed) || !args.includes(seed) {
                        continue;
                    }
                    let outcome = runner::run(&args.system(), seed, 0, panics);
                    if trials_tx.send(Trial::new(commit, args.brokers, seed, &outcome)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(trials_tx);
        for trial in trials_rx {
            if let Some(file) = &args.resume {
                results::append(file, &trial)?;
            }
            for message in &trial.violations {
                println!("seed {}: BROKEN {message}", trial.seed);
            }
            let violates = |property: &String| trial.violates(property);
            if (args.fail_fast && !trial.violations.is_empty())
                || args.until.as_ref().is_some_and(violates)
            {
                should_stop.store(true, Ordering::Relaxed);
            }
            trials.push(trial);
        }
        Ok(())
    })
}

fn report(trials: &[Trial], args: &Args) -> Result<()> {
    let mut totals = Totals::with_checks(trials, args.brokers, args.system().checks());
    if !args.system().may_fill_disks() {
        totals.faults.remove(FaultKind::DiskFull.name());
    }
    if args.bucket && args.workload == Workload::Records {
        totals.expect_bucket_faults();
    }
    if let faults @ [_, ..] = args.system().scripted_faults() {
        totals.expect_only(faults);
    }
    let (counted, uncounted) = totals.trials;
    println!("runs: {counted} significant, {uncounted} not; {} acknowledged records", totals.acked);
    for (kind, counts) in [("fault", &totals.faults), ("property", &totals.evaluated)] {
        for (name, count) in counts {
            println!("{kind:>8}  {name:<26} {count}");
        }
    }
    for seed in &totals.failed_seeds {
        let workload = args.workload.to_possible_value().expect("no workload is hidden");
        let options =
            format!("--brokers {} --workload {} --seed {seed}", args.brokers, workload.get_name());
        println!("to reproduce: cargo run --profile checked -p sim -- {options} --trace");
    }
    if let Some(property) = &args.until {
        let caught = trials.iter().filter(|trial| trial.violates(property)).map(|trial| trial.seed);
        let Some(seed) = caught.min() else { bail!("{property} is broken in none of the seeds") };
        println!("{property} is broken in seed {seed}");
        return Ok(());
    }
    if args.fail_fast {
        // With `--fail-fast`, coverage is not checked.
        return if totals.failed_seeds.is_empty() {
            Ok(())
        } else {
            bail!("a property was violated")
        };
    }
    let failures = totals.failures();
    if failures.is_empty() { Ok(()) } else { bail!("{}", failures.join("; ")) }
}
