//! Stores the start offsets that a mirror has read from its source.

use std::collections::BTreeMap;

use super::ShareStep;
use super::records::ShareRecord;
use crate::Offset;
use crate::group::ImportReply;
use crate::share::{PartitionKey, ShareError};

/// A share group's start offset in the source.
#[derive(Clone, Copy, Debug)]
pub struct ImportedStart {
    pub offset: Offset,
    /// Whether an existing start offset is left alone.
    pub only_if_missing: bool,
}

impl ShareStep<'_> {
    /// Sets start offsets in mirrored topics to the source's. It keeps its own where it runs on this
    /// cluster, or has got further here.
    pub fn import_offsets(
        &mut self,
        imported: &BTreeMap<PartitionKey, ImportedStart>,
    ) -> Result<ImportReply, ShareError> {
        let image = self.cluster.image();
        let positions = self.group.positions(image).filter(|position| position.offset >= 0);
        let starts: BTreeMap<PartitionKey, Offset> = positions
            .map(|position| ((position.topic_id, position.partition.partition), position.offset))
            .collect();
        let mut changes = BTreeMap::new();
        let mut reply = ImportReply::default();
        for (key, source) in imported {
            let Some(topic) = image.topic_by_id(key.0) else { continue };
            let Some(link) = topic.active_link() else { continue };
            let mut keep_own = || {
                reply.is_local = true;
                if !source.only_if_missing {
                    reply.drift.add(starts.get(key).copied().unwrap_or(0), source.offset);
                }
            };
            let members = self.group.subscribers.get(&*topic.name);
            if members.is_some_and(|it| !it.is_empty()) && !self.group.header.is_silent {
                keep_own();
                continue;
            }
            // What the group did before the topic became a copy does not count.
            let stored = self
                .group
                .partitions
                .get(key)
                .filter(|stored| stored.written_at_ms >= link.since_ms);
            match (starts.get(key).copied(), stored) {
                (Some(_), _) if source.only_if_missing => {}
                (Some(start), Some(stored))
                    if start == source.offset
                        && (stored.imported_start == Some(start)
                            || stored.snapshot.completed() > 0) => {}
                (Some(start), Some(stored))
                    if start > source.offset && stored.imported_start != Some(start) =>
                {
                    keep_own();
                }
                _ => drop(changes.insert(*key, source.offset)),
            }
        }
        if !changes.is_empty() {
            let mut records = self.start_offset_records(&changes, |_, _| {});
            for record in &mut records {
                if let ShareRecord::Partition(_, Some(stored)) = record {
                    stored.imported_start = stored.snapshot.start();
                    stored.written_at_ms = self.now.wall_ms;
                }
            }
            self.write(records)?;
        }
        Ok(reply)
    }
}
