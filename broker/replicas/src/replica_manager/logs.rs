//! Loads, closes and deletes the logs of a shard's partitions.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use engine::TopicPartition;
use engine::commit_rule::Stored;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use storage::log_dir::SyncedTo;
use storage::{
    Checkpoint, DiscoveredPartition, FlushError, FlushJob, FlushReceipt, OpenError, PartitionLog,
    RecoveryReport, RemoveJob,
};
use world::sync::lock;
use world::tasks::{Pool, blocking};

use super::ReplicaManager;
use crate::log_manager::{REPAIR_HINT, strays};
use crate::partition::{
    BULK_FLUSH_MIN_LOGS, Partition, PartitionRef, PartitionUnavailable, Settings, flush_all,
    resume_flush, sync_records, wait_for_current_flush, wait_for_jobs,
};

/// A log that could not be opened.
pub(super) struct OfflineLog {
    pub(super) reason: String,
    /// Whether the log is corrupt, so that it can be refetched from other replicas.
    is_corrupt: bool,
    pub(super) partition_dir: DiscoveredPartition,
    checkpoint: Option<Checkpoint>,
}

/// A log that was loaded at startup.
struct LoadedLog {
    name: TopicPartition,
    id: PartitionId,
    settings: Settings,
    /// The log and its recovery result, or the error message and whether the log is corrupt.
    log: Result<(PartitionLog, RecoveryReport), (String, bool)>,
    /// A flush that failed because the disk was full.
    flush: Option<FlushJob>,
}

/// The maximum number of logs that are loaded concurrently.
const MAX_CONCURRENT_LOADS: usize = 8;

/// The kind of damage that was found in a log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LogDamage {
    /// The log has a corrupt batch, or ended in one.
    Corrupt,
    /// The log ends below its own high watermark.
    Shortened,
    /// The log cannot be opened.
    Unreadable,
}

impl ReplicaManager {
    /// Loads this shard's logs that exist on disk. A corrupt log takes its partition offline, never
    /// the shard.
    pub async fn load(self: &Rc<Self>, state: &State) {
        let owned: Vec<(TopicPartition, PartitionId)> = self
            .logs
            .log_dir
            .discovered_partitions()
            .iter()
            .filter(|entry| !lock(&self.logs.outdated).contains(&entry.partition))
            .filter_map(|entry| {
                let topic = state.image.topic_by_log_name(&entry.partition.topic)?;
                topic.partition(entry.partition.partition)?;
                let id = PartitionId { topic: topic.id, index: entry.partition.partition };
                let owner = id.shard(self.router.len());
                (owner == self.index).then(|| (entry.partition.clone(), id))
            })
            .collect();
        // Load a few at a time: loading is dominated by seeks, and the pool is small.
        let mut queue = owned.into_iter();
        let (mut running, mut loaded) = (FuturesUnordered::new(), Vec::new());
        loop {
            while running.len() < MAX_CONCURRENT_LOADS
                && let Some((name, id)) = queue.next()
            {
                running.push(self.open(state, name, id));
            }
            match running.next().await {
                Some(entry) => loaded.extend(entry),
                None => break,
            }
        }
        let group_size = if loaded.len() < BULK_FLUSH_MIN_LOGS { 1 } else { loaded.len() };
        join_all(loaded.chunks_mut(group_size).map(|logs| self.flush_loaded(logs))).await;
        for entry in loaded {
            self.add_loaded(entry);
        }
        self.has_loaded.set(true);
        if self.logs.journal.damage.is_some() {
            self.mark_all_shortened(state);
        }
    }

    /// Distrusts the end of every log, also of those that have no directory.
    fn mark_all_shortened(&self, state: &State) {
        let all = state.image.topics().flat_map(|topic| {
            (0..).take(topic.partitions.len()).map(|index| PartitionId { topic: topic.id, index })
        });
        let own =
            all.filter(|id| id.shard(self.router.len()) == self.index && !self.is_unreadable(*id));
        self.shortened_logs.replace(own.map(|id| (id, LogDamage::Shortened)).collect());
    }

