//! Coordinators, which keep their state in the partitions of an internal topic.
//!
//! A shard has one [`Coordinator`] per kind of state machine, with one [`CoordinatorRuntime`] for each partition
//! that it leads. A new kind implements [`CoordinatorShard`], as `group` does.

mod group;
mod log;
mod runtime;
mod state_machine;
mod transaction;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::TopicId;
use engine::metadata::CONSUMER_OFFSETS;
use tokio::sync::oneshot;
use wire::ErrorCode;
use world::Clock;

use self::log::InternalPartition;
use self::runtime::ActionHandler;
use self::state_machine::CoordinatorShard;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::memory::MemoryBudget;
use crate::metadata::State;
use crate::replica_manager::ReplicaManager;
use crate::router::Router;
use crate::tier::TieredStorage;

pub(crate) use self::group::{GroupCoordinator, SHARE_WRITE_TIMEOUT};
pub(crate) use self::runtime::{CoordinatorRuntime, Term};

/// Why a group cannot be asked here and now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unavailable {
    /// The coordinator reads its log.
    #[error("the coordinator is loading")]
    Loading,
    /// There is no coordinator for it on this broker, or not any more, or its log cannot be read.
    #[error("this broker is not the group's coordinator")]
    NotCoordinator,
    /// What it would decide could not be stored: nothing has changed.
    #[error("the group's offsets partition has too few in-sync replicas")]
    TooFewReplicas,
    /// What it decided was not stored in time. It may be yet.
    #[error("timed out writing the group's state")]
    TimedOut,
}

impl KafkaCode for Unavailable {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Loading => ErrorCode::CoordinatorLoadInProgress,
            Self::NotCoordinator => ErrorCode::NotCoordinator,
            // As in Kafka, and not REQUEST_TIMED_OUT: clients look for the coordinator again, and then ask it again.
            Self::TooFewReplicas | Self::TimedOut => ErrorCode::CoordinatorNotAvailable,
        }
    }
}

/// The coordinators of one shard.
pub(crate) struct Coordinator<S: CoordinatorShard> {
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    router: Router<Self>,
    /// The broker-wide memory budget of this kind of coordinator.
    pub(crate) memory: MemoryBudget,
    /// The broker-wide budget for [`CoordinatorShard::retained_bytes`].
    retained_memory: MemoryBudget,
    on_action: ActionHandler<S>,
    runtimes: RefCell<BTreeMap<PartitionId, Rc<CoordinatorRuntime<S>>>>,
}

impl<S: CoordinatorShard> Coordinator<S> {
    /// `on_action` must not call the coordinator synchronously.
    pub(crate) fn new(
        replicas: Rc<ReplicaManager>,
        tiers: Arc<TieredStorage>,
        router: Router<Self>,
        memory: MemoryBudget,
        on_action: impl Fn(Term, S::Action) + 'static,
    ) -> Self {
        Self {
            replicas,
            tiers,
            router,
            memory,
            retained_memory: MemoryBudget::new(0),
            on_action: Rc::new(on_action),
            runtimes: RefCell::default(),
        }
    }

