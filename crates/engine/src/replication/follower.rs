//! What a follower does with its leader's answer to a Fetch.
//!
//! A Fetch names the epoch of the follower's last record. If the leader's log is another one there, its
//! answer is the epoch and the offset up to which that may still agree, and the follower cuts and asks
//! again, until both have a common prefix (KIP-101, KIP-279). Nothing else makes it cut: its own watermark
//! least of all.

use std::time::Duration;

use wire::ErrorCode;

use crate::log::epochs::Epochs;
use crate::log::state::LogState;
use crate::{LeaderEpoch, Now, Offset};

/// Pauses after an answer that was no use: doubled each time, up to the longest. Who has just become the leader may
/// come to know that a moment later than we do, and nothing is committed until we have asked again.
const MIN_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// The answer for one partition, without its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionResponse {
    /// The error, or none.
    pub error: ErrorCode,
    /// The largest epoch of the leader that is at most the follower's last, and where it ends there.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// Where the leader's log begins; -1 if it does not say.
    pub log_start: Offset,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerAction {
    /// Ask again, after the pause.
    Retry,
    /// Append the records, if any; take over the leader's watermark as far as the own log reaches, and its
    /// log start.
    Append,
    /// Cut the end of the log, and ask again.
    Truncate {
        /// Where the log ends after it.
        to: Offset,
        /// Whether this takes away records that were committed: an unclean leader, or lost disks.
        loses_committed: bool,
    },
    /// Drop the whole log and begin an empty one: nothing of it is in the leader's.
    ResetLog {
        /// Where the leader's log begins.
        at: Offset,
        /// Whether this takes away records that were committed and that the leader has not outlived.
        loses_committed: bool,
    },
    /// What follows is in the bucket alone, as far as the leader is concerned: begin behind what is there.
    ResetToRemoteEnd,
}

impl FollowerAction {
    /// Checks that the step removes records only for a reason, and reports the loss of committed ones.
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

/// Follows one leader in one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FollowerState {
    leader_epoch: LeaderEpoch,
    backoff: Duration,
    next_fetch_at: Duration,
}

impl FollowerState {
    /// Follows from now on.
    pub fn new(leader_epoch: LeaderEpoch) -> Self {
        Self { leader_epoch, backoff: MIN_BACKOFF, next_fetch_at: Duration::ZERO }
    }

    /// The leader's epoch.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Whether it is time to ask.
    pub fn may_fetch(&self, now: Now) -> bool {
        now.tick >= self.next_fetch_at
    }

    /// The monotonic time from which on it is.
    pub fn next_fetch_at(&self) -> Duration {
        self.next_fetch_at
    }

    /// What was answered was no use, or could not be written.
    pub fn on_failure(&mut self, now: Now) {
        self.next_fetch_at = now.after(self.backoff);
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    /// What was answered is in the log: the next failure has nothing to do with those before.
    pub fn on_appended(&mut self) {
        self.backoff = MIN_BACKOFF;
    }

    /// Takes the answer to a Fetch from the end of `log`.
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

/// The leader's records of epochs up to `epoch` end at `end`.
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
        // That is no divergence: a leader that says so is not to be believed.
        FollowerAction::Retry
    } else if to >= log.start() {
        FollowerAction::Truncate { to, loses_committed: to < log.high_watermark() }
    } else {
        reset_log_at(leader_start, log.high_watermark() > log.start())
    }
}

/// The leader does not have the offset after the log's end.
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
