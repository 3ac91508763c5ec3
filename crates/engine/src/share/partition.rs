//! The delivery state of one partition for one group, as offset ranges.
//!
//! ```text
//! Available ── acquire ──► Acquired ── accept ───────────────────────────────────► complete
//!     ▲                     │    └── reject, or last attempt ──► Archiving ── written ──┘
//!     │              release, timeout
//!     └───── Waiting ◄──────┘
//! ```
//!
//! Complete corresponds to Kafka's Acknowledged and Archived states. Complete offsets take no
//! memory and do not count as in flight, so one slow record does not block the rest.
//!
//! `delivery` has the table of these transitions. The state is a list of runs. A run is a range of consecutive offsets in the same state.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use wire::ErrorCode;
use wire::queue::JobTotals;

use super::delay::Arrivals;
use super::delivery::{Fate, History};
use super::policy::end_of_wait;
use super::{
    AckType, Acknowledgements, Cause, Ending, Outcomes, PendingRange, Policy, ShareError, Snapshot,
};
use crate::Offset;

const ALL_OFFSETS: Range<Offset> = 0..Offset::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Acquired {
        member: Arc<str>,
        until: Duration,
    },
    /// In the backoff after an attempt.
    Waiting {
        until: Duration,
    },
    Archiving(Cause),
    /// Needs no further delivery. `update` removes such runs before it returns.
    Complete,
}

/// Consecutive offsets in the same state.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) offsets: Range<Offset>,
    pub(super) history: History,
    pub(super) state: State,
}

impl Run {
    pub(super) fn len(&self) -> u64 {
        self.offsets.end.abs_diff(self.offsets.start)
    }

    /// Whether this is the last run, which was never delivered.
    pub(super) fn is_open_ended(&self) -> bool {
        self.offsets.end == Offset::MAX
    }

    fn awaits_delivery(&self) -> bool {
        matches!(self.state, State::Available | State::Waiting { .. })
    }

    fn is_locked_by(&self, id: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *id)
    }

    fn deadline(&self) -> Option<Duration> {
        match self.state {
            State::Acquired { until, .. } | State::Waiting { until } => Some(until),
            State::Available | State::Archiving(_) | State::Complete => None,
        }
    }

    fn backoff(&self, policy: &Policy) -> Duration {
        policy.backoff_after(self.history.deliveries.into())
    }

    fn wait(&mut self, wait: Duration, now: Duration) {
        let until = end_of_wait(wait, now);
        self.state = until.map_or(State::Available, |until| State::Waiting { until });
    }

    fn continues_with(&self, next: &Self) -> bool {
        self.offsets.end == next.offsets.start
            && self.history == next.history
            && self.state == next.state
    }

    fn end_attempt(
        &mut self,
        ending: Ending,
        policy: &Policy,
        outcomes: &mut Outcomes,
        now: Duration,
    ) {
        debug_assert!(matches!(self.state, State::Acquired { .. }));
        match self.history.end_attempt(ending, policy) {
            Fate::Done => self.state = State::Complete,
            Fate::Retry(wait) => self.wait(wait, now),
            Fate::Failed(cause) if policy.has_dead_letter_topic => {
                self.state = State::Archiving(cause);
            }
            Fate::Failed(_) => {
                self.state = State::Complete;
                outcomes.discarded += self.len();
            }
        }
    }
}

/// The offsets of a partition that a group has not completed.
#[derive(Debug)]
pub struct SharePartition {
    pub(super) runs: Vec<Run>,
    pub(super) policy: Policy,
    pub(super) outcomes: Outcomes,
    pub(super) totals: JobTotals,
    pub(super) arrivals: Arrivals,
    /// Set while the first undelivered record is known to be younger than the delay.
    pub(super) delayed_until: Option<Duration>,
    /// When a worker last crashed with records of this partition.
    pub(super) crashed_at: Duration,
}

impl SharePartition {
    /// Restores the state from a snapshot. No records are locked afterwards. Backoffs are not
    /// stored and start anew, so a retry can be late but not early.
    pub fn restore(snapshot: &Snapshot, policy: Policy, now: Duration) -> Self {
        let runs = snapshot.ranges.iter().map(|it| {
            let mut run = Run {
                offsets: it.offsets.clone(),
                history: History { deliveries: it.deliveries, ..History::default() },
                state: it.archiving.map_or(State::Available, State::Archiving),
            };
            if it.deliveries > 0 && it.archiving.is_none() {
                run.wait(run.backoff(&policy), now);
            }
            run
        });
        Self {
            runs: runs.collect(),
            policy,
            outcomes: Outcomes::default(),
            totals: snapshot.totals,
            arrivals: Arrivals::default(),
            delayed_until: None,
            crashed_at: Duration::ZERO,
        }
    }

    /// The group's settings.
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// Applies changed settings. A lower backoff also shortens the waits that have begun.
    pub fn set_policy(&mut self, policy: Policy, now: Duration) {
        self.policy = policy;
        self.delayed_until = None;
        self.arrivals.limit_to(now);
        self.update(&[(ALL_OFFSETS, ())], |run, (), _| {
            if let State::Waiting { until } = run.state
                && end_of_wait(run.backoff(&policy), now) < Some(until)
            {
                run.wait(run.backoff(&policy), now);
            }
        });
    }

