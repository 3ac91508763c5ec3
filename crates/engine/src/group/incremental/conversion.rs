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
use super::membership::{Capacity, Current, Membership};
use super::{HeartbeatError, Incremental};
use crate::group::records::{GroupRecord, GroupSnapshot, MemberSnapshot, duration, millis};
use crate::group::state::{Group, Step};
use crate::group::{GroupError, GroupState, GroupType, JoinReply};

fn not_convertible(cause: &str) -> HeartbeatError {
    GroupError::GroupIdNotFound
        .because(format!("cannot convert the classic group while it has members: {cause}"))
}

impl Group {
    /// Drops all members, and keeps the generation and the reset journal.
    pub(super) fn replace_membership(&mut self, incremental: Option<Incremental>) {
        let old = std::mem::replace(self, Self::new(Arc::clone(&self.id)));
        (self.resets, self.generation, self.incremental) =
            (old.resets, old.generation, incremental);
        let is_streams = self.kind() == GroupType::Streams;
        self.protocol_type = Some(if is_streams { "streams" } else { PROTOCOL_TYPE }.into());
    }

    /// Makes this a consumer or streams group. Changes nothing on an error.
    pub(super) fn convert_to(
        &mut self,
        kind: GroupType,
        step: &mut Step<'_>,
    ) -> Result<(), HeartbeatError> {
        let converted = match (self.kind(), kind) {
            (from, to) if from == to => return Ok(()),
            _ if self.member_count() == 0 => Incremental::new(kind, &self.id, self.generation),
            (GroupType::Classic, GroupType::Consumer) => {
                Incremental::Consumer(Box::new(self.upgraded(step)?))
            }
            (from, _) => {
                let message = format!(
                    "the id belongs to a {} group; hint: stop all of its members first",
                    from.name()
                );
                return Err(GroupError::GroupIdNotFound.because(message));
            }
        };
        let retry = GroupError::RebalanceInProgress;
        for (id, is_new) in
            self.members.iter().map(|(id, it)| (Arc::clone(id), it.is_new)).collect::<Vec<_>>()
        {
            if is_new {
                self.drop_member(&id, step);
            } else {
                self.answer_join(&id, JoinReply::refused(retry, Arc::clone(&id)), step);
            }
        }
        if self.state == GroupState::CompletingRebalance {
            self.refuse_syncs(retry, step);
        }
        match &self.incremental {
            Some(old) => step.records.extend(old.tombstones()),
            None => step
                .records
                .push(GroupRecord::Encoded(GroupRecord::group_tombstone(&self.id).encode())),
        }
        self.replace_membership(Some(converted));
        Ok(())
    }

    /// The classic members as a consumer group. Those that never completed a join own nothing and are left out.
    fn upgraded(&self, step: &Step<'_>) -> Result<Membership<Consumer>, HeartbeatError> {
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
        let mut group = Membership::new(&self.id, self.generation);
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
            let current = Current {
                epoch: self.generation,
                previous_epoch: self.generation,
                assigned: assigned.iter().map(|it| (*it, self.generation)).collect(),
                // A cooperative member keeps what it owned at its last join until it joins again.
                revoking: owned.difference(&assigned).map(|it| (*it, self.generation)).collect(),
            };
            group.set_current(id, current);
            group.store_current(id);
        }
        group.start_timers(step);
        Ok(group)
    }

    /// Makes an empty consumer or streams group a classic one, for a JoinGroup.
    pub(in crate::group) fn convert_empty_to_classic(&mut self, step: &mut Step<'_>) {
        let Some(old) = self.incremental.take_if(|it| it.empty_since_ms().is_some()) else {
            return;
        };
        self.state_since_ms = old.empty_since_ms();
        self.refresh_subscriptions();
        step.records.extend(old.tombstones());
        step.records.push(GroupRecord::of_group(self));
    }

    /// Converts a consumer group whose members are all classic. It waits until they have reconciled, so that they share
    /// a generation and the stored assignment is complete.
    pub(in crate::group) fn downgrade_if_due(&mut self, step: &mut Step<'_>) {
        let Some(old @ Incremental::Consumer(group)) = &self.incremental else { return };
        let is_due = step.cluster.settings().groups.migration_policy.downgrade
            && group.has_only_classic_members()
            && !group.is_restored
            && group.members.len() <= step.config.max_size
            && group.state() == GroupState::Stable
            && group.members.values().all(|it| it.rebalance_deadline.is_none());
        let Some(snapshot) = is_due.then(|| group.classic_snapshot(step)).flatten() else { return };
        let record =
            GroupRecord::Group { group: Arc::clone(&self.id), value: Some(snapshot.clone()) };
        if record.fits(step.config) {
            step.records.extend(old.tombstones().into_iter().chain([record]));
            self.restore(snapshot);
            self.start_timers(step);
            // The leader learns its role only from a join.
            self.prepare_rebalance(step);
        }
    }
}

impl Membership<Consumer> {
    fn classic_snapshot(&self, step: &Step<'_>) -> Option<GroupSnapshot> {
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
