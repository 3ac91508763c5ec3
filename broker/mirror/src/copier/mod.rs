//! Copies the partitions of one mirror that a shard leads. It finds their leaders in the source, and
//! runs a fetcher for each.

mod fetcher;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::TieredStorage;
use client::mirror_source::{MirrorSource, Position, SettingsKind};
use client::{ClusterMetadata, TopicPartition};
use engine::metadata::{Image, MirrorLink, Topic};
use engine::mirror::{CopyState, RecordCount, SourceCompaction, SourceEpoch, is_repartition_topic};
use engine::{LeaderEpoch, Offset, TopicId};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use wire::Str;
use wire::mirror::{MirrorSpec, Problem, SourceSettings, StopReason};
use wire::ownership::{Change, ObjectKind};
use wire::sync_mirror::response::PartitionProgress;

use super::{Mirrors, source};

/// How often the source's metadata is read without a reason.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest time between two reads.
const REFRESH_BACKOFF: Duration = Duration::from_millis(200);
/// How long to wait after a read has failed.
const FAILURE_BACKOFF: Duration = Duration::from_secs(1);

/// A partition's leader in the source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct SourceLeader {
    pub(super) broker: i32,
    pub(super) epoch: i32,
}

/// One partition that is being copied.
pub(super) struct Entry {
    pub(super) topic: Str,
    pub(super) source_id: TopicId,
    /// The local leader epoch that `state` belongs to.
    pub(super) epoch: LeaderEpoch,
    pub(super) source_leader: Option<SourceLeader>,
    /// The epoch of `source_leader`, once its log is known to have lost nothing that was copied.
    pub(super) checked_epoch: Option<SourceEpoch>,
    /// Otherwise, the first offset that differs.
    pub(super) diverged_at: Option<Offset>,
    /// If this leader began with an empty log, what it has copied up to the source's end at that time.
    pub(super) first_copy: Option<RecordCount>,
    /// Whether it met removed records after tombstones could have expired.
    pub(super) needs_recount: bool,
    /// It is read again after each interruption, because the metadata may have older settings.
    pub(super) compaction: Option<SourceCompaction>,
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
    pub(super) source: RefCell<Option<(MirrorSource, BTreeMap<i32, client::Broker>)>>,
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
        let mut previous = self.entries.take();
        let mut is_changed = false;
        let entries = partitions.filter_map(|(id, topic, link)| {
            let epoch = topic.partition(id.index)?.leader_epoch;
            let kept = previous.remove(&id).filter(|it| it.epoch == epoch);
            is_changed |= kept.is_none();
            let entry = kept.unwrap_or_else(|| Entry {
                topic: Str::from(&*topic.name),
                source_id: link.source_id,
                epoch,
                source_leader: None,
                checked_epoch: None,
                diverged_at: None,
                first_copy: None,
                needs_recount: false,
                compaction: None,
                // The count was in the memory of an earlier leader.
                state: match link.history.pending_recounts.contains(&id.index) {
                    true => CopyState::Stopped(StopReason::OvertakenByCompaction),
                    false => CopyState::Unchecked,
                },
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
        let entries = self.entries.borrow();
        let Some(entry) = entries.get(&id).filter(|entry| entry.epoch.0 == progress.leader_epoch)
        else {
            return;
        };
        let may_append = self.may_append(id, entry);
        progress.is_verified =
            entry.state == CopyState::Copying && may_append && !entry.needs_recount;
        progress.needs_recount = entry.needs_recount;
        if let Some(checked) = entry.checked_epoch
            && entry.state.is_appending()
            && !may_append
        {
            progress.awaits_source_epoch = true;
            progress.source_epoch = checked.epoch;
            progress.source_epoch_start = checked.start;
        }
        let node = self.replicas.node.id;
        let local_error = entry
            .write_error
            .as_ref()
            .map(|error| format!("broker {node} of this cluster: {error}"));
        let error = local_error.or(self.refresh_error.borrow().clone()).or(entry.error.clone());
        progress.last_error = error.map(Str::from);
        if let CopyState::Stopped(reason) = entry.state {
            progress.stop_reason = Some(reason.name().into());
            progress.diverged_at = entry.diverged_at.unwrap_or(-1);
        }
    }

    /// Whether the source's current epoch was checked and stored, so that a later loss will show.
    pub(super) fn may_append(&self, id: PartitionId, entry: &Entry) -> bool {
        let image = &self.replicas.node.state().image;
        let link = image.topic_by_id(id.topic).and_then(|topic| topic.active_link());
        link.zip(entry.checked_epoch).is_some_and(|(link, checked)| {
            link.may_append(id.index, checked.epoch, entry.needs_recount)
        })
    }

    /// Whether a topic drops the records that the source has deleted from its start.
    pub(super) fn follows_start(&self, image: &Image, topic: &Topic) -> bool {
        let may_trim = |mirror: &Arc<engine::metadata::Mirror>| {
            mirror.check_change(image, ObjectKind::Topic, &topic.name, Change::Trim).is_ok()
        };
        let is_ignored = topic.link.as_ref().is_some_and(|link| link.history.ignores_source_start);
        let is_purged = is_repartition_topic(&topic.name);
        (self.spec.follow_log_start || is_purged)
            && !is_ignored
            && image.mirror(&self.name).is_some_and(may_trim)
    }

    /// Runs until its task is aborted.
    pub(super) async fn run(&self) {
        let clock = &self.replicas.node.world.clock;
        let mut fetchers = FuturesUnordered::new();
        let mut leaders = BTreeSet::new();
        let mut pause = Duration::ZERO;
        loop {
            let mut refresh = Box::pin(async {
                clock.sleep(pause).await;
                clock.timeout(REFRESH_INTERVAL, self.refresh_due.notified()).await;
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
            self.refresh_error.replace(result.err().map(|problem| problem.message.to_string()));
            if self.refresh_error.borrow().is_some() {
                self.source.take();
                self.refresh_due.notify_one();
            }
            for leader in
                self.entries.borrow().values().filter_map(|it| Some(it.source_leader?.broker))
            {
                if leaders.insert(leader) {
                    fetchers.push(fetcher::run(self, leader));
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
        let mirror =
            if topics.is_empty() { None } else { node.state().image.mirror(&self.name).cloned() };
        let Some(mirror) = mirror else {
            self.source.take();
            return Ok(());
        };
        let cached = self.source.borrow().as_ref().map(|(source, _)| source.clone());
        let source = match cached {
            Some(source) => source,
            None => source::connect(node, &self.shared, &self.name, &self.spec).await?,
        };
        let metadata = source::list_topics(node, &source, &mirror, &topics, false).await?.metadata;
        self.source.replace(Some((source.clone(), metadata.brokers.clone())));
        self.route(&metadata);
        self.check_epochs(&source, &metadata).await;
        Box::pin(self.read_compaction(&source)).await;
        self.explain_rejections(&source, &metadata).await;
        Ok(())
    }

    fn route(&self, metadata: &ClusterMetadata) {
        for (id, entry) in self.entries.borrow_mut().iter_mut() {
            let topic = metadata.topics.get(&*entry.topic);
            if topic.is_some_and(|topic| {
                topic.id != entry.source_id && !topic.id.is_zero() && !entry.source_id.is_zero()
            }) {
                entry.state.stop(StopReason::SourceRecreated);
            }
            let partition = topic.and_then(|topic| topic.partitions.get(&id.index));
            let leader = partition
                .and_then(|it| Some(SourceLeader { broker: it.leader?, epoch: it.leader_epoch }));
            if leader != entry.source_leader {
                entry.source_leader = leader;
                entry.checked_epoch = None;
                entry.compaction = None;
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

    async fn read_compaction(&self, source: &MirrorSource) {
        let is_due = |entry: &Entry| entry.compaction.is_none() && entry.source_leader.is_some();
        let names: BTreeSet<String> = self
            .entries
            .borrow()
            .values()
            .filter(|entry| is_due(entry))
            .map(|entry| entry.topic.to_string())
            .collect();
        let described = source
            .read_settings(SettingsKind::Topic, &Vec::from_iter(names), &BTreeSet::new())
            .await;
        for entry in self.entries.borrow_mut().values_mut().filter(|entry| is_due(entry)) {
            match described.get(&*entry.topic).map(|topic| &topic.settings) {
                Some(SourceSettings::Failed(cause)) => {
                    entry.error = Some(cause.to_string());
                    self.refresh_due.notify_one();
                }
                Some(settings) => entry.compaction = Some(SourceCompaction::of(settings)),
                None => self.refresh_due.notify_one(),
            }
        }
    }

    async fn explain_rejections(&self, source: &MirrorSource, metadata: &ClusterMetadata) {
        let mut rejected = BTreeMap::new();
        for (id, entry) in self.entries.borrow().iter() {
            if matches!(entry.state, CopyState::OutOfRange(_)) {
                rejected.insert(TopicPartition::new(&*entry.topic, id.index), *id);
            }
        }
        let starts = source
            .list_offsets(metadata, &rejected.keys().cloned().collect(), Position::Start)
            .await;
        let image = &self.replicas.node.state().image;
        let mut entries = self.entries.borrow_mut();
        for (name, id) in rejected {
            if let Ok(start) = starts[&name]
                && let Some(entry) = entries.get_mut(&id)
                && let Ok(partition) = self.replicas.partition(id)
                && let Some(topic) = image.topic_by_id(id.topic)
                && let Some(link) = topic.active_link()
            {
                let end = partition.borrow().log().queued_end();
                let may_skip =
                    link.may_skip(image, id.index, end, self.follows_start(image, topic));
                entry.state.on_source_start(start, end, may_skip);
            } else {
                self.refresh_due.notify_one();
            }
        }
    }
}
