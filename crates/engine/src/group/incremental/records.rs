//! The `__consumer_offsets` records of consumer and streams groups, in Kafka's schemas. An
//! "assignable" is a partition or a task.
//!
//! Compaction may remove any record but the last of its key, so replay assumes no order between keys.

use std::sync::Arc;

use bytes::Bytes;
use wire::consumer_offsets::consumer_group_current_member_assignment::value::TopicPartitions;
use wire::consumer_offsets::streams_group_current_member_assignment::value::TaskIds;
use wire::consumer_offsets::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMetadataValue,
    ConsumerGroupTargetAssignmentMetadataValue, StreamsGroupCurrentMemberAssignmentValue,
};
use wire::{Message, Reader, Writer};

use super::consumer::{Consumer, Partition};
use super::membership::{Assigned, CurrentAssignment, Membership, Protocol};
use super::streams::{Role, Streams, Task};
use super::topology::Topology;
use crate::group::protocol::Group;
use crate::group::records::encode_versioned;
use crate::group::{EncodedRecord, GroupType, Groups, RecordError};

/// The key types of a protocol's records.
#[derive(Clone, Copy)]
pub(crate) struct Keys {
    group: i16,
    /// The record with the assignment epoch and timestamp. It is written only when the group
    /// becomes empty.
    assignment: i16,
    member: i16,
    current: i16,
    topology: Option<i16>,
}

impl Keys {
    fn contains(self, key: i16) -> bool {
        [self.group, self.assignment, self.member, self.current].contains(&key)
            || self.topology == Some(key)
    }
}

const TOPOLOGY_KEY: i16 = 23;

/// The record formats of a protocol.
pub(crate) trait StoredProtocol: Protocol {
    const KEYS: Keys;
    type CurrentValue: Message;

    /// Builds a current assignment record. `state` is 0 for stable, 1 for unrevoked partitions and
    /// 2 for unreleased partitions.
    fn encode_current(
        current: &CurrentAssignment<Self::Assignable>,
        state: i8,
    ) -> Self::CurrentValue;
    fn decode_current(value: &Self::CurrentValue) -> CurrentAssignment<Self::Assignable>;
    fn encode_epoch(epoch: i32) -> Bytes;
}

fn encode(value: &impl Message) -> Bytes {
    encode_versioned(0, value, 0).expect("the lengths of its strings were checked")
}

fn decode<M: Message>(value: &Bytes) -> Result<M, RecordError> {
    let mut reader = Reader::new(value.clone());
    let version = reader.i16()?;
    Ok(M::decode_exact(reader.take_rest(), version)?)
}

/// Groups adjacent values that have the same key.
pub(super) fn group_adjacent<K: PartialEq, V>(
    pairs: impl IntoIterator<Item = (K, V)>,
) -> impl Iterator<Item = (K, Vec<V>)> {
    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        match groups.last_mut() {
            Some((last, values)) if *last == key => values.push(value),
            _ => groups.push((key, vec![value])),
        }
    }
    groups.into_iter()
}

/// Partitions with their assignment epochs, which default to the member's.
fn with_epochs(
    partitions: &[i32],
    epochs: Option<&[i32]>,
    default: i32,
) -> impl Iterator<Item = (i32, i32)> {
    let epochs = epochs.into_iter().flatten().copied().chain(std::iter::repeat(default.max(0)));
    partitions.iter().copied().zip(epochs)
}

impl<P: StoredProtocol> Membership<P> {
    fn record(&self, kind: i16, member: Option<&str>, value: Option<Bytes>) -> EncodedRecord {
        let mut key = Writer::new();
        key.i16(kind);
        for id in [&*self.id].into_iter().chain(member) {
            key.str(false, id).expect("the lengths of ids were checked");
        }
        EncodedRecord::new(key.into_bytes(), value)
    }

    fn store(&mut self, kind: i16, member: Option<&str>, value: Bytes) {
        self.records.push(self.record(kind, member, Some(value)));
    }

    pub(super) fn write_member_metadata_record(&mut self, id: &str) {
        self.store(P::KEYS.member, Some(id), encode(&self.members[id].metadata));
    }

