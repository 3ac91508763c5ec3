//! Produced batches and transactional offset commits in the admission queues, and how each is
//! appended or rejected.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_replicas::partition::{Acks, AppendOutcome, AppendRejection};
use bytes::BytesMut;
use engine::group::{CommitReply, CommitRequest};
use engine::log::admit::Origin;
use engine::log::producers::SequenceCheck;
use futures_util::future::BoxFuture;
use storage::AppendError;
use tokio::sync::oneshot;
use wire::ErrorCode;
use wire::record::{Batch, Header};

use super::validation::Progress;
use super::{Admission, ConnectionWork};
use crate::coordinator::{Unavailable, group_partition};
use crate::transactions::Writer;

/// A batch from a producer.
pub struct ProducedBatch {
    pub batch: BytesMut,
    pub acks: Acks,
    /// The transactional producer, if the batch is transactional.
    pub writer: Option<Writer>,
    /// Whether replication through the bucket would hold back the producer.
    pub is_held_back: bool,
}

pub(super) enum Write {
    Batch(BatchWrite),
    Offsets(Box<OffsetsWrite>),
}

pub(super) struct BatchWrite {
    pub(super) produced: ProducedBatch,
    pub(super) connection: Arc<ConnectionWork>,
    pub(super) progress: Progress,
    /// When the write joined a queue, if it had to.
    pub(super) queued_at: Duration,
    reply: oneshot::Sender<AppendOutcome>,
}

/// A transactional offset commit.
pub(super) struct OffsetsWrite {
    writer: Writer,
    request: CommitRequest,
    reply: oneshot::Sender<Result<PendingCommit, ErrorCode>>,
}

type PendingCommit = BoxFuture<'static, Result<CommitReply, Unavailable>>;

/// Identifies the sender of a write. Writes from one source to one partition stay in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The address of a [`ConnectionWork`]. It is reused only after all of that connection's writes
    /// have finished.
    Connection(usize),
    /// A producer id. Offset commits have no sequence numbers to order them across connections.
    Producer(i64),
}

impl Write {
    pub(super) fn source(&self) -> Source {
        match self {
            Self::Batch(write) => Source::Connection(Arc::as_ptr(&write.connection).addr()),
            Self::Offsets(write) => Source::Producer(write.writer.producer.id),
        }
    }

    pub(super) fn writer(&self) -> Option<&Writer> {
        match self {
            Self::Batch(write) => write.produced.writer.as_ref(),
            Self::Offsets(write) => Some(&write.writer),
        }
    }

    /// The memory that the write holds while it waits.
    pub(super) fn bytes(&self) -> usize {
        let data = match self {
            Self::Batch(write) => write.produced.batch.len(),
            Self::Offsets(write) => {
                write.request.offsets.iter().map(|it| size_of_val(it) + it.metadata.len()).sum()
            }
        };
        // Count the transactional ID twice, because a pending verification holds a copy.
        data + self.writer().map_or(0, |writer| 2 * writer.transactional_id.len())
    }
}

impl ProducedBatch {
    /// Whether the producer's first batch must have sequence 0. In transaction version 2, each
    /// transaction has its own epoch, so this holds even for a producer that the log does not know.
    fn starts_at_zero(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.adds_partition)
    }

    /// The batch that the log should expect first, if it does not know the producer.
    pub(super) fn first_expected(&self) -> Option<Header> {
        let header = Header::parse(&self.batch).ok()?;
        Some(if self.starts_at_zero() { Header { base_sequence: 0, ..header } } else { header })
    }
}

impl Admission {
    /// Checks a batch, and appends it after the connection's earlier batches for the same
    /// partition.
    pub fn produce(
        self: &Rc<Self>,
        id: PartitionId,
        produced: ProducedBatch,
        connection: &Arc<ConnectionWork>,
    ) -> oneshot::Receiver<AppendOutcome> {
        let ((reply, receiver), connection) = (oneshot::channel(), Arc::clone(connection));
        self.submit(
            id,
            Write::Batch(BatchWrite {
                produced,
                connection,
                progress: Progress::Unchecked,
                queued_at: Duration::ZERO,
                reply,
            }),
        );
        receiver
    }

