//! All brokers killed at once, with and without a loss of power: `cargo xtask check power`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use e2e::history::{self, HistoryClient};
use e2e::nemesis::checker::Violation;
use e2e::network::{self, Network};
use e2e::power::{self, Durability, FileSystem, Loss, Outcome, Plan};
use e2e::results;
use e2e::sandbox::{self, Sandbox};
use e2e::server::klamm_binary;

/// The environment variable that passes the directory for the brokers' disks into the sandbox.
const DIR_ENV: &str = "KLAMM_E2E_FOLDER";

/// Repeatedly kill all brokers at once under load, optionally with a simulated power loss.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check power")]
pub(super) struct Args {
    /// The failure: only the `processes`, the power of all machines, or the power of one. With
    /// `all-power`, every third round also loses a disk. With `unnoticed`, two machines lose power
    /// but keep their boot IDs, and the checker must detect the loss.
    #[arg(long, default_value = "all-power", value_parser = ["processes", "all-power", "one-power", "unnoticed"])]
    loss: String,
    /// The topics' durability with all-power [default: that of the brokers].
    #[arg(long, value_enum)]
    durability: Option<Durability>,
    /// The brokers' file system.
    #[arg(long, value_enum, default_value_t = FileSystem::Model)]
    file_system: FileSystem,
    /// The number of brokers. With one, no intact replica can hide a bad replay of the journal.
    #[arg(long, default_value = "3", value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|it| it.parse::<i32>()))]
    brokers: i32,
    /// The number of partitions [default: 12, or 300 with one broker].
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    partitions: Option<i32>,
    /// The number of rounds.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// After this many, all records are checked and a new cluster starts. Its disks have 2 GiB.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    rounds_per_cluster: u64,
    /// The random seed, which grows by one for each cluster. With an even one, the brokers use direct writes, and with 1, 5, 9, … the journal's buffers.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    ensure!(
        args.brokers > 1 || args.loss != Loss::OnePower.name(),
        "one-power relies on the other replicas; hint: with one broker, use --loss all-power"
    );
    ensure!(
        args.durability.is_none() || args.loss == Loss::AllPower.name(),
        "--durability applies only to --loss all-power"
    );
    if sandbox::is_inside() {
        return run_in_sandbox(args);
    }
    let tools = [network::TOOLS, history::TOOLS, args.file_system.mkfs().as_slice()].concat();
    let Some(sandbox) = Sandbox::find("power", &tools)? else {
        return Ok(ExitCode::SUCCESS);
    };
    // Build first, because the sandbox cannot reach package registries. The directory is created
    // outside, so that it is removed even if the run is killed.
    HistoryClient::build()?;
    let klamm = klamm_binary()?;
    let klamm = klamm.to_str().context("the program's path is not UTF-8")?;
    let dir = tempfile::Builder::new().prefix("klamm-power-").tempdir()?;
    let disks = dir.path().to_str().context("the directory's path is not UTF-8")?;
    let status = sandbox.enter(&[("KLAMM_BIN", klamm), (DIR_ENV, disks)])?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_in_sandbox(args: &Args) -> Result<ExitCode> {
    let dir =
        PathBuf::from(std::env::var_os(DIR_ENV).context("the sandbox has no directory for disks")?);
    let loss = Loss::ALL.into_iter().find(|loss| loss.name() == args.loss);
    let loss = loss.context("unknown kind of loss")?;
    let Args { durability, file_system, brokers, .. } = *args;
    let partitions = args.partitions.unwrap_or(if brokers == 1 { 300 } else { 12 });
    let mut network = Network::create(&Vec::from_iter(1..=brokers))?;
    let mut outcomes = Vec::new();
    let mut is_control = false;
    let firsts = (0..args.rounds).step_by(usize::try_from(args.rounds_per_cluster)?);
    for (first, seed) in firsts.zip(args.seed..) {
        let rounds = first..args.rounds.min(first + args.rounds_per_cluster);
        let plan = Plan { loss, durability, file_system, brokers, partitions, rounds, seed };
        is_control = plan.is_control();
        let disks = tempfile::tempdir_in(&dir)?;
        let outcome;
        (outcome, network) = power::run(&plan, disks.path(), network, &results::commit()?)?;
        println!("{}", serde_json::to_string(&outcome)?);
        for message in &outcome.report.examples {
            println!("{message}");
        }
        let (acked, violations) = (outcome.report.acked, &outcome.report.violations);
        ensure!(acked > 0, "no record was acknowledged, so the run proves nothing");
        if is_control && violations.contains_key(&Violation::Lost) {
            println!("the control lost some of {acked} acknowledged records: {violations:?}");
            return Ok(ExitCode::SUCCESS);
        }
        ensure!(is_control || violations.is_empty(), "violations with seed {seed}: {violations:?}");
        outcomes.push(outcome);
    }
    ensure!(!is_control, "the control lost no record, so the check proves nothing");
    let total = |count: fn(&Outcome) -> u64| outcomes.iter().map(count).sum::<u64>();
    println!(
        "{} rounds, {} lost disks, {} acknowledged records, {} transactions: no violations",
        total(|it| it.rounds),
        total(|it| it.lost_disks),
        total(|it| it.report.acked),
        total(|it| it.transactions)
    );
    Ok(ExitCode::SUCCESS)
}
