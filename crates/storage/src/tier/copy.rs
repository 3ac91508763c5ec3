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
use engine::tier::{ObjectId, Stored};
use engine::{LeaderEpoch, Offset};
use wire::record::batch::Crc32c;
use wire::record::{Header, thin};
use world::{Disk, File, OpenMode};

use super::notes::Notes;
use crate::error::ReadError;
use crate::job::Old;
use crate::segment::Segment;
use crate::segment::index::{AbortedEntry, EntriesView};
use crate::segment::name;
use crate::segment::scan::{Depth, Ending, Scan};
use crate::swaps::{Look, Swaps};

/// One entry of the indexes per so many bytes: more than on disk, as larger parts are read.
const INDEX_INTERVAL: u32 = 64 << 10;
/// Room beside a part: for a batch as large as topics take by default.
const BEYOND_MAX: usize = (1 << 20) + 12;

/// Gives the object of a segment, part by part, and then what a manifest says of it.
pub struct CopyJob {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Once it is open.
    file: Option<Arc<dyn File>>,
    /// Bytes of the file that are batches.
    size: u64,
    /// Where in the file the next batch begins, and its first offset or one before.
    next: (u64, Offset),
    /// Where the segment ends.
    end: Offset,
    /// Where the copy ends.
    until: Offset,
    /// The further segments that it reads.
    following: VecDeque<Old>,
    epochs: Epochs,
    /// What else is to be read, until it was.
    known: Option<Known>,
    /// Whether the files are still those that are meant.
    look: Look,
    /// The segment as it is in the bucket. It begins where the last one there ended.
    copy: Segment,
    notes: Notes,
    /// Verified, and not given yet.
    ready: Vec<u8>,
    crc: Crc32c,
    /// How long the notes are, once they were made.
    notes_bytes: Option<u32>,
}

