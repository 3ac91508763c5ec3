//! Changes the type of a group. An empty group takes the type of its next member. A group with members converts
//! between classic and consumer, in one batch and without moving a partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use wire::Str;
use wire::consumer_offsets::ConsumerGroupMemberMetadataValue as Metadata;
use wire::embedded::ConsumerProtocolAssignment;

use super::classic_members::{
    PROTOCOL_TYPE, decode_embedded, encode_assignment, partitions, protocols, subscription,
};
use super::consumer::Consumer;
use super::membership::{Capacity, CurrentAssignment, Membership};
use super::{HeartbeatError, IncrementalGroup};
use crate::group::classic::ClassicGroup;
use crate::group::protocol::{Group, GroupProtocol, StepContext};
use crate::group::records::{GroupRecord, GroupSnapshot, MemberSnapshot, duration, millis};
use crate::group::{GroupError, GroupState, GroupType, JoinReply};

fn not_convertible(cause: &str) -> HeartbeatError {
    GroupError::GroupIdNotFound
        .with_message(format!("cannot convert the classic group while it has members: {cause}"))
}

impl Group {
    /// Converts the group to a consumer or streams group. Changes nothing on an error.
    pub(super) fn convert_to(
        &mut self,
        kind: GroupType,
        step: &mut StepContext<'_>,
    ) -> Result<(), HeartbeatError> {
        let members = match &*self {
            group if group.kind() == kind => return Ok(()),
            group if group.member_count() == 0 => None,
            Self::Classic(group) if kind == GroupType::Consumer => Some(group.upgraded(step)?),
            group => {
                let message = format!(
                    "the id belongs to a {} group; hint: stop all of its members first",
                    group.kind().name()
                );
                return Err(GroupError::GroupIdNotFound.with_message(message));
            }
        };
        if let Self::Classic(group) = self {
            group.fail_waiting_requests(step);
            step.records
                .push(GroupRecord::Encoded(GroupRecord::group_tombstone(self.id()).encode()));
        }
        step.records.extend(self.tombstones());
        let header = self.header_mut().take_persistent_state();
        *self = match members {
            Some(membership) => Self::Consumer(Box::new(IncrementalGroup { header, membership })),
            None => Self::new(kind, header),
        };
        Ok(())
    }

    /// Makes an empty consumer or streams group a classic one, for a JoinGroup.
    pub(in crate::group) fn convert_empty_to_classic(&mut self, step: &mut StepContext<'_>) {
        let empty_since_ms = match self {
            Self::Consumer(group) => group.empty_since_ms(),
            Self::Streams(group) => group.empty_since_ms(),
            Self::Classic(_) | Self::Share(_) => None,
        };
        if empty_since_ms.is_none() {
            return;
        }
        step.records.extend(self.tombstones());
        let mut classic = ClassicGroup::new(std::mem::take(self.header_mut()));
        (classic.protocol_type, classic.state_since_ms) =
            (Some(self.protocol_type()), empty_since_ms);
        classic.refresh_subscriptions();
        step.records.push(GroupRecord::from_group(&classic));
        *self = Self::Classic(Box::new(classic));
    }

    /// Downgrades a consumer group to a classic group if all its members are classic. They must
    /// have reconciled first, so that they share a generation and the stored assignment is
    /// complete.
    pub(in crate::group) fn maybe_downgrade(&mut self, step: &mut StepContext<'_>) {
        let Self::Consumer(consumer) = self else { return };
        let group = &consumer.membership;
        let is_due = step.cluster.settings().groups.migration_policy.downgrade
            && group.has_only_classic_members()
            && !group.is_restored
            && group.members.len() <= step.config.max_size
            && group.state() == GroupState::Stable
            && group.members.values().all(|it| it.rebalance_deadline.is_none());
        let Some(snapshot) = is_due.then(|| group.classic_snapshot(step)).flatten() else { return };
        let record =
            GroupRecord::Group { group: Arc::clone(&group.id), value: Some(snapshot.clone()) };
        if record.fits(step.config) {
            step.records.extend(consumer.tombstones().into_iter().chain([record]));
            let mut classic =
                ClassicGroup::restore(consumer.header.take_persistent_state(), snapshot);
            classic.start_timers(step);
            // Rebalance, because the leader learns its role only from a JoinGroup response.
            classic.prepare_rebalance(step);
            *self = Self::Classic(Box::new(classic));
        }
    }
}

