//! What is promised on Kubernetes, tried on a real one: `cargo xtask e2e`.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    reason = "real processes run in real time, beside real files"
)]

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Parser;
use e2e::kube::{self, Environment, Scenario, scenarios};

/// Try what Klamm promises on a real Kubernetes: the testbed of `e2e/kube`, or the one that kubectl reaches.
#[derive(Parser)]
#[command(name = "cargo xtask e2e")]
struct Args {
    /// Scenarios by their number; without any: all.
    #[arg(value_name = "NUMBER", conflicts_with = "smoke")]
    numbers: Vec<u32>,
    /// Only those that every change is tried with, and not what holds after each (a minute of silence).
    #[arg(long)]
    smoke: bool,
    /// Do not look at what always holds, which takes over a minute after each. Such a run counts for no campaign.
    #[arg(long)]
    quick: bool,
    /// Run only the Ith of N parts that take about equally long.
    #[arg(long, value_name = "I/N", value_parser = part, conflicts_with_all = ["numbers", "smoke"])]
    part: Option<(usize, usize)>,
    /// Show the scenarios and try none.
    #[arg(long)]
    list: bool,
    /// Use the cluster of the current context (kind, minikube) and not the testbed: the image is loaded there, and
    /// pods and Services are reached.
    #[arg(long)]
    current_context: bool,
    /// The archive of the image, from `cargo xtask image`; without one the image is on the nodes already.
    #[arg(long, value_name = "FILE")]
    image: Option<PathBuf>,
    /// Leave the testbed, and the operator in it, as they are in the end.
    #[arg(long)]
    keep: bool,
    /// Go on with a campaign: one line of JSON per scenario that passed.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    /// Where what is known of a failure is kept.
    #[arg(long, value_name = "FOLDER", default_value = "target/e2e-evidence")]
    evidence: PathBuf,
}

fn part(text: &str) -> Result<(usize, usize), &'static str> {
    let parsed =
        text.split_once('/').and_then(|(index, count)| index.parse().ok().zip(count.parse().ok()));
    parsed
        .filter(|(index, count)| (1..=*count).contains(index))
        .ok_or("expected I/N with I from 1 to N")
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result<()> {
    let selected = select_scenarios(args)?;
    if args.list {
        for Scenario { number, name, time_limit, .. } in selected {
            println!("{number:>3}  {name}, within {} s", time_limit.as_secs());
        }
        return Ok(());
    }
    let mut env =
        if args.current_context { Environment::from_kubeconfig() } else { Environment::testbed() };
    env.image = args.image.as_deref().map(std::path::absolute).transpose()?;
    scenarios::prepare(&selected)?;
    let was_up = env.start()?;
    let (resume, evidence) = (args.resume.as_deref(), &args.evidence);
    let result = env
        .install(args.image.as_deref())
        .and_then(|()| kube::run(&env, &selected, resume, evidence, !(args.smoke || args.quick)));
    if !args.keep {
        let cleanup = if was_up { env.uninstall() } else { env.stop() };
        // What failed first is the one to tell.
        return result.and(cleanup);
    }
    result
}

fn select_scenarios(args: &Args) -> Result<Vec<&'static Scenario>> {
    if let Some((index, count)) = args.part {
        return Ok(scenarios::parts(count).swap_remove(index - 1));
    }
    let all = scenarios::all();
    let known: BTreeSet<u32> = all.iter().map(|it| it.number).collect();
    let unknown: Vec<&u32> = args.numbers.iter().filter(|it| !known.contains(it)).collect();
    ensure!(unknown.is_empty(), "no scenario {unknown:?}; hint: --list shows all");
    let is_selected = |it: &&Scenario| match () {
        () if args.smoke => it.is_smoke,
        () => args.numbers.is_empty() || args.numbers.contains(&it.number),
    };
    Ok(all.into_iter().filter(is_selected).collect())
}
