//! The resources that the planners reconcile: the files' declarations, merged with the previous
//! state.
//!
//! Editing a file never deletes anything. A resource that is no longer declared becomes
//! *unmanaged*: it is displayed but not reconciled. An undeclared Cluster keeps running, because
//! its brokers hold data that clients use. An invalid change is reported, and the previous spec
//! stays in effect.

use std::collections::{BTreeMap, BTreeSet};

use crds::conditions::{self, READY, STALLED};
use crds::topic::TopicReason;
use crds::{Condition, FieldError, Key, Kind, Resource};
use error_report::hinted;
use serde_json::json;

use crate::status_file::from_value;

/// All resources known to `klamm up`.
#[derive(Default)]
pub(super) struct Resources {
    /// The resources that the planners reconcile.
    managed: BTreeMap<Key, Resource>,
    /// Resources that no file declares, with their last spec. They are not reconciled.
    unmanaged: BTreeMap<Key, Resource>,
    /// Clusters that no file declares but that keep running.
    undeclared_clusters: BTreeSet<Key>,
    /// Resources that the operator declares for a Connect.
    generated: BTreeSet<Key>,
    /// Resources deleted by `klamm delete`. Their documents are ignored until they change.
    deleted: BTreeMap<Key, Resource>,
    /// Clusters to delete once all other deletions have finished.
    clusters_to_delete: BTreeSet<Key>,
    /// The reason for each rejected change.
    rejected: BTreeMap<Key, String>,
    /// When the files were last read, RFC 3339.
    declared_at: String,
    is_changed: bool,
}

impl Resources {
    /// Restores the resources from a status file. All are unmanaged until a file declares them.
    pub(super) fn from_status(mut resources: Vec<Resource>, deleted: Vec<Resource>) -> Self {
        resources.iter_mut().for_each(forget_stall);
        let keyed = |list: Vec<Resource>| list.into_iter().map(|it| (it.key(), it)).collect();
        Self { unmanaged: keyed(resources), deleted: keyed(deleted), ..Self::default() }
    }

    /// Applies the current declarations of the files.
    pub(super) fn declare(&mut self, declared: BTreeMap<Key, Resource>, now: &str) {
        now.clone_into(&mut self.declared_at);
        self.rejected.clear();
        self.is_changed = true;
        let declared_keys: BTreeSet<Key> = declared.keys().cloned().collect();
        let undeclared: Vec<Key> = self
            .managed
            .keys()
            .filter(|it| !declared_keys.contains(*it) && !self.generated.contains(*it))
            .cloned()
            .collect();
        for key in undeclared {
            if key.kind == Kind::Cluster {
                self.undeclared_clusters.insert(key);
            } else if let Some(resource) = self.managed.remove(&key) {
                if is_being_deleted(&resource) {
                    self.managed.insert(key, resource);
                } else {
                    self.unmanaged.insert(key, resource);
                }
            }
        }
        self.deleted.retain(|key, old| declared.get(key).is_some_and(|new| new.same_spec(old)));
        for (key, new) in declared {
            if self.deleted.contains_key(&key) {
                let reason = "deleted by `klamm delete`; edit its document to recreate it, or remove the \
                     document";
                self.rejected.insert(key, reason.to_owned());
                continue;
            }
            self.undeclared_clusters.remove(&key);
            let old = self.managed.get(&key).or_else(|| self.unmanaged.get(&key)).cloned();
            match merge(old.as_ref(), new) {
                Ok(resource) => {
                    self.unmanaged.remove(&key);
                    self.managed.insert(key, resource);
                }
                Err(errors) => {
                    let messages: Vec<_> = errors.iter().map(format_error).collect();
                    self.rejected.insert(key.clone(), messages.join("; "));
                    // The resource is declared, so it is managed, with its previous spec.
                    if let Some(old) = self.unmanaged.remove(&key) {
                        self.managed.insert(key, old);
                    }
                }
            }
        }
    }

    /// Declares a resource on the operator's behalf. The caller has validated the change.
    pub(super) fn generate(&mut self, new: Resource) {
        let key = new.key();
        self.generated.insert(key.clone());
        if self.managed.get(&key).is_some_and(|old| old.same_spec(&new)) {
            return;
        }
        let old = self.managed.get(&key).or_else(|| self.unmanaged.get(&key));
        if let Ok(resource) = merge(old, new.clone()).or_else(|_| merge(None, new)) {
            self.unmanaged.remove(&key);
            self.deleted.remove(&key);
            self.managed.insert(key, resource);
            self.is_changed = true;
        }
    }

    /// Marks resources for deletion, and returns whether any was marked. A Cluster is marked only
    /// once no other deletion is in progress, because those need its brokers.
    pub(super) fn delete_all(&mut self, keys: Vec<Key>, now: &str) -> bool {
        let (clusters, others): (Vec<Key>, Vec<Key>) =
            keys.into_iter().partition(|key| key.kind == Kind::Cluster);
        self.clusters_to_delete.extend(clusters);
        let mut marked = others.iter().filter(|key| self.delete(key, now)).count();
        let is_deleting = |it: &Resource| it.kind() != Kind::Cluster && is_being_deleted(it);
        if !self.managed.values().any(is_deleting) {
            let clusters = std::mem::take(&mut self.clusters_to_delete);
            marked += clusters.iter().filter(|key| self.delete(key, now)).count();
        }
        marked > 0
    }

