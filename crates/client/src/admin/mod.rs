//! The admin client, for topics, settings, groups, offsets, brokers and cluster maintenance.
//!
//! Each call routes its request to the right broker, retries retriable errors for the cluster's
//! `retry_for`, and returns plain data. It fails if no broker responds in that time, or with the
//! broker's error.

use crate::cluster::Cluster;

pub mod acls;
pub mod brokers;
mod call;
pub mod configs;
pub mod credentials;
pub mod features;
pub mod groups;
pub mod maintenance;
pub mod mirrors;
pub mod offsets;
pub mod placement;
pub mod protection;
pub mod quorum;
pub mod quotas;
pub mod replicas;
pub mod schemas;
pub mod share;
pub mod tiered_storage;
pub mod topics;
pub mod transactions;
pub mod voters;

pub use acls::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};
pub use brokers::{BrokerDescription, ClusterDescription, LogDirDescription};
pub use configs::{ConfigEntry, ConfigResource, ConfigSource, Synonym};
pub use credentials::{CredentialInfo, NewCredential};
pub use features::FeatureDescription;
pub use groups::kinds::GroupKind;
pub use groups::survey::{REQUESTS_AT_ONCE, SurveyedGroup};
pub use groups::{GroupDescription, GroupListing, GroupReset, MemberDescription, ResetOutcome};
pub use maintenance::{
    BalancePlan, BrokerDetails, ConfigProblem, ImpactKind, LeaseDescription, PlannedChange,
    PlannedLoad, RestartCheckResult, RestartImpact,
};
pub use offsets::{CommittedOffset, ListedOffset, OffsetSpec};
pub use quorum::QuorumDescription;
pub use quotas::QuotaEntity;
pub use replicas::{ElectionResults, OngoingReassignment, PartitionResults};
pub use share::ShareOffset;
pub use tiered_storage::{BucketReport, Restorability, VerifiedSegment};
pub use topics::{ChangedTopics, CreatedTopic, NewTopic};
pub use transactions::{OpenTransaction, TransactionDescription, TransactionListing};
pub use voters::VoterStatus;
pub use wire::private::health::DegradedReason;
pub use wire::private::{DrainMode, Scaling};
pub use wire::queue::JobCounts;

/// An admin client. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    cluster: Cluster,
}

impl Admin {
    /// Creates an admin client for `cluster`.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster }
    }

    /// Returns the underlying cluster handle.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.cluster.options().request_timeout.as_millis()).unwrap_or(i32::MAX)
    }
}
