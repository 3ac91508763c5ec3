//! Counts what a promotion would move, repeat or leave behind, although the mirror has no fault.

use std::collections::BTreeMap;

use error_report::hinted;
use wire::mirror::{Drift, Problem, ProblemReason};

use super::{Area, CopyLog, GroupEvidence, Inventory, PartitionEvidence, Progress, SourceLog};
use crate::Offset;

impl PartitionEvidence {
    /// Returns how many offsets from `first` on only the source has, because the copy starts later.
    fn removed_from(&self, first: Offset) -> i64 {
        match (&self.source, &self.copy) {
            (SourceLog::Read { start, .. }, CopyLog::Led(copy)) => {
                (copy.start - first.max(*start)).max(0)
            }
            _ => 0,
        }
    }
}

impl Progress {
    /// Returns what a promotion would do to a group.
    pub(super) fn hazards_of_group(&self, id: &str, group: &GroupEvidence) -> Vec<Problem> {
        let mut hazards = Vec::new();
        let offsets = group.offsets.iter().flatten();
        let unread = offsets.filter_map(|(name, offset)| {
            Some((name, self.partitions.get(name)?.removed_from(offset.position)))
        });
        let unread = Vec::from_iter(unread.filter(|(_, count)| *count > 0));
        if let Some((first, _)) = unread.first() {
            let count: i64 = unread.iter().map(|(_, count)| count).sum();
            let message = hinted(
                format!(
                    "group {id} would skip {count} record(s), as in {first}, which only the \
                     source has"
                ),
                "let it catch up or reset it there, or copy the partition again with `klamm \
                 mirror repair`",
            );
            hazards.push(Problem::new(ProblemReason::UnreadRecords, message));
        }
        if group.finished_jobs > 0 {
            let message = hinted(
                format!(
                    "queue {id} would repeat {} finished job(s), which follow an unfinished one",
                    group.finished_jobs
                ),
                "drain it in the source first",
            );
            hazards.push(Problem::new(ProblemReason::JobsRepeat, message));
        }
        if group.drift != Drift::default() {
            let Drift { behind, ahead } = group.drift;
            let message = hinted(
                format!(
                    "group {id} has its own offsets here, and would repeat {behind} and skip \
                     {ahead} record(s) compared with the source"
                ),
                "to get the source's, stop its consumers here and delete the group here",
            );
            hazards.push(Problem::new(ProblemReason::GroupMoves, message));
        }
        hazards
    }

    /// Returns the hazards of all groups, including those that an earlier reading has found.
    pub fn hazards_of_groups(&self) -> Vec<Problem> {
        let earlier = self.gaps.iter().filter(|it| it.reason.is_hazard()).cloned();
        let current = self.groups.iter().flat_map(|(id, group)| self.hazards_of_group(id, group));
        earlier.chain(current).collect()
    }
}

impl Inventory {
    /// Returns a hazard for each selected topic whose shorter retention has removed records. With equal retention,
    /// the two clusters delete at slightly different times. That is not a hazard.
    pub(super) fn hazards_of_topics(&self, is_selected: impl Fn(&str) -> bool) -> Vec<Problem> {
        let mut removed: BTreeMap<&str, i64> = BTreeMap::new();
        for (name, evidence) in self.progress.iter().flat_map(|it| &it.partitions) {
            *removed.entry(&name.topic).or_default() += evidence.removed_from(0);
        }
        removed.retain(|topic, count| {
            *count > 0
                && is_selected(topic)
                && self.has_problem(Area::Topics, topic, ProblemReason::ShorterRetention)
        });
        let describe = |(topic, count): (&str, i64)| {
            let message = hinted(
                format!("topic {topic} lacks {count} older record(s) of the source"),
                "to keep them, raise its retention here, and copy it again with `klamm mirror \
                 repair`",
            );
            Problem::new(ProblemReason::RecordsLeftBehind, message)
        };
        removed.into_iter().map(describe).collect()
    }
}
