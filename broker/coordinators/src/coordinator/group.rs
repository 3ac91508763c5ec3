//! The group coordinator: connects the engine's [`Groups`] to the runtime.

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
use config::BrokerConfig;
use engine::ProducerEpoch;
use engine::Token;
use engine::group::{CommitReply, CommitRequest, OffsetSelection, ShareStep, TypedRequest};
use engine::group::{
    EncodedRecord, GroupConfig, GroupProgress, Groups, RecordError, Reply, Request, RetainedMemory,
};
use engine::log::LogConfig;
use engine::metadata::CONSUMER_OFFSETS;
use engine::share::PartitionKey;
use engine::share::ShareError;
use engine::{Now, TopicId};
use futures_util::future::BoxFuture;
use wire::ErrorCode;
use wire::record::{HEADER_LEN, NewRecord, Record};

use super::state_machine::{CoordinatorShard, Effects};
use super::{Coordinator, Unavailable, committed, with_timeout};

impl From<engine::group::Effects> for Effects<Groups> {
    fn from(effects: engine::group::Effects) -> Self {
        Self {
            records: effects.records,
            replies: effects.replies,
            actions: Vec::new(),
            producer: None,
        }
    }
}

impl CoordinatorShard for Groups {
    type Request = Request;
    type Reply = Reply;
    type Record = EncodedRecord;
    /// A share group, and the number of pending dead letters that a deletion has discarded.
    type Action = (Arc<str>, u64);
    type ReplayError = RecordError;

    const TOPIC: &str = CONSUMER_OFFSETS;
    const NOUN: &str = "group";

    fn empty(broker: &BrokerConfig, log: &LogConfig) -> Self {
        Self::new(group_config(broker, log))
    }

    fn encode(record: EncodedRecord, timestamp: i64) -> NewRecord {
        record.into_record(timestamp)
    }

    fn replay(&mut self, record: &Record<'_>, pending: Option<i64>) -> Result<(), RecordError> {
        EncodedRecord::from_record(record).map_or(Ok(()), |encoded| match pending {
            Some(producer_id) => self.apply_pending(producer_id, &encoded),
            None => self.apply(&encoded),
        })
    }

    fn on_metadata(&mut self, state: &Arc<State>) {
        self.set_cluster(Arc::<State>::clone(state));
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        self.finish_loading(now).into()
    }

    fn on_request(&mut self, token: Token, request: Request, now: Now) -> Effects<Self> {
        self.step(token, request, now).into()
    }

    fn take_actions(&mut self) -> Vec<Self::Action> {
        self.take_discarded_dead_letters()
    }

    fn on_committed(&mut self) {
        self.mark_committed();
    }

    fn deadline(&self) -> Option<Duration> {
        self.next_deadline()
    }

    fn on_tick(&mut self, now: Now) -> Effects<Self> {
        self.tick(now).into()
    }

    fn on_resumed(&mut self, pause: Duration, now: Now) {
        self.extend_deadlines(pause, now);
    }

    fn on_topics_deleted(&mut self, topics: &[(Arc<str>, TopicId)]) -> (Effects<Self>, bool) {
        let (effects, more) = self.remove_deleted_topics(topics);
        (effects.into(), more)
    }

    fn expiry_interval(broker: &BrokerConfig) -> Duration {
        Duration::from_millis(broker.offsets_retention_check_interval_ms.unsigned_abs().max(1))
    }

    fn remove_expired(&mut self, now: Now) -> (Effects<Self>, bool) {
        let (effects, more) = self.expire(now);
        (effects.into(), more)
    }

    fn memory_bytes(&self) -> usize {
        self.member_bytes()
    }

    fn retained_bytes(&self) -> usize {
        Self::retained_bytes(self)
    }

    fn on_retained_memory(&mut self, used: usize, limit: usize) {
        self.set_retained_memory(RetainedMemory { used, limit });
    }
}

/// How long a share group's write may take to be replicated before its sender gets a retriable
/// error.
pub const SHARE_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The group coordinators of one shard.
pub type GroupCoordinator = Coordinator<Groups>;

impl GroupCoordinator {
    /// Creates the group coordinators of a shard. `offset_memory` is the budget for state that
    /// outlives its clients.
    pub fn for_groups(
        replicas: &Rc<ReplicaManager>,
        tiers: Arc<TieredStorage>,
        router: Router<Self>,
        memory: MemoryBudget,
        offset_memory: MemoryBudget,
    ) -> Rc<Self> {
        let counters = Rc::clone(replicas);
        let on_discarded = move |_, (group, count): (Arc<str>, u64)| {
            counters.counters().share.discarded.add(count);
            tracing::warn!(
                ?group,
                count,
                "discarded pending dead letters of deleted share group offsets"
            );
        };
        let coordinator = Self::new(Rc::clone(replicas), tiers, router, memory, on_discarded);
        Rc::new(Self { retained_memory: offset_memory, ..coordinator })
    }

