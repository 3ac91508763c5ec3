//! Reads remote data: records for a Fetch, offsets by timestamp, and the manifests and indexes that
//! locate them.
//!
//! A lookup never waits. A miss in the [`cache`] starts a load and returns
//! [`RemoteReadError::Loading`], and the caller retries when it completes. A Fetch continues with
//! its other partitions meanwhile.

pub(super) mod cache;
pub(super) mod disk_cache;
mod listed;
mod load;
mod record_cache;
mod segment;
mod turns;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use bytes::Bytes;
use engine::tier::{Chunk, Manifest, ManifestEntry, ManifestPointer, RemoteSegment};
use engine::{Offset, TopicId};
use storage::{
    AbortedTransaction, LogDir, ReadError, ReadRequest, RemoteSegmentReader, TimestampAndOffset,
    TimestampQuery,
};
use tokio::sync::Semaphore;
use wire::ErrorCode;
use wire::record::Batches;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};
use world::{Clock, Tasks, World};

use self::cache::{Cache, Key, Load, Part};
use self::disk_cache::DiskCache;
use self::record_cache::RecordCache;
use self::segment::{SegmentRead, Then};
use self::turns::Turns;
use super::damage::Damage;
use super::keys::{decode_error, key};
use super::limits::Limits;
use super::requests::BucketClient;
use super::transfers::rates::Rates;
use super::transfers::shares::TopicShares;
use super::transfers::window::Window;

/// The size of the parts in which a segment is loaded.
pub(super) const PART_BYTES: u64 = 2 << 20;
/// The maximum number of segments that one read examines. More than one is needed only where
/// compaction left a gap.
const SEGMENTS_MAX: usize = 4;
/// How long a blocking lookup may wait for loads (Kafka's
/// `remote.list.offsets.request.timeout.ms`).
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of the parts that are downloaded for consumers at once.
const LOADING_BYTES_MAX: usize = 256 << 20;
/// The maximum number of parts that wait to be written to the disk cache.
const DISK_WRITES_MAX: usize = 4;
/// The number of downloads of manifests and indexes that one topic leaves to the others.
const SPARE_INDEX_LOADS: usize = 2;

