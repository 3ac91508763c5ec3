//! A consumer with manual partition assignment and caller-chosen offsets.
//!
//! Each [`Consumer::poll`] sends one Fetch per leader, without fetch sessions. Corrupt or missing
//! data produces an error that names the partition. Records of other partitions are not lost,
//! because positions advance only past records that were returned.

pub mod batches;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::fetch::response::{AbortedTransaction, PartitionData};
use wire::record::{Batch, Batches, ControlType, Limits};
use wire::{ErrorCode, FetchRequest, Str, Uuid};

use crate::TopicPartition;
use crate::cluster::Cluster;
use crate::error::Error;

/// The first Fetch version that identifies topics by ID.
const TOPIC_ID_MIN_VERSION: i16 = 13;
/// The first version of Fetch that compares leader epochs.
const EPOCH_MIN_VERSION: i16 = 12;
const NO_EPOCH: i32 = -1;
/// The session epoch of a fetch that neither uses nor creates a session (KIP-227).
const NO_SESSION_EPOCH: i32 = -1;
/// The first Fetch version that includes the consumer's rack.
const RACK_MIN_VERSION: i16 = 11;
/// How long a preferred read replica is used before fetching from the leader again.
const PREFERRED_REPLICA_TTL: Duration = Duration::from_secs(300);

/// The isolation level for transactional records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Return all records, including those of open and aborted transactions.
    Uncommitted,
    /// Skip aborted transactions, and stop at the last stable offset.
    #[default]
    Committed,
}

#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// How long a broker may wait for records.
    pub max_wait: Duration,
    /// The minimum bytes that the broker waits for, up to `max_wait`.
    pub min_bytes: i32,
    /// The maximum bytes per response. A larger batch is returned on its own.
    pub max_bytes: i32,
    /// The maximum bytes per partition in a response.
    pub partition_max_bytes: i32,
    /// The isolation level.
    pub isolation: Isolation,
    /// The position to reset to when an offset is out of range. With `None`, polling fails instead.
    pub on_out_of_range: Option<crate::admin::OffsetSpec>,
    /// The consumer's rack. The leader may redirect fetches to a replica in that rack (KIP-392).
    pub rack: Option<String>,
    /// Whether to rewind to the truncation point if the log has lost records that were already
    /// consumed (KIP-320).
    pub detects_truncation: bool,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            isolation: Isolation::Committed,
            on_out_of_range: None,
            rack: None,
            detects_truncation: true,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    pub offset: i64,
    /// The leader epoch in which the record was written.
    pub leader_epoch: i32,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The key; `None` means null.
    pub key: Option<Bytes>,
    /// The value; `None` means null.
    pub value: Option<Bytes>,
    /// Header keys and values.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// The fetch state of a partition.
#[derive(Clone, Copy, Debug, Default)]
struct Position {
    next_offset: i64,
    /// The offset after the last readable record; -1 before the first response.
    end_offset: i64,
    /// The preferred read replica that the leader returned, and when it expires.
    preferred_replica: Option<(i32, Duration)>,
    /// The leader epoch of the batch before `next_offset`, if that batch was read.
    last_epoch: Option<i32>,
}

impl Position {
    fn new(next: i64) -> Self {
        Self { next_offset: next, end_offset: -1, preferred_replica: None, last_epoch: None }
    }
}

/// A consumer of manually assigned partitions.
pub struct Consumer {
    cluster: Cluster,
    options: ConsumerOptions,
    positions: BTreeMap<TopicPartition, Position>,
    /// Rotates the partition order of each request, so that full responses do not starve the last
    /// partitions.
    rotation: usize,
}

impl Consumer {
    /// Creates a consumer with no assigned partitions.
    pub fn new(cluster: Cluster, options: ConsumerOptions) -> Self {
        Self { cluster, options, positions: BTreeMap::new(), rotation: 0 }
    }