    /// Stores a group's offsets as part of a transaction.
    pub async fn commit_offsets(
        self: &Rc<Self>,
        writer: Writer,
        request: CommitRequest,
    ) -> Result<CommitReply, ErrorCode> {
        let id = group_partition(&self.replicas.node.state(), &request.group);
        let (reply, receiver) = oneshot::channel();
        self.submit(
            id.ok_or(ErrorCode::NotCoordinator)?,
            Write::Offsets(Box::new(OffsetsWrite { writer, request, reply })),
        );
        let pending = receiver.await.map_err(|_| ErrorCode::NotCoordinator)??;
        pending.await.map_err(|error| error.code())
    }

    /// Executes or rejects a write, without yielding.
    pub(super) fn finish(
        &self,
        id: PartitionId,
        write: Write,
        result: Result<(), AppendRejection>,
    ) {
        match (write, result) {
            (Write::Batch(write), Ok(())) => self.append(id, write),
            (Write::Batch(write), Err(error)) => self.reject(id, write, error),
            (Write::Offsets(write), result) => {
                let started = result.map_err(|error| commit_error(&error)).and_then(|()| {
                    let started = self.groups.commit_in_transaction(
                        id,
                        write.writer.producer,
                        &write.request,
                    );
                    started.map_err(|error| error.code())
                });
                let _ = write.reply.send(started);
            }
        }
    }

    fn append(&self, id: PartitionId, write: BatchWrite) {
        let BatchWrite { produced, progress, reply, .. } = write;
        let Progress::Valid(origin) = progress else {
            unreachable!("an unchecked batch was admitted")
        };
        if produced.starts_at_zero()
            && let Some(first) = produced.first_expected()
        {
            self.replicas.expect_retry(id, &first);
        }
        if produced.is_held_back
            && let Ok(partition) = self.replicas.partition(id)
        {
            partition.borrow_mut().via_bucket_mut().on_held_back_producer(self.replicas.now());
        }
        self.replicas.append(id, produced.batch, origin, produced.acks, reply);
    }

    /// Rejects a batch that failed any stage. A retriable rejection is recorded, so that later
    /// batches cannot overtake the retry.
    fn reject(&self, id: PartitionId, write: BatchWrite, mut error: AppendRejection) {
        let BatchWrite { produced, reply, .. } = write;
        if !matches!(
            error,
            AppendRejection::Unverified(_) | AppendRejection::Append(AppendError::Sequence(_))
        ) {
            error = self
                .replicas
                .check_writable(id, Origin::Client, produced.acks)
                .err()
                .unwrap_or(error);
            // The retry of a stored batch must succeed even if the schemas have changed since. It
            // is not stored again.
            if self.is_duplicate(id, &produced.batch) {
                return self.replicas.append(
                    id,
                    produced.batch,
                    Origin::ValidatedClient,
                    produced.acks,
                    reply,
                );
            }
        }
        let is_invalid = matches!(error, AppendRejection::Append(AppendError::Rejected(_)));
        if !is_invalid
            && error.code().is_retriable()
            && let Some(first) = produced.first_expected()
        {
            self.replicas.expect_retry(id, &first);
        }
        let _ = reply.send(Err(error));
    }

    fn is_duplicate(&self, id: PartitionId, batch: &[u8]) -> bool {
        let (Ok(partition), Ok(batch)) = (self.replicas.partition(id), Batch::parse(batch)) else {
            return false;
        };
        let verdict = partition.borrow().log().producers().check(batch.header());
        matches!(verdict, Ok(SequenceCheck::Duplicate(_))) && batch.verify().is_ok()
    }
}

fn commit_error(error: &AppendRejection) -> ErrorCode {
    match error.code() {
        // Clients retry this without looking for another group coordinator.
        ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorLoadInProgress,
        code if code.is_retriable() => ErrorCode::NotCoordinator,
        code => code,
    }
}
