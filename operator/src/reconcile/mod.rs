//! The scheduler: decides which resources are reconciled, in which order, and when again. Whatever depends on a
//! resource's kind is in `kinds`.
//!
//! The caller owns the clock and the loop. It calls [`Reconciler::reconcile_all`] or [`Reconciler::reconcile_some`]
//! when resources change, and [`Reconciler::reconcile_due`] after [`Pass::next`]. On Kubernetes each cluster has its
//! own reconciler, so an unreachable cluster delays no other.
//!
//! A resource whose reconciler reports it as idle is *at rest*. It is skipped until it changes, or the brokers report
//! a change that affects it.
//!
//! A pass reconciles parents first, and then at most [`LOOKS_MAX`] dependents: new and changed ones, followed by those
//! that have waited longest.

mod cluster;
mod consumer_group;
mod kinds;
mod queue;
mod schema;
mod status;
mod topic;
mod user;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crds::{Key, Resource};
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;

use self::kinds::{Changes, ParentState};
use self::queue::{Queue, Schedule};
use crate::now::Now;
pub use crate::platform::Next;
use crate::platform::{Platform, Resources};

/// The first wait after a step failed; it doubles with each further failure.
const RETRY_FIRST: Duration = Duration::from_millis(500);
/// The longest wait after a step failed.
const RETRY_LONGEST: Duration = Duration::from_secs(30);
/// How soon something that is on its way is looked at again.
const SOON: Duration = Duration::from_millis(500);
/// How many dependent resources one pass looks at: what takes some seconds where all are new.
pub const LOOKS_MAX: usize = 256;

/// What a pass did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// How many resources were looked at.
    pub looked_at: usize,
    /// How many steps were done.
    pub steps: usize,
    /// How many statuses were written.
    pub written: usize,
    /// How many resources are due, and left for the next passes.
    pub left: usize,
    /// How long until the next resource is due.
    pub next: Duration,
}

/// Keeps, for each resource, when it is due again.
pub struct Reconciler {
    platform: Rc<dyn Platform>,
    /// Whose resources; `None` for everybody's.
    cluster: Option<Key>,
    queue: Queue,
    /// By Cluster.
    changes: BTreeMap<Key, Changes>,
}

/// The result of reconciling one resource.
struct Reconciled {
    next: Next,
    steps: usize,
    written: bool,
    /// It may come to rest: it is as declared, and its status has said so before.
    is_idle: bool,
}

impl Reconciler {
    /// Reconciles all that `platform` lists.
    pub fn new(platform: Rc<dyn Platform>) -> Self {
        Self { platform, cluster: None, queue: Queue::default(), changes: BTreeMap::new() }
    }

    /// Reconciles what belongs to one Cluster, itself among it.
    pub fn of_cluster(platform: Rc<dyn Platform>, cluster: Key) -> Self {
        Self { platform, cluster: Some(cluster), queue: Queue::default(), changes: BTreeMap::new() }
    }

