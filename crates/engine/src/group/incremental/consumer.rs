//! The consumer group protocol (KIP-848): subscriptions and ConsumerGroupHeartbeat handling.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{GroupSettings, Settings};
use wire::consumer_group_heartbeat::response::{Assignment, TopicPartitions};
use wire::consumer_offsets::ConsumerGroupMemberMetadataValue as Metadata;
use wire::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Str};

use super::assignor::{Assignor, Slot, Subscriptions};
use super::membership::{Capacity, JOIN_EPOCH, Member, Membership, Protocol};
use super::pattern::Pattern;
use super::reconcile::{HeartbeatFields, waiting_interval_ms};
use super::records::group_adjacent;
use super::{Caller, HeartbeatError};
use crate::TopicId;
use crate::group::protocol::StepContext;
use crate::group::{GroupError, OffsetToCommit};
use crate::metadata::Image;

/// The maximum number of distinct subscription patterns in one group.
const MAX_PATTERNS: usize = 32;

pub(crate) type Partition = (TopicId, i32);

/// What a consumer group derives from the cluster's metadata.
#[derive(Debug, Default)]
pub(crate) struct Consumer {
    patterns: BTreeMap<Str, Pattern>,
    /// The subscribed topics and their partition counts at the last assignment, by id.
    topics: Vec<(TopicId, i32)>,
    checked_version: u64,
}

impl Protocol for Consumer {
    type Assignable = Partition;
    type Metadata = Metadata;

    fn instance_id(metadata: &Metadata) -> Option<&str> {
        metadata.instance_id.as_deref()
    }

    fn rebalance_timeout_ms(metadata: &Metadata) -> i32 {
        metadata.rebalance_timeout_ms
    }

    fn session_timeout_ms(metadata: &Metadata, settings: &GroupSettings) -> i32 {
        let classic = metadata.classic_member_metadata.as_ref();
        classic.map_or(settings.consumer_session_timeout_ms, |it| it.session_timeout_ms)
    }

    fn metadata_overhead(metadata: &Metadata) -> usize {
        size_of_val(&*metadata.subscribed_topic_names)
            + size_of_val(super::classic_members::protocols(metadata))
    }

    fn is_classic(metadata: &Metadata) -> bool {
        metadata.classic_member_metadata.is_some()
    }

    fn is_available(
        group: &Membership<Self>,
        member: &Member<Self>,
        assignable: &Partition,
    ) -> bool {
        group.owners(*assignable).all(|owner| std::ptr::eq(owner, member))
    }

    fn reads(group: &Membership<Self>, topic: &str) -> bool {
        group.members.values().any(|it| group.protocol.subscribes(&it.metadata, topic))
    }

    fn assignable_for_offset(&self, offset: &OffsetToCommit) -> Option<Partition> {
        Some((offset.topic_id, offset.partition.partition))
    }

    fn on_empty(&mut self) {
        *self = Self::default();
    }

    fn bytes(&self) -> usize {
        self.patterns.values().map(Pattern::bytes).sum::<usize>() + size_of_val(&*self.topics)
    }
}

fn pattern_of(metadata: &Metadata) -> Option<&Str> {
    metadata.subscribed_topic_regex.as_ref().filter(|it| !it.is_empty())
}

/// Returns a key that is equal for members with the same subscription.
fn subscription_key(metadata: &Metadata) -> (&[Str], Option<&Str>) {
    (&metadata.subscribed_topic_names, pattern_of(metadata))
}

/// Sorts and deduplicates topic names, so that a reordered subscription is not a change.
pub(super) fn sorted_distinct(names: &[Str]) -> Vec<Str> {
    BTreeSet::from_iter(names).into_iter().cloned().collect()
}

impl Consumer {
    /// Whether the member subscribes to `topic`. A pattern that is not resolved yet counts as
    /// matching.
    fn subscribes(&self, metadata: &Metadata, topic: &str) -> bool {
        let matches = |pattern: &Str| {
            self.patterns
                .get(pattern)
                .is_none_or(|it| it.is_scanning() || it.topics.contains(topic))
        };
        metadata.subscribed_topic_names.binary_search_by(|it| it.as_str().cmp(topic)).is_ok()
            || pattern_of(metadata).is_some_and(matches)
    }

    /// The existing topics of a subscription, with their partition counts.
    fn topics_of(&self, metadata: &Metadata, image: &Image) -> Vec<(TopicId, i32)> {
        let pattern = pattern_of(metadata).and_then(|it| self.patterns.get(it));
        let matched = pattern.into_iter().flat_map(|it| &it.topics).map(|it| &**it);
        let names = metadata.subscribed_topic_names.iter().map(Str::as_str).chain(matched);
        names
            .filter_map(|name| image.topic(name))
            .map(|it| (it.id, it.partitions.len() as i32))
            .collect()
    }
}