    /// Sends a request to the group's coordinator on this broker. The reply comes once its records
    /// are committed.
    pub async fn request<R: TypedRequest>(
        self: &Rc<Self>,
        group: &str,
        request: R,
    ) -> Result<R::Reply, Unavailable> {
        self.submit(group, request.into_request()).await.map(R::unwrap_reply)
    }

    /// Waits until none of these offsets has an uncommitted write (KIP-447).
    pub async fn wait_until_stable(
        self: &Rc<Self>,
        group: &Arc<str>,
        offsets: &OffsetSelection,
    ) -> Result<(), Unavailable> {
        let (id, offsets) = (Arc::clone(group), offsets.clone());
        let pending = self.on_runtime(group, move |runtime| {
            runtime.wait_until_stable(|groups| groups.is_stable(&id, &offsets))
        });
        committed(pending.await?).await
    }

    /// Starts a verified transactional offset commit on a partition of this shard. The future waits
    /// for replication.
    pub(crate) fn commit_in_transaction(
        &self,
        id: PartitionId,
        producer: ProducerEpoch,
        request: &CommitRequest,
    ) -> Result<BoxFuture<'static, Result<CommitReply, Unavailable>>, Unavailable> {
        let pending = self.runtime(id)?.step(|groups, token, now| {
            let effects = groups.commit_in_transaction(token, producer.id, request, now);
            Effects { producer: Some(producer), ..effects.into() }
        })?;
        Ok(Box::pin(async { committed(pending).await.map(CommitRequest::unwrap_reply) }))
    }

    /// Runs an operation on a share group of this broker, and waits until its result is committed.
    pub async fn share_step<T: Send + 'static>(
        self: &Rc<Self>,
        group: &str,
        operation: impl FnOnce(&mut ShareStep<'_>) -> Result<T, ShareError> + Send + 'static,
    ) -> Result<T, ShareError> {
        // Share groups do not expire, so stop their growth when only a quarter of the memory budget
        // is free. That leaves room for other groups.
        let (id, may_grow) = (Arc::from(group), self.memory.free() > self.memory.total() / 4);
        let result = async {
            let started = self.on_runtime(group, move |runtime| {
                let mut result = Err(ErrorCode::NotCoordinator.into());
                let pending = runtime.step(|groups, token, now| {
                    let effects;
                    (result, effects) = groups.share_step(token, &id, now, |step| {
                        step.may_grow = may_grow;
                        operation(step)
                    });
                    effects.into()
                })?;
                Ok((result, pending))
            });
            let (result, pending) = started.await?;
            committed(pending).await.map(|_| result)
        };
        let clock = &*self.replicas.node.world.clock;
        with_timeout(clock, SHARE_WRITE_TIMEOUT, result).await.map_err(|error| error.code())?
    }

    /// Returns the share partitions that need their leader even without members, for the groups in
    /// one `__consumer_offsets` partition.
    pub(crate) fn unattended(&self, id: PartitionId) -> Vec<(Arc<str>, PartitionKey)> {
        let runtime = self.runtimes.borrow().get(&id).cloned();
        runtime
            .and_then(|it| it.read(|groups| groups.unattended_share_partitions()).ok())
            .unwrap_or_default()
    }

    /// Returns the committed offsets of the groups in one `__consumer_offsets` partition. Returns
    /// none while that partition is loading.
    pub fn progress(&self, id: PartitionId) -> Vec<GroupProgress> {
        let runtime = self.runtimes.borrow().get(&id).cloned();
        runtime
            .and_then(|runtime| runtime.read(|groups| groups.progress()).ok())
            .unwrap_or_default()
    }
}

fn group_config(broker: &BrokerConfig, log: &LogConfig) -> GroupConfig {
    let millis = |value: i32| Duration::from_millis(u64::from(value.unsigned_abs()));
    let minutes = u64::from(broker.offsets_retention_minutes.unsigned_abs());
    // A batch must also fit into a segment.
    let batch_bytes = log.max_message_bytes.min(log.segment_bytes) as usize;
    GroupConfig {
        min_session_timeout: millis(broker.group_min_session_timeout_ms),
        max_session_timeout: millis(broker.group_max_session_timeout_ms),
        initial_rebalance_delay: millis(broker.group_initial_rebalance_delay_ms),
        max_size: usize::try_from(broker.group_max_size).unwrap_or(usize::MAX),
        offset_metadata_max_bytes: usize::try_from(broker.offset_metadata_max_bytes).unwrap_or(0),
        offsets_retention: Duration::from_secs(minutes * 60),
        max_batch_bytes: batch_bytes.saturating_sub(HEADER_LEN),
        ..GroupConfig::default()
    }
}
