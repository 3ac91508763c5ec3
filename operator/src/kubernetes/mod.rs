//! The Kubernetes platform: resources come from watches, brokers run in StatefulSets, and a status
//! is written as a patch.
//!
//! ```text
//! API server ─ watch.rs ─▶ cache.rs ─▶ resources(), brokers()    reads without API requests
//!                 │           └─ pods.rs                         state of pods, claims and sets
//!                 ▼ triggers
//! run.rs: a task per Cluster ─▶ Reconciler ─▶ write.rs ─▶ API server    server-side apply
//!                                                │
//! lease.rs: only the leader writes ──────────────┘        events.rs: Events
//! ```
//!
//! `volumes.rs` and `node_loss.rs` expand and replace volumes. `metrics.rs`, `requests.rs` and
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

use crds::cluster::{ClusterReason, VolumePolicy};
use crds::{Cluster, Key, Kind, Resource};
use world::World;

use crate::cluster::render::{self, RenderInputs};
use crate::kafka::{Admin, AdminError};
use crate::now::Now;
use crate::platform::{
    BrokerFailure, Event, Limits, Platform, PlatformError, PlatformFuture, Resources,
    RunningBrokers, RunningNode,
};
use crate::reconcile::Requeue;
use crate::security::SecurityPlatform;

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
mod pods;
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
    /// Rejected volume expansions by claim UID: the requested size, and the earliest time to retry.
    rejected_expansions: RefCell<BTreeMap<String, (String, Duration)>>,
    reclaim_attempts: volumes::reclaim_policy::Attempts,
    /// The counters for `/metrics`.
    stats: Stats,
    image: String,
    namespace: String,
    /// The watched namespaces; all if there are none.
    watched_namespaces: Vec<String>,
    /// Whether the API server is OpenShift. Detected before the first reconcile.
    is_openshift: Cell<bool>,
}

impl Kubernetes {
    /// Returns the inputs for rendering `cluster`.
    fn render_inputs(&self, cluster: &Cluster) -> RenderInputs {
        let cache = self.cache.borrow();
        let mut inputs = pods::render_inputs(cluster, &cache);
        // Running brokers are upgraded when the user asks for it, and not because the operator was
        // upgraded.
        inputs.image = pods::image(cluster, &cache).unwrap_or_else(|| self.image.clone());
        inputs.operator_namespace.clone_from(&self.namespace);
        inputs.is_openshift = self.is_openshift.get();
        // Pods from before mirrors get the volume, and the restart, only once a Mirror needs it.
        let (sets, resources) = (cache.stateful_sets(cluster), self.resources());
        let volumes =
            sets.iter().filter_map(|set| set["spec"]["template"]["spec"]["volumes"].as_array());
        inputs.mounts_mirror_credentials = sets.is_empty()
            || volumes.flatten().any(|it| it["name"] == render::MIRROR_VOLUME)
            || resources.mirrors(&crds::resource::key(Kind::Cluster, &cluster.metadata)).any(
                |it| {
                    it.spec.source.secret_name.is_some()
                        && crate::mirror::plan::definition(it, cluster).is_ok()
                },
            );
        // Like the image, the pull Secrets are fixed at creation, so that changing the operator
        // restarts no broker.
        inputs.pull_secrets = match cache.stateful_sets(cluster).first() {
            Some(set) => {
                let annotation =
                    set["metadata"]["annotations"][render::PULL_SECRETS_ANNOTATION].as_str();
                annotation.into_iter().flat_map(|it| it.split(',')).map(str::to_owned).collect()
            }
            None => self.pull_secrets.clone(),
        };
        let active = self.security.active(cluster);
        inputs.tls = active.tls;
        inputs.blocked = inputs.blocked.or(active.blocked);
        inputs
    }

    /// Returns the Cluster's rendered objects, and those of them that differ from the live state.
    fn desired_objects(&self, cluster: &Cluster) -> (render::Rendered, Vec<serde_json::Value>) {
        let inputs = self.render_inputs(cluster);
        let cache = self.cache.borrow();
        let cluster = pods::effective_cluster(cluster, &cache);
        let rendered = render::render(&cluster, &inputs);
        let out_of_sync =
            rendered.objects.iter().filter(|it| !cache.is_in_sync(it)).cloned().collect();
        (rendered, out_of_sync)
    }

