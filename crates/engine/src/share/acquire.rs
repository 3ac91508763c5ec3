//! Acquires (locks) records for a member of a share group during a ShareFetch. Only batch headers
//! are read, unless compaction has removed records from a batch.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use wire::Records;
use wire::record::scan::scan;
use wire::record::{Batch, Batches};
use wire::share_fetch::response::AcquiredRecords;

use super::partition::State;
use super::{FetchSize, SharePartition};
use crate::log::compact::AbortedTransactions;
use crate::{Now, Offset};

/// The hard limit on in-flight records per share partition, which bounds the size of a snapshot.
/// Unlike the group's own limit, it is not exceeded to finish a batch.
pub const MAX_IN_FLIGHT: i64 = 20_000;

/// How often the age of a delayed batch is checked again, because the wall clock may be corrected.
const DELAY_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The result of one log read.
pub struct LogSlice {
    /// The offset at which the read started.
    pub from: Offset,
    /// The batches that were read, each complete.
    pub records: Records,
    /// The aborted transactions, whose records are not delivered.
    pub aborted: AbortedTransactions,
}

/// The remaining limits of a fetch, shared by all its partitions.
#[derive(Clone, Debug)]
pub struct AcquireLimits {
    /// The member that gets the locks.
    pub member: Arc<str>,
    /// How many more records may be acquired.
    pub records: i64,
    /// How many more bytes of batches may be returned. The first batch of a response may exceed
    /// this.
    pub bytes: usize,
    /// Whether `records` is an exact limit (KIP-1206). Otherwise it may be exceeded to finish a
    /// batch.
    pub is_strict: bool,
    /// The member's fetch size, which is never exceeded.
    pub size: FetchSize,
    /// How many records the fetch has acquired.
    pub acquired: i64,
}

impl AcquireLimits {
    /// How many more records the response is to have.
    pub fn wanted(&self) -> i64 {
        self.records.min(self.size.records() - self.acquired)
    }

    /// Whether the response is full.
    pub fn is_met(&self) -> bool {
        self.wanted() <= 0 || (self.acquired > 0 && self.bytes == 0)
    }
}

/// The records that a fetch acquired in one partition.
#[derive(Debug, Default)]
pub struct Acquired {
    /// The batches that contain the records.
    pub records: Records,
    /// The locked offsets.
    pub ranges: Vec<AcquiredRecords>,
}

impl Acquired {
    /// The number of records.
    pub fn count(&self) -> u64 {
        self.ranges.iter().map(|it| it.last_offset.abs_diff(it.first_offset) + 1).sum()
    }

    fn add_batches(&mut self, chunk: &Bytes, bytes: Range<usize>) {
        if !bytes.is_empty() {
            self.records.push(chunk.slice(bytes));
        }
    }

    fn push(&mut self, offsets: &Range<Offset>, delivery_count: i16) {
        let (first_offset, last_offset) = (offsets.start, offsets.end - 1);
        match self.ranges.last_mut() {
            Some(last)
                if (last.last_offset + 1, last.delivery_count)
                    == (first_offset, delivery_count) =>
            {
                last.last_offset = last_offset;
            }
            _ => self.ranges.push(AcquiredRecords {
                first_offset,
                last_offset,
                delivery_count,
                ..Default::default()
            }),
        }
    }
}

#[derive(Clone, Copy)]
enum Action {
    Lock,
    /// The offsets hold a transaction marker or aborted records, or never held jobs of this queue.
    Skip,
    /// Compaction has removed the records.
    Expire,
}

/// The offset ranges that one call of `acquire` will lock or skip.
struct Plan {
    actions: Vec<(Range<Offset>, Action)>,
    /// The first offset that has not been considered.
    next: Offset,
    in_flight: i64,
    /// The remaining delay of the batch at which the plan stopped.
    delayed_for: Option<Duration>,
}

impl Plan {
    fn skip_to(&mut self, offset: Offset, action: Action) {
        if offset > self.next {
            self.actions.push((self.next..offset, action));
            self.next = offset;
        }
    }
}

impl SharePartition {
    /// Returns the first range of available offsets at or after `from`. It may extend past the log
    /// end.
    pub fn next_available(&self, from: Offset) -> Option<Range<Offset>> {
        let (mut offsets, run) = self
            .overlapping(&(from..Offset::MAX))
            .find(|(_, run)| run.state == State::Available)?;
        if self.policy.is_paused || (run.is_open_ended() && self.delayed_until.is_some()) {
            return None;
        }
        if run.is_open_ended() {
            offsets.end =
                offsets.start.saturating_add(self.policy.max_in_flight - self.in_flight());
        }
        Some(offsets).filter(|it| !it.is_empty())
    }

