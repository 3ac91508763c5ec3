//! The mirrored partitions that a shard leads: starts their copiers, reports their progress, and aborts
//! the source's open transactions after a promotion.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use broker_replicas::partition::{MirrorRole, PartitionRef};
use broker_replicas::replica_manager::{ReplicaManager, truncate_logs};
use broker_tier::TieredStorage;
use engine::TopicId;
use engine::metadata::Topic;
use storage::SizeSearch;
use tokio::sync::Notify;
use wire::ownership::{Change, ObjectKind};
use wire::sync_mirror::response::{OpenTransaction, PartitionProgress};
use world::tasks::TaskHandle;

use super::copier::Copier;
use super::{Mirrors, lock};

const ABORT_BACKOFF: Duration = Duration::from_millis(100);
/// How many open transactions are reported for a partition.
const REPORTED_TRANSACTIONS_MAX: usize = 100;

type RunningCopier = (Rc<Copier>, TaskHandle);

/// See the module documentation.
pub struct MirrorLeaders {
    pub shared: Arc<Mirrors>,
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    copiers: RefCell<BTreeMap<Arc<str>, RunningCopier>>,
    /// Promoted partitions with open transactions.
    to_abort: RefCell<BTreeSet<PartitionId>>,
    aborts_due: Notify,
    tasks: RefCell<Vec<TaskHandle>>,
}

impl MirrorLeaders {
    pub fn new(
        replicas: &Rc<ReplicaManager>,
        tiers: &Arc<TieredStorage>,
        shared: Arc<Mirrors>,
    ) -> Rc<Self> {
        Rc::new(Self {
            shared,
            replicas: Rc::clone(replicas),
            tiers: Arc::clone(tiers),
            copiers: RefCell::default(),
            to_abort: RefCell::default(),
            aborts_due: Notify::new(),
            tasks: RefCell::default(),
        })
    }

    /// Starts the background tasks, once the shard has loaded its logs.
    pub fn start(self: &Rc<Self>) {
        let supervisor = &self.replicas.node.supervisor;
        let tasks = [
            supervisor.spawn_restarting("mirror-partitions", Rc::clone(self), async |leaders| {
                leaders.follow_metadata().await;
            }),
            supervisor.spawn_essential("mirror-aborts", Rc::clone(self).run_aborts()),
        ];
        self.tasks.borrow_mut().extend(tasks);
    }

    pub fn close(&self) {
        let copiers = self.copiers.take().into_values().map(|(_, task)| task);
        self.tasks.take().into_iter().chain(copiers).for_each(|task| task.abort());
    }

