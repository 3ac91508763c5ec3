//! The sample pipelines of `examples/pipelines`, with two workers on a Cluster with TLS, SCRAM and ACLs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CLUSTER, TIMEOUT};
use crate::kube::TestContext;
use crate::kube::diagnostics::OPERATOR_NAMESPACE;
use crate::kube::invariants::operator_writes;
use crate::kube::scenarios::{cluster_with, klamm_internal};
use crate::kube::store::BUCKET;
use crate::monitoring::{Prometheus, Rules, check_row};
use crate::postgres::Postgres;
use crate::process::wait_until_every;
use crate::s3::{OWNER, S3Server};
use crate::{cache, connect, forwarder};

const CONNECT: &str = "connect.klamm.io";
const CONNECTOR: &str = "connector.klamm.io";
/// Two JVMs share the machine with the nodes.
const SLOW: Duration = Duration::from_secs(400);
const PASSWORDS: [&str; 2] = ["first-pa55word", "second-pa55word"];
const ROWS: u64 = 2000;

struct Pipeline {
    postgres: Postgres,
    store: S3Server,
    /// The addresses at which pods reach the database and the store.
    address: SocketAddr,
    store_address: SocketAddr,
    tools: PathBuf,
    rows: u64,
}

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let prometheus = Prometheus::start_with_discovery(ctx.env(), Rules::AsShipped)?;
    let started_at = Instant::now();
    let mut pipeline = Pipeline::start(ctx)?;
    pipeline.insert_and_count(ctx)?;
    klamm_internal(ctx, &["produce", "logs", "--file", "/etc/passwd"])?;
    pipeline.wait_for_rows(
        ctx,
        "logs.lines",
        "line",
        std::fs::read_to_string("/etc/passwd")?.lines().count() as u64,
    )?;

    for victim in ["pipelines-connect-0", "demo-1", "operator", "pipelines-connect-1"] {
        pipeline.insert()?;
        match victim {
            "operator" => ctx.kill_operator()?,
            pod => ctx.signal(pod, "KILL")?,
        }
        pipeline.insert()?;
        wait_until_ready(ctx)?;
    }
    pipeline.insert_and_count(ctx)?;

    // The task fails while the database refuses its password, and runs again when it accepts it.
    pipeline.postgres.set_password(PASSWORDS[1])?;
    pipeline.postgres.disconnect_clients()?;
    ctx.wait_for_ready(CONNECTOR, "shop", "False TaskFailed", TIMEOUT)?;
    let cause = ctx.condition_with_message(CONNECTOR, "shop", "Ready")?;
    ensure!(cause.contains("Exception"), "{cause}");
    pipeline.postgres.set_password(PASSWORDS[0])?;
    let fixed_at = Instant::now();
    ctx.wait_for_ready(CONNECTOR, "shop", "True Running", TIMEOUT)?;
    ctx.record("recovery_s", fixed_at.elapsed().as_secs_f64());
    check_row(&prometheus, ("operator", "Kafka Connect"), [OPERATOR_NAMESPACE, ""], started_at)?;

    let pods = worker_pods(ctx)?;
    pipeline.postgres.set_password(PASSWORDS[1])?;
    pipeline.postgres.disconnect_clients()?;
    pipeline.apply_secrets(ctx)?;
    let rotated_at = Instant::now();
    pipeline.insert_and_count(ctx)?;
    ctx.record("rotation_to_rows_s", rotated_at.elapsed().as_secs_f64());
    ctx.record("rows", pipeline.rows as f64);
    wait_until_ready(ctx)?;
    let topic = format!("{}.connect-pipelines.configs", ctx.namespace());
    let visible = ctx.kubectl(&["get", "klamm,events,statefulsets", "-o", "json"])?
        + &klamm_internal(ctx, &["consume", &topic, "-e"])?;
    ensure!(
        !visible.contains("pa55word") && !visible.contains(OWNER.1),
        "a Secret's value is visible"
    );

    std::thread::sleep(Duration::from_secs(15));
    let before = operator_writes(ctx)?.len();
    std::thread::sleep(Duration::from_secs(45));
    let mut writes = operator_writes(ctx)?.split_off(before);
    // The offsets in a status are read every 30 seconds, and heartbeats move those of the source.
    let reports = writes.extract_if(.., |write| write.starts_with("patch connectors/")).count();
    ensure!(reports <= 6, "three connectors had {reports} status updates");
    ensure!(
        writes.is_empty() && worker_pods(ctx)? == pods,
        "an idle operator wrote {writes:?}, or restarted a worker"
    );

    ctx.kubectl(&["scale", CONNECT, "pipelines", "--replicas=1"])?;
    ctx.wait_for_ready(CONNECT, "pipelines", "True Running", SLOW)?;
    ctx.kubectl(&["delete", CONNECTOR, "--all", "--timeout=200s"])?;
    ctx.kubectl(&["delete", CONNECT, "pipelines", "--cascade=foreground", "--timeout=200s"])?;
    ensure!(
        klamm_internal(ctx, &["topic", "list"])?.contains(&topic),
        "the workers' topics were deleted"
    );
    Ok(())
}

fn wait_until_ready(ctx: &TestContext<'_>) -> Result<()> {
    // The kubelet needs a moment to notice a kill.
    std::thread::sleep(Duration::from_secs(5));
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    ctx.wait_for_ready(CONNECT, "pipelines", "True Running", SLOW)?;
    ["shop", "orders-table", "logs-archive"]
        .iter()
        .try_for_each(|name| ctx.wait_for_ready(CONNECTOR, name, "True Running", SLOW).map(drop))
}

