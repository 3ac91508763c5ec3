//! Lets stopped partitions continue. Each way costs records, so a user has to ask for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Settings;
use wire::mirror::{MirrorState, StopReason};
use wire::ownership::{Actor, Change, Object, ObjectKind};

use super::MirrorError;
use super::records::link_record;
use crate::ids::{LeaderEpoch, Offset, TopicPartition};
use crate::metadata::capacity::{Capacities, FILL_MAX_PERCENT, Room};
use crate::metadata::decision::Decision;
use crate::metadata::image::{Image, LogTruncation, MirrorLink, Partition, Topic};
use crate::metadata::record::Record;
use crate::metadata::topic_settings::TopicSettings;

/// The partitions to repair.
#[derive(Clone, Debug)]
pub struct RepairTarget {
    /// The mirror's name.
    pub mirror: Arc<str>,
    /// The only topic.
    pub topic: Option<String>,
    /// The only partition of that topic. It is copied again if it has not stopped.
    pub partition: Option<i32>,
    /// Whether to change nothing.
    pub is_preview: bool,
    /// The current time.
    pub now_ms: i64,
    /// The partitions that were just read in both clusters.
    pub bounds: BTreeMap<TopicPartition, LogBounds>,
    /// The brokers' disks.
    pub space: Capacities,
}

/// Where a partition starts and ends in both clusters.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogBounds {
    /// The log start offset on this cluster.
    pub copy_start: Offset,
    /// The log end offset on this cluster.
    pub copy_end: Offset,
    pub source_start: Offset,
    /// The source's high watermark.
    pub source_end: Offset,
    /// The size of the records that differ from the source's, once the leader has measured it.
    pub diverged_bytes: Option<u64>,
}

/// A sentence for each partition of a repair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairReport {
    /// What is done.
    pub repaired: Vec<String>,
    /// Why nothing is done.
    pub refused: Vec<String>,
}

#[derive(Clone, Copy)]
enum Repair {
    /// Continue at the source's log start offset.
    Skip,
    /// Set aside the records from this offset on, and copy the source's.
    Rewind(Offset, LogBounds),
}

/// Repairs the stopped partitions of a mirror.
///
/// Invariant: it changes only topics that are still read-only.
#[derive(Clone, Copy, Debug)]
pub struct MirrorRepair<'a> {
    image: &'a Image,
    actor: &'a Actor,
    topic_settings: TopicSettings<'a>,
}

impl<'a> MirrorRepair<'a> {
    pub(in crate::metadata) fn new(
        image: &'a Image,
        settings: &'a Settings,
        actor: &'a Actor,
    ) -> Self {
        Self { image, actor, topic_settings: TopicSettings::new(image, settings) }
    }

    /// Repairs partitions, or previews that.
    pub fn repair_mirror(
        &self,
        target: &RepairTarget,
    ) -> Decision<Result<RepairReport, MirrorError>> {
        if let Err(error) = self.check_repair_target(target) {
            return Decision::reply_only(Err(error));
        }
        let mut records = Vec::new();
        let mut report = RepairReport::default();
        let mut room = target.space.room(self.image, FILL_MAX_PERCENT);
        let topics = self.image.read_only_topics(&target.mirror);
        for (topic, link) in topics
            .filter(|(topic, _)| target.topic.as_deref().is_none_or(|name| *name == *topic.name))
        {
            let mut next = MirrorLink::clone(link);
            let indexes = target
                .partition
                .map_or_else(|| link.stopped.keys().copied().collect(), |index| vec![index]);
            for index in indexes {
                let bounds =
                    target.bounds.get(&TopicPartition::new(Arc::clone(&topic.name), index));
                let planned =
                    self.plan_repair(topic, link, index, bounds.copied()).and_then(|repair| {
                        reserve(repair, topic, index, &target.space, &mut room)?;
                        Ok(repair)
                    });
                match planned {
                    Ok(repair) => {
                        records.extend(apply(repair, topic, index, &mut next, target.now_ms));
                        report.repaired.push(format!(
                            "{}-{index}: {}",
                            topic.name,
                            describe(repair, link.history.diverged_at.get(&index).copied())
                        ));
                    }
                    Err(cause) => report.refused.push(format!("{}-{index}: {cause}", topic.name)),
                }
            }
            records.extend(link_record(self.image, topic.id, next));
        }
        Decision { records, reply: Ok(report) }.unless_validate_only(target.is_preview)
    }

    fn check_repair_target(&self, target: &RepairTarget) -> Result<(), MirrorError> {
        let mirror = self
            .image
            .mirror(&target.mirror)
            .ok_or_else(|| MirrorError::NotFound(Arc::clone(&target.mirror)))?;
        // A promotion must not rely on offsets from before a repair.
        if !matches!(mirror.state, MirrorState::Mirroring | MirrorState::Paused)
            || mirror.pending_part().is_some()
        {
            return Err(MirrorError::Refused(
                "a repair needs the state Mirroring or Paused, and no pending cut-over".to_owned(),
            ));
        }
        let has_topic = |name: &str| {
            self.image.read_only_topics(&target.mirror).any(|(topic, _)| *topic.name == *name)
        };
        match &target.topic {
            Some(name) if !has_topic(name) => {
                Err(MirrorError::Invalid(format!("the mirror does not copy a topic {name}")))
            }
            None if target.partition.is_some() => {
                Err(MirrorError::Invalid("a partition needs a topic".to_owned()))
            }
            _ => Ok(()),
        }
    }

