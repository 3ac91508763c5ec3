//! Stray directories: logs and truncated records that are kept for a time before they are deleted.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{MutexGuard, PoisonError};

use engine::{TopicId, TopicPartition};
use world::{Disk, OpenMode};

use super::{DiscoveredPartition, LogDir, read_topic_id};
use crate::segment::name;

/// The suffix of a stray partition directory, as in Kafka.
pub(super) const STRAY_SUFFIX: &str = "-stray";

/// A file in a stray directory. Its modification time is when the directory was first seen as a
/// stray.
const STRAY_MARKER: &str = ".klamm_aside";

/// The result of [`LogDir::remove_strays`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StrayCleanup {
    /// The stray directories that were deleted.
    pub removed: Vec<RemovedStray>,
    /// The total size of the stray directories that remain.
    pub remaining_bytes: u64,
}

/// A stray directory that was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedStray {
    /// The directory.
    pub path: PathBuf,
    /// The size of its files.
    pub bytes: u64,
    /// Whether its topic was deleted. Otherwise it has expired.
    pub is_topic_deleted: bool,
}

impl LogDir {
    /// Renames the directory of a partition that is no longer assigned to this broker, so that a
    /// new topic with the same name does not load it. The data is kept for the time being: absence
    /// from the metadata does not prove that the partition was deleted.
    ///
    /// # Errors
    /// Fails if the directory cannot be renamed, or the rename cannot be synced.
    pub fn mark_as_stray(&self, discovered: &DiscoveredPartition) -> io::Result<PathBuf> {
        let stray_path = self.rename_to_stray(discovered)?;
        // A stray that an operator restored still has its old marker. Restart its retention period.
        let _ = self.inner.disk.remove_file(&stray_path.join(STRAY_MARKER));
        self.strays().insert(stray_path.clone());
        Ok(stray_path)
    }

    /// Returns a stray directory path for [`crate::TruncateJob::with_stray_dir`]. The directory
    /// expires like any other stray.
    pub fn stray_for_truncation(&self, partition: &TopicPartition, unique: u64) -> PathBuf {
        let suffix = format!("-truncated.{unique:016x}{STRAY_SUFFIX}");
        self.inner.root.join(name::dir_with_suffix(partition, &suffix))
    }

