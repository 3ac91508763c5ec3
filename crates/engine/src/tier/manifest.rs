//! The manifest: a partition's segments in the bucket, and the objects that are waiting to be
//! deleted.
//!
//! ```text
//!   front            chunks                     recent
//! [s][s][s] │ [ 1,024 ][ 1,024 ][ 1,024 ] │ [s][s][s][s][s]     ◀── push
//!  └▶ deleted  └▶ expand_first_chunk        └▶ pack_chunk
//! ```
//!
//! Every change writes a new manifest, so it is kept small. The entries of many segments are packed
//! into a separate chunk object, which is read only to look up or remove one of those segments.
//!
//! An object that is dropped is first listed as a pending deletion. It is deleted once the quorum
//! points to the manifest without it, and readers of older manifests have finished.

use std::cmp::Reverse;

use super::codec::encode_object;
use super::{ManifestPointer, ObjectId, ObjectKind, ObjectName};
use crate::codec::DecodeError;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::Epochs;

/// The number of segment entries in one chunk.
pub const SEGMENTS_PER_CHUNK: usize = 1024;
/// The maximum number of pending deletions. Further segments stay in the manifest until some
/// deletions have completed.
pub const MAX_PENDING_DELETIONS: usize = 8192;

/// A segment in the bucket. Its object holds the batches, followed by the indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub base: Offset,
    /// The offset after the segment's last record.
    pub end: Offset,
    /// The epoch of the leader that uploaded the segment.
    pub epoch: LeaderEpoch,
    pub id: ObjectId,
    /// The largest record timestamp or, if no record has one, the time of the last write.
    pub newest_ms: i64,
    /// The size of the batches at the start of the object.
    pub log_bytes: u64,
    /// The size of the indexes at the end of the object.
    pub index_bytes: u32,
    /// The checksum of the whole object.
    pub crc: u32,
}

impl RemoteSegment {
    /// Returns the segment's object name.
    pub fn name(&self) -> ObjectName {
        let Self { base, epoch, id, .. } = *self;
        ObjectName { base, epoch, id, kind: ObjectKind::Segment }
    }

    /// Returns an entry without an object, for offsets whose segments were lost together with their manifest. Reads of
    /// them then fail instead of skipping them.
    pub fn placeholder(offsets: std::ops::Range<Offset>, epoch: LeaderEpoch, id: ObjectId) -> Self {
        let newest_ms = id.created_ms();
        Self {
            base: offsets.start,
            end: offsets.end,
            epoch,
            id,
            newest_ms,
            log_bytes: 1,
            index_bytes: 1,
            crc: 0,
        }
    }

    /// Whether this is a [`Self::placeholder`]. No batch has one byte.
    pub fn is_placeholder(&self) -> bool {
        self.log_bytes == 1 && self.crc == 0
    }

    /// Whether an object is this segment, or may be one of those for which this is the placeholder. A compacted or merged
    /// one can start at any earlier offset.
    pub fn refers_to(&self, name: &ObjectName) -> bool {
        let is_lost_segment = self.is_placeholder()
            && name.kind == ObjectKind::Segment
            && name.base < self.end
            && name.id < self.id;
        self.name() == *name || is_lost_segment
    }
}

/// A reference to an object that holds the entries of many segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The base offset of the first segment.
    pub base: Offset,
    /// The end offset of the last segment.
    pub end: Offset,
    /// The epoch of the leader that wrote the chunk.
    pub epoch: LeaderEpoch,
    pub id: ObjectId,
    /// The first segment's [`RemoteSegment::newest_ms`].
    pub first_ms: i64,
    /// The largest [`RemoteSegment::newest_ms`] among the segments.
    pub newest_ms: i64,
    /// The total size of the segments' batches.
    pub log_bytes: u64,
    /// The checksum of the object.
    pub crc: u32,
}

impl Chunk {
    /// Returns the chunk's object name.
    pub fn name(&self) -> ObjectName {
        let Self { base, epoch, id, .. } = *self;
        ObjectName { base, epoch, id, kind: ObjectKind::Chunk }
    }
}

/// An object that is no longer needed, and is waiting to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingDeletion {
    pub name: ObjectName,
    /// When the object was dropped from the manifest, in milliseconds since the Unix epoch.
    pub since_ms: i64,
}

