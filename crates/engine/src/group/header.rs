//! The state that groups of all types have, and that survives a change of type.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::classic::MEMBER_BYTES;
use super::reset::Reset;

#[derive(Debug, Default)]
pub(super) struct GroupHeader {
    pub(super) id: Arc<str>,
    /// The generation of a classic group, or the epoch of a consumer or streams group.
    pub(super) generation: i32,
    /// The journal of offset resets, oldest first. A share group stores its resets separately.
    pub(super) resets: Vec<Reset>,
    /// The generation at which this coordinator last removed all members.
    pub(super) fenced_below: Option<i32>,
    /// The value of `Groups::cluster_version` when the group's offsets were last checked for log
    /// truncations.
    pub(super) checked_version: u64,
    /// Whether its members were loaded from the log, and none has been heard from since.
    pub(super) is_silent: bool,
    /// No timer of the group expires before this time.
    pub(super) wake: Option<Duration>,
    /// Member ids that a JoinGroup has returned and that have not joined yet (KIP-394), with their deadlines.
    pub(super) pending: BTreeMap<Arc<str>, Duration>,
    pending_bytes: usize,
}

impl GroupHeader {
    pub(super) fn new(id: Arc<str>) -> Self {
        Self { id, ..Self::default() }
    }

    /// Takes the part that outlives the members: the id, the generation and the reset journal.
    pub(super) fn take_persistent_state(&mut self) -> Self {
        let resets = std::mem::take(&mut self.resets);
        Self { generation: self.generation, resets, ..Self::new(Arc::clone(&self.id)) }
    }

    /// Makes the group's timers run no later than `at`.
    pub(super) fn schedule_wakeup(&mut self, at: Duration) {
        if self.wake.is_none_or(|wakeup_at| at < wakeup_at) {
            self.wake = Some(at);
        }
    }

    /// Reserves a member id until `deadline`.
    pub(super) fn add_pending(&mut self, id: &Arc<str>, deadline: Duration) {
        if self.pending.insert(Arc::clone(id), deadline).is_none() {
            self.pending_bytes += MEMBER_BYTES + id.len();
        }
        self.schedule_wakeup(deadline);
    }

    /// Releases a reserved member id. Returns whether it was reserved.
    pub(super) fn remove_pending(&mut self, id: &str) -> bool {
        let was_pending = self.pending.remove(id).is_some();
        if was_pending {
            self.pending_bytes -= MEMBER_BYTES + id.len();
        }
        was_pending
    }

    /// Estimated memory of the reserved member ids.
    pub(super) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }
}