    /// Loads a log, if its replica is still assigned to this broker.
    async fn open(
        self: &Rc<Self>,
        state: &State,
        name: TopicPartition,
        id: PartitionId,
    ) -> Option<LoadedLog> {
        let settings = self.partition_settings(state, id)?;
        // An earlier topic's directory may still be in the way.
        if !self.logs.claim_dir(&name, id.topic) {
            return None;
        }
        let log_dir = self.logs.log_dir.clone();
        let (config, wall_ms) = (Arc::clone(&settings.log), self.now().wall_ms);
        let partition_name = name.clone();
        let mut tier = settings.tier;
        if let Some(tier) = tier.as_mut()
            && settings.is_clone()
        {
            // What the original has deleted stays on a clone's disks.
            tier.start = 0;
        }
        let synced_to =
            match (settings.has_synced_commits(), settings.partition_state.replicas.len()) {
                (true, 1) => SyncedTo::HighWatermark,
                (_, 1) if log_dir.is_same_boot() => SyncedTo::HighWatermark,
                _ => SyncedTo::RecoveryPoint,
            };
        let work = move || {
            log_dir.load_synced(&partition_name, id.topic, config, tier, wall_ms, synced_to)
        };
        let log = blocking(&*self.node.world.tasks, Pool::Files, work).await;
        let log = log.map_err(|error| {
            if matches!(error, OpenError::Io { .. }) {
                // If the broker kept running, it would stay in the ISR, be elected and serve
                // nothing.
                self.logs.report_disk_error(&error, error.is_full());
            }
            let is_corrupt =
                matches!(error, OpenError::Quarantined { .. } | OpenError::MissingStart { .. });
            let hint = if is_corrupt { format!("; hint: {REPAIR_HINT}") } else { String::new() };
            (format!("{error}{hint}"), is_corrupt)
        });
        Some(LoadedLog { name, id, settings, log, flush: None })
    }

    /// Flushes the records that a killed process left unflushed. They are about to be served, and
    /// must not be lost in a later power failure. On a full disk the flush is resumed in the
    /// background, because only a running broker deletes files.
    async fn flush_loaded(&self, loaded: &mut [LoadedLog]) {
        let started = loaded.iter_mut().filter_map(|entry| {
            let (log, _) = entry.log.as_mut().ok()?;
            log.flush_job().map(|job| (entry, job))
        });
        let (entry, mut jobs): (Vec<&mut LoadedLog>, Vec<FlushJob>) = started.unzip();
        let root = self.logs.log_dir.path().to_owned();
        let work = move || {
            let (receipts, result) = flush_each(&mut jobs, &root);
            // Keep only the jobs that have not completed.
            jobs.drain(..receipts.len());
            (receipts, result, jobs)
        };
        let (receipts, result, jobs) = blocking(&*self.node.world.tasks, Pool::Flush, work).await;
        let mut entry = entry.into_iter();
        for (receipt, entry) in receipts.into_iter().zip(entry.by_ref()) {
            if let Ok((log, _)) = &mut entry.log {
                log.complete_flush(receipt);
            }
        }
        match result {
            Ok(()) => {}
            Err(error) if error.is_full() => {
                for (job, entry) in jobs.into_iter().zip(entry) {
                    entry.flush = Some(job);
                }
            }
            Err(error) => {
                self.logs.report_disk_error(&error, false);
                for entry in entry {
                    entry.log = Err((error.to_string(), false));
                }
            }
        }
    }

