//! Takes over a Debezium source and a sink that were created through REST, while rows keep arriving.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CLUSTER, TIMEOUT};
use crate::kube::TestContext;
use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::scenarios::{cluster_with, topic};
use crate::postgres::Postgres;
use crate::process::wait_until_every;
use crate::{cache, connect, forwarder};

const CONNECT: &str = "connect.klamm.io";
const SLOW: Duration = Duration::from_secs(400);
const PASSWORD: &str = "pa55word";
const SNAPSHOT_ROWS: usize = 1000;
const ROWS_PER_SECOND: usize = 50;

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let tools = connect::prepare(&["images"])?;
    for archive in ["worker.tar", "plugins.tar"] {
        ctx.env().run_testbed(&["load", &tools.join(archive).to_string_lossy()])?;
    }
    let postgres = Postgres::start(PASSWORD)?;
    postgres.sql("CREATE TABLE orders (id serial PRIMARY KEY)")?;
    let rows = AtomicUsize::new(0);
    let insert = |count: usize| -> Result<()> {
        postgres.sql(&format!("INSERT INTO orders SELECT FROM generate_series(1, {count})"))?;
        rows.fetch_add(count, Ordering::SeqCst);
        Ok(())
    };
    insert(SNAPSHOT_ROWS)?;
    let listener = ctx.env().listen(SocketAddr::new(ctx.env().node_address()?, 0))?;
    let connectors = connectors(listener.local_addr()?);
    forwarder::forward_all(listener, postgres.address, Arc::default());
    start_previous_installation(ctx, &connectors)?;
    check_output(ctx, &rows)?;

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let load = scope.spawn(|| -> Result<()> {
            while !is_done.load(Ordering::SeqCst) {
                insert(ROWS_PER_SECOND)?;
                std::thread::sleep(Duration::from_secs(1));
            }
            Ok(())
        });
        let result = take_over(ctx, &connectors, &rows);
        is_done.store(true, Ordering::SeqCst);
        result.and(load.join().expect("the load does not panic"))
    })?;
    let repeated = check_output(ctx, &rows)?;
    ctx.record("rows", rows.load(Ordering::SeqCst) as f64);
    ctx.record("repeated", repeated as f64);
    ctx.kubectl(&["delete", "connectors.klamm.io,connects.klamm.io", "--all", "--timeout=200s"])
        .map(drop)
}

fn connectors(database: SocketAddr) -> [Value; 2] {
    let source = json!({
        "name": "orders", "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
        "database.hostname": database.ip(), "database.port": database.port(), "database.dbname": "postgres",
        "database.user": "shop", "database.password": "${secrets:database:password}", "topic.prefix": "shop",
        "transforms": "row", "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState", "transforms.row.add.fields": "op",
    });
    let sink = json!({
        "name": "archive", "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
        "topics": "shop.public.orders", "file": "/mnt/output/rows",
        "transforms": "tag", "transforms.tag.type": "org.apache.kafka.connect.transforms.InsertField$Value",
        "transforms.tag.static.field": "tag", "transforms.tag.static.value": "${secrets:database:tag}",
    });
    [source, sink]
}

