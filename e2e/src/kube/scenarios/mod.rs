//! The numbered Kubernetes scenarios and their shared helpers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;

use self::quick_start::story;
use super::context::wait_until;
use super::{Scenario, TestContext};
use crate::cache::run;
use crate::monitoring::Prometheus;
use crate::s3::S3Server;

mod admission;
mod clusters;
mod customization;
mod disks;
mod disrupted_rolls;
mod failures;
mod formation;
mod frozen_volume;
mod groups;
mod install;
mod listeners;
mod monitoring;
mod operations;
mod operators;
mod production;
mod protection;
mod quick_start;
mod resizing;
mod rolls;
mod runbooks;
mod scale;
mod security;
mod soak;
mod tiers;
mod topics;
mod upgrades;

/// The timeout for all replicas to be in sync.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the oldest minor version of Kubernetes that can run a scenario.
pub fn oldest_kubernetes(number: u32) -> u32 {
    match number {
        // Kubernetes must copy a node's zone to its pods.
        44 | 52 => 35,
        // A MutatingAdmissionPolicy stands in for the cloud provider's webhook.
        74 => 36,
        _ => 33,
    }
}

/// Builds the dependencies of these scenarios in advance, because that would exceed their time
/// limits.
///
/// # Errors
/// If a build fails.
pub fn prepare(selected: &[&Scenario]) -> Result<()> {
    let is_any_of = |group: &[Scenario]| {
        selected.iter().any(|it| group.iter().any(|scenario| scenario.number == it.number))
    };
    let from_release = [upgrades::ALL, story::ALL, production::ALL, &[security::MIGRATION]];
    if from_release.into_iter().any(is_any_of) {
        upgrades::build_release()?;
    }
    if is_any_of(quick_start::ALL) {
        quick_start::prepare()?;
    }
    // The scenarios of mirrors, Connect and production check their own panels or alerts.
    if is_any_of(monitoring::ALL) || selected.iter().any(|it| [93, 95, 112].contains(&it.number)) {
        Prometheus::build()?;
    }
    if [tiers::ALL, monitoring::ALL, story::ALL, production::ALL].into_iter().any(is_any_of) {
        S3Server::build()?;
    }
    Ok(())
}

/// Returns all scenarios, sorted by number.
pub fn all() -> Vec<&'static Scenario> {
    let groups: [&'static [Scenario]; 31] = [
        install::ALL,
        clusters::ALL,
        listeners::ALL,
        formation::ALL,
        topics::ALL,
        scale::ALL,
        groups::ALL,
        operators::ALL,
        rolls::ALL,
        disrupted_rolls::ALL,
        resizing::ALL,
        failures::ALL,
        disks::ALL,
        failures::degraded::ALL,
        production::ALL,
        protection::ALL,
        upgrades::ALL,
        soak::ALL,
        runbooks::ALL,
        operations::ALL,
        monitoring::ALL,
        tiers::ALL,
        security::ALL,
        admission::ALL,
        customization::ALL,
        quick_start::ALL,
        quick_start::guides::ALL,
        quick_start::pipelines::ALL,
        quick_start::plugin::ALL,
        quick_start::waiting::ALL,
        story::ALL,
    ];
    let mut all: Vec<&Scenario> = groups.into_iter().flatten().collect();
    all.sort_by_key(|scenario| scenario.number);
    all
}

/// All scenarios, divided into `count` parts with about the same total time limit.
pub fn parts(count: usize) -> Vec<Vec<&'static Scenario>> {
    let mut longest_first = all();
    longest_first.sort_by_key(|it| std::cmp::Reverse(it.time_limit));
    let mut parts: Vec<Vec<&Scenario>> = vec![Vec::new(); count];
    for scenario in longest_first {
        let total =
            |part: &&mut Vec<&Scenario>| part.iter().map(|it| it.time_limit).sum::<Duration>();
        if let Some(shortest) = parts.iter_mut().min_by_key(total) {
            shortest.push(scenario);
        }
    }
    parts.iter_mut().for_each(|part| part.sort_by_key(|it| it.number));
    parts
}