/// The result of a lookup in a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManifestEntry<'a> {
    /// A segment that the manifest lists directly.
    Segment(&'a RemoteSegment),
    /// A chunk, which must be read to find the segment.
    Chunk(&'a Chunk),
}

impl ManifestEntry<'_> {
    fn base(&self) -> Offset {
        match self {
            Self::Segment(segment) => segment.base,
            Self::Chunk(chunk) => chunk.base,
        }
    }

    fn end(&self) -> Offset {
        match self {
            Self::Segment(segment) => segment.end,
            Self::Chunk(chunk) => chunk.end,
        }
    }

    /// Returns the largest [`RemoteSegment::newest_ms`] in the entry.
    pub fn newest_ms(&self) -> i64 {
        match self {
            Self::Segment(segment) => segment.newest_ms,
            Self::Chunk(chunk) => chunk.newest_ms,
        }
    }

    fn log_bytes(&self) -> u64 {
        match self {
            Self::Segment(segment) => segment.log_bytes,
            Self::Chunk(chunk) => chunk.log_bytes,
        }
    }
}

/// Whether a manifest references an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference<'a> {
    /// The object is in use, or is listed as a pending deletion.
    Direct,
    /// The object is referenced only if this chunk has an entry for it.
    MaybeInChunk(&'a Chunk),
    /// The manifest does not reference the object.
    Unreferenced,
}

/// The list of a partition's objects. The leader changes a copy, uploads it, and commits the
/// pointer to it in the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The remaining segments of the oldest chunk, which has been expanded.
    pub(super) front: Vec<RemoteSegment>,
    pub(super) chunks: Vec<Chunk>,
    pub(super) recent: Vec<RemoteSegment>,
    /// See [`ManifestPointer::cleaned_offset`].
    pub(super) cleaned_offset: Offset,
    /// The leader epochs, up to the remote end offset.
    pub(super) epochs: Epochs,
    /// The objects to delete, oldest first.
    pub(super) pending_deletions: Vec<PendingDeletion>,
}

impl Manifest {
    /// Returns the end offset of the last segment, or `None` if there is none.
    pub fn end(&self) -> Option<Offset> {
        self.entries().next_back().map(|last| last.end())
    }

    /// Returns the total size of all batches.
    pub fn log_bytes(&self) -> u64 {
        self.entries().map(|entry| entry.log_bytes()).fold(0, u64::saturating_add)
    }

    /// Returns [`ManifestPointer::cleaned_offset`].
    pub fn cleaned_offset(&self) -> Offset {
        self.cleaned_offset
    }

