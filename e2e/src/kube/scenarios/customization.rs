//! TLS passthrough, pod templates and storage options.

use std::fmt::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::rolls::wait_until_rolled;
use super::runbooks::KubectlSession;
use super::{cluster, cluster_with, klamm, topic, wait_until_healthy};
use crate::cache;
use crate::kube::context::wait_until;
use crate::kube::{Scenario, TestContext};
use crate::process::Process;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 85,
        name: "a client reaches three brokers through one port of HAProxy, by Ingress and by TLSRoute",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: passthrough,
    },
    Scenario {
        number: 86,
        name: "pods and claims follow the template and their pool, and ephemeral brokers restart safely",
        time_limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: pods_and_storage,
    },
];

const CLUSTER: &str = "cluster.klamm.io";
const TIMEOUT: Duration = Duration::from_secs(150);
const GATEWAY_API: &str = "sigs.k8s.io/gateway-api@v1.5.1";

fn passthrough(ctx: &mut TestContext<'_>) -> Result<()> {
    let module = cache::run(Command::new("go").args(["mod", "download", "-json", GATEWAY_API]))?;
    let module: Value = serde_json::from_str(&module)?;
    let dir = module["Dir"].as_str().context("the module's directory")?;
    let crd = format!("{dir}/config/crd/standard/gateway.networking.k8s.io_tlsroutes.yaml");
    ctx.env().kubectl(&["delete", "--ignore-not-found", "-f", &crd])?;
    let listeners = "listeners: [{name: client, port: 9092}, {name: far, port: 9094, type: Ingress, tls: true, \
                     advertisedPort: 8443, advertisedHost: 'b{id}.klamm.test', bootstrapHost: all.klamm.test}]";
    ctx.apply(&(cluster_with(3, listeners) + &topic("orders", "partitions: 3, replicas: 1")))?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", TIMEOUT)?;
    through_proxy(
        ctx,
        "ingresses",
        "/spec/rules/0/host",
        "/spec/rules/0/http/paths/0/backend/service/name",
    )?;

    ctx.apply(&cluster_with(
        3,
        &listeners.replace("Ingress", "TLSRoute, parentRefs: [{name: public}]"),
    ))?;
    ctx.wait_for_condition(CLUSTER, "demo", "Stalled", "install the Gateway API")?;
    ctx.env().kubectl(&["apply", "--server-side", "-f", &crd])?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    ensure!(ctx.kubectl(&["get", "ingresses"])?.is_empty(), "the Ingresses were not removed");
    through_proxy(ctx, "tlsroutes", "/spec/hostnames/0", "/spec/rules/0/backendRefs/0/name")
}

/// Configures HAProxy from the routes, as an ingress controller would. Then produces and consumes
/// through it.
fn through_proxy(ctx: &TestContext<'_>, kind: &str, host: &str, service: &str) -> Result<()> {
    let routes = ctx.env().json(&["-n", ctx.namespace(), "get", kind])?;
    let mut config =
        "defaults\n mode tcp\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n\
                      frontend kafka\n bind 127.0.0.1:8443\n log stdout format raw daemon\n \
                      log-format routed-to-%b\n tcp-request inspect-delay 5s\n \
                      tcp-request content accept if { req.ssl_hello_type 1 }\n \
                      use_backend %[req.ssl_sni]\n"
            .to_owned();
    let mut hosts = "127.0.0.1".to_owned();
    for route in routes["items"].as_array().context("routes")? {
        let field =
            |pointer| route.pointer(pointer).and_then(Value::as_str).context("a route's field");
        writeln!(
            config,
            "backend {}\n server one {}.{}.svc:9094",
            field(host)?,
            field(service)?,
            ctx.namespace()
        )?;
        write!(hosts, " {}", field(host)?)?;
    }
    let dir = tempfile::tempdir()?;
    let ca = ctx.get("configmap", "demo-connection")?["data"]["ca.crt"].take();
    std::fs::write(dir.path().join("ca.crt"), ca.as_str().context("the public CA")?)?;
    std::fs::write(dir.path().join("hosts"), hosts + "\n")?;
    std::fs::write(dir.path().join("proxy.cfg"), config)?;
    let mut proxy = ctx.env().command("haproxy");
    let proxy = Process::<()>::start(
        "haproxy",
        proxy.args(["-db", "-n", "100", "-f"]).arg(dir.path().join("proxy.cfg")),
        |_| None,
    )?;
    let bootstrap = ctx.get(CLUSTER, "demo")?["status"]["listeners"][1]["bootstrap"].take();
    // Each command on the testbed has its own mount namespace.
    let script = format!(
        "cd {}; mount --bind hosts /etc/hosts
         timeout 20 sh -c 'until ss -ltn | grep -q :8443; do sleep 0.1; done'
         client='timeout 30 kcat -X security.protocol=SSL -X ssl.ca.location=ca.crt -t orders'
         for partition in 0 1 2; do echo {kind} | $client -b {bootstrap} -P -p $partition; done
         $client -b {bootstrap} -C -e",
        dir.path().display()
    );
    let output = KubectlSession::new(ctx)?.run(&script).with_context(|| proxy.recent_output())?;
    ensure!(output.matches(kind).count() == 3, "{output}");
    let reached_all =
        || (0..3).all(|id| proxy.recent_output().contains(&format!("routed-to-b{id}.")));
    wait_until("the proxy has reached each broker", TIMEOUT, || Ok(reached_all().then_some(())))
        .with_context(|| proxy.recent_output())
}