fn worker_pods(ctx: &TestContext<'_>) -> Result<String> {
    let fields =
        "jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[*].restartCount}";
    ctx.kubectl(&["get", "pods", "-l", "klamm.io/connect=pipelines", "-o", fields])
}

/// Returns a sample's resources without its Cluster.
fn sample(file: &str) -> Result<String> {
    let text = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/pipelines").join(file),
    )?;
    let mut items = Vec::new();
    for resource in crds::parse(&text, file) {
        let mut item = resource?.to_json();
        if item["kind"] == "Connect" {
            let options = json!({ "name": "JAVA_TOOL_OPTIONS", "value": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC" });
            item["spec"]["template"]["env"] = json!([options]);
        }
        if item["spec"]["config"].get("value.converter.schema.registry.url").is_some() {
            item["spec"]["config"]["value.converter.basic.auth.credentials.source"] =
                json!("USER_INFO");
            item["spec"]["config"]["value.converter.basic.auth.user.info"] =
                json!("${klamm:username}:${klamm:password}");
        }
        items.extend((item["kind"] != "Cluster").then_some(item));
    }
    Ok(json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
}

impl Pipeline {
    fn start(ctx: &TestContext<'_>) -> Result<Self> {
        let tools = connect::prepare(&["images", "venv"])?;
        for archive in ["worker.tar", "plugins.tar"] {
            ctx.env().run_testbed(&["load", &tools.join(archive).to_string_lossy()])?;
        }
        let (postgres, store) =
            (Postgres::start(PASSWORDS[0])?, S3Server::start(&[BUCKET], false)?);
        postgres.sql("CREATE TABLE orders (id int PRIMARY KEY, cents int)")?;
        let expose = |target| -> Result<SocketAddr> {
            let listener = ctx.env().listen(SocketAddr::new(ctx.env().node_address()?, 0))?;
            let address = listener.local_addr()?;
            forwarder::forward_all(listener, target, Arc::default());
            Ok(address)
        };
        let (address, store_address) = (expose(postgres.address)?, expose(store.address())?);
        let pipeline = Self { postgres, store, address, store_address, tools, rows: 0 };
        pipeline.apply_secrets(ctx)?;
        // The sample's converter cannot read a CA in PEM, so the registry has no TLS.
        let fields = "authorization: {}, schemaRegistry: {listener: registry}, \
                      config: {transaction.state.log.num.partitions: 3, offsets.topic.num.partitions: 3}, listeners: [\
                      {name: client, port: 9092, tls: true, authentication: {type: SCRAM}}, \
                      {name: registry, port: 9093, authentication: {type: SCRAM}}]";
        ctx.apply(&cluster_with(3, fields))?;
        for file in ["connect.yaml", "postgres.yaml", "iceberg.yaml", "logs.yaml"] {
            ctx.apply(&sample(file)?)?;
        }
        wait_until_ready(ctx)?;
        Ok(pipeline)
    }

    fn apply_secrets(&self, ctx: &TestContext<'_>) -> Result<()> {
        let mut database = BTreeMap::from(self.postgres.variables());
        database.extend([
            ("PGHOST", self.address.ip().to_string()),
            ("PGPORT", self.address.port().to_string()),
        ]);
        let lake = json!({
            "WAREHOUSE": format!("s3://{BUCKET}/warehouse"), "AWS_REGION": "us-east-1", "AWS_ENDPOINT_URL": format!("http://{}", self.store_address),
            "AWS_ACCESS_KEY_ID": OWNER.0, "AWS_SECRET_ACCESS_KEY": OWNER.1,
        });
        for (name, data) in [("shop-database", json!(database)), ("lake", lake)] {
            ctx.apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data }).to_string())?;
        }
        Ok(())
    }

    fn insert(&mut self) -> Result<()> {
        self.rows += ROWS;
        self.postgres.sql(&format!(
            "INSERT INTO orders SELECT id, id % 500 FROM generate_series({}, {}) id",
            self.rows - ROWS + 1,
            self.rows
        ))
    }

    fn insert_and_count(&mut self, ctx: &TestContext<'_>) -> Result<()> {
        self.insert()?;
        self.wait_for_rows(ctx, "shop.orders", "id", self.rows)
    }

    /// Waits until DuckDB finds `expected` different values, and checks that none is repeated.
    fn wait_for_rows(
        &self,
        ctx: &TestContext<'_>,
        table: &str,
        column: &str,
        expected: u64,
    ) -> Result<()> {
        let mut count = Command::new(self.tools.join("venv/bin/python"));
        count
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("connect/count.py"))
            .envs(self.postgres.variables());
        count.env("AWS_ACCESS_KEY_ID", OWNER.0).env("AWS_SECRET_ACCESS_KEY", OWNER.1);
        count.args([
            "--catalog",
            "postgres",
            "--s3",
            &self.store.endpoint(),
            "--table",
            table,
            "--column",
            column,
        ]);
        let mut last = String::new();
        let counted = wait_until_every(
            Duration::from_secs(4),
            &format!("{table} has {expected} rows"),
            SLOW,
            || {
                last = cache::run(&mut count).unwrap_or_else(|error| error.to_string());
                Ok(serde_json::from_str::<Value>(&last)
                    .ok()
                    .filter(|it| it["distinct"] == expected))
            },
        );
        let counted =
            counted.with_context(|| format!("{last}\n{:?}", ctx.kubectl(&["get", CONNECTOR])))?;
        ensure!(counted["rows"] == expected, "{table} has duplicates: {counted}");
        Ok(())
    }
}
