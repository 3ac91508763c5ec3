//! A verdict per client and line of the story, for a person and for `cargo xtask clients`.

use std::fs::OpenOptions;
use std::io::Write;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::checks::CheckResult;
use crate::library::Library;

/// Where the rows go as JSON lines, if anywhere.
const REPORT_ENV: &str = "KLAMM_E2E_REPORT";

/// A line of the order story.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// Each of three groups gets every order, exactly once.
    EveryOrder,
    /// Each partition is read by exactly one member of a group.
    OneReader,
    /// Order per key holds.
    KeyOrder,
    /// 10,000 records without a key leave no partition empty.
    KeylessSpread,
    /// A restarted group goes on exactly where it left off.
    Resume,
    /// A killed member's partitions move when its session ends, not before and not much later.
    Failover,
    /// A rewind replays everything.
    Rewind,
    /// A rewind by YAML replays everything.
    RewindByYaml,
    /// A late new group reads from the beginning.
    LateGroup,
    /// Headers and timestamps come back.
    HeadersAndTimestamps,
}

impl Check {
    /// All of them, in the order of the table.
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

    /// What it claims.
    pub fn description(self) -> &'static str {
        match self {
            Self::EveryOrder => "three groups get every order, exactly once",
            Self::OneReader => "a partition is read by one member of a group",
            Self::KeyOrder => "order per key holds",
            Self::KeylessSpread => "10,000 records without a key leave no partition empty",
            Self::Resume => "a restarted group goes on where it left off",
            Self::Failover => "a killed member's partitions move in time, not before",
            Self::Rewind => "a rewind replays everything",
            Self::RewindByYaml => "a rewind by YAML replays everything",
            Self::LateGroup => "a late group reads from the beginning",
            Self::HeadersAndTimestamps => "headers and timestamps come back",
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

/// What one client's story came to.
pub struct Report {
    library: Library,
    brokers: u16,
    recorded: Vec<Check>,
    failures: Vec<String>,
}

impl Report {
    /// Nothing told yet.
    pub fn new(library: Library, brokers: u16) -> Self {
        Self { library, brokers, recorded: Vec::new(), failures: Vec::new() }
    }

    /// Writes down what a line came to.
    ///
    /// # Errors
    /// When the report file cannot be written.
    pub fn record(&mut self, check: Check, result: &CheckResult) -> Result<()> {
        if let Err(error) = result {
            self.failures.push(format!("{}: {error}", check.description()));
        }
        match result {
            Ok(summary) => self.write(check, "ok", summary),
            Err(error) => self.write(check, "FAILED", error),
        }
    }

    /// Writes down what a line came to of which only a part can be shown, and why.
    ///
    /// # Errors
    /// When the report file cannot be written.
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

    /// Writes down that this cannot be shown, and why.
    ///
    /// # Errors
    /// When the report file cannot be written.
    pub fn record_unsupported(&mut self, check: Check, reason: &str) -> Result<()> {
        self.write(check, "n/a", reason)
    }

    /// Ends the story: what failed, also the lines that were never reached.
    ///
    /// # Errors
    /// When the report file cannot be written.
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
                Check::ALL.iter().position(|it| *it == check).context("all lines are in ALL")?;
            let (check, claim) = (index + 1, check.description());
            let row = Row { client, brokers: self.brokers, line: check, claim, outcome, detail };
            let mut file = OpenOptions::new().create(true).append(true).open(path)?;
            writeln!(file, "{}", serde_json::to_string(&row)?)?;
        }
        Ok(())
    }
}
