//! Finds out by leader epoch whether the source still has what a partition has copied. Unlike a
//! comparison of batches, this works after the source has compacted its log.

use std::collections::BTreeMap;

use broker_base::ids::PartitionId;
use broker_replicas::partition::Partition;
use client::mirror_source::{ByPartition, EpochEnd, MirrorSource, explain, is_denied};
use client::{ClusterMetadata, TopicPartition};
use engine::metadata::CommonEnd;
use engine::mirror::{CopyState, SourceEpoch};
use engine::{LeaderEpoch, Offset};
use wire::mirror::StopReason;

use super::copier::{Copier, Entry};

/// A partition whose source has a leader that was not checked yet.
struct Check {
    id: PartitionId,
    name: TopicPartition,
    /// The local leader epoch.
    leader_epoch: LeaderEpoch,
    current_epoch: i32,
    /// The epoch in which the last records were copied.
    stored: Option<SourceEpoch>,
    common_end: Option<CommonEnd>,
}

/// Returns `None` if nothing was asked, or the source cannot tell. An error is worth retrying.
fn answer(
    answers: &ByPartition<EpochEnd>,
    name: &TopicPartition,
) -> Result<Option<EpochEnd>, String> {
    match answers.get(name) {
        Some(Ok(found)) => Ok(Some(*found).filter(|found| found.end >= 0)),
        Some(Err(error))
            if error.is_retriable()
                || is_denied(error)
                || matches!(error, client::Error::Authentication { .. }) =>
        {
            Err(explain(error).to_string())
        }
        Some(Err(_)) | None => Ok(None),
    }
}

impl Copier {
    /// Checks the partitions that have a new leader on either side.
    pub(super) async fn check_epochs(&self, source: &MirrorSource, metadata: &ClusterMetadata) {
        let checks = self.due_checks();
        let mut stored_epochs = BTreeMap::new();
        let mut previous_epochs = BTreeMap::new();
        for check in &checks {
            let stored = check.stored.map_or(-1, |stored| stored.epoch);
            if (0..check.current_epoch).contains(&stored) {
                stored_epochs.insert(check.name.clone(), stored);
            }
            // The current epoch starts where the one before it ends.
            if check.current_epoch > 0 && stored != check.current_epoch {
                previous_epochs.insert(check.name.clone(), check.current_epoch - 1);
            }
        }
        let ends = source.epoch_ends(metadata, &stored_epochs).await;
        let starts = source.epoch_ends(metadata, &previous_epochs).await;
        let mut entries = self.entries.borrow_mut();
        for check in checks {
            let Some(entry) =
                entries.get_mut(&check.id).filter(|entry| entry.epoch == check.leader_epoch)
            else {
                continue;
            };
            if let Ok(partition) = self.replicas.partition(check.id)
                && partition.borrow().active_leader_epoch() == Some(check.leader_epoch)
            {
                entry.error = check.judge(entry, &partition.borrow(), &ends, &starts).err();
            }
            if entry.checked_epoch.is_none() {
                self.refresh_due.notify_one();
            }
        }
    }

    fn due_checks(&self) -> Vec<Check> {
        let state = self.replicas.node.state();
        let entries = self.entries.borrow();
        let due = entries.iter().filter(|(_, entry)| {
            entry.checked_epoch.is_none() && !matches!(entry.state, CopyState::Stopped(_))
        });
        let checks = due.filter_map(|(id, entry)| {
            let link = state.image.topic_by_id(id.topic)?.active_link()?;
            Some(Check {
                id: *id,
                name: TopicPartition::new(&*entry.topic, id.index),
                leader_epoch: entry.epoch,
                current_epoch: entry.source_leader?.epoch,
                stored: link.history.source_epochs.get(&id.index).copied(),
                common_end: link.common_end(id.index),
            })
        });
        checks.collect()
    }
}

impl Check {
    fn judge(
        &self,
        entry: &mut Entry,
        partition: &Partition,
        ends: &ByPartition<EpochEnd>,
        starts: &ByPartition<EpochEnd>,
    ) -> Result<(), String> {
        let kept_by_source = match self.stored.zip(answer(ends, &self.name)?) {
            Some((stored, found)) => stored.common_end(found.epoch, found.end),
            None => Offset::MAX,
        };
        let shared_at_promotion =
            self.common_end.map_or(Offset::MAX, |common| shared_end(common, partition));
        let common_end = kept_by_source.min(shared_at_promotion);
        if common_end < partition.log().queued_end() {
            entry.diverged_at = Some(common_end);
            entry.state.stop(if common_end == kept_by_source {
                StopReason::SourceTruncated
            } else {
                StopReason::Diverged
            });
            return Ok(());
        }
        let start = answer(starts, &self.name)?.map_or(Offset::MAX, |previous| previous.end);
        let unchanged = self.stored.filter(|stored| stored.epoch == self.current_epoch);
        entry.checked_epoch = unchanged.or(Some(SourceEpoch { epoch: self.current_epoch, start }));
        Ok(())
    }
}

/// Returns how much this log still has of what the other cluster copied from it.
fn shared_end(common: CommonEnd, partition: &Partition) -> Offset {
    let kept = common.local_epoch.and_then(|copied| {
        let (epoch, end) = partition.log().end_offset_for_epoch(LeaderEpoch(copied.epoch))?;
        Some(copied.common_end(epoch.0, end))
    });
    kept.map_or(common.offset, |kept| kept.min(common.offset))
}
