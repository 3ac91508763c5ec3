//! Runs the queries of the dashboards and alerts on a real Prometheus. Every panel must have data,
//! every rule must evaluate, and no alert may fire on a healthy cluster. The dashboards are also
//! rendered for review.
//!
//! | Path | Content |
//! | --- | --- |
//! | `prometheus.rs` | Scrapes the brokers and evaluates the chart's rules |
//! | `panels.rs` | Runs the queries of the chart's dashboards, as Grafana would |
//! | `page.rs` | Renders the results, and takes a screenshot with a browser |
//! | `alert_scenarios.rs` | Injects the faults that must raise alerts |
//! | `alerts.rs` | Compares the firing alerts with the expected ones |

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::library::{Library, Timeouts};
use crate::load::Load;
use crate::order::Order;
use crate::process::wait_until_every;

pub mod alert_scenarios;
mod alerts;
mod page;
mod panels;
mod prometheus;

pub use alerts::Alerts;
pub use prometheus::{Prometheus, Rules, TOOLS, Target};

/// The namespace and Cluster labels of the series, as on Kubernetes.
const SCOPE: [&str; 2] = ["laptop", "demo"];
const TOPIC: &str = "order-placed";
const PARTITIONS: i32 = 12;
const TIMEOUTS: Timeouts = Timeouts { session_ms: 10_000, heartbeat_ms: 1000 };
/// The pause between bursts of fifty. A few hundred records per second are enough for the charts.
const PAUSE: Duration = Duration::from_millis(100);
/// Small enough that a minute of load fills several segments.
const SEGMENT: (&str, &str) = ("segment.bytes", "1048576");
/// The rows of features that [`check_dashboards`] does not expect to be in use. See [`check_row`].
const OPTIONAL_ROWS: [&str; 3] = ["Schemas", "Mirrors", "Kafka Connect"];
/// The panels that need a TLS listener or a share group.
const OPTIONAL_PANELS: [&str; 3] =
    ["Time to certificate expiry", "Records in flight", "Pending dead letters"];

/// Runs three brokers with clients for `duration`, checks the dashboards and writes them to `dir`.
///
/// # Errors
/// Lists the problems found.
pub fn check_local_cluster(duration: Duration, dir: &Path) -> Result<()> {
    let program = Library::FranzGo.build()?;
    let bucket = tempfile::tempdir()?;
    let bucket = format!("klamm.tier.bucket=file://{}", bucket.path().display());
    let limit = "klamm.storage.limit.bytes=10000000000";
    let cluster = Cluster::start(3, &[&bucket, limit, "offsets.topic.num.partitions=3"])?;
    cluster.create_topic_with(TOPIC, PARTITIONS, &[("remote.storage.enable", "true"), SEGMENT])?;
    cluster.wait_until_in_sync(TOPIC)?;
    let bootstrap = cluster.bootstrap();
    let mut load = Load::start(Library::FranzGo.build()?, &bootstrap, TOPIC, Order::page_view)?;
    load.send_for(Duration::from_secs(1))?;
    let _reader = program.consume(&bootstrap, TOPIC, "inventory-service", TIMEOUTS)?;
    // Create a lagging group and a failed request.
    cluster.klamm(&["consume", TOPIC, "--group", "billing-service", "--count", "1000"])?;
    let failed_request = cluster.klamm(&["topic", "describe", "order-plaecd"]);
    ensure!(failed_request.is_err(), "describing a missing topic must fail");
    let prometheus = Prometheus::start(&[], &targets(&cluster, SCOPE[1]), Rules::AsShipped)?;
    let started_at = Instant::now();
    while started_at.elapsed() < duration {
        load.send_burst()?;
        std::thread::sleep(PAUSE);
    }
    check_dashboards(&prometheus, &[("cluster", SCOPE), ("topics", SCOPE)], duration, dir)?;
    Alerts::without_operator(&prometheus).wait(Duration::ZERO)
}

