//! Reads a segment for the bucket. What is given away was verified, batch by batch, and compared with what is known of
//! it: what has rotted on this disk must not take the place of the copies on others.
//!
//! The log lives on meanwhile, and may put other files in the place of those that are read. So all are opened before the
//! first part is given.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use engine::log::{Epochs, snapshot};
use engine::tier::{ObjectId, RemoteSegment};
use engine::{LeaderEpoch, Offset};
use wire::record::batch::Crc32c;
use wire::record::{Header, filter};
use world::{Disk, File, OpenMode};

use super::indexes::RemoteSegmentIndexes;
use crate::error::ReadError;
use crate::job::SourceSegment;
use crate::segment::Segment;
use crate::segment::index::{AbortedEntry, IndexView};
use crate::segment::name;
use crate::segment::scan::{Scan, ScanDepth, ScanEnd};
use crate::swaps::{SwapCounter, SwapSnapshot};

/// One entry of the indexes per so many bytes: more than on disk, as larger parts are read.
const INDEX_INTERVAL: u32 = 64 << 10;
/// Room beside a part: for a batch as large as topics take by default.
const OVERSHOOT_MAX: usize = (1 << 20) + 12;

/// Gives the object of a segment, part by part, and then what a manifest says of it.
pub struct CopyJob {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Once it is open.
    file: Option<Arc<dyn File>>,
    /// Bytes of the file that are batches.
    size: u64,
    /// Where in the file the next batch begins, and its first offset or one before.
    cursor: (u64, Offset),
    /// Where the segment ends.
    segment_end: Offset,
    /// Where the copy ends.
    copy_end: Offset,
    /// The further segments that it reads.
    following: VecDeque<SourceSegment>,
    epochs: Epochs,
    /// What else is to be read, until it was.
    state_files: Option<StateFiles>,
    /// Whether the files are still those that are meant.
    swap_snapshot: SwapSnapshot,
    /// The segment as it is in the bucket. It begins where the last one there ended.
    remote_segment: Segment,
    indexes: RemoteSegmentIndexes,
    /// Verified, and not given yet.
    buffer: Vec<u8>,
    crc: Crc32c,
    /// How long the notes are, once they were made.
    indexes_bytes: Option<u32>,
}

/// Files in which a log says what the batches of a segment do not.
pub(crate) struct StateFiles {
    /// Where aborted transactions may be found, from this segment on.
    pub txn_indexes: Vec<(PathBuf, IndexView<AbortedEntry>)>,
    /// What was known of producers at the end.
    pub snapshot: PathBuf,
}

