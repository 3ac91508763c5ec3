//! The transaction coordinator of one partition of `__transaction_state` (KIP-98, KIP-360,
//! KIP-890).
//!
//! ```text
//! Empty ─ Add ─► Ongoing ─ End, Init or timeout ─► Prepare* ─ markers written ─► Complete* ─ Add ─► Ongoing
//! ```
//!
//! A request that arrives while transaction markers are being written waits for them here. The
//! CompleteCommit or CompleteAbort record is written lazily: the next transaction's record
//! supersedes it, and if it is missing, a new coordinator only writes the markers again.

mod records;
mod request;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use wire::record::{NewRecord, Record};

use crate::Now;
use crate::ProducerEpoch;
use crate::Token;

pub use records::RecordError;
pub use request::{Markers, Operation, Reply, Request, TxnError};
pub use state::{State, Transaction};

/// How long requests wait for markers before they get `CONCURRENT_TRANSACTIONS`.
const MAX_MARKER_WAIT: Duration = Duration::from_millis(500);
/// How many requests may wait per transactional id.
const MAX_WAITING_REQUESTS: usize = 64;
/// How long writing a CompleteCommit or CompleteAbort record may be delayed.
const COMPLETION_DELAY: Duration = Duration::from_secs(1);
/// `tick` and `expire` stop adding records to their batch once it has this many bytes.
const BATCH_BYTES: usize = 256 << 10;

/// The coordinator's settings.
#[derive(Clone, Copy, Debug)]
pub struct TxnConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub expiration_ms: i64,
}

/// The result of a step. Replies and markers must wait until these and all earlier records are
/// committed.
#[derive(Debug, Default)]
#[must_use = "records must be appended, and replies and markers sent"]
pub struct Effects {
    /// The records to append as one batch.
    pub records: Vec<NewRecord>,
    /// The replies to send. Each token gets exactly one.
    pub replies: Vec<(Token, Reply)>,
    /// The markers to write. The caller sends [`Operation::Complete`] once each is written.
    pub markers: Vec<Markers>,
    bytes: usize,
}

impl Effects {
    fn log(&mut self, id: &str, transaction: Option<&Transaction>) {
        const RECORD_OVERHEAD: usize = 48;
        let record = records::encode(id, transaction);
        self.bytes += RECORD_OVERHEAD + id.len() + record.value.as_ref().map_or(0, Bytes::len);
        self.records.push(record);
    }

    fn write_markers(&mut self, id: &Arc<str>, transaction: &Transaction) {
        self.markers.push(Markers {
            id: Arc::clone(id),
            producer: transaction.producer,
            commit: transaction.state == State::PrepareCommit,
            is_bumped: transaction.is_bumped,
            partitions: transaction.partitions.clone(),
        });
    }
}

/// All transactional ids of one partition.
#[derive(Debug)]
pub struct Transactions {
    config: TxnConfig,
    by_id: BTreeMap<Arc<str>, Box<Transaction>>,
    /// At most one timer per id. Its meaning depends on the state: see [`Self::tick`].
    deadlines: BTreeMap<Arc<str>, Duration>,
    timers: BTreeSet<(Duration, Arc<str>)>,
    waiting: BTreeMap<Arc<str>, Vec<(Token, Request)>>,
    memory_bytes: usize,
    /// Producer ids below this one are replaced at their next initialization.
    retired_below: i64,
}

impl Transactions {
    /// Creates an empty coordinator. Call [`Self::apply`] for each record of the log, then
    /// [`Self::finish_loading`].
    pub fn new(config: TxnConfig) -> Self {
        Self {
            config,
            by_id: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            timers: BTreeSet::new(),
            waiting: BTreeMap::new(),
            memory_bytes: 0,
            retired_below: 0,
        }
    }

    /// Changes how long an unused transactional id is kept.
    pub fn set_expiration_ms(&mut self, expiration_ms: i64) {
        self.config.expiration_ms = expiration_ms;
    }

    /// Retires the producer ids below `id`, which mirrored topics may contain too.
    pub fn retire_producer_ids(&mut self, id: i64) {
        self.retired_below = id;
    }