    pub(super) fn write_current_assignment_record(&mut self, id: &str) {
        let member = &self.members[id];
        let state = match member.current.revoking.is_empty() {
            true if member.has_reached_target() => 0,
            false => 1,
            true => 2,
        };
        let value = encode(&P::encode_current(&member.current, state));
        self.store(P::KEYS.current, Some(id), value);
    }

    pub(super) fn store_emptied_at(&mut self) {
        // Streams groups use the same schema.
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.assignment_epoch,
            assignment_timestamp: self.emptied_at_ms,
            ..Default::default()
        };
        self.store(P::KEYS.assignment, None, encode(&value));
    }

    pub(super) fn take_records(&mut self) -> Vec<EncodedRecord> {
        if std::mem::replace(&mut self.stored_epoch, self.epoch) != self.epoch {
            self.store(P::KEYS.group, None, P::encode_epoch(self.epoch));
        }
        std::mem::take(&mut self.records)
    }

    pub(super) fn member_tombstones(&self, id: &str) -> [EncodedRecord; 2] {
        [P::KEYS.current, P::KEYS.member].map(|kind| self.record(kind, Some(id), None))
    }

    pub(super) fn tombstones(&self) -> Vec<EncodedRecord> {
        let members = self.members.keys().flat_map(|id| self.member_tombstones(id));
        let kinds = P::KEYS.topology.into_iter().chain([P::KEYS.assignment, P::KEYS.group]);
        members.chain(kinds.map(|kind| self.record(kind, None, None))).collect()
    }

    fn replay(
        &mut self,
        kind: i16,
        mut key: Reader,
        value: Option<&Bytes>,
    ) -> Result<(), RecordError> {
        if kind == P::KEYS.member || kind == P::KEYS.current {
            let id = Arc::from(&*key.str(false)?);
            match value {
                None => drop(self.take_member(&id)),
                Some(value) if kind == P::KEYS.member => {
                    self.set_metadata(&id, decode(value)?, value.len());
                }
                Some(value) => self.set_current_assignment(&id, P::decode_current(&decode(value)?)),
            }
        } else if let Some(value) = value
            && kind == P::KEYS.group
        {
            // Both schemas start with the epoch.
            let mut value = Reader::new(value.clone());
            value.i16()?;
            self.epoch = value.i32()?.max(1);
            self.stored_epoch = self.epoch;
        } else if let Some(value) = value {
            self.emptied_at_ms =
                decode::<ConsumerGroupTargetAssignmentMetadataValue>(value)?.assignment_timestamp;
        }
        Ok(())
    }
}

impl Membership<Streams> {
    pub(super) fn store_topology(&mut self) {
        self.store(TOPOLOGY_KEY, None, encode(&self.protocol.topology.value));
    }
}

impl Groups {
    /// Replays a record of a consumer or streams group, and skips any other.
    pub(in crate::group) fn replay_incremental(
        &mut self,
        record: &EncodedRecord,
    ) -> Result<(), RecordError> {
        let mut key = Reader::new(record.key.clone());
        let kind = key.i16()?;
        let protocols =
            [(GroupType::Consumer, Consumer::KEYS), (GroupType::Streams, Streams::KEYS)];
        let Some((protocol, keys)) = protocols.into_iter().find(|(_, it)| it.contains(kind)) else {
            return Ok(());
        };
        let (id, value): (Arc<str>, _) = (Arc::from(&*key.str(false)?), record.value.as_ref());
        if value.is_none() && self.groups.get(&id).is_none_or(|it| it.kind() != protocol) {
            return Ok(());
        }
        if value.is_none() && kind == keys.group {
            self.remove_group(&id);
            return Ok(());
        }
        let group = self.group_mut(&id);
        let before = group.member_bytes();
        if group.kind() != protocol && group.as_share().is_none() {
            let mut header = group.header_mut().take_persistent_state();
            header.generation = 0;
            *group = Group::new(protocol, header);
        }
        let replayed = match (&mut *group, value) {
            (Group::Streams(it), Some(value)) if kind == TOPOLOGY_KEY => decode(value)
                .and_then(|value| Topology::new(value).map_err(RecordError))
                .map(|topology| it.membership.protocol.topology = topology),
            (Group::Streams(it), _) => it.membership.replay(kind, key, value),
            (Group::Consumer(it), _) => it.membership.replay(kind, key, value),
            (Group::Classic(_) | Group::Share(_), _) => Ok(()),
        };
        let after = group.member_bytes();
        self.member_bytes = self.member_bytes - before + after;
        replayed
    }
}

