//! How tiered storage uses and frees the local disk.

pub(super) mod cache;
mod purge;
pub(super) mod reclaim;
pub(super) mod retention;
