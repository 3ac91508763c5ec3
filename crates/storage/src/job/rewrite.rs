//! Rewrites segments with only their retained records. Shared by local and remote compaction.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::BytesMut;
use engine::Offset;
use engine::log::LogConfig;
use engine::log::compact::{AbortedTransactions, BatchRetention, CleanerPass, OffsetMap};
use wire::record::filter::{retain_records, with_delete_horizon, without_records};
use wire::record::scan::scan_keys;
use wire::record::{Batch, Header};
use world::disk::Pace;
use world::{Disk, File, OpenMode};

use super::compact::CompactError;
use crate::error::ReadError;
use crate::segment::scan::{Scan, ScanDepth, ScanEnd};
use crate::segment::{Segment, name};

/// The buffered size that triggers a write.
const WRITE_BUFFER_BYTES: usize = 1 << 20;
/// A scan waits for the disk's scheduler once for this many bytes.
const PACED_BYTES: u64 = 1 << 20;
/// The maximum size of a segment.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// A segment to rewrite.
pub(crate) struct SourceSegment {
    pub base: Offset,
    pub end: Offset,
    pub size: u64,
    pub last_modified_ms: i64,
}

/// The file name extensions of a rewrite.
#[derive(Clone, Copy)]
pub(crate) struct FileExtensions {
    /// The extension of the source segments.
    pub input: &'static str,
    /// The extension of the new segments.
    pub output: &'static str,
}

/// Reads and rewrites the segments in one directory. Its methods block.
pub(crate) struct SegmentRewriter {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub extensions: FileExtensions,
    pub config: Arc<LogConfig>,
    pub now_ms: i64,
    /// Set by the log's owner to cancel the pass.
    pub is_cancelled: Arc<AtomicBool>,
    pub pace: Option<Arc<dyn Pace>>,
}

impl SegmentRewriter {
    pub(crate) fn path_of(&self, base: Offset, extension: &str) -> PathBuf {
        name::file(&self.dir, base, extension)
    }

    /// Records the latest offset of each key, starting at `from`. If the map fills up, returns the
    /// first offset that did not fit.
    pub(crate) fn fill_offset_map(
        &self,
        segment: &SourceSegment,
        from: Offset,
        aborted: &AbortedTransactions,
        offset_map: &mut OffsetMap,
    ) -> Result<Option<Offset>, CompactError> {
        let mut first_unmapped = None;
        self.for_each_batch(segment, |batch, _| {
            let header = batch.header();
            let is_clean = header.next_offset() <= from;
            if first_unmapped.is_some()
                || is_clean
                || header.is_control()
                || aborted.contains(header)
            {
                return Ok(());
            }
            // Keys of an unreadable batch must not replace older records that consumers can read.
            if scan_keys(batch, |_, _| ()).is_err() {
                return Ok(());
            }
            let scanned = scan_keys(batch, |record, key| {
                let Some(key) = key else { return };
                if record.offset < from {
                    return;
                }
                if offset_map.is_full() {
                    // The next pass handles the remaining keys.
                    first_unmapped.get_or_insert(record.offset);
                } else {
                    offset_map.put(key, record.offset);
                }
            });
            scanned.expect("the batch was just scanned");
            Ok(())
        })?;
        Ok(first_unmapped)
    }

    /// Writes the retained records of `group` into one segment. Without a `cleaner`, all records
    /// are retained. The returned segment's file is open and not synced.
    pub(crate) fn write_group(
        &self,
        group: &[SourceSegment],
        mut cleaner: Option<&mut CleanerPass>,
    ) -> Result<Segment, CompactError> {
        let first = &group[0];
        // The group may end with an empty segment, if a follower rolled one and then had to roll
        // again.
        let last = group.iter().rfind(|segment| segment.size > 0).unwrap_or(first);
        let path = self.path_of(first.base, self.extensions.output);
        let write_error = |source| CompactError::Write { path: path.clone(), source };
        let mut writer =
            BufferedWriter::create(&*self.disk, &path, self.pace.clone()).map_err(write_error)?;
        let mut new_segment = Segment::new(first.base, self.now_ms);
        new_segment.last_modified_ms = last.last_modified_ms;
        let interval = self.config.index_interval_bytes;
        for segment in group {
            self.for_each_batch(segment, |batch, next_position| {
                let is_last = segment.base == last.base && next_position == segment.size;
                let cleaner = cleaner.as_deref_mut();
                let Some(bytes) = self.clean_batch(batch, cleaner, is_last) else { return Ok(()) };
                // Recompressed records can be larger than the originals.
                if new_segment.size + bytes.len() as u64 > SEGMENT_BYTES_MAX {
                    return Err(write_error(io::ErrorKind::FileTooLarge.into()));
                }
                new_segment.record_batch(
                    &Header::parse(&bytes).expect("the batch was just encoded"),
                    interval,
                );
                writer.append(&bytes).map_err(write_error)
            })?;
        }
        new_segment.file = Some(writer.finish().map_err(write_error)?);
        assert!(new_segment.end == last.end, "the new segment must span all replaced offsets");
        new_segment.update_time_index();
        Ok(new_segment)
    }

