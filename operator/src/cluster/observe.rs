//! Observes a Cluster's brokers, for its own reconciler and for those of its Topics and
//! ConsumerGroups.

use std::collections::BTreeMap;

use client::Admin;
use client::admin::{ConfigResource, ConfigSource};
use crds::{Cluster, Key, Kind};

use super::{ClusterState, KafkaState, Observed, bucket_change, scale};
use crate::kafka::{
    AdminError, ClusterDescription, QuorumStatus, RejectionKind, features, quorum, topics,
};
use crate::platform::{BrokerFailure, Platform, Resources, RunningBrokers};

/// Reads the state of the brokers of `cluster` from the platform and from the brokers themselves.
pub async fn observe(cluster: &Cluster, platform: &dyn Platform) -> Observed {
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let mut running = platform.brokers(cluster);
    if let Some(running) = &mut running
        && matches!(running.failure, None | Some(BrokerFailure::Starting(_)))
        && let Ok(Some(cause)) = platform.diagnose(cluster, running).await
    {
        running.failure = Some(cause);
    }
    let mut bucket = None;
    let mut bucket_report = None;
    let (description, kafka) = match platform.admin(&key) {
        Ok(admin) => match describe_own_cluster(cluster, &admin, platform).await {
            Ok(description) => {
                if cluster.spec.tiered_storage.is_some() {
                    bucket = bucket_health(&admin).await.ok();
                    bucket_report = Some(admin.bucket_report().await.map_err(AdminError::from));
                }
                match observe_kafka(running.as_ref(), &admin).await {
                    // After a quorum loss, a broker that kept its disk still reports the stale
                    // broker list, so discard it.
                    Err(error) if error.is(RejectionKind::QuorumLost) => {
                        (Err(error.clone()), Err(error))
                    }
                    Ok(mut kafka) if bucket_change::may_be_unused(cluster, running.as_ref()) => {
                        kafka.has_tiered_records = topics::has_tiered_records(&admin).await.ok();
                        (Ok(description), Ok(kafka))
                    }
                    kafka => (Ok(description), kafka),
                }
            }
            Err(error) => (Err(error.clone()), Err(error)),
        },
        Err(error) => (Err(error.clone()), Err(error)),
    };
    Observed { limits: platform.limits(), running, description, kafka, bucket, bucket_report }
}

/// Reads the state in the metadata quorum. Most of it is needed only if nodes are pods, which are
/// restarted, added and removed one at a time.
async fn observe_kafka(
    running: Option<&RunningBrokers>,
    admin: &Admin,
) -> Result<KafkaState, AdminError> {
    let Some(running) = running.filter(|it| !it.nodes.is_empty()) else {
        let levels = admin.features().await?;
        return Ok(KafkaState {
            pending_feature_level: features::pending_level(&levels),
            baseline: features::baseline(&levels),
            ..KafkaState::default()
        });
    };
    // First, because only this request recognizes a lost quorum.
    let quorum = quorum::status(admin).await?;
    let levels = admin.features().await?;
    let is_scale_down_pending = scale::has_pending_drain(running, &quorum);
    let most_replicated_topic =
        if is_scale_down_pending { topics::most_replicated(admin).await? } else { None };
    let is_balance_due = is_balance_due(running, &quorum, admin).await?;
    let dynamic_config = dynamic_config(admin).await?;
    Ok(KafkaState {
        quorum,
        dynamic_config,
        most_replicated_topic,
        is_balance_due,
        has_tiered_records: None,
        pending_feature_level: features::pending_level(&levels),
        baseline: features::baseline(&levels),
    })
}

/// Returns an error message if brokers cannot use the bucket, and otherwise a warning, which may be
/// empty.
async fn bucket_health(admin: &Admin) -> Result<Result<String, String>, client::Error> {
    Ok(match admin.bucket_error().await? {
        Some(error) => Err(error),
        None => Ok(admin.bucket_cache_error().await?.unwrap_or_default()),
    })
}

async fn is_balance_due(
    running: &RunningBrokers,
    quorum: &QuorumStatus,
    admin: &Admin,
) -> Result<bool, client::Error> {
    let is_joining = scale::has_joining_broker(running, quorum);
    if !is_joining && !scale::has_empty_broker(running, quorum) {
        return Ok(false);
    }
    let plan = admin.balance_plan().await?;
    // A rebalance without moves still ends the wait of a joining broker.
    Ok(!plan.is_running && (is_joining || plan.remaining() > 0))
}

/// Returns the cluster-wide dynamic configuration, without defaults.
async fn dynamic_config(admin: &Admin) -> Result<BTreeMap<String, String>, client::Error> {
    let mut entries = admin.describe_configs(&ConfigResource::Broker(None), false).await?;
    entries.retain(|_, it| it.source == ConfigSource::AllBrokers);
    Ok(entries.into_iter().map(|(key, it)| (key, it.value.unwrap_or_default())).collect())
}

/// Returns the state of the Cluster `key`, and an admin client if its brokers respond. A Cluster
/// that is being deleted counts as not found, so that its dependent resources do not wait for it.
pub async fn observe_state(
    key: &Key,
    resources: &Resources,
    platform: &dyn Platform,
) -> (ClusterState, Option<Admin>) {
    let cluster = resources.cluster(key).filter(|it| it.metadata.deletion_timestamp.is_none());
    let Some(cluster) = cluster else { return (ClusterState::NotFound, None) };
    let admin = match platform.admin(key) {
        Ok(admin) => admin,
        Err(_) if cluster.spec.hibernated => {
            let message = format!("{key} is hibernated; hint: set its spec.hibernated to false");
            return (ClusterState::NotReady(message), None);
        }
        Err(error) => return (ClusterState::NotReady(error.to_string()), None),
    };
    match describe_own_cluster(cluster, &admin, platform).await {
        Ok(description) => (
            ClusterState::Ready { id: description.cluster_id, brokers: description.brokers },
            Some(admin),
        ),
        Err(error) => (ClusterState::NotReady(error.to_string()), None),
    }
}

/// Describes the cluster and verifies its ID, because an address may have been reassigned to
/// another cluster.
async fn describe_own_cluster(
    cluster: &Cluster,
    admin: &Admin,
    platform: &dyn Platform,
) -> Result<ClusterDescription, AdminError> {
    let description = quorum::describe_cluster(admin).await?;
    match platform.cluster_id(cluster).filter(|id| *id != description.cluster_id) {
        None => Ok(description),
        Some(id) => Err(AdminError::Unreachable(format!(
            "the brokers belong to another cluster (id {}, expected {id})",
            description.cluster_id
        ))),
    }
}
