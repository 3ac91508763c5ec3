//! The controller's decisions about mirrors (ADR 0035): their life cycle here, and what follows the
//! source in `topics` and `progress`.
//!
//! ```text
//! Mirroring ⇄ Paused ⇄ CuttingOver ─► CutOver
//!     └─────────┴──────────┴─► FailingOver ─► FailedOver
//!     └─────────┴──────────┴─► Detached ─► Mirroring or FailingOver
//! ```

mod progress;
#[cfg(test)]
mod tests;
mod topics;

pub use self::progress::TopicProgress;
pub use self::topics::{SourceTopic, TopicSync};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::mirror::{MirrorOperation, MirrorSpec, MirrorState};

use super::configs::Author;
use super::controller::{Controller, Decision};
use super::features::{LEVEL_MIRRORS, LevelTooLow};
use super::image::{Mirror, MirrorLink, ProducerIdJump, Topic};
use super::record::Record;
use crate::mirror::check_spec;

const MIRRORS_MAX: usize = 32;
/// Producer IDs jump to a random place in this range. Kafka never gets there, and JSON numbers are
/// still exact.
const JUMP_TARGETS: std::ops::Range<i64> = 1 << 40..(1 << 53) - (1 << 40);

/// A request to change a mirror.
#[derive(Clone, Debug)]
pub struct AlterMirror {
    /// The mirror's name.
    pub name: Arc<str>,
    /// What to do.
    pub operation: MirrorOperation,
    /// The definition, for the operations that create or update.
    pub spec: MirrorSpec,
    /// The state to enter. `CutOver` and `FailedOver` start the transition to that state.
    pub state: Option<MirrorState>,
    /// The resource that sends the request.
    pub owner: Option<Arc<str>>,
    /// The user who sends it, if ACLs apply to that user.
    pub author: Option<Author>,
    /// The current time.
    pub now_ms: i64,
    /// Random bits for the jump of the producer IDs.
    pub random_bits: u64,
}

/// The reason a mirror was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    /// The metadata level has no records for mirrors.
    #[error(transparent)]
    LevelTooLow(#[from] LevelTooLow),
    /// Maps to `RESOURCE_NOT_FOUND`.
    #[error("there is no mirror {0}")]
    NotFound(Arc<str>),
    /// Maps to `DUPLICATE_RESOURCE`.
    #[error("mirror {0} already exists")]
    AlreadyExists(Arc<str>),
    /// Maps to `INVALID_REQUEST`.
    #[error("{0}")]
    Invalid(String),
    /// Maps to `POLICY_VIOLATION`.
    #[error("{0}")]
    Refused(String),
}

fn mirror_record(name: &Arc<str>, mirror: Mirror) -> Record {
    Record::Mirror { name: Arc::clone(name), mirror: Some(Arc::new(mirror)) }
}

fn link_record(topic: &Topic, link: MirrorLink) -> Record {
    Record::MirrorLink { topic_id: topic.id, link: Some(Arc::new(link)) }
}

/// Returns the state that a request for `wanted` leads to.
fn next_state(current: MirrorState, wanted: MirrorState) -> Result<MirrorState, MirrorError> {
    use MirrorState::{CutOver, CuttingOver, Detached, FailedOver, FailingOver, Mirroring, Paused};
    match (current, wanted) {
        (_, CuttingOver | FailingOver | Detached) => {
            Err(MirrorError::Invalid(format!("{} cannot be requested", wanted.name())))
        }
        (CutOver | FailedOver | FailingOver, CutOver | FailedOver) => Ok(current),
        (CutOver | FailedOver | FailingOver, _) => {
            Err(MirrorError::Refused("the topics were promoted, which cannot be undone".to_owned()))
        }
        (_, FailedOver) => Ok(FailingOver),
        (Detached, _) => Err(MirrorError::Refused(
            "the mirror was deleted; hint: create it again under the same name".to_owned(),
        )),
        (_, CutOver) => Ok(CuttingOver),
        (_, Mirroring | Paused) => Ok(wanted),
    }
}

