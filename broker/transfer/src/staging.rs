//! Gathers the new records of all partitions that this broker replicates through the bucket, and uploads
//! them in shared objects (ADR 0038). [`engine::replication::via_bucket`] decides which records those are.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::memory::Share;
use broker_replicas::partition::FetchIsolation;
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::TieredStorage;
use bytes::{Bytes, BytesMut};
use engine::fetch_session::PartitionFetch;
use engine::replication::via_bucket::{
    ObjectRange, RateSwitch, Staging, UploadedRange, gather_interval,
};
use engine::{BrokerId, LeaderEpoch, Offset};
use wire::record::batch::crc32c;
use world::tasks::PeriodicYield;

use crate::log_reader::{LogReader, PartitionRead, Reader};

const OBJECT_BYTES_MAX: usize = 8 << 20;
/// How often a quiet broker measures its traffic.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);
/// A slow store may still take small objects in time, so a probe is as large as a usual one.
const PROBE_BYTES: usize = 256 << 10;

/// Offsets of one partition in one leader epoch.
#[derive(Clone)]
struct Slice {
    id: PartitionId,
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
    /// The partition's replicas, sorted.
    replicas: Arc<[BrokerId]>,
}

struct Uploader {
    replicas: Rc<ReplicaManager>,
    tiers: Arc<TieredStorage>,
    /// The bytes that objects may take in memory. One batch may exceed it.
    budget: usize,
    in_flight: Cell<usize>,
    is_probing: Cell<bool>,
}

/// Runs the broker's uploader forever.
pub async fn run(replicas: &Rc<ReplicaManager>, tiers: &Arc<TieredStorage>) {
    let world = replicas.node.world.clone();
    let budget = Share::Staging.bytes(&replicas.node.state().settings.broker, &*world.disk);
    let uploader = Rc::new(Uploader {
        replicas: Rc::clone(replicas),
        tiers: Arc::clone(tiers),
        budget,
        in_flight: Cell::new(0),
        is_probing: Cell::new(false),
    });
    let (mut switch, mut was_busy) = (RateSwitch::default(), false);
    loop {
        let (now, node) = (world.clock.tick(), &uploader.replicas.node);
        let written =
            uploader.replicas.logs.metrics.sum(|shard| shard.via_bucket_written_bytes.get());
        let min_rate = node.state().settings.broker.replication_bucket_min_rate.unsigned_abs();
        if !node.state().settings.broker.replication_bucket_producer_fallback {
            switch.forget_slowdown();
        }
        let fallback = switch.update(written, min_rate, now);
        let is_busy = fallback.is_none();
        uploader.tiers.replication.set_staging_fallback(fallback);
        uploader.tiers.replication.expire_downloads();
        // Requests that began while the broker was busy may still start staging.
        if is_busy || was_busy {
            was_busy = uploader.gather().await || is_busy;
        }
        if uploader.tiers.replication.should_probe_uploads() && !uploader.is_probing.replace(true) {
            let uploader = Rc::clone(&uploader);
            node.supervisor.spawn_essential("staging-probe", async move {
                // The request itself records whether uploads work again.
                let _ = uploader.tiers.replication.upload_staged(vec![0; PROBE_BYTES].into()).await;
                uploader.is_probing.set(false);
            });
        }
        let interval = match was_busy {
            true => gather_interval(world.rng.next_u64("gather-interval")),
            false => QUIET_INTERVAL,
        };
        world.clock.sleep_until(now + interval).await;
    }
}

/// Returns a shard's records that are not staged yet, and whether any partition is staging.
fn pending_on_shard(replicas: &Rc<ReplicaManager>) -> (Vec<Slice>, bool) {
    let (now, mut pending) = (replicas.now(), Vec::new());
    let mut staging = replicas.staging.borrow_mut();
    staging.retain(|id| {
        let Ok(partition) = replicas.partition(*id) else { return false };
        let mut partition = partition.borrow_mut();
        let offsets = partition.offsets();
        let Some(from) =
            partition.staging().and_then(|it| it.next_offset(offsets.high_watermark, now.tick))
        else {
            partition.set_staging(None, now);
            return false;
        };
        if from < offsets.end {
            let mut brokers = partition.assignment().replicas.clone();
            brokers.sort_unstable();
            pending.push(Slice {
                id: *id,
                epoch: partition.leader_epoch(),
                offsets: from..offsets.end,
                replicas: brokers.into(),
            });
        }
        true
    });
    (pending, !staging.is_empty())
}