    fn add_loaded(self: &Rc<Self>, loaded: LoadedLog) {
        let LoadedLog { name, id, settings, log, flush } = loaded;
        match log {
            Ok((mut log, recovered)) => {
                if let Some(truncation) = &recovered.truncated {
                    tracing::warn!(
                        partition = %name, end = truncation.end, bytes = truncation.bytes, problem = truncation.problem,
                        "truncated an incomplete write at the end of the log"
                    );
                }
                let is_same_boot = self.logs.log_dir.is_same_boot();
                let should_be_complete =
                    is_same_boot || self.logs.log_dir.was_clean() || settings.has_synced_commits();
                if recovered.had_journal_damage
                    || (recovered.missing_offsets > 0 && should_be_complete)
                {
                    self.shortened_logs.borrow_mut().push((id, LogDamage::Shortened));
                } else if recovered.truncated.is_some() && is_same_boot {
                    self.shortened_logs.borrow_mut().push((id, LogDamage::Corrupt));
                }
                if recovered.missing_offsets > 0 {
                    tracing::warn!(
                        partition = %name, end = log.state().end(), missing = recovered.missing_offsets,
                        "committed records are missing from this disk; they are lost unless \
                         another replica has them"
                    );
                }
                if settings.partition_state.replicas.len() == 1 {
                    // With a single replica, all surviving records are committed. For `fsync`
                    // topics, that excludes records that are not flushed yet.
                    let written = log.state().end();
                    let synced = log.flush_progress().flushed_offset();
                    let committed_end = settings.commit_rule.confirmed(Stored { written, synced });
                    log.advance_high_watermark(committed_end);
                }
                log.tail_mut().set_cap(self.tail_cap());
                self.logs.storage.add(log.segments().size_bytes());
                let partition = Partition::new(id, log, settings, self.now());
                let partition = Rc::new(RefCell::new(partition));
                if let Some(job) = flush {
                    resume_flush(&self.logs, &partition, job);
                    // The journal may have acknowledged the records, so they must not wait for free space.
                    sync_records(&self.logs, &partition);
                }
                let other = self.partitions.borrow_mut().insert(id, Rc::clone(&partition));
                assert!(other.is_none(), "a directory has one log");
                self.announce_change(&partition);
            }
            Err((error, is_corrupt)) => {
                tracing::error!(
                    partition = %name,
                    %error,
                    "cannot open the log; the partition is offline on this broker"
                );
                let checkpoint = self.logs.log_dir.stored_checkpoint(&name);
                let loaded = DiscoveredPartition { partition: name, topic_id: Some(id.topic) };
                let offline =
                    OfflineLog { reason: error, is_corrupt, partition_dir: loaded, checkpoint };
                self.offline.borrow_mut().insert(id, offline);
            }
        }
    }

    /// The logs that could not be opened.
    pub fn offline_logs(&self) -> Vec<TopicPartition> {
        self.offline.borrow().values().map(|it| it.partition_dir.partition.clone()).collect()
    }

    /// Returns the size limit of one log's tail cache, which keeps its newest batches in memory.
    pub(super) fn tail_cap(&self) -> usize {
        (self.logs.tail_budget / 4).max(1 << 20)
    }

    /// Returns the damaged logs that were found at startup.
    pub fn damaged_at_start(&self) -> Vec<(PartitionId, LogDamage)> {
        let unreadable = self.unreadable().into_iter().map(|id| (id, LogDamage::Unreadable));
        unreadable.chain(self.shortened_logs.take()).collect()
    }

    /// Returns the partitions whose logs could not be opened because they are corrupt.
    pub fn unreadable(&self) -> Vec<PartitionId> {
        let offline = self.offline.borrow();
        let corrupt = offline.iter().filter(|(_, offline)| offline.is_corrupt);
        corrupt.map(|(id, _)| *id).collect()
    }

    pub(super) fn is_unreadable(&self, id: PartitionId) -> bool {
        self.offline.borrow().get(&id).is_some_and(|offline| offline.is_corrupt)
    }

    /// Moves an unreadable log aside and replicates the partition from the start.
    pub(super) fn replace_unreadable(self: &Rc<Self>, id: PartitionId) {
        let Some(offline) = self.offline.borrow_mut().remove(&id) else { return };
        // Prevent the directory from being opened before it is moved.
        self.logs.block_dir(&offline.partition_dir.partition);
        let replicas = Rc::clone(self);
        self.node.supervisor.spawn_essential("set-log-aside", async move {
            replicas.set_aside(offline.partition_dir).await;
            replicas.open_if_needed(id);
        });
    }