    /// Returns the part of the spec that can be applied now, and the reason why the rest cannot.
    /// Fails if nothing can be applied.
    fn feasible_cluster(
        &self,
        cluster: &Cluster,
    ) -> Result<(Cluster, Option<BrokerFailure>), String> {
        if let Some(message) = name_error(cluster) {
            return Err(message);
        }
        let cache = self.cache.borrow();
        if let Some(message) = volumes::orphaned_volumes_error(cluster, &cache) {
            return Err(message);
        }
        let (feasible, wait_reason) = pods::without_conflicting_pools(cluster, &cache)?;
        let (mut feasible, gap) = pods::without_gaps(&feasible, &cache);
        if cluster.spec.hibernated
            && let Some(message) = volumes::hibernation_error(cluster, &cache)
        {
            feasible.spec.hibernated = false;
            return Ok((feasible, Some(BrokerFailure::VolumeUnavailable(message))));
        }
        Ok((
            feasible,
            gap.map(BrokerFailure::InvalidSpec).or(wait_reason.map(BrokerFailure::Draining)),
        ))
    }

    async fn run_brokers(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        let (cluster, _) = &self.feasible_cluster(cluster).map_err(PlatformError::Invalid)?;
        let (rendered, out_of_sync) = self.desired_objects(cluster);
        let now = self.world.clock.tick();
        for object in out_of_sync.iter().filter(|it| self.rejected.is_due(it, now)) {
            let live = self.cache.borrow().object(object);
            // Annotate the pods before applying, so that a restarted operator still finds them
            // after a crash in between.
            let stale_pods =
                pods::pods_with_stale_config(object, live.as_deref(), &self.cache.borrow());
            for pod in stale_pods {
                self.writer.request_restart(&pod).await?;
            }
            let version = match self.writer.apply(object, live.as_deref()).await {
                Ok(version) => version,
                Err(error) => {
                    self.rejected.tolerate(object, error, now)?;
                    continue;
                }
            };
            if let Some(warning) =
                live.and_then(|live| drift_warning(object, &live, version.as_deref()))
            {
                self.emit(warning);
            }
            self.cache.borrow_mut().record_apply(object, version);
        }
        let claims = volumes::unwatched_claims(cluster, &self.cache.borrow());
        for claim in claims {
            let labels = &claim["metadata"]["labels"];
            self.writer
                .merge(&claim, serde_json::json!({ "metadata": { "labels": labels } }))
                .await?;
        }
        let claims = volumes::claims_without_formed_label(cluster, &self.cache.borrow());
        for claim in claims {
            self.writer.set_label(&claim, render::FORMED_LABEL).await?;
        }
        self.expand_volumes(cluster).await?;
        let claims = volumes::unlabeled_claims(cluster, &self.cache.borrow());
        for claim in claims {
            let metadata = render::claim_metadata(&cluster.spec);
            self.writer.merge(&claim, serde_json::json!({ "metadata": metadata })).await?;
        }
        // Delete objects that are no longer rendered, such as a removed listener's Services or a
        // disabled PodDisruptionBudget.
        let obsolete = self.cache.borrow().obsolete_objects(cluster, &rendered);
        for object in obsolete {
            self.writer.delete(&object).await?;
        }
        let pods = node_addresses::unresolved(cluster, &self.cache.borrow());
        node_addresses::resolve(&self.writer, cluster, &pods).await
    }

