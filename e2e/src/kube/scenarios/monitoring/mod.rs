//! Tests of the chart's Prometheus and Grafana resources for the operator and the brokers, and of
//! `kubectl klamm report`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::environment::OPERATOR_RELEASE;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::runbooks::KubectlSession;
use super::{klamm, tiers, topic, wait_until_healthy};
use crate::cache;
use crate::kube::store::Store;
use crate::monitoring::{self, Alerts, Prometheus, Rules, Target};
use crate::s3::OWNER;

mod alert_scenarios;
mod orders;
mod report;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 68,
        name: "the chart's monitoring resources are valid, and every dashboard panel has data",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: chart_monitoring,
    },
    Scenario {
        number: 77,
        name: "a report contains none of the planted secrets",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: report::run,
    },
    Scenario {
        number: 78,
        name: "no alert fires during an hour of load with a roll and a scale-up",
        time_limit: Duration::from_secs(4000),
        is_smoke: false,
        needs_testbed: true,
        run: healthy_hour,
    },
    Scenario {
        number: 79,
        name: "the operator's alerts fire when they should, and no others",
        time_limit: Duration::from_secs(3600),
        is_smoke: false,
        needs_testbed: true,
        run: alert_scenarios::run,
    },
];

/// Third-party CRDs: the Go module, the directory in it, the API group and the plural name.
const EXTERNAL_CRDS: [[&str; 4]; 3] = [
    [PROMETHEUS, "example/prometheus-operator-crd", "monitoring.coreos.com", "podmonitors"],
    [PROMETHEUS, "example/prometheus-operator-crd", "monitoring.coreos.com", "prometheusrules"],
    ["github.com/kedacore/keda/v2@v2.20.1", "config/crd/bases", "keda.sh", "scaledobjects"],
];
const PROMETHEUS: &str = "github.com/prometheus-operator/prometheus-operator@v0.93.0";
/// The group that lags, and the Deployment that KEDA would scale for it.
const LAGGING_GROUP: &str = "billing";
/// The directory for the rendered dashboards.
const PAGES_DIR: &str = "target/dashboards/kubernetes";
const HOUR: Duration = Duration::from_secs(3600);
/// The age at which records are uploaded to the bucket.
const COPY_LAG: Duration = Duration::from_secs(20);

fn chart_monitoring(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    for [module, dir, group, kind] in EXTERNAL_CRDS {
        let file = download_go_module(module)?.join(dir).join(format!("{group}_{kind}.yaml"));
        let file = file.to_str().context("the module's path is not UTF-8")?;
        env.kubectl(&["apply", "--server-side", "-f", file])?;
        let crd = format!("crd/{kind}.{group}");
        env.kubectl(&["wait", "--for=condition=Established", &crd, "--timeout=20s"])?;
    }
    let result = check_monitoring(ctx);
    // Disable monitoring first, because Helm cannot find objects whose CRD is deleted.
    env.install_operator(&["--set", "monitoring.enabled=false"])?;
    for [_, _, group, kind] in EXTERNAL_CRDS {
        env.kubectl(&["delete", "crd", &format!("{kind}.{group}")])?;
    }
    env.install_operator(&[]).and(result)
}

/// Downloads a Go module and returns its directory.
fn download_go_module(module: &str) -> Result<PathBuf> {
    let output = cache::run(Command::new("go").args(["mod", "download", "-json", module]))?;
    let output: Value = serde_json::from_str(&output)?;
    Ok(output["Dir"].as_str().context("the module has no directory")?.into())
}

fn check_monitoring(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let consumers = json!([{
        "deployment": LAGGING_GROUP, "namespace": ctx.namespace(), "cluster": "demo", "group": LAGGING_GROUP,
        "topic": workload::TOPIC, "maxReplicas": 3,
    }]);
    // The chart detects the monitoring CRDs by itself.
    env.install_operator(&["--set-json", &format!("monitoring.keda.consumers={consumers}")])?;
    let monitor = env.json(&["-n", OPERATOR_NAMESPACE, "get", "podmonitor", OPERATOR_RELEASE])?;
    env.kubectl(&["-n", OPERATOR_NAMESPACE, "get", "prometheusrule", OPERATOR_RELEASE])?;
    let dashboards = format!("{OPERATOR_RELEASE}-dashboards");
    let dashboards = env.json(&["-n", OPERATOR_NAMESPACE, "get", "configmap", &dashboards])?;
    let count = dashboards["data"].as_object().map_or(0, serde_json::Map::len);
    ensure!(count == 3, "{count} dashboards");

    prepare(ctx)?;
    // A topic that cannot be created gives the error panels some data.
    ctx.apply(&topic("too-wide", "partitions: 1, replicas: 9"))?;
    let workload = Workload::start(ctx)?;
    check_dashboards(ctx, &monitor)?;
    workload.finish().map(drop)
}

