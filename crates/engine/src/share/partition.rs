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
//! The state is a list of runs. A run is a range of consecutive offsets in the same state.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use wire::ErrorCode;
use wire::queue::JobTotals;

use super::delay::Arrivals;
use super::fetch_limit::{FetchLimit, FinishedFetch};
use super::{
    AckType, Acknowledgements, Cause, Outcomes, PendingRange, Policy, ShareError, Snapshot,
};
use crate::Offset;

const ALL_OFFSETS: Range<Offset> = 0..Offset::MAX;
/// Longer than the restart delay of a crashing pod.
const UNTRIED_WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// How a member's session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// Its connection was lost.
    Lost,
    /// The member closed it.
    Closed,
    /// The member closed it because of a fault of its own, without trying its records.
    Untried,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Acquired {
        member: Arc<str>,
        until: Duration,
        /// How many records the fetch had acquired, including these.
        fetched: i64,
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
    pub(super) deliveries: i16,
    pub(super) state: State,
    /// Until this time, closing a session does not count as the final delivery attempt. See
    /// [`Self::close`].
    pub(super) close_grace_until: Option<Duration>,
    /// How often these records were given back untried since their last attempt.
    untried: u8,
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

    fn back_off(&mut self, policy: &Policy, now: Duration) {
        let until = policy.retry_at(self.deliveries, now);
        self.state = until.map_or(State::Available, |until| State::Waiting { until });
    }

    /// Takes back an attempt. If that recurs, the member's first record may be what stops it, so that one
    /// waits ever longer, until a restarted worker reaches the others.
    fn give_back(&mut self, is_first: bool, policy: &Policy, now: Duration) {
        self.deliveries -= 1;
        self.back_off(policy, now);
        if !is_first {
            return;
        }
        if let Some(exponent) = self.untried.checked_sub(1) {
            let wait =
                Duration::from_secs(4u64.saturating_pow(exponent.into())).min(UNTRIED_WAIT_MAX);
            self.state = State::Waiting { until: self.deadline().unwrap_or(now).max(now + wait) };
        }
        self.untried = self.untried.saturating_add(1);
    }

    fn continues_with(&self, next: &Self) -> bool {
        self.offsets.end == next.offsets.start
            && self.deliveries == next.deliveries
            && self.state == next.state
            && self.close_grace_until == next.close_grace_until
            && self.untried == next.untried
    }

    fn release(&mut self, policy: &Policy, outcomes: &mut Outcomes, now: Duration) {
        self.untried = 0;
        if i32::from(self.deliveries) < policy.delivery_limit {
            self.back_off(policy, now);
        } else {
            self.archive(Cause::DeliveryLimit, policy, outcomes);
        }
    }

    /// Releases the records of a member that closed its session. They do not wait, or every
    /// deployment would delay some.
    ///
    /// A closing client drops what its last fetch returned, so members that stop together would use
    /// up all attempts of a record that none of them processed. The last attempt is therefore not
    /// counted, but only for one lock duration: a record that makes its workers exit must still
    /// fail.
    fn close(&mut self, policy: &Policy, outcomes: &mut Outcomes, now: Duration) {
        if i32::from(self.deliveries) < policy.delivery_limit {
            self.state = State::Available;
        } else if now < *self.close_grace_until.get_or_insert(now + policy.lock_duration) {
            self.deliveries -= 1;
            self.state = State::Available;
        } else {
            self.archive(Cause::DeliveryLimit, policy, outcomes);
        }
    }

    fn archive(&mut self, cause: Cause, policy: &Policy, outcomes: &mut Outcomes) {
        if policy.has_dead_letter_topic {
            self.state = State::Archiving(cause);
        } else {
            self.state = State::Complete;
            outcomes.discarded += self.len();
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
    pub(super) fetch_limit: FetchLimit,
}

impl SharePartition {
    /// Restores the state from a snapshot. No records are locked afterwards. Backoffs are not
    /// stored and start anew, so a retry can be late but not early.
    pub fn restore(snapshot: &Snapshot, policy: Policy, now: Duration) -> Self {
        let runs = snapshot.ranges.iter().map(|it| {
            let mut run = Run {
                offsets: it.offsets.clone(),
                deliveries: it.deliveries,
                state: it.archiving.map_or(State::Available, State::Archiving),
                close_grace_until: None,
                untried: 0,
            };
            if it.deliveries > 0 && it.archiving.is_none() {
                run.back_off(&policy, now);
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
            fetch_limit: FetchLimit::NONE,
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
                && policy.retry_at(run.deliveries, now) < Some(until)
            {
                run.back_off(&policy, now);
            }
        });
    }

    /// Returns the state to persist. Acquiring records does not change it, so a broker failure uses
    /// up no delivery attempt.
    pub fn snapshot(&self) -> Snapshot {
        let mut ranges: Vec<PendingRange> = Vec::new();
        for run in &self.runs {
            let (deliveries, archiving) = match run.state {
                State::Acquired { .. } => (run.deliveries - 1, None),
                State::Archiving(cause) => (run.deliveries, Some(cause)),
                State::Available | State::Waiting { .. } | State::Complete => {
                    (run.deliveries, None)
                }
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
        let mut finished = FinishedFetch { records: 0, elapsed: Duration::ZERO };
        self.update(&acks.0, |run, kind, outcomes| match kind {
            _ if !run.is_locked_by(member) => {}
            // Only offsets with a record are locked, so the member has dropped one.
            AckType::Gap => {
                outcomes.discarded += run.len();
                run.state = State::Complete;
            }
            AckType::Accept => {
                if let State::Acquired { until, fetched, .. } = run.state
                    && fetched > finished.records
                {
                    finished = FinishedFetch {
                        records: fetched,
                        elapsed: (now + policy.lock_duration).saturating_sub(until),
                    };
                }
                outcomes.accepted += run.len();
                run.state = State::Complete;
            }
            AckType::Release => {
                outcomes.released += run.len();
                run.release(&policy, outcomes, now);
            }
            AckType::Reject => {
                outcomes.rejected += run.len();
                run.archive(Cause::Rejected, &policy, outcomes);
            }
            AckType::Renew => {
                if let State::Acquired { until, .. } = &mut run.state {
                    *until = now + policy.lock_duration;
                }
            }
        });
        if 2 * finished.records > self.fetch_limit.records
            && !self.runs.iter().any(|it| it.is_locked_by(member))
        {
            self.fetch_limit.grow(&finished, policy.lock_duration, now);
        }
        Ok(())
    }

    /// Releases the locks of a member whose session has ended.
    pub fn end_session(&mut self, member: &str, end: SessionEnd, now: Duration) {
        let policy = self.policy;
        let first = self.runs.iter().find(|run| run.is_locked_by(member));
        let second = first.map_or(0, |run| run.offsets.start + 1);
        self.update(
            &[(0..second, true), (second..Offset::MAX, false)],
            |run, is_first, outcomes| {
                if !run.is_locked_by(member) {
                    return;
                }
                outcomes.released += run.len();
                match end {
                    SessionEnd::Lost => run.release(&policy, outcomes, now),
                    SessionEnd::Closed => run.close(&policy, outcomes, now),
                    SessionEnd::Untried => run.give_back(is_first, &policy, now),
                }
            },
        );
    }

    /// When the next lock, backoff or delay ends.
    pub fn deadline(&self) -> Option<Duration> {
        self.runs.iter().filter_map(Run::deadline).chain(self.delayed_until).min()
    }

    /// Whether a member holds a lock.
    pub fn has_locks(&self) -> bool {
        self.runs.iter().any(|it| matches!(it.state, State::Acquired { .. }))
    }

    /// Whether [`Self::restore`] would start a wait anew, even one that has already ended.
    pub fn remembers_waits(&self) -> bool {
        let has_undelivered =
            self.runs.last().is_some_and(|it| it.offsets.start < self.arrivals.end());
        (!self.policy.backoff.is_zero() && self.in_flight() > 0)
            || (!self.policy.delay.is_zero() && has_undelivered)
            || self.runs.iter().any(|it| it.untried > 0)
    }

    /// Ends the locks, backoffs and delay that are due.
    pub fn expire(&mut self, now: Duration) {
        let policy = self.policy;
        self.shrink_fetches(now);
        self.delayed_until = self.delayed_until.filter(|until| *until > now);
        self.update(&[(ALL_OFFSETS, ())], |run, (), outcomes| match run.state {
            State::Acquired { until, .. } if until <= now => {
                outcomes.timed_out += run.len();
                run.release(&policy, outcomes, now);
            }
            State::Waiting { until } if until <= now => run.state = State::Available,
            _ => {}
        });
        debug_assert!(self.fetch_limit.records > 0 && self.deadline().is_none_or(|at| at > now));
    }

    /// Lowers the fetch limit if a lock is due. Each log read of a fetch has its own deadline, so all
    /// locks of that member count.
    fn shrink_fetches(&mut self, now: Duration) {
        let locks = self.runs.iter().filter_map(|run| match &run.state {
            State::Acquired { member, until, fetched } => {
                Some((member, *until, *fetched, run.deliveries > 1))
            }
            _ => None,
        });
        let Some((late, .., is_retry)) = locks.clone().find(|(_, until, ..)| *until <= now) else {
            return;
        };
        let sizes = locks.filter(|(member, ..)| *member == late).map(|(_, _, fetched, _)| fetched);
        self.fetch_limit.shrink(sizes.fold(0, i64::max), is_retry, now);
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
                deliveries: run.deliveries,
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
