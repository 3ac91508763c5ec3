//! Decides whether to cut over. It cannot be undone, so anything without evidence means waiting, and so does
//! a hazard that was not accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use error_report::{ErrorReport, ToReport, hinted};
use wire::mirror::{MirrorSpec, Problem, ProblemReason};

use super::inventory::partition_faults;
use super::{
    Area, CopyLog, GroupEvidence, Inventory, NameKind, PartitionEvidence, Progress, Selection,
    SourceLog, Watched,
};
use crate::{Offset, TopicPartition};

/// How long the source must not change.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// What is to be cut over.
#[derive(Clone, Copy, Debug)]
pub struct CutOverScope<'a> {
    /// The mirror's definition.
    pub spec: &'a MirrorSpec,
    /// The chosen topics and groups, or `None` for all.
    pub part: Option<&'a Selection>,
    /// The hazards that do not hold it up.
    pub accepted: &'a [ProblemReason],
    /// The topics that were cut over earlier.
    pub promoted_topics: &'a [&'a str],
    /// The groups that were cut over earlier, or whose topics were.
    pub moved_groups: &'a [&'a str],
}

impl CutOverScope<'_> {
    fn has_topic(&self, name: &str) -> bool {
        self.part.is_none_or(|part| part.has_topic(name))
    }

    fn has_group(&self, id: &str) -> bool {
        self.part.is_none_or(|part| part.has_group(id))
    }

    /// Whether the group is chosen, or may read a chosen topic.
    fn affects(&self, id: &str, group: &GroupEvidence) -> bool {
        let offsets = group.offsets.as_ref();
        self.has_group(id)
            || offsets.is_none_or(|offsets| offsets.keys().any(|name| self.has_topic(&name.topic)))
    }
}

/// The result of [`decide_cut_over`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every reason to wait. There is at least one.
    Wait(Vec<Problem>),
    /// Nothing is missing.
    Promote {
        /// Where each partition ends, in both clusters.
        ends: BTreeMap<TopicPartition, Offset>,
        /// The chosen groups.
        groups: BTreeSet<String>,
        /// The groups that read only chosen topics.
        released_groups: BTreeSet<String>,
    },
}

/// See the module documentation.
pub fn decide_cut_over(inventory: &Inventory, scope: &CutOverScope<'_>) -> Verdict {
    let Some(progress) = &inventory.progress else {
        return Verdict::Wait(vec![catching_up("the source has not been read yet")]);
    };
    let mut review = Review {
        progress,
        scope,
        obstacles: progress.gaps.clone(),
        last_change: Duration::ZERO,
        last_discovery: Duration::ZERO,
    };
    review.check_part();
    let partitions = || progress.partitions.iter().filter(|(name, _)| scope.has_topic(&name.topic));
    review.obstacles.extend(partition_faults(partitions()));
    let mut ends = BTreeMap::new();
    for (name, evidence) in partitions().filter(|(_, evidence)| evidence.fault().is_none()) {
        match review.check_partition(name, evidence) {
            Ok(end) => drop(ends.insert(name.clone(), end)),
            Err(obstacle) => review.obstacles.push(obstacle),
        }
    }
    for (id, group) in progress.groups.iter().filter(|(id, it)| scope.affects(id, it)) {
        if let Err(obstacle) = review.check_group(id, group) {
            review.obstacles.push(obstacle);
        }
        review.obstacles.extend(progress.hazards_of_group(id, group));
    }
    review.obstacles.extend(inventory.hazards_of_topics(|name| scope.has_topic(name)));
    for area in Area::of(scope.spec) {
        review.check_pass(inventory, area);
    }
    let (notices, mut obstacles): (Vec<_>, Vec<_>) =
        review.obstacles.into_iter().partition(|problem| problem.reason.is_notice());
    // The counts are final only once nothing else changes.
    if obstacles.is_empty() {
        let hazards = notices.iter().filter(|it| it.reason.is_hazard());
        obstacles
            .extend(hazards.filter(|it| !scope.accepted.contains(&it.reason)).map(not_accepted));
    }
    if !obstacles.is_empty() {
        return Verdict::Wait(obstacles);
    }
    assert_eq!(ends.len(), partitions().count(), "every partition has an end or an obstacle");
    let known =
        progress.groups.keys().map(String::as_str).chain(scope.moved_groups.iter().copied());
    let released = progress.groups.iter().filter(|(_, group)| {
        group
            .offsets
            .as_ref()
            .is_some_and(|offsets| offsets.keys().all(|name| scope.has_topic(&name.topic)))
    });
    Verdict::Promote {
        ends,
        groups: known.filter(|id| scope.has_group(id)).map(str::to_owned).collect(),
        released_groups: released.map(|(id, _)| id.clone()).collect(),
    }
}

