//! Connect and Connector resources under `klamm up`, with a real worker.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::kafka::disk;
use e2e::process::{Process, wait_until, wait_until_every};
use e2e::server::klamm_binary;
use e2e::{cache, connect};
use serde_json::{Value, json};
use tempfile::TempDir;
use world::Disk;

mod production;

const TIMEOUT: Duration = Duration::from_secs(120);
const SINK: &str = "org.apache.kafka.connect.file.FileStreamSinkConnector";

/// `klamm up` with a secured Cluster that grants `shop.*` to the namespace `shop`.
struct Up {
    process: Process,
    dir: TempDir,
    ports: [u16; 2],
}

fn resource(kind: &str, namespace: &str, name: &str, mut spec: Value) -> Value {
    match kind {
        "Cluster" => {}
        "Connector" => spec["connectRef"] = json!({ "name": "etl" }),
        _ => spec["clusterRef"] = json!({ "name": "demo", "namespace": "default" }),
    }
    json!({ "apiVersion": "klamm.io/v1alpha1", "kind": kind, "metadata": { "name": name, "namespace": namespace }, "spec": spec })
}

fn write(path: &Path, text: &str) -> Result<()> {
    disk().create_dir_all(path.parent().context("no parent")?)?;
    Ok(disk().write_atomic(path, text.as_bytes())?)
}

fn manifest(resources: &[Value]) -> String {
    resources.iter().map(|it| format!("---\n{it}\n")).collect()
}

