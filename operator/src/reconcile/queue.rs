//! The scheduler's work queue. It is indexed, so that the cost of a pass depends on the number of
//! changes, not of resources.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crds::{Key, Resource};
use imbl::ordmap::DiffItem;

use super::detached::Finished;
use super::kinds::{self, Changes, ResourceState};
use crate::background::Background;
use crate::platform::ResourceMap;

/// A resource's next due time, and the state that is kept between its reconciles.
#[derive(Default)]
pub(super) struct Schedule {
    pub(super) due: Duration,
    pub(super) failures: u32,
    pub(super) state: ResourceState,
    /// The running reconcile of a detached kind, which has the state meanwhile.
    pub(super) task: Option<Background<Finished>>,
    /// The version of the resource that became idle, if it is idle.
    pub(super) idle_as: Option<Rc<Resource>>,
}

/// The idle resources of one Cluster.
#[derive(Default)]
struct IdleResources {
    /// When to next poll the brokers for changes.
    due: Duration,
    /// The keys, indexed by [`kinds::changed_keys`].
    by_subject: BTreeMap<String, Vec<Key>>,
}

/// The work queue. Each key of `schedules` is in exactly one of `parents`, `dependents` and `idle`.
#[derive(Default)]
pub(super) struct Queue {
    resources: ResourceMap,
    schedules: BTreeMap<Key, Schedule>,
    parents: BTreeSet<(Duration, Key)>,
    dependents: BTreeSet<(Duration, Key)>,
    /// The idle resources, by Cluster.
    idle: BTreeMap<Key, IdleResources>,
    /// Resources that are being reconciled, or were when a pass was cancelled.
    processing: BTreeSet<Key>,
}

impl Queue {
    /// Queues new resources and idle ones that changed, and forgets deleted ones.
    pub(super) fn update(&mut self, resources: &ResourceMap) {
        for key in std::mem::take(&mut self.processing) {
            self.insert(key, Schedule::default());
        }
        let before = std::mem::replace(&mut self.resources, resources.clone());
        for change in before.diff(resources) {
            match change {
                DiffItem::Add(key, _) => self.insert(key.clone(), Schedule::default()),
                DiffItem::Remove(key, _) => drop(self.remove(key)),
                DiffItem::Update { new: (key, _), .. } => {
                    if self.schedules.get(key).is_some_and(|it| it.idle_as.is_some()) {
                        self.wake(key, Duration::ZERO);
                    }
                }
            }
        }
    }

    /// Sets the time at which a resource is due, and marks it as no longer idle.
    pub(super) fn wake(&mut self, key: &Key, due: Duration) {
        if let Some(schedule) = self.remove(key) {
            self.insert(key.clone(), Schedule { due, idle_as: None, ..schedule });
        }
    }

