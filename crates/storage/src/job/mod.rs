//! Blocking log operations, packaged as jobs for a thread pool. Every job is `Send` and owns its
//! inputs.
//!
//! | Job | Module | Pool |
//! | --- | --- | --- |
//! | Read batches, search by timestamp, list aborted transactions | `read` | Read |
//! | Measure the end of a log | `size` | Read |
//! | Sync only the records | `sync` | Flush |
//! | Write indexes, sync, close | `flush` | Flush |
//! | Start writing before a flush | `writeback` | Flush |
//! | Delete segments or a partition | `remove` | Clean |
//! | Append | `write` | Write |
//! | Send verified batches | `range` | None |
//! | Compact a log | `compact`, `rewrite` | Clean |

mod compact;
mod flush;
mod range;
mod read;
mod remove;
mod rewrite;
mod size;
mod sync;
pub(crate) mod write;
mod writeback;

pub use compact::{CompactError, CompactJob, SegmentReplacement};
pub use flush::{CloseJob, FlushJob, FlushReceipt};
pub(crate) use flush::{FlushedSegment, IndexWrite};
pub use range::FileRange;
pub use read::{AbortedSearch, AbortedTransaction, FileRead, TimestampAndOffset, TimestampSearch};
pub(crate) use read::{ReadFrom, SearchSegment, SegmentPart};
pub use remove::{RemoveJob, RemovedSegments};
pub(crate) use rewrite::{FileExtensions, SegmentRewriter, SourceSegment};
pub use size::SizeSearch;
pub use sync::SyncJob;
pub use write::WriteJob;
pub use writeback::WritebackJob;
