//! The delivery state of one partition for one group, as offset ranges.
//!
//! ```text
//! Available ── acquire ──► Acquired ── accept ───────────────────────────────────► complete
//!     ▲                     │    └── reject, or last attempt ──► Archiving ── written ──┘
//!     └─ release, timeout ──┘
//! ```
//!
//! Complete corresponds to Kafka's Acknowledged and Archived states. Complete offsets take no
//! memory and do not count as in flight, so one slow record does not block the rest.
//!
//! The state is a list of runs. A run is a range of consecutive offsets in the same state.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use config::GroupSettings;
use wire::ErrorCode;

use super::{Cause, PendingRange, ShareError, Snapshot};
use crate::Offset;

const ALL_OFFSETS: Range<Offset> = 0..Offset::MAX;

/// The group settings that govern delivery.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// How long an acquired record stays locked.
    pub lock_duration: Duration,
    /// Delivery attempts per record.
    pub delivery_limit: i32,
    /// No new records are delivered while this many are in flight.
    pub max_in_flight: i64,
    /// Whether members may renew locks.
    pub allows_renewal: bool,
    /// Whether failed records go to a dead-letter topic instead of being discarded.
    pub has_dead_letter_topic: bool,
    /// Whether records of open and aborted transactions are hidden.
    pub is_read_committed: bool,
}

impl From<&GroupSettings> for Policy {
    fn from(group: &GroupSettings) -> Self {
        Self {
            lock_duration: Duration::from_millis(
                group.share_record_lock_duration_ms.unsigned_abs().into(),
            ),
            delivery_limit: group.share_delivery_count_limit,
            max_in_flight: group.share_partition_max_record_locks.into(),
            allows_renewal: group.share_renew_acknowledge_enable,
            has_dead_letter_topic: !group.dead_letter_topic.is_empty(),
            is_read_committed: group.share_isolation_level == "read_committed",
        }
    }
}

/// A member's acknowledgement type for an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckType {
    /// There is no record at the offset.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The record is still being processed (KIP-1222).
    Renew,
}

/// The acknowledgements of one request for one partition, ascending and disjoint.
#[derive(Debug, Default)]
pub struct Acknowledgements(Vec<(Range<Offset>, AckType)>);

impl Acknowledgements {
    /// Parses acknowledgement batches. Each has a first offset, a last offset, and either one type
    /// for the whole range or one type per offset.
    pub fn parse<'a>(
        batches: impl IntoIterator<Item = (Offset, Offset, &'a [i8])>,
        may_renew: bool,
    ) -> Result<Self, ShareError> {
        let (mut ranges, mut next) = (Vec::new(), 0);
        for (first, last, types) in batches {
            if first < next || last < first || last == Offset::MAX {
                return Err(ShareError::invalid(
                    "acknowledged offsets must ascend without overlap",
                ));
            }
            if types.len() != 1 && types.len() as i64 != last - first + 1 {
                return Err(ShareError::invalid(
                    "expected one acknowledge type, or one per offset",
                ));
            }
            next = first;
            for same_types in types.chunk_by(i8::eq) {
                let kind = match same_types[0] {
                    0 => AckType::Gap,
                    1 => AckType::Accept,
                    2 => AckType::Release,
                    3 => AckType::Reject,
                    4 if may_renew => AckType::Renew,
                    other => {
                        return Err(ShareError::invalid(format!(
                            "invalid acknowledge type {other}"
                        )));
                    }
                };
                if ranges.len() as i64 >= super::MAX_IN_FLIGHT {
                    return Err(ShareError::invalid(
                        "more acknowledgements than records in flight",
                    ));
                }
                let end = if types.len() == 1 { last + 1 } else { next + same_types.len() as i64 };
                ranges.push((next..end, kind));
                next = end;
            }
        }
        Ok(Self(ranges))
    }

    /// Whether nothing is acknowledged.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Record counts for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Accepted by a member.
    pub accepted: u64,
    /// Released by a member, or because its session ended.
    pub released: u64,
    /// Rejected by a member.
    pub rejected: u64,
    /// The lock timed out.
    pub expired: u64,
    /// Failed permanently in a group without a dead-letter topic.
    pub discarded: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Acquired {
        member: Arc<str>,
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
    /// [`SharePartition::close_member`].
    pub(super) close_grace_until: Option<Duration>,
}

impl Run {
    fn len(&self) -> u64 {
        self.offsets.end.abs_diff(self.offsets.start)
    }

