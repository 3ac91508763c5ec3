//! A consumer group member that uses the classic protocol, the range assignor and eager
//! rebalancing.
//!
//! On a rebalance, the member commits, revokes all its partitions and rejoins. A background task
//! sends heartbeats while the caller processes records; all other work happens in
//! [`GroupConsumer::poll`]. Adding partitions to a topic does not itself trigger a rebalance, so
//! the group leader checks for new partitions periodically.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use wire::embedded::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use wire::embedded::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use wire::join_group::request::JoinGroupRequestProtocol;
use wire::leave_group::request::MemberIdentity;
use wire::sync_group::request::SyncGroupRequestAssignment;
use wire::{
    ErrorCode, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, Message,
    OffsetCommitRequest, Reader, Str, SyncGroupRequest,
};

use crate::admin::offsets::commit_topics;
use crate::admin::{Admin, CommittedOffset, OffsetSpec, groups};
use crate::cluster::Cluster;
use crate::consumer::{ConsumedRecord, Consumer, ConsumerOptions};
use crate::error::Error;
use crate::{TopicPartition, assignor};

/// How often a consumer checks whether its topics have new partitions.
pub const PARTITION_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The last LeaveGroup version that has a single member ID instead of a list.
const LEAVE_SINGLE_MEMBER_MAX_VERSION: i16 = 2;
/// The delay before rejoining when another rebalance has started.
const REJOIN_BACKOFF: Duration = Duration::from_millis(50);
const PROTOCOL_TYPE: &str = "consumer";
const RANGE: &str = "range";

/// Options for a group member.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The group ID.
    pub group: String,
    /// The subscribed topics.
    pub topics: Vec<String>,
    /// The ID for static membership, which keeps the member's partitions across a restart
    /// (KIP-345).
    pub instance_id: Option<String>,
    /// The coordinator removes a member after this long without a heartbeat.
    pub session_timeout: Duration,
    /// How long the coordinator waits for members to rejoin.
    pub rebalance_timeout: Duration,
    /// The interval between heartbeats.
    pub heartbeat_interval: Duration,
    /// The interval at which [`GroupConsumer::poll`] commits offsets; `None` disables auto-commit.
    pub commit_interval: Option<Duration>,
    /// The start position in a partition that has no committed offset.
    pub start: OffsetSpec,
}

impl GroupOptions {
    /// Creates options with Kafka's defaults.
    pub fn new(group: impl Into<String>, topics: Vec<String>) -> Self {
        Self {
            group: group.into(),
            topics,
            instance_id: None,
            session_timeout: Duration::from_secs(45),
            rebalance_timeout: Duration::from_secs(60),
            heartbeat_interval: Duration::from_secs(3),
            commit_interval: Some(Duration::from_secs(5)),
            start: OffsetSpec::Latest,
        }
    }
}

/// Sends one LeaveGroup.
pub(crate) async fn leave_group(
    cluster: &Cluster,
    group: &str,
    member_id: Str,
) -> Result<(), Error> {
    let coordinator = cluster.coordinator(group).await?;
    let connection = cluster.broker(coordinator).await?;
    let version = connection.version::<LeaveGroupRequest>(i16::MAX)?;
    let mut body = LeaveGroupRequest { group_id: group.into(), ..Default::default() };
    if version <= LEAVE_SINGLE_MEMBER_MAX_VERSION {
        body.member_id = member_id;
    } else {
        body.members = vec![MemberIdentity { member_id, ..Default::default() }];
    }
    let response =
        connection.send_with_version(&body, version, cluster.options().request_timeout).await?;
    Error::check(response.error_code, || format!("group {group}"), None)
}

/// State shared between the consumer and its heartbeat task.
#[derive(Default)]
struct MemberState {
    /// Set when the group is rebalancing or the coordinator has removed this member.
    must_rejoin: Cell<bool>,
    member_id: RefCell<Str>,
    generation: Cell<i32>,
}

/// A member of a consumer group.
pub struct GroupConsumer {
    cluster: Cluster,
    options: GroupOptions,
    consumer: Consumer,
    state: Rc<MemberState>,
    is_joined: bool,
    heartbeats: Option<world::tasks::TaskHandle>,
    committed: BTreeMap<TopicPartition, i64>,
    next_commit_at: Duration,
    /// The partitions of each topic when this member computed the assignment. Empty unless it is
    /// the group leader.
    assignment_snapshot: BTreeMap<String, Vec<i32>>,
    next_refresh_at: Duration,
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        self.stop_heartbeats();
    }
}

