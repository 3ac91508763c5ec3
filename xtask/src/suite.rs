//! `cargo xtask test`: all that a pull request must pass, stage by stage, with the seconds that each took.
//!
//! A stage whose toolchain is missing says so and is counted as skipped; with `CI=true` that is a
//! failure, because a check that did not run proves nothing.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Instant;

use anyhow::{Context, Result, bail};

/// What to run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only these stages: format, lint, tidy, codegen, build, unit, storm, clients, kubernetes. Without any: all.
    stages: Vec<String>,
    /// Number of simulator seeds to run.
    #[arg(long, default_value_t = 60)]
    seeds: u64,
    /// Number of simulator seeds to run with three brokers.
    #[arg(long, default_value_t = 60)]
    cluster_seeds: u64,
}

struct Stage {
    name: &'static str,
    /// What must be on the machine.
    needs: &'static [&'static str],
    run: fn(&Path, &Args) -> Result<()>,
}

impl Stage {
    fn is_wanted(&self, args: &Args) -> bool {
        args.stages.is_empty() || args.stages.iter().any(|name| name == self.name)
    }

    fn missing(&self) -> Vec<&'static str> {
        self.needs.iter().copied().filter(|tool| !is_installed(tool)).collect()
    }
}

const STAGES: &[Stage] = &[
    Stage { name: "format", needs: &["cargo"], run: format },
    Stage { name: "lint", needs: &["cargo"], run: lint },
    Stage { name: "tidy", needs: &["git"], run: |root, _| crate::tidy::run(root) },
    Stage {
        name: "codegen",
        needs: &["cargo", "java", "mvn"],
        run: |_, _| crate::codegen::run(&crate::codegen::Args { check: true }),
    },
    Stage { name: "build", needs: &["cargo"], run: build },
    Stage { name: "unit", needs: &["cargo", "java", "mvn"], run: unit },
    Stage { name: "storm", needs: &["cargo"], run: storm },
    Stage {
        name: "clients",
        needs: &["go", "java", "mvn", "node", "python3", "kcat"],
        run: clients,
    },
    Stage {
        name: "kubernetes",
        needs: &[ROOT, "go", "containerd", "runc", "nft", "conntrack", "chrt", "strip"],
        run: kubernetes,
    },
];

/// No tool, but what a machine must let us be.
const ROOT: &str = "root";

/// Runs the stages in order; stops at the first that fails.
pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    for name in &args.stages {
        if !STAGES.iter().any(|stage| stage.name == name) {
            let names: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
            bail!("no stage {name}; there are {}", names.join(", "));
        }
    }
    // The last stage's programs take long to build, and all others leave something of the processor.
    let has_testbed =
        |it: &&Stage| it.name == "kubernetes" && it.is_wanted(args) && it.missing().is_empty();
    let testbed = STAGES.iter().find(has_testbed).map(|_| crate::e2e::build_testbed_beside(root));
    let _testbed = testbed.transpose()?;
    let mut rows: Vec<(&str, String)> = Vec::new();
    let (mut passed, mut skipped) = (0, 0);
    for stage in STAGES {
        if !stage.is_wanted(args) {
            continue;
        }
        let missing = stage.missing();
        if !missing.is_empty() {
            if std::env::var("CI").is_ok_and(|ci| ci == "true") {
                bail!("stage {} cannot run: {} missing", stage.name, missing.join(", "));
            }
            rows.push((stage.name, format!("skipped: {} missing", missing.join(", "))));
            skipped += 1;
            continue;
        }
        println!("── {}", stage.name);
        let begun = Instant::now();
        let outcome = (stage.run)(root, args);
        let seconds = begun.elapsed().as_secs_f64();
        if let Err(error) = outcome {
            report(&rows);
            println!("{} failed, 1 stage failed after {seconds:.0} s", stage.name);
            return Err(error.context(format!("stage {}", stage.name)));
        }
        rows.push((stage.name, format!("{seconds:.0} s")));
        passed += 1;
    }
    report(&rows);
    println!("stages: {passed} passed, 0 failed, {skipped} skipped");
    Ok(())
}

fn report(rows: &[(&str, String)]) {
    for (name, outcome) in rows {
        println!("{name:>8}  {outcome}");
    }
}

pub(crate) fn is_installed(tool: &str) -> bool {
    if tool == ROOT {
        return std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    }
    let paths = std::env::var_os("PATH").unwrap_or_default();
    // Where tools of the system are may be missing from the path of somebody who became root.
    let mut folders = std::env::split_paths(&paths).chain(["/usr/sbin".into(), "/sbin".into()]);
    folders.any(|folder| folder.join(tool).is_file())
}

/// Runs a command of the project in `root`, its output shown.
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

fn format(root: &Path, _: &Args) -> Result<()> {
    command(root, "cargo", &["fmt", "--all", "--check"])
}

fn lint(root: &Path, _: &Args) -> Result<()> {
    command(root, "cargo", &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"])
}

fn build(root: &Path, _: &Args) -> Result<()> {
    build_binaries(root)
}

/// Builds the binaries that tests use.
///
/// Cargo gives a package the features that all *chosen* packages ask for, so each other choice compiles the
/// dependencies anew. Whatever builds for tests therefore chooses the whole workspace, and the examples, because
/// with them the dependencies of tests count.
pub(crate) fn build_binaries(root: &Path) -> Result<()> {
    command(root, "cargo", &["build", "--workspace", "--bins", "--examples"])
}

fn unit(root: &Path, _: &Args) -> Result<()> {
    // A runner skips the tests of the `clients` stage: excluding their package would change the dependencies' features.
    let run = r#"case "${0##*/}" in processes-*) ;; *) exec "$0" "$@" ;; esac"#;
    let runner = format!("target.'cfg(all())'.runner = ['sh', '-c', '''{run}''']");
    command(root, "cargo", &["test", "--workspace", "--config", &runner])
}

fn storm(root: &Path, args: &Args) -> Result<()> {
    build_binaries(root)?;
    // A different range each day would hide a failure behind a date: the range is fixed.
    for (brokers, seeds) in [("1", args.seeds), ("3", args.cluster_seeds)] {
        let seeds = format!("0..{seeds}");
        let storm = crate::programs::target(root).join("debug/storm");
        let storm = storm.to_str().context("the target folder's name is no text")?;
        command(root, storm, &["--jobs", "2", "--brokers", brokers, "--seeds", &seeds])?;
    }
    Ok(())
}

fn clients(root: &Path, _: &Args) -> Result<()> {
    // These mostly wait. The others measure time or memory, and run alone.
    const CONCURRENT: [&str; 4] = ["clients::", "compatibility::", "kafka_tools::", "seeing::"];
    let test = ["test", "--workspace", "--test", "processes", "--"];
    command(root, "cargo", &[&test[..], &["--test-threads=2"], &CONCURRENT].concat())?;
    let others = CONCURRENT.map(|module| ["--skip", module]).concat();
    command(root, "cargo", &[&test[..], &["--test-threads=1"], &others].concat())
}

/// The scenarios that every change is tried with, by the binary that the other stages use.
fn kubernetes(root: &Path, _: &Args) -> Result<()> {
    crate::e2e::smoke(root)
}

/// The folder of the workspace from which cargo runs this, which need not be the clone where it was built.
pub(crate) fn root() -> &'static Path {
    static ROOT: LazyLock<PathBuf> = LazyLock::new(|| {
        let built = || env!("CARGO_MANIFEST_DIR").into();
        let xtask = std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(built, PathBuf::from);
        xtask.parent().expect("xtask lies in the root").to_owned()
    });
    &ROOT
}
