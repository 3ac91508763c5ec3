//! Rebuilds a log's producer state from the newest valid snapshot and a replay of the later
//! batches.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use engine::Offset;
use engine::log::{Producers, snapshot};
use wire::record::Header;
use world::{Disk, OpenMode};

use crate::segment::index::{AbortedEntry, OffsetEntry};
use crate::segment::lookup::IndexLookup;
use crate::segment::scan::{Scan, ScanDepth};
use crate::segment::{Segment, name};

/// The number of bytes scanned before a snapshot. A snapshot holds only the last batch of each
/// producer, and duplicate detection needs the four before it too. This fits five batches of the
/// largest usual size.
const HISTORY_BYTES: u64 = 8 << 20;
/// The maximum number of segments in that scan, which matters if they are tiny.
const HISTORY_SEGMENTS_MAX: usize = 8;

/// The result of [`load_producers`].
pub(crate) struct LoadedProducers {
    pub producers: Producers,
    /// The offset of the loaded snapshot, or the first segment's base offset if there was none.
    pub replay_start: Offset,
    /// The offset and content of a snapshot for each segment that starts after `replay_start`, in
    /// offset order. The originals are corrupt, or a crash prevented them from being written.
    pub missing_snapshots: Vec<(Offset, Vec<u8>)>,
    /// The aborts that the replay found, in log order.
    pub aborted: Vec<AbortedEntry>,
}

/// Loads the newest valid snapshot in `snapshots`, skipping corrupt ones, and replays the batches
/// after it. Performs blocking I/O.
pub(crate) fn load_producers(
    disk: &dyn Disk,
    dir: &Path,
    snapshots: &[Offset],
    segments: &VecDeque<Segment>,
    now_ms: i64,
) -> io::Result<LoadedProducers> {
    let mut loaded = LoadedProducers {
        producers: Producers::default(),
        replay_start: segments.front().map_or(0, |first| first.base),
        missing_snapshots: Vec::new(),
        aborted: Vec::new(),
    };
    for offset in snapshots.iter().rev() {
        let path = name::file(dir, *offset, name::SNAPSHOT);
        let decoded = disk.read(&path).map(|bytes| snapshot::decode(&bytes, now_ms))?;
        match decoded {
            Ok(producers) => {
                (loaded.producers, loaded.replay_start) = (producers, *offset);
                break;
            }
            Err(problem) => {
                tracing::warn!(
                    path = %path.display(),
                    %problem,
                    "ignoring an invalid producer snapshot"
                );
            }
        }
    }
    if !loaded.producers.is_empty() {
        load_recent_batches(disk, dir, segments, &mut loaded)?;
    }
    replay(disk, dir, segments, &mut loaded, now_ms)?;
    Ok(loaded)
}

fn replay(
    disk: &dyn Disk,
    dir: &Path,
    segments: &VecDeque<Segment>,
    loaded: &mut LoadedProducers,
    now_ms: i64,
) -> io::Result<()> {
    for segment in segments.iter().filter(|segment| segment.end > loaded.replay_start) {
        if segment.base > loaded.replay_start {
            loaded.missing_snapshots.push((segment.base, snapshot::encode(&loaded.producers)));
        }
        let relative = loaded.replay_start - segment.base;
        let position = position_of(disk, dir, segment, relative)?;
        for_each_header(disk, dir, segment, position, |header, marker| {
            if header.base_offset >= loaded.replay_start {
                // Use the current time. The append time is unknown, and a producer that mirrors old
                // records writes old timestamps.
                let applied = loaded.producers.apply(header, marker, now_ms);
                let completed_txn = applied.and_then(|(_, completed_txn)| completed_txn);
                loaded
                    .aborted
                    .extend(completed_txn.filter(|it| it.is_abort).map(AbortedEntry::from));
            }
        })?;
    }
    Ok(())
}

/// Restores the producers' recent batches from about [`HISTORY_BYTES`] of the log before the
/// snapshot.
fn load_recent_batches(
    disk: &dyn Disk,
    dir: &Path,
    segments: &VecDeque<Segment>,
    loaded: &mut LoadedProducers,
) -> io::Result<()> {
    let count = segments.partition_point(|segment| segment.base < loaded.replay_start);
    let mut remaining_bytes = HISTORY_BYTES;
    let mut ranges = Vec::new();
    for segment in segments.range(..count).rev() {
        let end_position = if segment.end <= loaded.replay_start {
            segment.size
        } else {
            position_of(disk, dir, segment, loaded.replay_start - segment.base)?
        };
        ranges.push((
            segment,
            indexed_position_before(
                disk,
                dir,
                segment,
                end_position.saturating_sub(remaining_bytes),
            )?,
        ));
        remaining_bytes = remaining_bytes.saturating_sub(end_position);
        if remaining_bytes == 0 || ranges.len() == HISTORY_SEGMENTS_MAX {
            break;
        }
    }
    let mut headers: Vec<Header> = Vec::new();
    for (segment, position) in ranges.into_iter().rev() {
        for_each_header(disk, dir, segment, position, |header, _| {
            if header.next_offset() <= loaded.replay_start && header.has_producer() {
                headers.push(*header);
            }
        })?;
    }
    loaded.producers.restore_older_batches(&headers);
    Ok(())
}

pub(super) fn for_each_header(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    position: u64,
    mut visit: impl FnMut(&Header, Option<wire::record::EndMarker>),
) -> io::Result<()> {
    let file = disk.open(&name::file(dir, segment.base, name::LOG), OpenMode::Read)?;
    let offsets = segment.base..segment.end;
    let mut scan = Scan::new(&*file, position, segment.size, offsets, ScanDepth::Headers);
    while let Ok(scanned) = scan.step()? {
        visit(&scanned.header, scanned.marker);
    }
    Ok(())
}

/// Returns the file position from which to scan for the relative offset `relative`.
fn position_of(disk: &dyn Disk, dir: &Path, segment: &Segment, relative: i64) -> io::Result<u64> {
    if relative <= 0 {
        return Ok(0);
    }
    let path = name::file(dir, segment.base, name::INDEX);
    let (base, size, entries) = (segment.base, segment.size, &segment.offset_index.view(true));
    let log = &*disk.open(&name::file(dir, base, name::LOG), OpenMode::Read)?;
    let entry =
        IndexLookup { disk, index_path: &path, entries, log, base, size }.floor(relative)?;
    Ok(entry.map_or(0, |entry| u64::from(entry.position)))
}

/// Returns the last indexed position that is at most `position`.
fn indexed_position_before(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    position: u64,
) -> io::Result<u64> {
    if position == 0 || segment.offset_index.len() == 0 {
        return Ok(0);
    }
    let path = name::file(dir, segment.base, name::INDEX);
    let entries: Vec<OffsetEntry> = segment.offset_index.view(true).read_entries(disk, &path)?;
    let after = entries.partition_point(|entry| u64::from(entry.position) <= position);
    position_of(disk, dir, segment, entries[..after].last().map_or(0, |entry| entry.offset.into()))
}
