//! A real Prometheus that reads metrics and knows the chart's rules, and `promtool`, which asks it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::json;
use tempfile::TempDir;

use crate::cache;
use crate::kube::Environment;
use crate::process::{Process, wait_until, wait_until_every, wrap_command};
use crate::server::free_port;

/// What it needs to be built.
pub const TOOLS: &[&str] = &["go"];

const PACKAGES: [&str; 2] = [
    "github.com/prometheus/prometheus/cmd/prometheus",
    "github.com/prometheus/prometheus/cmd/promtool",
];
/// Rules and their tests, in the chart.
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/klamm-operator/rules");
const FILES: [&str; 2] = ["brokers.yaml", "operator.yaml"];
/// Where people are told how a Prometheus finds pods.
const MONITORING_DOC: &str = include_str!("../../../docs/operations/monitor.md");
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// How often it reads metrics and looks at its rules: a minute is to be enough for all.
const SCRAPE_INTERVAL: &str = "2s";

/// Alerts that no trial can wait for, and their times with minutes for hours. The last one needs a fault in the operator
/// to come to its own. What they do with their own times, the rules' tests show.
const ACCELERATED: [(&str, &[(&str, &str)]); 3] = [
    ("KlammStorageFillsUp", &[("6h", "6m"), ("1h", "1m"), ("24 * 3600", "24 * 60")]),
    ("KlammChangeStuck", &[("6h", "6m")]),
    ("KlammReconcileStuck", &[("900", "15")]),
];

/// Which rules a Prometheus knows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// The chart's.
    AsShipped,
    /// The same, but that three of them go sixty times as fast.
    Accelerated,
}

impl Rules {
    /// What one of the chart's files is then.
    fn file(self, name: &str) -> Result<String> {
        let text = std::fs::read_to_string(format!("{RULES}/{name}")).context(RULES)?;
        let rules = text.split_inclusive("- alert: ").map(|rule| {
            let replacements = ACCELERATED
                .iter()
                .filter(|(name, _)| self == Self::Accelerated && rule.starts_with(name));
            replacements
                .flat_map(|(_, times)| *times)
                .fold(rule.to_owned(), |rule, (slow, fast)| rule.replace(slow, fast))
        });
        Ok(rules.collect())
    }
}

/// Whose metrics are read.
pub struct Target {
    /// `host:port`.
    address: String,
    /// What is known of it.
    labels: BTreeMap<String, String>,
}

impl Target {
    /// A pod in a namespace.
    pub fn new(address: String, namespace: &str, pod: &str) -> Self {
        Self { address, labels: BTreeMap::new() }
            .with_label("namespace", namespace)
            .with_label("pod", pod)
    }

    /// With a label of the pod, called as Prometheus' operator calls it.
    pub fn with_label(mut self, label: &str, value: &str) -> Self {
        self.labels.insert(label.replace(['.', '/'], "_"), value.to_owned());
        self
    }
}

/// The server. It ends when this is dropped.
pub struct Prometheus {
    _dir: TempDir,
    tools: PathBuf,
    prefix: Vec<OsString>,
    url: String,
    process: Process,
}

/// The names of the brokers' rules of a kind, `record` or `alert`.
///
/// # Errors
/// When there are no rules.
pub(super) fn rule_names(kind: &str) -> Result<Vec<String>> {
    let text = Rules::AsShipped.file("brokers.yaml")?;
    let names = text.lines().filter_map(|line| line.trim().strip_prefix(&format!("- {kind}: ")));
    Ok(names.map(str::to_owned).collect())
}

/// A series of an answer, with one value or with many.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Series {
    /// Its labels.
    pub(super) metric: BTreeMap<String, String>,
    /// When, and what.
    #[serde(default)]
    value: Option<(f64, String)>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

impl Series {
    /// When in seconds since 1970, and what; without those that are no number.
    pub(super) fn points(&self) -> Vec<(f64, f64)> {
        let all = self.value.iter().chain(&self.values);
        let points =
            all.filter_map(|(timestamp, value)| Some((*timestamp, value.parse::<f64>().ok()?)));
        points.filter(|(_, value)| value.is_finite()).collect()
    }
}

