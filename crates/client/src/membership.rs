//! A member of a consumer group: joins, gets partitions, reads them, commits, leaves.
//!
//! The classic protocol with the range assignor and eager rebalancing: when the group rebalances, a
//! member commits, gives all its partitions up and joins again. A task sends heartbeats while the caller
//! is busy with records; everything else happens within [`GroupConsumer::poll`]. Partitions that are added
//! make no rebalance by themselves: the member that has shared the others out looks for them now and then.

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

/// How often who reads a topic looks whether it has got more partitions.
pub const PARTITION_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The newest version of LeaveGroup that names one member.
const LEAVE_SINGLE_MEMBER_MAX_VERSION: i16 = 2;
/// The pause before joining again when another rebalance has started.
const REJOIN_BACKOFF: Duration = Duration::from_millis(50);
const PROTOCOL_TYPE: &str = "consumer";
const RANGE: &str = "range";

/// How a member behaves.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The group's id.
    pub group: String,
    /// The topics to read.
    pub topics: Vec<String>,
    /// Makes it a static member: its partitions wait for it while it restarts (KIP-345).
    pub instance_id: Option<String>,
    /// A member that was silent for this long is removed.
    pub session_timeout: Duration,
    /// How long the members get to join again.
    pub rebalance_timeout: Duration,
    /// How often the member says that it lives.
    pub heartbeat_interval: Duration,
    /// How often offsets are committed by [`GroupConsumer::poll`]; never if `None`.
    pub commit_interval: Option<Duration>,
    /// Where a partition begins that has no committed offset.
    pub start: OffsetSpec,
}

impl GroupOptions {
    /// Kafka's defaults for `group` reading `topics`.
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

/// What heartbeats and the member share.
#[derive(Default)]
struct MemberState {
    /// The coordinator wants the members to join again, or has forgotten this one.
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
    heartbeats: Option<tokio::task::JoinHandle<()>>,
    committed: BTreeMap<TopicPartition, i64>,
    next_commit_at: Duration,
    /// The partitions of each topic that this member has shared out; none if another did.
    assignment_snapshot: BTreeMap<String, Vec<i32>>,
    next_refresh_at: Duration,
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        self.stop_heartbeats();
    }
}

impl GroupConsumer {
    /// A member that has not joined yet; the first [`GroupConsumer::poll`] does.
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