    /// Replaces the assignment with these partitions and start offsets.
    pub fn assign(&mut self, offsets: BTreeMap<TopicPartition, i64>) {
        let position = |(partition, next)| (partition, Position::new(next));
        self.positions = offsets.into_iter().map(position).collect();
    }

    /// Sets the position of `partition`, and assigns the partition if necessary.
    pub fn seek(&mut self, partition: TopicPartition, offset: i64) {
        let position = self.positions.entry(partition).or_insert(Position::new(0));
        (position.next_offset, position.last_epoch) = (offset, None);
    }

    /// Stops reading `partition`.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.positions.remove(partition);
    }

    /// Returns the next offset to read in each assigned partition.
    pub fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        self.positions
            .iter()
            .map(|(partition, position)| (partition.clone(), position.next_offset))
            .collect()
    }

    /// Returns the offset after the last readable record, as of the latest response.
    pub fn end_offset(&self, partition: &TopicPartition) -> Option<i64> {
        self.positions.get(partition).map(|position| position.end_offset).filter(|end| *end >= 0)
    }

    /// Returns the follower that `partition` is read from, or `None` for the leader.
    pub fn preferred_replica(&self, partition: &TopicPartition) -> Option<i32> {
        self.positions.get(partition)?.preferred_replica.map(|(id, _)| id)
    }

    /// Fetches once, and returns no records if none arrive within `max_wait`. Retriable errors are
    /// retried for the cluster's `retry_for`.
    ///
    /// # Errors
    /// If the brokers are unreachable or return an error, or a batch is corrupt.
    pub async fn poll(&mut self) -> Result<Vec<ConsumedRecord>, Error> {
        if self.positions.is_empty() {
            self.cluster.world().clock.sleep(self.options.max_wait).await;
            return Ok(Vec::new());
        }
        let cluster = self.cluster.clone();
        self.rotation = self.rotation.wrapping_add(1);
        cluster.retry_long_poll(async || self.poll_once().await).await
    }

    async fn poll_once(&mut self) -> Result<Vec<ConsumedRecord>, Error> {
        let (by_broker, topic_ids) = self.group_by_broker().await?;
        let fetches = by_broker.into_iter().map(|(broker, partitions)| {
            let response = self.fetch(broker, partitions, &topic_ids);
            async move { (broker, response.await) }
        });
        let responses = join_all(fetches).await;
        let mut fetched = Vec::new();
        let mut first_error = None;
        for (broker, response) in responses {
            match response {
                Ok(response) => fetched.extend(response),
                Err(error) => {
                    self.clear_preferred_replica(broker);
                    first_error = first_error.or(Some(error));
                }
            }
        }
        fetched.retain(|(partition, data)| !self.update_preferred_replica(partition, data));
        // Finish every await before advancing positions, so that cancelling the poll loses no
        // records.
        for (partition, data) in &fetched {
            if data.error_code == ErrorCode::OffsetOutOfRange.number() {
                first_error = first_error.or(self.reset_offset(partition).await.err());
            }
        }
        let mut records = Vec::new();
        for (partition, data) in &fetched {
            if data.error_code != ErrorCode::OffsetOutOfRange.number() {
                first_error =
                    first_error.or(self.process_partition(partition, data, &mut records).err());
            }
        }
        match first_error {
            // Return the records first. The error recurs on the next poll.
            Some(error) if records.is_empty() => Err(error),
            Some(error) => {
                tracing::debug!(%error, "a partition could not be read");
                self.cluster.invalidate_cache();
                Ok(records)
            }
            None => Ok(records),
        }
    }

    /// Switches the partitions that were read from follower `broker` back to their leaders.
    fn clear_preferred_replica(&mut self, broker: i32) {
        for position in self.positions.values_mut() {
            position.preferred_replica = position.preferred_replica.filter(|(id, _)| *id != broker);
        }
    }

    /// Updates the preferred read replica from a response. Returns whether to fetch from another
    /// replica instead: the preferred one, or the leader if the preferred one returned an error.
    fn update_preferred_replica(
        &mut self,
        partition: &TopicPartition,
        data: &PartitionData,
    ) -> bool {
        let now = self.cluster.world().clock.tick();
        let Some(position) = self.positions.get_mut(partition) else { return false };
        if data.preferred_read_replica >= 0 {
            position.preferred_replica =
                Some((data.preferred_read_replica, now + PREFERRED_REPLICA_TTL));
            return true;
        }
        data.error_code != 0 && position.preferred_replica.take().is_some()
    }

    async fn group_by_broker(
        &self,
    ) -> Result<(BTreeMap<i32, Vec<TopicPartition>>, BTreeMap<String, Uuid>), Error> {
        let mut by_broker: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        let mut topic_ids = BTreeMap::new();
        let now = self.cluster.world().clock.tick();
        let first = self.rotation % self.positions.len();
        for partition in self.positions.keys().cycle().skip(first).take(self.positions.len()) {
            let topic = self.cluster.topic(&partition.topic, false).await?;
            let partition_metadata =
                topic.partitions.get(&partition.partition).ok_or_else(|| {
                    Error::refused(partition.to_string(), ErrorCode::UnknownTopicOrPartition)
                })?;
            let leader = partition_metadata.leader.ok_or_else(|| {
                Error::refused(partition.to_string(), ErrorCode::LeaderNotAvailable)
            })?;
            topic_ids.insert(partition.topic.clone(), topic.id);
            let preferred_replica = self.positions[partition]
                .preferred_replica
                .filter(|(_, expires_at)| now < *expires_at);
            let leader = preferred_replica.map_or(leader, |(id, _)| id);
            by_broker.entry(leader).or_default().push(partition.clone());
        }
        Ok((by_broker, topic_ids))
    }

    async fn fetch(
        &self,
        leader: i32,
        partitions: Vec<TopicPartition>,
        topic_ids: &BTreeMap<String, Uuid>,
    ) -> Result<Vec<(TopicPartition, PartitionData)>, Error> {
        let connection = self.cluster.broker(leader).await?;
        let has_ids = topic_ids.values().all(|id| !id.is_zero());
        let max_version = if has_ids { i16::MAX } else { TOPIC_ID_MIN_VERSION - 1 };
        let version = connection.version::<FetchRequest>(max_version)?;
        // Rotation can separate a topic's partitions, so look for an existing topic entry.
        let mut topics: Vec<FetchTopic> = Vec::new();
        for partition in &partitions {
            let position = self.positions[partition];
            let entry = FetchPartition {
                partition: partition.partition,
                fetch_offset: position.next_offset,
                last_fetched_epoch: match position.last_epoch {
                    Some(epoch)
                        if self.options.detects_truncation && version >= EPOCH_MIN_VERSION =>
                    {
                        epoch
                    }
                    _ => NO_EPOCH,
                },
                partition_max_bytes: self.options.partition_max_bytes,
                ..Default::default()
            };
            match topics.iter_mut().find(|topic| topic.topic == partition.topic.as_str()) {
                Some(topic) => topic.partitions.push(entry),
                None => topics.push(FetchTopic {
                    topic: Str::from(&partition.topic),
                    topic_id: topic_ids[&partition.topic],
                    partitions: vec![entry],
                    ..Default::default()
                }),
            }
        }
        let body = FetchRequest {
            max_wait_ms: i32::try_from(self.options.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.options.min_bytes,
            max_bytes: self.options.max_bytes,
            isolation_level: i8::from(self.options.isolation == Isolation::Committed),
            session_epoch: NO_SESSION_EPOCH,
            rack_id: match &self.options.rack {
                Some(rack) if version >= RACK_MIN_VERSION => Str::from(rack),
                _ => Str::default(),
            },
            topics,
            ..Default::default()
        };
        let timeout = self.cluster.options().request_timeout.saturating_add(self.options.max_wait);
        let response = connection.send_with_version(&body, version, timeout).await?;
        Error::check(response.error_code, || format!("a fetch from broker {leader}"), None)?;
        let mut fetched = Vec::new();
        for topic in response.responses {
            let name = if version >= TOPIC_ID_MIN_VERSION {
                topic_ids
                    .iter()
                    .find(|(_, id)| **id == topic.topic_id)
                    .map(|(name, _)| name.clone())
            } else {
                Some(topic.topic.to_string())
            };
            let Some(name) = name else { continue };
            for data in topic.partitions {
                let partition = TopicPartition::new(&name, data.partition_index);
                if partitions.contains(&partition) {
                    fetched.push((partition, data));
                }
            }
        }
        Ok(fetched)
    }

    /// Resets an out-of-range position as `on_out_of_range` specifies, or fails if it is unset.
    async fn reset_offset(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        let next = self.positions[partition].next_offset;
        let Some(reset_to) = self.options.on_out_of_range else {
            let context = format!("{partition} at offset {next}");
            return Err(Error::refused(context, ErrorCode::OffsetOutOfRange));
        };
        let admin = crate::Admin::new(self.cluster.clone());
        let partitions = BTreeSet::from([partition.clone()]);
        let offsets = admin.offsets_or_end(reset_to, &partitions, self.options.isolation).await?;
        if let Some(offset) = offsets.get(partition) {
            tracing::warn!("{partition}: offset {next} is out of range; resetting to {offset}");
            self.seek(partition.clone(), *offset);
        }
        Ok(())
    }

    /// Decodes the records of one partition and advances its position past them.
    fn process_partition(
        &mut self,
        partition: &TopicPartition,
        data: &PartitionData,
        records: &mut Vec<ConsumedRecord>,
    ) -> Result<(), Error> {
        let next = self.positions[partition].next_offset;
        Error::check(data.error_code, || format!("{partition} at offset {next}"), None)?;
        let position =
            self.positions.get_mut(partition).expect("only assigned partitions are processed");
        if data.diverging_epoch.end_offset >= 0 {
            let end = data.diverging_epoch.end_offset.min(next);
            if end < next {
                tracing::warn!(
                    "{partition}: the log was truncated; going back from offset {next} to {end}"
                );
            }
            (position.next_offset, position.last_epoch) = (end, None);
            return Ok(());
        }
        position.end_offset = match self.options.isolation {
            Isolation::Uncommitted => data.high_watermark,
            Isolation::Committed if data.last_stable_offset >= 0 => data.last_stable_offset,
            Isolation::Committed => data.high_watermark,
        };
        let Some(bytes) = data.records.clone().map(wire::Records::into_bytes) else {
            return Ok(());
        };
        let aborted = match self.options.isolation {
            Isolation::Committed => data.aborted_transactions.as_deref().unwrap_or(&[]),
            Isolation::Uncommitted => &[],
        };
        let next_offset = decode_batches(partition, position.next_offset, &bytes, aborted, records);
        position.next_offset = next_offset?;
        let headers = Batches::new(&bytes).map_while(Result::ok).map(|it| *it.header());
        let last = headers.take_while(|it| it.next_offset() <= position.next_offset).last();
        position.last_epoch = last.map(|it| it.leader_epoch).or(position.last_epoch);
        Ok(())
    }
}

