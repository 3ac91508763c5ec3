//! The read path of a partition: its offsets, where its records are, and waiting for more.

use std::sync::Arc;

use engine::log::{Epochs, Producers};
use engine::tier::ManifestPointer;
use engine::{LeaderEpoch, Now, Offset};
use storage::{
    AbortedSearch, FileRead, ReadError, ReadRequest, ReadSource, TimestampQuery, TimestampSearch,
};

use super::{DirtyPartitions, FetchWait, Partition};

/// The offsets of a log at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offsets {
    pub(crate) start: Offset,
    /// The first offset on local disk. Earlier records are in remote storage.
    pub(crate) local_start: Offset,
    pub(crate) last_stable: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) end: Offset,
}

/// Which records a reader gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchIsolation {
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
    /// The end of the records in a view.
    pub(crate) fn limit(&self, view: FetchIsolation) -> Offset {
        match view {
            FetchIsolation::HighWatermark => self.high_watermark,
            FetchIsolation::TxnCommitted => self.last_stable,
            FetchIsolation::LogEnd | FetchIsolation::Replay => self.end,
        }
    }

    /// The offset whose advance wakes the readers of a view.
    pub(crate) fn watched(&self, view: FetchIsolation) -> Offset {
        match view {
            FetchIsolation::HighWatermark | FetchIsolation::TxnCommitted => self.high_watermark,
            FetchIsolation::LogEnd | FetchIsolation::Replay => self.end,
        }
    }
}

/// Where the requested records are.
pub(crate) enum Location {
    /// In the tail cache. Empty at the end of the view.
    Memory(Vec<bytes::Bytes>),
    File(FileRead),
    /// Below the local start offset. There is no manifest while the metadata lags behind the log.
    Remote(Option<ManifestPointer>),
}

/// The result of [`Partition::read`].
pub(crate) struct ReadOutcome {
    pub(crate) result: Result<Location, ReadError>,
    pub(crate) offsets: Offsets,
    /// Set if the view includes aborted transactions, and the local records may have some.
    pub(crate) aborted: Option<AbortedSearch>,
}

impl Partition {
    pub(crate) fn offsets(&self) -> Offsets {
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
    pub(crate) fn read(
        &mut self,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
        isolation: FetchIsolation,
        now: Now,
    ) -> ReadOutcome {
        self.last_used_at = now.tick;
        if matches!(isolation, FetchIsolation::HighWatermark | FetchIsolation::TxnCommitted) {
            self.log.record_consumer_read();
        }
        let offsets = self.offsets();
        let limit = offsets.limit(isolation);
        // A consumer's position may be between the limit and the end of the log. It waits there.
        let result = if (limit..=offsets.end).contains(&from) {
            Ok(Location::Memory(Vec::new()))
        } else {
            self.locate(ReadRequest { from, limit, max_bytes, at_least_one })
        };
        let is_local = matches!(result, Ok(Location::Memory(_) | Location::File(_)));
        let aborted = match isolation {
            FetchIsolation::TxnCommitted | FetchIsolation::Replay if is_local => {
                self.log.search_aborted(from, limit)
            }
            _ => None,
        };
        ReadOutcome { result, offsets, aborted }
    }

    /// Like [`Self::read`], for background work that does not count as use of the partition.
    pub(crate) fn locate(&mut self, request: ReadRequest) -> Result<Location, ReadError> {
        Ok(match self.log.read(request)? {
            ReadSource::Memory(chunks) => Location::Memory(chunks),
            ReadSource::File(file) => Location::File(file),
            ReadSource::Remote => Location::Remote(self.settings.tier),
        })
    }

    /// Prepares a search of the local log, and returns the manifest to search first if older records are remote.
    pub(crate) fn search_timestamp(
        &self,
        query: TimestampQuery,
    ) -> (TimestampSearch, Option<ManifestPointer>) {
        let has_remote = self.log.state().start() < self.log.local_start();
        (self.log.search_timestamp(query), self.settings.tier.filter(|_| has_remote))
    }

    /// Credits `wait` with the bytes that become readable in a view. `slot` identifies this partition to it.
    pub(crate) fn watch(&mut self, view: FetchIsolation, wait: &Arc<FetchWait>, slot: usize) {
        match view {
            FetchIsolation::HighWatermark | FetchIsolation::TxnCommitted => {
                self.consumer_waiters.watch_slot(wait, slot);
            }
            FetchIsolation::LogEnd | FetchIsolation::Replay => {
                self.follower_waiters.watch_slot(wait, slot);
            }
        }
    }

    /// Reports all later changes to a follower's fetch session.
    pub(crate) fn watch_session(&mut self, session: &Arc<DirtyPartitions>) {
        self.follower_sessions.add(session);
    }

    /// Wakes all waiting fetches, after a change other than an append.
    pub(crate) fn wake_all(&mut self) {
        self.consumer_waiters.wake_all();
        self.follower_waiters.wake_all();
        self.follower_sessions.notify(self.id, true);
    }

    pub(crate) fn producers(&self) -> &Producers {
        self.log.producers()
    }

    pub(crate) fn epochs(&self) -> &Epochs {
        self.log.epochs()
    }

    /// The latest epoch up to `epoch` that the log has, and its end offset.
    pub(crate) fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.log.end_offset_for_epoch(epoch)
    }
}
