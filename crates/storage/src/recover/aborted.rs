//! Restores the transaction indexes when a log is opened.
//!
//! An index is synced before the recovery point or a producer snapshot moves past its entries. The replay from the
//! snapshot supplies the later entries. A malformed index is rebuilt from an earlier snapshot.

use std::collections::VecDeque;
use std::io;

use super::Opening;
use super::folder::Folder;
use super::producers::{Loaded, load_producers};
use crate::segment::index::{AbortedEntry, Entries, read_all};
use crate::segment::{Segment, name};

/// Sets the abort entries of every segment. Blocks.
pub(super) fn restore(
    opening: &Opening<'_>,
    folder: &Folder,
    loaded: &Loaded,
    segments: &mut VecDeque<Segment>,
) -> io::Result<()> {
    let Opening { disk, dir, now_ms, .. } = opening;
    let mut earlier = None;
    for index in 0..segments.len() {
        let (base, end) = (segments[index].base, segments[index].end);
        let (stored, extra_bytes) = match folder.indexes.contains(&(base, name::TXN_INDEX)) {
            true => read_all::<AbortedEntry>(*disk, &name::file(dir, base, name::TXN_INDEX))?,
            false => (Vec::new(), 0),
        };
        let is_here = |entry: &AbortedEntry| (base..end).contains(&entry.last_offset);
        let is_well_formed = extra_bytes == 0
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
        let mut entries = Entries::on_disk(kept, kept < stored.len() || extra_bytes > 0);
        for entry in replay.aborted.iter().filter(|it| is_here(it) && it.last_offset >= synced) {
            entries.push(*entry);
        }
        segments[index].aborted = entries;
    }
    Ok(())
}
