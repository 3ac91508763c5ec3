//! Copies the partitions of one mirror that a shard leads. It finds their leaders in the source, and
//! runs a fetcher for each.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::{Cluster, ClusterMetadata, TopicPartition};
use engine::metadata::{MirrorLink, Topic};
use engine::mirror::CopyState;
use engine::{LeaderEpoch, Offset, TopicId};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use wire::Str;
use wire::mirror::{MirrorSpec, StopReason};
use wire::sync_mirror::response::PartitionProgress;

use super::source::{self, Position, Problem};
use super::{Mirrors, fetcher};
use crate::ids::PartitionId;
use crate::replica_manager::ReplicaManager;
use crate::tier::TieredStorage;

/// How often the source's metadata is read without a reason.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest time between two reads.
const REFRESH_BACKOFF: Duration = Duration::from_millis(200);
/// How long to wait after a read has failed.
const FAILURE_BACKOFF: Duration = Duration::from_secs(1);

/// One partition that is being copied.
pub(super) struct Entry {
    pub(super) topic: Str,
    pub(super) source_id: TopicId,
    /// The local leader epoch that `state` belongs to.
    pub(super) epoch: LeaderEpoch,
    /// The leader in the source, and its epoch.
    pub(super) source_leader: Option<(i32, i32)>,
    pub(super) state: CopyState,
    /// The next fetch waits until the high watermark has reached this offset.
    pub(super) awaited_offset: Offset,
    /// The offset that the log start advances to.
    pub(super) start: Offset,
    /// No fetch is sent before this monotonic time.
    pub(super) retry_at: Duration,
    /// Why the last fetch or append failed. The next response clears it.
    pub(super) error: Option<String>,
    /// Why the local partition accepts no records at the moment.
    pub(super) write_error: Option<String>,
}

/// See the module documentation.
pub(super) struct Copier {
    pub(super) replicas: Rc<ReplicaManager>,
    pub(super) tiers: Arc<TieredStorage>,
    pub(super) shared: Arc<Mirrors>,
    pub(super) name: Arc<str>,
    pub(super) spec: MirrorSpec,
    pub(super) entries: RefCell<BTreeMap<PartitionId, Entry>>,
    /// Counts the changes to `entries` that fetchers have not made themselves.
    pub(super) generation: Cell<u64>,
    /// The client and the brokers of the source.
    pub(super) source: RefCell<Option<(Cluster, BTreeMap<i32, client::Broker>)>>,
    /// The number of source brokers that are fetched from.
    pub(super) fetcher_count: Cell<usize>,
    pub(super) refresh_due: Notify,
    /// Why the last read of the source's metadata failed.
    refresh_error: RefCell<Option<String>>,
}

impl Copier {
    pub(super) fn new(
        replicas: &Rc<ReplicaManager>,
        tiers: &Arc<TieredStorage>,
        shared: &Arc<Mirrors>,
        name: &Arc<str>,
        spec: &MirrorSpec,
    ) -> Rc<Self> {
        Rc::new(Self {
            replicas: Rc::clone(replicas),
            tiers: Arc::clone(tiers),
            shared: Arc::clone(shared),
            name: Arc::clone(name),
            spec: spec.clone(),
            entries: RefCell::default(),
            generation: Cell::new(0),
            source: RefCell::default(),
            fetcher_count: Cell::new(0),
            refresh_due: Notify::new(),
            refresh_error: RefCell::default(),
        })
    }