    /// Deletes segments in the background, after a delay that lets readers finish. If the log is
    /// detached by then, nothing is deleted: it is being closed or removed with its directory,
    /// whose name may already belong to another log.
    pub fn remove_files(self: &Rc<Self>, partition: &PartitionRef, job: RemoveJob) {
        let delay = partition.borrow().settings().delete_delay;
        self.remove_files_after(partition, job, delay);
    }

    /// Like [`Self::remove_files`] with this delay, which a lack of disk space cuts short.
    pub(super) fn remove_files_after(
        self: &Rc<Self>,
        partition: &PartitionRef,
        mut job: RemoveJob,
        delay: Duration,
    ) {
        let (replicas, partition) = (Rc::clone(self), Rc::clone(partition));
        let name = partition.borrow().name().clone();
        self.node.supervisor.spawn_essential("delete-segments", async move {
            let storage = &replicas.logs.storage;
            let _scheduled = storage.schedule_deletion(job.bytes());
            tokio::select! {
                biased;
                () = replicas.node.world.clock.sleep(delay) => {}
                () = storage.deletions_due.notified() => {}
            }
            if !write_checkpoints_until_stopped(&replicas, &name).await {
                return;
            }
            loop {
                while partition.borrow().role().is_truncating() {
                    wait_for_current_flush(&partition).await;
                }
                let Some(spared) = partition.borrow_mut().begin_removal(job.clone()) else { break };
                // The log has overwritten the files that it uses again.
                storage.remove(job.bytes() - spared.bytes());
                job = spared;
                let is_done = remove_files(&replicas, &name, job.clone()).await;
                partition.borrow_mut().jobs_mut().end_file_job();
                if is_done || replicas.node.lifecycle.is_stopping() {
                    return;
                }
                replicas.node.world.clock.sleep(REMOVAL_RETRY_BACKOFF).await;
            }
            storage.remove(job.bytes());
        });
    }

    /// Advances a follower's log start to the leader's. Returns whether it moved. The caller must
    /// write the checkpoints before reporting the new start to the leader.
    pub fn follow_leader_start(self: &Rc<Self>, partition: &PartitionRef) -> bool {
        let (advanced, removal) = {
            let mut partition = partition.borrow_mut();
            let previous_start = partition.offsets().start;
            let removal = partition.follow_leader_start();
            (partition.offsets().start > previous_start, removal)
        };
        if let Some(job) = removal {
            self.remove_files(partition, job);
        }
        advanced
    }

    /// Renames a log that is not open, to keep its files as a stray.
    pub(super) async fn set_aside(&self, partition_dir: DiscoveredPartition) {
        let name = partition_dir.partition.clone();
        self.logs.block_dir(&name);
        while !strays::move_aside(&self.logs, vec![partition_dir.clone()]).await.is_empty() {
            if self.node.lifecycle.is_stopping() {
                return;
            }
            self.node.world.clock.sleep(REMOVAL_RETRY_BACKOFF).await;
        }
        if write_checkpoints_until_stopped(self, &name).await {
            self.logs.release_dir(&name);
        }
        strays::delete_expired(&self.logs).await;
    }

    /// Returns a placeholder for a detached log. Does no I/O.
    pub(super) fn empty_log(&self, partition: &Partition) -> PartitionLog {
        let config = Arc::clone(&partition.settings().log);
        self.logs.log_dir.create(partition.log().dir().partition(), partition.id().topic, config)
    }

    /// Returns the checkpoints of this shard's logs.
    pub fn checkpoints(&self) -> Vec<Checkpoint> {
        let open = self.partitions.borrow();
        let mut checkpoints: Vec<Checkpoint> =
            open.values().map(|it| it.borrow().checkpoint()).collect();
        checkpoints.extend(self.offline_checkpoints());
        checkpoints
    }

    /// Returns the previous checkpoints of offline logs, so that they are preserved.
    fn offline_checkpoints(&self) -> Vec<Checkpoint> {
        self.offline.borrow().values().filter_map(|it| it.checkpoint.clone()).collect()
    }

