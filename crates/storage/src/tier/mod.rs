//! The format of remote segments, and the disk work for uploading, reading and compacting them.
//!
//! ```text
//! object   [ batches, exactly as on disk ][ indexes ]
//! ```
//!
//! | Topic | Module |
//! | --- | --- |
//! | Reading, verifying and indexing a segment for upload | `copy` |
//! | Compacting downloaded segments for another upload | `compact` |
//! | The indexes, aborted transactions and producer state in an object | `indexes` |
//! | Rebuilding a segment's entry in a lost manifest | `inspect` |
//! | Reading batches from a partially downloaded object | `read` |
//!
//! This module never accesses the object store. The caller transfers the bytes.

mod compact;
mod copy;
mod indexes;
mod inspect;
mod read;

pub(crate) use compact::EXTENSIONS;
pub use compact::RemoteCompaction;
pub use copy::CopyJob;
pub(crate) use copy::StateFiles;
pub use inspect::SegmentInspector;
pub use read::{ReadRemote, RemoteSegmentReader};