/// Decodes the records from offset `next` into `records`, and returns the next offset to fetch. A
/// truncated last batch is left for the next fetch. No records of a corrupt batch are returned.
pub(crate) fn decode_batches(
    partition: &TopicPartition,
    next: i64,
    bytes: &Bytes,
    aborted: &[AbortedTransaction],
    records: &mut Vec<ConsumedRecord>,
) -> Result<i64, Error> {
    let initial_len = records.len();
    let mut decoder = BatchDecoder {
        headers_left: None,
        partition,
        next_offset: next,
        aborted: AbortedTransactions::new(aborted),
        limits: Limits::default(),
        records,
    };
    for batch in Batches::new(bytes) {
        let result = match batch {
            Ok(batch) => decoder.decode(bytes, batch),
            Err(wire::record::BatchError::Truncated { .. }) => break,
            Err(error) => Err(error.to_string()),
        };
        if let Err(reason) = result {
            let (partition, offset) = (partition.to_string(), decoder.next_offset);
            if decoder.records.len() > initial_len {
                // Return the preceding records. The next fetch starts at the corrupt batch and
                // fails.
                break;
            }
            return Err(Error::CorruptBatch { partition, offset, reason });
        }
    }
    Ok(decoder.next_offset)
}

struct BatchDecoder<'a> {
    partition: &'a TopicPartition,
    next_offset: i64,
    aborted: AbortedTransactions<'a>,
    limits: Limits,
    /// How many more headers may be decoded, if that is limited.
    headers_left: Option<usize>,
    records: &'a mut Vec<ConsumedRecord>,
}

