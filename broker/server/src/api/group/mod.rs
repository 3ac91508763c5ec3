//! Handlers for coordinator lookup, group membership and group administration.

pub(super) mod consumer_group_describe;
pub(super) mod consumer_group_heartbeat;
pub(super) mod delete_groups;
pub(super) mod describe_groups;
pub(super) mod find_coordinator;
pub(super) mod heartbeat;
mod incremental;
pub(super) mod join_group;
pub(super) mod leave_group;
pub(super) mod list_groups;
pub(super) mod streams_group_describe;
pub(super) mod streams_group_heartbeat;
pub(super) mod sync_group;
