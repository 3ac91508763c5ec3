//! What may block, taken out of a log to be run on a pool. Every job is `Send` and owns what it needs.
//!
//! | job | file | pool |
//! | --- | --- | --- |
//! | read batches, find by time, aborted transactions | `read` | Read |
//! | write indexes, sync; close | `flush` | Flush |
//! | remove segments or a partition | `remove` | Clean |
//! | append | `write` | Write |
//! | send verified batches | `range` | none |
//! | compact a log | `compact`, `rewrite` | Clean |

mod compact;
mod flush;
mod range;
mod read;
mod remove;
mod rewrite;
pub(crate) mod write;

pub use compact::{CompactError, CompactJob, SegmentReplacement};
pub use flush::{CloseJob, FlushJob, FlushReceipt};
pub(crate) use flush::{FlushedSegment, IndexWrite};
pub use range::FileRange;
pub use read::{AbortedSearch, AbortedTransaction, FileRead, TimestampAndOffset, TimestampSearch};
pub(crate) use read::{ReadFrom, SearchSegment, SegmentPart};
pub use remove::{RemoveJob, RemovedSegments};
pub(crate) use rewrite::{FileExtensions, SegmentRewriter, SourceSegment};
pub use write::WriteJob;
