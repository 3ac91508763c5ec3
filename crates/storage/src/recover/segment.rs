//! Recovers one segment: determines how much of its indexes can be trusted, and scans the rest.
//!
//! The scan starts at the last trusted index entry. It covers a few kilobytes after a clean
//! shutdown, the data above the recovery point after a crash, and the whole segment if no entry is
//! trusted.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use engine::{LeaderEpoch, Offset};
use wire::record::Header;
use world::{File, OpenMode};

use super::LoadParams;
use super::listing::DirListing;
use crate::error::OpenError;
use crate::segment::index::{Entry, Index, OffsetEntry, TimeEntry, read_entry};
use crate::segment::lookup::{IndexLookup, check_entry};
use crate::segment::scan::{Scan, ScanDepth, ScanEnd};
use crate::segment::{Segment, direct, name};

/// The result of opening a segment.
pub(super) struct OpenedSegment {
    pub segment: Segment,
    /// The leader epochs of the scanned batches, and their offset ranges. Compaction may have left
    /// a gap between two ranges, in which the later epoch starts.
    pub epochs: Vec<(LeaderEpoch, Range<Offset>)>,
    pub verified_bytes: u64,
    pub rebuilt_indexes: Vec<(PathBuf, String)>,
    /// The reason why the valid data ends before the end of the file.
    pub problem: Option<String>,
    /// Whether the padding of direct writes follows the valid data. That is not a problem.
    pub is_padded: bool,
}

/// The trusted prefixes of the offset index and the time index.
#[derive(Default)]
struct TrustedIndexes {
    offset_count: usize,
    time_count: usize,
    last_offset_entry: Option<OffsetEntry>,
    last_time_entry: Option<TimeEntry>,
    /// Whether either file has more bytes or is missing, so that both must be rewritten after the
    /// prefix.
    needs_truncation: bool,
}

impl TrustedIndexes {
    fn none() -> Self {
        Self { needs_truncation: true, ..Self::default() }
    }
}

/// Opens the segment with the base offset `base` and the file size `len`. Data below
/// `flushed_offset` was flushed. Performs blocking I/O.
pub(super) fn open(
    params: &LoadParams<'_>,
    listing: &DirListing,
    (base, len): (Offset, u64),
    next_base: Option<Offset>,
    flushed_offset: Offset,
) -> Result<OpenedSegment, OpenError> {
    let path = name::file(&params.dir, base, name::LOG);
    let io_error = |source: io::Error| OpenError::Io { path: path.clone(), source };
    let file = params.disk.open(&path, OpenMode::Read).map_err(io_error)?;
    let mut rebuild_reason = None;
    if !params.was_clean
        && !params.is_same_boot
        && next_base.is_none_or(|next| next > flushed_offset)
    {
        // After a failed sync, the page cache may hold data that never reached the disk, although
        // later syncs succeed. Evict it to read from the disk.
        file.drop_cached(0, len);
    }
    // A segment's indexes are synced by the first flush after it was sealed. Only a flush beyond
    // the segment's end proves this; one that reached exactly its end may have preceded the roll.
    let is_synced =
        params.was_clean || next_base.is_some_and(|next_base| next_base < flushed_offset);
    let may_trust = len > 0 && base < flushed_offset && (is_synced || params.is_same_boot);
    let mut trusted = if !may_trust {
        // The indexes cannot be trusted, or the whole segment is scanned anyway.
        TrustedIndexes::none()
    } else {
        match check_indexes(params, listing, (base, len), flushed_offset, &*file)
            .map_err(io_error)?
        {
            Ok(trusted) => trusted,
            Err(problem) => {
                rebuild_reason = Some(problem);
                TrustedIndexes::none()
            }
        }
    };
    let has_file = |kind| listing.indexes.contains(&(base, kind));
    // Without index files, there is nothing to truncate.
    trusted.needs_truncation &= has_file(name::INDEX) || has_file(name::TIME_INDEX);
    let offsets = base..next_base.unwrap_or(Offset::MAX);
    let mut opened =
        scan_tail(params, &*file, (offsets, len), &trusted, flushed_offset).map_err(io_error)?;
    if opened.problem.is_some()
        && next_base.is_none_or(|next_base| next_base == opened.segment.end)
        && direct::is_padding(&*file, opened.segment.size, len, next_base.is_some())
            .map_err(io_error)?
    {
        (opened.problem, opened.is_padded) = (None, true);
    }
    // An empty index has no file, so it does not count as missing.
    if opened.segment.offset_index.len() == 0 {
        rebuild_reason = None;
    }
    opened.segment.indexes_synced = is_synced && rebuild_reason.is_none();
    // Add a sealed segment's final time index entry, unless the scan has just added it.
    if next_base.is_some() {
        opened.segment.update_time_index();
    }
    if let Some(problem) = rebuild_reason {
        opened.rebuilt_indexes.push((name::file(&params.dir, base, name::INDEX), problem));
    }

    Ok(opened)
}

