//! The journal's file format, version 1. All numbers are big-endian.
//!
//! ```text
//! │ header │ its copy │ chunk 0 │ chunk 1 │ chunk 2 │ …
//! ```
//!
//! The entries form one stream of bytes, in which an [`Lsn`] is a position. The header lists the chunks that hold the
//! stream, in order, so that any chunk can be reused and the file can grow at any time.

use std::ops::Range;

use bytes::{Buf, BufMut};
use engine::{Offset, TopicId, TopicPartition};
use wire::record::batch::crc32c;
use world::disk::BLOCK_BYTES;

use crate::segment::name;

/// A log sequence number: the position of an entry in the stream.
pub type Lsn = u64;

pub(super) const BLOCK: u64 = BLOCK_BYTES as u64;
/// The space of both headers.
pub(super) const HEADERS_BYTES: usize = 2 * BLOCK_BYTES;
pub(super) const CHUNKS_MAX: u64 = 256;
pub(super) const ENTRY_HEADER_BYTES: usize = 29;
pub(super) const END_MARKER_BYTES: usize = 4;
/// The largest append that the journal takes.
pub const APPEND_BYTES_MAX: usize = 256 << 10;

const MAGIC: &[u8; 16] = b"klamm-journal 1\n";
/// A header fits into one sector, so a power loss leaves either its old or its new version.
const SECTOR_BYTES: usize = 512;

/// The state of the whole journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// A random number, so that no record can imitate an entry.
    pub salt: u64,
    /// Counts the versions of the header.
    pub version: u64,
    /// Counts the times that the journal was opened.
    pub generation: u32,
    /// No entry below this one is needed.
    pub start: Lsn,
    /// All entries below this one were on disk before the header was written.
    pub synced: Lsn,
    pub chunk_bytes: u64,
    /// The chunk that holds `start`, and those that follow it.
    pub chunks: Vec<u8>,
}

impl Header {
    /// Encodes both copies.
    pub(super) fn encode(&self) -> Vec<u8> {
        assert!(
            self.start <= self.synced && self.synced <= self.limit(),
            "the synced entries are in the chunks"
        );
        let mut block = MAGIC.to_vec();
        for number in [self.salt, self.version, self.start, self.synced, self.chunk_bytes] {
            block.put_u64(number);
        }
        block.put_u32(self.generation);
        block.put_u16(u16::try_from(self.chunks.len()).expect("a chunk's number is a byte"));
        block.put_slice(&self.chunks);
        block.resize(SECTOR_BYTES - 4, 0);
        block.put_u32(crc32c(&block));
        block.resize(BLOCK_BYTES, 0);
        block.repeat(2)
    }

    /// Returns the newer of the copies that are intact.
    pub(super) fn decode(blocks: &[u8]) -> Option<Self> {
        blocks.chunks(BLOCK_BYTES).filter_map(Self::decode_copy).max_by_key(|header| header.version)
    }

    fn decode_copy(block: &[u8]) -> Option<Self> {
        let (body, crc) = block.get(..SECTOR_BYTES)?.split_last_chunk()?;
        if crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let mut fields = body.strip_prefix(MAGIC)?;
        let [salt, version, start, synced, chunk_bytes] = [(); 5].map(|()| fields.get_u64());
        let generation = fields.get_u32();
        let count = usize::from(fields.get_u16());
        let chunks = fields.get(..count)?.to_vec();
        let header = Self { salt, version, generation, start, synced, chunk_bytes, chunks };
        let is_valid = (BLOCK..1 << 24).contains(&chunk_bytes)
            && start < 1 << 62
            && (start..=header.limit()).contains(&synced);
        is_valid.then_some(header)
    }

    pub(super) fn size(&self) -> u64 {
        self.chunks.len() as u64 * self.chunk_bytes
    }

    /// Returns the end of the last chunk.
    pub(super) fn limit(&self) -> Lsn {
        self.start - self.start % self.chunk_bytes + self.size()
    }

    /// Returns the positions in the file from `lsn` to the end of its chunk.
    pub(super) fn locate(&self, lsn: Lsn) -> Range<u64> {
        assert!((self.start..self.limit()).contains(&lsn), "an entry is in the chunks");
        let chunk_start = HEADERS_BYTES as u64
            + u64::from(self.chunks[self.chunks_before(lsn)]) * self.chunk_bytes;
        chunk_start + lsn % self.chunk_bytes..chunk_start + self.chunk_bytes
    }

    /// Moves the chunks that end at or below `start` to the end of the list.
    pub(super) fn advance_start(&mut self, start: Lsn) {
        assert!(start >= self.start, "the start does not go back");
        let count = self.chunks_before(start);
        self.chunks.rotate_left(count);
        self.start = start;
    }

    fn chunks_before(&self, lsn: Lsn) -> usize {
        in_memory(lsn / self.chunk_bytes - self.start / self.chunk_bytes)
    }

