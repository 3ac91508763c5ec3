//! The binary encoding of manifests and chunks.
//!
//! ```text
//! crc u32, CRC-32C of the rest │ version i16 = 1 │ fields, big-endian; lists have a u32 length prefix
//! ```
//!
//! The checksum comes first in every version, so that corruption is not mistaken for a newer
//! format.
//!
//! Every reference to an object includes its checksum, so an intact object is rejected if it is not
//! the referenced one. Lengths are checked against the remaining bytes before anything is
//! allocated.

use wire::record::batch::crc32c;

use super::manifest::{Chunk, Manifest, PendingDeletion, RemoteSegment};
use super::{ManifestPointer, ObjectId, ObjectKind, ObjectName};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{EpochStart, Epochs};

const VERSION: i16 = 1;
const CRC_LEN: usize = 4;

/// The maximum number of offsets, and of bytes, in a segment. Positions within it have 31 bits.
const MAX_SEGMENT_SIZE: u64 = 1 << 31;
/// How much larger than its batches a segment's indexes may be. They include producer state, which
/// does not depend on the segment's size.
const MAX_INDEX_OVERHEAD: u64 = 16 << 20;

const SEGMENT_ENTRY_LEN: usize = 60;
const CHUNK_ENTRY_LEN: usize = 64;
const EPOCH_LEN: usize = 12;
const PENDING_DELETION_LEN: usize = 37;

const SEGMENT: u8 = 0;
const CHUNK: u8 = 1;
const MANIFEST: u8 = 2;

/// The reason a manifest or chunk cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeTierError {
    /// A newer build wrote the object.
    #[error(
        "unsupported object version {0}, expected 1; hint: it was written by a newer version of \
         klamm; upgrade this node"
    )]
    Version(i16),
    /// The object is corrupt, or is not the referenced one.
    #[error("the object does not match its checksum")]
    Checksum,
    /// The input ends inside a field.
    #[error("the object is truncated in field {field}")]
    Truncated {
        /// The field's name.
        field: &'static str,
    },
    /// There are bytes after the last field.
    #[error("{0} unexpected bytes at the end of the object")]
    TrailingBytes(usize),
    /// A field has an invalid value.
    #[error("invalid value in field {field}")]
    Invalid {
        /// The field's name.
        field: &'static str,
    },
}

impl Manifest {
    /// Returns the encoded manifest, and its checksum for the pointer.
    pub fn encode(&self) -> (Vec<u8>, u32) {
        let mut w = Writer::new();
        w.i64(self.cleaned_offset);
        w.list(self.epochs.starts(), |w, it| {
            w.i32(it.epoch.0);
            w.i64(it.start);
        });
        w.list(&self.front, Writer::segment);
        w.list(&self.chunks, Writer::chunk);
        w.list(&self.recent, Writer::segment);
        w.list(&self.pending_deletions, |w, it| {
            w.name(&it.name);
            w.i64(it.since_ms);
        });
        w.finish()
    }

    /// Decodes a manifest that no pointer references, using the checksum in the object itself.
    ///
    /// # Errors
    /// If the object is corrupt.
    pub fn decode(object: &[u8]) -> Result<Self, DecodeTierError> {
        let crc = object.first_chunk().ok_or(DecodeTierError::Truncated { field: "crc" })?;
        decode_manifest(object, u32::from_be_bytes(*crc))
    }
}

impl ManifestPointer {
    /// Decodes the manifest that this pointer references.
    ///
    /// # Errors
    /// If the object is corrupt, or is not the referenced one.
    pub fn decode_manifest(&self, object: &[u8]) -> Result<Manifest, DecodeTierError> {
        decode_manifest(object, self.crc)
    }
}

fn decode_manifest(object: &[u8], crc: u32) -> Result<Manifest, DecodeTierError> {
    let mut r = Reader::open(object, crc)?;
    let manifest = Manifest {
        cleaned_offset: r.offset()?,
        epochs: r.epochs()?,
        front: r.list(SEGMENT_ENTRY_LEN, "front", Reader::segment)?,
        chunks: r.list(CHUNK_ENTRY_LEN, "chunks", Reader::chunk)?,
        recent: r.list(SEGMENT_ENTRY_LEN, "recent", Reader::segment)?,
        pending_deletions: r.list(PENDING_DELETION_LEN, "pending deletions", |r| {
            Ok(PendingDeletion { name: r.name()?, since_ms: r.i64("since")? })
        })?,
    };
    let ranges_of =
        |segments: &[RemoteSegment]| segments.iter().map(|it| (it.base, it.end)).collect();
    let mut ranges: Vec<(Offset, Offset)> = ranges_of(&manifest.front);
    ranges.extend(manifest.chunks.iter().map(|it| (it.base, it.end)));
    ranges.append(&mut ranges_of(&manifest.recent));
    r.finish(&ranges)?;
    Ok(manifest)
}