impl StoredProtocol for Consumer {
    const KEYS: Keys = Keys { group: 3, member: 5, assignment: 6, current: 8, topology: None };
    type CurrentValue = ConsumerGroupCurrentMemberAssignmentValue;

    fn encode_current(current: &CurrentAssignment<Partition>, state: i8) -> Self::CurrentValue {
        let topics = |assignables: &Assigned<Partition>| {
            let topics = group_adjacent(
                assignables.iter().map(|((topic, index), epoch)| (*topic, (*index, *epoch))),
            );
            let topics = topics.map(|(topic_id, pairs)| {
                let (partitions, epochs) = pairs.into_iter().unzip();
                TopicPartitions {
                    topic_id,
                    partitions,
                    assignment_epochs: Some(epochs),
                    ..Default::default()
                }
            });
            topics.collect()
        };
        Self::CurrentValue {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state,
            assigned_partitions: topics(&current.assigned),
            partitions_pending_revocation: topics(&current.revoking),
            ..Default::default()
        }
    }

    fn decode_current(value: &Self::CurrentValue) -> CurrentAssignment<Partition> {
        let assignables = |topics: &[TopicPartitions]| {
            let assignables = topics.iter().flat_map(|it| {
                with_epochs(&it.partitions, it.assignment_epochs.as_deref(), value.member_epoch)
                    .map(|(index, epoch)| ((it.topic_id, index), epoch))
            });
            assignables.collect()
        };
        CurrentAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            assigned: assignables(&value.assigned_partitions),
            revoking: assignables(&value.partitions_pending_revocation),
        }
    }

    fn encode_epoch(epoch: i32) -> Bytes {
        encode(&ConsumerGroupMetadataValue { epoch, ..Default::default() })
    }
}

impl StoredProtocol for Streams {
    const KEYS: Keys =
        Keys { group: 17, member: 19, assignment: 20, current: 22, topology: Some(TOPOLOGY_KEY) };
    type CurrentValue = StreamsGroupCurrentMemberAssignmentValue;

    fn encode_current(current: &CurrentAssignment<Task>, state: i8) -> Self::CurrentValue {
        let ids = |assignables: &Assigned<Task>, role| {
            let tasks = assignables.iter().filter(|(task, _)| task.role == role);
            let ids = group_adjacent(
                tasks.map(|(it, epoch)| (it.subtopology.clone(), (it.partition, *epoch))),
            );
            let ids = ids.map(|(subtopology_id, pairs)| {
                let (partitions, epochs) = pairs.into_iter().unzip();
                TaskIds {
                    subtopology_id,
                    partitions,
                    assignment_epochs: Some(epochs),
                    ..Default::default()
                }
            });
            ids.collect()
        };
        Self::CurrentValue {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            // Kafka numbers these states from 1.
            state: state + 1,
            active_tasks: ids(&current.assigned, Role::Active),
            standby_tasks: ids(&current.assigned, Role::Standby),
            active_tasks_pending_revocation: ids(&current.revoking, Role::Active),
            standby_tasks_pending_revocation: ids(&current.revoking, Role::Standby),
            ..Default::default()
        }
    }

    fn decode_current(value: &Self::CurrentValue) -> CurrentAssignment<Task> {
        let assignables =
            |active: &[TaskIds], standby: &[TaskIds]| {
                let mut assignables = Assigned::new();
                for (role, ids) in [(Role::Active, active), (Role::Standby, standby)] {
                    for it in ids {
                        let pairs = with_epochs(
                            &it.partitions,
                            it.assignment_epochs.as_deref(),
                            value.member_epoch,
                        );
                        assignables.extend(pairs.map(|(index, epoch)| {
                            (Task::new(role, &it.subtopology_id, index), epoch)
                        }));
                    }
                }
                assignables
            };
        CurrentAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            assigned: assignables(&value.active_tasks, &value.standby_tasks),
            revoking: assignables(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
            ),
        }
    }

    fn encode_epoch(epoch: i32) -> Bytes {
        encode(&wire::consumer_offsets::StreamsGroupMetadataValue { epoch, ..Default::default() })
    }
}
