//! The result of each check of the order scenario per client, printed and written for
//! `cargo xtask clients`.

use std::fs::OpenOptions;
use std::io::Write;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::checks::CheckResult;
use crate::library::Library;

/// The environment variable that names an optional file for the results as JSON lines.
const REPORT_ENV: &str = "KLAMM_E2E_REPORT";

/// A check of the order scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// Each of three groups gets every order, exactly once.
    EveryOrder,
    /// Each partition is read by exactly one member of a group.
    OneReader,
    /// Records with the same key stay in order.
    KeyOrder,
    /// 10,000 records without a key leave no partition empty.
    KeylessSpread,
    /// A restarted group resumes exactly where it stopped.
    Resume,
    /// A killed member's partitions are reassigned when its session expires, not earlier and not
    /// much later.
    Failover,
    /// An offset reset replays all records.
    Rewind,
    /// An offset reset declared in YAML replays all records.
    RewindByYaml,
    /// A group that is created later reads from the beginning.
    LateGroup,
    /// Headers and timestamps are preserved.
    HeadersAndTimestamps,
}

impl Check {
    /// All checks, in the order of the table.
    pub const ALL: [Self; 10] = [
        Self::EveryOrder,
        Self::OneReader,
        Self::KeyOrder,
        Self::KeylessSpread,
        Self::Resume,
        Self::Failover,
        Self::Rewind,
        Self::RewindByYaml,
        Self::LateGroup,
        Self::HeadersAndTimestamps,
    ];

    /// Returns the check's description.
    pub fn description(self) -> &'static str {
        match self {
            Self::EveryOrder => "three groups get every order, exactly once",
            Self::OneReader => "a partition is read by one member of a group",
            Self::KeyOrder => "records with the same key stay in order",
            Self::KeylessSpread => "10,000 records without a key leave no partition empty",
            Self::Resume => "a restarted group resumes where it stopped",
            Self::Failover => "a killed member's partitions move when its session expires",
            Self::Rewind => "a rewind replays everything",
            Self::RewindByYaml => "a rewind by YAML replays everything",
            Self::LateGroup => "a late group reads from the beginning",
            Self::HeadersAndTimestamps => "headers and timestamps are preserved",
        }
    }
}

#[derive(Serialize)]
struct Row<'a> {
    client: &'a str,
    brokers: u16,
    line: usize,
    claim: &'a str,
    outcome: &'a str,
    detail: &'a str,
}

/// The results of one client's run.
pub struct Report {
    library: Library,
    brokers: u16,
    recorded: Vec<Check>,
    failures: Vec<String>,
}

impl Report {
    /// Creates an empty report.
    pub fn new(library: Library, brokers: u16) -> Self {
        Self { library, brokers, recorded: Vec::new(), failures: Vec::new() }
    }

    /// Records the result of a check.
    ///
    /// # Errors
    /// If the report file cannot be written.
    pub fn record(&mut self, check: Check, result: &CheckResult) -> Result<()> {
        if let Err(error) = result {
            self.failures.push(format!("{}: {error}", check.description()));
        }
        match result {
            Ok(summary) => self.write(check, "ok", summary),
            Err(error) => self.write(check, "FAILED", error),
        }
    }

    /// Records the result of a check that applies only in part, with the reason.
    ///
    /// # Errors
    /// If the report file cannot be written.
    pub fn record_partial(
        &mut self,
        check: Check,
        result: &CheckResult,
        reason: &str,
    ) -> Result<()> {
        match result {
            Ok(summary) => self.write(check, "partly", &format!("{summary}; n/a: {reason}")),
            Err(_) => self.record(check, result),
        }
    }

    /// Records that a check does not apply, with the reason.
    ///
    /// # Errors
    /// If the report file cannot be written.
    pub fn record_unsupported(&mut self, check: Check, reason: &str) -> Result<()> {
        self.write(check, "n/a", reason)
    }

    /// Returns all failures, including the checks that were never reached.
    ///
    /// # Errors
    /// If the report file cannot be written.
    pub fn finish(mut self, abort_reason: Option<&str>) -> Result<Vec<String>> {
        for check in Check::ALL {
            if !self.recorded.contains(&check) {
                self.record(check, &Err(abort_reason.unwrap_or("was not reached").to_owned()))?;
            }
        }
        Ok(self.failures)
    }

    fn write(&mut self, check: Check, outcome: &str, detail: &str) -> Result<()> {
        let client = self.library.name();
        println!("{client:>8}  {outcome:<6}  {}: {detail}", check.description());
        self.recorded.push(check);
        if let Some(path) = std::env::var_os(REPORT_ENV) {
            let index =
                Check::ALL.iter().position(|it| *it == check).context("ALL lists every check")?;
            let (check, claim) = (index + 1, check.description());
            let row = Row { client, brokers: self.brokers, line: check, claim, outcome, detail };
            let mut file = OpenOptions::new().create(true).append(true).open(path)?;
            writeln!(file, "{}", serde_json::to_string(&row)?)?;
        }
        Ok(())
    }
}
