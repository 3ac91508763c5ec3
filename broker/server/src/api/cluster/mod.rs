//! Handlers for API discovery, cluster metadata, the quorum and broker-to-controller requests.

pub(super) mod add_raft_voter;
pub(super) mod allocate_producer_ids;
pub(super) mod alter_partition;
pub(super) mod api_versions;
pub(super) mod broker_heartbeat;
pub(super) mod broker_registration;
pub(super) mod commit_tier;
pub(super) mod describe_cluster;
pub(super) mod describe_quorum;
pub(super) mod describe_replica_logs;
pub(super) mod describe_topic_partitions;
pub(super) mod envelope;
pub(super) mod fetch_metadata;
pub(super) mod list_config_resources;
pub(super) mod metadata;
pub(super) mod prepare_handover;

pub(super) mod quorum_message;
pub(super) mod remove_raft_voter;
pub(super) mod unregister_broker;
pub(super) mod update_features;
