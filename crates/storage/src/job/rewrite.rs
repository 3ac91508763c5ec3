//! Batches are read, and what is left of them written anew: what passes over a log have in common, be it on this disk or in a
//! bucket.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::BytesMut;
use engine::Offset;
use engine::log::LogConfig;
use engine::log::compact::{Aborts, Cleaning, Fate, Keys};
use wire::record::scan::scan_keys;
use wire::record::thin::{hollow, mark, thin};
use wire::record::{Batch, Header};
use world::{Disk, File, OpenMode};

use super::compact::CompactError;
use crate::error::ReadError;
use crate::segment::scan::{Depth, Ending, Scan};
use crate::segment::{Segment, name};

/// Written at once.
const WRITE_BYTES: usize = 1 << 20;
/// What a segment may have at most.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// A segment that is to be written anew.
pub(crate) struct Old {
    pub base: Offset,
    pub end: Offset,
    pub size: u64,
    pub touched_ms: i64,
}

/// How the names of files end.
#[derive(Clone, Copy)]
pub(crate) struct Kinds {
    /// Of those that are read.
    pub read: &'static str,
    /// Of those that are written.
    pub written: &'static str,
}

/// Segments in a folder, which are read and written anew. Blocks.
pub(crate) struct Rewrite {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub kinds: Kinds,
    pub config: Arc<LogConfig>,
    pub now_ms: i64,
    /// Set by the log's owner when the pass is not wanted any more.
    pub is_over: Arc<AtomicBool>,
}

impl Rewrite {
    pub(crate) fn file(&self, base: Offset, kind: &str) -> PathBuf {
        name::file(&self.dir, base, kind)
    }

    /// Takes note of the newest offset of each key, from `from` on. Gives the first offset for which there is no room.
    pub(crate) fn read_keys(
        &self,
        segment: &Old,
        from: Offset,
        aborted: &Aborts,
        keys: &mut Keys,
    ) -> Result<Option<Offset>, CompactError> {
        let mut full = None;
        self.walk(segment, |batch, _| {
            let header = batch.header();
            let is_known = header.next_offset() <= from;
            if full.is_some() || is_known || header.is_control() || aborted.hold(header) {
                return Ok(());
            }
            // Keys of an unreadable batch must not replace older records that consumers can read.
            if scan_keys(batch, |_, _| ()).is_err() {
                return Ok(());
            }
            let scanned = scan_keys(batch, |record, key| {
                let Some(key) = key.filter(|_| record.offset >= from) else { return };
                if keys.is_full() {
                    // The rest is for the next pass.
                    full.get_or_insert(record.offset);
                } else {
                    keys.put(key, record.offset);
                }
            });
            scanned.expect("the batch was just scanned");
            Ok(())
        })?;
        Ok(full)
    }

    /// Writes what is left of a group of segments, as if it were one; without a cleaning that is all. Its file is open,
    /// and not synced.
    pub(crate) fn write_group(
        &self,
        group: &[Old],
        mut cleaning: Option<&mut Cleaning>,
    ) -> Result<Segment, CompactError> {
        let first = &group[0];
        // A follower may have begun a segment, and then have had to begin another.
        let last = group.iter().rfind(|one| one.size > 0).unwrap_or(first);
        let path = self.file(first.base, self.kinds.written);
        let failed = |source| CompactError::Write { path: path.clone(), source };
        let mut writer = Writer::create(&*self.disk, &path).map_err(failed)?;
        let mut new = Segment::new(first.base, self.now_ms);
        new.touched_ms = last.touched_ms;
        let interval = self.config.index_interval_bytes;
        for segment in group {
            self.walk(segment, |batch, next| {
                let is_last = segment.base == last.base && next == segment.size;
                let cleaning = cleaning.as_deref_mut();
                let Some(bytes) = self.cleaned(batch, cleaning, is_last) else { return Ok(()) };
                // Packed by us, records may take more than they did.
                if new.size + bytes.len() as u64 > SEGMENT_BYTES_MAX {
                    return Err(failed(io::ErrorKind::FileTooLarge.into()));
                }
                new.take(&Header::parse(&bytes).expect("it was just written"), interval);
                writer.put(&bytes).map_err(failed)
            })?;
        }
        new.file = Some(writer.finish().map_err(failed)?);
        assert!(new.end == last.end, "a new segment spans all that it replaces");
        new.index_time();
        Ok(new)
    }

