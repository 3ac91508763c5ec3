//! Volume expansion, on volumes that are separate file systems with an enforced size.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::super::context::wait_until;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::brokers;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 61,
    name: "volumes are expanded online, and brokers raise their storage limit without a restart",
    time_limit: Duration::from_secs(240),
    is_smoke: false,
    needs_testbed: true,
    run: expand_volumes,
}];

const KIND: &str = "cluster.klamm.io";
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest allowed gap in acknowledgements.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const GIB: i64 = 1 << 30;
/// The Cluster `demo`, on three volumes of [`create_volume`].
pub(super) const SIZED_CLUSTER: &str = "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\n\
     spec: {replicas: 3, storage: {size: 1Gi, storageClassName: sized}}\n---\n";

/// Returns the name of a node's volume. It is unique per run, because volumes of earlier runs keep
/// their data.
fn volume_name(ctx: &TestContext<'_>, node: usize) -> String {
    format!("{}-{}-n{node}", ctx.namespace(), std::process::id())
}

/// Creates a disk on the node and a PersistentVolume for it, and returns their shared name.
pub(super) fn create_volume(ctx: &TestContext<'_>, node: usize) -> Result<String> {
    let name = volume_name(ctx, node);
    create_named_volume(ctx, node, &name)?;
    Ok(name)
}

pub(super) fn create_named_volume(ctx: &TestContext<'_>, node: usize, name: &str) -> Result<()> {
    set_disk_size(ctx, node, name, 1)?;
    let node_affinity = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [format!("n{node}")] });
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name },
        "spec": {
            "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"], "storageClassName": "sized",
            "persistentVolumeReclaimPolicy": "Retain", "local": { "path": format!("/var/lib/sized/{name}") },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [node_affinity] }] } },
        },
    });
    ctx.env().kubectl_with_input(&["apply", "-f", "-"], &volume.to_string()).map(drop)
}

fn set_disk_size(ctx: &TestContext<'_>, node: usize, name: &str, gib: usize) -> Result<()> {
    let (node, size) = (node.to_string(), format!("{gib}G"));
    ctx.env().run_testbed(&["node", &node, "disk", name, &size]).map(drop)
}

/// Returns the brokers' storage limit, if all have the same one.
fn storage_limit(ctx: &TestContext<'_>) -> Result<Option<i64>> {
    let limits: Vec<Option<i64>> =
        brokers(ctx)?.iter().map(|it| it["storageLimitBytes"].as_i64()).collect();
    Ok(limits
        .first()
        .copied()
        .flatten()
        .filter(|first| limits.iter().all(|it| *it == Some(*first))))
}

fn expand_volumes(ctx: &mut TestContext<'_>) -> Result<()> {
    (0..3).try_for_each(|node| create_volume(ctx, node).map(drop))?;
    workload::prepare_with(ctx, SIZED_CLUSTER)?;
    let before = ctx.pod_uids("demo")?;
    let workload = Workload::start(ctx)?;
    wait_until("the brokers have a storage limit", SHORT_TIMEOUT, || {
        Ok(storage_limit(ctx)?.filter(|limit| (GIB / 2..GIB).contains(limit)))
    })?;
    let larger = "{\"spec\":{\"storage\":{\"size\":\"2Gi\"}}}";
    ctx.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", larger])?;
    wait_until("the Cluster reports the pending expansion", SHORT_TIMEOUT, || {
        let pending = ctx.condition(KIND, "demo", "StoragePending")?;
        Ok(pending.starts_with("True").then_some(()))
    })?;
    resize(ctx)?;
    wait_until("the storage limit is raised", SHORT_TIMEOUT, || {
        Ok(storage_limit(ctx)?.filter(|limit| (GIB..2 * GIB).contains(limit)))
    })?;
    wait_until("no expansion is pending", SHORT_TIMEOUT, || {
        Ok(ctx.condition(KIND, "demo", "StoragePending")?.is_empty().then_some(()))
    })?;
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Acts as a storage driver: grows the file systems and updates the reported capacity.
fn resize(ctx: &TestContext<'_>) -> Result<()> {
    let capacity = json!({ "storage": "2Gi" });
    for node in 0..3 {
        let name = volume_name(ctx, node);
        set_disk_size(ctx, node, &name, 2)?;
        let spec = json!({ "spec": { "capacity": capacity } }).to_string();
        ctx.env().kubectl(&["patch", "pv", &name, "--type=merge", "-p", &spec])?;
        let claim = format!("data-demo-{node}");
        let status = json!({ "status": { "capacity": capacity } }).to_string();
        let patch = ["patch", "pvc", &claim, "--subresource=status", "--type=merge", "-p", &status];
        ctx.kubectl(&patch)?;
    }
    Ok(())
}
