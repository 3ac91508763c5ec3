//! Builds the records of a dead-letter topic (KIP-1191).

use bytes::BytesMut;
use wire::record::{BatchBuilder, Batches, Codec, HEADER_LEN, Limits, Record};

use super::acquire::record_offsets;
use super::{Cause, PendingRange};
use crate::{LeaderEpoch, Offset, TopicId, TopicPartition};

/// Records of a batch that decompresses to more than this are not copied.
const DECOMPRESSED_MAX: usize = 32 << 20;
/// Upper bounds for the length fields of a record and of a header.
const RECORD_OVERHEAD: usize = 32;
const HEADER_OVERHEAD: usize = 10;

/// The failed records of one partition, to be written to a dead-letter topic.
#[derive(Clone, Debug)]
pub struct DeadLetters {
    /// The share group.
    pub group: String,
    /// The partition of the failed records.
    pub source: TopicPartition,
    /// The source topic's ID, which distinguishes it from a recreated topic of the same name.
    pub source_id: TopicId,
    /// The source partition's leader epoch. A record with a later epoch at the same offset is not
    /// the failed record, but one that replaced it after data loss.
    pub leader_epoch: LeaderEpoch,
    /// The source topic's number of partitions, which tells a redrive whether keys have moved since.
    pub partition_count: usize,
    /// The failed records, ascending.
    pub ranges: Vec<PendingRange>,
    /// Whether letters get the content of their records, or only their time.
    pub copies: bool,
    /// The largest batch that the topic accepts.
    pub max_bytes: usize,
    /// The timestamp of the new records.
    pub timestamp: i64,
}

impl DeadLetters {
    /// Builds one batch with as many of the failed offsets below `end` as fit. Returns the batch
    /// and the offset at which to continue. A record that is not in `originals`, or is too large to
    /// copy even when compressed, gets only the `__dlq.errors.*` headers.
    pub fn build(&self, originals: &wire::Records, end: Offset) -> (BytesMut, Offset) {
        let mut out = BatchBuilder::default();
        let reached = self.fill(&mut out, originals, end).err().unwrap_or(end);
        (out.finish(), reached)
    }

    /// Counts the failed offsets below `end` that `originals` no longer has.
    pub fn count_missing(&self, originals: &wire::Records, end: Offset) -> u64 {
        let offsets = self.ranges.iter().flat_map(|range| range.offsets.clone());
        let mut offsets = offsets.take_while(|offset| *offset < end).peekable();
        let mut missing = 0;
        for batch in originals.chunks().flat_map(|chunk| Batches::new(chunk).flatten()) {
            let mut present = Vec::new();
            if offsets.peek().is_some_and(|offset| *offset < batch.header().next_offset()) {
                record_offsets(&batch, &mut present);
            }
            for range in present {
                while let Some(offset) = offsets.next_if(|offset| *offset < range.end) {
                    missing += u64::from(offset < range.start);
                }
            }
        }
        missing + offsets.count() as u64
    }

    /// Adds the records to `out`. If the batch fills up, returns the first omitted offset as the
    /// error.
    fn fill(
        &self,
        out: &mut BatchBuilder,
        originals: &wire::Records,
        end: Offset,
    ) -> Result<(), Offset> {
        let offsets =
            self.ranges.iter().flat_map(|range| range.offsets.clone().map(move |it| (it, range)));
        let mut offsets = offsets.take_while(|(offset, _)| *offset < end).peekable();
        for batch in originals.chunks().flat_map(|chunk| Batches::new(chunk).flatten()) {
            if offsets.peek().is_none_or(|(offset, _)| *offset >= batch.header().next_offset()) {
                continue;
            }
            let Ok(records) = batch.records(Limits { output_max: DECOMPRESSED_MAX }) else {
                continue;
            };
            for record in records.iter().flatten() {
                while let Some((offset, range)) = offsets.next_if(|(it, _)| *it <= record.offset) {
                    let original = Some(&record).filter(|it| it.offset == offset);
                    self.push(
                        out,
                        offset,
                        range,
                        original.map(|it| it.timestamp),
                        if self.copies { original } else { None },
                    )?;
                }
            }
        }
        offsets.try_for_each(|(offset, range)| self.push(out, offset, range, None, None))
    }

    fn push(
        &self,
        out: &mut BatchBuilder,
        offset: Offset,
        range: &PendingRange,
        original_time: Option<i64>,
        original: Option<&Record<'_>>,
    ) -> Result<(), Offset> {
        // These are Kafka's exact messages, because applications match on them.
        let message = match range.archiving {
            Some(Cause::Rejected) => "Offset rejected by client.",
            _ => "Offset delivery count exceeded the threshold.",
        };
        let context: [(&str, &str); 9] = [
            ("__dlq.errors.topic", &self.source.topic),
            ("__dlq.errors.partition", &self.source.partition.to_string()),
            ("__dlq.errors.offset", &offset.to_string()),
            ("__dlq.errors.group", &self.group),
            ("__dlq.errors.delivery.count", &range.deliveries.to_string()),
            ("__dlq.errors.message", message),
            ("__dlq.errors.topic.id", &self.source_id.to_string()),
            ("__dlq.errors.leader.epoch", &self.leader_epoch.0.to_string()),
            ("__dlq.errors.partition.count", &self.partition_count.to_string()),
        ];
        let timestamp = original_time.map(|time| time.to_string());
        let context = context
            .into_iter()
            .chain(timestamp.as_deref().map(|it| ("__dlq.errors.timestamp", it)));
        let copied = original.into_iter().flat_map(Record::headers);
        let headers: Vec<_> = copied
            .filter(|it| !it.key.starts_with(b"__dlq.errors."))
            .map(|it| (it.key, it.value))
            .chain(context.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))))
            .collect();
        let (key, value) = original.map_or((None, None), |it| (it.key, it.value));
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let header_bytes: usize =
            headers.iter().map(|(name, value)| name.len() + len(*value) + HEADER_OVERHEAD).sum();
        let size = RECORD_OVERHEAD + len(key) + len(value) + header_bytes;
        if out.count() > 0 && out.uncompressed_size() + size > self.max_bytes {
            return Err(offset);
        }
        if original.is_some() && HEADER_LEN + size > self.max_bytes {
            let mut alone = BatchBuilder::new(Codec::Zstd);
            alone.push_parts(self.timestamp, key, value, headers);
            if alone.finish().len() > self.max_bytes {
                return self.push(out, offset, range, original_time, None);
            }
            *out = alone;
            return Err(offset + 1);
        }
        out.push_parts(self.timestamp, key, value, headers);
        Ok(())
    }
}
