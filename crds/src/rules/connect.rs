//! Validation rules for the Connect and Connector resources.

use super::transition::identity;
use super::{Predicate, Rule, Transition};
use crate::user::AclResource;
use crate::{Connect, ConnectSpec, Connector, ResourcePolicy};

pub(super) const WORKER_RULES: &[Rule<ConnectSpec>] = &[
    Rule {
        field: ".plugins",
        cel: "!has(self.plugins) || self.plugins.all(it, !has(it.image) || !has(it.volume))",
        message: "take either an image or a volume",
        predicate: Predicate::Always(|new| {
            new.plugins.iter().all(|it| it.image.is_none() || it.volume.is_none())
        }),
    },
    Rule {
        field: ".acls",
        cel: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))",
        message: "need a name, except for the resource Cluster, which takes none",
        predicate: Predicate::Always(|new| {
            new.acls.iter().all(|it| it.name.is_some() == (it.resource != AclResource::Cluster))
        }),
    },
];

pub(super) const WORKER_TRANSITIONS: &[Transition<Connect>] = identity! {
    exists: "has(oldSelf.status.groupId)", Connect::has_managed;
    cluster: "is immutable once the workers have a group; hint: create a new Connect";
    names: [];
    others: [
        (
            ".groupId",
            "(has(self.spec.groupId) ? self.spec.groupId : '') == \
             (has(oldSelf.spec.groupId) ? oldSelf.spec.groupId : '') || \
             (has(self.spec.groupId) && self.spec.groupId == oldSelf.status.groupId)",
            |new, old| {
                let in_use = old.status.as_ref().map(|it| &it.group_id);
                new.spec.group_id == old.spec.group_id || Some(&new.spec.group_id) == in_use
            },
            "is immutable once the workers have a group, because connectors would lose their offsets"
        ),
        (
            ".storageTopics",
            "has(self.spec.storageTopics) == has(oldSelf.spec.storageTopics) && \
             (!has(self.spec.storageTopics) || self.spec.storageTopics == oldSelf.spec.storageTopics)",
            |new, old| new.spec.storage_topics == old.spec.storage_topics,
            "is immutable once the workers have a group, because connectors would lose their offsets"
        )
    ];
    more: [];
};

fn has_run(connector: &Connector) -> bool {
    connector.status.as_ref().is_some_and(|it| it.type_.is_some())
}

pub(super) const CONNECTOR_TRANSITIONS: &[Transition<Connector>] = identity! {
    exists: "has(oldSelf.status.type)", has_run;
    names: [(
        "connectorName", Connector::connector_name,
        "is immutable once the connector has run, because the offsets are stored under it; hint: \
         create a new Connector"
    )];
    others: [(
        ".connectRef",
        "self.spec.connectRef == oldSelf.spec.connectRef",
        |new, old| new.spec.connect_ref == old.spec.connect_ref,
        "is immutable once the connector has run, because the offsets stay with the Connect; hint: \
         create a new Connector"
    )];
    more: [];
};
