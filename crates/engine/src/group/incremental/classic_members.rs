//! Serves members that use the classic protocol in a consumer group (KIP-848 migration). JoinGroup
//! reconciles the member's assignment, SyncGroup delivers it, and Heartbeat asks the member to
//! rejoin when its assignment can change. No member is the leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use wire::consumer_offsets::ConsumerGroupMemberMetadataValue as Metadata;
use wire::consumer_offsets::consumer_group_member_metadata::value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use wire::embedded::consumer_protocol_assignment::TopicPartition;
use wire::embedded::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use wire::{Message, Reader, Str};

use super::IncrementalGroup;
use super::consumer::{Consumer, Partition, sorted_distinct};
use super::membership::{Member, Membership, Protocol};
use super::records::group_adjacent;
use crate::group::protocol::StepContext;
use crate::group::records::{duration, encode_versioned};
use crate::group::{GroupError, JoinReply, JoinRequest, MemberRef, SyncReply, SyncRequest};
use crate::metadata::Image;

pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// Reads a subscription or an assignment. A newer version starts with the fields of the older ones.
pub(super) fn decode_embedded<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().ok()?.min(*M::VERSIONS.end());
    // Some clients declare version 1 and write version 0.
    let body = reader.take_rest();
    [version, 0].into_iter().find_map(|it| M::decode(&mut Reader::new(body.clone()), it).ok())
}

/// Returns the partitions among `indexes` that exist in `topic`.
pub(super) fn partitions(
    image: &Image,
    topic: &str,
    indexes: &[i32],
) -> impl Iterator<Item = Partition> {
    let topic = image.topic(topic);
    indexes.iter().filter_map(move |index| {
        topic.filter(|it| it.partition(*index).is_some()).map(|it| (it.id, *index))
    })
}

/// Parses a classic member's preferred protocol into member metadata and owned partitions.
pub(super) fn subscription(
    offered: &[(Arc<str>, Bytes)],
    session_timeout_ms: i32,
    image: &Image,
) -> Option<(Metadata, BTreeSet<Partition>)> {
    let parsed: ConsumerProtocolSubscription = decode_embedded(&offered.first()?.1)?;
    let protocols = offered.iter().map(|(name, metadata)| ClassicProtocol {
        name: Str::from(&**name),
        metadata: metadata.clone(),
        ..Default::default()
    });
    let classic = ClassicMemberMetadata {
        session_timeout_ms,
        supported_protocols: protocols.collect(),
        ..Default::default()
    };
    let metadata = Metadata {
        rack_id: parsed.rack_id,
        subscribed_topic_names: sorted_distinct(&parsed.topics),
        subscribed_topic_regex: None,
        server_assignor: None,
        classic_member_metadata: Some(classic),
        ..Default::default()
    };
    let owned =
        parsed.owned_partitions.iter().flat_map(|it| partitions(image, &it.topic, &it.partitions));
    Some((metadata, owned.collect()))
}

/// Returns the protocols that a classic member supports. Other members have none.
pub(super) fn protocols(metadata: &Metadata) -> &[ClassicProtocol] {
    metadata.classic_member_metadata.as_ref().map_or(&[], |it| &it.supported_protocols)
}

pub(super) fn encode_assignment(member: &Member<Consumer>, image: &Image) -> Bytes {
    let topics =
        group_adjacent(member.current.assigned.keys().copied()).filter_map(|(id, partitions)| {
            Some(TopicPartition {
                topic: Str::from(&*image.visible_topic_by_id(id)?.name),
                partitions,
                ..Default::default()
            })
        });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        user_data: None,
        ..Default::default()
    };
    // All versions have the same fields.
    encode_versioned(0, &assignment, 0).expect("topic names are short")
}

