//! Keeps resources, statuses and Events in memory, and can lose a status.

use std::rc::Rc;
use std::time::Duration;

use client::Admin;
use crds::cluster::ListenerStatus;
use crds::{Cluster, Key, Kind, Resource};
use operator::AdminError;
use operator::platform::{
    Event, Limits, Platform, PlatformError, PlatformFuture, Resources, RunningBrokers,
};

use super::System;

impl Platform for System {
    fn limits(&self) -> Limits {
        Limits {
            max_brokers: 1,
            max_concurrent_reconciles: 4,
            lag_update_interval: Duration::from_secs(2),
            resync_period: Duration::from_secs(5),
        }
    }

    fn resources(&self) -> Rc<Resources> {
        Rc::new(self.resources.borrow().values().cloned().collect())
    }

    fn brokers(&self, cluster: &Cluster) -> Option<RunningBrokers> {
        self.running.borrow().get(&cluster_key(cluster)).cloned()
    }

    fn run_brokers<'a>(&'a self, cluster: &'a Cluster, count: i32) -> PlatformFuture<'a, ()> {
        let client = "client".to_owned();
        let bootstrap = "127.0.0.1:9092".to_owned();
        let running = RunningBrokers {
            count,
            is_synced: true,
            listeners: vec![ListenerStatus { name: client, bootstrap }],
            ..RunningBrokers::default()
        };
        self.running.borrow_mut().insert(cluster_key(cluster), running);
        Box::pin(std::future::ready(Ok(())))
    }

    fn stop_brokers<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, ()> {
        self.running.borrow_mut().remove(&cluster_key(cluster));
        Box::pin(std::future::ready(Ok(())))
    }

    fn admin(&self, cluster: &Key) -> Result<Admin, AdminError> {
        if self.running.borrow().contains_key(cluster) {
            Ok(self.operator_admin.borrow().clone())
        } else {
            Err(AdminError::Unreachable("no broker is running".to_owned()))
        }
    }

    fn cluster_exists<'a>(&'a self, _: &'a Key) -> PlatformFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(!self.are_clusters_deleted.get())))
    }

    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        if self.lose_statuses.get() {
            return Box::pin(std::future::ready(Err(PlatformError::Failed("lost".into()))));
        }
        self.writes.set(self.writes.get() + 1);
        self.resources.borrow_mut().insert(resource.key(), resource.clone());
        Box::pin(std::future::ready(Ok(())))
    }

    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()> {
        self.resources.borrow_mut().remove(key);
        Box::pin(std::future::ready(Ok(())))
    }

    fn emit(&self, event: Event) {
        self.events.borrow_mut().push(event);
    }
}

fn cluster_key(cluster: &Cluster) -> Key {
    crds::resource::key(Kind::Cluster, &cluster.metadata)
}

impl System {
    /// Forgets everything that the platform holds, and declares a Cluster `demo` and the resources in `yaml`.
    pub(crate) fn declare_only(&self, yaml: &str) {
        self.resources.take();
        self.events.take();
        self.apply(
            "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec: {replicas: 1, \
             storage: {size: 1Gi}}\n",
        );
        self.apply(yaml);
    }

    /// Applies manifests as saving a file would: specs are replaced, statuses are kept, and a
    /// changed spec increments the generation.
    pub(crate) fn apply(&self, yaml: &str) {
        for parsed in crds::parse(yaml, "test.yaml") {
            let mut new = parsed.expect("the test's YAML is valid");
            let mut resources = self.resources.borrow_mut();
            let old = resources.remove(&new.key());
            let generation = old.as_ref().and_then(|it| it.meta().generation).unwrap_or(0);
            let changed = !old.as_ref().is_some_and(|it| it.same_spec(&new));
            new.meta_mut().generation = Some(generation + i64::from(changed));
            match (&mut new, old) {
                (Resource::Cluster(new), Some(Resource::Cluster(old))) => new.status = old.status,
                (Resource::Topic(new), Some(Resource::Topic(old))) => new.status = old.status,
                (Resource::ConsumerGroup(new), Some(Resource::ConsumerGroup(old))) => {
                    new.status = old.status;
                }
                _ => {}
            }
            resources.insert(new.key(), new);
        }
    }

    /// Marks a resource for deletion, as `klamm delete` does.
    pub(crate) fn delete(&self, name: &str) {
        let timestamp = serde_json::from_value(serde_json::json!("2026-11-21T09:00:00Z"));
        for resource in self.resources.borrow_mut().values_mut() {
            if resource.key().name == name {
                resource.meta_mut().deletion_timestamp = timestamp.as_ref().ok().cloned();
            }
        }
    }

    /// Returns the Topic with this name.
    pub(crate) fn topic(&self, name: &str) -> Option<crds::Topic> {
        self.resources.borrow().values().find_map(|it| match it {
            Resource::Topic(topic) if it.key().name == name => Some(topic.as_ref().clone()),
            _ => None,
        })
    }

    /// Returns the ConsumerGroup with this name.
    pub(crate) fn group(&self, name: &str) -> Option<crds::ConsumerGroup> {
        self.resources.borrow().values().find_map(|it| match it {
            Resource::ConsumerGroup(group) if it.key().name == name => Some(group.as_ref().clone()),
            _ => None,
        })
    }

    /// Returns the status and reason of the `Ready` condition of the Topic with this name.
    pub(crate) fn topic_ready(&self, name: &str) -> String {
        let status = self.topic(name).and_then(|it| it.status).unwrap_or_default();
        ready(&status.conditions)
    }
}

/// Returns the status and reason of the `Ready` condition, such as `True InSync`.
pub(crate) fn ready(conditions: &[crds::Condition]) -> String {
    match crds::conditions::get(conditions, crds::conditions::READY) {
        Some(it) => format!("{:?} {}", it.status, it.reason),
        None => "nothing".to_owned(),
    }
}