    fn plan_repair(
        &self,
        topic: &Topic,
        link: &MirrorLink,
        index: i32,
        bounds: Option<LogBounds>,
    ) -> Result<Repair, String> {
        const DELETE: &str = "save what you need, and delete the topic here to copy it again; to keep settings such as \
                              its tiering, pause the mirror until you have created the topic with them";
        let partition = topic.partition(index).ok_or("there is no such partition")?;
        assert!(link.promotion.is_none(), "a promoted topic is not repaired");
        let is_compacted = self.topic_settings.of(topic).cleanup_policy.compact;
        let stop = link.stopped.get(&index);
        match stop {
            Some(StopReason::SourceRecreated) => {
                return Err(format!("the source has another topic with this name; {DELETE}"));
            }
            Some(StopReason::UnsupportedFormat) => {
                return Err("its oldest records cannot be copied; delete them in the source and run `klamm mirror retry`, or exclude the topic".to_owned());
            }
            _ => {}
        }
        let bounds = bounds.ok_or("it cannot be read in both clusters, so this may be the only copy; see `klamm mirror status`")?;
        let offset = match link.history.diverged_at.get(&index) {
            // Compaction may have dropped earlier values in favor of records that are now set aside.
            Some(offset) if is_compacted && bounds.source_start != *offset => 0,
            Some(offset) => *offset,
            None if !is_compacted && stop == Some(&StopReason::OvertakenByRetention) => {
                return Ok(Repair::Skip);
            }
            None => 0,
        };
        let object = Object::new(ObjectKind::Topic, &topic.name);
        self.image
            .check_change(self.actor, &object, Change::Trim)
            .map_err(|refusal| refusal.to_string())?;
        if topic.manifest_pointers.get(&index).is_some_and(|pointer| pointer.end > offset) {
            return Err(format!(
                "records from offset {offset} on are already in the bucket; {DELETE}"
            ));
        }
        if partition.leader.is_none() {
            return Err("it has no leader".to_owned());
        }
        Ok(Repair::Rewind(offset, bounds))
    }
}

/// Takes the room for the records that are set aside, which stay on the disks while the source's take their place.
fn reserve(
    repair: Repair,
    topic: &Topic,
    index: i32,
    space: &Capacities,
    room: &mut Room,
) -> Result<(), String> {
    const NEGLIGIBLE_BYTES: u64 = 16 << 10;
    let Repair::Rewind(offset, bounds) = repair else { return Ok(()) };
    let bytes = match bounds.diverged_bytes {
        Some(bytes) if offset > 0 => bytes,
        _ => space.required((topic.id, index)),
    };
    let replicas = &topic.partition(index).expect("the plan has checked it").replicas;
    if let Some(full) =
        replicas.iter().find(|id| bytes > NEGLIGIBLE_BYTES && !room.fits(**id, bytes))
    {
        let refusal =
            room.refusal(*full, TopicPartition::new(Arc::clone(&topic.name), index), bytes);
        return Err(format!(
            "its records cannot be set aside, because {refusal}; free space, purge deleted topics, or grow the volume"
        ));
    }
    for id in replicas {
        room.take(*id, bytes);
    }
    Ok(())
}

fn describe(repair: Repair, diverged_at: Option<Offset>) -> String {
    let Repair::Rewind(offset, bounds) = repair else {
        return "skip the records that the source has deleted, and abort the transactions that are open before them".to_owned();
    };
    let mut steps = vec![match offset {
        0 => "set all records aside, and copy what the source still has".to_owned(),
        _ => format!("set the records from offset {offset} on aside"),
    }];
    let first = offset.max(bounds.copy_start);
    if first < bounds.source_start {
        steps.push(format!(
            "offsets {first} to {} will not return, because the source lacks them",
            bounds.source_start - 1
        ));
    }
    let shared_end =
        diverged_at.unwrap_or(Offset::MAX).min(bounds.source_end).max(bounds.copy_start);
    if offset == 0 && shared_end < bounds.copy_end {
        steps
            .push(format!("only this cluster has offsets {shared_end} to {}", bounds.copy_end - 1));
    }
    steps.push(format!("groups that run here go back to offset {offset}"));
    steps.join("; ")
}

fn apply(
    repair: Repair,
    topic: &Topic,
    index: i32,
    link: &mut MirrorLink,
    now_ms: i64,
) -> Option<Record> {
    let was_overtaken = link.stopped.remove(&index) == Some(StopReason::OvertakenByRetention);
    let history = &mut link.history;
    history.diverged_at.remove(&index);
    if was_overtaken || matches!(repair, Repair::Rewind(0, _)) {
        history.pending_recounts.remove(&index);
        history.restarted_at_ms.insert(index, now_ms);
    }
    let Repair::Rewind(end_offset, _) = repair else { return None };
    // The new epoch fences uploads, and tells the records that follow from those that are set aside.
    let current = topic.partition(index).expect("the plan has checked it");
    let leader_epoch = LeaderEpoch(current.leader_epoch.0 + 1);
    let mut partition =
        Partition { leader_epoch, partition_epoch: current.partition_epoch + 1, ..current.clone() };
    partition.record_truncation(end_offset);
    history.rewinds.insert(index, LogTruncation { leader_epoch, end_offset });
    Some(Record::Partition { topic_id: topic.id, index, partition })
}
