//! A sequential scan of a segment's file, which reads ahead and validates each batch.

use std::io;
use std::ops::Range;

use engine::Offset;
use wire::record::{Batch, BatchError, EndMarker, HEADER_LEN, Header, Limits};
use world::File;

/// The read size when complete batches are needed.
const BATCH_READ_BYTES: usize = 256 << 10;
/// The read size when only headers are needed. It covers a few small batches.
const HEADER_READ_BYTES: usize = 4 << 10;

/// How thoroughly a scan checks batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanDepth {
    /// Parses only headers, and the markers in control batches.
    Headers,
    /// Also verifies checksums.
    Checksums,
}

/// A batch returned by a scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScannedBatch {
    pub position: u64,
    pub header: Header,
    /// The transaction marker, if this is a control batch.
    pub marker: Option<EndMarker>,
}

/// The reason why a scan ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScanEnd {
    /// The scan reached its end position.
    Eof,
    /// The next bytes are not a valid batch, for the given reason.
    Invalid(String),
}

/// A scan of a file from `position` to `end`.
pub(crate) struct Scan<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    /// Checksums are verified for the batches that end after this offset.
    verify_above: Offset,
    window: Vec<u8>,
    window_position: u64,
    next_offset: Offset,
    /// The exclusive upper bound of valid offsets.
    end_offset: Offset,
    /// Whether each batch must start at the offset where the previous one ends.
    is_dense: bool,
    /// The position and size of the last scanned batch.
    last_batch: (u64, usize),
}

impl<'a> Scan<'a> {
    /// Creates a scan. The checksum does not cover a batch's base offset, so a batch outside
    /// `offsets` is treated as corrupt.
    pub(crate) fn new(
        file: &'a dyn File,
        position: u64,
        end: u64,
        offsets: Range<Offset>,
        depth: ScanDepth,
    ) -> Self {
        let window = Vec::new();
        let (window_position, next_offset, end_offset) = (0, offsets.start, offsets.end);
        let (is_dense, last) = (false, (position, 0));
        let verify_above = match depth {
            ScanDepth::Headers => Offset::MAX,
            ScanDepth::Checksums => 0,
        };
        Self {
            file,
            position,
            end,
            verify_above,
            window,
            window_position,
            next_offset,
            end_offset,
            is_dense,
            last_batch: last,
        }
    }

    /// Sets whether offset gaps are treated as corruption, which is correct for a log that was
    /// never compacted.
    pub(crate) fn dense(self, is_dense: bool) -> Self {
        Self { is_dense, ..self }
    }

    /// Verifies the checksums of the batches that end after the given offset.
    pub(crate) fn verifying_above(self, verify_above: Offset) -> Self {
        Self { verify_above, ..self }
    }

    /// Returns the position of the next batch.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the offset after the last scanned batch.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Returns the bytes of the last scanned batch. Only valid if the scan read all of it
    /// ([`ScanDepth::Checksums`]).
    pub(crate) fn last_batch(&self) -> &[u8] {
        let (position, size) = self.last_batch;
        let from = usize::try_from(position - self.window_position)
            .expect("a position in the window fits in usize");
        &self.window[from..from + size]
    }

    /// Returns the next batch, or the reason why there is none.
    pub(crate) fn step(&mut self) -> io::Result<Result<ScannedBatch, ScanEnd>> {
        if self.position >= self.end {
            return Ok(Err(ScanEnd::Eof));
        }
        let remaining = self.end - self.position;
        let header_len = HEADER_LEN.min(usize::try_from(remaining).unwrap_or(usize::MAX));
        let bytes = self.peek(header_len)?;
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(Err(ScanEnd::Invalid("zeros".to_owned())));
        }
        let header = match Header::parse(bytes) {
            Ok(header) => header,
            Err(error) => return Ok(Err(ScanEnd::Invalid(error.to_string()))),
        };
        if header.size as u64 > remaining {
            let available = usize::try_from(remaining).unwrap_or(usize::MAX);
            let error = BatchError::Truncated { needed: header.size, available };
            return Ok(Err(ScanEnd::Invalid(error.to_string())));
        }
        if let Err(problem) = self.check_offsets(&header) {
            return Ok(Err(ScanEnd::Invalid(problem)));
        }
        let mut marker = None;
        let verify = header.next_offset() > self.verify_above;
        if verify || header.is_control() {
            let batch = match Batch::parse(self.peek(header.size)?) {
                Ok(batch) => batch,
                Err(error) => return Ok(Err(ScanEnd::Invalid(error.to_string()))),
            };
            if verify && let Err(error) = batch.verify() {
                return Ok(Err(ScanEnd::Invalid(error.to_string())));
            }
            marker = end_marker(&batch);
        }
        let scanned = ScannedBatch { position: self.position, header, marker };
        self.last_batch = (self.position, header.size);
        self.position += header.size as u64;
        self.next_offset = header.next_offset();
        Ok(Ok(scanned))
    }

    fn check_offsets(&self, header: &Header) -> Result<(), String> {
        let (found, expected, end) = (header.base_offset, self.next_offset, self.end_offset);
        // A scan that starts in the middle of the file does not know the expected offset of its
        // first batch.
        let must_be_contiguous = self.is_dense && (self.position == 0 || self.last_batch.1 > 0);
        if must_be_contiguous && found != expected {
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

    /// Returns the next `len` bytes, which must lie before the end of the scan.
    fn peek(&mut self, len: usize) -> io::Result<&[u8]> {
        let from = self
            .position
            .checked_sub(self.window_position)
            .and_then(|distance| usize::try_from(distance).ok());
        if let Some(from) = from
            && from + len <= self.window.len()
        {
            return Ok(&self.window[from..from + len]);
        }
        let read_ahead = if self.next_offset >= self.verify_above {
            BATCH_READ_BYTES
        } else {
            HEADER_READ_BYTES
        };
        let remaining = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        self.window.resize(len.max(read_ahead).min(remaining.max(len)), 0);
        self.window_position = self.position;
        self.file.read_exact_at(&mut self.window, self.position)?;
        Ok(&self.window[..len])
    }
}

/// Returns the transaction marker in a control batch.
pub(crate) fn end_marker(batch: &Batch<'_>) -> Option<EndMarker> {
    if !batch.header().is_control() {
        return None;
    }
    let records = batch.records(Limits::default()).ok()?;
    let record = records.iter().next()?.ok()?;
    EndMarker::from_record(&record)
}
