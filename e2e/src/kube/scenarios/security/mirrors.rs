//! Follows the disaster recovery guide between two Clusters, of which the first is secured.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{CLUSTER, TIMEOUT};
use crate::cache::run as run_command;
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::cluster;
use crate::monitoring::{Prometheus, Rules, check_row};

const GUIDE: &str = include_str!("../../../../../docs/operations/disaster-recovery.md");
const MIRROR: &str = "mirror.klamm.io";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let prometheus = Prometheus::start_with_discovery(ctx.env(), Rules::AsShipped)?;
    let started_at = Instant::now();
    set_up(ctx)?;
    klamm(ctx, "east", "topic create orders -p 1")?;
    produce(ctx, "east", "a b")?;
    ensure!(klamm(ctx, "east", "consume orders -g shop -c 1")? == "a");
    follow(ctx, "east")?;
    wait_for_records(ctx, "west", "a b")?;
    ensure!(produce(ctx, "west", "x").is_err(), "the standby accepts records");
    let password = &ctx.secret("mirror")?["password"];
    let logs = ctx.kubectl(&["logs", "-l", "klamm.io/cluster=west", "--tail=-1"])?;
    ensure!(
        !logs.contains(password)
            && !klamm(ctx, "west", "mirror status -o json")?.contains(password)
    );

    switch(ctx, "east", "west")?;
    produce(ctx, "west", "c")?;
    ensure!(klamm(ctx, "west", "consume orders -g shop -e")? == "b\nc");
    wait_for_records(ctx, "east", "a b c")?;
    ensure!(produce(ctx, "east", "x").is_err(), "the former primary accepts records");
    switch(ctx, "west", "east")?;
    produce(ctx, "east", "d")?;
    wait_for_records(ctx, "west", "a b c d")?;

    // The primary takes a record that the standby never gets, and goes down.
    set_state(ctx, "from-east", "Paused")?;
    produce(ctx, "east", "lost")?;
    ctx.patch(CLUSTER, "east", &json!({ "hibernated": true }))?;
    ctx.wait_for_ready(CLUSTER, "east", "False Hibernated", TIMEOUT)?;
    let started = Instant::now();
    set_state(ctx, "from-east", "FailedOver")?;
    produce(ctx, "west", "e")?;
    ctx.record("failover_seconds", started.elapsed().as_secs_f64());
    ensure!(klamm(ctx, "west", "consume orders -g shop -e")? == "d\ne");

    ctx.patch(CLUSTER, "east", &json!({ "hibernated": false }))?;
    ctx.wait_for_ready(CLUSTER, "east", "True Available", TIMEOUT)?;
    ctx.wait_for_ready(MIRROR, "from-east", "False LateWrites", TIMEOUT)?;
    check_row(&prometheus, ("cluster", "Mirrors"), [ctx.namespace(), "west"], started_at)?;
    klamm(ctx, "east", "topic delete orders")?;
    ctx.kubectl(&["delete", "mirror", "from-east"])?;
    follow(ctx, "west")?;
    wait_for_records(ctx, "east", "a b c d e")
}

fn set_up(ctx: &TestContext<'_>) -> Result<()> {
    let secured = "spec: {listeners: [{name: client, port: 9092, tls: true, authentication: {type: SCRAM}}], authorization: {}, ";
    ctx.apply(&cluster("east", 3).replace("spec: {", secured))?;
    ctx.apply(&cluster("west", 3))?;
    let acls = json!([
        { "resource": "Topic", "name": "*", "operations": ["Read", "DescribeConfigs"] },
        { "resource": "Group", "name": "*", "operations": ["Describe"] },
    ]);
    let spec = json!({ "clusterRef": { "name": "east" }, "authentication": { "type": "SCRAM" }, "acls": acls });
    ctx.apply(&json!({ "apiVersion": crds::API_VERSION, "kind": "User", "metadata": { "name": "mirror" }, "spec": spec }).to_string())?;
    for name in ["east", "west"] {
        ctx.wait_for_ready(CLUSTER, name, "True Available", TIMEOUT)?;
    }
    ctx.kubectl(&["wait", "--for=condition=Ready", "klu/mirror", "--timeout=60s"]).map(drop)
}

/// Applies the guide's Mirror of `source`, and waits until it runs.
fn follow(ctx: &TestContext<'_>, source: &str) -> Result<()> {
    let name = format!("from-{source}");
    let blocks = GUIDE.split("```yaml\n").skip(1).filter_map(|it| it.split("```").next());
    let mut yaml = blocks
        .into_iter()
        .find(|it| it.contains(&name))
        .context("the guide has no such Mirror")?
        .to_owned();
    if source == "east" {
        let servers = &ctx.secret("mirror")?["bootstrap.servers"];
        yaml =
            yaml.replace("\"east-bootstrap:9092\"", &format!("\"{servers}\", secretName: mirror"));
    }
    if !yaml.contains("adoptExisting") && klamm(ctx, "west", "topic list")?.contains("orders") {
        yaml = yaml.replace("     groups:", "     adoptExisting: true\n     groups:");
    }
    ctx.apply(&yaml)?;
    ctx.wait_for_ready(MIRROR, &name, "True Mirroring", TIMEOUT).map(drop)
}

fn set_state(ctx: &TestContext<'_>, name: &str, state: &str) -> Result<()> {
    ctx.patch(MIRROR, name, &json!({ "state": state }))?;
    let condition = format!("--for=jsonpath={{.status.state}}={state}");
    ctx.kubectl(&["wait", "mirror", name, &condition]).map(drop)
}

fn switch(ctx: &TestContext<'_>, from: &str, to: &str) -> Result<()> {
    set_state(ctx, &format!("from-{from}"), "CutOver")?;
    ctx.kubectl(&["delete", "mirror", &format!("from-{from}")])?;
    follow(ctx, to)
}

/// Runs `klamm` on the internal listener of a Cluster.
fn klamm(ctx: &TestContext<'_>, cluster: &str, line: &str) -> Result<String> {
    let settings = tempfile::NamedTempFile::new()?;
    std::fs::write(&settings, &ctx.secret(&format!("{cluster}-broker-tls"))?["admin.properties"])?;
    let (mut command, addresses) = (ctx.klamm()?, ctx.addresses(cluster, 9090)?);
    run_command(
        command
            .args(line.split(' '))
            .args(["-b", &addresses, "--command-config"])
            .arg(settings.path()),
    )
    .map(|it| it.trim_end().to_owned())
}

fn produce(ctx: &TestContext<'_>, cluster: &str, words: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, words.replace(' ', "\n"))?;
    klamm(ctx, cluster, &format!("produce orders --file {}", file.path().display())).map(drop)
}

fn wait_for_records(ctx: &TestContext<'_>, cluster: &str, words: &str) -> Result<()> {
    wait_until(&format!("{cluster} has {words}"), TIMEOUT, || {
        let found = klamm(ctx, cluster, "consume orders -e").unwrap_or_default();
        Ok((found.replace('\n', " ") == words).then_some(()))
    })
}
