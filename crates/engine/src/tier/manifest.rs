//! Which segments of a partition are in the bucket, and which objects there are to go.
//!
//! ```text
//! front            chunks                     recent
//! [s][s][s] │ [ 1,024 ][ 1,024 ][ 1,024 ] │ [s][s][s][s][s]     ◀── push
//!  └▶ gone     └▶ open_first                └▶ gather
//! ```
//!
//! A manifest is written anew with each change, so it is kept small: the entries of many segments are gathered in an
//! object of their own, which is read only by who looks for something in there, or lets go of it.
//!
//! What goes is noted in a journal first. Its objects are removed when the quorum has the manifest that does without
//! them, and whoever read an older one is done.

use std::cmp::Reverse;

use super::codec::{self, DecodeTierError};
use super::{ManifestPointer, ObjectId, ObjectKind, ObjectName};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::Epochs;

/// So many entries are gathered in one chunk.
pub const SEGMENTS_PER_CHUNK: usize = 1024;
/// So many objects are noted as gone, at most: further segments stay until some of them were removed.
pub const MAX_PENDING_DELETIONS: usize = 8192;

/// A segment in the bucket: its batches, and behind them what is noted of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// Its first offset.
    pub base: Offset,
    /// The offset after its last record.
    pub end: Offset,
    /// The epoch of the leader that copied it.
    pub epoch: LeaderEpoch,
    /// Its object's id.
    pub id: ObjectId,
    /// Largest timestamp of its records; if none has one, when it was last written to.
    pub newest_ms: i64,
    /// Bytes of its batches, with which the object begins.
    pub log_bytes: u64,
    /// Bytes of the notes, with which it ends.
    pub index_bytes: u32,
    /// Checksum of the whole object.
    pub crc: u32,
}

impl RemoteSegment {
    /// What its object is called.
    pub fn name(&self) -> ObjectName {
        let Self { base, epoch, id, .. } = *self;
        ObjectName { base, epoch, id, kind: ObjectKind::Segment }
    }
}

/// An object with the entries of many segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The first offset of its first segment.
    pub base: Offset,
    /// The offset after its last segment.
    pub end: Offset,
    /// The epoch of the leader that gathered it.
    pub epoch: LeaderEpoch,
    /// Its object's id.
    pub id: ObjectId,
    /// [`Stored::newest_ms`] of its first segment.
    pub first_ms: i64,
    /// The largest [`Stored::newest_ms`] of all.
    pub newest_ms: i64,
    /// Bytes of all batches.
    pub log_bytes: u64,
    /// Checksum of the object.
    pub crc: u32,
}

impl Chunk {
    /// What its object is called.
    pub fn name(&self) -> ObjectName {
        let Self { base, epoch, id, .. } = *self;
        ObjectName { base, epoch, id, kind: ObjectKind::Chunk }
    }

    /// Reads its object.
    ///
    /// # Errors
    /// When that is another one, or damaged.
    pub fn decode(&self, object: &[u8]) -> Result<Vec<RemoteSegment>, DecodeTierError> {
        let segments = codec::decode_chunk(object, self.crc)?;
        let range =
            segments.first().zip(segments.last()).map(|(first, last)| (first.base, last.end));
        match range == Some((self.base, self.end)) {
            true => Ok(segments),
            false => Err(DecodeTierError::Invalid { field: "chunk" }),
        }
    }
}

/// An object that nothing names any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingDeletion {
    /// The object.
    pub name: ObjectName,
    /// Since when, in milliseconds since the Unix epoch.
    pub since_ms: i64,
}

/// Where something is that was looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManifestEntry<'a> {
    /// In this segment.
    Segment(&'a RemoteSegment),
    /// In a segment of this chunk, which is to be read.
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

    /// [`Stored::newest_ms`], the largest of all.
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

/// Whether a manifest needs an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference<'a> {
    /// It does, or notes it as gone.
    Direct,
    /// Only if this chunk has an entry for it.
    MaybeInChunk(&'a Chunk),
    /// It does not know it.
    Unreferenced,
}

/// All that is known of a partition's objects. Its leader changes a copy, writes that to the bucket, and has the quorum
/// point to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// What was the first chunk.
    pub(super) front: Vec<RemoteSegment>,
    pub(super) chunks: Vec<Chunk>,
    pub(super) recent: Vec<RemoteSegment>,
    /// [`Tier::cleaned`].
    pub(super) cleaned_offset: Offset,
    /// Which leader wrote what, up to the end.
    pub(super) epochs: Epochs,
    /// Oldest first.
    pub(super) pending_deletions: Vec<PendingDeletion>,
}

