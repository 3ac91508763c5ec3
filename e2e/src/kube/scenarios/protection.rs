//! The volumes of a protected Cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::super::context::wait_until;
use super::super::{Scenario, TestContext};
use super::{cluster_with, klamm, topic};

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 104,
    name: "a protected Cluster returns with its records after its namespace was deleted",
    time_limit: Duration::from_secs(400),
    is_smoke: false,
    needs_testbed: false,
    run: delete_namespace,
}];

const TIMEOUT: Duration = Duration::from_secs(60);
/// The arguments of the commands in `docs/operations/delete-and-move.md`.
const UNBIND: &str = r#"[{"op": "remove", "path": "/spec/claimRef/uid"}]"#;
const SAVED_CLAIM: &str = r"jsonpath={.metadata.annotations.klamm\.io/claim}";

fn delete_namespace(ctx: &mut TestContext<'_>) -> Result<()> {
    let team = ctx.sibling("team")?;
    install(&team)?;
    let records = tempfile::NamedTempFile::new()?;
    std::fs::write(&records, "kept\n")?;
    klamm(&team, &["produce", "orders", "--file", &records.path().display().to_string()])?;
    let volumes = team.kubectl(&["get", "pvc", "-o", "jsonpath={.items[*].spec.volumeName}"])?;
    wait_for_volumes(ctx, &volumes, "Bound Retain")?;
    ctx.env().kubectl(&["delete", "namespace", team.namespace(), "--timeout=150s"])?;
    wait_for_volumes(ctx, &volumes, "Released Retain")?;

    let team = ctx.sibling("team")?;
    for volume in volumes.split(' ') {
        ctx.kubectl(&["patch", "pv", volume, "--type=json", "-p", UNBIND])?;
        let claim = ctx.kubectl(&["get", "pv", volume, "-o", SAVED_CLAIM])?;
        ctx.env().kubectl_with_input(&["create", "-f", "-"], &claim)?;
    }
    install(&team)?;
    let read = klamm(&team, &["consume", "orders", "-e"])?;
    ensure!(read == "kept\n", "the topic has {read:?}");
    team.patch("cluster.klamm.io", "demo", &json!({ "deletionProtection": false }))?;
    wait_for_volumes(ctx, &volumes, "Bound Delete")?;
    team.close()
}

fn install(team: &TestContext<'_>) -> Result<()> {
    team.apply(&(cluster_with(3, "deletionProtection: true") + &topic("orders", "partitions: 1")))?;
    team.kubectl(&["wait", "--for=condition=Ready", "klamm", "--all", "--timeout=120s"])?;
    Ok(())
}

/// Waits for the phase and the reclaim policy of each volume.
fn wait_for_volumes(ctx: &TestContext<'_>, volumes: &str, expected: &str) -> Result<()> {
    let fields = "jsonpath={.status.phase} {.spec.persistentVolumeReclaimPolicy}";
    for volume in volumes.split(' ') {
        wait_until(&format!("{volume} is {expected}"), TIMEOUT, || {
            Ok((ctx.kubectl(&["get", "pv", volume, "-o", fields])? == expected).then_some(()))
        })?;
    }
    Ok(())
}
