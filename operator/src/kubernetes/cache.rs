//! What the watches have shown, so that a look asks the API server nothing.
//!
//! Objects are kept as JSON without what nobody here reads (managed fields), the three kinds as types. One that does
//! not read as its type is left out and remembered: it must not stop the others.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crds::cluster::VolumePolicy;
use crds::{Cluster, Key, Kind, Resource};
use serde_json::Value;

use super::{cluster_of, render, subset};
use crate::platform::Resources;

/// What is watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Watched {
    Resource(Kind),
    StatefulSet,
    Pod,
    Claim,
    Service,
    ConfigMap,
    Budget,
    Policy,
    Ingress,
    TlsRoute,
}

impl Watched {
    /// All of them, in the order in which they are first listed.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let owned = [
            Self::Ingress,
            Self::TlsRoute,
            Self::StatefulSet,
            Self::Pod,
            Self::Claim,
            Self::Service,
            Self::ConfigMap,
            Self::Budget,
            Self::Policy,
        ];
        owned.into_iter().chain(Kind::ALL.map(Self::Resource))
    }

    /// Group, version, kind and plural.
    pub(super) fn names(self) -> (&'static str, &'static str, &'static str, &'static str) {
        match self {
            Self::Resource(kind) => (crds::GROUP, crds::VERSION, kind.as_str(), kind.plural()),
            Self::StatefulSet => ("apps", "v1", "StatefulSet", "statefulsets"),
            Self::Pod => ("", "v1", "Pod", "pods"),
            Self::Claim => ("", "v1", "PersistentVolumeClaim", "persistentvolumeclaims"),
            Self::Service => ("", "v1", "Service", "services"),
            Self::ConfigMap => ("", "v1", "ConfigMap", "configmaps"),
            Self::Budget => ("policy", "v1", "PodDisruptionBudget", "poddisruptionbudgets"),
            Self::Policy => ("networking.k8s.io", "v1", "NetworkPolicy", "networkpolicies"),
            Self::Ingress => ("networking.k8s.io", "v1", "Ingress", "ingresses"),
            Self::TlsRoute => ("gateway.networking.k8s.io", "v1", "TLSRoute", "tlsroutes"),
        }
    }

    /// The kind of ours that it is.
    pub(super) fn kind(self) -> Option<Kind> {
        if let Self::Resource(kind) = self { Some(kind) } else { None }
    }

    fn of_kind(kind: &str) -> Option<Self> {
        Self::all().find(|it| it.names().2 == kind)
    }
}

/// Namespace and name.
type Name = (String, String);

/// What the watches have shown.
#[derive(Default)]
pub(super) struct Cache {
    objects: BTreeMap<Watched, BTreeMap<Name, Rc<Value>>>,
    /// The same objects by the Cluster that they belong to: a look at one costs no more where there are hundreds.
    by_cluster: BTreeMap<Key, BTreeMap<(Watched, Name), Rc<Value>>>,
    resources: Rc<Resources>,
    /// Those that do not read as what they are.
    malformed: BTreeMap<Key, String>,
    /// The last [`answer`] to each object that we applied.
    answers: BTreeMap<(Watched, Name), [Value; 2]>,
}

/// What an object of ours was made from, and which version it has at the API server.
fn answer(applied: &Value, version: Value) -> [Value; 2] {
    [applied["metadata"]["annotations"][render::RENDERED_ANNOTATION].clone(), version]
}

/// What a change means for who reconciles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wakes {
    /// Nobody: it is our own status, or news to nobody.
    Nobody,
    /// These resources of this Cluster.
    Some { cluster: Key, keys: Vec<Key> },
    /// All resources of this Cluster.
    All { cluster: Key },
}

impl Cache {
    /// All resources.
    pub(super) fn resources(&self) -> Rc<Resources> {
        Rc::clone(&self.resources)
    }

