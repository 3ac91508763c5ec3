//! Tiered storage: uploads old segments to an object storage bucket and reads them from there.
//!
//! A manifest is an object that lists a partition's remote segments. The manifest pointer in the
//! cluster metadata names the current one.
//!
//! ```text
//! partition leader     remote_log_manager ─► manifest_draft ─► upload ─► commit (CommitTier)
//!                             └────────────► orphans
//! Fetch, ListOffsets   read ─► caches ─► load (on a miss; the caller retries)
//! lagging log          reset ─► read
//! active controller    deleted_topics
//!                             │
//!                             ▼
//!                      requests ─► control thread ─► world::Bucket
//! ```
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `requests` | Object store requests, off the shards: timeouts, rate limits and backoff |
//! | `owner` | Ownership of the bucket; only the owner may write or delete |
//! | `remote_log_manager` | Schedules each led partition's remote tasks |
//! | `task_state` | Per-partition state between cycles of those tasks |
//! | `manifest_draft` | Builds the next manifest, and orders its changes |
//! | `limits`, `requests::window` | Divide the memory budget, and limit the bytes in flight |
//! | `upload::backlog`, `upload` | Upload several segments, and several parts of each, at once |
//! | `compact` | Compacts remote segments and merges small ones |
//! | `commit` | Commits the manifest pointer in the quorum |
//! | `manifest_recovery` | Recovers from a stale pointer or a lost manifest |
//! | `restore::snapshot` | Writes and selects snapshots of the cluster metadata |
//! | `restore` | Restores a cluster, or follows one as a read-only copy |
//! | `restore::check` | Keeps the snapshot current, and checks that a restore would work |
//! | `orphans` | Deletes a partition's unreferenced objects |
//! | `deleted_topics` | Deletes the objects of deleted topics |
//! | `disk` | A cache of records on disk, and freeing space when the disk is nearly full |
//! | `cache`, `read::record_cache` | Memory caches of manifests and indexes, and of records |
//! | `read::turns` | Which readers may download while the caches are too small for all |
//! | `read::segment` | Reads one segment from the caches, and reads ahead |
//! | `read::load` | Downloads objects and ranges into the caches |
//! | `read` | Reads records, and the manifests and indexes that locate them |
//! | `verify` | Checks an object against its manifest entry |
//! | `damage` | Looks for damaged segments, remembers them, and uploads them again |
//! | `reset` | Resets a local log to the remote end offset |
//!
//! `engine::tier` and `engine::metadata` decide which segment is due, what a manifest contains and
//! which broker may change the pointer; see `docs/internals/tiering.md`. Access to S3 is behind
//! [`world::Bucket`].

mod cache;
mod commit;
mod compact;
mod damage;
mod deleted_topics;
mod disk;
mod limits;
mod manifest_draft;
mod manifest_recovery;
mod orphans;
mod owner;
mod read;
mod remote_log_manager;
mod requests;
mod reset;
mod restore;
mod task_state;
mod tasks;
mod upload;
mod verify;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use config::BrokerConfig;
use engine::TopicId;
use engine::tier::{ObjectId, ObjectName, partition_prefix};
use storage::LogDir;
use tokio::sync::Semaphore;
use world::clock::Clock;
use world::{Bucket, Rng, Tasks, World};

pub(crate) use cache::Load;
pub(crate) use damage::probe::request_repairs;
pub(crate) use damage::scrub::scrub;
pub(crate) use disk::reclaim::reclaim_space;
pub(crate) use read::{RemoteOffsetQuery, RemoteReadError, RemoteRecords};
pub(crate) use remote_log_manager::{RemoteLogManager, request_orphan_cleanup, run_remote_tasks};
pub(crate) use requests::{RequestExecutor, RequestStats};
pub(crate) use reset::reset_to_remote_end;
pub(crate) use restore::check::RestoreReport;
pub(crate) use restore::cluster_id_to_restore;
pub(crate) use restore::retention::default_retention;
pub(crate) use tasks::spawn_tasks;
pub(crate) use verify::VerifyResult;

