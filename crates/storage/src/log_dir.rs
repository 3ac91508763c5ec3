//! A disk's worth of partitions: what is there, what was flushed, how it was left.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::log::{Epochs, LogConfig};
use engine::tier::{ManifestPointer, RemoteSegment};
use engine::{Offset, TopicId, TopicPartition};
use world::buffers::BufferPool;
use world::{Disk, OpenMode};

use crate::checkpoint::{self, Checkpoints, Offsets};
use crate::error::{OpenError, ReadError};
use crate::partition_log::{LoadedLog, PartitionLog};
use crate::partition_metadata::{PartitionMetadataFile, is_same_topic};
use crate::producer_budget::{ProducerBudget, ProducerShare};
use crate::recover::{self, LoadParams};
use crate::segment::cache::FileBudget;
use crate::segment::fetch::BUFFER_BYTES;
use crate::segment::name;
use crate::tier::RemoteSegmentReader;

/// Says that the last owner stopped cleanly. Kafka's name and content, so that either opens the other's.
pub(crate) const CLEAN_SHUTDOWN_MARKER: &str = ".kafka_cleanshutdown";

/// Names the boot during which all logs were last opened.
const BOOT_ID_FILE: &str = ".klamm_boot";

/// Suffix of a folder that was set aside. Kafka's.
const STRAY_SUFFIX: &str = "-stray";

/// A file in such a folder: as old as it is known that the folder is one.
const STRAY_MARKER: &str = ".klamm_aside";

/// Buffers that are kept for the next reads, at most.
const BUFFERS_IDLE_MAX: usize = 32;
/// The most files that stay open for readers.
const READ_FILES_MAX: usize = 4096;

/// One log dir. Cheap to clone, may be used from any thread.
#[derive(Clone)]
pub struct LogDir {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Arc<dyn Disk>,
    buffers: Arc<BufferPool>,
    metadata_file: Arc<PartitionMetadataFile>,
    file_budget: Arc<FileBudget>,
    producer_budget: Arc<ProducerBudget>,
    root: PathBuf,
    was_clean: bool,
    is_same_boot: bool,
    discovered: Vec<DiscoveredPartition>,
    checkpoints: Checkpoints,
    /// Folders that were set aside, as far as they are still there.
    strays: Mutex<BTreeSet<PathBuf>>,
    /// `None` once the directory is closed.
    writer: Mutex<Option<checkpoint::Writer>>,
}

/// A partition's folder that was found at the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveredPartition {
    /// From the folder's name.
    pub partition: TopicPartition,
    /// From `partition.metadata`, if it is there.
    pub topic_id: Option<TopicId>,
}

impl DiscoveredPartition {
    /// Whether the directory may belong to the topic with this id.
    pub fn may_belong_to(&self, topic_id: TopicId) -> bool {
        self.topic_id.is_none_or(|stored_id| is_same_topic(stored_id, topic_id))
    }
}

/// What became of the folders that were set aside.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StrayCleanup {
    /// Those that were removed.
    pub removed: Vec<PathBuf>,
    /// Bytes of the others.
    pub remaining_bytes: u64,
}

/// What the checkpoint files say of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// Whose.
    pub partition: TopicPartition,
    /// Everything below is on disk.
    pub recovery_point: Offset,
    /// The log starts here.
    pub log_start: Offset,
    /// Everything below was committed.
    pub high_watermark: Offset,
    /// Below, each key has one record. `None` of a log from which nothing was ever taken out.
    pub cleaned_offset: Option<Offset>,
}

/// What opening a log did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Segments found.
    pub segments: usize,
    /// Bytes whose checksums were verified; 0 after a clean stop.
    pub verified_bytes: u64,
    /// What was cut off the end.
    pub truncated: Option<TruncatedTail>,
    /// Indexes that were missing or wrong and have been built again: path and reason.
    pub rebuilt_indexes: Vec<(PathBuf, String)>,
    /// Leftovers of interrupted work that were removed.
    pub removed_files: Vec<String>,
    /// How many offsets that were known to be committed the log does not reach any more.
    pub missing_offsets: i64,
}

