//! The segments that a replay writes to, and what each append finds there.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use world::OpenMode;

use super::Journal;
use super::cases::{AppendFacts, Destination, Stored};
use super::file::BUFFER_BYTES_MAX;
use super::format::{Lsn, SegmentId, in_memory};
use super::replay::if_found;
use super::scan::Contents;
use super::segments::SegmentState;
use crate::error::is_full;
use crate::partition_metadata::{PartitionMetadataFile, is_same_topic};
use crate::segment::name;

/// The memory in which a replay merges small appends.
const BUFFERS_BYTES_MAX: u64 = 16 << 20;
/// How many topics keep their new `partition.metadata` open. Further ones take turns.
const METADATA_FILES_MAX: usize = 128;

/// A segment that has an open run.
pub(super) struct Target {
    pub state: Arc<SegmentState>,
    id: SegmentId,
    /// The length, including what was replayed so far, or `None` if there is no file.
    pub len: Option<u64>,
    pub destination: Destination,
    has_topic_id: bool,
    /// Shared within a topic, so that a replay needs no more space than the broker did.
    metadata_file: Arc<PartitionMetadataFile>,
}

impl Target {
    pub(super) fn read(journal: &Journal, id: &SegmentId) -> io::Result<Self> {
        let dir = journal.root.join(id.partition.to_string());
        let path = name::file(&dir, id.base, name::LOG);
        let metadata = if_found(journal.disk.read(&dir.join(name::PARTITION_METADATA)))?;
        let stored_id =
            metadata.and_then(|bytes| name::parse_metadata(str::from_utf8(&bytes).ok()?));
        let is_other_topic = stored_id.is_some_and(|stored| !is_same_topic(stored, id.topic_id));
        Ok(Self {
            len: if_found(journal.disk.open(&path, OpenMode::Read).and_then(|file| file.len()))?,
            state: journal.segments.get_or_create(&path),
            id: id.clone(),
            destination: if is_other_topic { Destination::OtherTopic } else { Destination::Intact },
            has_topic_id: stored_id.is_some(),
            metadata_file: Arc::default(),
        })
    }

    /// Describes the append of `bytes` at `position`, in the entry at `lsn`.
    pub(super) fn observe(
        &self,
        journal: &Journal,
        contents: &Contents,
        lsn: Lsn,
        position: u64,
        bytes: &[u8],
    ) -> io::Result<AppendFacts> {
        let len = self.len.unwrap_or(0);
        let precedes_damage = contents.damage.is_some_and(|(_, last)| lsn < last);
        let follows_damage = contents.damage.is_some_and(|(first, _)| lsn > first);
        // Comparing the append with the segment costs a read, and matters only if damage follows it.
        let is_compared =
            precedes_damage && position < len && self.destination != Destination::OtherTopic;
        let stored = if position > len {
            Stored::Hole
        } else if is_compared && self.has_other_bytes(journal, position, bytes)? {
            Stored::OtherBytes
        } else {
            Stored::NoConflict
        };
        Ok(AppendFacts { destination: self.destination, stored, follows_damage, precedes_damage })
    }

    /// Zeros are what a lost write leaves.
    pub(super) fn has_other_bytes(
        &self,
        journal: &Journal,
        position: u64,
        bytes: &[u8],
    ) -> io::Result<bool> {
        let Some(file) = if_found(journal.disk.open(&self.state.path, OpenMode::Read))? else {
            return Ok(false);
        };
        let mut stored = vec![0; bytes.len().min(in_memory(file.len()?.saturating_sub(position)))];
        file.read_exact_at(&mut stored, position)?;
        Ok(stored.iter().zip(bytes).any(|(stored, journaled)| *stored != 0 && stored != journaled))
    }

    pub(super) fn dir(&self) -> &Path {
        self.state.path.parent().expect("a segment is in a directory")
    }

    pub(super) fn write(
        &mut self,
        journal: &Journal,
        position: u64,
        bytes: &[u8],
    ) -> io::Result<()> {
        assert_ne!(self.destination, Destination::OtherTopic, "records stay in their topic");
        if !self.has_topic_id {
            journal.disk.create_dir_all(self.dir())?;
            self.metadata_file.restore(&*journal.disk, self.dir(), self.id.topic_id)?;
            self.has_topic_id = true;
        }
        if self.len.is_none() {
            journal.disk.open(&self.state.path, OpenMode::Create)?;
        }
        if self.state.buffer().end() != Some(position) {
            journal.write_buffer(&self.state)?;
        }
        self.state.extend_buffer(position, bytes);
        self.len = self.len.max(Some(position + bytes.len() as u64));
        if self.state.buffer().bytes.len() >= BUFFER_BYTES_MAX
            || journal.stats().buffered_bytes >= BUFFERS_BYTES_MAX
        {
            self.write_if_room(journal)?;
        }
        Ok(())
    }

    /// On a full disk, the bytes stay in the buffer and in the journal.
    pub(super) fn write_if_room(&self, journal: &Journal) -> io::Result<()> {
        match journal.write_buffer(&self.state) {
            Err(error) if is_full(&error) => Ok(()),
            result => result,
        }
    }
}

/// The segments of the open runs.
#[derive(Default)]
pub(super) struct Targets {
    pub list: Vec<Target>,
    by_run: BTreeMap<Lsn, usize>,
}

impl Targets {
    pub(super) fn read(journal: &Journal, contents: &Contents) -> io::Result<Self> {
        let mut targets = Self::default();
        let mut by_id = BTreeMap::new();
        let mut metadata_files = BTreeMap::new();
        for (lsn, run) in &contents.runs {
            let index = *by_id.entry(run.segment.encode()).or_insert(targets.list.len());
            if index == targets.list.len() {
                // Only the oldest run knows what the file must have without the journal.
                let mut target = Target::read(journal, &run.segment)?;
                if target.destination == Destination::Intact
                    && target.len.unwrap_or(0) < run.segment.synced_bytes.min(run.limit)
                {
                    target.destination = Destination::Short;
                }
                let topic = Some(run.segment.topic_id);
                let has_own_file = !target.has_topic_id
                    && (metadata_files.len() < METADATA_FILES_MAX
                        || metadata_files.contains_key(&topic));
                let key = if has_own_file { topic } else { None };
                target.metadata_file = Arc::clone(metadata_files.entry(key).or_default());
                targets.list.push(target);
            }
            targets.by_run.insert(*lsn, index);
        }
        Ok(targets)
    }

    pub(super) fn with(&self, destination: Destination) -> impl Iterator<Item = &Target> {
        self.list.iter().filter(move |target| target.destination == destination)
    }

    pub(super) fn of_run(&mut self, run: Lsn) -> &mut Target {
        &mut self.list[self.by_run[&run]]
    }
}
