//! A log directory: partition discovery, checkpoints and the clean shutdown marker.

mod strays;

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use engine::log::{Epochs, LogConfig};
use engine::tier::{ManifestPointer, RemoteSegment};
use engine::{Offset, TopicId, TopicPartition};
use world::buffers::BufferPool;
use world::disk::Pace;
use world::{Disk, OpenMode};

use self::strays::STRAY_SUFFIX;
pub use self::strays::{RemovedStray, StrayCleanup};
use crate::checkpoint::{self, Checkpoints, Offsets};
use crate::error::{OpenError, ReadError};
use crate::journal::{Journal, ReplayReport};
use crate::partition_log::{LoadedLog, PartitionLog, SharedResources};
use crate::partition_metadata::{PartitionMetadataFile, is_same_topic};
use crate::producer_budget::{ProducerBudget, ProducerShare};
use crate::recover::{self, LoadParams};
use crate::segment::cache::FileBudget;
use crate::segment::direct::DirectWrites;
use crate::segment::fetch::BUFFER_BYTES;
use crate::segment::name;
use crate::tier::RemoteSegmentReader;

/// Marks a clean shutdown. The name and content are Kafka's.
pub(crate) const CLEAN_SHUTDOWN_MARKER: &str = ".kafka_cleanshutdown";

/// The file that holds the ID of the boot during which all logs were last opened.
const BOOT_ID_FILE: &str = ".klamm_boot";

/// The maximum number of idle read buffers kept for reuse.
const BUFFERS_IDLE_MAX: usize = 32;
/// The maximum number of files that stay open for readers.
const READ_FILES_MAX: usize = 4096;

/// A log directory. Cheap to clone, and usable from any thread.
#[derive(Clone)]
pub struct LogDir {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Arc<dyn Disk>,
    shared: Arc<SharedResources>,
    replay: ReplayReport,
    producer_budget: Arc<ProducerBudget>,
    root: PathBuf,
    was_clean: bool,
    is_same_boot: bool,
    discovered: Vec<DiscoveredPartition>,
    checkpoints: Checkpoints,
    /// The stray directories that have not been deleted yet.
    strays: Mutex<BTreeSet<PathBuf>>,
    /// The directories of the open logs that still have the file [`name::JOURNAL_DAMAGE`].
    damaged: Mutex<BTreeSet<PathBuf>>,
    /// `None` once the directory is closed.
    writer: Mutex<Option<checkpoint::Writer>>,
}

/// A partition discovered at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveredPartition {
    /// The partition, parsed from the directory name.
    pub partition: TopicPartition,
    /// The topic ID in `partition.metadata`, if the file exists and is valid.
    pub topic_id: Option<TopicId>,
}

impl DiscoveredPartition {
    /// Whether the directory may belong to the topic with this id.
    pub fn may_belong_to(&self, topic_id: TopicId) -> bool {
        self.topic_id.is_none_or(|stored_id| is_same_topic(stored_id, topic_id))
    }
}

/// One partition's entries in the checkpoint files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub partition: TopicPartition,
    /// The offset below which the log is flushed to disk.
    pub recovery_point: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The offset below which all records are committed.
    pub high_watermark: Offset,
    /// The offset below which the log is compacted to one record per key. `None` if compaction has
    /// never left gaps in the log.
    pub cleaned_offset: Option<Offset>,
}

/// The checkpointed offset below which an invalid batch cannot be a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncedTo {
    /// This holds for every log.
    RecoveryPoint,
    /// The only replica of an `fsync` topic commits nothing before it is synced, and no write is torn without a reboot.
    HighWatermark,
}

