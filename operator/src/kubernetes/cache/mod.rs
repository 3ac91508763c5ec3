//! The cache that the watches fill, so that a reconcile needs no reads from the API server.
//!
//! Each object is parsed once, when it arrives. One that cannot be parsed does not block the others:
//! a resource is skipped, and a managed object holds up only changes to its own Cluster's pods
//! ([`Cache::check_readable`]).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::rc::Rc;

use crds::{Cluster, Key, Kind, Resource};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::core::DynamicObject;
use serde_json::{Value, json};

use super::objects::{Object, PodExt as _};
use super::{PlatformError, render, subset};
use crate::platform::Resources;

mod kinds;

pub(super) use kinds::WatchedKind;
use kinds::{Cached, Typed};

/// An object's namespace and name.
type NamespacedName = (String, String);

/// The objects that the watches have delivered.
#[derive(Default)]
pub(super) struct Cache {
    objects: BTreeMap<WatchedKind, BTreeMap<NamespacedName, Rc<Cached>>>,
    /// The same objects indexed by Cluster, so that the cost of a reconcile does not grow with the
    /// number of Clusters.
    by_cluster: BTreeMap<Key, BTreeMap<(WatchedKind, NamespacedName), Rc<Cached>>>,
    resources: Rc<Resources>,
    last_applied: BTreeMap<(WatchedKind, NamespacedName), Applied>,
}

/// What the operator last applied to an object.
#[derive(PartialEq, Eq)]
struct Applied {
    rendered_hash: Option<String>,
    /// The resource version that resulted.
    version: Option<String>,
}

impl Applied {
    fn new(desired: &DynamicObject, version: Option<String>) -> Self {
        Self { rendered_hash: desired.rendered_hash().map(str::to_owned), version }
    }
}

/// The reconciles that a watch event triggers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// None: only the status changed, or the change is irrelevant.
    Nothing,
    /// These resources of this Cluster.
    Resources { cluster: Key, keys: Vec<Key> },
    /// All resources of this Cluster.
    All { cluster: Key },
}

impl Cache {
    /// Returns a snapshot of all resources.
    pub(super) fn resources(&self) -> Rc<Resources> {
        Rc::clone(&self.resources)
    }

    /// Stores a resource that the operator has written, unless a watch has since delivered a newer
    /// version or its deletion.
    pub(super) fn record_write(&mut self, resource: Resource) {
        let cached = self.resources.get(&resource.key());
        if cached.is_some_and(|cached| version(cached) < version(&resource)) {
            Rc::make_mut(&mut self.resources).insert(resource);
        }
    }

    /// Stores a new or changed object from a watch.
    pub(super) fn on_applied(&mut self, watched: WatchedKind, object: DynamicObject) -> Trigger {
        let name = namespaced_name(&object);
        if let Some(kind) = watched.resource_kind() {
            return self.on_resource_applied(kind, name, json!(object));
        }
        let owner = object.owning_cluster();
        let Some(cluster) = owner.clone().or_else(|| console_cluster(&object)) else {
            return Trigger::Nothing;
        };
        let (old, new) =
            (self.remove_object(watched, &name), Rc::new(Cached::new(watched, object)));
        self.objects.entry(watched).or_default().insert(name.clone(), Rc::clone(&new));
        // A console's pod is not among its Cluster's objects, where it would count as a broker.
        if let Some(owner) = owner {
            self.by_cluster.entry(owner).or_default().insert((watched, name), Rc::clone(&new));
            // A change in readiness wakes all resources that wait for the brokers.
            let is_ready = |it: &Cached| it.typed::<Pod>().map(|pod| pod.is_ready());
            if old.as_deref().and_then(is_ready) != is_ready(&new) {
                return Trigger::All { cluster };
            }
            if old.is_some_and(|old| old.dynamic == new.dynamic) {
                return Trigger::Nothing;
            }
        }
        Trigger::Resources { keys: vec![cluster.clone()], cluster }
    }

