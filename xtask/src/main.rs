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
mod dist;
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

/// Development tasks for Klamm.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Codegen(codegen::Args),
    /// Check the repository conventions: layers, sizes, names, handlers, dependencies.
    Tidy,
    /// Run the checks that a pull request must pass, or selected stages.
    Test(suite::Args),
    /// Benchmark Klamm against Apache Kafka. Requires an idle machine, root and 30 GB of disk.
    Bench(Passed),
    Clients(clients::Args),
    /// Kill brokers while a compacted topic is updated and check that each key keeps its latest
    /// value. Compares with Apache Kafka.
    Compaction(Passed),
    /// Run all dashboard and alert queries against a Prometheus that scrapes three brokers under
    /// load, and render the dashboards.
    Dashboards(Passed),
    Dist(dist::Args),
    /// Run the end-to-end tests on Kubernetes: the `e2e/kube` testbed or the current kubectl
    /// context.
    E2e(Passed),
    /// Kill brokers and workers under transactional clients and the examples, and check their output.
    ExactlyOnce(Passed),
    /// Run real clients and Kafka's tools with the consumer group protocol while processes are killed.
    Groups(Passed),
    /// Check the schema registry with Confluent's serializers, under kills, and against other checkers.
    Schemas(Passed),
    /// Measure schema validation. Requires an idle machine.
    Validation(Passed),
    /// Compare with Apache Kafka how fast a large consumer group admits one more member.
    Rebalance(Passed),
    /// Fail one of three brokers under load and measure the pause in acknowledgements. Compares
    /// with Apache Kafka.
    Failover(Passed),
    Frames(frames::Args),
    Image(image::Args),
    /// Run the test suites of kafka-go and librdkafka against a broker. Needs root.
    Conformance(Passed),
    /// Run tests of librdkafka by number; by default 0077, for compacted topics. Needs root.
    Librdkafka(Passed),
    /// Fill each kind of state in 256 MiB, and measure latency beside batches that expand to
    /// gigabytes. Requires root and an idle machine.
    Limits(Passed),
    /// Measure the cost of `/metrics` with 10,000 partitions and 1,000 groups. Requires an idle
    /// machine.
    Metrics(Passed),
    /// Follow the migration guide from Apache Kafka with MirrorMaker 2, under load.
    Migration(Passed),
    Mutants(mutants::Args),
    /// Inject faults into three brokers under load and check the clients' history. Requires root.
    Nemesis(Passed),
    /// Create thousands of partitions on three brokers, kill one broker, and time each step.
    Partitions(Passed),
    /// Kill all brokers at once under load, optionally with simulated power loss. Requires root.
    Power(Passed),
    /// Run the README's commands in a fresh clone and check that every order arrives.
    Readme(readme::Args),
    /// Tier a topic to SeaweedFS and restore from it. Needs `weed` (conda-forge: seaweedfs).
    Seaweedfs(Passed),
    /// Benchmark TLS, ACLs, quotas and unauthenticated connections. Requires an idle machine.
    Security(Passed),
    /// Run many simulator seeds with an optimized build. The first build is slow.
    #[command(alias = "storm")]
    Simulate(Passed),
    /// Compare remote reads with local disk reads. Requires root and 20 GB of disk.
    Tiers(Passed),
    /// Check the time limits that the test suite leaves out. Requires an idle machine.
    Timings,
    /// Compare share group throughput with Apache Kafka. Requires an idle machine.
    Queues(Passed),
    /// Compare transaction commits with Apache Kafka. Requires an idle machine.
    Transactions(Passed),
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
        Command::Timings => suite::timings(root),
        Command::Tidy => tidy::run(root),
        Command::Test(args) => suite::run(root, &args),
        Command::Bench(passed) => programs::measure(root, "compare", &passed),
        Command::Clients(args) => clients::run(root, &args),
        Command::Compaction(passed) => programs::measure(root, "compaction", &passed),
        Command::Dashboards(passed) => programs::harm(root, "dashboards", &passed),
        Command::Dist(args) => dist::run(root, &args),
        Command::E2e(passed) => e2e::run(root, passed),
        Command::ExactlyOnce(passed) => programs::harm(root, "exactly-once", &passed),
        Command::Failover(passed) => programs::harm(root, "failover", &passed),
        Command::Schemas(passed) => programs::harm(root, "schemas", &passed),
        Command::Validation(passed) => programs::measure(root, "schemas", &passed),
        Command::Groups(passed) => programs::harm(root, "groups", &passed),
        Command::Rebalance(passed) => programs::measure(root, "rebalance", &passed),
        Command::Frames(args) => frames::run(root, &args),
        Command::Image(args) => image::run(root, &args),
        Command::Conformance(passed) => programs::harm(root, "conformance", &passed),
        Command::Librdkafka(mut passed) => {
            if passed.arguments.is_empty() {
                passed.arguments.push("0077".to_owned());
            }
            programs::harm(root, "conformance", &passed)
        }
        Command::Limits(passed) => programs::measure(root, "limits", &passed),
        Command::Metrics(passed) => programs::measure(root, "metrics", &passed),
        Command::Migration(passed) => programs::harm(root, "migration", &passed),
        Command::Mutants(args) => mutants::run(root, &args),
        Command::Nemesis(passed) => programs::harm(root, "nemesis", &passed),
        Command::Partitions(passed) => programs::harm(root, "partitions", &passed),
        Command::Power(passed) => programs::harm(root, "power", &passed),
        Command::Readme(args) => readme::run(root, &args),
        Command::Seaweedfs(passed) => programs::harm(root, "seaweedfs", &passed),
        Command::Security(passed) => programs::measure(root, "security", &passed),
        Command::Simulate(passed) => storm::run(root, &passed),
        Command::Tiers(passed) => programs::measure(root, "tiers", &passed),
        Command::Queues(passed) => programs::measure(root, "queues", &passed),
        Command::Transactions(passed) => programs::measure(root, "transactions", &passed),
    }
}
