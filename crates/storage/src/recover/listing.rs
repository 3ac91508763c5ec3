//! Lists a partition directory, and cleans up after interrupted operations.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;

use engine::Offset;
use world::disk::DirEntry;
use world::{Disk, OpenMode};

use crate::segment::scan::{Scan, ScanDepth};
use crate::segment::{Segment, name};

/// The files of a partition directory, by type.
pub(super) struct DirListing {
    /// The base offset and file size of each segment, in offset order.
    pub logs: Vec<(Offset, u64)>,
    /// The base offset and extension of each index file.
    pub indexes: BTreeSet<(Offset, &'static str)>,
    /// The offsets of the producer snapshots, in ascending order.
    pub snapshots: Vec<Offset>,
    /// Whether the marker file [`name::HAS_ABORTS`] exists, which shows that the log has had
    /// transaction indexes.
    pub has_aborts: bool,
    /// Whether the marker file [`name::JOURNAL_DAMAGE`] exists.
    pub has_journal_damage: bool,
}

impl DirListing {
    /// Lists the directory, completes interrupted swaps and deletes leftover files, whose names are
    /// added to `removed`. Performs blocking I/O.
    pub(super) fn list(disk: &dyn Disk, dir: &Path, removed: &mut Vec<String>) -> io::Result<Self> {
        let mut listing = Self {
            logs: Vec::new(),
            indexes: BTreeSet::new(),
            snapshots: Vec::new(),
            has_aborts: false,
            has_journal_damage: false,
        };
        let mut entries = match disk.read_dir(dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(listing),
            Err(error) => return Err(error),
        };
        if finish_swaps(disk, dir, &entries)? {
            disk.sync_dir(dir)?;
            entries = disk.read_dir(dir)?;
        }
        for entry in entries.iter().filter(|entry| !entry.is_dir) {
            let leftover_suffixes = [".deleted", ".cleaned", ".tmp"];
            if leftover_suffixes.iter().any(|suffix| entry.name.ends_with(suffix)) {
                disk.remove_file(&dir.join(&entry.name))?;
                removed.push(entry.name.clone());
                continue;
            }
            match name::parse(&entry.name) {
                Some((base, name::LOG)) => listing.logs.push((base, entry.len)),
                Some((offset, name::SNAPSHOT)) => listing.snapshots.push(offset),
                Some((base, kind)) => {
                    let kinds =
                        [name::INDEX, name::TIME_INDEX, name::TXN_INDEX, name::TXN_INDEX_COPY];
                    if let Some(kind) = kinds.into_iter().find(|candidate| *candidate == kind) {
                        listing.indexes.insert((base, kind));
                    }
                }
                None if entry.name == name::JOURNAL_DAMAGE => listing.has_journal_damage = true,
                None => listing.has_aborts |= entry.name == name::HAS_ABORTS,
            }
        }
        listing.logs.sort_unstable();
        listing.snapshots.sort_unstable();
        let bases: BTreeSet<Offset> = listing.logs.iter().map(|(base, _)| *base).collect();
        for (base, kind) in &listing.indexes {
            if !bases.contains(base) {
                let path = name::file(dir, *base, kind);
                disk.remove_file(&path)?;
                removed.extend(path.file_name().map(|name| name.to_string_lossy().into_owned()));
            }
        }
        listing.indexes.retain(|(base, _)| bases.contains(base));
        Ok(listing)
    }

