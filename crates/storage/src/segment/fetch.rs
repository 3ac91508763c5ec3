//! Reads and verifies the batches for a fetch, from a local or remote segment.
//!
//! A batch's checksum covers neither its base offset nor its leader epoch. These are checked
//! against the neighbouring batches, the index and the known leader epochs instead.
//!
//! A file is read in chunks of at most one buffer, each starting at a batch boundary. A chunk is
//! then still in the CPU cache when its checksums are verified, and its buffer is reused after it
//! is sent. Remote data is already in memory, and is sent from there.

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

/// The maximum size of one file read, unless a single batch is larger.
pub(crate) const BUFFER_BYTES: usize = 1 << 20;

/// Extra bytes to read, because the index points somewhat before the requested batch.
const READ_AHEAD_BYTES: usize = 8 << 10;

/// The least size of a further read before the requested batch. A position from the read cache can
/// be twice as far from it.
const SKIP_BYTES: usize = 64 << 10;

/// Smaller slices of borrowed memory are copied, so that a slow consumer does not pin a large
/// buffer.
const SHARE_MIN_BYTES: usize = 512 << 10;

/// Reads up to `buffer.len()` bytes at a position.
pub(crate) type ReadAt<'a> = dyn Fn(&mut [u8], u64) -> io::Result<usize> + 'a;

/// The storage that holds a segment's bytes.
#[derive(Clone, Copy)]
pub(crate) enum Backend<'a> {
    File(&'a ReadAt<'a>),
    /// A remote object, and its offset index.
    Remote(&'a ReadRemote<'a>, &'a [OffsetEntry]),
}

/// Reads and verifies the batches of one segment.
pub(crate) struct SegmentReader<'a> {
    pub(crate) backend: Backend<'a>,
    pub(crate) path: &'a Path,
    /// The total size of the batches in the file.
    pub(crate) size: u64,
    /// The segment's base offset.
    pub(crate) base: Offset,
    /// The offset after the segment's last batch.
    pub(crate) end_offset: Offset,
    /// Whether the batches have no offset gaps between them.
    pub(crate) is_dense: bool,
    /// The leader epochs to check the batches against.
    pub(crate) epochs: &'a Epochs,
    pub(crate) buffers: &'a Arc<BufferPool>,
    /// The cache in which to record verified batches.
    pub(crate) cache: Option<&'a ReadCache>,
}

/// The position of a batch in a segment's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchPosition {
    pub(crate) position: u64,
    /// The batch's first offset, if known. In a compacted log, this is a lower bound.
    pub(crate) first_offset: Option<Offset>,
    /// The batch's last offset, if known.
    pub(crate) last_offset: Option<Offset>,
}

impl BatchPosition {
    /// The position of the first batch.
    pub(crate) const START: Self = Self { position: 0, first_offset: None, last_offset: None };

    /// Converts an index entry of the segment with the base offset `base`. `None` means the first
    /// batch.
    pub(crate) fn from_index_entry(entry: Option<OffsetEntry>, base: Offset) -> Self {
        entry.map_or(Self::START, |entry| Self {
            position: u64::from(entry.position),
            first_offset: None,
            last_offset: Some(base + Offset::from(entry.offset)),
        })
    }
}

/// The constraints on the next batch's offsets.
struct ExpectedOffsets {
    /// The lower bound of the batch's base offset.
    min_offset: Offset,
    /// Whether the base offset must equal `min_offset`, in a segment without gaps.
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
    /// The file position of the first byte.
    position: u64,
    /// Whether the bytes belong to the cache of remote data.
    is_borrowed: bool,
}

impl Chunk {
    /// Returns the bytes from `position` on, if the chunk has at least `len` of them.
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
        let is_mostly_unused = !self.is_borrowed && selected.len() < self.bytes.len() / 2;
        if is_small || is_mostly_unused { Bytes::copy_from_slice(&selected) } else { selected }
    }
}

