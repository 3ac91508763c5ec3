//! A producer with one queue and at most one in-flight request per partition, and retries until the
//! delivery timeout.
//!
//! ```text
//! send → partitioner → queue ─ drain (one task while it is not empty) → Produce → Delivered
//! ```
//!
//! One in-flight request per partition preserves order across retries. Batches grow while a request
//! is in flight, and partitions do not block each other. With `idempotent`, a batch whose response
//! was lost is not written twice (KIP-98). A batch that is too large for its topic is split at the
//! front of the queue, so later records do not overtake it.

mod delivery;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, Notify};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{ErrorCode, InitProducerIdRequest, ProduceRequest, Records, Str};

pub use self::delivery::Delivery;
use self::delivery::Reporter;
use crate::TopicPartition;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::metadata::TopicMetadata;
use crate::partitioner::{Partitioner, StickyPartitioner};
use crate::transactional::{TransactionOptions, TransactionalProducer};

/// The first Produce version that identifies topics by ID.
const TOPIC_ID_MIN_VERSION: i16 = 13;
/// The last version of Produce whose transactions add their partitions explicitly.
const TRANSACTION_V1_MAX_VERSION: i16 = 11;
/// An upper bound on a record's encoded size, excluding its key, value and headers.
const RECORD_OVERHEAD: usize = 32;

/// The acknowledgements required before a batch counts as delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// No acknowledgement.
    None,
    Leader,
    /// All in-sync replicas.
    #[default]
    All,
}

impl Acks {
    fn number(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// The required acknowledgements.
    pub acks: Acks,
    /// The compression codec.
    pub codec: Codec,
    /// Whether to prevent duplicate batches. Requires [`Acks::All`].
    pub idempotent: bool,
    /// The maximum uncompressed batch size in bytes. A larger record gets its own batch.
    pub batch_bytes: usize,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// The maximum bytes of queued and in-flight records. At the limit, [`Producer::send`] waits.
    pub buffer_bytes: usize,
    /// How long a record is retried, counted from when it was queued or from its partition's last delivery, if that is
    /// later.
    pub delivery_timeout: Duration,
    /// Whether brokers may auto-create a missing topic, if their settings allow it.
    pub may_create_topics: bool,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            codec: Codec::None,
            idempotent: true,
            batch_bytes: 512 * 1024,
            linger: Duration::ZERO,
            buffer_bytes: 32 << 20,
            delivery_timeout: Duration::from_secs(120),
            may_create_topics: true,
        }
    }
}

/// A record to be sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// The destination topic.
    pub topic: String,
    /// The destination partition. With `None`, it is chosen by the key's hash, or randomly if there
    /// is no key.
    pub partition: Option<i32>,
    /// The key; `None` means null.
    pub key: Option<Bytes>,
    /// The value; `None` means null.
    pub value: Option<Bytes>,
    /// Header keys and values.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// Milliseconds since the Unix epoch; `None` uses the current time.
    pub timestamp: Option<i64>,
}

impl ProducerRecord {
    /// Returns about the size of the record in a batch.
    pub fn bytes(&self) -> usize {
        let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(k, v)| k.len() + length(v) + 4).sum();
        length(&self.key) + length(&self.value) + headers + RECORD_OVERHEAD
    }
}

/// The metadata of a delivered record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    pub partition: i32,
    /// The offset. `None` with [`Acks::None`], or if the broker reported only that the batch is a
    /// duplicate.
    pub offset: Option<i64>,
    /// The record's timestamp in the log.
    pub timestamp: i64,
}

struct Pending {
    record: NewRecord,
    bytes: usize,
    /// Monotonic time at which the record was queued.
    queued_at: Duration,
    caller: u64,
    /// Whether its batch was refused and split here.
    ends_batch: bool,
    /// The error, if the broker has named this record as invalid.
    rejection: OnceCell<Box<Error>>,
    reporter: Reporter,
}

/// Narrows down the invalid records in the batches of [`Producer::for_request`].
#[derive(Default)]
struct Splits {
    caller: u64,
    count: usize,
}

impl Splits {
    /// Each split costs requests, for which other callers wait.
    const PER_CALLER: usize = 50;

