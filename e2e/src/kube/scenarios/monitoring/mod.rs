//! What Prometheus and Grafana see of operator and brokers, by what the chart gives them; and what a report tells.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::super::evidence::OPERATOR;
use super::super::site::OPERATOR_RELEASE;
use super::super::witness::{self, Witness};
use super::super::{Scenario, Stage};
use super::pages::Person;
use super::{klamm, tiers, topic, until_whole};
use crate::cache;
use crate::kube::store::Store;
use crate::monitoring::{self, Alerts, Prometheus, Rules, Target};
use crate::s3::OWNER;

mod mishaps;
mod report;
mod shop;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 68,
        name: "Prometheus' operator takes what the chart gives it, and each panel shows something",
        limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: monitored,
    },
    Scenario {
        number: 77,
        name: "a report has none of the secrets that were planted",
        limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: report::run,
    },
    Scenario {
        number: 78,
        name: "nobody is woken in an hour of load, with a roll and one more broker",
        limit: Duration::from_secs(4000),
        is_smoke: false,
        needs_testbed: true,
        run: healthy_hour,
    },
    Scenario {
        number: 79,
        name: "the operator's alerts fire when they should, and no others",
        limit: Duration::from_secs(3600),
        is_smoke: false,
        needs_testbed: true,
        run: mishaps::run,
    },
];

/// Kinds of others: their Go module, the folder in it, their group and their plural.
const KINDS: [[&str; 4]; 3] = [
    [PROMETHEUS, "example/prometheus-operator-crd", "monitoring.coreos.com", "podmonitors"],
    [PROMETHEUS, "example/prometheus-operator-crd", "monitoring.coreos.com", "prometheusrules"],
    ["github.com/kedacore/keda/v2@v2.20.1", "config/crd/bases", "keda.sh", "scaledobjects"],
];
const PROMETHEUS: &str = "github.com/prometheus-operator/prometheus-operator@v0.93.0";
/// The group that falls behind, and what its members would be pods of.
const BEHIND: &str = "billing";
/// Where the pages are written.
const PAGES: &str = "target/dashboards/kubernetes";
const HOUR: Duration = Duration::from_secs(3600);
/// What is so old goes to the bucket.
const LAG: Duration = Duration::from_secs(20);

fn monitored(stage: &mut Stage<'_>) -> Result<()> {
    let site = stage.site();
    for [module, folder, group, kind] in KINDS {
        let file = fetched(module)?.join(folder).join(format!("{group}_{kind}.yaml"));
        let file = file.to_str().context("the module's path is not text")?;
        site.kubectl(&["apply", "--server-side", "-f", file])?;
        let crd = format!("crd/{kind}.{group}");
        site.kubectl(&["wait", "--for=condition=Established", &crd, "--timeout=20s"])?;
    }
    let result = is_seen(stage);
    // Helm finds nothing again whose kind has gone.
    site.install_operator(&["--set", "monitoring.enabled=false"])?;
    for [_, _, group, kind] in KINDS {
        site.kubectl(&["delete", "crd", &format!("{kind}.{group}")])?;
    }
    site.install_operator(&[]).and(result)
}

/// The folder of a Go module.
fn fetched(module: &str) -> Result<PathBuf> {
    let said = cache::run(Command::new("go").args(["mod", "download", "-json", module]))?;
    let said: Value = serde_json::from_str(&said)?;
    Ok(said["Dir"].as_str().context("the module has a folder")?.into())
}

fn is_seen(stage: &mut Stage<'_>) -> Result<()> {
    let site = stage.site();
    let consumers = json!([{
        "deployment": BEHIND, "namespace": stage.namespace(), "cluster": "demo", "group": BEHIND,
        "topic": witness::TOPIC, "maxReplicas": 3,
    }]);
    // Whether there is something to tell is seen by the chart itself.
    site.install_operator(&["--set-json", &format!("monitoring.keda.consumers={consumers}")])?;
    let monitor = site.json(&["-n", OPERATOR, "get", "podmonitor", OPERATOR_RELEASE])?;
    site.kubectl(&["-n", OPERATOR, "get", "prometheusrule", OPERATOR_RELEASE])?;
    let dashboards = format!("{OPERATOR_RELEASE}-dashboards");
    let dashboards = site.json(&["-n", OPERATOR, "get", "configmap", &dashboards])?;
    let count = dashboards["data"].as_object().map_or(0, serde_json::Map::len);
    ensure!(count == 3, "{count} dashboards");

    prepare(stage)?;
    // One that cannot be had: there is something to tell.
    stage.apply(&topic("too-wide", "partitions: 1, replicas: 9"))?;
    let witness = Witness::begin(stage)?;
    let shown = shows_all(stage, &monitor);
    // In any case: its clients would go on through all later scenarios.
    shown.and(witness.end().map(drop))
}

