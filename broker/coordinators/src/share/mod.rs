//! The share partitions (KIP-932) that a shard leads. A share partition is one share group's
//! delivery state for one topic partition. It is loaded by its first fetch and dropped when it is
//! idle.

mod acquire;
mod coordinator;
mod counts;
mod dead_letters;
mod partition;
mod peers;
mod persist;
mod search;
mod unattended;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_cluster::peer_connections::PeerConnections;
use broker_replicas::partition::PartitionRef;
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::Router;
use broker_tier::TieredStorage;
use broker_transfer::log_reader::check_leader_read;
use engine::LeaderEpoch;
use engine::share::{Acknowledgements, Ending, SessionKey, ShareError};
use tokio::sync::{Mutex, oneshot};
use wire::ErrorCode;
use world::tasks::spawn_local;

pub use self::acquire::ShareRead;
pub use self::counts::StoredState;
use self::partition::LedPartition;
pub use self::partition::ShareStats;
pub use self::unattended::load_unattended;
use crate::admission::Admission;
use crate::coordinator::GroupCoordinator;

/// Completes when earlier changes are stored, and fails if the share partition is dropped first.
pub type Stored = oneshot::Receiver<()>;

type ByGroup = BTreeMap<Arc<str>, Rc<LedPartition>>;

/// The components of its shard that [`SharePartitions`] uses.
pub struct ShareDependencies {
    pub replicas: Rc<ReplicaManager>,
    pub tiers: Arc<TieredStorage>,
    pub groups: Rc<GroupCoordinator>,
    pub admission: Rc<Admission>,
    pub controller: Rc<ControllerChannel>,
    pub peers: Rc<PeerConnections>,
}

/// The share partitions of one shard.
pub struct SharePartitions {
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    groups: Rc<GroupCoordinator>,
    admission: Rc<Admission>,
    controller: Rc<ControllerChannel>,
    peers: Rc<PeerConnections>,
    router: Router<Self>,
    loaded: RefCell<BTreeMap<PartitionId, ByGroup>>,
    /// Held while records are read and decompressed for a dead-letter topic.
    copying: Mutex<()>,
}

impl SharePartitions {
    pub fn new(dependencies: ShareDependencies, router: Router<Self>) -> Rc<Self> {
        let ShareDependencies { replicas, tiers, groups, admission, controller, peers } =
            dependencies;
        let (loaded, copying) = Default::default();
        Rc::new(Self {
            replicas,
            tiers,
            groups,
            admission,
            controller,
            peers,
            router,
            loaded,
            copying,
        })
    }

    /// Runs `work` on the shard that owns a partition. Returns `None` if that shard has stopped.
    pub async fn on_owner<R: Send + 'static>(
        self: &Rc<Self>,
        id: PartitionId,
        work: impl FnOnce(&Rc<Self>) -> R + Send + 'static,
    ) -> Option<R> {
        self.replicas.call_owner(self, &self.router, id, work).await
    }

    /// Handles a leader epoch change: unloads the partition's share state unless this broker has
    /// been the leader throughout. `epoch` is `None` if this broker is not the leader.
    pub fn follow_leadership(&self, id: PartitionId, epoch: Option<LeaderEpoch>) {
        let groups = self.loaded.borrow().get(&id).cloned().unwrap_or_default();
        for partition in groups.values() {
            // The epoch increases by one when a follower leaves the ISR. After a larger increase,
            // another broker may have been the leader in between.
            match epoch.filter(|it| matches!(it.0 - partition.leader_epoch.get().0, 0 | 1)) {
                Some(epoch) => partition.leader_epoch.set(epoch),
                None => self.unload(partition),
            }
        }
    }

    pub fn close(&self) {
        self.loaded.take().values().flat_map(BTreeMap::values).for_each(|it| it.close());
    }

    /// Releases the locks of a session that has ended.
    pub fn release(&self, session: &SessionKey, end: Ending) {
        let now = self.replicas.now().tick;
        for partition in self.loaded.borrow().values().filter_map(|it| it.get(&session.group)) {
            partition.change(|state| state.end_session(&session.member, end, now));
        }
    }

    /// The group and the statistics of each share partition.
    pub fn stats(&self) -> Vec<(Arc<str>, ShareStats)> {
        self.loaded
            .borrow()
            .values()
            .flatten()
            .map(|(group, it)| (Arc::clone(group), it.stats()))
            .collect()
    }

    /// Whether partitions that no member fetches may take memory from the members' budget.
    fn has_room_for_idle(&self) -> bool {
        self.groups.memory.free() > self.groups.memory.total() / 2
    }

    fn get(&self, id: PartitionId, group: &str) -> Option<Rc<LedPartition>> {
        self.loaded.borrow().get(&id)?.get(group).cloned()
    }

    fn unload(&self, partition: &Rc<LedPartition>) {
        partition.close();
        let mut loaded = self.loaded.borrow_mut();
        let groups = loaded.entry(partition.id).or_default();
        groups.retain(|_, other| !Rc::ptr_eq(other, partition));
        if groups.is_empty() {
            loaded.remove(&partition.id);
        }
    }

    /// Applies acknowledgements to a partition of this shard.
    pub fn acknowledge(
        &self,
        id: PartitionId,
        session: &SessionKey,
        acks: &Acknowledgements,
    ) -> Result<Stored, ShareError> {
        self.led_log(id)?;
        let partition = self.get(id, &session.group).ok_or(ErrorCode::InvalidRecordState)?;
        let now = self.replicas.now().tick;
        partition.change(|state| state.acknowledge(&session.member, acks, now))?;
        Ok(partition.stored())
    }

    /// Returns a partition of this shard, if this broker is its leader and has a valid leader
    /// lease.
    pub fn led_log(&self, id: PartitionId) -> Result<PartitionRef, ErrorCode> {
        let log = self.replicas.partition(id).map_err(|missing| missing.code())?;
        let refused = check_leader_read(&self.replicas, &log.borrow(), -1);
        refused.map_or(Ok(log), Err)
    }

    /// Finds a share partition, or starts to load it.
    fn share_partition(
        self: &Rc<Self>,
        id: PartitionId,
        group: &Arc<str>,
    ) -> Result<Rc<LedPartition>, ShareError> {
        let log = self.led_log(id)?;
        if let Some(partition) = self.get(id, group) {
            return Ok(partition);
        }
        if self.groups.memory.free() == 0 {
            return Err(ShareError::new(
                ErrorCode::KafkaStorageError,
                "the broker's memory for groups is exhausted",
            ));
        }
        let partition = Rc::new(LedPartition::new(self, log, Arc::clone(group)));
        self.loaded
            .borrow_mut()
            .entry(id)
            .or_default()
            .insert(Arc::clone(group), Rc::clone(&partition));
        // Ends when the partition is unloaded, which a panic also brings about.
        spawn_local(persist::run(Rc::clone(self), Rc::clone(&partition)));
        Ok(partition)
    }
}
