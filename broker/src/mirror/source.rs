//! Connects to a mirror's source. Its credentials are files on this node, and never in the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::ClientSecurity;
use client::{Cluster, ClusterMetadata, ClusterOptions, TopicPartition};
use config::Properties;
use engine::Offset;
use engine::metadata::Mirror;
use futures_util::future::join_all;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::mirror::{MirrorSpec, ProblemReason};
use wire::{ListOffsetsRequest, Str};
use world::World;
use world::tasks::{Pool, blocking};

use crate::node::Node;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CREDENTIALS_DIR: &str = "klamm.mirror.credentials.dir";

/// A problem for a mirror's status.
pub(super) type Problem = (ProblemReason, String);

pub(super) fn unavailable(cause: impl std::fmt::Display) -> Problem {
    (ProblemReason::SourceUnavailable, cause.to_string())
}

/// Reads the mirror's credentials file, if it has one.
pub(super) async fn properties(node: &Node, spec: &MirrorSpec) -> Result<Properties, String> {
    let Some(name) = &spec.credentials else { return Ok(Properties::new()) };
    let dir = node.state().settings.broker.mirror_credentials_dir.clone();
    let path = Path::new(&dir).join(format!("{name}.properties")).to_string_lossy().into_owned();
    let (file, disk) = (auth::Source::File(CREDENTIALS_DIR, path), Arc::clone(&node.world.disk));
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
    name: &str,
    spec: &MirrorSpec,
) -> Result<Cluster, Problem> {
    let (properties, world) =
        (properties(node, spec).await.map_err(unavailable)?, node.world.clone());
    let load = move || ClientSecurity::from_properties(&properties, &world);
    let security = blocking(&*node.world.tasks, Pool::Files, load).await.map_err(unavailable)?;
    let options = ClusterOptions {
        bootstrap: spec.bootstrap.clone(),
        client_id: format!("klamm-mirror-{name}"),
        request_timeout: REQUEST_TIMEOUT,
        retry_for: Duration::ZERO,
        only_bootstrap: false,
        security,
    };
    Ok(Cluster::new(node.world.clone(), rotate_bootstrap(options, &node.world)))
}

/// Starts with a random server, so that one that hangs does not hold up every attempt.
fn rotate_bootstrap(mut options: ClusterOptions, world: &World) -> ClusterOptions {
    let first = world.rng.next_u64("mirror-bootstrap") as usize % options.bootstrap.len().max(1);
    options.bootstrap.rotate_left(first);
    options
}

/// Fetches the metadata of `topics`, or of all, and checks that it is that of the mirror's source.
pub(super) async fn metadata(
    node: &Node,
    source: &Cluster,
    mirror: &Mirror,
    topics: Option<&[String]>,
) -> Result<ClusterMetadata, Problem> {
    let metadata = source.metadata(topics).await.map_err(unavailable)?;
    let found = metadata.cluster_id.as_deref().unwrap_or_default();
    let cause = match &mirror.source_cluster_id {
        _ if found == &*node.cluster_id => "the source has this cluster's own id".to_owned(),
        Some(expected) if **expected != *found => {
            format!(
                "the source's cluster id is {found}, but the topics were copied from {expected}"
            )
        }
        _ => return Ok(metadata),
    };
    Err((ProblemReason::WrongSource, cause))
}

/// The offset that [`list_offsets`] looks up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Start,
    LastStable,
    HighWatermark,
    /// The first record from this time on. A partition without one counts as an error.
    Since(i64),
}

/// Asks all leaders at once. Returns the offsets that are available, and the first error.
pub(super) async fn list_offsets(
    source: &Cluster,
    metadata: &ClusterMetadata,
    partitions: &BTreeSet<TopicPartition>,
    position: Position,
) -> (BTreeMap<TopicPartition, Offset>, Option<String>) {
    let (mut by_leader, mut error) = (BTreeMap::<i32, Vec<ListOffsetsTopic>>::new(), None);
    for partition in partitions {
        let state = metadata
            .topics
            .get(&partition.topic)
            .and_then(|it| it.partitions.get(&partition.partition));
        let Some((leader, state)) = state.and_then(|it| Some((it.leader?, it))) else {
            error.get_or_insert_with(|| format!("{partition} has no leader in the source"));
            continue;
        };
        let topics = by_leader.entry(leader).or_default();
        if topics.last().is_none_or(|it| *it.name != *partition.topic) {
            topics
                .push(ListOffsetsTopic { name: Str::from(&partition.topic), ..Default::default() });
        }
        topics.last_mut().expect("one was added").partitions.push(ListOffsetsPartition {
            partition_index: partition.partition,
            current_leader_epoch: state.leader_epoch,
            timestamp: match position {
                Position::Start => -2,
                Position::LastStable | Position::HighWatermark => -1,
                Position::Since(ms) => ms,
            },
            ..Default::default()
        });
    }
    let responses = by_leader.into_iter().map(async |(leader, topics)| {
        let isolation_level = i8::from(position == Position::LastStable);
        let request =
            ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
        source.send_to_broker(leader, &request).await
    });
    let mut offsets = BTreeMap::new();
    for response in join_all(responses).await {
        let response = response.unwrap_or_else(|cause| {
            error.get_or_insert_with(|| cause.to_string());
            Default::default()
        });
        for topic in &response.topics {
            for result in &topic.partitions {
                let partition = TopicPartition::new(&*topic.name, result.partition_index);
                if result.error_code == 0 && result.offset >= 0 {
                    offsets.insert(partition, result.offset);
                } else {
                    error.get_or_insert_with(|| {
                        format!("{partition}: {}", error_name(result.error_code))
                    });
                }
            }
        }
    }
    (offsets, error)
}

pub(super) fn error_name(code: i16) -> &'static str {
    wire::ErrorCode::from_number(code).map_or("an unknown error", wire::ErrorCode::name)
}
