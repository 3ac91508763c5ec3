//! One pass over resources: who is looked at, in which order, and when again.
//!
//! ```text
//! hold → observe → plan → apply → (observe again, if anything was done) → status → write, if it differs
//! ```
//!
//! The caller owns the clock and the loop: it calls [`Reconciler::reconcile_all`] or [`Reconciler::reconcile_some`]
//! when resources changed, and [`Reconciler::reconcile_due`] after the [`Pass::next`] of the pass before. On
//! Kubernetes each Cluster has a reconciler of its own, so that one whose brokers do not answer holds up no other.
//!
//! A Topic at which a look found nothing to do or to tell is *at rest*. When its time comes it is passed over, unless its
//! resource has changed or the brokers say that its topic has.
//!
//! A pass looks at no more than [`LOOKS_MAX`] Topics and groups, first those that were named or are new, then those that have
//! waited longest. So a Cluster, and what a person has just changed, do not wait for thousands of others.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crds::{Cluster, ConsumerGroup, Key, Kind, Resource, Topic};
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;

use crate::cluster::{self, ClusterSeen};
use crate::consumer_group::{self, Progress};
use crate::kafka::Admin;
use crate::now::{Now, millis, rfc3339};
use crate::platform::{Event, Platform, Resources, Running, cluster_of};
use crate::topic::{self, News};

/// The first wait after a step failed; it doubles with each further failure.
const RETRY_FIRST: Duration = Duration::from_millis(500);
/// The longest wait after a step failed.
const RETRY_LONGEST: Duration = Duration::from_secs(30);
/// How soon something that is on its way is looked at again.
const SOON: Duration = Duration::from_millis(500);
/// How many Topics and groups one pass looks at: what takes some seconds where all are new.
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
    /// One entry per resource that was listed in the last pass.
    schedule: BTreeMap<Key, Schedule>,
    /// By Cluster.
    news: BTreeMap<Key, News>,
}

/// When a resource is due again, and what is remembered of it between passes.
#[derive(Default)]
struct Schedule {
    due: Duration,
    failures: u32,
    written: Option<Duration>,
    progress: Option<Progress>,
    /// What a Topic was when it came to rest, if it has.
    at_rest: Option<Rc<Resource>>,
}

/// How a resource came out of a look at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Next {
    /// As declared, or refused until something changes.
    Settled,
    /// On its way.
    Soon,
    /// A step failed, or the brokers do not answer.
    Retry,
}

impl Next {
    /// How metrics name it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Soon => "soon",
            Self::Retry => "retry",
        }
    }
}

/// What one resource's look came to.
struct Look {
    next: Next,
    steps: usize,
    written: bool,
    /// Of a Topic: it is as declared, and its status has said so before.
    is_idle: bool,
}

/// A Cluster, as those that name it see it.
type Seen = (ClusterSeen, Option<Rc<dyn Admin>>);

impl Reconciler {
    /// Reconciles all that `platform` lists.
    pub fn new(platform: Rc<dyn Platform>) -> Self {
        Self { platform, cluster: None, schedule: BTreeMap::new(), news: BTreeMap::new() }
    }

    /// Reconciles what belongs to one Cluster, itself among it.
    pub fn of_cluster(platform: Rc<dyn Platform>, cluster: Key) -> Self {
        Self { platform, cluster: Some(cluster), schedule: BTreeMap::new(), news: BTreeMap::new() }
    }

