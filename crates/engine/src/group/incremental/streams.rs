//! The streams group protocol (KIP-1071): StreamsGroupHeartbeat handling and the assignment of
//! active and standby tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::GroupSettings;
use wire::consumer_offsets::StreamsGroupMemberMetadataValue as Metadata;
use wire::consumer_offsets::streams_group_member_metadata::value as stored;
use wire::create_topics::request::CreatableTopic;
use wire::streams_group_heartbeat::response::{
    Endpoint, EndpointToPartitions, Status, TaskIds, TopicPartition,
};
use wire::{Str, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::assignor::Slot;
use super::membership::{Capacity, JOIN_EPOCH, Member, Membership, Protocol};
use super::reconcile::HeartbeatFields;
use super::records::group_adjacent;
use super::task_assignor::{Placement, Tasks};
use super::topology::{Layout, StatusCode, Topology, inputs};
use super::{Caller, HeartbeatError};
use crate::group::protocol::StepContext;
use crate::group::records::duration;
use crate::group::{GroupError, OffsetToCommit};

/// Kafka's defaults for warm-up tasks, which the sticky assignor does not use.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
const ACCEPTABLE_RECOVERY_LAG: i64 = 10_000;

/// The result of a StreamsGroupHeartbeat.
#[derive(Clone, Debug, PartialEq)]
pub struct StreamsReply {
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the broker should create, subject to the client's ACLs.
    pub missing_topics: Vec<CreatableTopic>,
}

impl StreamsReply {
    /// Tells the member why [`Self::missing_topics`] were not created.
    pub fn report_creation_failure(&mut self, cause: &str) {
        let mut statuses = self.response.status.iter_mut().flatten();
        if let Some(status) =
            statuses.find(|it| it.status_code == StatusCode::MissingInternalTopics as i8)
        {
            status.status_detail = format!("{}; {cause:.1000}", status.status_detail).into();
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Active,
    Standby,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Task {
    pub(super) role: Role,
    pub(super) subtopology: Str,
    pub(super) partition: i32,
}

impl Task {
    pub(super) fn new(role: Role, subtopology: &Str, partition: i32) -> Self {
        Self { role, subtopology: subtopology.clone(), partition }
    }
}

/// Groups the partitions of the tasks with this role by subtopology. `tasks` must be sorted.
pub(super) fn by_subtopology<'a>(
    tasks: impl Iterator<Item = &'a Task>,
    role: Role,
) -> impl Iterator<Item = (Str, Vec<i32>)> {
    group_adjacent(
        tasks.filter(move |it| it.role == role).map(|it| (it.subtopology.clone(), it.partition)),
    )
}

#[derive(Debug, Default)]
pub(crate) struct Streams {
    pub(super) topology: Topology,
    layout: Layout,
    standbys: i32,
    checked_version: Option<u64>,
    /// Whether a member has requested an application shutdown. This lasts until the group is empty
    /// or its coordinator changes.
    is_shutting_down: bool,
}

impl Protocol for Streams {
    type Assignable = Task;
    type Metadata = Metadata;

    fn instance_id(metadata: &Metadata) -> Option<&str> {
        metadata.instance_id.as_deref()
    }

    fn rebalance_timeout_ms(metadata: &Metadata) -> i32 {
        metadata.rebalance_timeout_ms
    }

    fn session_timeout_ms(_: &Metadata, settings: &GroupSettings) -> i32 {
        settings.streams_session_timeout_ms
    }

    fn metadata_overhead(metadata: &Metadata) -> usize {
        size_of_val(&*metadata.client_tags)
    }

    /// Only one member may run a task as active. A process has one state directory per task, so it
    /// can hold only one copy of the task, active or standby.
    fn is_available(group: &Membership<Self>, member: &Member<Self>, task: &Task) -> bool {
        [Role::Active, Role::Standby].into_iter().all(|role| {
            let is_exclusive = role == Role::Active && task.role == Role::Active;
            let mut others =
                group.owners(Task { role, ..task.clone() }).filter(|it| !std::ptr::eq(*it, member));
            others.all(|it| !is_exclusive && it.metadata.process_id != member.metadata.process_id)
        })
    }

    fn reads(group: &Membership<Self>, topic: &str) -> bool {
        !group.members.is_empty() && group.protocol.topology.readers.contains_key(topic)
    }

    fn assignable_for_offset(&self, offset: &OffsetToCommit) -> Option<Task> {
        let subtopology = self.topology.readers.get(&*offset.partition.topic)?;
        Some(Task::new(Role::Active, subtopology, offset.partition.partition))
    }

    fn is_ready(&self) -> bool {
        self.layout.problem.is_none()
    }

    fn on_empty(&mut self) {
        *self = Self { topology: std::mem::take(&mut self.topology), ..Self::default() };
    }

    fn bytes(&self) -> usize {
        self.topology.bytes
    }
}

impl Membership<Streams> {
    pub(super) fn heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        topology: Option<Topology>,
        caller: &Caller,
        step: &StepContext<'_>,
    ) -> Result<StreamsReply, HeartbeatError> {
        let heartbeat = HeartbeatFields {
            id: Arc::from(&*request.member_id),
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
            owned: owned_tasks(request),
        };
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: heartbeat.epoch,
            task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
            acceptable_recovery_lag: ACCEPTABLE_RECOVERY_LAG,
            status: Some(Vec::new()),
            ..Default::default()
        };
        if heartbeat.epoch < JOIN_EPOCH {
            self.leave(&heartbeat, step.now)?;
            self.protocol.is_shutting_down |= request.shutdown_application;
            // End the shutdown once no running member remains, so that static members can restart.
            self.protocol.is_shutting_down &=
                self.members.values().any(|it| it.current.epoch > JOIN_EPOCH);
            return Ok(StreamsReply { response, missing_topics: Vec::new() });
        }
        let (id, settings) = (&heartbeat.id, step.cluster.group_settings(&self.id));
        let was_empty = self.members.is_empty();
        self.update_member(&heartbeat, request, topology, caller, step)?;
        if was_empty {
            self.next_assignment =
                step.now.after(duration(settings.streams_initial_rebalance_delay_ms));
        }
        self.protocol.is_shutting_down |= request.shutdown_application;
        self.update_targets(&settings, step);
        let must_send = self.reconcile(id, heartbeat.owned.as_ref());
        self.renew_session(id, !self.members[id].current.revoking.is_empty(), &settings, step.now);

        let current = &self.members[id].current;

        if must_send || heartbeat.epoch == JOIN_EPOCH {
            let ids = |role| {
                let ids = by_subtopology(current.assigned.keys(), role);
                Some(
                    ids.map(|(subtopology_id, partitions)| TaskIds {
                        subtopology_id,
                        partitions,
                        ..Default::default()
                    })
                    .collect(),
                )
            };
            response.active_tasks = ids(Role::Active);
            response.standby_tasks = ids(Role::Standby);
            response.warmup_tasks = Some(Vec::new());
        }
        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms =
            self.schedule_heartbeat(id, settings.streams_heartbeat_interval_ms, step.now);
        response.status = Some(self.statuses());
        response.endpoint_information_epoch = self.revision & i32::MAX;
        if heartbeat.epoch == JOIN_EPOCH
            || request.endpoint_information_epoch != response.endpoint_information_epoch
        {
            response.partitions_by_user_endpoint = Some(self.endpoints());
        }
        let missing_topics = self
            .protocol
            .topology
            .missing_internal_topics(&self.protocol.layout, step.cluster.image());
        Ok(StreamsReply { response, missing_topics })
    }

    fn update_member(
        &mut self,
        heartbeat: &HeartbeatFields<'_, Task>,
        request: &StreamsGroupHeartbeatRequest,
        topology: Option<Topology>,
        caller: &Caller,
        step: &StepContext<'_>,
    ) -> Result<(), HeartbeatError> {
        let replaced = self.validate_heartbeat(heartbeat)?;
        let current = &self.protocol.topology;
        let topology = topology.filter(|it| self.members.is_empty() || it.value != current.value);
        if let Some(new) = &topology
            && self.members.iter().any(|(id, it)| *id != replaced && it.current.epoch > JOIN_EPOCH)
        {
            let is_older = new.value.epoch < current.value.epoch;
            let error = if is_older {
                GroupError::StreamsTopologyFenced
            } else {
                GroupError::StreamsInvalidTopologyEpoch
            };
            return Err(error.with_message(
                "the topology differs from the group's; hint: stop all members before changing it",
            ));
        }
        let growth = topology.as_ref().map_or(0, |it| it.bytes.saturating_sub(current.bytes));
        let capacity = Capacity {
            members: step.cluster.settings().groups.streams_max_size,
            record_bytes: step.config.max_batch_bytes,
            available_bytes: caller
                .available_bytes
                .checked_sub(growth)
                .ok_or_else(HeartbeatError::out_of_memory)?,
        };
        let existing = self.members.get(&replaced).map(|it| &it.metadata);
        let continued = if heartbeat.epoch == JOIN_EPOCH { None } else { existing };
        let metadata = updated_metadata(continued, request, caller);
        let has_moved = existing.is_some_and(|it| it.process_id != metadata.process_id);
        self.admit(&heartbeat.id, &replaced, &metadata, capacity)?;
        if has_moved || topology.is_some() {
            self.bump_epoch();
        }
        if let Some(topology) = topology {
            self.protocol = Streams { topology, ..Streams::default() };
            // The old targets may name tasks that no longer exist.
            self.next_assignment = step.now.tick;
            self.store_topology();
        }
        Ok(())
    }

    /// Detects changed topics and settings, and runs the assignor if it is due.
    fn update_targets(&mut self, settings: &GroupSettings, step: &StepContext<'_>) {
        let state = &mut self.protocol;
        if state.checked_version.replace(step.cluster_version) != Some(step.cluster_version) {
            let (layout, standbys) = (
                state.topology.layout(step.cluster.image()),
                settings.streams_num_standby_replicas,
            );
            let has_changed = layout != state.layout || standbys != state.standbys;
            (state.layout, state.standbys) = (layout, standbys);
            if has_changed && !self.is_restored {
                self.bump_epoch();
            }
        }
        if !self.is_assignment_due(step.now) {
            return;
        }
        let Streams { topology, layout, standbys, .. } = &self.protocol;
        let subtopologies = &topology.value.subtopologies;
        let tasks = Tasks {
            counts: subtopologies.iter().map(|it| layout.task_count(it)).collect(),
            standbys: subtopologies
                .iter()
                .map(|it| if it.state_changelog_topics.is_empty() { 0 } else { *standbys as usize })
                .collect(),
            processes: self.members.values().map(|it| &*it.metadata.process_id).collect(),
        };
        let slots = |role| {
            let slot = |it: &Task| Some((it.partition, topology.index_of(&it.subtopology)?));
            let members = self.members.values();
            members
                .map(|member| {
                    member.target.iter().filter(|it| it.role == role).filter_map(slot).collect()
                })
                .collect()
        };
        let placed =
            tasks.assign(Placement { active: slots(Role::Active), standby: slots(Role::Standby) });
        let named = |slots: Vec<Slot>, role| {
            slots.into_iter().map(move |(index, subtopology_index)| {
                Task::new(role, &subtopologies[subtopology_index].subtopology_id, index)
            })
        };
        let pairs = placed.active.into_iter().zip(placed.standby);
        let targets = pairs
            .map(|(active, standby)| {
                named(active, Role::Active).chain(named(standby, Role::Standby)).collect()
            })
            .collect();
        self.set_targets(targets, settings.streams_assignment_interval_ms, step.now);
    }

    fn statuses(&self) -> Vec<Status> {
        let problem =
            self.protocol.layout.problem.as_ref().map(|(code, detail)| (*code, detail.as_str()));
        let shutdown = self.protocol.is_shutting_down.then_some((
            StatusCode::ShutdownApplication,
            "a member requested the shutdown of the application",
        ));
        let delay = (self.assignment_epoch < self.epoch).then_some((
            StatusCode::AssignmentDelayed,
            "waiting for the initial rebalance delay or the assignment interval",
        ));
        let statuses = [problem, shutdown, delay].into_iter().flatten();
        statuses
            .map(|(code, detail)| Status {
                status_code: code as i8,
                status_detail: detail.into(),
                ..Default::default()
            })
            .collect()
    }

    /// The input partitions that each application server hosts, for interactive queries.
    fn endpoints(&self) -> Vec<EndpointToPartitions> {
        let Streams { topology, layout, .. } = &self.protocol;
        let mut hosted: BTreeMap<_, BTreeSet<(Role, &Str, i32)>> = BTreeMap::new();
        for member in self.members.values() {
            let Some(endpoint) = &member.metadata.user_endpoint else { continue };
            let partitions = hosted.entry((&endpoint.host, endpoint.port)).or_default();
            for task in member.current.assigned.keys() {
                let Some(subtopology_index) = topology.index_of(&task.subtopology) else {
                    continue;
                };
                let topics = inputs(&topology.value.subtopologies[subtopology_index])
                    .filter(|it| layout.partitions.get(*it) > Some(&task.partition));
                partitions.extend(topics.map(|topic| (task.role, topic, task.partition)));
            }
        }
        let endpoints = hosted.into_iter().map(|((host, port), partitions)| {
            let topics = |role| {
                let topics = group_adjacent(
                    partitions.iter().filter(|it| it.0 == role).map(|it| (it.1.clone(), it.2)),
                );
                topics
                    .map(|(topic, partitions)| TopicPartition {
                        topic,
                        partitions,
                        ..Default::default()
                    })
                    .collect()
            };
            EndpointToPartitions {
                user_endpoint: Endpoint { host: host.clone(), port, ..Default::default() },
                active_partitions: topics(Role::Active),
                standby_partitions: topics(Role::Standby),
                ..Default::default()
            }
        });
        endpoints.collect()
    }
}

fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<BTreeSet<Task>> {
    let mut owned = BTreeSet::new();
    for (role, ids) in
        [(Role::Active, &request.active_tasks), (Role::Standby, &request.standby_tasks)]
    {
        for it in ids.as_ref()? {
            owned.extend(
                it.partitions.iter().map(|index| Task::new(role, &it.subtopology_id, *index)),
            );
        }
    }
    Some(owned)
}

/// Returns the member's metadata, updated with the fields that the heartbeat sets.
fn updated_metadata(
    old: Option<&Metadata>,
    request: &StreamsGroupHeartbeatRequest,
    caller: &Caller,
) -> Metadata {
    let old = old.cloned().unwrap_or_else(|| Metadata {
        instance_id: None,
        rack_id: None,
        user_endpoint: None,
        ..Default::default()
    });
    let endpoint = request.user_endpoint.as_ref().map(|it| stored::Endpoint {
        host: it.host.clone(),
        port: it.port,
        ..Default::default()
    });
    let tags = request.client_tags.as_ref().map(|tags| {
        tags.iter()
            .map(|it| stored::KeyValue {
                key: it.key.clone(),
                value: it.value.clone(),
                ..Default::default()
            })
            .collect()
    });
    Metadata {
        instance_id: request.instance_id.clone().or(old.instance_id),
        rack_id: request.rack_id.clone().or(old.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.client_host.clone(),
        rebalance_timeout_ms: if request.rebalance_timeout_ms < 0 {
            old.rebalance_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        topology_epoch: request.topology.as_ref().map_or(old.topology_epoch, |it| it.epoch),
        process_id: request.process_id.clone().unwrap_or(old.process_id),
        user_endpoint: endpoint.or(old.user_endpoint),
        client_tags: tags.unwrap_or(old.client_tags),
        unknown: old.unknown,
    }
}
