//! The log directory as a whole: disk usage and failures, ownership of partition directories, and the memory
//! budgets that all logs share. Individual logs belong to the replica manager of their shard.

mod corruption;
mod disk_failure;
pub mod journal;
mod journal_syncs;
mod scheduler;
mod storage_use;
pub mod strays;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::memory::Share;
use broker_base::metadata::State;
use broker_base::metrics::{Counter, Metrics};
use broker_base::{data_dir, disk_stamps, previous_broker_epoch};
use broker_cluster::node::Node;
use engine::disk::Work;
use engine::{TopicId, TopicPartition};
use storage::OpenError;
use storage::journal::JournalDamage;
use tokio::sync::Semaphore;
use wire::Uuid;
use world::disk::Space;
use world::tasks::{Pool, blocking};

use self::corruption::CorruptReads;
pub use self::corruption::REPAIR_HINT;
pub use self::disk_failure::DiskFailure;
use self::journal::JournalControl;
use self::journal_syncs::JournalSyncs;
pub(crate) use self::journal_syncs::SyncLoad;
pub use self::scheduler::DiskScheduler;
use self::storage_use::StorageUse;

/// A sync that takes this long shows that the disk is saturated. A flush may have a second's records to write.
const SATURATED_JOURNAL_SYNC: Duration = Duration::from_millis(100);
const SATURATED_FLUSH: Duration = Duration::from_millis(800);

/// The broker-wide state of the log directory.
pub struct LogManager {
    pub node: Arc<Node>,
    pub metrics: Arc<Metrics>,
    pub log_dir: storage::LogDir,
    pub journal: JournalControl,
    journal_syncs: JournalSyncs,
    pub scheduler: Arc<DiskScheduler>,
    pub corrupt_reads: CorruptReads,
    /// The number of committed offsets that followers on this broker have truncated.
    pub truncated_committed: Counter,
    /// Bytes that the background verification has read.
    pub verified_bytes: Counter,
    pub storage: StorageUse,
    pub disk_failure: DiskFailure,
    /// Allows one compaction at a time.
    pub(crate) cleaner_permit: Semaphore,
    /// The memory budget for compaction.
    cleaner_budget: usize,
    /// The size in bytes of each shard's tail cache, which holds the most recently appended
    /// batches.
    pub(crate) tail_budget: usize,
    /// The memory for the responses of all replica fetchers.
    pub follower_budget: usize,
    /// The memory for downloaded objects that other shards will need.
    pub shared_download_budget: usize,
    pub(crate) write_offload_min_bytes: usize,
    /// The topic that owns each partition directory. A recreated topic may be on another shard, and must not write
    /// into a directory that is about to be deleted.
    dir_owners: Mutex<BTreeMap<TopicPartition, TopicId>>,
    /// The stray directories that were found at startup, and still have a partition's name.
    unmoved_strays: Mutex<Vec<storage::DiscoveredPartition>>,
    /// The logs that were found at startup, and are replicated again instead of being loaded.
    pub(crate) outdated: Mutex<BTreeSet<TopicPartition>>,
    /// Whether the data directory is on a case-insensitive file system.
    pub ignores_case: bool,
}

impl LogManager {
    pub fn new(
        node: Arc<Node>,
        metrics: Arc<Metrics>,
        log_dir: storage::LogDir,
        journal_damage: Option<JournalDamage>,
        shard_count: usize,
    ) -> Self {
        let state = node.state();
        let (broker, disk) = (&state.settings.broker, &*node.world.disk);
        if let Some(usage) = node.world.tasks.usage() {
            log_dir
                .limit_read_files(usize::try_from(usage.open_files_max / 8).unwrap_or(usize::MAX));
        }
        let scheduler = DiskScheduler::new(&node.world);
        disk.pace_deletions(scheduler.pace(Work::Deletion));
        log_dir.pace_compaction(scheduler.pace(Work::Compaction));
        Self {
            scheduler,
            write_offload_min_bytes: usize::try_from(broker.write_offload_min_bytes).unwrap_or(0),
            journal: JournalControl::new(&node, &log_dir, journal_damage),
            journal_syncs: JournalSyncs::default(),
            corrupt_reads: CorruptReads::default(),
            truncated_committed: Counter::default(),
            verified_bytes: Counter::default(),
            storage: StorageUse::default(),
            disk_failure: DiskFailure::default(),
            cleaner_permit: Semaphore::new(1),
            // With a bucket, a local and a remote pass may run at the same time.
            cleaner_budget: Share::Cleaner.bytes(broker, disk)
                / (1 + usize::from(broker.tier_bucket.is_some())),
            tail_budget: Share::TailCache.bytes(broker, disk) / shard_count,
            follower_budget: Share::Followers.bytes(broker, disk),
            shared_download_budget: Share::SharedDownloads.bytes(broker, disk),
            dir_owners: Mutex::default(),
            unmoved_strays: Mutex::default(),
            outdated: Mutex::default(),
            ignores_case: data_dir::ignores_case(disk, log_dir.path()),
            node,
            metrics,
            log_dir,
        }
    }

