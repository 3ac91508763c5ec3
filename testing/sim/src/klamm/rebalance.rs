//! The rebalance workload for consumer and streams groups. Members join, revoke partitions slowly,
//! and leave or crash, while their topic gains partitions.
//!
//! The group `mixed` migrates back and forth between the classic and the KIP-848 protocol. A run is
//! divided into phases, and most new members use the protocol of the current phase.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use client::{Admin, Cluster};
use wire::consumer_group_heartbeat::request::TopicPartitions;
use wire::embedded::consumer_protocol_assignment::TopicPartition;
use wire::embedded::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use wire::join_group::request::JoinGroupRequestProtocol;
use wire::streams_group_heartbeat::request::{Subtopology, TaskIds, Topology};
use wire::sync_group::request::SyncGroupRequestAssignment;
use wire::{ErrorCode, Message, Request, Str, Uuid};
use world::World;
use world::simulated::Simulation;

use super::{ClientContext, RETRY_BACKOFF, draw, draw_millis};
use crate::checks::groups::{GROUPS, Ownership, PARTITIONS, WORKERS, convergence};
use crate::history::Event;
use crate::runner::SharedHistory;

const PHASE_SECONDS: u64 = 18;
const TOPIC: &str = "events";
const SESSION_MS: i32 = 6000;
const SESSION: Duration = Duration::from_millis(SESSION_MS as u64);
/// Longer than a run, so that only a session timeout can take partitions from a member.
const REBALANCE_TIMEOUT_MS: i32 = 3_600_000;
/// The time that groups get to converge, after the faults have healed and the brokers have settled.
const CONVERGE_SECONDS: u32 = 40;

pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.streams.session.timeout.ms", "6000"),
    ("group.streams.initial.rebalance.delay.ms", "500"),
];

pub(super) fn start(simulation: &Simulation, ctx: &Rc<ClientContext>) {
    simulation
        .start(simulation.add_host("admin"), |world| Box::pin(grow_topic(world, Rc::clone(ctx))));
    for group in GROUPS {
        for index in 0..WORKERS {
            simulation.start(simulation.add_host(&format!("{group}-{index}")), |world| {
                let cluster = ctx.cluster(&world, Duration::ZERO);
                let (simulation, ctx) = (simulation.clone(), Rc::clone(ctx));
                Box::pin(Worker { world, simulation, ctx, cluster, group, index }.run())
            });
        }
    }
}

/// Waits until the groups have converged or the time is up, and records the end of the workload.
pub(super) async fn finish(simulation: Simulation, history: SharedHistory) {
    for _ in 0..CONVERGE_SECONDS {
        if convergence(&history.borrow(), simulation.elapsed()).violations.is_empty() {
            break;
        }
        simulation.sleep(Duration::from_secs(1)).await;
    }
    history.borrow_mut().record(Event::GroupsEnd(simulation.elapsed()));
}

async fn grow_topic(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::ZERO));
    let topic = ctx.topic(TOPIC, PARTITIONS - 3);
    while admin
        .create_topic(&topic, false)
        .await
        .is_err_and(|it| it.code() != Some(ErrorCode::TopicAlreadyExists))
    {
        world.clock.sleep(5 * RETRY_BACKOFF).await;
    }
    world.clock.sleep(draw_millis(&world, "growth", 30_000)).await;
    while admin
        .create_partitions(TOPIC, PARTITIONS, false)
        .await
        .is_err_and(|it| it.code() != Some(ErrorCode::InvalidPartitions))
    {
        world.clock.sleep(5 * RETRY_BACKOFF).await;
    }
}

/// A client that runs one group member after another.
struct Worker {
    world: World,
    simulation: Simulation,
    ctx: Rc<ClientContext>,
    cluster: Cluster,
    group: &'static str,
    index: usize,
}

#[derive(Default)]
struct Member {
    id: Str,
    instance_id: Option<Str>,
    epoch: i32,
    topic_id: Uuid,
    owned: BTreeSet<i32>,
    /// The latest assignment. Owned partitions that are not in it are being revoked.
    assigned: BTreeSet<i32>,
    /// The owned partitions that the last successful heartbeat reported. `None` forces a full
    /// heartbeat, or a JoinGroup request for a classic member.
    reported: Option<BTreeSet<i32>>,
    /// The number of partitions that this member assigned, if it is the leader of a classic group.
    partitions_assigned_as_leader: Option<i32>,
}

type Outcome<T = ()> = Result<T, ErrorCode>;

fn check_error_code(code: i16) -> Outcome {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_number(code).expect("a known code")) }
}