    /// Marks a resource for deletion. Returns `false` if it is unknown or already marked.
    pub(super) fn delete(&mut self, key: &Key, now: &str) -> bool {
        let resource = self.managed.get(key).or_else(|| self.unmanaged.get(key));
        let Some(resource) = resource.filter(|it| !is_being_deleted(it)) else { return false };
        let mut value = Resource::to_json(resource);
        value["metadata"]["deletionTimestamp"] = json!(now);
        let Some(marked) = from_value(value) else { return false };
        self.unmanaged.remove(key);
        self.managed.insert(key.clone(), marked);
        self.is_changed = true;
        true
    }

    /// Removes a resource whose deletion has finished.
    pub(super) fn release(&mut self, key: &Key) {
        self.is_changed = true;
        self.undeclared_clusters.remove(key);
        let Some(resource) = self.managed.remove(key) else { return };
        let was_generated = self.generated.remove(key);
        if !was_generated {
            self.deleted.insert(key.clone(), resource);
        }
    }

    /// Stores the status of `resource`.
    pub(super) fn write_status(&mut self, resource: &Resource) {
        // Keep the stored spec, which may have changed. The next pass writes its status.
        if let Some(stored) = self.managed.get_mut(&resource.key()) {
            stored.copy_status(resource);
            self.is_changed = true;
        }
    }

    /// Returns the resources that the planners reconcile.
    pub(super) fn managed(&self) -> Vec<Resource> {
        self.managed.values().cloned().collect()
    }

    /// Returns all resources, managed or not. A rejected change shows in the conditions.
    pub(super) fn all(&self) -> Vec<Resource> {
        let with_rejection = |(key, resource): (&Key, &Resource)| {
            let mut resource = resource.clone();
            if let Some(reason) = self.rejected.get(key) {
                mark_rejected(&mut resource, reason, &self.declared_at);
            }
            resource
        };
        self.managed.iter().chain(&self.unmanaged).map(with_rejection).collect()
    }

    /// Returns the deleted resources that the next run must not create again. Those that go with
    /// their Cluster also return with it.
    pub(super) fn deleted(&self) -> Vec<Resource> {
        if !self.clusters_to_delete.is_empty() {
            return Vec::new();
        }
        self.deleted.values().cloned().collect()
    }

    /// Returns the keys of the resources that no file declares.
    pub(super) fn unmanaged(&self) -> Vec<Key> {
        self.unmanaged.keys().chain(&self.undeclared_clusters).cloned().collect()
    }

    /// Returns a message for each rejected change.
    pub(super) fn rejected(&self) -> Vec<String> {
        self.rejected.iter().map(|(key, reason)| format!("{key}: {reason}")).collect()
    }

    /// Whether anything changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    /// Marks the resources as changed again, after a failed save.
    pub(super) fn set_changed(&mut self) {
        self.is_changed = true;
    }
}

/// Reports that the resource is not as its file declares. On Kubernetes, `kubectl apply` would have failed instead.
fn mark_rejected(resource: &mut Resource, reason: &str, time: &str) {
    let observed_generation = resource.meta().generation;
    let current = resource.conditions_mut();
    for (type_, is_true) in [(READY, false), (STALLED, true)] {
        let condition = Condition {
            type_: type_.to_owned(),
            status: is_true.into(),
            reason: TopicReason::InvalidSpec.as_str().to_owned(),
            message: hinted(reason, "correct the file; the previous spec stays in effect")
                .to_string(),
            observed_generation,
            last_transition_time: time.to_owned(),
        };
        conditions::set(current, condition);
    }
}

/// Only changes of a condition are printed, so a new run must find a lasting problem again.
fn forget_stall(resource: &mut Resource) {
    if conditions::get(resource.conditions(), STALLED).is_some() {
        for type_ in [READY, STALLED] {
            conditions::clear(resource.conditions_mut(), type_);
        }
    }
}

fn is_being_deleted(resource: &Resource) -> bool {
    resource.meta().deletion_timestamp.is_some()
}

fn format_error(error: &FieldError) -> String {
    match &error.hint {
        Some(hint) => format!("{}: {} ({hint})", error.path, error.message),
        None => format!("{}: {}", error.path, error.message),
    }
}

