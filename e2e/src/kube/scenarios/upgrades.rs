//! Upgrades of the operator and the brokers from a release, and the rollback.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::super::context::wait_until;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::rolls::{PAUSE_MAX, wait_until_rolled};
use super::runbooks::{KubectlSession, commands};
use super::{cluster_with, klamm, klamm_internal, resource, topic};
use crate::cache;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 32,
        name: "a released Cluster with Users, Schemas and a queue is upgraded, rolled back and upgraded again under load",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: |ctx| from_release(ctx, upgrade),
    },
    Scenario {
        number: 66,
        name: "an upgrade is refused until the previous one is finalized after its soak time",
        time_limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: finalize_first,
    },
    Scenario {
        number: 117,
        name: "a Cluster below the supported feature level is upgraded by stopping it, and keeps its records",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: stop_first,
    },
];

/// The commit of release 0.4.0, and its level of `klamm.metadata.version`.
pub(super) const RELEASE: &str = "4a47f2c3";
const RELEASE_LEVEL: i64 = 12;
const KIND: &str = "cluster.klamm.io";
const USERS: [&str; 2] = ["with-password", "with-certificate"];
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a new operator gets to make any changes.
const RECONCILE_TIME: Duration = Duration::from_secs(20);

/// The folder with the image and the charts of the release, which is built once.
pub(super) fn build_release() -> Result<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    cache::build_cached(&format!("release-{RELEASE}"), &root.join("previous"), |dir| {
        cache::run(Command::new("./build.sh").arg(root).arg(RELEASE).current_dir(dir)).map(drop)
    })
}

/// Puts the release's image on the nodes, and returns its name.
pub(super) fn load_release(ctx: &TestContext<'_>) -> Result<String> {
    let archive = build_release()?.join("klamm.tar");
    ctx.env()
        .run_testbed(&["load", archive.to_str().context("the archive's path is not UTF-8")?])?;
    Ok(format!("klamm:{RELEASE}"))
}

