//! Copies the offsets of the source's groups to their coordinators on this cluster.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use broker_coordinators::coordinator::group_partition;
use client::admin::{Operation, ResourceType};
use client::mirror_source::{GroupOffsets, ListedGroup, MirrorSource, explain};
use engine::metadata::{CONSUMER_OFFSETS, Resource};
use engine::mirror::{
    Area, CopyLog, Dependency, GroupEvidence, HeldOffsets, NameKind, OffsetEvidence, Pass,
    Progress, SourceLog, Watched,
};
use engine::{BrokerId, Offset, TopicPartition};
use error_report::{ToReport, hinted};
use futures_util::future::join_all;
use wire::mirror::{Drift, Problem, ProblemReason};
use wire::ownership::{Change, ObjectKind};
use wire::sync_mirror::request::{ImportedGroup, ImportedOffset};
use wire::{ErrorCode, Str, SyncMirrorRequest, Tag};

use super::Supervisor;
use super::partitions::{Reports, SourceLogs};
use crate::lock;
use crate::source::error_name;

/// How long the copies get to reach the ends that were just read, before the offsets wait a whole round.
const CATCH_UP_WAIT: Duration = Duration::from_millis(100);
/// The lag of another mirror from which the status says that offsets wait for it.
const SIBLING_LAG_REPORTED_MS: i64 = 10_000;

/// The source's matching groups.
pub(super) struct GroupReading {
    asked_ms: i64,
    /// Why groups may be missing.
    pub(super) gaps: Vec<Problem>,
    groups: BTreeMap<String, (ListedGroup, GroupOffsets)>,
}

/// Where a group continues in a partition.
#[derive(Clone)]
struct Position {
    offset: Offset,
    metadata: Str,
}

#[derive(Default)]
struct Positions {
    asked_ms: i64,
    received_ms: i64,
    by_group: BTreeMap<String, BTreeMap<TopicPartition, Position>>,
}

/// What is known of a group from earlier rounds.
#[derive(Default)]
struct GroupState {
    is_share: bool,
    watched: BTreeMap<TopicPartition, Watched>,
    /// What its coordinator has confirmed.
    stored: BTreeMap<TopicPartition, Position>,
    /// How far its own offsets were from the source's then.
    drift: Drift,
    /// The result of the last attempt.
    problem: Option<Problem>,
}

/// What one round leaves for the next.
#[derive(Default)]
pub(super) struct OffsetState {
    held: HeldOffsets<Rc<Positions>>,
    groups: BTreeMap<String, GroupState>,
}

/// A request for one group, and what is stored if it succeeds.
struct Import {
    group: ImportedGroup,
    positions: Vec<(TopicPartition, Position)>,
}

fn not_copied(group: &str, cause: impl ToReport) -> Problem {
    Problem::new(
        ProblemReason::GroupsNotCopied,
        cause.to_report().context(format_args!("group {group}")),
    )
}

fn waiting_for(reason: ProblemReason, name: impl std::fmt::Display) -> Problem {
    let message = format!(
        "all offsets wait for {name}, which may have records that were written before them"
    );
    Problem::new(reason, message)
}

impl Supervisor {
    pub(super) async fn read_groups(&self, source: &MirrorSource) -> GroupReading {
        let asked_ms = self.node.now().wall_ms;
        let mut listing = source.list_groups().await;
        let named = self.selection.literal_names(NameKind::Group).into_iter().map(|id| (id, false));
        for (id, is_share) in lock(&self.status).known_groups.clone().into_iter().chain(named) {
            listing.groups.entry(id).or_insert(ListedGroup { is_share, ..ListedGroup::default() });
        }
        listing.groups.retain(|id, _| {
            self.selection.has_group(id) && !self.mirror.history.moved_groups.contains(id)
        });
        let offsets = source.read_offsets(&listing.groups).await;
        let groups = listing.groups.into_iter().zip(offsets.into_values()).map(
            async |((id, mut listed), mut offsets)| {
                if self.is_cutting_over()
                    && offsets.as_ref().is_ok_and(|offsets| !offsets.is_empty())
                {
                    match Box::pin(source.has_members(&id, &listed)).await {
                        Ok(has_members) => listed.has_members = Some(has_members),
                        Err(error) => offsets = Err(error),
                    }
                }
                (id, (listed, offsets))
            },
        );
        let gaps =
            listing.errors.iter().map(|error| Problem::new(ProblemReason::GroupsNotCopied, error));
        GroupReading {
            asked_ms,
            gaps: gaps.collect(),
            groups: join_all(groups).await.into_iter().collect(),
        }
    }

