//! Keeps resources and Secrets in memory, as the API server would.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crds::{Cluster, Connect, Key, Kind, Resource};
use operator::platform::{
    ConnectPlatform, Event, Limits, PlatformError, PlatformFuture, Resources, RunningBrokers,
    WorkerLayout, WorkerRevision, Workers,
};
use operator::security::{ActiveSecurity, Deployment, Reports, Secret, SecurityPlatform};
use operator::{AdminError, Now, Platform};
use serde_json::json;
use world::World;

use super::worker::Worker;

pub(super) struct MemoryPlatform {
    admin: client::Admin,
    resources: RefCell<Rc<Resources>>,
    /// By namespace and name.
    pub(super) secrets: RefCell<BTreeMap<(String, String), Rc<Secret>>>,
    /// By namespace.
    pub(super) workers: BTreeMap<String, Rc<Worker>>,
    events: RefCell<Vec<Event>>,
    next_uid: Cell<u64>,
    ledger_lock: tokio::sync::Mutex<()>,
}

fn done<'a, T: 'a>(value: T) -> PlatformFuture<'a, T> {
    Box::pin(std::future::ready(Ok(value)))
}

impl MemoryPlatform {
    pub(super) fn new(admin: client::Admin, workers: BTreeMap<String, Rc<Worker>>) -> Self {
        Self {
            admin,
            workers,
            resources: RefCell::default(),
            secrets: RefCell::default(),
            events: RefCell::default(),
            next_uid: Cell::new(0),
            ledger_lock: tokio::sync::Mutex::default(),
        }
    }

    fn store(&self, resource: Resource) {
        Rc::make_mut(&mut self.resources.borrow_mut()).insert(resource);
    }

    fn now<T: serde::de::DeserializeOwned>(&self) -> T {
        serde_json::from_value(json!(Now::from_clock(&*self.world().clock).rfc3339())).unwrap()
    }

    /// Creates or updates a resource, and returns whether anything changed.
    pub(super) fn apply(&self, mut new: Resource) -> bool {
        match self.resources().get(&new.key()) {
            Some(old)
                if old.same_spec(&new)
                    || (new.kind() != Kind::Cluster && !new.validate_update(old).is_empty()) =>
            {
                return false;
            }
            Some(old) => {
                new.copy_status(old);
                new.meta_mut().clone_from(old.meta());
            }
            None => {
                new.meta_mut().uid =
                    Some(self.next_uid.replace(self.next_uid.get() + 1).to_string());
                new.meta_mut().creation_timestamp = self.now();
            }
        }
        *new.meta_mut().generation.get_or_insert(0) += 1;
        self.store(new);
        true
    }

    /// Starts a deletion. Protection does not stop it, as when the namespace is deleted.
    pub(super) fn delete(&self, key: &Key) {
        self.events.take();
        let mut resource = Resource::clone(self.resources().get(key).unwrap());
        resource.meta_mut().deletion_timestamp = self.now();
        self.store(resource);
    }

    /// Removes a resource and its Secrets at once.
    pub(super) fn remove(&self, key: &Key) {
        Rc::make_mut(&mut self.resources.borrow_mut()).remove(key);
        self.secrets.borrow_mut().retain(|_, secret| {
            let is_owned = secret
                .owner
                .as_ref()
                .is_some_and(|it| it.kind == key.kind.as_str() && it.name == key.name);
            !is_owned || secret.namespace != key.namespace
        });
    }

    /// Whether an Event has said that the last deletion of a resource deleted its data.
    pub(super) fn has_announced_deletion(&self, key: &Key) -> bool {
        let start = format!("{key} is being deleted, and its deletionPolicy deletes");
        self.events.borrow().iter().any(|it| it.message.starts_with(&start))
    }

    /// Removes the status of the selected resources, as a restore from a backup does.
    pub(super) fn lose_statuses(&self, is_selected: impl Fn(&Key) -> bool) {
        for (key, resource) in self.resources().iter() {
            if key.kind != Kind::Cluster && is_selected(key) {
                let mut value = resource.to_json();
                value["status"] = serde_json::Value::Null;
                self.store(Resource::from_json(key.kind, value).unwrap());
            }
        }
    }

