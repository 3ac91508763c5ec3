//! Lookups of records by timestamp.

use engine::Offset;
use wire::record::scan::scan;
use wire::record::{Batch, Batches, Header};

use crate::error::ReadError;
use crate::job::TimestampAndOffset;
use crate::partition_log::ReadRequest;
use crate::segment::fetch::{BatchPosition, SegmentReader};
use crate::segment::searchable_max_timestamp;

/// The number of bytes read at once during a search.
const SEARCH_BYTES: usize = 64 << 10;

/// The target of a search: the first record at or after `from` whose timestamp is at least
/// `timestamp`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimestampTarget {
    pub(crate) timestamp: i64,
    pub(crate) from: Offset,
}

impl TimestampTarget {
    /// Returns the first matching record in `batch`.
    pub(crate) fn find(self, batch: &Batch<'_>) -> Option<TimestampAndOffset> {
        let header = batch.header();
        if header.max_timestamp < self.timestamp || header.is_control() {
            return None;
        }
        let mut first = None;
        let scanned = scan(batch, |record| {
            if record.timestamp >= self.timestamp && record.offset >= self.from {
                first.get_or_insert(timestamp_and_offset(header, record.offset, record.timestamp));
            }
        });
        first.or_else(|| scanned.is_err().then(|| from_header(header, self.from)))
    }
}

/// Returns the record of `batch` with the largest timestamp, at or after `from`.
pub(crate) fn max_timestamp_record(batch: &Batch<'_>, from: Offset) -> Option<TimestampAndOffset> {
    let header = batch.header();
    if searchable_max_timestamp(header) < 0 || header.next_offset() <= from {
        return None;
    }
    let mut latest = None;
    let scanned = scan(batch, |record| {
        if record.offset >= from {
            let candidate = timestamp_and_offset(header, record.offset, record.timestamp);
            latest = TimestampAndOffset::latest_of(latest, Some(candidate));
        }
    });
    if scanned.is_ok() { latest } else { Some(from_header(header, from)) }
}

/// Returns the result for a batch that cannot be decoded. Its checksum is valid, so the producer
/// sent it that way, and only its header is usable.
fn from_header(header: &Header, from: Offset) -> TimestampAndOffset {
    timestamp_and_offset(header, header.base_offset.max(from), header.max_timestamp)
}

fn timestamp_and_offset(header: &Header, offset: Offset, timestamp: i64) -> TimestampAndOffset {
    TimestampAndOffset { offset, timestamp, leader_epoch: header.leader_epoch }
}

impl SegmentReader<'_> {
    /// Visits the batches from the one that contains `from`, until `visit` returns a value.
    /// `locate` returns a position at or somewhat before the batch that contains an offset.
    pub(crate) fn find_batch<T>(
        &self,
        from: Offset,
        locate: impl Fn(Offset) -> Result<BatchPosition, ReadError>,
        mut visit: impl FnMut(&Batch<'_>) -> Option<T>,
    ) -> Result<Option<T>, ReadError> {
        let mut request =
            ReadRequest { from, limit: Offset::MAX, max_bytes: SEARCH_BYTES, at_least_one: true };
        loop {
            let locate = locate(request.from)?;
            let Some(chunks) = self.fetch(locate, &request)? else { return Ok(None) };
            for batch in chunks.iter().flat_map(|chunk| Batches::new(chunk)) {
                let batch = batch.expect("a fetch returns complete batches");
                if let Some(result) = visit(&batch) {
                    return Ok(Some(result));
                }
                request.from = batch.header().next_offset();
            }
        }
    }
}
