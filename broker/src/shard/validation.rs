//! Holds produced batches until their records are validated, without reordering those of one partition.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use engine::TopicId;
use engine::log::admit::Origin;
use engine::log::producers;
use storage::AppendError;
use tokio::sync::oneshot;
use wire::record::Header;
use world::tasks::{Turns, spawn_local};

use super::Shard;
use super::transactions::{self, Writer};
use crate::ids::PartitionId;
use crate::memory::{Allowance, Held};
use crate::partition::{Acks, AppendOutcome, Refused};
use crate::registry::{Policy, Registry, Verdict};

/// The bytes that may wait on one shard. Further batches get a retriable error.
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

type Waiting = (Produced, oneshot::Sender<AppendOutcome>, Held);
type Policies = BTreeMap<TopicId, Option<Arc<Policy>>>;

/// Validates the batches that arrive on one shard's connections.
pub(crate) struct Validation {
    pub(crate) registry: Arc<Registry>,
    /// With the metadata version that they were read from.
    policies: RefCell<(u64, Policies)>,
    queues: RefCell<BTreeMap<PartitionId, VecDeque<Waiting>>>,
    memory: Allowance,
}

impl Validation {
    pub(super) fn new(registry: Arc<Registry>) -> Rc<Self> {
        Rc::new(Self {
            registry,
            policies: RefCell::default(),
            queues: RefCell::default(),
            memory: Allowance::new(WAITING_BYTES_MAX),
        })
    }

    /// Validates and appends a batch. A partition's batches are appended in call order.
    pub(crate) fn append(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        produced: Produced,
    ) -> oneshot::Receiver<AppendOutcome> {
        let id = produced.id;
        let is_first = !self.queues.borrow().contains_key(&id);
        if is_first {
            let verdict =
                self.policy(id.topic).map_or(Some(Verdict::Append(Origin::Client)), |it| {
                    self.registry.validate_now(&it, &produced.batch)
                });
            if let Some(verdict) = verdict {
                return produced.execute(shard, verdict);
            }
        }
        // A partition without a queue has a higher limit, so that slow ones cannot starve it.
        if self.memory.used() >= WAITING_BYTES_MAX * if is_first { 2 } else { 1 } {
            return produced
                .execute(shard, Verdict::Retry("too many batches are waiting".to_owned()));
        }
        let (mut held, (sender, receiver)) = (self.memory.hold(0), oneshot::channel());
        held.keep(BATCH_OVERHEAD + produced.batch.len());
        self.queues.borrow_mut().entry(id).or_default().push_back((produced, sender, held));
        if is_first {
            spawn_local(Rc::clone(self).drain(Rc::clone(shard), id));
        }
        receiver
    }

    async fn drain(self: Rc<Self>, shard: Rc<Shard>, id: PartitionId) {
        let mut turns = Turns::after_each(16);
        let next = || self.queues.borrow_mut().get_mut(&id)?.pop_front();
        while let Some((mut produced, reply, _held)) = next() {
            let mut verdict = Verdict::Append(Origin::Client);
            if let Some(policy) = self.policy(id.topic) {
                // A steady producer can keep the queue alive after the reason for it is gone.
                (produced.batch, verdict) =
                    match self.registry.validate_now(&policy, &produced.batch) {
                        Some(verdict) => (produced.batch, verdict),
                        None => self.registry.validate(&policy, produced.batch).await,
                    };
            }
            let outcome = produced.execute(&shard, verdict);
            spawn_local(async move {
                if let Ok(outcome) = outcome.await {
                    let _ = reply.send(outcome);
                }
            });
            turns.step().await;
        }
        self.queues.borrow_mut().remove(&id);
    }

    fn policy(&self, topic: TopicId) -> Option<Arc<Policy>> {
        let (state, mut policies) = (self.registry.node.state(), self.policies.borrow_mut());
        if policies.0 != state.version {
            *policies = (state.version, Policies::new());
        }
        let read = || Policy::of(&state, &state.image.topic_by_id(topic)?.name).map(Arc::new);
        policies.1.entry(topic).or_insert_with(read).clone()
    }
}

impl Produced {
    /// Validates the batch if its topic requires that, and appends it.
    pub(crate) fn submit(self, shard: &Rc<Shard>) -> oneshot::Receiver<AppendOutcome> {
        match &shard.validation {
            None => self.append(shard),
            Some(validation) => validation.append(shard, self),
        }
    }

    /// Appends it without schema validation.
    #[inline]
    pub(crate) fn append(self, shard: &Rc<Shard>) -> oneshot::Receiver<AppendOutcome> {
        self.append_as(shard, Origin::Client)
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
            if matches!(known, Ok(Ok(producers::Verdict::Duplicate(_)))) {
                return replicas.append(id, batch, Origin::Client, acks, reply);
            }
            if !matches!(error, Refused::Append(AppendError::Refused(_))) {
                replicas.refused(id, &header);
            }
        }
        let _ = reply.send(Err(error));
    }
}
