//! Connects to a mirror's source. Its credentials are files on this node, and never in the metadata.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::{ClientSecurity, Login};
use broker_cluster::node::Node;
use client::mirror_source::{MirrorSource, TopicListing};
use client::{Cluster, ClusterOptions};
use config::Properties;
use engine::metadata::Mirror;
use error_report::ToReport;
use wire::mirror::{MirrorSpec, Problem, ProblemReason};
use world::World;
use world::tasks::{Pool, blocking};

use super::{Mirrors, lock};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CREDENTIALS_DIR: &str = "klamm.mirror.credentials.dir";

/// A login, and the credentials that it was read from.
pub(super) struct CachedLogin {
    properties: Properties,
    login: Option<Arc<Login>>,
}

pub(super) fn unavailable(cause: impl ToReport) -> Problem {
    Problem::new(ProblemReason::SourceUnavailable, cause)
}

/// Reads the mirror's credentials file, if it has one.
pub(super) async fn properties(node: &Node, spec: &MirrorSpec) -> Result<Properties, String> {
    let Some(name) = &spec.credentials else { return Ok(Properties::new()) };
    let dir = node.state().settings.broker.mirror_credentials_dir.clone();
    let path = Path::new(&dir).join(format!("{name}.properties")).to_string_lossy().into_owned();
    let file = auth::Source::File(CREDENTIALS_DIR, path);
    let disk = Arc::clone(&node.world.disk);
    let failed = |cause: &str| format!("node {}: {name}.properties {cause}", node.id);
    let text = blocking(&*node.world.tasks, Pool::Files, move || file.read(&*disk)).await;
    let text = text.map_err(|error| format!("node {}: {error}", node.id))?;
    // The parser's message may quote a secret.
    let properties = config::properties::parse(&text).map_err(|_| failed("has an invalid line"))?;
    // Otherwise, whoever may define a mirror could have the credentials sent to another server.
    let servers = properties.get("bootstrap.servers").map_or("", String::as_str);
    if !spec.bootstrap.iter().all(|address| servers.split(',').any(|it| it.trim() == address)) {
        return Err(failed("does not list the mirror's source in bootstrap.servers"));
    }
    Ok(properties)
}

/// Returns a client that does not retry. It reads the credentials again.
pub(super) async fn connect(
    node: &Node,
    shared: &Mirrors,
    name: &Arc<str>,
    spec: &MirrorSpec,
) -> Result<MirrorSource, Problem> {
    let properties = properties(node, spec).await.map_err(unavailable)?;
    let world = node.world.clone();
    let load = move || (ClientSecurity::from_properties(&properties, &world), properties);
    let (security, properties) = blocking(&*node.world.tasks, Pool::Files, load).await;
    let mut security = security.map_err(unavailable)?;
    let mut logins = lock(&shared.logins);
    match logins.get(name).filter(|cached| cached.properties == properties) {
        Some(cached) => security.login.clone_from(&cached.login),
        None => {
            drop(logins.insert(
                Arc::clone(name),
                CachedLogin { properties, login: security.login.clone() },
            ));
        }
    }
    let options = ClusterOptions {
        bootstrap: spec.bootstrap.clone(),
        client_id: format!("klamm-mirror-{name}"),
        request_timeout: REQUEST_TIMEOUT,
        retry_for: Duration::ZERO,
        only_bootstrap: false,
        waits_for_broker: false,
        security,
    };
    Ok(MirrorSource::new(Cluster::new(node.world.clone(), rotate_bootstrap(options, &node.world))))
}

/// Starts with a random server, so that one that hangs does not hold up every attempt.
fn rotate_bootstrap(mut options: ClusterOptions, world: &World) -> ClusterOptions {
    let first = world.rng.next_u64("mirror-bootstrap") as usize % options.bootstrap.len().max(1);
    options.bootstrap.rotate_left(first);
    options
}

/// As [`MirrorSource::list_topics`], and checks that the cluster is the mirror's source.
pub(super) async fn list_topics(
    node: &Node,
    source: &MirrorSource,
    mirror: &Mirror,
    named: &BTreeSet<String>,
    lists_all: bool,
) -> Result<TopicListing, Problem> {
    let listing = source.list_topics(named, lists_all).await.map_err(unavailable)?;
    let found = listing.metadata.cluster_id.as_deref().unwrap_or("");
    let cause = match &mirror.source_cluster_id {
        _ if found == &*node.cluster_id => "the source has this cluster's own id".to_owned(),
        Some(expected) if **expected != *found => {
            format!(
                "the source's cluster id is {found}, but the topics were copied from {expected}"
            )
        }
        _ => return Ok(listing),
    };
    Err(Problem::new(ProblemReason::WrongSource, cause))
}

pub(super) fn error_name(code: i16) -> &'static str {
    wire::ErrorCode::from_number(code).map_or("an unknown error", wire::ErrorCode::name)
}
