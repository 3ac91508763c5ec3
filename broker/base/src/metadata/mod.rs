//! This node's copy of the cluster metadata.

mod applied_offset;
mod commit_error;
mod publisher;
mod recent;
mod state;

pub use applied_offset::AppliedMetadataOffset;
pub use commit_error::CommitError;
pub use publisher::Publisher;
pub use recent::RecentChanges;
pub use state::{RecordsError, State, decode_records, encode_records};
