//! Builds Klamm for release, and runs a program of `bench` or `e2e` against it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Arguments that are passed through to a program.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct ProgramArgs {
    /// Arguments for the program; `--help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<String>,
}

impl ProgramArgs {
    /// Whether the arguments only print information, so that no release build is needed.
    pub(crate) fn is_info_only(&self) -> bool {
        self.arguments.iter().any(|it| ["--help", "-h", "--report"].contains(&&**it))
    }
}

/// Runs a subcommand of `bench` that starts its own brokers, from a release build or `KLAMM_BIN`.
pub(crate) fn run_benchmark(root: &Path, name: &str, args: &ProgramArgs) -> Result<()> {
    let bench = build_for_release(root, "bench")?;
    let klamm = optimized_klamm(root)?;
    let bench = bench.to_str().context("the target directory's path is not UTF-8")?;
    let mut arguments = vec![name, "--klamm", klamm.to_str().context("the path is not UTF-8")?];
    arguments.extend(args.arguments.iter().map(String::as_str));
    crate::suite::command(root, bench, &arguments)
}

/// Runs a program of `e2e` against a release build of Klamm, or the one that `KLAMM_BIN` names.
pub(crate) fn run_check(root: &Path, program: &str, args: &ProgramArgs) -> Result<()> {
    if args.is_info_only() {
        return run_unoptimized_check(root, program, args);
    }
    let klamm = optimized_klamm(root)?;
    crate::suite::command(root, "cargo", &["build", "--profile=checked", "-p", "e2e"])?;
    run_built_check(root, "checked/e2e", &klamm, program, args)
}

/// Returns the binary that `KLAMM_BIN` names, or builds one.
fn optimized_klamm(root: &Path) -> Result<PathBuf> {
    match std::env::var_os("KLAMM_BIN") {
        Some(klamm) => Ok(klamm.into()),
        None => build_for_release(root, "klamm"),
    }
}

/// Builds `klamm` or `bench`. Selecting both packages gives their dependencies the same features, so that they are
/// compiled once.
fn build_for_release(root: &Path, binary: &str) -> Result<PathBuf> {
    let build = ["build", "--release", "--package=klamm", "--package=bench", "--bin", binary];
    crate::suite::command(root, "cargo", &build)?;
    Ok(target_dir(root).join("release").join(binary))
}

/// Like [`run_check`], with the build of the tests.
pub(crate) fn run_unoptimized_check(root: &Path, program: &str, args: &ProgramArgs) -> Result<()> {
    crate::suite::build_binaries(root)?;
    let klamm = std::env::var_os("KLAMM_BIN")
        .map_or_else(|| target_dir(root).join("debug/klamm"), PathBuf::from);
    run_built_check(root, "debug/e2e", &klamm, program, args)
}

fn run_built_check(
    root: &Path,
    e2e: &str,
    klamm: &Path,
    program: &str,
    args: &ProgramArgs,
) -> Result<()> {
    let is_smoke = args.arguments.iter().any(|it| it == "--smoke");
    let status = Command::new(target_dir(root).join(e2e))
        .arg(program)
        .args(&args.arguments)
        .env("KLAMM_BIN", klamm)
        .envs((!is_smoke).then_some(("CHECK_TIME_LIMITS", "1")))
        .current_dir(root)
        .status()
        .with_context(|| format!("cannot run {program}"))?;
    ensure!(status.success(), "the program failed: {status}");
    Ok(())
}

/// Returns Cargo's target directory.
pub(crate) fn target_dir(root: &Path) -> PathBuf {
    // Honour `CARGO_TARGET_DIR`, as Cargo does.
    let dir = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from);
    root.join(dir)
}

/// Returns the cache for builds and downloads that all clones share: `$KLAMM_CACHE`, or
/// `~/.cache/klamm`.
pub(crate) fn cache_dir() -> Result<PathBuf> {
    if let Some(dir) = std::env::var_os("KLAMM_CACHE") {
        return Ok(dir.into());
    }
    let home = std::env::var_os("HOME").context("neither KLAMM_CACHE nor HOME is set")?;
    Ok(Path::new(&home).join(".cache/klamm"))
}
