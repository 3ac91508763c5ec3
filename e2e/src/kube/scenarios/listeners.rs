//! External listeners and broker racks.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::super::{Scenario, TestContext};
use super::rolls::wait_until_rolled;
use crate::cache::run;
use crate::kube::context::wait_until;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 52,
        name: "external clients reach each broker through a NodePort, and brokers know their racks",
        time_limit: Duration::from_secs(120),
        is_smoke: false,
        needs_testbed: true,
        run: node_ports,
    },
    Scenario {
        number: 53,
        name: "brokers wait for the addresses of their load balancers, and advertise them",
        time_limit: Duration::from_secs(120),
        is_smoke: false,
        needs_testbed: false,
        run: load_balancers,
    },
    Scenario {
        number: 62,
        name: "a listener of a running Cluster is made external, and clients connect through it",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: expose_listener,
    },
    Scenario {
        number: 92,
        name: "a NodePort listener advertises the selected type of node address, and reports one that is missing",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: node_address_types,
    },
];

const KIND: &str = "cluster.klamm.io";
const READY_TIMEOUT: Duration = Duration::from_secs(60);

fn cluster(replicas: u8, extra_fields: &str) -> String {
    super::cluster("demo", replicas).replace("spec: {", &format!("spec: {{{extra_fields}, "))
}

/// Returns a listener's bootstrap address from the Cluster's status.
fn bootstrap(ctx: &TestContext<'_>, listener: &str) -> Result<String> {
    let object = ctx.get(KIND, "demo")?;
    let listeners = object["status"]["listeners"].as_array().cloned().unwrap_or_default();
    let entry = listeners.iter().find(|it| it["name"] == listener);
    let address = entry.and_then(|it| it["bootstrap"].as_str()).unwrap_or_default().to_owned();
    ensure!(!address.is_empty(), "no address of {listener}: {listeners:?}");
    Ok(address)
}

fn node_ports(ctx: &mut TestContext<'_>) -> Result<()> {
    let extra_fields = "rack: {}, listeners: [{name: client, port: 9092}, {name: far, port: 9094, type: NodePort}]";
    ctx.apply(&cluster(3, extra_fields))?;
    let elapsed = ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.record("ready_s", elapsed.as_secs_f64());
    check_external_clients(ctx)?;
    let output = super::klamm_internal(ctx, &["cluster", "brokers", "-o", "json"])?;
    let brokers: Vec<Value> = serde_json::from_str(&output).context("klamm cluster brokers")?;
    let racks: BTreeSet<&str> = brokers.iter().filter_map(|it| it["rack"].as_str()).collect();
    ensure!(racks.len() == 3, "expected three brokers in three zones: {output}");
    Ok(())
}

fn node_address_types(ctx: &mut TestContext<'_>) -> Result<()> {
    let cluster_yaml = |types: &str| {
        let listener =
            format!("{{name: far, port: 9094, type: NodePort, nodeAddressTypes: [{types}]}}");
        cluster(1, &format!("listeners: [{listener}]"))
    };
    ctx.apply(&cluster_yaml("ExternalIP"))?;
    ctx.wait_for_condition(KIND, "demo", "Stalled", "has no address of the types")?;
    ctx.apply(&cluster_yaml("ExternalIP, Hostname, InternalIP"))?;
    ctx.wait_for_ready(KIND, "demo", "True Available", READY_TIMEOUT * 2)?;
    // The corrected spec replaces the pod, which was created with the earlier one.
    wait_until("the pod is current", READY_TIMEOUT * 2, || {
        let types = ctx.get("pod", "demo-0").unwrap_or_default()["metadata"]["annotations"].take();
        Ok(types["klamm.io/node-address-types"].to_string().contains("Hostname").then_some(()))
    })?;
    ctx.kubectl(&["wait", "--for=condition=Ready", "pod/demo-0", "--timeout=120s"])?;
    ctx.wait_for_ready(KIND, "demo", "True Available", READY_TIMEOUT)?;
    let node = ctx.get("pod", "demo-0")?["spec"]["nodeName"].take();
    let address = bootstrap(ctx, "far")?;
    ensure!(address.split(':').next() == node.as_str(), "{address} is not on {node}");
    let pod = ctx.addresses("demo", 9094)?;
    let listed = run(ctx.env().command("kcat").args(["-L", "-b", &pod]))?;
    ensure!(
        listed.contains(&format!(" at {address}")),
        "the broker does not advertise {address}: {listed}"
    );
    let running = ctx.pod_uids("demo")?;
    ctx.apply(&cluster_yaml("ExternalDNS"))?;
    ctx.wait_for_condition(KIND, "demo", "Stalled", "has no address of the types")?;
    ensure!(
        ctx.pod_uids("demo")? == running,
        "the broker was stopped for an address that its node lacks"
    );
    Ok(())
}

