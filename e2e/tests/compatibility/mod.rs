//! Compatibility with the released version, commit 40eba7d, and with the batches that Apache Kafka accepts.
//!
//! The files in `e2e/fixtures/40eba7d` were recorded by these tests. To record those of another release, change
//! [`fixture`], and set `KLAMM_BIN` to the release's binary and `KLAMM_E2E_RECORD` to a checkout of it.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "tests of real processes")]

mod authorization;
mod batches;
mod interface;
mod stored;

use std::path::{Path, PathBuf};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/40eba7d").join(name)
}

/// The checkout whose fixtures are to be recorded.
fn recorded_checkout() -> Option<PathBuf> {
    std::env::var_os("KLAMM_E2E_RECORD").map(PathBuf::from)
}
