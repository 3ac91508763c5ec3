//! Resources that the API server accepts or rejects, and how a Cluster reports a rejection.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{cluster, cluster_with, klamm, topic};
use crate::kube::context::wait_until;
use crate::kube::{Scenario, TestContext};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 83,
        name: "ordinary YAML is accepted, impossible YAML is refused, and the built-in roles apply",
        time_limit: Duration::from_secs(180),
        is_smoke: true,
        needs_testbed: true,
        run: ordinary_yaml,
    },
    Scenario {
        number: 84,
        name: "a pod or claim that Kubernetes refuses is explained, and costs no running broker",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: rejected_pods,
    },
];

const CLUSTER: &str = "cluster.klamm.io";
const TOPIC: &str = "topic.klamm.io";
const TIMEOUT: Duration = Duration::from_secs(90);

fn wait_for_event(ctx: &TestContext<'_>, name: &str, text: &str) -> Result<()> {
    wait_until(text, TIMEOUT, || {
        Ok(ctx.events(name)?.iter().any(|it| it.contains(text)).then_some(()))
    })
    .with_context(|| format!("{:#?}", ctx.events(name)))
}

fn ordinary_yaml(ctx: &mut TestContext<'_>) -> Result<()> {
    let template = "template: {imagePullSecrets: [a, {name: b}], \
                    resources: {limits: {cpu: 1, memory: 512Mi}, requests: {cpu: 0.1}}}";
    let demo = cluster_with(1, template).replace("\"3\"", "3, auto.create.topics.enable: false");
    let heartbeat = |extra: &str| {
        topic(
            "beat",
            &format!("topicName: __debezium-heartbeat.x, maxMessageBytes: 1048576, {extra}"),
        )
    };
    let config =
        "config: {retention.ms: 7200000, preallocate: false, min.cleanable.dirty.ratio: 0.25}";
    let server_side = ["-n", ctx.namespace(), "apply", "--server-side", "-f", "-"];
    ctx.env().kubectl_with_input(&server_side, &demo)?;
    ctx.apply(&heartbeat(config))?;
    let pool = "nodePools: [{name: brokers-zone-a, replicas: 1, firstId: 0}]";
    for (yaml, expected) in [
        (demo.replace("512Mi", "1GB"), "limits.memory"),
        (demo.replace("1Gi", "0"), "spec.storage.size: must be greater than zero"),
        (demo.replace("auto.create.topics.enable", "node.id"), "the operator manages"),
        (cluster("kafka.prod", 1), "no dot"),
        (cluster("126-demo", 1), "must start with a letter"),
        (cluster(&"a".repeat(41), 1), "at most 40"),
        (cluster(&"a".repeat(38), 1).replace("replicas: 1", pool), "at most 52"),
        (topic("bad", "config: {cleanup.policy: [compact]}"), "spec.config"),
        (topic("bad", "retention: {time: 1h}, config: {retention.ms: 5}"), "set twice"),
        (topic("bad", "topicName: __consumer_offsets"), "internal topic"),
    ] {
        let error = ctx.apply_expecting_error(&yaml).context(expected)?;
        ensure!(error.contains(expected), "{error}");
    }
    for (role, verb, expected) in [
        ("admin", "create", true),
        ("edit", "delete", true),
        ("view", "list", true),
        ("view", "create", false),
    ] {
        let user = format!("{role}-{verb}");
        ctx.kubectl(&["create", "rolebinding", &user, "--clusterrole", role, "--user", &user])?;
        let is_allowed =
            ctx.kubectl(&["auth", "can-i", verb, "topics.klamm.io", "--as", &user]).is_ok();
        ensure!(is_allowed == expected, "{role} and {verb}: {is_allowed}");
    }

    ctx.wait_for_ready(TOPIC, "beat", "True Created", TIMEOUT)?;
    let has_retention = || {
        klamm(ctx, &["topic", "describe", "__debezium-heartbeat.x"])
            .map(|it| it.contains("7200000"))
    };
    ctx.apply(&heartbeat("config: {preallocate: false, min.cleanable.dirty.ratio: 0.25}"))?;
    wait_for_event(ctx, "beat", "still in effect: retention.ms;")?;
    ensure!(has_retention()?, "Merge has reset a setting");
    // This event has the same reason, but a new message.
    ctx.apply(&heartbeat("config: {min.cleanable.dirty.ratio: 0.25}"))?;
    wait_for_event(ctx, "beat", "still in effect: retention.ms, preallocate;")?;
    ctx.apply(&heartbeat("configPolicy: Strict"))?;
    ctx.wait_for_ready(TOPIC, "beat", "True", TIMEOUT)?;
    ensure!(!has_retention()? && ctx.condition(TOPIC, "beat", "ConfigLeftover")?.is_empty());

    // Retrying until this timeout would exceed the scenario's limit.
    let result = klamm(ctx, &["cluster", "brokers", "--timeout", "4m"]);
    ensure!(result.is_err_and(|it| it.to_string().contains("`kubectl klamm`")));
    for line in ctx.kubectl(&["logs", "demo-0"])?.lines() {
        ensure!(serde_json::from_str::<Value>(line).is_ok() && !line.contains("Some("), "{line}");
    }
    Ok(())
}