impl Uploader {
    /// Starts uploading what has been appended. Returns whether any partition is staging.
    async fn gather(self: &Rc<Self>) -> bool {
        let (mut pending, mut is_staging) = (Vec::new(), false);
        for index in 0..self.replicas.router.len() {
            let found = self.replicas.router.shard(index).call(pending_on_shard).await;
            let (slices, has_staging) = found.unwrap_or_default();
            pending.extend(slices);
            is_staging |= has_staging;
        }
        // Partitions with the same replicas are adjacent, so that a follower needs few requests.
        pending.sort_by(|a, b| a.replicas.cmp(&b.replicas));
        let (mut object, mut size) = (Vec::new(), 0);
        // A read ends at the end of a segment or of an object.
        while !pending.is_empty() && self.in_flight.get() < self.budget {
            let read = self
                .read(
                    &mut pending,
                    (OBJECT_BYTES_MAX - size).min(self.budget - self.in_flight.get()),
                )
                .await;
            let bytes: usize = read.iter().flat_map(|(_, chunks)| chunks).map(Bytes::len).sum();
            if bytes == 0 {
                break;
            }
            self.in_flight.update(|used| used + bytes);
            let ends = read.iter().map(|(slice, _)| (slice.clone(), ())).collect();
            self.update(ends, |staging, offsets, (), _| staging.on_read(offsets.end)).await;
            object.extend(read);
            size += bytes;
            if size >= OBJECT_BYTES_MAX * 7 / 8 {
                self.start_upload(std::mem::take(&mut object), std::mem::take(&mut size));
            }
        }
        if size > 0 {
            self.start_upload(object, size);
        }
        is_staging
    }

    fn start_upload(self: &Rc<Self>, parts: Vec<(Slice, Vec<Bytes>)>, size: usize) {
        let upload = Rc::clone(self).upload(parts, size);
        self.replicas.node.supervisor.spawn_essential("staging-upload", upload);
    }

    /// Reads about `max_bytes`, and leaves the rest in `pending`.
    async fn read(&self, pending: &mut Vec<Slice>, max_bytes: usize) -> Vec<(Slice, Vec<Bytes>)> {
        let to_read = |(plan_index, slice): (usize, &Slice)| {
            let params = PartitionFetch {
                fetch_offset: slice.offsets.start,
                max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                unsynced_from: None,
            };
            PartitionRead { plan_index, id: slice.id, params }
        };
        let (reads, mut results): (Vec<_>, _) =
            (pending.iter().enumerate().map(to_read).collect(), Vec::new());
        // If the epoch changes meanwhile, the result is ignored.
        let reader = Reader::Loader { view: FetchIsolation::LogEnd, leader_epoch: -1 };
        LogReader { replicas: &self.replicas, tiers: &self.tiers, reader: &reader }
            .read(&reads, &mut results, max_bytes, None)
            .await;
        results.sort_by_key(|it| it.plan_index);
        let mut read = Vec::new();
        for result in results.into_iter().filter(|it| it.error == 0 && it.bytes > 0) {
            let (slice, end) = (&mut pending[result.plan_index], result.next_offset());
            read.push((
                Slice { offsets: slice.offsets.start..end, ..slice.clone() },
                result.records.chunks().cloned().collect(),
            ));
            slice.offsets.start = end;
        }
        pending.retain(|it| !it.offsets.is_empty());
        read
    }

    async fn upload(self: Rc<Self>, parts: Vec<(Slice, Vec<Bytes>)>, size: usize) {
        let (mut object, mut slices, mut yielder) =
            (BytesMut::with_capacity(size), Vec::new(), PeriodicYield::every(64));
        for (slice, chunks) in parts {
            let start = object.len();
            chunks.iter().for_each(|chunk| object.extend_from_slice(chunk));
            slices.push((slice, start..object.len(), crc32c(&object[start..])));
            yielder.step().await;
        }
        let key = self.tiers.replication.upload_staged(object.freeze()).await.ok();
        let ranges = slices.iter().map(|(slice, bytes, crc)| {
            let range = ObjectRange {
                object: key?,
                position: bytes.start.try_into().ok()?,
                len: bytes.len().try_into().ok()?,
                crc: *crc,
            };
            Some((range, &*slice.replicas))
        });
        // After a failure there are no ranges.
        let ranges = ranges.collect::<Option<Vec<_>>>().unwrap_or_default();
        let mut uploaded = UploadedRange::plan(&ranges).into_iter();
        let results = slices.into_iter().map(|(slice, ..)| (slice, uploaded.next())).collect();
        self.update(results, Staging::on_uploaded).await;
        self.in_flight.update(|used| used - size);
        self.tiers.replication.notify_uploaded();
    }

    /// Applies `change` to each partition that is still in the slice's epoch.
    async fn update<T: Send + 'static>(
        &self,
        mut slices: Vec<(Slice, T)>,
        change: fn(&mut Staging, Range<Offset>, T, Duration),
    ) {
        let shards = self.replicas.router.len();
        while let Some(id) = slices.first().map(|(slice, _)| slice.id) {
            let owned: Vec<_> = slices
                .extract_if(.., |(slice, _)| slice.id.shard(shards) == id.shard(shards))
                .collect();
            let work = move |replicas: &Rc<ReplicaManager>| {
                for (Slice { id, epoch, offsets, .. }, value) in owned {
                    if let Ok(partition) = replicas.partition(id)
                        && let Some(staging) =
                            partition.borrow_mut().staging().filter(|it| it.epoch() == epoch)
                    {
                        change(staging, offsets, value, replicas.now().tick);
                    }
                }
            };
            self.replicas.on_owner(id, work).await;
        }
    }
}
