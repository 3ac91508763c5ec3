//! Lists, describes and aborts transactions (KIP-664).

use std::collections::{BTreeMap, BTreeSet};

use wire::describe_producers::request::TopicRequest;
use wire::write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::{
    DescribeProducersRequest, DescribeTransactionsRequest, ErrorCode, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};

use super::Admin;
use super::call::may_be_applied;
use crate::{Error, TopicPartition};

/// The coordinators' topic. It exists once transactions have been used.
pub const STATE_TOPIC: &str = "__transaction_state";

/// A transactional id in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// The transaction state, as Kafka names it.
    pub state: String,
    /// The current producer id.
    pub producer_id: i64,
    /// The coordinator's broker ID.
    pub coordinator: i32,
}

/// A transactional id, as its coordinator sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The fields shared with a listing.
    pub listing: TransactionListing,
    /// The current epoch.
    pub producer_epoch: i16,
    /// How long a transaction may stay open.
    pub timeout_ms: i32,
    /// When the last transaction started.
    pub started_ms: Option<i64>,
    /// The partitions of the current transaction.
    pub partitions: BTreeSet<TopicPartition>,
}

/// An open transaction, as a partition's leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub partition: TopicPartition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The coordinator epoch of the producer's last marker, or -1.
    pub coordinator_epoch: i32,
    pub first_offset: i64,
}

impl Admin {
    /// Lists the transactional IDs of these producers, or of all for an empty slice, in sorted
    /// order.
    ///
    /// # Errors
    /// If a coordinator is unavailable, which would make the list incomplete.
    pub async fn list_transactions(
        &self,
        producer_ids: &[i64],
    ) -> Result<Vec<TransactionListing>, Error> {
        let request = ListTransactionsRequest {
            producer_id_filters: producer_ids.to_vec(),
            ..Default::default()
        };
        let attempt = async || {
            let metadata = self.cluster.metadata(Some(&[STATE_TOPIC.to_owned()])).await?;
            let mut partitions = metadata.topics.values().flat_map(|it| it.partitions.values());
            if partitions.any(|partition| partition.leader.is_none()) {
                return Err(Error::refused(STATE_TOPIC, ErrorCode::LeaderNotAvailable));
            }
            let mut listings = BTreeMap::new();
            for &coordinator in metadata.brokers.keys() {
                let response = self.cluster.send_to_broker(coordinator, &request).await?;
                Error::check(response.error_code, || format!("broker {coordinator}"), None)?;
                for it in response.transaction_states {
                    let listing = TransactionListing {
                        id: it.transactional_id.to_string(),
                        state: it.transaction_state.to_string(),
                        producer_id: it.producer_id,
                        coordinator,
                    };
                    listings.insert(it.transactional_id, listing);
                }
            }
            Ok(listings.into_values().collect())
        };
        self.cluster.retry(attempt).await
    }

    /// Describes a transactional id.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND` if it does not exist.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.into()],
            ..Default::default()
        };
        let context = || format!("transactional id {id}");
        let not_found = || Error::refused(context(), ErrorCode::TransactionalIdNotFound);
        let attempt = async || {
            // Looking up the coordinator would create the topic.
            let topic = self.cluster.topic(STATE_TOPIC, false).await;
            if topic.is_err_and(|it| it.code() == Some(ErrorCode::UnknownTopicOrPartition)) {
                return Err(not_found());
            }
            let coordinator = self.cluster.transaction_coordinator(id).await?;
            let response = self.cluster.send_to_broker(coordinator, &request).await?;
            let described = response.transaction_states.first().ok_or_else(not_found)?;
            Error::check(described.error_code, context, None)?;
            let partitions = described.topics.iter().flat_map(|it| {
                it.partitions.iter().map(|index| TopicPartition::new(&*it.topic, *index))
            });
            Ok(TransactionDescription {
                listing: TransactionListing {
                    id: id.to_owned(),
                    state: described.transaction_state.to_string(),
                    producer_id: described.producer_id,
                    coordinator,
                },
                producer_epoch: described.producer_epoch,
                timeout_ms: described.transaction_timeout_ms,
                started_ms: Some(described.transaction_start_time_ms)
                    .filter(|time_ms| *time_ms >= 0),
                partitions: partitions.collect(),
            })
        };
        self.cluster.retry(attempt).await
    }

    /// Returns the open transactions of a partition, oldest first.
    ///
    /// # Errors
    /// If the partition's leader is unavailable.
    pub async fn open_transactions(
        &self,
        partition: &TopicPartition,
    ) -> Result<Vec<OpenTransaction>, Error> {
        let topic = TopicRequest {
            name: (&partition.topic).into(),
            partition_indexes: vec![partition.partition],
            ..Default::default()
        };
        let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
        let attempt = async || {
            let mut open = Vec::new();
            for leader in self.by_leader([partition]).await?.into_keys() {
                let response = self.cluster.send_to_broker(leader, &request).await?;
                for described in response.topics.iter().flat_map(|topic| &topic.partitions) {
                    Error::check(described.error_code, || partition.to_string(), None)?;
                    open.extend(described.active_producers.iter().map(|it| OpenTransaction {
                        partition: partition.clone(),
                        producer_id: it.producer_id,
                        producer_epoch: i16::try_from(it.producer_epoch).unwrap_or(-1),
                        coordinator_epoch: it.coordinator_epoch,
                        first_offset: it.current_txn_start_offset,
                    }));
                }
            }
            open.retain(|it| it.first_offset >= 0);
            open.sort_by_key(|it| it.first_offset);
            Ok(open)
        };
        self.cluster.retry(attempt).await
    }

    /// Returns the coordinator's transaction that will end `open`. `None` means that `open` has
    /// either just ended or is hanging.
    ///
    /// # Errors
    /// If a coordinator is unavailable.
    pub async fn owner_of(
        &self,
        open: &OpenTransaction,
    ) -> Result<Option<TransactionDescription>, Error> {
        let Some(listing) = self.list_transactions(&[open.producer_id]).await?.pop() else {
            return Ok(None);
        };
        let described = self.describe_transaction(&listing.id).await?;
        Ok(described.partitions.contains(&open.partition).then_some(described))
    }

    /// Writes an abort marker to one partition. This breaks atomicity unless the transaction is hanging.
    ///
    /// # Errors
    /// If the leader rejects the marker or does not respond.
    pub async fn abort_hanging_transaction(&self, open: &OpenTransaction) -> Result<(), Error> {
        let partition = &open.partition;
        let marker = WritableTxnMarker {
            producer_id: open.producer_id,
            producer_epoch: open.producer_epoch,
            coordinator_epoch: open.coordinator_epoch.max(0),
            topics: vec![WritableTxnMarkerTopic {
                name: (&partition.topic).into(),
                partition_indexes: vec![partition.partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let attempt = async || {
            for leader in self.by_leader([partition]).await?.into_keys() {
                let response = self.cluster.send_to_broker(leader, &request).await?;
                let topics = response.markers.iter().flat_map(|marker| &marker.topics);
                for result in topics.flat_map(|topic| &topic.partitions) {
                    Error::check(result.error_code, || partition.to_string(), None)?;
                }
            }
            Ok(())
        };
        self.cluster.discover().await?;
        self.retry_unless(may_be_applied, attempt).await
    }
}
