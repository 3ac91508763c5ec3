//! Holds produced batches until their records are validated, without reordering those that a connection sends to a
//! partition.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use engine::TopicId;
use engine::log::admit::{Origin, needs_codec};
use engine::log::{LogConfig, producers};
use engine::metadata::Resource;
use storage::AppendError;
use tokio::sync::{Mutex, oneshot};
use wire::record::{Batch, Header};
use world::tasks::{Turns, spawn_local};

use super::Shard;
use super::decompression::{Decompressor, TurnBudget};
use super::transactions::{self, Writer};
use crate::ids::PartitionId;
use crate::log_config::log_config;
use crate::memory::{Allowance, Held, request_budget};
use crate::node::Node;
use crate::partition::{Acks, AppendOutcome, Refused};
use crate::registry::{Policy, Registry, Verdict};

/// The bytes that may wait for schema validation on one shard. Further batches get a retriable error.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// Charged for each waiting batch, in addition to its data.
const BATCH_OVERHEAD: usize = 1024;

/// A client's batch.
pub(crate) struct Produced {
    pub(crate) id: PartitionId,
    /// Set for a transactional batch.
    pub(crate) writer: Option<Writer>,
    pub(crate) batch: BytesMut,
    pub(crate) acks: Acks,
}

/// A batch in a queue.
struct Waiting {
    produced: Produced,
    /// Set once the batch has passed schema validation, and is too large to check on the shard.
    origin: Option<Origin>,
    reply: oneshot::Sender<AppendOutcome>,
    _held: Held,
}

/// The batches of one connection that wait for validation.
#[derive(Default)]
pub(crate) struct ProduceQueues {
    queues: RefCell<BTreeMap<PartitionId, VecDeque<Waiting>>>,
    budget: TurnBudget,
    /// Held by the queue that decompresses.
    turn: Mutex<()>,
}

/// What a topic requires of its batches.
struct Rules {
    log: Arc<LogConfig>,
    schemas: Option<(Arc<Registry>, Arc<Policy>)>,
}

/// The result of validating a batch on its shard.
enum Progress {
    Done(Verdict),
    NeedsSchemas,
    NeedsPool(Origin),
}

/// Validates the batches that arrive on one shard's connections.
pub(crate) struct Validation {
    node: Arc<Node>,
    /// `None` while the schema registry is off.
    pub(crate) registry: Option<Arc<Registry>>,
    decompressor: Arc<Decompressor>,
    /// With the metadata version that they were read from.
    rules: RefCell<(u64, BTreeMap<TopicId, Rc<Rules>>)>,
    schema_memory: Allowance,
    /// For the other batches. Their requests hold memory too, so this fills only after requests have timed out.
    other_memory: Allowance,
}

impl Validation {
    pub(super) fn new(
        node: Arc<Node>,
        registry: Option<Arc<Registry>>,
        decompressor: Arc<Decompressor>,
    ) -> Self {
        let requests = request_budget(&node.state().settings.broker, &*node.world.disk);
        Self {
            node,
            registry,
            decompressor,
            rules: RefCell::default(),
            schema_memory: Allowance::new(WAITING_BYTES_MAX),
            other_memory: Allowance::new(
                requests.saturating_add(requests / 4).max(WAITING_BYTES_MAX),
            ),
        }
    }

    fn append(
        &self,
        shard: &Rc<Shard>,
        connection: &Rc<ProduceQueues>,
        mut produced: Produced,
    ) -> oneshot::Receiver<AppendOutcome> {
        let id = produced.id;
        let (rules, mut origin) = (self.rules(id), None);
        let is_first = !connection.queues.borrow().contains_key(&id);
        let is_free = || rules.schemas.is_none() && !needs_codec(&produced.batch, &rules.log);
        if is_first && (!connection.budget.is_spent() || is_free()) {
            match self.validate_now(&rules, &mut produced.batch, &connection.budget) {
                Progress::Done(verdict) => return produced.execute(shard, verdict),
                Progress::NeedsSchemas => {}
                Progress::NeedsPool(it) => origin = Some(it),
            }
        }
        let memory = if rules.schemas.is_some() { &self.schema_memory } else { &self.other_memory };
        // A partition without a queue has a higher limit, so that slow ones cannot starve it.
        if memory.used() / if is_first { 2 } else { 1 } >= memory.total() {
            return produced
                .execute(shard, Verdict::Retry("too many batches are waiting".to_owned()));
        }
        let (mut held, (reply, receiver)) = (memory.hold(0), oneshot::channel());
        held.keep(BATCH_OVERHEAD + produced.batch.len());
        let waiting = Waiting { produced, origin, reply, _held: held };
        connection.queues.borrow_mut().entry(id).or_default().push_back(waiting);
        if is_first {
            spawn_local(drain(Rc::clone(shard), Rc::clone(connection), id));
        }
        receiver
    }

    fn validate_now(&self, rules: &Rules, batch: &mut BytesMut, budget: &TurnBudget) -> Progress {
        let mut origin = Origin::Client;
        if let Some((registry, policy)) = &rules.schemas {
            let (verdict, work) = registry.validate_now(policy, batch);
            budget.charge(work);
            match verdict {
                Some(Verdict::Append(it)) => origin = it,
                Some(verdict) => return Progress::Done(verdict),
                None => return Progress::NeedsSchemas,
            }
        }
        let verdict = self.decompressor.check_now(batch, origin, &rules.log, budget);
        verdict.map_or(Progress::NeedsPool(origin), Progress::Done)
    }

