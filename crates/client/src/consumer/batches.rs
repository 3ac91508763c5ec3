//! Fetches batches without decompressing them, for callers that bound their memory.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::fetch::response::PartitionData;
use wire::record::{BatchError, Batches, Header, Limits};
use wire::{FetchRequest, Records, Uuid};

use super::{AbortedTransactions, BatchDecoder, ConsumedRecord, Isolation, TOPIC_ID_MIN_VERSION};
use crate::{Cluster, Error, TopicPartition};

pub(super) const RECORD_HEADERS_MAX: usize = 10_000;

/// A batch as the broker stores it.
pub struct StoredBatch {
    pub header: Header,
    /// Whether it has records for this reader. Markers and aborted batches have none.
    pub is_visible: bool,
    bytes: Bytes,
}

impl StoredBatch {
    /// Decodes the records.
    ///
    /// # Errors
    /// If the batch is corrupt, its content or its list of headers takes more than `output_max` bytes, or a
    /// record has more than 10,000 headers.
    pub fn records(
        &self,
        partition: &TopicPartition,
        output_max: usize,
    ) -> Result<Vec<ConsumedRecord>, Error> {
        let mut records = Vec::new();
        let mut decoder = BatchDecoder {
            partition,
            next_offset: 0,
            aborted: AbortedTransactions::new(&[]),
            limits: Limits { output_max },
            headers_left: Some(output_max / size_of::<(Bytes, Option<Bytes>)>()),
            records: &mut records,
        };
        for batch in Batches::new(&self.bytes).flatten() {
            decoder
                .decode(&self.bytes, batch)
                .map_err(|reason| corrupt(partition, self.header.base_offset, reason))?;
        }
        Ok(records)
    }
}

/// What to fetch of one partition.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// The partition's index.
    pub partition: i32,
    /// An offset in the first batch.
    pub offset: i64,
    /// Only the first batch of a response can exceed this.
    pub max_bytes: usize,
}

/// One fetch from one broker.
pub struct BatchFetch<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// Its id, or zero if the brokers have none. A topic that was created again is not read.
    pub topic_id: Uuid,
    /// The isolation level.
    pub isolation: Isolation,
    /// How long the broker may wait for a batch.
    pub max_wait: Duration,
    /// The partitions, in the order in which the broker serves them.
    pub wanted: &'a [Wanted],
}

impl BatchFetch<'_> {
    /// Sends the fetch once, and returns a result for each partition.
    ///
    /// # Errors
    /// If the whole request fails.
    pub async fn send(
        &self,
        cluster: &Cluster,
        leader: i32,
    ) -> Result<BTreeMap<i32, Result<Vec<StoredBatch>, Error>>, Error> {
        let connection = cluster.broker(leader).await?;
        let max_version = if self.topic_id.is_zero() { TOPIC_ID_MIN_VERSION - 1 } else { i16::MAX };
        let version = connection.version::<FetchRequest>(max_version)?;
        let partitions = self.wanted.iter().map(|it| FetchPartition {
            partition: it.partition,
            fetch_offset: it.offset,
            partition_max_bytes: it.max_bytes.try_into().unwrap_or(i32::MAX),
            ..Default::default()
        });
        let request = FetchRequest {
            max_wait_ms: self.max_wait.as_millis().try_into().unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: self
                .wanted
                .iter()
                .map(|it| it.max_bytes)
                .sum::<usize>()
                .try_into()
                .unwrap_or(i32::MAX),
            isolation_level: i8::from(self.isolation == Isolation::Committed),
            session_epoch: super::NO_SESSION_EPOCH,
            topics: vec![FetchTopic {
                topic: self.topic.into(),
                topic_id: self.topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let timeout = cluster.options().request_timeout.saturating_add(self.max_wait);
        let response = connection.send_with_version(&request, version, timeout).await?;
        Error::check(response.error_code, || format!("a fetch from broker {leader}"), None)?;
        // A throttling broker reads no request during this time, so an earlier one could time out.
        if let Ok(ms @ 1..) = u64::try_from(response.throttle_time_ms) {
            cluster.world().clock.sleep(Duration::from_millis(ms)).await;
        }
        let offsets: BTreeMap<_, _> =
            self.wanted.iter().map(|it| (it.partition, it.offset)).collect();
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let results = partitions.filter_map(|data| {
            let offset = *offsets.get(&data.partition_index)?;
            Some((data.partition_index, self.split(data, offset)))
        });
        Ok(results.collect())
    }

    fn split(&self, data: PartitionData, offset: i64) -> Result<Vec<StoredBatch>, Error> {
        let partition = &TopicPartition::new(self.topic, data.partition_index);
        Error::check(data.error_code, || format!("{partition} at offset {offset}"), None)?;
        let bytes = data.records.map(Records::into_bytes).unwrap_or_default();
        let aborted = match self.isolation {
            Isolation::Committed => data.aborted_transactions.unwrap_or_default(),
            Isolation::Uncommitted => Vec::new(),
        };
        let mut markers = BatchDecoder {
            partition,
            next_offset: 0,
            aborted: AbortedTransactions::new(&aborted),
            limits: Limits::default(),
            headers_left: None,
            records: &mut Vec::new(),
        };
        let mut batches = Vec::new();
        let mut start = 0;
        for batch in Batches::new(&bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) => break,
                Err(_) if !batches.is_empty() => break,
                Err(error) => return Err(corrupt(partition, offset, error.to_string())),
            };
            let header = *batch.header();
            let is_aborted = header.is_transactional() && markers.aborted.is_aborted(&header);
            if header.is_control() {
                markers
                    .decode(&bytes, batch)
                    .map_err(|reason| corrupt(partition, header.base_offset, reason))?;
            }
            let is_visible = !is_aborted && !header.is_control();
            batches.push(StoredBatch {
                header,
                is_visible,
                bytes: bytes.slice(start..start + header.size),
            });
            start += header.size;
        }
        Ok(batches)
    }
}

fn corrupt(partition: &TopicPartition, offset: i64, reason: String) -> Error {
    Error::CorruptBatch { partition: partition.to_string(), offset, reason }
}
