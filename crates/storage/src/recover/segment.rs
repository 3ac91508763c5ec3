//! Opening one segment: how much of its indexes can be believed, and what its tail holds.
//!
//! The last index entry that can be believed names a place from which the rest is walked: after a clean
//! stop a few kilobytes, after a crash what lies beyond the recovery point, and all of it when there is no
//! such entry.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use engine::{LeaderEpoch, Offset};
use wire::record::Header;
use world::{File, OpenMode};

use super::Opening;
use super::folder::Folder;
use crate::error::OpenError;
use crate::segment::index::{Entries, Entry, OffsetEntry, TimeEntry, read_one};
use crate::segment::lookup::{Lookup, check_entry};
use crate::segment::scan::{Depth, Ending, Scan};
use crate::segment::{Segment, name};

/// What opening a segment found.
pub(super) struct Found {
    pub segment: Segment,
    /// Epochs of the batches walked, and which offsets those have. Between two compaction may have left a gap, in which the
    /// later one begins.
    pub epochs: Vec<(LeaderEpoch, Range<Offset>)>,
    pub verified_bytes: u64,
    pub rebuilt: Vec<(PathBuf, String)>,
    /// Why the segment ends before its file does.
    pub problem: Option<String>,
}

/// The believable beginning of both indexes.
#[derive(Default)]
struct Believed {
    offsets: usize,
    times: usize,
    last_offset: Option<OffsetEntry>,
    last_time: Option<TimeEntry>,
    /// Entries or bytes come after those in either file, or one is missing: write them anew from there.
    has_more: bool,
}

impl Believed {
    fn nothing() -> Self {
        Self { has_more: true, ..Self::default() }
    }
}

/// Opens the segment `(base, len)`. What is below `safe` was flushed. Blocks.
pub(super) fn open(
    opening: &Opening<'_>,
    folder: &Folder,
    (base, len): (Offset, u64),
    next_base: Option<Offset>,
    safe: Offset,
) -> Result<Found, OpenError> {
    let path = name::file(&opening.dir, base, name::LOG);
    let failed = |source: io::Error| OpenError::Io { path: path.clone(), source };
    let file = opening.disk.open(&path, OpenMode::Read).map_err(failed)?;
    let mut reason = None;
    if !opening.was_clean && !opening.is_same_boot && next_base.is_none_or(|next| next > safe) {
        // After a failed sync memory may show what never was on the disk, and a sync of it succeeds.
        file.forget_cached(0, len);
    }
    // The indexes of a segment are synced by the first flush after it was sealed: one that went beyond its
    // end. One that reached just its end may have been the last before.
    let is_synced = opening.was_clean || next_base.is_some_and(|next_base| next_base < safe);
    let may_believe = len > 0 && base < safe && (is_synced || opening.is_same_boot);
    let mut believed = if !may_believe {
        // Nothing to believe, or everything is looked at anyway.
        Believed::nothing()
    } else {
        match believe(opening, folder, (base, len), safe, &*file).map_err(failed)? {
            Ok(believed) => believed,
            Err(problem) => {
                reason = Some(problem);
                Believed::nothing()
            }
        }
    };
    let has_file = |kind| folder.indexes.contains(&(base, kind));
    // Where there is no file there is nothing to cut off.
    believed.has_more &= has_file(name::INDEX) || has_file(name::TIME_INDEX);
    let offsets = base..next_base.unwrap_or(Offset::MAX);
    let mut found = walk(opening, &*file, (offsets, len), &believed, safe).map_err(failed)?;
    // An index without entries has no file: nothing is missing.
    let reason = reason.filter(|_| found.segment.offsets.len() > 0);
    found.segment.indexes_synced = is_synced && reason.is_none();
    // A sealed segment's last time entry may be for batches that the walk has just seen: not again.
    if next_base.is_some() {
        found.segment.index_time();
    }
    if let Some(problem) = reason {
        found.rebuilt.push((name::file(&opening.dir, base, name::INDEX), problem));
    }

    Ok(found)
}