    async fn validate(
        &self,
        connection: &ProduceQueues,
        rules: &Rules,
        mut batch: BytesMut,
        origin: Option<Origin>,
    ) -> (BytesMut, Verdict) {
        let mut turn = connection.turn.lock().await;
        connection.budget.renew().await;
        // A steady producer can keep the queue alive after the reason for it is gone.
        let progress = origin.map_or_else(
            || self.validate_now(rules, &mut batch, &connection.budget),
            Progress::NeedsPool,
        );
        let origin = match (progress, &rules.schemas) {
            (Progress::Done(verdict), _) => return (batch, verdict),
            (Progress::NeedsPool(origin), _) => origin,
            (Progress::NeedsSchemas, None) => unreachable!("the topic has no schema rules"),
            (Progress::NeedsSchemas, Some((registry, policy))) => {
                // The registry schedules this work itself, and may have to wait for another broker.
                drop(turn);
                let verdict;
                (batch, verdict) = registry.validate(policy, batch).await;
                match verdict {
                    Verdict::Append(origin) if needs_codec(&batch, &rules.log) => {
                        turn = connection.turn.lock().await;
                        origin
                    }
                    verdict => return (batch, verdict),
                }
            }
        };
        let checked = self.decompressor.check(batch, origin, &rules.log).await;
        drop(turn);
        checked
    }

    fn rules(&self, id: PartitionId) -> Rc<Rules> {
        let (state, mut cache) = (self.node.state(), self.rules.borrow_mut());
        if cache.0 != state.version {
            *cache = (state.version, BTreeMap::new());
        }
        let read = || {
            // The log rejects the batch of a topic that was just deleted.
            let name = state.image.topic_by_id(id.topic).map(|it| &it.name);
            let overrides = name.map(|it| state.image.config(&Resource::Topic(Arc::clone(it))));
            let config = state.settings.topic_as_known(&overrides.unwrap_or_default());
            let schemas = self.registry.as_ref().and_then(|registry| {
                Some((Arc::clone(registry), Arc::new(Policy::of(&state, name?)?)))
            });
            Rc::new(Rules {
                log: Arc::new(log_config(&config, &state.settings.broker, id)),
                schemas,
            })
        };
        Rc::clone(cache.1.entry(id.topic).or_insert_with(read))
    }
}

/// Validates and appends the batches of one queue, until it is empty.
async fn drain(shard: Rc<Shard>, connection: Rc<ProduceQueues>, id: PartitionId) {
    let mut turns = Turns::after_each(16);
    let next = || connection.queues.borrow_mut().get_mut(&id)?.pop_front();
    while let Some(Waiting { mut produced, origin, reply, _held }) = next() {
        let rules = shard.validation.rules(id);
        let checked = shard.validation.validate(&connection, &rules, produced.batch, origin).await;
        produced.batch = checked.0;
        let outcome = produced.execute(&shard, checked.1);
        spawn_local(async move {
            if let Ok(outcome) = outcome.await {
                let _ = reply.send(outcome);
            }
        });
        turns.step().await;
    }
    connection.queues.borrow_mut().remove(&id);
}

impl Produced {
    /// Validates and appends a batch that belongs to no connection.
    pub(crate) fn submit(self, shard: &Rc<Shard>) -> oneshot::Receiver<AppendOutcome> {
        self.submit_in_order(shard, &Rc::default())
    }

    /// Validates the batch, and appends it after the connection's earlier batches for its partition.
    pub(crate) fn submit_in_order(
        self,
        shard: &Rc<Shard>,
        connection: &Rc<ProduceQueues>,
    ) -> oneshot::Receiver<AppendOutcome> {
        shard.validation.append(shard, connection, self)
    }

    fn append_as(self, shard: &Rc<Shard>, origin: Origin) -> oneshot::Receiver<AppendOutcome> {
        match self.writer {
            Some(writer) => {
                transactions::append(shard, self.id, writer, self.batch, origin, self.acks)
            }
            None => shard.replicas.route_append(self.id, self.batch, origin, self.acks),
        }
    }

    fn execute(self, shard: &Rc<Shard>, verdict: Verdict) -> oneshot::Receiver<AppendOutcome> {
        let error = match verdict {
            Verdict::Append(origin) => return self.append_as(shard, origin),
            Verdict::Reject(error) => AppendError::Refused(error).into(),
            Verdict::Retry(reason) => Refused::Unvalidated(reason),
        };
        let ((sender, receiver), owner) = (oneshot::channel(), self.id.shard(shard.router.len()));
        if owner == shard.replicas.index {
            self.refuse(shard, error, sender);
        } else {
            shard
                .router
                .shard(owner)
                .send(Box::new(move |shard| self.refuse(shard, error, sender)));
        }
        receiver
    }

    /// The retry of a stored batch must succeed even if the schemas have changed since, and only the leader knows
    /// whether this is one.
    fn refuse(self, owner: &Shard, error: Refused, reply: oneshot::Sender<AppendOutcome>) {
        let (Self { id, batch, acks, .. }, replicas) = (self, &owner.replicas);
        let error = replicas.takes_batches(id, Origin::Client, acks).err().unwrap_or(error);
        if let Ok(header) = Header::parse(&batch) {
            let known = replicas.partition(id).map(|it| it.borrow().log.producers().check(&header));
            if matches!(known, Ok(Ok(producers::Verdict::Duplicate(_))))
                && Batch::parse(&batch).is_ok_and(|it| it.verify().is_ok())
            {
                // A duplicate is not stored, so its records need no check.
                return replicas.append(id, batch, Origin::ValidatedClient, acks, reply);
            }
            if !matches!(error, Refused::Append(AppendError::Refused(_))) {
                replicas.refused(id, &header);
            }
        }
        let _ = reply.send(Err(error));
    }
}
