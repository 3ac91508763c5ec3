//! What is known of everything that matches a mirror. The status and the decision to cut over both
//! derive from it. Whatever has no entry has not been examined.

use std::collections::BTreeMap;
use std::time::Duration;

use error_report::ErrorReport;
use wire::mirror::{Drift, MirrorSpec, Problem, ProblemReason, StopReason};

use crate::{Offset, TopicPartition};

/// See the module documentation. All times are monotonic.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// The last complete pass over each area.
    pub passes: BTreeMap<Area, Pass>,
    /// The last reading of partitions and group offsets.
    pub progress: Option<Progress>,
}

/// What a mirror copies besides records and offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// Topics and their settings.
    Topics,
    GroupSettings,
    Acls,
    /// Subjects of the schema registry.
    Schemas,
    /// The groups that read mirrored topics, and do not match. They are only named.
    OtherGroups,
}

impl Area {
    /// Returns the areas that a mirror copies.
    pub fn of(spec: &MirrorSpec) -> impl Iterator<Item = Self> {
        let areas = [
            (Self::Topics, true),
            (Self::GroupSettings, !spec.groups.is_empty()),
            (Self::Acls, spec.acls),
            (Self::Schemas, spec.schema_registry.is_some()),
            (Self::OtherGroups, true),
        ];
        areas.into_iter().filter_map(|(area, is_copied)| is_copied.then_some(area))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Topics => "topic settings",
            Self::GroupSettings => "group settings",
            Self::Acls => "ACLs",
            Self::Schemas => "schemas",
            Self::OtherGroups => "other groups",
        }
    }
}

/// The result of copying one area.
#[derive(Clone, Debug, Default)]
pub struct Pass {
    /// When the source was first asked.
    pub started_at: Duration,
    /// Why `items` may be incomplete.
    pub gaps: Vec<Problem>,
    /// The problems of each item, by name. An item without any was copied.
    pub items: BTreeMap<String, Vec<Problem>>,
}

/// An offset in the source, and for how long it has had that value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watched {
    pub offset: Offset,
    /// When the first response with it arrived.
    pub since: Duration,
    /// Whether an earlier response had another value.
    pub has_changed: bool,
}

impl Watched {
    /// Takes the offset in a response that arrived at `now`.
    pub fn next(previous: Option<Self>, offset: Offset, now: Duration) -> Self {
        match previous {
            Some(previous) if previous.offset == offset => previous,
            _ => Self { offset, since: now, has_changed: previous.is_some() },
        }
    }
}

/// One reading of the source's groups, then of its partitions, and then of the copies.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// When the source was first asked.
    pub started_at: Duration,
    /// Why partitions or groups may be missing here.
    pub gaps: Vec<Problem>,
    /// The partitions of all topics that match or are mirrored, except the promoted ones.
    pub partitions: BTreeMap<TopicPartition, PartitionEvidence>,
    /// The groups that match, except those that were cut over.
    pub groups: BTreeMap<String, GroupEvidence>,
    /// A partition whose records the newest offsets wait for.
    pub awaited: Option<TopicPartition>,
}

/// Both sides of a partition.
#[derive(Clone, Debug)]
pub struct PartitionEvidence {
    /// The source's side.
    pub source: SourceLog,
    /// This cluster's side.
    pub copy: CopyLog,
}

/// A partition of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceLog {
    /// The source has confirmed that the topic does not exist.
    Deleted,
    /// It could not be read, for this cause.
    Unknown(ErrorReport),
    /// Its leader has responded.
    Read {
        start: Offset,
        /// The high watermark.
        end: Watched,
        /// The last stable offset. It is only read for a cut-over.
        last_stable: Option<Offset>,
    },
}

impl SourceLog {
    /// Returns the high watermark, if it was read.
    pub fn end(&self) -> Option<Watched> {
        if let Self::Read { end, .. } = self { Some(*end) } else { None }
    }
}

/// A partition of this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyLog {
    /// The mirror does not have it.
    NotMirrored,
    /// No leader has reported it.
    NoLeader,
    /// It is no longer copied.
    Stopped(StopReason),
    /// Its leader's report.
    Led(LedCopy),
}

/// What a leader knows of its copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LedCopy {
    /// The log start offset.
    pub start: Offset,
    pub high_watermark: Offset,
    /// The log end offset.
    pub end: Offset,
    /// Whether the log was found to match the source's.
    pub is_verified: bool,
    /// The error that the leader is retrying.
    pub error: Option<String>,
}

/// A group of the source.
#[derive(Clone, Debug, Default)]
pub struct GroupEvidence {
    /// Whether it has members there.
    pub has_members: bool,
    /// How many jobs after its positions a share group has finished.
    pub finished_jobs: i64,
    /// How far its own offsets on this cluster are from its positions.
    pub drift: Drift,
    /// Where it writes dead letters on this cluster.
    pub dead_letter_topic: Option<String>,
    /// Its offsets in mirrored partitions, or `None` if they could not be read.
    pub offsets: Option<BTreeMap<TopicPartition, OffsetEvidence>>,
    /// Why they were not read or stored.
    pub problem: Option<Problem>,
}