impl BatchDecoder<'_> {
    fn decode(&mut self, response: &Bytes, batch: Batch<'_>) -> Result<(), String> {
        batch.verify().map_err(|error| error.to_string())?;
        let header = *batch.header();
        let decompressed = batch.records(self.limits).map_err(|error| error.to_string())?;
        let is_aborted = header.is_transactional() && self.aborted.is_aborted(&header);
        if header.is_control() {
            let first =
                decompressed.iter().next().transpose().map_err(|error| error.to_string())?;
            let kind = first.and_then(|record| record.key).and_then(ControlType::from_key);
            if kind == Some(ControlType::Abort) {
                self.aborted.on_abort_marker(header.producer_id);
            }
        } else if !is_aborted {
            // Decompressed records are in a separate buffer. Copy it once and share it among the
            // records.
            let buffer = if decompressed.bytes().as_ptr() == batch.payload().as_ptr() {
                response.slice_ref(batch.payload())
            } else {
                Bytes::copy_from_slice(decompressed.bytes())
            };
            let initial_len = self.records.len();
            for record in &decompressed {
                let record = record.inspect_err(|_| self.records.truncate(initial_len));
                let record = record.map_err(|error| error.to_string())?;
                if record.offset < self.next_offset {
                    continue;
                }
                if let Some(left) = &mut self.headers_left {
                    let count = record.headers().count();
                    if count > batches::RECORD_HEADERS_MAX.min(*left) {
                        return Err("it has more headers than this reader allows".to_owned());
                    }
                    *left -= count;
                }
                let to_bytes = |slice: &[u8]| shared_slice(&buffer, decompressed.bytes(), slice);
                self.records.push(ConsumedRecord {
                    topic: self.partition.topic.clone(),
                    partition: self.partition.partition,
                    offset: record.offset,
                    leader_epoch: header.leader_epoch,
                    timestamp: record.timestamp,
                    key: record.key.map(to_bytes),
                    value: record.value.map(to_bytes),
                    headers: record
                        .headers()
                        .map(|h| (to_bytes(h.key), h.value.map(to_bytes)))
                        .collect(),
                });
            }
        }
        self.next_offset = self.next_offset.max(header.next_offset());
        Ok(())
    }
}