impl ClassicGroup {
    /// Makes the members that wait for a JoinGroup or SyncGroup response join again.
    fn fail_waiting_requests(&mut self, step: &mut StepContext<'_>) {
        let retry = GroupError::RebalanceInProgress;
        for (id, is_new) in
            self.members.iter().map(|(id, it)| (Arc::clone(id), it.is_new)).collect::<Vec<_>>()
        {
            if is_new {
                self.evict_member(&id, step);
            } else {
                self.reply_to_join(&id, JoinReply::error(retry, Arc::clone(&id)), step);
            }
        }
        if self.state == GroupState::CompletingRebalance {
            self.fail_pending_syncs(retry, step);
        }
    }

    /// Builds a consumer group from the classic members. Members that never completed a join own no
    /// partitions and are left out.
    fn upgraded(&self, step: &StepContext<'_>) -> Result<Membership<Consumer>, HeartbeatError> {
        let (image, config) = (step.cluster.image(), &step.cluster.settings().groups);
        if !config.migration_policy.upgrade {
            return Err(not_convertible("group.consumer.migration.policy does not allow it"));
        }
        if !self.uses_consumer_protocol() {
            return Err(not_convertible("they are not consumers"));
        }
        let capacity = Capacity {
            members: config.consumer_max_size,
            record_bytes: step.config.max_batch_bytes,
            available_bytes: usize::MAX,
        };
        let mut group = Membership::new(&self.header.id, self.header.generation);
        for (id, member) in self.members.iter().filter(|(_, it)| !it.is_new) {
            let malformed = || not_convertible("a subscription or assignment is malformed");
            let (metadata, owned) =
                subscription(&member.protocols, millis(member.session_timeout), image)
                    .ok_or_else(malformed)?;
            let assignment = match member.assignment.is_empty() {
                true => ConsumerProtocolAssignment::default(),
                false => decode_embedded(&member.assignment).ok_or_else(malformed)?,
            };
            if assignment.user_data.is_some_and(|it| !it.is_empty()) {
                return Err(not_convertible("its assignor uses custom data"));
            }
            let metadata = Metadata {
                instance_id: member.instance_id.as_deref().map(Str::from),
                client_id: Str::from(&*member.client_id),
                client_host: Str::from(&*member.client_host),
                rebalance_timeout_ms: millis(member.rebalance_timeout),
                ..metadata
            };
            group.admit(id, id, &metadata, capacity)?;
            let assigned: BTreeSet<_> = assignment
                .assigned_partitions
                .iter()
                .flat_map(|it| partitions(image, &it.topic, &it.partitions))
                .collect();
            let current = CurrentAssignment {
                epoch: self.header.generation,
                previous_epoch: self.header.generation,
                assigned: assigned.iter().map(|it| (*it, self.header.generation)).collect(),
                // A cooperative member keeps what it owned at its last join until it joins again.
                revoking: owned
                    .difference(&assigned)
                    .map(|it| (*it, self.header.generation))
                    .collect(),
            };
            group.set_current_assignment(id, current);
            group.write_current_assignment_record(id);
        }
        group.start_timers(step);
        Ok(group)
    }
}

impl Membership<Consumer> {
    fn classic_snapshot(&self, step: &StepContext<'_>) -> Option<GroupSnapshot> {
        let (leader, first) = self.members.first_key_value()?;
        let protocol =
            self.common_protocol(protocols(&first.metadata).iter().map(|it| &*it.name), leader)?;
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let chosen = protocols(metadata).iter().find(|it| it.name == protocol)?;
            Some(MemberSnapshot {
                id: Arc::clone(id),
                instance_id: metadata.instance_id.as_deref().map(Arc::from),
                client_id: Arc::from(&*metadata.client_id),
                client_host: Arc::from(&*metadata.client_host),
                rebalance_timeout: duration(metadata.rebalance_timeout_ms),
                session_timeout: duration(
                    metadata.classic_member_metadata.as_ref()?.session_timeout_ms,
                ),
                subscription: Bytes::copy_from_slice(&chosen.metadata),
                assignment: encode_assignment(member, step.cluster.image()),
            })
        });
        Some(GroupSnapshot {
            protocol_type: PROTOCOL_TYPE.into(),
            generation: self.epoch,
            protocol: Some(protocol.into()),
            leader: Some(Arc::clone(leader)),
            state_since_ms: step.now.wall_ms,
            members: members.collect::<Option<_>>()?,
        })
    }
}
