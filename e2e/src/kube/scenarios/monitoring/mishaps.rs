//! What the operator's alerts are about happens, and lasts for as long as the chart's rules say. Two are left to the
//! rules' own tests: `KlammChangeStuck` takes six hours, and `KlammReconcileStuck` a fault in the operator.

use std::time::Duration;

use anyhow::Result;

use super::super::pages::Person;
use super::super::{cluster, klamm, tiers, topic};
use crate::kube::Stage;
use crate::kube::evidence::OPERATOR;
use crate::kube::site::OPERATOR_RELEASE;
use crate::kube::witness::{self, TOPIC};
use crate::monitoring::{Alerts, Prometheus};

const READY: Duration = Duration::from_secs(90);
/// The slowest alert takes half an hour.
const LIMIT: Duration = Duration::from_secs(35 * 60);

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let prometheus = Prometheus::discovering(stage.site())?;
    witness::prepare(stage, 3)?;
    stage.apply(&cluster("lost", 1))?;
    stage.until_ready("cluster.klamm.io", "lost", "True", READY)?;
    prometheus.until_it_sees(5)?;
    let mut alerts = Alerts::of(&prometheus);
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
    klamm(
        stage,
        &["group", "reset", "billing", "--create", "--topic", TOPIC, "--to", "beginning"],
    )?;
    stage.apply(
        "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {name: billing}\n\
         spec: {clusterRef: {name: demo}, lag: {critical: 50}}\n",
    )?;
    alerts.expect(&["KlammGroupBehind"], &resource("ConsumerGroup", "billing"));

    // Somebody forgets a broker that is kept stopped, so no other can be restarted.
    let person = Person::new(stage)?;
    person.does("kubectl klamm --cluster demo fence 1 --wait --within 2m")?;
    person.does("kubectl klamm --cluster demo restart 2")?;
    alerts.expect(&["KlammRolloutBlocked"], &resource("Cluster", "demo"));
    alerts.expect(&["KlammBrokerMissing", "KlammPartitionsUnderReplicated"], "demo");

    // A pod goes, and the namespace may have no new one.
    stage.kubectl(&["create", "quota", "no-more", "--hard=pods=0"])?;
    stage.kubectl(&["delete", "pod", "lost-0"])?;
    alerts.expect(&["KlammClusterDown"], "lost");
    alerts.expect(&["KlammClusterNotReady"], &resource("Cluster", "lost"));
    Ok(())
}
