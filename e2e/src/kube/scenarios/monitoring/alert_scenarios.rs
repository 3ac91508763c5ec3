//! Causes the condition of each operator alert, for as long as [`Rules::Accelerated`] requires.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::super::runbooks::KubectlSession;
use super::super::{cluster, klamm_internal, tiers, topic};
use crate::kube::TestContext;
use crate::kube::diagnostics::OPERATOR_NAMESPACE;
use crate::kube::environment::OPERATOR_RELEASE;
use crate::kube::workload::{self, TOPIC};
use crate::monitoring::{Alerts, Prometheus, Rules};

const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// The slowest alert takes half an hour.
const ALERT_TIMEOUT: Duration = Duration::from_secs(35 * 60);

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let prometheus = Prometheus::start_with_discovery(ctx.env(), Rules::Accelerated)?;
    workload::prepare(ctx, 3)?;
    let scratch_space = "spec: {template: {resources: {requests: {ephemeral-storage: 1Mi}}}, ";
    ctx.apply(&cluster("lost", 1).replace("spec: {", scratch_space))?;
    ctx.wait_for_ready("cluster.klamm.io", "lost", "True", READY_TIMEOUT)?;
    prometheus.wait_for_targets(5)?;
    let mut alerts = Alerts::new(&prometheus);
    cause_slow_reconcile(ctx)?;
    alerts.expect(&["KlammReconcileStuck"], &format!("Cluster {}/slow", ctx.namespace()));
    trigger_resource_alerts(ctx, &mut alerts)?;
    alerts.wait(ALERT_TIMEOUT)?;

    // Revoke all of the operator's permissions, including those for its lease.
    let env = ctx.env();
    env.kubectl(&["delete", "clusterrolebinding", OPERATOR_RELEASE])?;
    env.kubectl(&[
        "-n",
        OPERATOR_NAMESPACE,
        "delete",
        "rolebinding",
        &format!("{OPERATOR_RELEASE}-lease"),
    ])?;
    alerts.expect(&["KlammOperatorBlind", "KlammOperatorMissing"], OPERATOR_NAMESPACE);
    let result = ctx.kill_operator().and_then(|()| alerts.wait(ALERT_TIMEOUT));
    env.install_operator(&[])?;
    result?;
    // Clean up, because the invariant checks need an idle namespace.
    ctx.kubectl(&["delete", "klg,klt", "--all"])?;
    ctx.kubectl(&["delete", "klc", "--all"]).map(drop)
}

fn trigger_resource_alerts(ctx: &TestContext<'_>, alerts: &mut Alerts<'_>) -> Result<()> {
    let resource = |kind: &str, name: &str| format!("{kind} {}/{name}", ctx.namespace());
    ctx.apply(&topic("mistaken", "config: {retention.ms: soon}"))?;
    alerts.expect(&["KlammStalled"], &resource("Topic", "mistaken"));

    tiers::produce(ctx, TOPIC, &tiers::lines_file(100, 10)?)?;
    klamm_internal(
        ctx,
        &["group", "reset", "billing", "--create", "--topic", TOPIC, "--to", "beginning"],
    )?;
    super::orders::declare_group(ctx, "billing", "lag: {critical: 50}")?;
    alerts.expect(&["KlammGroupBehind"], &resource("ConsumerGroup", "billing"));

    // A broker is left fenced, so no other can be restarted.
    let session = KubectlSession::new(ctx)?;
    session.run("kubectl klamm --cluster demo fence 1 --wait --within 2m")?;
    session.run("kubectl klamm --cluster demo restart 2")?;
    alerts.expect(&["KlammRolloutBlocked", "KlammChangeStuck"], &resource("Cluster", "demo"));
    alerts.expect(&["KlammBrokerMissing", "KlammPartitionsUnderReplicated"], "demo");
    // Whether this fires depends on how much metadata is written in the meantime.
    alerts.allow("KlammVoterBehind", "demo");

    // Delete a pod while a quota prevents its replacement. The quota must not apply to `demo`,
    // which would then report it instead of the blocked restart.
    ctx.kubectl(&["create", "quota", "no-more", "--hard=requests.ephemeral-storage=0"])?;
    ctx.kubectl(&["delete", "pod", "lost-0"])?;
    alerts.expect(&["KlammClusterDown"], "lost");
    alerts.expect(&["KlammClusterNotReady", "KlammStalled"], &resource("Cluster", "lost"));
    alerts.allow("KlammChangeStuck", &resource("Cluster", "lost"));
    Ok(())
}

/// Creates and deletes the Cluster `slow`. An unresponsive webhook delays each of its objects, so
/// that one reconcile takes most of a minute.
pub(super) fn cause_slow_reconcile(ctx: &TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let unresponsive = env.listen(SocketAddr::new(env.node_address()?, 0))?;
    let webhook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": { "name": "deaf" },
        "webhooks": [{
            "name": "deaf.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": { "url": format!("https://{}/", unresponsive.local_addr()?) },
            "timeoutSeconds": 9, "failurePolicy": "Ignore",
            "objectSelector": { "matchLabels": { "klamm.io/cluster": "slow" } },
            "rules": [{
                "operations": ["CREATE"], "apiGroups": ["*"], "apiVersions": ["*"],
                "resources": ["services", "configmaps", "poddisruptionbudgets", "statefulsets"],
            }],
        }],
    });
    ctx.apply(&webhook.to_string())?;
    let result = ctx
        .apply(&cluster("slow", 1))
        .and_then(|_| ctx.wait_for_ready("cluster.klamm.io", "slow", "True", 2 * READY_TIMEOUT));
    env.kubectl(&["delete", "validatingwebhookconfiguration", "deaf"])?;
    result?;
    ctx.kubectl(&["delete", "klc", "slow"]).map(drop)
}
