//! A transactional producer that sends one request at a time, with either transaction protocol.
//!
//! Requests are retried for the cluster's `retry_for`. After any error, call [`TransactionalProducer::recover`].

use std::collections::{BTreeMap, BTreeSet};

use wire::add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use wire::offset_fetch::request::OffsetFetchRequestTopic;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, NewRecord};
use wire::txn_offset_commit::request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, ErrorCode,
    InitProducerIdRequest, OffsetFetchRequest, ProduceRequest, Request, Str,
    TxnOffsetCommitRequest,
};

use crate::{Cluster, Error, TopicPartition};

const ACKS_ALL: i16 = -1;

/// The settings of a transactional producer.
#[derive(Clone, Debug)]
pub struct TransactionOptions {
    /// `transactional.id`.
    pub id: String,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// Whether to use the protocol of KIP-890, which requires `transaction.version` 2.
    pub is_v2: bool,
}

/// Writes records and offsets atomically. A transaction starts with its first write.
///
/// A clone has the same epoch and sequences, so its requests look like delayed requests of the original.
#[derive(Clone)]
pub struct TransactionalProducer {
    cluster: Cluster,
    options: TransactionOptions,
    producer_id: i64,
    epoch: i16,
    sequences: BTreeMap<TopicPartition, i32>,
    added: BTreeSet<TopicPartition>,
}