    /// The partitions that are this member's, with the offsets at which they are read next.
    pub fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        self.consumer.positions()
    }

    /// Goes back (or on) to `offset` in a partition that is this member's: the next commit says so.
    /// Another partition is left alone.
    pub fn seek(&mut self, partition: TopicPartition, offset: i64) {
        if self.consumer.positions().contains_key(&partition) {
            self.consumer.seek(partition, offset);
        }
    }

    /// Behind the last record of `partition` that may be read, as of the last answer.
    pub fn end_offset(&self, partition: &TopicPartition) -> Option<i64> {
        self.consumer.end_offset(partition)
    }

    /// Records of this member's partitions; joins and joins again as needed, and commits what earlier
    /// calls gave out when it is time.
    ///
    /// # Errors
    /// When the brokers cannot be reached, or refuse for good.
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

    /// The generation that this member belongs to, and its id in it; both of the last join.
    pub fn membership(&self) -> (i32, String) {
        (self.state.generation.get(), self.state.member_id.borrow().to_string())
    }

    /// What [`GroupConsumer::commit`] would commit.
    pub fn uncommitted(&self) -> BTreeMap<TopicPartition, i64> {
        let positions = self.consumer.positions().into_iter();
        positions
            .filter(|(partition, position)| self.committed.get(partition) != Some(position))
            .collect()
    }

    /// Commits the offsets behind the records that were given out.
    ///
    /// # Errors
    /// When the coordinator refuses: this member's partitions may be another's by now.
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

    /// Commits and leaves, so that the others get this member's partitions at once. A static member
    /// stays on the group's list.
    ///
    /// # Errors
    /// When the last commit fails; it has left all the same.
    pub async fn leave(mut self) -> Result<(), Error> {
        if self.state.member_id.borrow().is_empty() {
            return Ok(());
        }
        self.stop_heartbeats();
        // One that is about to join is on the group's list as well, and would be waited for.
        let commit_result = match self.options.commit_interval {
            Some(_) if self.is_joined => self.commit().await,
            Some(_) | None => Ok(()),
        };
        if self.options.instance_id.is_none()
            && let Err(error) = self.send_leave_group().await
        {
            tracing::debug!(%error, "failed to leave the group");
        }
        commit_result
    }

    async fn send_leave_group(&self) -> Result<(), Error> {
        let group = &self.options.group;
        let member_id = self.state.member_id.borrow().clone();
        let coordinator = self.cluster.coordinator(group).await?;
        let connection = self.cluster.broker(coordinator).await?;
        let version = connection.version::<LeaveGroupRequest>(i16::MAX)?;
        let mut body = LeaveGroupRequest { group_id: group.into(), ..Default::default() };
        if version <= LEAVE_SINGLE_MEMBER_MAX_VERSION {
            body.member_id = member_id;
        } else {
            body.members = vec![MemberIdentity { member_id, ..Default::default() }];
        }
        let response = connection
            .send_with_version(&body, version, self.cluster.options().request_timeout)
            .await?;
        Error::check(response.error_code, || format!("group {group}"), None)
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

    /// Gives all partitions up, after one try to commit what was read of them.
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

    /// Whether topics have other partitions than this member has shared out. When it joins again, the coordinator has all
    /// members do so.
    async fn partitions_changed(&mut self) -> bool {
        let now = self.cluster.world().clock.tick();
        if !self.is_joined || self.assignment_snapshot.is_empty() || now < self.next_refresh_at {
            return false;
        }
        self.next_refresh_at = now + PARTITION_REFRESH_INTERVAL;
        let topics: Vec<String> = self.assignment_snapshot.keys().cloned().collect();
        match self.partitions(&topics).await {
            // A topic that a broker does not know at the moment is no reason to give it up.
            Ok(current) => current.iter().any(|(topic, partitions)| {
                !partitions.is_empty() && self.assignment_snapshot.get(topic) != Some(partitions)
            }),
            Err(error) => {
                tracing::debug!(%error, "failed to check for new partitions");
                false
            }
        }
    }

    /// The partitions of each of these topics; of one that does not exist there are none.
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
            // The coordinator gave us an id, to be used at once (KIP-394).
            body.member_id = response.member_id.clone();
            *self.state.member_id.borrow_mut() = response.member_id;
            response = self.cluster.send_to_coordinator(&group, &body, timeout).await?;
        }
        self.check(response.error_code)?;
        Ok(response)
    }

    /// What a joining member waits for: the others have `rebalance_timeout` to come.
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

    /// The leader's part: who gets what.
    async fn assign(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
        let mut members = BTreeMap::new();
        for member in &joined.members {
            // A member whose subscription cannot be read gets nothing, and does not stop the others.
            let topics = decode_subscription(member.metadata.clone()).unwrap_or_default();
            members.insert(member.member_id.to_string(), topics);
        }
        let topics: BTreeSet<String> = members.values().flatten().cloned().collect();
        let topics: Vec<String> = topics.into_iter().collect();
        self.assignment_snapshot = self.partitions(&topics).await?;
        self.next_refresh_at = self.cluster.world().clock.tick() + PARTITION_REFRESH_INTERVAL;
        if joined.skip_assignment {
            // This static member has come back, and all keep what they have (KIP-814).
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
                // The one who assigned them knows of partitions that are new to us.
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

/// Whether the coordinator says that this member must join again.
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

/// A version, then the message at that version.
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
    // A newer version begins like the newest that we know.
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