/// Files in which a log says what the batches of a segment do not.
pub(crate) struct Known {
    /// Where aborted transactions may be found, from this segment on.
    pub aborted: Vec<(PathBuf, EntriesView<AbortedEntry>)>,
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
        let mut copy = Segment::new(from, segment.created_ms);
        copy.touched_ms = segment.touched_ms;
        Self {
            disk,
            path,
            file: segment.file.clone(),
            size: segment.size,
            next: (0, segment.base),
            end: segment.end,
            until: segment.end,
            following: VecDeque::new(),
            epochs,
            known: None,
            look: Swaps::default().look(),
            copy,
            notes: Notes { is_dense: true, ..Notes::default() },
            ready: Vec::new(),
            crc: Crc32c::default(),
            notes_bytes: None,
        }
    }

    /// Copies up to `until`, continuing in the `following` segments.
    pub(crate) fn up_to(self, until: Offset, following: VecDeque<Old>) -> Self {
        Self { until, following, ..self }
    }

    /// It is one of a log, which goes on with its files.
    pub(crate) fn of_log(self, known: Known, look: Look) -> Self {
        Self { known: Some(known), look, ..self }
    }

    /// Who had written up to its end is known, as in a snapshot, and what was aborted of its records.
    pub(crate) fn with_notes(mut self, producers: &[u8], aborted: Vec<AbortedEntry>) -> Self {
        self.notes.producers = producers.to_vec();
        self.notes.aborted = aborted;
        self
    }

    /// The first offset that is copied.
    pub fn base(&self) -> Offset {
        self.copy.base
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
    pub fn part(&mut self, len: usize) -> Result<Option<Bytes>, ReadError> {
        assert!(len > 0, "a part has bytes");
        while self.ready.len() < len && self.notes_bytes.is_none() {
            let read = self.read(len);
            if read.is_err() {
                // A log that was cut is not damaged.
                self.look.check(&self.path)?;
            }
            read?;
        }
        if self.ready.is_empty() {
            return Ok(None);
        }
        let rest = self.ready.split_off(len.min(self.ready.len()));
        let part = std::mem::replace(&mut self.ready, rest);
        self.crc.update(&part);
        Ok(Some(part.into()))
    }

    /// What the manifest says of the segment: `epoch` leads, `id` is the object's.
    ///
    /// # Panics
    /// Before all parts were given.
    pub fn stored(&self, epoch: LeaderEpoch, id: ObjectId) -> Stored {
        let notes_bytes = self.notes_bytes.filter(|_| self.ready.is_empty());
        Stored {
            base: self.copy.base,
            end: self.copy.end,
            epoch,
            id,
            newest_ms: self.copy.facts().newest_ms,
            log_bytes: self.copy.size,
            notes_bytes: notes_bytes.expect("all parts were given"),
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
        if let Some(Known { aborted, snapshot }) = self.known.take() {
            self.notes.aborted = self.aborted(&aborted)?;
            self.notes.producers = self.producers(&snapshot);
        } else if self.file.is_some() {
            return Ok(file);
        }
        self.look.check(&self.path)?;
        self.file = Some(Arc::clone(&file));
        Ok(file)
    }

    /// Reads on until `len` bytes are ready, or all.
    fn read(&mut self, len: usize) -> Result<(), ReadError> {
        let file = self.open()?;
        let left = usize::try_from(self.size - self.next.0).unwrap_or(usize::MAX);
        // The last batch reaches beyond a part, and notes follow the last one: if it had to grow for that, all of it would
        // be in memory twice.
        let beyond = BEYOND_MAX.min(left / 64 + 1024);
        let room =
            len.saturating_add(BEYOND_MAX).min(left.saturating_add(self.ready.len() + beyond));
        self.ready.reserve_exact(room.saturating_sub(self.ready.len()));
        let (position, from) = self.next;
        let mut scan = Scan::new(&*file, position, self.size, from..self.end, Depth::Checksums);
        while self.ready.len() < len {
            let at = scan.position();
            match scan.step().map_err(|error| ReadError::io(&self.path, error))? {
                Ok(seen) if seen.header.next_offset() <= self.copy.base => {}
                Ok(seen) if seen.header.base_offset >= self.until => return self.note(),
                Ok(seen) => {
                    self.check(at, &seen.header)?;
                    let batch = scan.last();
                    self.ready.reserve_exact(batch.len());
                    self.ready.extend_from_slice(batch);
                    self.notes.is_dense &= seen.header.base_offset == self.copy.end;
                    self.copy.take(&seen.header, INDEX_INTERVAL);
                }
                Err(Ending::End) if self.copy.end == self.end => {
                    let Some(next) = self.following.pop_front() else { return self.note() };
                    self.path.pop();
                    self.path = name::file(&self.path, next.base, name::LOG);
                    (self.file, self.size, self.next, self.end) =
                        (None, next.size, (0, next.base), next.end);
                    return Ok(());
                }
                Err(Ending::End) => {
                    let problem = format!("ends at offset {}, not {}", self.copy.end, self.end);
                    return Err(self.corrupt(at, problem));
                }
                Err(Ending::Bad(problem)) => return Err(self.corrupt(at, problem)),
            }
        }
        self.next = (scan.position(), scan.next_offset());
        Ok(())
    }

    /// A batch's checksum covers neither its offset nor its epoch.
    fn check(&self, at: u64, header: &Header) -> Result<(), ReadError> {
        let from = header.base_offset;
        if from < self.copy.end {
            let problem = format!("offset {from}, expected {} or later", self.copy.end);
            return Err(self.corrupt(at, problem));
        }
        match self.epochs.epoch_of(from) {
            Some(LeaderEpoch(epoch)) if epoch != header.leader_epoch => {
                let problem = format!("leader epoch {} (expected {epoch})", header.leader_epoch);
                Err(self.corrupt(at, problem))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// All batches are ready: the notes follow.
    fn note(&mut self) -> Result<(), ReadError> {
        // Compaction may have removed the batch with which the object has to end.
        if self.copy.end != self.until {
            let count = i32::try_from(self.until - self.copy.end).ok().filter(|count| *count > 0);
            let count = count.ok_or_else(|| {
                self.corrupt(0, format!("no batch ends at offset {}", self.until))
            })?;
            let epoch = self.epochs.epoch_of(self.copy.end).map_or(-1, |epoch| epoch.0);
            let gap = thin::gap(self.copy.end, count, epoch);
            self.copy.take(&Header::parse(&gap).expect("it was just built"), INDEX_INTERVAL);
            self.ready.extend(gap);
        }
        self.copy.index_time();
        let (disk, nowhere) = (&*self.disk, Path::new(""));
        let failed = |error| ReadError::io(&self.path, error);
        self.notes.offsets = self.copy.offsets.view(true).all(disk, nowhere).map_err(failed)?;
        self.notes.times = self.copy.times.view(true).all(disk, nowhere).map_err(failed)?;
        let notes = self.notes.encode();
        self.notes_bytes = Some(u32::try_from(notes.len()).expect("notes are small"));
        self.ready.reserve_exact(notes.len());
        self.ready.extend(notes);
        Ok(())
    }

    /// The aborted transactions with records in here. All of them have ended: else this would not be copied yet.
    fn aborted(
        &self,
        indexes: &[(PathBuf, EntriesView<AbortedEntry>)],
    ) -> Result<Vec<AbortedEntry>, ReadError> {
        let mut found = Vec::new();
        for (path, view) in indexes {
            let entries =
                view.all(&*self.disk, path).map_err(|error| ReadError::io(path, error))?;
            let overlaps = |entry: &&AbortedEntry| {
                entry.first_offset < self.until && entry.last_offset >= self.copy.base
            };
            found.extend(entries.iter().filter(overlaps));
            // Later markers end later transactions.
            if entries.last().is_some_and(|last| last.last_stable_offset >= self.until) {
                break;
            }
        }
        Ok(found)
    }

    /// Without a good snapshot nobody is known, as after its loss on disk.
    fn producers(&self, path: &Path) -> Vec<u8> {
        let bytes = self.disk.read(path).unwrap_or_default();
        if snapshot::decode(&bytes, 0).is_ok() { bytes } else { Vec::new() }
    }

    fn corrupt(&self, position: u64, problem: String) -> ReadError {
        ReadError::Corrupt { path: self.path.clone(), position, problem }
    }
}