/// A torn tail that was cut off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedTail {
    /// The log now ends here.
    pub end: Offset,
    /// The segment.
    pub path: PathBuf,
    /// Where it was cut.
    pub position: u64,
    /// Bytes cut off, in this and later segments.
    pub bytes: u64,
    /// What was wrong with the first of them.
    pub problem: String,
}

impl LogDir {
    /// Reads the checkpoints and lists the folders; opens no log. Removes what interrupted deletions
    /// left. The marker of a clean stop is consumed: it is gone, durably, when this returns. Blocks.
    ///
    /// # Errors
    /// When the folder or a checkpoint file cannot be read.
    pub fn open(disk: Arc<dyn Disk>, root: &Path) -> Result<Self, OpenError> {
        let io_error = |source| OpenError::Io { path: root.to_owned(), source };
        create_root(&*disk, root).map_err(io_error)?;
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
        // A directory that has vanished is reported when its log is opened. It must not pass for an empty log.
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
        let is_same_boot = is_same_boot(&*disk, root).map_err(io_error)?;
        let inner = Inner {
            root: root.to_owned(),
            disk,
            buffers: BufferPool::new(BUFFER_BYTES, BUFFERS_IDLE_MAX),
            metadata_file: Arc::default(),
            file_budget: Arc::new(FileBudget(READ_FILES_MAX.into())),
            producer_budget: Arc::default(),
            was_clean,
            is_same_boot,
            discovered,
            checkpoints,
            strays: Mutex::new(strays),
            writer: Mutex::new(Some(checkpoint::Writer::default())),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.inner.root
    }

    /// Whether the last owner closed it cleanly.
    pub fn was_clean(&self) -> bool {
        self.inner.was_clean
    }

    /// Whether the machine has been up since the last owner opened its logs ([`LogDir::trust`]): then all that it wrote is
    /// there, though not all of it may be on disk.
    pub fn is_same_boot(&self) -> bool {
        self.inner.is_same_boot
    }

    /// What all logs together may remember of their producers takes so many bytes, about. Those silent for longest are
    /// forgotten beyond it, also while logs are opened: say so before.
    pub fn limit_producer_memory(&self, bytes: usize) {
        self.inner.producer_budget.set_limit_bytes(bytes);
    }

    /// Lowers the number of files that stay open for readers. Call it before the first read.
    pub fn limit_read_files(&self, count: usize) {
        self.inner.file_budget.0.fetch_min(count, Ordering::Relaxed);
    }

    /// The partitions that had a folder when the dir was opened, sorted.
    pub fn discovered_partitions(&self) -> &[DiscoveredPartition] {
        &self.inner.discovered
    }

    /// What the checkpoint files said of a partition when the dir was opened; `None` if nothing. To be
    /// written again for a log that could not be opened: forgetting its recovery point would turn damage
    /// below it into a tail that may be cut.
    pub fn stored_checkpoint(&self, partition: &TopicPartition) -> Option<Checkpoint> {
        self.inner.checkpoints.get(partition)
    }

    /// Moves the folder of a partition that is not to be here any more out of the way, so that a new topic of the
    /// same name does not find it. Nothing is removed for now: a missing record is no order to delete.
    ///
    /// # Errors
    /// The system's answer.
    pub fn mark_as_stray(&self, discovered: &DiscoveredPartition) -> io::Result<PathBuf> {
        let stray_path = self.rename_to_stray(discovered)?;
        // Of one that somebody had put back: from now on it is one again.
        let _ = self.inner.disk.remove_file(&stray_path.join(STRAY_MARKER));
        self.strays().insert(stray_path.clone());
        Ok(stray_path)
    }

    /// Names a stray directory for [`crate::TruncateJob::setting_aside`]. It expires like the others.
    pub fn stray_for_truncation(&self, partition: &TopicPartition, unique: u64) -> PathBuf {
        let suffix = format!("-truncated.{unique:016x}{STRAY_SUFFIX}");
        self.inner.root.join(name::dir_with_suffix(partition, &suffix))
    }

    /// Lists a stray directory that a truncation has created.
    pub fn add_stray(&self, path: PathBuf) {
        self.strays().insert(path);
    }

    fn rename_to_stray(&self, discovered: &DiscoveredPartition) -> io::Result<PathBuf> {
        let inner = &*self.inner;
        let name = discovered.partition.to_string();
        let id = discovered.topic_id.map_or_else(|| "unknown".to_owned(), |id| id.to_string());
        let candidate = |number: u32| {
            let suffix = match number {
                0 => format!(".{id}{STRAY_SUFFIX}"),
                _ => format!(".{id}.{number}{STRAY_SUFFIX}"),
            };
            inner.root.join(name::dir_with_suffix(&discovered.partition, &suffix))
        };
        let mut candidates = (0..).map(candidate);
        let stray_path =
            candidates.find(|path| !inner.disk.exists(path)).expect("there are enough numbers");
        inner.disk.rename(&inner.root.join(name), &stray_path)?;
        inner.disk.sync_dir(&inner.root)?;
        Ok(stray_path)
    }

    fn strays(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.inner.strays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The directories that were set aside.
    pub fn stray_paths(&self) -> Vec<PathBuf> {
        self.strays().iter().cloned().collect()
    }

    /// Whether a broker has ever opened the logs in `root`.
    pub fn was_used(disk: &dyn Disk, root: &Path) -> bool {
        checkpoint::exist(disk, root)
    }

    /// Whether there are folders that were set aside.
    pub fn has_strays(&self) -> bool {
        !self.strays().is_empty()
    }

    /// Removes the folders that were set aside so long ago, or earlier. Blocks: run it on `Pool::Files`.
    pub fn remove_strays(&self, now_ms: i64, retention_ms: i64) -> StrayCleanup {
        let (disk, mut cleanup) = (&*self.inner.disk, StrayCleanup::default());
        let paths = self.strays().clone();
        for path in paths {
            let stray_since_ms =
                || disk.open(&path.join(STRAY_MARKER), OpenMode::Create)?.modified_ms();
            let is_removed = disk.read_dir(&path).and_then(|entries| {
                // Where that cannot be noted, or told, it has just begun to be one.
                if now_ms - stray_since_ms().unwrap_or(now_ms) < retention_ms {
                    cleanup.remaining_bytes += entries.iter().map(|entry| entry.len).sum::<u64>();
                    return Ok(false);
                }
                disk.remove_dir_all(&path).map(|()| true)
            });
            match is_removed {
                Ok(false) => {}
                Ok(true) => {
                    self.strays().remove(&path);
                    cleanup.removed.push(path);
                }
                // Somebody did not miss it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    self.strays().remove(&path);
                }
                Err(error) => {
                    let path = path.display();
                    tracing::warn!(%path, %error, "cannot remove a stray partition directory");
                }
            }
        }
        cleanup
    }

    /// Opens a partition's log, recovering it after a crash. Blocks: run it on `Pool::Files`. Also right
    /// for a partition that never had a folder; then it touches nothing. `tier` is what the quorum says of the bucket: what
    /// is there may be missing here.
    ///
    /// # Errors
    /// When the folder cannot be read, belongs to another topic, or is damaged below its recovery point.
    pub fn load(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        tier: Option<ManifestPointer>,
        now_ms: i64,
    ) -> Result<(PartitionLog, RecoveryReport), OpenError> {
        let inner = &*self.inner;
        let dir = inner.root.join(partition.to_string());
        let stored_id = read_topic_id(&*inner.disk, &dir)?;
        if let Some(found) = stored_id
            && !is_same_topic(found, topic_id)
        {
            return Err(OpenError::TopicIdMismatch { path: dir, found, expected: topic_id });
        }
        // What is remembered may be of an earlier topic of that name, whose folder is set aside.
        let found = inner.discovered.binary_search_by(|found| found.partition.cmp(partition));
        let found = found.ok().and_then(|index| inner.discovered[index].topic_id);
        let is_same_topic_id = stored_id.is_some() || found.is_none_or(|found| found == topic_id);
        let checkpointed =
            |offsets: &Offsets| offsets.get(partition).copied().filter(|_| is_same_topic_id);
        let log_start = checkpointed(&inner.checkpoints.log_starts);
        let params = LoadParams {
            disk: &*inner.disk,
            dir,
            partition: partition.clone(),
            topic_id,
            config,
            // Without a checkpoint nothing is known to be safe below the first segment.
            recovery_point: checkpointed(&inner.checkpoints.recovery_points),
            log_start: log_start.unwrap_or(0),
            is_start_known: log_start.is_some(),
            high_watermark: checkpointed(&inner.checkpoints.high_watermarks).unwrap_or(0),
            cleaned_offset: checkpointed(&inner.checkpoints.cleaned),
            tier,
            was_clean: inner.was_clean,
            is_same_boot: inner.is_same_boot,
            now_ms,
        };
        let (loaded, report) = recover::open(params)?;
        if stored_id != Some(topic_id) && !loaded.segments.is_empty() {
            let path = loaded.dir.join(name::PARTITION_METADATA);
            if inner.was_clean {
                tracing::warn!(path = %path.display(), "rewriting a missing or corrupt topic id");
            }
            let result = inner.disk.write_atomic(&path, name::metadata_text(topic_id).as_bytes());
            result.map_err(|source| OpenError::Io { path, source })?;
        }
        let mut log = self.build_log(loaded);
        log.set_remote_state(tier.as_ref());
        Ok((log, report))
    }

    /// A new, empty partition. No I/O: folder and files appear with the first append. The checkpoint files are not to tell
    /// of another log of its name: the next start would take that for this one.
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
        let Inner { disk, buffers, metadata_file, producer_budget, .. } = &*self.inner;
        let share = ProducerShare::new(producer_budget.clone());
        PartitionLog::new(
            disk.clone(),
            buffers.clone(),
            metadata_file.clone(),
            Arc::clone(&self.inner.file_budget),
            share,
            loaded,
        )
    }

