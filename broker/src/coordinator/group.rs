//! The group coordinator: connects the engine's [`Groups`] to the runtime.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use config::BrokerConfig;
use engine::group::{
    EncodedRecord, GroupConfig, Groups, Progress, RecordError, Reply, Request, RetainedMemory,
    Token,
};
use engine::log::LogConfig;
use engine::metadata::CONSUMER_OFFSETS;
use engine::share::PartitionKey;
use engine::{Now, TopicId};
use wire::record::{HEADER_LEN, NewRecord, Record};

use super::Coordinator;
use super::state_machine::{CoordinatorShard, Effects};
use crate::ids::PartitionId;
use crate::metadata::State;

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
    type Action = Infallible;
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
        EncodedRecord::read(record).map_or(Ok(()), |encoded| match pending {
            Some(producer_id) => self.apply_pending(producer_id, &encoded),
            None => self.apply(&encoded),
        })
    }

    fn on_metadata(&mut self, state: &Arc<State>) {
        self.set_cluster(Arc::<State>::clone(state));
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        self.loaded(now).into()
    }

    fn on_request(&mut self, token: Token, request: Request, now: Now) -> Effects<Self> {
        self.step(token, request, now).into()
    }

    fn take_discarded(&mut self) -> Vec<(Arc<str>, u64)> {
        self.take_discarded_dead_letters()
    }

    fn on_committed(&mut self) {
        self.committed();
    }

    fn deadline(&self) -> Option<Duration> {
        self.next_deadline()
    }

    fn on_tick(&mut self, now: Now) -> Effects<Self> {
        self.tick(now).into()
    }

    fn on_resumed(&mut self, pause: Duration, now: Now) {
        self.put_off(pause, now);
    }

    fn on_topics_deleted(&mut self, topics: &[(Arc<str>, TopicId)]) -> (Effects<Self>, bool) {
        let (effects, more) = self.topics_deleted(topics);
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

impl Coordinator<Groups> {
    /// The share partitions with pending dead letters, of the groups in one partition. Empty while it is loading.
    pub(crate) fn archiving(&self, of: PartitionId) -> Vec<(Arc<str>, PartitionKey)> {
        let runtime = self.runtimes.borrow().get(&of).cloned();
        runtime
            .and_then(|it| it.look(|groups| groups.archiving_share_partitions()).ok())
            .unwrap_or_default()
    }

    /// The committed offsets of the groups in one partition. Empty while it is loading.
    pub(crate) fn progress(&self, of: PartitionId) -> Vec<Progress> {
        let runtime = self.runtimes.borrow().get(&of).cloned();
        runtime
            .and_then(|runtime| runtime.look(|groups| groups.progress()).ok())
            .unwrap_or_default()
    }
}

fn group_config(broker: &BrokerConfig, log: &LogConfig) -> GroupConfig {
    let millis = |value: i32| Duration::from_millis(u64::from(value.unsigned_abs()));
    let minutes = u64::from(broker.offsets_retention_minutes.unsigned_abs());
    // No log takes a batch that is larger than a segment.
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