    /// Has every resource looked at: Clusters first, then dependent resources, several side by side.
    pub fn reconcile_all(&mut self, now: Now) -> LocalBoxFuture<'_, Pass> {
        self.changes.clear();
        self.queue.wake_all(now.tick);
        self.reconcile_due(now)
    }

    /// Looks at the resources whose time has come.
    pub fn reconcile_due(&mut self, now: Now) -> LocalBoxFuture<'_, Pass> {
        Box::pin(self.pass(now, None))
    }

    /// Has these resources looked at, and those whose time has come.
    pub fn reconcile_some<'a>(
        &'a mut self,
        keys: &'a BTreeSet<Key>,
        now: Now,
    ) -> LocalBoxFuture<'a, Pass> {
        Box::pin(self.pass(now, Some(keys)))
    }

    async fn pass(&mut self, now: Now, named: Option<&BTreeSet<Key>>) -> Pass {
        let all = self.platform.resources();
        let listed = all.snapshot(self.cluster.as_ref());
        self.queue.update(&listed);
        for key in named.into_iter().flatten() {
            self.queue.wake(key, Duration::ZERO);
        }
        let mut pass = Pass::default();
        let limits = self.platform.limits();
        for (key, mut schedule) in self.queue.take_parents(now.tick) {
            let result = self.reconcile(&listed[&key], &all, None, &mut schedule, now).await;
            self.note(key, schedule, &result, now, &mut pass);
        }
        // Each Cluster is asked once, after its own look.
        let seen = self.see(self.queue.clusters_due(now.tick, LOOKS_MAX), &all, now).await;
        let others = self.queue.take_dependents(now.tick, LOOKS_MAX);
        pass.left = self.queue.backlog(now.tick);
        let looks = others.into_iter().map(|(key, mut schedule)| {
            let resource = &listed[&key];
            let cluster = resource.cluster_key();
            let (this, all, told) = (&*self, &all, seen.get(&cluster));
            async move {
                let seen = told.map(|it| it.borrow().clone());
                let result = this.reconcile(resource, all, seen.as_ref(), &mut schedule, now).await;
                // Brokers that have gone meanwhile would have each of thousands wait for an answer.
                if result.next == Next::Retry
                    && let Some(told) = told.filter(|it| it.borrow().1.is_some())
                {
                    let again = kinds::observe_parent(&cluster, all, this.platform.as_ref()).await;
                    *told.borrow_mut() = again;
                }
                (key, schedule, result)
            }
        });
        let looked: Vec<(Key, Schedule, Reconciled)> =
            futures_util::stream::iter(looks).buffer_unordered(limits.side_by_side).collect().await;
        for (key, schedule, result) in looked {
            self.note(key, schedule, &result, now, &mut pass);
        }
        let due = self.queue.next_due().map(|due| due.saturating_sub(now.tick));
        pass.next = due.unwrap_or(limits.resync_every).min(limits.resync_every);
        pass
    }

    /// Asks how these Clusters are, and what has changed there.
    async fn see(
        &mut self,
        clusters: BTreeSet<Key>,
        all: &Resources,
        now: Now,
    ) -> BTreeMap<Key, RefCell<ParentState>> {
        let mut seen = BTreeMap::new();
        for cluster in clusters {
            let (state, admin) = kinds::observe_parent(&cluster, all, self.platform.as_ref()).await;
            let changes = self.changes.entry(cluster.clone()).or_default();
            changes.refresh(admin.as_deref(), now).await;
            self.queue.apply(&cluster, changes, now.tick, self.platform.limits().resync_every);
            seen.insert(cluster, RefCell::new((state, admin)));
        }
        seen
    }

    /// Whether what a resource is about may have changed, by what its brokers have said last.
    fn has_changes(&self, resource: &Resource) -> bool {
        self.changes.get(&resource.cluster_key()).is_none_or(|changes| changes.may_affect(resource))
    }

    fn note(
        &mut self,
        key: Key,
        mut schedule: Schedule,
        result: &Reconciled,
        now: Now,
        pass: &mut Pass,
    ) {
        pass.looked_at += 1;
        pass.steps += result.steps;
        pass.written += usize::from(result.written);
        schedule.failures = if result.next == Next::Retry { schedule.failures + 1 } else { 0 };
        let resync = self.platform.limits().resync_every;
        schedule.due = now.tick + wait(result.next, schedule.failures, resync);
        self.queue.put(key, schedule);
    }

    async fn reconcile(
        &self,
        resource: &Rc<Resource>,
        all: &Resources,
        seen: Option<&ParentState>,
        schedule: &mut Schedule,
        now: Now,
    ) -> Reconciled {
        let key = resource.key();
        self.platform.look_began(&key);
        let result =
            kinds::reconcile(self.platform.as_ref(), resource, all, seen, &mut schedule.state, now)
                .await;
        // Reconcile once more after a change: the broker that responded may not have applied it yet.
        schedule.at_rest =
            (result.is_idle && !self.has_changes(resource)).then(|| Rc::clone(resource));
        self.platform.look_ended(&key, result.next);
        result
    }
}

impl Reconciled {
    const RETRY: Self = Self { next: Next::Retry, steps: 0, written: false, is_idle: false };
}

fn wait(next: Next, failures: u32, resync: Duration) -> Duration {
    match next {
        Next::Settled => resync,
        Next::Soon => SOON.min(resync),
        Next::Retry => {
            let doublings = failures.saturating_sub(1).min(6);
            (RETRY_FIRST * 2u32.pow(doublings)).min(RETRY_LONGEST)
        }
    }
}