impl Prometheus {
    /// Builds it, or finds the one that was built before: a folder with both programs.
    ///
    /// # Errors
    /// When it cannot be fetched or built.
    pub fn build() -> Result<PathBuf> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("prometheus");
        cache::build_cached("prometheus", &source, |dir| {
            let mut go = Command::new("go");
            go.env("CGO_ENABLED", "0").env("GOWORK", "off").env("GOFLAGS", "-mod=readonly");
            go.args(["build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", "./"]);
            cache::run(go.args(PACKAGES).current_dir(dir)).map(drop)
        })
    }

    /// Has `promtool` check the chart's rules and carry out their tests.
    ///
    /// # Errors
    /// With its words, if a rule is wrong or an alert does not do what its test says.
    pub fn check_rules() -> Result<()> {
        let promtool = Self::build()?.join("promtool");
        for (subcommand, names) in
            [("check", FILES), ("test", ["brokers_test.yaml", "operator_test.yaml"])]
        {
            let mut command = Command::new(&promtool);
            cache::run(command.args([subcommand, "rules"]).args(names).current_dir(RULES))?;
        }
        Ok(())
    }

    /// Starts it where `prefix` runs programs; nothing is here.
    ///
    /// # Errors
    /// When it cannot be built, or does not answer in time.
    pub fn start(prefix: &[OsString], targets: &[Target], rules: Rules) -> Result<Self> {
        let target = |it: &Target| json!({ "targets": [it.address], "labels": it.labels });
        let targets: Vec<_> = targets.iter().map(target).collect();
        // JSON is YAML as well.
        let job = json!({ "job_name": "klamm", "static_configs": targets });
        Self::with_job(prefix, &format!("  - {job}\n"), rules)
    }

    /// Starts it beside a Kubernetes, whose pods it finds by the job of `docs/operations/monitor.md`.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with_discovery(env: &Environment, rules: Rules) -> Result<Self> {
        let job = MONITORING_DOC
            .split("scrape_configs:\n")
            .nth(1)
            .and_then(|rest| rest.split_once("rule_files:"));
        let (job, _) = job.context("the page has a job")?;
        let kubeconfig = cache::run(env.command("printenv").arg("KUBECONFIG"))?;
        let with_kubeconfig = format!("role: pod, kubeconfig_file: {}", json!(kubeconfig.trim()));
        Self::with_job(env.prefix(), &job.replace("role: pod", &with_kubeconfig), rules)
    }

    /// Starts it with this item of `scrape_configs`.
    fn with_job(prefix: &[OsString], job: &str, rules: Rules) -> Result<Self> {
        let (dir, tools) =
            (tempfile::Builder::new().prefix("klamm-prometheus-").tempdir()?, Self::build()?);
        let address = format!("127.0.0.1:{}", free_port()?);
        let self_job =
            json!({ "job_name": "prometheus", "static_configs": [{ "targets": [address] }] });
        let global = json!({
            "scrape_interval": SCRAPE_INTERVAL, "scrape_timeout": SCRAPE_INTERVAL, "evaluation_interval": SCRAPE_INTERVAL,
        });
        for name in FILES {
            std::fs::write(dir.path().join(name), rules.file(name)?)?;
        }
        let config = format!(
            "global: {global}\nrule_files: {FILES:?}\nscrape_configs:\n{job}  - {self_job}\n"
        );
        let file = dir.path().join("prometheus.yml");
        std::fs::write(&file, config)?;
        let mut command = Command::new(tools.join("prometheus"));
        command.arg("--config.file").arg(&file).arg("--storage.tsdb.path").arg(dir.path());
        command.args(["--web.listen-address", &address, "--log.level", "warn"]);
        let process = Process::start("prometheus", &mut wrap_command(prefix, &command), |_| None)?;
        let url = format!("http://{address}");
        let mut prometheus = Self { _dir: dir, tools, prefix: prefix.to_vec(), url, process };
        let ready = wait_until("Prometheus answers", READY_TIMEOUT, || {
            ensure!(prometheus.process.is_running()?, "it ended at once");
            Ok(prometheus.query_instant("vector(1)").ok().map(drop))
        });
        ready.with_context(|| prometheus.process.recent_output())?;
        Ok(prometheus)
    }

    /// Waits until so many brokers and operators answer it.
    ///
    /// # Errors
    /// When they do not in time.
    pub fn wait_for_targets(&self, count: usize) -> Result<()> {
        wait_until_every(
            Duration::from_secs(1),
            &format!("{count} targets are up"),
            READY_TIMEOUT,
            || Ok((self.query_instant("up{job=\"klamm\"} == 1")?.len() == count).then_some(())),
        )
    }

    /// The one number that a query gives now.
    ///
    /// # Errors
    /// When it is wrong, or gives none, or several.
    pub fn value(&self, query: &str) -> Result<f64> {
        match self.query_instant(query)?.iter().flat_map(Series::points).collect::<Vec<_>>()[..] {
            [(_, value)] => Ok(value),
            ref others => bail!("{query} gives {} numbers", others.len()),
        }
    }

    /// What a query gives now.
    ///
    /// # Errors
    /// When it is wrong.
    pub(super) fn query_instant(&self, query: &str) -> Result<Vec<Series>> {
        self.run_query("instant", &[], query)
    }

    /// What it gave in this time, both ends in seconds since 1970.
    ///
    /// # Errors
    /// When it is wrong.
    pub(super) fn query_range(&self, (start, end): (f64, f64), query: &str) -> Result<Vec<Series>> {
        // As Grafana does: no more points than a chart has room for.
        let step = format!("--step={:.0}s", ((end - start) / 200.0).max(2.0));
        let range_args = [format!("--start={start}"), format!("--end={end}"), step];
        self.run_query("range", &range_args, query)
    }

    fn run_query(&self, mode: &str, options: &[String], query: &str) -> Result<Vec<Series>> {
        let mut command = Command::new(self.tools.join("promtool"));
        command.args(["query", mode, "--format=json"]).args(options).arg(&self.url).arg(query);
        let output = cache::run(&mut wrap_command(&self.prefix, &command))?;
        let series: Option<Vec<Series>> =
            serde_json::from_str(&output).with_context(|| format!("{query}: {output}"))?;
        Ok(series.unwrap_or_default())
    }
}