/// Returns the brokers as scrape targets, named like the pods of the Cluster `name`.
fn targets(cluster: &Cluster, name: &str) -> Vec<Target> {
    let target = |(id, address): (i32, SocketAddr)| {
        let pod = format!("{name}-{}", id - 1);
        Target::new(address.to_string(), SCOPE[0], &pod).with_label("klamm.io/cluster", name)
    };
    cluster.http_addresses().into_iter().map(target).collect()
}

/// Returns the value of a series in a metrics page, or the sum of all series with that name.
/// Returns `None` if there is none.
pub fn sum(page: &str, series: &str) -> Option<f64> {
    let lines = page.lines().filter_map(|line| line.strip_prefix(series));
    let values = lines
        .filter(|rest| rest.starts_with([' ', '{']))
        .filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok());
    values.reduce(|sum, value| sum + value)
}

/// Runs the queries of each dashboard for its namespace and Cluster over the last `duration`, and
/// checks the rules. Writes the rendered pages to `dir`.
///
/// # Errors
/// Lists the panels without data, the rules without results and the targets that are down.
pub fn check_dashboards(
    prometheus: &Prometheus,
    dashboards: &[(&str, [&str; 2])],
    duration: Duration,
    dir: &Path,
) -> Result<()> {
    std::fs::create_dir_all(dir)?;
    let duration = time_range(duration)?;
    let mut problems = Vec::new();
    for (name, scope) in dashboards {
        let (title, panels) = panels::load(name)?;
        let mut results = Vec::new();
        for panel in panels {
            let result = panel.run_queries(prometheus, *scope, duration)?;
            let is_empty = !panels::has_data(&result)
                || panel.has_only_fallback(prometheus, *scope, duration)?;
            if is_empty
                && !OPTIONAL_ROWS.contains(&panel.row())
                && !OPTIONAL_PANELS.contains(&panel.title())
            {
                problems.push(format!("{title}: {} has no data", panel.title()));
            }
            results.push((panel, result));
        }
        let file = dir.join(format!("{name}.html"));
        std::fs::write(&file, page::html(&title, &results, duration))?;
        let screenshot = page::screenshot(&file, page::height(&results))?;
        println!("{title}: {} panels, {}", results.len(), screenshot.unwrap_or(file).display());
    }
    problems.extend(check_rules(prometheus)?);
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// Waits until every panel in a row of a dashboard has data from after `since`.
///
/// # Errors
/// Names a panel that has no data within 30 seconds.
pub fn check_row(
    prometheus: &Prometheus,
    (dashboard, row): (&str, &str),
    scope: [&str; 2],
    since: Instant,
) -> Result<()> {
    let (_, mut panels) = panels::load(dashboard)?;
    panels.retain(|panel| panel.row() == row);
    ensure!(panels.len() > 1, "the dashboard {dashboard} has no panels in a row {row}");
    for panel in panels {
        let what = format!("the panel {} has data", panel.title());
        wait_until_every(Duration::from_secs(1), &what, Duration::from_secs(30), || {
            let result = panel.run_queries(prometheus, scope, time_range(since.elapsed())?)?;
            Ok(panels::has_data(&result).then_some(()))
        })?;
    }
    Ok(())
}

/// Returns the start and end of the last `duration`, in Unix seconds.
fn time_range(duration: Duration) -> Result<(f64, f64)> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    Ok((now - duration.as_secs_f64(), now))
}

/// Returns the problems with rules and targets.
fn check_rules(prometheus: &Prometheus) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for name in prometheus::rule_names("record")? {
        if prometheus.query_instant(&name)?.is_empty() && name != "klamm:restarting:max" {
            problems.push(format!("{name} records nothing"));
        }
    }
    let failures = "sum(prometheus_rule_evaluation_failures_total) > 0";
    if !prometheus.query_instant(failures)?.is_empty() {
        problems.push("a rule failed to evaluate".to_owned());
    }
    for target in prometheus.query_instant("up == 0")? {
        problems.push(format!("{:?} is down", target.metric));
    }
    Ok(problems)
}
