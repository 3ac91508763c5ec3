//! One user's way through the whole product. With `--dist`, it uses only the files of a release.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{UNINSTALL, run_section, without_klamm};
use crate::kafka::Kafka;
use crate::kube::context::wait_until;
use crate::kube::scenarios::rolls::wait_until_rolled;
use crate::kube::scenarios::runbooks::{KubectlSession, lose_node, section};
use crate::kube::scenarios::tiers::tiered_cluster;
use crate::kube::scenarios::upgrades::load_release;
use crate::kube::scenarios::{cluster_with, topic, wait_until_healthy};
use crate::kube::store::Store;
use crate::kube::{Scenario, TestContext};
use crate::s3::OWNER;
use crate::{connect, forwarder};

pub(in crate::kube::scenarios) const ALL: &[Scenario] = &[Scenario {
    number: 96,
    name: "a user installs, migrates from Kafka, adds a team, upgrades, loses a node, restores and uninstalls",
    time_limit: Duration::from_secs(1800),
    is_smoke: false,
    needs_testbed: true,
    run: |ctx| without_klamm(ctx, run),
}];

const TIMEOUT: Duration = Duration::from_secs(300);
const COPY_LAG: Duration = Duration::from_secs(10);
/// The time after which the bucket has the records, the metadata and the committed offsets.
const BACKUP_TIME: Duration = Duration::from_secs(100);
const WAIT_FOR_ALL: &str = "kubectl wait --for=condition=Ready klamm --all --timeout=300s";

fn run(ctx: &TestContext<'_>, admin: &KubectlSession<'_>) -> Result<()> {
    install(admin).context("installing")?;
    let (store, team) = (Store::open(ctx.env())?, ctx.sibling("shop")?);
    let result = operate(ctx, admin, &store, &team);
    let closed = team.close();
    result.and(closed)?;

    run_section(admin, UNINSTALL, "Installed with Helm")?;
    expect(admin, "kubectl klamm consume orders -e | wc -l", "1002")?;
    admin.run("kubectl delete klc demo --timeout=120s")?;
    run_section(admin, UNINSTALL, "Delete the data")
}

fn operate(
    ctx: &TestContext<'_>,
    admin: &KubectlSession<'_>,
    store: &Store,
    team: &TestContext<'_>,
) -> Result<()> {
    Store::set_credentials(ctx, OWNER)?;
    ctx.apply(&secured_cluster(store, team, ""))?;
    wait_until_healthy(ctx, 3)?;
    migrate(ctx, admin).context("migrating from Kafka")?;
    add_team(ctx, team).context("adding a team")?;
    use_as_team(ctx, team, 1)?;

    let old = ctx.sibling("old")?;
    let result = upgrade(&old).context("upgrading");
    result.and(old.close())?;

    lose_node(ctx, admin).context("losing a node")?;
    admin.run("echo 1001 | kubectl klamm produce orders")?;
    use_as_team(ctx, team, 2).context("after the loss of a node")?;

    std::thread::sleep(BACKUP_TIME);
    let id = admin.run("kubectl get klc demo -o jsonpath='{.status.clusterId}'")?;
    admin.run_page("restore.md", &[])?;
    let bootstrap = format!("bootstrap: {{fromBucket: {{clusterId: \"{id}\"}}}}, ");
    ctx.apply(&secured_cluster(store, team, &bootstrap))?;
    wait_until_healthy(ctx, 3).context("restoring")?;
    admin.run("echo 1002 | kubectl klamm produce orders")?;
    expect(admin, "kubectl klamm consume orders -g billing -e | xargs", "1001 1002")?;
    use_as_team(ctx, team, 3).context("after the restore")
}

fn expect(session: &KubectlSession<'_>, script: &str, expected: &str) -> Result<()> {
    let output = session.run(&format!("set -o pipefail; {script}"))?;
    ensure!(output.trim() == expected, "{script}: expected {expected:?}, but got {output:?}");
    Ok(())
}

fn install(admin: &KubectlSession<'_>) -> Result<()> {
    admin.unpack_dist()?;
    admin.run(&admin.with_dist_charts(section("docs/kubernetes.md", "The operator")?.concat()))?;
    // This renews kubectl's cache, which lacks the category `klamm`.
    admin.run("kubectl api-resources").map(drop)
}

fn secured_cluster(store: &Store, team: &TestContext<'_>, more_fields: &str) -> String {
    let team = team.namespace();
    let fields = format!(
        "spec: {{{more_fields}schemaRegistry: {{}}, console: {{}}, \
         listeners: [{{name: client, port: 9092, tls: true, authentication: {{type: SCRAM}}}}], \
         allowedNamespaces: {{from: Names, names: [{team}]}}, \
         authorization: {{namespaces: [{{name: {team}, resources: ['shop.*']}}]}}, "
    );
    tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG).replace("spec: {", &fields)
}