/// Sends a request without a credential from the pod `neighbor`, and returns the response.
fn request(ctx: &TestContext<'_>, pod: &str, line: &str, body: &Value) -> Result<String> {
    let address = ctx.kubectl(&["get", "pod", pod, "-o", "jsonpath={.status.podIP}"])?;
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let text = format!(
        "{line} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let script = r#"exec 3<>"/dev/tcp/$0/8083" && printf %s "$1" >&3 && cat <&3"#;
    ctx.kubectl(&["exec", "neighbor", "--", "bash", "-c", script, &address, &text])
}

fn start_previous_installation(ctx: &TestContext<'_>, connectors: &[Value]) -> Result<()> {
    let fields = "authorization: {superUsers: ['User:ANONYMOUS']}, config: {offsets.topic.num.partitions: 3}, listeners: [\
                  {name: client, port: 9092}, {name: scram, port: 9093, authentication: {type: SCRAM}}]";
    ctx.apply(&(cluster_with(1, fields) + &topic("shop.public.orders", "partitions: 3")))?;
    ctx.wait_for_ready(CLUSTER, "demo", "True", TIMEOUT)?;
    ctx.kubectl(&[
        "create",
        "secret",
        "generic",
        "database",
        &format!("--from-literal=password={PASSWORD}"),
        "--from-literal=tag=lake",
    ])?;
    ctx.apply(include_str!("takeover.yaml"))?;
    ctx.kubectl(&[
        "wait",
        "pod/previous",
        "pod/neighbor",
        "--for=condition=Ready",
        "--timeout=200s",
    ])?;
    for config in connectors {
        let response = request(
            ctx,
            "previous",
            "POST /connectors",
            &json!({ "name": config["name"], "config": config }),
        )?;
        ensure!(response.starts_with("HTTP/1.1 201"), "{response}");
    }
    Ok(())
}

/// Returns what `klamm import strimzi` makes of the installation, with Debezium added to the default image.
fn import(ctx: &TestContext<'_>, connectors: &[Value]) -> Result<String> {
    let strimzi = |kind: &str, name: &Value, spec: Value| {
        let metadata = json!({ "name": name, "labels": { "strimzi.io/cluster": "etl" } });
        json!({ "apiVersion": "kafka.strimzi.io/v1beta2", "kind": kind, "metadata": metadata, "spec": spec })
    };
    let workers = json!({
        "replicas": 2, "bootstrapServers": "demo-kafka-bootstrap:9092",
        "jvmOptions": { "-XX": { "TieredStopAtLevel": 1, "UseSerialGC": true } },
        "config": {
            "plugin.discovery": "service_load", "scheduled.rebalance.max.delay.ms": 5000,
            "config.providers": "secrets", "config.providers.secrets.class": "io.strimzi.kafka.KubernetesSecretConfigProvider",
        },
        "template": {
            "pod": { "volumes": [{ "name": "output", "persistentVolumeClaim": { "claimName": "output" } }] },
            "connectContainer": { "volumeMounts": [{ "name": "output", "mountPath": "/mnt/output" }] },
        },
    });
    let mut items = vec![strimzi("KafkaConnect", &json!("etl"), workers)];
    for config in connectors {
        items.push(strimzi(
            "KafkaConnector",
            &config["name"],
            json!({ "class": config["connector.class"], "config": config }),
        ));
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, json!({ "items": items }).to_string())?;
    let converted = cache::run(ctx.klamm()?.args(["import", "strimzi", "-f"]).arg(file.path()))?;
    Ok(converted.replacen(
        "\nspec:\n",
        "\nspec:\n  plugins: [{name: debezium, image: 'klamm-test/plugin-debezium:1'}]\n",
        1,
    ))
}

fn take_over(ctx: &TestContext<'_>, connectors: &[Value], rows: &AtomicUsize) -> Result<()> {
    let wait_until_running = || -> Result<()> {
        ctx.wait_for_ready(CONNECT, "etl", "True Running", SLOW)?;
        for name in ["orders", "archive"] {
            ctx.wait_for_ready("connector.klamm.io", name, "True Running", TIMEOUT)?;
        }
        check_output(ctx, rows).map(drop)
    };
    let manifests = import(ctx, connectors)?;
    ctx.apply(&manifests)?;
    ctx.wait_for_ready(CONNECT, "etl", "False GroupInUse", TIMEOUT)?;
    ctx.kubectl(&["delete", "pod", "previous"])?;
    wait_until_running()?;
    check_rest_port(ctx)?;

    // The roll halts at worker 1. Worker 0 keeps its settings, also in a new container and in a new pod.
    ctx.patch(CONNECT, "etl", &json!({ "config": { "offset.flush.interval.ms": "10s" } }))?;
    ctx.wait_for_ready(CONNECT, "etl", "False WorkerFailed", TIMEOUT)?;
    ctx.kubectl(&["annotate", "pod", "etl-connect-0", "refresh=mounts"])?;
    ctx.kubectl(&["exec", "etl-connect-0", "--", "kill", "1"])?;
    ctx.kubectl(&[
        "wait",
        "pod/etl-connect-0",
        "--for=jsonpath={.status.containerStatuses[0].restartCount}=1",
        "--timeout=100s",
    ])?;
    check_output(ctx, rows)?;
    ctx.kubectl(&["delete", "pod", "etl-connect-0"])?;
    check_output(ctx, rows)?;
    ctx.apply(&manifests)?;
    wait_until_running()?;

    ctx.kubectl(&["delete", CONNECT, "etl", "--timeout=200s"])?;
    let workers = ctx.kubectl(&["get", "pods", "-l", "klamm.io/connect", "-o", "name"])?;
    ensure!(workers.trim().is_empty(), "{workers} has outlived its User");
    ctx.apply(&manifests)?;
    wait_until_running()?;
    let output = KubectlSession::new(ctx)?.run("kubectl klamm connector offsets orders && kubectl klamm connector restart archive --task 0")?;
    ensure!(output.contains("\"lsn\"") && output.contains("restarting task 0"), "{output}");
    Ok(())
}

/// The testbed enforces no NetworkPolicy.
fn check_rest_port(ctx: &TestContext<'_>) -> Result<()> {
    ensure!(ctx.condition(CONNECT, "etl", "Secured")? == "True LoginRequired");
    let config = json!({ "connector.class": "FileStreamSource" });
    for pod in ["etl-connect-0", "etl-connect-1"] {
        for (line, body, refusal) in [
            ("GET /", Value::Null, " 401 "),
            ("GET /connectors?expand=info", Value::Null, " 401 "),
            ("GET /connectors/orders/tasks", Value::Null, " 401 "),
            ("GET /connectors/orders/offsets", Value::Null, " 401 "),
            ("PUT /connectors/other/config", config.clone(), " 401 "),
            ("PUT /connector-plugins/FileStreamSource/config/validate", config.clone(), " 401 "),
            ("PUT /connectors/orders/stop", Value::Null, " 401 "),
            ("DELETE /connectors/orders", Value::Null, " 401 "),
            ("PUT /admin/loggers/root", json!({ "level": "TRACE" }), " 401 "),
            // Workers use these two among themselves.
            ("POST /connectors/orders/tasks", json!([config]), "missing required signature"),
            ("PUT /connectors/orders/fence", Value::Null, "missing required signature"),
        ] {
            let response = request(ctx, pod, line, &body)?;
            ensure!(response.contains(refusal), "{line}: {response}");
        }
    }
    Ok(())
}

/// Waits until the sink has written every row that exists now, and returns how many it has repeated.
fn check_output(ctx: &TestContext<'_>, rows: &AtomicUsize) -> Result<usize> {
    let expected = rows.load(Ordering::SeqCst);
    wait_until_every(Duration::from_secs(3), &format!("the sink has {expected} rows"), SLOW, || {
        let text = ctx.kubectl(&[
            "exec",
            "neighbor",
            "--",
            "sh",
            "-c",
            "[ ! -e /mnt/output/rows ] || cat /mnt/output/rows",
        ])?;
        let lines: Vec<&str> = text.lines().filter(|line| line.ends_with('}')).collect();
        let mut ids = BTreeSet::new();
        for line in &lines {
            let fields = line
                .strip_prefix("Struct{id=")
                .and_then(|rest| rest.strip_suffix(",tag=lake}")?.split_once(",__op="));
            let (id, operation) = fields.with_context(|| format!("the sink wrote {line}"))?;
            let id: usize = id.parse()?;
            let is_new = ids.insert(id);
            ensure!(
                operation != "r" || (is_new && id <= SNAPSHOT_ROWS),
                "row {id} is from a second snapshot"
            );
        }
        Ok((ids.range(..=expected).count() == expected).then_some(lines.len() - ids.len()))
    })
}
