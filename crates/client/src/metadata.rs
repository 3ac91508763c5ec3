//! Broker and topic metadata from a Metadata response.

use std::collections::BTreeMap;

use wire::Uuid;

/// A snapshot of the cluster's brokers and topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    pub cluster_id: Option<String>,
    /// The broker that is reported as the controller, if any.
    pub controller: Option<i32>,
    /// The brokers, by node id.
    pub brokers: BTreeMap<i32, Broker>,
    /// The requested topics that exist, by name.
    pub topics: BTreeMap<String, TopicMetadata>,
}

/// A broker's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The node ID.
    pub id: i32,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// The rack, if configured.
    pub rack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic ID; zero if the broker does not support topic IDs.
    pub id: Uuid,
    pub is_internal: bool,
    /// The partitions, by index.
    pub partitions: BTreeMap<i32, PartitionMetadata>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The leader's broker ID, if there is a leader.
    pub leader: Option<i32>,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: i32,
    /// The broker IDs of the replicas.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The offline replicas.
    pub offline: Vec<i32>,
}