fn encode_with_version(message: &impl Message) -> Bytes {
    [&[0, 0][..], &message.to_bytes(0).expect("the message can be encoded")].concat().into()
}

impl Worker {
    async fn run(self) {
        for member_number in 0..=u32::MAX {
            self.run_member(member_number).await;
            self.world.clock.sleep(draw_millis(&self.world, "absence", 2000)).await;
        }
    }

    fn chance(&self, stream: &'static str, one_in: u64) -> bool {
        draw(&self.world, stream, one_in) == 0
    }

    fn report_ownership(&self, partitions: &BTreeSet<i32>, session_deadline: Duration) {
        let (partitions, at) = (partitions.clone(), self.simulation.elapsed());
        self.ctx.record(Event::GroupOwnership(Ownership {
            group: self.group,
            worker: self.index,
            partitions,
            at,
            until: session_deadline,
        }));
    }

    async fn send_to_coordinator<R: Request>(&self, request: &R) -> Outcome<R::Response> {
        let response =
            self.cluster.send_to_coordinator(self.group, request, SESSION + SESSION / 4).await;
        response.map_err(|_| ErrorCode::NetworkException)
    }

    /// Runs one member for a random lifetime. Once all faults have ended, the member stays in the
    /// group unless it is fenced.
    async fn run_member(&self, member_number: u32) {
        let phase = self.simulation.seed() + self.simulation.elapsed().as_secs() / PHASE_SECONDS;
        let is_classic =
            self.group == GROUPS[0] && phase.is_multiple_of(2) != self.chance("protocol", 10);
        let mut member = Member::default();
        if !is_classic {
            member.id = format!("{}-{member_number}", self.index).into();
            member.instance_id = self.chance("static", 3).then(|| self.index.to_string().into());
        }
        let end = self.simulation.elapsed() + draw_millis(&self.world, "life", 12_000);
        let is_healed =
            || self.ctx.history.borrow().events().any(|(_, it)| matches!(it, Event::Healed));
        while self.simulation.elapsed() < end || is_healed() {
            let session_deadline = self.simulation.elapsed() + SESSION;
            let result = if is_classic {
                self.classic_heartbeat_or_join(&mut member).await
            } else {
                self.heartbeat(&mut member).await
            };
            match result {
                Ok(()) => {
                    if self.chance("revoke", 2) {
                        member.owned.clear();
                    }
                    member.owned.extend(&member.assigned);
                    self.report_ownership(&member.owned, session_deadline);
                }
                Err(ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired) => {
                    member.reported = None;
                }
                Err(code) if code.is_retriable() => {
                    member.reported.take_if(|_| !is_classic);
                    self.cluster.invalidate_cache();
                }
                Err(_) => break,
            }
            self.world
                .clock
                .sleep(RETRY_BACKOFF + draw_millis(&self.world, "heartbeat", 700))
                .await;
        }
        self.report_ownership(&BTreeSet::new(), Duration::ZERO);
        // Send a leave heartbeat. Classic members and members that crash are removed by the session
        // timeout instead, as is a member whose leave request fails.
        if !is_classic && !self.chance("vanish", 4) {
            member.epoch = if member.instance_id.is_some() { -2 } else { -1 };
            let _ = self.heartbeat(&mut member).await;
        }
    }