    /// Makes every resource due. Those that already were stay ahead.
    pub(super) fn wake_all(&mut self, now: Duration) {
        let later = self.schedules.iter().filter(|(_, it)| it.due > now || it.idle_as.is_some());
        for key in later.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.wake(&key, now);
        }
    }

    /// Wakes the idle resources that a Cluster's changes affect. The others stay idle for another
    /// `interval`.
    pub(super) fn apply(
        &mut self,
        cluster: &Key,
        changes: &Changes,
        now: Duration,
        interval: Duration,
    ) {
        let Some(idle) = self.idle.get_mut(cluster) else { return };
        idle.due = now + interval;
        let affected: BTreeSet<Key> = match changes.changed_keys() {
            Some(changed_keys) => {
                changed_keys.filter_map(|it| idle.by_subject.get(it)).flatten().cloned().collect()
            }
            None => idle.by_subject.values().flatten().cloned().collect(),
        };
        for key in &affected {
            self.wake(key, now);
        }
    }

    /// Returns the Clusters of the first `limit` due dependents, and those that are due to be
    /// polled for changes.
    pub(super) fn clusters_due(&self, now: Duration, limit: usize) -> BTreeSet<Key> {
        let referenced =
            due(&self.dependents, now).take(limit).map(|key| self.resources[key].parent_key());
        let idle = self.idle.iter().filter(|(_, it)| it.due <= now);
        referenced.chain(idle.map(|(cluster, _)| cluster.clone())).collect()
    }

    /// Takes the due parents. The caller must return each with [`Self::insert`].
    pub(super) fn take_parents(&mut self, now: Duration) -> Vec<(Key, Schedule)> {
        self.take(due(&self.parents, now).cloned().collect())
    }

    /// Takes up to `limit` due dependents, those that have waited longest first. The caller must
    /// return each with [`Self::insert`].
    pub(super) fn take_dependents(&mut self, now: Duration, limit: usize) -> Vec<(Key, Schedule)> {
        self.take(due(&self.dependents, now).take(limit).cloned().collect())
    }

    /// Returns the number of due dependents.
    pub(super) fn backlog(&self, now: Duration) -> usize {
        due(&self.dependents, now).count()
    }

    /// Returns the time at which the next pass has work.
    pub(super) fn next_due(&self) -> Option<Duration> {
        let first = self.parents.first().into_iter().chain(self.dependents.first());
        first.map(|(due, _)| *due).chain(self.idle.values().map(|it| it.due)).min()
    }

    /// Adds a resource that is not in the queue.
    pub(super) fn insert(&mut self, key: Key, schedule: Schedule) {
        self.processing.remove(&key);
        if let Some(resource) = &schedule.idle_as {
            let idle = self.idle.entry(resource.parent_key()).or_default();
            idle.due = schedule.due;
            for subject in kinds::changed_keys(resource) {
                let keys = idle.by_subject.entry(subject).or_insert_with(|| Vec::with_capacity(1));
                keys.push(key.clone());
            }
        } else {
            self.order_for(&key).insert((schedule.due, key.clone()));
        }
        self.schedules.insert(key, schedule);
    }

    fn take(&mut self, keys: Vec<Key>) -> Vec<(Key, Schedule)> {
        self.processing.extend(keys.iter().cloned());
        keys.into_iter().filter_map(|key| self.remove(&key).map(|it| (key, it))).collect()
    }

    fn remove(&mut self, key: &Key) -> Option<Schedule> {
        let schedule = self.schedules.remove(key)?;
        match &schedule.idle_as {
            Some(resource) => self.remove_idle(key, resource),
            None => drop(self.order_for(key).remove(&(schedule.due, key.clone()))),
        }
        Some(schedule)
    }

    fn remove_idle(&mut self, key: &Key, resource: &Resource) {
        let cluster = resource.parent_key();
        let Some(IdleResources { by_subject, .. }) = self.idle.get_mut(&cluster) else { return };
        for subject in kinds::changed_keys(resource) {
            let Some(keys) = by_subject.get_mut(&subject) else { continue };
            keys.retain(|it| it != key);
            if keys.is_empty() {
                by_subject.remove(&subject);
            }
        }
        if by_subject.is_empty() {
            self.idle.remove(&cluster);
        }
    }

    fn order_for(&mut self, key: &Key) -> &mut BTreeSet<(Duration, Key)> {
        if kinds::is_parent(key) { &mut self.parents } else { &mut self.dependents }
    }
}

fn due(order: &BTreeSet<(Duration, Key)>, now: Duration) -> impl Iterator<Item = &Key> {
    order.iter().take_while(move |(due, _)| *due <= now).map(|(_, key)| key)
}

#[cfg(test)]
mod tests {
    use crds::{Topic, TopicSpec};

    use super::*;
    use crate::platform::Resources;

    const NOW: Duration = Duration::from_secs(1);

    fn topic(number: usize, paused: bool) -> Resource {
        let spec = TopicSpec { paused, ..TopicSpec::default() };
        Resource::Topic(Box::new(Topic::new(&format!("t{number}"), spec)))
    }

    /// Marks the due resources as idle, and returns their keys.
    fn pass(queue: &mut Queue, resources: &Resources) -> BTreeSet<Key> {
        queue.update(&resources.snapshot(None));
        let mut keys = BTreeSet::new();
        for (key, schedule) in queue.take_dependents(NOW, usize::MAX) {
            queue.insert(
                key.clone(),
                Schedule { idle_as: resources.get(&key).cloned(), ..schedule },
            );
            keys.insert(key);
        }
        keys
    }

    #[test]
    fn exactly_the_changed_resources_are_due() {
        let (mut queue, mut resources) = (Queue::default(), Resources::default());
        let mut random = 1_usize;
        for round in 0..400 {
            let before = resources.clone();
            let mut changed = BTreeSet::new();
            for _ in 0..round % 40 {
                random = random * 48_271 % 2_147_483_647;
                let resource = topic(random % 1999, random.is_multiple_of(2));
                changed.insert(resource.key());
                match random % 3 {
                    0 => drop(resources.remove(&resource.key())),
                    _ => resources.insert(resource),
                }
            }
            changed.retain(|key| {
                resources.get(key).is_some() && resources.get(key) != before.get(key)
            });
            assert_eq!(pass(&mut queue, &resources), changed, "round {round}");
            assert_eq!(queue.schedules.len(), resources.iter().count());
        }
        pass(&mut queue, &Resources::default());
        assert_eq!(queue.next_due(), None, "deleted resources leave nothing behind");
    }

    #[test]
    fn a_cancelled_pass_loses_no_resource() {
        let mut resources: Resources = [topic(0, false), topic(1, false)].into_iter().collect();
        let mut queue = Queue::default();
        queue.update(&resources.snapshot(None));
        assert_eq!(queue.take_dependents(NOW, 2).len(), 2);
        resources.remove(&topic(1, false).key());
        assert_eq!(pass(&mut queue, &resources), [topic(0, false).key()].into());
    }
}
