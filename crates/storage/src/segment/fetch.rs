//! Reads the batches that a fetch wants from a segment's file, verifying each.
//!
//! A batch's checksum does not cover its offset and its epoch. What else is known of them is compared: that
//! offsets follow on one another, what the index says, and where leaders' epochs begin.
//!
//! The file is read in pieces of at most one buffer, each beginning with a batch: a piece is still in the
//! processor's cache when its checksums are verified, and its memory is used again after it was sent. What was loaded from
//! a bucket is in memory already, and goes out from there.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use engine::log::Epochs;
use engine::{LeaderEpoch, Offset};
use wire::record::{Batch, HEADER_LEN, Header};
use world::buffers::BufferPool;

use super::cache::ReadCache;
use crate::error::ReadError;
use crate::partition_log::ReadRequest;
use crate::segment::index::OffsetEntry;
use crate::tier::ReadRemote;

/// Bytes of a file that are read at once, at most.
pub(crate) const BUFFER_BYTES: usize = 1 << 20;

/// Read beyond what was asked for, since the index names a place somewhat before the wanted batch.
const READ_AHEAD_BYTES: usize = 8 << 10;

/// A smaller part of what lies in memory is copied: whoever reads slowly must not hold much for it.
const SHARE_MIN_BYTES: usize = 512 << 10;

/// Reads up to `buffer.len()` bytes at a position.
pub(crate) type ReadAt<'a> = dyn Fn(&mut [u8], u64) -> io::Result<usize> + 'a;

/// Where the bytes of a segment are.
#[derive(Clone, Copy)]
pub(crate) enum Backend<'a> {
    File(&'a ReadAt<'a>),
    /// An object, with its index.
    Remote(&'a ReadRemote<'a>, &'a [OffsetEntry]),
}

/// A segment's file, and how to read it.
pub(crate) struct SegmentReader<'a> {
    pub(crate) backend: Backend<'a>,
    pub(crate) path: &'a Path,
    /// How many bytes of the file are batches.
    pub(crate) size: u64,
    /// The offset with which the file begins.
    pub(crate) base: Offset,
    /// The offset behind its last batch.
    pub(crate) end_offset: Offset,
    /// Whether no batch was removed from between others.
    pub(crate) is_dense: bool,
    /// Which leader wrote what.
    pub(crate) epochs: &'a Epochs,
    pub(crate) buffers: &'a Arc<BufferPool>,
    /// Learns which batches were verified.
    pub(crate) cache: Option<&'a ReadCache>,
}

/// Where a batch begins in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchPosition {
    pub(crate) position: u64,
    /// Its first offset, if that is known. In a compacted log, this is a lower bound.
    pub(crate) first_offset: Option<Offset>,
    /// Its last offset, if that is known.
    pub(crate) last_offset: Option<Offset>,
}

impl BatchPosition {
    /// The file's first batch.
    pub(crate) const START: Self = Self { position: 0, first_offset: None, last_offset: None };

    /// As an index of the segment that begins with `base` says.
    pub(crate) fn from_index_entry(entry: Option<OffsetEntry>, base: Offset) -> Self {
        entry.map_or(Self::START, |entry| Self {
            position: u64::from(entry.position),
            first_offset: None,
            last_offset: Some(base + Offset::from(entry.offset)),
        })
    }
}

/// What is known of the next batch before it is read.
struct ExpectedOffsets {
    /// Its first offset is this or a later one.
    min_offset: Offset,
    /// Whether it is this one, if nothing was removed.
    is_exact: bool,
    last_offset: Option<Offset>,
}

impl ExpectedOffsets {
    fn after(header: &Header) -> Self {
        Self { min_offset: header.next_offset(), is_exact: true, last_offset: None }
    }
}

/// A part of the file, in memory.
struct Chunk {
    bytes: Bytes,
    /// Where in the file it begins.
    position: u64,
    /// Whether its memory is somebody else's.
    is_borrowed: bool,
}

impl Chunk {
    /// The bytes from `position` on, if at least `len` of them are here.
    fn get(&self, position: u64, len: usize) -> Option<&[u8]> {
        let bytes = &self.bytes[self.index(position)..];
        (bytes.len() >= len).then_some(bytes)
    }

    fn index(&self, position: u64) -> usize {
        let len = self.bytes.len();
        usize::try_from(position - self.position).map_or(len, |index| index.min(len))
    }

    fn into_bytes(self, (from, to): (u64, u64)) -> Bytes {
        let selected = self.bytes.slice(self.index(from)..self.index(to));
        let is_small = self.is_borrowed && selected.len() < SHARE_MIN_BYTES;
        if is_small { Bytes::copy_from_slice(&selected) } else { selected }
    }
}