fn rejected_pods(ctx: &mut TestContext<'_>) -> Result<()> {
    let stalled = |name: &str, text: &str| ctx.wait_for_condition(CLUSTER, name, "Stalled", text);
    ctx.apply(&cluster("class", 1).replace("1Gi", "1Gi, storageClassName: gp3"))?;
    ctx.apply(&cluster_with(1, "template: {serviceAccountName: absent}"))?;
    stalled("class", "\"gp3\" not found")?;
    stalled("demo", "serviceaccount \"absent\" not found")?;
    ctx.kubectl(&["delete", CLUSTER, "class"])?;
    wait_until("its pod is gone", TIMEOUT, || Ok(ctx.pods("class")?.is_empty().then_some(())))?;
    ctx.kubectl(&["create", "quota", "q", "--hard=limits.cpu=8,limits.memory=1Gi,pods=1"])?;
    ctx.patch(CLUSTER, "demo", &json!({ "template": null }))?;
    stalled("demo", "must specify limits.cpu")?;

    let limit = |memory: &str| {
        let resources =
            json!({ "limits": { "cpu": 1, "memory": memory }, "requests": { "cpu": 0.1 } });
        ctx.patch(CLUSTER, "demo", &json!({ "template": { "resources": resources } }))
    };
    limit("768Mi")?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    let running = ctx.pod_uids("demo")?;
    limit("2Gi")?;
    stalled("demo", "PodRejected demo-0 keeps running")?;
    ensure!(ctx.pod_uids("demo")? == running, "the only broker was deleted");

    // This fits once the old pod is gone, and does not wait for the load balancer.
    let pending = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
    ctx.patch(
        CLUSTER,
        "demo",
        &json!({ "listeners": [{ "name": "client", "port": 9092 }, pending] }),
    )?;
    limit("1Gi")?;
    wait_until("the pod is replaced", TIMEOUT, || {
        Ok((ctx.pod_uids("demo")? != running).then_some(()))
    })?;
    ctx.wait_for_ready(CLUSTER, "demo", "True AddressPending", TIMEOUT)?;
    // Otherwise the broker is back before the status can be read.
    ctx.kubectl(&["cordon", "--selector=kubernetes.io/os=linux"])?;
    let down = ctx
        .kubectl(&["delete", "pod", "demo-0", "--force", "--grace-period=0"])
        .and_then(|_| ctx.wait_for_ready(CLUSTER, "demo", "False BrokerDown", TIMEOUT));
    ctx.kubectl(&["uncordon", "--selector=kubernetes.io/os=linux"])?;
    down?;
    ctx.patch(CLUSTER, "demo", &json!({ "listeners": null }))?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT).map(drop)
}