/// Returns the trusted prefixes of the index files, or the reason why they cannot be trusted at
/// all.
fn check_indexes(
    params: &LoadParams<'_>,
    listing: &DirListing,
    (base, len): (Offset, u64),
    flushed_offset: Offset,
    log: &dyn File,
) -> io::Result<Result<TrustedIndexes, String>> {
    for kind in [name::INDEX, name::TIME_INDEX] {
        if !listing.indexes.contains(&(base, kind)) {
            // The scan shows whether the segment needs an index.
            return Ok(Err(format!("there is no .{kind}")));
        }
    }
    let path = |kind| name::file(&params.dir, base, kind);
    let offset_file = params.disk.open(&path(name::INDEX), OpenMode::Read)?;
    let time_file = params.disk.open(&path(name::TIME_INDEX), OpenMode::Read)?;
    let (offset_len, time_len) = (offset_file.len()?, time_file.len()?);
    let entry_count = |len: u64, entry: usize| usize::try_from(len).unwrap_or(0) / entry;
    // Exclude the zeros that Kafka preallocates in the active segment's index, and the entries for
    // unflushed data.
    let offset_count = partition_point(entry_count(offset_len, OffsetEntry::LEN), |entry_index| {
        let entry: OffsetEntry = read_entry(&*offset_file, entry_index)?;
        Ok(entry.position > 0 && base + i64::from(entry.offset) < flushed_offset)
    })?;
    let Some(entry_index) = offset_count.checked_sub(1) else {
        return Ok(Ok(TrustedIndexes {
            needs_truncation: offset_len + time_len > 0,
            ..TrustedIndexes::default()
        }));
    };
    let last: OffsetEntry = read_entry(&*offset_file, entry_index)?;
    if let Err(problem) = check_entry(log, base, len, last)? {
        return Ok(Err(problem));
    }
    let time_count = partition_point(entry_count(time_len, TimeEntry::LEN), |entry_index| {
        let entry: TimeEntry = read_entry(&*time_file, entry_index)?;
        let is_zero = entry.timestamp == 0 && entry.offset == 0;
        Ok(!is_zero && entry.offset <= last.offset)
    })?;
    let last_time_entry = time_count
        .checked_sub(1)
        .map(|entry_index| read_entry(&*time_file, entry_index))
        .transpose()?;
    let (index, entries) = (path(name::INDEX), Index::on_disk(offset_count, false).view(false));
    let lookup = IndexLookup {
        disk: params.disk,
        index_path: &index,
        entries: &entries,
        log,
        base,
        size: len,
    };
    // Retention deletes by this timestamp.
    if !lookup.is_valid_last_time_entry(last_time_entry, last)? {
        return Ok(Err("the time index does not match the log".to_owned()));
    }
    let trusted_bytes = (offset_count * OffsetEntry::LEN + time_count * TimeEntry::LEN) as u64;
    let needs_truncation = offset_len + time_len > trusted_bytes;
    Ok(Ok(TrustedIndexes {
        offset_count,
        time_count,
        last_offset_entry: Some(last),
        last_time_entry,
        needs_truncation,
    }))
}

