//! The read path of a partition: its offsets, and where its records are.

use engine::tier::ManifestPointer;
use engine::{Now, Offset};
use storage::{
    AbortedSearch, FileRead, ReadError, ReadRequest, ReadSource, TimestampQuery, TimestampSearch,
};

use super::Partition;

/// The offsets of a log at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offsets {
    pub start: Offset,
    /// The first offset on local disk. Earlier records are in remote storage.
    pub local_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
}

/// Which records a reader gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIsolation {
    /// Up to the high watermark.
    HighWatermark,
    /// Up to the last stable offset, with the aborted transactions.
    TxnCommitted,
    /// Up to the log end offset, for a follower.
    LogEnd,
    /// Up to the log end offset, with the aborted transactions, for a coordinator that loads its state.
    Replay,
}

impl Offsets {
    /// Returns the offset up to which a reader with this isolation may read.
    pub fn limit(&self, isolation: FetchIsolation) -> Offset {
        match isolation {
            FetchIsolation::HighWatermark => self.high_watermark,
            FetchIsolation::TxnCommitted => self.last_stable,
            FetchIsolation::LogEnd | FetchIsolation::Replay => self.end,
        }
    }

    /// Returns the offset that a waiting fetch with this isolation depends on. The fetch may have
    /// more to read when this offset advances.
    pub fn wakeup_offset(&self, isolation: FetchIsolation) -> Offset {
        match isolation {
            FetchIsolation::HighWatermark | FetchIsolation::TxnCommitted => self.high_watermark,
            FetchIsolation::LogEnd | FetchIsolation::Replay => self.end,
        }
    }
}

/// Where the requested records are.
pub enum Location {
    /// The records are in the tail cache. The list is empty if there is nothing to read yet.
    Memory(Vec<bytes::Bytes>),
    File(FileRead),
    /// The records are below the local start offset, in remote storage. The pointer to the manifest
    /// of remote segments is `None` while the metadata lags behind the log.
    Remote(Option<ManifestPointer>),
}

/// The result of [`Partition::read`].
pub struct ReadOutcome {
    pub result: Result<Location, ReadError>,
    pub offsets: Offsets,
    /// The search for aborted transactions, if the isolation needs them and the local records may
    /// have some.
    pub aborted: Option<AbortedSearch>,
}

impl Partition {
    pub fn offsets(&self) -> Offsets {
        let state = self.log.state();
        Offsets {
            start: state.start(),
            local_start: self.log.local_start(),
            last_stable: self.log.last_stable_offset(),
            high_watermark: state.high_watermark(),
            end: state.end(),
        }
    }

    /// Locates the records from `from` on, without blocking.
    pub fn read(
        &mut self,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
        isolation: FetchIsolation,
        now: Now,
    ) -> ReadOutcome {
        self.last_used_at = now.tick;
        let is_consumer =
            matches!(isolation, FetchIsolation::HighWatermark | FetchIsolation::TxnCommitted);
        if is_consumer {
            self.log.tail_mut().record_consumer_read();
        }
        let offsets = self.offsets();
        let limit = offsets.limit(isolation);
        // A consumer's fetch offset may be between its limit and the log end. That is not out of
        // range, and returns no records.
        let result = if (limit..=offsets.end).contains(&from) {
            Ok(Location::Memory(Vec::new()))
        } else {
            self.locate(ReadRequest { from, limit, max_bytes, at_least_one })
        };
        let is_local = matches!(result, Ok(Location::Memory(_) | Location::File(_)));
        let aborted = match isolation {
            FetchIsolation::TxnCommitted | FetchIsolation::Replay if is_local => {
                self.log.segments().search_aborted(from, limit)
            }
            _ => None,
        };
        ReadOutcome { result, offsets, aborted }
    }

    /// Like [`Self::read`], for background work that does not count as use of the partition.
    pub fn locate(&mut self, request: ReadRequest) -> Result<Location, ReadError> {
        Ok(match self.log.read(request)? {
            ReadSource::Memory(chunks) => Location::Memory(chunks),
            ReadSource::File(file) => Location::File(file),
            ReadSource::Remote => Location::Remote(self.settings.tier),
        })
    }

    /// Prepares a search of the local log, and returns the manifest to search first if older records are remote.
    pub fn search_timestamp(
        &self,
        query: TimestampQuery,
    ) -> (TimestampSearch, Option<ManifestPointer>) {
        let has_remote = self.log.state().start() < self.log.local_start();
        let pointer = if has_remote { self.settings.tier } else { None };
        (self.log.search_timestamp(query), pointer)
    }
}