    /// Runs `work` on the runtime that coordinates `key`, on whichever shard owns it.
    async fn on_runtime<R: Send + 'static>(
        self: &Rc<Self>,
        key: &str,
        work: impl FnOnce(&CoordinatorRuntime<S>) -> Result<R, Unavailable> + Send + 'static,
    ) -> Result<R, Unavailable> {
        let id = partition_for(&self.replicas.node.state(), S::TOPIC, key)
            .ok_or(Unavailable::NotCoordinator)?;
        let result = self
            .replicas
            .call_owner(self, &self.router, id, move |owner| work(&*owner.runtime(id)?));
        result.await.unwrap_or(Err(Unavailable::NotCoordinator))
    }

    /// Sends a request to the coordinator of `key` on this broker. The reply comes once its records are committed.
    pub(crate) async fn submit(
        self: &Rc<Self>,
        key: &str,
        request: S::Request,
    ) -> Result<S::Reply, Unavailable>
    where
        S::Request: Send,
        S::Reply: Send,
    {
        committed(self.on_runtime(key, move |runtime| runtime.submit(request)).await?).await
    }

    /// Runs an operation that writes no records on the coordinator of `key`. It works even while the log rejects writes.
    pub(crate) async fn read<R: Send + 'static>(
        self: &Rc<Self>,
        key: &str,
        read: impl FnOnce(&mut S) -> R + Send + 'static,
    ) -> Result<R, Unavailable> {
        self.on_runtime(key, move |runtime| runtime.read(read)).await
    }

    /// The runtime of one partition of the internal topic, if this broker leads that; it starts to load
    /// if it is new.
    pub(crate) fn runtime(
        &self,
        id: PartitionId,
    ) -> Result<Rc<CoordinatorRuntime<S>>, Unavailable> {
        // To open a partition is to take its role: a leader's runtime begins then.
        let partition = self.replicas.partition(id).map_err(|_| Unavailable::NotCoordinator)?;
        let runtime = self.runtimes.borrow().get(&id).cloned();
        let runtime = runtime.ok_or(Unavailable::NotCoordinator)?;
        // One that the controller has not heard lately may have been replaced, and its groups be older.
        if !partition.borrow().is_leader()
            || !self.replicas.membership.may_lead(self.replicas.now())
        {
            runtime.pause_timers(self.replicas.now());
            return Err(Unavailable::NotCoordinator);
        }
        Ok(runtime)
    }

    /// Starts or stops a partition's runtime after a leadership change.
    pub(crate) fn on_leadership_change(&self, id: PartitionId, is_leader: bool) {
        if is_leader {
            let mut runtimes = self.runtimes.borrow_mut();
            runtimes.entry(id).or_insert_with(|| {
                let (replicas, tiers) = (Rc::clone(&self.replicas), Arc::clone(&self.tiers));
                CoordinatorRuntime::start(
                    Box::new(InternalPartition { replicas, tiers, id }),
                    &self.memory,
                    &self.retained_memory,
                    &self.on_action,
                    id,
                )
            });
        } else if let Some(runtime) = self.runtimes.borrow_mut().remove(&id) {
            runtime.close();
        }
    }

    fn all(&self) -> Vec<Rc<CoordinatorRuntime<S>>> {
        self.runtimes.borrow().values().cloned().collect()
    }

    /// Whether every runtime that was started has read its log, or cannot. One that is damaged is copied from another
    /// broker, which has to be served for that.
    pub(crate) fn is_loaded(&self) -> bool {
        !self.runtimes.borrow().values().any(|runtime| runtime.is_first_load())
    }

    /// Whether this shard leads a partition of the internal topic that it cannot read.
    pub(crate) fn has_unreadable(&self) -> bool {
        let state = self.replicas.node.state();
        let Some(topic) = state.image.topic(S::TOPIC) else { return false };
        let is_local_leader = |id: &PartitionId| {
            id.topic == topic.id
                && topic
                    .partition(id.index)
                    .is_some_and(|it| it.leader == Some(self.replicas.node.id))
        };
        self.runtimes.borrow().values().any(|runtime| runtime.is_unreadable())
            || self.replicas.unreadable().iter().any(is_local_leader)
    }

    /// Reports deleted topics to every runtime.
    pub(crate) fn topics_deleted(&self, topics: &[(Arc<str>, TopicId)]) {
        for runtime in self.all() {
            runtime.topics_deleted(topics);
        }
    }

    /// Answers everybody who waits, and coordinates nothing more.
    pub(crate) fn close(&self) {
        for runtime in self.runtimes.take().into_values() {
            runtime.close();
        }
    }

    /// The partitions that this shard coordinates.
    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        self.runtimes.borrow().keys().copied().collect()
    }

    /// What `look` sees in every runtime whose log can be read.
    ///
    /// # Errors
    /// While one is being read.
    pub(crate) fn read_all<R>(&self, read: impl Fn(&S) -> R) -> Result<Vec<R>, Unavailable> {
        let all = self.all();
        let results = all.iter().map(|runtime| runtime.read(|state| read(state)));
        results.filter(|results| !matches!(results, Err(Unavailable::NotCoordinator))).collect()
    }
}

/// The partition of `__consumer_offsets` that keeps a group; `None` while there is no such topic.
pub(crate) fn group_partition(state: &State, group: &str) -> Option<PartitionId> {
    partition_for(state, CONSUMER_OFFSETS, group)
}

/// The partition of an internal topic that stores `key`; `None` while there is no such topic.
pub(crate) fn partition_for(state: &State, topic: &str, key: &str) -> Option<PartitionId> {
    let topic = state.image.topic(topic)?;
    let count = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    let index = java_hash(key).checked_abs().unwrap_or(0) % count;
    Some(PartitionId { topic: topic.id, index })
}

/// `String.hashCode` of Java, by which Kafka places groups: the same group lies in the same partition
/// of a log that moves between the two.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Waits for a runtime's reply.
async fn committed<T>(
    pending: oneshot::Receiver<Result<T, Unavailable>>,
) -> Result<T, Unavailable> {
    pending.await.unwrap_or(Err(Unavailable::NotCoordinator))
}

/// The answer, unless it takes longer than `limit`.
pub(crate) async fn with_timeout<T>(
    clock: &dyn Clock,
    timeout: Duration,
    result: impl Future<Output = Result<T, Unavailable>>,
) -> Result<T, Unavailable> {
    tokio::select! {
        biased;
        result = result => result,
        () = clock.sleep(timeout) => Err(Unavailable::TimedOut),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::time::Duration;

    use world::real::RealClock;

    use super::{Unavailable, java_hash, with_timeout};

    #[test]
    fn pending_result_times_out() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (clock, timeout) = (RealClock::new(), Duration::from_millis(1));
            let never = pending::<Result<(), _>>();
            assert_eq!(with_timeout(&clock, timeout, never).await, Err(Unavailable::TimedOut));
            assert_eq!(with_timeout(&clock, Duration::ZERO, ready(Ok(7))).await, Ok(7));
        });
    }

    #[test]
    fn hash_matches_java_string_hash_code() {
        // "inventory-service".hashCode() and friends, printed by a JVM.
        assert_eq!(java_hash(""), 0);
        assert_eq!(java_hash("a"), 97);
        assert_eq!(java_hash("polygenelubricants"), i32::MIN);
    }
}