    /// Replaces the partitions. Those that stay under the same leader epoch keep their state.
    pub(super) fn assign<'a>(
        &self,
        partitions: impl Iterator<Item = (PartitionId, &'a Topic, &'a MirrorLink)>,
    ) {
        let (mut previous, mut is_changed) = (self.entries.take(), false);
        let entries = partitions.filter_map(|(id, topic, link)| {
            let epoch = topic.partition(id.index)?.leader_epoch;
            let kept = previous.remove(&id).filter(|it| it.epoch == epoch);
            is_changed |= kept.is_none();
            let entry = kept.unwrap_or_else(|| Entry {
                topic: Str::from(&*topic.name),
                source_id: link.source_id,
                epoch,
                source_leader: None,
                state: CopyState::default(),
                awaited_offset: 0,
                start: 0,
                retry_at: Duration::ZERO,
                error: None,
                write_error: None,
            });
            Some((id, entry))
        });
        self.entries.replace(entries.collect());
        if is_changed || !previous.is_empty() {
            self.generation.set(self.generation.get() + 1);
            self.refresh_due.notify_one();
        }
    }

    pub(super) fn describe(&self, id: PartitionId, progress: &mut PartitionProgress) {
        if let Some(entry) = self.entries.borrow().get(&id) {
            progress.is_verified = entry.state == CopyState::Copying;
            let (node, refresh_error) = (self.replicas.node.id, self.refresh_error.borrow());
            let local =
                entry.write_error.as_ref().map(|it| format!("broker {node} of this cluster: {it}"));
            progress.last_error =
                local.or(refresh_error.clone()).or(entry.error.clone()).map(Str::from);
            if let CopyState::Stopped(reason) = entry.state {
                progress.stop_reason = Some(reason.name().into());
            }
        }
    }

    /// Runs until its task is aborted.
    pub(super) async fn run(self: Rc<Self>) {
        let clock = &self.replicas.node.world.clock;
        let (mut fetchers, mut leaders) = (FuturesUnordered::new(), BTreeSet::new());
        let mut pause = Duration::ZERO;
        loop {
            let mut refresh = Box::pin(async {
                clock.sleep(pause).await;
                tokio::select! {
                    biased;
                    () = self.refresh_due.notified() => {}
                    () = clock.sleep(REFRESH_INTERVAL) => {}
                }
                self.refresh().await
            });
            let result = loop {
                tokio::select! {
                    biased;
                    result = &mut refresh => break result,
                    Some(leader) = fetchers.next() => drop(leaders.remove(&leader)),
                }
            };
            drop(refresh);
            pause = if result.is_ok() { REFRESH_BACKOFF } else { FAILURE_BACKOFF };
            self.refresh_error.replace(result.err().map(|(_, cause)| cause));
            if self.refresh_error.borrow().is_some() {
                self.source.take();
                self.refresh_due.notify_one();
            }
            for (leader, _) in self.entries.borrow().values().filter_map(|it| it.source_leader) {
                if leaders.insert(leader) {
                    fetchers.push(fetcher::run(&self, leader));
                }
            }
            self.fetcher_count.set(leaders.len());
        }
    }

    /// Looks up the partitions' leaders, and the start offsets that explain rejected fetches.
    async fn refresh(&self) -> Result<(), Problem> {
        let node = &self.replicas.node;
        let topics: BTreeSet<_> =
            self.entries.borrow().values().map(|it| it.topic.to_string()).collect();
        let Some(mirror) =
            node.state().image.mirror(&self.name).filter(|_| !topics.is_empty()).cloned()
        else {
            self.source.take();
            return Ok(());
        };
        let cached = self.source.borrow().as_ref().map(|(cluster, _)| cluster.clone());
        let cluster = match cached {
            Some(cluster) => cluster,
            None => source::connect(node, &self.name, &self.spec).await?,
        };
        let metadata =
            source::metadata(node, &cluster, &mirror, Some(&Vec::from_iter(topics))).await?;
        self.source.replace(Some((cluster.clone(), metadata.brokers.clone())));
        self.route(&metadata);
        self.explain_rejections(&cluster, &metadata).await;
        Ok(())
    }

    fn route(&self, metadata: &ClusterMetadata) {
        for (id, entry) in self.entries.borrow_mut().iter_mut() {
            let topic = metadata.topics.get(&*entry.topic);
            if topic.is_some_and(|it| {
                it.id != entry.source_id && !it.id.is_zero() && !entry.source_id.is_zero()
            }) {
                entry.state = CopyState::Stopped(StopReason::SourceRecreated);
            }
            let partition = topic.and_then(|it| it.partitions.get(&id.index));
            let leader = partition.and_then(|it| Some((it.leader?, it.leader_epoch)));
            if leader != entry.source_leader {
                entry.source_leader = leader;
                entry.state.reset();
            }
            if leader.is_none() {
                // The supervisor reports a missing topic or leader.
                entry.error = None;
                self.refresh_due.notify_one();
            }
        }
        self.generation.set(self.generation.get() + 1);
    }

    async fn explain_rejections(&self, cluster: &Cluster, metadata: &ClusterMetadata) {
        let name = |id: &PartitionId, entry: &Entry| TopicPartition::new(&*entry.topic, id.index);
        let rejected: BTreeSet<_> = {
            let entries = self.entries.borrow();
            let rejected =
                entries.iter().filter(|(_, it)| matches!(it.state, CopyState::OutOfRange(_)));
            rejected.map(|(id, entry)| name(id, entry)).collect()
        };
        if rejected.is_empty() {
            return;
        }
        let (starts, error) =
            source::list_offsets(cluster, metadata, &rejected, Position::Start).await;
        let state = self.replicas.node.state();
        for (id, entry) in self.entries.borrow_mut().iter_mut() {
            let Some(start) = starts.get(&name(id, entry)) else { continue };
            let Ok(partition) = self.replicas.partition(*id) else { continue };
            let link = state.image.topic_by_id(id.topic).and_then(|it| it.active_link());
            let was_complete = link.is_some_and(|it| it.complete_as_of_ms.is_some());
            entry.state.on_source_start(*start, partition.borrow().next_offset(), was_complete);
        }
        if error.is_some() {
            self.refresh_due.notify_one();
        }
    }
}
