//! Keeps the last batch of each partition, so that a member that takes one record at a time
//! downloads each batch once.

use std::collections::VecDeque;

use bytes::Bytes;
use wire::queue::CachedBatch;
use wire::record::Header;
use wire::{Tag, TaggedFields};

use super::PartitionKey;

/// Beyond this, the batches of the partitions that were used least recently are dropped.
const BYTES_MAX: usize = 64 << 20;

struct Entry {
    partition: PartitionKey,
    id: CachedBatch,
    batch: Bytes,
}

#[derive(Default)]
pub(super) struct BatchCache(VecDeque<Entry>);

impl BatchCache {
    /// The tagged fields that offer the batches in a fetch of one record.
    pub(super) fn offer(&self) -> TaggedFields {
        TaggedFields::with(Tag::CachedBatches, |w| self.0.iter().for_each(|it| it.id.write(w)))
    }

    /// Returns the batch that the broker has sent, or the one that it has left out.
    pub(super) fn resolve(&mut self, partition: PartitionKey, sent: Bytes) -> Bytes {
        let index = self.0.iter().position(|it| it.partition == partition);
        let kept = index.and_then(|it| self.0.remove(it));
        let batch = match kept {
            Some(kept) if sent.is_empty() => kept.batch,
            _ => sent,
        };
        if let Ok(header) = Header::parse(&batch)
            && header.size == batch.len()
            && header.record_count > 1
        {
            let id = CachedBatch::new(partition, &header);
            self.0.push_back(Entry { partition, id, batch: batch.clone() });
        }
        while self.0.len() > CachedBatch::MAX
            || self.0.iter().map(|it| it.batch.len()).sum::<usize>() > BYTES_MAX
        {
            self.0.pop_front();
        }
        batch
    }
}
