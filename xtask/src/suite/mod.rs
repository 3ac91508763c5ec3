//! `cargo xtask test`: what every change must pass, and with `--all` the whole suite (ADR 0020).
//!
//! It extends the build of `cargo test`. Each stage contributes jobs to a queue, and all of them run even if some fail.
//! Builds are jobs too, so the source checks run beside the first build, and tests that wait beside the second.
//! A job whose tools are missing is skipped, which is a failure with `CI=true`.

mod jobs;
mod queue;
mod report;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::builder::PossibleValuesParser;

use jobs::{Build, Jobs};
use queue::{Job, Outcome};
use report::Report;

/// The stages that every change must pass.
const DEFAULT_STAGES: [&str; 14] = [
    "format",
    "tidy",
    "codegen",
    "scripts",
    "alerts",
    "build",
    "lint",
    "unit",
    "slow",
    "tools",
    "seeds",
    "processes",
    "readme",
    "scenario",
];

/// The stages that `--all` adds.
const FURTHER_STAGES: [&str; 5] = ["simulate", "portable", "clients", "pages", "kubernetes"];

/// The stage that runs only if it is named, as in the scheduled workflow.
const SCHEDULED: &str = "scheduled";

/// The stages that do without the unoptimized build.
const SOURCE_STAGES: [&str; 7] =
    ["format", "tidy", "codegen", "scripts", "alerts", "lint", "simulate"];

fn stages() -> impl Iterator<Item = &'static str> {
    DEFAULT_STAGES.into_iter().chain(FURTHER_STAGES).chain([SCHEDULED])
}

/// A part of the name of each test that only [`timings`] runs.
const BENCHMARKS: &str = "::benchmark_";

/// In a list of required tools, stands for root privileges.
const ROOT: &str = "root";

/// What to run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only these stages.
    #[arg(value_parser = PossibleValuesParser::new(stages()))]
    stages: Vec<String>,
    /// Also run the optimized simulator, the model checker, all clients, all pages of the manual, and the Kubernetes smoke tests.
    #[arg(long, conflicts_with = "stages")]
    all: bool,
    /// Leave out a stage. `unit` is what `cargo test` runs.
    #[arg(long, value_name = "STAGE", value_parser = PossibleValuesParser::new(stages()))]
    skip: Vec<String>,
    /// Number of seeds for the stage `simulate`.
    #[arg(long, default_value_t = 60)]
    seeds: u64,
    /// The same, with three brokers.
    #[arg(long, default_value_t = 60)]
    cluster_seeds: u64,
    /// How many waiting tests run at once; a busy test counts twice [default: twice the cores, plus one]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    slots: Option<u16>,
}

impl Args {
    fn selects(&self, stage: &str) -> bool {
        let is_in = |stages: &[String]| stages.iter().any(|it| it == stage);
        if is_in(&self.skip) {
            return false;
        }
        if !self.stages.is_empty() {
            return is_in(&self.stages);
        }
        DEFAULT_STAGES.contains(&stage) || (self.all && FURTHER_STAGES.contains(&stage))
    }
}

/// Runs the selected stages and reports all failures.
pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let is_selected = |stage: &str| args.selects(stage);
    let cores = std::thread::available_parallelism()?.get();
    let slots = args.slots.map_or(2 * cores + 1, usize::from);
    let mut report = Report::new(std::env::var("CI").is_ok_and(|ci| ci == "true"));
    let jobs = Jobs::new(root)?;
    // The first build of the testbed is long, so it uses whatever CPU the earlier stages leave.
    let has_testbed =
        jobs.kubernetes().iter().any(|job| is_selected(job.stage) && job.missing().is_empty());
    let _testbed =
        has_testbed.then(|| crate::e2e::build_testbed_in_background(root)).transpose()?;
    let selected = |mut jobs: Vec<Job>| {
        jobs.retain(|job| is_selected(job.stage));
        // The smoke tests include the single scenario.
        jobs.retain(|job| job.stage != "scenario" || !is_selected("kubernetes"));
        jobs
    };
    // Returns the tests of a build that has just succeeded.
    let mut on_finished = |outcome: Outcome| {
        report.add(&outcome);
        let Some(build) = Build::of(&outcome).filter(|_| outcome.succeeded) else {
            return Vec::new();
        };
        let tests = match build {
            Build::Workspace => jobs.workspace_tests(),
            Build::Simulator => jobs.simulator_tests(args.seeds, args.cluster_seeds),
        };
        selected(tests.unwrap_or_else(|error| {
            let name = format!("listing the tests of the {}", outcome.name);
            report.add(&Outcome::new("build", name, Instant::now(), Err(error)));
            Vec::new()
        }))
    };

    // The tests start after the source checks, because concurrent Maven downloads corrupt the local repository.
    let mut first = selected(jobs.source_checks());
    if stages().any(|stage| is_selected(stage) && !SOURCE_STAGES.contains(&stage)) {
        first.push(jobs.build(Build::Workspace));
    }
    let mut tests = Vec::new();
    queue::run(first, slots, cores, |outcome| {
        tests.extend(on_finished(outcome));
        Vec::new()
    });

    let mut second = Vec::from_iter(is_selected("simulate").then(|| jobs.build(Build::Simulator)));
    second.extend(selected(vec![jobs.clippy()]));
    second.extend(tests);
    queue::run(second, slots, cores, on_finished);
    print!("{report}");
    ensure!(report.has_passed(), "some checks failed; their output is above");
    Ok(())
}