    /// Prepares a refused batch for another attempt, and returns whether it gets one. The batch is
    /// divided between its callers. That of one caller is halved, unless the broker has named its
    /// invalid records.
    fn divide(&mut self, batch: &mut [Pending]) -> bool {
        let caller = batch[0].caller;
        if batch.iter().all(|it| it.caller == caller) {
            *self = Self { caller, count: if self.caller == caller { self.count + 1 } else { 1 } };
            if caller == 0 || batch.len() == 1 || self.count > Self::PER_CALLER {
                return false;
            }
            if batch.iter().all(|it| it.rejection.get().is_none()) {
                batch[batch.len() / 2 - 1].ends_batch = true;
            }
        }
        for part in batch.chunk_by_mut(|a, b| a.caller == b.caller) {
            part[part.len() - 1].ends_batch = true;
        }
        true
    }
}

#[derive(Default)]
struct Queue {
    pending: VecDeque<Pending>,
    is_draining: bool,
    /// Monotonic time of the last successful delivery.
    delivered_at: Duration,
    /// The reduced batch size limit, if the topic rejected batches of
    /// [`ProducerOptions::batch_bytes`].
    batch_bytes: Option<usize>,
    /// The next batch's base sequence. Valid only while `generation` matches
    /// [`ProducerIdentity::generation`].
    sequence: i32,
    generation: u64,
}

/// The ID and epoch of an idempotent producer.
#[derive(Clone, Copy, Debug)]
struct ProducerIdentity {
    id: i64,
    epoch: i16,
    /// Incremented for each new producer ID, which restarts sequences at 0.
    generation: u64,
}

/// A producer. Cheap to clone. Records that are not flushed when the last clone is dropped may be
/// lost.
#[derive(Clone)]
pub struct Producer {
    inner: Rc<Inner>,
    /// See [`Self::for_request`].
    caller: u64,
    partitioner: Partitioner,
}

struct Inner {
    cluster: Cluster,
    options: ProducerOptions,
    queues: RefCell<BTreeMap<TopicPartition, Queue>>,
    sticky: RefCell<BTreeMap<String, StickyPartitioner>>,
    identity: Cell<Option<ProducerIdentity>>,
    generations: Cell<u64>,
    callers: Cell<u64>,
    buffered: Cell<usize>,
    /// Notified when a batch completes.
    progress: Notify,
    transaction: Option<Transaction>,
}

/// The one transaction that all records of a producer belong to.
struct Transaction {
    id: Str,
    control: Mutex<TransactionalProducer>,
    /// The first delivery error, which rules out a commit.
    failure: RefCell<Option<Error>>,
}

impl Producer {
    /// Creates a producer without connecting.
    ///
    /// # Panics
    /// If `idempotent` is set without [`Acks::All`].
    pub fn new(cluster: Cluster, options: ProducerOptions) -> Self {
        Self::build(cluster, options, None)
    }

    /// Creates a producer that writes all its records in one transaction, which
    /// [`Self::end_transaction`] ends. Fences earlier producers with the same transactional ID.
    ///
    /// # Errors
    /// If the coordinator rejects the ID or stays unavailable.
    pub async fn in_transaction(
        cluster: Cluster,
        options: ProducerOptions,
        id: &str,
        timeout_ms: i32,
    ) -> Result<Self, Error> {
        let settings = TransactionOptions { id: id.to_owned(), timeout_ms, is_v2: false };
        let control = TransactionalProducer::init(cluster.clone(), settings).await?;
        let (producer_id, epoch) = control.identity();
        let transaction = Transaction {
            id: id.into(),
            control: Mutex::new(control),
            failure: RefCell::default(),
        };
        let options = ProducerOptions { acks: Acks::All, idempotent: true, ..options };
        let producer = Self::build(cluster, options, Some(transaction));
        producer.inner.identity.set(Some(ProducerIdentity {
            id: producer_id,
            epoch,
            generation: 1,
        }));
        Ok(producer)
    }

