//! Checks that clients cannot exhaust a broker's memory or stall its other clients.

mod expansion;
mod requests;
mod state;

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Result;
use e2e::cluster::{Cluster, ClusterSpec, Product};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
    /// The checks to run: `expansion`, or kinds of state such as `offsets`. Defaults to all.
    checks: Vec<String>,
    /// Seconds of load for each codec.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
}

impl Args {
    fn is_selected(&self, check: &str) -> bool {
        self.checks.is_empty() || self.checks.iter().any(|it| it == check)
    }

    fn launch(&self, count: i32, settings: &[&str], prefix: Vec<OsString>) -> Result<Cluster> {
        let product = Product::Klamm(self.klamm.canonicalize()?);
        let settings = settings.iter().map(ToString::to_string).collect();
        Cluster::launch(ClusterSpec {
            count,
            product,
            network: None,
            settings,
            prefix,
            machines: None,
        })
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let is_known =
        |name: &String| name == "expansion" || state::KINDS.iter().any(|it| it.name() == name);
    if let Some(name) = args.checks.iter().find(|it| !is_known(it)) {
        anyhow::bail!("there is no check named {name}");
    }
    state::run(args)?;
    if args.is_selected("expansion") { expansion::run(args) } else { Ok(()) }
}
