//! The list of resource kinds, the operations that work on any of them, and the key that names a resource.

pub(crate) mod kinds;

use std::fmt;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource as _;
use kube::core::ObjectMeta;
use serde_json::Value;

use crate::resource::kinds::ResourceType;
use crate::{
    Cluster, ClusterRef, Condition, Connect, Connector, ConsumerGroup, FieldError, Mirror, Schema,
    Topic, User,
};

/// Defines [`Kind`] and [`Resource`], with every operation that needs a case for each kind.
macro_rules! resource_kinds {
    ($($(#[$doc:meta])* $kind:ident => $plural:literal,)+) => {
        /// The kinds, in the order in which they are reconciled.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $($(#[$doc])* $kind,)+ }

        /// A resource of any kind.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Resource { $($(#[$doc])* $kind(Box<$kind>),)+ }

        impl Kind {
            /// All kinds.
            pub const ALL: [Self; [$($plural),+].len()] = [$(Self::$kind),+];

            /// The value of a document's `kind`.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$kind => stringify!($kind),)+ }
            }

            /// The name of the resource in API paths.
            pub fn plural(self) -> &'static str {
                match self { $(Self::$kind => $plural,)+ }
            }

            /// What resources of this kind manage, as messages name it.
            pub fn noun(self) -> &'static str {
                match self { $(Self::$kind => $kind::NOUN,)+ }
            }

            pub(crate) fn crd(self) -> Value {
                match self { $(Self::$kind => crate::rules::crd::<$kind>(),)+ }
            }

            /// The expression and the message of each transition rule that only a policy can evaluate.
            pub(crate) fn policy_transitions(self) -> Vec<(&'static str, String)> {
                match self { $(Self::$kind => crate::rules::policy_transitions::<$kind>(),)+ }
            }

            /// The name and the meaning of each condition reason.
            pub(crate) fn reasons(self) -> Vec<(&'static str, &'static str)> {
                match self { $(Self::$kind => $kind::reasons(),)+ }
            }

            /// The validation rules, as a Markdown list.
            pub(crate) fn describe_rules(self) -> String {
                match self { $(Self::$kind => crate::yaml::format_rules::<$kind>(),)+ }
            }

            /// Validates and reads a document that a user wrote.
            pub(crate) fn parse(self, document: &Value) -> Result<Resource, Vec<FieldError>> {
                match self {
                    $(Self::$kind => crate::parse::parse_typed(document).map(|it| Resource::$kind(Box::new(it))),)+
                }
            }
        }

        impl Resource {
            /// Reads a stored resource, without validating it.
            ///
            /// # Errors
            /// The value does not have the fields of `kind`.
            pub fn from_json(kind: Kind, value: Value) -> serde_json::Result<Self> {
                match kind { $(Kind::$kind => serde_json::from_value(value).map(Self::$kind),)+ }
            }

            /// The whole resource as JSON.
            pub fn to_json(&self) -> Value {
                match self { $(Self::$kind(it) => json(it),)+ }
            }

            /// The spec as JSON.
            pub fn spec_json(&self) -> Value {
                match self { $(Self::$kind(it) => json(&it.spec),)+ }
            }

            /// The status as JSON; `null` if there is none.
            pub fn status_json(&self) -> Value {
                match self { $(Self::$kind(it) => json(&it.status),)+ }
            }

            /// The resource's kind.
            pub fn kind(&self) -> Kind {
                match self { $(Self::$kind(_) => Kind::$kind,)+ }
            }

            /// The resource's metadata.
            pub fn meta(&self) -> &ObjectMeta {
                match self { $(Self::$kind(it) => it.meta(),)+ }
            }

            /// Like [`Self::meta`], for updates.
            pub fn meta_mut(&mut self) -> &mut ObjectMeta {
                match self { $(Self::$kind(it) => it.meta_mut(),)+ }
            }

            /// The reference that an Event uses for this resource.
            pub fn object_ref(&self) -> ObjectReference {
                match self { $(Self::$kind(it) => it.object_ref(&()),)+ }
            }

            /// The conditions in the status; empty if there is no status.
            pub fn conditions(&self) -> &[Condition] {
                match self {
                    $(Self::$kind(it) => it.status.as_ref().map_or(&[], |it| &it.conditions),)+
                }
            }

            /// Like [`Self::conditions`], for updates. Creates the status if there is none.
            pub fn conditions_mut(&mut self) -> &mut Vec<Condition> {
                match self {
                    $(Self::$kind(it) => &mut it.status.get_or_insert_default().conditions,)+
                }
            }

            /// Whether two resources have the same kind and spec.
            pub fn same_spec(&self, other: &Self) -> bool {
                match (self, other) {
                    $((Self::$kind(a), Self::$kind(b)) => a.spec == b.spec,)+
                    _ => false,
                }
            }

            /// Takes the status of another resource of the same kind.
            pub fn copy_status(&mut self, from: &Self) {
                match (self, from) {
                    $((Self::$kind(to), Self::$kind(from)) => to.status.clone_from(&from.status),)+
                    _ => {}
                }
            }

            /// Checks this resource as an update of `old`, as an API server would.
            pub fn validate_update(&self, old: &Self) -> Vec<FieldError> {
                match (old, self) {
                    $((Self::$kind(old), Self::$kind(new)) => crate::validate(Some(&**old), &**new),)+
                    _ => Vec::new(),
                }
            }

            /// The questions that each kind answers in its own way.
            pub fn policy(&self) -> &dyn crate::ResourcePolicy {
                match self { $(Self::$kind(it) => &**it,)+ }
            }
        }
    };
}