    /// Returns the bytes that follow the last entry, until the next one overwrites them.
    pub(super) fn end_marker(&self, lsn: Lsn) -> [u8; END_MARKER_BYTES] {
        (self.stamp(lsn)[0] ^ 0xffff_fffe).to_be_bytes()
    }

    /// Returns the tag of the entry at `lsn`, and the mask of its checksum. They differ in each use of a chunk.
    fn stamp(&self, lsn: Lsn) -> [u32; 2] {
        let product = u128::from(lsn ^ self.salt) * 0x9e37_79b9_7f4a_7c15;
        let [a, b, c, d] = [0, 32, 64, 96]
            .map(|shift| u32::try_from((product >> shift) & 0xffff_ffff).expect("32 bits"));
        // Set one bit, so that zeroed bytes never look like a tag.
        [(b ^ c) | 1, a ^ d]
    }
}

/// What an entry says about its run: a series of appends to one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The run begins. The payload is a [`SegmentId`]. Up to two later entries repeat it.
    Begin = 1,
    /// The payload was appended at a position.
    Append = 2,
    /// The run's bytes from a position on were removed.
    Truncate = 3,
    /// The run must not be replayed: its segment is on disk, or is being deleted.
    End = 4,
}

/// The part of an entry that precedes its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub kind: Kind,
    /// The LSN of the run's first entry.
    pub run: Lsn,
    /// A position in the segment.
    pub position: u64,
    /// All entries below this one were on disk before the entry was written.
    pub synced: Lsn,
    pub payload_bytes: usize,
    pub payload_crc: u32,
}

impl Entry {
    pub(super) fn encode(&self, header: &Header, lsn: Lsn) -> [u8; ENTRY_HEADER_BYTES] {
        let [tag, mask] = header.stamp(lsn);
        let mut bytes = [0; ENTRY_HEADER_BYTES];
        let (body, crc) = bytes.split_at_mut(ENTRY_HEADER_BYTES - 4);
        let mut fields = &mut body[..];
        fields.put_u32(tag);
        fields.put_u32(header.generation);
        fields.put_u8(self.kind as u8);
        for number in [lsn - self.run, self.position, lsn - self.synced, self.payload_bytes as u64]
        {
            fields.put_u32(
                u32::try_from(number).expect("a segment and the journal are smaller than 4 GiB"),
            );
        }
        crc.copy_from_slice(&(crc32c(body) ^ self.payload_crc ^ mask).to_be_bytes());
        bytes
    }

    /// Returns the entry at the start of `bytes`, if it is complete and was written at `lsn`.
    pub(super) fn decode(bytes: &[u8], header: &Header, lsn: Lsn) -> Option<Self> {
        let (mut fields, rest) = bytes.split_at_checked(ENTRY_HEADER_BYTES)?;
        let [tag, mask] = header.stamp(lsn);
        if fields.get_u32() != tag {
            return None;
        }
        // An earlier process may have left entries behind one that was torn.
        if fields.get_u32() != header.generation && lsn >= header.synced {
            return None;
        }
        let number = fields.get_u8();
        let kind = [Kind::Begin, Kind::Append, Kind::Truncate, Kind::End]
            .into_iter()
            .find(|it| *it as u8 == number)?;
        let run = lsn.checked_sub(fields.get_u32().into())?;
        let position = fields.get_u32().into();
        let synced = lsn.checked_sub(fields.get_u32().into())?;
        let payload_bytes = fields.get_u32() as usize;
        let payload_crc = crc32c(rest.get(..payload_bytes)?);
        let is_intact =
            fields.get_u32() == crc32c(&bytes[..ENTRY_HEADER_BYTES - 4]) ^ payload_crc ^ mask;
        is_intact.then_some(Self { kind, run, position, synced, payload_bytes, payload_crc })
    }

    pub(super) fn size(&self) -> u64 {
        (ENTRY_HEADER_BYTES + self.payload_bytes) as u64
    }
}

/// What a replay needs to find a segment, or to create it and its directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentId {
    pub topic_id: TopicId,
    pub partition: TopicPartition,
    pub base: Offset,
    /// The part of the file that is on disk. It is stored as the position of the entry.
    pub synced_bytes: u64,
}

impl SegmentId {
    pub(super) fn encode(&self) -> Vec<u8> {
        [&self.topic_id.0[..], &self.base.to_be_bytes(), self.partition.to_string().as_bytes()]
            .concat()
    }

    pub(super) fn decode(bytes: &[u8], synced_bytes: u64) -> Option<Self> {
        let (topic_id, rest) = bytes.split_first_chunk()?;
        let (base, dir) = rest.split_first_chunk()?;
        let partition = name::parse_dir(str::from_utf8(dir).ok()?)?;
        Some(Self {
            topic_id: wire::Uuid(*topic_id),
            partition,
            base: Offset::from_be_bytes(*base),
            synced_bytes,
        })
    }
}

pub(super) fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a segment and the journal are smaller than 4 GiB")
}