use self::cache::Cache;
use self::disk::cache::DiskCache;
use self::limits::Limits;
use self::read::record_cache::RecordCache;
use self::read::turns::Turns;
pub(crate) use self::requests::pacing::pace;
use self::requests::rates::Rates;
use self::requests::window::Window;
use self::requests::{BucketClient, BucketOperation};
use crate::ids::PartitionId;
use crate::memory::Share;
use crate::metrics::Counter;
use crate::node::Node;

/// The maximum size of the parts that are downloaded for consumers at once.
const LOADING_BYTES_MAX: usize = 256 << 20;
/// The maximum number of parts that wait to be written to the disk cache.
const DISK_WRITES_MAX: usize = 4;
/// The number of downloads of manifests and indexes that one topic leaves to the others.
const SPARE_INDEX_LOADS: usize = 2;

/// The broker's handle to remote storage, shared by all threads.
pub(crate) struct TieredStorage {
    requests: BucketClient,
    rates: Rates,
    limits: Limits,
    cache: Cache,
    records: RecordCache,
    turns: Mutex<Turns>,
    disk_cache: Arc<DiskCache>,
    log_dir: LogDir,
    clock: Arc<dyn Clock>,
    tasks: Arc<dyn Tasks>,
    rng: Arc<dyn Rng>,
    /// How long an unreferenced object is kept. It must exceed the duration of a read, of metadata
    /// propagation, and of a commit with an unknown outcome.
    grace: Duration,
    /// Limits the segment data in flight for uploads and verification.
    transfers: Window,
    /// Shows that they make progress.
    transferred_parts: Counter,
    /// Limits the segments that are uploaded at once, with one permit per part.
    backlog_permits: Semaphore,
    restore_check: restore::check::RestoreCheck,
    /// Allows one remote compaction pass at a time.
    compaction_permit: Arc<Semaphore>,
    damage: damage::Damage,
    replication: requests::replication::Status,
    /// Whether each uploaded segment is read back.
    verifies_uploads: bool,
    /// Limit the concurrent cache loads. Manifests and indexes do not wait behind records.
    index_load_permits: Semaphore,
    index_load_shares: requests::shares::TopicShares,
    part_loads: Window,
    disk_write_permits: Arc<Semaphore>,
    /// The reason why writes and deletions are suspended: another cluster owns the bucket, or this
    /// cluster has yet to be restored from it.
    fence_reason: Mutex<Option<String>>,
    /// The objects that have already been reported as missing or damaged.
    reported_missing: Mutex<BTreeSet<String>>,
    /// The lowest timestamp that the next object ID may have.
    next_id_ms: AtomicI64,
    pub(crate) metrics: TierMetrics,
}

/// Tiered storage counters since startup.
#[derive(Default)]
pub(crate) struct TierMetrics {
    /// Bytes uploaded to the bucket.
    pub(crate) uploaded_bytes: Counter,
    /// Bytes read from the bucket.
    pub(crate) read_bytes: Counter,
    /// Objects that were found to be missing or damaged.
    pub(crate) damaged_objects: Counter,
    /// Memory cache misses that were served from the disk cache.
    pub(crate) loaded_from_disk: Counter,
    /// Cache misses that were served from the bucket.
    pub(crate) loaded_from_bucket: Counter,
}