impl GroupConsumer {
    /// Creates a member, which joins on the first [`GroupConsumer::poll`].
    pub fn new(cluster: Cluster, options: GroupOptions, consumer_options: ConsumerOptions) -> Self {
        let consumer = Consumer::new(cluster.clone(), consumer_options);
        Self {
            cluster,
            options,
            consumer,
            state: Rc::default(),
            is_joined: false,
            heartbeats: None,
            committed: BTreeMap::new(),
            next_commit_at: Duration::ZERO,
            assignment_snapshot: BTreeMap::new(),
            next_refresh_at: Duration::ZERO,
        }
    }

    /// Returns the next offset to read in each assigned partition.
    pub fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        self.consumer.positions()
    }

    /// Sets the position in an assigned partition, for the next fetch and commit. Ignores
    /// unassigned partitions.
    pub fn seek(&mut self, partition: TopicPartition, offset: i64) {
        if self.consumer.positions().contains_key(&partition) {
            self.consumer.seek(partition, offset);
        }
    }

    /// Returns the offset after the last readable record of `partition`, as of the latest response.
    pub fn end_offset(&self, partition: &TopicPartition) -> Option<i64> {
        self.consumer.end_offset(partition)
    }

    /// Fetches records from the assigned partitions. First joins or rejoins the group if necessary,
    /// and commits the offsets of earlier polls if a commit is due.
    ///
    /// # Errors
    /// If the brokers are unreachable or return a non-retriable error.
    pub async fn poll(&mut self) -> Result<Vec<ConsumedRecord>, Error> {
        if self.state.must_rejoin.get() || self.partitions_changed().await {
            self.revoke().await;
        }
        if !self.is_joined {
            self.join().await?;
        }
        let now = self.cluster.world().clock.tick();
        if self.options.commit_interval.is_some() && now >= self.next_commit_at {
            self.commit_or_rejoin().await?;
        }
        self.consumer.poll().await
    }

    /// Returns the generation and member ID from the latest join.
    pub fn membership(&self) -> (i32, String) {
        (self.state.generation.get(), self.state.member_id.borrow().to_string())
    }

    /// Returns the offsets that [`GroupConsumer::commit`] would commit.
    pub fn uncommitted(&self) -> BTreeMap<TopicPartition, i64> {
        let positions = self.consumer.positions().into_iter();
        positions
            .filter(|(partition, position)| self.committed.get(partition) != Some(position))
            .collect()
    }

    /// Commits the offsets after the records returned so far.
    ///
    /// # Errors
    /// If the coordinator rejects the commit. The partitions may already belong to another member.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let changed = self.uncommitted();
        let interval = self.options.commit_interval.unwrap_or_default();
        self.next_commit_at = self.cluster.world().clock.tick().saturating_add(interval);
        if changed.is_empty() {
            return Ok(());
        }
        let offset = |(partition, position): (&TopicPartition, &i64)| {
            let committed =
                CommittedOffset { offset: *position, leader_epoch: -1, metadata: String::new() };
            (partition.clone(), committed)
        };
        let body = OffsetCommitRequest {
            group_id: (&self.options.group).into(),
            generation_id_or_member_epoch: self.state.generation.get(),
            member_id: self.state.member_id.borrow().clone(),
            group_instance_id: self.options.instance_id.as_ref().map(Str::from),
            topics: commit_topics(&changed.iter().map(offset).collect()),
            ..Default::default()
        };
        let admin = Admin::new(self.cluster.clone());
        self.cluster.retry(async || admin.commit_once(&self.options.group, &body).await).await?;
        self.committed.extend(changed);
        Ok(())
    }

    /// Commits and leaves the group, so that the partitions are reassigned immediately. A static
    /// member stays in the group.
    ///
    /// # Errors
    /// If the final commit fails. The member leaves regardless.
    pub async fn leave(mut self) -> Result<(), Error> {
        if self.state.member_id.borrow().is_empty() {
            return Ok(());
        }
        self.stop_heartbeats();
        // A member that is still joining must also leave, or the rebalance would wait for it.
        let commit_result = match self.options.commit_interval {
            Some(_) if self.is_joined => self.commit().await,
            Some(_) | None => Ok(()),
        };
        let member_id = self.state.member_id.borrow().clone();
        if self.options.instance_id.is_none()
            && let Err(error) = leave_group(&self.cluster, &self.options.group, member_id).await
        {
            tracing::debug!(%error, "failed to leave the group");
        }
        commit_result
    }

    async fn commit_or_rejoin(&mut self) -> Result<(), Error> {
        match self.commit().await {
            Err(error) if error.code().is_some_and(is_lost_membership) => {
                tracing::info!(%error, "commit rejected; rejoining the group");
                self.state.must_rejoin.set(true);
                Ok(())
            }
            other => other,
        }
    }

    /// Revokes all partitions, after a best-effort commit.
    async fn revoke(&mut self) {
        self.stop_heartbeats();
        if self.options.commit_interval.is_some()
            && let Err(error) = self.commit().await
        {
            tracing::debug!(%error, "failed to commit before the rebalance");
        }
        self.consumer.assign(BTreeMap::new());
        self.committed.clear();
        self.is_joined = false;
        self.state.must_rejoin.set(false);
    }

    async fn join(&mut self) -> Result<(), Error> {
        let cluster = self.cluster.clone();
        let clock = &cluster.world().clock;
        // Rebalances may repeat until the rebalance timeout. Other failures are retried only for `retry_for`.
        let deadline = clock.tick() + cluster.options().retry_for + self.options.rebalance_timeout;
        let assigned = loop {
            match cluster.retry_long_poll(async || self.join_once().await).await {
                Err(error) if error.code().is_some_and(can_rejoin) && clock.tick() < deadline => {
                    clock.sleep(REJOIN_BACKOFF).await;
                }
                joined => break joined?,
            }
        };
        let offsets = self.starting_offsets(&assigned).await?;
        tracing::info!(
            group = self.options.group,
            generation = self.state.generation.get(),
            partitions = offsets.len(),
            "joined"
        );
        self.consumer.assign(offsets);
        self.is_joined = true;
        let interval = self.options.commit_interval.unwrap_or_default();
        self.next_commit_at = self.cluster.world().clock.tick().saturating_add(interval);
        Ok(())
    }

    /// Whether the subscribed topics' partitions differ from those that this member assigned. If it
    /// then rejoins, the coordinator rebalances the group.
    async fn partitions_changed(&mut self) -> bool {
        let now = self.cluster.world().clock.tick();
        if !self.is_joined || self.assignment_snapshot.is_empty() || now < self.next_refresh_at {
            return false;
        }
        self.next_refresh_at = now + PARTITION_REFRESH_INTERVAL;
        let topics: Vec<String> = self.assignment_snapshot.keys().cloned().collect();
        match self.partitions(&topics).await {
            // Ignore a topic that is missing from this broker's metadata, which may be temporary.
            Ok(current) => current.iter().any(|(topic, partitions)| {
                !partitions.is_empty() && self.assignment_snapshot.get(topic) != Some(partitions)
            }),
            Err(error) => {
                tracing::debug!(%error, "failed to check for new partitions");
                false
            }
        }
    }

    /// Fetches the partition indexes of each topic. An unknown topic has none.
    async fn partitions(&self, topics: &[String]) -> Result<BTreeMap<String, Vec<i32>>, Error> {
        let metadata = self.cluster.metadata(Some(topics)).await?.topics;
        let partition_indexes = |topic: &String| -> Vec<i32> {
            metadata.get(topic).into_iter().flat_map(|it| it.partitions.keys().copied()).collect()
        };
        Ok(topics.iter().map(|topic| (topic.clone(), partition_indexes(topic))).collect())
    }

    async fn join_once(&mut self) -> Result<Vec<TopicPartition>, Error> {
        let group = self.options.group.clone();
        let joined = self.send_join_group().await?;
        *self.state.member_id.borrow_mut() = joined.member_id.clone();
        self.state.generation.set(joined.generation_id);
        self.assignment_snapshot.clear();
        let assignments = if joined.leader == joined.member_id {
            self.assign(&joined).await?
        } else {
            Vec::new()
        };
        let body = SyncGroupRequest {
            group_id: (&group).into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            group_instance_id: self.options.instance_id.as_ref().map(Str::from),
            protocol_type: Some(Str::from_static(PROTOCOL_TYPE)),
            protocol_name: Some(Str::from_static(RANGE)),
            assignments,
            ..Default::default()
        };
        let timeout = self.join_timeout();
        let response = self.cluster.send_to_coordinator(&group, &body, timeout).await?;
        self.check(response.error_code)?;
        self.state.must_rejoin.set(false);
        self.start_heartbeats();
        Ok(groups::decode_assignment(response.assignment).unwrap_or_default())
    }

    async fn send_join_group(&mut self) -> Result<JoinGroupResponse, Error> {
        let group = self.options.group.clone();
        let topics = self.options.topics.iter().map(Str::from).collect();
        let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
        let protocol = JoinGroupRequestProtocol {
            name: Str::from_static(RANGE),
            metadata: encode_versioned(&subscription, 1)?,
            ..Default::default()
        };
        let millis = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let mut body = JoinGroupRequest {
            group_id: (&group).into(),
            session_timeout_ms: millis(self.options.session_timeout),
            rebalance_timeout_ms: millis(self.options.rebalance_timeout),
            member_id: self.state.member_id.borrow().clone(),
            group_instance_id: self.options.instance_id.as_ref().map(Str::from),
            protocol_type: Str::from_static(PROTOCOL_TYPE),
            protocols: vec![protocol],
            ..Default::default()
        };
        let timeout = self.join_timeout();
        let mut response = self.cluster.send_to_coordinator(&group, &body, timeout).await?;
        if response.error_code == ErrorCode::MemberIdRequired.number() {
            // Retry immediately with the member ID that the coordinator assigned (KIP-394).
            body.member_id = response.member_id.clone();
            *self.state.member_id.borrow_mut() = response.member_id;
            response = self.cluster.send_to_coordinator(&group, &body, timeout).await?;
        }
        self.check(response.error_code)?;
        Ok(response)
    }

    /// Returns the timeout for JoinGroup and SyncGroup, which may wait up to `rebalance_timeout`
    /// for other members.
    fn join_timeout(&self) -> Duration {
        self.options.rebalance_timeout + self.cluster.options().request_timeout
    }

    /// Checks an error code, and drops a member id that the coordinator does not know.
    fn check(&self, number: i16) -> Result<(), Error> {
        if number == ErrorCode::UnknownMemberId.number() {
            *self.state.member_id.borrow_mut() = Str::EMPTY;
        }
        Error::check(number, || format!("group {}", self.options.group), None)
    }

    /// Computes the group's assignment. Called only on the group leader.
    async fn assign(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
        let mut members = BTreeMap::new();
        for member in &joined.members {
            // A member with a malformed subscription gets no partitions, and does not block the
            // others.
            let topics = decode_subscription(member.metadata.clone()).unwrap_or_default();
            members.insert(member.member_id.to_string(), topics);
        }
        let topics: BTreeSet<String> = members.values().flatten().cloned().collect();
        let topics: Vec<String> = topics.into_iter().collect();
        self.assignment_snapshot = self.partitions(&topics).await?;
        self.next_refresh_at = self.cluster.world().clock.tick() + PARTITION_REFRESH_INTERVAL;
        if joined.skip_assignment {
            // A static leader has rejoined, and the existing assignment stays in place (KIP-814).
            return Ok(Vec::new());
        }
        assignor::range(&members, &self.assignment_snapshot)
            .into_iter()
            .map(|(member, partitions)| {
                let assignment = encode_versioned(&to_protocol_assignment(&partitions), 1)?;
                Ok(SyncGroupRequestAssignment {
                    member_id: member.into(),
                    assignment,
                    ..Default::default()
                })
            })
            .collect()
    }

    async fn starting_offsets(
        &mut self,
        assigned: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let admin = Admin::new(self.cluster.clone());
        let committed = admin.fetch_offsets(&self.options.group).await?;
        let mut offsets = BTreeMap::new();
        let mut uncommitted = BTreeSet::new();
        for partition in assigned {
            match committed.get(partition) {
                Some(stored) => {
                    offsets.insert(partition.clone(), stored.offset);
                }
                None => {
                    uncommitted.insert(partition.clone());
                }
            }
        }
        self.committed.clone_from(&offsets);
        if !uncommitted.is_empty() {
            let isolation = crate::Isolation::Committed;
            let start = self.options.start;
            offsets.extend(admin.offsets_or_end(start, &uncommitted, isolation).await?);
            if !uncommitted.iter().all(|partition| offsets.contains_key(partition)) {
                // The group leader assigned partitions that are not yet in the cached metadata.
                self.cluster.invalidate_cache();
                offsets.extend(admin.offsets_or_end(start, &uncommitted, isolation).await?);
            }
        }
        Ok(offsets)
    }

    fn start_heartbeats(&mut self) {
        self.stop_heartbeats();
        let cluster = self.cluster.clone();
        let state = Rc::clone(&self.state);
        let interval = self.options.heartbeat_interval;
        let group = self.options.group.clone();
        let body = HeartbeatRequest {
            group_id: (&group).into(),
            generation_id: state.generation.get(),
            member_id: state.member_id.borrow().clone(),
            group_instance_id: self.options.instance_id.as_ref().map(Str::from),
            ..Default::default()
        };
        // Ends with the membership.
        self.heartbeats = Some(world::tasks::spawn_local(async move {
            loop {
                cluster.world().clock.sleep(interval).await;
                let response = cluster.send_to_coordinator(&group, &body, interval * 3).await;
                let code = response.map(|response| response.error_code);
                let result = code.and_then(|code| Error::check(code, || group.clone(), None));
                let Err(error) = result else { continue };
                if error.code().is_some_and(is_lost_membership) {
                    state.must_rejoin.set(true);
                    return;
                }
                tracing::debug!(%error, "heartbeat failed");
                cluster.invalidate_cache();
            }
        }));
    }

    fn stop_heartbeats(&mut self) {
        if let Some(task) = self.heartbeats.take() {
            task.abort();
        }
    }
}