    /// Whether this is the last run, which was never delivered.
    pub(super) fn is_open_ended(&self) -> bool {
        self.offsets.end == Offset::MAX
    }

    fn is_locked_by(&self, id: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *id)
    }

    fn locked_until(&self) -> Option<Duration> {
        if let State::Acquired { until, .. } = self.state { Some(until) } else { None }
    }

    fn release(&mut self, policy: &Policy, outcomes: &mut Outcomes) {
        if i32::from(self.deliveries) < policy.delivery_limit {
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
    /// The group's settings. A change applies to later calls.
    pub policy: Policy,
    /// The metric counts since the caller last reset them.
    pub outcomes: Outcomes,
}

impl SharePartition {
    /// Restores the state from a snapshot. No records are locked afterwards.
    pub fn restore(snapshot: &Snapshot, policy: Policy) -> Self {
        let runs = snapshot.0.iter().map(|it| Run {
            offsets: it.offsets.clone(),
            deliveries: it.deliveries,
            state: it.archiving.map_or(State::Available, State::Archiving),
            close_grace_until: None,
        });
        Self { runs: runs.collect(), policy, outcomes: Outcomes::default() }
    }

    /// Returns the state to persist. Acquiring records does not change it, so a broker failure uses
    /// up no delivery attempt.
    pub fn snapshot(&self) -> Snapshot {
        let mut ranges: Vec<PendingRange> = Vec::new();
        for run in &self.runs {
            let (deliveries, archiving) = match run.state {
                State::Acquired { .. } => (run.deliveries - 1, None),
                State::Archiving(cause) => (run.deliveries, Some(cause)),
                State::Available | State::Complete => (run.deliveries, None),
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
        Snapshot(ranges)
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
            AckType::Gap => run.state = State::Complete,
            AckType::Accept => {
                outcomes.accepted += run.len();
                run.state = State::Complete;
            }
            AckType::Release => {
                outcomes.released += run.len();
                run.release(&policy, outcomes);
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
        Ok(())
    }

    /// Releases the locks of a member whose connection was lost.
    pub fn release_member(&mut self, member: &str) {
        let policy = self.policy;
        self.update(&[(ALL_OFFSETS, ())], |run, (), outcomes| {
            if run.is_locked_by(member) {
                outcomes.released += run.len();
                run.release(&policy, outcomes);
            }
        });
    }

    /// Releases the locks of a member that closed its session.
    ///
    /// A closing client drops what its last fetch returned, so members that stop together would use
    /// up all attempts of a record that none of them processed. The last attempt is therefore not
    /// counted, but only for one lock duration: a record that makes its workers exit must still
    /// fail.
    pub fn close_member(&mut self, member: &str, now: Duration) {
        let policy = self.policy;
        self.update(&[(ALL_OFFSETS, ())], |run, (), outcomes| {
            if !run.is_locked_by(member) {
                return;
            }
            outcomes.released += run.len();
            if i32::from(run.deliveries) >= policy.delivery_limit
                && now < *run.close_grace_until.get_or_insert(now + policy.lock_duration)
            {
                run.deliveries -= 1;
                run.state = State::Available;
            } else {
                run.release(&policy, outcomes);
            }
        });
    }

    /// When the next lock expires.
    pub fn deadline(&self) -> Option<Duration> {
        self.runs.iter().filter_map(Run::locked_until).min()
    }

    /// Releases expired locks.
    pub fn expire(&mut self, now: Duration) {
        let policy = self.policy;
        self.update(&[(ALL_OFFSETS, ())], |run, (), outcomes| {
            if run.locked_until().is_some_and(|until| until <= now) {
                outcomes.expired += run.len();
                run.release(&policy, outcomes);
            }
        });
    }

    /// Skips available records that retention has deleted.
    pub fn skip_deleted(&mut self, log_start: Offset) {
        self.update(&[(0..log_start, ())], |run, (), _| {
            if run.state == State::Available {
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
                    Some(last)
                        if (
                            last.offsets.end,
                            last.deliveries,
                            &last.state,
                            last.close_grace_until,
                        ) == (
                            part.offsets.start,
                            part.deliveries,
                            &part.state,
                            part.close_grace_until,
                        ) =>
                    {
                        last.offsets.end = part.offsets.end;
                    }
                    _ => updated.push(part),
                }
            }
        }
        self.runs = updated;
    }
}
