//! Validation rules for the Connect and Connector resources.

use super::Rule;
use super::transition::identity;

pub(super) const WORKER_RULES: &[Rule] = &[
    Rule {
        field: ".plugins",
        cel: "!has(self.plugins) || self.plugins.all(it, !has(it.image) || !has(it.volume))",
        message: "take either an image or a volume",
    },
    Rule {
        field: ".acls",
        cel: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))",
        message: "need a name, except for the resource Cluster, which takes none",
    },
];

pub(super) const WORKER_TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.groupId)";
    cluster: "is immutable once the workers have a group; hint: create a new Connect";
    names: [];
    others: [
        (
            ".groupId",
            "(has(self.spec.groupId) ? self.spec.groupId : '') == \
             (has(oldSelf.spec.groupId) ? oldSelf.spec.groupId : '') || \
             (has(self.spec.groupId) && self.spec.groupId == oldSelf.status.groupId)",
            "is immutable once the workers have a group, because connectors would lose their offsets"
        ),
        (
            ".storageTopics",
            "has(self.spec.storageTopics) == has(oldSelf.spec.storageTopics) && \
             (!has(self.spec.storageTopics) || self.spec.storageTopics == oldSelf.spec.storageTopics)",
            "is immutable once the workers have a group, because connectors would lose their offsets"
        )
    ];
    more: [];
};

pub(super) const CONNECTOR_TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.type)";
    names: [(
        "connectorName",
        "is immutable once the connector has run, because the offsets are stored under it; hint: \
         create a new Connector"
    )];
    others: [(
        ".connectRef",
        "self.spec.connectRef == oldSelf.spec.connectRef",
        "is immutable once the connector has run, because the offsets stay with the Connect; hint: \
         create a new Connector"
    )];
    more: [];
};
