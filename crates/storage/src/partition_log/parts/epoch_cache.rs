//! A log's leader epochs, and the state of their checkpoint file.

use std::io;
use std::ops::Range;

use engine::log::Epochs;
use engine::{LeaderEpoch, Offset};

use super::dir::PartitionDir;
use crate::segment::name;

/// The leader epoch cache.
///
/// Every change of the epochs marks their checkpoint as outdated, until a flush takes them. A missing checkpoint may
/// be put off, because recovery then reads the epochs from the batches. One that exists must be kept up to date.
#[derive(Clone)]
pub struct EpochCache {
    epochs: Epochs,
    checkpoint: EpochCheckpoint,
}

/// The state of the leader epoch checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EpochCheckpoint {
    /// There is no file, and nothing to write.
    Unneeded,
    /// There is no file yet.
    Missing,
    /// The file has other epochs than the cache.
    Stale,
    /// The file has the same epochs, or will have them after the running flush.
    Current,
}

impl EpochCache {
    pub(crate) fn new(epochs: Epochs, has_file: bool, has_changed: bool) -> Self {
        let checkpoint =
            if has_file { EpochCheckpoint::Current } else { EpochCheckpoint::Unneeded };
        let mut cache = Self { epochs, checkpoint };
        cache.mark_outdated_if(has_changed);
        cache
    }

    pub(crate) fn get(&self) -> &Epochs {
        &self.epochs
    }

    pub(crate) fn checkpoint(&self) -> EpochCheckpoint {
        self.checkpoint
    }

    fn mark_outdated_if(&mut self, has_changed: bool) {
        if has_changed {
            self.checkpoint = match self.checkpoint {
                EpochCheckpoint::Unneeded | EpochCheckpoint::Missing => EpochCheckpoint::Missing,
                EpochCheckpoint::Stale | EpochCheckpoint::Current => EpochCheckpoint::Stale,
            };
        }
    }

    /// Records the start offset of a leader epoch, even before its leader has written anything.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) {
        let has_changed = self.epochs.assign(epoch, start);
        self.mark_outdated_if(has_changed);
    }

    /// See [`Epochs::remove_in_gap`].
    pub(crate) fn remove_in_gap(&mut self, gap: Range<Offset>, next_epoch: LeaderEpoch) {
        let has_changed = self.epochs.remove_in_gap(gap, next_epoch);
        self.mark_outdated_if(has_changed);
    }

    pub(crate) fn truncate_start(&mut self, start: Offset) {
        let has_changed = self.epochs.truncate_start(start);
        self.mark_outdated_if(has_changed);
    }

    pub(crate) fn truncate_end(&mut self, end: Offset) {
        let has_changed = self.epochs.truncate_end(end);
        self.mark_outdated_if(has_changed);
    }

    /// Records that the log has got a new directory, which lacks the epochs that were assigned so far.
    pub(crate) fn on_dir_created(&mut self) {
        self.mark_outdated_if(!self.epochs.starts().is_empty());
    }

    /// Returns the content of the checkpoint, which the caller must write.
    pub(crate) fn take_checkpoint(&mut self) -> String {
        self.checkpoint = EpochCheckpoint::Current;
        self.epochs.encode()
    }

    /// Writes the checkpoint for a later [`Self::replace`] with `next`. Performs blocking I/O.
    pub(crate) fn write_ahead(&mut self, dir: &PartitionDir, next: &Epochs) -> io::Result<()> {
        dir.disk().write_atomic(&dir.path().join(name::EPOCHS), next.encode().as_bytes())?;
        self.checkpoint = EpochCheckpoint::Stale;
        Ok(())
    }

    pub(crate) fn replace(&mut self, epochs: Epochs) {
        self.epochs = epochs;
        self.mark_outdated_if(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_outdates_the_checkpoint() {
        let mut cache = EpochCache::new(Epochs::default(), false, false);
        cache.on_dir_created();
        assert_eq!(cache.checkpoint(), EpochCheckpoint::Unneeded);
        cache.assign(LeaderEpoch(1), 0);
        assert_eq!(cache.checkpoint(), EpochCheckpoint::Missing);
        assert_eq!(cache.take_checkpoint(), cache.get().encode());
        cache.assign(LeaderEpoch(1), 5);
        cache.truncate_end(9);
        assert_eq!(cache.checkpoint(), EpochCheckpoint::Current);
        cache.assign(LeaderEpoch(2), 9);
        assert_eq!(cache.checkpoint(), EpochCheckpoint::Stale);
    }
}
