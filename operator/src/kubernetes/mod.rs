//! Kubernetes as a place to run brokers: resources from watches, brokers in StatefulSets, a status as a patch.
//!
//! ```text
//! API server ─ watch.rs ─▶ cache.rs ──▶ resources(), brokers()        what is, without asking
//!                   │         │
//!                   ▼         └─ pods.rs                              what pods, claims and sets say together
//!              wake: which Cluster, what of it
//!                   ▼
//! run.rs  a task per Cluster ─▶ Reconciler ─▶ write.rs ─▶ API server  server-side apply, by the lease's holder only
//!                                              │
//! lease.rs  who of several operators writes ───┘      events.rs  what happened, for people
//! ```
//!
//! Which volumes grow and which are given up, with their machines, is in volumes.rs and machines.rs. What is told of all
//! that at `/metrics` is in metrics.rs, requests.rs and http.rs.
//!
//! Beside that, once and by hand or by Helm: check.rs, whether an operator does its work, and release.rs, which lets all
//! resources go before nobody does it any more.
//!
//! What is decided is decided in the rooms of the kinds, which pod is restarted when among it; what is rendered is
//! [`crate::cluster::render`]. A pod that ends is its StatefulSet's to make again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crds::cluster::{ClusterReason, VolumePolicy};
use crds::{Cluster, Key, Kind, Resource};
use world::World;

use crate::cluster::render::{self, Known};
use crate::kafka::{Admin, AdminError};
use crate::now::Now;
use crate::platform::{
    BrokerFailure, Event, Limits, Platform, PlatformError, Resources, Running, RunningNode, Working,
};
use crate::reconcile::Next;
use crate::security::SecurityPlatform;

mod cache;
mod check;
mod diagnosis;
mod events;
#[cfg(test)]
mod fake;
mod http;
mod kubeconfig;
mod lease;
mod machines;
mod metrics;
mod node_addresses;
mod pods;
mod rejected;
mod release;
mod requests;
mod run;
mod security;
mod subset;
#[cfg(test)]
mod tests;
mod volumes;
mod watch;
mod write;

pub use check::check;
pub use metrics::metrics;
pub use release::{release, stop_and_release};
pub use run::{Options, run};

use cache::{Cache, Watched};
use events::Events;
use metrics::Counts;
use write::Writer;

/// How long the planners wait for one answer of the brokers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long they try again within one pass.
const RETRY_FOR: Duration = Duration::from_secs(2);
/// Nobody has tried more brokers than that in one cluster.
const BROKERS_MAX: i32 = 256;
/// How many resources of a Cluster are looked at side by side.
const SIDE_BY_SIDE: usize = 16;
/// How often a group's figures are written at most, and everything is looked at: also what somebody changed behind our
/// back in the brokers.
const FIGURES_EVERY: Duration = Duration::from_secs(30);
/// See [`FIGURES_EVERY`]; a topic that somebody changed with a Kafka client is put right within five seconds, what a look
/// takes among them.
const RESYNC_EVERY: Duration = Duration::from_secs(4);
/// What holds a resource until its deletion policy was followed.
const FINALIZER: &str = "klamm.io/policy";

/// One API server, as the operator sees it.
pub(crate) struct Kubernetes {
    world: World,
    cache: RefCell<Cache>,
    writer: Writer,
    events: Events,
    admins: RefCell<BTreeMap<Key, security::Connection>>,
    security: security::Security,
    diagnoses: diagnosis::Diagnoses,
    rejected: rejected::Rejected,
    /// The image pull Secrets of new Clusters.
    pull_secrets: Vec<String>,
    /// The volume claims that may not have the size that was asked for last, by uid, and until when they are not asked again.
    cannot_grow: RefCell<BTreeMap<String, (String, Duration)>>,
    /// What has happened, for the metrics.
    counts: Counts,
    image: String,
    namespace: String,
    /// The watched namespaces; all if there are none.
    watched: Vec<String>,
    /// Whether the API server is OpenShift's. It is asked before any Cluster is looked at.
    is_openshift: Cell<bool>,
}