/// Gives each panel something to show, and looks.
fn shows_all(stage: &Stage<'_>, monitor: &Value) -> Result<()> {
    let targets = targets(stage, monitor)?;
    ensure!(targets.len() == 4, "{} pods are found", targets.len());
    let prometheus = Prometheus::start(stage.site().prefix(), &targets, Rules::AsShipped)?;
    prometheus.until_it_sees(targets.len())?;
    let begun = Instant::now();
    shop::tell_story(stage)?;
    // A reader of old records, which then falls behind.
    tiers::until_alone(stage, witness::TOPIC, 0)?;
    klamm(stage, &["consume", witness::TOPIC, "--group", BEHIND, "--count", "1000"])?;
    mishaps::make_slowly(stage)?;
    let demo = [stage.namespace(), "demo"];
    let dashboards = [("cluster", demo), ("topics", demo), ("operator", [OPERATOR, ""])];
    monitoring::look(&prometheus, &dashboards, begun.elapsed(), Path::new(PAGES))?;
    let scaled = stage.get("scaledobject", BEHIND)?;
    let query = scaled["spec"]["triggers"][0]["metadata"]["query"].as_str();
    let lag = prometheus.value(query.context("KEDA is told what to ask")?)?;
    ensure!(lag > 0.0, "KEDA is told a lag of {lag}");
    Alerts::of(&prometheus).wait(Duration::ZERO)
}

/// Three brokers with a bucket, and the witness' topic.
fn prepare(stage: &mut Stage<'_>) -> Result<()> {
    let store = tiers::open(stage)?;
    Store::give_keys(stage, OWNER)?;
    witness::prepare_with(stage, &tiers::tiered("demo", 3, &store.declared(), LAG))
}

fn healthy_hour(stage: &mut Stage<'_>) -> Result<()> {
    let prometheus = Prometheus::discovering(stage.site(), Rules::AsShipped)?;
    prepare(stage)?;
    let (begun, witness) = (Instant::now(), Witness::begin(stage)?);
    // Early: alerts that wait for half an hour have that long to take it amiss.
    Person::new(stage)?.does("kubectl klamm restart --wait --within 5m")?;
    stage.kubectl(&["scale", "cluster.klamm.io", "demo", "--replicas=4"])?;
    until_whole(stage, 4)?;
    // Who sees nobody wakes nobody: four brokers and the operator.
    prometheus.until_it_sees(5)?;
    std::thread::sleep(HOUR.saturating_sub(begun.elapsed()));
    prometheus.until_it_sees(5)?;
    stage.figure("acked", witness.end()?.verdict.acked as f64);
    Alerts::of(&prometheus).wait(Duration::ZERO)
}

/// The pods that a PodMonitor selects, in this namespace and the operator's, with the labels that it gives them.
fn targets(stage: &Stage<'_>, monitor: &Value) -> Result<Vec<Target>> {
    let selector = &monitor["spec"]["selector"];
    let is_selected = |labels: &Value| {
        let mut exactly = selector["matchLabels"].as_object().into_iter().flatten();
        let mut one_of = selector["matchExpressions"].as_array().into_iter().flatten();
        exactly.all(|(key, value)| labels[key.as_str()] == *value)
            && one_of.all(|it| {
                let label = &labels[it["key"].as_str().unwrap_or_default()];
                it["values"].as_array().is_some_and(|values| values.contains(label))
            })
    };
    let mut targets = Vec::new();
    for namespace in [stage.namespace(), OPERATOR] {
        let pods = stage.site().json(&["-n", namespace, "get", "pods"])?;
        for pod in pods["items"].as_array().into_iter().flatten() {
            let meta = &pod["metadata"];
            if !is_selected(&meta["labels"]) || !meta["deletionTimestamp"].is_null() {
                continue;
            }
            let name = meta["name"].as_str().context("a pod has a name")?;
            let address = pod["status"]["podIP"].as_str().context("it has an address")?;
            let taken = monitor["spec"]["podTargetLabels"].as_array().into_iter().flatten();
            let labels = taken
                .filter_map(Value::as_str)
                .filter_map(|label| Some((label, meta["labels"][label].as_str()?)));
            let target = Target::new(format!("{address}:9644"), namespace, name);
            targets.push(labels.fold(target, |target, (label, value)| target.with(label, value)));
        }
    }
    Ok(targets)
}