    /// Takes in what we have written ourselves, unless a watch has shown something newer meanwhile, or that it is gone.
    pub(super) fn written(&mut self, resource: Resource) {
        let known = self.resources.get(&resource.key());
        if known.is_some_and(|known| version(known) < version(&resource)) {
            Rc::make_mut(&mut self.resources).put(resource);
        }
    }

    /// Takes in what a watch showed.
    pub(super) fn applied(&mut self, watched: Watched, object: Value) -> Wakes {
        let Some(name) = name_of(&object) else { return Wakes::Nobody };
        match watched.kind() {
            Some(kind) => self.applied_ours(kind, name, object),
            None => {
                let Some(cluster) = cluster_of_object(&object) else { return Wakes::Nobody };
                let (old, object) = (self.take(watched, &name), Rc::new(object));
                let its = self.by_cluster.entry(cluster.clone()).or_default();
                its.insert((watched, name.clone()), Rc::clone(&object));
                self.objects.entry(watched).or_default().insert(name, Rc::clone(&object));
                match old {
                    Some(old) if old == object => Wakes::Nobody,
                    // Whoever waits for brokers need not wait longer.
                    old if watched == Watched::Pod
                        && old.as_deref().map(is_ready) != Some(is_ready(&object)) =>
                    {
                        Wakes::All { cluster }
                    }
                    _ => Wakes::Some { keys: vec![cluster.clone()], cluster },
                }
            }
        }
    }

    fn applied_ours(&mut self, kind: Kind, (namespace, name): Name, object: Value) -> Wakes {
        let key = Key { kind, namespace, name };
        let resource = match read(kind, object) {
            Ok(resource) => resource,
            Err(error) => {
                tracing::warn!(resource = %key, error, "cannot parse the resource; ignoring it");
                self.malformed.insert(key.clone(), error);
                Rc::make_mut(&mut self.resources).take(&key);
                return Wakes::Nobody;
            }
        };
        self.malformed.remove(&key);
        let cluster = resource.cluster_key();
        let wakes = match self.resources.get(&key) {
            Some(old) if !is_news(old, &resource) => Wakes::Nobody,
            // What names a Cluster looks again when it comes, goes or allows others.
            _ if kind == Kind::Cluster => Wakes::All { cluster },
            _ => Wakes::Some { cluster, keys: vec![key.clone()] },
        };
        // A watch may be older than what we have written ourselves.
        let is_older = |old: &Rc<Resource>| version(old) > version(&resource);
        if !self.resources.get(&key).is_some_and(is_older) {
            Rc::make_mut(&mut self.resources).put(resource);
        }
        wakes
    }

    /// Takes out what a watch showed to be gone.
    pub(super) fn deleted(&mut self, watched: Watched, object: &Value) -> Wakes {
        let Some(name) = name_of(object) else { return Wakes::Nobody };
        self.remove(watched, &name)
    }

    fn remove(&mut self, watched: Watched, name: &Name) -> Wakes {
        if let Some(kind) = watched.kind() {
            let key = Key { kind, namespace: name.0.clone(), name: name.1.clone() };
            self.malformed.remove(&key);
            let Some(old) = Rc::make_mut(&mut self.resources).take(&key) else {
                return Wakes::Nobody;
            };
            let cluster = old.cluster_key();
            let mut keys: Vec<Key> = self.resources.rivals(&old).map(Resource::key).collect();
            match kind {
                Kind::Cluster => return Wakes::All { cluster },
                // The Cluster passes its revoked certificates on to the brokers.
                Kind::User => keys.push(cluster.clone()),
                _ => {}
            }
            return Wakes::Some { cluster, keys };
        }
        self.answers.remove(&(watched, name.clone()));
        match self.take(watched, name).and_then(|old| cluster_of_object(&old)) {
            Some(cluster) => Wakes::Some { keys: vec![cluster.clone()], cluster },
            None => Wakes::Nobody,
        }
    }

    /// Takes out an object that is none of our three kinds.
    fn take(&mut self, watched: Watched, name: &Name) -> Option<Rc<Value>> {
        let old = self.objects.get_mut(&watched)?.remove(name)?;
        if let Entry::Occupied(mut its) = self.by_cluster.entry(cluster_of_object(&old)?) {
            its.get_mut().remove(&(watched, name.clone()));
            if its.get().is_empty() {
                its.remove();
            }
        }
        Some(old)
    }