    /// Returns the pods of a Cluster's console.
    pub(super) fn console_pods(&self, cluster: &Key) -> Vec<Rc<Pod>> {
        // Their names start with `NAME-console-`, and a dot sorts directly after a hyphen.
        let bound =
            |last: char| (cluster.namespace.clone(), format!("{}-console{last}", cluster.name));
        let pods = self.objects.get(&WatchedKind::Pod).into_iter();
        let pods = pods
            .flat_map(|all| all.range(bound('-')..bound('.')))
            .filter_map(|(_, pod)| pod.typed::<Pod>());
        pods.filter(|pod| console_cluster(&**pod).as_ref() == Some(cluster)).collect()
    }

    fn on_resource_applied(
        &mut self,
        kind: Kind,
        (namespace, name): NamespacedName,
        object: Value,
    ) -> Trigger {
        let key = Key { kind, namespace, name };
        let resource = match parse_resource(kind, object) {
            Ok(resource) => resource,
            Err(error) => {
                tracing::warn!(resource = %key, error, "cannot parse the resource; ignoring it");
                Rc::make_mut(&mut self.resources).remove(&key);
                return Trigger::Nothing;
            }
        };
        let cluster = resource.parent_key();
        let trigger = match self.resources.get(&key) {
            Some(old) if !needs_reconcile(old, &resource) => Trigger::Nothing,
            // Reconcile a Cluster's dependents when it is created, is deleted or changes its
            // allowed namespaces.
            _ if matches!(kind, Kind::Cluster | Kind::Connect) => Trigger::All { cluster },
            _ => Trigger::Resources { cluster, keys: vec![key.clone()] },
        };
        // A watch event may be older than the operator's own write.
        let is_older = |old: &Rc<Resource>| version(old) > version(&resource);
        if !self.resources.get(&key).is_some_and(is_older) {
            Rc::make_mut(&mut self.resources).insert(resource);
        }
        trigger
    }

    /// Removes an object that a watch reported as deleted.
    pub(super) fn on_deleted(&mut self, watched: WatchedKind, object: &DynamicObject) -> Trigger {
        self.remove(watched, &namespaced_name(object))
    }

    fn remove(&mut self, watched: WatchedKind, name: &NamespacedName) -> Trigger {
        if let Some(kind) = watched.resource_kind() {
            let key = Key { kind, namespace: name.0.clone(), name: name.1.clone() };
            let Some(old) = Rc::make_mut(&mut self.resources).remove(&key) else {
                return Trigger::Nothing;
            };
            let cluster = old.parent_key();
            let mut keys: Vec<Key> = self.resources.conflicting(&old).map(Resource::key).collect();
            match kind {
                Kind::Cluster | Kind::Connect => return Trigger::All { cluster },
                // The Cluster passes its revoked certificates on to the brokers.
                Kind::User => keys.push(cluster.clone()),
                _ => {}
            }
            return Trigger::Resources { cluster, keys };
        }
        self.last_applied.remove(&(watched, name.clone()));
        match self.remove_object(watched, name).and_then(|old| old.dynamic.owning_cluster()) {
            Some(cluster) => Trigger::Resources { keys: vec![cluster.clone()], cluster },
            None => Trigger::Nothing,
        }
    }

    /// Removes an object that is not a Klamm resource.
    fn remove_object(&mut self, watched: WatchedKind, name: &NamespacedName) -> Option<Rc<Cached>> {
        let old = self.objects.get_mut(&watched)?.remove(name)?;
        if let Entry::Occupied(mut owned) = self.by_cluster.entry(old.dynamic.owning_cluster()?) {
            owned.get_mut().remove(&(watched, name.clone()));
            if owned.get().is_empty() {
                owned.remove();
            }
        }
        Some(old)
    }

