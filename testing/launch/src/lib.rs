//! The commands with which tests start Klamm. They are separate from `e2e`, so that `cargo test` need not build that.

use std::ffi::OsStr;
use std::process::Command;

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