/// Returns an encoded chunk and its checksum.
pub(super) fn encode_chunk(segments: &[RemoteSegment]) -> (Vec<u8>, u32) {
    let mut w = Writer::new();
    w.list(segments, Writer::segment);
    w.finish()
}

/// Decodes a chunk.
pub(super) fn decode_chunk(object: &[u8], crc: u32) -> Result<Vec<RemoteSegment>, DecodeTierError> {
    let mut r = Reader::open(object, crc)?;
    let segments = r.list(SEGMENT_ENTRY_LEN, "segments", Reader::segment)?;
    let ranges: Vec<(Offset, Offset)> = segments.iter().map(|it| (it.base, it.end)).collect();
    r.finish(&ranges)?;
    Ok(segments)
}

struct Writer {
    out: Vec<u8>,
}

impl Writer {
    fn new() -> Self {
        let mut out = vec![0; CRC_LEN];
        out.extend(VERSION.to_be_bytes());
        Self { out }
    }

    fn finish(mut self) -> (Vec<u8>, u32) {
        let crc = crc32c(&self.out[CRC_LEN..]);
        self.out[..CRC_LEN].copy_from_slice(&crc.to_be_bytes());
        (self.out, crc)
    }

    fn u32(&mut self, number: u32) {
        self.out.extend(number.to_be_bytes());
    }

    fn i32(&mut self, number: i32) {
        self.out.extend(number.to_be_bytes());
    }

    fn i64(&mut self, number: i64) {
        self.out.extend(number.to_be_bytes());
    }

    fn u64(&mut self, number: u64) {
        self.out.extend(number.to_be_bytes());
    }

    fn list<T>(&mut self, items: &[T], write_item: impl Fn(&mut Self, &T)) {
        self.u32(u32::try_from(items.len()).expect("lists have fewer than 2^32 items"));
        for item in items {
            write_item(self, item);
        }
    }

    fn object_key(&mut self, base: Offset, epoch: LeaderEpoch, ObjectId(id): ObjectId) {
        self.i64(base);
        self.i32(epoch.0);
        self.out.extend(id.to_be_bytes());
    }

    fn segment(&mut self, it: &RemoteSegment) {
        self.object_key(it.base, it.epoch, it.id);
        self.i64(it.end);
        self.i64(it.newest_ms);
        self.u64(it.log_bytes);
        self.u32(it.index_bytes);
        self.u32(it.crc);
    }

    fn chunk(&mut self, it: &Chunk) {
        self.object_key(it.base, it.epoch, it.id);
        self.i64(it.end);
        self.i64(it.first_ms);
        self.i64(it.newest_ms);
        self.u64(it.log_bytes);
        self.u32(it.crc);
    }

    fn name(&mut self, it: &ObjectName) {
        self.object_key(it.base, it.epoch, it.id);
        self.out.push(match it.kind {
            ObjectKind::Segment => SEGMENT,
            ObjectKind::Chunk => CHUNK,
            ObjectKind::Manifest => MANIFEST,
        });
    }
}

type Field = &'static str;

struct Reader<'a> {
    remaining: &'a [u8],
}

impl<'a> Reader<'a> {
    fn open(object: &'a [u8], crc: u32) -> Result<Self, DecodeTierError> {
        let mut reader = Self { remaining: object };
        let stored_crc = reader.u32("crc")?;
        if stored_crc != crc || crc32c(reader.remaining) != crc {
            return Err(DecodeTierError::Checksum);
        }
        match reader.array("version").map(i16::from_be_bytes)? {
            VERSION => Ok(reader),
            version => Err(DecodeTierError::Version(version)),
        }
    }

    /// Checks that all input was consumed, and that the offset ranges ascend without overlap.
    fn finish(self, ranges: &[(Offset, Offset)]) -> Result<(), DecodeTierError> {
        let is_ascending = ranges.is_sorted_by(|previous, next| previous.1 <= next.0);
        match self.remaining.len() {
            0 if is_ascending => Ok(()),
            0 => Err(DecodeTierError::Invalid { field: "offsets" }),
            rest => Err(DecodeTierError::TrailingBytes(rest)),
        }
    }

