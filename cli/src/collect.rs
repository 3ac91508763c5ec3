//! Collects facts from the live cluster given on the command line.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::Resource;
use diagnostics::facts::startup;
use diagnostics::facts::status::gather;
use diagnostics::facts::{Facts, ResourceFacts, http, listeners};

use crate::failure::Failure;
use crate::options::{self, ConnectionArgs};
use crate::session::{self, Session};
use crate::{output, status_file};

/// The cluster to inspect, and how long to sample it.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CollectArgs {
    /// How long to sample throughput and group progress
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = options::duration)]
    watch: Duration,
    #[command(flatten)]
    connect: ConnectionArgs,
}

impl CollectArgs {
    /// Returns a copy with different bootstrap servers.
    pub(crate) fn with_bootstrap(&self, bootstrap: Vec<String>) -> Self {
        Self { connect: ConnectionArgs { bootstrap, ..self.connect.clone() }, ..self.clone() }
    }

    /// Collects the facts that are available through the Kafka protocol.
    pub(crate) fn query_brokers(&self) -> Result<Facts, Failure> {
        let bar =
            output::progress(self.watch.as_secs(), "s: sampling throughput and group progress");
        let on_progress = |elapsed: Duration| bar.set_position(elapsed.as_secs());
        let facts = session::run(async {
            let admin = Session::new(self.connect.clone()).observer()?;
            match gather(&admin, self.watch, on_progress).await {
                Ok(facts) => Ok(facts),
                Err(error) => Err(startup_failure(admin.cluster()).await.unwrap_or(error.into())),
            }
        });
        bar.finish_and_clear();
        facts
    }

    /// Collects the facts from the brokers, their metrics and the local `klamm up`. Also returns
    /// the metrics pages.
    pub(crate) fn collect_all(&self) -> Result<(Facts, BTreeMap<i32, String>), Failure> {
        let mut facts = self.query_brokers()?;
        add_resources(&mut facts);
        session::run(async {
            listeners::try_all(&session::world(), &mut facts).await;
            let pages = http::scrape_all(&session::world(), &mut facts).await;
            Ok((facts, pages))
        })
    }
}

/// Describes what the first bootstrap server that runs without serving waits for.
async fn startup_failure(cluster: &client::Cluster) -> Option<Failure> {
    for address in &cluster.options().bootstrap {
        if let Some(wait) = startup::wait_of(cluster, address).await {
            return Some(
                Failure::new(wait).context(format_args!("{address} runs, but does not serve")),
            );
        }
    }
    None
}

/// Adds the resources of the `klamm up` that runs this cluster, if it is on this machine.
fn add_resources(facts: &mut Facts) {
    let disk = session::world().disk;
    let mut files = status_file::find(&*disk, None).unwrap_or_else(|failure| {
        facts.record_unknown("declared resources", &failure.message());
        Vec::new()
    });
    // With `klamm up --data-dir`, the status is in the log directory of the first broker.
    let dirs = facts.brokers.values().filter_map(|broker| broker.settings.get("log.dirs"));
    files.extend(dirs.filter_map(|dir| status_file::read(&*disk, dir.as_ref()).ok()?));
    let cluster_id_of = |resource: &Resource| match resource {
        Resource::Cluster(it) => it.status.as_ref()?.cluster_id.clone(),
        _ => None,
    };
    let is_this_cluster =
        |resource: &Resource| cluster_id_of(resource).is_some_and(|id| id == facts.cluster_id);
    let file = files.into_iter().find(|file| file.resources.iter().any(is_this_cluster));
    if let Some(file) = file {
        // The status of an unmanaged resource is no longer updated.
        let is_current = |it: &&Resource| {
            it.kind() == crds::Kind::Cluster || !file.unmanaged.contains(&it.key().to_string())
        };
        facts.resources =
            file.resources.iter().filter(is_current).map(ResourceFacts::from).collect();
        facts.file_errors = file.file_errors;
    }
}
