//! Locates records in the segments, and plans the searches that need nothing else.

use std::path::PathBuf;
use std::sync::Arc;

use engine::Offset;

use super::SegmentList;
use crate::job::{AbortedSearch, ReadFrom, SearchSegment, SegmentPart, SizeSearch};
use crate::segment::fetch::BatchPosition;
use crate::segment::index::{AbortedEntry, IndexView};
use crate::segment::{Segment, name};

/// The maximum number of segments per read. More than one is needed only if compaction left a gap.
const SEGMENTS_MAX: usize = 4;

impl SegmentList {
    /// Returns where a read finds the batches from the offset `from` up to `limit`.
    pub(crate) fn read_parts(&self, from: Offset, limit: Offset) -> Vec<SegmentPart> {
        let mut parts = Vec::with_capacity(1);
        for segment in self.segments.range(self.segment_index_of(from)..).take(SEGMENTS_MAX) {
            if segment.base >= limit {
                break;
            }
            parts.push(self.segment_part(segment, from));
        }
        parts
    }

    /// Describes the segments with records from the offset `from` on, for a search by timestamp.
    pub(crate) fn search_segments(&self, from: Offset) -> Vec<SearchSegment> {
        let with_records = self.segments.iter().filter(|it| it.size > 0 && it.end > from);
        with_records.map(|segment| self.search_segment(segment)).collect()
    }

    /// Returns a job that measures the local records from an offset on, or `None` if there is no segment.
    pub fn search_size(&self, from: Offset) -> Option<SizeSearch> {
        let first = self.segment_index_of(from);
        let segment = self.segments.get(first)?;
        Some(SizeSearch {
            disk: self.dir.disk().clone(),
            segment_bytes: self.segments.range(first..).map(|it| it.size).sum(),
            index_path: self.dir.file(segment.base, name::INDEX),
            index: segment.offset_index.view(true),
            relative: from - segment.base,
        })
    }

    /// Returns a job that lists the aborted transactions overlapping `from..to`, or `None` if there
    /// cannot be any.
    pub fn search_aborted(&self, from: Offset, to: Offset) -> Option<AbortedSearch> {
        if from >= to {
            return None;
        }
        let first = self.first_ending_after(from);
        let segments = self.segments.range(first..).filter(|segment| segment.txn_index.len() > 0);
        let indexes: Vec<_> = segments
            .map(|it| (self.dir.file(it.base, name::TXN_INDEX), it.txn_index.view_from(from)))
            .collect();
        (!indexes.is_empty()).then(|| AbortedSearch {
            disk: self.dir.disk().clone(),
            indexes,
            from,
            to,
            swap_snapshot: self.swap_snapshot(),
        })
    }

    /// Returns the non-empty transaction indexes of the segment at index `first` and all later
    /// segments.
    pub(crate) fn aborted_indexes(&self, first: usize) -> Vec<(PathBuf, IndexView<AbortedEntry>)> {
        let with_aborted =
            self.segments.range(first..).filter(|segment| segment.txn_index.len() > 0);
        with_aborted
            .map(|segment| {
                let path = self.dir.file(segment.base, name::TXN_INDEX);
                (path, segment.txn_index.view(true))
            })
            .collect()
    }

    /// Returns the index of the last segment whose base offset is at most `offset`, or 0 if there
    /// is none.
    fn segment_index_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    fn segment_part(&self, segment: &Segment, from: Offset) -> SegmentPart {
        let relative = from - segment.base;
        let read_from = match segment.offset_index.floor_in_memory(relative) {
            _ if relative <= 0 => ReadFrom::Position(BatchPosition::START),
            Some(entry) => ReadFrom::Position(BatchPosition::from_index_entry(entry, segment.base)),
            None if let Some(position) = segment.cache.position_hint(from) => {
                ReadFrom::Position(position)
            }
            None => ReadFrom::Index(
                self.dir.file(segment.base, name::INDEX),
                segment.offset_index.view(false),
                relative,
            ),
        };
        let path = self.dir.file(segment.base, name::LOG);
        // While compaction swaps files, the cached log may not match the indexes on disk.
        let cached = || {
            let file = segment.cache.file()?;
            let is_swapping = self.swaps.snapshot().check(&path).is_err();
            if is_swapping { None } else { Some(file) }
        };
        SegmentPart {
            file: segment.file.clone().or_else(cached),
            cache: Arc::clone(&segment.cache),
            path,
            base: segment.base,
            end: segment.end,
            size: segment.size,
            read_from,
        }
    }

    fn search_segment(&self, segment: &Segment) -> SearchSegment {
        SearchSegment {
            log_path: self.dir.file(segment.base, name::LOG),
            offset_index_path: self.dir.file(segment.base, name::INDEX),
            time_index_path: self.dir.file(segment.base, name::TIME_INDEX),
            base: segment.base,
            end: segment.end,
            size: segment.size,
            max_timestamp: segment.max_timestamp_and_offset.0,
            offset_index: segment.offset_index.view(true),
            time_index: segment.time_index.view(true),
        }
    }
}
