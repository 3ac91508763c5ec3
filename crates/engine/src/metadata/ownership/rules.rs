//! Decides whether an actor may make a destructive change. ACLs are checked before, and apply as well.

use error_report::{ErrorReport, ToReport, hinted};
use wire::ownership::{Actor, Change, Object, ObjectKind, Owner, OwnerKind, Ownership, Protection};

use super::DELETION_PROTECTION;
use crate::metadata::image::Image;
use crate::metadata::internal::is_internal;
use crate::metadata::record::Resource;

/// Why a change is refused. Maps to `POLICY_VIOLATION`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum Refusal {
    /// The topic has the protecting setting, and no resource keeps it there.
    ProtectedBySetting(Object),
    /// The owner protects the topic from everyone.
    ProtectedFromClients(Object, Owner),
    /// The owner or its Cluster has `deletionProtection`.
    Protected(Object, Owner),
    /// A change of the brokers' defaults would reach a protected topic.
    InheritsRetention(Object),
    /// The object has outlived a resource that protected it.
    Retained(Object, Owner),
    /// Another team's protection has outlived its resource.
    NotHandedOver(Object, Owner),
    /// The topic has the groups, transactions or schemas of all teams.
    Internal(Object),
    /// A Connect or Connector keeps its state in the object.
    InUse(Object, Owner),
    /// Only the owner may make this change.
    Foreign(Object, Owner),
    /// A user has a password or ACLs that no resource gave it.
    Exists(Object),
    /// There are too many owners, or the name is too long.
    Limit(&'static str),
}

impl ToReport for Refusal {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::ProtectedBySetting(object) => hinted(
                format!("{object} has {DELETION_PROTECTION}=true"),
                "set that to false first",
            ),
            Self::ProtectedFromClients(object, owner) => hinted(
                format!("{object} is protected by {owner}"),
                "set protectFromClients: false in that resource first",
            ),
            Self::Protected(object, owner) => hinted(
                format!("{object} is protected by {owner}"),
                "set deletionProtection: false in that resource first",
            ),
            Self::InheritsRetention(object) => hinted(
                format!("{object} is protected, and would keep fewer records with these defaults"),
                "give it its own retention first",
            ),
            Self::Retained(object, owner) => hinted(
                format!("{object} is still protected by the deleted {owner}"),
                "apply that resource again, or use the command line",
            ),
            Self::NotHandedOver(object, owner) => hinted(
                format!("{object} is still protected by the deleted {owner}"),
                "to hand it over, declare it with deletionProtection: false and deletionPolicy: \
                 Retain in that namespace or the Cluster's, and then delete that resource",
            ),
            Self::Internal(object) => {
                hinted(format!("{object} is internal"), "use the command line")
            }
            Self::InUse(object, owner) => format!("{object} holds the state of {owner}").into(),
            Self::Foreign(object, owner) => format!("{object} belongs to {owner}").into(),
            Self::Exists(object) => format!("{object} already has a password or ACLs").into(),
            Self::Limit(limit) => format!("the cluster cannot record an owner: {limit}").into(),
        }
    }
}

/// What the metadata says about an object.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::metadata) struct Facts<'a> {
    pub(in crate::metadata) ownership: Option<&'a Ownership>,
    /// Whether the object is a topic with `klamm.deletion.protection=true`.
    pub(in crate::metadata) has_protection_setting: bool,
    /// The Cluster's namespace, whose resources are trusted by all others.
    pub(in crate::metadata) cluster_namespace: Option<&'a str>,
}

impl Facts<'_> {
    /// Whether the team of `owner` trusts `resource`.
    pub(super) fn is_trusted(&self, resource: &Owner, owner: &Owner) -> bool {
        resource.namespace == owner.namespace || self.cluster_namespace == Some(&resource.namespace)
    }
}