    /// Locks available records of `slice` and adds them to `out`. Transaction markers, aborted
    /// records and offset gaps are marked complete. Returns the next offset to read, or `None` if a
    /// limit was reached.
    pub fn acquire(
        &mut self,
        slice: &LogSlice,
        limits: &mut AcquireLimits,
        out: &mut Acquired,
        now: Now,
    ) -> Option<Offset> {
        if self.policy.is_paused {
            return None;
        }
        limits.size.follow_crash(self.crashed_at, now.tick);
        let mut plan = Plan {
            actions: Vec::new(),
            next: slice.from,
            in_flight: self.in_flight(),
            delayed_for: None,
        };
        let mut present = Vec::new();
        let mut continues = true;
        for chunk in slice.records.chunks() {
            // The byte range of the consecutive batches that will be added to the response.
            let mut sent = 0..0;
            for batch in Batches::new(chunk).flatten() {
                let (header, acquired) = (batch.header(), limits.acquired);
                let fits = limits.wanted() > 0 && (acquired == 0 || header.size <= limits.bytes);
                // A marker that is left behind would count as a job.
                continues &= fits || header.is_control();
                if !continues {
                    break;
                }
                present.clear();
                let predates_reset = (0..self.totals.reset_at_ms).contains(&header.max_timestamp);
                let gaps = if predates_reset { Action::Skip } else { Action::Expire };
                plan.skip_to(header.base_offset, gaps);
                if header.is_control() || slice.aborted.contains(header) {
                    plan.skip_to(header.next_offset(), Action::Skip);
                } else {
                    record_offsets(&batch, &mut present);
                }
                let delay = self.arrivals.remaining(header, self.policy.delay, now);
                continues = self.plan_batch(&present, gaps, delay, limits, &mut plan);
                if continues {
                    plan.skip_to(header.next_offset(), gaps);
                }
                if limits.acquired > acquired {
                    limits.bytes = limits.bytes.saturating_sub(header.size);
                } else {
                    out.add_batches(chunk, sent.clone());
                    sent.start = sent.end + header.size;
                }
                sent.end += header.size;
            }
            out.add_batches(chunk, sent);
        }
        if let Some(delay) = plan.delayed_for {
            self.delayed_until = Some(now.tick + delay.min(DELAY_CHECK_INTERVAL));
        }
        let history_end = self.totals.history_end;
        let lock_deadline = now.tick + self.policy.lock_duration;
        self.update(&plan.actions, |run, action, outcomes| match action {
            _ if run.state != State::Available => {}
            Action::Skip => run.state = State::Complete,
            Action::Expire => {
                let first_job = history_end.clamp(run.offsets.start, run.offsets.end);
                outcomes.expired += run.offsets.end.abs_diff(first_job);
                run.state = State::Complete;
            }
            Action::Lock => {
                run.history.deliveries = run.history.deliveries.saturating_add(1);
                run.state =
                    State::Acquired { member: Arc::clone(&limits.member), until: lock_deadline };
                out.push(&run.offsets, run.history.deliveries);
            }
        });
        (continues && !limits.is_met()).then_some(plan.next)
    }

    /// Plans the locks for one batch, which has records at the offsets `present` and is due after
    /// `delay`. Returns whether all its available records were taken.
    fn plan_batch(
        &self,
        present: &[Range<Offset>],
        gaps: Action,
        delay: Duration,
        limits: &mut AcquireLimits,
        plan: &mut Plan,
    ) -> bool {
        let may_exceed = !limits.is_strict && plan.in_flight < self.policy.max_in_flight;
        let max_in_flight = if may_exceed { MAX_IN_FLIGHT } else { self.policy.max_in_flight };
        for offsets in present {
            plan.skip_to(offsets.start, gaps);
            let runs = self.overlapping(&(plan.next..offsets.end));
            for (part, run) in runs.filter(|(_, run)| run.state == State::Available) {
                if run.is_open_ended() && !delay.is_zero() {
                    plan.delayed_for = Some(delay);
                    return false;
                }
                let is_alone = run.history.is_delivered_alone(&self.policy);
                let mut count = match (is_alone, limits.is_strict) {
                    (true, _) => i64::from(limits.acquired == 0),
                    (false, true) => limits.records.min(part.end - part.start),
                    (false, false) => part.end - part.start,
                };
                count = count.min(limits.size.records() - limits.acquired);
                if run.is_open_ended() {
                    count = count.min(max_in_flight - plan.in_flight).max(0);
                    plan.in_flight += count;
                }
                if count > 0 {
                    plan.actions.push((part.start..part.start + count, Action::Lock));
                    limits.records = if is_alone { 0 } else { limits.records - count };
                    limits.acquired += count;
                }
                if is_alone || part.start + count < part.end {
                    return false;
                }
            }
            plan.next = plan.next.max(offsets.end);
        }
        true
    }
}

/// Lists the offsets at which a batch has records.
pub(super) fn record_offsets(batch: &Batch<'_>, out: &mut Vec<Range<Offset>>) {
    let header = batch.header();
    let all = header.base_offset..header.next_offset();
    if header.record_count == 0 {
        return;
    }
    if i64::from(header.record_count) < all.end - all.start {
        let scanned = scan(batch, |record| match out.last_mut() {
            Some(last) if last.end == record.offset => last.end += 1,
            _ => out.push(record.offset..record.offset + 1),
        });
        if scanned.is_ok() {
            return;
        }
        // If the batch cannot be parsed, assume a record at every offset, so that none is skipped.
        out.clear();
    }
    out.push(all);
}
