//! Appends that bypass the page cache (ADR 0021).
//!
//! A direct write covers whole blocks. It repeats the segment's last partial block, and ends with a
//! marker and zeros. The file is extended ahead of it with more zeros:
//!
//! ```text
//! │ earlier batches   │ new batches   │ marker │ 0 0 │ 0 0 0 0 0 0 0 0 │
//!                 └──────── one write ───────────────┘  preallocated
//! ```
//!
//! The marker is not a valid batch, and old data is never reused, so this padding cannot be read as
//! records. It is removed before a normal write, a roll and a clean shutdown, and by recovery.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use world::block_buffers::{BUFFER_BYTES, BlockBuffers};
use world::disk::BLOCK_BYTES;
use world::{Disk, File};

const BLOCK: u64 = BLOCK_BYTES as u64;
/// Follows the last batch, and distinguishes padding from batches that were overwritten with zeros.
/// Read as a batch, it has a length of 0.
const END_MARKER: &[u8; 16] = b"\0\0\0\0\0\0\0\0\0\0\0\0KEND";
/// A buffer's space for the repeated block, the marker and the zeros.
const BUFFER_OVERHEAD: usize = 2 * BLOCK_BYTES;
/// A file is extended by this fraction of its size at a time, up to the maximum.
const PREALLOCATION_DIVISOR: u64 = 16;
const PREALLOCATION_MAX: u64 = 8 << 20;

/// What the logs of one directory share for direct writes.
pub(crate) struct DirectWrites {
    /// Whether they bypass the page cache on this volume.
    pub(crate) is_supported: bool,
    pub(crate) buffers: BlockBuffers,
}

impl DirectWrites {
    pub(crate) fn new(disk: &dyn Disk, root: &Path) -> Arc<Self> {
        let buffers = BlockBuffers::default();
        Arc::new(Self { is_supported: disk.supports_direct_writes(root), buffers })
    }
}

/// Writes to the end of one segment. While a segment has one, its file may end in padding.
pub(crate) struct DirectWriter {
    shared: Arc<DirectWrites>,
    /// `None` before the first write and after a failed one.
    end: Mutex<Option<FileEnd>>,
}

struct FileEnd {
    /// The position after the last batch.
    position: u64,
    /// The bytes between the last block boundary and `position`.
    partial_block: Vec<u8>,
    file_len: u64,
    has_marker: bool,
}

impl FileEnd {
    fn read(file: &dyn File, position: u64) -> io::Result<Self> {
        let mut partial_block = vec![0; (position % BLOCK) as usize];
        file.read_exact_at(&mut partial_block, position - position % BLOCK)?;
        Ok(Self { position, partial_block, file_len: file.len()?, has_marker: false })
    }

    /// Extends the file beyond `needed`. A write inside the file needs no allocation and no change
    /// of the length. After a failure, the write extends the file itself, or reports the error.
    fn preallocate(&mut self, file: &dyn File, needed: u64) {
        if needed > self.file_len {
            let ahead = (needed / PREALLOCATION_DIVISOR).min(PREALLOCATION_MAX);
            let len = (needed + ahead).next_multiple_of(BLOCK);
            let is_extended = file.preallocate(len).and_then(|()| file.set_len(len)).is_ok();
            self.file_len = if is_extended { len } else { needed };
        }
    }
}

impl DirectWriter {
    pub(crate) fn new(shared: &Arc<DirectWrites>) -> Arc<Self> {
        Arc::new(Self { shared: Arc::clone(shared), end: Mutex::default() })
    }

    fn end(&self) -> MutexGuard<'_, Option<FileEnd>> {
        self.end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes `batches` at `position`, where the segment ends, and waits for the disk. If that takes
    /// several writes, each ends with a complete batch, so a kill between them leaves none torn.
    pub(crate) fn append(
        &self,
        file: &dyn File,
        position: u64,
        mut batches: &[Bytes],
    ) -> io::Result<()> {
        // The positions differ if the previous write was reverted.
        let known = self.end().take().filter(|end| end.position == position);
        let mut end = known.map_or_else(|| FileEnd::read(file, position), Ok)?;
        while !batches.is_empty() {
            let mut bytes = BUFFER_OVERHEAD;
            let fitting = batches.iter().take_while(|it| {
                bytes += it.len();
                bytes <= BUFFER_BYTES
            });
            let (now, later) = batches.split_at(fitting.count().max(1));
            self.write_once(file, &mut end, now)?;
            batches = later;
        }
        *self.end() = Some(end);
        Ok(())
    }

    fn write_once(&self, file: &dyn File, end: &mut FileEnd, batches: &[Bytes]) -> io::Result<()> {
        let start = end.position - end.partial_block.len() as u64;
        let len = end.partial_block.len() + batches.iter().map(Bytes::len).sum::<usize>();
        let marker_end = len + END_MARKER.len();
        let padded_len = marker_end.next_multiple_of(BLOCK_BYTES);
        // After a kill, zeros without a marker would look like damage.
        if end.has_marker {
            end.preallocate(file, start + padded_len as u64);
        }
        self.shared.buffers.with(padded_len, |blocks| {
            let mut filled = 0;
            for part in [&end.partial_block[..]].into_iter().chain(batches.iter().map(|it| &it[..]))
            {
                blocks[filled..filled + part.len()].copy_from_slice(part);
                filled += part.len();
            }
            blocks[len..marker_end].copy_from_slice(END_MARKER);
            // The buffer still holds the batches of another write.
            blocks[marker_end..].fill(0);
            file.write_direct(blocks, start)?;
            (end.position, end.has_marker) = (start + len as u64, true);
            end.file_len = end.file_len.max(start + padded_len as u64);
            end.partial_block.clear();
            end.partial_block.extend_from_slice(&blocks[len - len % BLOCK_BYTES..len]);
            Ok(())
        })
    }

    /// Removes the padding from a file whose batches end at `size`.
    pub(crate) fn trim(&self, file: &dyn File, size: u64) -> io::Result<()> {
        *self.end() = None;
        file.set_len(size)
    }
}

/// Whether the bytes of `file` from `position` to its end at `len` are the padding of direct writes.
///
/// `is_complete` means that the next segment continues where the batches end. Then the marker is not
/// needed, and a power loss during the removal of the padding may have erased it.
pub(crate) fn is_padding(
    file: &dyn File,
    position: u64,
    len: u64,
    is_complete: bool,
) -> io::Result<bool> {
    let mut marker = [0; END_MARKER.len()];
    let zeros_start = position + marker.len() as u64;
    if zeros_start > len {
        return Ok(false);
    }
    file.read_exact_at(&mut marker, position)?;
    let is_end = marker == *END_MARKER || (is_complete && marker == [0; END_MARKER.len()]);
    Ok(is_end && is_zeroed(file, zeros_start, len)?)
}

fn is_zeroed(file: &dyn File, mut position: u64, len: u64) -> io::Result<bool> {
    const READ_BYTES: u64 = 256 << 10;
    let mut buffer = Vec::new();
    while position < len {
        buffer.resize((len - position).min(READ_BYTES) as usize, 0);
        file.read_exact_at(&mut buffer, position)?;
        if buffer.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        position += buffer.len() as u64;
    }
    Ok(true)
}
