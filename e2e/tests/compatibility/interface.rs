//! No name of the latest release that programs rely on may be removed without an upgrade note.
//!
//! Settings, metrics and CRD fields are read from the reference, which other tests keep equal to
//! the code.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, SECOND_CLUSTER};
use e2e::console::Console;
use e2e::process::wait_until;
use e2e::server::klamm_binary;
use e2e::{cache, requests};
use serde_json::{Value, json};

use super::{LATEST, features, fixture, http, recorded_checkout};

const TIMEOUT: Duration = Duration::from_secs(10);
/// What `docs/upgrade-notes.md` lists as removed since the latest release, sorted.
const ANNOUNCED_REMOVALS: &[&str] = &[
    "flag klamm cluster finalize --downgrade",
    "flag klamm cluster finalize --unsafe-downgrade",
    "flag kubectl-klamm cluster finalize --downgrade",
    "flag kubectl-klamm cluster finalize --unsafe-downgrade",
    "resources User reasons UpgradeRequired",
];
const JSON_COMMANDS: [&str; 28] = [
    "consume t -g g -e",
    "cluster status",
    "cluster brokers",
    "cluster features",
    "cluster restart-check 1",
    "cluster lease",
    "topic list",
    "topic describe t",
    "group list",
    "group describe g",
    "group reset g --to beginning",
    "tier status",
    "doctor --watch 0s",
    "txn list",
    "txn describe open",
    "user list",
    "acl list",
    "quota list",
    "schema list",
    "schema get t-value",
    "mirror status",
    "mirror status m",
    "mirror verify m",
    "mirror check --source SOURCE --topics mirrored",
    "cost --watch 1s",
    "topic list --deleted",
    "group describe queue",
    "redrive dlq.queue t --dry-run",
];
/// Requests to the schema registry, ordered so that each succeeds.
const REGISTRY_REQUESTS: [&str; 30] = [
    "POST /subjects/s/versions",
    "POST /subjects/s",
    "POST /compatibility/subjects/s/versions",
    "POST /compatibility/subjects/s/versions/latest",
    "GET /",
    "GET /contexts",
    "GET /schemas",
    "GET /schemas/types",
    "GET /schemas/ids/1",
    "GET /schemas/ids/1/schema",
    "GET /schemas/ids/1/subjects",
    "GET /schemas/ids/1/versions",
    "GET /subjects",
    "GET /subjects/s/versions",
    "GET /subjects/s/versions/1",
    "GET /subjects/s/versions/latest/schema",
    "GET /subjects/s/versions/1/referencedby",
    "PUT /config",
    "GET /config",
    "DELETE /config",
    "PUT /config/s",
    "GET /config/s",
    "DELETE /config/s",
    "PUT /mode",
    "GET /mode",
    "PUT /mode/s",
    "GET /mode/s",
    "DELETE /mode/s",
    "DELETE /subjects/s/versions/1",
    "DELETE /subjects/s?permanent=true",
];

type Names = BTreeSet<String>;

fn flags(binary: &Path, command: &str, names: &mut Names) -> Result<()> {
    let mut words = command.split(' ');
    let program = words.next().context("the command is empty")?;
    let help = cache::run(Command::new(binary).arg0(program).args(words).arg("-h"))?;
    let mut section = "";
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        let mut words = line.split([' ', ',']).filter(|word| !word.is_empty());
        match (indent, section) {
            (0, _) => section = line,
            (2, "Commands:") => {
                if let Some(name) = words.next().filter(|name| *name != "help") {
                    flags(binary, &format!("{command} {name}"), names)?;
                }
            }
            (2 | 6, _) => {
                let options = words.take_while(|word| word.starts_with('-'));
                names.extend(
                    options.map(|flag| format!("flag {command} {}", flag.trim_end_matches('.'))),
                );
            }
            _ => {}
        }
    }
    Ok(())
}

