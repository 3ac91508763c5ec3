//! Failover trials, many of them: `cargo xtask check failover`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::builder::PossibleValuesParser;
use e2e::cache;
use e2e::failover::lasting::{self, LastingFault, LastingResult, LastingTrials, ThawGuard};
use e2e::failover::{FaultKind, Fixture, Target, TrialResult, report};
use e2e::history::{self, HistoryClient};
use e2e::kafka::Kafka;
use e2e::network::{self, Network};
use e2e::results;
use e2e::sandbox::{self, Sandbox};
use e2e::server::klamm_binary;
use serde::{Deserialize, Serialize};

/// The value of `--kind` for all faults that end a broker's work.
const FAILURES: &str = "failures";
/// The value of `--kind` for all faults that leave a broker running.
const LASTING: &str = "lasting";

/// Repeatedly fail one of three brokers under load, and print how long the clients pause.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check failover")]
pub(super) struct Args {
    /// The total number of trials per fault and product [default: 20, and 2 of a lasting fault].
    #[arg(long)]
    trials: Option<usize>,
    /// Run only this fault, the first four (`failures`), or the others (`lasting`).
    #[arg(long, value_parser = kinds())]
    kind: Option<String>,
    /// The product to test; `all` tests each in turn.
    #[arg(long, default_value = "klamm", value_parser = ["klamm", "kafka", "kafka-3s", "all"])]
    against: String,
    /// A file to append results to. Results that it has for this commit are reused.
    #[arg(long)]
    resume: Option<PathBuf>,
    /// Only print the summary of the results in that file.
    #[arg(long, requires = "resume")]
    report: bool,
}

/// A line of the results file.
#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Line {
    Failure(TrialResult),
    Lasting(LastingResult),
}

/// The results so far.
#[derive(Default)]
struct Results {
    failures: Vec<TrialResult>,
    lasting: Vec<LastingResult>,
}

impl Results {
    fn add(&mut self, line: Line) {
        match line {
            Line::Failure(result) => self.failures.push(result),
            Line::Lasting(result) => self.lasting.push(result),
        }
    }

    fn record(&mut self, args: &Args, line: Line) -> Result<()> {
        println!("{}", serde_json::to_string(&line)?);
        if let Some(file) = &args.resume {
            results::append(file, &line)?;
        }
        self.add(line);
        Ok(())
    }
}

impl Args {
    fn selects(&self, group: &str, name: &str) -> bool {
        self.kind.as_deref().is_none_or(|kind| kind == group || kind == name)
    }

    fn lasting_faults(&self) -> Vec<LastingFault> {
        LastingFault::ALL.into_iter().filter(|it| self.selects(LASTING, it.name())).collect()
    }

    fn targets(&self) -> impl Iterator<Item = Target> {
        Target::ALL.into_iter().filter(|it| ["all", it.name()].contains(&self.against.as_str()))
    }
}

fn kinds() -> PossibleValuesParser {
    let failures = FaultKind::ALL.map(FaultKind::name);
    let lasting = LastingFault::ALL.map(LastingFault::name);
    [&failures[..], &lasting[..], &[FAILURES, LASTING]].concat().into()
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    if args.report || sandbox::is_inside() {
        return run_trials(args, true);
    }
    let libraries = if args.lasting_faults().is_empty() { &[][..] } else { &lasting::LIBRARIES };
    let tools = libraries.iter().flat_map(|it| it.tools()).chain(history::TOOLS);
    if cache::is_skipped("failover", &tools.copied().collect::<Vec<_>>())? {
        return Ok(ExitCode::SUCCESS);
    }
    // Build first, because the sandbox cannot reach package registries.
    HistoryClient::build()?;
    libraries.iter().try_for_each(|library| library.build().map(drop))?;
    if args.against != "klamm" && Kafka::find()?.is_none() {
        return Ok(ExitCode::SUCCESS);
    }
    let tools = [network::TOOLS, lasting::TOOLS].concat();
    let Some(sandbox) = Sandbox::find("failover with faults of networks and disks", &tools)? else {
        return run_trials(args, false);
    };
    let klamm = klamm_binary()?;
    let klamm = klamm.to_str().context("the program's path is not UTF-8")?;
    let guard = ThawGuard::start()?;
    let status = sandbox.enter(&[("KLAMM_BIN", klamm), guard.variable()])?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_trials(args: &Args, has_network: bool) -> Result<ExitCode> {
    let mut results = Results::default();
    results::read(args.resume.as_deref())?.into_iter().for_each(|line| results.add(line));
    if !args.report {
        // A sandbox has one network, which the products use in turn.
        let mut network = if has_network { Some(Network::create(&[1, 2, 3])?) } else { None };
        for target in args.targets() {
            network = run_failures(args, target, network, &mut results)?;
        }
        if let Some(network) = network.filter(|_| !args.lasting_faults().is_empty()) {
            run_lasting_faults(args, network, &mut results)?;
        }
    }
    if !results.failures.is_empty() {
        println!("{}", report(&results.failures));
    }
    if !results.lasting.is_empty() {
        print!("{}", lasting::report(&results.lasting));
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the remaining trials of one product, alternating between the kinds of fault.
fn run_failures(
    args: &Args,
    target: Target,
    network: Option<Network>,
    results: &mut Results,
) -> Result<Option<Network>> {
    let trials = args.trials.unwrap_or(20);
    let mut kinds: Vec<FaultKind> = FaultKind::ALL.to_vec();
    kinds.retain(|kind| args.selects(FAILURES, kind.name()));
    if network.is_none() {
        kinds.retain(|kind| *kind != FaultKind::Isolate);
    }
    let mut done: BTreeMap<FaultKind, usize> = kinds.iter().map(|kind| (*kind, 0)).collect();
    for result in results.failures.iter().filter(|result| result.target == target) {
        done.entry(result.kind).and_modify(|count| *count += 1);
    }
    if done.values().all(|count| *count >= trials) {
        return Ok(network);
    }
    let mut fixture = Fixture::start(target, network)?;
    for number in 0..trials {
        for kind in kinds.iter().filter(|kind| done[kind] <= number) {
            results.record(args, Line::Failure(fixture.run_trial(*kind, number)?))?;
        }
    }
    Ok(fixture.into_network())
}

/// Runs the remaining trials of lasting faults, alternating between the products.
fn run_lasting_faults(args: &Args, network: Network, results: &mut Results) -> Result<()> {
    let mut trials = LastingTrials::new(network)?;
    for number in 0..args.trials.unwrap_or(2) {
        for fault in args.lasting_faults() {
            for target in args.targets() {
                let is_alike = |it: &&LastingResult| (it.kind, it.target) == (fault, target);
                if results.lasting.iter().filter(is_alike).count() <= number {
                    let result = trials.run(target, fault, number).context(fault.name())?;
                    results.record(args, Line::Lasting(result))?;
                }
            }
        }
    }
    Ok(())
}