    /// Deletes the segments that lie entirely below the log start offset. They remain after an
    /// interrupted deletion or reappear after a power loss, possibly with gaps between them.
    /// Performs blocking I/O.
    pub(super) fn remove_below(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        log_start: Offset,
        removed: &mut Vec<String>,
    ) -> io::Result<()> {
        let count = self.logs.windows(2).take_while(|pair| pair[1].0 <= log_start).count();
        for (base, _) in self.logs.drain(..count) {
            remove_segment(disk, dir, base)?;
            removed.push(format!("{base:020}.{}", name::LOG));
        }
        Ok(())
    }
}

/// Completes interrupted swaps, and returns whether there were any. An `X.log.swap` file is
/// complete, and replaces the segments whose offsets it spans.
fn finish_swaps(disk: &dyn Disk, dir: &Path, entries: &[DirEntry]) -> io::Result<bool> {
    let swaps = entries.iter().filter_map(|entry| {
        let (base, kind) = name::parse(&entry.name)?;
        Some((base, kind.strip_suffix(".swap")?, entry.len))
    });
    let mut found_swap = false;
    for (base, kind, len) in swaps {
        found_swap = true;
        let path = name::file(dir, base, &format!("{kind}.{}", name::SWAP));
        if kind == name::LOG {
            let file = disk.open(&path, OpenMode::Read)?;
            let mut scan = Scan::new(&*file, 0, len, base..Offset::MAX, ScanDepth::Headers);
            while scan.step()?.is_ok() {}
            let end = scan.next_offset();
            let kinds =
                [name::LOG, name::INDEX, name::TIME_INDEX, name::TXN_INDEX, name::TXN_INDEX_COPY];
            for other in entries {
                if let Some((replaced, kind)) = name::parse(&other.name)
                    && kinds.contains(&kind)
                    && (base..end).contains(&replaced)
                {
                    remove_segment(disk, dir, replaced)?;
                }
            }
            // The `.swap` name must persist until the deletions are durable, so that the next
            // recovery deletes any old segment that reappears.
            disk.sync_dir(dir)?;
        }
        disk.rename(&path, &name::file(dir, base, kind))?;
    }
    Ok(found_swap)
}

/// Deletes a segment's files. The log file is renamed first, so that an interruption leaves only
/// leftover files and never a log without its indexes. Performs blocking I/O.
pub(crate) fn remove_segment(disk: &dyn Disk, dir: &Path, base: Offset) -> io::Result<()> {
    let log = name::file(dir, base, name::LOG);
    let deleted_path = name::file(dir, base, &format!("{}.{}", name::LOG, name::DELETED));
    ignore_not_found(disk.rename(&log, &deleted_path))?;
    for kind in [name::INDEX, name::TIME_INDEX, name::TXN_INDEX, name::TXN_INDEX_COPY] {
        ignore_not_found(disk.remove_file(&name::file(dir, base, kind)))?;
    }
    ignore_not_found(disk.remove_file(&deleted_path))
}

/// Returns the offsets of the producer snapshots in a directory, in ascending order. Performs blocking I/O.
pub(crate) fn list_snapshots(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<Offset>> {
    let entries = match disk.read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error),
    };
    let mut offsets: Vec<Offset> = entries
        .iter()
        .filter_map(|entry| match name::parse(&entry.name)? {
            (offset, name::SNAPSHOT) => Some(offset),
            _ => None,
        })
        .collect();
    offsets.sort_unstable();
    Ok(offsets)
}

/// Deletes the producer snapshots that are unusable or redundant. Performs blocking I/O.
///
/// - Snapshots outside the segments' offset range are unusable. The batches between such a snapshot
///   and the first segment are unknown, so a producer's next batch would be rejected or mistaken
///   for an older one.
/// - Snapshots strictly inside a closed segment are redundant, except for the newest, from which
///   recovery replays. Clean shutdowns leave some of these, and earlier versions left all of them.
pub(crate) fn prune_snapshots(
    disk: &dyn Disk,
    dir: &Path,
    snapshots: &mut Vec<Offset>,
    segments: &VecDeque<Segment>,
) -> io::Result<()> {
    let first_and_last = segments.front().zip(segments.back());
    let offsets = first_and_last.map(|(first, last)| first.base..=last.end);
    let is_in_range =
        |offset: &Offset| offsets.as_ref().is_some_and(|range| range.contains(offset));
    let newest = snapshots.iter().copied().rfind(is_in_range);
    let is_needed = |offset: Offset| {
        let next = segments.partition_point(|segment| segment.base < offset);
        let is_after_last_base = next == segments.len();
        let previous = next.checked_sub(1).map(|index| &segments[index]);
        is_after_last_base
            || newest == Some(offset)
            || previous.is_none_or(|segment| segment.end <= offset)
    };
    for offset in snapshots.extract_if(.., |offset| !is_in_range(offset) || !is_needed(*offset)) {
        ignore_not_found(disk.remove_file(&name::file(dir, offset, name::SNAPSHOT)))?;
    }
    Ok(())
}

/// Deletes the producer snapshots whose offsets satisfy `is_stale`. Performs blocking I/O.
pub(crate) fn remove_snapshots(
    disk: &dyn Disk,
    dir: &Path,
    is_stale: impl Fn(Offset) -> bool,
) -> io::Result<()> {
    for offset in list_snapshots(disk, dir)? {
        if is_stale(offset) {
            ignore_not_found(disk.remove_file(&name::file(dir, offset, name::SNAPSHOT)))?;
        }
    }
    Ok(())
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