impl TieredStorage {
    /// Creates the handle and, if there is a bucket, its request executor, which must run on the
    /// control thread.
    pub(crate) fn new(
        world: &World,
        data_dir: &Path,
        log_dir: LogDir,
        bucket: Option<Arc<dyn Bucket>>,
        settings: &BrokerConfig,
    ) -> (Arc<Self>, Option<RequestExecutor>) {
        let bytes_max = settings.tier_cache_bytes;
        let disk_cache = DiskCache::new(&world.disk, &world.clock, data_dir, bytes_max);
        let (requests, executor) = BucketClient::new(world, bucket);
        let rates = Rates::default();
        rates.configure(settings);
        let limits = Limits::new(Share::TieredStorage.bytes(settings, &*world.disk));
        let tiers = Self {
            requests,
            rates,
            limits,
            cache: Cache::new(limits.index_bytes),
            records: RecordCache::new(limits.record_bytes),
            turns: Mutex::new(Turns::new(limits.record_bytes)),
            disk_cache: Arc::new(disk_cache),
            log_dir,
            clock: Arc::clone(&world.clock),
            tasks: Arc::clone(&world.tasks),
            rng: Arc::clone(&world.rng),
            grace: Duration::from_millis(settings.tier_grace_ms.unsigned_abs()),
            transfers: Window::new(&world.clock, limits.transfer_bytes),
            transferred_parts: Counter::default(),
            // For most of its upload, a segment has few parts in flight.
            backlog_permits: Semaphore::new(3 * limits.transfer_parts()),
            restore_check: restore::check::RestoreCheck::default(),
            compaction_permit: Arc::new(Semaphore::new(1)),
            damage: damage::Damage::default(),
            replication: requests::replication::Status::default(),
            verifies_uploads: settings.tier_verify_interval_ms > 0,
            index_load_permits: Semaphore::new(limits.index_loads() + SPARE_INDEX_LOADS),
            index_load_shares: requests::shares::TopicShares::default(),
            part_loads: Window::new(&world.clock, limits.record_bytes.min(LOADING_BYTES_MAX)),
            disk_write_permits: Arc::new(Semaphore::new(DISK_WRITES_MAX)),
            fence_reason: Mutex::default(),
            reported_missing: Mutex::default(),
            next_id_ms: AtomicI64::new(0),
            metrics: TierMetrics::default(),
        };
        (Arc::new(tiers), executor)
    }

    /// Whether a bucket is configured.
    pub(crate) fn is_enabled(&self) -> bool {
        self.requests.is_enabled()
    }

    /// Returns the reason why any kind of bucket request is failing.
    pub(crate) fn last_error(&self) -> Option<String> {
        let other_error = || {
            self.requests.last_error(&[
                BucketOperation::List,
                BucketOperation::Delete,
                BucketOperation::Abort,
            ])
        };
        self.upload_error().or_else(other_error)
    }

    /// Returns the reason why segments cannot be uploaded, if any.
    pub(crate) fn upload_error(&self) -> Option<String> {
        let error = self.requests.last_error(&[
            BucketOperation::Get,
            BucketOperation::Put,
            BucketOperation::Upload,
        ]);
        error.or_else(|| self.fence_reason().clone())
    }

    /// Returns the reason why the disk cache is disabled, such as a nearly full volume.
    pub(crate) fn disk_cache_error(&self) -> Option<String> {
        self.disk_cache.disabled_reason()
    }

    /// Suspends writes and deletions for `reason`, or resumes them for `None`. Returns the reason
    /// if it has changed.
    fn set_fence(&self, reason: Option<String>) -> Option<String> {
        let previous = std::mem::replace(&mut *self.fence_reason(), reason.clone());
        reason.filter(|reason| previous.as_ref() != Some(reason))
    }

    fn fence_reason(&self) -> MutexGuard<'_, Option<String>> {
        // Poisoning is harmless: a panic leaves the string valid.
        self.fence_reason.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the errors of single objects that keep failing. Each names the object and its partition.
    pub(crate) fn object_errors(&self) -> Vec<String> {
        self.requests.object_errors()
    }

    /// Describes the damaged segments that this broker has found, if there are any.
    pub(crate) fn damage_summary(&self) -> Option<String> {
        self.damage.summary()
    }