    /// Handles a relist: removes the objects in the watch's scope (`in_scope`) that it did not
    /// list.
    pub(super) fn retain_listed(
        &mut self,
        watched: WatchedKind,
        listed: &[NamespacedName],
        in_scope: impl Fn(&NamespacedName) -> bool,
    ) -> Vec<Trigger> {
        let cached: Vec<NamespacedName> = match watched.resource_kind() {
            Some(kind) => {
                let of_kind = self.resources.iter().filter(|(key, _)| key.kind == kind);
                of_kind.map(|(key, _)| (key.namespace.clone(), key.name.clone())).collect()
            }
            None => {
                self.objects.get(&watched).into_iter().flat_map(BTreeMap::keys).cloned().collect()
            }
        };
        let listed: BTreeSet<&NamespacedName> = listed.iter().collect();
        let deleted = cached.into_iter().filter(|name| in_scope(name) && !listed.contains(name));
        deleted.map(|name| self.remove(watched, &name)).collect()
    }

    /// Returns the object of this type, namespace and name.
    pub(super) fn get<T: Typed>(&self, namespace: &str, name: &str) -> Option<Rc<T>> {
        self.objects.get(&T::WATCHED)?.get(&(namespace.to_owned(), name.to_owned()))?.typed()
    }

    /// Returns the objects of this type that belong to a Cluster or Connect, sorted by name.
    pub(super) fn list<T: Typed>(&self, owner: &Key) -> Vec<Rc<T>> {
        self.owned(T::WATCHED, owner).filter_map(Cached::typed).collect()
    }

    /// Like [`Self::list`] for any kind. It includes objects that cannot be parsed.
    pub(super) fn list_dynamic(&self, watched: WatchedKind, owner: &Key) -> Vec<Rc<DynamicObject>> {
        self.owned(watched, owner).map(|it| Rc::clone(&it.dynamic)).collect()
    }

    fn owned(&self, watched: WatchedKind, owner: &Key) -> impl Iterator<Item = &Cached> {
        let owned = self.by_cluster.get(owner).into_iter().flatten();
        owned.filter(move |((kind, _), _)| *kind == watched).map(|(_, it)| &**it)
    }

    /// Fails if an object of a Cluster or Connect cannot be parsed. [`Self::list`] then leaves it
    /// out, and no decision may take that for its absence.
    pub(super) fn check_readable(&self, owner: &Key) -> Result<(), PlatformError> {
        let mut owned = self.by_cluster.get(owner).into_iter().flat_map(BTreeMap::values);
        owned
            .find_map(|it| it.parse_error())
            .map_or(Ok(()), |error| Err(PlatformError::Failed(error.into())))
    }

    pub(super) fn stateful_sets(&self, cluster: &Cluster) -> Vec<Rc<StatefulSet>> {
        self.list(&cluster_key(cluster))
    }

    /// Returns the pods of a Cluster's brokers and controllers.
    pub(super) fn pods(&self, cluster: &Cluster) -> Vec<Rc<Pod>> {
        self.list(&cluster_key(cluster))
    }

    pub(super) fn claims(&self, cluster: &Cluster) -> Vec<Rc<PersistentVolumeClaim>> {
        self.list(&cluster_key(cluster))
    }

    /// Returns the cached object with the same kind, namespace and name, with all of its fields.
    pub(super) fn live(&self, object: &dyn Object) -> Option<Rc<DynamicObject>> {
        let (watched, name) = object_key(object)?;
        Some(Rc::clone(&self.objects.get(&watched)?.get(&name)?.dynamic))
    }

    /// Records the resource version that the API server returned for an applied object.
    pub(super) fn record_apply(&mut self, object: &DynamicObject, version: Option<String>) {
        if let Some(key) = object_key(object) {
            self.last_applied.insert(key, Applied::new(object, version));
        }
    }

    /// Whether the live object matches `desired`, or is unchanged since `desired` was applied. A
    /// mutating webhook that replaced a value would do so again on every apply.
    pub(super) fn is_in_sync(&self, desired: &DynamicObject) -> bool {
        let (Some(live), Some(key)) = (self.live(desired), object_key(desired)) else {
            return false;
        };
        let is_last_applied = || {
            let version = live.metadata.resource_version.clone();
            self.last_applied.get(&key) == Some(&Applied::new(desired, version))
        };
        // An added field changes what a NetworkPolicy means.
        let is_edited =
            key.0 == WatchedKind::NetworkPolicy && desired.data["spec"] != live.data["spec"];
        (subset::is_applied(desired, &live) && !is_edited) || is_last_applied()
    }