/// Validates the update and returns `new` with the status and generation carried over from `old`,
/// as an API server would.
fn merge(old: Option<&Resource>, mut new: Resource) -> Result<Resource, Vec<FieldError>> {
    let Some(old) = old else {
        new.meta_mut().generation = Some(1);
        return Ok(new);
    };
    let errors = new.validate_update(old);
    if !errors.is_empty() {
        return Err(errors);
    }
    new.copy_status(old);
    let generation = old.meta().generation.unwrap_or(1);
    let deletion = old.meta().deletion_timestamp.clone();
    let meta = new.meta_mut();
    meta.deletion_timestamp = deletion;
    meta.generation = Some(generation);
    if !old.same_spec(&new) {
        new.meta_mut().generation = Some(generation + 1);
    }
    Ok(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: &str = "2026-11-21T09:00:00Z";

    fn declared(partitions: &[(&str, i32)]) -> BTreeMap<Key, Resource> {
        let cluster = "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\n\
                       spec: {replicas: 1, storage: {size: 1Gi}}\n";
        let mut text = cluster.to_owned();
        for (name, partitions) in partitions {
            text.push_str(&format!(
                "---\napiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {{name: {name}}}\n\
                 spec: {{clusterRef: {{name: demo}}, partitions: {partitions}}}\n"
            ));
        }
        crds::parse(&text, "test")
            .into_iter()
            .map(|it| it.unwrap())
            .map(|it| (it.key(), it))
            .collect()
    }

    fn key(name: &str) -> Key {
        Key { kind: Kind::Topic, namespace: "default".to_owned(), name: name.to_owned() }
    }

    fn managed(resources: &Resources) -> Vec<String> {
        let show = |it: &Resource| format!("{}@{}", it.key().name, it.meta().generation.unwrap());
        resources.managed().iter().map(show).collect()
    }

    #[test]
    fn generation_increases_only_when_the_spec_changes() {
        let mut resources = Resources::default();
        resources.declare(declared(&[("a", 3)]), NOW);
        assert_eq!(managed(&resources), ["demo@1", "a@1"]);
        resources.declare(declared(&[("a", 3)]), NOW);
        assert_eq!(managed(&resources), ["demo@1", "a@1"]);
        resources.declare(declared(&[("a", 6)]), NOW);
        assert_eq!(managed(&resources), ["demo@1", "a@2"]);
    }

    #[test]
    fn undeclared_resources_are_unmanaged_until_declared_again() {
        let mut resources = Resources::default();
        resources.declare(declared(&[("a", 3)]), NOW);
        resources.declare(BTreeMap::new(), NOW);
        assert_eq!(managed(&resources), ["demo@1"], "the brokers keep running");
        assert_eq!(resources.unmanaged().len(), 2);
        resources.declare(declared(&[("a", 3)]), NOW);
        assert_eq!(managed(&resources), ["demo@1", "a@1"]);
        assert!(resources.unmanaged().is_empty());
    }

    #[test]
    fn fewer_partitions_are_rejected_and_the_previous_spec_stays() {
        let mut resources = Resources::default();
        resources.declare(declared(&[("a", 3)]), NOW);
        let mut created = declared(&[("a", 3)]).remove(&key("a")).unwrap();
        let Resource::Topic(topic) = &mut created else { unreachable!() };
        topic.metadata.generation = Some(1);
        topic.status = Some(crds::TopicStatus { partitions: Some(3), ..Default::default() });
        resources.write_status(&created);
        resources.declare(declared(&[("a", 2)]), NOW);
        assert_eq!(managed(&resources), ["demo@1", "a@1"]);
        assert_eq!(resources.rejected().len(), 1, "{:?}", resources.rejected());
    }

    #[test]
    fn cluster_is_deleted_after_its_topics() {
        let mut resources = Resources::default();
        resources.declare(declared(&[("a", 3), ("b", 3)]), NOW);
        let cluster = Key { kind: Kind::Cluster, ..key("demo") };
        let now = "2026-11-21T09:00:00Z";
        let deleting = |resources: &Resources| -> Vec<String> {
            let all = resources.managed().into_iter().filter(is_being_deleted);
            all.map(|it| it.key().name).collect()
        };
        assert!(resources.delete_all(vec![cluster, key("a")], now));
        assert_eq!(deleting(&resources), ["a"]);
        assert!(!resources.delete_all(Vec::new(), now));
        assert_eq!(deleting(&resources), ["a"], "the Cluster waits for the topic's deletion");
        resources.release(&key("a"));
        assert!(resources.delete_all(Vec::new(), now));
        assert_eq!(deleting(&resources), ["demo"], "the deletion of b was not requested");
    }

    #[test]
    fn a_deleted_document_stays_deleted_until_it_changes() {
        let mut resources = Resources::default();
        resources.declare(declared(&[("a", 3)]), NOW);
        assert!(resources.delete(&key("a"), "2026-11-21T09:00:00Z"));
        assert!(
            !resources.delete(&key("a"), "2026-11-21T09:00:00Z"),
            "the topic is already being deleted"
        );
        assert!(is_being_deleted(&resources.managed()[1]));
        resources.release(&key("a"));
        resources.declare(declared(&[("a", 3)]), NOW);
        assert_eq!(managed(&resources), ["demo@1"]);
        resources.declare(declared(&[("a", 4)]), NOW);
        assert_eq!(managed(&resources), ["demo@1", "a@1"]);
    }
}
