//! The events and properties of the mirror workload, in which one cluster copies another.

use std::collections::{BTreeMap, BTreeSet};

use crate::checks::{Check, CheckResult, replicas_agree};
use crate::history::{Event, History, Partition, RecordId};

/// How a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The source's clients stop, and the mirror cuts over.
    CutOver,
    /// The source becomes unreachable, and the mirror fails over.
    Failover,
    /// The source loses records and carries on.
    SourceLoss,
}

/// A partition as consumers see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    /// All records, by offset.
    pub records: BTreeMap<i64, RecordId>,
    /// The records that a `read_committed` consumer gets.
    pub committed: BTreeMap<i64, RecordId>,
    /// The log start offset. It is above zero if a power loss took the first segment before any flush.
    pub start: i64,
    /// The high watermark.
    pub end: i64,
    /// The highest leader epoch of a record.
    pub record_epoch: i32,
    /// The epoch of the current leader.
    pub leader_epoch: i32,
}

/// Both sides of a partition at the end of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The partition.
    pub partition: Partition,
    /// Whether it is compacted.
    pub is_compacted: bool,
    /// How the run ended.
    pub ending: Ending,
    /// The source's log.
    pub source: Log,
    /// The mirror's log, with the records that were produced to it after the promotion.
    pub copy: Log,
    /// The offset after the copied records.
    pub copied_end: i64,
    /// Whether the mirror has stopped copying it.
    pub is_stopped: bool,
    /// Records that must be committed in the copy: those that the mirror had time to copy before a
    /// failover, and those that were acknowledged after the promotion.
    pub required: BTreeSet<RecordId>,
    /// The group's committed offset in the source.
    pub source_offset: Option<i64>,
    /// The group's committed offset in the copy.
    pub copy_offset: Option<i64>,
}

/// The number of the first producer that writes to the copy.
pub const FIRST_COPY_PRODUCER: u32 = 1 << 20;

/// The key of a record in a compacted topic. Records after a promotion never replace copied ones.
pub fn key_of(record: RecordId) -> u32 {
    (record.producer + record.sequence) % 7 + 7 * (record.producer / FIRST_COPY_PRODUCER)
}

/// All properties of mirrors. The run also fails if a promotion does not finish or a transaction
/// stays open.
pub const ALL: [Check; 7] = [
    Check { name: "copy_has_local_epochs", run: copy_has_local_epochs },
    Check { name: "copy_has_required_records", run: copy_has_required_records },
    Check { name: "copy_has_same_outcomes", run: copy_has_same_outcomes },
    Check { name: "copy_has_same_records", run: copy_has_same_records },
    Check { name: "copy_stops_at_divergence", run: copy_stops_at_divergence },
    Check { name: "group_resumes", run: group_resumes },
    Check { name: "replicas_agree", run: replicas_agree::check },
];

/// Evaluates `violation` for each partition for which `applies` holds.
fn check_each(
    history: &History,
    applies: impl Fn(&Comparison) -> bool,
    violation: impl Fn(&Comparison) -> Option<String>,
) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        if let Event::Mirrored(it) = event
            && applies(it)
        {
            let found = violation(it);
            result.expect(found.is_none(), || {
                format!("{}: {}", it.partition, found.unwrap_or_default())
            });
        }
    }
    result
}

impl Comparison {
    fn is_promoted(&self) -> bool {
        self.ending != Ending::SourceLoss
    }

    /// The first copied offset at which the two sides have different records.
    fn first_difference(&self) -> Option<i64> {
        let (source, copy) = (&self.source.records, &self.copy.records);
        let offsets = source
            .keys()
            .chain(copy.keys())
            .filter(|it| (self.source.start..self.copied_end).contains(*it));
        let differs = |offset: &&i64| match (source.get(offset), copy.get(offset)) {
            (Some(a), Some(b)) => a != b,
            _ => !self.is_compacted,
        };
        offsets.filter(differs).min().copied()
    }
}

/// Followers truncate by leader epoch, and Java consumers distrust metadata whose epoch is below that
/// of a record they have read.
fn copy_has_local_epochs(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        let (partition, epochs) = match event {
            Event::FirstMirrored { partition, epochs } => (partition, *epochs),
            Event::Mirrored(it) => {
                (&it.partition, Some((it.copy.record_epoch, it.copy.leader_epoch)))
            }
            _ => continue,
        };
        result.expect(epochs.is_some_and(|(record, leader)| record <= leader), || match epochs {
            Some((record, leader)) => {
                format!("{partition}: a record has epoch {record}, and the leader {leader}")
            }
            None => format!("{partition}: no new record was replicated"),
        });
    }
    result
}

fn copy_has_required_records(history: &History) -> CheckResult {
    check_each(
        history,
        |it| it.is_promoted() && !it.is_compacted,
        |it| {
            let committed = it.copy.committed.values().copied().collect();
            it.required.difference(&committed).next().map(|it| format!("{it} is not committed"))
        },
    )
}

/// The copy commits nothing that the source has not, and after a cut-over everything that it has.
fn copy_has_same_outcomes(history: &History) -> CheckResult {
    check_each(history, Comparison::is_promoted, |it| {
        let (source, copied) = (&it.source, it.copy.committed.range(..it.copied_end));
        let is_aborted =
            |offset| source.records.contains_key(offset) && !source.committed.contains_key(offset);
        if let Some((offset, _)) = copied.clone().find(|(offset, _)| is_aborted(*offset)) {
            return Some(format!("offset {offset} is committed only in the copy"));
        }
        let identify = |(offset, record): (&i64, &RecordId)| {
            (if it.is_compacted { key_of(*record).into() } else { *offset }, *record)
        };
        let latest: BTreeMap<i64, RecordId> = copied.map(identify).collect();
        (it.ending == Ending::CutOver && latest != source.committed.iter().map(identify).collect())
            .then(|| "the committed records differ".to_owned())
    })
}

fn copy_has_same_records(history: &History) -> CheckResult {
    check_each(history, Comparison::is_promoted, |it| {
        if it.ending == Ending::CutOver && it.copied_end != it.source.end {
            return Some(format!("{} of {} offsets were copied", it.copied_end, it.source.end));
        }
        it.first_difference().map(|offset| format!("the records at offset {offset} differ"))
    })
}

/// A partition stops if, and only if, the source has lost records that were copied.
fn copy_stops_at_divergence(history: &History) -> CheckResult {
    check_each(
        history,
        // Compaction can remove the evidence.
        |it| it.is_promoted() || !it.is_compacted,
        |it| match (it.first_difference(), it.is_stopped) {
            (Some(offset), false) => Some(format!("it differs from offset {offset} on, unnoticed")),
            // The two sides may differ only in transaction markers, which consumers do not get.
            (None, true) if it.is_promoted() => Some("it stopped without a cause".to_owned()),
            _ => None,
        },
    )
}

/// A group skips no record after a promotion, and repeats none after a cut-over.
fn group_resumes(history: &History) -> CheckResult {
    check_each(history, Comparison::is_promoted, |it| {
        let is_right = match it.ending {
            Ending::CutOver => it.copy_offset == it.source_offset,
            _ => it.copy_offset <= it.source_offset.min(Some(it.copied_end)),
        };
        (!is_right).then(|| {
            format!(
                "the group is at {:?}, and at {:?} in the source; the copy ends at {}",
                it.copy_offset, it.source_offset, it.copied_end
            )
        })
    })
}
