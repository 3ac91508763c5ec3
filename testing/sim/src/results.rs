//! Result files of long runs: one line of JSON per trial, so that an interrupted run can resume.
//!
//! `e2e` and `xtask` include this file by path, so that neither has to compile the simulator.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Returns the checked-out commit, with `-dirty` appended if tracked files have changed, or
/// `unknown` without git.
///
/// # Errors
/// Fails if git is installed but cannot be started.
pub fn commit() -> Result<String> {
    let arguments = ["describe", "--always", "--dirty", "--exclude=*"];
    let output = match Command::new("git").args(arguments).output() {
        Ok(output) if output.status.success() => output,
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(error).context("cannot run git");
        }
        _ => return Ok("unknown".to_owned()),
    };
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Reads the trials in `file`, of any commit. Incomplete lines are skipped.
///
/// # Errors
/// Fails if the file exists but cannot be read.
pub fn read<T: DeserializeOwned>(file: Option<&Path>) -> Result<Vec<T>> {
    let Some(file) = file.filter(|file| file.exists()) else { return Ok(Vec::new()) };
    let text = fs::read_to_string(file).with_context(|| file.display().to_string())?;
    Ok(text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Appends a trial, creating the file and its directory if needed.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn append(file: &Path, trial: &impl Serialize) -> Result<()> {
    file.parent().map(fs::create_dir_all).transpose()?;
    let line = serde_json::to_string(trial)? + "\n";
    let mut file = OpenOptions::new().create(true).append(true).open(file)?;
    Ok(file.write_all(line.as_bytes())?)
}
