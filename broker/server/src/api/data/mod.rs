//! Handlers that write, read and delete records, and look up offsets.

pub(super) mod delete_records;
pub(super) mod describe_producers;
mod fan_out;
pub(super) mod fetch;
mod fetch_request;
pub(super) mod leader_hint;
pub(super) mod list_offsets;
pub(super) mod list_timestamps;
pub(super) mod offset_for_leader_epoch;
pub(super) mod produce;
pub(super) mod producer_watch;
pub(super) mod report_syncs;
pub(super) mod tend_tier;
