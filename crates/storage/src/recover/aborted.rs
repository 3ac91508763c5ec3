//! Restores the transaction indexes when a log is opened.
//!
//! An index is synced before the recovery point or a producer snapshot moves past its entries. The replay from the
//! snapshot supplies the later entries. An index that is malformed, differs from its copy, or was emptied or
//! deleted is rebuilt from an earlier snapshot.

use std::collections::VecDeque;
use std::io;

use wire::record::ControlType;

use super::Opening;
use super::folder::Folder;
use super::producers::{Loaded, load_producers, walk};
use crate::segment::index::{AbortedEntry, Entries, Entry};
use crate::segment::{Segment, name};

/// Sets the abort entries of every segment. Blocks.
pub(super) fn restore(
    opening: &Opening<'_>,
    folder: &Folder,
    loaded: &Loaded,
    segments: &mut VecDeque<Segment>,
) -> io::Result<()> {
    let Opening { disk, dir, now_ms, .. } = opening;
    let has_indexes = folder.indexes.iter().any(|(_, kind)| *kind == name::TXN_INDEX);
    // Retention may have removed them too. Then the segments are searched in vain, but only once.
    let are_deleted = folder.has_aborts && !has_indexes;
    let (mut earlier, mut has_aborts) = (None, has_indexes);
    for index in 0..segments.len() {
        let (base, end) = (segments[index].base, segments[index].end);
        let read = |kind| {
            folder
                .indexes
                .contains(&(base, kind))
                .then(|| disk.read(&name::file(dir, base, kind)))
                .transpose()
        };
        let (bytes, copy) = (read(name::TXN_INDEX)?.unwrap_or_default(), read(name::TXN_COPY)?);
        let stored: Vec<_> = bytes.chunks_exact(AbortedEntry::LEN).map(AbortedEntry::get).collect();
        let is_here = |entry: &AbortedEntry| (base..end).contains(&entry.last_offset);
        let is_lost =
            bytes.is_empty() && is_lost(opening, folder, loaded, &segments[index], are_deleted)?;
        has_aborts |= is_lost;
        if is_lost {
            // If the broker stops before the next flush, this file makes the next start look again.
            disk.write_atomic(&name::file(dir, base, name::TXN_INDEX), &[])?;
        }
        let is_well_formed = !is_lost
            && bytes.len().is_multiple_of(AbortedEntry::LEN)
            && copy.as_ref().is_none_or(|copy| *copy == bytes)
            && stored.is_sorted_by(|a, b| a.last_offset < b.last_offset)
            && stored
                .iter()
                .all(|it| is_here(it) && (0..it.last_offset).contains(&it.first_offset));
        if !is_well_formed && earlier.is_none() && base < loaded.from {
            let usable = folder.snapshots.partition_point(|offset| *offset <= base);
            earlier =
                Some(load_producers(*disk, dir, &folder.snapshots[..usable], segments, *now_ms)?);
        }
        let replay = earlier.as_ref().filter(|_| !is_well_formed).unwrap_or(loaded);
        let synced = if is_well_formed {
            loaded.from.max(opening.recovery_point.unwrap_or(0))
        } else {
            base
        };
        let kept = stored.iter().take_while(|it| is_here(it) && it.last_offset < synced).count();
        let mut entries = Entries::on_disk(kept, kept < stored.len() || !is_well_formed);
        if kept > 0 && copy.is_none() {
            // Kafka writes no copy.
            disk.write_atomic(&name::file(dir, base, name::TXN_COPY), &bytes)?;
        }
        for entry in replay.aborted.iter().filter(|it| is_here(it) && it.last_offset >= synced) {
            entries.push(*entry);
        }
        segments[index].aborted = entries;
    }
    let marker = dir.join(name::HAS_ABORTS);
    match (folder.has_aborts, has_aborts) {
        (false, true) => disk.write_atomic(&marker, &[]),
        (true, false) => disk.remove_file(&marker),
        _ => Ok(()),
    }
}

/// Whether a segment without index entries has an abort marker. That is normal for most segments, so unless all
/// transaction indexes `are_deleted`, only those with an empty file or without an offset index are searched.
fn is_lost(
    opening: &Opening<'_>,
    folder: &Folder,
    loaded: &Loaded,
    segment: &Segment,
    are_deleted: bool,
) -> io::Result<bool> {
    let has_file = |kind| folder.indexes.contains(&(segment.base, kind));
    // Compaction removes aborted records and the index, but keeps their markers for a while.
    let is_compacted = opening.cleaned.is_some_and(|cleaned| segment.end <= cleaned);
    let is_replayed = segment.base >= loaded.from.max(opening.recovery_point.unwrap_or(0));
    let mut has_abort = false;
    if !is_compacted
        && !is_replayed
        && (are_deleted || has_file(name::TXN_INDEX) || !has_file(name::INDEX))
    {
        walk(opening.disk, &opening.dir, segment, 0, |_, marker| {
            has_abort |= marker.is_some_and(|it| it.kind == ControlType::Abort);
        })?;
    }
    Ok(has_abort)
}
