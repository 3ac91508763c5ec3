//! The on-disk log: segments, indexes and checkpoints. This crate executes the engine's decisions.
//!
//! [`LogDir`] is a directory of partitions, and [`PartitionLog`] is one of them. A log has a single
//! owner, which calls it without locks. Work that may block is returned as a `Send` job, such as
//! [`FlushJob`], [`FileRead`], [`TimestampSearch`] or [`RemoveJob`]. The owner runs the job in a
//! thread pool and passes its result back.
//!
//! | Path | Steps |
//! | --- | --- |
//! | Produce | Validate and queue each batch, write once per event loop iteration, then acknowledge |
//! | Fetch | Read from memory, or try the file inline and fall back to `Pool::Read` |
//! | Durability | Sync the [`journal`] in `Pool::Journal`, or run a sync or flush job in `Pool::Flush`, and apply the result |

mod checkpoint;
pub mod dump;
pub mod error;
pub mod job;
pub mod journal;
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
    FlushJob, FlushReceipt, RemoveJob, RemovedSegments, SegmentReplacement, SizeSearch, SyncJob,
    TimestampAndOffset, TimestampSearch, WriteJob, WritebackJob,
};
pub use log_dir::{
    Checkpoint, DiscoveredPartition, LogDir, RecoveryReport, RemovedStray, TruncatedTail,
};
pub use partition_log::{
    AppendInfo, PartitionLog, ReadRequest, ReadSource, ResetState, TimestampQuery, TruncateJob,
    TruncateOutcome, Truncation, WriteSummary, detach_from_request,
};
pub use tier::{CopyJob, ReadRemote, RemoteCompaction, RemoteSegmentReader, SegmentInspector};
