//! When a topic, group or subject outlives its resource despite the deletion policy.

use crds::{Key, Resource, Topic};
use error_report::ErrorReport;

use super::claim;
use crate::platform::Resources;

/// The annotation with which Helm, also under Flux, marks the objects of a release.
pub const HELM_RELEASE_ANNOTATION: &str = "meta.helm.sh/release-name";

/// Why data is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    /// The resource has `deletionProtection`, and was deleted with its namespace or CRD.
    Protected,
    /// The Cluster has `deletionProtection`, and the resource does not override it.
    ClusterProtected,
    /// The topic is older than the resource's Helm release, whose rollback deletes the resource.
    AdoptedByRelease,
    /// Another resource, with this key, declares the same object and takes it over.
    Transferred(Key),
    /// The brokers refuse the deletion, for this reason.
    Refused(ErrorReport),
}

/// Whether the resource's deletion policy deletes its data.
pub fn deletes_data(resource: &Resource) -> bool {
    resource.policy().deletes_data()
}

/// Whether the resource is being deleted, and its policy would delete data that it manages.
pub(crate) fn is_about_to_delete(resource: &Resource) -> bool {
    resource.meta().deletion_timestamp.is_some()
        && deletes_data(resource)
        && claim::is_held(resource)
}

/// Returns the reason to keep the data of a resource that is being deleted, despite its deletion
/// policy. These reasons need no brokers, so they also hold while those are down.
pub(crate) fn retention(resource: &Resource, resources: &Resources) -> Option<Retention> {
    let is_deleted = |it: &Resource| it.meta().deletion_timestamp.is_some();
    if !is_about_to_delete(resource) {
        return None;
    }
    let cluster = resources.cluster(&resource.cluster_key())?;
    if let Some(successor) = super::conflicting(resource, resources).find(|it| !is_deleted(it)) {
        return Some(Retention::Transferred(successor.key()));
    }
    match resource.policy().deletion_protection() {
        Some(true) => Some(Retention::Protected),
        None if cluster.spec.deletion_protection => Some(Retention::ClusterProtected),
        _ if is_adopted_by_release(resource) => Some(Retention::AdoptedByRelease),
        Some(false) | None => None,
    }
}

fn is_adopted_by_release(resource: &Resource) -> bool {
    let Resource::Topic(topic) = resource else { return false };
    let creator = topic.status.as_ref().and_then(|status| status.created_by.as_ref());
    helm_release(topic).zip(creator).is_some_and(|(release, creator)| release != *creator)
}

/// Returns a Topic's Helm release, in the form of `status.createdBy`.
pub(crate) fn helm_release(topic: &Topic) -> Option<String> {
    let name = topic.metadata.annotations.as_ref()?.get(HELM_RELEASE_ANNOTATION)?;
    Some(format!("Helm/{name:.64}"))
}

impl Retention {
    /// The message of the Event.
    pub(crate) fn message(&self, resource: &Resource) -> String {
        let reason = match self {
            Self::Transferred(successor) => format!("{successor} declares it too"),
            Self::Refused(refusal) => refusal.message.clone(),
            Self::AdoptedByRelease => "it existed before the Helm release declared it".to_owned(),
            Self::Protected => "the resource has deletionProtection".to_owned(),
            Self::ClusterProtected => "the Cluster has deletionProtection".to_owned(),
        };
        let hint = match self {
            Self::Transferred(_) | Self::Refused(_) => "",
            Self::Protected | Self::ClusterProtected | Self::AdoptedByRelease => {
                "; hint: apply the resource again to manage it"
            }
        };
        let object = claim::describe(resource);
        format!("{} was deleted, but {object} was kept because {reason}{hint}", resource.key())
    }
}
