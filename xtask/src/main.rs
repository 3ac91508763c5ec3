//! The project's own commands: `cargo xtask COMMAND`. `bench` and `check` run the programs of other crates.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    reason = "development tasks use the terminal, real files and real time"
)]

mod catalog;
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
mod product;
mod programs;
mod readme;
#[path = "../../testing/sim/src/results.rs"]
#[expect(dead_code, unreachable_pub, reason = "shared with two libraries")]
mod results;
mod rust_layout;
mod simulate;
mod stats;
mod suite;
mod tidy;

use clap::{Parser, Subcommand};

use programs::ProgramArgs;

/// Development tasks for Klamm.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the checks that every change must pass, the whole suite, or selected stages.
    Test(suite::Args),
    /// Check the repository conventions: layers, sizes, names, handlers, dependencies.
    Tidy,
    Stats(stats::Args),
    Codegen(codegen::Args),
    /// Run many simulator seeds with an optimized build. The first build is slow.
    Simulate(ProgramArgs),
    Mutants(mutants::Args),
    Clients(clients::Args),
    Frames(frames::Args),
    /// Run a long check with real processes. Without a name, list the checks.
    Check(ProgramArgs),
    /// Run the end-to-end tests on Kubernetes: the `e2e/kube` testbed or the current kubectl
    /// context.
    E2e(ProgramArgs),
    /// Run the README's commands in a fresh clone and check that every order arrives.
    Readme(readme::Args),
    /// Run a benchmark on an idle machine; by default the comparison with Apache Kafka. `--list` lists them.
    Bench(ProgramArgs),
    /// Check the time limits that the test suite leaves out. Requires an idle machine.
    Timings,
    Image(image::Args),
    Dist(dist::Args),
    /// The name of a check or a benchmark, without `check` or `bench`.
    #[command(external_subcommand)]
    Alias(Vec<String>),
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
        Command::Stats(args) => stats::run(root, &args),
        Command::Test(args) => suite::run(root, &args),
        Command::Bench(args) => catalog::bench(root, args.arguments),
        Command::Check(args) => catalog::check(root, args.arguments),
        Command::Alias(arguments) => catalog::alias(root, arguments),
        Command::Clients(args) => clients::run(root, &args),
        Command::Dist(args) => dist::run(root, &args),
        Command::E2e(args) => e2e::run(root, args),
        Command::Frames(args) => frames::run(root, &args),
        Command::Image(args) => image::run(root, &args),
        Command::Mutants(args) => mutants::run(root, &args),
        Command::Readme(args) => readme::run(root, &args),
        Command::Simulate(args) => simulate::run(root, &args),
    }
}
