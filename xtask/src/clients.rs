//! `cargo xtask clients`: runs the order-processing scenario with real clients and prints a table
//! of results by client and step. Can also kill the server under load.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

/// Run the order-processing scenario with real clients and print the results per client.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only these clients: kafka-go, franz-go, java, python, node, kcat.
    clients: Vec<String>,
    /// Run against Apache Kafka instead, as a control.
    #[arg(long)]
    control: bool,
    /// Also kill the server (kill -9) that many times under load.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    kills: u32,
    /// The client that produces while the server is killed: java, franz-go or python.
    #[arg(long, default_value = "java")]
    sender: String,
}

#[derive(Deserialize)]
struct Row {
    client: String,
    /// The number of brokers. If there were several, each was killed in turn.
    brokers: u16,
    line: usize,
    claim: String,
    outcome: String,
    detail: String,
}

/// The clients, in the order of the table's columns.
const CLIENTS: [&str; 6] = ["kafka-go", "franz-go", "java", "python", "node", "kcat"];

/// Runs the scenario for each selected client, and fails if any step fails.
pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    for name in &args.clients {
        ensure!(CLIENTS.contains(&name.as_str()), "unknown client {name}; choose from {CLIENTS:?}");
    }
    let temp = tempfile::tempdir()?;
    let report = temp.path().join("report.jsonl");
    let mut tests = vec!["--test", "processes"];
    let filters: Vec<String> = args
        .clients
        .iter()
        .map(|name| format!("clients::{}_passes", name.replace('-', "_")))
        .collect();
    let mut result = Ok(());
    if args.kills == 0 || !args.clients.is_empty() {
        tests.extend(["--", "--test-threads=1", "--nocapture"]);
        tests.extend(filters.iter().map(String::as_str));
        tests.extend(filters.is_empty().then_some("clients::"));
        result = cargo(root, args, &report, &tests);
        print(&report)?;
    }
    if args.kills > 0 {
        let kills = ["--test", "processes", "--", "kill9::", "--nocapture"];
        result = result.and(cargo(root, args, &report, &kills));
    }
    result
}

fn cargo(root: &Path, args: &Args, report: &Path, tests: &[&str]) -> Result<()> {
    let mut cargo = Command::new("cargo");
    cargo.args(["test", "--quiet", "--workspace"]).args(tests).current_dir(root);
    cargo.env("KLAMM_E2E_REPORT", report);
    cargo.env("KLAMM_E2E_KILLS", args.kills.to_string()).env("KLAMM_E2E_CLIENT", &args.sender);
    if args.control {
        cargo.env("KLAMM_E2E_SERVER", "kafka");
    }
    let status = cargo.status().context("cannot run cargo")?;
    ensure!(status.success(), "the tests failed: {status}");
    Ok(())
}

/// Prints a table for each cluster size, followed by the details of each cell.
fn print(report: &Path) -> Result<()> {
    // There is no report if every client was skipped, which the tests have already printed.
    let Ok(text) = std::fs::read_to_string(report) else { return Ok(()) };
    let rows: Vec<Row> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let brokers: BTreeSet<u16> = rows.iter().map(|row| row.brokers).collect();
    for count in brokers {
        let rows: Vec<&Row> = rows.iter().filter(|row| row.brokers == count).collect();
        print_table(count, &rows);
    }
    Ok(())
}

fn print_table(brokers: u16, rows: &[&Row]) {
    let claims: BTreeMap<usize, &str> =
        rows.iter().map(|row| (row.line, row.claim.as_str())).collect();
    let cell = |line: usize, client: &str| {
        rows.iter().rfind(|row| row.line == line && row.client == client)
    };
    let heading = if brokers == 1 { "1 broker" } else { "brokers are killed one after another" };
    println!("\n{heading}:\n\n| line | {} |", CLIENTS.join(" | "));
    println!("| --- |{}", " --- |".repeat(CLIENTS.len()));
    for (line, claim) in &claims {
        let cells: Vec<&str> = CLIENTS
            .iter()
            .map(|client| cell(*line, client).map_or("not run", |row| row.outcome.as_str()))
            .collect();
        println!("| {line} {claim} | {} |", cells.join(" | "));
    }
    println!();
    for row in rows {
        println!("{:>8} {:>2} {:<6} {}", row.client, row.line, row.outcome, row.detail);
    }
    let count = |outcome: &str| rows.iter().filter(|row| row.outcome == outcome).count();
    let (passed, partial) = (count("ok"), count("partly"));
    let (failed, not_applicable) = (count("FAILED"), count("n/a"));
    println!("cells: {passed} ok, {partial} partly, {failed} failed, {not_applicable} n/a");
}
