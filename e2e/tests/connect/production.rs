//! Connectors that exist already, hang, fail for good or outlive their Connect.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::kafka::disk;
use e2e::process::wait_until;
use e2e::{cache, connect};
use serde_json::{Value, json};
use world::Disk;

use super::{SINK, TIMEOUT, Up, manifest, resource, write};

fn workers(namespace: &str) -> Value {
    let config = json!({
        "plugin.discovery": "service_load", "offset.flush.interval.ms": 200,
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "config.providers": "file", "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
    });
    let consumer = json!({ "topics": ["shop.*"], "groups": [if namespace == "shop" { "shop.*" } else { "connect-*" }] });
    let spec = json!({ "secrets": ["target"], "config": config, "consumer": consumer, "producer": { "topics": ["shop.*"] } });
    resource("Connect", namespace, "etl", spec)
}

fn start(kafka: &str, workers: &Value) -> Result<Option<Up>> {
    if cache::is_skipped("Kafka Connect", connect::TOOLS)? {
        return Ok(None);
    }
    let up = Up::start(&connect::prepare(&[kafka])?.join(kafka), std::slice::from_ref(workers))?;
    up.wait_for("connects", "etl", "Running", "")?;
    Ok(Some(up))
}

impl Up {
    fn read(&self, name: &str) -> Result<String> {
        Ok(String::from_utf8(disk().read(&self.path(name))?)?)
    }

    fn run(&self, line: &str) -> Result<String> {
        cache::run(&mut self.command(line)?)
    }

    /// Returns the HTTP status.
    fn put(&self, path: &str, body: &Value, password: &str) -> Result<String> {
        let settings =
            self.read(".klamm/demo/secrets/default/etl-connect-worker/worker.properties")?;
        let url = settings
            .lines()
            .find_map(|line| line.strip_prefix("listeners="))
            .context("no listener")?;
        let mut curl = Command::new("curl");
        curl.args([
            "-sXPUT",
            "--noproxy",
            "*",
            "-o/dev/null",
            "-w%{http_code}",
            "-HContent-Type: application/json",
        ]);
        cache::run(curl.args([
            format!("-uklamm:{password}"),
            format!("-d{body}"),
            format!("{url}{path}"),
        ]))
    }

    fn wait_for_field(&self, name: &str, pointer: &str, expected: &Value) -> Result<()> {
        let has_value = || {
            Ok((self.status("connectors", name)?.pointer(pointer) == Some(expected)).then_some(()))
        };
        e2e::process::wait_until_every(
            std::time::Duration::from_millis(250),
            pointer,
            TIMEOUT,
            has_value,
        )
        .with_context(|| format!("{:?}", self.status("connectors", name)))
    }
}