/// Returns the YAML of a Cluster.
pub(super) fn cluster(name: &str, replicas: u8) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\nspec: {{replicas: {replicas}, \
         storage: {{size: 1Gi}}, config: {{offsets.topic.num.partitions: \"3\"}}}}\n"
    )
}

/// The Cluster `demo` with additional fields.
fn cluster_with(replicas: u8, fields: &str) -> String {
    cluster("demo", replicas).replace("spec: {", &format!("spec: {{{fields}, "))
}

/// Returns the YAML of a Topic of the Cluster `demo`.
pub(super) fn topic(name: &str, spec: &str) -> String {
    resource("Topic", name, spec)
}

/// A resource of the Cluster `demo`.
fn resource(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: klamm.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{clusterRef: \
         {{name: demo}}, {spec}}}\n"
    )
}

/// Returns the brokers of the Cluster `demo`, as its quorum describes them.
fn brokers(ctx: &TestContext<'_>) -> Result<Vec<Value>> {
    let output = klamm_internal(ctx, &["cluster", "brokers", "-o", "json"])?;
    serde_json::from_str(&output).with_context(|| output.clone())
}

/// Returns the pod of the active controller of the Cluster `demo`.
fn active_controller(ctx: &TestContext<'_>) -> Result<String> {
    let brokers_json = brokers(ctx)?;
    let active =
        brokers_json.iter().find(|it| it["controller"] == true).context("no active controller")?;
    Ok(format!("demo-{}", active["id"]))
}

/// Waits until the Cluster `demo` has `count` brokers, all up and in sync.
fn wait_until_healthy(ctx: &TestContext<'_>, count: usize) -> Result<Duration> {
    let started_at = Instant::now();
    wait_until("all brokers are in sync", HEALTHY_TIMEOUT, || {
        Ok(are_in_sync(ctx, count).then_some(()))
    })
    .with_context(|| format!("{:?}", brokers(ctx)))?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True Available", HEALTHY_TIMEOUT)?;
    Ok(started_at.elapsed())
}

/// Whether the quorum reports `count` brokers, all up and in sync.
fn are_in_sync(ctx: &TestContext<'_>, count: usize) -> bool {
    let brokers = brokers(ctx).unwrap_or_default();
    let is_healthy = |it: &Value| it["state"] == "up" && it["inSyncPercent"] == 100;
    brokers.len() == count && brokers.iter().all(is_healthy)
}

/// Runs `klamm` against the Cluster `demo` and returns its output.
fn klamm(ctx: &TestContext<'_>, arguments: &[&str]) -> Result<String> {
    let bootstrap = ctx.bootstrap("demo")?;
    run(ctx.klamm()?.args(arguments).args(["-b", &bootstrap]))
}

/// Like `klamm`, for commands that need the internal listener.
fn klamm_internal(ctx: &TestContext<'_>, arguments: &[&str]) -> Result<String> {
    let internal = ctx.addresses("demo", 9090)?;
    let settings = tempfile::NamedTempFile::new()?;
    // A Cluster without internal TLS has no such Secret.
    if let Ok(secret) = ctx.secret("demo-broker-tls") {
        std::fs::write(&settings, &secret["admin.properties"])?;
    }
    run(ctx
        .klamm()?
        .args(arguments)
        .args(["-b", &internal, "--command-config"])
        .arg(settings.path()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn scenario_numbers_are_unique() {
        let all = super::all();
        let numbers: BTreeSet<u32> = all.iter().map(|it| it.number).collect();
        assert_eq!(numbers.len(), all.len());
    }

    #[test]
    fn the_scheduled_workflow_runs_each_scenario_once() {
        let workflow = include_str!("../../../../.github/workflows/long-runs.yaml");
        let count = workflow.matches("--part ").count();
        let mut numbers = Vec::new();
        for (index, part) in (1..).zip(super::parts(count)) {
            assert!(workflow.contains(&format!("--part {index}/{count} ")), "part {index}");
            numbers.extend(part.iter().map(|it| it.number));
        }
        numbers.sort_unstable();
        assert_eq!(numbers, super::all().iter().map(|it| it.number).collect::<Vec<_>>());
    }
}
