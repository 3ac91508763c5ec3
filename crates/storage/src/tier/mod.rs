//! Segments on their way to a bucket, and back.
//!
//! ```text
//! object   [ batches as on disk, from the first to the last ][ notes ]
//! ```
//!
//! | what | file |
//! | --- | --- |
//! | a segment is read, verified and noted | `copy` |
//! | compacted logs: segments come back, and what is left of them goes there again | `compact` |
//! | what is noted: indexes, aborted transactions, producers | `notes` |
//! | what a lost manifest has said of a segment | `inspect` |
//! | batches are read from an object of which parts are here | `read` |
//!
//! What is absent: the bucket. Whoever knows it gives the parts and asks for them.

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
