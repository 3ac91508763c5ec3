//! `cargo xtask simulate`: the storm, built for nothing but speed, for campaigns of thousands of seeds. For a few,
//! `cargo run -p sim --bin simulate` is sooner done.
//!
//! ```text
//! built so that it counts its branches ─► some seeds ─► profile ─► built by that profile ─► the campaign
//! ```
//!
//! The storm's time is spread over all of the brokers' code, so it is the compiler that can save some. A seed tells the
//! same story however the program is built. The profile is kept: one of older code makes the program slower, never wrong.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::programs::{self, ProgramArgs};

/// What the profile is made of: every fourth of these has a bucket.
const TRAINING_ARGS: [&str; 4] = ["--brokers", "3", "--seeds", "0..16"];

/// Builds the storm, and passes the arguments on.
pub(crate) fn run(root: &Path, args: &ProgramArgs) -> Result<()> {
    if args.is_info_only() {
        return programs::run_check(root, "simulate", args);
    }
    let (cache, rustc) = (programs::cache_dir()?, Rustc::detect(root)?);
    let build = |flags: &str| build(root, &cache.join("simulate"), &rustc.host, flags);
    let profile = cache.join("simulate.profdata");
    if !profile.exists() {
        match rustc.profdata() {
            Some(profdata) => {
                println!(
                    "── the storm is built twice, the first time to learn where its time goes"
                );
                let profile_dir = cache.join("pgo");
                let instrumented = build(&format!("-Cprofile-generate={}", profile_dir.display()))?;
                train(root, &instrumented, &profile_dir)?;
                run_checked(
                    Command::new(profdata).args(["merge", "-o"]).arg(&profile).arg(&profile_dir),
                )?;
            }
            None => println!(
                "no llvm-profdata, so the storm is slower than it could be; \
                 hint: rustup component add llvm-tools, or install the package llvm-{}",
                rustc.llvm
            ),
        }
    }
    let pgo_flag = profile.exists().then(|| format!("-Cprofile-use={}", profile.display()));
    let simulator = build(&pgo_flag.unwrap_or_default())?;
    // Each seed would give its memory back to the system, and the next one have it cleared again.
    let keep_memory = ("MIMALLOC_PURGE_DELAY", "-1");
    run_checked(Command::new(simulator).args(&args.arguments).envs([keep_memory]).current_dir(root))
}

/// Builds it as one piece, for this machine's processor; gives the program.
fn build(root: &Path, target: &Path, host: &str, flags: &str) -> Result<PathBuf> {
    let mut cargo = Command::new("cargo");
    // With `--target`, macros and build scripts are not given the flags.
    cargo.args(["build", "--release", "-p", "sim", "--bin", "simulate", "--target", host]);
    cargo.env("CARGO_TARGET_DIR", target).current_dir(root);
    cargo.env("CARGO_PROFILE_RELEASE_LTO", "fat");
    cargo.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1");
    cargo.env("CARGO_PROFILE_RELEASE_DEBUG", "0");
    // Unlike `RUSTFLAGS`, this bears a path with spaces.
    let flags = ["-Ctarget-cpu=native", flags].join("\x1f");
    cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.trim_end_matches('\x1f'));
    run_checked(&mut cargo)?;
    Ok(target.join(host).join("release/simulate"))
}

/// Has the program that counts its branches leave them in the folder `counts`, and nothing else there.
fn train(root: &Path, instrumented: &Path, profile_dir: &Path) -> Result<()> {
    if profile_dir.exists() {
        fs::remove_dir_all(profile_dir).with_context(|| profile_dir.display().to_string())?;
    }
    // How it ends is the campaign's business: so few seeds do not meet each kind of fault, which it takes for a failure.
    let null = Stdio::null;
    let mut simulator = Command::new(instrumented);
    simulator.args(TRAINING_ARGS).current_dir(root).stdout(null()).stderr(null());
    simulator.status().map(drop).context("cannot run the storm")
}

fn run_checked(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let status = command.status().with_context(|| format!("cannot run {program}"))?;
    ensure!(status.success(), "{program}: {status}");
    Ok(())
}

/// What the compiler says of itself.
struct Rustc {
    /// The target that it runs on.
    host: String,
    /// The major version of its LLVM.
    llvm: String,
    sysroot: PathBuf,
}

impl Rustc {
    fn detect(root: &Path) -> Result<Self> {
        let query = |argument: &str| -> Result<String> {
            let output = Command::new("rustc").arg(argument).current_dir(root).output();
            Ok(String::from_utf8(output.context("cannot run rustc")?.stdout)?)
        };
        let version = query("-vV")?;
        let field = |name: &str| {
            let value = version.lines().find_map(|line| line.strip_prefix(name));
            value.with_context(|| format!("rustc -vV has no line `{name}`"))
        };
        Ok(Self {
            host: field("host: ")?.to_owned(),
            llvm: field("LLVM version: ")?.chars().take_while(char::is_ascii_digit).collect(),
            sysroot: query("--print=sysroot")?.trim().into(),
        })
    }

    /// The tool that makes a profile of counts: rustup's, or the system's of the same LLVM, as others cannot read them.
    fn profdata(&self) -> Option<PathBuf> {
        let rustup_tool =
            self.sysroot.join("lib/rustlib").join(&self.host).join("bin/llvm-profdata");
        let system_tool = format!("llvm-profdata-{}", self.llvm);
        match rustup_tool.is_file() {
            true => Some(rustup_tool),
            false => crate::suite::is_installed(&system_tool).then(|| system_tool.into()),
        }
    }
}
