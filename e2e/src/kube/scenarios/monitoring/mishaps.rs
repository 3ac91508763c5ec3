//! What the operator's alerts are about happens, and lasts for as long as [`Rules::Hastened`] say.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::super::pages::Person;
use super::super::{cluster, klamm_inside, tiers, topic};
use crate::kube::Stage;
use crate::kube::evidence::OPERATOR;
use crate::kube::site::OPERATOR_RELEASE;
use crate::kube::witness::{self, TOPIC};
use crate::monitoring::{Alerts, Prometheus, Rules};

const READY: Duration = Duration::from_secs(90);
/// The slowest alert takes half an hour.
const LIMIT: Duration = Duration::from_secs(35 * 60);

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let prometheus = Prometheus::discovering(stage.site(), Rules::Hastened)?;
    witness::prepare(stage, 3)?;
    stage.apply(&cluster("lost", 1))?;
    stage.until_ready("cluster.klamm.io", "lost", "True", READY)?;
    prometheus.until_it_sees(5)?;
    let mut alerts = Alerts::of(&prometheus);
    make_slowly(stage)?;
    alerts.expect(&["KlammReconcileStuck"], &format!("Cluster {}/slow", stage.namespace()));
    of_resources(stage, &mut alerts)?;
    alerts.wait(LIMIT)?;

    // It loses all its rights, also that to lead.
    let site = stage.site();
    site.kubectl(&["delete", "clusterrolebinding", OPERATOR_RELEASE])?;
    site.kubectl(&["-n", OPERATOR, "delete", "rolebinding", &format!("{OPERATOR_RELEASE}-lease")])?;
    alerts.expect(&["KlammOperatorBlind", "KlammOperatorMissing"], OPERATOR);
    let raised = stage.kill_operator().and_then(|()| alerts.wait(LIMIT));
    site.install_operator(&[])?;
    raised?;
    // What always holds is looked at when nothing is under way.
    stage.kubectl(&["delete", "klg,klt", "--all"])?;
    stage.kubectl(&["delete", "klc", "--all"]).map(drop)
}

fn of_resources(stage: &Stage<'_>, alerts: &mut Alerts<'_>) -> Result<()> {
    let resource = |kind: &str, name: &str| format!("{kind} {}/{name}", stage.namespace());
    stage.apply(&topic("mistaken", "config: {retention.ms: soon}"))?;
    alerts.expect(&["KlammStalled"], &resource("Topic", "mistaken"));

    tiers::produce(stage, TOPIC, &tiers::lines(100, 10)?)?;
    klamm_inside(
        stage,
        &["group", "reset", "billing", "--create", "--topic", TOPIC, "--to", "beginning"],
    )?;
    super::shop::declare_group(stage, "billing", "lag: {critical: 50}")?;
    alerts.expect(&["KlammGroupBehind"], &resource("ConsumerGroup", "billing"));

    // Somebody forgets a broker that is kept stopped, so no other can be restarted.
    let person = Person::new(stage)?;
    person.does("kubectl klamm --cluster demo fence 1 --wait --within 2m")?;
    person.does("kubectl klamm --cluster demo restart 2")?;
    alerts.expect(&["KlammRolloutBlocked", "KlammChangeStuck"], &resource("Cluster", "demo"));
    alerts.expect(&["KlammBrokerMissing", "KlammPartitionsUnderReplicated"], "demo");
    // By how much is decided meanwhile.
    alerts.allow("KlammVoterBehind", "demo");

    // A pod goes, and the namespace may have no new one.
    stage.kubectl(&["create", "quota", "no-more", "--hard=pods=0"])?;
    stage.kubectl(&["delete", "pod", "lost-0"])?;
    alerts.expect(&["KlammClusterDown"], "lost");
    alerts.expect(&["KlammClusterNotReady"], &resource("Cluster", "lost"));
    alerts.allow("KlammChangeStuck", &resource("Cluster", "lost"));
    Ok(())
}

/// Has the Cluster `slow` made while Kubernetes asks a webhook that never answers about each of its objects, so that the
/// operator's look at it takes most of a minute; and deletes it.
pub(super) fn make_slowly(stage: &Stage<'_>) -> Result<()> {
    let site = stage.site();
    let deaf = site.listen(SocketAddr::new(site.address()?, 0))?;
    let webhook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": { "name": "deaf" },
        "webhooks": [{
            "name": "deaf.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": { "url": format!("https://{}/", deaf.local_addr()?) },
            "timeoutSeconds": 9, "failurePolicy": "Ignore",
            "objectSelector": { "matchLabels": { "klamm.io/cluster": "slow" } },
            "rules": [{
                "operations": ["CREATE"], "apiGroups": ["*"], "apiVersions": ["*"],
                "resources": ["services", "configmaps", "poddisruptionbudgets", "statefulsets"],
            }],
        }],
    });
    stage.apply(&webhook.to_string())?;
    let made = stage
        .apply(&cluster("slow", 1))
        .and_then(|_| stage.until_ready("cluster.klamm.io", "slow", "True", 2 * READY));
    site.kubectl(&["delete", "validatingwebhookconfiguration", "deaf"])?;
    made?;
    stage.kubectl(&["delete", "klc", "slow"]).map(drop)
}
