//! The bytes of manifests and chunks.
//!
//! ```text
//! crc u32, CRC-32C of the rest │ version i16 = 1 │ fields, big-endian; lists prefixed with their length as u32
//! ```
//!
//! The checksum comes first in every version, so that rot is not taken for a newer build's object.
//!
//! Whoever names an object names its checksum as well: one that is whole and not the one that is meant is refused.
//! Lengths are checked against the bytes that are left before anything is allocated.

use wire::record::batch::crc32c;

use super::manifest::{Chunk, Gone, Manifest, Stored};
use super::{ObjectId, ObjectKind, ObjectName, Tier};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{EpochStart, Epochs};

const VERSION: i16 = 1;
const CRC_LEN: usize = 4;

/// What a segment has at most, of offsets and of bytes: positions in it are 31 bits.
const SEGMENT_MAX: u64 = 1 << 31;
/// By so much notes may be longer than the batches that they are about: each log knows some producers.
const NOTES_MORE_MAX: u64 = 16 << 20;

const STORED_LEN: usize = 60;
const CHUNK_LEN: usize = 64;
const EPOCH_LEN: usize = 12;
const GONE_LEN: usize = 37;

const SEGMENT: u8 = 0;
const CHUNK: u8 = 1;
const MANIFEST: u8 = 2;

/// Why an object is not what its name says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeTierError {
    /// Written by a newer build.
    #[error(
        "unsupported object version {0}, expected 1; hint: it was written by a newer version of \
         klamm; upgrade this node"
    )]
    Version(i16),
    /// Damaged, or another object.
    #[error("the object does not match its checksum")]
    Checksum,
    /// It ends inside a field.
    #[error("the object is truncated in field {field}")]
    Short {
        /// The field.
        field: &'static str,
    },
    /// Bytes are left over.
    #[error("{0} unexpected bytes at the end of the object")]
    Trailing(usize),
    /// A field holds what it cannot hold.
    #[error("invalid value in field {field}")]
    Invalid {
        /// The field.
        field: &'static str,
    },
}

impl Manifest {
    /// Its object, and the checksum for the pointer.
    pub fn encode(&self) -> (Vec<u8>, u32) {
        let mut w = Writer::new();
        w.i64(self.cleaned);
        w.list(self.epochs.starts(), |w, it| {
            w.i32(it.epoch.0);
            w.i64(it.start);
        });
        w.list(&self.front, Writer::stored);
        w.list(&self.chunks, Writer::chunk);
        w.list(&self.recent, Writer::stored);
        w.list(&self.gone, |w, it| {
            w.name(&it.name);
            w.i64(it.since_ms);
        });
        w.finish()
    }

    /// Reads one that nobody points to: it says itself what its checksum is.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn found(object: &[u8]) -> Result<Self, DecodeTierError> {
        let crc = object.first_chunk().ok_or(DecodeTierError::Short { field: "crc" })?;
        decode_manifest(object, u32::from_be_bytes(*crc))
    }
}

impl Tier {
    /// Reads the manifest that it points to.
    ///
    /// # Errors
    /// When that is another object, or damaged.
    pub fn read(&self, object: &[u8]) -> Result<Manifest, DecodeTierError> {
        decode_manifest(object, self.crc)
    }
}

fn decode_manifest(object: &[u8], crc: u32) -> Result<Manifest, DecodeTierError> {
    let mut r = Reader::open(object, crc)?;
    let manifest = Manifest {
        cleaned: r.offset()?,
        epochs: r.epochs()?,
        front: r.list(STORED_LEN, "front", Reader::stored)?,
        chunks: r.list(CHUNK_LEN, "chunks", Reader::chunk)?,
        recent: r.list(STORED_LEN, "recent", Reader::stored)?,
        gone: r
            .list(GONE_LEN, "gone", |r| Ok(Gone { name: r.name()?, since_ms: r.i64("since")? }))?,
    };
    let spans = |segments: &[Stored]| segments.iter().map(|it| (it.base, it.end)).collect();
    let mut all: Vec<(Offset, Offset)> = spans(&manifest.front);
    all.extend(manifest.chunks.iter().map(|it| (it.base, it.end)));
    all.append(&mut spans(&manifest.recent));
    r.finish(&all)?;
    Ok(manifest)
}

/// The object of a chunk, and its checksum.
pub(super) fn encode_chunk(segments: &[Stored]) -> (Vec<u8>, u32) {
    let mut w = Writer::new();
    w.list(segments, Writer::stored);
    w.finish()
}

