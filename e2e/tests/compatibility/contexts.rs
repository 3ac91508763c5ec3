//! The schema contexts, metadata and rules that a release stored load intact.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::process::wait_until;
use e2e::requests::send_json;
use serde_json::{Value, json};

use super::{check_since, pack, stored, unpack};

const ARCHIVE: &str = "contexts.tar.gz";
/// The file in the archive with the release's responses to [`READS`].
const RESPONSES: &str = "responses.json";
const TIMEOUT: Duration = Duration::from_secs(60);
const READS: [&str; 7] = [
    "/contexts",
    "/subjects/orders-value/versions/1",
    "/subjects/:.shop:orders-value/versions/1",
    "/contexts/.shop/subjects?deleted=true",
    "/contexts/.shop/subjects",
    "/config/:.shop:",
    "/mode/:.shop:",
];

fn start(dir: &Path) -> Result<(Cluster, SocketAddr)> {
    let registry = launch::free_address()?;
    let listener = format!("klamm.schema.registry.listener={registry}");
    let cluster = stored::start(dir, 1, &["klamm.schema.registry.enable=true", &listener])?;
    wait_until("the registry has loaded", TIMEOUT, || Ok(get(registry, "/subjects").ok()))?;
    Ok((cluster, registry))
}

fn get(registry: SocketAddr, path: &str) -> Result<Value> {
    send_json(registry, "GET", path, &Value::Null, TIMEOUT)
}

fn record() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("bucket"))?;
    let (mut cluster, registry) = start(dir.path())?;
    let rule = json!({ "name": "positive", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "message > 0" });
    let with_rules = json!({
        "schema": "\"long\"",
        "metadata": { "properties": { "owner": "shop" } },
        "ruleSet": { "domainRules": [rule] },
    });
    for (method, path, body) in [
        ("POST", "/subjects/orders-value/versions", json!({ "schema": "\"string\"" })),
        ("POST", "/subjects/:.shop:orders-value/versions", with_rules),
        ("POST", "/subjects/:.shop:old/versions", json!({ "schema": "\"int\"" })),
        ("DELETE", "/subjects/:.shop:old", Value::Null),
        ("PUT", "/config/:.shop:", json!({ "compatibility": "FULL" })),
        ("PUT", "/mode/:.shop:", json!({ "mode": "READONLY" })),
    ] {
        send_json(registry, method, path, &body, TIMEOUT)?;
    }
    let mut responses = BTreeMap::new();
    for path in READS {
        responses.insert(path, get(registry, path)?);
    }
    fs::write(dir.path().join(RESPONSES), serde_json::to_vec(&responses)?)?;
    cluster.kill(1)?;
    pack(dir.path(), ARCHIVE)
}

fn check_release(release: &str) -> Result<()> {
    let dir = unpack(release, ARCHIVE, ".")?;
    let released: Value = serde_json::from_slice(&fs::read(dir.path().join(RESPONSES))?)?;
    let (_cluster, registry) = start(dir.path())?;
    for path in READS {
        assert_eq!(get(registry, path)?, released[path], "{path}");
    }
    let schema = json!({ "schema": "\"double\"" });
    let registered = send_json(registry, "POST", "/subjects/new/versions", &schema, TIMEOUT)?;
    assert_eq!(registered["id"], 4, "the ids of all contexts stay taken");
    Ok(())
}

#[test]
fn schema_contexts_load_intact() -> Result<()> {
    check_since("9820c811", record, check_release)
}