// To add a kind, list it here and implement the traits in `kinds.rs`. The compiler then asks for its reconciler and for
// its columns in `klamm get`.
resource_kinds! {
    /// A cluster of brokers.
    Cluster => "clusters",
    /// A Kafka topic.
    Topic => "topics",
    /// A consumer group's lag and offset resets.
    ConsumerGroup => "consumergroups",
    /// A principal with its credentials, ACLs and quotas.
    User => "users",
    /// A subject of the schema registry.
    Schema => "schemas",
    /// A copy of another cluster's topics.
    Mirror => "mirrors",
    /// Kafka Connect workers.
    Connect => "connects",
    /// A connector in those workers.
    Connector => "connectors",
}

impl Kind {
    /// The name of its CRD, such as `topics.klamm.io`.
    pub fn crd_name(self) -> String {
        format!("{}.{}", self.plural(), crate::GROUP)
    }

    /// The kinds that belong to a Cluster.
    pub fn dependents() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|kind| *kind != Self::Cluster)
    }
}

impl Resource {
    /// The resource's key.
    pub fn key(&self) -> Key {
        key(self.kind(), self.meta())
    }

    /// The key of the resource with which this one is reconciled: the Connect for a Connect and its
    /// Connectors, so that slow workers do not delay topics, and otherwise the Cluster.
    pub fn parent_key(&self) -> Key {
        match self {
            Self::Connect(_) => self.key(),
            Self::Connector(connector) => connector.connect_key(),
            _ => self.cluster_key(),
        }
    }

    /// The key of the Cluster that the resource refers to, or its own key if it has no `clusterRef`.
    pub fn cluster_key(&self) -> Key {
        self.policy().cluster_ref().map_or_else(|| self.key(), |it| cluster_key(it, self.meta()))
    }
}

fn json(value: &impl serde::Serialize) -> Value {
    serde_json::to_value(value).expect("a resource is made of strings, numbers and maps")
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The unique identifier of a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The resource's kind.
    pub kind: Kind,
    /// The namespace; `default` if the document has none.
    pub namespace: String,
    /// The resource's name.
    pub name: String,
}

impl fmt::Display for Key {
    /// Formats the key, for example as `Topic default/orders`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// Builds the key of a resource from its kind and metadata.
pub fn key(kind: Kind, meta: &ObjectMeta) -> Key {
    Key {
        kind,
        namespace: meta.namespace.clone().unwrap_or_else(|| "default".to_owned()),
        name: meta.name.clone().unwrap_or_default(),
    }
}

/// The key of the Cluster that `reference` names in a resource with this metadata.
pub fn cluster_key(reference: &ClusterRef, meta: &ObjectMeta) -> Key {
    let own = key(Kind::Cluster, meta).namespace;
    Key {
        kind: Kind::Cluster,
        namespace: reference.namespace.clone().unwrap_or(own),
        name: reference.name.clone(),
    }
}