impl Kubernetes {
    /// What rendering needs to know of `cluster`.
    fn known(&self, cluster: &Cluster) -> Known {
        let cache = self.cache.borrow();
        let mut known = pods::known(cluster, &cache);
        // What runs is upgraded when a person says so, and not because an operator was.
        known.image = pods::image(cluster, &cache).unwrap_or_else(|| self.image.clone());
        known.operator_namespace.clone_from(&self.namespace);
        known.is_openshift = self.is_openshift.get();
        // Like the image, they are fixed at creation, so that changing the operator restarts no broker.
        known.pull_secrets = match cache.sets_of(cluster).first() {
            Some(set) => {
                let noted =
                    set["metadata"]["annotations"][render::PULL_SECRETS_ANNOTATION].as_str();
                noted.into_iter().flat_map(|it| it.split(',')).map(str::to_owned).collect()
            }
            None => self.pull_secrets.clone(),
        };
        let active = self.security.active(cluster);
        known.tls = active.tls;
        known.obstacle = known.obstacle.or(active.blocked);
        known
    }

    /// What the Cluster's objects should be, and those of them that are not.
    fn wanted(&self, cluster: &Cluster) -> (render::Rendered, Vec<serde_json::Value>) {
        let known = self.known(cluster);
        let cache = self.cache.borrow();
        let cluster = pods::as_it_may_be(cluster, &cache);
        let rendered = render::render(&cluster, &known);
        let missing = rendered.objects.iter().filter(|it| !cache.holds(it)).cloned().collect();
        (rendered, missing)
    }

    /// The Cluster as far as it can be had by now, and why not the rest of it; or why nothing can be made of it.
    fn possible(&self, cluster: &Cluster) -> Result<(Cluster, Option<BrokerFailure>), String> {
        if let Some(why) = bad_name(cluster) {
            return Err(why);
        }
        let cache = self.cache.borrow();
        if let Some(why) = volumes::left_behind(cluster, &cache) {
            return Err(why);
        }
        let (possible, waits) = pods::with_free_ids(cluster, &cache)?;
        let (possible, gap) = pods::without_gaps(&possible, &cache);
        Ok((possible, gap.map(BrokerFailure::InvalidSpec).or(waits.map(BrokerFailure::Draining))))
    }