    /// A segment in the bucket, to be read from. `notes` are the last [`Stored::notes_bytes`] of its object, `epochs` those
    /// of its manifest.
    ///
    /// # Errors
    /// When the notes are damaged.
    pub fn open_remote_segment(
        &self,
        segment: &RemoteSegment,
        indexes: &[u8],
        epochs: &Epochs,
    ) -> Result<RemoteSegmentReader, ReadError> {
        RemoteSegmentReader::new(*segment, indexes, epochs, Arc::clone(&self.inner.buffers))
    }

    /// Gives back memory that reads have not needed since the last call. Cheap: call it every few seconds.
    pub fn release_idle_buffers(&self) {
        self.inner.buffers.release_idle();
    }

    /// Writes the checkpoint files, all partitions at once. Blocks, also while somebody else writes them: run
    /// it on `Pool::Flush`. Partitions that are not named are forgotten.
    ///
    /// # Errors
    /// The system's answer; [`io::ErrorKind::BrokenPipe`] once the dir was closed, which had the last word.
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

    /// All logs were opened, and what a power loss had torn is cut off. As long as the machine stays up, the next start
    /// may believe what it finds. Blocks.
    pub fn record_boot_id(&self) {
        let Inner { disk, root, is_same_boot, .. } = &*self.inner;
        if let Some(boot_id) = disk.boot_id(root).filter(|_| !is_same_boot)
            && let Err(error) = disk.write_atomic(&root.join(BOOT_ID_FILE), boot_id.as_bytes())
        {
            tracing::warn!(
                %error,
                "cannot write the boot id file; the next start will take longer"
            );
        }
    }