    /// Registers a stray directory that a truncation has created.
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
            candidates.find(|path| !inner.disk.exists(path)).expect("an unused name exists");
        inner.disk.rename(&inner.root.join(name), &stray_path)?;
        inner.disk.sync_dir(&inner.root)?;
        Ok(stray_path)
    }

    fn strays(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.inner.strays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the paths of the stray directories.
    pub fn stray_paths(&self) -> Vec<PathBuf> {
        self.strays().iter().cloned().collect()
    }

    /// Whether there are stray directories.
    pub fn has_strays(&self) -> bool {
        !self.strays().is_empty()
    }

    /// Deletes the directories that have been strays for at least `retention_ms`, and the logs of
    /// `deleted_topics`. Truncated records always stay for the whole time. Blocks, so run it on
    /// `Pool::Files`.
    pub fn remove_strays(
        &self,
        now_ms: i64,
        retention_ms: i64,
        deleted_topics: &BTreeSet<TopicId>,
    ) -> StrayCleanup {
        let (disk, mut cleanup) = (&*self.inner.disk, StrayCleanup::default());
        let paths = self.strays().clone();
        for path in paths {
            let stray_since_ms =
                || disk.open(&path.join(STRAY_MARKER), OpenMode::Create)?.modified_ms();
            let removed = disk.read_dir(&path).and_then(|entries| {
                let bytes = entries.iter().map(|entry| entry.len).sum();
                let is_topic_deleted = is_log_of(disk, &path, deleted_topics);
                // If the marker cannot be created or read, treat the directory as a new stray.
                if !is_topic_deleted && now_ms - stray_since_ms().unwrap_or(now_ms) < retention_ms {
                    cleanup.remaining_bytes += bytes;
                    return Ok(None);
                }
                disk.remove_dir_all(&path)?;
                Ok(Some(RemovedStray { path: path.clone(), bytes, is_topic_deleted }))
            });
            match removed {
                Ok(None) => {}
                Ok(Some(removed)) => {
                    self.strays().remove(&path);
                    cleanup.removed.push(removed);
                }
                // The directory was already removed externally.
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
}

/// Whether a stray directory is a whole log of one of these topics. Both its name and its contents
/// must have the topic's ID, and it must not be a directory with truncated records.
fn is_log_of(disk: &dyn Disk, stray: &Path, topics: &BTreeSet<TopicId>) -> bool {
    let Ok(Some(id)) = read_topic_id(disk, stray) else { return false };
    let name = stray.file_name().unwrap_or_default().to_string_lossy();
    topics.contains(&id)
        && name
            .rsplit_once(&format!(".{id}"))
            .is_some_and(|(_, rest)| !rest.contains("-truncated."))
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::sync::Arc;

    use engine::log::LogConfig;

    use super::super::tests::open_temp_dir;
    use super::*;

    #[test]
    fn partition_with_longest_name_can_be_deleted_or_marked_as_stray() {
        let (_temp_dir, dir) = open_temp_dir();
        let partition = TopicPartition::new("t".repeat(249), 10_000);
        let partition_dir = dir.path().join(partition.to_string());
        let create_dir = || {
            std::fs::create_dir(&partition_dir).expect("create a directory with the longest name");
        };
        let id = wire::Uuid([7; 16]);
        create_dir();
        let log = dir.create(&partition, id, Arc::new(LogConfig::default()));
        log.delete(7).run().expect("delete the log");
        assert!(!partition_dir.exists());
        create_dir();
        let discovered = DiscoveredPartition { partition, topic_id: Some(id) };
        let stray_path = dir.mark_as_stray(&discovered).expect("mark the partition as stray");
        assert!(stray_path.exists() && !partition_dir.exists());
    }

    #[test]
    fn stray_is_counted_until_it_expires() {
        let (_temp_dir, dir) = open_temp_dir();
        let partition = TopicPartition::new("orders", 0);
        let partition_dir = dir.path().join(partition.to_string());
        std::fs::create_dir(&partition_dir).expect("create the partition directory");
        let disk = Arc::clone(&dir.inner.disk);
        let log =
            disk.open(&partition_dir.join("0.log"), OpenMode::Create).expect("create the segment");
        log.write_all_at(&[IoSlice::new(&[1; 100])], 0).expect("write the segment");
        let discovered = DiscoveredPartition { partition, topic_id: None };
        let stray_path = dir.mark_as_stray(&discovered).expect("mark the partition as stray");
        // A reopened directory also discovers the stray, as it would one left by an older version.
        for dir in [dir.clone(), LogDir::open(disk, dir.path()).expect("reopen the log directory")]
        {
            assert!(dir.has_strays());
            let now_ms = log.modified_ms().expect("read the modification time");
            let cleanup = dir.remove_strays(now_ms, 60_000, &BTreeSet::new());
            assert_eq!(cleanup, StrayCleanup { removed: Vec::new(), remaining_bytes: 100 });
        }
        let later_ms = log.modified_ms().expect("read the modification time") + 3_600_000;
        let removed =
            RemovedStray { path: stray_path.clone(), bytes: 100, is_topic_deleted: false };
        let expected = StrayCleanup { removed: vec![removed], remaining_bytes: 0 };
        assert_eq!(dir.remove_strays(later_ms, 60_000, &BTreeSet::new()), expected);
        assert!(!stray_path.exists() && !dir.has_strays());
    }

    #[test]
    fn deleting_a_topic_frees_its_stray_log_but_not_its_truncated_records() {
        let (_temp_dir, dir) = open_temp_dir();
        let partition = TopicPartition::new("orders", 0);
        let [deleted, unknown] = [7, 8].map(|byte| wire::Uuid([byte; 16]));
        let create = |path: &Path, id| {
            std::fs::create_dir(path).expect("create the directory");
            let file = path.join(name::PARTITION_METADATA);
            let written = dir.inner.disk.write_atomic(&file, name::metadata_text(id).as_bytes());
            written.expect("write the topic id");
        };
        let [deleted_log, unknown_log] = [deleted, unknown].map(|id| {
            create(&dir.path().join(partition.to_string()), id);
            let found = DiscoveredPartition { partition: partition.clone(), topic_id: Some(id) };
            dir.mark_as_stray(&found).expect("mark the partition as stray")
        });
        let truncated =
            dir.stray_for_truncation(&TopicPartition::new(format!("orders.{deleted}"), 0), 1);
        create(&truncated, deleted);
        dir.add_stray(truncated.clone());
        dir.remove_strays(0, 60_000, &[deleted].into());
        assert!(!deleted_log.exists() && unknown_log.exists() && truncated.exists());
    }
}