    /// Flushes, and then commits or aborts the producer's transaction, if it has one.
    ///
    /// # Errors
    /// If the request is rejected or its outcome is unknown. If a record was not delivered, a
    /// commit aborts instead and returns that error.
    pub async fn end_transaction(self, commit: bool) -> Result<(), Error> {
        let Some(transaction) = &self.inner.transaction else { return Ok(()) };
        self.flush().await;
        let (mut control, failure) = (transaction.control.lock().await, transaction.failure.take());
        let ended = match control.has_partitions() {
            false => Ok(()),
            true if commit && failure.is_none() => control.commit().await,
            true => control.abort().await,
        };
        match failure {
            Some(error) if commit => Err(error),
            _ => ended,
        }
    }

    fn build(cluster: Cluster, options: ProducerOptions, transaction: Option<Transaction>) -> Self {
        assert!(
            !options.idempotent || options.acks == Acks::All,
            "an idempotent producer requires acks=all"
        );
        let inner = Inner {
            cluster,
            options,
            queues: RefCell::default(),
            sticky: RefCell::default(),
            identity: Cell::new(None),
            generations: Cell::new(0),
            callers: Cell::new(0),
            buffered: Cell::new(0),
            progress: Notify::new(),
            transaction,
        };
        Self { inner: Rc::new(inner), caller: 0, partitioner: Partitioner::Java }
    }

    /// Returns a handle for one of a server's requests, which has just read this topic's metadata. Its
    /// records share batches with others, but do not fail because one of those is invalid.
    #[must_use]
    pub fn for_request(&self, topic: &str, metadata: TopicMetadata) -> Self {
        self.inner.cluster.remember_topic(topic, metadata);
        let caller = self.inner.callers.get() + 1;
        self.inner.callers.set(caller);
        Self { caller, ..self.clone() }
    }

    /// Returns a handle that places keys with this partitioner.
    #[must_use]
    pub fn with_partitioner(self, partitioner: Partitioner) -> Self {
        Self { partitioner, ..self }
    }

    /// Queues a record, waiting while the buffer is full. The returned [`Delivery`] provides the
    /// result.
    ///
    /// # Errors
    /// If the topic or partition does not exist.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, Error> {
        let inner = &self.inner;
        let options = &inner.options;
        let bytes = record.bytes();
        let choose =
            |topic: &TopicMetadata| inner.partition(topic, &record, bytes, self.partitioner);
        let partition = match inner.cluster.with_cached_topic(&record.topic, choose) {
            Some(partition) => partition?,
            None => choose(&Box::pin(inner.topic(&record.topic)).await?)?,
        };
        while inner.buffered.get() > 0 && inner.buffered.get() + bytes > options.buffer_bytes {
            inner.progress.notified().await;
        }
        let timestamp = record.timestamp.unwrap_or_else(|| inner.cluster.world().clock.wall_ms());
        let (reporter, delivery) = delivery::pair();
        let partition = TopicPartition { topic: record.topic, partition };
        let record =
            NewRecord { timestamp, key: record.key, value: record.value, headers: record.headers };
        inner.buffered.set(inner.buffered.get() + bytes);
        let mut queues = inner.queues.borrow_mut();
        let queue = match queues.get_mut(&partition) {
            Some(queue) => queue,
            None => queues.entry(partition.clone()).or_default(),
        };
        let queued_at = inner.cluster.world().clock.tick();
        queue.pending.push_back(Pending {
            record,
            bytes,
            queued_at,
            caller: self.caller,
            ends_batch: false,
            rejection: OnceCell::new(),
            reporter,
        });
        if !queue.is_draining {
            queue.is_draining = true;
            let inner = Rc::clone(inner);
            // Ends when the partition's queue is empty.
            world::tasks::spawn_local(Box::pin(async move { inner.drain(partition).await }));
        }
        Ok(delivery)
    }

    /// Waits until every queued record is delivered or has failed.
    pub async fn flush(&self) {
        while self.inner.buffered.get() > 0 {
            self.inner.progress.notified().await;
        }
    }
}

impl Inner {
    async fn topic(&self, name: &str) -> Result<TopicMetadata, Error> {
        let may_create = self.options.may_create_topics;
        self.cluster
            .retry(async || match self.cluster.topic(name, may_create).await {
                // Without auto-creation, retrying does not help.
                Err(error @ Error::Refused { code: ErrorCode::UnknownTopicOrPartition, .. })
                    if !may_create =>
                {
                    Ok(Err(error))
                }
                other => other.map(Ok),
            })
            .await?
    }