    /// Stores the newest offsets whose dependencies are copied, and adds the groups to `progress`.
    /// `earlier` has the source's ends from before `reading`.
    pub(super) async fn copy_offsets(
        &self,
        reading: GroupReading,
        earlier: &SourceLogs,
        reports: &Reports,
        state: &mut OffsetState,
        progress: &mut Progress,
    ) {
        let latest = Rc::new(self.record_reading(reading, earlier, state, progress));
        let mut dependencies = self.dependencies(progress, reports);
        state.held.push(Rc::clone(&latest), &dependencies);
        let sibling = self.slowest_sibling();
        let is_covered = |offsets: &Rc<Positions>| {
            sibling.as_ref().is_none_or(|it| it.complete_as_of_ms > offsets.received_ms)
        };
        let mut released = state.held.release(&dependencies, is_covered);
        let mut later_reports = None;
        if !latest.by_group.is_empty() && state.held.awaited(&dependencies).is_some() {
            self.node.world.clock.sleep(CATCH_UP_WAIT).await;
            let reports = later_reports.insert(self.poll_leaders(&self.topic_ids(), None).await);
            dependencies = self.dependencies(progress, reports);
            released = state.held.release(&dependencies, is_covered).or(released);
        }
        let reports = later_reports.as_ref().unwrap_or(reports);
        let imports = latest.by_group.keys().map(|id| {
            self.plan_import(id, &latest, released.as_deref(), reports, &state.groups[id])
        });
        let imports = imports.filter(|import| !import.group.offsets.is_empty()).collect();
        self.store_offsets(imports, state).await;

        let awaited =
            if latest.by_group.is_empty() { None } else { state.held.awaited(&dependencies) };
        progress.awaited = awaited.cloned();
        let blockage = match (awaited, sibling) {
            (Some(name), _) if progress.partitions[name].fault().is_some() => {
                Some(waiting_for(ProblemReason::GroupsNotCopied, name))
            }
            (_, Some(it))
                if latest.received_ms - it.complete_as_of_ms > SIBLING_LAG_REPORTED_MS =>
            {
                Some(waiting_for(ProblemReason::CatchingUp, format_args!("mirror {}", it.name)))
            }
            _ => None,
        };
        for (id, evidence) in &mut progress.groups {
            let Some(offsets) = &mut evidence.offsets else { continue };
            let group = &state.groups[id];
            evidence.drift = group.drift;
            evidence.problem = blockage.clone().or_else(|| group.problem.clone());
            for (name, offset) in offsets {
                offset.stored = group.stored.get(name).map(|stored| stored.offset);
            }
        }
        let mut problems = progress
            .gaps
            .iter()
            .chain(progress.groups.values().filter_map(|group| group.problem.as_ref()));
        let is_complete = problems.all(|problem| problem.reason.is_notice());
        let mut status = lock(&self.status);
        status.group_count = latest.by_group.len();
        status.known_groups =
            state.groups.iter().map(|(id, group)| (id.clone(), group.is_share)).collect();
        if let Some(released) = released
            && is_complete
        {
            status.groups_as_of_ms = Some(released.asked_ms);
        }
    }

