//! Tells a cluster's brokers which resources declare and protect which objects (ADR 0043).
//!
//! This runs before the Cluster's dependent resources are reconciled, so the brokers know a declaration before anything
//! is done for it. It also notices resources that went away without a finalizer, or while no operator ran.

mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::protection::{Object, Owner, Ownership};
use crds::{Key, Resource};
use imbl::ordmap::DiffItem;

use self::plan::Declarations;
pub(crate) use self::plan::{declared_object, owner};
use crate::kafka::{Admin, AdminError};
use crate::platform::{Platform, ResourceMap, Resources};

/// How often all owners are read again, because a restore or a recovery may have changed them.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// The brokers' answer to a resource's declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing<'a> {
    /// They could not be asked.
    Unknown,
    /// They have no objection, or are too old to record owners.
    Accepted,
    /// The object is someone else's.
    Refused(&'a str),
}

/// The owners that one cluster has recorded.
pub(crate) struct Owners {
    /// The cluster's ID, and the generation of its resource.
    identity: (String, Option<i64>),
    reload_at: Duration,
    /// `None` if the brokers record no owners.
    recorded: Option<BTreeMap<Object, Ownership>>,
    /// The resources, and the objects of pipelines, at the last update.
    resources: ResourceMap,
    pipeline_objects: Vec<Object>,
    refusals: BTreeMap<Object, (Owner, String)>,
}

/// A cluster whose brokers respond.
pub(crate) struct Target<'a> {
    pub(crate) key: &'a Key,
    pub(crate) id: &'a str,
    pub(crate) admin: &'a dyn Admin,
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
        let mut owners = match previous
            .filter(|it| it.identity == identity && now < it.reload_at && it.recorded.is_some())
        {
            Some(owners) => owners,
            None => {
                let recorded = target.admin.owners().await?;
                changed.extend(recorded.iter().flat_map(BTreeMap::keys).cloned());
                Self {
                    identity,
                    reload_at: now + RELOAD_INTERVAL,
                    recorded,
                    resources: ResourceMap::new(),
                    pipeline_objects: Vec::new(),
                    refusals: BTreeMap::new(),
                }
            }
        };
        let Some(recorded) = &mut owners.recorded else { return Ok(owners) };
        let declarations = Declarations::new(target.key, cluster, resources);
        let snapshot = resources.snapshot(Some(target.key));
        changed.extend(changed_objects(&owners.resources, &snapshot));
        changed.extend(std::mem::take(&mut owners.refusals).into_keys());
        changed.extend(std::mem::replace(
            &mut owners.pipeline_objects,
            declarations.pipelines.keys().cloned().collect(),
        ));
        changed.extend(owners.pipeline_objects.iter().cloned());
        owners.resources = snapshot;

        let claims = changed.iter().filter_map(|it| {
            declarations.claim(it, recorded.get(it), |namespace| platform.watches(namespace))
        });
        let claims: Vec<_> = claims.collect();
        let refusals = target.admin.alter_owners(claims.clone()).await?;
        for (claim, refusal) in claims.into_iter().zip(refusals) {
            match (claim.ownership, refusal) {
                (Some(wanted), Some(refusal)) => {
                    owners.refusals.insert(claim.object, (wanted.owner, refusal));
                }
                (Some(wanted), None) => {
                    recorded.insert(claim.object, wanted);
                }
                (None, _) => {
                    recorded.remove(&claim.object);
                }
            }
        }
        Ok(owners)
    }

    pub(crate) fn standing(&self, resource: &Resource) -> Standing<'_> {
        match declared_object(resource).and_then(|it| self.refusals.get(&it)) {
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