    async fn remove_node(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<(), PlatformError> {
        let (set_name, ordinal) = node.pod.rsplit_once('-').unwrap_or_default();
        let sets = self.cache.borrow().stateful_sets(cluster);
        let set = sets.into_iter().find(|it| it["metadata"]["name"] == *set_name);
        let (Some(set), Ok(ordinal)) = (set, ordinal.parse::<i32>()) else { return Ok(()) };
        // A StatefulSet's ordinals are contiguous, so a pod in the middle cannot be removed.
        let ordinals = pods::ordinals(&set);
        let remaining = if ordinals.end == ordinal + 1 {
            ordinals.start..ordinal
        } else if ordinals.start == ordinal {
            ordinal + 1..ordinals.end
        } else {
            return Ok(());
        };
        self.writer.scale(&set, &remaining).await
    }

    /// Counts and reports a pod that was deleted while its broker was running. After a graceful
    /// deletion, the watch shows the container as terminated first. Pods of a Cluster that is being
    /// deleted are ignored.
    fn on_deleted(&self, kind: WatchedKind, object: &serde_json::Value) {
        let is_forced = kind == WatchedKind::Pod && pods::is_running(object);
        let Some(regarding) = cache::owning_cluster(object).filter(|_| is_forced) else { return };
        let resources = self.resources();
        let cluster = resources.cluster(&regarding);
        if cluster.is_none_or(|it| it.metadata.deletion_timestamp.is_some()) {
            return;
        }
        self.stats.forced_deletes.update(|count| count + 1);
        let pod = object["metadata"]["name"].as_str().unwrap_or_default();
        self.emit(Event {
            regarding,
            is_warning: true,
            reason: ClusterReason::ForcedDelete.as_str().to_owned(),
            message: format!(
                "{pod} was force-deleted while running, without a controlled shutdown; hint: \
                 without --force, a broker waits until it is safe to stop"
            ),
        });
    }

    /// Returns a warning if `object` is a pod that shows an out-of-memory kill which its cached
    /// version does not.
    fn oom_warning(&self, object: &serde_json::Value) -> Option<Event> {
        let killed_at = pods::oom_killed_at(object)?;
        let before = self.cache.borrow().object(object)?;
        let regarding = cache::owning_cluster(object).filter(|it| it.kind == Kind::Cluster)?;
        (pods::oom_killed_at(&before) != Some(killed_at)).then(|| Event {
            regarding,
            is_warning: true,
            reason: ClusterReason::OutOfMemory.as_str().to_owned(),
            message: pods::oom_message(object),
        })
    }

    /// Handles a new or changed object from a watch.
    fn on_applied(&self, kind: WatchedKind, object: serde_json::Value, triggers: &watch::Triggers) {
        if let Some(warning) = self.oom_warning(&object) {
            self.emit(warning);
        }
        triggers.add(self.cache.borrow_mut().on_applied(kind, object));
    }

    async fn stop_brokers(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        // Objects that the Cluster owns are garbage collected with it. Volumes have no owner.
        let sets = self.cache.borrow().stateful_sets(cluster);
        // Deleting the CRD deletes a protected Cluster without asking the admission policy.
        let is_retained = cluster.spec.storage.on_delete == VolumePolicy::Retain
            || cluster.spec.paused
            || cluster.spec.deletion_protection;
        if is_retained || is_orphan_deletion(&cluster.metadata, &sets) {
            return Ok(());
        }
        for set in &sets {
            self.writer.delete(set).await?;
        }
        let claims = self.cache.borrow().claims(cluster);
        for claim in &claims {
            self.writer.delete(claim).await?;
        }
        Ok(())
    }
}

/// Whether a resource was deleted with `--cascade=orphan`. Kubernetes adds the `orphan` finalizer,
/// and removes it once the dependents' owner references are gone.
fn is_orphan_deletion(meta: &kube::core::ObjectMeta, sets: &[Rc<serde_json::Value>]) -> bool {
    const ORPHAN_FINALIZER: &str = "orphan";
    meta.finalizers.iter().flatten().any(|it| it == ORPHAN_FINALIZER)
        || sets.iter().any(|set| write::controller_uid(set).is_none())
}

/// Returns a minimal object that identifies a node's pod to the API server.
fn pod_ref(cluster: &Cluster, node: &RunningNode) -> serde_json::Value {
    serde_json::json!({
        "kind": "Pod",
        "metadata": { "name": node.pod, "namespace": cluster.metadata.namespace, "uid": node.uid },
    })
}

/// Returns a warning if applying `desired`, which resulted in `version`, reverted a manual edit of
/// the NetworkPolicy.
fn drift_warning(
    desired: &serde_json::Value,
    live: &serde_json::Value,
    version: Option<&str>,
) -> Option<Event> {
    let hash =
        |it: &serde_json::Value| it["metadata"]["annotations"][render::RENDERED_ANNOTATION].clone();
    let was_edited = desired["kind"] == "NetworkPolicy"
        && hash(desired) == hash(live)
        && live["metadata"]["resourceVersion"].as_str() != version;
    let hint = "use networkPolicyPeers in a listener, or spec.networkPolicy";
    Some(Event {
        regarding: cache::owning_cluster(desired).filter(|_| was_edited)?,
        is_warning: true,
        reason: ClusterReason::DriftCorrected.as_str().to_owned(),
        message: format!("reverted a manual change to {}; hint: {hint}", write::log_name(desired)),
    })
}

/// Returns a message about external addresses that are not assigned yet, if any.
fn pending_addresses(rendered: &render::Rendered) -> Option<String> {
    let names = rendered.pending_listeners.join(", ");
    (!names.is_empty())
        .then(|| format!("waiting for Kubernetes to assign an address to listener {names}"))
}

/// Returns the reason why a Gateway has rejected one of the Cluster's TLSRoutes, if any.
fn unaccepted_route(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let routes = cache.cluster_objects(
        WatchedKind::TlsRoute,
        &crds::resource::key(Kind::Cluster, &cluster.metadata),
    );
    routes.iter().find_map(|route| {
        let parents = route["status"]["parents"].as_array()?.iter();
        let mut conditions = parents.filter_map(|it| it["conditions"].as_array()).flatten();
        let rejection =
            conditions.find(|it| it["type"] == "Accepted" && it["status"] == "False")?;
        Some(format!(
            "{} is not accepted: {}",
            write::log_name(route),
            rejection["message"].as_str()?
        ))
    })
}

/// Returns an error message if the Cluster's name cannot be used for its objects.
fn name_error(cluster: &Cluster) -> Option<String> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let is_label = name.len() <= render::MAX_NAME_LEN && !name.contains('.');
    (!is_label).then(|| {
        format!(
            "the name {name} cannot be used for pods: it must have at most {} letters, digits and \
             hyphens, and no dot; hint: create a Cluster with another name",
            render::MAX_NAME_LEN
        )
    })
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
        let (cluster, spec_failure) = match self.feasible_cluster(cluster) {
            Ok(feasible) => feasible,
            Err(message) => {
                let failure = Some(BrokerFailure::InvalidSpec(message));
                return Some(RunningBrokers {
                    is_synced: true,
                    failure,
                    ..RunningBrokers::default()
                });
            }
        };
        let cluster = &cluster;
        let (rendered, out_of_sync) = self.desired_objects(cluster);
        let cache = self.cache.borrow();
        let obsolete = cache.obsolete_objects(cluster, &rendered);
        let unmarked = volumes::claims_without_formed_label(cluster, &cache);
        let effective = pods::effective_cluster(cluster, &cache);
        let blocked = pending_addresses(&rendered)
            .filter(|_| !rendered.is_complete)
            .map(|it| it + "; changes to the brokers wait for it");
        let wait_reason = self.render_inputs(cluster).blocked.or(blocked);
        let rejected = out_of_sync
            .iter()
            .filter(|it| !rejected::is_console(it))
            .find_map(|it| self.rejected.failure(it));
        let mut running = match (
            pods::running_brokers(&effective, &cluster.spec, &cache, self.world.clock.wall_ms()),
            &wait_reason,
        ) {
            (None, None) => return None,
            (running, _) => running.unwrap_or_default(),
        };
        let image = cluster.spec.image.clone().or_else(|| pods::image(cluster, &cache));
        running.newer_image = image.filter(|it| *it != self.image).map(|_| self.image.clone());
        running.console = diagnosis::console::state(
            cluster,
            &out_of_sync,
            &self.rejected,
            &cache,
            self.world.clock.wall_ms(),
        );
        running.pending_expansion = volumes::pending_expansion(&effective, &cache);
        running.pending_listener =
            pending_addresses(&rendered).or_else(|| unaccepted_route(cluster, &cache));
        running.failure = running
            .failure
            .or(rejected)
            .or(wait_reason.map(BrokerFailure::Starting))
            .or(spec_failure);
        running.is_synced =
            !out_of_sync.iter().any(|it| self.rejected.is_due(it, self.world.clock.tick()))
                && volumes::unlabeled_claims(cluster, &cache).is_empty()
                && cache.stateful_sets(cluster).iter().all(|set| pods::is_observed(set))
                && volumes::unwatched_claims(cluster, &cache).is_empty()
                && obsolete.is_empty()
                && unmarked.is_empty()
                && node_addresses::unresolved(cluster, &cache).is_empty()
                && self.claims_to_expand(cluster).is_empty();
        Some(running)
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
        Box::pin(self.dry_run_pod(cluster, node))
    }

    fn restart_node<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> PlatformFuture<'a, ()> {
        let pod = pod_ref(cluster, node);
        Box::pin(async move { self.writer.delete(&pod).await })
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
        Some(self.render_inputs(cluster).cluster_id)
    }

    fn admin(&self, cluster: &Key) -> Result<Rc<dyn Admin>, AdminError> {
        Ok(Rc::new(self.admin_client(cluster)?))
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
                return Err(PlatformError::Failed(format!(
                    "{key} was deleted during the reconcile"
                )));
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
