//! The one way in which tests and benchmarks start Klamm: a command with a clean environment, and a wait for readiness.

use std::ffi::OsStr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::process::{Process, wait_until};

/// How long a server may take to become ready on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// A command without the inherited variables that Klamm would read as settings.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if [b"KLAMM_", b"KAFKA_"].iter().any(|it| name.as_encoded_bytes().starts_with(*it)) {
            command.env_remove(name);
        }
    }
    command
}

/// `klamm broker` with `key=value` settings. A later setting overrides an earlier one.
pub fn broker<S: AsRef<OsStr>>(
    binary: impl AsRef<OsStr>,
    settings: impl IntoIterator<Item = S>,
) -> Command {
    let mut command = isolated(binary);
    command.env("RUST_BACKTRACE", "0").arg("broker");
    for setting in settings {
        command.arg("--set").arg(setting);
    }
    command
}

/// Starts a server, and waits until `is_ready`. The process is killed when it is dropped.
///
/// # Errors
/// It exits, or does not become ready. The error includes its last output.
pub fn start(name: &str, command: &mut Command, is_ready: impl Fn() -> bool) -> Result<Process> {
    let mut process = Process::start(name, command, |_| None)?;
    let ready = wait_until(&format!("the {name} is ready"), READY_TIMEOUT, || {
        ensure!(process.is_running()?, "the {name} exited");
        Ok(is_ready().then_some(()))
    });
    ready.with_context(|| process.recent_output())?;
    Ok(process)
}