/// Returns the range of `buffer` that corresponds to `slice` within `bytes`. `buffer` and `bytes`
/// must have the same content.
fn shared_slice(buffer: &Bytes, bytes: &[u8], slice: &[u8]) -> Bytes {
    if slice.is_empty() {
        return Bytes::new();
    }
    let start = slice.as_ptr() as usize - bytes.as_ptr() as usize;
    buffer.slice(start..start + slice.len())
}

/// Tracks which producers are in an aborted transaction at the current offset.
struct AbortedTransactions<'a> {
    /// Aborted transactions that have not started yet, sorted by first offset.
    pending: std::collections::VecDeque<&'a AbortedTransaction>,
    active_producers: BTreeSet<i64>,
}

impl<'a> AbortedTransactions<'a> {
    fn new(aborted: &'a [AbortedTransaction]) -> Self {
        let mut pending: Vec<_> = aborted.iter().collect();
        pending.sort_by_key(|transaction| transaction.first_offset);
        Self { pending: pending.into(), active_producers: BTreeSet::new() }
    }

    fn is_aborted(&mut self, header: &wire::record::Header) -> bool {
        while let Some(next) = self.pending.front() {
            if next.first_offset > header.last_offset() {
                break;
            }
            self.active_producers.insert(next.producer_id);
            self.pending.pop_front();
        }
        self.active_producers.contains(&header.producer_id)
    }

