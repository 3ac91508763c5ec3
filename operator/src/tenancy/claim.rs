//! Resolves conflicts between resources that declare the same topic, group, subject or principal.
//! The resource that already manages the object keeps it. Otherwise the oldest wins, with ties
//! broken by namespace and name.

use crds::conditions::{self, READY};
use crds::topic::{ExistingPolicy, TopicReason};
use crds::{Key, Kind, Resource};

/// The name of the object that a resource manages.
pub(crate) fn name(resource: &Resource) -> Option<String> {
    resource.policy().managed_name()
}

/// Describes the object that a resource manages, for messages.
pub(super) fn describe(resource: &Resource) -> String {
    let noun = resource.kind().noun();
    format!("{noun} {}", name(resource).unwrap_or_default())
}

/// Whether the status records that the resource manages its object.
pub(crate) fn is_held(resource: &Resource) -> bool {
    let has_managed = resource.policy().has_managed();
    // A User gives up its claim in the same write that reports a conflict.
    if resource.kind() == Kind::User {
        return has_managed;
    }
    let ready = conditions::get(resource.conditions(), READY);
    has_managed && ready.is_none_or(|it| it.reason != TopicReason::Conflict.as_str())
}

/// The creation time, for ordering. Under `klamm up` there is none.
pub(super) fn created_ms(resource: &Resource) -> Option<i64> {
    resource.meta().creation_timestamp.as_ref().map(|it| it.0.as_millisecond())
}

pub(crate) fn rank(resource: &Resource) -> (bool, Option<i64>, Key) {
    (!is_held(resource), created_ms(resource), resource.key())
}

/// Returns the conflicting resource that holds the claim, or `None` if `resource` holds it.
pub(crate) fn holder<'a>(
    resource: &Resource,
    conflicting: impl Iterator<Item = &'a Resource>,
) -> Option<Key> {
    conflicting.map(rank).min().filter(|first| *first < rank(resource)).map(|(.., key)| key)
}

/// Explains a conflict. Deleting either resource is safe, because the object stays as long as one declares it.
pub(crate) fn conflict_message(resource: &Resource, holder: &Key) -> String {
    let takeover = match resource {
        Resource::Topic(it) if it.spec.existing == ExistingPolicy::Fail => "",
        Resource::Topic(_) => {
            ", or delete that one to apply this one's settings, including retention, to the records"
        }
        Resource::User(_) => ", or delete that one to replace its credential with this one's",
        _ => ", or delete that one to take over its data",
    };
    format!("{} belongs to {holder}; hint: delete this resource{takeover}", describe(resource))
}
