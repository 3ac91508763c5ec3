//! How tiered storage frees the local disk.

mod purge;
pub(super) mod reclaim;
pub(super) mod retention;