    /// Returns the leader epochs, up to the remote end offset.
    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// Returns the entry that contains `offset`.
    pub fn find(&self, offset: Offset) -> Option<ManifestEntry<'_>> {
        let mut later = self.entries().skip_while(|entry| entry.end() <= offset);
        later.next().filter(|entry| entry.base() <= offset)
    }

    /// Returns the first entry that may have a record at or after both `from` and `timestamp`. It
    /// may have none, for example if its records have no timestamps. The caller then continues
    /// after it.
    pub fn find_by_timestamp(&self, timestamp: i64, from: Offset) -> Option<ManifestEntry<'_>> {
        self.entries().find(|entry| entry.end() > from && entry.newest_ms() >= timestamp)
    }

    /// Returns all entries by their largest timestamp, in descending order.
    pub fn newest_first(&self) -> Vec<ManifestEntry<'_>> {
        let mut entries: Vec<ManifestEntry<'_>> = self.entries().collect();
        entries.sort_by_key(|entry| Reverse(entry.newest_ms()));
        entries
    }

    /// Checks whether an object is in use or listed as a pending deletion. The manifest does not
    /// reference its own object.
    pub fn reference_to(&self, name: &ObjectName) -> Reference<'_> {
        let is_chunk = self.chunks.iter().any(|chunk| chunk.name() == *name);
        if is_chunk || self.is_deletion_pending(name) {
            return Reference::Direct;
        }
        let entry = if name.kind == ObjectKind::Segment { self.find(name.base) } else { None };
        match entry {
            Some(ManifestEntry::Segment(segment)) if segment.refers_to(name) => Reference::Direct,
            _ if self.placeholders().any(|placeholder| placeholder.refers_to(name)) => {
                Reference::Direct
            }
            Some(ManifestEntry::Chunk(chunk)) => Reference::MaybeInChunk(chunk),
            Some(ManifestEntry::Segment(_)) | None => Reference::Unreferenced,
        }
    }

    /// Whether an object was dropped, and is to be deleted.
    pub fn is_deletion_pending(&self, name: &ObjectName) -> bool {
        self.pending_deletions.iter().any(|deletion| deletion.name == *name)
    }

    /// Returns the placeholders that are not in a chunk.
    pub fn placeholders(&self) -> impl Iterator<Item = RemoteSegment> {
        self.front.iter().chain(&self.recent).copied().filter(RemoteSegment::is_placeholder)
    }

    /// Whether a log with these epochs has the same records as the bucket in `start..end`.
    pub fn agrees_with(&self, epochs: &Epochs, start: Offset, end: Offset) -> bool {
        self.first_difference(epochs, start, end).is_none()
    }

    /// Returns the first offset in `start..end` at which a log with these epochs has other records than the bucket.
    pub fn first_difference(&self, epochs: &Epochs, start: Offset, end: Offset) -> Option<Offset> {
        // An epoch appears to start later in a replica of a log that starts in a compaction gap, or
        // that an older broker compacted. But a log that has followed the same leader up to the end
        // has the same earlier records as that leader (KIP-101).
        let last_epoch = if self.end().is_some_and(|it| end <= it) {
            self.epochs.epoch_of(end - 1)
        } else {
            None
        };
        let starts_later =
            |epoch| epochs.starts().iter().any(|it| it.epoch == epoch && it.start >= end);
        if last_epoch.is_some_and(|last_epoch| {
            epochs.epoch_of(end - 1) == Some(last_epoch) || starts_later(last_epoch)
        }) {
            return None;
        }
        let remote_start = self.epochs.starts().first().map_or(end, |first| first.start);
        let from =
            epochs.starts().first().map_or(end, |first| first.start).max(remote_start).max(start);
        let starts = self.epochs.starts().iter().chain(epochs.starts()).map(|entry| entry.start);
        let boundaries = starts.chain([from]).filter(|offset| (from..end).contains(offset));
        boundaries.filter(|offset| self.epochs.epoch_of(*offset) != epochs.epoch_of(*offset)).min()
    }

    /// Appends an uploaded segment. `epochs` are those of the source log, which may not cover
    /// earlier offsets.
    ///
    /// # Panics
    /// If the segment is empty, or starts before the last one ends.
    pub fn push(&mut self, segment: RemoteSegment, epochs: &Epochs) {
        let end = self.end().unwrap_or(0);
        let is_in_order = end <= segment.base && segment.base < segment.end;
        assert!(is_in_order, "segments are appended in offset order: {segment:?}");
        self.recent.push(segment);
        let mut newer = epochs.clone();
        newer.truncate_start(end);
        for it in newer.starts() {
            self.epochs.assign(it.epoch, it.start);
        }
        // The log has forgotten the epochs of the batches before its start. They must not pass for the previous epoch.
        if let Some(first) = epochs.starts().first().filter(|first| first.start > segment.base) {
            self.epochs.truncate_start(first.start);
        }
        self.epochs.truncate_end(segment.end);
    }

    /// Packs the oldest recent segments into a chunk, once there are [`SEGMENTS_PER_CHUNK`].
    /// Returns the chunk's object, which must be uploaded before this manifest.
    pub fn pack_chunk(
        &mut self,
        epoch: LeaderEpoch,
        id: ObjectId,
    ) -> Option<(ObjectName, Vec<u8>)> {
        if self.recent.len() < SEGMENTS_PER_CHUNK {
            return None;
        }
        let segments: Vec<RemoteSegment> = self.recent.drain(..SEGMENTS_PER_CHUNK).collect();
        let (object, crc) = encode_object(&segments);
        let newest_ms = segments.iter().map(|segment| segment.newest_ms).max();
        let (first, last) = (segments[0], segments[SEGMENTS_PER_CHUNK - 1]);
        let chunk = Chunk {
            base: first.base,
            end: last.end,
            epoch,
            id,
            first_ms: first.newest_ms,
            newest_ms: newest_ms.unwrap_or(first.newest_ms),
            log_bytes: segments.iter().map(|it| it.log_bytes).fold(0, u64::saturating_add),
            crc,
        };
        self.chunks.push(chunk);
        Some((chunk.name(), object))
    }

    /// Moves the first chunk's entries into the manifest, so that they can expire individually.
    /// `object` is the chunk's content.
    ///
    /// # Errors
    /// If the object is corrupt, or is not the referenced one.
    ///
    /// # Panics
    /// If there is no chunk, or segments precede it.
    pub fn expand_first_chunk(&mut self, object: &[u8], now_ms: i64) -> Result<(), DecodeError> {
        let front = self.chunks.first().expect("the manifest has a chunk").decode(object)?;
        self.drop_first_chunk(now_ms);
        self.front = front;
        Ok(())
    }

    /// Drops the first chunk and all its segments, for use when the chunk's object is lost. The
    /// segments' objects become orphans.
    ///
    /// # Panics
    /// If there is no chunk, or segments precede it.
    pub fn drop_first_chunk(&mut self, now_ms: i64) {
        assert!(self.front.is_empty(), "no segments precede the first chunk");
        let chunk = self.chunks.remove(0);
        self.schedule_deletion(chunk.name(), now_ms);
    }

    /// Returns the chunk to [expand](Self::expand_last_chunk) next, before segments can be
    /// replaced.
    pub fn last_chunk(&self) -> Option<&Chunk> {
        self.chunks.last()
    }

    /// Moves the last chunk's entries into the manifest. `object` is the chunk's content.
    ///
    /// # Errors
    /// If the object is corrupt, or is not the referenced one.
    ///
    /// # Panics
    /// If there is no chunk.
    pub fn expand_last_chunk(&mut self, object: &[u8], now_ms: i64) -> Result<(), DecodeError> {
        let chunk = *self.last_chunk().expect("the manifest has a chunk");
        self.recent.splice(..0, chunk.decode(object)?);
        self.chunks.pop();
        self.schedule_deletion(chunk.name(), now_ms);
        Ok(())
    }

    /// Replaces the segments in the offset range of `replacement`, which is their compacted or
    /// merged form. If there are chunks, those segments must be among the recent ones.
    ///
    /// # Panics
    /// If the range does not match segment boundaries.
    pub fn replace(&mut self, replacement: RemoteSegment, now_ms: i64) {
        if self.chunks.is_empty() {
            self.recent.splice(..0, self.front.drain(..));
        }
        let from = self.recent.partition_point(|segment| segment.base < replacement.base);
        let to = self.recent.partition_point(|segment| segment.end <= replacement.end);
        let replaced = self.recent.get(from..to).unwrap_or_default();
        let range =
            replaced.first().zip(replaced.last()).map(|(first, last)| (first.base, last.end));
        assert!(
            range == Some((replacement.base, replacement.end)),
            "the replacement spans whole segments: {replacement:?}"
        );
        let removed: Vec<RemoteSegment> = self.recent.splice(from..to, [replacement]).collect();
        for segment in removed {
            self.schedule_deletion(segment.name(), now_ms);
        }
    }

    /// Lists a segment that has come back. Returns `false` unless it fills a placeholder, and cuts no other segment or
    /// chunk in two.
    pub fn replace_placeholders(&mut self, segment: RemoteSegment, now_ms: i64) -> bool {
        if self.chunks.is_empty() {
            self.recent.splice(..0, self.front.drain(..));
        }
        let from = self.recent.partition_point(|other| other.end <= segment.base);
        let to = self.recent.partition_point(|other| other.base < segment.end);
        let replaced = &self.recent[from..to];
        let Some((first, last)) = replaced.first().zip(replaced.last()) else { return false };
        let before = RemoteSegment { end: segment.base, ..*first };
        let after = RemoteSegment { base: segment.end, ..*last };
        let may_remain = |rest: &RemoteSegment| {
            rest.base == rest.end || (rest.base < rest.end && rest.is_placeholder())
        };
        if !may_remain(&before)
            || !may_remain(&after)
            || !replaced.iter().any(RemoteSegment::is_placeholder)
        {
            return false;
        }
        let parts = [before, segment, after].into_iter().filter(|part| part.base < part.end);
        let removed: Vec<RemoteSegment> = self.recent.splice(from..to, parts).collect();
        for obsolete in removed.iter().filter(|it| !it.is_placeholder()) {
            self.schedule_deletion(obsolete.name(), now_ms);
        }
        true
    }

    /// Puts a placeholder in the place of the segment, or of the last chunk, that has the same offsets. The objects are
    /// not deleted.
    ///
    /// # Panics
    /// If there is no such entry.
    pub fn mark_lost(&mut self, placeholder: RemoteSegment) {
        let offsets = (placeholder.base, placeholder.end);
        if self.chunks.pop_if(|chunk| (chunk.base, chunk.end) == offsets).is_some() {
            return self.recent.insert(0, placeholder);
        }
        let mut segments = self.front.iter_mut().chain(&mut self.recent);
        *segments.find(|it| (it.base, it.end) == offsets).expect("the segment is listed") =
            placeholder;
    }

    /// Records that a compaction pass over all segments has completed, with the keys up to `to`.
    pub fn advance_cleaned_offset(&mut self, to: Offset) {
        self.cleaned_offset = self.cleaned_offset.max(to);
    }

    /// Drops the segments that end at or before `to`, up to the limit on pending deletions.
    /// Segments in a chunk that has not been [expanded](Self::expand_first_chunk) are kept.
    pub fn truncate_start(&mut self, to: Offset, now_ms: i64) {
        let capacity = MAX_PENDING_DELETIONS.saturating_sub(self.pending_deletions.len());
        let count_below =
            |segments: &[RemoteSegment]| segments.partition_point(|segment| segment.end <= to);
        let count = count_below(&self.front).min(capacity);
        let mut removed: Vec<RemoteSegment> = self.front.drain(..count).collect();
        if self.front.is_empty() && self.chunks.is_empty() {
            let count = count_below(&self.recent).min(capacity - count);
            removed.extend(self.recent.drain(..count));
        }
        for segment in removed {
            self.schedule_deletion(segment.name(), now_ms);
        }
        self.epochs.truncate_start(to);
    }

    /// Schedules the deletion of the manifest that `old` points to, which this one is about to
    /// replace.
    pub fn supersede(&mut self, old: &ManifestPointer, now_ms: i64) {
        for deletion in &mut self.pending_deletions {
            // A time from a clock that was ahead must not block all later deletions.
            deletion.since_ms = deletion.since_ms.min(now_ms);
        }
        self.schedule_deletion(old.name(), now_ms);
    }

    /// Returns the pending deletions whose grace period has passed, so that no reader still uses
    /// them. Call [`Self::complete_deletions`] once they are deleted.
    pub fn due_deletions(&self, grace_ms: i64, now_ms: i64) -> &[PendingDeletion] {
        let is_due =
            |deletion: &&PendingDeletion| now_ms.saturating_sub(deletion.since_ms) >= grace_ms;
        let count = self.pending_deletions.iter().take_while(is_due).count();
        &self.pending_deletions[..count]
    }

    /// Removes the first `count` pending deletions, whose objects have been deleted.
    pub fn complete_deletions(&mut self, count: usize) {
        self.pending_deletions.drain(..count);
    }

    /// Returns the oldest segments, or none if they are in an unexpanded chunk.
    pub(super) fn oldest_segments(&self) -> &[RemoteSegment] {
        let has_older = !self.front.is_empty() || !self.chunks.is_empty();
        if has_older { &self.front } else { &self.recent }
    }

    /// Adds a pending deletion. If the list is full, the object becomes an orphan, as after a
    /// broker crash, and orphan cleanup finds it.
    fn schedule_deletion(&mut self, name: ObjectName, since_ms: i64) {
        if self.pending_deletions.len() < MAX_PENDING_DELETIONS {
            self.pending_deletions.push(PendingDeletion { name, since_ms });
        }
    }

    fn entries(&self) -> impl DoubleEndedIterator<Item = ManifestEntry<'_>> {
        let (front, recent) = (self.front.iter(), self.recent.iter());
        let chunks = self.chunks.iter().map(ManifestEntry::Chunk);
        front.map(ManifestEntry::Segment).chain(chunks).chain(recent.map(ManifestEntry::Segment))
    }
}

#[cfg(test)]
#[path = "manifest_test.rs"]
mod tests;