/// Makes a listener external. This needs a roll, because brokers read their advertised addresses at
/// startup.
fn expose_listener(ctx: &mut TestContext<'_>) -> Result<()> {
    let cluster_yaml = |type_: &str| {
        let listener = format!("{{name: far, port: 9094, type: {type_}}}");
        cluster(3, &format!("listeners: [{{name: client, port: 9092}}, {listener}]"))
    };
    ctx.apply(&cluster_yaml("Internal"))?;
    ctx.wait_for_ready(KIND, "demo", "True Available", READY_TIMEOUT)?;
    let before = ctx.pod_uids("demo")?;
    ctx.apply(&cluster_yaml("NodePort"))?;
    let elapsed = wait_until_rolled(ctx, &before)?;
    ctx.record("rolled_s", elapsed.as_secs_f64());
    check_external_clients(ctx)
}

/// Produces and consumes through the listener `listener` of three brokers.
fn check_external_clients(ctx: &TestContext<'_>) -> Result<()> {
    let external = bootstrap(ctx, "far")?;
    ensure!(external.split(',').count() == 3, "expected an address for each broker: {external}");
    let klamm = |arguments: &[&str]| run(ctx.klamm()?.args(arguments).args(["-b", &external]));
    klamm(&["topic", "create", "tried", "--partitions", "6", "--replicas", "3"])?;
    let input: String = (0..60).map(|n| format!("{n}\n")).collect();
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), &input)?;
    // The records go to all partitions, and therefore to all brokers.
    klamm(&["produce", "tried", "--file", &file.path().display().to_string()])?;
    let read = klamm(&["consume", "tried", "--exit-at-end"])?;
    ensure!(read.lines().count() == 60, "{read:?}");
    Ok(())
}

fn load_balancers(ctx: &mut TestContext<'_>) -> Result<()> {
    let extra_fields = "listeners: [{name: client, port: 9092}, {name: cloud, port: 9094, type: LoadBalancer, \
                annotations: {example.com/made-by: somebody}}]";
    ctx.apply(&cluster(1, extra_fields))?;
    ctx.wait_for_ready(KIND, "demo", "False Creating", READY_TIMEOUT)?;
    let conditions = ctx.get(KIND, "demo")?["status"]["conditions"].to_string();
    ensure!(conditions.contains("to assign an address to listener cloud"), "{conditions}");
    // Act as the load balancer controller.
    for (service, ip) in [("demo-cloud", "192.0.2.1"), ("demo-cloud-0", "192.0.2.2")] {
        let object = ctx.get("service", service)?;
        let annotation = &object["metadata"]["annotations"]["example.com/made-by"];
        ensure!(object["spec"]["type"] == "LoadBalancer" && annotation == "somebody", "{object}");
        let status =
            json!({ "status": { "loadBalancer": { "ingress": [{ "ip": ip }] } } }).to_string();
        let patch =
            ["patch", "service", service, "--subresource=status", "--type=merge", "-p", &status];
        ctx.kubectl(&patch)?;
    }
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    let external = bootstrap(ctx, "cloud")?;
    ensure!(external == "192.0.2.2:9094", "{external}");
    let files = ctx.get("configmap", "demo-brokers")?["data"].to_string();
    ensure!(files.contains("CLOUD://192.0.2.2:9094"), "{files}");
    Ok(())
}
