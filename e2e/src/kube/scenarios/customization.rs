//! TLS passthrough, pod templates and storage options.

use std::fmt::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::pages::Person;
use super::rolls::until_rolled;
use super::{cluster, cluster_with, klamm, topic, until_whole};
use crate::cache;
use crate::kube::stage::until;
use crate::kube::{Scenario, Stage};
use crate::process::Process;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 85,
        name: "a client reaches three brokers through one port of HAProxy, by Ingress and by TLSRoute",
        limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: passthrough,
    },
    Scenario {
        number: 86,
        name: "pods and claims follow the template and their pool, and ephemeral brokers restart safely",
        limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: pods_and_storage,
    },
];

const CLUSTER: &str = "cluster.klamm.io";
const TIMEOUT: Duration = Duration::from_secs(150);
const GATEWAY_API: &str = "sigs.k8s.io/gateway-api@v1.5.1";

fn passthrough(stage: &mut Stage<'_>) -> Result<()> {
    let module = cache::run(Command::new("go").args(["mod", "download", "-json", GATEWAY_API]))?;
    let module: Value = serde_json::from_str(&module)?;
    let dir = module["Dir"].as_str().context("the module's directory")?;
    let crd = format!("{dir}/config/crd/standard/gateway.networking.k8s.io_tlsroutes.yaml");
    stage.site().kubectl(&["delete", "--ignore-not-found", "-f", &crd])?;
    let listeners = "listeners: [{name: client, port: 9092}, {name: far, port: 9094, type: Ingress, tls: true, \
                     advertisedPort: 8443, advertisedHost: 'b{id}.klamm.test', bootstrapHost: all.klamm.test}]";
    stage.apply(&(cluster_with(3, listeners) + &topic("orders", "partitions: 3, replicas: 1")))?;
    stage.until_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    stage.until_ready("topic.klamm.io", "orders", "True", TIMEOUT)?;
    through_proxy(
        stage,
        "ingresses",
        "/spec/rules/0/host",
        "/spec/rules/0/http/paths/0/backend/service/name",
    )?;

    stage.apply(&cluster_with(
        3,
        &listeners.replace("Ingress", "TLSRoute, parentRefs: [{name: public}]"),
    ))?;
    stage.until_condition(CLUSTER, "demo", "Stalled", "install the Gateway API")?;
    stage.site().kubectl(&["apply", "--server-side", "-f", &crd])?;
    stage.until_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    ensure!(stage.kubectl(&["get", "ingresses"])?.is_empty(), "the Ingresses were not removed");
    through_proxy(stage, "tlsroutes", "/spec/hostnames/0", "/spec/rules/0/backendRefs/0/name")
}

/// Does a controller's job: configures HAProxy from the routes. Then writes and reads through it.
fn through_proxy(stage: &Stage<'_>, kind: &str, host: &str, service: &str) -> Result<()> {
    let routes = stage.site().json(&["-n", stage.namespace(), "get", kind])?;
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
            stage.namespace()
        )?;
        write!(hosts, " {}", field(host)?)?;
    }
    let dir = tempfile::tempdir()?;
    let ca = stage.get("configmap", "demo-connection")?["data"]["ca.crt"].take();
    std::fs::write(dir.path().join("ca.crt"), ca.as_str().context("the public CA")?)?;
    std::fs::write(dir.path().join("hosts"), hosts + "\n")?;
    std::fs::write(dir.path().join("proxy.cfg"), config)?;
    let mut proxy = stage.site().command("haproxy");
    let proxy = Process::<()>::start(
        "haproxy",
        proxy.args(["-db", "-n", "100", "-f"]).arg(dir.path().join("proxy.cfg")),
        |_| None,
    )?;
    let bootstrap = stage.get(CLUSTER, "demo")?["status"]["listeners"][1]["bootstrap"].take();
    // Each command on the testbed has its own mount namespace.
    let script = format!(
        "cd {}; mount --bind hosts /etc/hosts
         timeout 20 sh -c 'until ss -ltn | grep -q :8443; do sleep 0.1; done'
         client='timeout 30 kcat -X security.protocol=SSL -X ssl.ca.location=ca.crt -t orders'
         for partition in 0 1 2; do echo {kind} | $client -b {bootstrap} -P -p $partition; done
         $client -b {bootstrap} -C -e",
        dir.path().display()
    );
    let read = Person::new(stage)?.does(&script).with_context(|| proxy.notes())?;
    ensure!(read.matches(kind).count() == 3, "{read}");
    let reached_all = || (0..3).all(|id| proxy.notes().contains(&format!("routed-to-b{id}.")));
    until("the proxy has reached each broker", TIMEOUT, || Ok(reached_all().then_some(())))
        .with_context(|| proxy.notes())
}

fn pods_and_storage(stage: &mut Stage<'_>) -> Result<()> {
    pools(stage).context("pools")?;
    let ephemeral = |name, replicas| cluster(name, replicas).replace("1Gi", "1Gi, ephemeral: true");
    stage.apply(&format!(
        "{}---\n{}{}",
        ephemeral("single", 1),
        ephemeral("demo", 3),
        topic("orders", "replicas: 3")
    ))?;
    until_whole(stage, 3)?;
    stage.until_ready(CLUSTER, "single", "True", TIMEOUT)?;
    stage.until_ready("topic.klamm.io", "orders", "True", TIMEOUT)?;
    Person::new(stage)?.does("echo kept | kubectl klamm --cluster demo produce orders")?;
    let pods = stage.pod_uids("demo")?;
    for name in ["single", "demo"] {
        stage.patch(CLUSTER, name, &json!({ "template": { "logLevel": "info" } }))?;
    }
    until_rolled(stage, &pods)?;
    stage.until_ready(CLUSTER, "single", "True Available", TIMEOUT)?;
    ensure!(klamm(stage, &["consume", "orders", "--exit-at-end"])? == "kept\n");
    ensure!(stage.get("pvc", "data-demo-0").is_err(), "an ephemeral broker has a claim");
    Ok(())
}

fn pools(stage: &Stage<'_>) -> Result<()> {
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
    stage.kubectl(&["create", "serviceaccount", "brokers"])?;
    stage.apply(&cluster.to_string())?;
    stage.until_ready(CLUSTER, "pools", "True Available", TIMEOUT)?;
    let node = stage.site().address()?;
    let read = Person::new(stage)?.does(&format!(
        "kubectl exec pools-data-0 -c agent -- id >&2
         kubectl exec pools-data-0 -- klamm produce users --file /shared/user >&2
         kcat -b {node}:30050 -C -e -t users"
    ))?;
    ensure!(read == "1234\n", "{read}");
    cluster["spec"]["storage"]["annotations"] = json!({ "backup": "daily" });
    stage.apply(&cluster.to_string())?;
    stage.until_ready(CLUSTER, "pools", "True Available", TIMEOUT)?;
    let fields = "{.spec.resources.requests.storage} {.spec.storageClassName} {..team} {..backup};";
    let claims = stage.kubectl(&[
        "get",
        "pvc",
        "-o",
        &format!("jsonpath={{range .items[*]}}{fields}{{end}}"),
    ])?;
    ensure!(claims == "1Gi hostpath shop daily;512Mi local-path shop daily;", "{claims}");
    ensure!(stage.refused(&cluster.to_string().replace("512Mi", "1Mi"))?.contains("cannot shrink"));
    stage.kubectl(&["delete", CLUSTER, "pools"]).map(drop)
}