/// Whether the error means that this member is no longer part of the current generation.
fn is_lost_membership(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RebalanceInProgress
            | ErrorCode::IllegalGeneration
            | ErrorCode::UnknownMemberId
            | ErrorCode::FencedInstanceId
    )
}

/// Whether joining again can resolve this error.
fn can_rejoin(code: ErrorCode) -> bool {
    is_lost_membership(code) && code != ErrorCode::FencedInstanceId
}

/// Encodes a message with its version as a prefix.
fn encode_versioned(message: &impl Message, version: i16) -> Result<Bytes, Error> {
    let api = wire::ApiKey::JoinGroup;
    let body = message.to_bytes(version).map_err(|source| Error::EncodeRequest { api, source })?;
    let mut bytes = BytesMut::with_capacity(2 + body.len());
    bytes.put_i16(version);
    bytes.extend_from_slice(&body);
    Ok(bytes.freeze())
}

fn decode_subscription(bytes: Bytes) -> Option<Vec<String>> {
    let mut reader = Reader::new(bytes);
    // Newer versions only append fields, so decode them as the latest known version.
    let version = reader.i16().ok()?.min(*ConsumerProtocolSubscription::VERSIONS.end());
    let subscription = ConsumerProtocolSubscription::decode(&mut reader, version).ok()?;
    Some(subscription.topics.iter().map(ToString::to_string).collect())
}

fn to_protocol_assignment(partitions: &[TopicPartition]) -> ConsumerProtocolAssignment {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| AssignedTopic {
        topic: topic.into(),
        partitions,
        ..Default::default()
    });
    ConsumerProtocolAssignment { assigned_partitions: topics.collect(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignment_round_trips() {
        let partitions = vec![TopicPartition::new("t", 0), TopicPartition::new("t", 2)];
        let bytes = encode_versioned(&to_protocol_assignment(&partitions), 1).unwrap();
        assert_eq!(groups::decode_assignment(bytes), Some(partitions));
        assert_eq!(groups::decode_assignment(Bytes::new()), Some(Vec::new()));
        assert_eq!(groups::decode_assignment(Bytes::from_static(&[0, 1, 0xff])), None);
    }
}
