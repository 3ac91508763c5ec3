//! What dashboards and alerts ask, of three brokers under load: `cargo xtask check dashboards`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use e2e::cache;
use e2e::monitoring::{self, alert_scenarios};

/// Run all dashboard and alert queries on a real Prometheus that scrapes three brokers under load,
/// and render the dashboards. The first run builds Prometheus, which takes a few minutes.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check dashboards")]
pub(super) struct Args {
    /// How long to scrape the brokers, in seconds.
    #[arg(long, default_value_t = 90)]
    seconds: u64,
    /// The directory for the rendered pages, and for screenshots if Chromium is installed.
    #[arg(long, value_name = "DIR", default_value = "target/dashboards")]
    to: PathBuf,
    /// Instead, run these fault scenarios, or all, until every alert has fired. This takes 40
    /// minutes.
    #[arg(long, value_name = "SCENARIO", num_args = 0.., value_parser = alert_scenarios::names())]
    alerts: Option<Vec<String>>,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let tools = if args.alerts.is_some() { alert_scenarios::TOOLS } else { monitoring::TOOLS };
    if cache::is_skipped("dashboards", tools)? {
        return Ok(());
    }
    if let Some(names) = &args.alerts {
        alert_scenarios::run(names)?;
        println!("all expected alerts fired, and no others");
        return Ok(());
    }
    monitoring::check_local_cluster(Duration::from_secs(args.seconds), &args.to)
}