    async fn follow_metadata(&self) {
        let mut states = self.replicas.node.states();
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            self.assign(&state);
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    fn assign(&self, state: &State) {
        let mut copiers = self.copiers.borrow_mut();
        copiers.retain(|name, (copier, task)| {
            let mirror = state.image.mirror(name);
            let is_current =
                mirror.is_some_and(|it| it.state.is_copying() && it.spec == copier.spec);
            if !is_current {
                task.abort();
            }
            is_current
        });
        lock(&self.shared.traffic).retain(|name, _| state.image.mirror(name).is_some());
        lock(&self.shared.logins).retain(|name, _| state.image.mirror(name).is_some());
        let context = (&state.image, &self.replicas.node.security.config);
        for (name, mirror) in state.image.mirrors().filter(|(_, it)| it.state.is_copying()) {
            let (copier, _) = copiers.entry(Arc::clone(name)).or_insert_with(|| {
                let copier =
                    Copier::new(&self.replicas, &self.tiers, &self.shared, name, &mirror.spec);
                let supervisor = &self.replicas.node.supervisor;
                let task =
                    supervisor.spawn_restarting("mirror-copier", Rc::clone(&copier), async |it| {
                        it.run().await;
                    });
                (copier, task)
            });
            let topics = state.image.read_only_topics(name);
            let writable = topics.filter(|(topic, _)| {
                mirror.may_write(context, &topic.name)
                    && mirror
                        .check_change(&state.image, ObjectKind::Topic, &topic.name, Change::Adopt)
                        .is_ok()
            });
            copier.assign(writable.flat_map(|(topic, link)| {
                let running =
                    self.led_partitions(topic).filter(|it| !link.stopped.contains_key(&it.index));
                running.map(move |id| (id, &**topic, &**link))
            }));
        }
    }

    fn led_partitions<'a>(&'a self, topic: &'a Topic) -> impl Iterator<Item = PartitionId> + 'a {
        let replicas = &self.replicas;
        let led =
            (0..).zip(&topic.partitions).filter(|(_, it)| it.leader == Some(replicas.node.id));
        let ids = led.map(|(index, _)| PartitionId { topic: topic.id, index });
        ids.filter(|id| id.shard(replicas.router.len()) == replicas.index)
    }

    /// Describes the partitions of `topics` that this shard leads, and their transactions from `since_ms` on.
    /// Each diverged partition comes with a job that measures what a repair would set aside.
    pub fn report(
        &self,
        name: &str,
        topics: &[TopicId],
        since_ms: Option<i64>,
    ) -> Vec<(PartitionProgress, Option<SizeSearch>)> {
        if !self.replicas.node.lifecycle.is_serving() {
            // Opening a partition before its log is loaded would create an empty one.
            return Vec::new();
        }
        let state = self.replicas.node.state();
        let is_copying = state.image.mirror(name).is_none_or(|it| it.state.is_copying());
        let copier = self.copiers.borrow().get(name).map(|(copier, _)| Rc::clone(copier));
        let topics = topics.iter().filter_map(|id| state.image.topic_by_id(*id));
        let describe = |id: PartitionId| {
            let partition = self.replicas.partition(id).ok()?;
            let partition = partition.borrow();
            let open =
                partition.log().producers().open_transactions().take(REPORTED_TRANSACTIONS_MAX);
            let mut progress = PartitionProgress {
                topic_id: id.topic,
                index: id.index,
                start_offset: partition.offsets().start,
                high_watermark: partition.offsets().high_watermark,
                end_offset: partition.log().queued_end(),
                is_copying,
                leader_epoch: partition.leader_epoch().0,
                open_transactions: open
                    .map(|(first_offset, producer_id)| OpenTransaction {
                        producer_id,
                        first_offset,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            };
            if let Some(since_ms) = since_ms {
                let recent = partition.log().producers().iter().filter(|(_, producer)| {
                    producer.transaction_first_offset.is_some()
                        || (producer.coordinator_epoch >= 0 && producer.last_seen_ms >= since_ms)
                });
                progress.recent_producers = recent.map(|(id, _)| id).collect();
            }
            if let Some(copier) = &copier {
                copier.describe(id, &mut progress);
            }
            let link = state.image.topic_by_id(id.topic).and_then(|topic| topic.active_link());
            let diverged_at = link.and_then(|link| link.history.diverged_at.get(&id.index));
            let search =
                diverged_at.and_then(|offset| partition.log().segments().search_size(*offset));
            partition.role().is_watermark_current().then_some((progress, search))
        };
        topics.flat_map(|topic| self.led_partitions(topic)).filter_map(describe).collect()
    }

    /// Takes note of a partition whose role or settings have changed.
    pub fn on_changed(&self, partition: &PartitionRef) {
        if partition.borrow().role().planned_truncation().is_some_and(|plan| plan.is_rewind()) {
            truncate_logs(&self.replicas, vec![Rc::clone(partition)]);
        }
        let partition = partition.borrow();
        if matches!(&partition.settings().mirror, MirrorRole::Promoted { .. })
            && partition.is_leader()
            && partition.log().producers().open_transactions().next().is_some()
        {
            self.to_abort.borrow_mut().insert(partition.id());
            self.aborts_due.notify_one();
        }
    }

    /// No coordinator of this cluster would ever end the copied transactions. Every leader checks for
    /// them, because an earlier one's markers may not have been replicated.
    async fn run_aborts(self: Rc<Self>) {
        loop {
            self.aborts_due.notified().await;
            while !self.to_abort.borrow().is_empty() {
                let pending = self.to_abort.take().into_iter();
                let remaining: Vec<_> =
                    pending.filter(|id| self.abort_copied_transactions(*id)).collect();
                self.to_abort.borrow_mut().extend(remaining);
                self.replicas.node.world.clock.sleep(ABORT_BACKOFF).await;
            }
        }
    }

    /// Returns whether the partition has to be checked again.
    fn abort_copied_transactions(&self, id: PartitionId) -> bool {
        let Ok(partition) = self.replicas.partition(id) else { return false };
        let state = self.replicas.node.state();
        let now = self.replicas.now();
        let markers: Vec<_> = {
            let partition = partition.borrow();
            if !partition.is_leader()
                || !matches!(&partition.settings().mirror, MirrorRole::Promoted { .. })
            {
                return false;
            }
            partition.abort_markers(now, |id| !state.image.is_local_producer(id))
        };
        // A failed write reopens the transactions.
        let is_pending = !markers.is_empty() || !partition.borrow().log().queue().is_empty();
        for marker in markers {
            drop(self.replicas.append_internal(id, marker));
        }
        is_pending
    }
}
