//! Writes entries to the journal's file, and keeps track of the runs that have not ended.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use wire::record::batch::{Crc32c, crc32c};
use world::File;
use world::disk::BLOCK_BYTES;

use super::format::{
    BLOCK, END_MARKER_BYTES, ENTRY_HEADER_BYTES, Entry, Header, Kind, Lsn, in_memory,
};
use super::segments::SegmentState;

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// The payload of an entry. Its checksum is computed before the journal is locked.
#[derive(Clone, Copy, Default)]
pub(super) struct Payload<'a> {
    pub parts: &'a [Bytes],
    pub len: usize,
    crc: u32,
}

impl<'a> Payload<'a> {
    pub(super) fn new(parts: &'a [Bytes]) -> Self {
        let crc = if let [part] = parts {
            crc32c(part)
        } else {
            let mut digest = Crc32c::default();
            parts.iter().for_each(|part| digest.update(part));
            digest.get()
        };
        Self { parts, len: parts.iter().map(Bytes::len).sum(), crc }
    }
}

/// The open journal.
pub(super) struct Writer {
    pub file: Arc<dyn File>,
    /// The header that is on disk. Only its chunks may be written.
    pub header: Header,
    pub end: Lsn,
    pub synced: Lsn,
    /// The end of the last entry that limits or ends a run.
    pub revoked: Lsn,
    pub runs: BTreeMap<Lsn, Arc<SegmentState>>,
}

impl Writer {
    pub(super) fn new(file: Arc<dyn File>, header: Header) -> Self {
        let end = header.synced;
        Self { file, header, end, synced: end, revoked: 0, runs: BTreeMap::new() }
    }

    /// Returns the first entry that a replay needs.
    pub(super) fn needed_from(&self) -> Lsn {
        self.runs.keys().next().map_or(self.synced, |oldest| self.synced.min(*oldest))
    }

    /// Writes an entry to the page cache.
    ///
    /// # Errors
    /// Fails with [`io::ErrorKind::StorageFull`] if there is no room. There is always room to end every run.
    pub(super) fn write(
        &mut self,
        kind: Kind,
        run: Lsn,
        position: u64,
        payload: Payload<'_>,
    ) -> io::Result<()> {
        assert!(run <= self.end && self.synced <= self.end, "an entry refers only to earlier ones");
        let entry = Entry {
            kind,
            run,
            position,
            synced: self.synced,
            payload_bytes: payload.len,
            payload_crc: payload.crc,
        };
        let end = self.end + entry.size();
        let reserved = ((self.runs.len() + 1) * ENTRY_HEADER_BYTES + END_MARKER_BYTES) as u64;
        if kind != Kind::End && end + reserved > self.header.limit() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let encoded = entry.encode(&self.header, self.end);
        let mut slices = Vec::with_capacity(payload.parts.len() + 3);
        slices.push(IoSlice::new(&encoded));
        slices.extend(payload.parts.iter().map(|part| IoSlice::new(part)));
        let marker = self.header.end_marker(end);
        slices.push(IoSlice::new(&marker));
        let [written_before, written] = [self.end, end].map(|lsn| lsn + END_MARKER_BYTES as u64);
        // The kernel would have to read a block that is not cached and is only partly overwritten.
        if written > written_before.next_multiple_of(BLOCK) {
            slices
                .push(IoSlice::new(&ZEROS[..in_memory(written.next_multiple_of(BLOCK) - written)]));
        }
        let room = self.header.locate(self.end);
        if room.start + (written - self.end) <= room.end {
            self.file.write_all_at(&slices, room.start)?;
        } else {
            self.write_across_chunks(&slices)?;
        }
        self.end = end;
        if matches!(kind, Kind::Truncate | Kind::End) {
            self.revoked = end;
        }
        Ok(())
    }

    /// Marks the end of a journal that was created or replayed.
    pub(super) fn mark_end(&self) -> io::Result<()> {
        self.write_across_chunks(&[IoSlice::new(&self.header.end_marker(self.end))])
    }

    fn write_across_chunks(&self, slices: &[IoSlice<'_>]) -> io::Result<()> {
        let bytes = slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat();
        let mut written = 0;
        while written < bytes.len() {
            let room = self.header.locate(self.end + written as u64);
            let len = in_memory(room.end - room.start).min(bytes.len() - written);
            self.file.write_all_at(&[IoSlice::new(&bytes[written..written + len])], room.start)?;
            written += len;
        }
        Ok(())
    }
}
