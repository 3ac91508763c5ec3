//! Validates produced batches and transactional offset commits before they are appended. The checks
//! run in order, on the shard that owns the partition (ADR 0034).
//!
//! ```text
//! submit ──► schemas ──► decompression ──► disk space ──► disk scheduler ──► transaction ──► append
//!               └──────────────┴──────────────────────────────────────────────────┴────────► reject
//! ```
//!
//! A write that passes every stage without waiting is appended at once. Otherwise it starts a
//! queue, and later writes from the same source (a connection, or a producer ID for offset commits)
//! to the same partition wait behind it. Other sources do not wait.

mod budget;
mod decompression;
mod validation;
mod write;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::memory::Share;
use broker_replicas::partition::AppendRejection;
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::Router;
use futures_util::FutureExt;
use wire::ErrorCode;
use world::tasks::{PeriodicYield, spawn_local};

use self::budget::{Budget, Reservation, Stage};
pub use self::decompression::Decompressor;
pub use self::validation::ConnectionWork;
use self::validation::{Progress, Validator};
pub use self::write::ProducedBatch;
use self::write::{Source, Write};
use crate::coordinator::GroupCoordinator;
use crate::registry::Registry;
use crate::transactions::TransactionManager;

/// A queue yields to the shard's other tasks after this many writes.
const WRITES_PER_TURN: u32 = 16;

type QueueKey = (PartitionId, Source);

/// The admission queues of one shard's partitions.
pub struct Admission {
    replicas: Rc<ReplicaManager>,
    groups: Rc<GroupCoordinator>,
    transactions: Rc<TransactionManager>,
    router: Router<Self>,
    validator: Validator,
    budget: Budget,
    /// The waiting writes by partition and source. A queue exists for as long as its task runs, so
    /// it may be empty.
    queues: RefCell<BTreeMap<QueueKey, VecDeque<(Write, Reservation)>>>,
}

impl Admission {
    pub fn new(
        replicas: &Rc<ReplicaManager>,
        groups: &Rc<GroupCoordinator>,
        transactions: &Rc<TransactionManager>,
        registry: Option<Arc<Registry>>,
        decompressor: Arc<Decompressor>,
        router: Router<Self>,
    ) -> Rc<Self> {
        let node = &replicas.node;
        Rc::new(Self {
            replicas: Rc::clone(replicas),
            groups: Rc::clone(groups),
            transactions: Rc::clone(transactions),
            router,
            validator: Validator::new(Arc::clone(node), registry, decompressor),
            budget: Budget::new(
                Share::Requests.bytes(&node.state().settings.broker, &*node.world.disk),
            ),
            queues: RefCell::default(),
        })
    }

    /// Passes a write to the shard that owns its partition. Writes from one source take effect in
    /// call order.
    fn submit(self: &Rc<Self>, id: PartitionId, write: Write) {
        self.replicas.send_to_owner(self, &self.router, id, move |owner| owner.admit(id, write));
    }

    fn admit(self: &Rc<Self>, id: PartitionId, mut write: Write) {
        let key = (id, write.source());
        let is_first = !self.queues.borrow().contains_key(&key);
        if is_first && let Some(result) = self.check_now(id, &mut write) {
            return self.finish(id, write, result);
        }
        if let Write::Batch(batch) = &mut write {
            batch.queued_at = self.replicas.now().tick;
        }
        let stage = self.stage(id, &write);
        let Some(reservation) = self.budget.reserve(stage, write.bytes(), is_first) else {
            let error = match stage {
                Stage::Transaction => {
                    AppendRejection::Unverified(ErrorCode::ConcurrentTransactions)
                }
                Stage::Schemas | Stage::Records => {
                    AppendRejection::Unvalidated("too many batches are waiting".to_owned())
                }
            };
            return self.finish(id, write, Err(error));
        };
        self.queues.borrow_mut().entry(key).or_default().push_back((write, reservation));
        if is_first {
            // Ends when the queue is empty.
            spawn_local(Rc::clone(self).drain(key));
        }
    }