fn json_keys(path: &str, value: &Value, names: &mut Names) {
    match value {
        Value::Array(items) => {
            items.iter().for_each(|item| json_keys(&format!("{path}[]"), item, names));
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                names.insert(format!("{path}.{key}"));
                json_keys(&format!("{path}.{key}"), value, names);
            }
        }
        _ => {}
    }
}

fn collect_from_registry(address: SocketAddr, names: &mut Names) -> Result<()> {
    for request in REGISTRY_REQUESTS {
        let (method, path) = request.split_once(' ').context("a method and a path")?;
        let body = match method {
            "POST" => json!({ "schema": "\"string\"" }),
            "PUT" if path.starts_with("/config") => json!({ "compatibility": "FULL" }),
            "PUT" => json!({ "mode": "READWRITE" }),
            _ => Value::Null,
        };
        let response = requests::send_json(address, method, path, &body, TIMEOUT)?;
        names.insert(format!("registry {request}"));
        json_keys(&format!("registry {request}: "), &response, names);
    }
    Ok(())
}

/// Collects the HTTP API's routes, parameters and fields from its description, and the keys of real responses.
fn collect_from_console(cluster: &Cluster, names: &mut Names) -> Result<()> {
    let console = Console::start(cluster.command("console")?)?;
    let api = http::get(&console, "/openapi.json")?;
    for (path, methods) in api["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let route = format!("http {} {path}", method.to_uppercase());
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let shared = parameter["$ref"].as_str().and_then(|it| api.pointer(&it[1..]));
                names.insert(format!("{route} parameter {}", shared.unwrap_or(parameter)["name"]));
            }
            for (media_type, body) in
                operation["requestBody"]["content"].as_object().into_iter().flatten()
            {
                names.insert(format!("{route} body {media_type}"));
                schema_fields(&format!("{route} body "), &body["schema"], names);
            }
            names.insert(route);
        }
    }
    for (name, schema) in api["components"]["schemas"].as_object().unwrap() {
        schema_fields(&format!("http schema {name}"), schema, names);
    }
    let headers = ["Content-Type: application/vnd.kafka.text.v2+json"];
    let records = r#"{"records": [{"value": "a"}]}"#;
    for (request, body) in [
        ("GET /healthz", ""),
        ("GET /topics", ""),
        ("GET /topics/t/records", ""),
        ("GET /topics/missing/records", ""),
        ("POST /topics/t", records),
        ("POST /topics/t/partitions/0", records),
    ] {
        let (status, response) = console.send(request, &headers, body)?;
        names.insert(format!("http {request}: {status}"));
        let response = serde_json::from_str(&response).unwrap_or_default();
        json_keys(&format!("http {request}: "), &response, names);
    }
    Ok(())
}

fn add_deleted_topic_and_dead_letter(cluster: &Cluster) -> Result<()> {
    cluster.run_klamm("cluster config -c klamm.deleted.topic.retention.ms=3600000")?;
    cluster.run_klamm("topic create deleted -p 1")?;
    cluster.run_klamm("topic delete deleted")?;
    cluster.create_dead_letter_topic("queue")?;
    cluster.configure_queue("queue", &[])?;
    cluster.klamm(&["consume", "t", "-g", "queue", "--queue", "-e", "--exec", "exit 65"]).map(drop)
}

