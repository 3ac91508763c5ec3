//! A loaded share partition: its delivery state, and the requests and tasks that wait for it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::memory::Reservation;
use broker_replicas::partition::{FetchWaiters, PartitionRef};
use broker_replicas::replica_manager::ReplicaManager;
use engine::LeaderEpoch;
use engine::group::ClusterView;
use engine::share::{Policy, ShareError, SharePartition, Snapshot};
use tokio::sync::{Mutex, Notify, oneshot};

use super::SharePartitions;
use super::Stored;
use super::acquire::SizeEstimate;

/// Estimated memory of a share partition and its task, without the ranges.
const BASE_BYTES: usize = 4096;

/// Whether records may be acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Active,
    /// No records are acquired until the coordinator has confirmed the state.
    Paused,
    /// The coordinator rejected a read or write of the state.
    Failed(ShareError),
    Closed,
}

/// Gauges of one or more share partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareStats {
    pub in_flight: i64,
    pub archiving: i64,
    /// For how long writes to the dead-letter topic have been failing.
    pub failing_for: Duration,
}

impl ShareStats {
    pub fn add(&mut self, other: Self) {
        self.in_flight += other.in_flight;
        self.archiving += other.archiving;
        self.failing_for = self.failing_for.max(other.failing_for);
    }
}

/// One group's state in a partition, for as long as this broker leads it.
pub(super) struct LedPartition {
    pub(super) id: PartitionId,
    pub(super) group: Arc<str>,
    pub(super) leader_epoch: Cell<LeaderEpoch>,
    pub(super) replica: PartitionRef,
    replicas: Rc<ReplicaManager>,
    pub(super) state: RefCell<SharePartition>,
    /// The version of the last snapshot that was read or sent, once the state is loaded.
    pub(super) version: Cell<Option<i32>>,
    status: RefCell<Status>,
    /// The version of the cluster state from which the group's settings were last read.
    policy_version: Cell<u64>,
    memory: RefCell<Reservation>,
    /// Held while a fetch reads, so that concurrent fetches do not read the same batches.
    pub(super) reading: Mutex<SizeEstimate>,
    /// Fetches that wait for records to become available.
    pub(super) fetches: RefCell<FetchWaiters>,
    /// The callers of [`Self::stored`], which are notified after the next write of the state.
    pub(super) unconfirmed: RefCell<Vec<oneshot::Sender<()>>>,
    pub(super) fetched_at: Cell<Duration>,
    pub(super) dead_letters_failing_since: Cell<Option<Duration>>,
    pub(super) changed: Notify,
    pub(super) dead_letters_due: Notify,
    pub(super) closed: Notify,
}

impl LedPartition {
    pub(super) fn new(share: &SharePartitions, replica: PartitionRef, group: Arc<str>) -> Self {
        let (id, leader_epoch) = (replica.borrow().id(), replica.borrow().leader_epoch());
        let cluster = share.replicas.node.state();
        let policy = Policy::from(&cluster.group_settings(&group));
        let mut memory = share.groups.memory.reserve(0);
        memory.resize(BASE_BYTES);
        Self {
            id,
            group,
            leader_epoch: Cell::new(leader_epoch),
            replica,
            replicas: Rc::clone(&share.replicas),
            state: RefCell::new(SharePartition::restore(
                &Snapshot::default(),
                policy,
                Duration::ZERO,
            )),
            version: Cell::new(None),
            status: RefCell::new(Status::Paused),
            policy_version: Cell::new(cluster.version),
            memory: RefCell::new(memory),
            reading: Mutex::default(),
            fetches: RefCell::default(),
            unconfirmed: RefCell::default(),
            fetched_at: Cell::new(share.replicas.now().tick),
            dead_letters_failing_since: Cell::new(None),
            changed: Notify::new(),
            dead_letters_due: Notify::new(),
            closed: Notify::new(),
        }
    }

    /// Applies changed group settings, and returns them.
    pub(super) fn refresh_policy(&self) -> Policy {
        let (cluster, mut state) = (self.replicas.node.state(), self.state.borrow_mut());
        if self.policy_version.replace(cluster.version) != cluster.version {
            let policy = Policy::from(&cluster.group_settings(&self.group));
            if policy != state.policy() {
                state.set_policy(policy, self.replicas.now().tick);
                self.fetches.borrow_mut().wake_all();
                self.changed.notify_one();
            }
        }
        state.policy()
    }

    /// Brings the state up to date with the group's settings and with both ends of the log.
    pub(super) fn refresh(&self) -> Policy {
        let policy = self.refresh_policy();
        let offsets = self.replica.borrow().offsets();
        if !policy.delay.is_zero() {
            self.state.borrow_mut().observe_end(offsets.high_watermark, self.replicas.now().tick);
        }
        if self.state.borrow().has_deleted(offsets.start) {
            self.change(|state| state.skip_deleted(offsets.start));
        }
        policy
    }

    /// Changes the state, schedules its write, and wakes fetches if records became available.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut SharePartition) -> T) -> T {
        self.refresh_policy();
        let mut state = self.state.borrow_mut();
        let next = |state: &SharePartition| state.next_available(0).map_or(i64::MAX, |it| it.start);
        let before = next(&state);
        let result = change(&mut state);
        if next(&state) < before {
            self.fetches.borrow_mut().wake_all();
        }
        self.replicas.counters().share.add(state.take_outcomes(self.replicas.now().wall_ms));
        self.memory.borrow_mut().resize(BASE_BYTES + state.memory_bytes());
        self.changed.notify_one();
        result
    }

    /// Waits for the write of all changes so far.
    pub(super) fn stored(&self) -> Stored {
        let (sender, receiver) = oneshot::channel();
        self.unconfirmed.borrow_mut().push(sender);
        self.changed.notify_one();
        receiver
    }

    pub(super) fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    pub(super) fn set_status(&self, status: Status) {
        if self.status() != status && self.status() != Status::Closed {
            self.status.replace(status);
            self.fetches.borrow_mut().wake_all();
            self.changed.notify_one();
        }
    }

    pub(super) fn close(&self) {
        self.set_status(Status::Closed);
        self.unconfirmed.take();
        self.closed.notify_one();
    }

    pub(super) fn stats(&self) -> ShareStats {
        let (state, now) = (self.state.borrow(), self.replicas.now().tick);
        ShareStats {
            in_flight: state.in_flight(),
            archiving: state.archiving().map(|it| it.offsets.end - it.offsets.start).sum(),
            failing_for: now.saturating_sub(self.dead_letters_failing_since.get().unwrap_or(now)),
        }
    }
}
