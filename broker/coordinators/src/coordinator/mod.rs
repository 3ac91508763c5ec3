//! Coordinators, which keep their state in the partitions of an internal topic.
//!
//! A shard (a thread that owns some of the broker's partitions) has one [`Coordinator`] for groups
//! and one for transactions. Each has a [`CoordinatorRuntime`] for every partition of its internal
//! topic that the shard leads. To add a kind of coordinator, implement [`CoordinatorShard`], as
//! `group` does.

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

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_base::memory::MemoryBudget;
use broker_base::metadata::State;
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::Router;
use broker_tier::TieredStorage;
use engine::TopicId;
use engine::metadata::CONSUMER_OFFSETS;
use tokio::sync::oneshot;
use wire::ErrorCode;
use world::Clock;

pub use self::group::{GroupCoordinator, SHARE_WRITE_TIMEOUT};
use self::log::InternalPartition;
use self::runtime::ActionHandler;
pub(crate) use self::runtime::{CoordinatorRuntime, Term};
use self::state_machine::CoordinatorShard;

/// The reason why a coordinator cannot serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// The coordinator is replaying its log.
    #[error("the coordinator is loading")]
    Loading,
    /// This broker is not, or is no longer, the coordinator, or its log is unreadable.
    #[error("this broker is not the group's coordinator")]
    NotCoordinator,
    /// The partition is below its minimum ISR, so the request was rejected without any change.
    #[error("the group's offsets partition has too few in-sync replicas")]
    TooFewReplicas,
    /// The write was not committed in time. It may still be committed.
    #[error("timed out writing the group's state")]
    TimedOut,
}

impl KafkaCode for Unavailable {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Loading => ErrorCode::CoordinatorLoadInProgress,
            Self::NotCoordinator => ErrorCode::NotCoordinator,
            // As in Kafka, use this instead of `REQUEST_TIMED_OUT`, so that clients rediscover the
            // coordinator and retry.
            Self::TooFewReplicas | Self::TimedOut => ErrorCode::CoordinatorNotAvailable,
        }
    }
}

/// One shard's coordinator runtimes of one kind.
pub struct Coordinator<S: CoordinatorShard> {
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    router: Router<Self>,
    /// The broker-wide memory budget of this kind of coordinator.
    pub memory: MemoryBudget,
    /// The broker-wide budget for [`CoordinatorShard::retained_bytes`].
    retained_memory: MemoryBudget,
    on_action: ActionHandler<S>,
    runtimes: RefCell<BTreeMap<PartitionId, Rc<CoordinatorRuntime<S>>>>,
}

impl<S: CoordinatorShard> Coordinator<S> {
    /// Creates a coordinator. `on_action` starts each [`CoordinatorShard::Action`] once its records
    /// are committed. It must not call the coordinator synchronously.
    pub fn new(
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
    pub async fn submit(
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
    pub async fn read<R: Send + 'static>(
        self: &Rc<Self>,
        key: &str,
        read: impl FnOnce(&mut S) -> R + Send + 'static,
    ) -> Result<R, Unavailable> {
        self.on_runtime(key, move |runtime| runtime.read(read)).await
    }

    /// Returns the runtime of a partition of the internal topic, if this broker leads it. A new
    /// runtime starts loading.
    pub fn runtime(&self, id: PartitionId) -> Result<Rc<CoordinatorRuntime<S>>, Unavailable> {
        // Opening a partition applies its role, which starts the runtime on a leader.
        let partition = self.replicas.partition(id).map_err(|_| Unavailable::NotCoordinator)?;
        let runtime = self.runtimes.borrow().get(&id).cloned();
        let runtime = runtime.ok_or(Unavailable::NotCoordinator)?;
        // A leader whose lease has expired may have been replaced, so its state may be stale.
        if !partition.borrow().is_leader()
            || !self
                .replicas
                .membership
                .lease
                .covers(partition.borrow().assignment(), self.replicas.now())
        {
            runtime.pause_timers(self.replicas.now());
            return Err(Unavailable::NotCoordinator);
        }
        Ok(runtime)
    }

    /// Starts or stops a partition's runtime after a leadership change.
    pub fn on_leadership_change(&self, id: PartitionId, is_leader: bool) {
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
                    &self.replicas.node.supervisor,
                )
            });
        } else if let Some(runtime) = self.runtimes.borrow_mut().remove(&id) {
            runtime.close();
        }
    }

    fn all_runtimes(&self) -> Vec<Rc<CoordinatorRuntime<S>>> {
        self.runtimes.borrow().values().cloned().collect()
    }

    /// Whether every started runtime has finished loading or has failed to. A failure must not
    /// block startup, because a corrupt log can only be replicated again once the broker is
    /// serving.
    pub fn is_loaded(&self) -> bool {
        !self.runtimes.borrow().values().any(|runtime| runtime.is_first_load())
    }

    /// Whether this shard leads a partition of the internal topic that it cannot read.
    pub fn has_unreadable_partition(&self) -> bool {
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
    pub fn topics_deleted(&self, topics: &[(Arc<str>, TopicId)]) {
        for runtime in self.all_runtimes() {
            runtime.topics_deleted(topics);
        }
    }

    /// Fails all pending requests and stops every runtime.
    pub fn close(&self) {
        for runtime in self.runtimes.take().into_values() {
            runtime.close();
        }
    }

    /// The partitions that this shard coordinates.
    pub fn partitions(&self) -> Vec<PartitionId> {
        self.runtimes.borrow().keys().copied().collect()
    }

    /// Applies `read` to the state of every runtime whose log is readable.
    ///
    /// # Errors
    ///
    /// Fails if a runtime is still loading.
    pub fn read_all<R>(&self, read: impl Fn(&S) -> R) -> Result<Vec<R>, Unavailable> {
        let runtimes = self.all_runtimes();
        let results = runtimes.iter().map(|runtime| runtime.read(|state| read(state)));
        results.filter(|results| !matches!(results, Err(Unavailable::NotCoordinator))).collect()
    }
}

/// Returns the `__consumer_offsets` partition that stores a group, or `None` if the topic does not
/// exist yet.
pub fn group_partition(state: &State, group: &str) -> Option<PartitionId> {
    partition_for(state, CONSUMER_OFFSETS, group)
}

/// The partition of an internal topic that stores `key`; `None` while there is no such topic.
pub fn partition_for(state: &State, topic: &str, key: &str) -> Option<PartitionId> {
    let topic = state.image.topic(topic)?;
    let count = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    let index = java_hash(key).checked_abs().unwrap_or(0) % count;
    Some(PartitionId { topic: topic.id, index })
}

/// Java's `String.hashCode`, which Kafka uses to assign groups to partitions. A group therefore
/// keeps its partition if the log moves between Kafka and Klamm.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Waits for a runtime's reply.
async fn committed<T>(
    pending: oneshot::Receiver<Result<T, Unavailable>>,
) -> Result<T, Unavailable> {
    pending.await.unwrap_or(Err(Unavailable::NotCoordinator))
}

/// Awaits `result` for at most `timeout`.
pub async fn with_timeout<T>(
    clock: &dyn Clock,
    timeout: Duration,
    result: impl Future<Output = Result<T, Unavailable>>,
) -> Result<T, Unavailable> {
    clock.timeout(timeout, result).await.unwrap_or(Err(Unavailable::TimedOut))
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
        // The expected values were printed by a JVM.
        assert_eq!(java_hash(""), 0);
        assert_eq!(java_hash("a"), 97);
        assert_eq!(java_hash("polygenelubricants"), i32::MIN);
    }
}