#[test]
fn a_sink_of_kafka_3_9_is_taken_over_rewound_and_reset() -> Result<()> {
    let workers = workers("default");
    let Some(up) = start("kafka-3.9", &workers)? else { return Ok(()) };
    ensure!(
        up.read(".klamm/demo/connect/default/etl/worker.log")?.contains("Kafka Connect started")
    );
    let existing = json!({ "connector.class": SINK, "topics": "shop.notes", "file": "out" });
    let password = up.read(".klamm/demo/secrets/default/etl-connect-rest/password")?;
    ensure!(up.put("/connectors/Notes%20Sink/config", &existing, "guess")? == "401");
    ensure!(up.put("/connectors/Notes%20Sink/config", &existing, &password)? == "201");
    up.produce("one\ntwo")?;
    up.wait_for_file("out", "one\ntwo\n")?;

    let config = json!({ "topics": "shop.notes", "file": "out" });
    let spec = json!({ "connectorName": "Notes Sink", "class": SINK, "config": config, "reset": { "token": "a" } });
    let mut sink = resource("Connector", "default", "archive", spec.clone());
    up.declare(&[workers.clone(), sink.clone()])?;
    ensure!(up.wait_for("connectors", "archive", "Running", "")?["group"] == "connect-Notes Sink");
    let stored =
        up.as_admin("consume default.connect-etl.configs --from beginning --exit-at-end")?;
    ensure!(
        stored.matches("\"connector.class\"").count() == 2,
        "one connector and one task were stored: {stored}"
    );

    // Deleting a second resource for the same connector leaves it alone.
    let twin = resource("Connector", "default", "a-twin", spec);
    up.declare(&[workers.clone(), sink.clone(), twin.clone()])?;
    up.wait_for("connectors", "a-twin", "Conflict", "Connector default/archive")?;
    write(&up.path("twin.yaml"), &manifest(&[twin]))?;
    up.run("delete -f twin.yaml")?;

    up.wait_for_field("archive", "/progress/offsets/0/offset", &json!("2"))?;
    write(
        &up.path("offsets.json"),
        &up.run("connector offsets archive -o json")?.replace(": 2", ": 1"),
    )?;
    let set_offsets = "connector set-offsets archive -f offsets.json";
    ensure!(up.run(set_offsets).is_err_and(|error| error.to_string().contains("state: Stopped")));
    sink["spec"]["state"] = json!("Stopped");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for("connectors", "archive", "Stopped", "")?;
    up.run(set_offsets)?;
    up.wait_for_field("archive", "/progress/lag", &json!(1))?;
    sink["spec"]["state"] = json!("Running");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for_file("out", "one\ntwo\ntwo\n")?;

    sink["spec"]["reset"]["token"] = json!("b");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for_file("out", "one\ntwo\ntwo\none\ntwo\n")?;
    sink["spec"]["reset"]["token"] = json!("a");
    sink["spec"]["config"]["file"] = json!("reverted");
    up.declare(&[workers.clone(), sink.clone()])?;
    wait_until("the task has the change", TIMEOUT, || {
        Ok(up.path("reverted").exists().then_some(()))
    })?;
    up.produce("three")?;
    up.wait_for_file("reverted", "three\n")?;

    // The offsets outlive the connector, and a new one must not pass them by.
    write(&up.path("sink.yaml"), &manifest(&[sink.clone()]))?;
    up.run("delete -f sink.yaml --timeout 90s")?;
    sink["metadata"]["name"] = json!("again");
    up.declare(&[workers, sink])?;
    up.wait_for("connectors", "again", "InvalidConfig", "has offsets in the group").map(drop)
}

