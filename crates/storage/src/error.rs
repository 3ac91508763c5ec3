//! The errors of log operations.

use std::io;
use std::path::{Path, PathBuf};

use engine::log::{AdmitError, SequenceError};
use engine::{Offset, TopicId};
use error_report::{ErrorReport, ToReport, hinted};

use crate::segment::name;

pub(crate) use world::disk::is_full;

/// The reason an append failed. No record of the failed write is in the log.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch is invalid. See [`AdmitError`] for Kafka's error codes.
    #[error(transparent)]
    Rejected(#[from] AdmitError),
    /// The batch conflicts with its producer's state.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// A follower received records that do not continue its log, and must fetch again. Maps to
    /// `KAFKA_STORAGE_ERROR`.
    #[error("cannot append records at offset {found}: the log end offset is {expected}")]
    NotContiguous {
        /// The log end offset.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// A follower received records from an older leader epoch than its log already has.
    #[error("cannot append records of leader epoch {found}: the log is at epoch {current}")]
    StaleLeaderEpoch {
        /// The latest epoch in the log.
        current: i32,
        /// The batch's leader epoch.
        found: i32,
    },
    /// The volume is full, or too many files are open. The log still serves reads, and later
    /// appends may succeed. Maps to `KAFKA_STORAGE_ERROR`.
    #[error("{}", hinted(
        format!("no space left for {}, or too many open files", path.display()),
        "expand the volume or raise the open file limit; `klamm doctor` lists other remedies",
    ))]
    DiskFull {
        /// The file that could not be written.
        path: PathBuf,
    },
    /// The log is offline (see [`crate::PartitionLog::failure`]). Maps to `KAFKA_STORAGE_ERROR`.
    #[error("log is offline: {0}")]
    Failed(String),
}

/// The reason a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("offset {offset} is not in the log, which holds {start}..{end}")]
    OutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log start offset.
        start: Offset,
        /// The read's upper limit, or the log end offset.
        end: Offset,
    },
    /// The read needs disk I/O, and must run in `Pool::Read`.
    #[error("not in memory")]
    WouldBlock,
    /// The data on disk is corrupt, and is never served. Maps to `CORRUPT_MESSAGE`.
    #[error("corrupt batch in {path} at position {position}: {problem}")]
    Corrupt {
        /// The segment file.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// A description of the corruption.
        problem: String,
    },
    /// The segment was deleted or truncated during the read. Retry the read from the log.
    #[error("segment changed while it was read: {0}")]
    SegmentChanged(PathBuf),
    /// Another program has deleted or shortened a file of the log. Maps to `CORRUPT_MESSAGE`.
    #[error("{0} was deleted or shortened by another program")]
    Missing(PathBuf),
    #[error("cannot read {path}: {source}")]
    Io {
        /// The file that could not be read.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

impl ReadError {
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => {
                Self::SegmentChanged(path.to_owned())
            }
            _ => Self::Io { path: path.to_owned(), source },
        }
    }

    /// Returns the base offset of the corrupt segment, if this is a corruption error.
    pub fn corrupt_segment_base(&self) -> Option<Offset> {
        let Self::Corrupt { path, .. } = self else { return None };
        segment_base(path)
    }

    /// Returns the base offset of the segment that lacks a file, if that is the error.
    pub fn missing_segment_base(&self) -> Option<Offset> {
        let Self::Missing(path) = self else { return None };
        segment_base(path)
    }
}

fn segment_base(path: &Path) -> Option<Offset> {
    let file = path.file_name()?.to_str()?;
    name::parse(file).map(|(base, _)| base)
}

/// A flush failed. Unless [`FlushError::is_full`] holds, this is fatal: the log directory goes
/// offline, and the flush is never retried.
#[derive(Debug, thiserror::Error)]
#[error("cannot flush {path}: {source}")]
pub struct FlushError {
    /// The file that could not be flushed.
    pub path: PathBuf,
    /// The I/O error.
    pub source: io::Error,
}

impl FlushError {
    /// Whether the disk was full or too many files were open, without any sync having failed. All
    /// earlier writes are then intact, and the job can be retried.
    pub fn is_full(&self) -> bool {
        is_full(&self.source)
    }
}

/// The reason a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Data below the recovery point is damaged, which indicates corruption or a lost file rather
    /// than an incomplete write. The directory is left unchanged and is not served. It must be
    /// replicated again from another replica.
    #[error("{path} is damaged below the recovery point {recovery_point}: {problem}")]
    Quarantined {
        /// The segment file.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// The offset below which everything had been flushed.
        recovery_point: Offset,
        /// A description of the damage.
        problem: String,
    },
    /// The journal cannot be read, or its records cannot be written to their segments.
    #[error("{}", self.to_report())]
    Journal {
        /// The log directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A checkpoint file is corrupt, and so is its copy.
    #[error("{}", self.to_report())]
    Checkpoint {
        /// The checkpoint file.
        path: PathBuf,
    },
    /// The oldest segments are gone, although nothing deleted their records. The directory is left as it is.
    #[error("{path} has no segment for offsets {start} to {}; if they are in the bucket, set \
         remote.storage.enable=true on the topic and restart the broker", .first - 1)]
    MissingStart {
        /// The partition's directory.
        path: PathBuf,
        /// The log start offset.
        start: Offset,
        /// The base offset of the oldest segment.
        first: Offset,
    },
    /// The directory belongs to another topic of the same name: a deleted one, or one from another
    /// cluster's disk.
    #[error("{path} belongs to topic id {found}, not {expected}")]
    TopicIdMismatch {
        /// The partition's directory.
        path: PathBuf,
        /// The topic ID in the directory's metadata.
        found: TopicId,
        /// The expected topic ID.
        expected: TopicId,
    },
    /// An I/O operation failed.
    #[error("cannot open {path}: {source}")]
    Io {
        /// The file that could not be opened.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

impl ToReport for OpenError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Journal { path, source } => hinted(
                source
                    .to_report()
                    .context(format_args!("cannot replay the journal in {}", path.display())),
                "it has acknowledged records, so do not delete it; see docs/runbooks/records-damaged.md",
            ),
            Self::Checkpoint { path } => hinted(
                format!("{} is corrupt and has no usable copy", path.display()),
                "delete the file and start the broker, which rebuilds it from the logs (records \
                 removed with DeleteRecords may reappear)",
            ),
            Self::Quarantined { .. }
            | Self::MissingStart { .. }
            | Self::TopicIdMismatch { .. }
            | Self::Io { .. } => self.to_string().into(),
        }
    }
}

impl OpenError {
    /// Whether the disk had no space for a write that opening requires, or too many files are open.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }
}
