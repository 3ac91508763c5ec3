//! Tests of the operator on a real Kubernetes, driven with kubectl and Helm.
//!
//! | Path | Content |
//! | --- | --- |
//! | `environment.rs` | The testbed in `e2e/kube`, or the current context (kind, minikube) |
//! | `api.rs` | Direct access to the API server, for many requests |
//! | `context.rs` | A scenario's namespace: applying, waiting, querying and running clients |
//! | `workload.rs` | Continuous clients whose history is checked |
//! | `store.rs` | An S3 server for brokers in pods |
//! | `invariants.rs` | Checks that run after every scenario |
//! | `diagnostics.rs` | Collects the state of a failed scenario |
//! | `scenarios/` | The scenarios, each with a number, a time limit and a namespace |
//!
//! Runs can be resumed: each passed scenario is recorded as a JSON line with its commit
//! (`testing/sim/src/results.rs`).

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

/// An end-to-end test on Kubernetes.
pub struct Scenario {
    /// The number that selects the scenario on the command line.
    pub number: u32,
    /// A sentence that describes what is tested.
    pub name: &'static str,
    /// The longest time that the scenario may take.
    pub time_limit: Duration,
    /// Whether the scenario is a smoke test, which `cargo xtask test --all` runs.
    pub is_smoke: bool,
    /// Whether the scenario needs the testbed, for example to inject node faults.
    pub needs_testbed: bool,
    /// The test function.
    pub run: fn(&mut TestContext<'_>) -> Result<()>,
}

/// A passed scenario, as a line of the results file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScenarioResult {
    /// The commit under test.
    pub commit: String,
    /// The scenario's number.
    pub scenario: u32,
    /// The scenario's description.
    pub name: String,
    /// The scenario's measurements, in the units that their names state.
    #[serde(rename = "figures")]
    pub measurements: Vec<(String, f64)>,
    /// Whether the invariants were checked afterwards.
    #[serde(default)]
    #[serde(rename = "is_thorough")]
    pub checks_invariants: bool,
    /// The duration in seconds.
    #[serde(rename = "took_s")]
    pub elapsed_s: f64,
}

/// Runs scenarios in sequence, and continues after a failure. With `checks_invariants`, checks the
/// [`invariants`] after each.
///
/// # Errors
/// Lists the numbers of the failed scenarios.
pub fn run(
    env: &Environment,
    selected: &[&Scenario],
    resume: Option<&Path>,
    diagnostics_dir: &Path,
    checks_invariants: bool,
) -> Result<()> {
    let commit = results::commit()?;
    let previous: Vec<ScenarioResult> = results::read(resume)?;
    let minor_version = env.minor_version()?;
    let mut failed = Vec::new();
    for scenario in selected {
        let is_reusable = |it: &ScenarioResult| {
            it.scenario == scenario.number && (it.checks_invariants || !checks_invariants)
        };
        if previous.iter().any(is_reusable) {
            println!("{:>3} {}: already passed", scenario.number, scenario.name);
            continue;
        }
        if scenario.needs_testbed && !env.is_testbed() {
            println!("{:>3} {}: needs the testbed, skipped", scenario.number, scenario.name);
            continue;
        }
        let oldest = scenarios::oldest_kubernetes(scenario.number);
        if minor_version < oldest {
            let hint = "set TESTBED_SOURCE=go";
            println!(
                "{:>3} {}: needs Kubernetes 1.{oldest}, skipped; {hint}",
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
                bail!("the scenario took {elapsed:?}, over its limit of {:?}", scenario.time_limit);
            }
            if checks_invariants {
                invariants::check(&ctx).context("checking invariants")
            } else {
                Ok(())
            }
        });
        let measurements = ctx.measurements().to_vec();
        let summary = ctx.format_measurements();
        let dir = diagnostics_dir.join(scenario.number.to_string());
        if result.is_err() {
            diagnostics::collect(env, ctx.namespace(), &dir).with_context(|| {
                format!("collecting diagnostics of scenario {}", scenario.number)
            })?;
        }
        // A scenario whose namespace cannot be deleted fails, without blocking the others.
        let closed = ctx.close().context("the namespace cannot be deleted");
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
