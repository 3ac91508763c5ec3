//! The Kubernetes platform: resources come from watches, brokers run in StatefulSets, and a status
//! is written as a patch.
//!
//! ```text
//! API server ─ watch.rs ─▶ cache/ ───▶ resources(), brokers()    reads without API requests
//!                 │           └─ brokers/, connect/              state of pods, claims and sets
//!                 ▼ triggers
//! run.rs: a task per Cluster ─▶ Reconciler ─▶ write.rs ─▶ API server    server-side apply
//!                                                │
//! lease.rs: only the leader writes ──────────────┘        events.rs: Events
//! ```
//!
//! Objects are read as `k8s-openapi` types, and [`objects`] names the questions about them.
//! `volumes/` and `node_loss.rs` expand and replace volumes. `metrics.rs`, `requests.rs` and
//! `http.rs` serve `/metrics`.
//!
//! Two one-shot commands are run by Helm or by hand. `check.rs` tests whether an operator is
//! working, and `uninstall.rs` removes all finalizers before the operator is uninstalled.
//!
//! The module of each resource kind makes the decisions, including which pod to restart when, and
//! [`crate::cluster::render`] renders the objects. A deleted pod is recreated by its StatefulSet.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::Admin;
use crds::cluster::{ClusterReason, VolumePolicy};
use crds::{Cluster, Key, Kind, Resource};
use k8s_openapi::api::core::v1::Pod;
use kube::core::{DynamicObject, ObjectMeta};
use world::World;

use crate::cluster::render;
use crate::kafka::AdminError;
use crate::now::Now;
use crate::platform::{
    BrokerFailure, Event, Limits, Platform, PlatformError, PlatformFuture, Resources,
    RunningBrokers, RunningNode, VolumeState,
};
use crate::reconcile::Requeue;
use crate::security::SecurityPlatform;

mod brokers;
mod cache;
mod check;
mod connect;
mod diagnosis;
mod events;
#[cfg(test)]
mod fake;
mod http;
mod kubeconfig;
mod lease;
mod metrics;
mod node_addresses;
mod node_loss;
pub mod objects;
mod rejected;
mod requests;
mod run;
mod security;
mod subset;
#[cfg(test)]
mod tests;
mod uninstall;
mod volumes;
mod watch;
mod write;

pub use check::check;
pub use metrics::metrics;
pub use run::{Options, run};
pub use uninstall::{remove_finalizers, stop_and_remove_finalizers};

use cache::{Cache, WatchedKind};
use events::Events;
use metrics::Stats;
use objects::{Object as _, PodExt as _};
use write::Writer;

/// The timeout of one request to the brokers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request to the brokers is retried within one reconcile.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of brokers per cluster. Larger clusters are untested.
const MAX_BROKERS: i32 = 256;
/// The number of resources of one Cluster that are reconciled concurrently.
const MAX_CONCURRENT_RECONCILES: usize = 16;
/// The minimum interval between updates of a group's lag statistics.
const LAG_UPDATE_INTERVAL: Duration = Duration::from_secs(30);
/// The interval of periodic reconciles, which also detect drift in the brokers. A topic changed
/// with a Kafka client is corrected within five seconds, including the reconcile itself.
const RESYNC_PERIOD: Duration = Duration::from_secs(4);
/// The finalizer that keeps a resource until its deletion policy has been executed.
const FINALIZER: &str = "klamm.io/policy";

/// The operator's state for one API server.
pub(crate) struct Kubernetes {
    world: World,
    cache: RefCell<Cache>,
    writer: Writer,
    events: Events,
    admins: RefCell<BTreeMap<Key, security::Connection>>,
    security: security::Security,
    diagnoses: diagnosis::Diagnoses,
    rejected: rejected::RejectedObjects,
    /// The image pull Secrets of new Clusters.
    pull_secrets: Vec<String>,
    /// Rejected volume expansions by claim UID.
    rejected_expansions: RefCell<BTreeMap<String, volumes::RejectedExpansion>>,
    reclaim_attempts: volumes::reclaim_policy::Attempts,
    /// The counters for `/metrics`.
    stats: Stats,
    image: String,
    /// The image of new Connects that do not set one.
    worker_image: &'static str,
    namespace: String,
    /// The watched namespaces; all if there are none.
    watched_namespaces: Vec<String>,
    /// Whether the API server is OpenShift. Detected before the first reconcile.
    is_openshift: Cell<bool>,
}

