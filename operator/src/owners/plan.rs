//! Derives from the resources who declares each object of a cluster. Performs no I/O.

use std::collections::BTreeMap;

use client::admin::protection::{
    Claim, Object, ObjectKind, Owner, OwnerKind, Ownership, Protection,
};
use crds::{Cluster, Key, Kind, Resource};

use super::memory;
use crate::connector::sink_group;
use crate::platform::Resources;
use crate::tenancy::{self, Scope, claim};
use crate::user;

/// Returns a resource as the brokers name it.
pub(crate) fn owner(key: &Key) -> Owner {
    let kind = match key.kind {
        Kind::Cluster => OwnerKind::Cluster,
        Kind::Topic => OwnerKind::Topic,
        Kind::ConsumerGroup => OwnerKind::ConsumerGroup,
        Kind::User => OwnerKind::User,
        Kind::Schema => OwnerKind::Schema,
        Kind::Mirror => OwnerKind::Mirror,
        Kind::Connect => OwnerKind::Connect,
        Kind::Connector => OwnerKind::Connector,
    };
    Owner { kind, namespace: key.namespace.as_str().into(), name: key.name.as_str().into() }
}

/// Returns the object that a resource declares.
pub(crate) fn declared_object(resource: &Resource) -> Option<Object> {
    Some(match resource {
        Resource::Cluster(_) => Object::new(ObjectKind::Cluster, ""),
        Resource::Topic(it) => Object::new(ObjectKind::Topic, &it.topic_name()),
        Resource::ConsumerGroup(it) => Object::new(ObjectKind::Group, &it.group_id()),
        Resource::Schema(it) => Object::new(ObjectKind::Subject, &it.subject()),
        Resource::User(it) => Object::new(ObjectKind::User, &it.principal_name()),
        // A mirror's topics are linked to it, and pipelines only use objects.
        Resource::Mirror(_) | Resource::Connect(_) | Resource::Connector(_) => return None,
    })
}

/// The resources of one Cluster.
pub(super) struct Declarations<'a> {
    key: &'a Key,
    cluster: &'a Cluster,
    resources: &'a Resources,
    /// The Connects and Connectors that keep their state in each object.
    pub(super) pipelines: BTreeMap<Object, Vec<&'a Resource>>,
}