impl Manifest {
    /// The offset after the last segment; `None` if there is none.
    pub fn end(&self) -> Option<Offset> {
        self.entries().next_back().map(|last| last.end())
    }

    /// Bytes of all batches.
    pub fn log_bytes(&self) -> u64 {
        self.entries().map(|entry| entry.log_bytes()).fold(0, u64::saturating_add)
    }

    /// [`Tier::cleaned`].
    pub fn cleaned_offset(&self) -> Offset {
        self.cleaned_offset
    }

    /// Which leader wrote what, up to the end.
    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// Where the record at `offset` is.
    pub fn find(&self, offset: Offset) -> Option<ManifestEntry<'_>> {
        let mut later = self.entries().skip_while(|entry| entry.end() <= offset);
        later.next().filter(|entry| entry.base() <= offset)
    }

    /// The first segment that may have a record at `from` or behind it that is so late. It may have none, if its
    /// records have no timestamps: look on behind it then.
    pub fn find_by_timestamp(&self, timestamp: i64, from: Offset) -> Option<ManifestEntry<'_>> {
        self.entries().find(|entry| entry.end() > from && entry.newest_ms() >= timestamp)
    }

    /// All that there is, by the newest record: that first which may be the newest of all.
    pub fn newest_first(&self) -> Vec<ManifestEntry<'_>> {
        let mut entries: Vec<ManifestEntry<'_>> = self.entries().collect();
        entries.sort_by_key(|entry| Reverse(entry.newest_ms()));
        entries
    }

    /// Whether the object of this name is needed, or noted as gone. The manifest's own is not among those.
    pub fn reference_to(&self, name: &ObjectName) -> Reference<'_> {
        let is_chunk = self.chunks.iter().any(|chunk| chunk.name() == *name);
        if is_chunk || self.pending_deletions.iter().any(|deletion| deletion.name == *name) {
            return Reference::Direct;
        }
        match self.find(name.base).filter(|_| name.kind == ObjectKind::Segment) {
            Some(ManifestEntry::Segment(segment)) if segment.name() == *name => Reference::Direct,
            Some(ManifestEntry::Chunk(chunk)) => Reference::MaybeInChunk(chunk),
            Some(ManifestEntry::Segment(_)) | None => Reference::Unreferenced,
        }
    }

    /// Whether a log with these epochs has the same records as the bucket, from `start` on and below `end`.
    pub fn agrees_with(&self, epochs: &Epochs, start: Offset, end: Offset) -> bool {
        // An epoch seems to begin later in the copy of a log that starts in a gap, or that an older broker has compacted. But
        // one that has followed the same leader up to the end has all before it as that had (KIP-101).
        let last_epoch =
            self.epochs.epoch_of(end - 1).filter(|_| self.end().is_some_and(|it| end <= it));
        let starts_later =
            |epoch| epochs.starts().iter().any(|it| it.epoch == epoch && it.start >= end);
        if last_epoch.is_some_and(|last_epoch| {
            epochs.epoch_of(end - 1) == Some(last_epoch) || starts_later(last_epoch)
        }) {
            return true;
        }
        let remote_start = self.epochs.starts().first().map_or(end, |first| first.start);
        let from =
            epochs.starts().first().map_or(end, |first| first.start).max(remote_start).max(start);
        let starts = self.epochs.starts().iter().chain(epochs.starts()).map(|entry| entry.start);
        let mut boundaries = starts.chain([from]).filter(|offset| (from..end).contains(offset));
        boundaries.all(|offset| self.epochs.epoch_of(offset) == epochs.epoch_of(offset))
    }

    /// A segment was copied. `epochs` are those of the log that it is from, which may know less of what lies before.
    ///
    /// # Panics
    /// When it begins before the last one ends.
    pub fn push(&mut self, segment: RemoteSegment, epochs: &Epochs) {
        let end = self.end().unwrap_or(0);
        let is_in_order = end <= segment.base && segment.base < segment.end;
        assert!(is_in_order, "segments follow one another: {segment:?}");
        self.recent.push(segment);
        let mut newer = epochs.clone();
        newer.truncate_start(end);
        for it in newer.starts() {
            self.epochs.assign(it.epoch, it.start);
        }
        self.epochs.truncate_end(segment.end);
    }

    /// Gathers the oldest of the recent segments, once there are [`CHUNK_LEN`]. Gives the object that has to be in the
    /// bucket before this manifest is.
    pub fn pack_chunk(
        &mut self,
        epoch: LeaderEpoch,
        id: ObjectId,
    ) -> Option<(ObjectName, Vec<u8>)> {
        if self.recent.len() < SEGMENTS_PER_CHUNK {
            return None;
        }
        let segments: Vec<RemoteSegment> = self.recent.drain(..SEGMENTS_PER_CHUNK).collect();
        let (object, crc) = codec::encode_chunk(&segments);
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

    /// Takes the entries of the first chunk over, so that they can go one by one. `object` is what the chunk names.
    ///
    /// # Errors
    /// When that is another object, or damaged.
    ///
    /// # Panics
    /// When there is no chunk, or something lies before it.
    pub fn expand_first_chunk(
        &mut self,
        object: &[u8],
        now_ms: i64,
    ) -> Result<(), DecodeTierError> {
        let front = self.chunks.first().expect("there is a chunk to be opened").decode(object)?;
        self.drop_first_chunk(now_ms);
        self.front = front;
        Ok(())
    }

    /// Lets go of the first chunk and of all its segments, when what it says of them is lost: nothing names those any more.
    ///
    /// # Panics
    /// When there is no chunk, or something lies before it.
    pub fn drop_first_chunk(&mut self, now_ms: i64) {
        assert!(self.front.is_empty(), "the first chunk is the oldest that there is");
        let chunk = self.chunks.remove(0);
        self.schedule_deletion(chunk.name(), now_ms);
    }

    /// The chunk to be [opened](Self::open_last) next, before segments can be replaced.
    pub fn last_chunk(&self) -> Option<&Chunk> {
        self.chunks.last()
    }

    /// Takes the entries of the last chunk over. `object` is what the chunk names.
    ///
    /// # Errors
    /// When that is another object, or damaged.
    ///
    /// # Panics
    /// When there is no chunk.
    pub fn expand_last_chunk(&mut self, object: &[u8], now_ms: i64) -> Result<(), DecodeTierError> {
        let chunk = *self.last_chunk().expect("there is a chunk to be opened");
        self.recent.splice(..0, chunk.decode(object)?);
        self.chunks.pop();
        self.schedule_deletion(chunk.name(), now_ms);
        Ok(())
    }

    /// What was left of the segments between the ends of this one takes their place. With chunks, they are among the
    /// newest.
    ///
    /// # Panics
    /// When no segments have these ends.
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
            "it spans all that it replaces: {replacement:?}"
        );
        let removed: Vec<RemoteSegment> = self.recent.splice(from..to, [replacement]).collect();
        for segment in removed {
            self.schedule_deletion(segment.name(), now_ms);
        }
    }

    /// A pass over all of it has ended, which knew the keys up to here.
    pub fn advance_cleaned_offset(&mut self, to: Offset) {
        self.cleaned_offset = self.cleaned_offset.max(to);
    }

    /// Lets go of the segments that end at `to` or before it: as many as the journal has room for, and none of a chunk
    /// that was not [opened](Self::open_first).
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

    /// This manifest is about to replace the one that `old` points to.
    pub fn supersede(&mut self, old: &ManifestPointer, now_ms: i64) {
        for deletion in &mut self.pending_deletions {
            // A clock that was ahead must not hold up all that is noted behind.
            deletion.since_ms = deletion.since_ms.min(now_ms);
        }
        self.schedule_deletion(old.name(), now_ms);
    }

    /// The objects that nobody can be reading any more. Once they are removed, [`Self::forget`] them.
    pub fn due_deletions(&self, grace_ms: i64, now_ms: i64) -> &[PendingDeletion] {
        let is_due =
            |deletion: &&PendingDeletion| now_ms.saturating_sub(deletion.since_ms) >= grace_ms;
        let count = self.pending_deletions.iter().take_while(is_due).count();
        &self.pending_deletions[..count]
    }

    /// The first `count` objects of the journal were removed.
    pub fn complete_deletions(&mut self, count: usize) {
        self.pending_deletions.drain(..count);
    }

    /// The segments whose entries are the oldest here, if they are.
    pub(super) fn oldest_segments(&self) -> &[RemoteSegment] {
        let has_older = !self.front.is_empty() || !self.chunks.is_empty();
        if has_older { &self.front } else { &self.recent }
    }

    /// Without room it is an orphan, as if a broker had died: found by who lists the bucket.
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