/// Generates data for every panel and checks the dashboards.
fn check_dashboards(ctx: &TestContext<'_>, monitor: &Value) -> Result<()> {
    let targets = targets(ctx, monitor)?;
    ensure!(targets.len() == 4, "{} pods are selected", targets.len());
    let prometheus = Prometheus::start(ctx.env().prefix(), &targets, Rules::AsShipped)?;
    prometheus.wait_for_targets(targets.len())?;
    let started_at = Instant::now();
    orders::run_order_scenario(ctx)?;
    // A consumer that reads from the bucket and then lags.
    tiers::wait_for_remote_only(ctx, workload::TOPIC, 0)?;
    klamm(ctx, &["consume", workload::TOPIC, "--group", LAGGING_GROUP, "--count", "1000"])?;
    alert_scenarios::cause_slow_reconcile(ctx)?;
    let demo = [ctx.namespace(), "demo"];
    let dashboards = [("cluster", demo), ("topics", demo), ("operator", [OPERATOR_NAMESPACE, ""])];
    monitoring::check_dashboards(
        &prometheus,
        &dashboards,
        started_at.elapsed(),
        Path::new(PAGES_DIR),
    )?;
    let scaled = ctx.get("scaledobject", LAGGING_GROUP)?;
    let query = scaled["spec"]["triggers"][0]["metadata"]["query"].as_str();
    let lag = prometheus.value(query.context("the ScaledObject has no query")?)?;
    ensure!(lag > 0.0, "KEDA's query returns a lag of {lag}");
    Alerts::new(&prometheus).wait(Duration::ZERO)
}

/// Creates three brokers with a bucket, and the workload's topic.
fn prepare(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = tiers::start_store(ctx)?;
    Store::set_credentials(ctx, OWNER)?;
    workload::prepare_with(ctx, &tiers::tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG))
}

fn healthy_hour(ctx: &mut TestContext<'_>) -> Result<()> {
    let prometheus = Prometheus::start_with_discovery(ctx.env(), Rules::AsShipped)?;
    prepare(ctx)?;
    let (started_at, workload) = (Instant::now(), Workload::start(ctx)?);
    // Do this early, so that alerts with a half-hour delay have time to fire.
    KubectlSession::new(ctx)?.run("kubectl klamm restart --wait --within 5m")?;
    ctx.kubectl(&["scale", "cluster.klamm.io", "demo", "--replicas=4"])?;
    wait_until_healthy(ctx, 4)?;
    // Without targets no alert could fire. Expect four brokers and the operator.
    prometheus.wait_for_targets(5)?;
    std::thread::sleep(HOUR.saturating_sub(started_at.elapsed()));
    prometheus.wait_for_targets(5)?;
    ctx.record("acked", workload.finish()?.report.acked as f64);
    Alerts::new(&prometheus).wait(Duration::ZERO)
}

/// Returns the pods that a PodMonitor selects in this namespace and the operator's, with their
/// target labels.
fn targets(ctx: &TestContext<'_>, monitor: &Value) -> Result<Vec<Target>> {
    let selector = &monitor["spec"]["selector"];
    let is_selected = |labels: &Value| {
        let mut match_labels = selector["matchLabels"].as_object().into_iter().flatten();
        let mut match_expressions = selector["matchExpressions"].as_array().into_iter().flatten();
        match_labels.all(|(key, value)| labels[key.as_str()] == *value)
            && match_expressions.all(|it| {
                let label = &labels[it["key"].as_str().unwrap_or_default()];
                it["values"].as_array().is_some_and(|values| values.contains(label))
            })
    };
    let mut targets = Vec::new();
    for namespace in [ctx.namespace(), OPERATOR_NAMESPACE] {
        let pods = ctx.env().json(&["-n", namespace, "get", "pods"])?;
        for pod in pods["items"].as_array().into_iter().flatten() {
            let meta = &pod["metadata"];
            if !is_selected(&meta["labels"]) || !meta["deletionTimestamp"].is_null() {
                continue;
            }
            let name = meta["name"].as_str().context("a pod has no name")?;
            let address = pod["status"]["podIP"].as_str().context("the pod has no address")?;
            let target_labels = monitor["spec"]["podTargetLabels"].as_array().into_iter().flatten();
            let labels = target_labels
                .filter_map(Value::as_str)
                .filter_map(|label| Some((label, meta["labels"][label].as_str()?)));
            let target = Target::new(format!("{address}:9644"), namespace, name);
            targets.push(
                labels.fold(target, |target, (label, value)| target.with_label(label, value)),
            );
        }
    }
    Ok(targets)
}