    /// Closes all logs cleanly, so that the next start needs no recovery scan.
    pub async fn close(&self) -> Vec<Checkpoint> {
        self.closing.set(true);
        let mut deferred = self.open_partitions();
        deferred.retain(|partition| partition.borrow().log().can_defer_flush());
        flush_all(&self.logs, deferred).await;
        let partitions = std::mem::take(&mut *self.partitions.borrow_mut());
        let mut checkpoints = self.offline_checkpoints();
        for partition in partitions.into_values() {
            // The log must know the result of a running flush before it is closed.
            wait_for_jobs(&partition).await;
            let (job, had_failed) = {
                let mut partition = partition.borrow_mut();
                let placeholder = self.empty_log(&partition);
                let log = partition.detach_log(placeholder, &PartitionUnavailable::Stopping);
                let had_failed = log.failure().is_some();
                (log.close(), had_failed)
            };
            match blocking(&*self.node.world.tasks, Pool::Flush, move || job.run()).await {
                Ok(checkpoint) => checkpoints.push(checkpoint),
                Err(error) => {
                    tracing::error!(%error, "a log could not be closed cleanly");
                    // An earlier failure has already been reported, with its cause.
                    if !had_failed {
                        self.logs.report_disk_error(&error, error.is_full());
                    }
                }
            }
        }
        checkpoints
    }
}

/// Flushes a few logs individually, or many in bulk. Returns the receipts of the jobs that
/// succeeded before the first error, and that error.
fn flush_each(jobs: &mut [FlushJob], root: &Path) -> (Vec<FlushReceipt>, Result<(), FlushError>) {
    if jobs.len() >= BULK_FLUSH_MIN_LOGS {
        return match FlushJob::run_all(jobs, root) {
            Ok(receipts) => (receipts, Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };
    }
    let mut receipts = Vec::with_capacity(jobs.len());
    for job in jobs {
        match job.run() {
            Ok(receipt) => receipts.push(receipt),
            Err(error) => return (receipts, Err(error)),
        }
    }
    (receipts, Ok(()))
}

/// The delay before retrying a failed checkpoint write.
const CHECKPOINT_RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The delay before retrying a failed removal of segments or a directory.
const REMOVAL_RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// Writes the checkpoints, retrying because a full disk may get space again. Returns `false` if the
/// broker stops first.
///
/// Call it before deleting files. A recovery point below the first remaining segment would make the
/// deletion look like corruption, and a new log with the same name must not inherit the old log's
/// checkpoint.
pub(super) async fn write_checkpoints_until_stopped(
    replicas: &ReplicaManager,
    name: &TopicPartition,
) -> bool {
    let mut warned = false;
    while let Err(error) = replicas.checkpoints.write().await {
        if !std::mem::replace(&mut warned, true) {
            tracing::warn!(
                partition = %name,
                %error,
                "cannot write checkpoints; deletion of old segments is delayed"
            );
        }
        if replicas.node.lifecycle.is_stopping() {
            return false;
        }
        replicas.node.world.clock.sleep(CHECKPOINT_RETRY_BACKOFF).await;
    }
    true
}

/// Removes a partition's directory, then releases its name for reuse.
pub(super) async fn remove_dir(replicas: &ReplicaManager, name: &TopicPartition, job: RemoveJob) {
    while !remove_files(replicas, name, job.clone()).await {
        if replicas.node.lifecycle.is_stopping() {
            return;
        }
        replicas.node.world.clock.sleep(REMOVAL_RETRY_BACKOFF).await;
    }
    replicas.logs.release_dir(name);
}

/// Runs a removal job. Returns whether it succeeded.
async fn remove_files(replicas: &ReplicaManager, name: &TopicPartition, job: RemoveJob) -> bool {
    match blocking(&*replicas.node.world.tasks, Pool::Clean, move || job.run()).await {
        Ok(removed) => {
            replicas.logs.storage.remove(removed.bytes);
            if removed.segments > 0 {
                tracing::info!(
                    partition = %name, segments = removed.segments, bytes = removed.bytes,
                    "removed old segments"
                );
            }
            true
        }
        Err(error) => {
            tracing::warn!(partition = %name, %error, "cannot remove files");
            false
        }
    }
}
