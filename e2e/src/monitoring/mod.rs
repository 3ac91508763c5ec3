//! What dashboards and alerts ask, asked of a real Prometheus: whether each panel shows something, each rule can be
//! carried out, and nobody is woken while all is well. What a person would see is drawn for people to look at.
//!
//! ```text
//! brokers under load ─► prometheus.rs reads their metrics, with the chart's rules
//!                         ▲ panels.rs asks what Grafana would, of the chart's dashboards
//!                         └ page.rs draws the answers; a browser takes a picture
//! mishaps.rs harms brokers ─► the same rules ─► alerts.rs: who is woken, and who should be
//! ```

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::library::{Library, Timeouts};
use crate::load::Load;
use crate::order::Order;

mod alerts;
pub mod mishaps;
mod page;
mod panels;
mod prometheus;

pub use alerts::Alerts;
pub use prometheus::{Prometheus, Rules, TOOLS, Target};

/// Where series say whose they are, as on Kubernetes: namespace and Cluster.
const WHOSE: [&str; 2] = ["laptop", "demo"];
const TOPIC: &str = "order-placed";
const PARTITIONS: i32 = 12;
const TIMEOUTS: Timeouts = Timeouts { session_ms: 10_000, heartbeat_ms: 1000 };
/// Between two bursts of fifty: some hundred records a second are enough to be seen.
const PAUSE: Duration = Duration::from_millis(100);
/// What brokers write in a minute is to fill some segments.
const SEGMENT: (&str, &str) = ("segment.bytes", "1048576");

/// Starts three brokers and clients, and looks at them for so long; the pages are written into a folder.
///
/// # Errors
/// With what is wrong.
pub fn of_three_brokers(time: Duration, folder: &Path) -> Result<()> {
    Prometheus::check_rules()?;
    let program = Library::FranzGo.build()?;
    let bucket = tempfile::tempdir()?;
    let bucket = format!("klamm.tier.bucket=file://{}", bucket.path().display());
    let limit = "klamm.storage.limit.bytes=10000000000";
    let cluster = Cluster::start(3, &[&bucket, limit, "offsets.topic.num.partitions=3"])?;
    cluster.create_topic_with(TOPIC, PARTITIONS, &[("remote.storage.enable", "true"), SEGMENT])?;
    cluster.settle(TOPIC)?;
    let bootstrap = cluster.bootstrap();
    let mut load = Load::begin(Library::FranzGo.build()?, &bootstrap, TOPIC, Order::page_view)?;
    load.go_on_for(Duration::from_secs(1))?;
    let _reader = program.consume(&bootstrap, TOPIC, "inventory-service", TIMEOUTS)?;
    // One that is behind, and a mistake.
    cluster.klamm(&["consume", TOPIC, "--group", "billing-service", "--count", "1000"])?;
    let mistake = cluster.klamm(&["topic", "describe", "order-plaecd"]);
    ensure!(mistake.is_err(), "there is no such topic");
    let prometheus = Prometheus::start(&[], &targets(&cluster, WHOSE[1]), Rules::AsShipped)?;
    let begun = Instant::now();
    while begun.elapsed() < time {
        load.go_on()?;
        std::thread::sleep(PAUSE);
    }
    look(&prometheus, &[("cluster", WHOSE), ("topics", WHOSE)], time, folder)?;
    Alerts::of_laptop(&prometheus).wait(Duration::ZERO)
}

/// The brokers of a cluster, called as the pods of a Cluster with this name would be.
fn targets(cluster: &Cluster, name: &str) -> Vec<Target> {
    let target = |(id, address): (i32, SocketAddr)| {
        let pod = format!("{name}-{}", id - 1);
        Target::new(address.to_string(), WHOSE[0], &pod).with("klamm.io/cluster", name)
    };
    cluster.http().into_iter().map(target).collect()
}

/// What a page of metrics tells of a series, or of all with this name together; `None` if there is none.
pub fn sum(page: &str, series: &str) -> Option<f64> {
    let lines = page.lines().filter_map(|line| line.strip_prefix(series));
    let values = lines
        .filter(|rest| rest.starts_with([' ', '{']))
        .filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok());
    values.reduce(|sum, value| sum + value)
}

/// Asks all that dashboards ask about the last so long, each of a Cluster in a namespace, and what rules come to;
/// writes the pages into a folder.
///
/// # Errors
/// With the panels that show nothing, the rules that come to nothing, and the targets that are down.
pub fn look(
    prometheus: &Prometheus,
    dashboards: &[(&str, [&str; 2])],
    time: Duration,
    folder: &Path,
) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    let time = (now - time.as_secs_f64(), now);
    let mut wrong = Vec::new();
    for (name, whose) in dashboards {
        let (title, panels) = panels::of(name)?;
        let mut answered = Vec::new();
        for panel in panels {
            let answer = panel.ask(prometheus, *whose, time)?;
            let is_empty =
                !panels::has_data(&answer) || panel.only_falls_back(prometheus, *whose, time)?;
            // The clusters of these runs may have no TLS listener, and have no share group or schema registry.
            let optional =
                ["Time to certificate expiry", "Records in flight", "Pending dead letters"];
            if is_empty
                && !optional.contains(&panel.title())
                && !panel.title().starts_with("Schema")
            {
                wrong.push(format!("{title}: {} shows nothing", panel.title()));
            }
            answered.push((panel, answer));
        }
        let file = folder.join(format!("{name}.html"));
        std::fs::write(&file, page::html(&title, &answered, time))?;
        let picture = page::picture(&file, page::height(&answered))?;
        println!("{title}: {} panels, {}", answered.len(), picture.unwrap_or(file).display());
    }
    wrong.extend(rules(prometheus)?);
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// What is wrong with rules and targets.
fn rules(prometheus: &Prometheus) -> Result<Vec<String>> {
    let mut wrong = Vec::new();
    for name in prometheus::declared("record")? {
        if prometheus.now(&name)?.is_empty() && name != "klamm:restarting:max" {
            wrong.push(format!("{name} records nothing"));
        }
    }
    let failures = "sum(prometheus_rule_evaluation_failures_total) > 0";
    if !prometheus.now(failures)?.is_empty() {
        wrong.push("a rule cannot be carried out".to_owned());
    }
    for target in prometheus.now("up == 0")? {
        wrong.push(format!("{:?} does not answer", target.metric));
    }
    Ok(wrong)
}
