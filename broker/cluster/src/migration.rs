//! Keeps this version out of an older cluster that still runs (ADR 0058).
//!
//! A cluster below this build's feature levels is migrated by the first controller of this version.
//! Older nodes cannot read what follows, so all of them must have stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_base::peer::{PeerConnector, Purpose};
use config::BrokerConfig;
use engine::BrokerId;
use engine::metadata::{Image, outdated_features};
use error_report::{ErrorReport, ToReport, hinted};
use futures_util::future::join_all;
use wire::{ApiVersionsRequest, ApiVersionsResponse};
use world::World;

/// A node that takes longer to answer counts as stopped.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// An older version runs in a cluster that has not finalized the previous release.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub struct OlderCluster {
    pub(crate) node: BrokerId,
}

impl ToReport for OlderCluster {
    fn to_report(&self) -> ErrorReport {
        hinted(
            format!(
                "a rolling upgrade is impossible: node {} runs an older version, and the cluster has \
                 not finalized the feature levels of 0.4.0",
                self.node
            ),
            "stop all nodes, and then start them with this version; or start this node with its \
             previous version, upgrade the cluster to 0.4.0, and run `klamm cluster finalize`",
        )
    }
}

/// What another node's answer shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// The cluster has the levels that this build needs, so this node's metadata is only behind.
    Finalized,
    /// The node runs an older version, at levels that this build does not support.
    OlderVersion,
    /// It has no metadata yet, or it runs this version and waits for the migration too.
    Inconclusive,
}

/// Fails if `stored`, the metadata on this node's disk, needs a migration while an older node runs.
pub async fn check_older_nodes_stopped(
    world: &World,
    peers: &PeerConnector,
    broker: &BrokerConfig,
    stored: &Image,
) -> Result<(), OlderCluster> {
    if !stored.needs_migration() {
        return Ok(());
    }
    let answers = other_nodes(broker, stored).into_iter().map(async |(id, host, port)| {
        // The address may belong to another cluster by now, which then refuses the request.
        let request = ApiVersionsRequest {
            client_software_name: "klamm".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            cluster_id: stored.cluster_id().map(|it| (**it).into()),
            node_id: id.0,
            ..Default::default()
        };
        let ask = async {
            let connection = peers.connect(&host, port, Purpose::Controller).await?;
            connection.send(&request, ANSWER_TIMEOUT).await
        };
        match world.clock.timeout(ANSWER_TIMEOUT, ask).await {
            Some(Ok(response)) => (id, evidence(&response)),
            Some(Err(_)) | None => (id, Evidence::Inconclusive),
        }
    });
    verdict(&join_all(answers).await)
}

/// Returns the configured and the registered addresses of the other nodes.
fn other_nodes(broker: &BrokerConfig, stored: &Image) -> BTreeSet<(BrokerId, String, u16)> {
    let mut nodes = BTreeSet::new();
    for voter in &broker.controller_quorum_voters {
        nodes.insert((BrokerId(voter.id), voter.host.clone(), voter.port));
    }
    for (id, registered) in stored.brokers() {
        nodes.extend(registered.listeners.first().map(|it| (id, it.host.clone(), it.port)));
    }
    nodes.retain(|(id, ..)| id.0 != broker.node_id);
    nodes
}

fn evidence(response: &ApiVersionsResponse) -> Evidence {
    let finalized_level = |name: &str| {
        let feature = response.finalized_features.iter().find(|it| *it.name == *name);
        feature.map(|it| it.max_version_level)
    };
    let lowest_level = |name: &str| {
        let feature = response.supported_features.iter().find(|it| *it.name == *name);
        feature.map(|it| it.min_version)
    };
    if response.finalized_features.is_empty() {
        Evidence::Inconclusive
    } else if outdated_features(finalized_level).next().is_none() {
        Evidence::Finalized
    } else if outdated_features(lowest_level).next().is_some() {
        Evidence::OlderVersion
    } else {
        Evidence::Inconclusive
    }
}

fn verdict(answers: &[(BrokerId, Evidence)]) -> Result<(), OlderCluster> {
    let node_with = |wanted| answers.iter().find(|(_, it)| *it == wanted).map(|(id, _)| *id);
    match (node_with(Evidence::Finalized), node_with(Evidence::OlderVersion)) {
        (None, Some(node)) => Err(OlderCluster { node }),
        (Some(_), _) | (None, None) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use engine::metadata::{FEATURES, METADATA_VERSION};
    use wire::api_versions::response::{FinalizedFeatureKey, SupportedFeatureKey};

    use super::*;

    /// Returns the answer of a node that differs from this build only in its metadata levels.
    fn answer(lowest: i16, finalized: Option<i16>) -> ApiVersionsResponse {
        let mut response = ApiVersionsResponse::default();
        for feature in FEATURES {
            let level = |metadata| match feature.name {
                METADATA_VERSION => metadata,
                _ => *feature.levels.start(),
            };
            response.supported_features.push(SupportedFeatureKey {
                name: feature.name.into(),
                min_version: level(lowest),
                ..Default::default()
            });
            response.finalized_features.extend(finalized.map(|it| FinalizedFeatureKey {
                name: feature.name.into(),
                max_version_level: level(it),
                ..Default::default()
            }));
        }
        response
    }

    #[test]
    fn only_an_older_node_of_an_unfinalized_cluster_prevents_the_start() {
        let older = answer(1, Some(9));
        let older_and_starting = answer(1, None);
        let older_and_finalized = answer(1, Some(12));
        let upgraded = answer(12, Some(9));
        let migrated = answer(12, Some(12));
        for (first, second, refused_by) in [
            (&upgraded, &older, Some(2)),
            (&older, &older_and_starting, Some(1)),
            (&upgraded, &older_and_starting, None),
            (&older, &older_and_finalized, None),
            (&migrated, &older, None),
            (&upgraded, &ApiVersionsResponse::default(), None),
        ] {
            let answers = [(BrokerId(1), evidence(first)), (BrokerId(2), evidence(second))];
            assert_eq!(verdict(&answers).err().map(|it| it.node.0), refused_by, "{answers:?}");
        }
    }
}