impl Membership<Consumer> {
    pub(super) fn heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        caller: &Caller,
        step: &StepContext<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse, HeartbeatError> {
        let heartbeat = HeartbeatFields {
            id: Arc::from(&*request.member_id),
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
            owned: request.topic_partitions.as_ref().map(|topics| {
                topics
                    .iter()
                    .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)))
                    .collect()
            }),
        };
        let mut response = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: heartbeat.epoch,
            ..Default::default()
        };
        if heartbeat.epoch < JOIN_EPOCH {
            self.leave(&heartbeat, step.now)?;
            return Ok(response);
        }
        let (id, replaced) = (&heartbeat.id, self.validate_heartbeat(&heartbeat)?);
        let existing =
            if heartbeat.epoch != JOIN_EPOCH { self.members.get(&replaced) } else { None };
        let is_current = existing.is_some_and(|it| it.current.epoch == heartbeat.epoch);
        let metadata = updated_metadata(
            existing.map_or_else(empty_metadata, |it| it.metadata.clone()),
            request,
            caller,
        );
        self.subscribe(id, &replaced, &metadata, caller.available_bytes, step)?;

        let settings = step.cluster.group_settings(&self.id);
        let (interval_ms, mut is_scanning) = (settings.consumer_heartbeat_interval_ms, false);
        if let Some(pattern) =
            pattern_of(&metadata).and_then(|it| self.protocol.patterns.get_mut(it))
        {
            // As in Kafka, a joining member gets its named topics first, and the matches of a new pattern afterwards.
            if heartbeat.epoch == JOIN_EPOCH && !metadata.subscribed_topic_names.is_empty() {
                is_scanning = true;
            } else if pattern.resolve(caller.principal.as_ref(), step) {
                self.bump_epoch();
            } else {
                is_scanning = pattern.is_scanning();
            }
        }
        self.update_targets(&settings, step);
        if self.assignment_epoch < self.epoch {
            // The member gives up unsubscribed topics without waiting for the assignor.
            let member = self.members.get_mut(id).expect("it was admitted");
            let topic = |id| step.cluster.image().visible_topic_by_id(id);
            member.target.retain(|(id, _)| {
                topic(*id).is_some_and(|it| self.protocol.subscribes(&metadata, &it.name))
            });
        }
        let must_send = self.reconcile(id, heartbeat.owned.as_ref());
        self.renew_session(id, !self.members[id].current.revoking.is_empty(), &settings, step.now);

        // Clients send all fields after an error, when they may have missed an assignment.
        let is_full = request.rebalance_timeout_ms >= 0 && heartbeat.owned.is_some();
        let current = &self.members[id].current;
        if must_send || is_full || !is_current {
            let topics =
                group_adjacent(current.assigned.keys().copied()).map(|(topic_id, partitions)| {
                    TopicPartitions { topic_id, partitions, ..Default::default() }
                });
            response.assignment =
                Some(Assignment { topic_partitions: topics.collect(), ..Default::default() });
        }
        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms = self.schedule_heartbeat(id, interval_ms, step.now);
        if is_scanning {
            response.heartbeat_interval_ms = waiting_interval_ms(interval_ms);
        }
        Ok(response)
    }

    /// Adds or updates a member with [`Self::admit`], and bumps the group epoch if its subscription
    /// changed.
    pub(super) fn subscribe(
        &mut self,
        id: &Arc<str>,
        replaced: &Arc<str>,
        metadata: &Metadata,
        available_bytes: usize,
        step: &StepContext<'_>,
    ) -> Result<(), HeartbeatError> {
        let is_same = self.members.get(replaced).is_some_and(|it| {
            subscription_key(&it.metadata) == subscription_key(metadata)
                && it.metadata.server_assignor == metadata.server_assignor
        });
        if !is_same && let Some(pattern) = pattern_of(metadata) {
            let others = self.members.iter().filter(|(id, _)| *id != replaced);
            let patterns = others.filter_map(|(_, it)| pattern_of(&it.metadata)).chain([pattern]);
            if BTreeSet::from_iter(patterns).len() > MAX_PATTERNS {
                let message = format!("a group may use at most {MAX_PATTERNS} different patterns");
                return Err(GroupError::InvalidRegularExpression.with_message(message));
            }
        }
        let members = step.cluster.settings().groups.consumer_max_size;
        self.admit(
            id,
            replaced,
            metadata,
            Capacity { members, record_bytes: step.config.max_batch_bytes, available_bytes },
        )?;
        if !is_same {
            self.bump_epoch();
        }
        if !is_same || self.is_restored {
            self.update_patterns(step.cluster.image());
        }
        Ok(())
    }

    /// Compiles new patterns and drops unused ones. Until a pattern is first resolved, it is
    /// assumed to match the topics assigned to its members, so that a new coordinator revokes
    /// nothing.
    fn update_patterns(&mut self, image: &Image) {
        let mut users: BTreeMap<&Str, Vec<&Member<Consumer>>> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(text) = pattern_of(&member.metadata) {
                users.entry(text).or_default().push(member);
            }
        }
        let patterns = &mut self.protocol.patterns;
        patterns.retain(|text, _| users.remove(text).is_some());
        for (text, members) in users {
            let Ok(mut pattern) = Pattern::new(text) else { continue };
            for member in members {
                let owned = member
                    .current
                    .assignables()
                    .filter_map(|(id, _)| image.visible_topic_by_id(*id));
                let named = &member.metadata.subscribed_topic_names;
                let matched = owned.filter(|topic| {
                    named.binary_search_by(|it| it.as_str().cmp(&topic.name)).is_err()
                });
                pattern.topics.extend(matched.map(|it| Arc::clone(&it.name)));
            }
            patterns.insert(text.detached(), pattern);
        }
    }

    /// The assignor that most members ask for.
    pub(super) fn assignor(&self, settings: &Settings) -> Assignor {
        let votes = |name| {
            self.members
                .values()
                .filter(|it| it.metadata.server_assignor.as_deref() == Some(name))
                .count()
        };
        Assignor::enabled(settings).min_by_key(|it| Reverse(votes(it.name()))).unwrap_or_default()
    }

    /// Whether the target assignment is out of date: the subscribed topics have changed, or the
    /// assignor has not run since the group was loaded.
    pub(super) fn has_outdated_targets(&mut self, step: &StepContext<'_>) -> bool {
        let is_outdated = self.is_restored
            || (self.protocol.checked_version != step.cluster_version
                && self.subscriptions(step.cluster.image()).0 != self.protocol.topics);
        if !is_outdated {
            self.protocol.checked_version = step.cluster_version;
        }
        is_outdated
    }

    /// Detects changed topics, and runs the assignor if it is due.
    pub(super) fn update_targets(&mut self, settings: &GroupSettings, step: &StepContext<'_>) {
        if !self.is_restored
            && self.assignment_epoch == self.epoch
            && self.has_outdated_targets(step)
        {
            self.bump_epoch();
        }
        if !self.is_assignment_due(step.now) {
            return;
        }
        let (topics, input) = self.subscriptions(step.cluster.image());
        let members: Vec<_> = self.members.values().collect();
        let slots = match self.assignor(step.cluster.settings()) {
            Assignor::Uniform => {
                let slot = |(id, index): &Partition| {
                    Some((*index, topics.binary_search_by_key(id, |it| it.0).ok()?))
                };
                input.uniform(
                    members.iter().map(|it| it.target.iter().filter_map(slot).collect()).collect(),
                )
            }
            Assignor::Range => {
                // Static members keep their ranges when their member ids change.
                let mut order: Vec<usize> = (0..members.len()).collect();
                order.sort_by_key(|index| {
                    let instance_id = &members[*index].metadata.instance_id;
                    (instance_id.is_none(), instance_id)
                });
                input.range(&order)
            }
        };
        let partition = |(index, topic): Slot| (topics[topic].0, index);
        let targets = slots.into_iter().map(|it| it.into_iter().map(partition).collect()).collect();
        self.set_targets(targets, settings.consumer_assignment_interval_ms, step.now);
        self.protocol.topics = topics;
    }

    /// All subscribed topics by id, and the assignor's input, which refers to them by index.
    fn subscriptions(&self, image: &Image) -> (Vec<(TopicId, i32)>, Subscriptions) {
        let (mut indexes, mut sets) = (BTreeMap::new(), Vec::new());
        let members = self.members.values().map(|member| {
            *indexes.entry(subscription_key(&member.metadata)).or_insert_with(|| {
                sets.push(self.protocol.topics_of(&member.metadata, image));
                sets.len() - 1
            })
        });
        let members = members.collect();
        let topics = Vec::from_iter(BTreeSet::from_iter(sets.iter().flatten().copied()));
        let sets = sets
            .iter()
            .map(|set| set.iter().filter_map(|it| topics.binary_search(it).ok()).collect());
        let input = Subscriptions {
            partitions: topics.iter().map(|it| it.1).collect(),
            sets: sets.collect(),
            members,
        };
        (topics, input)
    }
}

/// Returns the member's metadata, updated with the fields that the heartbeat sets.
fn updated_metadata(
    old: Metadata,
    request: &ConsumerGroupHeartbeatRequest,
    caller: &Caller,
) -> Metadata {
    Metadata {
        instance_id: request.instance_id.clone().or(old.instance_id),
        rack_id: request.rack_id.clone().or(old.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.client_host.clone(),
        subscribed_topic_names: request
            .subscribed_topic_names
            .as_deref()
            .map_or(old.subscribed_topic_names, sorted_distinct),
        subscribed_topic_regex: request
            .subscribed_topic_regex
            .clone()
            .or(old.subscribed_topic_regex),
        rebalance_timeout_ms: if request.rebalance_timeout_ms < 0 {
            old.rebalance_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        server_assignor: request.server_assignor.clone().or(old.server_assignor),
        classic_member_metadata: None,
        unknown: old.unknown,
    }
}

fn empty_metadata() -> Metadata {
    Metadata {
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: None,
        server_assignor: None,
        ..Default::default()
    }
}