    /// A watch began anew: what it looks at (`of`) and did not list is gone.
    pub(super) fn keep_only(
        &mut self,
        watched: Watched,
        listed: &[Name],
        of: impl Fn(&Name) -> bool,
    ) -> Vec<Wakes> {
        let known: Vec<Name> = match watched.kind() {
            Some(kind) => {
                let ours = self.resources.iter().filter(|(key, _)| key.kind == kind);
                ours.map(|(key, _)| (key.namespace.clone(), key.name.clone())).collect()
            }
            None => {
                self.objects.get(&watched).into_iter().flat_map(BTreeMap::keys).cloned().collect()
            }
        };
        let listed: BTreeSet<&Name> = listed.iter().collect();
        let gone = known.into_iter().filter(|name| of(name) && !listed.contains(name));
        gone.map(|name| self.remove(watched, &name)).collect()
    }

    /// The object of these names that is there.
    pub(super) fn object(&self, wanted: &Value) -> Option<Rc<Value>> {
        let (watched, name) = place_of(wanted)?;
        self.objects.get(&watched)?.get(&name).cloned()
    }

    /// Notes under which version the API server has an object that we have applied.
    pub(super) fn was_applied(&mut self, object: &Value, version: Option<String>) {
        if let Some(place) = place_of(object) {
            self.answers.insert(place, answer(object, version.into()));
        }
    }

    /// Whether an object is there as wanted, or as the API server wrote it when it was told so: a webhook that has another
    /// value in its place says the same if it is told again.
    pub(super) fn holds(&self, wanted: &Value) -> bool {
        let (Some(live), Some(place)) = (self.object(wanted), place_of(wanted)) else {
            return false;
        };
        let is_answer = || {
            let version = live["metadata"]["resourceVersion"].clone();
            self.answers.get(&place) == Some(&answer(wanted, version))
        };
        // An added field changes what a NetworkPolicy means.
        let is_edited = place.0 == Watched::Policy && wanted["spec"] != live["spec"];
        (subset::holds(wanted, &live) && !is_edited) || is_answer()
    }

    /// The objects of this kind that belong to a Cluster, by name.
    pub(super) fn of_cluster(&self, watched: Watched, cluster: &Key) -> Vec<Rc<Value>> {
        let its = self.by_cluster.get(cluster).into_iter().flatten();
        its.filter(|((kind, _), _)| *kind == watched).map(|(_, it)| Rc::clone(it)).collect()
    }

    /// What the Cluster owns and is not rendered any more.
    pub(super) fn superfluous(
        &self,
        cluster: &Cluster,
        rendered: &render::Rendered,
    ) -> Vec<Rc<Value>> {
        let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
        let kinds = [
            Watched::Service,
            Watched::ConfigMap,
            Watched::Budget,
            Watched::Policy,
            Watched::Ingress,
            Watched::TlsRoute,
        ];
        let all = kinds.into_iter().flat_map(|watched| self.of_cluster(watched, &key));
        let is_rendered = |live: &Rc<Value>| {
            rendered.objects.iter().any(|it| {
                it["kind"] == live["kind"] && it["metadata"]["name"] == live["metadata"]["name"]
            })
        };
        let is_owned = |live: &Rc<Value>| {
            let owners = live["metadata"]["ownerReferences"].as_array();
            let uid = cluster.metadata.uid.as_deref();
            owners.into_iter().flatten().any(|owner| owner["uid"].as_str() == uid)
        };
        // Those of pools that are declared no more, once nobody is left in them whose volume is to be removed. One that
        // does not say what it was made for may have been put to sleep by an operator before.
        let is_empty = |set: &Rc<Value>| {
            let annotations = &set["metadata"]["annotations"];
            if annotations[render::POOL_ANNOTATION].is_null()
                || !annotations[render::ASLEEP_ANNOTATION].is_null()
            {
                return false;
            }
            let pool = &set["spec"]["selector"]["matchLabels"][render::POOL_LABEL];
            let is_its = |it: &Rc<Value>| it["metadata"]["labels"][render::POOL_LABEL] == *pool;
            let is_kept = cluster.spec.storage.on_scale_down == VolumePolicy::Retain;
            set["spec"]["replicas"] == 0 && (is_kept || !self.claims_of(cluster).iter().any(is_its))
        };
        let sets = self.sets_of(cluster).into_iter().filter(is_empty);
        // What was left out is not superfluous.
        all.chain(sets)
            .filter(|live| rendered.is_whole && is_owned(live) && !is_rendered(live))
            .collect()
    }