    /// Replays a record.
    ///
    /// # Errors
    /// If the record cannot be decoded.
    pub fn apply(&mut self, record: &Record<'_>) -> Result<(), RecordError> {
        let (id, transaction) = records::decode(record)?;
        self.store(&id, transaction);
        Ok(())
    }

    /// Restarts the timeouts of open transactions, and resends the markers of those in
    /// PrepareCommit or PrepareAbort.
    pub fn finish_loading(&mut self, now: Now) -> Effects {
        let mut effects = Effects::default();
        let mut open = Vec::new();
        for (id, transaction) in &self.by_id {
            if transaction.state.is_prepared() {
                effects.write_markers(id, transaction);
            } else if transaction.state == State::Ongoing {
                open.push((Arc::clone(id), timeout_at(transaction, now)));
            }
        }
        for (id, at) in open {
            self.set_timer(&id, Some(at));
        }
        effects
    }

    /// Handles a request. Its reply is in these effects or in later ones.
    pub fn step(&mut self, token: Token, request: Request, now: Now) -> Effects {
        let mut effects = Effects::default();
        let id = Arc::clone(&request.id);
        let resumed = match request.operation {
            Operation::Complete => self.waiting.remove(&id).unwrap_or_default(),
            _ => Vec::new(),
        };
        let mut must_log = self.handle(token, request, now, &mut effects);
        for (token, request) in resumed {
            must_log |= self.handle(token, request, now, &mut effects);
        }
        if must_log {
            effects.log(&id, self.get(&id));
        }
        effects
    }

    /// Handles one request. Returns whether the transactional id's state must be written to the
    /// log.
    fn handle(&mut self, token: Token, request: Request, now: Now, effects: &mut Effects) -> bool {
        let id = Arc::clone(&request.id);
        let mut next = self.get(&id).cloned();
        let reply = self.decide(&mut next, &request, now);
        let changed = next.filter(|next| self.get(&id) != Some(next));
        let must_log = changed.is_some() && !matches!(request.operation, Operation::Complete);
        if let Some(next) = changed {
            self.transition(&id, next, now, effects);
        }
        let waiting = self.waiting.get(&id).map_or(0, Vec::len);
        if reply == Err(TxnError::Concurrent) && waiting < MAX_WAITING_REQUESTS {
            if waiting == 0 {
                self.set_timer(&id, Some(now.after(MAX_MARKER_WAIT)));
            }
            self.waiting.entry(id).or_default().push((token, request));
        } else {
            effects.replies.push((token, reply));
        }
        must_log
    }

    fn decide(&self, next: &mut Option<Transaction>, request: &Request, now: Now) -> Reply {
        if request.id.is_empty() || i16::try_from(request.id.len()).is_err() {
            return Err(TxnError::InvalidId);
        }
        let spare = request.spare_producer_id;
        match (&request.operation, next.as_mut()) {
            (Operation::Init { timeout_ms, .. }, _)
                if !(1..=self.config.max_timeout_ms).contains(timeout_ms) =>
            {
                Err(TxnError::InvalidTimeout)
            }
            (Operation::Init { .. }, None) if !request.may_grow => Err(TxnError::OutOfMemory),
            (&Operation::Init { timeout_ms, expected }, None) => {
                let id = spare.ok_or(TxnError::NeedsProducerId)?;
                let new = Transaction::new(ProducerEpoch { id, epoch: 0 }, timeout_ms);
                Ok(next.insert(Transaction { previous: expected, ..new }).producer)
            }
            (_, None) => Err(TxnError::UnknownProducer),
            (&Operation::Init { timeout_ms, expected }, Some(next)) => {
                next.init(timeout_ms, expected, spare, next.producer.id < self.retired_below)
            }
            (Operation::Add(producer, partitions), Some(next)) => {
                next.add(*producer, partitions, request.may_grow, now.wall_ms)
            }
            (Operation::Verify(producer, partition), Some(next)) => {
                next.verify(*producer, partition)
            }
            (&Operation::End { producer, commit, bump }, Some(next)) => {
                next.end(producer, commit, bump, spare)
            }
            (Operation::Complete, Some(next)) => next.complete(),
        }
    }