/// A summary of a log's recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of segments found.
    pub segments: usize,
    /// The number of bytes whose checksums were verified; 0 after a clean shutdown.
    pub verified_bytes: u64,
    /// The invalid tail that was truncated, if any.
    pub truncated: Option<TruncatedTail>,
    /// The path of each missing or invalid index that was rebuilt, and the reason.
    pub rebuilt_indexes: Vec<(PathBuf, String)>,
    /// The names of the deleted files, left over from interrupted operations.
    pub removed_files: Vec<String>,
    /// The number of offsets between the log end offset and the checkpointed high watermark:
    /// committed, but lost locally.
    pub missing_offsets: i64,
    /// Whether a journal was damaged since the log was last open, so that its end may be missing.
    pub had_journal_damage: bool,
}

/// A torn tail that recovery truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedTail {
    /// The log end offset after the truncation.
    pub end: Offset,
    /// The truncated segment.
    pub path: PathBuf,
    /// The file position of the truncation.
    pub position: u64,
    /// The number of bytes removed from this and later segments.
    pub bytes: u64,
    /// The reason why the first removed batch was invalid.
    pub problem: String,
}

impl LogDir {
    /// The file with the broker epoch under which the logs are complete.
    pub const BROKER_EPOCH_FILE: &str = "broker.epoch";

    /// Replays the journal, reads the checkpoints and lists the partition directories, without opening any log.
    /// Completes interrupted deletions. Durably removes the clean shutdown marker before it
    /// returns. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the directory or a checkpoint file cannot be read.
    pub fn open(disk: Arc<dyn Disk>, root: &Path) -> Result<Self, OpenError> {
        let io_error = |source| OpenError::Io { path: root.to_owned(), source };
        create_root(&*disk, root).map_err(io_error)?;
        let is_same_boot = is_same_boot(&*disk, root).map_err(io_error)?;
        let (journal, replay) = Journal::open(disk, root, is_same_boot)
            .map_err(|source| OpenError::Journal { path: root.to_owned(), source })?;
        let disk = journal.disk();
        // The replay may have withdrawn the marker.
        let is_same_boot = is_same_boot && disk.exists(&root.join(BOOT_ID_FILE));
        let (mut discovered, mut strays) = (Vec::new(), BTreeSet::new());
        for entry in disk.read_dir(root).map_err(io_error)?.iter().filter(|entry| entry.is_dir) {
            let path = root.join(&entry.name);
            if entry.name.ends_with(name::DELETED_DIR) {
                disk.remove_dir_all(&path).map_err(io_error)?;
            } else if entry.name.ends_with(STRAY_SUFFIX) {
                strays.insert(path);
            } else if let Some(partition) = name::parse_dir(&entry.name) {
                let topic_id = read_topic_id(&*disk, &path)?;
                discovered.push(DiscoveredPartition { partition, topic_id });
            }
        }
        let checkpoints = Checkpoints::read(&*disk, root)?;
        // A partition directory that has disappeared is reported when its log is opened. It must
        // not be mistaken for an empty log.
        for (partition, end) in &checkpoints.recovery_points {
            let path = root.join(partition.to_string());
            let is_stray = |stray: &PathBuf| {
                stray.to_string_lossy().starts_with(&format!("{}.", path.display()))
            };
            if *end > 0 && !disk.exists(&path) && !strays.iter().any(is_stray) {
                discovered
                    .push(DiscoveredPartition { partition: partition.clone(), topic_id: None });
            }
        }
        discovered.sort_by(|a, b| a.partition.cmp(&b.partition));
        let marker = root.join(CLEAN_SHUTDOWN_MARKER);
        let was_clean = disk.exists(&marker);

        if was_clean {
            disk.remove_file(&marker).and_then(|()| disk.sync_dir(root)).map_err(io_error)?;
        }
        let inner = Inner {
            root: root.to_owned(),
            shared: Arc::new(SharedResources {
                journal,
                buffers: BufferPool::new(BUFFER_BYTES, BUFFERS_IDLE_MAX),
                direct_writes: DirectWrites::new(&*disk, root),
                metadata_file: PartitionMetadataFile::default(),
                file_budget: Arc::new(FileBudget(READ_FILES_MAX.into())),
                compaction_pace: OnceLock::new(),
            }),
            disk,
            replay,
            producer_budget: Arc::default(),
            was_clean,
            is_same_boot,
            discovered,
            checkpoints,
            strays: Mutex::new(strays),
            damaged: Mutex::default(),
            writer: Mutex::new(Some(checkpoint::Writer::default())),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Makes the next start treat the logs as incomplete. The file stays if it can, because a start on a full disk needs its blocks.
    ///
    /// # Errors
    /// Fails if the file can be neither replaced nor removed.
    pub fn withdraw_broker_epoch(disk: &dyn Disk, root: &Path) -> io::Result<()> {
        let path = root.join(Self::BROKER_EPOCH_FILE);
        if !disk.exists(&path) || disk.replace(&path, b"-1\n").is_ok() {
            return Ok(());
        }
        disk.remove_file(&path)?;
        disk.sync_dir(root)
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.inner.root
    }

    /// Returns the journal that the logs share.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.inner.shared.journal
    }

    /// Returns what the journal held when the directory was opened.
    pub fn replay_report(&self) -> ReplayReport {
        self.inner.replay
    }

    /// Gives up the records of a deleted topic's partition that are only in the journal. Its directory can then be
    /// moved on a full disk. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub fn discard_journaled(&self, partition: &TopicPartition) -> io::Result<()> {
        self.inner.shared.journal.discard(&self.inner.root.join(partition.to_string()))
    }