    async fn heartbeat(&self, member: &mut Member) -> Outcome {
        let is_full = member.reported.is_none();
        let owned = (member.reported.as_ref() != Some(&member.owned))
            .then(|| Vec::from_iter(member.owned.clone()));
        let (group_id, member_id, instance_id) =
            (self.group.into(), member.id.clone(), member.instance_id.clone());
        let (member_epoch, rebalance_timeout_ms) =
            (member.epoch, if is_full { REBALANCE_TIMEOUT_MS } else { -1 });
        if self.group == GROUPS[0] {
            let request = wire::ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                instance_id,
                member_epoch,
                rebalance_timeout_ms,
                subscribed_topic_names: (is_full && self.index > 0).then(|| vec![TOPIC.into()]),
                subscribed_topic_regex: (is_full && self.index == 0).then(|| "ev.*".into()),
                server_assignor: (is_full && self.index == 1).then(|| "range".into()),
                topic_partitions: owned.map(|partitions| {
                    vec![TopicPartitions {
                        topic_id: member.topic_id,
                        partitions,
                        ..Default::default()
                    }]
                }),
                ..Default::default()
            };
            let response = self.send_to_coordinator(&request).await?;
            check_error_code(response.error_code)?;
            member.epoch = response.member_epoch;
            if let Some(topics) = response.assignment.map(|it| it.topic_partitions) {
                member.topic_id = topics.first().map_or(member.topic_id, |it| it.topic_id);
                member.assigned = topics.into_iter().flat_map(|it| it.partitions).collect();
            }
        } else {
            let subtopologies =
                vec![Subtopology { source_topics: vec![TOPIC.into()], ..Default::default() }];
            let request = wire::StreamsGroupHeartbeatRequest {
                group_id,
                member_id,
                instance_id,
                member_epoch,
                rebalance_timeout_ms,
                process_id: Some(self.index.to_string().into()),
                topology: (member_epoch == 0)
                    .then(|| Topology { subtopologies, ..Default::default() }),
                standby_tasks: owned.is_some().then(Vec::new),
                warmup_tasks: owned.is_some().then(Vec::new),
                active_tasks: owned
                    .map(|partitions| vec![TaskIds { partitions, ..Default::default() }]),
                ..Default::default()
            };
            let response = self.send_to_coordinator(&request).await?;
            check_error_code(response.error_code)?;
            member.epoch = response.member_epoch;
            if let Some(tasks) = response.active_tasks {
                member.assigned = tasks.into_iter().flat_map(|it| it.partitions).collect();
            }
        }
        member.reported = Some(member.owned.clone());
        Ok(())
    }

    async fn partition_count(&self) -> Outcome<i32> {
        let metadata = self.cluster.metadata(Some(&[TOPIC.to_owned()])).await;
        let topics = metadata.map_err(|_| ErrorCode::NetworkException)?.topics;
        Ok(topics.get(TOPIC).map_or(0, |it| it.partitions.len() as i32))
    }

    /// Sends a heartbeat for a classic member, or rejoins the group with the eager protocol.
    async fn classic_heartbeat_or_join(&self, member: &mut Member) -> Outcome {
        if member.reported.is_none() {
            member.owned.clear();
            self.report_ownership(&member.owned, Duration::ZERO);
            return self.join(member).await;
        }
        if let Some(count) = member.partitions_assigned_as_leader.filter(|it| *it < PARTITIONS)
            && self.partition_count().await? > count
        {
            return Err(ErrorCode::RebalanceInProgress);
        }
        let request = wire::HeartbeatRequest {
            group_id: self.group.into(),
            member_id: member.id.clone(),
            generation_id: member.epoch,
            ..Default::default()
        };
        check_error_code(self.send_to_coordinator(&request).await?.error_code)
    }

    async fn join(&self, member: &mut Member) -> Outcome {
        let metadata = encode_with_version(&ConsumerProtocolSubscription {
            topics: vec![TOPIC.into()],
            ..Default::default()
        });
        let request = wire::JoinGroupRequest {
            group_id: self.group.into(),
            member_id: member.id.clone(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: SESSION_MS,
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata,
                ..Default::default()
            }],
            ..Default::default()
        };
        let joined = self.send_to_coordinator(&request).await?;
        if !joined.member_id.is_empty() {
            member.id = joined.member_id;
        }
        check_error_code(joined.error_code)?;
        member.epoch = joined.generation_id;
        member.partitions_assigned_as_leader =
            if joined.members.is_empty() { None } else { Some(self.partition_count().await?) };
        let mut partitions_by_member: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
        for (index, owner) in (0..member.partitions_assigned_as_leader.unwrap_or(0))
            .zip(joined.members.iter().cycle())
        {
            partitions_by_member.entry(owner.member_id.clone()).or_default().push(index);
        }
        let assignments = partitions_by_member.into_iter().map(|(member_id, partitions)| {
            let assigned_partitions =
                vec![TopicPartition { topic: TOPIC.into(), partitions, ..Default::default() }];
            let assignment = encode_with_version(&ConsumerProtocolAssignment {
                assigned_partitions,
                ..Default::default()
            });
            SyncGroupRequestAssignment { member_id, assignment, ..Default::default() }
        });
        let request = wire::SyncGroupRequest {
            group_id: self.group.into(),
            member_id: member.id.clone(),
            generation_id: member.epoch,
            assignments: assignments.collect(),
            ..Default::default()
        };
        let synced = self.send_to_coordinator(&request).await?;
        check_error_code(synced.error_code)?;
        member.assigned.clear();
        if !synced.assignment.is_empty() {
            let assignment =
                ConsumerProtocolAssignment::decode_exact(synced.assignment.slice(2..), 0)
                    .expect("a valid assignment");
            member
                .assigned
                .extend(assignment.assigned_partitions.into_iter().flat_map(|it| it.partitions));
        }
        member.reported = Some(BTreeSet::new());
        Ok(())
    }
}