impl Controller<'_> {
    /// Creates, changes or deletes a mirror.
    pub fn alter_mirror(&self, request: &AlterMirror) -> Decision<Result<(), MirrorError>> {
        match self.alter_mirror_records(request) {
            Ok(records) => Decision { records, reply: Ok(()) },
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    fn alter_mirror_records(&self, request: &AlterMirror) -> Result<Vec<Record>, MirrorError> {
        self.require_level(LEVEL_MIRRORS)?;
        let (name, existing) = (&request.name, self.image.mirror(&request.name));
        // A failover must work even if the operator does not. A resource's own state then follows.
        let is_failover = request.operation == MirrorOperation::SetState
            && request.state == Some(MirrorState::FailedOver);
        let live = existing.filter(|it| it.state != MirrorState::Detached);
        if let Some(live) = live.filter(|it| it.owner != request.owner)
            && !is_failover
            && request.operation != MirrorOperation::Retry
            && !(request.operation == MirrorOperation::Delete && request.owner.is_none())
        {
            return Err(MirrorError::Refused(match &live.owner {
                Some(owner) => format!("{owner} manages mirror {name}; hint: change that resource"),
                None => format!("mirror {name} was created with `klamm mirror create`"),
            }));
        }
        let not_found = || MirrorError::NotFound(Arc::clone(name));
        match request.operation {
            MirrorOperation::Create if live.is_some() => {
                Err(MirrorError::AlreadyExists(Arc::clone(name)))
            }
            MirrorOperation::Create | MirrorOperation::Apply => self.define_mirror(request),
            MirrorOperation::SetState => {
                let mirror = existing.ok_or_else(not_found)?;
                Ok(Vec::from_iter(self.changed_mirror(request, Mirror::clone(mirror))?))
            }
            MirrorOperation::Delete => {
                Ok(self.delete_mirror(name, existing.ok_or_else(not_found)?, request.now_ms))
            }
            MirrorOperation::Retry => {
                existing.ok_or_else(not_found)?;
                let topics = self.image.mirrored_topics(name);
                let stopped = topics.filter(|(_, link)| !link.stopped.is_empty());
                let cleared = stopped.map(|(topic, link)| {
                    link_record(topic, MirrorLink { stopped: BTreeMap::new(), ..(**link).clone() })
                });
                Ok(cleared.collect())
            }
        }
    }

    fn define_mirror(&self, request: &AlterMirror) -> Result<Vec<Record>, MirrorError> {
        let AlterMirror { name, spec, .. } = request;
        check_spec(name, spec).map_err(MirrorError::Invalid)?;
        let existing = self.image.mirror(name);
        let others = || self.image.mirrors().filter(|(other, _)| *other != name);
        let copies_schemas = |it: &Mirror| {
            it.holds_registry || (it.spec.schema_registry.is_some() && it.state.is_copying())
        };
        let refusal = if self.image.is_read_only_copy() || self.awaits_restore() {
            Some("this cluster is a read-only copy, or waits for its restore".to_owned())
        } else if others().count() >= MIRRORS_MAX {
            Some(format!("a cluster may have {MIRRORS_MAX} mirrors"))
        } else if spec.schema_registry.is_some() {
            let other = others().find(|(_, it)| copies_schemas(it));
            other.map(|(other, _)| format!("mirror {other} already copies schemas"))
        } else {
            None
        };
        refusal.map_or(Ok(()), |it| Err(MirrorError::Refused(it)))?;
        let mut mirror = existing.map(|it| Mirror::clone(it)).unwrap_or(Mirror {
            spec: MirrorSpec::default(),
            state: MirrorState::Detached,
            state_since_ms: 0,
            owner: None,
            author: None,
            source_cluster_id: None,
            copied_acls: BTreeSet::new(),
            holds_registry: false,
        });
        if mirror.state == MirrorState::Detached {
            (mirror.state, mirror.state_since_ms) = (MirrorState::Mirroring, request.now_ms);
        }
        mirror.spec = spec.clone();
        (mirror.owner, mirror.author) = (request.owner.clone(), request.author.clone());
        let mut records = self.jump_producer_ids(request.random_bits);
        records.extend(self.changed_mirror(request, mirror)?);
        Ok(records)
    }

    /// Applies the requested state, and returns a record unless nothing has changed.
    fn changed_mirror(
        &self,
        request: &AlterMirror,
        mut mirror: Mirror,
    ) -> Result<Option<Record>, MirrorError> {
        let state = request.state.map_or(Ok(mirror.state), |it| next_state(mirror.state, it))?;
        if state != mirror.state {
            (mirror.state, mirror.state_since_ms) = (state, request.now_ms);
        }
        let is_changed = self.image.mirror(&request.name).is_none_or(|it| **it != mirror);
        Ok(is_changed.then(|| mirror_record(&request.name, mirror)))
    }

    /// Moves the producer IDs out of the way of the copied ones. Otherwise a new producer's first
    /// batch could be taken for a duplicate of a copied batch.
    fn jump_producer_ids(&self, random_bits: u64) -> Vec<Record> {
        if self.image.producer_id_jump() != ProducerIdJump::default() {
            return Vec::new();
        }
        let from = self.image.next_producer_id();
        let span = JUMP_TARGETS.end - JUMP_TARGETS.start;
        let to = (JUMP_TARGETS.start + random_bits.cast_signed().rem_euclid(span)).max(from);
        vec![Record::ProducerIdJump(ProducerIdJump { from, to }), Record::ProducerIds { next: to }]
    }

    /// Removes a mirror, or detaches it while its topics are read-only or the registry imports.
    fn delete_mirror(&self, name: &Arc<str>, mirror: &Mirror, now_ms: i64) -> Vec<Record> {
        let (promoted, active): (Vec<_>, Vec<_>) =
            self.image.mirrored_topics(name).partition(|(_, link)| link.promotion.is_some());
        let mut records: Vec<Record> = promoted
            .into_iter()
            .map(|(topic, link)| link_record(topic, link.without_mirror()))
            .collect();
        if active.is_empty() && !mirror.holds_registry {
            records.push(Record::Mirror { name: Arc::clone(name), mirror: None });
        } else if mirror.state != MirrorState::Detached {
            let (state, state_since_ms) = (MirrorState::Detached, now_ms);
            records.push(mirror_record(name, Mirror { state, state_since_ms, ..mirror.clone() }));
        }
        records
    }

    /// Completes the deletion of a mirror once nothing depends on it.
    pub fn remove_detached_mirror(&self, name: &Arc<str>) -> Decision<()> {
        let mirror = self.image.mirror(name).filter(|it| it.state == MirrorState::Detached);
        let records = mirror.map(|it| self.delete_mirror(name, it, it.state_since_ms));
        Decision { records: records.unwrap_or_default(), reply: () }
    }

    /// Records whether the schema registry may be in import mode for a mirror.
    pub fn set_holds_registry(&self, name: &Arc<str>, holds_registry: bool) -> Decision<()> {
        let mirror = self.image.mirror(name).filter(|it| it.holds_registry != holds_registry);
        let record =
            mirror.map(|it| mirror_record(name, Mirror { holds_registry, ..(**it).clone() }));
        Decision { records: Vec::from_iter(record), reply: () }
    }

    /// Lists what earlier mirrors have left, with the records that discard it.
    pub(super) fn mirror_state_removals(&self) -> Vec<(String, Record)> {
        let links = self.image.topics().filter(|it| it.link.is_some()).map(|topic| {
            let description = format!("topic {} has producer IDs of another cluster", topic.name);
            (description, Record::MirrorLink { topic_id: topic.id, link: None })
        });
        let jump = (self.image.producer_id_jump() != ProducerIdJump::default()).then(|| {
            let record = Record::ProducerIdJump(ProducerIdJump::default());
            ("the cluster has had a mirror".to_owned(), record)
        });
        links.chain(jump).collect()
    }
}