    /// Whether the previous process shut down cleanly.
    pub fn was_clean(&self) -> bool {
        self.inner.was_clean
    }

    /// Whether the machine has stayed up since the previous process opened its logs
    /// ([`LogDir::record_boot_id`]). If so, everything that process wrote is readable, although
    /// some of it may not be on disk yet.
    pub fn is_same_boot(&self) -> bool {
        self.inner.is_same_boot
    }

    /// Limits the producer state of all logs together to about `bytes`. Beyond the limit, the
    /// producers that have been idle longest are evicted. This also applies during recovery, so
    /// call it before loading logs.
    pub fn limit_producer_memory(&self, bytes: usize) {
        self.inner.producer_budget.set_limit_bytes(bytes);
    }

    /// Lowers the number of files that stay open for readers. Call it before the first read.
    pub fn limit_read_files(&self, count: usize) {
        self.inner.shared.file_budget.0.fetch_min(count, Ordering::Relaxed);
    }

    /// Makes compaction read and write at this pace. Only the first call has an effect.
    pub fn pace_compaction(&self, pace: Arc<dyn Pace>) {
        self.inner.shared.compaction_pace.get_or_init(|| pace);
    }

    /// Returns the partitions discovered when the directory was opened, sorted.
    pub fn discovered_partitions(&self) -> &[DiscoveredPartition] {
        &self.inner.discovered
    }

    /// Returns the partition's checkpoint as it was when the directory was opened, if it had one.
    ///
    /// The caller must keep writing it for a log that failed to open. Without the recovery point,
    /// corruption below it would look like a torn tail and be truncated.
    pub fn stored_checkpoint(&self, partition: &TopicPartition) -> Option<Checkpoint> {
        self.inner.checkpoints.get(partition)
    }

    /// Whether a broker has ever opened the logs in `root`.
    pub fn was_used(disk: &dyn Disk, root: &Path) -> bool {
        checkpoint::exist(disk, root)
    }

    /// Opens a partition's log, and recovers it after a crash. Blocks, so run it on `Pool::Files`.
    ///
    /// If the partition never had a directory, this returns an empty log and writes nothing. `tier`
    /// is the quorum's record of the remote data, which may be missing locally.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, belongs to another topic, or is corrupt below its
    /// recovery point.
    pub fn load(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        tier: Option<ManifestPointer>,
        now_ms: i64,
    ) -> Result<(PartitionLog, RecoveryReport), OpenError> {
        self.load_synced(partition, topic_id, config, tier, now_ms, SyncedTo::RecoveryPoint)
    }