fn pods_and_storage(ctx: &mut TestContext<'_>) -> Result<()> {
    pools(ctx).context("pools")?;
    let ephemeral = |name, replicas| cluster(name, replicas).replace("1Gi", "1Gi, ephemeral: true");
    ctx.apply(&format!(
        "{}---\n{}{}",
        ephemeral("single", 1),
        ephemeral("demo", 3),
        topic("orders", "replicas: 3")
    ))?;
    wait_until_healthy(ctx, 3)?;
    ctx.wait_for_ready(CLUSTER, "single", "True", TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", TIMEOUT)?;
    KubectlSession::new(ctx)?.run("echo kept | kubectl klamm --cluster demo produce orders")?;
    let pods = ctx.pod_uids("demo")?;
    for name in ["single", "demo"] {
        ctx.patch(CLUSTER, name, &json!({ "template": { "logLevel": "info" } }))?;
    }
    wait_until_rolled(ctx, &pods)?;
    ctx.wait_for_ready(CLUSTER, "single", "True Available", TIMEOUT)?;
    ensure!(klamm(ctx, &["consume", "orders", "--exit-at-end"])? == "kept\n");
    ensure!(ctx.get("pvc", "data-demo-0").is_err(), "an ephemeral broker has a claim");
    Ok(())
}

fn pools(ctx: &TestContext<'_>) -> Result<()> {
    let mounts = json!([{ "name": "shared", "mountPath": "/shared" }]);
    let container = |name: &str, script: &str| {
        json!({
            "name": name, "image": "klamm.test/busybox:1", "args": ["-c", script], "volumeMounts": mounts,
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
        })
    };
    let template = json!({
        "serviceAccountName": "brokers", "imagePullPolicy": "Never",
        "securityContext": { "runAsUser": 1234 },
        "env": [{ "name": "KLAMM_BOOTSTRAP", "value": "pools-bootstrap:9092" }],
        "volumes": [{ "name": "shared", "emptyDir": {} }], "volumeMounts": mounts,
        "initContainers": [container("prepare", "id -u > /shared/user")],
        "sidecars": [container("agent", "trap exit TERM; sleep 1000 & wait")],
    });
    let small = json!({ "size": "512Mi", "storageClassName": "local-path" });
    let mut cluster = json!({
        "apiVersion": "klamm.io/v1alpha1", "kind": "Cluster", "metadata": { "name": "pools" },
        "spec": {
            "storage": { "size": "1Gi", "labels": { "team": "shop" } },
            "listeners": [
                { "name": "client", "port": 9092 },
                { "name": "far", "port": 9094, "type": "NodePort", "nodePort": 30050 },
            ],
            "nodePools": [
                { "name": "data", "replicas": 1, "firstId": 0, "roles": "Broker", "template": template },
                { "name": "vote", "replicas": 1, "firstId": 100, "roles": "Controller", "storage": small },
            ],
        },
    });
    ctx.kubectl(&["create", "serviceaccount", "brokers"])?;
    ctx.apply(&cluster.to_string())?;
    ctx.wait_for_ready(CLUSTER, "pools", "True Available", TIMEOUT)?;
    let node = ctx.env().node_address()?;
    let output = KubectlSession::new(ctx)?.run(&format!(
        "kubectl exec pools-data-0 -c agent -- id >&2
         kubectl exec pools-data-0 -- klamm produce users --file /shared/user >&2
         kcat -b {node}:30050 -C -e -t users"
    ))?;
    ensure!(output == "1234\n", "{output}");
    cluster["spec"]["storage"]["annotations"] = json!({ "backup": "daily" });
    ctx.apply(&cluster.to_string())?;
    ctx.wait_for_ready(CLUSTER, "pools", "True Available", TIMEOUT)?;
    let fields = "{.spec.resources.requests.storage} {.spec.storageClassName} {..team} {..backup};";
    let claims = ctx.kubectl(&[
        "get",
        "pvc",
        "-o",
        &format!("jsonpath={{range .items[*]}}{fields}{{end}}"),
    ])?;
    ensure!(claims == "1Gi hostpath shop daily;512Mi local-path shop daily;", "{claims}");
    ctx.apply(&cluster.to_string().replace("512Mi", "256Mi"))?;
    ctx.kubectl(&["wait", CLUSTER, "pools", "--for=condition=StorageDiffers", "--timeout=60s"])?;
    ctx.kubectl(&["delete", CLUSTER, "pools"]).map(drop)
}
