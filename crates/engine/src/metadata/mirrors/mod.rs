//! The controller's decisions about mirrors (ADR 0035): their life cycle here, and what follows the
//! source in the submodules.
//!
//! ```text
//! Mirroring ⇄ Paused ⇄ CuttingOver ─► CutOver
//!     └─────────┴──────────┴─► FailingOver ─► FailedOver
//!     └─────────┴──────────┴─► Detached ─► Mirroring or FailingOver
//! ```

mod acls;
mod adoption;
mod groups;
mod losses;
mod new_copies;
mod progress;
mod promotion;
mod records;
mod repair;
mod settings;
#[cfg(test)]
mod tests;
mod topics;

pub use self::acls::AclSync;
pub use self::groups::{GroupSync, MirrorGroups, SourceGroupSettings};
pub use self::losses::correct_mirror_links;
pub use self::new_copies::SourceAcls;
pub use self::progress::{CheckedEpoch, TopicProgress};
pub use self::promotion::Promotions;
pub use self::repair::{LogBounds, MirrorRepair, RepairReport, RepairTarget};
pub use self::topics::{SourceTopic, TopicSync};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::Settings;
use wire::mirror::{MirrorOperation, MirrorSpec, MirrorState, Problem};
use wire::ownership::Actor;

use self::records::{link_record, mirror_record};
use super::configs::Author;
use super::decision::Decision;
use super::image::{Image, Mirror, MirrorHistory, MirrorLink, MirrorPart, ProducerIdJump};
use super::incarnation::IncarnationControl;
use super::record::Record;
use super::security::SecurityControl;
use super::topic_settings::TopicSettings;
use super::topics::TopicCreation;
use crate::mirror::check_spec;

const MIRRORS_MAX: usize = 32;
/// The limits for one namespace other than the Cluster's, and for all of those together.
const MIRRORS_PER_TENANT_MAX: usize = 8;
const TENANT_MIRRORS_MAX: usize = 24;
/// Producer IDs jump to a random place in this range. Kafka never gets there, and JSON numbers are
/// still exact.
const JUMP_TARGETS: std::ops::Range<i64> = 1 << 40..(1 << 53) - (1 << 40);

/// The problems of each item that a decision covers, by name.
type ItemResults = BTreeMap<String, Vec<Problem>>;

/// A request to change a mirror.
#[derive(Clone, Debug)]
pub struct AlterMirror {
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
    #[error("there is no mirror {0}")]
    NotFound(Arc<str>),
    #[error("mirror {0} already exists")]
    AlreadyExists(Arc<str>),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Refused(String),
}

/// What a command accepts lasts until its next request. A resource has it in its definition.
fn take_acceptance(mirror: &mut Mirror, request: &AlterMirror) {
    if mirror.owner.is_none() {
        mirror.spec.accepted.clone_from(&request.spec.accepted);
    }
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

/// Decides a mirror's life cycle, from its definition to its promotion, and stores its progress.
///
/// Invariant: a requested state never undoes a promotion, and a cut-over knows where each copied
/// partition ends.
#[derive(Clone, Copy, Debug)]
pub struct MirrorControl<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
    incarnations: IncarnationControl<'a>,
}