/// Mirrors Apache Kafka, and checks that a group goes on where it had stopped there.
fn migrate(ctx: &TestContext<'_>, admin: &KubectlSession<'_>) -> Result<()> {
    let listener = ctx.env().listen(SocketAddr::new(ctx.env().node_address()?, 0))?;
    let (source, dir) = (listener.local_addr()?, tempfile::tempdir()?);
    let kafka = Kafka::find()?.context("Kafka is not available")?;
    let broker = kafka.start(dir.path(), &format!("advertised.listeners=PLAINTEXT://{source}"))?;
    forwarder::forward_all(listener, broker.address, Arc::default());
    admin.run(&format!(
        "export KLAMM_BOOTSTRAP={source}; klamm topic create orders -p 1 -r 1; \
         seq 1000 | klamm produce orders; klamm consume orders -g billing -c 400"
    ))?;

    let guide = include_str!("../../../../../docs/mirrors.md");
    let mirror = guide.split("```yaml\n").nth(1).and_then(|it| it.split("```").next());
    let mirror = mirror.context("the guide has no Mirror")?;
    ctx.apply(&mirror.replace("old-kafka:9092", &source.to_string()))?;
    admin.run(WAIT_FOR_ALL)?;
    ctx.patch("mirror.klamm.io", "from-old", &json!({ "state": "CutOver" }))?;
    admin.run(
        "kubectl wait mirror from-old --for=jsonpath='{.status.state}'=CutOver --timeout=120s; \
         kubectl klamm mirror verify from-old; kubectl delete mirror from-old",
    )?;
    expect(admin, "kubectl klamm consume orders -g billing -e | sed -n '1p;$p' | xargs", "401 1000")
}

fn add_team(ctx: &TestContext<'_>, team: &TestContext<'_>) -> Result<()> {
    let tools = connect::prepare(&[])?;
    ctx.env().run_testbed(&["load", &tools.join("worker.tar").to_string_lossy()])?;
    let apply = |kind: &str, name: &str, mut spec: Value| {
        if kind != "Connector" {
            spec["clusterRef"] = json!({ "name": "demo", "namespace": ctx.namespace() });
        }
        let object = json!({ "apiVersion": crds::API_VERSION, "kind": kind, "metadata": { "name": name }, "spec": spec });
        team.apply(&object.to_string())
    };
    let (jobs, reader) = (
        json!({ "topics": ["shop.jobs"] }),
        json!({ "topics": ["shop.jobs"], "groups": ["shop.workers"] }),
    );
    apply("Topic", "shop.jobs", json!({ "partitions": 1, "validation": { "value": "Full" } }))?;
    apply("Schema", "shop.jobs-value", json!({ "schema": "\"string\"" }))?;
    apply("ConsumerGroup", "shop.workers", json!({ "queue": { "startFrom": "Earliest" } }))?;
    apply(
        "User",
        "app",
        json!({ "authentication": { "type": "SCRAM" }, "producer": jobs, "consumer": reader }),
    )?;
    apply(
        "Connect",
        "etl",
        json!({ "image": "klamm-test/connect:4.4.0", "groupId": "shop.etl", "consumer": jobs }),
    )?;
    // Without a file, this sink writes to the worker's log.
    let config = json!({ "topics": "shop.jobs", "value.converter": "org.apache.kafka.connect.storage.StringConverter" });
    apply(
        "Connector",
        "print",
        json!({ "connectRef": { "name": "etl" }, "class": "FileStreamSink", "config": config }),
    )
    .map(drop)
}

/// Sends a job as the team's User, and finds it in the queue, the console and the connector's output.
fn use_as_team(ctx: &TestContext<'_>, team: &TestContext<'_>, round: u32) -> Result<()> {
    let session = KubectlSession::new(team)?;
    session.run(WAIT_FOR_ALL)?;
    ctx.kubectl(&["rollout", "status", "deployment/demo-console", "--timeout=120s"])?;
    let (secret, settings) = (team.secret("app")?, tempfile::NamedTempFile::new()?);
    std::fs::write(&settings, &secret["client.properties"])?;
    let (job, login) =
        (format!("job-{round}"), format!("--command-config {}", settings.path().display()));
    session.run(&format!("echo '\"{job}\"' | klamm produce shop.jobs --encode {login}"))?;
    let take = format!(
        "timeout 120 klamm consume shop.jobs -g shop.workers --queue --decode -c 1 {login}"
    );
    expect(&session, &take, &format!("\"{job}\""))?;
    ensure!(
        session.run(&format!("klamm consume orders -e {login}")).is_err(),
        "the team reads another topic"
    );

    let (user, password) = (&secret["username"], &secret["password"]);
    let url = format!(
        "http://demo-console.{}.svc:8080/topics/shop.jobs/records?from=beginning",
        ctx.namespace()
    );
    let records = session.run(&format!(
        "curl --silent --fail-with-body --noproxy '*' -u '{user}:{password}' '{url}'"
    ))?;
    ensure!(records.contains(&job), "the console shows {records}");
    wait_until(&format!("the connector has printed {job}"), TIMEOUT, || {
        Ok(team.kubectl(&["logs", "etl-connect-0"]).is_ok_and(|it| it.contains(&job)).then_some(()))
    })
}

/// Runs the previous release's brokers under this operator, and upgrades them.
fn upgrade(old: &TestContext<'_>) -> Result<()> {
    let image = load_release(old)?;
    let session = KubectlSession::new(old)?;
    old.apply(&(cluster_with(3, &format!("image: '{image}'")) + &topic("orders", "")))?;
    session.run(&format!("{WAIT_FOR_ALL}; seq 100 | kubectl klamm produce orders"))?;
    let pods = old.pod_uids("demo")?;
    session.run("kubectl klamm upgrade")?;
    wait_until_rolled(old, &pods)?;
    session.run("kubectl klamm cluster finalize")?;
    expect(&session, "kubectl klamm consume orders -e | wc -l", "100")
}
