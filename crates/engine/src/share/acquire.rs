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

use super::SharePartition;
use super::partition::State;
use crate::Offset;
use crate::log::compact::AbortedTransactions;

/// The hard limit on in-flight records per share partition, which bounds the size of a snapshot.
/// Unlike the group's own limit, it is not exceeded to finish a batch.
pub const MAX_IN_FLIGHT: i64 = 20_000;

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
    /// Whether the fetch has acquired anything.
    pub has_records: bool,
}

impl AcquireLimits {
    /// Whether the response is full.
    pub fn is_met(&self) -> bool {
        self.records <= 0 || (self.has_records && self.bytes == 0)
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
    /// There is no record to deliver.
    Skip,
}

/// The offset ranges that one call of `acquire` will lock or skip.
struct Plan {
    actions: Vec<(Range<Offset>, Action)>,
    /// The first offset that has not been considered.
    next: Offset,
    in_flight: i64,
}

impl Plan {
    fn skip_to(&mut self, offset: Offset) {
        if offset > self.next {
            self.actions.push((self.next..offset, Action::Skip));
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
        now: Duration,
    ) -> Option<Offset> {
        let mut plan = Plan { actions: Vec::new(), next: slice.from, in_flight: self.in_flight() };
        let mut present = Vec::new();
        let mut continues = true;
        for chunk in slice.records.chunks() {
            // The byte range of the consecutive batches that will be added to the response.
            let mut sent = 0..0;
            for batch in Batches::new(chunk).flatten() {
                let (header, remaining_records) = (batch.header(), limits.records);
                continues &=
                    remaining_records > 0 && (!limits.has_records || header.size <= limits.bytes);
                if !continues {
                    break;
                }
                present.clear();
                if !header.is_control() && !slice.aborted.contains(header) {
                    record_offsets(&batch, &mut present);
                }
                continues = self.plan_batch(&present, limits, &mut plan);
                if continues {
                    plan.skip_to(header.next_offset());
                }
                if limits.records < remaining_records {
                    limits.bytes = limits.bytes.saturating_sub(header.size);
                } else {
                    out.add_batches(chunk, sent.clone());
                    sent.start = sent.end + header.size;
                }
                sent.end += header.size;
            }
            out.add_batches(chunk, sent);
        }
        let lock_deadline = now + self.policy.lock_duration;
        self.update(&plan.actions, |run, action, _| match action {
            _ if run.state != State::Available => {}
            Action::Skip => run.state = State::Complete,
            Action::Lock => {
                run.deliveries = run.deliveries.saturating_add(1);
                run.state =
                    State::Acquired { member: Arc::clone(&limits.member), until: lock_deadline };
                out.push(&run.offsets, run.deliveries);
            }
        });
        (continues && !limits.is_met()).then_some(plan.next)
    }

    /// Plans the locks for one batch, which has records at the offsets `present`. Returns whether
    /// all its available records were taken.
    fn plan_batch(
        &self,
        present: &[Range<Offset>],
        limits: &mut AcquireLimits,
        plan: &mut Plan,
    ) -> bool {
        let may_exceed = !limits.is_strict && plan.in_flight < self.policy.max_in_flight;
        let max_in_flight = if may_exceed { MAX_IN_FLIGHT } else { self.policy.max_in_flight };
        for offsets in present {
            plan.skip_to(offsets.start);
            let runs = self.overlapping(&(plan.next..offsets.end));
            for (part, run) in runs.filter(|(_, run)| run.state == State::Available) {
                // A record on its final delivery attempt is delivered alone. If it crashes the
                // consumer, no other record then loses an attempt.
                let is_last = i32::from(run.deliveries) + 1 >= self.policy.delivery_limit;
                let mut count = match (is_last, limits.is_strict) {
                    (true, _) => i64::from(!limits.has_records),
                    (false, true) => limits.records.min(part.end - part.start),
                    (false, false) => part.end - part.start,
                };
                if run.is_open_ended() {
                    count = count.min(max_in_flight - plan.in_flight).max(0);
                    plan.in_flight += count;
                }
                if count > 0 {
                    plan.actions.push((part.start..part.start + count, Action::Lock));
                    limits.records = if is_last { 0 } else { limits.records - count };
                    limits.has_records = true;
                }
                if is_last || part.start + count < part.end {
                    return false;
                }
            }
            plan.next = plan.next.max(offsets.end);
        }
        true
    }
}

/// Lists the offsets at which a batch has records.
fn record_offsets(batch: &Batch<'_>, out: &mut Vec<Range<Offset>>) {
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
