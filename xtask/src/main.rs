//! The project's own commands: `cargo xtask COMMAND`. Each has a file or folder of its own, but for those that only run a
//! program of `e2e` or `bench` (`programs.rs`).

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    reason = "a command of the project talks to a terminal, real files and real time"
)]

#[cfg(test)]
mod charts;
mod clients;
mod codegen;
#[cfg(test)]
mod dashboards;
mod e2e;
mod frames;
mod image;
mod mutants;
mod programs;
mod readme;
#[path = "../../crates/sim/src/results.rs"]
#[expect(dead_code, unreachable_pub, reason = "shared with two libraries")]
mod results;
mod storm;
mod suite;
mod tidy;

use clap::{Parser, Subcommand};

use programs::Passed;

/// The project's own commands.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Codegen(codegen::Args),
    /// Check the house rules: layers, sizes, names, handlers, dependencies.
    Tidy,
    /// Run all that a pull request must pass, or some stages of it.
    Test(suite::Args),
    /// Compare Klamm with Apache Kafka, in one run; a quiet machine, root and 30 GB of disk are needed.
    Bench(Passed),
    Clients(clients::Args),
    /// Kill brokers while keys of a compacted topic are updated, beside Apache Kafka; each key must have its newest value.
    Compaction(Passed),
    /// Ask a real Prometheus, which watches three brokers under load, all that dashboards and alerts ask; draw it.
    Dashboards(Passed),
    /// Try what is promised on a real Kubernetes: the testbed of `e2e/kube`, or the one that kubectl reaches.
    E2e(Passed),
    /// Harm one broker of three under load, and print how long acknowledgements paused, beside Apache Kafka.
    Failover(Passed),
    Frames(frames::Args),
    Image(image::Args),
    /// Run the test suites of kafka-go and librdkafka against a broker. Needs root.
    Conformance(Passed),
    /// Run tests of librdkafka by number; by default 0077, for compacted topics. Needs root.
    Librdkafka(Passed),
    /// Tell what `/metrics` costs with 10,000 partitions and 1,000 groups; a quiet machine is needed.
    Metrics(Passed),
    Mutants(mutants::Args),
    /// Harm three brokers while clients send and read, and judge what the clients saw; root is needed.
    Nemesis(Passed),
    /// Create thousands of partitions on three brokers, kill one of them, and print how long all takes.
    Partitions(Passed),
    /// Kill all brokers at once under load; their machines may lose power with them; root is needed.
    Power(Passed),
    /// Do what README says in a fresh clone; every order must arrive.
    Readme(readme::Args),
    /// Tier a topic to SeaweedFS and restore from it. Needs `weed` (conda-forge: seaweedfs).
    Seaweedfs(Passed),
    /// Run many simulator seeds with an optimized build. The first build is slow.
    #[command(alias = "storm")]
    Simulate(Passed),
    /// Compare reads of old segments from a bucket with reads from disks; root and 20 GB of disk are needed.
    Tiers(Passed),
}

fn main() -> std::process::ExitCode {
    match run(Cli::parse().command) {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    let root = suite::root();
    match command {
        Command::Codegen(args) => codegen::run(&args),
        Command::Tidy => tidy::run(root),
        Command::Test(args) => suite::run(root, &args),
        Command::Bench(passed) => programs::measure(root, "compare", &passed),
        Command::Clients(args) => clients::run(root, &args),
        Command::Compaction(passed) => programs::measure(root, "compaction", &passed),
        Command::Dashboards(passed) => programs::harm(root, "dashboards", &passed),
        Command::E2e(passed) => e2e::run(root, passed),
        Command::Failover(passed) => programs::harm(root, "failover", &passed),
        Command::Frames(args) => frames::run(root, &args),
        Command::Image(args) => image::run(root, &args),
        Command::Conformance(passed) => programs::harm(root, "conformance", &passed),
        Command::Librdkafka(mut passed) => {
            if passed.arguments.is_empty() {
                passed.arguments.push("0077".to_owned());
            }
            programs::harm(root, "conformance", &passed)
        }
        Command::Metrics(passed) => programs::measure(root, "metrics", &passed),
        Command::Mutants(args) => mutants::run(root, &args),
        Command::Nemesis(passed) => programs::harm(root, "nemesis", &passed),
        Command::Partitions(passed) => programs::harm(root, "partitions", &passed),
        Command::Power(passed) => programs::harm(root, "power", &passed),
        Command::Readme(args) => readme::run(root, &args),
        Command::Seaweedfs(passed) => programs::harm(root, "seaweedfs", &passed),
        Command::Simulate(passed) => storm::run(root, &passed),
        Command::Tiers(passed) => programs::measure(root, "tiers", &passed),
    }
}