/// Returns the first index below `count` for which `predicate` is false, or `count`. The predicate
/// must hold for a prefix of the indices.
fn partition_point(
    count: usize,
    predicate: impl Fn(usize) -> io::Result<bool>,
) -> io::Result<usize> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if predicate(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// Scans from the last trusted entry to the end of the file, and rebuilds the indexes for that
/// part.
fn scan_tail(
    params: &LoadParams<'_>,
    file: &dyn File,
    (offsets, len): (Range<Offset>, u64),
    trusted: &TrustedIndexes,
    flushed_offset: Offset,
) -> io::Result<OpenedSegment> {
    let base = offsets.start;
    let mut segment = Segment::new(base, params.now_ms);
    segment.offset_index = Index::on_disk(trusted.offset_count, trusted.needs_truncation);
    segment.time_index = Index::on_disk(trusted.time_count, trusted.needs_truncation);
    if let Some(last) = trusted.last_offset_entry {
        segment.resume_at(last, trusted.last_time_entry);
        segment.first_timestamp = first_timestamp(file)?;
    }
    let mut opened = OpenedSegment {
        segment,
        epochs: Vec::new(),
        verified_bytes: 0,
        rebuilt_indexes: Vec::new(),
        problem: None,
        is_padded: false,
    };
    let segment = &mut opened.segment;
    let mut scan = Scan::new(file, segment.size, len, offsets, ScanDepth::Headers)
        .dense(params.cleaned_offset.is_none())
        .verifying_above(flushed_offset);
    let interval = params.config.index_interval_bytes;
    loop {
        match scan.step()? {
            Ok(scanned) => {
                let relative = scanned.header.last_offset() - base;
                if relative > i64::from(i32::MAX) || scan.position() > i32::MAX as u64 {
                    opened.problem = Some(format!("offset {relative} of the segment is too large"));
                    break;
                }
                // A batch can straddle the recovery point only if the log starts inside it. It was
                // written later, so it counts as unflushed.
                if scan.next_offset() > flushed_offset {
                    opened.verified_bytes += scanned.header.size as u64;
                } else {
                    segment.flushed_size = scan.position();
                }
                segment.record_batch(&scanned.header, interval);
                let epoch = LeaderEpoch(scanned.header.leader_epoch);
                let (from, to) = (scanned.header.base_offset, scanned.header.next_offset());
                match opened.epochs.last_mut() {
                    Some((last, range)) if *last == epoch => range.end = to,
                    _ if epoch.0 >= 0 => opened.epochs.push((epoch, from..to)),
                    _ => {}
                }
            }
            Err(ScanEnd::Eof) => break,
            Err(ScanEnd::Invalid(problem)) => {
                opened.problem = Some(problem);
                break;
            }
        }
    }
    let modified_ms = file.modified_ms()?;
    segment.last_modified_ms = modified_ms;
    // Estimate the creation time, which determines when the segment rolls and how long it has
    // waited for upload. Cap it at the current time, because the clock may have been ahead.
    let first_write_ms = segment.first_timestamp.unwrap_or(modified_ms).min(modified_ms);
    segment.created_ms = first_write_ms.min(params.now_ms);
    Ok(opened)
}

fn first_timestamp(file: &dyn File) -> io::Result<Option<i64>> {
    let mut bytes = [0; wire::record::HEADER_LEN];
    file.read_exact_at(&mut bytes, 0)?;
    let parsed = Header::parse(&bytes).ok().map(|header| header.max_timestamp);
    Ok(parsed.filter(|timestamp| *timestamp >= 0))
}
