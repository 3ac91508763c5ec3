//! The scheduler: decides which resources are reconciled, in which order, and when they are
//! requeued. All logic that depends on a resource's kind is in `kinds`.
//!
//! The caller owns the clock and the loop. It calls [`Reconciler::reconcile_all`] or
//! [`Reconciler::reconcile_some`] when resources change, and [`Reconciler::reconcile_due`] after
//! [`Pass::next`]. On Kubernetes each cluster has its own reconciler, so an unreachable cluster
//! delays no other.
//!
//! A resource whose reconciler reports it as *idle* is skipped until it changes, or the brokers
//! report a change that affects it.
//!
//! A pass reconciles parents first, and then at most [`MAX_RECONCILES_PER_PASS`] dependents: new
//! and changed ones, followed by those that have waited longest. It does not wait for the kinds that are `detached`.

mod cluster;
mod connect;
mod connector;
mod consumer_group;
mod detached;
mod kinds;
mod mirror;
mod queue;
mod schema;
mod siblings;
mod status;
mod topic;
mod user;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::admin::protection::Actor;
use crds::{Key, Kind, Resource};
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;

use self::kinds::{BrokerView, Changes, ParentState};
use self::queue::{Queue, Schedule};
use crate::cluster::ClusterState;
use crate::now::Now;
use crate::owners::{self, Owners, Standing, Target};
pub use crate::platform::Requeue;
use crate::platform::{Platform, Resources};

/// The backoff after the first failure. It doubles with each further one.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// The maximum backoff after a failure.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// The requeue delay for a resource with a change in progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of dependent resources in one pass. That many take a few seconds if all are
/// new.
pub const MAX_RECONCILES_PER_PASS: usize = 256;

/// The statistics of one pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// The number of resources that were reconciled.
    pub reconciled: usize,
    /// The number of steps that were applied.
    pub steps: usize,
    /// The number of statuses that were written.
    pub written: usize,
    /// The number of due resources that were deferred to later passes.
    pub left: usize,
    /// The time until the next resource is due.
    pub next: Duration,
}

/// Reconciles resources and tracks when each is due again.
pub struct Reconciler {
    platform: Rc<dyn Platform>,
    /// The Cluster whose resources are reconciled; `None` for all Clusters.
    cluster: Option<Key>,
    queue: Queue,
    /// The changes that the brokers last reported, by Cluster.
    changes: BTreeMap<Key, Changes>,
    /// The owners that the brokers have recorded, for the Clusters whose last update succeeded.
    owners: BTreeMap<Key, Owners>,
    detached: detached::Detached,
}

/// The result of reconciling one resource.
struct ReconcileResult {
    requeue: Requeue,
    steps: usize,
    written: bool,
    /// Whether the resource can be skipped from now on: it matches its spec, and its status already
    /// said so.
    is_idle: bool,
}

impl Reconciler {
    /// Creates a reconciler for all resources of `platform`.
    pub fn new(platform: Rc<dyn Platform>) -> Self {
        Self {
            platform,
            cluster: None,
            queue: Queue::default(),
            changes: BTreeMap::new(),
            owners: BTreeMap::new(),
            detached: detached::Detached::default(),
        }
    }

    /// Creates a reconciler for one Cluster and its dependent resources.
    pub fn for_cluster(platform: Rc<dyn Platform>, cluster: Key) -> Self {
        Self {
            platform,
            cluster: Some(cluster),
            queue: Queue::default(),
            changes: BTreeMap::new(),
            owners: BTreeMap::new(),
            detached: detached::Detached::default(),
        }
    }