    fn record_reading(
        &self,
        reading: GroupReading,
        earlier: &SourceLogs,
        state: &mut OffsetState,
        progress: &mut Progress,
    ) -> Positions {
        let now = self.node.now().tick;
        let mut latest = Positions {
            asked_ms: reading.asked_ms,
            received_ms: self.node.now().wall_ms,
            ..Positions::default()
        };
        let mut previous = std::mem::take(&mut state.groups);
        progress.gaps.extend(reading.gaps);
        for (id, (listed, offsets)) in reading.groups {
            let mut group = GroupState {
                is_share: listed.is_share,
                ..previous.remove(&id).unwrap_or_default()
            };
            let mut evidence = GroupEvidence {
                has_members: listed.has_members == Some(true),
                dead_letter_topic: if listed.is_share { self.dead_letter_topic(&id) } else { None },
                ..Default::default()
            };
            evidence.problem = offsets.as_ref().err().map(|error| not_copied(&id, explain(error)));
            for (partition, source) in offsets.into_iter().flatten() {
                let name = TopicPartition::new(partition.topic, partition.partition);
                let Some((name, sides)) = progress.partitions.get_key_value(&name) else {
                    continue;
                };
                if sides.source == SourceLog::Deleted
                    || sides.copy == CopyLog::Stopped(wire::mirror::StopReason::SourceRecreated)
                {
                    continue;
                }
                let reported = Watched::next(group.watched.get(name).copied(), source.offset, now);
                group.watched.insert(name.clone(), reported);
                let earlier_end = earlier.get(name).and_then(SourceLog::end).map(|end| end.offset);
                let offset = source.position(earlier_end);
                if let (Some(end), Some(lag)) = (earlier_end, source.lag) {
                    evidence.finished_jobs += (end - offset - lag).max(0);
                }
                let has_pending_dead_letters = source.has_pending_dead_letters;
                let found = OffsetEvidence {
                    reported,
                    position: offset,
                    stored: None,
                    has_pending_dead_letters,
                };
                evidence.offsets.get_or_insert_default().insert(name.clone(), found);
                let position = Position { offset, metadata: source.metadata.into() };
                latest.by_group.entry(id.clone()).or_default().insert(name.clone(), position);
            }
            if evidence.offsets.is_some() || evidence.problem.is_some() {
                state.groups.insert(id.clone(), group);
                progress.groups.insert(id, evidence);
            }
        }
        latest
    }

    /// Names the groups that read the topics to be promoted, and do not match. A source may hide them or be unable
    /// to list them, which holds nothing up.
    pub(super) async fn find_other_groups(&self, source: &MirrorSource) {
        let mut pass = Pass { started_at: self.node.now().tick, ..Pass::default() };
        let mut listing = source.list_groups().await;
        if !listing.errors.is_empty() {
            // What was known before stays.
            pass.items = lock(&self.status)
                .inventory
                .passes
                .get(&Area::OtherGroups)
                .map(|it| it.items.clone())
                .unwrap_or_default();
        }
        listing
            .groups
            .retain(|id, _| self.mirror.spec.groups.is_empty() || !self.selection.has_group(id));
        let is_chosen = |topic: &str| self.part.as_ref().is_none_or(|it| it.has_topic(topic));
        for (id, offsets) in source.read_offsets(&listing.groups).await {
            let mut offsets = offsets.unwrap_or_default();
            offsets.retain(|name, _| self.should_copy(&name.topic) && is_chosen(&name.topic));
            let Some(first) = offsets.keys().next() else { continue };
            let message = hinted(
                format!(
                    "group {id} would start anew in {} partition(s), as in {first}",
                    offsets.len()
                ),
                "add it to the mirror's groups",
            );
            pass.items.insert(id, vec![Problem::new(ProblemReason::GroupNotMirrored, message)]);
        }
        self.report_pass(Area::OtherGroups, Ok(pass));
    }

    fn dead_letter_topic(&self, group: &str) -> Option<String> {
        let overrides = self.node.state().image.config(&Resource::Group(group.into()));
        overrides.get("errors.deadletterqueue.topic.name").map(|name| name.trim().to_owned())
    }

    /// Returns the partitions that offsets wait for. The status names the others as not copied.
    fn dependencies(
        &self,
        progress: &Progress,
        reports: &Reports,
    ) -> BTreeMap<TopicPartition, Dependency> {
        let image = &self.node.state().image;
        let status = lock(&self.status);
        let mut dependencies = BTreeMap::new();
        for (name, sides) in &progress.partitions {
            let report = self
                .local_id(image, name)
                .and_then(|id| reports.get(&id))
                .filter(|report| report.is_verified);
            let is_refused = report.is_none() && status.inventory.is_refused(&name.topic);
            if is_refused
                || sides.source == SourceLog::Deleted
                || matches!(sides.copy, CopyLog::Stopped(_))
            {
                continue;
            }
            let dependency = Dependency {
                source_end: sides.source.end().map(|end| end.offset),
                copied_end: report.map(|report| report.high_watermark),
                first_unstable: report.and_then(|report| {
                    report.open_transactions.iter().map(|open| open.first_offset).min()
                }),
            };
            dependencies.insert(name.clone(), dependency);
        }
        dependencies
    }

