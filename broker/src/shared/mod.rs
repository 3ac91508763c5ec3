//! What every shard and the control thread share. All of it is `Send`, and none of it is a partition.

mod checkpoints;
mod connections;
mod damage;
mod disk_failure;
mod followed;
mod hindrance;
mod memory;
mod obeyed;
mod readiness;
mod storage_use;
mod throttles;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use engine::metadata::LeaseClock;
use engine::{BrokerId, Now, TopicId, TopicPartition};
use storage::ReadError;
use tokio::sync::{Semaphore, mpsc, oneshot};
use wire::record::Header;
use wire::{AllocateProducerIdsRequest, Uuid};
use world::{World, watch};

pub(crate) use self::connections::Refusal;
pub(crate) use self::damage::REPAIR_HINT;
pub(crate) use self::hindrance::Hindrance;
pub(crate) use self::memory::{Governor, Grant, Held};
pub(crate) use self::obeyed::LastTopic;
pub(crate) use self::readiness::{behind, is_ready};

use self::checkpoints::Checkpoints;
use self::connections::Connections;
use self::damage::Damage;
use self::disk_failure::DiskFailure;
use self::followed::Followed;
use self::memory::{
    Allowance, answer_budget, cleaner_budget, member_budget, request_budget, tail_budget,
};
use self::readiness::Readiness;
use self::storage_use::StorageUse;
use self::throttles::Throttles;
use crate::controller::{AskError, Departures, Fenced, Heard, Link, Membership};
use crate::data_dir;
use crate::metadata::{ControlRef, Recent, State};
use crate::metrics::Metrics;
use crate::partition::{Acks, AppendOutcome, PartitionId};
use crate::proof;
use crate::quorum::{Leadership, QuorumRef};
use crate::shard::{Shard, ShardRef};
use crate::tier::Tiers;
use crate::trace::Span;

/// What every shard and the control thread share.
pub(crate) struct Shared {
    pub(crate) world: World,
    pub(crate) node: BrokerId,
    pub(crate) cluster_id: Arc<str>,
    /// As whom this process registers ([`proof`]).
    pub(crate) incarnation: Uuid,
    pub(crate) log_dir: storage::LogDir,
    pub(crate) control: ControlRef,
    pub(crate) quorum: QuorumRef,
    leaderships: watch::Receiver<Leadership>,
    pub(crate) governor: Governor,
    /// For records in answers to consumers.
    pub(crate) answers: Allowance,
    /// For what members have brought to the groups that are coordinated here.
    pub(crate) group_members: Allowance,
    pub(crate) metrics: Metrics,
    /// Who takes spans, if anybody does.
    pub(crate) collector: OnceLock<mpsc::Sender<Span>>,
    pub(crate) damage: Damage,
    pub(crate) storage: StorageUse,
    /// The bucket, for old segments.
    pub(crate) tiers: Arc<Tiers>,
    /// Whose turn it is to compact a log.
    pub(crate) cleaning: Semaphore,
    /// What memory there is for that.
    cleaner_budget: usize,
    pub(crate) connections: Connections,
    pub(crate) membership: Membership,
    pub(crate) throttles: Throttles,
    pub(crate) followed: Followed,
    /// Which brokers this node hears of, while it is the active controller.
    pub(crate) heard: Heard,
    /// How long the disruption lease still runs, while this node is the active controller.
    pub(crate) lease_clock: Mutex<LeaseClock>,
    /// Which version of the metadata each broker had at its last heartbeat to this node.
    pub(crate) known_by: Mutex<BTreeMap<BrokerId, u64>>,
    /// Who is to leave in-sync replicas, while this node is the active controller.
    pub(crate) departures: Mutex<Departures>,
    /// Since when brokers are fenced, while this node is the active controller.
    pub(crate) fenced: Mutex<Fenced>,
    /// When each broker that is told to stop last asked whether it may, while this node is the active controller.
    pub(crate) stoppers: Mutex<BTreeMap<BrokerId, Duration>>,
    /// Bytes of recent records that each shard keeps in memory.
    pub(crate) tail_budget: usize,
    phase: AtomicUsize,
    stopping: watch::Sender<bool>,
    killed: watch::Sender<bool>,
    checkpoints: Checkpoints,
    /// Which topic holds the folder of a name. A topic that is deleted and created again is another
    /// one, on another shard, and must not write into a folder that is about to be removed.
    folders: Mutex<BTreeMap<TopicPartition, TopicId>>,
    /// Whether the data directory is on a case-insensitive file system.
    pub(crate) ignores_case: bool,
    pub(crate) disk_failure: DiskFailure,
    pub(crate) hindrance: Hindrance,
    pub(crate) readiness: Readiness,
    producer_ids: Mutex<ProducerIds>,
    states: watch::Receiver<Arc<State>>,
    /// The newest decisions, for brokers that follow this one.
    pub(crate) recent: Arc<Recent>,
    shard_count: usize,
    shards: OnceLock<Vec<ShardRef>>,
}