    /// Makes all resources due and runs a pass: Clusters first, then dependent resources
    /// concurrently.
    pub fn reconcile_all(&mut self, now: Now) -> LocalBoxFuture<'_, Pass> {
        self.changes.clear();
        self.queue.wake_all(now.tick);
        self.reconcile_due(now)
    }

    /// Reconciles the resources that are due.
    pub fn reconcile_due(&mut self, now: Now) -> LocalBoxFuture<'_, Pass> {
        Box::pin(self.pass(now, None))
    }

    /// Reconciles these resources, and those that are due.
    pub fn reconcile_some<'a>(
        &'a mut self,
        keys: &'a BTreeSet<Key>,
        now: Now,
    ) -> LocalBoxFuture<'a, Pass> {
        Box::pin(self.pass(now, Some(keys)))
    }

    async fn pass(&mut self, now: Now, triggered: Option<&BTreeSet<Key>>) -> Pass {
        let resources = self.platform.resources();
        let snapshot = resources.snapshot(self.cluster.as_ref());
        self.queue.update(&snapshot);
        for key in triggered.into_iter().flatten() {
            self.queue.wake(key, Duration::ZERO);
        }
        let mut pass = Pass::default();
        let limits = self.platform.limits();
        let mut settled = BTreeSet::new();
        for (key, mut schedule) in self.queue.take_parents(now.tick) {
            let result =
                self.reconcile(&snapshot[&key], &resources, None, &mut schedule, now).await;
            if key.kind == Kind::Cluster && result.requeue == Requeue::Settled {
                settled.insert(key.clone());
            }
            self.record(key, schedule, &result, now, &mut pass);
        }
        // Observe each Cluster once for all its dependents, after its own reconcile.
        let parents = self
            .observe_parents(
                self.queue.clusters_due(now.tick, MAX_RECONCILES_PER_PASS),
                &resources,
                now,
            )
            .await;
        // A dependent that is gone is never due, and its object must still be released.
        for cluster in settled.iter().filter(|it| !parents.contains_key(it)) {
            self.observe_and_record_owners(cluster, &resources, now).await;
        }
        let dependents = self.queue.take_dependents(now.tick, MAX_RECONCILES_PER_PASS);
        pass.left = self.queue.backlog(now.tick);
        let reconciles = dependents.into_iter().map(|(key, mut schedule)| {
            let resource = &snapshot[&key];
            let cluster = resource.parent_key();
            let (this, resources, cached) = (&*self, &resources, parents.get(&cluster));
            async move {
                let parents = cached.map(|it| it.borrow().clone());
                let result =
                    this.reconcile(resource, resources, parents.as_ref(), &mut schedule, now).await;
                // If the brokers went down meanwhile, each of thousands of resources would wait for
                // a timeout, so observe the Cluster again.
                if result.requeue == Requeue::Retry
                    && let Some(cached) = cached.filter(|it| it.borrow().1.is_some())
                {
                    let refreshed =
                        kinds::observe_parent(&cluster, resources, this.platform.as_ref()).await;
                    *cached.borrow_mut() = refreshed;
                }
                (key, schedule, result)
            }
        });
        let results: Vec<(Key, Schedule, ReconcileResult)> = futures_util::stream::iter(reconciles)
            .buffer_unordered(limits.max_concurrent_reconciles)
            .collect()
            .await;
        for (key, schedule, result) in results {
            self.record(key, schedule, &result, now, &mut pass);
        }
        if pass.written > 0 {
            // The brokers keep part of each status, and must not lag behind it until the next pass.
            let resources = self.platform.resources();
            for (cluster, parent) in parents {
                self.record_owners(&cluster, parent.into_inner(), &resources, now).await;
            }
        }
        let due = self.queue.next_due().map(|due| due.saturating_sub(now.tick));
        pass.next = due.unwrap_or(limits.resync_period).min(limits.resync_period);
        pass
    }

    /// Observes these Clusters and fetches their changes.
    async fn observe_parents(
        &mut self,
        clusters: BTreeSet<Key>,
        resources: &Resources,
        now: Now,
    ) -> BTreeMap<Key, RefCell<ParentState>> {
        let mut parents = BTreeMap::new();
        for cluster in clusters {
            let (state, admin) = self.observe_and_record_owners(&cluster, resources, now).await;
            let changes = self.changes.entry(cluster.clone()).or_default();
            changes.refresh(admin.as_ref(), now).await;
            self.queue.apply(&cluster, changes, now.tick, self.platform.limits().resync_period);
            parents.insert(cluster, RefCell::new((state, admin)));
        }
        parents
    }

    /// Observes a Cluster. It is not ready for its dependents until its brokers know what they declare.
    async fn observe_and_record_owners(
        &mut self,
        key: &Key,
        resources: &Resources,
        now: Now,
    ) -> ParentState {
        let observed = kinds::observe_parent(key, resources, self.platform.as_ref()).await;
        self.record_owners(key, observed, resources, now).await
    }

    async fn record_owners(
        &mut self,
        key: &Key,
        observed: ParentState,
        resources: &Resources,
        now: Now,
    ) -> ParentState {
        let previous = self.owners.remove(key);
        let (ClusterState::Ready { id, .. }, Some(admin)) = &observed else { return observed };
        if resources.cluster(key).is_none_or(|it| it.metadata.deletion_timestamp.is_some()) {
            return (ClusterState::NotFound, None);
        }
        let target = Target { key, id, admin };
        match Owners::update(previous, target, resources, self.platform.as_ref(), now.tick).await {
            Ok(owners) => {
                self.owners.insert(key.clone(), owners);
                observed
            }
            Err(error) => (ClusterState::NotReady(error.to_string()), None),
        }
    }

    /// Whether the changes that the brokers last reported may affect a resource.
    fn has_changes(&self, resource: &Resource) -> bool {
        self.changes.get(&resource.parent_key()).is_none_or(|changes| changes.may_affect(resource))
    }

    fn record(
        &mut self,
        key: Key,
        mut schedule: Schedule,
        result: &ReconcileResult,
        now: Now,
        pass: &mut Pass,
    ) {
        if schedule.task.is_some() {
            schedule.due = now.tick + detached::POLL_INTERVAL;
            self.queue.insert(key, schedule);
            return;
        }
        pass.reconciled += 1;
        pass.steps += result.steps;
        pass.written += usize::from(result.written);
        schedule.failures =
            if result.requeue == Requeue::Retry { schedule.failures + 1 } else { 0 };
        let resync = self.platform.limits().resync_period;
        schedule.due = now.tick + requeue_after(result.requeue, schedule.failures, resync);
        self.queue.insert(key, schedule);
    }

    async fn reconcile(
        &self,
        resource: &Rc<Resource>,
        resources: &Resources,
        parent: Option<&ParentState>,
        schedule: &mut Schedule,
        now: Now,
    ) -> ReconcileResult {
        let key = resource.key();
        if kinds::is_detached(&key) {
            return self.detached.reconcile(&self.platform, resource, schedule);
        }
        self.platform.reconcile_started(&key);
        let standing = self
            .owners
            .get(&resource.parent_key())
            .map_or(Standing::Unknown, |it| it.standing(resource));
        let work = kinds::reconcile(
            self.platform.as_ref(),
            resource,
            resources,
            BrokerView { parent, standing },
            &mut schedule.state,
            now,
        );
        let result =
            client::actor::within(Actor::Resource(owners::owner(&key)), Box::pin(work)).await;
        // Reconcile once more after a change: the broker that responded may not have applied it yet.
        schedule.idle_as =
            (result.is_idle && !self.has_changes(resource)).then(|| Rc::clone(resource));
        self.platform.reconcile_finished(&key, result.requeue);
        result
    }
}

impl ReconcileResult {
    const RETRY: Self = Self { requeue: Requeue::Retry, steps: 0, written: false, is_idle: false };
}

fn requeue_after(requeue: Requeue, failures: u32, resync: Duration) -> Duration {
    match requeue {
        Requeue::Settled => resync,
        Requeue::Soon => PROGRESS_INTERVAL.min(resync),
        Requeue::Retry => {
            let doublings = failures.saturating_sub(1).min(6);
            (MIN_BACKOFF * 2u32.pow(doublings)).min(MAX_BACKOFF)
        }
    }
}
