//! Tells a cluster's brokers which resources declare and protect which objects (ADR 0043).
//!
//! This runs before the Cluster's dependent resources are reconciled, so the brokers know a declaration before anything
//! is done for it. It also notices resources that went away without a finalizer, or while no operator ran, and
//! gives a resource the status that it has lost.

mod memory;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::Admin;
use client::admin::protection::{Claim, Object, ObjectKind, Owner, Ownership};
use client::admin::schemas::RegistryErrorKind;
use client::admin::schemas::escape;
use crds::{Key, Resource};
use error_report::ErrorReport;
use imbl::ordmap::DiffItem;

use self::plan::Declarations;
pub(crate) use self::plan::{declared_object, owner};
use crate::kafka::AdminError;
use crate::platform::{Platform, ResourceMap, Resources};

/// How often all owners are read again, because a restore or a recovery may have changed them.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// How many groups and subjects without a resource are looked up at each reload.
const ORPHAN_CHECKS_MAX: usize = 50;

/// The brokers' answer to a resource's declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing<'a> {
    /// They could not be asked.
    Unknown,
    /// They have no objection.
    Accepted,
    /// The object is someone else's.
    Refused(&'a ErrorReport),
    /// The resource has lost its status, and must not be reconciled until it has it back.
    Restoring,
}

/// The owners that one cluster has recorded.
pub(crate) struct Owners {
    /// The cluster's ID, and the generation of its resource.
    identity: (String, Option<i64>),
    reload_at: Duration,
    reloads: usize,
    recorded: BTreeMap<Object, Ownership>,
    /// The resources, and the objects of pipelines, at the last update.
    resources: ResourceMap,
    pipeline_objects: Vec<Object>,
    refusals: BTreeMap<Object, (Owner, ErrorReport)>,
    /// The objects whose owners lacked their status at the last update.
    restoring: BTreeSet<Object>,
}

/// A cluster whose brokers respond.
pub(crate) struct Target<'a> {
    pub(crate) key: &'a Key,
    pub(crate) id: &'a str,
    pub(crate) admin: &'a Admin,
}

impl Owners {
    /// Sends the changes since the `previous` update.
    pub(crate) async fn update(
        previous: Option<Self>,
        target: Target<'_>,
        resources: &Resources,
        platform: &dyn Platform,
        now: Duration,
    ) -> Result<Self, AdminError> {
        let cluster = resources.cluster(target.key).expect("a cluster that responds is declared");
        let identity = (target.id.to_owned(), cluster.metadata.generation);
        let mut changed = BTreeSet::new();
        let reloads = previous.as_ref().map_or(0, |it| it.reloads);
        let snapshot = resources.snapshot(Some(target.key));
        let replaced = previous.as_ref().map(|it| replaced_objects(&it.resources, &snapshot));
        let replaced = replaced.unwrap_or_default();
        let mut owners = match previous.filter(|it| it.identity == identity && now < it.reload_at) {
            Some(owners) => owners,
            None => {
                let recorded = target.admin.latest_owners().await?.unwrap_or_default();
                forget_deleted_objects(target.admin, &recorded, reloads).await?;
                changed.extend(recorded.keys().cloned());
                Self {
                    identity,
                    reload_at: now + RELOAD_INTERVAL,
                    reloads: reloads + 1,
                    restoring: BTreeSet::new(),
                    recorded,
                    resources: ResourceMap::new(),
                    pipeline_objects: Vec::new(),
                    refusals: BTreeMap::new(),
                }
            }
        };
        let recorded = &mut owners.recorded;
        let declarations = Declarations::new(target.key, cluster, resources);
        changed.append(&mut owners.restoring);
        changed.extend(changed_objects(&owners.resources, &snapshot));
        changed.extend(std::mem::take(&mut owners.refusals).into_keys());
        changed.extend(std::mem::replace(
            &mut owners.pipeline_objects,
            declarations.pipelines.keys().cloned().collect(),
        ));
        changed.extend(owners.pipeline_objects.iter().cloned());
        owners.resources = snapshot;

        for object in changed.difference(&replaced) {
            let Some(restored) =
                recorded.get(object).and_then(|it| declarations.restored(object, it))
            else {
                continue;
            };
            owners.restoring.insert(object.clone());
            if let Err(error) = platform.write_status(&restored).await {
                tracing::warn!(resource = %restored.key(), %error, "cannot restore the status");
            }
        }
        let claims = changed.difference(&owners.restoring).filter_map(|it| {
            declarations.claim(it, recorded.get(it), |namespace| platform.watches(namespace))
        });
        let claims: Vec<_> = claims.collect();
        let refusals = target.admin.alter_owners(&claims).await?;
        for (claim, refusal) in claims.into_iter().zip(refusals) {
            match (claim.ownership, refusal) {
                (Some(wanted), Some(refusal)) => {
                    owners.refusals.insert(claim.object, (wanted.owner, refusal));
                }
                (Some(wanted), None) => {
                    recorded.insert(claim.object, wanted);
                }
                (None, _) => {
                    // The brokers may keep the owner as an orphan. The next reload tells.
                    recorded.entry(claim.object).and_modify(|it| it.is_orphaned = true);
                }
            }
        }
        Ok(owners)
    }