    /// Whether the operator has applied a newer version of `live` than the watch has delivered.
    pub(super) fn awaits_watch(&self, live: &dyn Object) -> bool {
        let number =
            |version: &Option<String>| version.as_ref().and_then(|it| it.parse::<u64>().ok());
        let applied = object_key(live).and_then(|key| self.last_applied.get(&key));
        applied.is_some_and(|it| number(&it.version) > number(&live.metadata().resource_version))
    }
}

pub(super) fn cluster_key(cluster: &Cluster) -> Key {
    crds::resource::key(Kind::Cluster, &cluster.metadata)
}

/// Whether an update changes more than the status.
fn needs_reconcile(old: &Resource, new: &Resource) -> bool {
    let (before, after) = (old.meta(), new.meta());
    before.uid != after.uid
        || before.generation != after.generation
        || before.deletion_timestamp != after.deletion_timestamp
        || before.annotations != after.annotations
        || before.finalizers != after.finalizers
        || !old.same_spec(new)
}

fn version(resource: &Resource) -> u64 {
    // Resource versions of one object are officially comparable since Kubernetes 1.35, and always
    // were in practice.
    let version = resource.meta().resource_version.as_deref();
    version.and_then(|it| it.parse().ok()).unwrap_or(0)
}

pub(super) fn namespaced_name(object: &dyn Object) -> NamespacedName {
    (object.namespace().to_owned(), object.name().to_owned())
}

fn object_key(object: &dyn Object) -> Option<(WatchedKind, NamespacedName)> {
    Some((WatchedKind::from_kind(object.kind())?, namespaced_name(object)))
}

/// Returns the key of the Cluster whose console runs in a pod.
fn console_cluster(pod: &dyn Object) -> Option<Key> {
    let name = pod.label(render::CONSOLE_LABEL)?.to_owned();
    Some(Key { kind: Kind::Cluster, namespace: pod.namespace().to_owned(), name })
}