impl Up {
    fn start(kafka_home: &Path, resources: &[Value]) -> Result<Self> {
        let (dir, ports) = (tempfile::tempdir()?, [launch::free_port()?, launch::free_port()?]);
        let cluster = json!({
            "replicas": 1, "storage": { "size": "1Gi" },
            "listeners": [{ "name": "client", "port": 9092, "tls": true, "authentication": { "type": "SCRAM" } }],
            "allowedNamespaces": { "from": "Names", "names": ["shop"] },
            "authorization": { "superUsers": ["User:admin"], "namespaces": [{ "name": "shop", "resources": ["shop.*"] }] },
            "config": { "transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1, "auto.create.topics.enable": false },
        });
        let base = [
            resource("Cluster", "default", "demo", cluster),
            resource("User", "default", "admin", json!({ "authentication": { "type": "SCRAM" } })),
            resource("Topic", "shop", "shop.notes", json!({ "partitions": 1 })),
        ];
        write(&dir.path().join("yaml/base.yaml"), &manifest(&base))?;
        write(&dir.path().join("yaml/connect.yaml"), &manifest(resources))?;
        Ok(Self { process: Self::launch(dir.path(), ports[0], kafka_home)?, dir, ports })
    }

    fn launch(dir: &Path, port: u16, kafka_home: &Path) -> Result<Process> {
        let mut up = launch::up(klamm_binary()?, dir, format!("127.0.0.1:{port}"));
        up.args(["-f", "yaml"])
            .env("KAFKA_HOME", kafka_home)
            .env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
        launch::start("up", &mut up, || dir.join(".klamm/demo/status.json").exists())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn declare(&self, resources: &[Value]) -> Result<()> {
        write(&self.path("yaml/connect.yaml"), &manifest(resources))
    }

    fn command(&self, line: &str) -> Result<Command> {
        let mut klamm = launch::isolated(klamm_binary()?);
        klamm.args(line.split(' ')).current_dir(self.dir.path());
        Ok(klamm)
    }

    fn as_admin(&self, line: &str) -> Result<String> {
        cache::run(&mut self.command(&format!(
            "{line} --command-config .klamm/demo/secrets/default/admin/client.properties"
        ))?)
    }

    fn produce(&self, value: &str) -> Result<()> {
        write(&self.path("input"), value)?;
        self.as_admin("produce shop.notes --file input").map(drop)
    }

    fn status(&self, kind: &str, name: &str) -> Result<Value> {
        let output = cache::run(&mut self.command(&format!("get {kind} {name} -o json"))?)?;
        Ok(serde_json::from_str::<Value>(&output)?[0]["status"].take())
    }

    /// Waits until `Ready` has this reason and a message that contains `text`.
    fn wait_for(&self, kind: &str, name: &str, reason: &str, text: &str) -> Result<Value> {
        let mut last = Value::Null;
        let matches = |it: &Value| {
            it["type"] == "Ready"
                && it["reason"] == reason
                && it["message"].to_string().contains(text)
        };
        let found = wait_until_every(
            Duration::from_millis(250),
            &format!("{name} is {reason}"),
            TIMEOUT,
            || {
                last = self.status(kind, name).unwrap_or_default();
                Ok(last["conditions"]
                    .as_array()
                    .is_some_and(|it| it.iter().any(matches))
                    .then(|| last.clone()))
            },
        );
        found.with_context(|| format!("{last:#}\n{}", self.process.recent_output()))
    }

    fn wait_for_file(&self, name: &str, expected: &str) -> Result<()> {
        let read = || {
            disk()
                .read(&self.path(name))
                .map(|it| String::from_utf8_lossy(&it).into_owned())
                .unwrap_or_default()
        };
        wait_until(&format!("{name} has {expected:?}"), TIMEOUT, || {
            Ok((read() == expected).then_some(()))
        })
        .with_context(|| format!("it has {:?}; {:?}", read(), self.status("connectors", "archive")))
    }
}

#[test]
fn a_connector_follows_its_spec_and_its_secret() -> Result<()> {
    if cache::is_skipped("Kafka Connect", connect::TOOLS)? {
        return Ok(());
    }
    let kafka = connect::prepare(&["kafka"])?.join("kafka");
    let workers = json!({
        "exactlyOnce": true, "secrets": ["target"], "config": { "plugin.discovery": "service_load", "offset.flush.interval.ms": 200 },
        "consumer": { "topics": ["shop.notes"] }, "producer": { "topics": ["shop.notes"] },
    });
    let workers = resource("Connect", "shop", "etl", workers);
    let config = json!({ "topics": "shop.notes", "file": "${secret:target:file}", "value.converter": "org.apache.kafka.connect.storage.StringConverter" });
    let mut sink = resource(
        "Connector",
        "shop",
        "archive",
        json!({ "class": SINK, "config": config, "reset": { "token": "a" } }),
    );
    let mut up = Up::start(&kafka, &[workers.clone(), sink.clone()])?;
    let plugins = up.wait_for("connects", "etl", "Running", "")?["plugins"].to_string();
    ensure!(plugins.contains(SINK), "{plugins}");
    up.wait_for("connectors", "archive", "InvalidSecret", "does not exist")?;

    // The sink cannot open its file, and its exception quotes the Secret's value.
    let secret = up.path(".klamm/demo/secrets/shop/target/file");
    write(&secret, "hunter2/first\n")?;
    up.produce("one")?;
    let failed =
        up.wait_for("connectors", "archive", "TaskFailed", "NoSuchFileException: [hidden]")?;
    ensure!(!failed.to_string().contains("hunter2"), "{failed}");
    disk().create_dir_all(&up.path("hunter2"))?;
    up.wait_for_file("hunter2/first", "one\n")?;

    write(&secret, "hunter2/second")?;
    wait_until("the task has the new value", TIMEOUT, || {
        Ok(up.path("hunter2/second").exists().then_some(()))
    })?;
    up.produce("two")?;
    up.wait_for_file("hunter2/second", "two\n")?;
    let stored = up.as_admin("consume shop.connect-etl.configs --from beginning --exit-at-end")?;
    ensure!(stored.contains("${klamm:") && !stored.contains("hunter2"), "{stored}");

    // A rejected change leaves the connector running.
    let mut invalid = sink.clone();
    invalid["spec"]["config"]["errors.tolerance"] = json!("some");
    up.declare(&[workers.clone(), invalid.clone()])?;
    up.wait_for("connectors", "archive", "InvalidConfig", "errors.tolerance")?;
    invalid["spec"]["class"] = json!("a.Missing");
    up.declare(&[workers.clone(), invalid])?;
    up.wait_for("connectors", "archive", "InvalidConfig", "spec.class")?;
    up.produce("three")?;
    up.wait_for_file("hunter2/second", "two\nthree\n")?;

    let mut twin = sink.clone();
    twin["metadata"]["name"] = json!("twin");
    twin["spec"]["config"]["consumer.override.group.id"] = json!("shop.connect-etl.archive");
    up.declare(&[workers.clone(), sink.clone(), twin.clone()])?;
    up.wait_for("connectors", "twin", "InvalidConfig", "Connector shop/archive uses the group")?;
    twin["spec"]["config"] = json!({ "topics": "shop.notes", "file": "${secrets:target:file}" });
    up.declare(&[workers.clone(), sink.clone(), twin])?;
    up.wait_for("connectors", "twin", "InvalidSecret", "no config provider")?;

    for state in ["Paused", "Stopped", "Running"] {
        sink["spec"]["state"] = json!(state);
        up.declare(&[workers.clone(), sink.clone()])?;
        up.wait_for("connectors", "archive", state, "")?;
    }
    sink["spec"]["reset"]["token"] = json!("b");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for_file("hunter2/second", "two\nthree\none\ntwo\nthree\n")?;

    // Neither a restart that loses the status nor re-creating the Connector repeats the reset.
    ensure!(up.process.stop()?.success());
    disk().remove_file(&up.path(".klamm/demo/status.json"))?;
    up.process = Up::launch(up.dir.path(), up.ports[1], &kafka)?;
    ensure!(up.wait_for("connectors", "archive", "Running", "")?["lastReset"] == "b");
    write(&up.path("sink.yaml"), &manifest(&[sink.clone()]))?;
    cache::run(&mut up.command("delete -f sink.yaml")?)?;
    sink["spec"]["deletionPolicy"] = json!("DeleteOffsets");
    write(&up.path("lines"), "four\n")?;
    let config = json!({ "topic": "shop.notes", "file": "lines", "exactly.once.support": "required", "value.converter": "org.apache.kafka.connect.storage.StringConverter" });
    let source = resource(
        "Connector",
        "shop",
        "lines",
        json!({ "class": "FileStreamSource", "config": config }),
    );
    up.declare(&[workers, sink, source])?;
    up.wait_for_file("hunter2/second", "two\nthree\none\ntwo\nthree\nfour\n")?;

    cache::run(&mut up.command("delete -f yaml/connect.yaml --timeout 90s")?)?;
    let groups = up.as_admin("group list")?;
    ensure!(!groups.contains("shop.connect-etl.archive"), "{groups}");
    wait_until("the workers' User is revoked", TIMEOUT, || {
        Ok((!up.as_admin("user list")?.contains("etl-connect")).then_some(()))
    })?;
    ensure!(up.as_admin("topic list")?.contains("shop.connect-etl.offsets"));
    Ok(())
}

#[test]
fn workers_do_not_start_with_names_that_are_not_theirs() -> Result<()> {
    let topics =
        |offsets: &str| json!({ "configs": "shop.c", "offsets": offsets, "status": "shop.s" });
    let resources = [
        resource("Connect", "shop", "a", json!({})),
        resource("Connect", "shop", "b", json!({ "groupId": "shop.connect-a" })),
        resource("Connect", "shop", "c", json!({ "groupId": "billing" })),
        resource("Connect", "shop", "d", json!({ "storageTopics": topics("billing.offsets") })),
        resource("Connect", "shop", "e", json!({ "consumer": { "topics": ["billing.*"] } })),
        resource("Connect", "other", "f", json!({})),
        resource("Connect", "shop", "h", json!({ "storageTopics": topics("shop.c") })),
        resource(
            "Connect",
            "shop",
            "g",
            json!({ "config": { "listeners": "http://0.0.0.0:8083" } }),
        ),
        resource("Connect", "shop", "i", json!({ "config": { "connect.protocol": "compatible" } })),
    ];
    let up = Up::start(Path::new("no-kafka"), &resources)?;
    for (name, reason, text) in [
        ("a", "InvalidSpec", "KAFKA_HOME"),
        ("b", "Conflict", "Connect shop/a"),
        ("c", "GrantExceeded", "spec.groupId"),
        ("d", "GrantExceeded", "billing.offsets"),
        ("e", "GrantExceeded", "billing."),
        ("f", "NamespaceNotAllowed", ""),
        ("g", "InvalidSpec", "listeners"),
        ("h", "InvalidSpec", "must differ"),
        ("i", "InvalidSpec", "accepts tasks from anyone"),
    ] {
        up.wait_for("connects", name, reason, text)?;
    }
    Ok(())
}