    /// The Cluster's StatefulSets.
    pub(super) fn sets_of(&self, cluster: &Cluster) -> Vec<Rc<Value>> {
        self.of_cluster(
            Watched::StatefulSet,
            &crds::resource::key(Kind::Cluster, &cluster.metadata),
        )
    }

    /// The Cluster's volume claims.
    pub(super) fn claims_of(&self, cluster: &Cluster) -> Vec<Rc<Value>> {
        self.of_cluster(Watched::Claim, &crds::resource::key(Kind::Cluster, &cluster.metadata))
    }
}

/// Whether a pod is ready.
pub(super) fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
}

/// Whether there is more to a change than our own status.
fn is_news(old: &Resource, new: &Resource) -> bool {
    let (before, after) = (old.meta(), new.meta());
    before.uid != after.uid
        || before.generation != after.generation
        || before.deletion_timestamp != after.deletion_timestamp
        || before.annotations != after.annotations
        || before.finalizers != after.finalizers
        || !old.same_spec(new)
}

fn version(resource: &Resource) -> u64 {
    // Versions of one object are comparable since Kubernetes 1.35, and in fact always were.
    let version = resource.meta().resource_version.as_deref();
    version.and_then(|it| it.parse().ok()).unwrap_or(0)
}

pub(super) fn name_of(object: &Value) -> Option<Name> {
    let meta = &object["metadata"];
    Some((meta["namespace"].as_str()?.to_owned(), meta["name"].as_str()?.to_owned()))
}

fn place_of(object: &Value) -> Option<(Watched, Name)> {
    Some((Watched::of_kind(object["kind"].as_str()?)?, name_of(object)?))
}

pub(super) fn cluster_of_object(object: &Value) -> Option<Key> {
    let meta = &object["metadata"];
    let name = meta["labels"][render::CLUSTER_LABEL].as_str()?;
    let labels = BTreeMap::from([(render::CLUSTER_LABEL.to_owned(), name.to_owned())]);
    cluster_of(Some(&labels), meta["namespace"].as_str().map(str::to_owned).as_ref())
}

