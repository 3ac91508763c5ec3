//! Reads a segment for upload to remote storage.
//!
//! Each batch's checksum, offset and leader epoch are verified, so that local corruption cannot
//! replace the good copies on other replicas.
//!
//! The log may replace its files during the upload, so the segment, its transaction indexes and its
//! producer snapshot are opened before the first part is returned.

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

/// The number of bytes per index entry. It is larger than for local segments, because remote reads
/// are larger.
const INDEX_INTERVAL: u32 = 64 << 10;
/// The spare buffer capacity beyond a part: one batch of the default maximum size.
const OVERSHOOT_MAX: usize = (1 << 20) + 12;

/// Produces a segment's object in parts, and then its manifest entry.
pub struct CopyJob {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The segment's file, once it is open.
    file: Option<Arc<dyn File>>,
    /// The total size of the batches in the file.
    size: u64,
    /// The file position of the next batch, and a lower bound of its base offset.
    cursor: (u64, Offset),
    /// The end offset of the current local segment.
    segment_end: Offset,
    /// The end offset of the uploaded segment.
    copy_end: Offset,
    /// The local segments to read after the current one.
    following: VecDeque<SourceSegment>,
    epochs: Epochs,
    /// The transaction indexes and producer snapshot, until they have been read.
    state_files: Option<StateFiles>,
    /// Detects that the log has replaced its files.
    swap_snapshot: SwapSnapshot,
    /// The state of the uploaded segment, which starts where the previous remote segment ends.
    remote_segment: Segment,
    indexes: RemoteSegmentIndexes,
    /// Verified bytes that have not been returned yet.
    buffer: Vec<u8>,
    crc: Crc32c,
    /// The size of the encoded indexes, once they are built.
    indexes_bytes: Option<u32>,
}

/// The files that hold the transaction and producer state for a segment.
pub(crate) struct StateFiles {
    /// The transaction indexes of this and all later segments.
    pub txn_indexes: Vec<(PathBuf, IndexView<AbortedEntry>)>,
    /// The producer snapshot at the end offset.
    pub snapshot: PathBuf,
}

impl CopyJob {
    /// Creates a job that copies `segment`, starting at the offset `from`.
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

    /// Copies up to `copy_end`, continuing in the `following` segments.
    pub(crate) fn up_to(self, copy_end: Offset, following: VecDeque<SourceSegment>) -> Self {
        Self { copy_end, following, ..self }
    }

    /// Sets the state files and the swap snapshot, for a segment of a live log that may replace its
    /// files.
    pub(crate) fn with_state_files(
        self,
        state_files: StateFiles,
        swap_snapshot: SwapSnapshot,
    ) -> Self {
        Self { state_files: Some(state_files), swap_snapshot, ..self }
    }

    /// Sets the encoded producer snapshot at the segment's end, and the segment's aborted
    /// transactions.
    pub(crate) fn with_state(mut self, producers: &[u8], aborted: Vec<AbortedEntry>) -> Self {
        self.indexes.producers = producers.to_vec();
        self.indexes.txn_index = aborted;
        self
    }

    /// Returns the first offset to copy.
    pub fn base(&self) -> Offset {
        self.remote_segment.base
    }

    /// Returns the size of the local segment, which approximates the size of the object.
    pub fn bytes(&self) -> u64 {
        self.size
    }

    /// Returns the approximate size of the parts that have not been returned yet.
    pub fn remaining_bytes(&self) -> u64 {
        let following: u64 = self.following.iter().map(|segment| segment.size).sum();
        let unread =
            if self.indexes_bytes.is_some() { 0 } else { self.size - self.cursor.0 + following };
        unread + self.buffer.len() as u64
    }

    /// Returns the next `len` bytes of the object, fewer for the last part, or `None` at the end.
    /// Buffers at most `len` bytes plus one batch. Blocks, so run it on `Pool::Files`.
    ///
    /// # Errors
    /// See [`ReadError`]. The caller must then discard the earlier parts.
    ///
    /// # Panics
    /// Panics if `len` is 0.
    pub fn next_part(&mut self, len: usize) -> Result<Option<Bytes>, ReadError> {
        assert!(len > 0, "the part size must be positive");
        while self.buffer.len() < len && self.indexes_bytes.is_none() {
            let result = self.fill_buffer(len);
            if result.is_err() {
                // Do not report a concurrent truncation as corruption.
                self.swap_snapshot.check(&self.path)?;
            }
            result.map_err(|error| self.swap_snapshot.classify(error))?;
        }
        if self.buffer.is_empty() {
            return Ok(None);
        }
        let remainder = self.buffer.split_off(len.min(self.buffer.len()));
        let part = std::mem::replace(&mut self.buffer, remainder);
        self.crc.update(&part);
        Ok(Some(part.into()))
    }

    /// Returns the segment's manifest entry, given the current leader epoch and the object's ID.
    ///
    /// # Panics
    /// Panics unless all parts have been returned.
    pub fn manifest_entry(&self, epoch: LeaderEpoch, id: ObjectId) -> RemoteSegment {
        assert!(self.buffer.is_empty(), "all parts were returned");
        RemoteSegment {
            base: self.remote_segment.base,
            end: self.remote_segment.end,
            epoch,
            id,
            newest_ms: self.remote_segment.summary().newest_ms,
            log_bytes: self.remote_segment.size,
            index_bytes: self.indexes_bytes.expect("all parts were returned"),
            crc: self.crc.get(),
        }
    }

    /// Opens the segment's file and reads the state files, unless that is already done.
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

    /// Reads until the buffer holds `len` bytes or the current segment ends.
    fn fill_buffer(&mut self, len: usize) -> Result<(), ReadError> {
        let file = self.open()?;
        let remaining = usize::try_from(self.size - self.cursor.0).unwrap_or(usize::MAX);
        // Reserve extra capacity for the batch that crosses the end of the part, and for the
        // indexes after the last batch. Growing the buffer later would briefly double its memory
        // use.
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

    /// Checks a batch's base offset and leader epoch, which its checksum does not cover.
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

    /// Appends the indexes after the last batch.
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
            self.remote_segment.record_batch(
                &Header::parse(&gap).expect("the batch was just encoded"),
                INDEX_INTERVAL,
            );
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
        self.indexes_bytes =
            Some(u32::try_from(encoded.len()).expect("the indexes are smaller than 4 GiB"));
        self.buffer.reserve_exact(encoded.len());
        self.buffer.extend(encoded);
        Ok(())
    }

    /// Reads the aborted transactions that have records in the copied range. All of them have
    /// ended, because only stable data is uploaded.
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
            // Later markers belong to transactions that start after the copied range.
            if entries.last().is_some_and(|last| last.last_stable_offset >= self.copy_end) {
                break;
            }
        }
        Ok(aborted)
    }

    /// Reads the producer snapshot. If it is missing or corrupt, the object has no producer state.
    fn read_snapshot(&self, path: &Path) -> Vec<u8> {
        let bytes = self.disk.read(path).unwrap_or_default();
        if snapshot::decode(&bytes, 0).is_ok() { bytes } else { Vec::new() }
    }

    fn corrupt(&self, position: u64, problem: String) -> ReadError {
        ReadError::Corrupt { path: self.path.clone(), position, problem }
    }
}
