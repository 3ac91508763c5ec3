//! What each resource kind manages, and what its deletion does.

use crate::cluster::ClusterReason;
use crate::connect::ConnectReason;
use crate::connect::connector::ConnectorReason;
use crate::consumer_group::{GroupDeletionPolicy, GroupReason};
use crate::mirror::MirrorReason;
use crate::registry::{SchemaDeletionPolicy, SchemaReason};
use crate::topic::{TopicDeletionPolicy, TopicReason};
use crate::user::UserReason;
use crate::{Cluster, ClusterRef, Connect, Connector, ConsumerGroup, Mirror, Schema, Topic, User};

/// The constants of a kind.
pub(crate) trait ResourceType {
    /// What resources of this kind manage, as messages name it.
    const NOUN: &str;

    /// The name and the meaning of each condition reason.
    fn reasons() -> Vec<(&'static str, &'static str)>;
}

/// What the rules for ownership and deletion need to know about a resource.
pub trait ResourcePolicy {
    /// The Cluster that the resource belongs to; `None` for a Cluster and a Connector.
    fn cluster_ref(&self) -> Option<&ClusterRef>;
    /// The name of the object that it manages in that cluster.
    fn managed_name(&self) -> Option<String>;
    /// Whether its status records that it has managed that object.
    fn has_managed(&self) -> bool;
    /// Whether deleting the resource deletes that object's data.
    fn deletes_data(&self) -> bool;
    /// Returns `spec.deletionProtection`. `None` if the resource inherits its Cluster's protection,
    /// or holds no data.
    fn deletion_protection(&self) -> Option<bool>;
}

impl ResourceType for Cluster {
    const NOUN: &str = "cluster";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        ClusterReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for Cluster {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        None
    }

    fn managed_name(&self) -> Option<String> {
        None
    }

    fn has_managed(&self) -> bool {
        false
    }

    fn deletes_data(&self) -> bool {
        false
    }

    fn deletion_protection(&self) -> Option<bool> {
        Some(self.spec.deletion_protection)
    }
}

impl ResourceType for Topic {
    const NOUN: &str = "topic";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        TopicReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for Topic {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        Some(&self.spec.cluster_ref)
    }

    fn managed_name(&self) -> Option<String> {
        Some(self.topic_name())
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.topic_id.is_some())
    }

    fn deletes_data(&self) -> bool {
        self.spec.deletion_policy == TopicDeletionPolicy::Delete
    }

    fn deletion_protection(&self) -> Option<bool> {
        self.spec.deletion_protection
    }
}

impl ResourceType for ConsumerGroup {
    const NOUN: &str = "group";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        GroupReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for ConsumerGroup {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        Some(&self.spec.cluster_ref)
    }

    fn managed_name(&self) -> Option<String> {
        Some(self.group_id())
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state.is_some())
    }

    fn deletes_data(&self) -> bool {
        self.spec.deletion_policy == GroupDeletionPolicy::DeleteGroup
    }

    fn deletion_protection(&self) -> Option<bool> {
        self.spec.deletion_protection
    }
}

impl ResourceType for User {
    const NOUN: &str = "principal";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        UserReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for User {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        Some(&self.spec.cluster_ref)
    }

    fn managed_name(&self) -> Option<String> {
        Some(self.principal())
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.principal.is_some())
    }

    fn deletes_data(&self) -> bool {
        false
    }

    fn deletion_protection(&self) -> Option<bool> {
        None
    }
}

impl ResourceType for Schema {
    const NOUN: &str = "subject";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        SchemaReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for Schema {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        Some(&self.spec.cluster_ref)
    }

    fn managed_name(&self) -> Option<String> {
        Some(self.subject())
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.id.is_some())
    }

    fn deletes_data(&self) -> bool {
        self.spec.deletion_policy == SchemaDeletionPolicy::SoftDelete
    }

    fn deletion_protection(&self) -> Option<bool> {
        self.spec.deletion_protection
    }
}

impl ResourceType for Mirror {
    const NOUN: &str = "mirror";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        MirrorReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for Mirror {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        Some(&self.spec.cluster_ref)
    }

    /// A mirror's name is derived from its resource's key, so two resources never want the same one.
    fn managed_name(&self) -> Option<String> {
        None
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state.is_some())
    }

    fn deletes_data(&self) -> bool {
        false
    }

    fn deletion_protection(&self) -> Option<bool> {
        None
    }
}

impl ResourceType for Connect {
    const NOUN: &str = "worker group";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        ConnectReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for Connect {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        Some(&self.spec.cluster_ref)
    }

    fn managed_name(&self) -> Option<String> {
        Some(self.group_id())
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.group_id.is_some())
    }

    fn deletes_data(&self) -> bool {
        false
    }

    fn deletion_protection(&self) -> Option<bool> {
        None
    }
}

impl ResourceType for Connector {
    const NOUN: &str = "connector";

    fn reasons() -> Vec<(&'static str, &'static str)> {
        ConnectorReason::ALL.iter().map(|it| (it.as_str(), it.meaning())).collect()
    }
}

impl ResourcePolicy for Connector {
    fn cluster_ref(&self) -> Option<&ClusterRef> {
        None
    }

    /// A connector's name is unique in its Connect, and not in a Cluster.
    fn managed_name(&self) -> Option<String> {
        None
    }

    fn has_managed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state.is_some())
    }

    fn deletes_data(&self) -> bool {
        false
    }

    fn deletion_protection(&self) -> Option<bool> {
        None
    }
}
