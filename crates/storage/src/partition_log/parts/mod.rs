//! The parts of a [`super::PartitionLog`], apart from its segments. Each keeps its own invariant, and none knows the log.

pub(super) mod compaction;
pub(super) mod dir;
pub(super) mod epoch_cache;
pub(super) mod flush_progress;
pub(super) mod producer_state;
pub(super) mod queue;
pub(super) mod tiering;
pub(super) mod write_policy;