#[derive(Debug, thiserror::Error)]
pub enum RemoteReadError {
    /// The data is being loaded. Retry when the load completes.
    #[error("remote segment read is in progress")]
    Loading(Arc<Load>),
    #[error("remote segment read failed: {0}")]
    Bucket(#[from] BucketError),
    #[error("remote segment read timed out after {} s", READ_TIMEOUT.as_secs())]
    TimedOut,
    #[error(transparent)]
    Segment(#[from] ReadError),
}

impl RemoteReadError {
    /// Returns the error of a load that has failed, or else the load to wait for.
    pub(super) fn from_load(load: Arc<Load>) -> Self {
        load.failure().map_or(Self::Loading(load), Self::Bucket)
    }
}

impl KafkaCode for RemoteReadError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Segment(error) => error.code(),
            Self::Loading(_) | Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::Bucket(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// The result of a remote fetch.
pub struct RemoteRecords {
    /// Complete batches.
    pub chunks: Vec<Bytes>,
    /// The aborted transactions that overlap these batches.
    pub aborted: Vec<AbortedTransaction>,
}

/// A lookup of an offset by timestamp in remote storage.
#[derive(Clone, Copy)]
pub struct RemoteOffsetQuery {
    pub tier: ManifestPointer,
    pub query: TimestampQuery,
    /// The log start offset.
    pub start: Offset,
    /// The first offset on local disk.
    pub local_start: Offset,
}

/// What a reader is built from.
pub(super) struct ReaderParts {
    pub(super) requests: Arc<BucketClient>,
    pub(super) rates: Arc<Rates>,
    pub(super) damage: Arc<Damage>,
    pub(super) limits: Limits,
    pub(super) log_dir: LogDir,
    /// The size limit of the cache on disk.
    pub(super) disk_cache_bytes: i64,
}

/// Reads from the bucket for all shards, through the caches that it owns.
pub struct RemoteReader {
    requests: Arc<BucketClient>,
    rates: Arc<Rates>,
    damage: Arc<Damage>,
    limits: Limits,
    log_dir: LogDir,
    clock: Arc<dyn Clock>,
    tasks: Arc<dyn Tasks>,
    pub(super) cache: Cache,
    records: RecordCache,
    turns: Mutex<Turns>,
    pub(super) disk_cache: Arc<DiskCache>,
    /// Limit the concurrent cache loads. Manifests and indexes do not wait behind records.
    index_load_permits: Semaphore,
    index_load_shares: TopicShares,
    part_loads: Window,
    disk_write_permits: Arc<Semaphore>,
    /// The objects that have already been reported as missing or damaged.
    reported_missing: Mutex<BTreeSet<String>>,
}

impl RemoteReader {
    pub(super) fn new(world: &World, parts: ReaderParts) -> Self {
        let ReaderParts { requests, rates, damage, limits, log_dir, disk_cache_bytes } = parts;
        let disk_cache =
            DiskCache::new(&world.disk, &world.clock, log_dir.path(), disk_cache_bytes);
        Self {
            requests,
            rates,
            damage,
            limits,
            log_dir,
            clock: Arc::clone(&world.clock),
            tasks: Arc::clone(&world.tasks),
            cache: Cache::new(limits.index_bytes),
            records: RecordCache::new(limits.record_bytes),
            turns: Mutex::new(Turns::new(limits.record_bytes)),
            disk_cache: Arc::new(disk_cache),
            index_load_permits: Semaphore::new(limits.index_loads() + SPARE_INDEX_LOADS),
            index_load_shares: TopicShares::default(),
            part_loads: Window::new(&world.clock, limits.record_bytes.min(LOADING_BYTES_MAX)),
            disk_write_permits: Arc::new(Semaphore::new(DISK_WRITES_MAX)),
            reported_missing: Mutex::default(),
        }
    }

    /// Returns the reason why the disk cache is disabled, such as a nearly full volume.
    pub fn disk_cache_error(&self) -> Option<String> {
        self.disk_cache.disabled_reason()
    }

    /// Returns the size of the memory cache in bytes.
    pub fn cached_bytes(&self) -> usize {
        self.cache.bytes() + self.records.bytes()
    }

    /// Frees the cache's memory for deleted topics.
    pub fn evict_topics(&self, topics: impl Iterator<Item = TopicId>) {
        let topics = topics.collect();
        self.cache.evict_topics(&topics);
        self.records.evict_topics(&topics);
    }

    /// Drops what readers have left behind.
    pub(super) fn expire_unused(&self) {
        let now = self.clock.tick();
        self.records.expire(now);
        self.turns().expire(now);
        self.requests.expire_failures(now);
    }

    fn turns(&self) -> MutexGuard<'_, Turns> {
        self.turns.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads records from the cache. On a miss, starts the download and returns
    /// [`RemoteReadError::Loading`].
    pub async fn fetch(
        self: &Arc<Self>,
        id: PartitionId,
        tier: ManifestPointer,
        request: ReadRequest,
    ) -> Result<RemoteRecords, RemoteReadError> {
        let reader = Arc::clone(self);
        blocking(&*self.tasks, Pool::Read, move || reader.try_fetch(id, &tier, &request)).await
    }

    /// Whether the caches have room set aside for a reader of this partition.
    pub fn has_turn(&self, id: PartitionId) -> bool {
        self.turns().has_turn(id)
    }

    /// Reads records, and waits for any downloads that this requires.
    pub async fn read(
        self: &Arc<Self>,
        id: PartitionId,
        tier: ManifestPointer,
        request: ReadRequest,
    ) -> Result<RemoteRecords, RemoteReadError> {
        self.retry_until_loaded(move |reader| reader.try_fetch(id, &tier, &request)).await
    }

    /// Finds a record by timestamp.
    pub async fn search(
        self: &Arc<Self>,
        id: PartitionId,
        lookup: RemoteOffsetQuery,
    ) -> Result<Option<TimestampAndOffset>, RemoteReadError> {
        let (timestamp, from) = match lookup.query {
            TimestampQuery::AtOrAfter(timestamp) => (timestamp, lookup.start),
            TimestampQuery::From(offset) => (i64::MIN, offset.max(lookup.start)),
            TimestampQuery::Max => return self.search_max_timestamp(id, lookup).await,
        };
        self.retry_until_loaded(move |reader| reader.try_search(id, &lookup, timestamp, from)).await
    }

    /// Finds the record with the largest timestamp. A manifest's timestamp covers all records of a
    /// segment, including those below the log start. So the best candidate is searched first, then
    /// every other segment that may have a newer record.
    async fn search_max_timestamp(
        self: &Arc<Self>,
        id: PartitionId,
        lookup: RemoteOffsetQuery,
    ) -> Result<Option<TimestampAndOffset>, RemoteReadError> {
        let RemoteOffsetQuery { tier, start, .. } = lookup;
        let (mut newest, mut searched) = (None::<TimestampAndOffset>, BTreeSet::new());
        loop {
            let (newer_than, excluded) = (newest.map_or(-1, |it| it.timestamp), searched.clone());
            let next = move |reader: &Arc<Self>| {
                reader.max_timestamp_segment(id, &lookup, newer_than, &excluded)
            };
            let Some(meta) = self.retry_until_loaded(next).await? else { return Ok(newest) };
            searched.insert(meta.base);
            let mut position = None;
            loop {
                let search_step = move |reader: &Arc<Self>| {
                    let manifest = reader.manifest(id, &tier)?;
                    SegmentRead { reader, partition: id, manifest: &manifest, meta, from: start }
                        .run(|segment, read| {
                            let (newest, next) =
                                segment.scan_max_timestamp(position, start, read)?;
                            Ok((
                                (newest, next),
                                if next.is_some() { Then::Continues } else { Then::Stops },
                            ))
                        })
                };
                let (result, next) = self.retry_until_loaded(search_step).await?;
                (newest, position) = (TimestampAndOffset::latest_of(newest, result), next);
                if position.is_none() {
                    break;
                }
            }
        }
    }

    /// Returns the segment with the largest timestamp above `newer_than`, skipping the base offsets
    /// in `excluded`.
    fn max_timestamp_segment(
        self: &Arc<Self>,
        id: PartitionId,
        lookup: &RemoteOffsetQuery,
        newer_than: i64,
        excluded: &BTreeSet<Offset>,
    ) -> Result<Option<RemoteSegment>, RemoteReadError> {
        let manifest = self.manifest(id, &lookup.tier)?;
        let mut newest: Option<RemoteSegment> = None;
        for entry in manifest.newest_first() {
            if entry.newest_ms() <= newest.map_or(newer_than, |it| it.newest_ms) {
                break;
            }
            let segments = match entry {
                ManifestEntry::Segment(meta) => vec![*meta],
                ManifestEntry::Chunk(chunk) => Vec::clone(&*self.chunk_entries(id, chunk)?),
            };
            let is_candidate = |it: &RemoteSegment| {
                it.end > lookup.start
                    && it.base < lookup.local_start
                    && !excluded.contains(&it.base)
            };
            for meta in segments.into_iter().filter(is_candidate) {
                if meta.newest_ms > newest.map_or(newer_than, |it| it.newest_ms) {
                    newest = Some(meta);
                }
            }
        }
        Ok(newest)
    }

    /// Runs `operation` in the read pool, and repeats it after each load until it has no cache
    /// miss.
    pub(super) async fn retry_until_loaded<T: Send + 'static>(
        self: &Arc<Self>,
        operation: impl Fn(&Arc<Self>) -> Result<T, RemoteReadError> + Clone + Send + 'static,
    ) -> Result<T, RemoteReadError> {
        let deadline = self.clock.tick() + READ_TIMEOUT;
        loop {
            let (reader, operation) = (Arc::clone(self), operation.clone());
            let load = match blocking(&*self.tasks, Pool::Read, move || operation(&reader)).await {
                Err(RemoteReadError::Loading(load)) => load,
                result => return result,
            };
            self.clock
                .timeout_at(deadline, load.wait_until_done())
                .await
                .ok_or(RemoteReadError::TimedOut)?;
        }
    }

    fn try_fetch(
        self: &Arc<Self>,
        id: PartitionId,
        tier: &ManifestPointer,
        request: &ReadRequest,
    ) -> Result<RemoteRecords, RemoteReadError> {
        if request.from < tier.start {
            let (offset, start, end) = (request.from, tier.start, tier.end);
            return Err(ReadError::OutOfRange { offset, start, end }.into());
        }
        // A clone's manifest also lists the records that its original has written since.
        let request = &ReadRequest { limit: request.limit.min(tier.end), ..*request };
        let manifest = self.manifest(id, tier)?;
        let mut from = request.from;
        for _ in 0..SEGMENTS_MAX {
            let Some(meta) = self.find_segment(id, &manifest, from, i64::MIN)? else { break };
            let segment_read =
                SegmentRead { reader: self, partition: id, manifest: &manifest, meta, from };
            let records = segment_read.run(|segment, read| {
                let Some(chunks) = segment.fetch(request, read)? else {
                    return Ok((None, Then::NextSegment));
                };
                let then = if end_offset(&chunks) == Some(meta.end) {
                    Then::NextSegment
                } else {
                    Then::Continues
                };
                let aborted = segment.aborted(request.from, meta.end);
                Ok((Some(RemoteRecords { chunks, aborted }), then))
            })?;
            if let Some(records) = records {
                segment_read.move_to(end_offset(&records.chunks).unwrap_or(from));
                return Ok(records);
            }
            from = meta.end;
        }
        // The leader detects this gap and looks for another manifest
        // ([`super::recovery`]).
        Err(ReadError::SegmentChanged(key(id, &tier.name()).into()).into())
    }

    fn try_search(
        self: &Arc<Self>,
        id: PartitionId,
        lookup: &RemoteOffsetQuery,
        timestamp: i64,
        mut from: Offset,
    ) -> Result<Option<TimestampAndOffset>, RemoteReadError> {
        let manifest = self.manifest(id, &lookup.tier)?;
        loop {
            let meta = self.find_segment(id, &manifest, from, timestamp)?;
            let Some(meta) = meta.filter(|meta| meta.base < lookup.local_start) else {
                return Ok(None);
            };
            let result =
                SegmentRead { reader: self, partition: id, manifest: &manifest, meta, from }.run(
                    |segment, read| Ok((segment.search(timestamp, from, read)?, Then::Stops)),
                )?;
            if result.is_some() {
                return Ok(result);
            }
            from = meta.end;
        }
    }

    /// Returns the first segment that ends after `from` and may have a record at or after
    /// `timestamp`.
    pub(super) fn find_segment(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        mut from: Offset,
        timestamp: i64,
    ) -> Result<Option<RemoteSegment>, RemoteReadError> {
        loop {
            let chunk = match manifest.find_by_timestamp(timestamp, from) {
                None => return Ok(None),
                Some(ManifestEntry::Segment(meta)) => return Ok(Some(*meta)),
                Some(ManifestEntry::Chunk(chunk)) => chunk,
            };
            let entries = self.chunk_entries(id, chunk)?;
            let matches = |meta: &&RemoteSegment| meta.end > from && meta.newest_ms >= timestamp;
            if let Some(meta) = entries.iter().find(matches) {
                return Ok(Some(*meta));
            }
            from = chunk.end;
        }
    }

    /// Returns the next segment that ends after `from`, or all segments of its chunk.
    pub(super) fn next_segments(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        from: Offset,
    ) -> Result<Vec<RemoteSegment>, RemoteReadError> {
        match manifest.find_by_timestamp(i64::MIN, from) {
            None => Ok(Vec::new()),
            Some(ManifestEntry::Segment(meta)) => Ok(vec![*meta]),
            Some(ManifestEntry::Chunk(chunk)) => Ok(Vec::clone(&*self.chunk_entries(id, chunk)?)),
        }
    }

    /// Returns the manifest that a pointer references.
    pub(super) fn manifest(
        self: &Arc<Self>,
        partition: PartitionId,
        tier: &ManifestPointer,
    ) -> Result<Arc<Manifest>, RemoteReadError> {
        let tier = *tier;
        let key = Key { partition, object: tier.name(), part: Part::Parsed };
        self.get_or_load(key, None, move |object| {
            tier.decode_manifest(&object).map_err(|error| decode_error(&key.object, &error))
        })
    }

    /// Returns the segment entries of a chunk.
    pub(super) fn chunk_entries(
        self: &Arc<Self>,
        partition: PartitionId,
        chunk: &Chunk,
    ) -> Result<Arc<Vec<RemoteSegment>>, RemoteReadError> {
        let chunk = *chunk;
        let key = Key { partition, object: chunk.name(), part: Part::Parsed };
        self.get_or_load(key, None, move |object| {
            chunk.decode(&object).map_err(|error| decode_error(&key.object, &error))
        })
    }

    /// Returns a remote segment with its indexes loaded.
    pub(super) fn segment(
        self: &Arc<Self>,
        partition: PartitionId,
        manifest: &Manifest,
        meta: &RemoteSegment,
    ) -> Result<Arc<RemoteSegmentReader>, RemoteReadError> {
        let key = Key { partition, object: meta.name(), part: Part::Parsed };
        let indexes = meta.log_bytes..meta.log_bytes + u64::from(meta.index_bytes);
        let (log_dir, meta, epochs) = (self.log_dir.clone(), *meta, manifest.epochs().clone());
        self.get_or_load(key, Some(indexes), move |indexes| {
            let segment = log_dir.open_remote_segment(&meta, &indexes, &epochs);
            segment.map_err(|error| BucketError::NotFound(error.to_string()))
        })
    }
}

/// Returns the offset after the last of these batches.
fn end_offset(chunks: &[Bytes]) -> Option<Offset> {
    let last = Batches::new(chunks.last()?).map_while(Result::ok).last()?;
    Some(last.header().next_offset())
}