    /// Has every resource looked at: Clusters first, then Topics and ConsumerGroups, several side by side.
    pub fn reconcile_all(&mut self, now: Now) -> LocalBoxFuture<'_, Pass> {
        // Without news none stays at rest; those that were left by the passes before stay ahead.
        self.news.clear();
        self.schedule.values_mut().for_each(|it| it.due = it.due.min(now.tick));
        self.reconcile_due(now)
    }

    /// Looks at the resources whose time has come.
    pub fn reconcile_due(&mut self, now: Now) -> LocalBoxFuture<'_, Pass> {
        Box::pin(self.pass(now, |_| false))
    }

    /// Has these resources looked at, and those whose time has come.
    pub fn reconcile_some<'a>(
        &'a mut self,
        keys: &'a BTreeSet<Key>,
        now: Now,
    ) -> LocalBoxFuture<'a, Pass> {
        Box::pin(self.pass(now, |it| keys.contains(it)))
    }

    async fn pass(&mut self, now: Now, is_named: impl Fn(&Key) -> bool) -> Pass {
        let all = self.platform.resources();
        let listed: Vec<(&Key, &Rc<Resource>)> = match &self.cluster {
            Some(cluster) => all.of_cluster(cluster).collect(),
            None => all.iter().collect(),
        };
        let mut before = std::mem::take(&mut self.schedule);
        let (mut clusters, mut others, mut resting) = (Vec::new(), Vec::new(), Vec::new());
        for (key, resource) in listed {
            let mut schedule = before.remove(key).unwrap_or_default();
            let is_same = |it: &Rc<Resource>| Rc::ptr_eq(it, resource) || it == resource;
            if is_named(key) || schedule.at_rest.as_ref().is_some_and(|it| !is_same(it)) {
                (schedule.at_rest, schedule.due) = (None, Duration::ZERO);
            }
            if schedule.at_rest.is_some() {
                resting.push((key, resource, schedule));
            } else if schedule.due > now.tick {
                self.schedule.insert(key.clone(), schedule);
            } else if key.kind == Kind::Cluster {
                clusters.push((key, resource, schedule));
            } else {
                others.push((key, resource, schedule));
            }
        }
        let mut pass = Pass::default();
        let limits = self.platform.limits();
        for (key, resource, mut schedule) in clusters {
            let look = self.look(resource, &all, None, &mut schedule, now).await;
            self.note(key, schedule, &look, now, &mut pass);
        }
        // Each Cluster is asked once, after its own look.
        let due = resting.iter().filter(|(_, _, schedule)| schedule.due <= now.tick);
        let named = others.iter().chain(due).map(|(_, resource, _)| cluster_of(resource));
        let seen = self.see(named.collect(), &all, now).await;
        for (key, resource, mut schedule) in resting {
            if seen.contains_key(&cluster_of(resource)) {
                if self.has_news(resource) {
                    others.push((
                        key,
                        resource,
                        Schedule { at_rest: None, due: now.tick, ..schedule },
                    ));
                    continue;
                }
                schedule.due = now.tick + limits.resync_every;
            }
            self.schedule.insert(key.clone(), schedule);
        }
        others.sort_by_key(|(_, _, schedule)| schedule.due);
        for (key, _, schedule) in others.drain(LOOKS_MAX.min(others.len())..) {
            self.schedule.insert(key.clone(), schedule);
            pass.left += 1;
        }
        let looks = others.into_iter().map(|(key, resource, mut schedule)| {
            let cluster = cluster_of(resource);
            let (this, all, told) = (&*self, &all, seen.get(&cluster));
            async move {
                let seen = told.map(|it| it.borrow().clone());
                let look = this.look(resource, all, seen.as_ref(), &mut schedule, now).await;
                // Brokers that have gone meanwhile would have each of thousands wait for an answer.
                if look.next == Next::Retry
                    && let Some(told) = told.filter(|it| it.borrow().1.is_some())
                {
                    let again = cluster::see(&cluster, all, this.platform.as_ref()).await;
                    *told.borrow_mut() = again;
                }
                (key, schedule, look)
            }
        });
        let looked: Vec<(&Key, Schedule, Look)> =
            futures_util::stream::iter(looks).buffer_unordered(limits.side_by_side).collect().await;
        for (key, schedule, look) in looked {
            self.note(key, schedule, &look, now, &mut pass);
        }
        let due = self.schedule.values().map(|it| it.due.saturating_sub(now.tick)).min();
        pass.next = due.unwrap_or(limits.resync_every).min(limits.resync_every);
        pass
    }

    /// Asks how these Clusters are, and what has changed there.
    async fn see(
        &mut self,
        clusters: BTreeSet<Key>,
        all: &Resources,
        now: Now,
    ) -> BTreeMap<Key, RefCell<Seen>> {
        let mut seen = BTreeMap::new();
        for cluster in clusters {
            let (state, admin) = cluster::see(&cluster, all, self.platform.as_ref()).await;
            self.news.entry(cluster.clone()).or_default().hear(admin.as_deref(), now).await;
            seen.insert(cluster, RefCell::new((state, admin)));
        }
        seen
    }

    /// Whether what a resource is about may have changed, by what its brokers have said last.
    fn has_news(&self, resource: &Resource) -> bool {
        let Resource::Topic(topic) = resource else { return true };
        self.news.get(&cluster_of(resource)).is_none_or(|news| news.is_about(topic))
    }

    fn note(&mut self, key: &Key, mut schedule: Schedule, look: &Look, now: Now, pass: &mut Pass) {
        pass.looked_at += 1;
        pass.steps += look.steps;
        pass.written += usize::from(look.written);
        schedule.failures = if look.next == Next::Retry { schedule.failures + 1 } else { 0 };
        let resync = self.platform.limits().resync_every;
        schedule.due = now.tick + wait(look.next, schedule.failures, resync);
        self.schedule.insert(key.clone(), schedule);
    }

    async fn look(
        &self,
        resource: &Rc<Resource>,
        all: &Resources,
        seen: Option<&Seen>,
        schedule: &mut Schedule,
        now: Now,
    ) -> Look {
        let key = resource.key();
        self.platform.look_began(&key);
        let look = self.look_at(resource, all, seen, schedule, now).await;
        self.platform.look_ended(&key, look.next);
        look
    }

    async fn look_at(
        &self,
        resource: &Rc<Resource>,
        all: &Resources,
        seen: Option<&Seen>,
        schedule: &mut Schedule,
        now: Now,
    ) -> Look {
        if resource.meta().deletion_timestamp.is_none()
            && let Err(error) = self.platform.hold(resource).await
        {
            tracing::warn!(resource = %resource.key(), %error, "cannot update the finalizer");
            return Look::RETRY;
        }
        let seen = || match cluster::not_allowed(resource, all) {
            Some(why) => (ClusterSeen::NotAllowed(why), None),
            None => seen.cloned().unwrap_or((ClusterSeen::NotFound, None)),
        };
        match resource.as_ref() {
            Resource::Cluster(it) => self.look_at_cluster(it, schedule, now).await,
            Resource::Topic(it) => {
                let look = self.look_at_topic(it, all, seen(), schedule, now).await;
                // After news it is looked at once more: the broker that has answered may not have had them yet.
                schedule.at_rest =
                    (look.is_idle && !self.has_news(resource)).then(|| Rc::clone(resource));
                look
            }
            Resource::ConsumerGroup(it) => self.look_at_group(it, seen(), schedule, now).await,
        }
    }

    async fn look_at_cluster(&self, cluster: &Cluster, schedule: &mut Schedule, now: Now) -> Look {
        let platform = self.platform.as_ref();
        let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
        let mut seen = cluster::observe(cluster, platform).await;
        let plan = cluster::plan(cluster, &seen, now);
        let outcome = cluster::apply(cluster, &plan, platform).await;
        if outcome.done.contains(&cluster::Step::Release) {
            return Look {
                next: Next::Settled,
                steps: outcome.done.len(),
                written: false,
                is_idle: false,
            };
        }
        if !outcome.done.is_empty() {
            seen = cluster::observe(cluster, platform).await;
        }
        let status = cluster::status(cluster, &seen, &plan, &outcome, now);
        let is_ready = |it: &Running| status.ready_replicas >= it.awaited() && it.count > 0;
        let ready = seen.running.as_ref().is_some_and(is_ready);
        let is_told = cluster.status.as_ref() == Some(&status);
        // Pods may wait for a machine for days, and the platform tells when they have one.
        let is_nobody_there = is_told && outcome.done.is_empty() && platform.admin(&key).is_err();
        let next = if outcome.failure.is_some() || is_nobody_there {
            Next::Retry
        } else if (ready && plan.progress.is_none()) || cluster.spec.paused {
            Next::Settled
        } else {
            Next::Soon
        };
        let mut written = false;
        if !is_told {
            let old = cluster.status.as_ref().map(|it| it.conditions.as_slice());
            self.tell(&key, old.unwrap_or_default(), &status.conditions);
            let mut new = cluster.clone();
            new.status = Some(status);
            written = self.write(Resource::Cluster(Box::new(new)), schedule, now).await;
        }
        Look { next, steps: outcome.done.len(), written, is_idle: false }
    }

    async fn look_at_topic(
        &self,
        topic: &Topic,
        all: &Resources,
        (cluster, admin): Seen,
        schedule: &mut Schedule,
        now: Now,
    ) -> Look {
        let claimed_by = topic::claimed_by(topic, all);
        let observed =
            topic::observe(topic, cluster.clone(), claimed_by.clone(), admin.clone()).await;
        let mut seen = observed.unwrap_or_else(|error| topic::Observed::unreachable(&error));
        let plan = topic::plan(topic, &seen);
        let outcome = topic::apply(topic, &plan, admin.as_deref(), self.platform.as_ref()).await;
        if outcome.done.contains(&topic::Step::Release) {
            return Look {
                next: Next::Settled,
                steps: outcome.done.len(),
                written: false,
                is_idle: false,
            };
        }
        if !outcome.done.is_empty() {
            match topic::observe(topic, cluster, claimed_by, admin).await {
                Ok(after) => seen = after,
                Err(_) => return Look { steps: outcome.done.len(), ..Look::RETRY },
            }
        }
        let status = topic::status(topic, &seen, &plan, &outcome, now);
        let next = match (&outcome.failure, &seen.cluster) {
            (Some(_), _) | (None, ClusterSeen::NotReady(_)) => Next::Retry,
            (None, ClusterSeen::NotFound | ClusterSeen::NotAllowed(_)) => Next::Settled,
            (None, ClusterSeen::Ready { .. }) if is_on_its_way(topic, &plan, &status) => Next::Soon,
            (None, ClusterSeen::Ready { .. }) => Next::Settled,
        };
        let mut written = false;
        let is_told = topic.status.as_ref() == Some(&status);
        let is_idle = is_told && next == Next::Settled && plan == topic::Plan::default();
        if !is_told {
            let key = crds::resource::key(Kind::Topic, &topic.metadata);
            let old = topic.status.as_ref().map(|it| it.conditions.as_slice());
            self.tell(&key, old.unwrap_or_default(), &status.conditions);
            let mut new = topic.clone();
            new.status = Some(status);
            written = self.write(Resource::Topic(Box::new(new)), schedule, now).await;
        }
        Look { next, steps: outcome.done.len(), written, is_idle }
    }

    async fn look_at_group(
        &self,
        group: &ConsumerGroup,
        (cluster, admin): Seen,
        schedule: &mut Schedule,
        now: Now,
    ) -> Look {
        let (platform, asked) = (self.platform.as_ref(), admin.clone());
        let observed = consumer_group::observe(group, cluster.clone(), admin.clone(), now).await;
        let mut seen =
            observed.unwrap_or_else(|error| consumer_group::Observed::unreachable(&error));
        let plan = consumer_group::plan(group, &seen, now);
        let outcome = consumer_group::apply(group, &plan, admin.as_deref(), platform).await;
        if outcome.done.contains(&consumer_group::Step::Release) {
            return Look {
                next: Next::Settled,
                steps: outcome.done.len(),
                written: false,
                is_idle: false,
            };
        }
        if !outcome.done.is_empty() {
            // What the steps did is in the journal: the next pass finds it there.
            match consumer_group::observe(group, cluster, admin, now).await {
                Ok(after) => seen = after,
                Err(_) => return Look { steps: outcome.done.len(), ..Look::RETRY },
            }
        }
        let progress = schedule.progress.get_or_insert_with(|| since_last_status(group));
        let moved_ms = match seen.cluster {
            ClusterSeen::Ready { .. } => progress.update(&seen.positions, now.wall_ms),
            ClusterSeen::NotFound | ClusterSeen::NotAllowed(_) | ClusterSeen::NotReady(_) => {
                progress.moved_ms()
            }
        };
        let mut status = consumer_group::status(group, &seen, &plan, &outcome, moved_ms, now);
        let is_pending = matches!(plan.reset, Some(consumer_group::ResetPlan::Pending(_)));
        let next = match (&outcome.failure, &seen.cluster) {
            (Some(consumer_group::Failure::Retry(_)), _) | (None, ClusterSeen::NotReady(_)) => {
                Next::Retry
            }
            (Some(consumer_group::Failure::GroupNotEmpty), _) => Next::Soon,
            (Some(consumer_group::Failure::Rejected(_)) | None, _) if is_pending => Next::Soon,
            (Some(consumer_group::Failure::Rejected(_)) | None, _) => Next::Settled,
        };
        let old = group.status.clone().unwrap_or_default();
        let since = schedule.written.map(|at| now.tick.saturating_sub(at));
        let every = platform.limits().group_figures_every;
        let mut written = false;
        if group.status.is_none() || consumer_group::worth_writing(&old, &status, since, every) {
            let key = crds::resource::key(Kind::ConsumerGroup, &group.metadata);
            self.tell(&key, &old.conditions, &status.conditions);
            if let (Some(lag), Some(admin)) = (&mut status.lag, &asked) {
                let since = consumer_group::behind_since(&seen.positions, admin.as_ref()).await;
                lag.behind_since = since.map(rfc3339);
            }
            let mut new = group.clone();
            new.status = Some(status);
            written = self.write(Resource::ConsumerGroup(Box::new(new)), schedule, now).await;
        }
        Look { next, steps: outcome.done.len(), written, is_idle: false }
    }

    async fn write(&self, resource: Resource, schedule: &mut Schedule, now: Now) -> bool {
        match self.platform.write_status(&resource).await {
            Ok(()) => {
                schedule.written = Some(now.tick);
                true
            }
            Err(error) => {
                // Nothing is lost: the next pass comes to the same status and writes it.
                tracing::warn!(resource = %resource.key(), %error, "cannot update the status");
                false
            }
        }
    }

    /// Emits an event when `Ready` changes its reason, and a warning when records were lost.
    fn tell(&self, about: &Key, old: &[crds::Condition], new: &[crds::Condition]) {
        use crds::conditions::{ConditionStatus, READY, STALLED, get};
        use crds::topic::RECORDS_LOST;
        if let Some(lost) = get(new, RECORDS_LOST)
            && get(old, RECORDS_LOST) != Some(lost)
        {
            let (reason, message) = (lost.reason.clone(), lost.message.clone());
            self.platform.emit(Event { about: about.clone(), is_warning: true, reason, message });
        }
        let Some(ready) = get(new, READY) else { return };
        if get(old, READY).is_some_and(|it| it.reason == ready.reason) {
            return;
        }
        self.platform.emit(Event {
            about: about.clone(),
            is_warning: get(new, STALLED).is_some_and(|it| it.status == ConditionStatus::True),
            reason: ready.reason.clone(),
            message: ready.message.clone(),
        });
    }
}

impl Look {
    const RETRY: Self = Self { next: Next::Retry, steps: 0, written: false, is_idle: false };
}

/// Whether the next pass will do what this one could not: create a topic that was seen to be gone,
/// record the id of one that the brokers did not show yet, or see that replicas have moved.
fn is_on_its_way(topic: &Topic, plan: &topic::Plan, status: &crds::TopicStatus) -> bool {
    !topic.spec.paused
        && plan.refusals.is_empty()
        && (status.topic_id.is_none() || status.moving_partitions.is_some())
}

fn since_last_status(group: &ConsumerGroup) -> Progress {
    let last = group.status.as_ref().and_then(|it| it.lag.as_ref());
    let at = last.and_then(|lag| lag.progressed_at.as_deref()).and_then(millis);
    Progress::since(at.unwrap_or(0))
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
