//! `partition.metadata` tells which topic a folder belongs to.
//!
//! The partitions of a topic share one such file, under a name in each folder: where thousands of them begin at once, files
//! of their own would take as long as their records. So it is never written to again, only replaced.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use engine::TopicId;
use world::{Disk, File, OpenMode};

use crate::segment::name;

/// The file that was made last, which the topic's next folder can have as well.
#[derive(Default)]
pub(crate) struct PartitionMetadataFile(Mutex<Option<(TopicId, Arc<dyn File>)>>);

impl PartitionMetadataFile {
    /// Puts it into `dir`, readable at once, so that a killed process leaves no folder without a topic. Syncs nothing.
    pub(crate) fn create(&self, disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
        let path = dir.join(name::PARTITION_METADATA);
        let lock_latest = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let shared =
            lock_latest().as_ref().filter(|(id, _)| *id == topic_id).map(|(_, file)| file.clone());
        // A file has so many names at most, and not every file system knows of more than one.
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
}

/// Whether an id read from the file names the topic `expected`.
///
/// The file has no checksum, but ids are random. One damaged character changes at most two bytes, and the chance that
/// another topic's id is that close is below 2^-98.
pub(crate) fn is_same_topic(found: TopicId, expected: TopicId) -> bool {
    found.0.iter().zip(&expected.0).filter(|(a, b)| a != b).count() <= 2
}
