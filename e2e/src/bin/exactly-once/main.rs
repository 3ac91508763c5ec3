//! `cargo xtask check exactly-once`: real clients and the programs in `examples/`, while brokers and workers are killed.

#![allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "real processes run in real time, beside real files"
)]

mod debezium;
mod engines;
mod harness;
mod moves;
mod queues;
mod transfers;

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};

/// Check the output of transactional applications on three brokers. The first run downloads the engines.
#[derive(Parser)]
#[command(name = "cargo xtask check exactly-once")]
struct Args {
    /// Scenarios to run. Defaults to all.
    scenarios: Vec<Scenario>,
    /// How long `transfers` kills brokers and clients.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scenario {
    Transfers,
    Streams,
    StreamsProtocol,
    Debezium,
    Flink,
    StreamsMove,
    FlinkMove,
    Spark,
    LogShipping,
    Jobs,
    WorkQueue,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let missing = e2e::cache::missing_tools(&["java", "javac", "mvn", "kcat", "python3", "curl"]);
    ensure!(missing.is_empty(), "not installed: {missing:?}");
    let scenarios =
        if args.scenarios.is_empty() { Scenario::value_variants() } else { &args.scenarios };
    let mut failed = Vec::new();
    for scenario in scenarios {
        let result = match scenario {
            Scenario::Transfers => transfers::run(Duration::from_secs(args.seconds)),
            Scenario::Streams => engines::streams("classic"),
            Scenario::StreamsProtocol => engines::streams("streams"),
            Scenario::Debezium => debezium::run(),
            Scenario::Flink => engines::flink(),
            Scenario::StreamsMove => moves::streams(true).and_then(|()| moves::streams(false)),
            Scenario::FlinkMove => moves::flink(),
            Scenario::Spark => engines::spark(),
            Scenario::LogShipping => engines::log_shipping(),
            Scenario::Jobs => queues::jobs(),
            Scenario::WorkQueue => queues::example(),
        };
        match result {
            Ok(()) => println!("{scenario:?}: passed"),
            Err(error) => {
                println!("{scenario:?}: FAILED: {error:#}");
                failed.push(scenario);
            }
        }
    }
    ensure!(failed.is_empty(), "failed: {failed:?}");
    Ok(())
}
