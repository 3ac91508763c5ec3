//! A segment file as the logs see it. Reads include the buffered bytes, and a truncation also applies to the journal.

use std::any::Any;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::Bytes;
use world::File;

use super::Journal;
use super::format::{SegmentId, in_memory};
use super::segments::SegmentState;
use super::writer::Payload;
use crate::error::is_full;

/// A buffer of this size is worth a write of its own.
pub(super) const BUFFER_BYTES_MAX: usize = 128 << 10;

/// Which sync makes an append durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DurableBy {
    Journal,
    Segment,
}

/// Appends to a segment file. With `id`, the bytes also go to the journal if it has room.
pub(crate) fn append(
    file: &dyn File,
    id: Option<&SegmentId>,
    position: u64,
    parts: &[Bytes],
) -> io::Result<DurableBy> {
    match (file as &dyn Any).downcast_ref::<JournaledFile>().zip(id) {
        Some((file, id)) => file.append(id, position, Payload::new(parts)),
        None => write_parts(file, position, parts).map(|()| DurableBy::Segment),
    }
}

fn write_parts(file: &dyn File, position: u64, parts: &[Bytes]) -> io::Result<()> {
    let slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
    file.write_all_at(&slices, position)
}

pub(super) struct JournaledFile {
    pub file: Arc<dyn File>,
    pub state: Arc<SegmentState>,
    pub journal: Arc<Journal>,
}

impl JournaledFile {
    fn append(&self, id: &SegmentId, position: u64, payload: Payload<'_>) -> io::Result<DurableBy> {
        let Self { file, state, journal } = self;
        let mut runs = state.runs();
        if runs.covered_shrinks < runs.shrinks {
            state.write_buffer(&**file)?;
            write_parts(&**file, position, payload.parts)?;
            runs.covered_shrinks = runs.shrinks;
            return Ok(DurableBy::Segment);
        }
        let is_deferred = journal.may_buffer(payload.len);
        let is_buffer_usable = {
            let buffer = state.buffer();
            buffer.end().is_none_or(|end| end == position) && buffer.bytes.len() < BUFFER_BYTES_MAX
        };
        if !is_deferred || !is_buffer_usable {
            state.write_buffer(&**file)?;
        }
        if !is_deferred {
            // The file comes first, because it is the one that can find the disk full.
            write_parts(&**file, position, payload.parts)?;
            return journal.append(state, &mut runs, id, position, payload);
        }
        let durable_by = journal.append(state, &mut runs, id, position, payload)?;
        if durable_by == DurableBy::Journal {
            let mut end = position;
            for part in payload.parts {
                state.extend_buffer(end, part);
                end += part.len() as u64;
            }
            let journaled_end = runs.open.last().map(|run| run.end);
            assert_eq!(journaled_end, Some(end), "only what the journal has waits in memory");
        } else {
            state.write_buffer(&**file)?;
            write_parts(&**file, position, payload.parts)?;
        }
        Ok(durable_by)
    }

    fn write_buffer(&self) -> io::Result<()> {
        let _runs = self.state.runs();
        self.state.write_buffer(&*self.file)
    }

    fn read_with(
        &self,
        target: &mut [u8],
        offset: u64,
        read_file: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let buffer = self.state.buffer();
        if buffer.end().is_none_or(|end| offset >= end)
            || offset + target.len() as u64 <= buffer.start
        {
            drop(buffer);
            return read_file(target);
        }
        let (from_file, from_buffer) =
            target.split_at_mut(in_memory(buffer.start.saturating_sub(offset)));
        let buffered = &buffer.bytes[in_memory(offset.saturating_sub(buffer.start))..];
        let copied = buffered.len().min(from_buffer.len());
        from_buffer[..copied].copy_from_slice(&buffered[..copied]);
        // Appends must not wait for the disk.
        drop(buffer);
        let read = if from_file.is_empty() { 0 } else { read_file(from_file)? };
        Ok(if read == from_file.len() { read + copied } else { read })
    }
}

impl File for JournaledFile {
    fn write_all_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write_buffer()?;
        self.file.write_all_at(buffers, offset)
    }

    fn write_direct(&self, blocks: &[u8], offset: u64) -> io::Result<()> {
        self.write_buffer()?;
        self.file.write_direct(blocks, offset)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_with(buffer, offset, |target| self.file.read_at(target, offset))
    }

    fn read_at_nowait(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_with(buffer, offset, |target| self.file.read_at_nowait(target, offset))
    }

    fn len(&self) -> io::Result<u64> {
        let buffered_end = self.state.buffer().end().unwrap_or(0);
        Ok(self.file.len()?.max(buffered_end))
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.file.modified_ms()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let current = self.len()?;
        if len > current {
            self.write_buffer()?;
            return self.file.set_len(len);
        }
        if len < current {
            self.journal.truncate(&self.state, len)?;
        }
        let mut runs = self.state.runs();
        self.state.truncate_buffer(len);
        let file_len = self.file.len()?;
        runs.shrinks += u64::from(len < file_len);
        self.file.set_len(len.min(file_len))
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        self.file.preallocate(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        match self.write_buffer() {
            Err(error) if is_full(&error) => self.journal.sync()?,
            result => result?,
        }
        let shrinks = self.state.runs().shrinks;
        self.journal.sync_segment(&self.state, &*self.file)?;
        let mut runs = self.state.runs();
        runs.covered_shrinks = runs.covered_shrinks.max(shrinks);
        assert!(runs.covered_shrinks <= runs.shrinks, "a sync covers only earlier truncations");
        Ok(())
    }

    fn start_writeback(&self, offset: u64, len: u64) {
        self.file.start_writeback(offset, len);
    }

    fn check_writeback(&self) -> io::Result<()> {
        self.journal.check_sync(self.file.check_writeback())
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        self.file.drop_cached(offset, len);
    }

    fn is_resident(&self, offset: u64, len: u64) -> bool {
        let is_in_file = {
            let buffer = self.state.buffer();
            buffer.bytes.is_empty() || offset + len <= buffer.start
        };
        is_in_file && self.file.is_resident(offset, len)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.file.descriptor()
    }
}
