//! Mirrors, their topics, and the range of producer IDs that keeps them safe (ADR 0035).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Properties, SecurityConfig};
use wire::acl::{Acl, Operation, ResourceType};
use wire::mirror::{MirrorSpec, MirrorState, StopReason};
use wire::ownership::{Actor, Change, Object, ObjectKind, Owner};

use super::{Image, LinkHistory, MirrorHistory, Topic};
use crate::ids::{Offset, TopicId};
use crate::metadata::configs::Author;
use crate::metadata::ownership::Refusal;
use crate::security::Requester;

/// How many producer IDs may have been allocated since an image was current.
const PRODUCER_ID_MARGIN: i64 = 1 << 24;

/// A copy of topics from another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    /// What is copied.
    pub spec: MirrorSpec,
    pub state: MirrorState,
    /// When the state was entered.
    pub state_since_ms: i64,
    /// The resource that manages the mirror.
    pub owner: Option<Arc<str>>,
    /// The user whose ACLs apply to the mirror, unless none apply to that user.
    pub author: Option<Author>,
    /// The source's cluster ID, once a topic has been copied from it.
    pub source_cluster_id: Option<Arc<str>>,
    /// The ACLs that the mirror has created. They are deleted when the source deletes them.
    pub copied_acls: BTreeSet<Arc<Acl>>,
    /// Whether the schema registry may be in import mode for this mirror.
    pub holds_registry: bool,
    /// What is remembered for reversals and repairs.
    pub history: MirrorHistory,
}

/// The link from a topic to its mirror. It outlives the promotion and the mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorLink {
    /// The mirror's name; empty once a promoted mirror is deleted.
    pub mirror: Arc<str>,
    /// The ID of the source's topic; zero if the source has none.
    pub source_id: TopicId,
    /// When the topic became read-only.
    pub since_ms: i64,
    /// The topic has everything that the source had at this time. It is set when the topic first
    /// catches up, and afterwards advanced only for compacted topics.
    pub complete_as_of_ms: Option<i64>,
    /// The overrides that the mirror has set.
    pub settings: Properties,
    /// The partitions that are no longer copied.
    pub stopped: BTreeMap<i32, StopReason>,
    /// Set once the topic accepts producers.
    pub promotion: Option<Promotion>,
    /// What is remembered for reversals and repairs.
    pub history: LinkHistory,
}

/// Where the copy of a topic ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Promotion {
    /// The first offset that was not copied, by partition; -1 if it had no leader.
    pub ends: Vec<Offset>,
    /// The partition, producer ID and first offset of the transactions that were open.
    pub aborted: Vec<(i32, i64, Offset)>,
}

/// The jump that a cluster's producer IDs make before its first mirror, away from those of any source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerIdJump {
    /// The cluster issued the IDs below this one before the jump. A source may have issued them too.
    pub from: i64,
    /// The first ID after the jump.
    pub to: i64,
}

impl MirrorLink {
    /// Whether the source's topic with this ID is the one that is copied. Not every source has IDs.
    pub fn is_from(&self, source_id: TopicId) -> bool {
        self.source_id == source_id || self.source_id.is_zero() || source_id.is_zero()
    }

    /// Returns the link of a writable topic that no mirror is concerned with any more. It keeps what a
    /// later mirror between the same topics needs.
    #[must_use]
    pub fn without_mirror(&self) -> Self {
        let ends = self.promotion.iter().flat_map(|promotion| promotion.ends.clone()).collect();
        Self {
            mirror: Arc::default(),
            promotion: Some(Promotion { ends, aborted: Vec::new() }),
            history: LinkHistory { recent_producers: BTreeSet::new(), ..self.history.clone() },
            ..self.clone()
        }
    }
}

impl Mirror {
    /// Whether the definition and the requested change are the same as in an `earlier` version.
    pub fn has_same_task(&self, earlier: &Self) -> bool {
        self.state == earlier.state
            && self.state_since_ms == earlier.state_since_ms
            && self.spec == earlier.spec
            && self.pending_part() == earlier.pending_part()
    }

    /// Returns for whom the mirror acts.
    pub fn actor(&self) -> Actor {
        self.owner.as_deref().and_then(Owner::parse).map_or(Actor::Client, Actor::Resource)
    }

