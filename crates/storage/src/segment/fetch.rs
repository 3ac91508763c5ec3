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
use world::buffers::Buffers;

use super::cache::ReadCache;
use crate::error::ReadError;
use crate::partition_log::ReadRequest;
use crate::segment::index::OffsetEntry;
use crate::tier::ReadBucket;

/// Bytes of a file that are read at once, at most.
pub(crate) const BUFFER_BYTES: usize = 1 << 20;

/// Read beyond what was asked for, since the index names a place somewhat before the wanted batch.
const SLACK: usize = 8 << 10;

/// A smaller part of what lies in memory is copied: whoever reads slowly must not hold much for it.
const SHARED_FROM: usize = 512 << 10;

/// Reads up to `buffer.len()` bytes at a position.
pub(crate) type ReadAt<'a> = dyn Fn(&mut [u8], u64) -> io::Result<usize> + 'a;

/// Where the bytes of a segment are.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    File(&'a ReadAt<'a>),
    /// An object, with its index.
    Bucket(&'a ReadBucket<'a>, &'a [OffsetEntry]),
}

/// A segment's file, and how to read it.
pub(crate) struct Source<'a> {
    pub(crate) origin: Origin<'a>,
    pub(crate) path: &'a Path,
    /// How many bytes of the file are batches.
    pub(crate) end: u64,
    /// The offset with which the file begins.
    pub(crate) base: Offset,
    /// The offset behind its last batch.
    pub(crate) end_offset: Offset,
    /// Whether no batch was removed from between others.
    pub(crate) is_dense: bool,
    /// Which leader wrote what.
    pub(crate) epochs: &'a Epochs,
    pub(crate) buffers: &'a Arc<Buffers>,
    /// Learns which batches were verified.
    pub(crate) cache: Option<&'a ReadCache>,
}

/// Where a batch begins in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub(crate) position: u64,
    /// Its first offset, if that is known. In a compacted log, this is a lower bound.
    pub(crate) first: Option<Offset>,
    /// Its last offset, if that is known.
    pub(crate) last: Option<Offset>,
}

impl Place {
    /// The file's first batch.
    pub(crate) const START: Self = Self { position: 0, first: None, last: None };

    /// As an index of the segment that begins with `base` says.
    pub(crate) fn of(entry: Option<OffsetEntry>, base: Offset) -> Self {
        entry.map_or(Self::START, |entry| Self {
            position: u64::from(entry.position),
            first: None,
            last: Some(base + Offset::from(entry.offset)),
        })
    }
}

/// What is known of the next batch before it is read.
struct Expected {
    /// Its first offset is this or a later one.
    from: Offset,
    /// Whether it is this one, if nothing was removed.
    is_exact: bool,
    last: Option<Offset>,
}

impl Expected {
    fn behind(header: &Header) -> Self {
        Self { from: header.next_offset(), is_exact: true, last: None }
    }
}

/// A part of the file, in memory.
struct Piece {
    bytes: Bytes,
    /// Where in the file it begins.
    from: u64,
    /// Whether its memory is somebody else's.
    is_lent: bool,
}

impl Piece {
    /// The bytes from `position` on, if at least `len` of them are here.
    fn get(&self, position: u64, len: usize) -> Option<&[u8]> {
        let bytes = &self.bytes[self.index(position)..];
        (bytes.len() >= len).then_some(bytes)
    }

    fn index(&self, position: u64) -> usize {
        let len = self.bytes.len();
        usize::try_from(position - self.from).map_or(len, |index| index.min(len))
    }

    fn share(self, (from, to): (u64, u64)) -> Bytes {
        let wanted = self.bytes.slice(self.index(from)..self.index(to));
        let is_small = self.is_lent && wanted.len() < SHARED_FROM;
        if is_small { Bytes::copy_from_slice(&wanted) } else { wanted }
    }
}