    fn partition(
        &self,
        topic: &TopicMetadata,
        record: &ProducerRecord,
        bytes: usize,
        partitioner: Partitioner,
    ) -> Result<i32, Error> {
        let count = u32::try_from(topic.partitions.len()).unwrap_or(0);
        let unknown = |partition: i32| {
            let context = TopicPartition::new(&record.topic, partition).to_string();
            Error::refused(context, ErrorCode::UnknownTopicOrPartition)
        };
        if count == 0 {
            return Err(unknown(0));
        }
        let by_key = record.key.as_ref().and_then(|key| partitioner.partition(key, count));
        Ok(match (record.partition, by_key) {
            (Some(partition), _) if topic.partitions.contains_key(&partition) => partition,
            (Some(partition), _) => return Err(unknown(partition)),
            (None, Some(partition)) => partition as i32,
            (None, None) => {
                let rng = &self.cluster.world().rng;
                let mut sticky = self.sticky.borrow_mut();
                let sticky = match sticky.get_mut(&record.topic) {
                    Some(known) => known,
                    None => sticky.entry(record.topic.clone()).or_default(),
                };
                let chosen = sticky.next(bytes, count, || rng.next_u64("client-partition")) as i32;
                let mut candidates = topic.partitions.range(chosen..).chain(&topic.partitions);
                candidates.find(|(_, it)| it.leader.is_some()).map_or(chosen, |(index, _)| *index)
            }
        })
    }

    /// Sends batches until the partition's queue is empty.
    async fn drain(&self, partition: TopicPartition) {
        if !self.options.linger.is_zero() {
            self.cluster.world().clock.sleep(self.options.linger).await;
        }
        let mut splits = Splits::default();
        loop {
            let mut batch = self.take_batch(&partition);
            if batch.is_empty() {
                return;
            }
            let bytes: usize = batch.iter().map(|pending| pending.bytes).sum();
            let outcome = self.deliver(&partition, &batch).await;
            let code = outcome.as_ref().err().and_then(Error::code);
            if code == Some(ErrorCode::MessageTooLarge) && batch.len() > 1 {
                self.requeue(&partition, batch, bytes / 2);
                continue;
            }
            if matches!(code, Some(ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp))
                && splits.divide(&mut batch)
            {
                self.requeue_valid(&partition, batch);
                continue;
            }
            if let (Some(transaction), Err(error)) = (&self.transaction, &outcome) {
                transaction.failure.borrow_mut().get_or_insert_with(|| error.clone());
            }
            for (index, Pending { record, rejection, reporter, .. }) in (0i64..).zip(batch) {
                match &outcome {
                    Ok((base, append_time)) => reporter.succeed(Delivered {
                        partition: partition.partition,
                        offset: base.map(|base| base + index),
                        timestamp: append_time.unwrap_or(record.timestamp),
                    }),
                    // The record's own error does not name its position in the batch, which means nothing to the caller.
                    Err(error) => reporter
                        .fail(rejection.into_inner().unwrap_or_else(|| error.clone().into())),
                }
            }
            self.buffered.set(self.buffered.get() - bytes);
            self.progress.notify_waiters();
        }
    }

    /// Takes the next batch from the queue. If the queue is empty, clears `is_draining`.
    fn take_batch(&self, partition: &TopicPartition) -> Vec<Pending> {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(partition).expect("the queue is created before it is drained");
        let max_bytes = queue.batch_bytes.unwrap_or(self.options.batch_bytes);
        let mut length = 0;
        let mut bytes = 0;
        for next in &queue.pending {
            bytes += next.bytes;
            if length > 0 && bytes > max_bytes {
                break;
            }
            length += 1;
            if next.ends_batch {
                break;
            }
        }
        let batch: Vec<_> = queue.pending.drain(..length).collect();
        queue.is_draining = !batch.is_empty();
        batch
    }

    /// Returns a batch that was too large to the front of the queue, and lowers the partition's
    /// batch limit to `max_bytes`. The limit also applies to later batches, which would otherwise
    /// each be rejected first.
    fn requeue(&self, partition: &TopicPartition, batch: Vec<Pending>, max_bytes: usize) {
        tracing::debug!(
            "{partition}: batch too large; reducing the batch size to {max_bytes} bytes"
        );
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(partition).expect("queues are never removed");
        queue.batch_bytes = Some(max_bytes);
        for pending in batch.into_iter().rev() {
            queue.pending.push_front(pending);
        }
    }