    /// Returns the retained part of a batch, or `None` if the batch is dropped.
    fn clean_batch(
        &self,
        batch: &Batch<'_>,
        cleaner: Option<&mut CleanerPass>,
        is_last: bool,
    ) -> Option<BytesMut> {
        let header = batch.header();
        let unchanged = || BytesMut::from(batch.bytes());
        let Some(cleaner) = cleaner else { return Some(unchanged()) };
        let retained = match cleaner.batch_retention(header) {
            BatchRetention::Retain => Ok(Some(unchanged())),
            BatchRetention::SetDeleteHorizon => {
                with_delete_horizon(batch, cleaner.new_delete_horizon_ms()).map(Some)
            }
            BatchRetention::Delete => Ok(None),
            BatchRetention::FilterRecords => {
                let delete_horizon = cleaner.delete_horizon_to_set(header);
                retain_records(batch, delete_horizon, |record, key| {
                    cleaner.should_retain_record(header, record, key)
                })
            }
        };
        let retained = retained.unwrap_or_else(|error| {
let (path, offset) = (self.dir.display(), header.base_offset);
tracing::warn!(%path, offset, %error, "keeping an unreadable batch and all later tombstones");
cleaner.keep_unreadable(header);
Some(unchanged())
});
        let needs_header = is_last || cleaner.needs_header(header);
        let retained = retained.or_else(|| needs_header.then(|| without_records(batch)));
        if retained.is_some() {
            cleaner.mark_batch_retained(header);
        }
        retained
    }

    /// Verifies each batch of a segment, and passes it to `visit` together with the position of the
    /// next batch.
    fn for_each_batch(
        &self,
        segment: &SourceSegment,
        mut visit: impl FnMut(&Batch<'_>, u64) -> Result<(), CompactError>,
    ) -> Result<(), CompactError> {
        let path = self.path_of(segment.base, self.extensions.input);
        let file =
            self.disk.open(&path, OpenMode::Read).map_err(|error| read_error(&path, error))?;
        let offsets = segment.base..segment.end;
        let mut scan = Scan::new(&*file, 0, segment.size, offsets, ScanDepth::Checksums);
        let mut paced_end = 0;
        loop {
            if let Some(pace) = &self.pace
                && scan.position() >= paced_end
            {
                let end = (scan.position() + PACED_BYTES).min(segment.size);
                pace.wait(end - paced_end);
                paced_end = end;
            }
            if self.is_cancelled.load(Ordering::Acquire) {
                return Err(CompactError::Interrupted);
            }
            let scanned = match scan.step().map_err(|error| read_error(&path, error))? {
                Ok(scanned) => scanned,
                Err(ScanEnd::Eof) if scan.next_offset() == segment.end => break,
                Err(scan_end) => {
                    let problem = match scan_end {
                        ScanEnd::Invalid(problem) => problem,
                        // The checksum does not cover the base offset, and the last batch has no
                        // successor that would expose a wrong one.
                        ScanEnd::Eof => {
                            format!("ends at offset {}, not {}", scan.next_offset(), segment.end)
                        }
                    };
                    let position = scan.position();
                    return Err(ReadError::Corrupt { path, position, problem }.into());
                }
            };
            let batch = Batch::parse(scan.last_batch()).expect("the scan verified the batch");
            visit(&batch, scanned.position + scanned.header.size as u64)?;
        }
        // The segment will not be read again soon, so drop it from the page cache.
        file.drop_cached(0, segment.size);
        Ok(())
    }
}

/// Coalesces batches into large writes.
struct BufferedWriter {
    file: Arc<dyn File>,
    buffer: BytesMut,
    position: u64,
    pace: Option<Arc<dyn Pace>>,
}

impl BufferedWriter {
    fn create(disk: &dyn Disk, path: &Path, pace: Option<Arc<dyn Pace>>) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Create)?;
        file.set_len(0)?;
        Ok(Self { file, buffer: BytesMut::new(), position: 0, pace })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= WRITE_BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all_at(&[IoSlice::new(&self.buffer)], self.position)?;
        let len = self.buffer.len() as u64;
        if let Some(pace) = self.pace.as_ref().filter(|pace| pace.limit().is_some()) {
            // Otherwise the final sync would write the whole segment at once.
            pace.wait(len);
            self.file.start_writeback(self.position, len);
        }
        self.position += len;
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<Arc<dyn File>> {
        self.flush()?;
        Ok(self.file)
    }
}

pub(crate) fn read_error(path: &Path, source: io::Error) -> ReadError {
    ReadError::Io { path: path.to_owned(), source }
}
