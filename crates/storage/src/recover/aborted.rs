//! Recovers the transaction indexes (`.txnindex`), which list aborted transactions, when a log is
//! opened.
//!
//! An index is synced before the recovery point or a producer snapshot moves past its entries.
//! Later entries are recovered by replaying the log from the latest snapshot. An index that is
//! malformed, differs from its copy (`.txncopy`), or was emptied or deleted is rebuilt by replaying
//! from an earlier snapshot.

use std::collections::VecDeque;
use std::io;

use wire::record::ControlType;

use super::LoadParams;
use super::listing::DirListing;
use super::producers::{LoadedProducers, for_each_header, load_producers};
use crate::segment::index::{AbortedEntry, Entry, Index};
use crate::segment::{Segment, name};

/// Loads or rebuilds the transaction index of every segment. Performs blocking I/O.
pub(super) fn restore(
    params: &LoadParams<'_>,
    listing: &DirListing,
    loaded: &LoadedProducers,
    segments: &mut VecDeque<Segment>,
) -> io::Result<()> {
    let LoadParams { disk, dir, now_ms, .. } = params;
    let has_indexes = listing.indexes.iter().any(|(_, kind)| *kind == name::TXN_INDEX);
    // The log once had transaction indexes, and now has none. If retention removed them, the
    // segments are scanned needlessly, but only once.
    let all_indexes_deleted = listing.has_aborts && !has_indexes;
    let (mut earlier_replay, mut has_aborts) = (None, has_indexes);
    for index in 0..segments.len() {
        let (base, end) = (segments[index].base, segments[index].end);
        let read = |kind| {
            listing
                .indexes
                .contains(&(base, kind))
                .then(|| disk.read(&name::file(dir, base, kind)))
                .transpose()
        };
        let (bytes, copy) =
            (read(name::TXN_INDEX)?.unwrap_or_default(), read(name::TXN_INDEX_COPY)?);
        let stored: Vec<_> = AbortedEntry::decode_all(&bytes).collect();
        let is_in_segment = |entry: &AbortedEntry| (base..end).contains(&entry.last_offset);
        let is_index_lost = bytes.is_empty()
            && has_unindexed_abort(params, listing, loaded, &segments[index], all_indexes_deleted)?;
        has_aborts |= is_index_lost;
        if is_index_lost {
            // Write an empty index file, so that the next startup scans this segment again if the
            // broker stops before the next flush.
            disk.write_atomic(&name::file(dir, base, name::TXN_INDEX), &[])?;
        }
        let is_well_formed = !is_index_lost
            && bytes.len().is_multiple_of(AbortedEntry::LEN)
            && copy.as_ref().is_none_or(|copy| *copy == bytes)
            && stored.is_sorted_by(|a, b| a.last_offset < b.last_offset)
            && stored
                .iter()
                .all(|it| is_in_segment(it) && (0..it.last_offset).contains(&it.first_offset));
        if !is_well_formed && earlier_replay.is_none() && base < loaded.replay_start {
            let usable_count = listing.snapshots.partition_point(|offset| *offset <= base);
            earlier_replay = Some(load_producers(
                *disk,
                dir,
                &listing.snapshots[..usable_count],
                segments,
                *now_ms,
            )?);
        }
        let replay = match &earlier_replay {
            Some(earlier) if !is_well_formed => earlier,
            _ => loaded,
        };
        let trusted_below = if is_well_formed {
            loaded.replay_start.max(params.recovery_point.unwrap_or(0))
        } else {
            base
        };
        let kept_count = stored
            .iter()
            .take_while(|it| is_in_segment(it) && it.last_offset < trusted_below)
            .count();
        let mut entries = Index::on_disk(kept_count, kept_count < stored.len() || !is_well_formed);
        if kept_count > 0 && copy.is_none() {
            // Create the missing copy. An index that Kafka wrote has none.
            disk.write_atomic(&name::file(dir, base, name::TXN_INDEX_COPY), &bytes)?;
        }
        for entry in
            replay.aborted.iter().filter(|it| is_in_segment(it) && it.last_offset >= trusted_below)
        {
            entries.push(*entry);
        }
        segments[index].txn_index = entries;
    }
    let marker = dir.join(name::HAS_ABORTS);
    match (listing.has_aborts, has_aborts) {
        (false, true) => disk.write_atomic(&marker, &[]),
        (true, false) => disk.remove_file(&marker),
        _ => Ok(()),
    }
}

/// Whether a segment with no transaction index entries contains an abort marker.
///
/// Most segments have no entries, so a segment is scanned only if there is a sign of loss: all
/// transaction indexes were deleted, its transaction index file is empty, or its offset index is
/// missing.
fn has_unindexed_abort(
    params: &LoadParams<'_>,
    listing: &DirListing,
    loaded: &LoadedProducers,
    segment: &Segment,
    all_indexes_deleted: bool,
) -> io::Result<bool> {
    let has_file = |kind| listing.indexes.contains(&(segment.base, kind));
    // Compaction removes aborted records and the index, but keeps their markers for a while.
    let is_compacted =
        params.cleaned_offset.is_some_and(|cleaned_offset| segment.end <= cleaned_offset);
    let is_replayed = segment.base >= loaded.replay_start.max(params.recovery_point.unwrap_or(0));
    let mut has_abort = false;
    if !is_compacted
        && !is_replayed
        && (all_indexes_deleted || has_file(name::TXN_INDEX) || !has_file(name::INDEX))
    {
        for_each_header(params.disk, &params.dir, segment, 0, |_, marker| {
            has_abort |= marker.is_some_and(|it| it.kind == ControlType::Abort);
        })?;
    }
    Ok(has_abort)
}