/// A group's offset in one partition.
#[derive(Clone, Copy, Debug)]
pub struct OffsetEvidence {
    /// The offset that the source reports.
    pub reported: Watched,
    /// The offset at which the group continues.
    pub position: Offset,
    /// The position that this cluster's coordinator has confirmed last.
    pub stored: Option<Offset>,
    /// Whether the source has yet to write dead letters for it.
    pub has_pending_dead_letters: bool,
}

impl PartitionEvidence {
    /// Returns what is wrong, without the partition's name.
    pub fn fault(&self) -> Option<Problem> {
        match (&self.source, &self.copy) {
            (_, CopyLog::Stopped(reason)) => {
                let cause = format!("{}: {}", reason.name(), reason.meaning());
                Some(Problem::new(ProblemReason::PartitionStopped, cause))
            }
            (SourceLog::Unknown(cause), _) => {
                Some(Problem::new(ProblemReason::SourceUnavailable, cause))
            }
            (_, CopyLog::Led(LedCopy { error: Some(error), .. })) => {
                Some(Problem::new(ProblemReason::PartitionFailing, error))
            }
            _ => None,
        }
    }
}

/// Lists the faults of partitions. Those with the same cause share an entry.
pub(super) fn partition_faults<'a>(
    partitions: impl Iterator<Item = (&'a TopicPartition, &'a PartitionEvidence)>,
) -> Vec<Problem> {
    let mut by_cause: BTreeMap<Problem, Vec<&TopicPartition>> = BTreeMap::new();
    for (name, evidence) in partitions {
        if let Some(fault) = evidence.fault() {
            by_cause.entry(fault).or_default().push(name);
        }
    }
    let describe =
        |(Problem { reason, message }, names): (Problem, Vec<&TopicPartition>)| match names.len()
            - 1
        {
            0 => Problem::new(reason, message.context(names[0])),
            others => Problem::new(
                reason,
                message.context(format_args!("{} and {others} more", names[0])),
            ),
        };
    by_cause.into_iter().map(describe).collect()
}

impl Inventory {
    /// Lists everything that is known to be wrong.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for pass in self.passes.values() {
            problems.extend(pass.gaps.iter().chain(pass.items.values().flatten()).cloned());
        }
        if let Some(progress) = &self.progress {
            problems.extend(progress.gaps.iter().cloned());
            problems.extend(partition_faults(progress.partitions.iter()));
            problems.extend(progress.groups.values().filter_map(|group| group.problem.clone()));
            for (id, group) in &progress.groups {
                let mut hazards = progress.hazards_of_group(id, group);
                // Workers nearly always have finished jobs behind a running one.
                hazards.retain(|it| it.reason != ProblemReason::JobsRepeat || !group.has_members);
                problems.extend(hazards);
            }
        }
        problems.extend(self.hazards_of_topics(|_| true));
        problems
    }

    /// Names what matches, and has neither been copied nor found to be wrong.
    pub fn unexamined(&self, spec: &MirrorSpec) -> Vec<String> {
        let missing = Area::of(spec).filter(|area| !self.passes.contains_key(area));
        let mut names: Vec<String> = missing.map(|area| area.name().to_owned()).collect();
        let Some(progress) = &self.progress else {
            names.push("partitions".to_owned());
            return names;
        };
        for (name, evidence) in &progress.partitions {
            let is_examined = match &evidence.copy {
                CopyLog::NotMirrored => self.is_refused(&name.topic),
                CopyLog::NoLeader => false,
                CopyLog::Stopped(_) => true,
                CopyLog::Led(copy) => copy.is_verified || evidence.source == SourceLog::Deleted,
            };
            if !is_examined {
                names.push(format!("topic {}", name.topic));
            }
        }
        for (id, group) in progress.groups.iter().filter(|(_, group)| group.problem.is_none()) {
            if group.offsets.iter().flat_map(BTreeMap::values).any(|offset| offset.stored.is_none())
            {
                names.push(format!("group {id}"));
            }
        }
        names.dedup();
        names
    }

    /// Whether the last pass over the topics found that this one cannot be mirrored.
    pub fn is_refused(&self, topic: &str) -> bool {
        self.has_problem(Area::Topics, topic, ProblemReason::TopicNotMirrored)
    }

    pub(super) fn has_problem(&self, area: Area, item: &str, reason: ProblemReason) -> bool {
        let problems = self.passes.get(&area).and_then(|pass| pass.items.get(item));
        problems.into_iter().flatten().any(|problem| problem.reason == reason)
    }
}