    /// Runs the stages without waiting. Returns `None` if one of them has to wait.
    fn check_now(&self, id: PartitionId, write: &mut Write) -> Option<Result<(), AppendRejection>> {
        if let Write::Batch(batch) = write {
            let check =
                || self.validator.check_now(id, &mut batch.produced.batch, &batch.connection);
            match catch_unwind(AssertUnwindSafe(check)).unwrap_or_else(|_| Err(check_panicked())) {
                Ok(progress) => batch.progress = progress,
                Err(error) => return Some(Err(error)),
            }
            if !matches!(batch.progress, Progress::Valid(_))
                || self.replicas.must_wait_for_space(id)
                || self.replicas.must_wait_for_disk(id, batch.produced.batch.len())
            {
                return None;
            }
        }
        (!self.needs_verification(id, write)).then_some(Ok(()))
    }

    async fn check(&self, id: PartitionId, write: &mut Write) -> Result<(), AppendRejection> {
        if let Write::Batch(batch) = write {
            let first_expected = batch.produced.first_expected();
            let checked = self.validator.check(
                id,
                &mut batch.produced.batch,
                &batch.connection,
                batch.progress,
            );
            let Ok(origin) = AssertUnwindSafe(checked).catch_unwind().await else {
                // The batch may be gone, so its rejection cannot record the retry.
                if let Some(first) = first_expected {
                    self.replicas.expect_retry(id, &first);
                }
                return Err(check_panicked());
            };
            batch.progress = Progress::Valid(origin?);
            self.replicas.wait_for_space(id, batch.produced.batch.len(), batch.queued_at).await;
            self.replicas.wait_for_disk(id, batch.produced.batch.len()).await;
        }
        // Verify the transaction last, because the result could become stale during a later wait.
        match write.writer() {
            Some(writer) => self.transactions.verify(id, writer).await,
            None => Ok(()),
        }
    }

    fn needs_verification(&self, id: PartitionId, write: &Write) -> bool {
        write.writer().is_some_and(|writer| {
            !self.transactions.is_in_transaction(id, writer.producer).unwrap_or(false)
        })
    }

    /// The stage that a waiting write is charged to.
    fn stage(&self, id: PartitionId, write: &Write) -> Stage {
        let is_valid = match write {
            Write::Batch(batch) => matches!(batch.progress, Progress::Valid(_)),
            Write::Offsets(_) => true,
        };
        if matches!(write, Write::Batch(_)) && self.replicas.must_wait_for_space(id) {
            Stage::Records
        } else if !is_valid && self.validator.checks_schemas(id) {
            Stage::Schemas
        } else if matches!(write, Write::Offsets(_)) || self.needs_verification(id, write) {
            Stage::Transaction
        } else {
            Stage::Records
        }
    }

    /// Checks and executes the writes of one queue, until it is empty.
    async fn drain(self: Rc<Self>, key: QueueKey) {
        let mut turns = PeriodicYield::every(WRITES_PER_TURN);
        let next = || self.queues.borrow_mut().get_mut(&key)?.pop_front();
        while let Some((mut write, _reservation)) = next() {
            // The later writes would otherwise wait forever after a panic.
            let checked = AssertUnwindSafe(self.check(key.0, &mut write)).catch_unwind().await;
            self.finish(key.0, write, checked.unwrap_or_else(|_| Err(check_panicked())));
            // Remove an empty queue before yielding. Otherwise a new connection that reuses the
            // `Source` address could find the old connection's queue.
            if self.queues.borrow()[&key].is_empty() {
                break;
            }
            turns.step().await;
        }
        self.queues.borrow_mut().remove(&key);
    }
}

/// A panic in a check rejects only its batch.
fn check_panicked() -> AppendRejection {
    AppendRejection::Unvalidated("the check has panicked".to_owned())
}
