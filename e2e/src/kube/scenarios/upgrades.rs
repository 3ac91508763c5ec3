//! Upgrades of the operator and the brokers from a release, and the rollback.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::super::context::wait_until;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::rolls::{PAUSE_MAX, wait_until_rolled};
use super::runbooks::{KubectlSession, commands};
use super::{cluster_with, klamm, klamm_internal, resource, topic};
use crate::cache;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 32,
    name: "a released Cluster with Users, Schemas and a queue is upgraded, rolled back and upgraded again under load",
    time_limit: Duration::from_secs(900),
    is_smoke: false,
    needs_testbed: true,
    run: |ctx| from_release(ctx, LATEST_RELEASE, upgrade),
}];

/// The first release, which predates security.
pub(super) const FIRST_RELEASE: &str = "40eba7d";
pub(super) const LATEST_RELEASE: &str = "bdb6aba6";
/// Its level of `klamm.metadata.version`.
const LATEST_RELEASE_LEVEL: &str = "9";
const KIND: &str = "cluster.klamm.io";
const USERS: [&str; 2] = ["with-password", "with-certificate"];
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a new operator gets to make any changes.
const RECONCILE_TIME: Duration = Duration::from_secs(20);

/// The folder with the image and the charts of a release, which is built once.
pub(super) fn build_release(commit: &str) -> Result<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    cache::build_cached(&format!("release-{commit}"), &root.join("previous"), |dir| {
        cache::run(Command::new("./build.sh").arg(root).arg(commit).current_dir(dir)).map(drop)
    })
}

