//! Compares what an application would load from two copies of a compacted partition.

use std::collections::BTreeMap;

use wire::record::{Batch, ControlType, EndMarker, Limits};

use crate::Offset;

#[derive(Clone, Copy, Debug)]
struct LastRecord {
    offset: Offset,
    is_tombstone: bool,
    /// The offset of its commit marker, or its own.
    committed_at: Offset,
}

type KeyedRecord = (Box<[u8]>, LastRecord);

/// The last committed record of each key in one log.
#[derive(Debug, Default)]
pub struct LastValues {
    by_key: BTreeMap<Box<[u8]>, LastRecord>,
    /// The records of open transactions, by producer.
    open: BTreeMap<i64, Vec<KeyedRecord>>,
}

/// A key whose last values differ. Each side has the offset of its value, if the key has one there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyDifference {
    /// The offset on this cluster.
    pub copy: Option<Offset>,
    pub source: Option<Offset>,
}

impl LastValues {
    /// Applies the log's next batch.
    ///
    /// # Errors
    /// If its records cannot be decoded.
    pub fn apply(&mut self, batch: &Batch<'_>) -> Result<(), String> {
        let header = batch.header();
        let records = batch.records(Limits::default()).map_err(|error| error.to_string())?;
        for record in &records {
            let record = record.map_err(|error| error.to_string())?;
            let offset = record.offset;
            if header.is_control() {
                let Some(marker) = EndMarker::from_record(&record) else { continue };
                let ended = self.open.remove(&header.producer_id);
                if marker.kind == ControlType::Commit {
                    for (key, last) in ended.into_iter().flatten() {
                        self.commit(key, LastRecord { committed_at: offset, ..last });
                    }
                }
            } else if let Some(key) = record.key {
                let last = LastRecord {
                    offset,
                    is_tombstone: record.value.is_none(),
                    committed_at: offset,
                };
                if header.is_transactional() {
                    self.open.entry(header.producer_id).or_default().push((key.into(), last));
                } else {
                    self.commit(key.into(), last);
                }
            }
        }
        Ok(())
    }

    fn commit(&mut self, key: Box<[u8]>, record: LastRecord) {
        let last = self.by_key.entry(key).or_insert(record);
        if last.offset < record.offset {
            *last = record;
        }
    }

    /// Compares this copy with its source, within the offsets that both have. A key that either side
    /// changed after them is skipped, because its compaction may have removed the earlier value.
    pub fn differences(
        &self,
        source: &Self,
        shared: &std::ops::Range<Offset>,
    ) -> Vec<KeyDifference> {
        let only_in_source = source.by_key.keys().filter(|key| !self.by_key.contains_key(*key));
        let mut differences = Vec::new();
        for key in self.by_key.keys().chain(only_in_source) {
            let sides = [self.by_key.get(key), source.by_key.get(key)];
            if sides.iter().flatten().any(|last| last.committed_at >= shared.end) {
                continue;
            }
            let is_live = |last: &&LastRecord| !last.is_tombstone && last.offset >= shared.start;
            let [copy, source] = sides.map(|side| side.filter(is_live).map(|last| last.offset));
            if copy != source {
                differences.push(KeyDifference { copy, source });
            }
        }
        differences
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use wire::record::{BatchBuilder, NewRecord, batch};

    use super::*;

    /// A log of one key. Each record has its offset, and whether it has a value.
    fn log(records: &[(Offset, bool)]) -> LastValues {
        let mut values = LastValues::default();
        for &(offset, has_value) in records {
            let mut builder = BatchBuilder::default();
            let value = has_value.then(|| Bytes::from("v"));
            builder.push(&NewRecord {
                timestamp: 1,
                key: Some("k".into()),
                value,
                headers: Vec::new(),
            });
            let mut bytes = builder.finish();
            batch::set_offset_and_epoch(&mut bytes, offset, 0);
            values.apply(&Batch::parse(&bytes).unwrap()).unwrap();
        }
        values
    }

    #[test]
    fn only_a_later_record_explains_a_missing_one() {
        let differs =
            |copy: &[_], source: &[_]| !log(copy).differences(&log(source), &(0..10)).is_empty();
        assert!(!differs(&[(1, true), (2, true)], &[(2, true)]));
        assert!(!differs(&[(1, true), (2, false)], &[]), "the tombstone has expired");
        assert!(!differs(&[(1, true)], &[(12, true)]), "the copy is behind");
        assert!(differs(&[(1, true)], &[]), "the copy missed a tombstone");
        assert!(differs(&[(1, true), (5, true)], &[(1, true)]), "the source lost a record");
        assert!(differs(&[], &[(1, true)]));
    }
}
