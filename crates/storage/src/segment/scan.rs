//! Walks the batches of a segment's file, reading ahead, trusting nothing.

use std::io;
use std::ops::Range;

use engine::Offset;
use wire::record::{Batch, BatchError, EndMarker, HEADER_LEN, Header, Limits};
use world::File;

/// Read at once when whole batches are wanted.
const WHOLE_READ: usize = 256 << 10;
/// Read at once when headers are wanted: a few small batches.
const HEADER_READ: usize = 4 << 10;

/// How closely batches are looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Headers only (and markers of control batches).
    Headers,
    /// Checksums as well.
    Checksums,
}

/// A batch that was walked over.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub position: u64,
    pub header: Header,
    /// What a control batch holds.
    pub marker: Option<EndMarker>,
}

/// Why a walk ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// At the end of the file.
    End,
    /// At bytes that are no batch: what is wrong with them.
    Bad(String),
}

/// A walk over a file, from `position` to `end`.
pub(crate) struct Scan<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    /// Batches that end behind this offset are verified.
    safe: Offset,
    window: Vec<u8>,
    window_at: u64,
    next_offset: Offset,
    /// Behind the last offset that belongs here.
    end_offset: Offset,
    /// Whether each batch begins where the one before it ends.
    is_dense: bool,
    /// Where the last batch begins, and its bytes.
    last: (u64, usize),
}

impl<'a> Scan<'a> {
    /// No checksum covers the offset of a batch: one outside `offsets` does not belong here and counts as damage.
    pub(crate) fn new(
        file: &'a dyn File,
        position: u64,
        end: u64,
        offsets: Range<Offset>,
        depth: Depth,
    ) -> Self {
        let window = Vec::new();
        let (window_at, next_offset, end_offset) = (0, offsets.start, offsets.end);
        let (is_dense, last) = (false, (position, 0));
        let safe = match depth {
            Depth::Headers => Offset::MAX,
            Depth::Checksums => 0,
        };
        Self {
            file,
            position,
            end,
            safe,
            window,
            window_at,
            next_offset,
            end_offset,
            is_dense,
            last,
        }
    }

    /// Nothing was ever removed from between the batches: a gap counts as damage as well.
    pub(crate) fn dense(self, is_dense: bool) -> Self {
        Self { is_dense, ..self }
    }

    /// Checksums as well, of the batches that end behind `safe`.
    pub(crate) fn verify_behind(self, safe: Offset) -> Self {
        Self { safe, ..self }
    }

    /// Where the next batch begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The offset after the last batch seen.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The last batch seen, if all of it was looked at ([`Depth::Checksums`]).
    pub(crate) fn last(&self) -> &[u8] {
        let (position, size) = self.last;
        let from = usize::try_from(position - self.window_at).expect("a window is in memory");
        &self.window[from..from + size]
    }

    /// The next batch, or why there is none.
    pub(crate) fn step(&mut self) -> io::Result<Result<Seen, Ending>> {
        if self.position >= self.end {
            return Ok(Err(Ending::End));
        }
        let left = self.end - self.position;
        let head = HEADER_LEN.min(usize::try_from(left).unwrap_or(usize::MAX));
        let bytes = self.bytes(head)?;
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(Err(Ending::Bad("zeros".to_owned())));
        }
        let header = match Header::parse(bytes) {
            Ok(header) => header,
            Err(error) => return Ok(Err(Ending::Bad(error.to_string()))),
        };
        if header.size as u64 > left {
            let has = usize::try_from(left).unwrap_or(usize::MAX);
            let cut = BatchError::Cut { needed: header.size, has };
            return Ok(Err(Ending::Bad(cut.to_string())));
        }
        if let Err(problem) = self.check_offsets(&header) {
            return Ok(Err(Ending::Bad(problem)));
        }
        let mut marker = None;
        let verify = header.next_offset() > self.safe;
        if verify || header.is_control() {
            let batch = match Batch::parse(self.bytes(header.size)?) {
                Ok(batch) => batch,
                Err(error) => return Ok(Err(Ending::Bad(error.to_string()))),
            };
            if verify && let Err(error) = batch.verify() {
                return Ok(Err(Ending::Bad(error.to_string())));
            }
            marker = end_marker(&batch);
        }
        let seen = Seen { position: self.position, header, marker };
        self.last = (self.position, header.size);
        self.position += header.size as u64;
        self.next_offset = header.next_offset();
        Ok(Ok(seen))
    }

    fn check_offsets(&self, header: &Header) -> Result<(), String> {
        let (found, expected, end) = (header.base_offset, self.next_offset, self.end_offset);
        // Whoever begins in the middle does not know where the batch before it ends.
        let follows = self.is_dense && (self.position == 0 || self.last.1 > 0);
        if follows && found != expected {
            return Err(format!("batch has offset {found}, expected {expected}"));
        }
        if found < expected || header.last_offset_delta < 0 {
            return Err(format!("batch has offset {found}, expected {expected} or later"));
        }
        if header.next_offset() > end {
            let last = header.last_offset();
            return Err(format!("batch has offset {last}, expected less than {end}"));
        }
        Ok(())
    }

    /// The next `len` bytes, which lie before the end.
    fn bytes(&mut self, len: usize) -> io::Result<&[u8]> {
        let from =
            self.position.checked_sub(self.window_at).and_then(|at| usize::try_from(at).ok());
        if let Some(from) = from
            && from + len <= self.window.len()
        {
            return Ok(&self.window[from..from + len]);
        }
        let ahead = if self.next_offset >= self.safe { WHOLE_READ } else { HEADER_READ };
        let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        self.window.resize(len.max(ahead).min(left.max(len)), 0);
        self.window_at = self.position;
        self.file.read_exact_at(&mut self.window, self.position)?;
        Ok(&self.window[..len])
    }
}

/// The marker in a control batch.
pub(crate) fn end_marker(batch: &Batch<'_>) -> Option<EndMarker> {
    if !batch.header().is_control() {
        return None;
    }
    let records = batch.records(Limits::default()).ok()?;
    let record = records.iter().next()?.ok()?;
    EndMarker::from_record(&record)
}