fn collect_from_broker(names: &mut Names) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let registry = launch::free_address()?;
    let bucket = format!("klamm.tier.bucket=file://{}", dir.path().display());
    let listener = format!("klamm.schema.registry.listener={registry}");
    let cluster = Cluster::start(1, &[&features::SETTINGS[..], &[&bucket, &listener]].concat())?;
    features::add_access_rules(&cluster)?;
    let schema = json!({ "schema": "\"string\"" });
    wait_until("the registry is writable", TIMEOUT * 6, || {
        Ok(requests::send_json(registry, "POST", "/subjects/t-value/versions", &schema, TIMEOUT)
            .ok())
    })?;
    collect_from_registry(registry, names)?;
    cluster.run_klamm("topic create u -p 1")?;
    cluster.open_transaction("open", "u")?;
    cluster.run_klamm("topic create t -p 1 -c remote.storage.enable=true")?;
    let input = tempfile::NamedTempFile::new()?;
    fs::write(&input, "key:value\n")?;
    cluster.run_klamm(&format!("produce t -K : -H a=b -f {}", input.path().display()))?;
    add_deleted_topic_and_dead_letter(&cluster)?;
    let source = Cluster::start(1, &[SECOND_CLUSTER])?;
    source.run_klamm("topic create mirrored -p 1")?;
    source.produce("mirrored", "value\n")?;
    let source_address = source.bootstrap();
    cluster.run_klamm(&format!(
        "mirror create m --source {source_address} --topics mirrored --wait"
    ))?;
    for command in JSON_COMMANDS {
        let line = format!("{command} -o json").replace("SOURCE", &source_address);
        let output = cluster.command(&line)?.output()?;
        let value = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("{command}: {output:?}"))?;
        json_keys(&format!("json {command}: "), &value, names);
    }
    collect_from_console(&cluster, names)?;
    let request = wire::ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    for api in requests::send_request(cluster.address(1), &request, TIMEOUT)?.api_keys {
        names.extend(
            (api.min_version..=api.max_version).map(|it| format!("api {} v{it}", api.api_key)),
        );
    }
    for route in ["/livez", "/readyz", "/startupz", "/metrics"] {
        names.extend(
            requests::get(cluster.http_addresses()[0].1, route, TIMEOUT)
                .map(|_| format!("route {route}")),
        );
    }
    Ok(())
}

fn collect_from_reference(root: &Path, names: &mut Names) -> Result<()> {
    for page in ["settings", "metrics", "resources"] {
        let mut kind = String::new();
        for line in fs::read_to_string(root.join(format!("docs/reference/{page}.md")))?.lines() {
            if let Some(heading) = line.strip_prefix("### ").filter(|_| page == "resources") {
                kind = format!(" {heading}");
            }
            let row = line.strip_prefix("| `").or_else(|| line.strip_prefix("### `"));
            let Some((name, _)) = row.and_then(|row| row.split_once('`')) else { continue };
            let labels = line.split('|').nth(3).filter(|_| page == "metrics").unwrap_or("");
            names.insert(
                format!("{page}{kind} {name} {}", labels.trim().replace('`', ""))
                    .trim_end()
                    .to_owned(),
            );
        }
    }
    Ok(())
}

fn schema_fields(path: &str, schema: &Value, names: &mut Names) {
    for (key, schema) in [schema, &schema["items"]]
        .into_iter()
        .filter_map(|it| it["properties"].as_object())
        .flatten()
    {
        names.insert(format!("{path}.{key}"));
        schema_fields(&format!("{path}.{key}"), schema, names);
    }
}

#[test]
fn every_released_name_still_exists() -> Result<()> {
    let root =
        recorded_checkout().unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    let mut names = Names::new();
    for program in ["klamm", "kubectl-klamm"] {
        flags(&klamm_binary()?, program, &mut names)?;
    }
    collect_from_broker(&mut names)?;
    collect_from_reference(&root, &mut names)?;
    let chart = |file: &str| fs::read_to_string(root.join("charts/klamm-operator").join(file));
    schema_fields("chart ", &serde_json::from_str(&chart("values.schema.json")?)?, &mut names);
    let rules = chart("rules/brokers.yaml")? + &chart("rules/operator.yaml")?;
    names.extend(
        rules.lines().filter_map(|line| Some(format!("alert {}", line.split_once("- alert: ")?.1))),
    );
    if recorded_checkout().is_some() {
        fs::write(
            fixture(LATEST, "interface.txt"),
            names.iter().map(|name| format!("{name}\n")).collect::<String>(),
        )?;
    }
    let released = fs::read_to_string(fixture(LATEST, "interface.txt"))?;
    let removed: Vec<&str> = released.lines().filter(|name| !names.contains(*name)).collect();
    let announced = if recorded_checkout().is_some() { &[][..] } else { ANNOUNCED_REMOVALS };
    assert_eq!(removed, announced, "removed since {LATEST}");
    Ok(())
}