fn read(kind: Kind, object: Value) -> Result<Resource, String> {
    Resource::from_json(kind, object).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn topic(version: &str, generation: i64, status: &Value) -> Value {
        json!({
            "apiVersion": crds::API_VERSION,
            "kind": "Topic",
            "metadata": {
                "name": "orders", "namespace": "shop", "uid": "1",
                "resourceVersion": version, "generation": generation,
            },
            "spec": { "clusterRef": { "name": "demo" }, "partitions": generation },
            "status": status,
        })
    }

    fn pod(is_ready: bool) -> Value {
        let status = if is_ready { "True" } else { "False" };
        json!({
            "kind": "Pod",
            "metadata": { "name": "demo-0", "namespace": "shop", "labels": { render::CLUSTER_LABEL: "demo" } },
            "status": { "conditions": [{ "type": "Ready", "status": status }] },
        })
    }

    #[test]
    fn our_own_status_wakes_nobody() {
        let mut cache = Cache::default();
        let woken = cache.applied(Watched::Resource(Kind::Topic), topic("1", 1, &json!({})));
        assert!(matches!(woken, Wakes::Some { .. }));
        let status = json!({ "partitions": 1 });
        assert_eq!(
            cache.applied(Watched::Resource(Kind::Topic), topic("2", 1, &status)),
            Wakes::Nobody
        );
        assert!(matches!(
            cache.applied(Watched::Resource(Kind::Topic), topic("3", 2, &json!({}))),
            Wakes::Some { .. }
        ));
    }

    #[test]
    fn what_a_watch_shows_late_does_not_undo_what_was_written() {
        let mut cache = Cache::default();
        cache.applied(Watched::Resource(Kind::Topic), topic("5", 1, &json!({ "partitions": 3 })));
        cache.applied(Watched::Resource(Kind::Topic), topic("4", 1, &json!({})));
        let all = cache.resources();
        let Some(Resource::Topic(found)) = all.iter().next().map(|(_, it)| it.as_ref().clone())
        else {
            panic!("a Topic");
        };
        assert_eq!(found.status.and_then(|it| it.partitions), Some(3));
    }

    #[test]
    fn a_pod_that_becomes_ready_wakes_all_that_wait_for_it() {
        let mut cache = Cache::default();
        cache.applied(Watched::Pod, pod(false));
        assert!(matches!(cache.applied(Watched::Pod, pod(true)), Wakes::All { .. }));
        assert_eq!(cache.applied(Watched::Pod, pod(true)), Wakes::Nobody);
    }

    #[test]
    fn a_topic_that_goes_wakes_those_that_want_its_topic_and_no_others() {
        let named = |name: &str, wants: &str| {
            let mut topic = topic("1", 1, &json!({}));
            topic["metadata"]["name"] = json!(name);
            topic["spec"]["topicName"] = json!(wants);
            topic
        };
        let mut cache = Cache::default();
        for (name, wants) in [("first", "orders"), ("second", "orders"), ("other", "payments")] {
            cache.applied(Watched::Resource(Kind::Topic), named(name, wants));
        }
        let woken = cache.deleted(Watched::Resource(Kind::Topic), &named("first", "orders"));
        let Wakes::Some { keys, .. } = woken else { panic!("{woken:?}") };
        assert_eq!(keys.iter().map(|it| &it.name).collect::<Vec<_>>(), ["second"]);
    }

    #[test]
    fn an_object_belongs_to_the_cluster_that_its_label_names_now() {
        let key =
            |name: &str| Key { kind: Kind::Cluster, namespace: "shop".into(), name: name.into() };
        let counts = |cache: &Cache| {
            ["demo", "other"].map(|it| cache.of_cluster(Watched::Pod, &key(it)).len())
        };
        let (mut cache, mut moved) = (Cache::default(), pod(true));
        cache.applied(Watched::Pod, pod(true));
        assert_eq!(counts(&cache), [1, 0]);
        assert!(cache.of_cluster(Watched::Claim, &key("demo")).is_empty());
        moved["metadata"]["labels"][render::CLUSTER_LABEL] = json!("other");
        cache.applied(Watched::Pod, moved.clone());
        assert_eq!(counts(&cache), [0, 1]);
        cache.deleted(Watched::Pod, &moved);
        assert!(cache.by_cluster.is_empty(), "nothing is kept of who has nothing");
    }

    #[test]
    fn what_does_not_read_is_left_out_alone() {
        let mut cache = Cache::default();
        let mut broken = topic("1", 1, &json!({}));
        broken["spec"]["partitions"] = json!("many");
        assert_eq!(cache.applied(Watched::Resource(Kind::Topic), broken), Wakes::Nobody);
        assert_eq!(cache.resources().iter().count(), 0);
    }

    #[test]
    fn a_watch_that_began_anew_forgets_what_is_gone() {
        let mut cache = Cache::default();
        cache.applied(Watched::Resource(Kind::Topic), topic("1", 1, &json!({})));
        assert_eq!(cache.keep_only(Watched::Resource(Kind::Topic), &[], |_| true).len(), 1);
        assert_eq!(cache.resources().iter().count(), 0);
    }
}
