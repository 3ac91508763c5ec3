//! Old segments go to a bucket, and are read from there.
//!
//! ```text
//! shard   tend ─► draft ─► upload, commit ─► the active controller: CommitTier     by each partition's leader
//!           └───► sweep                      what nothing names
//! Fetch, ListOffsets ─► read ─► cache     what is not here is loaded, and asked for again
//! a log that lacks what is there ─► behind ─► read
//! active controller   collect             what is left of deleted topics
//!                        │
//!                        ▼
//!                     requests ─► the control thread ─► world::Bucket
//! ```
//!
//! | file | what is there |
//! | --- | --- |
//! | `requests` | how the bucket is asked: not by shards, with deadlines, at rates that people set, and less while it does not answer |
//! | `owner` | whose the bucket is: nobody else may write or remove |
//! | `remote_log_manager` | a leader's turn with a partition, when something is due |
//! | `diary` | what it remembers between turns |
//! | `draft` | the next manifest: what goes in, what goes out, and in which order |
//! | `upload` | a segment on its way |
//! | `compact` | of what has a newer record for its key, nothing stays there; small segments become one |
//! | `commit` | the pointer in the quorum |
//! | `rescue` | what the quorum has forgotten to be there, and what a lost manifest has named |
//! | `state` | what the cluster has decided, for one that goes on with it |
//! | `restore` | a new cluster that does so, or is a read-only copy |
//! | `sweep` | objects of a partition that nothing names |
//! | `collect` | the same for topics that are gone |
//! | `cache` | what was read lately: bounded, and each object is loaded once |
//! | `disk_cache` | more of that, on disk |
//! | `load` | an object, or a part of one, on its way here |
//! | `read` | records, and what is looked up on the way to them |
//! | `scrub` | each segment's turn to be looked at |
//! | `verify` | whether what is there still is what was written |
//! | `behind` | logs that begin behind what is in the bucket |
//!
//! What is absent: decisions. Which segment is due, what a manifest holds and who may change the pointer is known to
//! `engine::tier` and `engine::metadata`; the rules are told in `docs/internals/tiering.md`. How objects get to S3 is
//! the business of whoever implements [`world::Bucket`].

mod cache;
mod commit;
mod compact;
mod deleted_topics;
mod disk_cache;
mod load;
mod manifest_draft;
mod manifest_recovery;
mod metadata_snapshot;
mod orphans;
mod owner;
mod read;
mod remote_log_manager;
mod repair;
mod requests;
mod reset;
mod restore;
mod scrub;
mod task_state;
mod upload;
mod verify;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use config::BrokerConfig;
use engine::tier::{ObjectId, ObjectName, partition_prefix};
use storage::LogDir;
use tokio::sync::Semaphore;
use world::clock::Clock;
use world::{Bucket, Rng, Tasks, World};

pub(crate) use cache::Load;
pub(crate) use deleted_topics::collect_deleted_topics;
pub(crate) use metadata_snapshot::upload_metadata_snapshots;
pub(crate) use owner::start_first_incarnation;
pub(crate) use read::{RemoteOffsetQuery, RemoteReadError, RemoteRecords};
pub(crate) use remote_log_manager::{RemoteLogManager, request_orphan_cleanup, run_remote_tasks};
pub(crate) use requests::{RequestExecutor, RequestStats};
pub(crate) use reset::reset_to_remote_end;
pub(crate) use restore::{cluster_id_to_restore, restore, run_read_only_copy};
pub(crate) use scrub::scrub;
pub(crate) use verify::VerifyResult;

use self::cache::Cache;
use self::disk_cache::DiskCache;
pub(crate) use self::requests::pacing::pace;
use self::requests::rates::Rates;
use self::requests::{BucketClient, BucketOperation};
use crate::ids::PartitionId;
use crate::metrics::Counter;

/// So many pieces are loaded at once, of two megabytes at most.
const MAX_CONCURRENT_LOADS: usize = 8;

/// The bucket, as all threads of a broker see it.
pub(crate) struct TieredStorage {
    requests: BucketClient,
    rates: Rates,
    cache: Cache,
    disk_cache: Arc<DiskCache>,
    log_dir: LogDir,
    clock: Arc<dyn Clock>,
    tasks: Arc<dyn Tasks>,
    rng: Arc<dyn Rng>,
    /// So long an object stays that nothing names any more: longer than a read takes, than metadata need to get
    /// anywhere, and than a change of them may be in doubt.
    grace: Duration,
    /// Room for segments that are on their way there: one permit for each MiB.
    transfer_permits: Semaphore,
    /// Whose turn it is to compact what is there.
    compaction_permit: Arc<Semaphore>,
    repairs: repair::Repairs,
    /// Whether each uploaded segment is read back.
    verifies_uploads: bool,
    /// Whose turn it is to load something from there.
    load_permits: Semaphore,
    /// Why nothing is written there or removed: somebody else does that, or this cluster has yet to begin with what
    /// is there.
    fence_reason: Mutex<Option<String>>,
    /// Objects that were wanted and not there as they were written.
    reported_missing: Mutex<BTreeSet<String>>,
    /// When the next object is made, at the earliest: as its id has it.
    next_id_ms: AtomicI64,
    pub(crate) metrics: TierMetrics,
}