    /// Like [`Self::load`], for a log that may be known to be on disk beyond its recovery point.
    ///
    /// # Errors
    /// As for [`Self::load`].
    #[expect(clippy::too_many_arguments, reason = "each has its own type")]
    pub fn load_synced(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        tier: Option<ManifestPointer>,
        now_ms: i64,
        synced_to: SyncedTo,
    ) -> Result<(PartitionLog, RecoveryReport), OpenError> {
        let inner = &*self.inner;
        let dir = inner.root.join(partition.to_string());
        let stored_id = read_topic_id(&*inner.disk, &dir)?;
        if let Some(found) = stored_id
            && !is_same_topic(found, topic_id)
        {
            return Err(OpenError::TopicIdMismatch { path: dir, found, expected: topic_id });
        }
        // The checkpoints may belong to an earlier topic with this name, whose directory has become
        // a stray.
        let found = inner.discovered.binary_search_by(|found| found.partition.cmp(partition));
        let found = found.ok().and_then(|index| inner.discovered[index].topic_id);
        let is_same_topic_id = stored_id.is_some() || found.is_none_or(|found| found == topic_id);
        let checkpointed = |offsets: &Offsets| {
            if is_same_topic_id { offsets.get(partition).copied() } else { None }
        };
        let log_start = checkpointed(&inner.checkpoints.log_starts);
        let params = LoadParams {
            disk: &*inner.disk,
            dir,
            partition: partition.clone(),
            topic_id,
            config,
            // Without a checkpoint, no part of the log is known to be flushed.
            recovery_point: checkpointed(&inner.checkpoints.recovery_points),
            log_start: log_start.unwrap_or(0),
            is_start_known: log_start.is_some(),
            high_watermark: checkpointed(&inner.checkpoints.high_watermarks).unwrap_or(0),
            cleaned_offset: checkpointed(&inner.checkpoints.cleaned),
            tier,
            synced_to,
            was_clean: inner.was_clean,
            is_same_boot: inner.is_same_boot,
            has_journal_damage: inner.replay.damage.is_some(),
            now_ms,
        };
        let (loaded, report) = recover::open(params)?;
        if report.had_journal_damage {
            inner.damaged.lock().unwrap_or_else(PoisonError::into_inner).insert(loaded.dir.clone());
        }
        if stored_id != Some(topic_id) && !loaded.segments.is_empty() {
            let path = loaded.dir.join(name::PARTITION_METADATA);
            if inner.was_clean {
                tracing::warn!(path = %path.display(), "rewriting a missing or corrupt topic id");
            }
            let result = inner.shared.metadata_file.restore(&*inner.disk, &loaded.dir, topic_id);
            result.map_err(|source| OpenError::Io { path, source })?;
        }
        let mut log = self.build_log(loaded);
        log.tiering_mut().set_remote_state(tier.as_ref());
        log.load_unreplicated()
            .map_err(|source| OpenError::Io { path: log.dir().path().to_owned(), source })?;
        Ok((log, report))
    }

    /// Creates an empty log without I/O; the first append creates its directory and files.
    ///
    /// The checkpoint files must not list an earlier log with the same name, or the next startup
    /// would apply those offsets to this log.
    pub fn create(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
    ) -> PartitionLog {
        let dir = self.inner.root.join(partition.to_string());
        let loaded = recover::empty(dir, partition.clone(), topic_id, config, 0);
        self.build_log(loaded)
    }

    fn build_log(&self, loaded: LoadedLog) -> PartitionLog {
        let share = ProducerShare::new(Arc::clone(&self.inner.producer_budget));
        PartitionLog::new(Arc::clone(&self.inner.shared), share, loaded)
    }