/// Runs with the operator of a release. This version's operator is installed afterwards.
pub(super) fn from_release(
    ctx: &mut TestContext<'_>,
    commit: &str,
    run: fn(&mut TestContext<'_>) -> Result<()>,
) -> Result<()> {
    let (env, release) = (ctx.env(), build_release(commit)?);
    let image = release.join("klamm.tar");
    env.run_testbed(&["load", image.to_str().context("the archive's path is not UTF-8")?])?;
    // An earlier scenario may have given kubectl the fields of objects that the release's charts lack.
    env.install(None)?;
    let installed =
        env.install_charts(&release.join("charts"), &["--set", &format!("image.tag={commit}")]);
    let result = installed.and_then(|()| run(ctx));
    result.and(env.install(None))
}

/// The commands of `docs/operations/upgrade.md`: for the operator, the brokers, the rollback, and the finalization.
fn documented_steps() -> Result<[String; 4]> {
    // The release's image is tagged with its commit, by a value that Helm would keep.
    let previous = format!("klamm:{LATEST_RELEASE}");
    let replacements =
        [("klamm:0.3.0", previous.as_str()), ("--reset-then-reuse-values", "--reset-values")];
    let steps = commands("upgrade.md", &replacements)?;
    steps.try_into().map_err(|steps| anyhow!("the page has unexpected steps: {steps:#?}"))
}

/// Installs this version's operator, and returns the broker image that it offers.
pub(super) fn upgrade_operator(ctx: &TestContext<'_>) -> Result<String> {
    let [operator, ..] = documented_steps()?;
    let session = KubectlSession::new(ctx)?;
    session.unpack_dist()?;
    session.run(&session.with_dist_charts(operator))?;
    wait_until("the brokers' upgrade is offered", SHORT_TIMEOUT, || {
        let object = ctx.get(KIND, "demo")?;
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        let offer = conditions.find(|it| it["type"] == "UpgradeAvailable");
        let message = offer.and_then(|it| it["message"].as_str());
        Ok(message.and_then(|it| Some(it.rsplit_once("spec.image: ")?.1.to_owned())))
    })
}

fn upgrade(ctx: &mut TestContext<'_>) -> Result<()> {
    let fields = "schemaRegistry: {}, authorization: {superUsers: ['User:ANONYMOUS']}, listeners: [\
                  {name: client, port: 9092}, \
                  {name: scram, port: 9093, tls: true, authentication: {type: SCRAM}}, \
                  {name: mutual, port: 9094, tls: true, authentication: {type: TLS}}]";
    workload::prepare_with(ctx, &cluster_with(3, fields))?;
    let access = "producer: {topics: [jobs]}";
    let resources = [
        topic("jobs", "partitions: 1, replicas: 3, validation: {value: Full}"),
        resource("Schema", "jobs-value", "schema: '\"long\"'"),
        resource("ConsumerGroup", "workers", "queue: {startFrom: Earliest}"),
        resource("User", USERS[0], &format!("authentication: {{type: SCRAM}}, {access}")),
        resource("User", USERS[1], &format!("authentication: {{type: TLS}}, {access}")),
    ];
    ctx.apply(&resources.concat())?;
    ctx.kubectl(&["wait", "--for=condition=Ready", "klamm", "--all", "--timeout=90s"])?;
    let secrets = USERS.iter().map(|name| ctx.secret(name)).collect::<Result<Vec<_>>>()?;
    let mut sent = 0;
    // Each User adds two jobs with its original Secret, and a worker takes the oldest two.
    let mut uses_features = |ctx: &TestContext<'_>| -> Result<()> {
        let first = sent / 2;
        for secret in &secrets {
            let (settings, jobs) =
                (tempfile::NamedTempFile::new()?, tempfile::NamedTempFile::new()?);
            std::fs::write(&settings, &secret["client.properties"])?;
            std::fs::write(&jobs, format!("{sent}\n{}\n", sent + 1))?;
            let mut produce = ctx.klamm()?;
            produce.args(["produce", "jobs", "--encode", "--file"]).arg(jobs.path());
            cache::run(produce.arg("--command-config").arg(settings.path()))?;
            sent += 2;
        }
        let consumed =
            klamm(ctx, &["consume", "jobs", "-g", "workers", "--queue", "--decode", "-c", "2"])?;
        ensure!(consumed == format!("{first}\n{}\n", first + 1), "the worker got {consumed:?}");
        Ok(())
    };
    uses_features(ctx)?;
    let workload = Workload::start(ctx)?;
    let offered = upgrade_only_the_operator(ctx)?;
    uses_features(ctx)?;
    upgrade_brokers(ctx, &offered, uses_features)?;
    ctx.kubectl(&["wait", "--for=condition=Ready", "klamm", "--all", "--timeout=90s"])?;
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Checks that the operator's upgrade restarts no broker and changes no spec.
fn upgrade_only_the_operator(ctx: &TestContext<'_>) -> Result<String> {
    let state = || -> Result<_> {
        let object = ctx.env().json(&["-n", ctx.namespace(), "get", "klamm"])?;
        let items = object["items"].as_array().into_iter().flatten();
        Ok((ctx.pod_uids("demo")?, items.map(|it| it["spec"].clone()).collect::<Vec<_>>()))
    };
    let before = state()?;
    let offered = upgrade_operator(ctx)?;
    sleep(RECONCILE_TIME);
    let after = state()?;
    ensure!(before == after, "pods or specs changed: {before:#?}, {after:#?}");
    let pending = ctx.condition(KIND, "demo", "RestartPending")?;
    ensure!(pending.is_empty(), "a broker restart is pending: {pending}");
    ctx.wait_for_ready(KIND, "demo", "True Available", SHORT_TIMEOUT)?;
    Ok(offered)
}

/// Upgrades, rolls back, upgrades again, finalizes, and undoes that too. It calls `check` after each step.
fn upgrade_brokers(
    ctx: &TestContext<'_>,
    offered: &str,
    mut check: impl FnMut(&TestContext<'_>) -> Result<()>,
) -> Result<()> {
    let previous = format!("klamm:{LATEST_RELEASE}");
    let levels =
        |ctx: &TestContext<'_>| klamm_internal(ctx, &["cluster", "features", "-o", "json"]);
    let finalized = |output: &str| -> Result<Vec<Value>> {
        let features: Value = serde_json::from_str(output).with_context(|| output.to_owned())?;
        // A feature that only the newer build knows is listed at level 0.
        let levels = features.as_array().into_iter().flatten().map(|it| it["finalized"].clone());
        Ok(levels.filter(|level| *level != 0).collect())
    };
    let before = finalized(&levels(ctx)?)?;
    let ([_, upgrade, rollback, finalize], session) =
        (documented_steps()?, KubectlSession::new(ctx)?);
    for (next, script) in [(offered, &upgrade), (&previous, &rollback), (offered, &upgrade)] {
        let pods = ctx.pod_uids("demo")?;
        session.run(script)?;
        wait_until_rolled(ctx, &pods).with_context(|| next.to_owned())?;
        let images =
            ctx.kubectl(&["get", "pods", "-o", "jsonpath={.items[*].spec.containers[0].image}"])?;
        ensure!(images.split(' ').all(|it| it == next), "not all pods run {next}: {images}");
        ensure!(finalized(&levels(ctx)?)? == before, "the upgrade was finalized without a request");
        check(ctx).with_context(|| next.to_owned())?;
    }
    session.run(&finalize)?;
    check(ctx)?;
    let features: Vec<Value> = serde_json::from_str(&levels(ctx)?)?;
    let is_highest = |feature: &Value| feature["finalized"] == feature["newestOfAll"];
    ensure!(features.iter().all(is_highest), "the upgrade was not finalized: {features:?}");
    sleep(RECONCILE_TIME);

    ctx.patch(KIND, "demo", &serde_json::json!({ "upgrade": { "finalizeAfter": "Manual" } }))?;
    klamm_internal(
        ctx,
        &[
            "cluster",
            "finalize",
            "--feature",
            "klamm.metadata.version",
            "--level",
            LATEST_RELEASE_LEVEL,
            "--downgrade",
        ],
    )?;
    let pods = ctx.pod_uids("demo")?;
    session.run(&rollback)?;
    wait_until_rolled(ctx, &pods).context("the rollback after the finalization")?;
    check(ctx)
}
