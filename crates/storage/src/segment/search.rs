//! Looks for a record by its time.

use engine::Offset;
use wire::record::scan::scan;
use wire::record::{Batch, Batches, Header};

use crate::error::ReadError;
use crate::job::TimestampFound;
use crate::partition_log::ReadRequest;
use crate::segment::fetch::{Place, Source};
use crate::segment::largest_timestamp;

/// Batches read at once while searching.
const SEARCH_BYTES: usize = 64 << 10;

/// The first record that is so late, and at this offset or behind it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) timestamp: i64,
    pub(crate) from: Offset,
}

impl Wanted {
    /// Looks for it in a batch.
    pub(crate) fn find(self, batch: &Batch<'_>) -> Option<TimestampFound> {
        let header = batch.header();
        if header.max_timestamp < self.timestamp || header.is_control() {
            return None;
        }
        let mut first = None;
        let scanned = scan(batch, |record| {
            if record.timestamp >= self.timestamp && record.offset >= self.from {
                first.get_or_insert(found(header, record.offset, record.timestamp));
            }
        });
        first.or_else(|| scanned.is_err().then(|| whole(header, self.from)))
    }
}

/// The newest record of a batch, at `from` or behind it.
pub(crate) fn newest(batch: &Batch<'_>, from: Offset) -> Option<TimestampFound> {
    let header = batch.header();
    if largest_timestamp(header) < 0 || header.next_offset() <= from {
        return None;
    }
    let mut newest = None;
    let scanned = scan(batch, |record| {
        if record.offset >= from {
            let its = found(header, record.offset, record.timestamp);
            newest = TimestampFound::newer(newest, Some(its));
        }
    });
    if scanned.is_ok() { newest } else { Some(whole(header, from)) }
}

/// Its checksum is right: what we cannot unpack was sent so, and nothing is known of but the batch.
fn whole(header: &Header, from: Offset) -> TimestampFound {
    found(header, header.base_offset.max(from), header.max_timestamp)
}

fn found(header: &Header, offset: Offset, timestamp: i64) -> TimestampFound {
    TimestampFound { offset, timestamp, leader_epoch: header.leader_epoch }
}

impl Source<'_> {
    /// Gives the batches from the one on that holds `from`, until `each` has found something. `place` says where a batch
    /// begins that holds an offset, or one somewhat before it.
    pub(crate) fn walk<T>(
        &self,
        from: Offset,
        place: impl Fn(Offset) -> Result<Place, ReadError>,
        mut each: impl FnMut(&Batch<'_>) -> Option<T>,
    ) -> Result<Option<T>, ReadError> {
        let mut request =
            ReadRequest { from, limit: Offset::MAX, max_bytes: SEARCH_BYTES, at_least_one: true };
        loop {
            let place = place(request.from)?;
            let Some(pieces) = self.fetch(place, &request)? else { return Ok(None) };
            for batch in pieces.iter().flat_map(|piece| Batches::new(piece)) {
                let batch = batch.expect("a fetch gives whole batches");
                if let Some(found) = each(&batch) {
                    return Ok(Some(found));
                }
                request.from = batch.header().next_offset();
            }
        }
    }
}