    /// Fails the records that the broker has named as invalid, and returns the others to the front
    /// of the queue.
    fn requeue_valid(&self, partition: &TopicPartition, batch: Vec<Pending>) {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(partition).expect("queues are never removed");
        let mut ends_batch = false;
        for mut pending in batch.into_iter().rev() {
            ends_batch |= pending.ends_batch;
            if let Some(error) = pending.rejection.take() {
                self.buffered.set(self.buffered.get() - pending.bytes);
                pending.reporter.fail(error);
            } else {
                pending.ends_batch = std::mem::take(&mut ends_batch);
                queue.pending.push_front(pending);
            }
        }
        self.progress.notify_waiters();
    }

    /// Delivers one batch, and returns its base offset and log append time, if known.
    async fn deliver(
        &self,
        partition: &TopicPartition,
        batch: &[Pending],
    ) -> Result<(Option<i64>, Option<i64>), Error> {
        if let Some(error) = self.transaction.as_ref().and_then(|it| it.failure.borrow().clone()) {
            return Err(error);
        }
        let oldest = batch.iter().map(|pending| pending.queued_at).min().unwrap_or_default();
        let since = oldest.max(self.queues.borrow()[partition].delivered_at);
        let waited = self.cluster.world().clock.tick().saturating_sub(since);
        let remaining = self.options.delivery_timeout.saturating_sub(waited);
        if remaining.is_zero() {
            return Err(Error::NotDelivered {
                partition: partition.to_string(),
                after: waited,
                last_error: "timed out behind earlier records".into(),
            });
        }
        let mut encoded: Option<(Bytes, Option<ProducerIdentity>)> = None;
        let outcome = self
            .cluster
            .retry_within(remaining, async || {
                let (bytes, _) = match &encoded {
                    Some(encoded) => encoded,
                    None => encoded.insert(self.build_batch(partition, batch).await?),
                };
                self.produce(partition, bytes.clone(), batch).await
            })
            .await;
        let count = i32::try_from(batch.len()).expect("a batch is bounded by batch_bytes");
        let identity = encoded.and_then(|(_, identity)| identity);
        let outcome = match outcome {
            // An earlier attempt wrote the batch, but the broker no longer has its offset cached.
            Err(Error::Refused { code: ErrorCode::DuplicateSequenceNumber, .. }) => {
                Ok((None, None))
            }
            Err(error) if error.is_retriable() => Err(Error::NotDelivered {
                partition: partition.to_string(),
                after: self.options.delivery_timeout,
                last_error: error.as_cause_of_timeout(),
            }),
            other => other,
        };
        if outcome.is_ok()
            && let Some(queue) = self.queues.borrow_mut().get_mut(partition)
        {
            queue.delivered_at = self.cluster.world().clock.tick();
        }
        if let Some(identity) = identity {
            self.update_sequence(partition, identity, count, outcome.is_ok());
        }
        outcome
    }

    /// Advances the sequence after a successful delivery. After a failure, the batch may or may not
    /// have been written, so this discards the producer ID to keep later batches from being
    /// rejected for a sequence gap.
    fn update_sequence(
        &self,
        partition: &TopicPartition,
        used: ProducerIdentity,
        count: i32,
        is_delivered: bool,
    ) {
        if is_delivered {
            let mut queues = self.queues.borrow_mut();
            let queue = queues.get_mut(partition).expect("queues are never removed");
            // Sequences wrap at 2^31, as in Kafka.
            queue.sequence = queue.sequence.wrapping_add(count) & i32::MAX;
        } else if self.transaction.is_none()
            && self.identity.get().is_some_and(|current| current.generation == used.generation)
        {
            self.identity.set(None);
        }
    }

