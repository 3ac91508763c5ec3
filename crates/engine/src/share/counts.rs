//! Counts the records of a share partition by state and by outcome.

use std::time::Duration;

use wire::queue::{JobCounts, JobTotals, Losses};

use super::SharePartition;
use super::partition::State;
use crate::Offset;

/// What has happened to records since the last [`SharePartition::take_outcomes`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Accepted by a member.
    pub accepted: u64,
    /// Released by a member, or because its session ended.
    pub released: u64,
    /// Rejected by a member.
    pub rejected: u64,
    /// The lock timed out.
    pub timed_out: u64,
    /// Written to the dead-letter topic.
    pub dead_lettered: u64,
    /// Failed permanently without a dead letter.
    pub discarded: u64,
    /// Removed from the log before they were complete.
    pub expired: u64,
}

/// The offsets of a log that decide whether an undelivered record is due.
#[derive(Clone, Copy, Debug)]
pub struct LogBounds {
    /// The end of the records whose append time is at least the delay ago.
    pub aged: Offset,
    pub last_stable: Offset,
    /// The high watermark.
    pub end: Offset,
}

impl SharePartition {
    /// Adds the recent outcomes to the totals, and returns them. Must follow each change, so that
    /// a snapshot counts exactly the records that it no longer lists.
    pub fn take_outcomes(&mut self, wall_ms: i64) -> Outcomes {
        let outcomes = std::mem::take(&mut self.outcomes);
        let losses =
            |count: u64| Losses { count: count as i64, last_at_ms: (count > 0).then_some(wall_ms) };
        self.totals.add(JobTotals {
            accepted: outcomes.accepted as i64,
            dead_lettered: outcomes.dead_lettered as i64,
            discarded: losses(outcomes.discarded),
            expired: losses(outcomes.expired),
            ..JobTotals::default()
        });
        outcomes
    }

    /// Counts the records by state.
    pub fn count(&self, log: LogBounds, now: Duration) -> JobCounts {
        let policy = &self.policy;
        let mut due_end = if policy.is_read_committed { log.last_stable } else { log.end };
        if !policy.delay.is_zero() {
            due_end = due_end.min(log.aged.max(self.arrivals.due_end(policy.delay, now)));
        }
        let totals = JobTotals { history_end: 0, reset_at_ms: 0, ..self.totals };
        let mut counts = JobCounts { totals, ..JobCounts::default() };
        for (offsets, run) in self.overlapping(&(0..log.end)) {
            let count = offsets.end - offsets.start;
            match run.state {
                State::Available if run.is_open_ended() => {
                    let due = (due_end - offsets.start).clamp(0, count);
                    counts.ready += due;
                    counts.delayed += count - due;
                    counts.is_held_up = due > 0
                        && counts.retrying > counts.running
                        && self.in_flight() >= policy.max_in_flight;
                }
                State::Available => counts.ready += count,
                State::Waiting { .. } => counts.retrying += count,
                State::Acquired { .. } => counts.running += count,
                State::Archiving(_) => counts.archiving += count,
                State::Complete => unreachable!("complete runs are removed"),
            }
        }
        if policy.is_paused {
            counts.paused = std::mem::take(&mut counts.ready);
        }
        counts
    }
}
