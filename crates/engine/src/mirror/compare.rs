//! Compares a copied batch with the source's. Each side may have compacted it differently.

use std::collections::BTreeMap;

use wire::record::{Batch, Header, Limits, Record};

/// How two batches relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchMatch {
    /// They have the same offsets and the same content.
    Identical,
    /// Compaction explains the difference: they agree on every record that both have.
    Compacted,
    /// They were not written as the same batch.
    Different,
}

/// Compares two batches whose offsets overlap. Leader epochs are ignored.
pub fn compare_batches(one: &Batch<'_>, other: &Batch<'_>) -> BatchMatch {
    let (a, b) = (one.header(), other.header());
    let is_gap = |it: &Header| it.record_count == 0 && !it.has_producer();
    let identity = |it: &Header| {
        let kind = (it.is_control(), it.is_transactional());
        (
            it.base_offset,
            it.last_offset_delta,
            it.producer_id,
            it.producer_epoch,
            it.base_sequence,
            kind,
        )
    };
    if identity(a) == identity(b) && a.crc == b.crc {
        return BatchMatch::Identical;
    }
    if is_gap(a) || is_gap(b) || (identity(a) == identity(b) && records_agree(one, other)) {
        BatchMatch::Compacted
    } else {
        BatchMatch::Different
    }
}

fn records_agree(one: &Batch<'_>, other: &Batch<'_>) -> bool {
    let (Ok(a), Ok(b)) = (one.records(Limits::default()), other.records(Limits::default())) else {
        return false;
    };
    let by_offset: BTreeMap<i64, Record<'_>> =
        a.iter().flatten().map(|it| (it.offset, it)).collect();
    b.iter().all(|record| {
        record.is_ok_and(|record| {
            by_offset.get(&record.offset).is_none_or(|it| {
                (it.key, it.value, it.timestamp) == (record.key, record.value, record.timestamp)
                    && it.headers().eq(record.headers())
            })
        })
    })
}
