//! The scheduler's work queue. It is indexed, so that a pass costs what changed, however many resources there are.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crds::{Key, Resource};
use imbl::ordmap::DiffItem;

use super::kinds::{self, Changes, ResourceState};
use crate::platform::ResourceMap;

/// When a resource is due again, and what is remembered of it between passes.
#[derive(Default)]
pub(super) struct Schedule {
    pub(super) due: Duration,
    pub(super) failures: u32,
    pub(super) state: ResourceState,
    /// What the resource was when it came to rest, if it has.
    pub(super) at_rest: Option<Rc<Resource>>,
}

/// The resources of one Cluster that are at rest.
#[derive(Default)]
struct Resting {
    /// When to ask the brokers for changes.
    due: Duration,
    /// By [`kinds::subjects`].
    by_subject: BTreeMap<String, Vec<Key>>,
}

/// Each key of `schedules` is in exactly one of `parents`, `dependents` and `resting`.
#[derive(Default)]
pub(super) struct Queue {
    listed: ResourceMap,
    schedules: BTreeMap<Key, Schedule>,
    parents: BTreeSet<(Duration, Key)>,
    dependents: BTreeSet<(Duration, Key)>,
    /// By Cluster.
    resting: BTreeMap<Key, Resting>,
    /// Resources that are being reconciled, or were when a pass was cancelled.
    taken: BTreeSet<Key>,
}

impl Queue {
    /// Queues new resources and those that changed at rest, and forgets deleted ones.
    pub(super) fn update(&mut self, listed: &ResourceMap) {
        for key in std::mem::take(&mut self.taken) {
            self.put(key, Schedule::default());
        }
        let before = std::mem::replace(&mut self.listed, listed.clone());
        for change in before.diff(listed) {
            match change {
                DiffItem::Add(key, _) => self.put(key.clone(), Schedule::default()),
                DiffItem::Remove(key, _) => drop(self.remove(key)),
                DiffItem::Update { new: (key, _), .. } => {
                    if self.schedules.get(key).is_some_and(|it| it.at_rest.is_some()) {
                        self.wake(key, Duration::ZERO);
                    }
                }
            }
        }
    }

    /// Sets the time at which a resource is due, and ends its rest.
    pub(super) fn wake(&mut self, key: &Key, due: Duration) {
        if let Some(schedule) = self.remove(key) {
            self.put(key.clone(), Schedule { due, at_rest: None, ..schedule });
        }
    }