enum Destination<'a> {
    Coordinator,
    Group(&'a str),
    Leader(&'a TopicPartition),
}

impl TransactionalProducer {
    /// Takes over a transactional ID: fences its earlier producers and aborts their open
    /// transaction.
    ///
    /// # Errors
    /// If the coordinator rejects the request or stays unavailable.
    pub async fn init(cluster: Cluster, options: TransactionOptions) -> Result<Self, Error> {
        let mut producer = Self {
            cluster,
            options,
            producer_id: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
        };
        producer.recover().await?;
        Ok(producer)
    }

    /// Returns the current producer ID and epoch.
    pub fn identity(&self) -> (i64, i16) {
        (self.producer_id, self.epoch)
    }

    /// Aborts the transaction, unless its commit is already decided, and continues with a new epoch (KIP-360).
    ///
    /// # Errors
    /// `PRODUCER_FENCED` if another producer has taken over.
    pub async fn recover(&mut self) -> Result<(), Error> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id()),
            transaction_timeout_ms: self.options.timeout_ms,
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            ..Default::default()
        };
        let response =
            self.call(Destination::Coordinator, &request, 5, |it| Some(it.error_code)).await?;
        (self.producer_id, self.epoch) = (response.producer_id, response.producer_epoch);
        self.sequences.clear();
        self.added.clear();
        Ok(())
    }

    /// Appends records as one batch, and returns the first one's offset.
    ///
    /// # Errors
    /// If the batch was rejected or its outcome is unknown.
    pub async fn send(
        &mut self,
        partition: &TopicPartition,
        records: &[NewRecord],
    ) -> Result<i64, Error> {
        if !self.options.is_v2 {
            self.add_partition(partition).await?;
        }
        let sequence = self.sequences.get(partition).copied().unwrap_or(0);
        let mut batch = BatchBuilder::default().producer(self.producer_id, self.epoch, sequence);
        batch.transactional = true;
        for record in records {
            batch.push(record);
        }
        let data = PartitionProduceData {
            index: partition.partition,
            records: Some(batch.finish().freeze().into()),
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: Some(self.id()),
            acks: ACKS_ALL,
            timeout_ms: self.options.timeout_ms,
            topic_data: vec![TopicProduceData {
                name: (&partition.topic).into(),
                partition_data: vec![data],
                ..Default::default()
            }],
            ..Default::default()
        };
        let version = if self.options.is_v2 { 12 } else { 11 };
        let response = self
            .call(Destination::Leader(partition), &request, version, |it| {
                Some(it.responses.first()?.partition_responses.first()?.error_code)
            })
            .await?;
        self.sequences.insert(partition.clone(), sequence.wrapping_add(batch.count()) & i32::MAX);
        Ok(response.responses[0].partition_responses[0].base_offset)
    }

    /// Whether a partition was added to the current transaction explicitly.
    pub(crate) fn has_partitions(&self) -> bool {
        !self.added.is_empty()
    }

    /// Adds a partition to the current transaction, unless it is part of it.
    pub(crate) async fn add_partition(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        if self.added.contains(partition) {
            return Ok(());
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: (&partition.topic).into(),
                partitions: vec![partition.partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        self.call(Destination::Coordinator, &request, 3, |it| {
            let topic = it.results_by_topic_v3_and_below.first()?;
            Some(topic.results_by_partition.first()?.partition_error_code)
        })
        .await?;
        self.added.insert(partition.clone());
        Ok(())
    }

    /// Commits a group's offset as part of the transaction, without a group membership.
    ///
    /// # Errors
    /// If the offset was rejected or its outcome is unknown.
    pub async fn send_offset(
        &mut self,
        group: &str,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), Error> {
        let (producer_id, producer_epoch) = self.identity();
        if !self.options.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.id(),
                producer_id,
                producer_epoch,
                group_id: group.into(),
                ..Default::default()
            };
            self.call(Destination::Coordinator, &request, 4, |it| Some(it.error_code)).await?;
        }
        let offset = TxnOffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: offset,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id(),
            group_id: group.into(),
            producer_id,
            producer_epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: (&partition.topic).into(),
                partitions: vec![offset],
                ..Default::default()
            }],
            ..Default::default()
        };
        let version = if self.options.is_v2 { 5 } else { 4 };
        self.call(Destination::Group(group), &request, version, |it| {
            Some(it.topics.first()?.partitions.first()?.error_code)
        })
        .await
        .map(drop)
    }

    /// Returns a group's committed offset, once no transaction has a pending commit for it
    /// (KIP-447).
    ///
    /// # Errors
    /// `UNSTABLE_OFFSET_COMMIT` if the commit stays pending.
    pub async fn stable_offset(
        &self,
        group: &str,
        partition: &TopicPartition,
    ) -> Result<Option<i64>, Error> {
        let topic = OffsetFetchRequestTopic {
            name: (&partition.topic).into(),
            partition_indexes: vec![partition.partition],
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: Some(vec![topic]),
            require_stable: true,
            ..Default::default()
        };
        let response = self
            .call(Destination::Group(group), &request, 7, |it| match it.error_code {
                0 => Some(it.topics.first()?.partitions.first()?.error_code),
                code => Some(code),
            })
            .await?;
        Ok(Some(response.topics[0].partitions[0].committed_offset).filter(|offset| *offset >= 0))
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// If the request is rejected or its outcome is unknown.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.end(true).await
    }

    /// Aborts the transaction.
    ///
    /// # Errors
    /// If the request is rejected or its outcome is unknown.
    pub async fn abort(&mut self) -> Result<(), Error> {
        self.end(false).await
    }

    async fn end(&mut self, committed: bool) -> Result<(), Error> {
        let request = EndTxnRequest {
            transactional_id: self.id(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        let version = if self.options.is_v2 { 5 } else { 4 };
        let response = self
            .call(Destination::Coordinator, &request, version, |it| Some(it.error_code))
            .await?;
        self.added.clear();
        if response.producer_id >= 0 {
            (self.producer_id, self.epoch) = (response.producer_id, response.producer_epoch);
            self.sequences.clear();
        }
        Ok(())
    }

    fn id(&self) -> Str {
        Str::from(&self.options.id)
    }

    /// Sends a request with retries. `code` finds the error code in the response.
    async fn call<R: Request>(
        &self,
        destination: Destination<'_>,
        request: &R,
        max_version: i16,
        code: fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response, Error> {
        let attempt = async || {
            let connection = self.cluster.broker(self.locate(&destination).await?).await?;
            let timeout = self.cluster.options().request_timeout;
            let response = connection
                .send_with_version(request, connection.version::<R>(max_version)?, timeout)
                .await?;
            let code = code(&response).unwrap_or(ErrorCode::UnknownServerError.number());
            Error::check(code, || format!("{} of {}", R::API_KEY, self.options.id), None)?;
            Ok(response)
        };
        self.cluster.retry(attempt).await.inspect_err(|_| self.cluster.invalidate_cache())
    }

    async fn locate(&self, destination: &Destination<'_>) -> Result<i32, Error> {
        match destination {
            Destination::Coordinator => {
                self.cluster.transaction_coordinator(&self.options.id).await
            }
            Destination::Group(group) => self.cluster.coordinator(group).await,
            Destination::Leader(partition) => {
                let topic = self.cluster.topic(&partition.topic, false).await?;
                let leader = topic.partitions.get(&partition.partition).and_then(|it| it.leader);
                leader.ok_or_else(|| {
                    Error::refused(partition.to_string(), ErrorCode::LeaderNotAvailable)
                })
            }
        }
    }
}
