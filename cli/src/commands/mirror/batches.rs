//! Reads a partition's batches as they are stored, within the cluster's quota.

use std::time::Duration;

use bytes::Bytes;
use client::mirror_source::MirrorSource;
use client::{Cluster, Error, TopicPartition};
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::record::{Batch, Header};
use wire::{ErrorCode, FetchRequest};

use super::inventory::ranges;

const FETCH_BYTES: i32 = 4 << 20;
/// Kafka returns nothing while a response would exceed the quota, so a smaller one gets through sooner.
const THROTTLED_FETCH_BYTES: i32 = 512 << 10;
/// The last version of Fetch that identifies topics by name.
const FETCH_VERSION: i16 = 12;
/// A broker reads nothing from a throttled connection, so a fetch also waits for the pauses of those before it.
const TIMEOUT_MIN: Duration = Duration::from_secs(120);
/// How long a broker may take to get records from its bucket.
const REMOTE_WAIT_MS: i32 = 2000;

fn refused(partition: &TopicPartition, code: ErrorCode) -> Error {
    Error::Refused { context: partition.to_string(), code, message: None }
}

/// Fetches the start of `offsets`. The result is only empty if they are.
pub(super) async fn fetch(
    cluster: &Cluster,
    name: &TopicPartition,
    offsets: std::ops::Range<i64>,
    mut max_bytes: i32,
) -> Result<Bytes, Error> {
    let attempt = async || loop {
        let topic = cluster.topic(&name.topic, false).await?;
        let leader = topic.partitions.get(&name.partition).and_then(|partition| partition.leader);
        let connection = cluster
            .broker(leader.ok_or_else(|| refused(name, ErrorCode::LeaderNotAvailable))?)
            .await?;
        let wanted = FetchPartition {
            partition: name.partition,
            fetch_offset: offsets.start,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: if offsets.is_empty() { 0 } else { REMOTE_WAIT_MS },
            min_bytes: 1,
            max_bytes,
            topics: vec![FetchTopic {
                topic: name.topic.as_str().into(),
                partitions: vec![wanted],
                ..Default::default()
            }],
            ..Default::default()
        };
        let version = connection.version::<FetchRequest>(FETCH_VERSION)?;
        let response = connection
            .send_with_version(
                &request,
                version,
                cluster.options().request_timeout.max(TIMEOUT_MIN),
            )
            .await?;
        let data = response.responses.iter().flat_map(|topic| &topic.partitions).next();
        if let Some(data) = data.filter(|data| data.error_code != 0) {
            return Err(refused(
                name,
                ErrorCode::from_number(data.error_code).unwrap_or(ErrorCode::UnknownServerError),
            ));
        }
        let is_throttled = response.throttle_time_ms > 0;
        if is_throttled {
            max_bytes = max_bytes.min(THROTTLED_FETCH_BYTES);
            cluster
                .world()
                .clock
                .sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()))
                .await;
        }
        match data.and_then(|data| data.records.as_ref()?.chunks().find(|chunk| !chunk.is_empty()))
        {
            Some(batches) => return Ok(batches.clone()),
            None if data.is_some() && offsets.is_empty() => return Ok(Bytes::new()),
            None if is_throttled => {}
            None => return Err(refused(name, ErrorCode::OffsetNotAvailable)),
        }
    };
    cluster.retry(attempt).await
}

/// Reads the batches of one partition, without the empty ones.
pub(super) struct Reader<'a> {
    cluster: &'a MirrorSource,
    partition: &'a TopicPartition,
    buffer: Bytes,
    /// The offset after the batches that have left `buffer`.
    position: i64,
    /// The log start offset, once a fetch was below it.
    pub(super) start: i64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(cluster: &'a MirrorSource, partition: &'a TopicPartition) -> Self {
        Self { cluster, partition, buffer: Bytes::new(), position: 0, start: 0 }
    }

    /// Returns the offsets that the partition has now.
    pub(super) async fn range(&self) -> Result<std::ops::Range<i64>, Error> {
        ranges(self.cluster, &[self.partition.clone()].into()).await[self.partition].clone()
    }

    /// Returns the first batch that has an offset in `from..end`.
    pub(super) async fn batch_from(&mut self, from: i64, end: i64) -> Result<Option<Bytes>, Error> {
        loop {
            match Header::parse(&self.buffer) {
                Ok(header) if header.size <= self.buffer.len() => {
                    if header.base_offset >= end {
                        return Ok(None);
                    }
                    if header.next_offset() > from && header.record_count > 0 {
                        return Ok(Some(self.buffer.slice(..header.size)));
                    }
                    self.buffer = self.buffer.slice(header.size..);
                    self.position = header.next_offset();
                }
                _ if self.position.max(from) >= end => return Ok(None),
                _ => self.fill(self.position.max(from)..end).await?,
            }
        }
    }

    async fn fill(&mut self, offsets: std::ops::Range<i64>) -> Result<(), Error> {
        let offset = offsets.start;
        match fetch(self.cluster.cluster(), self.partition, offsets, FETCH_BYTES).await {
            Ok(batches) => {
                Batch::parse(&batches).map_err(|error| Error::CorruptBatch {
                    partition: self.partition.to_string(),
                    offset,
                    reason: error.to_string(),
                })?;
                self.buffer = batches;
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                self.start =
                    Some(self.range().await?.start).filter(|start| *start > offset).ok_or(error)?;
                self.position = self.start;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