impl SegmentReader<'_> {
    /// Returns the complete batches that match `request`, as consecutive chunks of the file. The
    /// first matching batch must be at or after `start`. Returns `None` if this segment has no such
    /// batch, in which case the next segment may.
    ///
    /// If a batch is corrupt, the batches before it are returned. The next read starts at the
    /// corrupt batch and fails.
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
        // The position of the last batch that was skipped because its offsets seemed to precede the
        // request.
        let mut last_skipped = position;
        // The file range to return from the current chunk.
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
            let bytes = chunk.get(cursor, HEADER_LEN).expect("the header was loaded above");
            let header = match self.parse_header(cursor, bytes, &expected, request.from) {
                Err(_) if selected_bytes > 0 => break,
                header => header?,
            };
            let next = cursor + header.size as u64;
            if next < self.size
                && let Some(next_bytes) = chunk.get(next, HEADER_LEN)
            {
                match self.check_order(cursor, &header, next_bytes) {
                    Err(_) if selected_bytes > 0 => break,
                    result => result?,
                }
            }
            let is_before = selected_bytes == 0 && header.last_offset() < request.from;
            if is_before && self.is_dense {
                // Skip the batch unverified. If its offsets are corrupt, the next batch fails the
                // continuity check.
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
            let bytes = chunk.get(cursor, header.size).expect("the batch was loaded above");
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

    /// Loads `needed` bytes at `position`, or up to `remaining` if that is more. Returns `None` if
    /// that would block and there are already batches to return.
    fn load_more(
        &self,
        position: u64,
        needed: usize,
        remaining: usize,
        has_batches: bool,
    ) -> Option<Result<Chunk, ReadError>> {
        let preferred = if has_batches { remaining } else { remaining.max(SKIP_BYTES) };
        match self.load(position, needed, preferred.min(BUFFER_BYTES)) {
            Err(ReadError::WouldBlock) if has_batches => None,
            Ok(chunk) if chunk.bytes.len() < needed => {
                Some(Err(self.corrupt(position, "truncated batch")))
            }
            loaded => Some(loaded),
        }
    }

    /// Loads at least `needed` bytes at `position`, unless the segment ends first. From a file, it
    /// reads up to `preferred` bytes; from a remote object, as many as are in memory.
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

    /// Reads `len` bytes at `position` into one buffer.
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
        fetch_offset: Offset,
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
        // A skipped batch may be below the log start, where older manifests have the wrong epoch.
        if header.last_offset() >= fetch_offset
            && let Some(LeaderEpoch(epoch)) = self.epochs.epoch_of(found)
            && epoch != header.leader_epoch
        {
            let problem = format!("leader epoch {} (expected {epoch})", header.leader_epoch);
            return Err(self.corrupt(position, problem));
        }
        Ok(header)
    }

    /// Returns an upper bound for the end of the batch at `position`. The length field can be
    /// verified only once the whole batch is loaded, so a corrupt length could otherwise cause the
    /// rest of a remote object to be downloaded into memory.
    fn max_batch_end(&self, position: u64) -> u64 {
        let Backend::Remote(_, index) = self.backend else { return self.size };
        let next = index.get(index.partition_point(|entry| u64::from(entry.position) <= position));
        next.map_or(self.size, |entry| self.size.min(entry.position.into()))
    }

    /// Checks that the next batch starts after this one ends. Otherwise, one of the two is corrupt.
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

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use wire::record::{BatchBuilder, Codec, NewRecord};

    use super::*;

    #[test]
    fn few_records_do_not_keep_a_large_buffer() {
        let buffer = Bytes::from(vec![7; BUFFER_BYTES]);
        let chunk = Chunk { bytes: buffer.clone(), position: 0, is_borrowed: false };
        let records = chunk.into_bytes((0, 1000));
        assert!(buffer.is_unique());
        assert_eq!(records, buffer[..1000]);
    }

    #[test]
    fn a_small_fetch_reaches_its_batch_in_a_few_reads() {
        let mut file = Vec::new();
        for offset in 0..1000_i64 {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(&NewRecord::new("key", "value", 1));
            let mut batch = builder.finish();
            batch[..8].copy_from_slice(&offset.to_be_bytes());
            file.extend_from_slice(&batch);
        }
        let reads = Cell::new(0);
        let read_at = |buffer: &mut [u8], position: u64| {
            reads.set(reads.get() + 1);
            buffer.copy_from_slice(&file[position as usize..][..buffer.len()]);
            Ok(buffer.len())
        };
        for is_dense in [true, false] {
            let reader = SegmentReader {
                backend: Backend::File(&read_at),
                path: Path::new("0.log"),
                size: file.len() as u64,
                base: 0,
                end_offset: 1000,
                is_dense,
                epochs: &Epochs::default(),
                buffers: &BufferPool::new(BUFFER_BYTES, 1),
                cache: None,
            };
            let request =
                ReadRequest { from: 999, limit: 1000, max_bytes: 100, at_least_one: true };
            let chunks = reader.fetch(BatchPosition::START, &request).unwrap().unwrap();
            assert_eq!(chunks.concat(), file[file.len() / 1000 * 999..]);
            assert_eq!(reads.take(), 3);
        }
    }
}
