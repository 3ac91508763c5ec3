//! Benchmarks for any Kafka-compatible broker, run by
//! `cargo xtask bench NAME`. The `produce`, `fetch` and `latency` subcommands take a single
//! measurement and print one line of JSON.
//! The load comes from `crates/loadgen`, as that of `klamm bench` does.

#![allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "the load generator uses the terminal, real sockets and real time"
)]

mod acks;
mod baseline;
mod compaction;
mod compare;
mod connection;
mod console;
mod disks;
mod latency;
mod limits;
mod load;
mod metrics;
mod mirror;
mod payload;
mod queues;
mod rebalance;
mod schemas;
mod security;
mod tiers;
mod transactions;
mod usage;
mod volume;

use anyhow::Result;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "bench", about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a topic, with settings as key=value.
    Topic(load::TopicArgs),
    /// Send a fixed number of bytes in batches.
    Produce(load::ProduceArgs),
    /// Read a whole topic, optionally verifying every record.
    Fetch(load::FetchArgs),
    /// Send records at a fixed rate, and measure the time from when each was due until it is
    /// consumed.
    Latency(latency::Args),
    /// Run the baseline server, which only receives, verifies, appends and acknowledges batches.
    Floor(baseline::Args),
    /// Compare Klamm with Apache Kafka, in one run.
    Compare(compare::Args),
    /// Measure what a sync adds to the acknowledgements of three brokers, also while one disk stalls.
    Acks(acks::Args),
    /// Run a program on a cloud volume, and print the requests and bytes that the device has counted.
    Volume(volume::Args),
    #[cfg(target_os = "linux")]
    #[command(name = volume::SERVE_COMMAND, hide = true)]
    ServeVolume(volume::Spec),
    /// Compare remote reads from a bucket with local disk reads.
    Tiers(tiers::Args),
    /// Kill brokers while a compacted topic is updated, and check that each key keeps its latest
    /// value.
    Compaction(compaction::Args),
    /// Measure the cost of `/metrics` with many partitions and groups.
    Metrics(metrics::Args),
    /// Measure the web console's topic list, searches and live streams.
    Console(console::Args),
    /// Compare the CPU cost of a mirror with `MirrorMaker` 2, and measure its cut-over and memory.
    Mirror(mirror::Args),
    /// Compare with Apache Kafka how fast a large consumer group admits one more member.
    Rebalance(rebalance::Args),
    /// Fill each kind of state in 256 MiB, and measure latency beside batches that expand to gigabytes.
    Limits(limits::Args),
    /// Compare the throughput and CPU cost of a share group with Apache Kafka.
    Queues(queues::Args),
    /// Measure schema validation against decoding in Java, and the memory of the registry.
    Schemas(schemas::Args),
    /// Measure TLS against Apache Kafka, ACLs, quotas and unauthenticated connections.
    Security(security::Args),
    /// Compare transaction commits with Apache Kafka, and measure the memory of transactional ids.
    Transactions(transactions::Args),
}

fn main() -> Result<()> {
    match Cli::parse().command {
        Command::Topic(args) => args.run(),
        Command::Produce(args) => print(&load::produce(&args)?),
        Command::Fetch(args) => print(&load::fetch(&args)?),
        Command::Latency(args) => print(&latency::run(&args)?),
        Command::Floor(args) => baseline::run(&args),
        Command::Compare(args) => compare::run(&args),
        Command::Acks(args) => acks::run(&args),
        Command::Volume(args) => print(&volume::run(&args)?),
        #[cfg(target_os = "linux")]
        Command::ServeVolume(spec) => volume::device::serve(&spec),
        Command::Tiers(args) => tiers::run(&args),
        Command::Compaction(args) => compaction::run(&args),
        Command::Rebalance(args) => rebalance::run(&args),
        Command::Limits(args) => limits::run(&args),
        Command::Queues(args) => queues::run(&args),
        Command::Schemas(args) => schemas::run(&args),
        Command::Security(args) => security::run(&args),
        Command::Transactions(args) => transactions::run(&args),
        Command::Console(args) => console::run(&args),
        Command::Mirror(args) => mirror::run(&args),
        Command::Metrics(args) => metrics::run(&args),
    }
}

fn print(result: &impl serde::Serialize) -> Result<()> {
    println!("{}", serde_json::to_string(result)?);
    Ok(())
}
