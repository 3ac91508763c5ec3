//! Decisions for mirrors, which copy topics from another cluster with their offsets (ADR 0035).
//!
//! The metadata and the controller's decisions are in [`crate::metadata`].

mod compare;
mod copy;
mod hazards;
mod inventory;
mod keys;
mod lag;
mod offsets;
mod recount;
mod selection;
mod settings;
mod verdict;

pub use compare::{BatchMatch, compare_batches};
pub use copy::{CopyState, Fetched, NextStep, SourceEpoch, has_removed_records};
pub use inventory::{
    Area, CopyLog, GroupEvidence, Inventory, LedCopy, OffsetEvidence, PartitionEvidence, Pass,
    Progress, SourceLog, Watched,
};
pub use keys::{KeyDifference, LastValues};
pub use lag::{CatchUpEstimate, PartitionLag};
pub use offsets::{Dependency, HeldOffsets};
pub use recount::{RecordCount, Recount};
pub(crate) use selection::{ANYONE, allows_producing};
pub use selection::{NameKind, Selection, check_spec, is_repartition_topic};
pub use settings::{
    COPIED_SETTINGS, SourceCompaction, accepts_less, copied_settings, is_same_value,
    unread_settings, weaker_settings,
};
pub use verdict::{CutOverScope, Verdict, decide_cut_over};
