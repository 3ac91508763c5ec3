//! Compatibility with every release, and with the batches that Apache Kafka accepts.
//!
//! The files in `e2e/fixtures/COMMIT` were recorded by these tests. To record those of a new release, add it to
//! [`RELEASES`], and run them with `KLAMM_BIN` set to the release's binary and `KLAMM_E2E_RECORD` to a checkout of it.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "tests of real processes")]

mod authorization;
mod batches;
mod contexts;
mod deleted_topics;
mod features;
mod http;
mod interface;
mod journal;
mod local;
mod mirrors;
mod padding;
mod queues;
mod stored;
mod upgrade;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use e2e::cache;
use tempfile::TempDir;

/// The released commits, oldest first. Only the last one is recorded.
const RELEASES: [&str; 5] = ["40eba7d", "a4001cd8", "9820c811", "bdb6aba6", "4a47f2c3"];
const LATEST: &str = RELEASES[RELEASES.len() - 1];

fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(release).join(name)
}

/// Stores a directory as a fixture of the latest release.
fn pack(dir: &Path, name: &str) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", "-czf"]).arg(fixture(LATEST, name)).arg(".").current_dir(dir);
    cache::run(&mut tar).map(drop)
}

/// Extracts a part of a fixture, or `.` for all of it.
fn unpack(release: &str, name: &str, part: &str) -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    cache::run(
        Command::new("tar").arg("-xzf").arg(fixture(release, name)).arg(part).current_dir(&dir),
    )?;
    Ok(dir)
}

/// Records a fixture if that is asked for, and checks it for `first` and every later release.
fn check_since(
    first: &str,
    record: fn() -> Result<()>,
    check: fn(&str) -> Result<()>,
) -> Result<()> {
    assert!(RELEASES.contains(&first));
    if recorded_checkout().is_some() {
        record()?;
    }
    let mut releases = RELEASES.iter().skip_while(|release| **release != first);
    releases.try_for_each(|release| check(release).context(release))
}

/// The checkout whose fixtures are to be recorded.
fn recorded_checkout() -> Option<PathBuf> {
    std::env::var_os("KLAMM_E2E_RECORD").map(PathBuf::from)
}