    /// Stores a changed state, and starts the timer or the markers of a new phase.
    fn transition(
        &mut self,
        id: &Arc<str>,
        mut next: Transaction,
        now: Now,
        effects: &mut Effects,
    ) {
        if self.get(id).is_none_or(|previous| previous.state != next.state) {
            let deadline = match next.state {
                State::Ongoing => Some(timeout_at(&next, now)),
                State::CompleteCommit | State::CompleteAbort => Some(now.after(COMPLETION_DELAY)),
                State::Empty | State::PrepareCommit | State::PrepareAbort => None,
            };
            self.set_timer(id, deadline);
            if next.state.is_prepared() {
                effects.write_markers(id, &next);
            }
        }
        next.updated_ms = now.wall_ms;
        self.store(id, Some(next));
    }

    /// When [`Self::tick`] is next due, in monotonic time.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Aborts transactions that timed out, answers requests that waited too long, and logs
    /// completions.
    pub fn tick(&mut self, now: Now) -> Effects {
        let mut effects = Effects::default();
        while effects.bytes < BATCH_BYTES
            && let Some((_, id)) = self.timers.first().filter(|(at, _)| *at <= now.tick).cloned()
        {
            self.set_timer(&id, None);
            let mut transaction = self.get(&id).expect("a timer is removed with its id").clone();
            if transaction.state.is_prepared() {
                let waiting = self.waiting.remove(&id).into_iter().flatten();
                effects
                    .replies
                    .extend(waiting.map(|(token, _)| (token, Err(TxnError::Concurrent))));
                continue;
            }
            if transaction.state == State::Ongoing {
                transaction.fence(Some(transaction.producer));
                self.transition(&id, transaction, now, &mut effects);
            }
            effects.log(&id, self.get(&id));
        }
        effects
    }

    /// Extends all timers, because producers could not end their transactions during `pause`.
    pub fn extend_timers(&mut self, pause: Duration) {
        self.deadlines.values_mut().for_each(|at| *at = at.saturating_add(pause));
        self.timers = self.deadlines.iter().map(|(id, at)| (*at, Arc::clone(id))).collect();
    }

    /// Removes unused transactional ids. Returns `true` if there are more to remove.
    pub fn expire(&mut self, now: Now) -> (Effects, bool) {
        let mut effects = Effects::default();
        let expired = self.iter().filter(|(_, it)| {
            it.state != State::Ongoing
                && !it.state.is_prepared()
                && now.wall_ms.saturating_sub(it.updated_ms) >= self.config.expiration_ms
        });
        for id in expired.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            if effects.bytes >= BATCH_BYTES {
                return (effects, true);
            }
            self.set_timer(&id, None);
            self.store(&id, None);
            effects.log(&id, None);
        }
        (effects, false)
    }

    /// The state of one transactional id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.by_id.get(id).map(AsRef::as_ref)
    }

    /// All transactional ids, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.by_id.iter().map(|(id, transaction)| (id, &**transaction))
    }

    /// An estimate of the memory that the state uses.
    pub fn estimated_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn store(&mut self, id: &Arc<str>, transaction: Option<Transaction>) {
        const MAP_OVERHEAD: usize = 96;
        let bytes = |it: &Transaction| {
            MAP_OVERHEAD + id.len() + size_of::<Transaction>() + size_of_val(&*it.partitions)
        };
        self.memory_bytes += transaction.as_ref().map_or(0, bytes);
        let previous = match transaction {
            Some(transaction) => self.by_id.insert(Arc::clone(id), Box::new(transaction)),
            None => self.by_id.remove(id),
        };
        self.memory_bytes -= previous.as_deref().map_or(0, bytes);
    }

    fn set_timer(&mut self, id: &Arc<str>, at: Option<Duration>) {
        if let Some(previous) = self.deadlines.remove(id) {
            self.timers.remove(&(previous, Arc::clone(id)));
        }
        if let Some(at) = at {
            self.deadlines.insert(Arc::clone(id), at);
            self.timers.insert((at, Arc::clone(id)));
        }
    }
}

/// When an open transaction times out. A start time in the future does not extend the timeout.
fn timeout_at(transaction: &Transaction, now: Now) -> Duration {
    let age_ms = now.wall_ms.saturating_sub(transaction.started_ms).max(0);
    let remaining_ms = i64::from(transaction.timeout_ms).saturating_sub(age_ms).max(0);
    now.after(Duration::from_millis(remaining_ms.unsigned_abs()))
}
