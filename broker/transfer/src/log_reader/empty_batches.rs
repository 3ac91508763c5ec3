//! Hides empty batches from consumers.
//!
//! Compaction leaves batches without records, so that replicas learn leader epochs and producer
//! sequences. The kafka-go client fails on consecutive empty batches.

use wire::Records;
use wire::record::Batches;

/// Removes the empty batches. If all batches are empty, the last one is kept, so that the consumer
/// advances past them.
pub fn without_empty_batches(records: Records) -> Records {
    if emptiness(&records).all(|is_empty| !is_empty) {
        return records;
    }
    let (mut retained, mut last_empty) = (Records::EMPTY, None);
    for chunk in records.chunks() {
        let (mut start, mut position) = (0, 0);
        for batch in Batches::new(chunk).flatten() {
            let end = position + batch.header().size;
            if batch.header().record_count == 0 {
                retained.push(chunk.slice(start..position));
                (start, last_empty) = (end, Some(chunk.slice(position..end)));
            }
            position = end;
        }
        retained.push(chunk.slice(start..));
    }
    match last_empty {
        Some(batch) if retained.is_empty() => Records::from(batch),
        _ => retained,
    }
}

/// Whether there are batches, and none of them has a record.
pub(crate) fn has_only_empty_batches(records: &Records) -> bool {
    !records.is_empty() && emptiness(records).all(|is_empty| is_empty)
}

fn emptiness(records: &Records) -> impl Iterator<Item = bool> {
    records
        .chunks()
        .flat_map(|chunk| Batches::new(chunk).flatten())
        .map(|batch| batch.header().record_count == 0)
}