    fn on_abort_marker(&mut self, producer_id: i64) {
        self.active_producers.remove(&producer_id);
    }
}

#[cfg(test)]
mod tests {
    use wire::record::{BatchBuilder, Codec, EndMarker, NewRecord};

    use super::*;

    fn batch(base: i64, codec: Codec, values: &[&str]) -> BatchBuilder {
        let mut builder = BatchBuilder::new(codec);
        builder.base_offset = base;
        for value in values {
            builder.push(&NewRecord::new("k", value.as_bytes().to_vec(), 7));
        }
        builder
    }

    fn read(next: i64, bytes: Vec<u8>, aborted: &[AbortedTransaction]) -> (i64, Vec<String>) {
        let mut records = Vec::new();
        let partition = TopicPartition::new("t", 0);
        let next = decode_batches(&partition, next, &bytes.into(), aborted, &mut records).unwrap();
        let show = |record: &ConsumedRecord| {
            let value = record.value.as_ref().map(|v| String::from_utf8_lossy(v).into_owned());
            format!("{}={}", record.offset, value.unwrap_or_default())
        };
        (next, records.iter().map(show).collect())
    }

    #[test]
    fn records_before_the_position_are_skipped() {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let bytes = batch(10, codec, &["a", "b", "c"]).finish().to_vec();
            assert_eq!(read(11, bytes, &[]), (13, vec!["11=b".to_owned(), "12=c".to_owned()]));
        }
    }

    #[test]
    fn truncated_batch_is_left_for_the_next_fetch() {
        let mut bytes = batch(0, Codec::None, &["a"]).finish().to_vec();
        let second = batch(1, Codec::None, &["b"]).finish();
        bytes.extend_from_slice(&second[..second.len() - 1]);
        assert_eq!(read(0, bytes, &[]), (1, vec!["0=a".to_owned()]));
    }

    #[test]
    fn corrupt_batch_error_names_the_partition() {
        let mut bytes = batch(0, Codec::None, &["a"]).finish().to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        let partition = TopicPartition::new("t", 0);
        let error = decode_batches(&partition, 0, &bytes.into(), &[], &mut Vec::new()).unwrap_err();
        assert!(error.to_string().starts_with("t-0: a batch at offset 0"), "{error}");
    }

    #[test]
    fn records_of_an_aborted_transaction_are_skipped_until_its_marker() {
        let mut bytes = Vec::new();
        let transaction = |base, value| {
            let mut builder = batch(base, Codec::None, &[value]).producer(5, 0, 0);
            builder.transactional = true;
            builder.finish()
        };
        bytes.extend_from_slice(&transaction(0, "gone"));
        bytes.extend_from_slice(&batch(1, Codec::None, &["other"]).finish());
        let marker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 0 };
        let mut end = BatchBuilder::end_marker(5, 0, marker, 7);
        wire::record::batch::set_offset_and_epoch(&mut end, 2, 0);
        bytes.extend_from_slice(&end);
        bytes.extend_from_slice(&transaction(3, "kept"));
        let aborted =
            [AbortedTransaction { producer_id: 5, first_offset: 0, ..Default::default() }];
        let expected = vec!["1=other".to_owned(), "3=kept".to_owned()];
        assert_eq!(read(0, bytes.clone(), &aborted), (4, expected));
        assert_eq!(read(0, bytes, &[]).1.len(), 3);
    }
}