/// Where a broker is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting = 0,
    Ready = 1,
    Stopping = 2,
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Stopping => "stopping",
        })
    }
}

/// What [`Shared::new`] is made of.
pub(crate) struct Parts {
    pub(crate) world: World,
    pub(crate) incarnation: Uuid,
    pub(crate) cluster_id: Arc<str>,
    pub(crate) log_dir: storage::LogDir,
    pub(crate) tiers: Arc<Tiers>,
    pub(crate) control: ControlRef,
    pub(crate) quorum: QuorumRef,
    pub(crate) states: watch::Receiver<Arc<State>>,
    pub(crate) recent: Arc<Recent>,
    pub(crate) leaderships: watch::Receiver<Leadership>,
    pub(crate) hindrance: Hindrance,
    pub(crate) shard_count: usize,
}

/// Producer ids that this broker may still give away.
#[derive(Clone, Copy, Debug, Default)]
struct ProducerIds {
    next: i64,
    left: i64,
}

impl Shared {
    pub(crate) fn new(parts: Parts) -> Arc<Self> {
        let Parts {
            world,
            incarnation,
            cluster_id,
            log_dir,
            tiers,
            control,
            quorum,
            states,
            recent,
            leaderships,
            hindrance,
            shard_count,
        } = parts;
        let settings = states.borrow().settings.clone();
        let broker = &settings.broker;
        Arc::new(Self {
            node: BrokerId(broker.node_id),
            ignores_case: data_dir::ignores_case(&*world.disk, log_dir.path()),
            cluster_id,
            incarnation,
            log_dir,
            control,
            quorum,
            governor: Governor::new(request_budget(broker, &*world.disk)),
            answers: Allowance::new(answer_budget(broker, &*world.disk)),
            group_members: Allowance::new(member_budget(broker, &*world.disk)),
            metrics: Metrics::new(shard_count, broker, &*world.clock),
            collector: OnceLock::new(),
            damage: Damage::default(),
            storage: StorageUse::default(),
            tiers,
            cleaning: Semaphore::new(1),
            cleaner_budget: cleaner_budget(broker, &*world.disk),
            connections: Connections::default(),
            membership: Membership::new(),
            throttles: Throttles::default(),
            followed: Followed::new(shard_count),
            heard: Heard::default(),
            lease_clock: Mutex::default(),
            known_by: Mutex::default(),
            departures: Mutex::default(),
            fenced: Mutex::default(),
            stoppers: Mutex::default(),
            leaderships,
            tail_budget: tail_budget(broker, &*world.disk) / shard_count,
            phase: AtomicUsize::new(Phase::Starting as usize),
            stopping: watch::channel(false).0,
            killed: watch::channel(false).0,
            checkpoints: Checkpoints::default(),
            folders: Mutex::default(),
            disk_failure: DiskFailure::default(),
            hindrance,
            readiness: Readiness::default(),
            producer_ids: Mutex::default(),
            states,
            recent,
            shard_count,
            shards: OnceLock::new(),
            world,
        })
    }