fn parse_resource(kind: Kind, mut object: Value) -> Result<Resource, String> {
    // The CRD's default is not an observation.
    if object["status"]["observedGeneration"] == crds::conditions::NOT_OBSERVED {
        object["status"] = Value::Null;
    }
    // A watch is essential, and one tenant's resource must not end every replica of the operator.
    match catch_unwind(move || Resource::from_json(kind, object)) {
        Ok(parsed) => parsed.map_err(|error| error.to_string()),
        Err(_) => Err("its parser has panicked".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::render::manifest::manifest;

    fn topic(version: &str, generation: i64, status: &Value) -> DynamicObject {
        manifest(&json!({
            "apiVersion": crds::API_VERSION,
            "kind": "Topic",
            "metadata": {
                "name": "orders", "namespace": "shop", "uid": "1",
                "resourceVersion": version, "generation": generation,
            },
            "spec": { "clusterRef": { "name": "demo" }, "partitions": generation },
            "status": status,
        }))
    }

    fn pod(is_ready: bool) -> DynamicObject {
        let status = if is_ready { "True" } else { "False" };
        manifest(&json!({
            "kind": "Pod",
            "metadata": { "name": "demo-0", "namespace": "shop", "labels": { render::CLUSTER_LABEL: "demo" } },
            "status": { "conditions": [{ "type": "Ready", "status": status }] },
        }))
    }

    #[test]
    fn status_update_triggers_no_reconcile() {
        let mut cache = Cache::default();
        let trigger =
            cache.on_applied(WatchedKind::Resource(Kind::Topic), topic("1", 1, &json!({})));
        assert!(matches!(trigger, Trigger::Resources { .. }));
        let status = json!({ "partitions": 1 });
        assert_eq!(
            cache.on_applied(WatchedKind::Resource(Kind::Topic), topic("2", 1, &status)),
            Trigger::Nothing
        );
        assert!(matches!(
            cache.on_applied(WatchedKind::Resource(Kind::Topic), topic("3", 2, &json!({}))),
            Trigger::Resources { .. }
        ));
    }

    #[test]
    fn stale_watch_event_does_not_overwrite_a_newer_version() {
        let mut cache = Cache::default();
        cache.on_applied(
            WatchedKind::Resource(Kind::Topic),
            topic("5", 1, &json!({ "partitions": 3 })),
        );
        cache.on_applied(WatchedKind::Resource(Kind::Topic), topic("4", 1, &json!({})));
        let resources = cache.resources();
        let Some(Resource::Topic(topic)) =
            resources.iter().next().map(|(_, it)| it.as_ref().clone())
        else {
            panic!("a Topic");
        };
        assert_eq!(topic.status.and_then(|it| it.partitions), Some(3));
    }

    #[test]
    fn pod_becoming_ready_triggers_all_resources_of_its_cluster() {
        let mut cache = Cache::default();
        cache.on_applied(WatchedKind::Pod, pod(false));
        assert!(matches!(cache.on_applied(WatchedKind::Pod, pod(true)), Trigger::All { .. }));
        assert_eq!(cache.on_applied(WatchedKind::Pod, pod(true)), Trigger::Nothing);
    }

    #[test]
    fn deleting_a_topic_triggers_only_conflicting_topics() {
        let topic_named = |name: &str, topic_name: &str| {
            let mut topic = topic("1", 1, &json!({}));
            topic.metadata.name = Some(name.to_owned());
            topic.data["spec"]["topicName"] = json!(topic_name);
            topic
        };
        let mut cache = Cache::default();
        for (name, topic_name) in [("first", "orders"), ("second", "orders"), ("other", "payments")]
        {
            cache.on_applied(WatchedKind::Resource(Kind::Topic), topic_named(name, topic_name));
        }
        let trigger =
            cache.on_deleted(WatchedKind::Resource(Kind::Topic), &topic_named("first", "orders"));
        let Trigger::Resources { keys, .. } = trigger else { panic!("{trigger:?}") };
        assert_eq!(keys.iter().map(|it| &it.name).collect::<Vec<_>>(), ["second"]);
    }

    #[test]
    fn object_is_indexed_by_its_current_cluster_label() {
        let key =
            |name: &str| Key { kind: Kind::Cluster, namespace: "shop".into(), name: name.into() };
        let counts = |cache: &Cache| ["demo", "other"].map(|it| cache.list::<Pod>(&key(it)).len());
        let (mut cache, mut relabeled) = (Cache::default(), pod(true));
        cache.on_applied(WatchedKind::Pod, pod(true));
        assert_eq!(counts(&cache), [1, 0]);
        assert!(cache.list::<PersistentVolumeClaim>(&key("demo")).is_empty());
        relabeled.metadata.labels =
            Some([(render::CLUSTER_LABEL.to_owned(), "other".to_owned())].into());
        cache.on_applied(WatchedKind::Pod, relabeled.clone());
        assert_eq!(counts(&cache), [0, 1]);
        cache.on_deleted(WatchedKind::Pod, &relabeled);
        assert!(cache.by_cluster.is_empty(), "a Cluster without objects has no index entry");
    }

    #[test]
    fn malformed_resource_is_skipped() {
        let mut cache = Cache::default();
        let mut malformed = topic("1", 1, &json!({}));
        malformed.data["spec"]["partitions"] = json!("many");
        assert_eq!(
            cache.on_applied(WatchedKind::Resource(Kind::Topic), malformed),
            Trigger::Nothing
        );
        assert_eq!(cache.resources().iter().count(), 0);
    }

    #[test]
    fn relist_removes_deleted_objects() {
        let mut cache = Cache::default();
        cache.on_applied(WatchedKind::Resource(Kind::Topic), topic("1", 1, &json!({})));
        assert_eq!(cache.retain_listed(WatchedKind::Resource(Kind::Topic), &[], |_| true).len(), 1);
        assert_eq!(cache.resources().iter().count(), 0);
    }
}