impl Source<'_> {
    /// The whole batches that the request wants, from `place` on, in pieces that follow each other in
    /// the file; `None` when it has none of them, and the next file may. The first wanted lies at `place`, or behind it.
    /// Where a batch is damaged, those before it are given; the next read begins at it, and fails.
    pub(crate) fn fetch(
        &self,
        place: Place,
        request: &ReadRequest,
    ) -> Result<Option<Vec<Bytes>>, ReadError> {
        let Place { position, first, last } = place;
        let mut pieces = Vec::new();
        let mut taken = 0;
        let mut at = position;
        let mut expected = Expected {
            from: first.unwrap_or(self.base),
            last,
            is_exact: position == 0 || first.is_some(),
        };
        let wish = request.max_bytes.saturating_add(SLACK);
        let mut piece = self.load(at, HEADER_LEN, wish.min(BUFFER_BYTES))?;
        // Where a batch was passed over that seemed to lie before what is wanted.
        let mut passed = position;
        // What is wanted of the piece.
        let mut wanted = at..at;
        while at < self.end {
            let left = request.max_bytes.saturating_sub(taken);
            if taken > 0 && left < HEADER_LEN {
                break;
            }
            if piece.get(at, HEADER_LEN).is_none() {
                let more = self.more(at, HEADER_LEN, left, taken > 0);
                let Some(next) = more.transpose()? else { break };
                keep(&mut pieces, std::mem::replace(&mut piece, next), &wanted);
                wanted = at..at;
            }
            let bytes = piece.get(at, HEADER_LEN).expect("it was loaded above");
            let header = match self.header(at, bytes, &expected) {
                Err(_) if taken > 0 => break,
                header => header?,
            };
            let next = at + header.size as u64;
            if let Some(behind) = piece.get(next, HEADER_LEN).filter(|_| next < self.end) {
                match self.check_order(at, &header, behind) {
                    Err(_) if taken > 0 => break,
                    checked => checked?,
                }
            }
            let is_before = taken == 0 && header.last_offset() < request.from;
            if is_before && self.is_dense {
                // If it only seems to lie before, the next one does not continue it.
                expected = Expected::behind(&header);
                passed = at;
                at = next;
                wanted = at..at;
                continue;
            }
            let is_first = taken == 0 && request.at_least_one;
            let too_much = header.size > left && !is_first;
            if !is_before && (header.base_offset >= request.limit || too_much) {
                break;
            }
            if piece.get(at, header.size).is_none() {
                let more = self.more(at, header.size, left, taken > 0);
                let Some(next) = more.transpose()? else { break };
                keep(&mut pieces, std::mem::replace(&mut piece, next), &wanted);
                wanted = at..at;
            }
            let bytes = piece.get(at, header.size).expect("it was loaded above");
            let verified = Batch::parse(bytes).and_then(|batch| batch.verify());
            match verified.map_err(|error| self.corrupt(at, error)) {
                Err(_) if taken > 0 => break,
                verified => verified?,
            }
            if let Some(cache) = self.cache {
                cache.add(at, &header);
            }
            expected = Expected::behind(&header);
            at = next;
            if is_before {
                wanted = at..at;
            } else {
                taken += header.size;
                wanted.end = at;
            }
        }
        if at >= self.end && taken == 0 {
            let is_whole = !self.is_dense || request.from >= self.end_offset;
            let problem = "the last batch ends before the segment does";
            return is_whole.then_some(None).ok_or_else(|| self.corrupt(passed, problem));
        }
        keep(&mut pieces, piece, &wanted);
        Ok(Some(pieces))
    }

    /// Loads on from `at`: `needed` bytes, or as many as are `left` if that is more. `None` when that
    /// would take the disk and there is something to give already.
    fn more(
        &self,
        at: u64,
        needed: usize,
        left: usize,
        has_some: bool,
    ) -> Option<Result<Piece, ReadError>> {
        match self.load(at, needed, left.min(BUFFER_BYTES)) {
            Err(ReadError::WouldBlock) if has_some => None,
            Ok(piece) if piece.bytes.len() < needed => {
                Some(Err(self.corrupt(at, "truncated batch")))
            }
            loaded => Some(loaded),
        }
    }

    /// Reads from `at` on: the bytes that are needed, if the segment does not end before, and more up to those `wished`
    /// for, or as many as are in memory.
    fn load(&self, at: u64, needed: usize, wished: usize) -> Result<Piece, ReadError> {
        let left = usize::try_from(self.end.saturating_sub(at)).unwrap_or(usize::MAX);
        let needed = needed.min(left);
        let bytes = match self.origin {
            Origin::File(read_at) => self.gather(at, needed.max(wished.min(left)), read_at),
            Origin::Bucket(read, _) => {
                let here = if needed > 0 { read(at, needed) } else { Ok(Bytes::new()) };
                let here = here.map_err(|error| self.failed(error))?;
                if here.len() >= needed {
                    return Ok(Piece { bytes: here, from: at, is_lent: true });
                }
                self.gather(at, needed, |into, at| {
                    let here = read(at, into.len())?;
                    let len = here.len().min(into.len());
                    into[..len].copy_from_slice(&here[..len]);
                    Ok(len)
                })
            }
        };
        Ok(Piece { bytes: bytes?, from: at, is_lent: false })
    }

    /// Reads `len` bytes from `at` on into one buffer.
    fn gather(
        &self,
        at: u64,
        len: usize,
        read_at: impl Fn(&mut [u8], u64) -> io::Result<usize>,
    ) -> Result<Bytes, ReadError> {
        let mut buffer = self.buffers.take(len);
        let mut have = 0;
        while have < len {
            let into = &mut buffer.as_mut()[have..len];
            match read_at(into, at + have as u64).map_err(|error| self.failed(error))? {
                0 => return Err(ReadError::Gone(self.path.to_owned())),
                read => have += read,
            }
        }
        Ok(buffer.share().slice(..len))
    }

    fn header(&self, at: u64, bytes: &[u8], expected: &Expected) -> Result<Header, ReadError> {
        let header = Header::parse(bytes).map_err(|error| self.corrupt(at, error))?;
        let (found, size) = (header.base_offset, header.size);
        let is_last = expected.last.is_none_or(|last| header.last_offset() == last);
        let is_next = !(self.is_dense && expected.is_exact) || found == expected.from;
        let is_within = found >= expected.from && header.next_offset() <= self.end_offset;
        if !(is_last && is_next && is_within) || at + size as u64 > self.end_of_batch(at) {
            let from = expected.from;
            let problem = format!("offset {found} (expected {from} or later), {size} bytes");
            return Err(self.corrupt(at, problem));
        }
        let epoch = self.epochs.epoch_of(found);
        if let Some(LeaderEpoch(epoch)) = epoch.filter(|epoch| epoch.0 != header.leader_epoch) {
            let problem = format!("leader epoch {} (expected {epoch})", header.leader_epoch);
            return Err(self.corrupt(at, problem));
        }
        Ok(header)
    }

    /// Where the batch at `at` ends at the latest. A length is verified only when all of the batch is here: for one that
    /// has rotted, the rest of an object would be loaded, and room be made for it in memory.
    fn end_of_batch(&self, at: u64) -> u64 {
        let Origin::Bucket(_, index) = self.origin else { return self.end };
        let next = index.get(index.partition_point(|entry| u64::from(entry.position) <= at));
        next.map_or(self.end, |entry| self.end.min(entry.position.into()))
    }

    /// The batch behind this one has later offsets: else one of both is not what was written.
    fn check_order(&self, at: u64, header: &Header, behind: &[u8]) -> Result<(), ReadError> {
        let next = Header::parse(behind).map_or(Offset::MAX, |next| next.base_offset);
        if header.next_offset() <= next {
            return Ok(());
        }
        let problem = format!(
            "batch at offset {} overlaps the next batch at offset {next}",
            header.base_offset
        );
        Err(self.corrupt(at, problem))
    }

    fn failed(&self, source: io::Error) -> ReadError {
        match source.kind() {
            io::ErrorKind::WouldBlock => ReadError::WouldBlock,
            io::ErrorKind::NotFound => ReadError::Gone(self.path.to_owned()),
            _ => ReadError::Io { path: self.path.to_owned(), source },
        }
    }

    fn corrupt(&self, position: u64, problem: impl std::fmt::Display) -> ReadError {
        if let Some(cache) = self.cache {
            cache.forget(&(0..u64::MAX));
        }
        ReadError::Corrupt { path: self.path.to_owned(), position, problem: problem.to_string() }
    }
}

fn keep(pieces: &mut Vec<Bytes>, piece: Piece, wanted: &std::ops::Range<u64>) {
    if !wanted.is_empty() {
        pieces.push(piece.share((wanted.start, wanted.end)));
    }
}