impl<'a> MirrorControl<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            image,
            topic_settings: TopicSettings::new(image, settings),
            incarnations: IncarnationControl::new(image, settings),
        }
    }

    /// Creates, changes or deletes a mirror.
    pub fn alter_mirror(&self, request: &AlterMirror) -> Decision<Result<(), MirrorError>> {
        match self.alter_mirror_records(request) {
            Ok(records) => Decision { records, reply: Ok(()) },
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    fn alter_mirror_records(&self, request: &AlterMirror) -> Result<Vec<Record>, MirrorError> {
        let name = &request.name;
        let existing = self.image.mirror(name);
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
                let mut mirror = Mirror::clone(existing.ok_or_else(not_found)?);
                take_acceptance(&mut mirror, request);
                Ok(Vec::from_iter(self.changed_mirror(request, mirror)?))
            }
            MirrorOperation::Delete => {
                Ok(self.delete_mirror(name, existing.ok_or_else(not_found)?, request.now_ms))
            }
            MirrorOperation::Retry => {
                existing.ok_or_else(not_found)?;
                let cleared = self.image.read_only_topics(name).filter_map(|(topic, link)| {
                    let mut link = MirrorLink::clone(link);
                    link.stopped.clear();
                    link.history.diverged_at.clear();
                    link_record(self.image, topic.id, link)
                });
                Ok(cleared.collect())
            }
            MirrorOperation::CutOverPart => self.choose_part(request, live.ok_or_else(not_found)?),
            MirrorOperation::Repair | MirrorOperation::PreviewRepair => {
                Err(MirrorError::Invalid("a repair needs a target".to_owned()))
            }
        }
    }

    fn choose_part(
        &self,
        request: &AlterMirror,
        mirror: &Mirror,
    ) -> Result<Vec<Record>, MirrorError> {
        let MirrorSpec { topics, groups, .. } = request.spec.clone();
        let mut mirror = mirror.clone();
        take_acceptance(&mut mirror, request);
        if topics.is_empty() && groups.is_empty() {
            mirror.history.part = None;
        } else if mirror
            .history
            .part
            .as_ref()
            .is_none_or(|part| part.topics != topics || part.groups != groups)
        {
            // The limits of a definition apply, but the list of topics may be empty.
            let limited = MirrorSpec {
                exclude_topics: topics.clone(),
                groups: groups.clone(),
                ..mirror.spec.clone()
            };
            check_spec(&request.name, &limited)
                .map_err(|error| MirrorError::Invalid(error.to_string()))?;
            if mirror.state != MirrorState::Mirroring {
                return Err(MirrorError::Refused(format!(
                    "chosen topics are cut over in the state Mirroring, not {}",
                    mirror.state.name()
                )));
            }
            if request.owner.is_none() && mirror.pending_part().is_some() {
                return Err(MirrorError::Refused(
                    "other topics or groups are being cut over; hint: wait for that, or withdraw it with `klamm mirror resume`".to_owned(),
                ));
            }
            mirror.history.part = Some(MirrorPart { topics, groups, is_done: false });
        }
        Ok(Vec::from_iter(mirror_record(self.image, &request.name, mirror)))
    }

    /// Returns why a tenant may have no further mirror.
    fn tenant_limit(&self, request: &AlterMirror) -> Option<String> {
        /// The operator names a tenant's mirror `NAMESPACE_NAME`.
        fn tenant(name: &str, has_resource: bool) -> Option<&str> {
            let (namespace, _) = name.split_once('_')?;
            has_resource.then_some(namespace)
        }
        let namespace = tenant(&request.name, request.owner.is_some())?;
        let mirrors = self.image.mirrors();
        let tenants: Vec<&str> =
            mirrors.filter_map(|(name, mirror)| tenant(name, mirror.owner.is_some())).collect();
        if tenants.iter().filter(|other| **other == namespace).count() >= MIRRORS_PER_TENANT_MAX {
            return Some(format!(
                "namespace {namespace} may have {MIRRORS_PER_TENANT_MAX} mirrors"
            ));
        }
        (tenants.len() >= TENANT_MIRRORS_MAX).then(|| {
            format!("the namespaces other than the Cluster's may have {TENANT_MIRRORS_MAX} mirrors together")
        })
    }

    fn define_mirror(&self, request: &AlterMirror) -> Result<Vec<Record>, MirrorError> {
        let AlterMirror { name, spec, .. } = request;
        check_spec(name, spec).map_err(|error| MirrorError::Invalid(error.to_string()))?;
        let existing = self.image.mirror(name);
        let others = || self.image.mirrors().filter(|(other, _)| *other != name);
        let copies_schemas = |it: &Mirror| {
            it.holds_registry || (it.spec.schema_registry.is_some() && it.state.is_copying())
        };
        let refusal = if self.image.is_read_only_copy() || self.incarnations.awaits_restore() {
            Some("this cluster is a read-only copy, or waits for its restore".to_owned())
        } else if others().count() >= MIRRORS_MAX {
            Some(format!("a cluster may have {MIRRORS_MAX} mirrors"))
        } else if existing.is_none()
            && let Some(refusal) = self.tenant_limit(request)
        {
            Some(refusal)
        } else if spec.schema_registry.is_some() {
            let other = others().find(|(_, it)| copies_schemas(it));
            other.map(|(other, _)| format!("mirror {other} already copies schemas"))
        } else {
            None
        };
        if let Some(refusal) = refusal {
            return Err(MirrorError::Refused(refusal));
        }
        let mut mirror = existing.map(|it| Mirror::clone(it)).unwrap_or(Mirror {
            spec: MirrorSpec::default(),
            state: MirrorState::Detached,
            state_since_ms: 0,
            owner: None,
            author: None,
            source_cluster_id: None,
            copied_acls: BTreeSet::new(),
            holds_registry: false,
            history: MirrorHistory::default(),
        });
        if mirror.state == MirrorState::Detached {
            mirror.state = MirrorState::Mirroring;
            mirror.state_since_ms = request.now_ms;
            mirror.history.part = None;
        }
        mirror.spec = spec.clone();
        mirror.owner.clone_from(&request.owner);
        mirror.author.clone_from(&request.author);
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
        assert!(!mirror.state.is_promoted() || state == mirror.state, "a promotion is final");
        if state != mirror.state {
            mirror.state = state;
            mirror.state_since_ms = request.now_ms;
        }
        if state != MirrorState::Mirroring || request.operation == MirrorOperation::SetState {
            mirror.history.part.take_if(|part| !part.is_done);
        }
        Ok(mirror_record(self.image, &request.name, mirror))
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
        if self.image.read_only_topics(name).next().is_none() && !mirror.holds_registry {
            let topics = self.image.mirrored_topics(name);
            let released = topics.filter_map(|(topic, link)| {
                link_record(self.image, topic.id, link.without_mirror())
            });
            return released
                .chain([Record::Mirror { name: Arc::clone(name), mirror: None }])
                .collect();
        }
        let mut records = Vec::new();
        // Topics that were cut over before the rest stay in the mirror, or it could adopt them again.
        if mirror.state.is_promoted() {
            for (topic, link) in self.image.mirrored_topics(name) {
                records.extend(link_record(self.image, topic.id, link.without_mirror()));
            }
        }
        if mirror.state != MirrorState::Detached {
            let mut detached =
                Mirror { state: MirrorState::Detached, state_since_ms: now_ms, ..mirror.clone() };
            detached.history.part = None;
            records.extend(mirror_record(self.image, name, detached));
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
        let record = self.image.mirror(name).and_then(|mirror| {
            mirror_record(self.image, name, Mirror { holds_registry, ..Mirror::clone(mirror) })
        });
        Decision { records: Vec::from_iter(record), reply: () }
    }
}

/// Makes ACLs follow a mirror's source, and tells the copied ones from this cluster's own.
///
/// Invariant: a mirror that does not adopt deletes only ACLs that it has copied.
#[derive(Clone, Copy, Debug)]
pub struct MirrorAcls<'a> {
    image: &'a Image,
    security: SecurityControl<'a>,
}

impl<'a> MirrorAcls<'a> {
    pub(super) fn new(image: &'a Image, actor: &'a Actor) -> Self {
        Self { image, security: SecurityControl::new(image, actor) }
    }
}

/// Creates and adopts a mirror's topics.
///
/// Invariant: a topic has one mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorTopics<'a> {
    image: &'a Image,
    settings: &'a Settings,
    topic_settings: TopicSettings<'a>,
    creation: TopicCreation<'a>,
    acls: MirrorAcls<'a>,
}

impl<'a> MirrorTopics<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings, actor: &'a Actor) -> Self {
        Self {
            image,
            settings,
            topic_settings: TopicSettings::new(image, settings),
            creation: TopicCreation::new(image, settings),
            acls: MirrorAcls::new(image, actor),
        }
    }
}