    async fn run_brokers(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        let (cluster, _) = &self.possible(cluster).map_err(PlatformError::Invalid)?;
        let (rendered, missing) = self.wanted(cluster);
        let now = self.world.clock.tick();
        for object in missing.iter().filter(|it| self.rejected.is_due(it, now)) {
            let live = self.cache.borrow().object(object);
            // First: who dies in between finds them again.
            let misled = pods::misled(object, live.as_deref(), &self.cache.borrow());
            for pod in misled {
                self.writer.ask_for_restart(&pod).await?;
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
            self.cache.borrow_mut().was_applied(object, version);
        }
        let claims = volumes::unmarked_claims(cluster, &self.cache.borrow());
        for claim in claims {
            self.writer.mark(&claim, render::FORMED_LABEL).await?;
        }
        self.grow_volumes(cluster).await?;
        let claims = volumes::unlabeled_claims(cluster, &self.cache.borrow());
        for claim in claims {
            let metadata = render::claim_metadata(&cluster.spec);
            self.writer.merge(&claim, serde_json::json!({ "metadata": metadata })).await?;
        }
        // What is no longer rendered: the Services of a listener that went, the budget of one who wants none.
        let superfluous = self.cache.borrow().superfluous(cluster, &rendered);
        for object in superfluous {
            self.writer.delete(&object).await?;
        }
        let pods = node_addresses::unresolved(cluster, &self.cache.borrow());
        node_addresses::resolve(&self.writer, cluster, &pods).await
    }

    async fn take_node_away(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<(), PlatformError> {
        let (of, ordinal) = node.pod.rsplit_once('-').unwrap_or_default();
        let sets = self.cache.borrow().sets_of(cluster);
        let set = sets.into_iter().find(|it| it["metadata"]["name"] == *of);
        let (Some(set), Ok(ordinal)) = (set, ordinal.parse::<i32>()) else { return Ok(()) };
        // The ordinals of a StatefulSet follow each other: one in the middle cannot go.
        let there = pods::ordinals_of(&set);
        let left = if there.end == ordinal + 1 {
            there.start..ordinal
        } else if there.start == ordinal {
            ordinal + 1..there.end
        } else {
            return Ok(());
        };
        self.writer.scale(&set, &left).await
    }

    /// Counts a pod that is gone although its broker ran, and tells people: who ends in order is seen to have ended first. With
    /// its Cluster all may go as it likes.
    fn note_gone(&self, watched: Watched, gone: &serde_json::Value) {
        let is_forced = watched == Watched::Pod && pods::is_running(gone);
        let Some(about) = cache::cluster_of_object(gone).filter(|_| is_forced) else { return };
        let resources = self.resources();
        let cluster = resources.cluster(&about);
        if cluster.is_none_or(|it| it.metadata.deletion_timestamp.is_some()) {
            return;
        }
        self.counts.forced_deletes.update(|count| count + 1);
        let pod = gone["metadata"]["name"].as_str().unwrap_or_default();
        self.emit(Event {
            about,
            is_warning: true,
            reason: ClusterReason::ForcedDelete.as_str().to_owned(),
            message: format!(
                "{pod} was force-deleted while running, without a controlled shutdown; hint: \
                 without --force, a broker waits until it is safe to stop"
            ),
        });
    }

    /// A warning if `object` is a pod that shows an out-of-memory kill which its cached version does not.
    fn oom_warning(&self, object: &serde_json::Value) -> Option<Event> {
        let killed_at = pods::oom_killed_at(object)?;
        let before = self.cache.borrow().object(object)?;
        let about = cache::cluster_of_object(object)?;
        (pods::oom_killed_at(&before) != Some(killed_at)).then(|| Event {
            about,
            is_warning: true,
            reason: ClusterReason::OutOfMemory.as_str().to_owned(),
            message: pods::oom_message(object),
        })
    }

    /// Takes a new or changed object from a watch.
    fn observe(&self, watched: Watched, object: serde_json::Value, woken: &watch::Woken) {
        if let Some(warning) = self.oom_warning(&object) {
            self.emit(warning);
        }
        woken.note(self.cache.borrow_mut().applied(watched, object));
    }

    async fn stop_brokers(&self, cluster: &Cluster) -> Result<(), PlatformError> {
        // What the Cluster owns goes with it; volumes are owned by nobody.
        let sets = self.cache.borrow().sets_of(cluster);
        // Deleting the CRD deletes a protected Cluster without asking the admission policy.
        let stay = cluster.spec.storage.on_delete == VolumePolicy::Retain
            || cluster.spec.paused
            || cluster.spec.deletion_protection;
        if stay || goes_alone(cluster, &sets) {
            return Ok(());
        }
        for set in &sets {
            self.writer.delete(set).await?;
        }
        let claims = self.cache.borrow().claims_of(cluster);
        for claim in &claims {
            self.writer.delete(claim).await?;
        }
        Ok(())
    }
}

/// Whether a Cluster was deleted without its brokers (`--cascade=orphan`). Kubernetes notes that on it, and takes the
/// note away once nobody owns them any more.
fn goes_alone(cluster: &Cluster, sets: &[Rc<serde_json::Value>]) -> bool {
    const NOTE: &str = "orphan";
    cluster.metadata.finalizers.iter().flatten().any(|it| it == NOTE)
        || sets.iter().any(|set| write::controller(set).is_none())
}

/// The pod of a node, by which it is named to the API server.
fn pod_of(cluster: &Cluster, node: &RunningNode) -> serde_json::Value {
    serde_json::json!({
        "kind": "Pod",
        "metadata": { "name": node.pod, "namespace": cluster.metadata.namespace, "uid": node.uid },
    })
}

/// A warning if applying `wanted`, which resulted in `version`, reverted a manual edit of the NetworkPolicy.
fn drift_warning(
    wanted: &serde_json::Value,
    live: &serde_json::Value,
    version: Option<&str>,
) -> Option<Event> {
    let hash =
        |it: &serde_json::Value| it["metadata"]["annotations"][render::RENDERED_ANNOTATION].clone();
    let was_edited = wanted["kind"] == "NetworkPolicy"
        && hash(wanted) == hash(live)
        && live["metadata"]["resourceVersion"].as_str() != version;
    let hint = "use networkPolicyPeers in a listener, or spec.networkPolicy";
    Some(Event {
        about: cache::cluster_of_object(wanted).filter(|_| was_edited)?,
        is_warning: true,
        reason: ClusterReason::DriftCorrected.as_str().to_owned(),
        message: format!("reverted a manual change to {}; hint: {hint}", write::named(wanted)),
    })
}

/// Which addresses outside are not known yet.
fn awaited(rendered: &render::Rendered) -> Option<String> {
    let names = rendered.missing.join(", ");
    (!names.is_empty())
        .then(|| format!("waiting for Kubernetes to assign an address to listener {names}"))
}

/// Why a Gateway has refused one of the Cluster's TLSRoutes, if one has.
fn unaccepted_route(cluster: &Cluster, cache: &Cache) -> Option<String> {
    let routes =
        cache.of_cluster(Watched::TlsRoute, &crds::resource::key(Kind::Cluster, &cluster.metadata));
    routes.iter().find_map(|route| {
        let parents = route["status"]["parents"].as_array()?.iter();
        let mut conditions = parents.filter_map(|it| it["conditions"].as_array()).flatten();
        let refused = conditions.find(|it| it["type"] == "Accepted" && it["status"] == "False")?;
        Some(format!("{} is not accepted: {}", write::named(route), refused["message"].as_str()?))
    })
}

/// Why nothing can be made of this Cluster's name.
fn bad_name(cluster: &Cluster) -> Option<String> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let is_label = name.len() <= render::NAME_MAX && !name.contains('.');
    (!is_label).then(|| {
        format!(
            "the name {name} cannot be used for pods: it must have at most {} letters, digits and \
             hyphens, and no dot; hint: create a Cluster with another name",
            render::NAME_MAX
        )
    })
}

impl Platform for Kubernetes {
    fn limits(&self) -> Limits {
        Limits {
            max_brokers: BROKERS_MAX,
            side_by_side: SIDE_BY_SIDE,
            group_figures_every: FIGURES_EVERY,
            resync_every: RESYNC_EVERY,
        }
    }