    fn worker(&self, connect: &Connect) -> &Worker {
        &self.workers[connect.metadata.namespace.as_ref().unwrap()]
    }
}

impl Platform for MemoryPlatform {
    fn limits(&self) -> Limits {
        Limits {
            max_brokers: 1,
            max_concurrent_reconciles: 8,
            lag_update_interval: Duration::from_secs(60),
            resync_period: Duration::from_secs(3),
        }
    }

    fn security(&self) -> Option<&dyn SecurityPlatform> {
        Some(self)
    }

    fn connect(&self) -> Option<&dyn ConnectPlatform> {
        Some(self)
    }

    fn resources(&self) -> Rc<Resources> {
        Rc::clone(&self.resources.borrow())
    }

    fn brokers(&self, _: &Cluster) -> Option<RunningBrokers> {
        Some(RunningBrokers { count: 1, is_synced: true, ..RunningBrokers::default() })
    }

    fn run_brokers<'a>(&'a self, _: &'a Cluster, _: i32) -> PlatformFuture<'a, ()> {
        done(())
    }

    fn stop_brokers<'a>(&'a self, _: &'a Cluster) -> PlatformFuture<'a, ()> {
        done(())
    }

    fn admin(&self, _: &Key) -> Result<client::Admin, AdminError> {
        Ok(self.admin.clone())
    }

    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        if let Some(stored) =
            self.resources().get(&resource.key()).filter(|it| it.kind() != Kind::Cluster)
        {
            let mut stored = Resource::clone(stored);
            stored.copy_status(resource);
            self.store(stored);
        }
        done(())
    }

    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()> {
        self.remove(key);
        done(())
    }

    fn emit(&self, event: Event) {
        self.events.borrow_mut().push(event);
    }
}

impl SecurityPlatform for MemoryPlatform {
    fn read_secret<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
    ) -> PlatformFuture<'a, Option<Rc<Secret>>> {
        done(self.secrets.borrow().get(&(namespace.to_owned(), name.to_owned())).cloned())
    }

    fn write_secret<'a>(&'a self, secret: Secret, _: Option<&'a Secret>) -> PlatformFuture<'a, ()> {
        self.secrets
            .borrow_mut()
            .insert((secret.namespace.clone(), secret.name.clone()), Rc::new(secret));
        done(())
    }

    fn ledger_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.ledger_lock
    }

    fn deployment(&self, _: &Cluster) -> Deployment {
        Deployment::default()
    }

    fn reports<'a>(&'a self, _: &'a Cluster) -> PlatformFuture<'a, Reports> {
        done(Reports::new())
    }

    fn activate(&self, _: &Cluster, _: ActiveSecurity) {}

    fn refresh_mounts<'a>(&'a self, _: &'a Cluster, _: &'a str) -> PlatformFuture<'a, ()> {
        done(())
    }

    fn admin_client(&self, _: &Key) -> Result<client::Admin, AdminError> {
        Ok(self.admin.clone())
    }
}

impl ConnectPlatform for MemoryPlatform {
    fn world(&self) -> &World {
        self.admin.cluster().world()
    }

    fn apply_generated<'a>(&'a self, _: &'a Connect, resource: Resource) -> PlatformFuture<'a, ()> {
        self.apply(resource);
        done(())
    }

    fn delete_generated<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        self.delete(&resource.key());
        done(())
    }

    fn worker_layout(&self, _: &Connect) -> Result<WorkerLayout, PlatformError> {
        Ok(WorkerLayout::default())
    }

    fn run_workers<'a>(
        &'a self,
        connect: &'a Connect,
        revision: &'a WorkerRevision,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            self.worker(connect).start(connect, &revision.id).await;
            Ok(())
        })
    }

    fn stop_workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, ()> {
        self.worker(connect).stop();
        done(())
    }

    fn workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, Workers> {
        done(self.worker(connect).state())
    }
}
