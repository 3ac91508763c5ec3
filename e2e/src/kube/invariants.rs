//! Invariants that hold after every scenario: the operator owns no spec field, deletes no volume
//! unexpectedly, and writes nothing while idle, even after a restart.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::TestContext;
use super::context::wait_until;
use super::diagnostics::OPERATOR_NAMESPACE;
use super::environment::OPERATOR_RELEASE;

/// How long the operator must not write.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// The time that a new leader gets for its initial reconciles and their effects.
const INITIAL_RECONCILE_TIME: Duration = Duration::from_secs(12);
/// The timeout for the scenario's changes to be applied.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The category of all of Klamm's resource kinds.
const KINDS: &str = "klamm";

/// Kills the operator and observes its successor in an idle namespace.
///
/// # Errors
/// Describes the violated invariant.
pub fn check(ctx: &TestContext<'_>) -> Result<()> {
    check_spec_ownership(ctx)?;
    let before = wait_until("no pod is terminating", SETTLE_TIMEOUT, || ctx.stable_pod_uids())?;
    let holder = ctx.lease_holder()?;
    ctx.kill_operator()?;
    ctx.wait_for_new_leader(&holder)?;
    // The new leader first reconciles everything once. Writes until then may finish its
    // predecessor's work.
    sleep(INITIAL_RECONCILE_TIME);
    wait_until("all resources are reconciled", SETTLE_TIMEOUT, || {
        Ok(unreconciled(ctx)?.is_empty().then_some(()))
    })
    .with_context(|| format!("{:?}", unreconciled(ctx).unwrap_or_default()))?;
    if ctx.env().is_testbed() {
        check_idle(ctx)?;
        check_volumes_kept(ctx)?;
    }
    let after = ctx.stable_pod_uids()?.unwrap_or_default();
    ensure!(before == after, "a new operator changed pods: {before:?}, {after:?}");
    Ok(())
}

/// Checks that the operator writes nothing, except the times in `restorableUntil`, which advance every ten minutes.
fn check_idle(ctx: &TestContext<'_>) -> Result<()> {
    let restorable_before = restorable_times(ctx)?;
    let write_count = operator_writes(ctx)?.len();
    sleep(IDLE_PERIOD);
    let mut new_writes: Vec<String> = operator_writes(ctx)?.split_off(write_count);
    for (cluster, _) in restorable_times(ctx)?.difference(&restorable_before) {
        let expected = format!("patch clusters/{cluster} status");
        if let Some(index) = new_writes.iter().position(|it| *it == expected) {
            new_writes.remove(index);
        }
    }
    ensure!(new_writes.is_empty(), "the idle operator wrote: {new_writes:#?}");
    Ok(())
}

/// Returns the name and the `restorableUntil` of each Cluster that has one.
fn restorable_times(ctx: &TestContext<'_>) -> Result<BTreeSet<(String, String)>> {
    let name_and_time = |object: &Value| {
        let time = object["status"]["restorableUntil"].as_str()?;
        Some((object["metadata"]["name"].as_str()?.to_owned(), time.to_owned()))
    };
    Ok(resources(ctx)?.iter().filter_map(name_and_time).collect())
}

/// Checks that the operator owns no field of a resource's spec.
fn check_spec_ownership(ctx: &TestContext<'_>) -> Result<()> {
    for object in resources(ctx)? {
        let fields = object["metadata"]["managedFields"].as_array().cloned().unwrap_or_default();
        for entry in &fields {
            let manager = entry["manager"].as_str().unwrap_or_default();
            let owns_spec = manager.starts_with("klamm") && !entry["fieldsV1"]["f:spec"].is_null();
            ensure!(!owns_spec, "{} owns the spec of {}", manager, object["metadata"]["name"]);
        }
    }
    Ok(())
}

/// Returns the resources whose `Ready` condition is outdated, or that are still reconciling.
fn unreconciled(ctx: &TestContext<'_>) -> Result<BTreeSet<String>> {
    let all = resources(ctx)?;
    let is_stalled = |object: &Value| {
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|it| it["type"] == "Stalled" && it["status"] == "True")
    };
    let is_any_cluster_stalled = all.iter().any(|it| it["kind"] == "Cluster" && is_stalled(it));
    let is_unreconciled = |object: &Value| {
        let conditions = object["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let condition = |type_: &str| conditions.iter().find(|it| it["type"] == type_);
        let is_observed = condition("Ready").is_some_and(|it| {
            it["observedGeneration"] == object["metadata"]["generation"]
                && it["status"] != "Unknown"
        });
        // A resource that waits for a stalled Cluster does not count as reconciling.
        let waits_for_cluster = is_any_cluster_stalled
            && condition("Ready").is_some_and(|it| it["reason"] == "ClusterNotReady");
        let is_reconciling = condition("Reconciling").is_some_and(|it| it["status"] == "True");
        !is_observed || is_reconciling && !waits_for_cluster
    };
    let name = |it: &Value| format!("{} {}", it["kind"], it["metadata"]["name"]);
    Ok(all.iter().filter(|it| is_unreconciled(it)).map(name).collect())
}

fn resources(ctx: &TestContext<'_>) -> Result<Vec<Value>> {
    let output = ctx.kubectl(&["get", KINDS, "--show-managed-fields", "-o", "json"])?;
    let all: Value = serde_json::from_str(&output)?;
    Ok(all["items"].as_array().cloned().unwrap_or_default())
}

/// Returns all of the operator's writes in the scenario's namespaces as `verb kind/name`, except to
/// leases.
pub fn operator_writes(ctx: &TestContext<'_>) -> Result<Vec<String>> {
    let service_account = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{OPERATOR_RELEASE}");
    let log = ctx.env().run_testbed(&["logs", "cp.audit"])?;
    let mut writes = Vec::new();
    for line in log.lines() {
        let Ok(event) = serde_json::from_str::<Value>(line) else { continue };
        let object = &event["objectRef"];
        let namespace = object["namespace"].as_str().unwrap_or_default();
        let is_operator =
            event["user"]["username"] == *service_account && object["resource"] != "leases";
        // Include sibling namespaces such as `scenario-11-running`.
        let suffix = namespace.strip_prefix(ctx.namespace());
        if is_operator && suffix.is_some_and(|rest| rest.is_empty() || rest.starts_with('-')) {
            let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
            writes.push(format!(
                "{} {}/{} {}",
                text(&event["verb"]),
                text(&object["resource"]),
                text(&object["name"]),
                text(&object["subresource"])
            ));
        }
    }
    Ok(writes)
}

/// Checks that the operator deleted only the expected volume claims.
fn check_volumes_kept(ctx: &TestContext<'_>) -> Result<()> {
    let deleted: Vec<String> = operator_writes(ctx)?
        .into_iter()
        .filter(|it| {
            let claim = it.strip_prefix("delete persistentvolumeclaims/");
            claim.is_some_and(|claim| !ctx.deletable_claims.iter().any(|it| it == claim.trim()))
        })
        .collect();
    ensure!(deleted.is_empty(), "the operator deleted volumes: {deleted:?}");
    Ok(())
}