    /// Makes every resource due. Those that already were stay ahead.
    pub(super) fn wake_all(&mut self, now: Duration) {
        let later = self.schedules.iter().filter(|(_, it)| it.due > now || it.at_rest.is_some());
        for key in later.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.wake(&key, now);
        }
    }

    /// Ends the rest of the resources that a Cluster's changes affect. The others rest for another `interval`.
    pub(super) fn apply(
        &mut self,
        cluster: &Key,
        changes: &Changes,
        now: Duration,
        interval: Duration,
    ) {
        let Some(resting) = self.resting.get_mut(cluster) else { return };
        resting.due = now + interval;
        let affected: BTreeSet<Key> = match changes.subjects() {
            Some(subjects) => {
                subjects.filter_map(|it| resting.by_subject.get(it)).flatten().cloned().collect()
            }
            None => resting.by_subject.values().flatten().cloned().collect(),
        };
        for key in &affected {
            self.wake(key, now);
        }
    }

    /// The Clusters of the first `limit` due dependents, and those that are due to be asked for changes.
    pub(super) fn clusters_due(&self, now: Duration, limit: usize) -> BTreeSet<Key> {
        let named =
            due(&self.dependents, now).take(limit).map(|key| self.listed[key].cluster_key());
        let resting = self.resting.iter().filter(|(_, it)| it.due <= now);
        named.chain(resting.map(|(cluster, _)| cluster.clone())).collect()
    }

    /// Takes the due parents. Return each with [`Self::put`].
    pub(super) fn take_parents(&mut self, now: Duration) -> Vec<(Key, Schedule)> {
        self.take(due(&self.parents, now).cloned().collect())
    }

    /// Takes up to `limit` due dependents, those that have waited longest first. Return each with [`Self::put`].
    pub(super) fn take_dependents(&mut self, now: Duration, limit: usize) -> Vec<(Key, Schedule)> {
        self.take(due(&self.dependents, now).take(limit).cloned().collect())
    }

    /// The number of due dependents.
    pub(super) fn backlog(&self, now: Duration) -> usize {
        due(&self.dependents, now).count()
    }

    /// When the next pass has work.
    pub(super) fn next_due(&self) -> Option<Duration> {
        let first = self.parents.first().into_iter().chain(self.dependents.first());
        first.map(|(due, _)| *due).chain(self.resting.values().map(|it| it.due)).min()
    }

    /// Adds a resource that is not in the queue.
    pub(super) fn put(&mut self, key: Key, schedule: Schedule) {
        self.taken.remove(&key);
        if let Some(resource) = &schedule.at_rest {
            let resting = self.resting.entry(resource.cluster_key()).or_default();
            resting.due = schedule.due;
            for subject in kinds::subjects(resource) {
                let keys =
                    resting.by_subject.entry(subject).or_insert_with(|| Vec::with_capacity(1));
                keys.push(key.clone());
            }
        } else {
            self.order_of(&key).insert((schedule.due, key.clone()));
        }
        self.schedules.insert(key, schedule);
    }

    fn take(&mut self, keys: Vec<Key>) -> Vec<(Key, Schedule)> {
        self.taken.extend(keys.iter().cloned());
        keys.into_iter().filter_map(|key| self.remove(&key).map(|it| (key, it))).collect()
    }

    fn remove(&mut self, key: &Key) -> Option<Schedule> {
        let schedule = self.schedules.remove(key)?;
        match &schedule.at_rest {
            Some(resource) => self.end_rest(key, resource),
            None => drop(self.order_of(key).remove(&(schedule.due, key.clone()))),
        }
        Some(schedule)
    }

    fn end_rest(&mut self, key: &Key, resource: &Resource) {
        let cluster = resource.cluster_key();
        let Some(Resting { by_subject, .. }) = self.resting.get_mut(&cluster) else { return };
        for subject in kinds::subjects(resource) {
            let Some(keys) = by_subject.get_mut(&subject) else { continue };
            keys.retain(|it| it != key);
            if keys.is_empty() {
                by_subject.remove(&subject);
            }
        }
        if by_subject.is_empty() {
            self.resting.remove(&cluster);
        }
    }

    fn order_of(&mut self, key: &Key) -> &mut BTreeSet<(Duration, Key)> {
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

    /// Puts the due resources to rest, and returns their keys.
    fn pass(queue: &mut Queue, all: &Resources) -> BTreeSet<Key> {
        queue.update(&all.snapshot(None));
        let mut keys = BTreeSet::new();
        for (key, schedule) in queue.take_dependents(NOW, usize::MAX) {
            queue.put(key.clone(), Schedule { at_rest: all.get(&key).cloned(), ..schedule });
            keys.insert(key);
        }
        keys
    }

    #[test]
    fn exactly_the_changed_resources_are_due() {
        let (mut queue, mut all) = (Queue::default(), Resources::default());
        let mut random = 1_usize;
        for round in 0..400 {
            let before = all.clone();
            let mut changed = BTreeSet::new();
            for _ in 0..round % 40 {
                random = random * 48_271 % 2_147_483_647;
                let resource = topic(random % 1999, random.is_multiple_of(2));
                changed.insert(resource.key());
                match random % 3 {
                    0 => drop(all.take(&resource.key())),
                    _ => all.put(resource),
                }
            }
            changed.retain(|key| all.get(key).is_some() && all.get(key) != before.get(key));
            assert_eq!(pass(&mut queue, &all), changed, "round {round}");
            assert_eq!(queue.schedules.len(), all.iter().count());
        }
        pass(&mut queue, &Resources::default());
        assert_eq!(queue.next_due(), None, "deleted resources leave nothing behind");
    }

    #[test]
    fn a_cancelled_pass_loses_no_resource() {
        let mut all: Resources = [topic(0, false), topic(1, false)].into_iter().collect();
        let mut queue = Queue::default();
        queue.update(&all.snapshot(None));
        assert_eq!(queue.take_dependents(NOW, 2).len(), 2);
        all.take(&topic(1, false).key());
        assert_eq!(pass(&mut queue, &all), [topic(0, false).key()].into());
    }
}