impl Membership<Consumer> {
    /// The first of `names` that all classic members other than `except` support.
    pub(super) fn common_protocol<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
        except: &str,
    ) -> Option<&'a str> {
        let mut names: Vec<_> = names.collect();
        for (id, member) in &self.members {
            if **id != *except && Consumer::is_classic(&member.metadata) {
                let known: BTreeSet<&str> =
                    protocols(&member.metadata).iter().map(|it| &*it.name).collect();
                names.retain(|name| known.contains(name));
            }
        }
        names.first().copied()
    }

    pub(super) fn has_only_classic_members(&self) -> bool {
        self.members.values().all(|it| Consumer::is_classic(&it.metadata))
    }

    fn classic_member(&self, sender: &MemberRef) -> Result<&Member<Consumer>, GroupError> {
        let member = self.validate_member(&sender.member_id, sender.instance_id.as_deref())?;
        if !Consumer::is_classic(&member.metadata) {
            return Err(GroupError::UnknownMemberId);
        }
        (sender.generation == member.current.epoch)
            .then_some(member)
            .ok_or(GroupError::IllegalGeneration)
    }

    fn classic_join(
        &mut self,
        id: &Arc<str>,
        request: &JoinRequest,
        step: &StepContext<'_>,
    ) -> Result<JoinReply, GroupError> {
        let replaced =
            self.static_member(request.instance_id.as_deref()).unwrap_or_else(|| Arc::clone(id));
        let offered = request.distinct_protocols();
        let (metadata, owned) = self
            .common_protocol(offered.iter().map(|it| &*it.0), &replaced)
            .and_then(|_| subscription(&offered, request.session_timeout_ms, step.cluster.image()))
            .ok_or(GroupError::InconsistentGroupProtocol)?;
        let metadata = Metadata {
            instance_id: request.instance_id.as_deref().map(Str::from),
            client_id: Str::from(&*request.client_id),
            client_host: Str::from(&*request.client_host),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            ..metadata
        };
        self.subscribe(id, &replaced, &metadata, request.available_bytes, step)
            .map_err(|it| it.error)?;
        let settings = step.cluster.group_settings(&self.id);
        // Run the assignor now. A delay would force this member through a second rebalance.
        self.next_assignment = step.now.tick;
        self.update_targets(&settings, step);
        self.reconcile(id, Some(&owned));
        self.member_mut(id).rebalance_deadline = None;
        self.renew_session(id, true, &settings, step.now);
        Ok(JoinReply {
            error: None,
            generation: self.members[id].current.epoch,
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(Arc::clone(&offered[0].0)),
            leader: Arc::default(),
            skip_assignment: false,
            member_id: Arc::clone(id),
            members: Vec::new(),
        })
    }
}

impl IncrementalGroup<Consumer> {
    /// Handles a JoinGroup for a consumer group that has members.
    pub(in crate::group) fn join_incremental(
        &mut self,
        request: &JoinRequest,
        step: &StepContext<'_>,
    ) -> Result<JoinReply, GroupError> {
        if &*request.protocol_type != PROTOCOL_TYPE {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let group = &mut self.membership;
        let is_new = request.member_id.is_empty();
        let policy = step.cluster.settings().groups.migration_policy;
        // Existing members can still rejoin, and a static one can restart (KAFKA-20640).
        let is_known = group.static_member(request.instance_id.as_deref()).is_some();
        if is_new && !is_known && !policy.upgrade && !policy.downgrade {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let id = if is_new { request.new_member_id() } else { Arc::clone(&request.member_id) };
        if is_new && request.require_member_id && request.instance_id.is_none() {
            if self.header.pending.len() >= step.config.max_pending_members {
                return Err(GroupError::GroupMaxSizeReached);
            }
            if request.available_bytes < super::membership::MEMBER_BYTES + id.len() {
                return Err(GroupError::CoordinatorNotAvailable);
            }
            self.header.add_pending(&id, step.now.after(duration(request.session_timeout_ms)));
            return Ok(JoinReply::error(GroupError::MemberIdRequired, id));
        }
        if !is_new && (request.instance_id.is_some() || !self.header.pending.contains_key(&id)) {
            group.validate_member(&id, request.instance_id.as_deref())?;
        }
        let reply = group.classic_join(&id, request, step);
        self.header.remove_pending(&id);
        reply
    }
}

impl Membership<Consumer> {
    pub(in crate::group) fn classic_sync(
        &mut self,
        request: &SyncRequest,
        step: &StepContext<'_>,
    ) -> Result<SyncReply, GroupError> {
        let member = self.classic_member(&request.member)?;
        if member.current.epoch < self.assignment_epoch && member.current.revoking.is_empty() {
            return Err(GroupError::RebalanceInProgress);
        }
        let mut names = protocols(&member.metadata).iter().map(|it| &*it.name);
        let name = names.find(|it| request.protocol_name.as_deref().is_none_or(|name| name == *it));
        if name.is_none() || request.protocol_type.as_deref().is_some_and(|it| it != PROTOCOL_TYPE)
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let reply = SyncReply {
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: name.map(Arc::from),
            assignment: encode_assignment(member, step.cluster.image()),
        };
        let settings = step.cluster.group_settings(&self.id);
        self.renew_session(&request.member.member_id, false, &settings, step.now);
        Ok(reply)
    }

    /// Handles a classic Heartbeat. It writes no record.
    pub(in crate::group) fn classic_heartbeat(
        &mut self,
        sender: &MemberRef,
        step: &StepContext<'_>,
    ) -> Result<(), GroupError> {
        let member = self.classic_member(sender)?;
        let can_acquire =
            || member.target.iter().all(|it| Consumer::is_available(self, member, it));
        let must_rejoin = member.current.epoch < self.epoch
            || !member.current.revoking.is_empty()
            || (!member.has_reached_target() && can_acquire())
            // If all members are classic, the assignor runs only on a JoinGroup.
            || (self.has_only_classic_members() && self.has_outdated_targets(step));

        let settings = step.cluster.group_settings(&self.id);
        self.renew_session(&sender.member_id, must_rejoin, &settings, step.now);
        if must_rejoin { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }
}