    /// The disk has failed: what was written may be gone although the machine stays up. The next start believes
    /// only what it has looked at, if the disk can still be told so.
    pub fn clear_boot_id(&self) {
        if let Err(error) = self.inner.disk.remove_file(&self.inner.root.join(BOOT_ID_FILE))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove the boot id file after a disk failure");
        }
    }

    /// Writes the checkpoints and the marker of a clean stop, and nothing after it. All logs were closed before, and
    /// none had failed. Blocks.
    ///
    /// # Errors
    /// The system's answer.
    pub fn close(&self, checkpoints: &[Checkpoint]) -> io::Result<()> {
        // Whoever is slow knows less than the stop: what it writes must not come after it.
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

/// Makes the root, so that no power loss takes it away again with all that is in it.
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

/// Whether the current boot is the one that was noted; another one is forgotten.
fn is_same_boot(disk: &dyn Disk, root: &Path) -> io::Result<bool> {
    let path = root.join(BOOT_ID_FILE);
    if !disk.exists(&path) {
        return Ok(false);
    }
    let stored_id = disk.read(&path)?;
    let is_same = disk.boot_id(root).is_some_and(|boot_id| stored_id == boot_id.as_bytes());
    if !is_same {
        disk.remove_file(&path)?;
    }
    Ok(is_same)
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

    fn open_temp_dir() -> (tempfile::TempDir, LogDir) {
        let temp_dir = tempfile::tempdir().expect("there is room for a folder");
        let disk = Arc::new(RealDisk::new(PathBuf::from("/proc/sys/kernel/random/boot_id")));
        let dir = LogDir::open(disk, &temp_dir.path().join("data")).expect("it opens");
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
        std::fs::read_to_string(path).expect("it was written").lines().skip(2).collect()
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
                        result.expect("it is written");
                    }
                });
            }
        });
    }

    #[test]
    fn partition_with_longest_name_can_be_deleted_or_marked_as_stray() {
        let (_temp_dir, dir) = open_temp_dir();
        let partition = TopicPartition::new("t".repeat(249), 10_000);
        let partition_dir = dir.path().join(partition.to_string());
        let create_dir = || std::fs::create_dir(&partition_dir).expect("a name may be that long");
        let id = wire::Uuid([7; 16]);
        create_dir();
        let log = dir.create(&partition, id, Arc::new(LogConfig::default()));
        log.delete(7).run().expect("it is removed");
        assert!(!partition_dir.exists());
        create_dir();
        let discovered = DiscoveredPartition { partition, topic_id: Some(id) };
        let stray_path = dir.mark_as_stray(&discovered).expect("it is set aside");
        assert!(stray_path.exists() && !partition_dir.exists());
    }

    #[test]
    fn stray_is_counted_until_it_expires() {
        let (_temp_dir, dir) = open_temp_dir();
        let partition = TopicPartition::new("orders", 0);
        let partition_dir = dir.path().join(partition.to_string());
        std::fs::create_dir(&partition_dir).expect("there is room");
        let disk = Arc::clone(&dir.inner.disk);
        let log = disk.open(&partition_dir.join("0.log"), OpenMode::Create).expect("there is room");
        log.write_all_at(&[IoSlice::new(&[1; 100])], 0).expect("it is written");
        let discovered = DiscoveredPartition { partition, topic_id: None };
        let stray_path = dir.mark_as_stray(&discovered).expect("it is set aside");
        // Also by a start that finds it, as one of an older version has left it.
        for dir in [dir.clone(), LogDir::open(disk, dir.path()).expect("it opens")] {
            assert!(dir.has_strays());
            let now_ms = log.modified_ms().expect("it is there");
            let cleanup = dir.remove_strays(now_ms, 60_000);
            assert_eq!(cleanup, StrayCleanup { removed: Vec::new(), remaining_bytes: 100 });
        }
        let later_ms = log.modified_ms().expect("it is there") + 3_600_000;
        let expected = StrayCleanup { removed: vec![stray_path.clone()], remaining_bytes: 0 };
        assert_eq!(dir.remove_strays(later_ms, 60_000), expected);
        assert!(!stray_path.exists() && !dir.has_strays());
    }

    #[test]
    fn checkpoints_cannot_be_overwritten_after_clean_shutdown() {
        let (_temp_dir, dir) = open_temp_dir();
        dir.close(&checkpoint(5)).expect("it closes");
        // Somebody who was slow, and knows less.
        assert!(dir.write_checkpoints(&checkpoint(1)).is_err());
        assert_eq!(log_start(&dir), "orders 0 5");
    }
}
