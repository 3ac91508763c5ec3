//! The transaction coordinator: connects the engine's [`Transactions`] to the runtime.

use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use config::BrokerConfig;
use engine::Token;
use engine::log::LogConfig;
use engine::metadata::TRANSACTION_STATE;
use engine::txn::{self, Markers, RecordError, Reply, Request, Transactions, TxnConfig};
use engine::{Now, TopicId};
use wire::record::{NewRecord, Record};

use super::state_machine::{CoordinatorShard, Effects};

impl From<txn::Effects> for Effects<Transactions> {
    fn from(effects: txn::Effects) -> Self {
        let txn::Effects { records, replies, markers, .. } = effects;
        Self { records, replies, actions: markers, producer: None }
    }
}

impl CoordinatorShard for Transactions {
    type Request = Request;
    type Reply = Reply;
    type Record = NewRecord;
    type Action = Markers;
    type ReplayError = RecordError;

    const TOPIC: &str = TRANSACTION_STATE;
    const NOUN: &str = "transaction";

    fn empty(broker: &BrokerConfig, _: &LogConfig) -> Self {
        Self::new(TxnConfig {
            max_timeout_ms: broker.transaction_max_timeout_ms,
            expiration_ms: broker.transactional_id_expiration_ms.into(),
        })
    }

    fn encode(record: NewRecord, timestamp: i64) -> NewRecord {
        NewRecord { timestamp, ..record }
    }

    fn replay(&mut self, record: &Record<'_>, _: Option<i64>) -> Result<(), RecordError> {
        self.apply(record)
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        self.finish_loading(now).into()
    }

    fn on_request(&mut self, token: Token, request: Request, now: Now) -> Effects<Self> {
        self.step(token, request, now).into()
    }

    fn on_committed(&mut self) {}

    fn deadline(&self) -> Option<Duration> {
        self.next_deadline()
    }

    fn on_tick(&mut self, now: Now) -> Effects<Self> {
        self.tick(now).into()
    }

    fn on_resumed(&mut self, pause: Duration, _: Now) {
        self.extend_timers(pause);
    }

    fn on_metadata(&mut self, state: &Arc<State>) {
        self.set_expiration_ms(state.settings.broker.transactional_id_expiration_ms.into());
        self.retire_producer_ids(state.image.producer_id_jump().from);
    }

    /// Deleted partitions are skipped when the markers are written.
    fn on_topics_deleted(&mut self, _: &[(Arc<str>, TopicId)]) -> (Effects<Self>, bool) {
        (txn::Effects::default().into(), false)
    }

    fn expiry_interval(broker: &BrokerConfig) -> Duration {
        Duration::from_millis(broker.transaction_expiry_interval_ms.unsigned_abs().into())
    }

    fn remove_expired(&mut self, now: Now) -> (Effects<Self>, bool) {
        let (effects, more) = self.expire(now);
        (effects.into(), more)
    }

    fn memory_bytes(&self) -> usize {
        self.estimated_bytes()
    }
}
