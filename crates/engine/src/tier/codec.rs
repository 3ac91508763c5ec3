//! The stored form of manifests and chunks.
//!
//! ```text
//! crc u32, CRC-32C of the rest │ version i16 = 1 │ fields, as `crate::codec` encodes them
//! ```
//!
//! The checksum comes first in every version, so that corruption is not mistaken for a newer
//! format.
//!
//! Every reference to an object includes its checksum, so an intact object is rejected if it is not
//! the referenced one.

use std::ops::Range;

use wire::record::batch::crc32c;

use super::manifest::{Chunk, Manifest, PendingDeletion, RemoteSegment};
use super::{ManifestPointer, ObjectId, ObjectKind, ObjectName};
use crate::codec::{Codec, DecodeError, Reader, Result, fields, require, variants, write_list};
use crate::ids::Offset;
use crate::log::{EpochStart, Epochs};

const VERSION: i16 = 1;
const CRC_LEN: usize = 4;

/// The maximum number of offsets, and of bytes, in a segment. Positions within it have 31 bits.
const MAX_SEGMENT_SIZE: u64 = 1 << 31;
/// How much larger than its batches a segment's indexes may be. They include producer state, which
/// does not depend on the segment's size.
const MAX_INDEX_OVERHEAD: u64 = 16 << 20;

fields!(Manifest {
    cleaned_offset, epochs, front, chunks, recent, pending_deletions,
} checked by check_manifest);
fields!(RemoteSegment {
    base, epoch, id, end, newest_ms, log_bytes, index_bytes, crc,
} checked by check_segment);
fields!(Chunk {
    base, epoch, id, end, first_ms, newest_ms, log_bytes, crc,
} checked by check_chunk);
fields!(EpochStart { epoch, start } checked by check_epoch_start);
fields!(PendingDeletion { name, since_ms });
fields!(ObjectName { base, epoch, id, kind } checked by check_name);
variants!(ObjectKind { 0 => Segment, 1 => Chunk, 2 => Manifest });

impl Codec for ObjectId {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        u128::read(r).map(Self)
    }
}

impl Codec for Epochs {
    fn write(&self, out: &mut Vec<u8>) {
        write_list(self.starts().iter(), out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Self::from_starts(Codec::read(r)?).ok_or(r.invalid())
    }
}

fn check_manifest(manifest: &Manifest) -> Result<()> {
    require(manifest.cleaned_offset >= 0, "cleaned_offset")?;
    let front = manifest.front.iter().map(|it| it.base..it.end);
    let chunks = manifest.chunks.iter().map(|it| it.base..it.end);
    let recent = manifest.recent.iter().map(|it| it.base..it.end);
    check_ascending(front.chain(chunks).chain(recent))
}

/// Checks that the offset ranges ascend without overlap.
fn check_ascending(ranges: impl Iterator<Item = Range<Offset>>) -> Result<()> {
    require(ranges.is_sorted_by(|previous, next| previous.end <= next.start), "offsets")
}

fn check_segment(segment: &RemoteSegment) -> Result<()> {
    check_name(&segment.name())?;
    require(segment.end > segment.base, "end")?;
    // Readers allocate memory for the indexes, and use 32-bit positions within the segment.
    let has_valid_sizes = segment.end.abs_diff(segment.base) <= MAX_SEGMENT_SIZE
        && segment.log_bytes <= MAX_SEGMENT_SIZE
        && u64::from(segment.index_bytes) <= segment.log_bytes + MAX_INDEX_OVERHEAD;
    require(has_valid_sizes, "segment")
}

fn check_chunk(chunk: &Chunk) -> Result<()> {
    check_name(&chunk.name())?;
    require(chunk.end > chunk.base, "end")
}

fn check_epoch_start(start: &EpochStart) -> Result<()> {
    require(start.epoch.0 >= 0, "epoch")?;
    require(start.start >= 0, "start")
}

fn check_name(name: &ObjectName) -> Result<()> {
    require(name.base >= 0, "base")?;
    require(name.epoch.0 >= 0, "epoch")
}

impl Manifest {
    /// Returns the encoded manifest, and its checksum for the pointer.
    pub fn encode(&self) -> (Vec<u8>, u32) {
        encode_object(self)
    }

    /// Decodes a manifest that no pointer references, using the checksum in the object itself.
    ///
    /// # Errors
    /// If the object is corrupt.
    pub fn decode(object: &[u8]) -> Result<Self> {
        let crc = Reader::new(object).field("crc")?;
        decode_object(object, crc, "manifest")
    }
}

impl ManifestPointer {
    /// Decodes the manifest that this pointer references.
    ///
    /// # Errors
    /// If the object is corrupt, or is not the referenced one.
    pub fn decode_manifest(&self, object: &[u8]) -> Result<Manifest> {
        decode_object(object, self.crc, "manifest")
    }
}

impl Chunk {
    /// Decodes the chunk's object.
    ///
    /// # Errors
    /// If the object is corrupt, or is not the referenced one.
    pub fn decode(&self, object: &[u8]) -> Result<Vec<RemoteSegment>> {
        let segments: Vec<RemoteSegment> = decode_object(object, self.crc, "segments")?;
        check_ascending(segments.iter().map(|it| it.base..it.end))?;
        let base = segments.first().map(|first| first.base);
        let end = segments.last().map(|last| last.end);
        require(base == Some(self.base) && end == Some(self.end), "chunk")?;
        Ok(segments)
    }
}

/// Returns the object that holds a manifest or a chunk's segments, and its checksum.
pub(super) fn encode_object(content: &impl Codec) -> (Vec<u8>, u32) {
    let mut object = vec![0; CRC_LEN];
    VERSION.write(&mut object);
    content.write(&mut object);
    let crc = crc32c(&object[CRC_LEN..]);
    object[..CRC_LEN].copy_from_slice(&crc.to_be_bytes());
    (object, crc)
}

fn decode_object<T: Codec>(object: &[u8], expected_crc: u32, name: &'static str) -> Result<T> {
    let mut r = Reader::new(object);
    let stored_crc: u32 = r.field("crc")?;
    if stored_crc != expected_crc || crc32c(r.remaining()) != expected_crc {
        return Err(DecodeError::Checksum);
    }
    let version = r.field("version")?;
    if version != VERSION {
        return Err(DecodeError::UnknownObjectVersion(version));
    }
    let content = r.field(name)?;
    r.finish()?;
    Ok(content)
}
