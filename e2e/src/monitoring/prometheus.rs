//! A real Prometheus with the chart's rules, queried through `promtool`.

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

/// The tools needed to build Prometheus.
pub const TOOLS: &[&str] = &["go"];

const PACKAGES: [&str; 2] = [
    "github.com/prometheus/prometheus/cmd/prometheus",
    "github.com/prometheus/prometheus/cmd/promtool",
];
/// Leaves out the clients of cloud providers, which take most of the time to compile.
const BUILD_TAGS: &str = "remove_all_sd,enable_kubernetes_sd";
/// The chart's directory of rules and rule tests.
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/klamm-operator/rules");
const FILES: [&str; 2] = ["brokers.yaml", "operator.yaml"];
/// The page that documents the scrape configuration for pods.
const MONITORING_DOC: &str = include_str!("../../../docs/operations/monitor.md");
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The scrape and evaluation interval, short enough that a minute yields data for everything. It is
/// also the timeout, and a broker whose disk hangs answers after two seconds.
const SCRAPE_INTERVAL: &str = "3s";

/// Alerts that are too slow for a test, with replacements that turn hours into minutes. The last
/// one reaches its real threshold only through a bug in the operator. The rule tests cover the real
/// durations.
const ACCELERATED: [(&str, &[(&str, &str)]); 3] = [
    ("KlammStorageFillsUp", &[("6h", "6m"), ("1h", "1m"), ("24 * 3600", "24 * 60")]),
    ("KlammChangeStuck", &[("6h", "6m")]),
    ("KlammReconcileStuck", &[("900", "15")]),
];

/// The rule set that Prometheus loads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// The chart's rules, unchanged.
    AsShipped,
    /// The chart's rules, with three of them sixty times as fast.
    Accelerated,
}

impl Rules {
    /// Returns the content of one of the chart's rule files for this rule set.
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

/// A scrape target.
pub struct Target {
    /// The target's `host:port`.
    address: String,
    /// The target's labels.
    labels: BTreeMap<String, String>,
}

impl Target {
    /// Creates a target for a pod in a namespace.
    pub fn new(address: String, namespace: &str, pod: &str) -> Self {
        Self { address, labels: BTreeMap::new() }
            .with_label("namespace", namespace)
            .with_label("pod", pod)
    }

    /// Adds a pod label, sanitized as the Prometheus Operator does.
    pub fn with_label(mut self, label: &str, value: &str) -> Self {
        self.labels.insert(label.replace(['.', '/'], "_"), value.to_owned());
        self
    }
}

/// A Prometheus server, stopped when dropped.
pub struct Prometheus {
    _dir: TempDir,
    tools: PathBuf,
    prefix: Vec<OsString>,
    url: String,
    process: Process,
}

/// Returns the names of the broker rules of a kind, `record` or `alert`.
///
/// # Errors
/// If the rules cannot be read.
pub(super) fn rule_names(kind: &str) -> Result<Vec<String>> {
    let text = Rules::AsShipped.file("brokers.yaml")?;
    let names = text.lines().filter_map(|line| line.trim().strip_prefix(&format!("- {kind}: ")));
    Ok(names.map(str::to_owned).collect())
}

/// A series in a query result, with one sample or many.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Series {
    /// The series' labels.
    pub(super) metric: BTreeMap<String, String>,
    /// The timestamp and value of an instant query.
    #[serde(default)]
    value: Option<(f64, String)>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

impl Series {
    /// Returns the finite samples as Unix seconds and value.
    pub(super) fn points(&self) -> Vec<(f64, f64)> {
        let all = self.value.iter().chain(&self.values);
        let points =
            all.filter_map(|(timestamp, value)| Some((*timestamp, value.parse::<f64>().ok()?)));
        points.filter(|(_, value)| value.is_finite()).collect()
    }
}

impl Prometheus {
    /// Builds Prometheus and `promtool`, or finds the cached build, and returns their directory.
    ///
    /// # Errors
    /// If the download or the build fails.
    pub fn build() -> Result<PathBuf> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("prometheus");
        cache::build_cached("prometheus", &source, |dir| {
            let mut go = Command::new("go");
            go.env("CGO_ENABLED", "0").env("GOWORK", "off").env("GOFLAGS", "-mod=readonly");
            go.args(["build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", "./"]);
            go.args(["-tags", BUILD_TAGS]);
            cache::run(go.args(PACKAGES).current_dir(dir)).map(drop)
        })
    }