    /// Runs a sync or a flush in a pool, and records and returns its duration.
    pub(crate) async fn run_timed<T: Send + 'static>(
        &self,
        pool: Pool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> (T, Duration) {
        let clock = &self.node.world.clock;
        let started_at = clock.tick();
        self.metrics.flushes.on_start(started_at);
        let result = blocking(&*self.node.world.tasks, pool, work).await;
        let now = clock.tick();
        self.metrics.flushes.on_end(started_at, now);
        let saturated =
            if pool == Pool::Journal { SATURATED_JOURNAL_SYNC } else { SATURATED_FLUSH };
        if now >= started_at + saturated {
            self.metrics.flushes.saturated.mark(started_at, now);
        }
        (result, now.saturating_sub(started_at))
    }

    /// Prepares the directory for loading: moves stray partitions aside and drops their checkpoints.
    pub async fn prepare(&self, state: &State) -> Result<(), OpenError> {
        let disk = Arc::clone(&self.node.world.disk);
        let is_rejoining = disk_stamps::is_rejoining(&*disk, self.log_dir.path());
        let checkpoints = strays::move_strays_aside(self, state, is_rejoining).await;
        self.log_dir.limit_producer_memory(
            Share::Producers.bytes(&self.node.state().settings.broker, &*self.node.world.disk),
        );
        let log_dir = self.log_dir.clone();
        // A recreated log must not inherit the old start offset, which may be above all of its records.
        let write = move || {
            log_dir.write_checkpoints(&checkpoints)?;
            disk_stamps::end_rejoin(&*disk, log_dir.path())
        };
        let result = blocking(&*self.node.world.tasks, Pool::Flush, write).await;
        result.map_err(|source| OpenError::Io { path: self.log_dir.path().to_owned(), source })?;
        Ok(())
    }

    /// Claims a partition's directory for a topic. Returns `false` while another topic owns it.
    pub(crate) fn claim_dir(&self, name: &TopicPartition, topic: TopicId) -> bool {
        let mut owners = self.dir_owners.lock().expect("the lock is not poisoned");
        *owners.entry(self.dir_key(name)).or_insert(topic) == topic
    }

    /// Returns the key in `dir_owners`. Partitions that would share a directory have the same key.
    fn dir_key(&self, name: &TopicPartition) -> TopicPartition {
        match self.ignores_case {
            true => TopicPartition::new(name.topic.to_ascii_lowercase(), name.partition),
            false => name.clone(),
        }
    }

    /// Prevents claims on a directory that is about to be deleted, even by a new replica of the
    /// same topic.
    pub(crate) fn block_dir(&self, name: &TopicPartition) {
        let mut owners = self.dir_owners.lock().expect("the lock is not poisoned");
        owners.insert(self.dir_key(name), Uuid::ZERO);
    }

    /// Frees the name of a directory that was deleted or moved.
    pub(crate) fn release_dir(&self, name: &TopicPartition) {
        self.dir_owners.lock().expect("the lock is not poisoned").remove(&self.dir_key(name));
    }

    /// Waits up to `wait_limit` for the directories of these topics to be deleted. A starting broker deletes none, so
    /// it does not wait.
    pub async fn wait_for_dirs_released(&self, topics: &[TopicId], wait_limit: Duration) {
        const POLL_INTERVAL: Duration = Duration::from_millis(1);
        let deadline = self.node.world.clock.tick().saturating_add(wait_limit);
        let is_claimed = || {
            let owners = self.dir_owners.lock().expect("the lock is not poisoned");
            owners.values().any(|topic| topics.contains(topic))
        };
        while self.node.lifecycle.is_serving()
            && is_claimed()
            && self.node.world.clock.tick() < deadline
        {
            self.node.world.clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports a failed disk, or a full one where the caller cannot wait for space.
    pub fn report_disk_error(&self, error: &impl ToString, is_full: bool) {
        if is_full {
            self.disk_failure.report_full(error);
        } else {
            self.disk_failure.report(error);
        }
    }

    /// Records for the next start that a failed disk may have lost writes.
    pub fn mark_unclean_if_disk_failed(&self) {
        if self.disk_failure.may_have_lost_writes() {
            previous_broker_epoch::remove(&*self.node.world.disk, self.log_dir.path());
            self.log_dir.clear_boot_id();
        }
    }

    /// Returns the size and free space of the volume, if they can be read.
    pub async fn volume_space(&self) -> Option<Space> {
        let (disk, path) = (Arc::clone(&self.node.world.disk), self.log_dir.path().to_owned());
        blocking(&*self.node.world.tasks, Pool::Files, move || disk.space(&path)).await.ok()
    }

    /// The size limit of the cleaner's offset map.
    pub fn cleaner_bytes_max(&self) -> usize {
        let configured = self.node.state().settings.broker.cleaner_buffer_bytes;
        usize::try_from(configured).unwrap_or(0).min(self.cleaner_budget)
    }
}
