//! What can go wrong with a log, by operation.

use std::io;
use std::path::{Path, PathBuf};

use engine::log::{AdmitError, SequenceError};
use engine::{Offset, TopicId};

use crate::segment::name;

pub(crate) use world::disk::is_full;

/// Why records were not appended. Nothing of the failed round is in the log.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch itself is at fault; see its variants for Kafka's codes.
    #[error(transparent)]
    Rejected(#[from] AdmitError),
    /// The producer is at fault.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// A follower was sent records that do not continue its log. → `KAFKA_STORAGE_ERROR`, refetch.
    #[error("cannot append records at offset {found}: the log end offset is {expected}")]
    NotContiguous {
        /// The log's end.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// A follower was sent records of an older leader than those it has.
    #[error("cannot append records of leader epoch {found}: the log is at epoch {current}")]
    StaleLeaderEpoch {
        /// The newest epoch in the log.
        current: i32,
        /// The batch's.
        found: i32,
    },
    /// The volume is full, or too many files are open. → `KAFKA_STORAGE_ERROR`; the log still serves reads, and later
    /// appends.
    #[error(
        "no space left for {path}, or too many open files; hint: free disk space, lower retention \
         or raise the open file limit"
    )]
    DiskFull {
        /// The file that could not grow.
        path: PathBuf,
    },
    /// The log is out of service (see [`crate::PartitionLog::failure`]). → `KAFKA_STORAGE_ERROR`.
    #[error("log is offline: {0}")]
    Failed(String),
}

/// Why a read gave nothing.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// → `OFFSET_OUT_OF_RANGE`.
    #[error("offset {offset} is not in the log, which holds {start}..{end}")]
    OutOfRange {
        /// What was asked for.
        offset: Offset,
        /// First offset.
        start: Offset,
        /// The limit that was given, or the log's end.
        end: Offset,
    },
    /// The disk would have to be asked: run the read on `Pool::Read`.
    #[error("not in memory")]
    WouldBlock,
    /// The bytes on disk are not those that were written: never served. → `CORRUPT_MESSAGE`.
    #[error("corrupt batch in {path} at position {position}: {problem}")]
    Corrupt {
        /// The segment.
        path: PathBuf,
        /// Where in it.
        position: u64,
        /// What is wrong.
        problem: String,
    },
    /// The segment was removed or cut meanwhile: ask the log again.
    #[error("segment changed while it was read: {0}")]
    SegmentChanged(PathBuf),
    /// → `KAFKA_STORAGE_ERROR`.
    #[error("cannot read {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

impl ReadError {
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::NotFound => Self::SegmentChanged(path.to_owned()),
            _ => Self::Io { path: path.to_owned(), source },
        }
    }

    /// The first offset of the segment in which something is damaged, if that is it.
    pub fn corrupt_segment_base(&self) -> Option<Offset> {
        let Self::Corrupt { path, .. } = self else { return None };
        let file = path.file_name()?.to_str()?;
        name::parse(file).map(|(base, _)| base)
    }
}

/// A flush failed. Final: the log dir goes out of service, and no flush is tried again.
#[derive(Debug, thiserror::Error)]
#[error("cannot flush {path}: {source}")]
pub struct FlushError {
    /// The file.
    pub path: PathBuf,
    /// The system's answer.
    pub source: io::Error,
}

impl FlushError {
    /// Whether there was no room to write something, or a file could not be opened as too many are, and no sync has failed:
    /// all that was written before is there, and the job can be run again.
    pub fn is_full(&self) -> bool {
        is_full(&self.source)
    }
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Damage below the recovery point: bit rot or a lost file, not a torn tail. The folder is left as
    /// it is, nothing is served from it; refetch it from another replica.
    #[error("{path} is damaged below the recovery point {recovery_point}: {problem}")]
    Quarantined {
        /// The segment.
        path: PathBuf,
        /// Where in it.
        position: u64,
        /// Everything below this had been flushed.
        recovery_point: Offset,
        /// What is wrong.
        problem: String,
    },
    /// A checkpoint file is corrupt, and so is its copy.
    #[error(
        "{path} is corrupt and has no usable copy; hint: delete the file and start the broker, \
         which rebuilds it from the logs (records removed with DeleteRecords may reappear)"
    )]
    Checkpoint {
        /// The file.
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
    /// The folder belongs to another topic of the same name: one that was deleted, or a foreign disk.
    #[error("{path} belongs to topic id {found}, not {expected}")]
    TopicIdMismatch {
        /// The folder.
        path: PathBuf,
        /// What its metadata says.
        found: TopicId,
        /// Who asked.
        expected: TopicId,
    },
    /// The system refused.
    #[error("cannot open {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

impl OpenError {
    /// Whether there was no room for what has to be written first, or too many files are open.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }
}
