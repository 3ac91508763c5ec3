//! Decides what a resource may do in a cluster that others use too (ADR 0025). Pure.
//!
//! The operator is a super user on the brokers. Before it acts for a resource, [`admit`] checks that the Cluster accepts
//! the resource's namespace, that the namespace's grant covers every name in the spec, and that no other resource has the
//! claim. `deletion` decides when data outlives its resource, and `limits` budgets a namespace's topics.

use crds::names::{self, NameField};
use crds::security::NamespaceGrant;
use crds::{Cluster, Resource};

use crate::platform::Resources;

pub(crate) mod claim;
pub(crate) mod deletion;
pub(crate) mod limits;

pub use deletion::deletes_data;

/// Why the operator does nothing for a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The rule that it fails.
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
    /// Another resource has the claim.
    Conflict,
}

/// What the resources of a namespace may name.
enum Scope<'a> {
    /// Nothing, because the Cluster does not accept the namespace.
    Excluded,
    /// Anything: it is the Cluster's own namespace, or the Cluster has no grants.
    Unrestricted,
    /// What its grant covers, or nothing if it has none.
    Granted(Option<&'a NamespaceGrant>),
}

impl<'a> Scope<'a> {
    fn for_namespace(namespace: &str, cluster: &'a Cluster) -> Self {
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

    fn permits(&self, field: &NameField, name: &str) -> bool {
        match self {
            Self::Excluded => false,
            Self::Unrestricted => true,
            Self::Granted(grant) => grant.is_some_and(|grant| field.is_granted(grant, name)),
        }
    }
}

/// Checks that the operator may act for a Topic, ConsumerGroup or Schema. A User gets the permitted part of what it asks
/// for instead, so its planner uses the rules one by one.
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

/// Whether a resource may name its own object. Its other names do not matter: a mistake in one must not give the object away.
fn may_claim(resource: &Resource, cluster: &Cluster) -> bool {
    let scope = Scope::for_namespace(&resource.key().namespace, cluster);
    let field = names::FIELDS.iter().find(|it| it.kind == resource.kind() && it.is_identity);
    field.zip(claim::name(resource)).is_some_and(|(field, name)| scope.permits(field, &name))
}
