//! `cargo xtask check exactly-once`: real clients and the programs in `examples/`, while brokers and workers are killed.

mod debezium;
mod engines;
mod harness;
mod moves;
mod outage;
mod queues;
mod transfers;

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;

/// Check the output of transactional applications on three brokers. The first run downloads the engines.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check exactly-once")]
pub(super) struct Args {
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
    Outage,
    WorkQueue,
}

pub(super) fn run(args: &Args) -> Result<()> {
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
            Scenario::Outage => outage::run(),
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