/// Runs with the operator of the release. This version's operator is installed afterwards.
pub(super) fn from_release(
    ctx: &mut TestContext<'_>,
    run: fn(&mut TestContext<'_>) -> Result<()>,
) -> Result<()> {
    load_release(ctx)?;
    let (env, release) = (ctx.env(), build_release()?);
    // An earlier scenario may have given kubectl the fields of objects that the release's charts lack.
    env.install(None)?;
    let installed =
        env.install_charts(&release.join("charts"), &["--set", &format!("image.tag={RELEASE}")]);
    let result = installed.and_then(|()| run(ctx));
    result.and(env.install(None))
}

/// The commands of `docs/operations/upgrade.md`.
struct DocumentedSteps {
    operator: String,
    brokers: String,
    rollback: String,
    finalize: String,
    stop_and_upgrade: String,
}

fn documented_steps() -> Result<DocumentedSteps> {
    // The release's image is tagged with its commit, by a value that Helm would keep.
    let previous = format!("klamm:{RELEASE}");
    let replacements =
        [("klamm:0.4.0", previous.as_str()), ("--reset-then-reuse-values", "--reset-values")];
    let steps = commands("upgrade.md", &replacements)?;
    let [operator, brokers, rollback, finalize, stop_and_upgrade] =
        steps.try_into().map_err(|steps| anyhow!("the page has unexpected steps: {steps:#?}"))?;
    Ok(DocumentedSteps { operator, brokers, rollback, finalize, stop_and_upgrade })
}

/// Installs this version's operator, and returns the broker image that it offers.
pub(super) fn upgrade_operator(ctx: &TestContext<'_>) -> Result<String> {
    let session = KubectlSession::new(ctx)?;
    session.unpack_dist()?;
    session.run(&session.with_dist_charts(documented_steps()?.operator))?;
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

/// Upgrades, rolls back, upgrades again and finalizes. It calls `check` after each step.
fn upgrade_brokers(
    ctx: &TestContext<'_>,
    offered: &str,
    mut check: impl FnMut(&TestContext<'_>) -> Result<()>,
) -> Result<()> {
    let previous = format!("klamm:{RELEASE}");
    let steps = documented_steps()?;
    let session = KubectlSession::new(ctx)?;
    for (next, script) in
        [(offered, &steps.brokers), (&previous, &steps.rollback), (offered, &steps.brokers)]
    {
        let pods = ctx.pod_uids("demo")?;
        session.run(script)?;
        wait_until_rolled(ctx, &pods).with_context(|| next.to_owned())?;
        let images = pod_images(ctx)?;
        ensure!(images.split(' ').all(|it| it == next), "not all pods run {next}: {images}");
        ensure!(
            metadata_level(ctx)? == RELEASE_LEVEL,
            "the upgrade was finalized without a request"
        );
        check(ctx).with_context(|| next.to_owned())?;
    }
    session.run(&steps.finalize)?;
    let features = features(ctx)?;
    let is_highest = |feature: &Value| feature["finalized"] == feature["newestOfAll"];
    ensure!(features.iter().all(is_highest), "the upgrade was not finalized: {features:?}");
    check(ctx)
}

fn pod_images(ctx: &TestContext<'_>) -> Result<String> {
    ctx.kubectl(&["get", "pods", "-o", "jsonpath={.items[*].spec.containers[0].image}"])
}

fn features(ctx: &TestContext<'_>) -> Result<Vec<Value>> {
    let output = klamm_internal(ctx, &["cluster", "features", "-o", "json"])?;
    serde_json::from_str(&output).context(output)
}

/// Returns the finalized level of `klamm.metadata.version`, which is listed first.
fn metadata_level(ctx: &TestContext<'_>) -> Result<i64> {
    let features = features(ctx)?;
    let level = features.first().and_then(|it| it["finalized"].as_i64());
    level.with_context(|| format!("{features:?}"))
}

/// Runs the release's brokers under this operator, and returns their image.
fn start_release(ctx: &TestContext<'_>) -> Result<String> {
    let image = load_release(ctx)?;
    let fields = format!(
        "image: '{image}', upgrade: {{finalizeAfter: Manual}}, security: {{internal: Plaintext}}"
    );
    workload::prepare_with(ctx, &cluster_with(3, &fields))?;
    Ok(image)
}

/// Imitates an upgrade to the release that was not finalized. Only the release can lower a level.
fn lower_level(ctx: &TestContext<'_>) -> Result<()> {
    let command = format!(
        "exec demo-0 -- klamm cluster finalize --level {} --downgrade -b 127.0.0.1:9090",
        RELEASE_LEVEL - 1
    );
    ctx.kubectl(&command.split(' ').collect::<Vec<_>>())?;
    ctx.wait_for_condition(KIND, "demo", "FinalizePending", "True Soaking")
}

fn finalize_first(ctx: &mut TestContext<'_>) -> Result<()> {
    let released = start_release(ctx)?;
    lower_level(ctx)?;
    let workload = Workload::start(ctx)?;
    let pods = ctx.pod_uids("demo")?;
    KubectlSession::new(ctx)?.run(&documented_steps()?.brokers)?;
    ctx.wait_for_condition(KIND, "demo", "Stalled", "True UpgradeRefused")?;
    sleep(RECONCILE_TIME);
    let template = ctx.get("statefulset", "demo")?["spec"]["template"]["spec"].take();
    ensure!(template["containers"][0]["image"] == released, "the template changed: {template}");
    ensure!(ctx.pod_uids("demo")? == pods, "a pod was replaced");
    ensure!(
        metadata_level(ctx)? < RELEASE_LEVEL,
        "the level was finalized despite the Manual policy"
    );

    ctx.patch(KIND, "demo", &json!({ "upgrade": { "finalizeAfter": "40s" } }))?;
    wait_until_rolled(ctx, &pods)?;
    ensure!(metadata_level(ctx)? >= RELEASE_LEVEL, "the level was not finalized");
    ensure!(!pod_images(ctx)?.contains(&released), "a pod still runs {released}");
    workload.finish_within(ctx, PAUSE_MAX)
}

fn stop_first(ctx: &mut TestContext<'_>) -> Result<()> {
    let released = start_release(ctx)?;
    ctx.apply(&topic("orders", "partitions: 3, replicas: 3"))?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", SHORT_TIMEOUT)?;
    let session = KubectlSession::new(ctx)?;
    session.run("seq 100 | kubectl klamm produce orders")?;
    lower_level(ctx)?;

    session.run(&documented_steps()?.stop_and_upgrade)?;
    ctx.wait_for_ready(KIND, "demo", "True Available", Duration::from_secs(120))?;
    ensure!(!pod_images(ctx)?.contains(&released), "a pod still runs {released}");
    ensure!(metadata_level(ctx)? >= RELEASE_LEVEL, "the level was not raised");
    let count = session.run("kubectl klamm consume orders -e | wc -l")?;
    ensure!(count.trim() == "100", "{count} of 100 records are left");
    Ok(())
}
