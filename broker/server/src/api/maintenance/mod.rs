//! Handlers for Klamm's private cluster maintenance APIs.

pub(super) mod balance_cluster;
pub(super) mod cordon_broker;
pub(in crate::api) mod describe_brokers;
pub(in crate::api) mod describe_traffic;
pub(super) mod disruption_lease;
pub(super) mod drain_broker;
pub(super) mod forget_broker;
pub(super) mod restart_check;
pub(super) mod validate_config;
pub(super) mod watch_metadata;