fn catching_up(message: impl ToReport) -> Problem {
    Problem::new(ProblemReason::CatchingUp, message)
}

fn not_accepted(hazard: &Problem) -> Problem {
    let Problem { reason, message } = hazard;
    Problem::new(ProblemReason::NotAccepted, message.clone().context(reason.name()))
}

fn in_use(message: ErrorReport) -> Problem {
    Problem::new(ProblemReason::SourceInUse, message)
}

/// What is known of an offset during the last [`QUIET_PERIOD`].
enum Activity {
    Quiet,
    Changed,
    NotWatched,
}

struct Review<'a> {
    progress: &'a Progress,
    scope: &'a CutOverScope<'a>,
    obstacles: Vec<Problem>,
    /// When a client was last seen to use the source.
    last_change: Duration,
    /// That time, or when a partition or offset was last seen for the first time.
    last_discovery: Duration,
}

impl Review<'_> {
    fn check_part(&mut self) {
        let Some(part) = self.scope.part else { return };
        let mut topics: Vec<&str> =
            self.progress.partitions.keys().map(|name| &*name.topic).collect();
        topics.dedup();
        topics.extend(self.scope.promoted_topics);
        let mut groups: Vec<&str> = self.progress.groups.keys().map(String::as_str).collect();
        groups.extend(self.scope.moved_groups);
        for (kind, names, reason) in [
            (NameKind::Topic, topics, ProblemReason::TopicNotMirrored),
            (NameKind::Group, groups, ProblemReason::GroupsNotCopied),
        ] {
            // A dot may be meant as a wildcard.
            let mut unmatched = part.literal_names(kind);
            unmatched.retain(|name| !name.contains('.') && !names.contains(&name.as_str()));
            unmatched.extend(part.unmatched(kind, &names).into_iter().map(str::to_owned));
            for pattern in unmatched {
                let message = format!("the mirror has no {kind} that matches {pattern}");
                self.obstacles.push(Problem::new(reason, message));
            }
        }
    }

    fn activity(&mut self, watched: Watched) -> Activity {
        self.last_discovery = self.last_discovery.max(watched.since);
        if watched.has_changed {
            self.last_change = self.last_change.max(watched.since);
        }
        if watched.since + QUIET_PERIOD <= self.progress.started_at {
            Activity::Quiet
        } else if watched.has_changed {
            Activity::Changed
        } else {
            Activity::NotWatched
        }
    }

    /// Returns the partition's final end.
    fn check_partition(
        &mut self,
        name: &TopicPartition,
        evidence: &PartitionEvidence,
    ) -> Result<Offset, Problem> {
        let copy = match &evidence.copy {
            CopyLog::Led(copy) => copy,
            CopyLog::NotMirrored => {
                return Err(catching_up(format_args!("{name} is not mirrored yet")));
            }
            CopyLog::NoLeader => {
                return Err(catching_up(format_args!("{name} has no leader on this cluster yet")));
            }
            CopyLog::Stopped(_) => unreachable!("a stop is a fault"),
        };
        let (end, last_stable) = match evidence.source {
            SourceLog::Read { end, last_stable, .. } => (end, last_stable),
            SourceLog::Deleted if copy.high_watermark == copy.end => return Ok(copy.end),
            SourceLog::Deleted => {
                return Err(catching_up(format_args!("{name} is still being replicated")));
            }
            SourceLog::Unknown(_) => unreachable!("an unread source is a fault"),
        };
        match self.activity(end) {
            Activity::Quiet => {}
            Activity::Changed => {
                return Err(in_use(hinted(
                    format!("{name} is still written to in the source"),
                    "stop its producers",
                )));
            }
            Activity::NotWatched => {
                return Err(catching_up("the source has not been watched long enough"));
            }
        }
        let end = end.offset;
        match last_stable {
            None => Err(catching_up(format_args!("{name} may have an open transaction"))),
            Some(last_stable) if last_stable != end => Err(in_use(hinted(
                format!("{name} has an open transaction in the source"),
                "wait for it to end or time out",
            ))),
            Some(_) if copy.high_watermark != end || copy.end != end => {
                Err(catching_up(format_args!(
                    "{name} ends at offset {} here and at {end} in the source",
                    copy.high_watermark
                )))
            }
            Some(_) if !copy.is_verified => {
                Err(catching_up(format_args!("{name} is being compared with the source")))
            }
            Some(_) => Ok(end),
        }
    }

    fn check_group(&mut self, id: &str, group: &GroupEvidence) -> Result<(), Problem> {
        if let Some(problem) = group.problem.as_ref().filter(|problem| !problem.reason.is_notice())
        {
            return Err(problem.clone());
        }
        let Some(offsets) = &group.offsets else {
            return Err(catching_up(format_args!("the offsets of group {id} have not been read")));
        };
        self.check_dead_letter_topic(id, group)?;
        let still_reading = || {
            in_use(hinted(
                format!("group {id} is still reading in the source"),
                "stop its consumers; Kafka Streams stays in its group for 45 seconds after that",
            ))
        };
        let is_chosen = self.scope.has_group(id);
        for (name, offset) in offsets {
            let is_final = self.scope.has_topic(&name.topic);
            if !is_chosen && !is_final {
                continue;
            }
            match self.activity(offset.reported) {
                Activity::Quiet => {}
                Activity::Changed => return Err(still_reading()),
                Activity::NotWatched => {
                    return Err(catching_up("the source has not been watched long enough"));
                }
            }
            let source = self.progress.partitions.get(name).map(|evidence| &evidence.source);
            let Some(SourceLog::Read { end, .. }) = source else {
                return Err(catching_up(format_args!(
                    "the end of {name}, which group {id} reads, is not known"
                )));
            };
            // A topic that stays in the source can get more records.
            if group.has_members && (offset.position < end.offset || !is_final) {
                return Err(still_reading());
            }
            if offset.has_pending_dead_letters {
                return Err(in_use(hinted(
                    format!("group {id} has dead letters that the source has not written"),
                    "check its dead-letter topic there",
                )));
            }
            if offset.stored != Some(offset.position.min(end.offset)) {
                return Err(catching_up(match &self.progress.awaited {
                    Some(name) => {
                        format!("the offsets of group {id} wait for the records of {name}")
                    }
                    None => format!("the offsets of group {id} are being copied"),
                }));
            }
        }
        Ok(())
    }

    fn check_dead_letter_topic(&self, id: &str, group: &GroupEvidence) -> Result<(), Problem> {
        let stays_read_only = |topic: &&str| {
            !self.scope.has_topic(topic)
                && self.progress.partitions.contains_key(&TopicPartition::new(*topic, 0))
        };
        let Some(topic) = group.dead_letter_topic.as_deref().filter(stays_read_only) else {
            return Ok(());
        };
        let message = hinted(
            format!("the dead-letter topic {topic} of group {id} would stay read-only"),
            "cut it over too, or give the group another one here",
        );
        Err(Problem::new(ProblemReason::GroupsNotCopied, message))
    }

    /// A client may have changed a setting or registered a schema just before its last write, so the
    /// pass must be later than that.
    fn check_pass(&mut self, inventory: &Inventory, area: Area) {
        let pending =
            catching_up(format_args!("the {} are being compared with the source", area.name()));
        let Some(pass) = inventory.passes.get(&area) else { return self.obstacles.push(pending) };
        // A pass over a large registry takes minutes, and does not depend on the topics.
        let required = if area == Area::Schemas { self.last_change } else { self.last_discovery };
        let lacks_topic = |name: &TopicPartition| {
            self.scope.has_topic(&name.topic) && !pass.items.contains_key(&*name.topic)
        };
        if pass.started_at < required
            || (area == Area::Topics && self.progress.partitions.keys().any(lacks_topic))
        {
            self.obstacles.push(pending);
        }
        self.obstacles.extend(pass.gaps.iter().cloned());
        for (name, problems) in &pass.items {
            let is_relevant = match area {
                Area::Topics => self.scope.has_topic(name),
                Area::GroupSettings => match self.progress.groups.get(name) {
                    Some(group) => self.scope.affects(name, group),
                    None => self.scope.has_group(name),
                },
                Area::Acls | Area::Schemas | Area::OtherGroups => true,
            };
            if is_relevant {
                self.obstacles.extend(problems.iter().cloned());
            }
        }
    }
}

#[cfg(test)]
#[path = "verdict_test.rs"]
mod tests;