    /// Checks that the owner and the protection of an object permit a change by this mirror.
    pub fn check_change(
        &self,
        image: &Image,
        kind: ObjectKind,
        name: &str,
        change: Change,
    ) -> Result<(), Refusal> {
        let object = Object::new(kind, name);
        // Before there were owners, a team could fill a topic that the Cluster's namespace had declared for it.
        if kind == ObjectKind::Topic && change == Change::Adopt {
            let linked = image.topic(name).and_then(|it| image.mirror(&it.active_link()?.mirror));
            let namespace = |object: &Object| image.ownership(object).map(|it| &it.owner.namespace);
            if linked.is_some_and(|it| it.owner == self.owner)
                && namespace(&object) == namespace(&Object::new(ObjectKind::Cluster, ""))
            {
                return Ok(());
            }
        }
        image.check_change(&self.actor(), &object, change)
    }

    /// Whether the mirror's author may perform an operation.
    pub fn allows(
        &self,
        (image, config): (&Image, &SecurityConfig),
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        if !config.has_authorizer() {
            return true;
        }
        let Some(author) = self.author.as_ref() else {
            return true;
        };
        let requester = Requester {
            principal: &author.principal,
            alias: author.alias.as_deref(),
            address: author.address,
            allow_by_default: config.allow_by_default,
        };
        config.super_principals().any(|it| it == requester.principal || Some(it) == requester.alias)
            || image.security().acls.allows(&requester, operation, kind, name)
    }

    /// Whether the mirror's scope and its author's ACLs let it write to a topic.
    pub fn may_write(&self, context: (&Image, &SecurityConfig), topic: &str) -> bool {
        self.spec.is_in_scope(topic)
            && self.allows(context, Operation::Write, ResourceType::Topic, topic)
    }
}

impl Topic {
    /// See [`MirrorLink::may_be_rewound`].
    pub fn may_be_rewound(&self, index: i32) -> bool {
        self.active_link().is_some_and(|link| link.may_be_rewound(index))
    }

    /// Returns the link to a mirror, while that makes the topic read-only.
    pub fn active_link(&self) -> Option<&Arc<MirrorLink>> {
        self.link.as_ref().filter(|it| it.promotion.is_none())
    }
}

impl Image {
    pub(super) fn set_mirror(&mut self, name: &Arc<str>, mirror: Option<&Arc<Mirror>>) {
        match mirror {
            Some(mirror) => self.mirrors.insert(Arc::clone(name), Arc::clone(mirror)),
            None => self.mirrors.remove(name),
        };
    }

    /// Returns a mirror by name.
    pub fn mirror(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.mirrors.get(name)
    }

    /// Returns all mirrors, in name order.
    pub fn mirrors(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Mirror>)> {
        self.mirrors.iter()
    }

    /// Returns a mirror's topics, in name order.
    pub fn mirrored_topics<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Topic>, &'a Arc<MirrorLink>)> {
        let linked = self.topics().filter_map(|topic| Some((topic, topic.link.as_ref()?)));
        linked.filter(move |(_, link)| *link.mirror == *mirror)
    }

    /// Returns those of a mirror's topics that have not been promoted.
    pub fn read_only_topics<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Topic>, &'a Arc<MirrorLink>)> {
        self.mirrored_topics(mirror).filter(|(_, link)| link.promotion.is_none())
    }

    /// Whether a mirror copies a topic of the source, or should. `is_selected` is whether it matches.
    pub fn should_copy(&self, mirror: &str, topic: &str, is_selected: bool) -> bool {
        let has_moved = |mirror: &Arc<Mirror>| mirror.history.moved_topics.contains_key(topic);
        match self.topic(topic).and_then(|topic| topic.link.as_ref()) {
            Some(link) if *link.mirror == *mirror => link.promotion.is_none(),
            _ => is_selected && !self.mirror(mirror).is_some_and(has_moved),
        }
    }

    /// Returns the jump of the producer IDs; all zero if there has been none.
    pub fn producer_id_jump(&self) -> ProducerIdJump {
        self.producer_id_jump
    }

    /// Whether this cluster has issued a producer ID since the jump.
    pub fn is_local_producer(&self, id: i64) -> bool {
        (self.producer_id_jump.to..self.next_producer_id + PRODUCER_ID_MARGIN).contains(&id)
    }
}