/// How much of the index files can be believed: `Err` says why nothing can.
fn believe(
    opening: &Opening<'_>,
    folder: &Folder,
    (base, len): (Offset, u64),
    safe: Offset,
    log: &dyn File,
) -> io::Result<Result<Believed, String>> {
    for kind in [name::INDEX, name::TIME_INDEX] {
        if !folder.indexes.contains(&(base, kind)) {
            // Whether there should be one shows in the walk.
            return Ok(Err(format!("there is no .{kind}")));
        }
    }
    let path = |kind| name::file(&opening.dir, base, kind);
    let offset_file = opening.disk.open(&path(name::INDEX), OpenMode::Read)?;
    let time_file = opening.disk.open(&path(name::TIME_INDEX), OpenMode::Read)?;
    let (offset_len, time_len) = (offset_file.len()?, time_file.len()?);
    let whole = |len: u64, entry: usize| usize::try_from(len).unwrap_or(0) / entry;
    // Kafka sets space aside in the active segment's index: zeros after the last entry are none. Nor are
    // entries believed for what was not flushed.
    let offsets = first_not(whole(offset_len, OffsetEntry::LEN), |number| {
        let entry: OffsetEntry = read_one(&*offset_file, number)?;
        Ok(entry.position > 0 && base + i64::from(entry.offset) < safe)
    })?;
    let Some(number) = offsets.checked_sub(1) else {
        return Ok(Ok(Believed { has_more: offset_len + time_len > 0, ..Believed::default() }));
    };
    let last: OffsetEntry = read_one(&*offset_file, number)?;
    if let Err(problem) = check_entry(log, base, len, last)? {
        return Ok(Err(problem));
    }
    let times = first_not(whole(time_len, TimeEntry::LEN), |number| {
        let entry: TimeEntry = read_one(&*time_file, number)?;
        let is_zero = entry.timestamp == 0 && entry.offset == 0;
        Ok(!is_zero && entry.offset <= last.offset)
    })?;
    let last_time = times.checked_sub(1).map(|number| read_one(&*time_file, number)).transpose()?;
    let (index, entries) = (path(name::INDEX), Entries::on_disk(offsets, false).view(false));
    let lookup =
        Lookup { disk: opening.disk, index: &index, entries: &entries, log, base, size: len };
    // Retention deletes by this timestamp.
    if !lookup.is_newest(last_time, last)? {
        return Ok(Err("the time index does not match the log".to_owned()));
    }
    let used = (offsets * OffsetEntry::LEN + times * TimeEntry::LEN) as u64;
    let has_more = offset_len + time_len > used;
    Ok(Ok(Believed { offsets, times, last_offset: Some(last), last_time, has_more }))
}

/// The first number below `count` for which `holds` does not; it holds for all before it.
fn first_not(count: usize, holds: impl Fn(usize) -> io::Result<bool>) -> io::Result<usize> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if holds(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// Walks from the last believed entry to the end, rebuilding the indexes on the way.
fn walk(
    opening: &Opening<'_>,
    file: &dyn File,
    (offsets, len): (Range<Offset>, u64),
    believed: &Believed,
    safe: Offset,
) -> io::Result<Found> {
    let base = offsets.start;
    let mut segment = Segment::new(base, opening.now_ms);
    segment.offsets = Entries::on_disk(believed.offsets, believed.has_more);
    segment.times = Entries::on_disk(believed.times, believed.has_more);
    if let Some(last) = believed.last_offset {
        segment.resume_at(last, believed.last_time);
        segment.first_timestamp = first_timestamp(file)?;
    }
    let mut found = Found {
        segment,
        epochs: Vec::new(),
        verified_bytes: 0,
        rebuilt: Vec::new(),
        problem: None,
    };
    let segment = &mut found.segment;
    let mut scan = Scan::new(file, segment.size, len, offsets, Depth::Headers)
        .dense(opening.cleaned.is_none())
        .verify_behind(safe);
    let interval = opening.config.index_interval_bytes;
    loop {
        match scan.step()? {
            Ok(seen) => {
                let relative = seen.header.last_offset() - base;
                if relative > i64::from(i32::MAX) || scan.position() > i32::MAX as u64 {
                    found.problem = Some(format!("offset {relative} of the segment is too large"));
                    break;
                }
                // A batch around the recovery point is that within which the log starts: it came later.
                if scan.next_offset() > safe {
                    found.verified_bytes += seen.header.size as u64;
                } else {
                    segment.flushed_size = scan.position();
                }
                segment.take(&seen.header, interval);
                let epoch = LeaderEpoch(seen.header.leader_epoch);
                let (from, to) = (seen.header.base_offset, seen.header.next_offset());
                match found.epochs.last_mut() {
                    Some((last, run)) if *last == epoch => run.end = to,
                    _ if epoch.0 >= 0 => found.epochs.push((epoch, from..to)),
                    _ => {}
                }
            }
            Err(Ending::End) => break,
            Err(Ending::Bad(problem)) => {
                found.problem = Some(problem);
                break;
            }
        }
    }
    let modified_ms = file.modified_ms()?;
    if segment.largest.0 < 0 {
        segment.touched_ms = modified_ms;
    }
    // It was there before this process: by its age it is sealed, and missed in the bucket. A clock may have been ahead.
    let begun_ms = segment.first_timestamp.unwrap_or(modified_ms).min(modified_ms);
    segment.created_ms = begun_ms.min(opening.now_ms);
    Ok(found)
}

fn first_timestamp(file: &dyn File) -> io::Result<Option<i64>> {
    let mut bytes = [0; wire::record::HEADER_LEN];
    file.read_exact_at(&mut bytes, 0)?;
    let parsed = Header::parse(&bytes).ok().map(|header| header.max_timestamp);
    Ok(parsed.filter(|timestamp| *timestamp >= 0))
}
