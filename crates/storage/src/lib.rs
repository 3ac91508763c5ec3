//! Carries the engine's decisions to a disk: segments, indexes, checkpoints.
//!
//! [`LogDir`] is a disk's worth of partitions, [`PartitionLog`] one of them. A log has one owner, which
//! calls it without locks; what may block leaves it as a `Send` job ([`FlushJob`], [`FileRead`],
//! [`TimestampSearch`], [`RemoveJob`], …) to be run on a pool, and comes back as its result.
//!
//! ```text
//! produce  admit × n → write (one per poll round) → acknowledge
//! fetch    read → Read::Memory | Read::File → try_now, else run on Pool::Read
//! once a second   flush_job → run on Pool::Flush → flushed; LogDir::write_checkpoints
//! ```

mod checkpoint;
pub mod dump;
pub mod error;
pub mod job;
pub mod log_dir;
pub mod partition_log;
mod partition_metadata;
mod producer_budget;
mod recover;
pub mod repair;
pub mod sealed;
mod segment;
mod swaps;
mod tail_cache;
pub mod tier;

pub use error::{AppendError, FlushError, OpenError, ReadError};
pub use job::{
    AbortedSearch, AbortedTransaction, CloseJob, CompactError, CompactJob, FileRange, FileRead,
    FlushJob, FlushReceipt, RemoveJob, RemovedSegments, SegmentReplacement, TimestampAndOffset,
    TimestampSearch, WriteJob,
};
pub use log_dir::{Checkpoint, DiscoveredPartition, LogDir, RecoveryReport, TruncatedTail};
pub use partition_log::{
    AppendInfo, PartitionLog, ReadRequest, ReadSource, ResetState, TimestampQuery, TruncateJob,
    TruncateOutcome, Truncation, WriteSummary, detach_from_request,
};
pub use tier::{CopyJob, ReadRemote, RemoteCompaction, RemoteSegmentReader, SegmentInspector};