    pub(crate) fn standing(&self, resource: &Resource) -> Standing<'_> {
        let object = declared_object(resource);
        if object.as_ref().is_some_and(|it| self.restoring.contains(it)) {
            return Standing::Restoring;
        }
        match object.and_then(|it| self.refusals.get(&it)) {
            Some((refused, reason)) if *refused == owner(&resource.key()) => {
                Standing::Refused(reason)
            }
            Some(_) | None => Standing::Accepted,
        }
    }
}

fn changed_objects(old: &ResourceMap, new: &ResourceMap) -> Vec<Object> {
    let changed = old.diff(new).flat_map(|item| match item {
        DiffItem::Add(_, it) | DiffItem::Remove(_, it) => vec![it],
        DiffItem::Update { old, new } => vec![old.1, new.1],
    });
    changed.filter_map(|it| declared_object(it)).collect()
}

/// Returns the objects whose resource was deleted and created again. The new one starts afresh.
fn replaced_objects(old: &ResourceMap, new: &ResourceMap) -> BTreeSet<Object> {
    let replaced = old.diff(new).filter_map(|item| match item {
        DiffItem::Update { old, new } if old.1.meta().uid != new.1.meta().uid => Some(new.1),
        DiffItem::Update { .. } | DiffItem::Add(..) | DiffItem::Remove(..) => None,
    });
    replaced.filter_map(|it| declared_object(it)).collect()
}

/// A protected group or subject that outlives its resource keeps its owner until it is deleted too. Each reload checks
/// the next few of them.
async fn forget_deleted_objects(
    admin: &Admin,
    recorded: &BTreeMap<Object, Ownership>,
    reloads: usize,
) -> Result<(), AdminError> {
    let orphans = recorded.iter().filter(|(object, it)| {
        it.is_orphaned && matches!(object.kind, ObjectKind::Group | ObjectKind::Subject)
    });
    let orphans: Vec<&Object> = orphans.map(|(object, _)| object).collect();
    let first = reloads * ORPHAN_CHECKS_MAX % orphans.len().max(1);
    let mut claims = Vec::new();
    for object in
        orphans.iter().copied().cycle().skip(first).take(ORPHAN_CHECKS_MAX.min(orphans.len()))
    {
        let name = object.name.to_string();
        let exists = match object.kind {
            ObjectKind::Group => {
                admin.describe_group(&name).await.map(|it| it.is_some()).map_err(AdminError::from)
            }
            _ => has_subject(admin, &name).await,
        };
        match exists {
            Ok(false) => claims.push(Claim {
                object: object.clone(),
                ownership: None,
                previous_owner: None,
                may_adopt: true,
            }),
            // Each further lookup would run into the same timeout.
            Err(AdminError::Unreachable(_)) => break,
            Ok(true) | Err(_) => {}
        }
    }
    admin.alter_owners(&claims).await?;
    Ok(())
}

/// Whether a subject has a version, even a soft-deleted one.
async fn has_subject(admin: &Admin, subject: &str) -> Result<bool, AdminError> {
    let target = format!("/subjects/{}/versions?deleted=true", escape(subject));
    match admin.registry("GET", &target, &serde_json::Value::Null).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == Some(RegistryErrorKind::SubjectNotFound) => Ok(false),
        Err(error) => Err(AdminError::Unreachable(error.to_string())),
    }
}
