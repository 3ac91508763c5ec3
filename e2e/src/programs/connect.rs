//! The jars, images and tools that the tests of Kafka Connect need.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::cache;

/// The tools that running a worker needs.
pub const TOOLS: &[&str] = &["java", "mvn"];

/// Builds these parts with `connect/prepare.sh`, and returns the directory that has them.
///
/// # Errors
/// If a download or a build fails.
pub fn prepare(parts: &[&str]) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("connect/prepare.sh");
    Ok(cache::run(Command::new(script).args(parts))?.trim().into())
}