    /// Opens a remote segment for reading. `indexes` are the last [`RemoteSegment::index_bytes`]
    /// bytes of its object, and `epochs` come from its manifest.
    ///
    /// # Errors
    /// Fails if the indexes are corrupt.
    pub fn open_remote_segment(
        &self,
        segment: &RemoteSegment,
        indexes: &[u8],
        epochs: &Epochs,
    ) -> Result<RemoteSegmentReader, ReadError> {
        RemoteSegmentReader::new(*segment, indexes, epochs, Arc::clone(&self.inner.shared.buffers))
    }

    /// Frees the buffers that were unused since the last call. Cheap; call it every few
    /// seconds.
    pub fn release_idle_buffers(&self) {
        self.inner.shared.buffers.release_idle();
        self.inner.shared.direct_writes.buffers.release_idle();
    }

    /// Writes the checkpoint files for all partitions at once, dropping any partition that is not
    /// in `checkpoints`. Blocks, also on a concurrent call, so run it on `Pool::Flush`.
    ///
    /// # Errors
    /// Fails on an I/O error, or with [`io::ErrorKind::BrokenPipe`] after [`LogDir::close`] has
    /// written the final checkpoints.
    pub fn write_checkpoints(&self, checkpoints: &[Checkpoint]) -> io::Result<()> {
        let mut writer = self.inner.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let closed_error =
            || io::Error::new(io::ErrorKind::BrokenPipe, "the log directory is closed");
        writer.as_mut().ok_or_else(closed_error)?.write(
            &*self.inner.disk,
            &self.inner.root,
            checkpoints,
        )
    }

    /// Stops reporting [`RecoveryReport::had_journal_damage`] for the logs that were opened. Call it once the controller knows.
    /// Performs blocking I/O.
    pub fn clear_damage_markers(&self) {
        let disk = &self.inner.disk;
        for dir in
            std::mem::take(&mut *self.inner.damaged.lock().unwrap_or_else(PoisonError::into_inner))
        {
            if let Err(error) =
                disk.remove_file(&dir.join(name::JOURNAL_DAMAGE)).and_then(|()| disk.sync_dir(&dir))
            {
                tracing::warn!(path = %dir.display(), %error, "cannot remove the marker of journal damage");
            }
        }
    }

    /// Records the current boot ID. Call it once all logs are open and their torn tails are
    /// truncated. Until the machine reboots, the next startup can then trust unflushed data.
    /// Performs blocking I/O.
    pub fn record_boot_id(&self) {
        let Inner { disk, root, is_same_boot, .. } = &*self.inner;
        if !is_same_boot
            && let Some(boot_id) = disk.boot_id(root)
            && let Err(error) = disk.write_atomic(&root.join(BOOT_ID_FILE), boot_id.as_bytes())
        {
            tracing::warn!(
                %error,
                "cannot write the boot id file; the next start will take longer"
            );
        }
    }