    fn plan_import(
        &self,
        id: &str,
        latest: &Positions,
        released: Option<&Positions>,
        reports: &Reports,
        group: &GroupState,
    ) -> Import {
        let image = &self.node.state().image;
        let mut import = Import {
            group: ImportedGroup {
                group_id: id.into(),
                is_share: group.is_share,
                ..Default::default()
            },
            positions: Vec::new(),
        };
        for (name, newest) in &latest.by_group[id] {
            let Some(report) = self.local_id(image, name).and_then(|local| reports.get(&local))
            else {
                continue;
            };
            let mut imported = ImportedOffset {
                topic_id: report.topic_id,
                index: report.index,
                ..Default::default()
            };
            let position = released.and_then(|released| released.by_group.get(id)?.get(name));
            let stored = group.stored.get(name);
            if let Some(position) = position {
                // After a failover, new records get the offsets that were not copied.
                let diverged_at = image
                    .topic(&name.topic)
                    .and_then(|topic| topic.link.as_ref()?.history.diverged_at.get(&report.index));
                let end = diverged_at
                    .map_or(report.high_watermark, |offset| report.high_watermark.min(*offset));
                imported.offset = position.offset.min(end);
                imported.metadata = position.metadata.clone();
                import
                    .positions
                    .push((name.clone(), Position { offset: imported.offset, ..position.clone() }));
            } else if stored.is_none() {
                // Without any offset, the group would start at the end after a failover.
                imported.offset = report.start_offset.min(newest.offset);
                imported.only_if_missing = true;
            } else {
                continue;
            }
            import.group.offsets.push(imported);
        }
        import
    }

    fn coordinator_of(&self, group: &str) -> Result<BrokerId, String> {
        let state = self.node.state();
        let mirror = self.current();
        let security = (&state.image, &self.node.security.config);
        // A redrive's progress belongs to its topic, which the mirror may write.
        if wire::queue::redriven_topic(group).is_none()
            && !mirror.allows(security, Operation::Read, ResourceType::Group, group)
        {
            return Err("the user who defined the mirror needs Read on it".to_owned());
        }
        mirror
            .check_change(&state.image, ObjectKind::Group, group, Change::Adopt)
            .map_err(|refusal| refusal.to_string())?;
        let coordinator =
            group_partition(&state, group).and_then(|partition| self.node.leader_of(partition));
        coordinator.ok_or_else(|| ErrorCode::CoordinatorNotAvailable.name().to_owned())
    }

    async fn store_offsets(&self, imports: Vec<Import>, state: &mut OffsetState) {
        if !imports.is_empty() && self.node.state().image.topic(CONSUMER_OFFSETS).is_none() {
            // A failure shows below, as a missing coordinator.
            self.channel.create_topics(&self.node.state(), [CONSUMER_OFFSETS.to_owned()]).await;
        }
        let mut requests: BTreeMap<BrokerId, SyncMirrorRequest> = BTreeMap::new();
        let mut sent = Vec::new();
        for Import { group, positions } in imports {
            let id = group.group_id.to_string();
            match self.coordinator_of(&id) {
                Ok(broker) => {
                    let groups = &mut requests.entry(broker).or_default().groups;
                    sent.push((id, positions, broker, groups.len()));
                    groups.push(group);
                }
                Err(cause) => {
                    state.groups.entry(id.clone()).or_default().problem =
                        Some(not_copied(&id, cause));
                }
            }
        }
        let responses = self.call_brokers(requests).await;
        for (id, positions, broker, index) in sent {
            let group = state.groups.entry(id.clone()).or_default();
            group.problem = match responses
                .get(&broker)
                .and_then(|response| response.groups.get(index))
            {
                None => Some(not_copied(&id, format_args!("broker {broker} did not respond"))),
                Some(result) if result.error_code == ErrorCode::UnstableOffsetCommit.number() => {
                    let message =
                        format!("group {id} waits for an open transaction on this cluster to end");
                    Some(Problem::new(ProblemReason::CatchingUp, message))
                }
                Some(result) if result.error_code == ErrorCode::GroupIdNotFound.number() => {
                    Some(not_copied(
                        &id,
                        hinted("it has another type on this cluster", "delete it here"),
                    ))
                }
                Some(result) if result.error_code != 0 => {
                    Some(not_copied(&id, error_name(result.error_code)))
                }
                Some(result) => {
                    group.stored.extend(positions);
                    let drift = result.unknown.read(Tag::Drift, Drift::read);
                    group.drift = drift.ok().flatten().unwrap_or_default();
                    let message =
                        format!("group {id} has run on this cluster, and keeps its offsets");
                    result.is_local.then_some(Problem::new(ProblemReason::GroupRunsHere, message))
                }
            };
        }
    }
}