impl<'a> Declarations<'a> {
    pub(super) fn new(key: &'a Key, cluster: &'a Cluster, resources: &'a Resources) -> Self {
        let mut pipelines = BTreeMap::<_, Vec<_>>::new();
        for resource in resources.connects(key) {
            let Resource::Connect(connect) = resource else { continue };
            let connect_key = resource.key();
            let scope = Scope::for_namespace(&connect_key.namespace, cluster);
            let mut add = |kind, name: &str, user: &'a Resource| {
                if scope.covers(name) {
                    pipelines.entry(Object::new(kind, name)).or_default().push(user);
                }
            };
            let topics = connect.storage_topics();
            for topic in [topics.configs, topics.offsets, topics.status] {
                add(ObjectKind::Topic, &topic, resource);
            }
            add(ObjectKind::Group, &connect.group_id(), resource);
            for member in
                resources.in_cluster(&connect_key).filter_map(|(key, _)| resources.get(key))
            {
                if let Resource::Connector(connector) = &**member
                    && let Some(group) = sink_group(connector, connect)
                {
                    add(ObjectKind::Group, &group, member);
                }
            }
        }
        Self { key, cluster, resources, pipelines }
    }

    /// Returns the resources that declare an object, and are permitted to.
    fn claimants(&self, object: &Object) -> Vec<&'a Resource> {
        let mut declaring = self.declaring(object);
        declaring.retain(|it| match it.kind() {
            Kind::Cluster => true,
            Kind::User => user::may_claim(it, self.cluster),
            _ => tenancy::may_claim(it, self.cluster),
        });
        declaring
    }

    fn declaring(&self, object: &Object) -> Vec<&'a Resource> {
        let (kind, name) = match object.kind {
            ObjectKind::Cluster => {
                return Vec::from_iter(self.resources.get(self.key).map(AsRef::as_ref));
            }
            ObjectKind::Topic => (Kind::Topic, object.name.to_string()),
            ObjectKind::Group => (Kind::ConsumerGroup, object.name.to_string()),
            ObjectKind::Subject => (Kind::Schema, object.name.to_string()),
            ObjectKind::User => (Kind::User, format!("User:{}", object.name)),
        };
        self.resources.declaring(self.key, kind, &name).collect()
    }

    /// Returns the resource that manages an object, if several declare it.
    fn holder(&self, object: &Object) -> Option<&'a Resource> {
        self.claimants(object).into_iter().min_by_key(|it| claim::rank(it))
    }

    /// Returns an object's owner with its status restored, if it has lost it. Its permission is checked only
    /// afterwards, because a User that has lost its permission needs its status to be revoked.
    pub(super) fn restored(&self, object: &Object, recorded: &Ownership) -> Option<Resource> {
        if recorded.is_orphaned {
            return None;
        }
        let kept = recorded.memory.as_deref()?;
        let claimants = self.claimants(object);
        if claimants.iter().any(|it| claim::is_held(it)) {
            return None;
        }
        let is_owner = |it: &&&Resource| owner(&it.key()) == recorded.owner;
        // A Cluster can be restored into another namespace, together with its resources.
        let has_moved = |it: &&&Resource| {
            let key = it.key();
            let former = Key { namespace: recorded.owner.namespace.to_string(), ..key.clone() };
            key.namespace == self.key.namespace && owner(&former) == recorded.owner
        };
        let declaring = self.declaring(object);
        let heir = declaring.iter().find(is_owner).or_else(|| claimants.iter().find(has_moved))?;
        memory::restore(heir, kept)
    }

    /// Returns the request that brings the brokers' record of an object up to date, or `None` if it is.
    pub(super) fn claim(
        &self,
        object: &Object,
        recorded: Option<&Ownership>,
        is_watched: impl Fn(&str) -> bool,
    ) -> Option<Claim> {
        let pipelines = self.pipelines.get(object).map_or(&[][..], Vec::as_slice);
        let recorded_owner = recorded.map(|it| &it.owner);
        let owning_pipeline =
            pipelines.iter().copied().find(|it| recorded_owner == Some(&owner(&it.key())));
        // A Connect's topics always have Topics. A group without a ConsumerGroup belongs to its pipeline.
        let first_pipeline = if object.kind == ObjectKind::Group {
            pipelines.iter().copied().min_by_key(|it| claim::rank(it))
        } else {
            None
        };
        let holder = self.holder(object).or(owning_pipeline).or(first_pipeline);
        let mut ownership = holder.map(|it| self.ownership(it, pipelines));
        // A successor may never adopt the object, so the former protection lasts until it has.
        if let Some(wanted) = ownership.as_mut().filter(|it| it.protection == Protection::None)
            && recorded.is_some_and(|it| it.protection != Protection::None)
            && holder.is_some_and(|it| {
                matches!(it.kind(), Kind::Topic | Kind::ConsumerGroup | Kind::Schema)
                    && !claim::is_held(it)
            })
        {
            wanted.protection = Protection::Tools;
        }
        if ownership.as_ref() == recorded.filter(|it| !it.is_orphaned) {
            return None;
        }
        // The resources of a namespace that is not watched may still exist.
        let is_gone = |it: &&Owner| {
            owning_pipeline.is_none()
                && (is_watched(&it.namespace)
                    || matches!(Scope::for_namespace(&it.namespace, self.cluster), Scope::Excluded)
                    || it.kind == OwnerKind::Cluster)
        };
        let previous_owner = recorded_owner.filter(is_gone).cloned();
        let may_adopt = holder.is_some_and(|it| {
            claim::is_held(it) || matches!(it, Resource::User(it) if user::may_adopt(it))
        });
        (ownership.is_some() || previous_owner.is_some()).then(|| Claim {
            object: object.clone(),
            ownership,
            previous_owner,
            may_adopt,
        })
    }

    fn ownership(&self, holder: &Resource, pipelines: &[&Resource]) -> Ownership {
        let key = holder.key();
        let protection = match holder {
            Resource::User(_) => Protection::None,
            Resource::Topic(it) if it.spec.protect_from_clients == Some(true) => {
                Protection::Clients
            }
            _ if holder
                .policy()
                .deletion_protection()
                .unwrap_or(self.cluster.spec.deletion_protection) =>
            {
                Protection::Tools
            }
            _ => Protection::None,
        };
        // The platform team may declare the group of a team's running sink, to watch its lag.
        let is_accepted = |it: &Resource| {
            it.key().namespace == key.namespace
                || (key.namespace == self.key.namespace
                    && it.kind() == Kind::Connector
                    && it.policy().has_managed())
        };
        let is_pipeline = matches!(key.kind, Kind::Connect | Kind::Connector);
        let users = pipelines
            .iter()
            .filter(|it| !is_pipeline && it.meta().deletion_timestamp.is_none() && is_accepted(it));
        let used_by = users.min_by_key(|it| claim::rank(it)).map(|it| owner(&it.key()));
        let memory = memory::of(holder).map(Into::into);
        Ownership { owner: owner(&key), protection, used_by, is_orphaned: false, memory }
    }
}