    fn array<const N: usize>(&mut self, field: Field) -> Result<[u8; N], DecodeTierError> {
        let (taken, rest) =
            self.remaining.split_first_chunk().ok_or(DecodeTierError::Truncated { field })?;
        self.remaining = rest;
        Ok(*taken)
    }

    fn u32(&mut self, field: Field) -> Result<u32, DecodeTierError> {
        self.array(field).map(u32::from_be_bytes)
    }

    fn i64(&mut self, field: Field) -> Result<i64, DecodeTierError> {
        self.array(field).map(i64::from_be_bytes)
    }

    fn u64(&mut self, field: Field) -> Result<u64, DecodeTierError> {
        self.array(field).map(u64::from_be_bytes)
    }

    /// Reads a list of items of `item_len` bytes each. Its length is checked against the input
    /// before allocating.
    fn list<T>(
        &mut self,
        item_len: usize,
        field: Field,
        read: impl Fn(&mut Self) -> Result<T, DecodeTierError>,
    ) -> Result<Vec<T>, DecodeTierError> {
        let len = self.u32(field)? as usize;
        if len > self.remaining.len() / item_len {
            return Err(DecodeTierError::Truncated { field });
        }
        (0..len).map(|_| read(self)).collect()
    }

    fn epoch(&mut self) -> Result<LeaderEpoch, DecodeTierError> {
        match self.array("epoch").map(i32::from_be_bytes)? {
            epoch if epoch >= 0 => Ok(LeaderEpoch(epoch)),
            _ => Err(DecodeTierError::Invalid { field: "epoch" }),
        }
    }

    fn offset(&mut self) -> Result<Offset, DecodeTierError> {
        match self.i64("offset")? {
            offset if offset >= 0 => Ok(offset),
            _ => Err(DecodeTierError::Invalid { field: "offset" }),
        }
    }

    fn end(&mut self, base: Offset) -> Result<Offset, DecodeTierError> {
        match self.i64("end")? {
            end if end > base => Ok(end),
            _ => Err(DecodeTierError::Invalid { field: "end" }),
        }
    }

    fn id(&mut self) -> Result<ObjectId, DecodeTierError> {
        self.array("id").map(|id| ObjectId(u128::from_be_bytes(id)))
    }

    fn epochs(&mut self) -> Result<Epochs, DecodeTierError> {
        let starts = self.list(EPOCH_LEN, "epochs", |r| {
            Ok(EpochStart { epoch: r.epoch()?, start: r.offset()? })
        })?;
        Epochs::from_starts(starts).ok_or(DecodeTierError::Invalid { field: "epochs" })
    }

    fn segment(&mut self) -> Result<RemoteSegment, DecodeTierError> {
        let (base, epoch, id) = (self.offset()?, self.epoch()?, self.id()?);
        let segment = RemoteSegment {
            base,
            end: self.end(base)?,
            epoch,
            id,
            newest_ms: self.i64("max timestamp")?,
            log_bytes: self.u64("log size")?,
            index_bytes: self.u32("index size")?,
            crc: self.u32("crc")?,
        };
        // Readers allocate memory for the indexes, and use 32-bit positions within the segment.
        let is_valid = segment.end.abs_diff(base) <= MAX_SEGMENT_SIZE
            && segment.log_bytes <= MAX_SEGMENT_SIZE
            && u64::from(segment.index_bytes) <= segment.log_bytes + MAX_INDEX_OVERHEAD;
        is_valid.then_some(segment).ok_or(DecodeTierError::Invalid { field: "segment" })
    }

    fn chunk(&mut self) -> Result<Chunk, DecodeTierError> {
        let (base, epoch, id) = (self.offset()?, self.epoch()?, self.id()?);
        Ok(Chunk {
            base,
            end: self.end(base)?,
            epoch,
            id,
            first_ms: self.i64("first timestamp")?,
            newest_ms: self.i64("max timestamp")?,
            log_bytes: self.u64("log size")?,
            crc: self.u32("crc")?,
        })
    }

    fn name(&mut self) -> Result<ObjectName, DecodeTierError> {
        let (base, epoch, id) = (self.offset()?, self.epoch()?, self.id()?);
        let kind = match self.array("kind").map(u8::from_be_bytes)? {
            SEGMENT => ObjectKind::Segment,
            CHUNK => ObjectKind::Chunk,
            MANIFEST => ObjectKind::Manifest,
            _ => return Err(DecodeTierError::Invalid { field: "kind" }),
        };
        Ok(ObjectName { base, epoch, id, kind })
    }
}
