//! This node's copy of the cluster metadata.

mod applied_offset;
mod commit_error;
mod publisher;
mod recent;
mod state;

pub(crate) use applied_offset::AppliedMetadataOffset;
pub(crate) use commit_error::CommitError;
pub(crate) use publisher::Publisher;
pub(crate) use recent::RecentChanges;

pub(crate) use state::{RecordsError, State, decode_records, encode_records};