    /// Tells how the shards are reached, once they exist.
    ///
    /// # Panics
    /// When called twice, or with another number of shards than announced.
    pub(crate) fn set_shards(&self, shards: Vec<ShardRef>) {
        assert_eq!(shards.len(), self.shard_count, "as many shards as announced");
        assert!(self.shards.set(shards).is_ok(), "the shards are started once");
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Starting,
            1 => Phase::Ready,
            _ => Phase::Stopping,
        }
    }

    /// Whether clients are answered.
    pub(crate) fn is_serving(&self) -> bool {
        self.phase() != Phase::Starting
    }

    /// Everything is loaded: clients are served, unless the broker stops by now.
    pub(crate) fn set_ready(&self) {
        let (starting, ready) = (Phase::Starting as usize, Phase::Ready as usize);
        let _ = self.phase.compare_exchange(starting, ready, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Tells everybody to come to an end.
    pub(crate) fn begin_stop(&self) {
        self.phase.store(Phase::Stopping as usize, Ordering::Release);
        self.stopping.send(true);
    }

    /// Has all shards end at once.
    pub(crate) fn kill(&self) {
        self.killed.send(true);
    }

    /// Becomes `true` when the broker ends as in a crash.
    pub(crate) fn killed(&self) -> watch::Receiver<bool> {
        self.killed.subscribe()
    }

    /// Takes the folder of a partition for a topic; `false` while another topic still holds it.
    pub(crate) fn take_folder(&self, name: &TopicPartition, topic: TopicId) -> bool {
        let mut folders = self.folders.lock().expect("no panic while it is held");
        *folders.entry(self.folder_key(name)).or_insert(topic) == topic
    }

    /// Equal for partitions that would share a directory.
    fn folder_key(&self, name: &TopicPartition) -> TopicPartition {
        match self.ignores_case {
            true => TopicPartition::new(name.topic.to_ascii_lowercase(), name.partition),
            false => name.clone(),
        }
    }

    /// The folder is about to be removed: nobody takes it, not even a new replica of the same topic.
    pub(crate) fn close_folder(&self, name: &TopicPartition) {
        let mut folders = self.folders.lock().expect("no panic while it is held");
        folders.insert(self.folder_key(name), Uuid::ZERO);
    }

    /// The folder is gone from its name.
    pub(crate) fn release_folder(&self, name: &TopicPartition) {
        self.folders.lock().expect("no panic while it is held").remove(&self.folder_key(name));
    }

    /// Waits until no folder belongs to these topics any more, at most for `patience`. One that opens its logs
    /// removes none before it is done.
    pub(crate) async fn folders_released(&self, topics: &[TopicId], patience: Duration) {
        const STEP: Duration = Duration::from_millis(1);
        let deadline = self.world.clock.tick().saturating_add(patience);
        let held = || {
            let folders = self.folders.lock().expect("no panic while it is held");
            folders.values().any(|topic| topics.contains(topic))
        };
        while self.is_serving() && held() && self.world.clock.tick() < deadline {
            self.world.clock.sleep(STEP).await;
        }
    }

    /// The disk has failed, or is full where that cannot be waited for.
    pub(crate) fn tell_disk(&self, why: &impl ToString, is_full: bool) {
        if is_full {
            self.disk_failure.tell_of_full(why);
        } else {
            self.disk_failure.tell(why);
        }
    }

    /// Tells the next start what a failed disk may have lost.
    pub(crate) fn distrust_disk(&self) {
        if self.disk_failure.may_have_lost() {
            proof::forget(&*self.world.disk, self.log_dir.path());
            self.log_dir.distrust();
        }
    }

    /// Whether the broker stops.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping().borrow()
    }

    /// Becomes `true` when the broker stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    pub(crate) fn now(&self) -> Now {
        Now { wall_ms: self.world.clock.wall_ms(), tick: self.world.clock.tick() }
    }

    pub(crate) fn shards(&self) -> usize {
        self.shard_count
    }

    pub(crate) fn shard(&self, index: usize) -> &ShardRef {
        &self.shards.get().expect("shards are set before anything runs")[index]
    }

    /// The newest state.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.states.borrow())
    }

    /// To follow the state.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<State>> {
        self.states.clone()
    }

    /// Runs `work` on the shard that owns `partition`: in place if that is `here`, else as a job.
    /// `None` if the broker is stopping.
    pub(crate) async fn on_owner<R: Send + 'static>(
        &self,
        here: &std::rc::Rc<Shard>,
        partition: PartitionId,
        work: impl FnOnce(&std::rc::Rc<Shard>) -> R + Send + 'static,
    ) -> Option<R> {
        let owner = partition.shard(self.shard_count);
        if owner == here.index { Some(work(here)) } else { self.shard(owner).call(work).await }
    }

    /// A read of a partition has failed: if something is damaged, it is replaced. Says whether somebody should
    /// hear of it.
    pub(crate) fn read_failed(&self, id: PartitionId, error: &ReadError) -> bool {
        if let Some(from) = error.damaged_from() {
            let report = move |shard: &std::rc::Rc<Shard>| shard.found_damage(id, from);
            self.shard(id.shard(self.shard_count)).send(Box::new(report));
        }
        self.damage.is_news(error)
    }

    /// The most that a table of keys may take.
    pub(crate) fn cleaner_bytes_max(&self) -> usize {
        let wanted = self.state().settings.broker.cleaner_buffer_bytes;
        usize::try_from(wanted).unwrap_or(0).min(self.cleaner_budget)
    }

    /// Bytes of all open partitions.
    pub(crate) async fn partition_sizes(&self) -> BTreeMap<PartitionId, u64> {
        let mut sizes = BTreeMap::new();
        for index in 0..self.shards() {
            let sizes_there = self.shard(index).call(|shard| {
                let open = shard.open_partitions();
                let sizes = open.iter().map(|it| (it.borrow().id, it.borrow().log.size_bytes()));
                sizes.collect::<Vec<_>>()
            });
            // A shard that has ended has no partitions.
            sizes.extend(sizes_there.await.unwrap_or_default());
        }
        sizes
    }

    /// Two random numbers, for a new topic's id.
    pub(crate) fn topic_dice(&self) -> [u64; 2] {
        let dice = &self.world.dice;
        [dice.next_u64("topic-id"), dice.next_u64("topic-id")]
    }

    /// Who the active controller is, as far as this node knows.
    pub(crate) fn leadership(&self) -> Leadership {
        self.leaderships.borrow().clone()
    }

    /// Whom clients are told to be the controller: as in Kafka with KRaft, a broker that passes on what is the
    /// controller's, as every broker does. It is one of those that clients are told of, or they look for it in vain:
    /// the active controller may be no broker, or have yet to open its logs.
    pub(crate) fn controller(&self) -> BrokerId {
        let known = self.leadership().leader.unwrap_or(self.node);
        let image = &self.state().image;
        // The first live one, unless the known one is among them.
        image.live_brokers().map(|(id, _)| id).min_by_key(|id| *id != known).unwrap_or(known)
    }

    /// To follow it.
    pub(crate) fn leaderships(&self) -> watch::Receiver<Leadership> {
        self.leaderships.clone()
    }

    /// Where another node is reached: by the first listener that it has registered, or as the settings name
    /// the voters.
    pub(crate) fn address_of(&self, node: BrokerId) -> Option<(String, u16)> {
        let state = self.state();
        let registered = state.image.broker(node).and_then(|broker| broker.listeners.first());
        if let Some(listener) = registered {
            return Some((listener.host.clone(), listener.port));
        }
        let voters = &state.settings.broker.controller_quorum_voters;
        let voter = voters.iter().find(|voter| voter.id == node.0)?;
        Some((voter.host.clone(), voter.port))
    }

    /// Appends a batch on whichever shard owns the partition, behind those that were given before; hears
    /// how it ended.
    pub(crate) fn append(
        &self,
        here: &std::rc::Rc<Shard>,
        id: PartitionId,
        batch: BytesMut,
        origin: engine::log::admit::Origin,
        acks: Acks,
    ) -> oneshot::Receiver<AppendOutcome> {
        let (tell, told) = oneshot::channel();
        let owner = id.shard(self.shard_count);
        if owner == here.index {
            here.append(id, batch, origin, acks, tell);
        } else {
            let job = move |shard: &std::rc::Rc<Shard>| shard.append(id, batch, origin, acks, tell);
            self.shard(owner).send(Box::new(job));
        }
        told
    }

    /// Tells whichever shard owns the partition of a batch that was refused before it got there; behind what was given
    /// to it before, as in [`Shared::append`].
    pub(crate) fn refused(&self, here: &std::rc::Rc<Shard>, id: PartitionId, header: Header) {
        let owner = id.shard(self.shard_count);
        if owner == here.index {
            here.refused(id, &header);
        } else {
            self.shard(owner).send(Box::new(move |shard| shard.refused(id, &header)));
        }
    }

    /// A producer id that nobody had before (KIP-98), from a block that the controller gave.
    pub(crate) async fn next_producer_id(&self, link: &Link) -> Result<i64, NoProducerId> {
        const TIMEOUT: Duration = Duration::from_secs(5);
        loop {
            if let Some(id) = self.take_producer_id() {
                return Ok(id);
            }
            let request = AllocateProducerIdsRequest {
                broker_id: self.node.0,
                broker_epoch: self.membership.epoch(),
                ..Default::default()
            };
            let block = link.ask(request, TIMEOUT).await?;
            if block.error_code != 0 {
                return Err(NoProducerId::Refused(block.error_code));
            }
            let mut ids = self.producer_ids.lock().expect("no panic while it is held");
            // Two askers may have asked at once: the later block wins, ids of the other are skipped.
            *ids =
                ProducerIds { next: block.producer_id_start, left: block.producer_id_len.into() };
        }
    }

    fn take_producer_id(&self) -> Option<i64> {
        let mut ids = self.producer_ids.lock().expect("no panic while it is held");
        if ids.left == 0 {
            return None;
        }
        let id = ids.next;
        *ids = ProducerIds { next: id + 1, left: ids.left - 1 };
        Some(id)
    }
}

/// Why no producer id can be given now.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoProducerId {
    #[error(transparent)]
    Unasked(#[from] AskError),
    #[error("the controller returned error {0}")]
    Refused(i16),
}