    /// Starts Prometheus through the wrapper command `prefix`, which may be empty.
    ///
    /// # Errors
    /// If it cannot be built, or does not respond in time.
    pub fn start(prefix: &[OsString], targets: &[Target], rules: Rules) -> Result<Self> {
        let target = |it: &Target| json!({ "targets": [it.address], "labels": it.labels });
        let targets: Vec<_> = targets.iter().map(target).collect();
        // JSON is valid YAML.
        let job = json!({ "job_name": "klamm", "static_configs": targets });
        Self::with_job(prefix, &format!("  - {job}\n"), rules)
    }

    /// Starts Prometheus with the pod discovery job from `docs/operations/monitor.md`.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with_discovery(env: &Environment, rules: Rules) -> Result<Self> {
        let job = MONITORING_DOC
            .split("scrape_configs:\n")
            .nth(1)
            .and_then(|rest| rest.split_once("rule_files:"));
        let (job, _) = job.context("the page has no scrape job")?;
        let kubeconfig = cache::run(env.command("printenv").arg("KUBECONFIG"))?;
        let with_kubeconfig = format!("role: pod, kubeconfig_file: {}", json!(kubeconfig.trim()));
        Self::with_job(env.prefix(), &job.replace("role: pod", &with_kubeconfig), rules)
    }

    /// Starts Prometheus with this item of `scrape_configs`.
    fn with_job(prefix: &[OsString], job: &str, rules: Rules) -> Result<Self> {
        let (dir, tools) =
            (tempfile::Builder::new().prefix("klamm-prometheus-").tempdir()?, Self::build()?);
        let address = launch::free_address()?.to_string();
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
        let ready = wait_until("Prometheus responds", READY_TIMEOUT, || {
            ensure!(prometheus.process.is_running()?, "Prometheus exited during startup");
            Ok(prometheus.query_instant("vector(1)").ok().map(drop))
        });
        ready.with_context(|| prometheus.process.recent_output())?;
        Ok(prometheus)
    }

    /// Waits until `count` brokers and operators are up.
    ///
    /// # Errors
    /// On timeout.
    pub fn wait_for_targets(&self, count: usize) -> Result<()> {
        wait_until_every(
            Duration::from_secs(1),
            &format!("{count} targets are up"),
            READY_TIMEOUT,
            || Ok((self.query_instant("up{job=\"klamm\"} == 1")?.len() == count).then_some(())),
        )
    }

    /// Returns the single current value of a query.
    ///
    /// # Errors
    /// If the query is invalid or does not return exactly one value.
    pub fn value(&self, query: &str) -> Result<f64> {
        match self.query_instant(query)?.iter().flat_map(Series::points).collect::<Vec<_>>()[..] {
            [(_, value)] => Ok(value),
            ref others => bail!("{query} returned {} values", others.len()),
        }
    }

    /// Runs an instant query.
    ///
    /// # Errors
    /// If the query is invalid.
    pub(super) fn query_instant(&self, query: &str) -> Result<Vec<Series>> {
        self.run_query("instant", &[], query)
    }

    /// Runs a range query between two times in Unix seconds.
    ///
    /// # Errors
    /// If the query is invalid.
    pub(super) fn query_range(&self, (start, end): (f64, f64), query: &str) -> Result<Vec<Series>> {
        // Like Grafana, limit the points to what a chart can show.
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