impl Kubernetes {
    /// Counts and reports a pod that was deleted while its broker was running. After a graceful
    /// deletion, the watch shows the container as terminated first. Pods of a Cluster that is being
    /// deleted are ignored.
    fn on_deleted(&self, kind: WatchedKind, object: &DynamicObject) {
        let is_forced = kind == WatchedKind::Pod
            && objects::parse::<Pod>(object).is_ok_and(|pod| pod.is_broker_running());
        if !is_forced {
            return;
        }
        let Some(regarding) = object.owning_cluster() else { return };
        let resources = self.resources();
        let cluster = resources.cluster(&regarding);
        if cluster.is_none_or(|it| it.metadata.deletion_timestamp.is_some()) {
            return;
        }
        self.stats.forced_deletes.update(|count| count + 1);
        self.emit(Event {
            regarding,
            is_warning: true,
            reason: ClusterReason::ForcedDelete.as_str().to_owned(),
            message: format!(
                "{} was force-deleted while running, without a controlled shutdown; hint: \
                 without --force, a broker waits until it is safe to stop",
                object.name()
            ),
        });
    }

    /// Handles a new or changed object from a watch.
    fn on_applied(&self, kind: WatchedKind, object: DynamicObject, triggers: &watch::Triggers) {
        let (namespace, name) = cache::namespaced_name(&object);
        let pod = || {
            if kind == WatchedKind::Pod {
                self.cache.borrow().get::<Pod>(&namespace, &name)
            } else {
                None
            }
        };
        let before = pod();
        triggers.add(self.cache.borrow_mut().on_applied(kind, object));
        if let Some(warning) =
            before.zip(pod()).and_then(|(before, after)| oom_warning(&before, &after))
        {
            self.emit(warning);
        }
    }
}

/// Returns a warning if a pod shows an out-of-memory kill that its previous version does not.
fn oom_warning(before: &Pod, after: &Pod) -> Option<Event> {
    let killed_at = |pod| diagnosis::broker::oom_kill(pod).map(|exit| &exit.finished_at);
    let is_new = killed_at(before) != Some(killed_at(after)?);
    Some(Event {
        regarding: after.owning_cluster().filter(|it| is_new && it.kind == Kind::Cluster)?,
        is_warning: true,
        reason: ClusterReason::OutOfMemory.as_str().to_owned(),
        message: diagnosis::broker::oom_message(after).to_string(),
    })
}

/// Whether a resource was deleted with `--cascade=orphan`. Kubernetes adds the `orphan` finalizer,
/// and removes it once the dependents' owner references are gone.
fn is_orphan_deletion(meta: &ObjectMeta, sets: &[Rc<DynamicObject>]) -> bool {
    const ORPHAN_FINALIZER: &str = "orphan";
    meta.finalizers.iter().flatten().any(|it| it == ORPHAN_FINALIZER)
        || sets.iter().any(|set| set.controller_uid().is_none())
}

/// Returns a minimal object that identifies a node's pod to the API server.
fn pod_ref(cluster: &Cluster, node: &RunningNode) -> Pod {
    let metadata = ObjectMeta {
        name: Some(node.pod.clone()),
        namespace: cluster.metadata.namespace.clone(),
        uid: node.uid().map(str::to_owned),
        ..ObjectMeta::default()
    };
    Pod { metadata, spec: None, status: None }
}

impl Platform for Kubernetes {
    fn sibling_delay(&self) -> Duration {
        Duration::from_secs(10)
    }

    fn limits(&self) -> Limits {
        Limits {
            max_brokers: MAX_BROKERS,
            max_concurrent_reconciles: MAX_CONCURRENT_RECONCILES,
            lag_update_interval: LAG_UPDATE_INTERVAL,
            resync_period: RESYNC_PERIOD,
        }
    }

    fn protect_volumes<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, ()> {
        Box::pin(self.apply_reclaim_policies(cluster))
    }

    fn watches(&self, namespace: &str) -> bool {
        self.watched_namespaces.is_empty()
            || self.watched_namespaces.iter().any(|it| it == namespace)
    }

    fn resources(&self) -> Rc<Resources> {
        self.cache.borrow().resources()
    }

    fn brokers(&self, cluster: &Cluster) -> Option<RunningBrokers> {
        self.observe_brokers(cluster)
    }

    fn run_brokers<'a>(&'a self, cluster: &'a Cluster, _: i32) -> PlatformFuture<'a, ()> {
        Box::pin(self.run_brokers(cluster))
    }

    fn stop_brokers<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, ()> {
        Box::pin(self.stop_brokers(cluster))
    }

