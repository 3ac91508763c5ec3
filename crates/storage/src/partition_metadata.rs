//! Creates `partition.metadata`, which records the topic ID of a partition directory.
//!
//! The partitions of a topic share one file through hard links. When thousands of partitions start
//! at once, creating a file for each would take as long as writing their records. The file must
//! therefore never be modified in place, only replaced.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use engine::TopicId;
use world::{Disk, File, OpenMode};

use crate::error::is_full;
use crate::segment::name;

/// The most recently created file and its topic ID. The topic's next partition directory links to
/// it.
#[derive(Default)]
pub(crate) struct PartitionMetadataFile(Mutex<Option<(TopicId, Arc<dyn File>)>>);

impl PartitionMetadataFile {
    /// Creates or links the file in `dir`. It is readable immediately, so that a killed process
    /// leaves no directory without a topic ID. A new file is not synced.
    pub(crate) fn create(&self, disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
        let path = dir.join(name::PARTITION_METADATA);
        let lock_latest = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let shared =
            lock_latest().as_ref().filter(|(id, _)| *id == topic_id).map(|(_, file)| file.clone());
        // Linking can fail: the link count is limited, and some file systems have no hard links.
        if shared.is_some_and(|file| disk.link(&*file, &path).is_ok()) {
            return Ok(());
        }
        let text = name::metadata_text(topic_id);
        let file = match disk.open(&path, OpenMode::CreateNew) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                // On a case-insensitive disk, two topics can name the same directory.
                let owner = str::from_utf8(&disk.read(&path)?).ok().and_then(name::parse_metadata);
                if let Some(owner) = owner.filter(|owner| !is_same_topic(*owner, topic_id)) {
                    return Err(io::Error::other(format!(
                        "the directory belongs to topic id {owner}"
                    )));
                }
                return disk.write_atomic(&path, text.as_bytes());
            }
            result => result?,
        };
        file.write_all_at(&[IoSlice::new(text.as_bytes())], 0)?;
        *lock_latest() = Some((topic_id, file));
        Ok(())
    }

    /// Durably replaces a missing or corrupt file. On a full disk, that is left to the next start, because only a running
    /// broker can free space.
    pub(crate) fn restore(&self, disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
        match self.replace(disk, dir, topic_id) {
            Err(error) if is_full(&error) => {
                tracing::warn!(path = %dir.display(), %error, "cannot write a topic id");
                Ok(())
            }
            result => result,
        }
    }

    fn replace(&self, disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
        let path = dir.join(name::PARTITION_METADATA);
        if disk.exists(&path) {
            disk.remove_file(&path)?;
        }
        self.create(disk, dir, topic_id)?;
        disk.open(&path, OpenMode::Write)?.sync_data()?;
        disk.sync_dir(dir)
    }
}

/// Whether an id read from the file names the topic `expected`.
///
/// The file has no checksum, but ids are random. One damaged character changes at most two bytes, and the chance that
/// another topic's id is that close is below 2^-98.
pub(crate) fn is_same_topic(found: TopicId, expected: TopicId) -> bool {
    found.0.iter().zip(&expected.0).filter(|(a, b)| a != b).count() <= 2
}
