//! Looks up what a partition's current manifest lists.

use std::ops::Range;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::tier::{ManifestEntry, ManifestPointer, RemoteSegment};

use super::{RemoteReadError, RemoteReader};

impl RemoteReader {
    /// Whether the segment is part of the log.
    pub(crate) async fn is_listed(
        self: &Arc<Self>,
        id: PartitionId,
        segment: RemoteSegment,
    ) -> Result<bool, RemoteReadError> {
        Ok(self.listed_segment(id, segment.base).await? == Some(segment))
    }

    /// Returns the first segment of the current manifest that ends after `offset`.
    pub(crate) async fn listed_segment(
        self: &Arc<Self>,
        id: PartitionId,
        offset: Offset,
    ) -> Result<Option<RemoteSegment>, RemoteReadError> {
        let Some(pointer) = self.requests.current_pointer(id) else { return Ok(None) };
        let find = move |reader: &Arc<Self>| {
            let manifest = reader.manifest(id, &pointer)?;
            reader.find_segment(id, &manifest, offset, i64::MIN)
        };
        self.retry_until_loaded(find).await
    }

    /// Returns the segments that have any of these offsets.
    pub(crate) async fn segments_in(
        self: &Arc<Self>,
        id: PartitionId,
        mut offsets: Range<Offset>,
    ) -> Result<Vec<RemoteSegment>, RemoteReadError> {
        let mut segments = Vec::new();
        let Some(pointer) = self.requests.current_pointer(id) else { return Ok(segments) };
        while !offsets.is_empty() {
            let from = offsets.start;
            let next = move |reader: &Arc<Self>| {
                reader.next_segments(id, &*reader.manifest(id, &pointer)?, from)
            };
            let next = self.retry_until_loaded(next).await?;
            offsets.start = next.last().map_or(offsets.end, |last| last.end);
            segments.extend(next.into_iter().filter(|it| it.end > from && it.base < offsets.end));
        }
        Ok(segments)
    }

    /// Returns the offset after the unreadable chunk or manifest that lists `offset`.
    pub(crate) fn end_of_entry(
        self: &Arc<Self>,
        id: PartitionId,
        tier: &ManifestPointer,
        offset: Offset,
    ) -> Offset {
        let manifest = self.manifest(id, tier).ok();
        match manifest.as_ref().and_then(|it| it.find_by_timestamp(i64::MIN, offset)) {
            Some(ManifestEntry::Chunk(chunk)) => chunk.end,
            _ => tier.end,
        }
    }
}
