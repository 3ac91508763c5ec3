//! The brokers, the voters and the disruption lease, as the metadata quorum records them.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Admin;
use client::admin::{BrokerDetails, LeaseDescription};

use super::{AdminError, RejectionKind};

/// How long the operator's disruption lease lasts after its last renewal. An operator that takes
/// over continues with the same lease.
const LEASE_TTL: Duration = Duration::from_secs(180);

/// A cluster's ID and live brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster ID that the brokers report.
    pub cluster_id: String,
    /// The node IDs of the registered, unfenced brokers.
    pub brokers: Vec<i32>,
}

/// The state of the nodes, as recorded by the metadata quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The registered nodes.
    pub brokers: Vec<BrokerDetails>,
    /// The IDs of the voters, including those whose disk has since been replaced.
    pub voters: BTreeSet<i32>,
    /// The disruption lease, if it is held.
    pub lease: Option<LeaseDescription>,
}

impl QuorumStatus {
    /// Returns the node with this ID, if it is registered.
    pub fn broker(&self, id: i32) -> Option<&BrokerDetails> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// Returns the node for which the operator holds the disruption lease, if any.
    pub fn leased_broker(&self) -> Option<i32> {
        self.lease.as_ref().filter(|lease| lease.holder == LEASE_HOLDER).map(|lease| lease.broker)
    }
}

/// The name under which the operator holds the disruption lease. All replicas share it, because
/// only the leader acts.
pub const LEASE_HOLDER: &str = "klamm-operator";

/// Returns the cluster ID and the live brokers. Fails with [`RejectionKind::QuorumLost`] if a
/// majority of the voters have lost their disks.
pub(crate) async fn describe_cluster(admin: &Admin) -> Result<ClusterDescription, AdminError> {
    let description = match admin.describe_cluster().await {
        Ok(description) => description,
        Err(error) => return Err(quorum_lost_error(admin).await.unwrap_or_else(|| error.into())),
    };
    let brokers = description.brokers.into_iter().map(|it| it.id).collect();
    Ok(ClusterDescription { cluster_id: description.cluster_id, brokers })
}

pub(crate) async fn status(admin: &Admin) -> Result<QuorumStatus, AdminError> {
    if let Some(error) = quorum_lost_error(admin).await {
        return Err(error);
    }
    // Read the quorum first, so that a broker that is added between the two requests
    // appears as a voter.
    let quorum = admin.describe_quorum().await?;
    let brokers = admin.describe_brokers().await?;
    let lease = admin.lease().await?;
    Ok(QuorumStatus { brokers, voters: quorum.voters.into_keys().collect(), lease })
}

/// Acquires or renews the disruption lease for a broker. Fails with
/// [`RejectionKind::DisruptionDenied`] if another holder has the lease or the restart check fails.
pub(crate) async fn acquire_lease(admin: &Admin, broker: i32) -> Result<(), AdminError> {
    let result = admin.acquire_lease(broker, LEASE_HOLDER, LEASE_TTL).await;
    result.map(drop).map_err(|error| {
        if has_error_code(&error, "POLICY_VIOLATION") {
            AdminError::rejected(RejectionKind::DisruptionDenied, error.to_string())
        } else {
            error.into()
        }
    })
}

/// Releases the disruption lease. Succeeds if the operator no longer holds it.
pub(crate) async fn release_lease(admin: &Admin, broker: i32) -> Result<(), AdminError> {
    if admin.lease().await?.is_some_and(|it| it.broker == broker && it.holder == LEASE_HOLDER) {
        admin.release_lease(broker, LEASE_HOLDER).await?;
    }
    Ok(())
}

/// Unregisters a stopped, empty broker that has this broker epoch. Succeeds if it is not registered.
pub(crate) async fn unregister(admin: &Admin, broker: i32, epoch: i64) -> Result<(), AdminError> {
    match admin.unregister_broker(broker, Some(epoch)).await {
        Err(error) if has_error_code(&error, "BROKER_ID_NOT_REGISTERED") => Ok(()),
        other => Ok(other?),
    }
}

/// Returns a `QuorumLost` error if a running broker reports one. A broker in that state responds
/// only to this request.
async fn quorum_lost_error(admin: &Admin) -> Option<AdminError> {
    let error = admin.describe_brokers().await.err()?;
    has_error_code(&error, "BROKER_NOT_AVAILABLE")
        .then(|| AdminError::rejected(RejectionKind::QuorumLost, error.to_string()))
}

/// Whether the brokers responded with this Kafka error code.
fn has_error_code(error: &client::Error, code: &str) -> bool {
    error.code().is_some_and(|it| it.name() == code)
}