    /// Removes the boot ID file after a disk failure, which can lose writes even without a reboot.
    /// The next startup then trusts no unflushed data without verifying it. Best effort, because
    /// the disk may reject the removal too.
    pub fn clear_boot_id(&self) {
        if let Err(error) = self.inner.disk.remove_file(&self.inner.root.join(BOOT_ID_FILE))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove the boot id file after a disk failure");
        }
    }

    /// Writes the final checkpoints and then the clean shutdown marker. All logs must have been
    /// closed without failure. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a file cannot be written or synced.
    pub fn close(&self, checkpoints: &[Checkpoint]) -> io::Result<()> {
        self.inner.shared.journal.drain()?;
        // Drop the writer, so that a delayed write of stale checkpoints cannot overwrite the final
        // ones.
        let mut writer = self.inner.writer.lock().unwrap_or_else(PoisonError::into_inner);
        *writer = None;
        checkpoint::Writer::default().write(&*self.inner.disk, &self.inner.root, checkpoints)?;
        let marker = self.inner.root.join(CLEAN_SHUTDOWN_MARKER);
        let file = self.inner.disk.open(&marker, OpenMode::Create)?;
        file.write_all_at(&[IoSlice::new(br#"{"version":0,"brokerEpoch":-1}"#)], 0)?;
        file.sync_data()?;
        self.inner.disk.sync_dir(&self.inner.root)
    }
}

/// Creates the log directory and syncs each new directory entry, so that a power loss cannot remove
/// it with its contents.
fn create_root(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = root
        .ancestors()
        .take_while(|path| !path.as_os_str().is_empty() && !disk.exists(path))
        .collect();
    disk.create_dir_all(root)?;
    for path in missing {
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        disk.sync_dir(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// Whether the stored boot ID is the current one. Removes the file if it is not.
fn is_same_boot(disk: &dyn Disk, root: &Path) -> io::Result<bool> {
    let path = root.join(BOOT_ID_FILE);
    let is_same = has_current_boot_id(disk, root)?;
    if !is_same && disk.exists(&path) {
        disk.remove_file(&path)?;
    }
    Ok(is_same)
}

/// Withdraws what shows the logs to be complete for as long as the machine stays up.
pub(crate) fn withdraw_boot_markers(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    LogDir::withdraw_broker_epoch(disk, root)?;
    let path = root.join(BOOT_ID_FILE);
    if disk.exists(&path) { disk.remove_file(&path) } else { Ok(()) }
}

pub(crate) fn has_current_boot_id(disk: &dyn Disk, root: &Path) -> io::Result<bool> {
    let path = root.join(BOOT_ID_FILE);
    if !disk.exists(&path) {
        return Ok(false);
    }
    let stored_id = disk.read(&path)?;
    Ok(disk.boot_id(root).is_some_and(|boot_id| stored_id == boot_id.as_bytes()))
}

fn read_topic_id(disk: &dyn Disk, dir: &Path) -> Result<Option<TopicId>, OpenError> {
    let path = dir.join(name::PARTITION_METADATA);
    match disk.read(&path) {
        Ok(bytes) => Ok(std::str::from_utf8(&bytes).ok().and_then(name::parse_metadata)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(OpenError::Io { path, source }),
    }
}

#[cfg(test)]
mod tests {
    use world::real::RealDisk;

    use super::*;

    pub(super) fn open_temp_dir() -> (tempfile::TempDir, LogDir) {
        let temp_dir = tempfile::tempdir().expect("create a temporary directory");
        let disk = Arc::new(RealDisk::new(PathBuf::from("/proc/sys/kernel/random/boot_id")));
        let dir =
            LogDir::open(disk, &temp_dir.path().join("data")).expect("open the log directory");
        (temp_dir, dir)
    }

    fn checkpoint(log_start: Offset) -> [Checkpoint; 1] {
        let partition = TopicPartition::new("orders", 0);
        [Checkpoint {
            partition,
            recovery_point: 9,
            log_start,
            high_watermark: 9,
            cleaned_offset: None,
        }]
    }

    fn log_start(dir: &LogDir) -> String {
        let path = dir.path().join("log-start-offset-checkpoint");
        std::fs::read_to_string(path).expect("read the checkpoint file").lines().skip(2).collect()
    }

    #[test]
    fn concurrent_checkpoint_writes_are_serialized() {
        let (_temp_dir, dir) = open_temp_dir();
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let dir = dir.clone();
                scope.spawn(move || {
                    for number in 0..50 {
                        let result = dir.write_checkpoints(&checkpoint(number * 4 + writer));
                        result.expect("write the checkpoints");
                    }
                });
            }
        });
    }

    #[test]
    fn checkpoints_cannot_be_overwritten_after_clean_shutdown() {
        let (_temp_dir, dir) = open_temp_dir();
        dir.close(&checkpoint(5)).expect("close the log directory");
        // A delayed write of stale checkpoints.
        assert!(dir.write_checkpoints(&checkpoint(1)).is_err());
        assert_eq!(log_start(&dir), "orders 0 5");
    }
}