    async fn build_batch(
        &self,
        partition: &TopicPartition,
        batch: &[Pending],
    ) -> Result<(Bytes, Option<ProducerIdentity>), Error> {
        let mut builder = BatchBuilder::new(self.options.codec);
        if let Some(transaction) = &self.transaction {
            Box::pin(transaction.control.lock().await.add_partition(partition)).await?;
            builder.transactional = true;
        }
        let mut identity = None;
        if self.options.idempotent {
            let current = self.identity().await?;
            let mut queues = self.queues.borrow_mut();
            let queue = queues.get_mut(partition).expect("queues are never removed");
            if queue.generation != current.generation {
                (queue.generation, queue.sequence) = (current.generation, 0);
            }
            builder = builder.producer(current.id, current.epoch, queue.sequence);
            identity = Some(current);
        }
        for pending in batch {
            builder.push(&pending.record);
        }
        Ok((builder.finish().freeze(), identity))
    }

    async fn identity(&self) -> Result<ProducerIdentity, Error> {
        if let Some(identity) = self.identity.get() {
            return Ok(identity);
        }
        let body = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let response = self.cluster.send_to_any(&body).await?;
        let is_denied = response.error_code == ErrorCode::ClusterAuthorizationFailed.number();
        let subject = if is_denied {
            "the idempotent producer has Write on no topic"
        } else {
            "the idempotent producer"
        };
        Error::check(response.error_code, || subject.to_owned(), None)?;
        // Partitions that requested an ID concurrently all use the first response.
        if let Some(identity) = self.identity.get() {
            return Ok(identity);
        }
        let generation = self.generations.get() + 1;
        self.generations.set(generation);
        let identity = ProducerIdentity {
            id: response.producer_id,
            epoch: response.producer_epoch,
            generation,
        };
        self.identity.set(Some(identity));
        Ok(identity)
    }

    async fn produce(
        &self,
        partition: &TopicPartition,
        batch: Bytes,
        records: &[Pending],
    ) -> Result<(Option<i64>, Option<i64>), Error> {
        let route = |topic: &TopicMetadata| {
            (topic.id, topic.partitions.get(&partition.partition).and_then(|it| it.leader))
        };
        let (topic_id, leader) = match self.cluster.with_cached_topic(&partition.topic, route) {
            Some(route) => route,
            None => route(&self.cluster.topic(&partition.topic, false).await?),
        };
        let leader = leader
            .ok_or_else(|| Error::refused(partition.to_string(), ErrorCode::LeaderNotAvailable))?;
        let connection = self.cluster.broker(leader).await?;
        let max_version = match &self.transaction {
            Some(_) => TRANSACTION_V1_MAX_VERSION,
            None if topic_id.is_zero() => TOPIC_ID_MIN_VERSION - 1,
            None => i16::MAX,
        };
        let version = connection.version::<ProduceRequest>(max_version)?;
        let timeout = self.cluster.options().request_timeout;
        let data = PartitionProduceData {
            index: partition.partition,
            records: Some(Records::from(batch)),
            ..Default::default()
        };
        let body = ProduceRequest {
            transactional_id: self.transaction.as_ref().map(|it| it.id.clone()),
            acks: self.options.acks.number(),
            timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: Str::from(&partition.topic),
                topic_id,
                partition_data: vec![data],
                ..Default::default()
            }],
            ..Default::default()
        };
        if self.options.acks == Acks::None {
            connection.send_without_response(&body, version, timeout).await?;
            return Ok((None, None));
        }
        // The broker may wait `timeout` for its replicas, so allow extra time for the response.
        let response_timeout = timeout.saturating_add(Duration::from_secs(5));
        let response = connection.send_with_version(&body, version, response_timeout).await?;
        let partition_response =
            response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let partition_response =
            partition_response.into_iter().find(|entry| entry.index == partition.partition);
        let entry = partition_response
            .ok_or_else(|| Error::refused(partition.to_string(), ErrorCode::UnknownServerError))?;
        let check = |message| Error::check(entry.error_code, || partition.to_string(), message);
        for invalid in &entry.record_errors {
            if let Ok(index) = usize::try_from(invalid.batch_index)
                && let Some(record) = records.get(index)
                && let Err(error) = check(
                    invalid.batch_index_error_message.as_ref().or(entry.error_message.as_ref()),
                )
            {
                record.rejection.get_or_init(|| Box::new(error));
            }
        }
        check(entry.error_message.as_ref())?;
        let append_time = Some(entry.log_append_time_ms).filter(|time| *time >= 0);
        Ok((Some(entry.base_offset).filter(|base| *base >= 0), append_time))
    }
}