/// What is counted, since the start.
#[derive(Default)]
pub(crate) struct TierMetrics {
    /// Bytes that were copied.
    pub(crate) uploaded_bytes: Counter,
    /// Bytes that were read.
    pub(crate) read_bytes: Counter,
    /// Objects that were found to be missing or damaged.
    pub(crate) damaged_objects: Counter,
    /// Pieces that were not in memory, and on this disk.
    pub(crate) loaded_from_disk: Counter,
    /// Pieces that were nowhere but in the bucket.
    pub(crate) loaded_from_bucket: Counter,
}

impl TieredStorage {
    /// The bucket, and who carries out what is asked of it: to be run on the control thread.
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
        let tiers = Self {
            requests,
            rates,
            cache: Cache::default(),
            disk_cache: Arc::new(disk_cache),
            log_dir,
            clock: Arc::clone(&world.clock),
            tasks: Arc::clone(&world.tasks),
            rng: Arc::clone(&world.rng),
            grace: Duration::from_millis(settings.tier_grace_ms.unsigned_abs()),
            transfer_permits: Semaphore::new(upload::IN_FLIGHT_MIB_MAX),
            compaction_permit: Arc::new(Semaphore::new(1)),
            repairs: repair::Repairs::default(),
            verifies_uploads: settings.tier_verify_interval_ms > 0,
            load_permits: Semaphore::new(MAX_CONCURRENT_LOADS),
            fence_reason: Mutex::default(),
            reported_missing: Mutex::default(),
            next_id_ms: AtomicI64::new(0),
            metrics: TierMetrics::default(),
        };
        (Arc::new(tiers), executor)
    }

    /// Whether there is a bucket.
    pub(crate) fn is_enabled(&self) -> bool {
        self.requests.is_enabled()
    }

    /// Why the bucket does not do what this broker asks of it, if so.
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

    /// Why no segment gets there, if so.
    pub(crate) fn upload_error(&self) -> Option<String> {
        let error = self.requests.last_error(&[
            BucketOperation::Get,
            BucketOperation::Put,
            BucketOperation::Upload,
        ]);
        error.or_else(|| self.fence_reason().clone())
    }

    /// Why what is read is not kept on local disk as well, if so: logs need the room.
    pub(crate) fn disk_cache_error(&self) -> Option<String> {
        self.disk_cache.disabled_reason()
    }

    /// Gives room back when logs need it, for ever.
    pub(crate) async fn monitor_disk_space(self: Arc<Self>) {
        Arc::clone(&self.disk_cache).monitor_disk_space().await;
    }

    /// From now on nothing is written there or removed for this reason, if there is one; gives it if that is news.
    fn set_fence(&self, reason: Option<String>) -> Option<String> {
        let previous = std::mem::replace(&mut *self.fence_reason(), reason.clone());
        reason.filter(|reason| previous.as_ref() != Some(reason))
    }

    fn fence_reason(&self) -> MutexGuard<'_, Option<String>> {
        // Whoever panicked in between left a text that is whole.
        self.fence_reason.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What was asked of the bucket, by kind.
    pub(crate) fn request_stats(&self) -> impl Iterator<Item = RequestStats> {
        self.requests.stats()
    }

    /// Bytes that are kept of what was read.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cache.bytes()
    }

    /// Frees the cache's memory for deleted topics.
    pub(crate) fn forget_topics(&self, topics: impl Iterator<Item = engine::TopicId>) {
        self.cache.forget_topics(&topics.collect());
    }

    /// Larger than all before: whoever looks for the newest manifest of a leader goes by that, and its clock may have
    /// gone back.
    fn new_id(&self) -> ObjectId {
        let mut random = [0; 10];
        self.rng.fill("tier-object", &mut random);
        self.next_id_ms.fetch_max(self.clock.wall_ms(), Ordering::Relaxed);
        ObjectId::new(self.next_id_ms.fetch_add(1, Ordering::Relaxed), random)
    }
}

/// The key of an object.
fn key(id: PartitionId, name: &ObjectName) -> String {
    format!("{}{name}", partition_prefix(id.topic, id.index))
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
impl TieredStorage {
    /// Those of a broker in a simulated world, and their bucket, in which there is nothing.
    fn simulated(simulation: &world::simulated::Simulation) -> (Arc<Self>, Arc<dyn Bucket>) {
        let host = simulation.add_host("broker");
        let (world, bucket, dir) =
            (simulation.world(host), simulation.bucket(host), Path::new("/data"));
        world.disk.create_dir_all(dir).unwrap();
        let log_dir = LogDir::open(Arc::clone(&world.disk), dir).unwrap();
        let settings = config::Settings::resolve(config::Properties::new()).unwrap();
        let (tiers, executor) =
            Self::new(&world, dir, log_dir, Some(Arc::clone(&bucket)), &settings.broker);
        tokio::task::spawn_local(executor.expect("there is a bucket").run());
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