    /// Returns the state to persist. Acquiring records does not change it, so a broker failure uses
    /// up no delivery attempt.
    pub fn snapshot(&self) -> Snapshot {
        let mut ranges: Vec<PendingRange> = Vec::new();
        for run in &self.runs {
            let count = run.history.deliveries;
            let (deliveries, archiving) = match run.state {
                State::Acquired { .. } => (count - 1, None),
                State::Archiving(cause) => (count, Some(cause)),
                State::Available | State::Waiting { .. } | State::Complete => (count, None),
            };
            match ranges.last_mut() {
                Some(last)
                    if (last.offsets.end, last.deliveries, last.archiving)
                        == (run.offsets.start, deliveries, archiving) =>
                {
                    last.offsets.end = run.offsets.end;
                }
                _ => ranges.push(PendingRange {
                    offsets: run.offsets.clone(),
                    deliveries,
                    archiving,
                }),
            }
        }
        Snapshot { ranges, totals: self.totals }
    }

    /// Applies all acknowledgements, or none if the member does not hold one of the locks. As in
    /// Kafka, offsets below the start offset are ignored, so that a retry succeeds.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acks: &Acknowledgements,
        now: Duration,
    ) -> Result<(), ShareError> {
        let reject = |message: String| Err(ShareError::new(ErrorCode::InvalidRecordState, message));
        let policy = self.policy;
        let start = self.runs.first().map_or(0, |run| run.offsets.start);
        for (offsets, kind) in &acks.0 {
            let offsets = &(offsets.start.max(start)..offsets.end.max(start));
            if *kind == AckType::Renew && !policy.allows_renewal {
                return reject("share.renew.acknowledge.enable is false for this group".into());
            }
            let locked = self.overlapping(offsets).filter(|(_, run)| run.is_locked_by(member));
            let count: i64 = locked.map(|(part, _)| part.end - part.start).sum();
            if count != offsets.end - offsets.start && *kind != AckType::Gap {
                return reject(format!(
                    "this member does not hold the locks of offsets {} to {}; they may have expired",
                    offsets.start,
                    offsets.end - 1
                ));
            }
        }
        self.update(&acks.0, |run, kind, outcomes| match kind {
            _ if !run.is_locked_by(member) => {}
            // Only offsets with a record are locked, so the member has dropped one.
            AckType::Gap => {
                outcomes.discarded += run.len();
                run.state = State::Complete;
            }
            AckType::Accept => {
                outcomes.accepted += run.len();
                run.end_attempt(Ending::Accepted, &policy, outcomes, now);
            }
            AckType::Release => {
                outcomes.released += run.len();
                run.end_attempt(Ending::Released, &policy, outcomes, now);
            }
            AckType::Reject => {
                outcomes.rejected += run.len();
                run.end_attempt(Ending::Rejected, &policy, outcomes, now);
            }
            AckType::Renew => {
                if let State::Acquired { until, .. } = &mut run.state {
                    *until = now + policy.lock_duration;
                }
            }
        });
        Ok(())
    }

    /// Ends the attempts of a member whose session has ended.
    pub fn end_session(&mut self, member: &str, ending: Ending, now: Duration) {
        let policy = self.policy;
        let mut has_crashed = false;
        self.update(&[(ALL_OFFSETS, ())], |run, (), outcomes| {
            if run.is_locked_by(member) {
                outcomes.released += run.len();
                run.end_attempt(ending, &policy, outcomes, now);
                has_crashed |= run.history.is_crash(ending);
            }
        });
        if has_crashed {
            self.crashed_at = now;
        }
    }

    /// When the next lock, backoff or delay ends.
    pub fn deadline(&self) -> Option<Duration> {
        self.runs.iter().filter_map(Run::deadline).chain(self.delayed_until).min()
    }

    /// Whether a member holds a lock.
    pub fn has_locks(&self) -> bool {
        self.runs.iter().any(|it| matches!(it.state, State::Acquired { .. }))
    }

    /// Whether [`Self::restore`] would start a wait anew, even one that has already ended, or forget a crash.
    pub fn remembers_waits(&self) -> bool {
        let has_undelivered =
            self.runs.last().is_some_and(|it| it.offsets.start < self.arrivals.end());
        (!self.policy.backoff.is_zero() && self.in_flight() > 0)
            || (!self.policy.delay.is_zero() && has_undelivered)
            || self.runs.iter().any(|it| it.history.closes > 0 || it.history.has_crashed)
    }

    /// Ends the locks, backoffs and delay that are due.
    pub fn expire(&mut self, now: Duration) {
        let policy = self.policy;
        let mut has_crashed = false;
        self.delayed_until = self.delayed_until.filter(|until| *until > now);
        self.update(&[(ALL_OFFSETS, ())], |run, (), outcomes| match run.state {
            State::Acquired { until, .. } if until <= now => {
                outcomes.timed_out += run.len();
                has_crashed = true;
                run.end_attempt(Ending::Crashed, &policy, outcomes, now);
            }
            State::Waiting { until } if until <= now => run.state = State::Available,
            _ => {}
        });
        if has_crashed {
            self.crashed_at = now;
        }
        debug_assert!(self.deadline().is_none_or(|at| at > now));
    }

    /// Notes the high watermark, for the delivery delay.
    pub fn observe_end(&mut self, end: Offset, now: Duration) {
        self.arrivals.observe(end, self.policy.delay, now);
    }

    /// Whether [`Self::skip_deleted`] would skip a record.
    pub fn has_deleted(&self, log_start: Offset) -> bool {
        self.overlapping(&(0..log_start)).any(|(_, run)| run.awaits_delivery())
    }

    /// Counts the records that were deleted while they awaited delivery as expired.
    pub fn skip_deleted(&mut self, log_start: Offset) {
        self.update(&[(0..log_start, ())], |run, (), outcomes| {
            if run.awaits_delivery() {
                outcomes.expired += run.len();
                run.state = State::Complete;
            }
        });
    }

    /// The records that wait for the dead-letter topic.
    pub fn archiving(&self) -> impl Iterator<Item = PendingRange> {
        self.runs.iter().filter_map(|run| {
            let State::Archiving(cause) = run.state else { return None };
            Some(PendingRange {
                offsets: run.offsets.clone(),
                deliveries: run.history.deliveries,
                archiving: Some(cause),
            })
        })
    }

    /// Marks records as written to the dead-letter topic: the offsets below `end` in `ranges`,
    /// which came from [`Self::archiving`]. Returns their number.
    pub fn archived(&mut self, ranges: &[PendingRange], end: Offset) -> u64 {
        let count = self.complete_archiving(ranges, end);
        self.outcomes.dead_lettered += count;
        count
    }

    /// Counts some of the records that were just [`Self::archived`] as expired instead, because they
    /// were removed before they could be copied.
    pub fn lose_copies(&mut self, count: u64) {
        let count = count.min(self.outcomes.dead_lettered);
        self.outcomes.dead_lettered -= count;
        self.outcomes.expired += count;
    }

    /// Discards `ranges`, which came from [`Self::archiving`].
    pub fn discard(&mut self, ranges: &[PendingRange]) {
        self.outcomes.discarded += self.complete_archiving(ranges, Offset::MAX);
    }

    fn complete_archiving(&mut self, ranges: &[PendingRange], end: Offset) -> u64 {
        let ranges: Vec<_> =
            ranges.iter().map(|it| (it.offsets.start..it.offsets.end.min(end), ())).collect();
        let mut count = 0;
        self.update(&ranges, |run, (), _| {
            debug_assert!(matches!(run.state, State::Archiving(_)));
            count += run.len();
            run.state = State::Complete;
        });
        count
    }

    /// Returns the number of records that were delivered and are not complete.
    pub fn in_flight(&self) -> i64 {
        self.runs.iter().filter(|run| !run.is_open_ended()).map(|run| run.len() as i64).sum()
    }

    /// The heap size of this state and a snapshot of it.
    pub fn memory_bytes(&self) -> usize {
        self.runs.capacity() * (size_of::<Run>() + size_of::<PendingRange>())
            + self.arrivals.memory_bytes()
    }

    /// The runs that intersect `offsets`, each with the intersection.
    pub(super) fn overlapping(
        &self,
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, &Run)> + use<'_> {
        let Range { start, end } = *offsets;
        let first = self.runs.partition_point(|run| run.offsets.end <= start);
        let parts = self.runs[first..]
            .iter()
            .map(move |run| (run.offsets.start.max(start)..run.offsets.end.min(end), run));
        parts.take_while(|(part, _)| !part.is_empty())
    }

    /// Splits the runs at the bounds of the ascending `ranges`, changes the parts inside, and
    /// merges equal neighbours.
    pub(super) fn update<T: Copy>(
        &mut self,
        ranges: &[(Range<Offset>, T)],
        mut change: impl FnMut(&mut Run, T, &mut Outcomes),
    ) {
        let mut updated: Vec<Run> = Vec::with_capacity(self.runs.len() + 2);
        let mut ranges = ranges.iter().filter(|(range, _)| !range.is_empty()).peekable();
        for mut rest in std::mem::take(&mut self.runs) {
            while !rest.offsets.is_empty() {
                while ranges.next_if(|(range, _)| range.end <= rest.offsets.start).is_some() {}
                let (end, inside) = match ranges.peek() {
                    Some((range, value)) if range.start <= rest.offsets.start => {
                        (range.end, Some(*value))
                    }
                    Some((range, _)) => (range.start, None),
                    None => (Offset::MAX, None),
                };
                let mut part = rest.clone();
                part.offsets.end = end.min(rest.offsets.end);
                rest.offsets.start = part.offsets.end;
                if let Some(value) = inside {
                    change(&mut part, value, &mut self.outcomes);
                }
                match updated.last_mut() {
                    _ if part.state == State::Complete => {}
                    Some(last) if last.continues_with(&part) => last.offsets.end = part.offsets.end,
                    _ => updated.push(part),
                }
            }
        }
        self.runs = updated;
    }
}
