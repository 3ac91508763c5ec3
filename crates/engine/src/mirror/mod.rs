//! Decisions for mirrors, which copy topics from another cluster with their offsets (ADR 0035).
//!
//! The metadata and the controller's decisions are in [`crate::metadata`].

mod compare;
mod copy;
mod lag;
mod selection;

pub use compare::{BatchMatch, compare_batches};
pub use copy::{CopyState, Fetched, NextStep, has_removed_records};
pub use lag::{CatchUpEstimate, PartitionLag};
pub use selection::{COPIED_SETTINGS, Selection, check_spec};
