//! What holds whatever a scenario did: specs are their owner's, volumes stay, and an operator with nothing to do
//! writes nothing, also one that has just been started.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::TestContext;
use super::context::wait_until;
use super::diagnostics::OPERATOR_NAMESPACE;
use super::environment::OPERATOR_RELEASE;

/// How long nothing may be written.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// How long an operator that takes over may take for its first looks, and what they find.
const INITIAL_RECONCILE_TIME: Duration = Duration::from_secs(12);
/// How long what the scenario did may take to be carried out.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The kinds of ours.
const KINDS: &str =
    "clusters.klamm.io,topics.klamm.io,consumergroups.klamm.io,users.klamm.io,schemas.klamm.io";

/// Kills the operator and watches what the next one does in a stage that is quiet.
///
/// # Errors
/// With what does not hold.
pub fn check(ctx: &TestContext<'_>) -> Result<()> {
    check_spec_ownership(ctx)?;
    let before = wait_until("no pod is on its way out", SETTLE_TIMEOUT, || ctx.stable_pod_uids())?;
    let holder = ctx.lease_holder()?;
    ctx.kill_operator()?;
    ctx.wait_for_new_leader(&holder)?;
    // What was written before it begins is the last one's: it looks at all once more first.
    sleep(INITIAL_RECONCILE_TIME);
    wait_until("all is observed", SETTLE_TIMEOUT, || {
        Ok(unreconciled(ctx)?.is_empty().then_some(()))
    })
    .with_context(|| format!("{:?}", unreconciled(ctx).unwrap_or_default()))?;
    if ctx.env().is_testbed() {
        let write_count = operator_writes(ctx)?.len();
        sleep(IDLE_PERIOD);
        let new_writes: Vec<String> = operator_writes(ctx)?.split_off(write_count);
        ensure!(new_writes.is_empty(), "an operator with nothing to do wrote: {new_writes:#?}");
        check_volumes_kept(ctx)?;
    }
    let after = ctx.stable_pod_uids()?.unwrap_or_default();
    ensure!(before == after, "a new operator changed pods: {before:?}, {after:?}");
    Ok(())
}

/// The operator owns no field of a resource's spec.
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

/// Resources whose `Ready` is not about what they are now, or that are still worked on.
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
        // What waits for a Cluster that a person has to mend is not worked on.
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

/// The operator's writes in the scenario's namespaces, of all time, as `verb kind/name`. Leases are not among them.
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
        // Also in those that it has beside it, as `scenario-11-running`.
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

/// The operator has deleted no volume but those that it was asked to.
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