#[test]
fn a_stall_is_named_and_delays_nothing_else() -> Result<()> {
    let workers = workers("shop");
    let Some(up) = start("kafka", &workers)? else { return Ok(()) };
    let connector = |name: &str, class: &str, config: Value| {
        resource("Connector", "shop", name, json!({ "class": class, "config": config }))
    };
    write(&up.path("lines"), "row\n")?;
    let mut all = vec![
        connector("archive", SINK, json!({ "topics": "shop.notes", "file": "out" })),
        connector("failing", SINK, json!({ "topics": "shop.refunds", "file": "later/out" })),
        connector(
            "refunds",
            "FileStreamSource",
            json!({ "topic": "shop.refunds", "file": "lines" }),
        ),
        workers,
        connector("denied", SINK, json!({ "topics": "billing", "file": "denied" })),
    ];
    all[4]["spec"]["autoRestart"] = json!({ "maxRestarts": 1 });
    all[1]["spec"]["autoRestart"] = json!({ "maxRestarts": 1 });
    up.declare(&all)?;
    up.wait_for("connectors", "refunds", "TopicNotFound", "topic shop.refunds does not exist")?;
    up.wait_for("connectors", "failing", "TaskFailed", "no further restart")?;
    up.wait_for("connectors", "archive", "Running", "")?;

    // Rights for something else do not lift the limit.
    up.wait_for("connectors", "denied", "TaskFailed", "no further restart")?;
    all[3]["spec"]["producer"]["topics"] = json!(["shop.*", "shop.notes"]);

    // The validation reads from a pipe that nobody writes to.
    cache::run(Command::new("mkfifo").arg(up.path("pipe")))?;
    all[0]["spec"]["config"]["slow"] = json!("${file:pipe:key}");
    up.declare(&all)?;
    up.wait_for("connectors", "archive", "Applying", "validating")?;
    all[0]["spec"]["state"] = json!("Stopped");
    all.push(resource("Topic", "shop", "shop.refunds", json!({ "partitions": 1 })));
    up.declare(&all)?;
    up.wait_for_field("archive", "/state", &json!("STOPPED"))?;
    up.wait_for("topics", "shop.refunds", "Created", "")?;
    ensure!(
        up.status("connectors", "archive")?.to_string().contains("validating"),
        "the validation is still running"
    );

    up.wait_for("connectors", "refunds", "Running", "")?;
    up.wait_for_field("refunds", "/progress/offsets/0/offset", &json!(r#"{"position":4}"#))?;
    disk().create_dir_all(&up.path("later"))?;
    up.run("connector restart failing --task 0")?;
    up.wait_for_file("later/out", "row\n")?;
    ensure!(up.status("connectors", "failing")?["restarts"] == 1);
    ensure!(up.status("connectors", "denied")?["restarts"] == 1);
    Ok(())
}

#[test]
fn no_task_runs_with_missing_or_outdated_values() -> Result<()> {
    let mut workers = workers("shop");
    // The REST login then uses its other system property.
    workers["spec"]["template"] = json!({ "env": [{ "name": "JDK_JAVA_OPTIONS", "value": "-Djava.security.properties=own" }] });
    let Some(up) = start("kafka", &workers)? else { return Ok(()) };
    let secret = up.path(".klamm/demo/secrets/shop/target/field");
    write(&secret, "first")?;
    let config = json!({
        "topics": "shop.notes", "file": "out", "transforms": "tag", "transforms.tag.field": "${secret:target:field}",
        "transforms.tag.type": "org.apache.kafka.connect.transforms.HoistField$Value",
    });
    let mut sink =
        resource("Connector", "shop", "archive", json!({ "class": SINK, "config": config }));
    up.declare(&[workers.clone(), sink.clone()])?;
    up.produce("one")?;
    up.wait_for_file("out", "Struct{first=one}\n")?;

    // Without its Secret, the operator cannot win a race against the stored configuration.
    write(&up.path("workers.yaml"), &manifest(&[workers.clone()]))?;
    up.run("delete -f workers.yaml --timeout 90s")?;
    disk().remove_file(&secret)?;
    up.produce("two")?;
    workers["spec"]["config"]["offset.flush.interval.ms"] = json!(250);
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for("connectors", "archive", "InvalidSecret", "does not exist")?;
    up.wait_for_field("archive", "/state", &json!("STOPPED"))
        .with_context(|| format!("{:?}", up.read("out")))?;
    write(&secret, "second")?;
    up.wait_for_file("out", "Struct{first=one}\nStruct{second=two}\n")?;

    // A change during a pause applies to the records that have waited.
    sink["spec"]["state"] = json!("Paused");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for("connectors", "archive", "Paused", "")?;
    up.produce("three")?;
    sink["spec"]["config"]["file"] = json!("other");
    sink["spec"]["state"] = json!("Running");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for_file("other", "Struct{second=three}\n")?;

    // So does a change while no worker runs.
    workers["spec"]["replicas"] = json!(0);
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for("connects", "etl", "Stopped", "")?;
    up.produce("four")?;
    write(&up.path("names"), "file=last")?;
    workers["spec"]["replicas"] = json!(1);
    sink["spec"]["config"]["file"] = json!("${file:names:file}");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for_file("last", "Struct{second=four}\n")?;

    // And a change while the worker keeps crashing.
    let mut broken = workers.clone();
    broken["spec"]["config"]["offset.flush.interval.ms"] = json!("soon");
    up.declare(&[broken.clone(), sink.clone()])?;
    up.wait_for("connectors", "archive", "ConnectNotReady", "")?;
    sink["spec"]["config"]["transforms.tag.field"] = json!("third");
    up.declare(&[broken, sink.clone()])?;
    up.wait_for("connects", "etl", "WorkerFailed", "")?;
    up.produce("five")?;
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for_file("last", "Struct{second=four}\nStruct{third=five}\n")?;

    workers["spec"]["config"]["config.providers"] = json!("env");
    up.declare(&[workers.clone(), sink.clone()])?;
    up.wait_for("connects", "etl", "InvalidSpec", "still refers to")?;

    // A re-created Connect has the connectors of its predecessor, even before its first worker.
    up.run("delete -f workers.yaml --timeout 90s")?;
    workers["spec"]["replicas"] = json!(0);
    up.declare(&[workers, sink.clone()])?;
    up.wait_for("connects", "etl", "Stopped", "")?;
    write(&up.path("sink.yaml"), &manifest(&[sink]))?;
    ensure!(up.run("delete -f sink.yaml --timeout 3s").is_err(), "the connector is still stored");
    up.wait_for("connectors", "archive", "ConnectNotReady", "needs a worker").map(drop)
}
