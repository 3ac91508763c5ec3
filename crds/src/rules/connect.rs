//! Validation rules for the Connect and Connector resources.

use super::{Predicate, Rule};
use crate::user::AclResource;
use crate::{ConnectSpec, ConnectorSpec};

pub(super) const WORKER_RULES: &[Rule<ConnectSpec>] = &[
    Rule {
        field: ".clusterRef",
        cel: "self.clusterRef == oldSelf.clusterRef",
        message: "is immutable; hint: create a new Connect",
        predicate: Predicate::OnUpdate(|new, old| new.cluster_ref == old.cluster_ref),
    },
    Rule {
        field: ".groupId",
        cel: "has(self.groupId) == has(oldSelf.groupId) && (!has(self.groupId) || \
              self.groupId == oldSelf.groupId)",
        message: "is immutable, because connectors would lose their offsets",
        predicate: Predicate::OnUpdate(|new, old| new.group_id == old.group_id),
    },
    Rule {
        field: ".storageTopics",
        cel: "has(self.storageTopics) == has(oldSelf.storageTopics) && \
              (!has(self.storageTopics) || self.storageTopics == oldSelf.storageTopics)",
        message: "is immutable, because connectors would lose their offsets",
        predicate: Predicate::OnUpdate(|new, old| new.storage_topics == old.storage_topics),
    },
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

pub(super) const CONNECTOR_RULES: &[Rule<ConnectorSpec>] = &[
    Rule {
        field: ".connectRef",
        cel: "self.connectRef == oldSelf.connectRef",
        message: "is immutable, because the offsets stay with the Connect; hint: create a new Connector",
        predicate: Predicate::OnUpdate(|new, old| new.connect_ref == old.connect_ref),
    },
    Rule {
        field: ".connectorName",
        cel: "has(self.connectorName) == has(oldSelf.connectorName) && \
          (!has(self.connectorName) || self.connectorName == oldSelf.connectorName)",
        message: "is immutable, because the offsets are stored under it; hint: create a new Connector",
        predicate: Predicate::OnUpdate(|new, old| new.connector_name == old.connector_name),
    },
];