    fn watches(&self, namespace: &str) -> bool {
        self.watched.is_empty() || self.watched.iter().any(|it| it == namespace)
    }

    fn resources(&self) -> Rc<Resources> {
        self.cache.borrow().resources()
    }

    fn brokers(&self, cluster: &Cluster) -> Option<Running> {
        let (cluster, unmet) = match self.possible(cluster) {
            Ok(possible) => possible,
            Err(why) => {
                let failure = Some(BrokerFailure::InvalidSpec(why));
                return Some(Running { is_as_wanted: true, failure, ..Running::default() });
            }
        };
        let cluster = &cluster;
        let (rendered, missing) = self.wanted(cluster);
        let cache = self.cache.borrow();
        let superfluous = cache.superfluous(cluster, &rendered);
        let unmarked = volumes::unmarked_claims(cluster, &cache);
        let may_be = pods::as_it_may_be(cluster, &cache);
        let blocked = awaited(&rendered)
            .filter(|_| !rendered.is_whole)
            .map(|it| it + "; changes to the brokers wait for it");
        let waits = self.known(cluster).obstacle.or(blocked);
        let rejected = missing.iter().find_map(|it| self.rejected.failure(it));
        let mut running = match (
            pods::running(&may_be, &cluster.spec, &cache, self.world.clock.wall_ms()),
            &waits,
        ) {
            (None, None) => return None,
            (running, _) => running.unwrap_or_default(),
        };
        let image = cluster.spec.image.clone().or_else(|| pods::image(cluster, &cache));
        running.upgrade = image.filter(|it| *it != self.image).map(|_| self.image.clone());
        running.smaller = volumes::smaller_than_declared(&may_be, &cache);
        running.pending = awaited(&rendered).or_else(|| unaccepted_route(cluster, &cache));
        running.failure =
            running.failure.or(rejected).or(waits.map(BrokerFailure::Starting)).or(unmet);
        running.is_as_wanted =
            !missing.iter().any(|it| self.rejected.is_due(it, self.world.clock.tick()))
                && volumes::unlabeled_claims(cluster, &cache).is_empty()
                && cache.sets_of(cluster).iter().all(|set| pods::is_observed(set))
                && superfluous.is_empty()
                && unmarked.is_empty()
                && node_addresses::unresolved(cluster, &cache).is_empty()
                && self.to_grow(cluster).is_empty();
        Some(running)
    }

    fn run_brokers<'a>(&'a self, cluster: &'a Cluster, _: i32) -> Working<'a, ()> {
        Box::pin(self.run_brokers(cluster))
    }