    /// What is left of a batch.
    fn cleaned(
        &self,
        batch: &Batch<'_>,
        cleaning: Option<&mut Cleaning>,
        is_last: bool,
    ) -> Option<BytesMut> {
        let header = batch.header();
        let whole = || BytesMut::from(batch.bytes());
        let Some(cleaning) = cleaning else { return Some(whole()) };
        let left = match cleaning.batch(header) {
            Fate::Stays => Ok(Some(whole())),
            Fate::Marked => mark(batch, cleaning.horizon_ms()).map(Some),
            Fate::Goes => Ok(None),
            Fate::ByRecord => {
                let marks = cleaning.marks(header);
                thin(batch, marks, |record, key| cleaning.stays(header, record, key))
            }
        };
        let left = left.unwrap_or_else(|error| {
let (path, offset) = (self.dir.display(), header.base_offset);
tracing::warn!(%path, offset, %error, "keeping an unreadable batch and all later tombstones");
cleaning.keep_unreadable(header);
Some(whole())
});
        let needs_header = is_last || cleaning.needs_header(header);
        let left = left.or_else(|| needs_header.then(|| hollow(batch)));
        if left.is_some() {
            cleaning.kept(header);
        }
        left
    }

    /// Gives each batch of a segment, verified, and where the next one begins.
    fn walk(
        &self,
        segment: &Old,
        mut each: impl FnMut(&Batch<'_>, u64) -> Result<(), CompactError>,
    ) -> Result<(), CompactError> {
        let path = self.file(segment.base, self.kinds.read);
        let file = self.disk.open(&path, OpenMode::Read).map_err(|error| unread(&path, error))?;
        let offsets = segment.base..segment.end;
        let mut scan = Scan::new(&*file, 0, segment.size, offsets, Depth::Checksums);
        loop {
            if self.is_over.load(Ordering::Acquire) {
                return Err(CompactError::Interrupted);
            }
            let seen = match scan.step().map_err(|error| unread(&path, error))? {
                Ok(seen) => seen,
                Err(Ending::End) if scan.next_offset() == segment.end => break,
                Err(ending) => {
                    let problem = match ending {
                        Ending::Bad(problem) => problem,
                        // No checksum covers where a batch begins, and behind the last one none follows that would tell.
                        Ending::End => {
                            format!("ends at offset {}, not {}", scan.next_offset(), segment.end)
                        }
                    };
                    let position = scan.position();
                    return Err(ReadError::Corrupt { path, position, problem }.into());
                }
            };
            let batch = Batch::parse(scan.last()).expect("the scan has verified it");
            each(&batch, seen.position + seen.header.size as u64)?;
        }
        // What was read once is not read again soon.
        file.forget_cached(0, segment.size);
        Ok(())
    }
}

/// Gathers batches into large writes.
struct Writer {
    file: Arc<dyn File>,
    buffer: BytesMut,
    at: u64,
}

impl Writer {
    fn create(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Create)?;
        file.set_len(0)?;
        Ok(Self { file, buffer: BytesMut::new(), at: 0 })
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> io::Result<()> {
        self.file.write_all_at(&[IoSlice::new(&self.buffer)], self.at)?;
        self.at += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<Arc<dyn File>> {
        self.write()?;
        Ok(self.file)
    }
}

pub(crate) fn unread(path: &Path, source: io::Error) -> ReadError {
    ReadError::Io { path: path.to_owned(), source }
}
