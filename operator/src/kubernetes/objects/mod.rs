//! Recurring questions about Kubernetes objects, each under one name. Performs no I/O.

use crds::{Key, Kind};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::{DynamicObject, ObjectMeta};
use serde::de::DeserializeOwned;

use crate::cluster::render::{CLUSTER_LABEL, RENDERED_ANNOTATION};

mod claim;
mod pod;
mod stateful_set;

pub(crate) use claim::{ClaimExt, claim_name};
pub use pod::{ContainerExt, PodExt};
pub(crate) use stateful_set::StatefulSetExt;

/// An object of any kind, typed or dynamic.
pub trait Object {
    /// Returns the kind, such as `Pod`.
    fn kind(&self) -> &str;

    /// Returns the metadata.
    fn metadata(&self) -> &ObjectMeta;

    /// Returns the name, which every stored object has.
    fn name(&self) -> &str {
        self.metadata().name.as_deref().unwrap_or_default()
    }

    /// Returns the namespace.
    fn namespace(&self) -> &str {
        self.metadata().namespace.as_deref().unwrap_or("default")
    }

    /// Returns the UID, which tells the object from others that had or will have its name.
    fn uid(&self) -> Option<&str> {
        self.metadata().uid.as_deref()
    }

    /// Returns the value of a label.
    fn label(&self, key: &str) -> Option<&str> {
        self.metadata().labels.as_ref()?.get(key).map(String::as_str)
    }

    /// Returns the value of an annotation.
    fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata().annotations.as_ref()?.get(key).map(String::as_str)
    }

    /// Returns the hash of what the operator rendered.
    fn rendered_hash(&self) -> Option<&str> {
        self.annotation(RENDERED_ANNOTATION)
    }

    /// Returns the milliseconds since the object was created.
    fn age_ms(&self, now_ms: i64) -> Option<i64> {
        Some(now_ms - epoch_ms(self.metadata().creation_timestamp.as_ref())?)
    }

    /// Whether the object is being deleted.
    fn is_terminating(&self) -> bool {
        self.metadata().deletion_timestamp.is_some()
    }

    /// Returns the UID of the owner that controls the object.
    fn controller_uid(&self) -> Option<&str> {
        let mut owners = self.metadata().owner_references.iter().flatten();
        owners.find(|owner| owner.controller == Some(true)).map(|owner| owner.uid.as_str())
    }

    /// Returns the key of the Cluster or Connect that the object belongs to, from its labels.
    fn owning_cluster(&self) -> Option<Key> {
        let labels =
            [(Kind::Cluster, CLUSTER_LABEL), (Kind::Connect, crds::connect::CONNECT_LABEL)];
        let (kind, name) =
            labels.into_iter().find_map(|(kind, label)| Some((kind, self.label(label)?)))?;
        Some(Key { kind, namespace: self.namespace().to_owned(), name: name.to_owned() })
    }

    /// Formats the object in the same way as a resource: `StatefulSet default/demo`.
    fn log_name(&self) -> String {
        format!("{} {}/{}", self.kind(), self.namespace(), self.name())
    }
}

impl Object for DynamicObject {
    fn kind(&self) -> &str {
        self.types.as_ref().map_or("", |types| &types.kind)
    }

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }
}

macro_rules! typed_objects {
    ($($type:ty),*) => {$(
        impl Object for $type {
            fn kind(&self) -> &str {
                <Self as k8s_openapi::Resource>::KIND
            }

            fn metadata(&self) -> &ObjectMeta {
                &self.metadata
            }
        }
    )*};
}

typed_objects!(ConfigMap, Deployment, PersistentVolumeClaim, Pod, Service, StatefulSet);

/// Reads a dynamic object as its type.
pub(crate) fn parse<T>(object: &DynamicObject) -> serde_json::Result<T>
where
    T: DeserializeOwned + k8s_openapi::Metadata<Ty = ObjectMeta>,
{
    let mut typed = T::deserialize(&object.data)?;
    typed.metadata_mut().clone_from(&object.metadata);
    Ok(typed)
}

/// Returns a time in milliseconds since the Unix epoch.
pub(crate) fn epoch_ms(time: Option<&Time>) -> Option<i64> {
    time.map(|time| time.0.as_millisecond())
}