impl CopyJob {
    /// Copies a segment from an offset on.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        segment: &Segment,
        from: Offset,
        epochs: Epochs,
    ) -> Self {
        let mut remote_segment = Segment::new(from, segment.created_ms);
        remote_segment.last_modified_ms = segment.last_modified_ms;
        Self {
            disk,
            path,
            file: segment.file.clone(),
            size: segment.size,
            cursor: (0, segment.base),
            segment_end: segment.end,
            copy_end: segment.end,
            following: VecDeque::new(),
            epochs,
            state_files: None,
            swap_snapshot: SwapCounter::default().snapshot(),
            remote_segment,
            indexes: RemoteSegmentIndexes { is_dense: true, ..RemoteSegmentIndexes::default() },
            buffer: Vec::new(),
            crc: Crc32c::default(),
            indexes_bytes: None,
        }
    }

    /// Copies up to `until`, continuing in the `following` segments.
    pub(crate) fn up_to(self, copy_end: Offset, following: VecDeque<SourceSegment>) -> Self {
        Self { copy_end, following, ..self }
    }

    /// It is one of a log, which goes on with its files.
    pub(crate) fn with_state_files(
        self,
        state_files: StateFiles,
        swap_snapshot: SwapSnapshot,
    ) -> Self {
        Self { state_files: Some(state_files), swap_snapshot, ..self }
    }

    /// Who had written up to its end is known, as in a snapshot, and what was aborted of its records.
    pub(crate) fn with_state(mut self, producers: &[u8], aborted: Vec<AbortedEntry>) -> Self {
        self.indexes.producers = producers.to_vec();
        self.indexes.txn_index = aborted;
        self
    }

    /// The first offset that is copied.
    pub fn base(&self) -> Offset {
        self.remote_segment.base
    }

    /// Bytes of the segment on disk: the object is about as large.
    pub fn bytes(&self) -> u64 {
        self.size
    }

    /// The next `len` bytes of the object, or what is left of them; `None` when all was given. Blocks: run it on
    /// `Pool::Files`. Holds as much, and one batch.
    ///
    /// # Errors
    /// As [`ReadError`] says. What was given is void then.
    ///
    /// # Panics
    /// When `len` is 0.
    pub fn next_part(&mut self, len: usize) -> Result<Option<Bytes>, ReadError> {
        assert!(len > 0, "a part has bytes");
        while self.buffer.len() < len && self.indexes_bytes.is_none() {
            let result = self.fill_buffer(len);
            if result.is_err() {
                // A log that was cut is not damaged.
                self.swap_snapshot.check(&self.path)?;
            }
            result?;
        }
        if self.buffer.is_empty() {
            return Ok(None);
        }
        let remainder = self.buffer.split_off(len.min(self.buffer.len()));
        let part = std::mem::replace(&mut self.buffer, remainder);
        self.crc.update(&part);
        Ok(Some(part.into()))
    }

    /// What the manifest says of the segment: `epoch` leads, `id` is the object's.
    ///
    /// # Panics
    /// Before all parts were given.
    pub fn manifest_entry(&self, epoch: LeaderEpoch, id: ObjectId) -> RemoteSegment {
        let indexes_bytes = self.indexes_bytes.filter(|_| self.buffer.is_empty());
        RemoteSegment {
            base: self.remote_segment.base,
            end: self.remote_segment.end,
            epoch,
            id,
            newest_ms: self.remote_segment.summary().newest_ms,
            log_bytes: self.remote_segment.size,
            index_bytes: indexes_bytes.expect("all parts were given"),
            crc: self.crc.get(),
        }
    }

    /// Opens the segment's file, and reads all others, if that was not done yet.
    fn open(&mut self) -> Result<Arc<dyn File>, ReadError> {
        let file = match &self.file {
            Some(file) => Arc::clone(file),
            None => self
                .disk
                .open(&self.path, OpenMode::Read)
                .map_err(|error| ReadError::io(&self.path, error))?,
        };
        if let Some(StateFiles { txn_indexes, snapshot }) = self.state_files.take() {
            self.indexes.txn_index = self.read_aborted(&txn_indexes)?;
            self.indexes.producers = self.read_snapshot(&snapshot);
        } else if self.file.is_some() {
            return Ok(file);
        }
        self.swap_snapshot.check(&self.path)?;
        self.file = Some(Arc::clone(&file));
        Ok(file)
    }

    /// Reads on until `len` bytes are ready, or all.
    fn fill_buffer(&mut self, len: usize) -> Result<(), ReadError> {
        let file = self.open()?;
        let remaining = usize::try_from(self.size - self.cursor.0).unwrap_or(usize::MAX);
        // The last batch reaches beyond a part, and notes follow the last one: if it had to grow for that, all of it would
        // be in memory twice.
        let overshoot = OVERSHOOT_MAX.min(remaining / 64 + 1024);
        let capacity = len
            .saturating_add(OVERSHOOT_MAX)
            .min(remaining.saturating_add(self.buffer.len() + overshoot));
        self.buffer.reserve_exact(capacity.saturating_sub(self.buffer.len()));
        let (position, from) = self.cursor;
        let mut scan =
            Scan::new(&*file, position, self.size, from..self.segment_end, ScanDepth::Checksums);
        while self.buffer.len() < len {
            let batch_position = scan.position();
            match scan.step().map_err(|error| ReadError::io(&self.path, error))? {
                Ok(scanned) if scanned.header.next_offset() <= self.remote_segment.base => {}
                Ok(scanned) if scanned.header.base_offset >= self.copy_end => {
                    return self.append_indexes();
                }
                Ok(scanned) => {
                    self.check_header(batch_position, &scanned.header)?;
                    let batch = scan.last_batch();
                    self.buffer.reserve_exact(batch.len());
                    self.buffer.extend_from_slice(batch);
                    self.indexes.is_dense &= scanned.header.base_offset == self.remote_segment.end;
                    self.remote_segment.record_batch(&scanned.header, INDEX_INTERVAL);
                }
                Err(ScanEnd::Eof) if self.remote_segment.end == self.segment_end => {
                    let Some(next) = self.following.pop_front() else {
                        return self.append_indexes();
                    };
                    self.path.pop();
                    self.path = name::file(&self.path, next.base, name::LOG);
                    (self.file, self.size, self.cursor, self.segment_end) =
                        (None, next.size, (0, next.base), next.end);
                    return Ok(());
                }
                Err(ScanEnd::Eof) => {
                    let problem = format!(
                        "ends at offset {}, not {}",
                        self.remote_segment.end, self.segment_end
                    );
                    return Err(self.corrupt(batch_position, problem));
                }
                Err(ScanEnd::Invalid(problem)) => return Err(self.corrupt(batch_position, problem)),
            }
        }
        self.cursor = (scan.position(), scan.next_offset());
        Ok(())
    }

    /// A batch's checksum covers neither its offset nor its epoch.
    fn check_header(&self, batch_position: u64, header: &Header) -> Result<(), ReadError> {
        let from = header.base_offset;
        if from < self.remote_segment.end {
            let problem = format!("offset {from}, expected {} or later", self.remote_segment.end);
            return Err(self.corrupt(batch_position, problem));
        }
        match self.epochs.epoch_of(from) {
            Some(LeaderEpoch(epoch)) if epoch != header.leader_epoch => {
                let problem = format!("leader epoch {} (expected {epoch})", header.leader_epoch);
                Err(self.corrupt(batch_position, problem))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// All batches are ready: the notes follow.
    fn append_indexes(&mut self) -> Result<(), ReadError> {
        // Compaction may have removed the batch with which the object has to end.
        if self.remote_segment.end != self.copy_end {
            let count = i32::try_from(self.copy_end - self.remote_segment.end)
                .ok()
                .filter(|count| *count > 0);
            let count = count.ok_or_else(|| {
                self.corrupt(0, format!("no batch ends at offset {}", self.copy_end))
            })?;
            let epoch = self.epochs.epoch_of(self.remote_segment.end).map_or(-1, |epoch| epoch.0);
            let gap = filter::gap_batch(self.remote_segment.end, count, epoch);
            self.remote_segment
                .record_batch(&Header::parse(&gap).expect("it was just built"), INDEX_INTERVAL);
            self.buffer.extend(gap);
        }
        self.remote_segment.update_time_index();
        let (disk, no_path) = (&*self.disk, Path::new(""));
        let read_error = |error| ReadError::io(&self.path, error);
        self.indexes.offset_index = self
            .remote_segment
            .offset_index
            .view(true)
            .read_entries(disk, no_path)
            .map_err(read_error)?;
        self.indexes.time_index = self
            .remote_segment
            .time_index
            .view(true)
            .read_entries(disk, no_path)
            .map_err(read_error)?;
        let encoded = self.indexes.encode();
        self.indexes_bytes = Some(u32::try_from(encoded.len()).expect("notes are small"));
        self.buffer.reserve_exact(encoded.len());
        self.buffer.extend(encoded);
        Ok(())
    }

    /// The aborted transactions with records in here. All of them have ended: else this would not be copied yet.
    fn read_aborted(
        &self,
        indexes: &[(PathBuf, IndexView<AbortedEntry>)],
    ) -> Result<Vec<AbortedEntry>, ReadError> {
        let mut aborted = Vec::new();
        for (path, view) in indexes {
            let entries =
                view.read_entries(&*self.disk, path).map_err(|error| ReadError::io(path, error))?;
            let overlaps = |entry: &&AbortedEntry| {
                entry.first_offset < self.copy_end && entry.last_offset >= self.remote_segment.base
            };
            aborted.extend(entries.iter().filter(overlaps));
            // Later markers end later transactions.
            if entries.last().is_some_and(|last| last.last_stable_offset >= self.copy_end) {
                break;
            }
        }
        Ok(aborted)
    }

    /// Without a good snapshot nobody is known, as after its loss on disk.
    fn read_snapshot(&self, path: &Path) -> Vec<u8> {
        let bytes = self.disk.read(path).unwrap_or_default();
        if snapshot::decode(&bytes, 0).is_ok() { bytes } else { Vec::new() }
    }

    fn corrupt(&self, position: u64, problem: String) -> ReadError {
        ReadError::Corrupt { path: self.path.clone(), position, problem }
    }
}
