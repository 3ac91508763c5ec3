//! Keeps schema IDs from being assigned twice when the log has lost records (ADR 0024).
//!
//! Stored records carry the IDs of lost schemas, so a range of IDs is skipped for each leader epoch
//! since the last ID that remains. A fixed range would not do: the record of the skip can be lost
//! too, and the same IDs would follow again.

use super::state::{Key, LastId};
use super::{Record, State};

/// How many IDs are skipped for each restore and for each leader epoch.
const IDS_SKIPPED: u64 = 100_000;

/// What is known about lost records that may have followed the last assigned ID.
#[derive(Clone, Copy, Default)]
pub(super) struct IdHistory {
    /// The leader epoch of the batch that is being applied.
    batch_epoch: i32,
    /// The leader epoch in which the last ID was stored.
    stored_epoch: i32,
    /// Whether records are missing after that.
    has_gap: bool,
    /// If records are lost, the number of leader epochs in which they may have been written.
    lost_epochs: Option<u32>,
    /// The highest ID of any version. Compaction leaves only one record of the last ID.
    highest_used: i32,
}

impl IdHistory {
    pub(super) fn note_stored(&mut self) {
        self.stored_epoch = self.batch_epoch;
        self.has_gap = false;
        self.lost_epochs = None;
    }

    pub(super) fn note_used(&mut self, id: i32) {
        self.highest_used = self.highest_used.max(id);
    }
}

impl State {
    /// Announces the batch whose records are applied next. `follows_gap` is true if it replaces
    /// lost records or follows them.
    pub fn begin_batch(&mut self, leader_epoch: i32, follows_gap: bool) {
        self.ids.batch_epoch = leader_epoch;
        self.ids.has_gap |= follows_gap;
    }

    /// Returns the leader epoch in which the last ID was stored.
    pub fn stored_epoch(&self) -> i32 {
        self.ids.stored_epoch
    }

    /// Announces the end of the log. Since [`Self::stored_epoch`], there have been `later_epochs`
    /// leader epochs, and the log has lost its end if `has_lost_end`.
    pub fn reach_end(&mut self, later_epochs: u32, has_lost_end: bool) {
        let IdHistory { has_gap, highest_used, .. } = self.ids;
        let is_lost = has_gap || has_lost_end || highest_used > self.last_id.id;
        self.ids.lost_epochs = is_lost.then_some(later_epochs);
    }

    /// Returns the record that stores the skip for a gap. It must not wait for the next
    /// registration, because compaction removes the evidence.
    pub fn record_for_gap(&self, restores: u64) -> Option<Record> {
        let last_id = LastId { id: self.highest_possible_id(restores), restores };
        self.ids.has_gap.then(|| Key::LastId.to_record(&last_id))
    }

    /// Returns the highest schema ID that may be in use.
    pub(super) fn highest_possible_id(&self, restores: u64) -> i32 {
        let known = self.last_id.id.max(self.ids.highest_used);
        let restores = restores.saturating_sub(self.last_id.restores);
        let ranges = self.ids.lost_epochs.map_or(restores, |it| (restores + u64::from(it)).max(1));
        let skipped = i32::try_from(ranges.saturating_mul(IDS_SKIPPED)).unwrap_or(i32::MAX);
        // A long crash loop must not use up the IDs.
        known + skipped.min((i32::MAX - known) / 2)
    }
}