/// Reads the object of a chunk.
pub(super) fn decode_chunk(object: &[u8], crc: u32) -> Result<Vec<Stored>, DecodeTierError> {
    let mut r = Reader::open(object, crc)?;
    let segments = r.list(STORED_LEN, "segments", Reader::stored)?;
    let all: Vec<(Offset, Offset)> = segments.iter().map(|it| (it.base, it.end)).collect();
    r.finish(&all)?;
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

    fn list<T>(&mut self, all: &[T], each: impl Fn(&mut Self, &T)) {
        self.u32(u32::try_from(all.len()).expect("what is listed is in memory, and small"));
        for one in all {
            each(self, one);
        }
    }

    fn place(&mut self, base: Offset, epoch: LeaderEpoch, ObjectId(id): ObjectId) {
        self.i64(base);
        self.i32(epoch.0);
        self.out.extend(id.to_be_bytes());
    }

    fn stored(&mut self, it: &Stored) {
        self.place(it.base, it.epoch, it.id);
        self.i64(it.end);
        self.i64(it.newest_ms);
        self.u64(it.log_bytes);
        self.u32(it.notes_bytes);
        self.u32(it.crc);
    }

    fn chunk(&mut self, it: &Chunk) {
        self.place(it.base, it.epoch, it.id);
        self.i64(it.end);
        self.i64(it.first_ms);
        self.i64(it.newest_ms);
        self.u64(it.log_bytes);
        self.u32(it.crc);
    }

    fn name(&mut self, it: &ObjectName) {
        self.place(it.base, it.epoch, it.id);
        self.out.push(match it.kind {
            ObjectKind::Segment => SEGMENT,
            ObjectKind::Chunk => CHUNK,
            ObjectKind::Manifest => MANIFEST,
        });
    }
}

type Field = &'static str;

struct Reader<'a> {
    left: &'a [u8],
}

impl<'a> Reader<'a> {
    fn open(object: &'a [u8], crc: u32) -> Result<Self, DecodeTierError> {
        let mut head = Self { left: object };
        let found = head.u32("crc")?;
        if found != crc || crc32c(head.left) != crc {
            return Err(DecodeTierError::Checksum);
        }
        match head.array("version").map(i16::from_be_bytes)? {
            VERSION => Ok(head),
            version => Err(DecodeTierError::Version(version)),
        }
    }

    /// All was read, and what was read follows one another.
    fn finish(self, spans: &[(Offset, Offset)]) -> Result<(), DecodeTierError> {
        let is_ascending = spans.is_sorted_by(|one, next| one.1 <= next.0);
        match self.left.len() {
            0 if is_ascending => Ok(()),
            0 => Err(DecodeTierError::Invalid { field: "offsets" }),
            left => Err(DecodeTierError::Trailing(left)),
        }
    }

    fn array<const N: usize>(&mut self, field: Field) -> Result<[u8; N], DecodeTierError> {
        let (taken, left) =
            self.left.split_first_chunk().ok_or(DecodeTierError::Short { field })?;
        self.left = left;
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

    /// Things of `each` bytes, which are there before there is room for them.
    fn list<T>(
        &mut self,
        each: usize,
        field: Field,
        read: impl Fn(&mut Self) -> Result<T, DecodeTierError>,
    ) -> Result<Vec<T>, DecodeTierError> {
        let len = self.u32(field)? as usize;
        if len > self.left.len() / each {
            return Err(DecodeTierError::Short { field });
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

    fn stored(&mut self) -> Result<Stored, DecodeTierError> {
        let (base, epoch, id) = (self.offset()?, self.epoch()?, self.id()?);
        let stored = Stored {
            base,
            end: self.end(base)?,
            epoch,
            id,
            newest_ms: self.i64("newest")?,
            log_bytes: self.u64("bytes of the log")?,
            notes_bytes: self.u32("bytes of the notes")?,
            crc: self.u32("crc")?,
        };
        // Whoever reads it takes memory for the notes, and counts within it with 32 bits.
        let is_possible = stored.end.abs_diff(base) <= SEGMENT_MAX
            && stored.log_bytes <= SEGMENT_MAX
            && u64::from(stored.notes_bytes) <= stored.log_bytes + NOTES_MORE_MAX;
        is_possible.then_some(stored).ok_or(DecodeTierError::Invalid { field: "segment" })
    }

    fn chunk(&mut self) -> Result<Chunk, DecodeTierError> {
        let (base, epoch, id) = (self.offset()?, self.epoch()?, self.id()?);
        Ok(Chunk {
            base,
            end: self.end(base)?,
            epoch,
            id,
            first_ms: self.i64("first")?,
            newest_ms: self.i64("newest")?,
            log_bytes: self.u64("bytes of the log")?,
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