/// Decides a change. The table in `docs/operations/delete-and-move.md` shows the results.
pub(in crate::metadata) fn decide(
    actor: &Actor,
    object: &Object,
    change: Change,
    facts: &Facts<'_>,
) -> Result<(), Refusal> {
    let ownership =
        facts.ownership.filter(|it| !it.is_orphaned || it.protection != Protection::None);
    let is_destructive = !matches!(change, Change::Adopt | Change::ResetOffsets);
    let is_owner =
        matches!(actor, Actor::Resource(it) if ownership.is_some_and(|own| own.owner == *it));
    // The owner's spec is the truth, so its own protection does not stop a change of settings.
    let applies_spec = is_owner && !matches!(change, Change::Delete | Change::Trim);
    let is_guarded = is_destructive && !applies_spec;
    if is_destructive
        && *actor == Actor::Console
        && object.kind == ObjectKind::Topic
        && is_internal(&object.name)
    {
        return Err(Refusal::Internal(object.clone()));
    }

    match ownership {
        Some(it) if is_guarded && it.protection == Protection::Clients => {
            return Err(Refusal::ProtectedFromClients(object.clone(), it.owner.clone()));
        }
        Some(it) if it.protection == Protection::Clients => {}
        _ if is_destructive && facts.has_protection_setting && change != Change::Unprotect => {
            return Err(Refusal::ProtectedBySetting(object.clone()));
        }
        _ => {}
    }
    let Some(Ownership { owner, protection, used_by, is_orphaned, .. }) = ownership else {
        return Ok(());
    };
    let foreign = || Err(Refusal::Foreign(object.clone(), owner.clone()));
    let resource = match actor {
        Actor::Client => return Ok(()),
        Actor::Console => None,
        // It sets the defaults of all topics, and revokes the users that were deleted in its absence.
        Actor::Resource(it) if it.kind == OwnerKind::Cluster => return Ok(()),
        Actor::Resource(it) if !facts.is_trusted(it, owner) => return foreign(),
        // A standby declares the same topics and groups as its source, and follows the source's retention.
        Actor::Resource(it) if it.kind == OwnerKind::Mirror && change != Change::Delete => {
            return Ok(());
        }
        Actor::Resource(it) => Some(it),
    };
    let is_pipeline =
        !is_orphaned && matches!(owner.kind, OwnerKind::Connect | OwnerKind::Connector);
    let user = used_by.as_ref().or(is_pipeline.then_some(owner)).filter(|it| resource != Some(it));
    if let Some(user) = user
        && is_destructive
        && change != Change::Unprotect
    {
        return Err(Refusal::InUse(object.clone(), user.clone()));
    }
    if is_guarded && *protection != Protection::None {
        let refusal = if *is_orphaned { Refusal::Retained } else { Refusal::Protected };
        return Err(refusal(object.clone(), owner.clone()));
    }
    match (resource, change) {
        _ if is_owner => Ok(()),
        // The operator would undo it.
        (None, Change::ReplaceCredential) => foreign(),
        (None, _) | (Some(_), Change::Adopt) => Ok(()),
        // A sink resets the group in which it runs.
        (Some(it), Change::RemoveOffsets) if it.kind == OwnerKind::Connector => Ok(()),
        // A copy of a registry follows its deletions.
        (Some(it), Change::Delete) if it.kind == OwnerKind::Mirror => Ok(()),
        (Some(_), _) => foreign(),
    }
}

impl Image {
    /// Checks that `actor` may make a destructive change.
    pub fn check_change(
        &self,
        actor: &Actor,
        object: &Object,
        change: Change,
    ) -> Result<(), Refusal> {
        let facts = self.facts(object);
        let result = decide(actor, object, change, &facts);
        if change == Change::Delete && result.is_ok() {
            assert!(!facts.has_protection_setting, "nobody deletes a topic that has the setting");
        }
        result
    }

    pub(super) fn facts(&self, object: &Object) -> Facts<'_> {
        let cluster = self.ownership(&Object::new(ObjectKind::Cluster, ""));
        Facts {
            ownership: self.ownership(object).map(AsRef::as_ref),
            has_protection_setting: object.kind == ObjectKind::Topic
                && super::settings::is_protecting(
                    &self.config(&Resource::Topic(object.name.clone())),
                ),
            cluster_namespace: cluster.map(|it| &*it.owner.namespace),
        }
    }
}
