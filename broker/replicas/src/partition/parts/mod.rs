//! The parts of a [`super::Partition`]. Each keeps its own invariant, and none knows the partition.

pub(super) mod acks;
pub(super) mod jobs;
pub(super) mod readded;
pub(super) mod readers;
pub(super) mod remote_check;
pub(super) mod role;
pub(super) mod via_bucket;
pub(super) mod work_lists;
