//! Decides what a resource may do in a cluster shared between namespaces (ADR 0025). Performs no I/O.
//!
//! The operator is a super user on the brokers. Before it acts for a resource, [`admit`] checks
//! that the Cluster accepts the resource's namespace, that the namespace's grant covers every name
//! in the spec, and that no other resource has claimed the same object. `deletion` decides when
//! data outlives its resource, and `limits` enforces a namespace's topic limits.

use crds::names::{self, NameField};
use crds::security::NamespaceGrant;
use crds::{Cluster, Resource};

use crate::platform::Resources;

pub(crate) mod claim;
pub(crate) mod deletion;
pub(crate) mod limits;

pub(crate) use deletion::helm_release;
pub use deletion::{HELM_RELEASE_ANNOTATION, deletes_data};

/// The reason why the operator does not act for a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The rule that the resource violates.
    pub reason: DenialReason,
    /// The cause, with a hint.
    pub message: String,
}

/// The rules of [`admit`], in the order in which they are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialReason {
    /// The Cluster does not accept the namespace.
    NamespaceNotAllowed,
    /// The resource names something outside of its namespace's grant.
    GrantExceeded,
    /// Another resource has claimed the same object.
    Conflict,
}

/// The names that the resources of a namespace may use.
pub(crate) enum Scope<'a> {
    /// No names, because the Cluster does not accept the namespace.
    Excluded,
    /// All names: this is the Cluster's own namespace, or the Cluster has no grants.
    Unrestricted,
    /// The names that the namespace's grant covers; none if it has no grant.
    Granted(Option<&'a NamespaceGrant>),
}

impl<'a> Scope<'a> {
    pub(crate) fn for_namespace(namespace: &str, cluster: &'a Cluster) -> Self {
        let cluster_namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
        let grants = cluster.spec.authorization.as_ref().map_or(&[][..], |it| &it.namespaces);
        if !cluster.spec.allowed_namespaces.allows(namespace, cluster_namespace) {
            Self::Excluded
        } else if namespace == cluster_namespace || grants.is_empty() {
            Self::Unrestricted
        } else {
            Self::Granted(grants.iter().find(|it| it.name == namespace))
        }
    }

    /// Whether the namespace may manage the topic or group with this name.
    pub(crate) fn covers(&self, name: &str) -> bool {
        match self {
            Self::Excluded => false,
            Self::Unrestricted => true,
            Self::Granted(grant) => grant.is_some_and(|grant| grant.covers(name, false, false)),
        }
    }

    fn permits(&self, field: &NameField, name: &str) -> bool {
        match self {
            Self::Excluded => false,
            Self::Unrestricted => true,
            Self::Granted(grant) => grant.is_some_and(|grant| field.is_granted(grant, name)),
        }
    }
}

/// Checks that the operator may act for a Topic, ConsumerGroup, Schema or Connect. A User instead gets the
/// permitted part of its requested access, so its planner applies the rules individually.
pub(crate) fn admit(resource: &Resource, resources: &Resources) -> Result<(), Denial> {
    let (cluster_key, namespace) = (resource.cluster_key(), resource.key().namespace);
    let Some(cluster) = resources.cluster(&cluster_key) else { return Ok(()) };
    let deny = |reason, message| Err(Denial { reason, message });
    match Scope::for_namespace(&namespace, cluster) {
        Scope::Unrestricted => {}
        Scope::Excluded => {
            let message = format!(
                "{cluster_key} does not allow references from namespace {namespace}; hint: add it \
                 to the Cluster's spec.allowedNamespaces"
            );
            return deny(DenialReason::NamespaceNotAllowed, message);
        }
        scope @ Scope::Granted(_) => {
            let mut mentioned = names::mentioned(resource).into_iter();
            if let Some((field, name)) = mentioned.find(|(field, name)| !scope.permits(field, name))
            {
                let message = format!(
                    "{}: namespace {namespace} has no grant for {name:?}; hint: use a name that \
                     the Cluster's spec.authorization.namespaces grants to it",
                    field.display_path()
                );
                return deny(DenialReason::GrantExceeded, message);
            }
        }
    }
    match claim::holder(resource, conflicting(resource, resources)) {
        Some(holder) => deny(DenialReason::Conflict, claim::conflict_message(resource, &holder)),
        None => Ok(()),
    }
}

/// The other resources that declare the same object and are permitted to.
fn conflicting<'a>(
    resource: &Resource,
    resources: &'a Resources,
) -> impl Iterator<Item = &'a Resource> {
    let cluster = resources.cluster(&resource.cluster_key());
    resources
        .conflicting(resource)
        .filter(move |other| cluster.is_none_or(|it| may_claim(other, it)))
}

/// Whether a resource is permitted to name the object that it manages. Other names in its spec are
/// ignored, so that a mistake in one does not transfer the object to another resource.
pub(crate) fn may_claim(resource: &Resource, cluster: &Cluster) -> bool {
    let scope = Scope::for_namespace(&resource.key().namespace, cluster);
    let field = names::FIELDS.iter().find(|it| it.kind == resource.kind() && it.is_identity);
    field.zip(claim::name(resource)).is_some_and(|(field, name)| scope.permits(field, &name))
}