/// `cargo xtask timings`: runs the tests that have time limits one by one, and enforces the limits.
pub(crate) fn timings(root: &Path) -> Result<()> {
    let cargo = [
        "CHECK_TIME_LIMITS=1",
        "cargo",
        "test",
        "--workspace",
        "--profile=checked",
        "--no-fail-fast",
        "--lib",
        "--test",
        "processes",
        "--",
        "--test-threads=1",
    ];
    let tests =
        ["--include-ignored", BENCHMARKS, "passes_the_order_scenario", "store_faults_are_retried"];
    command(root, "env", &[&cargo[..], &tests].concat())
}

pub(crate) fn is_installed(tool: &str) -> bool {
    if tool == ROOT {
        return std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    }
    if tool == "python3-venv" {
        let import = Command::new("python3").args(["-c", "import ensurepip"]).output();
        return import.is_ok_and(|output| output.status.success());
    }
    let paths = std::env::var_os("PATH").unwrap_or_default();
    // After `su`, PATH may lack the system directories.
    let mut dirs = std::env::split_paths(&paths).chain(["/usr/sbin".into(), "/sbin".into()]);
    dirs.any(|dir| dir.join(tool).is_file())
}

/// Runs a command in `root` with inherited output, and fails if the command does.
pub(crate) fn command(root: &Path, program: &str, arguments: &[&str]) -> Result<()> {
    let status = Command::new(program)
        .args(arguments)
        .current_dir(root)
        .status()
        .with_context(|| format!("cannot run {program}"))?;
    if !status.success() {
        bail!("{program} {}: {status}", arguments.join(" "));
    }
    Ok(())
}

/// The packages of the unoptimized build. The model checker is too slow without optimization.
const UNOPTIMIZED: [&str; 2] = ["--workspace", "--exclude=model"];

/// Builds the binaries that tests use. `--examples` selects the same features as for tests.
pub(crate) fn build_binaries(root: &Path) -> Result<()> {
    command(root, "cargo", &[&["build", "--bins", "--examples"][..], &UNOPTIMIZED].concat())
}

/// Returns the root of the workspace that Cargo runs this from, which may differ from the clone
/// where it was built.
pub(crate) fn root() -> &'static Path {
    static ROOT: LazyLock<PathBuf> = LazyLock::new(|| {
        let build_time_dir = || env!("CARGO_MANIFEST_DIR").into();
        let xtask =
            std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(build_time_dir, PathBuf::from);
        xtask.parent().expect("xtask is in the workspace root").to_owned()
    });
    &ROOT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workflow_runs_every_default_stage() {
        let workflow = include_str!("../../../.github/workflows/ci.yaml");
        let (_, list) = workflow.split_once("stages:\n").unwrap();
        let groups = list.lines().map_while(|line| line.trim_start().strip_prefix("- "));
        let mut actual: Vec<&str> = groups.flat_map(str::split_whitespace).collect();
        let mut expected: Vec<&str> = DEFAULT_STAGES.to_vec();
        actual.sort_unstable();
        expected.sort_unstable();
        assert_eq!(actual, expected);
    }
}
