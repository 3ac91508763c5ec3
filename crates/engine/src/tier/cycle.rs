//! Plans a cycle: one run of a leader's remote tasks for a partition, which commits at most one manifest.

use std::time::Duration;

/// How long a step of a compaction may wait for uploads. On a busy partition, one is always due.
const COMPACTION_DELAY_MAX: Duration = Duration::from_secs(10);

/// When a partition's periodic tasks are next due, by the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// Remote retention, and the deletion of obsolete objects.
    pub expiry_at: Duration,
    /// The scan for orphans.
    pub cleanup_at: Duration,
    /// The next step of a compaction or merge, or the check whether one is worthwhile.
    pub compaction_at: Duration,
}

/// What a cycle's plan depends on, besides the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CycleFacts {
    /// Whether a segment is due for upload.
    pub has_uploads: bool,
    /// Whether the topic is compacted, and the cleaner runs.
    pub is_compacted: bool,
    /// Whether the broker knows the time and the topic's retention.
    pub may_expire: bool,
}

/// A change that a cycle makes to the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CycleStep {
    /// Delete the objects that committed manifests have dropped.
    DeleteObsolete,
    /// Apply remote retention.
    Expire,
    /// Repair one damaged segment, if there is one.
    Repair,
    /// Upload the due segments.
    Upload,
    /// Compact or merge remote segments, if that is due and worthwhile.
    Compact,
}

/// The work of one cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CyclePlan {
    /// The steps before the commit, in order.
    pub steps: Vec<CycleStep>,
    /// Whether to scan for orphans after the commit.
    pub cleans_orphans: bool,
}

impl Schedule {
    /// Whether a periodic task needs a cycle. Merges wait for one that runs anyway.
    pub fn is_due(&self, now: Duration, is_compacted: bool) -> bool {
        now >= self.expiry_at
            || now >= self.cleanup_at
            || (is_compacted && now >= self.compaction_at)
    }

    /// Plans a cycle that starts now.
    pub fn plan(&self, now: Duration, facts: CycleFacts) -> CyclePlan {
        let mut steps = Vec::new();
        if now >= self.expiry_at {
            // It comes first, because what this cycle drops is needed until the commit.
            steps.push(CycleStep::DeleteObsolete);
            if facts.may_expire {
                steps.push(CycleStep::Expire);
            }
        }
        steps.push(CycleStep::Repair);
        let is_compaction_late =
            facts.is_compacted && now >= self.compaction_at.saturating_add(COMPACTION_DELAY_MAX);
        steps.push(match facts.has_uploads && !is_compaction_late {
            true => CycleStep::Upload,
            false => CycleStep::Compact,
        });
        CyclePlan { steps, cleans_orphans: now >= self.cleanup_at }
    }
}

#[cfg(test)]
mod tests {
    use super::CycleStep::{Compact, DeleteObsolete, Expire, Repair, Upload};
    use super::*;

    #[test]
    fn cycle_has_the_due_steps_and_uploads_delay_compaction_only_briefly() {
        let at = Duration::from_secs;
        let schedule = Schedule { expiry_at: at(30), cleanup_at: at(40), compaction_at: at(10) };
        let idle = CycleFacts { has_uploads: false, is_compacted: false, may_expire: true };
        let busy = CycleFacts { has_uploads: true, ..idle };
        let compacted = CycleFacts { is_compacted: true, ..busy };
        for (now, facts, steps, cleans_orphans) in [
            (0, idle, &[Repair, Compact][..], false),
            (25, busy, &[Repair, Upload], false),
            (19, compacted, &[Repair, Upload], false),
            (20, compacted, &[Repair, Compact], false),
            (30, busy, &[DeleteObsolete, Expire, Repair, Upload], false),
            (40, CycleFacts { may_expire: false, ..busy }, &[DeleteObsolete, Repair, Upload], true),
        ] {
            let expected = CyclePlan { steps: steps.to_vec(), cleans_orphans };
            assert_eq!(schedule.plan(at(now), facts), expected, "{now}: {facts:?}");
        }
        assert!(!schedule.is_due(at(29), false) && schedule.is_due(at(30), false));
        assert!(!schedule.is_due(at(9), true) && schedule.is_due(at(10), true));
    }
}
