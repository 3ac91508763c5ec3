//! A real Kubernetes, the operator in it, and what people do with kubectl and Helm.
//!
//! ```text
//! site.rs       the cluster: the testbed of e2e/kube, or whatever kubeconfig names (kind, minikube)
//! api.rs        the API server for very many requests
//! stage.rs      a namespace of one scenario: applies, waits, asks, with real clients beside it
//! witness.rs    clients that never pause meanwhile, and who judges them
//! store.rs      an S3 server for brokers in pods
//! invariants.rs what holds whatever a scenario did
//! evidence.rs   everything about a failure, in one folder
//! scenarios/    what is promised, each with its number, its time limit and its own namespace
//! ```
//!
//! Runs go on where they stopped: a line of JSON for each scenario that passed, with its commit (`crates/campaign`).

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::results;

pub mod api;
pub mod context;
pub mod diagnostics;
pub mod environment;
pub mod invariants;
pub mod scenarios;
pub mod store;
pub mod workload;

pub use context::TestContext;
pub use environment::Environment;

/// What is promised, and how it is tried.
pub struct Scenario {
    /// Its number in the table of scenarios.
    pub number: u32,
    /// What is shown, as a sentence.
    pub name: &'static str,
    /// How long it may take.
    pub time_limit: Duration,
    /// Whether every change is tried with it.
    pub is_smoke: bool,
    /// Whether it harms nodes, which only the testbed's bear.
    pub needs_testbed: bool,
    /// Tries it.
    pub run: fn(&mut TestContext<'_>) -> Result<()>,
}

/// What a scenario came to, as a line of the campaign's file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScenarioResult {
    /// What was tried.
    pub commit: String,
    /// Which one.
    pub scenario: u32,
    /// What it shows.
    pub name: String,
    /// Figures that it measured, in seconds or bytes as their names say.
    #[serde(rename = "figures")]
    pub measurements: Vec<(String, f64)>,
    /// Whether what always holds was looked at after it.
    #[serde(default)]
    #[serde(rename = "is_thorough")]
    pub checks_invariants: bool,
    /// How long it took, in seconds.
    #[serde(rename = "took_s")]
    pub elapsed_s: f64,
}

/// Runs scenarios one after the other, and goes on after one that failed. After each it is looked that what always
/// holds does ([`invariants`]), if `is_thorough`.
///
/// # Errors
/// When one failed, by number.
pub fn run(
    env: &Environment,
    selected: &[&Scenario],
    resume: Option<&Path>,
    diagnostics_dir: &Path,
    checks_invariants: bool,
) -> Result<()> {
    let commit = results::commit()?;
    let previous: Vec<ScenarioResult> = results::read(resume)?;
    let mut failed = Vec::new();
    for scenario in selected {
        let is_reusable = |it: &ScenarioResult| {
            it.scenario == scenario.number && (it.checks_invariants || !checks_invariants)
        };
        if previous.iter().any(is_reusable) {
            println!("{:>3} {}: passed before", scenario.number, scenario.name);
            continue;
        }
        if scenario.needs_testbed && !env.is_testbed() {
            println!("{:>3} {}: needs the testbed, skipped", scenario.number, scenario.name);
            continue;
        }
        if scenarios::WITH_RACKS.contains(&scenario.number) && env.minor_version()? < 35 {
            let hint = "set TESTBED_SOURCE=go";
            println!(
                "{:>3} {}: needs Kubernetes 1.35, skipped; {hint}",
                scenario.number, scenario.name
            );
            continue;
        }
        let started_at = Instant::now();
        let mut ctx = TestContext::open(env, scenario)?;
        let result = (scenario.run)(&mut ctx);
        let elapsed = started_at.elapsed();
        let result = result.and_then(|()| {
            if elapsed > scenario.time_limit {
                bail!("it took {elapsed:?}, and may take {:?}", scenario.time_limit);
            }
            if checks_invariants {
                invariants::check(&ctx).context("what always holds")
            } else {
                Ok(())
            }
        });
        let measurements = ctx.measurements().to_vec();
        let summary = ctx.format_measurements();
        let dir = diagnostics_dir.join(scenario.number.to_string());
        if result.is_err() {
            diagnostics::collect(env, ctx.namespace(), &dir)
                .with_context(|| format!("collecting what is known of {}", scenario.number))?;
        }
        // What wedges its namespace has not passed, and holds up no other.
        let closed = ctx.close().context("its namespace does not go");
        match result.and(closed) {
            Ok(()) => {
                println!(
                    "{:>3} {}: {:.1} s {}",
                    scenario.number,
                    scenario.name,
                    elapsed.as_secs_f64(),
                    summary
                );
                let record = ScenarioResult {
                    commit: commit.clone(),
                    scenario: scenario.number,
                    name: scenario.name.to_owned(),
                    measurements,
                    checks_invariants,
                    elapsed_s: elapsed.as_secs_f64(),
                };
                if let Some(file) = resume {
                    results::append(file, &record)?;
                }
            }
            Err(error) => {
                println!(
                    "{:>3} {}: FAILED: {error:#}; see {}; {summary}",
                    scenario.number,
                    scenario.name,
                    dir.display()
                );
                failed.push(scenario.number);
            }
        }
    }
    if failed.is_empty() { Ok(()) } else { bail!("scenarios failed: {failed:?}") }
}