    /// Whether a segment that is known to be damaged ends at this offset.
    pub(crate) fn has_damage_before(&self, id: PartitionId, offset: engine::Offset) -> bool {
        self.damage
            .first_after(id, offset.saturating_sub(1))
            .is_some_and(|segment| segment.end == offset)
    }

    /// Lets error messages name topics, which object keys only identify by ID.
    pub(crate) fn use_topic_names(&self, node: &Arc<Node>) {
        self.requests.node.get_or_init(|| Arc::clone(node));
    }

    /// Drops what readers have left behind.
    fn expire_unused(&self) {
        let now = self.clock.tick();
        self.records.expire(now);
        self.turns().expire(now);
        self.requests.expire_failures(now);
    }

    fn turns(&self) -> MutexGuard<'_, Turns> {
        self.turns.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the request counts for each operation.
    pub(crate) fn request_stats(&self) -> impl Iterator<Item = RequestStats> {
        self.requests.stats()
    }

    /// Returns the number of requests at the price of a PUT, and at that of a GET.
    pub(crate) fn billed_requests(&self) -> (u64, u64) {
        self.requests.billed_requests()
    }

    /// Returns the size of the memory cache in bytes.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cache.bytes() + self.records.bytes()
    }

    /// Frees the cache's memory for deleted topics.
    pub(crate) fn evict_topics(&self, topics: impl Iterator<Item = TopicId>) {
        let topics = topics.collect();
        self.cache.evict_topics(&topics);
        self.records.evict_topics(&topics);
    }

    /// Returns an object ID that is greater than all earlier ones, even if the clock goes back.
    /// Recovery identifies a leader's newest manifest by its ID.
    fn new_id(&self) -> ObjectId {
        let mut random = [0; 10];
        self.rng.fill("tier-object", &mut random);
        self.next_id_ms.fetch_max(self.clock.wall_ms(), Ordering::Relaxed);
        ObjectId::new(self.next_id_ms.fetch_add(1, Ordering::Relaxed), random)
    }
}

/// Returns the bucket key of a partition's object.
fn key(id: PartitionId, name: &ObjectName) -> String {
    format!("{}{name}", partition_prefix(id.topic, id.index))
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
impl TieredStorage {
    /// Returns the handle of a simulated broker, and its empty bucket.
    fn simulated(simulation: &world::simulated::Simulation) -> (Arc<Self>, Arc<dyn Bucket>) {
        let host = simulation.add_host("broker");
        let (world, bucket, dir) =
            (simulation.world(host), simulation.bucket(host), Path::new("/data"));
        world.disk.create_dir_all(dir).unwrap();
        let log_dir = LogDir::open(Arc::clone(&world.disk), dir).unwrap();
        let settings = config::Settings::resolve(config::Properties::new()).unwrap();
        let (tiers, executor) =
            Self::new(&world, dir, log_dir, Some(Arc::clone(&bucket)), &settings.broker);
        let requests = executor.expect("there is a bucket").run();
        world::TaskSupervisor::new(&world).spawn_essential("bucket-requests", requests);
        (tiers, bucket)
    }
}

#[cfg(test)]
mod tests {
    use config::{Properties, Settings};
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    #[test]
    fn object_ids_increase_when_the_clock_goes_back() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let host = simulation.add_host("broker");
            let (world, dir) = (simulation.world(host), Path::new("/data"));
            world.disk.create_dir_all(dir).unwrap();
            let log_dir = LogDir::open(Arc::clone(&world.disk), dir).unwrap();
            let settings = Settings::resolve(Properties::new()).unwrap();
            let (tiers, _) = TieredStorage::new(&world, dir, log_dir, None, &settings.broker);
            let first = tiers.new_id();
            assert_eq!(first.created_ms(), world.clock.wall_ms());
            simulation.jump_clock(host, -3_600_000);
            let later = [tiers.new_id(), tiers.new_id()];
            assert!(first < later[0] && later[0] < later[1]);
        });
    }
}