    fn diagnose<'a>(
        &'a self,
        cluster: &'a Cluster,
        running: &'a RunningBrokers,
    ) -> PlatformFuture<'a, Option<BrokerFailure>> {
        Box::pin(async move { Ok(self.find_cause(cluster, running).await) })
    }

    fn check_replacement<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> PlatformFuture<'a, Option<String>> {
        Box::pin(async move {
            if node.volume == VolumeState::OtherClass
                && let Some(reason) = self.check_class(cluster, node).await?
            {
                return Ok(Some(reason));
            }
            self.dry_run_pod(cluster, node).await
        })
    }

    fn restart_node<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> PlatformFuture<'a, ()> {
        let pod = pod_ref(cluster, node);
        Box::pin(async move {
            if node.volume == VolumeState::OtherClass {
                self.discard_volume(cluster, node).await?;
            }
            self.writer.delete(&pod).await
        })
    }

    fn remove_volume<'a>(&'a self, cluster: &'a Cluster, id: i32) -> PlatformFuture<'a, ()> {
        Box::pin(self.remove_volume(cluster, id))
    }

    fn replace_volume<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(self.replace_volume(cluster, node))
    }

    fn remove_node<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(self.remove_node(cluster, node))
    }

    fn cluster_id(&self, cluster: &Cluster) -> Option<String> {
        // A claim that cannot be parsed may have the ID.
        if self.cache.borrow().check_readable(&cache::cluster_key(cluster)).is_err() {
            return cluster.status.as_ref()?.cluster_id.clone();
        }
        Some(self.render_inputs(cluster).cluster_id)
    }

    fn admin(&self, cluster: &Key) -> Result<Admin, AdminError> {
        self.admin_client(cluster)
    }

    fn security(&self) -> Option<&dyn SecurityPlatform> {
        Some(self)
    }

    fn connect(&self) -> Option<&dyn crate::platform::ConnectPlatform> {
        Some(self)
    }

    fn ensure_finalizer<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            if needs_finalizer(resource) == has_finalizer(resource) {
                return Ok(());
            }
            self.writer.set_finalizer(resource, needs_finalizer(resource)).await
        })
    }

    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            let (key, uid) = (resource.key(), resource.meta().uid.as_ref());
            // A reconcile can take minutes if brokers do not respond. Its status must not be
            // written to a recreated resource of the same name: a new Cluster would wait for the
            // old one's disks.
            if self.resources().get(&key).is_none_or(|it| it.meta().uid.as_ref() != uid) {
                return Err(PlatformError::Failed(
                    format!("{key} was deleted during the reconcile").into(),
                ));
            }
            let updated = self.writer.update_status(resource).await?;
            // Update the cache now. The watch delivers the change later, and until then the next
            // reconcile would write it again.
            self.cache.borrow_mut().record_write(updated);
            Ok(())
        })
    }

    fn cluster_exists<'a>(&'a self, cluster: &'a Key) -> PlatformFuture<'a, bool> {
        Box::pin(self.writer.cluster_exists(cluster))
    }

    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            let resource = self.cache.borrow().resources().get(key).cloned();
            match resource {
                Some(resource) if has_finalizer(&resource) => {
                    self.writer.set_finalizer(&resource, false).await
                }
                Some(_) | None => Ok(()),
            }
        })
    }

    fn emit(&self, event: Event) {
        let resource = self.cache.borrow().resources().get(&event.regarding).cloned();
        if let Some(resource) = resource {
            self.events.enqueue(&resource, event);
        }
    }

    fn reconcile_started(&self, key: &Key) {
        self.stats.reconcile_started(key, Now::from_clock(&*self.world.clock));
    }

    fn reconcile_finished(&self, key: &Key, next: Requeue) {
        self.stats.reconcile_finished(key, next, Now::from_clock(&*self.world.clock));
    }
}

fn has_finalizer(resource: &Resource) -> bool {
    resource.meta().finalizers.iter().flatten().any(|it| it == FINALIZER)
}

/// Whether deleting a resource requires cleanup. Without a finalizer, its deletion cannot hang.
fn needs_finalizer(resource: &Resource) -> bool {
    match resource {
        Resource::Cluster(it) => it.spec.storage.on_delete == VolumePolicy::Delete,
        Resource::User(_) | Resource::Mirror(_) | Resource::Connect(_) | Resource::Connector(_) => {
            true
        }
        _ => crate::tenancy::deletes_data(resource),
    }
}
