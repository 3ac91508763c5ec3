//! Runs the end-to-end scenarios on a real Kubernetes: `cargo xtask e2e`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use e2e::kube::{self, Environment, Scenario, scenarios};

/// Test Klamm on a real Kubernetes: the testbed in `e2e/kube`, or the current kubectl context.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask e2e")]
pub(super) struct Args {
    /// The numbers of the scenarios to run. Defaults to all.
    #[arg(value_name = "NUMBER")]
    numbers: Vec<u32>,
    /// Use the unoptimized build, and skip the invariant checks, which wait for a minute after each
    /// scenario. Without numbers, run the smoke tests.
    #[arg(long)]
    smoke: bool,
    /// Skip the invariant checks, which take over a minute per scenario. A full run does not reuse
    /// these results.
    #[arg(long)]
    quick: bool,
    /// Run only the Ith of N parts that take about equally long.
    #[arg(long, value_name = "I/N", value_parser = part, conflicts_with_all = ["numbers", "smoke"])]
    part: Option<(usize, usize)>,
    /// List the scenarios without running them.
    #[arg(long)]
    list: bool,
    /// Use the current kubectl context (kind, minikube) instead of the testbed. The image must be
    /// loaded there, and pods and Services must be reachable.
    #[arg(long)]
    current_context: bool,
    /// The image archive from `cargo xtask image`. Without it, the image must already be on the
    /// nodes.
    #[arg(long, value_name = "FILE")]
    image: Option<PathBuf>,
    /// The output of `cargo xtask dist`, from which scenario 96 installs, and to which upgrades lead.
    #[arg(long, value_name = "DIR")]
    dist: Option<PathBuf>,
    /// Leave the testbed and the operator running afterwards.
    #[arg(long)]
    keep: bool,
    /// Resume from this file, which has one JSON line per passed scenario.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    /// The directory for the diagnostics of failed scenarios.
    #[arg(long, value_name = "DIR", default_value = "target/e2e-evidence")]
    evidence: PathBuf,
}

fn part(text: &str) -> Result<(usize, usize), &'static str> {
    let parsed =
        text.split_once('/').and_then(|(index, count)| index.parse().ok().zip(count.parse().ok()));
    parsed
        .filter(|(index, count)| (1..=*count).contains(index))
        .ok_or("expected I/N with I from 1 to N")
}

pub(super) fn run(args: &Args) -> Result<()> {
    let selected = select_scenarios(args)?;
    if args.list {
        for Scenario { number, name, time_limit, .. } in selected {
            println!("{number:>3}  {name} (time limit {} s)", time_limit.as_secs());
        }
        return Ok(());
    }
    let mut env =
        if args.current_context { Environment::from_kubeconfig() } else { Environment::testbed() };
    env.image = args.image.as_deref().map(std::path::absolute).transpose()?;
    env.dist = args.dist.as_deref().map(std::path::absolute).transpose()?;
    scenarios::prepare(&selected)?;
    let was_up = env.start()?;
    let (resume, evidence) = (args.resume.as_deref(), &args.evidence);
    let result = env
        .install(args.image.as_deref())
        .and_then(|()| kube::run(&env, &selected, resume, evidence, !(args.smoke || args.quick)));
    if !args.keep {
        let cleanup = if was_up { env.uninstall() } else { env.stop() };
        // Report the first error.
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
    ensure!(unknown.is_empty(), "unknown scenarios {unknown:?}; hint: --list shows all");
    let is_selected = |it: &&Scenario| match args.numbers.is_empty() {
        true => it.is_smoke || !args.smoke,
        false => args.numbers.contains(&it.number),
    };
    Ok(all.into_iter().filter(is_selected).collect())
}
