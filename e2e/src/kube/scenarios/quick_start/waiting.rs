//! `helm --wait` for an application's chart that holds Klamm's resources.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::scenarios::{cluster_with, resource, topic};
use crate::kube::{Scenario, TestContext};

pub(in crate::kube::scenarios) const ALL: &[Scenario] = &[Scenario {
    number: 98,
    name: "Helm waits for the operator, the brokers and the console, and a console that cannot run is reported",
    time_limit: Duration::from_secs(400),
    is_smoke: false,
    needs_testbed: false,
    run,
}];

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let session = KubectlSession::new(ctx)?;
    let chart = tempfile::tempdir()?;
    fs::create_dir(chart.path().join("templates"))?;
    fs::write(chart.path().join("Chart.yaml"), "{apiVersion: v2, name: app, version: 1.0.0}")?;
    let install = |console: &str, timeout: &str| {
        let resources = cluster_with(1, &format!("console: {console}")) + &topic("orders", "");
        fs::write(chart.path().join("templates/all.yaml"), resources)?;
        session.run(&format!(
            "helm upgrade --install app {} --wait --timeout {timeout}",
            chart.path().display()
        ))
    };
    let unplaceable = "{template: {nodeSelector: {pool: missing} } }";

    ctx.scale_operator(0)?;
    let without_operator = install(unplaceable, "3s");
    ctx.scale_operator(1)?;
    ensure!(without_operator.is_err(), "Helm took resources without a status for ready");

    ctx.wait_for_condition("topic.klamm.io", "orders", "Ready", "True")?;
    ctx.wait_for_condition("cluster.klamm.io", "demo", "Reconciling", "ConsoleDown")?;
    ensure!(install(unplaceable, "3s").is_err(), "Helm did not wait for the console");
    let findings = session.run("! kubectl klamm doctor --watch 0s")?;
    ensure!(findings.contains("spec.console.template"), "{findings}");

    install("{replicas: 1}", "120s")?;
    let console = ctx.condition("cluster.klamm.io", "demo", "ConsoleReady")?;
    ensure!(console == "True ConsoleAvailable", "{console}");

    // Helm creates these groups before their Topic.
    let siblings = [
        resource("ConsumerGroup", "workers", "queue: {deadLetterTopic: dlq.workers}"),
        resource(
            "ConsumerGroup",
            "audit",
            "reset: {token: a, mustExist: false, to: {position: Earliest}, topics: [{name: dlq.workers}]}",
        ),
        topic("dlq.workers", "config: {errors.deadletterqueue.group.enable: true}"),
    ];
    fs::write(chart.path().join("templates/queue.yaml"), siblings.concat())?;
    install("{replicas: 1}", "120s").map(drop)
}
