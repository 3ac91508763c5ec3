//! A partition's directory, and the resources through which a log uses it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use engine::{Offset, TopicId, TopicPartition};
use world::Disk;
use world::buffers::BufferPool;
use world::disk::Pace;

use crate::journal::Journal;
use crate::partition_metadata::PartitionMetadataFile;
use crate::segment::cache::FileBudget;
use crate::segment::direct::DirectWrites;
use crate::segment::name;

/// The resources that all logs of a log directory share.
pub(crate) struct SharedResources {
    pub journal: Arc<Journal>,
    pub buffers: Arc<BufferPool>,
    pub direct_writes: Arc<DirectWrites>,
    pub metadata_file: PartitionMetadataFile,
    pub file_budget: Arc<FileBudget>,
    pub compaction_pace: OnceLock<Arc<dyn Pace>>,
}

/// The location and the identity of a log, which never change.
///
/// Its disk is the journal's view, so that no access to a segment misses the bytes that the journal buffers.
#[derive(Clone)]
pub struct PartitionDir {
    disk: Arc<dyn Disk>,
    shared: Arc<SharedResources>,
    path: PathBuf,
    partition: TopicPartition,
    topic_id: TopicId,
}

impl PartitionDir {
    pub(crate) fn new(
        shared: Arc<SharedResources>,
        path: PathBuf,
        partition: TopicPartition,
        topic_id: TopicId,
    ) -> Self {
        Self { disk: shared.journal.disk(), shared, path, partition, topic_id }
    }

    /// Returns the path of the directory, which the first append creates.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the log's partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub(crate) fn shared(&self) -> &SharedResources {
        &self.shared
    }

    /// Returns the path of the file that is named after `offset`.
    pub(crate) fn file(&self, offset: Offset, extension: &str) -> PathBuf {
        name::file(&self.path, offset, extension)
    }

    /// Creates the directory with its topic ID, and syncs neither. Performs blocking I/O.
    pub(crate) fn create(&self) -> io::Result<()> {
        self.disk.create_dir_all(&self.path)?;
        self.shared.metadata_file.create(&*self.disk, &self.path, self.topic_id)
    }

    /// Syncs the directory's entries. Performs blocking I/O.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.disk.sync_dir(&self.path)
    }

    /// Syncs the directory's entries, and its own entry in the log directory. Performs blocking I/O.
    pub(crate) fn sync_with_parent(&self) -> io::Result<()> {
        self.sync()?;
        self.disk.sync_dir(self.path.parent().expect("a partition is in a log directory"))
    }
}