impl SegmentReader<'_> {
    /// The whole batches that the request wants, from `place` on, in pieces that follow each other in
    /// the file; `None` when it has none of them, and the next file may. The first wanted lies at `place`, or behind it.
    /// Where a batch is damaged, those before it are given; the next read begins at it, and fails.
    pub(crate) fn fetch(
        &self,
        start: BatchPosition,
        request: &ReadRequest,
    ) -> Result<Option<Vec<Bytes>>, ReadError> {
        let BatchPosition { position, first_offset, last_offset } = start;
        let mut chunks = Vec::new();
        let mut selected_bytes = 0;
        let mut cursor = position;
        let mut expected = ExpectedOffsets {
            min_offset: first_offset.unwrap_or(self.base),
            last_offset,
            is_exact: position == 0 || first_offset.is_some(),
        };
        let preferred_bytes = request.max_bytes.saturating_add(READ_AHEAD_BYTES);
        let mut chunk = self.load(cursor, HEADER_LEN, preferred_bytes.min(BUFFER_BYTES))?;
        // Where a batch was passed over that seemed to lie before what is wanted.
        let mut last_skipped = position;
        // What is wanted of the piece.
        let mut selected = cursor..cursor;
        while cursor < self.size {
            let remaining = request.max_bytes.saturating_sub(selected_bytes);
            if selected_bytes > 0 && remaining < HEADER_LEN {
                break;
            }
            if chunk.get(cursor, HEADER_LEN).is_none() {
                let loaded = self.load_more(cursor, HEADER_LEN, remaining, selected_bytes > 0);
                let Some(next) = loaded.transpose()? else { break };
                push_selected(&mut chunks, std::mem::replace(&mut chunk, next), &selected);
                selected = cursor..cursor;
            }
            let bytes = chunk.get(cursor, HEADER_LEN).expect("it was loaded above");
            let header = match self.parse_header(cursor, bytes, &expected) {
                Err(_) if selected_bytes > 0 => break,
                header => header?,
            };
            let next = cursor + header.size as u64;
            if let Some(next_bytes) = chunk.get(next, HEADER_LEN).filter(|_| next < self.size) {
                match self.check_order(cursor, &header, next_bytes) {
                    Err(_) if selected_bytes > 0 => break,
                    result => result?,
                }
            }
            let is_before = selected_bytes == 0 && header.last_offset() < request.from;
            if is_before && self.is_dense {
                // If it only seems to lie before, the next one does not continue it.
                expected = ExpectedOffsets::after(&header);
                last_skipped = cursor;
                cursor = next;
                selected = cursor..cursor;
                continue;
            }
            let is_first = selected_bytes == 0 && request.at_least_one;
            let exceeds_limit = header.size > remaining && !is_first;
            if !is_before && (header.base_offset >= request.limit || exceeds_limit) {
                break;
            }
            if chunk.get(cursor, header.size).is_none() {
                let loaded = self.load_more(cursor, header.size, remaining, selected_bytes > 0);
                let Some(next) = loaded.transpose()? else { break };
                push_selected(&mut chunks, std::mem::replace(&mut chunk, next), &selected);
                selected = cursor..cursor;
            }
            let bytes = chunk.get(cursor, header.size).expect("it was loaded above");
            let verified = Batch::parse(bytes).and_then(|batch| batch.verify());
            match verified.map_err(|error| self.corrupt(cursor, error)) {
                Err(_) if selected_bytes > 0 => break,
                verified => verified?,
            }
            if let Some(cache) = self.cache {
                cache.add(cursor, &header);
            }
            expected = ExpectedOffsets::after(&header);
            cursor = next;
            if is_before {
                selected = cursor..cursor;
            } else {
                selected_bytes += header.size;
                selected.end = cursor;
            }
        }
        if cursor >= self.size && selected_bytes == 0 {
            let is_complete = !self.is_dense || request.from >= self.end_offset;
            let problem = "the last batch ends before the segment does";
            return is_complete.then_some(None).ok_or_else(|| self.corrupt(last_skipped, problem));
        }
        push_selected(&mut chunks, chunk, &selected);
        Ok(Some(chunks))
    }

    /// Loads on from `at`: `needed` bytes, or as many as are `left` if that is more. `None` when that
    /// would take the disk and there is something to give already.
    fn load_more(
        &self,
        position: u64,
        needed: usize,
        remaining: usize,
        has_batches: bool,
    ) -> Option<Result<Chunk, ReadError>> {
        match self.load(position, needed, remaining.min(BUFFER_BYTES)) {
            Err(ReadError::WouldBlock) if has_batches => None,
            Ok(chunk) if chunk.bytes.len() < needed => {
                Some(Err(self.corrupt(position, "truncated batch")))
            }
            loaded => Some(loaded),
        }
    }

    /// Reads from `at` on: the bytes that are needed, if the segment does not end before, and more up to those `wished`
    /// for, or as many as are in memory.
    fn load(&self, position: u64, needed: usize, preferred: usize) -> Result<Chunk, ReadError> {
        let remaining = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        let needed = needed.min(remaining);
        let bytes = match self.backend {
            Backend::File(read_at) => {
                self.read_into_buffer(position, needed.max(preferred.min(remaining)), read_at)
            }
            Backend::Remote(read, _) => {
                let available = if needed > 0 { read(position, needed) } else { Ok(Bytes::new()) };
                let available = available.map_err(|error| self.read_error(error))?;
                if available.len() >= needed {
                    return Ok(Chunk { bytes: available, position, is_borrowed: true });
                }
                self.read_into_buffer(position, needed, |target, position| {
                    let available = read(position, target.len())?;
                    let len = available.len().min(target.len());
                    target[..len].copy_from_slice(&available[..len]);
                    Ok(len)
                })
            }
        };
        Ok(Chunk { bytes: bytes?, position, is_borrowed: false })
    }

    /// Reads `len` bytes from `at` on into one buffer.
    fn read_into_buffer(
        &self,
        position: u64,
        len: usize,
        read_at: impl Fn(&mut [u8], u64) -> io::Result<usize>,
    ) -> Result<Bytes, ReadError> {
        let mut buffer = self.buffers.acquire(len);
        let mut filled = 0;
        while filled < len {
            let target = &mut buffer.as_mut()[filled..len];
            match read_at(target, position + filled as u64)
                .map_err(|error| self.read_error(error))?
            {
                0 => return Err(ReadError::SegmentChanged(self.path.to_owned())),
                read => filled += read,
            }
        }
        Ok(buffer.into_bytes().slice(..len))
    }

    fn parse_header(
        &self,
        position: u64,
        bytes: &[u8],
        expected: &ExpectedOffsets,
    ) -> Result<Header, ReadError> {
        let header = Header::parse(bytes).map_err(|error| self.corrupt(position, error))?;
        let (found, size) = (header.base_offset, header.size);
        let last_matches =
            expected.last_offset.is_none_or(|last_offset| header.last_offset() == last_offset);
        let base_matches = !(self.is_dense && expected.is_exact) || found == expected.min_offset;
        let is_in_range = found >= expected.min_offset && header.next_offset() <= self.end_offset;
        if !(last_matches && base_matches && is_in_range)
            || position + size as u64 > self.max_batch_end(position)
        {
            let from = expected.min_offset;
            let problem = format!("offset {found} (expected {from} or later), {size} bytes");
            return Err(self.corrupt(position, problem));
        }
        let epoch = self.epochs.epoch_of(found);
        if let Some(LeaderEpoch(epoch)) = epoch.filter(|epoch| epoch.0 != header.leader_epoch) {
            let problem = format!("leader epoch {} (expected {epoch})", header.leader_epoch);
            return Err(self.corrupt(position, problem));
        }
        Ok(header)
    }

    /// Where the batch at `at` ends at the latest. A length is verified only when all of the batch is here: for one that
    /// has rotted, the rest of an object would be loaded, and room be made for it in memory.
    fn max_batch_end(&self, position: u64) -> u64 {
        let Backend::Remote(_, index) = self.backend else { return self.size };
        let next = index.get(index.partition_point(|entry| u64::from(entry.position) <= position));
        next.map_or(self.size, |entry| self.size.min(entry.position.into()))
    }

    /// The batch behind this one has later offsets: else one of both is not what was written.
    fn check_order(
        &self,
        position: u64,
        header: &Header,
        next_bytes: &[u8],
    ) -> Result<(), ReadError> {
        let next = Header::parse(next_bytes).map_or(Offset::MAX, |next| next.base_offset);
        if header.next_offset() <= next {
            return Ok(());
        }
        let problem = format!(
            "batch at offset {} overlaps the next batch at offset {next}",
            header.base_offset
        );
        Err(self.corrupt(position, problem))
    }

    fn read_error(&self, source: io::Error) -> ReadError {
        match source.kind() {
            io::ErrorKind::WouldBlock => ReadError::WouldBlock,
            io::ErrorKind::NotFound => ReadError::SegmentChanged(self.path.to_owned()),
            _ => ReadError::Io { path: self.path.to_owned(), source },
        }
    }

    fn corrupt(&self, position: u64, problem: impl std::fmt::Display) -> ReadError {
        if let Some(cache) = self.cache {
            cache.invalidate(&(0..u64::MAX));
        }
        ReadError::Corrupt { path: self.path.to_owned(), position, problem: problem.to_string() }
    }
}

fn push_selected(chunks: &mut Vec<Bytes>, chunk: Chunk, selected: &std::ops::Range<u64>) {
    if !selected.is_empty() {
        chunks.push(chunk.into_bytes((selected.start, selected.end)));
    }
}
