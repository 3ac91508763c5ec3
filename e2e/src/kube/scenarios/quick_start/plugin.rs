//! The port forwards of `kubectl klamm`, while the context, the pods and the Cluster change.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::TIMEOUT;
use crate::kube::context::wait_until;
use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::scenarios::{cluster, cluster_with, klamm, wait_until_healthy};
use crate::kube::{Scenario, TestContext};
use crate::process::Process;

pub(in crate::kube::scenarios) const ALL: &[Scenario] = &[Scenario {
    number: 97,
    name: "port forwards stay with their Cluster, follow its pods, and do not block other commands",
    time_limit: Duration::from_secs(500),
    is_smoke: false,
    needs_testbed: true,
    run: |dev| {
        let prod = dev.sibling("prod")?;
        let result = run(dev, &prod);
        result.and(prod.close())
    },
}];

const KIND: &str = "cluster.klamm.io";

fn run(dev: &TestContext<'_>, prod: &TestContext<'_>) -> Result<()> {
    dev.apply(&cluster_with(1, "console: {}"))?;
    prod.apply(&cluster("demo", 1))?;
    wait_until_healthy(dev, 1)?;
    wait_until_healthy(prod, 1)?;
    dev.wait_for_condition(KIND, "demo", "ConsoleReady", "True")?;
    let session = KubectlSession::new(dev)?;
    let mut forward = start(&session, "forward")?;
    let console = start(&session, "console --port 18080")?;
    let result = use_forwards(dev, prod, &session, &mut forward, &console);
    result.with_context(|| forward.recent_output() + &console.recent_output())?;

    let session = KubectlSession::new(prod)?;
    start(&session, "forward")?.kill()?;
    // A connection would make kubectl print a line, and end it because nobody reads that.
    wait_until("a killed plugin's port is closed", TIMEOUT, || {
        Ok(session.run("ss -Hltn 'sport = :9092'")?.is_empty().then_some(()))
    })
}

fn use_forwards(
    dev: &TestContext<'_>,
    prod: &TestContext<'_>,
    session: &KubectlSession<'_>,
    forward: &mut Process,
    console: &Process,
) -> Result<()> {
    session.run("kubectl klamm topic create of-dev")?;
    let refusal =
        session.run("! timeout 30 kubectl klamm consume of-dev -g w --queue --exec true 2>&1")?;
    ensure!(refusal.contains("127.0.0.1:9092"), "a worker could outlive its port: {refusal}");
    session
        .run(&format!("kubectl config set-context --current --namespace {}", prod.namespace()))?;
    session.run("kubectl klamm topic create of-prod")?;
    let refusal =
        session.run("! timeout 30 kubectl klamm consume of-prod -g w --queue --exec true 2>&1")?;
    ensure!(
        refusal.contains("127.0.0.1:9092"),
        "a job could have reached the other Cluster: {refusal}"
    );
    session.run(&format!("kubectl klamm topic list -b 127.0.0.1:1,{}", prod.bootstrap("demo")?))?;
    let topics = klamm(prod, &["topic", "list"])?;
    ensure!(topics.contains("of-prod") && !topics.contains("of-dev"), "{topics}");

    session.run("kubectl config set-context nowhere && kubectl config use-context nowhere")?;
    dev.kubectl(&["delete", "pods", "--all"])?;
    wait_for_output(forward, "forwarding 127.0.0.1:9092 to pod/")?;
    let topics =
        wait_until("the forward reconnects", TIMEOUT, || Ok(session.run("klamm topic list").ok()))?;
    ensure!(topics.contains("of-dev") && !topics.contains("of-prod"), "{topics}");
    wait_for_output(console, "forwarding 127.0.0.1:18080")?;
    dev.wait_for_condition(KIND, "demo", "ConsoleReady", "True")?;
    wait_until("the console answers", TIMEOUT, || {
        Ok(session.run("curl --fail --silent http://127.0.0.1:18080/healthz").ok())
    })?;

    dev.patch(KIND, "demo", &json!({ "replicas": 2 }))?;
    wait_until_healthy(dev, 2)?;
    wait_until("the new broker is forwarded", TIMEOUT, || {
        Ok(session.run("klamm topic list -b 127.0.0.1:9093").ok())
    })?;

    dev.kubectl(&["delete", KIND, "demo"])?;
    ensure!(!forward.wait(TIMEOUT)?.success(), "the forward of a deleted Cluster succeeded");
    wait_for_output(forward, "was deleted")
}

fn start(session: &KubectlSession<'_>, arguments: &str) -> Result<Process> {
    let mut command = session.command(&format!("exec kubectl klamm {arguments}"));
    let process = Process::start(arguments, &mut command, |_| None)?;
    wait_for_output(&process, "Ctrl-C")?;
    Ok(process)
}

fn wait_for_output(process: &Process, text: &str) -> Result<()> {
    let printed = wait_until(&format!("it prints {text:?}"), TIMEOUT, || {
        Ok(process.recent_output().contains(text).then_some(()))
    });
    printed.with_context(|| process.recent_output())
}
