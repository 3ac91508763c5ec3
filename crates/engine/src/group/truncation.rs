//! Rewinds a group's committed offsets after a log truncation has lost records (ADR 0026).
//!
//! A consumer keeps its position in memory. Unless it compares leader epochs, it would skip the new
//! records below that position. The group's members are therefore removed, as in an offset reset.
//! They rejoin and fetch the lowered offsets.

use std::sync::Arc;

use super::offsets::{CommittedOffset, truncation_epoch};
use super::protocol::{Group, StepContext};
use super::records::GroupRecord;
use super::{Groups, Request, StepOutput};
use crate::{Now, TopicPartition};

impl Groups {
    /// Applies new log truncations to the group of the request's sender.
    pub(super) fn apply_truncations(&mut self, request: &Request, now: Now) -> StepOutput {
        let Some(id) = request.sender_group() else { return StepOutput::default() };
        let group =
            self.groups.get(id).filter(|it| it.header().checked_version != self.cluster_version);
        match group.map(|it| Arc::clone(it.id())) {
            Some(id) => self.mutate_group(&id, now, Group::apply_truncations).1,
            None => StepOutput::default(),
        }
    }

    /// Whether the next [`Self::apply_truncations`] removes the group's members.
    pub(super) fn has_outdated_members(&mut self, id: &str, now: Now) -> bool {
        let group =
            self.groups.get(id).filter(|it| it.header().checked_version != self.cluster_version);
        let Some(id) = group.map(|it| Arc::clone(it.id())) else { return false };
        let check = |group: &mut Group, step: &mut StepContext<'_>| {
            let outdated = group.outdated_offsets(step);
            if outdated.is_empty() {
                group.header_mut().checked_version = step.cluster_version;
            }
            group.reads_any(&outdated)
        };
        self.mutate_group(&id, now, check).0
    }
}

impl Group {
    /// The offsets that were committed before their partition's latest truncation, with their corrected values.
    fn outdated_offsets(&self, step: &StepContext<'_>) -> Vec<(TopicPartition, CommittedOffset)> {
        let image = step.cluster.image();
        let corrected =
            step.offsets.group_offsets(self.id()).iter().filter_map(|(partition, stored)| {
                let truncation_epoch = truncation_epoch(image, partition);
                (truncation_epoch > stored.truncation_epoch
                    && !stored.is_set_aside(partition, image))
                .then(|| {
                    let (offset, leader_epoch) = stored.position(partition, image);
                    let committed = CommittedOffset {
                        offset,
                        leader_epoch,
                        truncation_epoch,
                        ..stored.clone()
                    };
                    (partition.clone(), committed)
                })
            });
        corrected.collect()
    }

    fn reads_any(&self, offsets: &[(TopicPartition, CommittedOffset)]) -> bool {
        self.member_count() > 0 && offsets.iter().any(|(it, _)| self.reads(&it.topic))
    }

    /// Removes the members if they subscribe to a truncated topic. The corrected offsets are stored
    /// in the same batch, so that members that join later are not removed again.
    fn apply_truncations(&mut self, step: &mut StepContext<'_>) {
        self.header_mut().checked_version = step.cluster_version;
        let outdated = self.outdated_offsets(step);
        if self.reads_any(&outdated) {
            let generation = self.header().generation.saturating_add(1);
            step.records.extend(self.fenced_record(generation, step));
            self.fence(generation, step);
        }
        let mut size = 0;
        for (partition, committed) in outdated {
            // A plain commit would discard the offset of an open transaction.
            if step.offsets.pending.contains(self.id(), &partition) {
                continue;
            }
            let group = Arc::clone(self.id());
            let record = GroupRecord::Offset { group, partition, committed: Some(committed) };
            size += GroupRecord::total_size(std::slice::from_ref(&record));
            if size > step.config.max_batch_bytes / 2 {
                break;
            }
            step.records.push(record);
        }
    }
}