    fn stop_brokers<'a>(&'a self, cluster: &'a Cluster) -> Working<'a, ()> {
        Box::pin(self.stop_brokers(cluster))
    }

    fn diagnose<'a>(
        &'a self,
        cluster: &'a Cluster,
        running: &'a Running,
    ) -> Working<'a, Option<BrokerFailure>> {
        Box::pin(async move { Ok(self.find_cause(cluster, running).await) })
    }

    fn check_replacement<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> Working<'a, Option<String>> {
        Box::pin(self.dry_run_pod(cluster, node))
    }

    fn restart_node<'a>(&'a self, cluster: &'a Cluster, node: &'a RunningNode) -> Working<'a, ()> {
        let pod = pod_of(cluster, node);
        Box::pin(async move { self.writer.delete(&pod).await })
    }

    fn remove_volume<'a>(&'a self, cluster: &'a Cluster, id: i32) -> Working<'a, ()> {
        Box::pin(self.remove_volume(cluster, id))
    }

    fn replace_volume<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> Working<'a, ()> {
        Box::pin(self.replace_volume(cluster, node))
    }

    fn take_node_away<'a>(
        &'a self,
        cluster: &'a Cluster,
        node: &'a RunningNode,
    ) -> Working<'a, ()> {
        Box::pin(self.take_node_away(cluster, node))
    }

    fn cluster_id(&self, cluster: &Cluster) -> Option<String> {
        Some(self.known(cluster).cluster_id)
    }

    fn admin(&self, cluster: &Key) -> Result<Rc<dyn Admin>, AdminError> {
        Ok(Rc::new(self.admin_client(cluster)?))
    }

    fn security(&self) -> Option<&dyn SecurityPlatform> {
        Some(self)
    }

    fn hold<'a>(&'a self, resource: &'a Resource) -> Working<'a, ()> {
        Box::pin(async move {
            if needs_finalizer(resource) == has_finalizer(resource) {
                return Ok(());
            }
            self.writer.set_finalizer(resource, needs_finalizer(resource)).await
        })
    }

    fn write_status<'a>(&'a self, resource: &'a Resource) -> Working<'a, ()> {
        Box::pin(async move {
            let (key, uid) = (resource.key(), resource.meta().uid.as_ref());
            // A look may take minutes where brokers do not answer. What it found is not said of the next one of this
            // name: a new Cluster would wait for the disks of the one before.
            if self.resources().get(&key).is_none_or(|it| it.meta().uid.as_ref() != uid) {
                return Err(PlatformError::Failed(format!(
                    "{key} was deleted during the reconcile"
                )));
            }
            let written = self.writer.status(resource).await?;
            // The watch tells it too, later; until then the next pass would write it again.
            self.cache.borrow_mut().written(written);
            Ok(())
        })
    }

    fn stays<'a>(&'a self, cluster: &'a Key) -> Working<'a, bool> {
        Box::pin(self.writer.stays(cluster))
    }

    fn release<'a>(&'a self, key: &'a Key) -> Working<'a, ()> {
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
        let about = self.cache.borrow().resources().get(&event.about).cloned();
        if let Some(about) = about {
            self.events.tell(&about, event);
        }
    }

    fn look_began(&self, key: &Key) {
        self.counts.began(key, Now::of(&*self.world.clock));
    }

    fn look_ended(&self, key: &Key, next: Next) {
        self.counts.ended(key, next, Now::of(&*self.world.clock));
    }
}

fn has_finalizer(resource: &Resource) -> bool {
    resource.meta().finalizers.iter().flatten().any(|it| it == FINALIZER)
}

/// Whether something has to be done before a resource goes. Where nothing has to, nothing can wedge.
fn needs_finalizer(resource: &Resource) -> bool {
    match resource {
        Resource::Cluster(it) => it.spec.storage.on_delete == VolumePolicy::Delete,
        Resource::User(_) => true,
        _ => crate::tenancy::deletes_data(resource),
    }
}

/// The key of the Cluster that an object of ours belongs to, by its labels.
fn cluster_of(
    labels: Option<&BTreeMap<String, String>>,
    namespace: Option<&String>,
) -> Option<Key> {
    let name = labels?.get(render::CLUSTER_LABEL)?.clone();
    Some(Key { kind: Kind::Cluster, namespace: namespace?.clone(), name })
}
