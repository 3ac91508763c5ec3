//! How a follower handles its leader's Fetch response.
//!
//! A Fetch carries the epoch of the follower's last record. If the leader's log differs there, it
//! returns the epoch and offset up to which the logs may still agree. The follower truncates and
//! fetches again, until both logs share a prefix (KIP-101, KIP-279). Nothing else makes it
//! truncate, and in particular not its own high watermark.

use std::time::Duration;

use wire::ErrorCode;

use crate::log::epochs::Epochs;
use crate::log::state::LogState;
use crate::{LeaderEpoch, Now, Offset};

/// The backoff after an unusable response doubles from the minimum to the maximum. It starts short,
/// because a new leader may learn of its role slightly later than this follower, and nothing is
/// committed until the follower fetches again.
const MIN_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// One partition's part of a Fetch response, without its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionResponse {
    pub error: ErrorCode,
    /// If the logs diverge, the leader's largest epoch that is not newer than the follower's last,
    /// and its end offset on the leader.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The leader's log start offset, or -1 if the response has none.
    pub log_start: Offset,
}

/// What the follower must do after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerAction {
    /// Fetch again after the backoff.
    Retry,
    /// Append the records, if any. Adopt the leader's log start offset, and its high watermark up
    /// to the local log end.
    Append,
    /// Truncate the log and fetch again.
    Truncate {
        /// The new log end offset.
        to: Offset,
        /// Whether this removes committed records, which means an unclean election or lost disks.
        loses_committed: bool,
    },
    /// Delete the whole log and start an empty one, because the leader has none of its records.
    ResetLog {
        /// The leader's log start offset.
        at: Offset,
        /// Whether this removes committed records, other than those that the leader deleted by
        /// advancing its log start.
        loses_committed: bool,
    },
    /// The leader has the next records only in the bucket. Reset the log to the remote end offset.
    ResetToRemoteEnd,
}

impl FollowerAction {
    /// Asserts that the action removes records only for a valid reason, and reports any loss of
    /// committed ones.
    fn assert_safe(&self, response: &PartitionResponse, log: &LogState) {
        match *self {
            Self::Retry | Self::ResetToRemoteEnd => {}
            Self::Append => {
                assert!(response.diverging.is_none(), "a diverged log is not appended to");
            }
            Self::Truncate { to, loses_committed } => {
                assert!(
                    response.diverging.is_some_and(|(_, end)| to <= end),
                    "a truncation removes all records past the divergence"
                );
                assert!((log.start()..log.end()).contains(&to), "a truncation shortens the log");
                assert!(
                    loses_committed || to >= log.high_watermark(),
                    "the loss of committed records is reported"
                );
            }
            Self::ResetLog { at, loses_committed } => {
                assert!(
                    at >= 0 && at == response.log_start,
                    "a log restarts at the leader's start"
                );
                let has_committed = log.high_watermark().min(log.end()) > log.start().max(at);
                assert!(
                    loses_committed || !has_committed,
                    "the loss of committed records is reported"
                );
            }
        }
    }
}

/// A follower's fetch state for one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FollowerState {
    leader_epoch: LeaderEpoch,
    backoff: Duration,
    next_fetch_at: Duration,
}

impl FollowerState {
    /// Creates the state for a new leader epoch.
    pub fn new(leader_epoch: LeaderEpoch) -> Self {
        Self { leader_epoch, backoff: MIN_BACKOFF, next_fetch_at: Duration::ZERO }
    }

    /// Returns the leader epoch being followed.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Whether the backoff has elapsed.
    pub fn may_fetch(&self, now: Now) -> bool {
        now.tick >= self.next_fetch_at
    }

    /// Returns the monotonic time at which the backoff ends.
    pub fn next_fetch_at(&self) -> Duration {
        self.next_fetch_at
    }

    /// Backs off, because a response was unusable or could not be written.
    pub fn on_failure(&mut self, now: Now) {
        self.next_fetch_at = now.after(self.backoff);
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    /// Resets the backoff after a response was written to the log.
    pub fn on_appended(&mut self) {
        self.backoff = MIN_BACKOFF;
    }

    /// Decides how to handle the response to a Fetch from the end of `log`.
    pub fn on_response(
        &mut self,
        response: &PartitionResponse,
        log: &LogState,
        epochs: &Epochs,
        now: Now,
    ) -> FollowerAction {
        let action = match (response.error, response.diverging) {
            (ErrorCode::None, None) => FollowerAction::Append,
            (ErrorCode::None, Some((epoch, end))) if epoch.0 >= 0 && end >= 0 => {
                handle_divergence(epoch, end, response.log_start, log, epochs)
            }
            (ErrorCode::None | ErrorCode::OffsetOutOfRange, _) => {
                handle_out_of_range(response.log_start, log)
            }
            (ErrorCode::OffsetMovedToTieredStorage, _) => FollowerAction::ResetToRemoteEnd,
            _ => FollowerAction::Retry,
        };
        action.assert_safe(response, log);
        if action == FollowerAction::Retry {
            self.on_failure(now);
        }
        action
    }
}

/// Handles a divergence: the leader's records of epochs up to `epoch` end at `end`.
fn handle_divergence(
    epoch: LeaderEpoch,
    end: Offset,
    leader_start: Offset,
    log: &LogState,
    epochs: &Epochs,
) -> FollowerAction {
    let local_end = epochs.end_offset_for(epoch, log.end()).map_or(log.end(), |(_, end)| end);
    let to = local_end.min(end);
    if to >= log.end() {
        // The logs do not actually diverge, so ignore the response.
        FollowerAction::Retry
    } else if to <= leader_start && log.start() < leader_start {
        // The leader has deleted all that the logs may share. They may differ from an earlier offset than `to`,
        // which need not even be a batch boundary here.
        reset_log_at(leader_start, log.high_watermark() > to.max(log.start()))
    } else if to >= log.start() {
        FollowerAction::Truncate { to, loses_committed: to < log.high_watermark() }
    } else {
        reset_log_at(leader_start, log.high_watermark() > log.start())
    }
}

/// Handles a leader that does not have the offset at which the local log ends.
fn handle_out_of_range(leader_start: Offset, log: &LogState) -> FollowerAction {
    let is_empty = log.start() == log.end() && log.end() != leader_start;
    let is_below_leader_start = log.end() < leader_start;
    if is_empty || is_below_leader_start {
        reset_log_at(leader_start, false)
    } else {
        FollowerAction::Retry
    }
}

fn reset_log_at(at: Offset, loses_committed: bool) -> FollowerAction {
    if at >= 0 { FollowerAction::ResetLog { at, loses_committed } } else { FollowerAction::Retry }
}

#[cfg(test)]
#[path = "follower_test.rs"]
mod tests;
