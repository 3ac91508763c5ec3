//! Stores what the leaders report about a mirror's partitions.

use std::collections::BTreeMap;

use wire::mirror::StopReason;

use super::MirrorControl;
use super::records::link_record;
use crate::ids::{LeaderEpoch, Offset, TopicId};
use crate::metadata::decision::Decision;
use crate::metadata::image::{MirrorLink, Topic};
use crate::mirror::SourceEpoch;

/// The shortest interval at which a compacted topic's progress is stored.
const PROGRESS_INTERVAL_MIN_MS: i64 = 10_000;

/// What the leaders have reported about a topic. The maps are by partition.
#[derive(Clone, Debug, Default)]
pub struct TopicProgress {
    /// The partitions that their leaders have stopped.
    pub stopped: BTreeMap<i32, StopReason>,
    /// For some of those, the first offset that differs from the source.
    pub diverged_at: BTreeMap<i32, Offset>,
    /// The source's epochs that leaders wait for.
    pub epochs: BTreeMap<i32, CheckedEpoch>,
    /// The topic has everything that the source had at this time.
    pub complete_as_of_ms: Option<i64>,
    /// The source's log starts that are ahead of the copy's.
    pub later_starts: BTreeMap<i32, Offset>,
}

/// An epoch of the source in which a leader found its log to match.
#[derive(Clone, Copy, Debug)]
pub struct CheckedEpoch {
    pub source: SourceEpoch,
    /// The leader's own epoch. A later leader may have another log.
    pub leader_epoch: LeaderEpoch,
    /// Whether that leader has a recount ahead.
    pub needs_recount: bool,
}

impl MirrorControl<'_> {
    /// Stores the progress that must survive a restart.
    pub fn record_mirror_progress(
        &self,
        progress: &BTreeMap<TopicId, TopicProgress>,
    ) -> Decision<()> {
        let records = progress.iter().filter_map(|(id, progress)| {
            let topic = self.image.topic_by_id(*id)?;
            link_record(self.image, *id, self.advanced_link(topic, progress)?)
        });
        Decision { records: records.collect(), reply: () }
    }

    fn advanced_link(&self, topic: &Topic, progress: &TopicProgress) -> Option<MirrorLink> {
        let link = topic.active_link()?;
        let complete_as_of_ms =
            progress.complete_as_of_ms.filter(|time| self.is_progress_due(topic, link, *time));
        if complete_as_of_ms.is_none() && progress.stopped.is_empty() && progress.epochs.is_empty()
        {
            return None;
        }
        let mut link = MirrorLink::clone(link);
        link.stopped.extend(&progress.stopped);
        link.history.diverged_at.extend(&progress.diverged_at);
        for (index, checked) in &progress.epochs {
            if topic
                .partition(*index)
                .is_some_and(|partition| partition.leader_epoch == checked.leader_epoch)
            {
                link.history.source_epochs.insert(*index, checked.source);
                if checked.needs_recount {
                    link.history.pending_recounts.insert(*index);
                } else {
                    link.history.pending_recounts.remove(index);
                }
                if let Some(adoption) = &mut link.history.adoption {
                    adoption.common_ends.remove(index);
                }
            }
        }
        if let Some(time) = complete_as_of_ms {
            link.complete_as_of_ms = Some(time);
            if link.history.adoption.take().is_some() {
                link.history.ignored_starts.clone_from(&progress.later_starts);
            }
            if let Some(retention) = &mut link.history.tombstone_retention {
                retention.lowest_ms = retention.current_ms;
            }
            link.history.restarted_at_ms.retain(|_, restarted| *restarted >= time);
        }
        Some(link)
    }

    fn is_progress_due(&self, topic: &Topic, link: &MirrorLink, complete_as_of_ms: i64) -> bool {
        let Some(stored) = link.complete_as_of_ms else { return true };
        if link.history.restarted_at_ms.values().any(|restarted| *restarted < complete_as_of_ms) {
            return true;
        }
        let age = complete_as_of_ms - stored;
        if age < PROGRESS_INTERVAL_MIN_MS {
            return false;
        }
        let config = self.topic_settings.of(topic);
        let retention_ms = link
            .history
            .tombstone_retention
            .map_or(config.delete_retention_ms, |retention| retention.lowest_ms);
        let is_compacted_there =
            link.history.tombstone_retention.is_some_and(|source| source.is_compacted);
        (config.cleanup_policy.compact || is_compacted_there) && age >= retention_ms / 8
    }
}
