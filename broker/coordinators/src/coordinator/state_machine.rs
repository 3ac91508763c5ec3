//! The interface between the coordinator runtime and a state machine.

use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use config::BrokerConfig;
use engine::ProducerEpoch;
use engine::Token;
use engine::log::LogConfig;
use engine::{Now, TopicId};
use wire::record::{NewRecord, Record};

/// The result of one call of the state machine: records to append as one batch, and the replies to
/// send once that batch is committed.
pub struct Effects<S: CoordinatorShard> {
    pub records: Vec<S::Record>,
    pub(crate) replies: Vec<(Token, S::Reply)>,
    /// The actions to start when the replies are sent.
    pub(crate) actions: Vec<S::Action>,
    /// The producer whose transaction the records belong to.
    pub producer: Option<ProducerEpoch>,
}

/// The state stored in one partition of an internal topic. Implementations do no I/O.
pub trait CoordinatorShard: Sized + 'static {
    type Request;
    type Reply;
    type Record;
    /// Work to start outside the state machine once a batch is committed, such as writing
    /// transaction markers.
    type Action;
    type ReplayError: std::fmt::Display;

    /// The internal topic.
    const TOPIC: &str;
    /// What is coordinated, as a singular noun for log messages.
    const NOUN: &str;

    /// The state of an empty log.
    fn empty(broker: &BrokerConfig, log: &LogConfig) -> Self;
    /// Converts a record for appending.
    fn encode(record: Self::Record, timestamp: i64) -> NewRecord;
    /// Applies one record while loading. `open_txn_producer_id` is set if the record's transaction
    /// is still open. Aborted records and markers are not replayed.
    fn replay(
        &mut self,
        record: &Record<'_>,
        open_txn_producer_id: Option<i64>,
    ) -> Result<(), Self::ReplayError>;
    /// Provides the current metadata, before loading completes and before each request, read and timer.
    fn on_metadata(&mut self, _state: &Arc<State>) {}

    /// The whole log has been replayed and is committed.
    fn on_loaded(&mut self, now: Now) -> Effects<Self>;
    /// Handles a request. Its reply may be part of the effects of a later call.
    fn on_request(&mut self, token: Token, request: Self::Request, now: Now) -> Effects<Self>;
    /// The oldest uncommitted batch has been committed.
    fn on_committed(&mut self);
    /// When [`Self::on_tick`] is next due, in monotonic time.
    fn deadline(&self) -> Option<Duration>;
    /// Runs the timers that are due.
    fn on_tick(&mut self, now: Now) -> Effects<Self>;
    /// The log accepts writes again. The `pause` must not count towards any timeout.
    fn on_resumed(&mut self, pause: Duration, now: Now);
    /// Removes state about deleted topics. Called again while it returns `true`.
    fn on_topics_deleted(&mut self, topics: &[(Arc<str>, TopicId)]) -> (Effects<Self>, bool);
    /// How often [`Self::remove_expired`] runs.
    fn expiry_interval(broker: &BrokerConfig) -> Duration;
    /// Removes expired state. Called again while it returns `true`.
    fn remove_expired(&mut self, now: Now) -> (Effects<Self>, bool);
    /// The bytes to charge to the coordinator's memory budget.
    fn memory_bytes(&self) -> usize;
    /// The bytes to charge to the separate budget for state that outlives its clients.
    fn retained_bytes(&self) -> usize {
        0
    }
    /// Takes the actions of the last call that are not part of its [`Effects`].
    fn take_actions(&mut self) -> Vec<Self::Action> {
        Vec::new()
    }
    /// Provides the usage of the budget for [`Self::retained_bytes`] before each request.
    fn on_retained_memory(&mut self, _used: usize, _limit: usize) {}
}
