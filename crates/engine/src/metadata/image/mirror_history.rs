//! What mirrors remember for their successors and for repairs (ADR 0045).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::Properties;
use wire::acl::Acl;
use wire::mirror::MirrorSpec;

use super::{Image, LogTruncation, Mirror, MirrorLink};
use crate::ids::{Offset, TopicId};
use crate::mirror::{Selection, SourceEpoch};

/// The additional state of a [`Mirror`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorHistory {
    /// This cluster's ACLs for mirrored topics and groups that have no counterpart in the source.
    pub local_acls: BTreeSet<Arc<Acl>>,
    /// The overrides that the mirror has set, by group.
    pub group_settings: BTreeMap<String, Properties>,
    /// The last request to cut over chosen topics and groups.
    pub part: Option<MirrorPart>,
    /// The groups that were cut over that way, and are no longer copied.
    pub moved_groups: BTreeSet<String>,
    /// The source's IDs of the promoted topics, including those that were deleted here since.
    pub promoted_ids: BTreeSet<TopicId>,
    /// When each topic was cut over before the rest. It is not copied again if it is deleted here.
    pub moved_topics: BTreeMap<String, i64>,
    /// The groups that read only such topics. Their settings and ACLs no longer follow.
    pub released_groups: BTreeSet<String>,
    /// The ACLs that the predecessor had copied to the source, and that were revoked there since.
    pub revoked_in_source: BTreeSet<Arc<Acl>>,
}

impl MirrorHistory {
    /// Whether a group's settings and ACLs are this cluster's own by now.
    pub fn has_released(&self, group: &str) -> bool {
        self.moved_groups.contains(group) || self.released_groups.contains(group)
    }
}

/// Topics and groups that are cut over while the rest go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorPart {
    /// Regular expressions for the topics.
    pub topics: Vec<String>,
    /// Regular expressions for the groups.
    pub groups: Vec<String>,
    /// Whether they were cut over.
    pub is_done: bool,
}

impl MirrorPart {
    /// Compiles the patterns.
    ///
    /// # Errors
    /// The first invalid one.
    pub fn selection(&self) -> Result<Selection, String> {
        Selection::new(&MirrorSpec {
            topics: self.topics.clone(),
            groups: self.groups.clone(),
            ..MirrorSpec::default()
        })
    }
}

/// What the promoted mirrors from one source have left. A later mirror between the two clusters, in
/// either direction, continues from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormerMirror {
    /// The ACLs that followed the source.
    pub copied_acls: BTreeSet<Arc<Acl>>,
    /// As in [`MirrorHistory`].
    pub local_acls: BTreeSet<Arc<Acl>>,
    /// As in [`MirrorHistory`].
    pub group_settings: BTreeMap<String, Properties>,
    /// The overrides that did not follow the source, by group.
    pub local_group_settings: BTreeMap<String, Properties>,
}

/// The additional state of a [`MirrorLink`]. The maps are by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkHistory {
    /// Numbers the links between two topics, in either direction, from 1.
    pub generation: i32,
    /// The source's epochs. A leader appends only once the current one is stored here.
    pub source_epochs: BTreeMap<i32, SourceEpoch>,
    /// Set if the topic had records when it was adopted, until it has caught up.
    pub adoption: Option<Adoption>,
    /// For stopped partitions, the first offset that differs from the source.
    pub diverged_at: BTreeMap<i32, Offset>,
    /// The last truncation that a repair has ordered. Each replica applies it before it leads.
    pub rewinds: BTreeMap<i32, LogTruncation>,
    /// When a repair let a partition start again, until it has caught up.
    pub restarted_at_ms: BTreeMap<i32, i64>,
    /// Values that the source had for itself when it was the copy. They do not follow.
    pub ignored_settings: Properties,
    /// When the topic was promoted.
    pub promoted_at_ms: Option<i64>,
    /// The overrides that did not follow the source at that time.
    pub local_settings: Properties,
    /// The producers whose last transactions a failover may have torn.
    pub recent_producers: BTreeSet<i64>,
    /// Whether this cluster's own retention may have removed records that the source kept.
    pub had_own_retention: bool,
    /// The same for the source, when it was the copy. Its log start then does not follow.
    pub ignores_source_start: bool,
    /// The source's `delete.retention.ms`.
    pub tombstone_retention: Option<TombstoneRetention>,
    /// The partitions whose leaders have yet to finish a [`Recount`](crate::mirror::Recount).
    pub pending_recounts: BTreeSet<i32>,
    /// The source's log starts that were ahead at the adoption. Only later ones follow.
    pub ignored_starts: BTreeMap<i32, Offset>,
}

/// How long the source keeps tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TombstoneRetention {
    /// The last value.
    pub current_ms: i64,
    /// The lowest value since the topic was last complete.
    pub lowest_ms: i64,
    /// Whether the source compacts the topic.
    pub is_compacted: bool,
}

/// What an adopted topic is known to share with its source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Adoption {
    /// The topic has all tombstones that the source got before this time.
    pub shared_until_ms: Option<i64>,
    /// Where the previous link ended, for the partitions whose leaders have not checked it yet.
    pub common_ends: BTreeMap<i32, CommonEnd>,
}

/// The end of the records that two copies of a partition share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommonEnd {
    /// The first offset that was not copied.
    pub offset: Offset,
    /// If this cluster was the source, its epoch at the time. It may have lost records since.
    pub local_epoch: Option<SourceEpoch>,
}

impl Mirror {
    /// Whether all or some topics and groups wait for their cut-over.
    pub fn is_cutting_over(&self) -> bool {
        self.state == wire::mirror::MirrorState::CuttingOver || self.pending_part().is_some()
    }

    /// Returns the chosen topics and groups while they wait for their cut-over.
    pub fn pending_part(&self) -> Option<&MirrorPart> {
        self.history.part.as_ref().filter(|part| !part.is_done)
    }
}

impl MirrorLink {
    /// Whether the topic may have records that the source is not known to continue.
    pub fn is_unconfirmed(&self, image: &Image) -> bool {
        let may_adopt = image.mirror(&self.mirror).is_some_and(|mirror| mirror.spec.adopt_existing);
        // A link from before the level was finalized has no generation.
        let is_unrecorded = may_adopt && self.history.generation == 0;
        self.complete_as_of_ms.is_none() && (self.history.adoption.is_some() || is_unrecorded)
    }

    /// Whether a partition has never been complete, so that it loses nothing if it follows the
    /// source's log start.
    pub fn is_first_copy(&self, image: &Image) -> bool {
        self.complete_as_of_ms.is_none() && !self.is_unconfirmed(image)
    }

    /// Whether a partition that ends at `end` may continue at the source's later log start offset.
    pub fn may_skip(&self, image: &Image, index: i32, end: Offset, follows_start: bool) -> bool {
        let is_related = !self.is_unconfirmed(image) || self.history.generation > 1;
        self.is_first_copy(image)
            || (end == 0 && self.complete_as_of_ms.is_none())
            || self.history.restarted_at_ms.contains_key(&index)
            || (follows_start && is_related)
    }

    /// Returns a time before which a partition has missed no tombstone, if one is known.
    pub fn tombstones_complete_ms(&self, image: &Image, index: i32) -> Option<i64> {
        let of_topic = match &self.history.adoption {
            Some(adoption) => adoption.shared_until_ms,
            None if self.is_first_copy(image) => Some(self.since_ms),
            None => self.complete_as_of_ms,
        };
        of_topic.max(self.history.restarted_at_ms.get(&index).copied())
    }

    /// Returns for how long the source has kept tombstones since that time, if it tells.
    pub fn tombstone_retention_ms(&self, index: i32) -> Option<i64> {
        let retention = self.history.tombstone_retention?;
        let is_restarted = self.history.restarted_at_ms.contains_key(&index);
        Some(if is_restarted { retention.current_ms } else { retention.lowest_ms })
    }

    /// Whether the source's log `start` comes from a deletion since the topic became its copy.
    pub fn is_new_start(&self, index: i32, start: Offset) -> bool {
        self.history.adoption.is_none() && self.history.ignored_starts.get(&index) < Some(&start)
    }

    /// Whether a repair may have to set a partition's last records aside.
    pub fn may_be_rewound(&self, index: i32) -> bool {
        self.history.diverged_at.contains_key(&index) || self.common_end(index).is_some()
    }

    /// Returns where the previous link ended, until the partition's leader has checked it.
    pub fn common_end(&self, index: i32) -> Option<CommonEnd> {
        self.history.adoption.as_ref()?.common_ends.get(&index).copied()
    }

    /// Whether a partition's leader may append what it fetched in this epoch of the source.
    pub fn may_append(&self, index: i32, source_epoch: i32, needs_recount: bool) -> bool {
        let stored = self.history.source_epochs.get(&index).map(|stored| stored.epoch);
        stored == Some(source_epoch)
            && self.common_end(index).is_none()
            && self.history.pending_recounts.contains(&index) == needs_recount
    }
}

impl Image {
    /// Returns what promoted mirrors from this cluster ID have left.
    pub fn former_mirror(&self, source_cluster_id: &str) -> Option<&Arc<FormerMirror>> {
        self.former_mirrors.get(source_cluster_id)
    }

    /// Returns the cluster IDs that have a [`FormerMirror`].
    pub fn former_sources(&self) -> impl Iterator<Item = &Arc<str>> {
        self.former_mirrors.keys()
    }

    pub(super) fn set_former_mirror(
        &mut self,
        source: &Arc<str>,
        former: Option<&Arc<FormerMirror>>,
    ) {
        match former {
            Some(former) => self.former_mirrors.insert(Arc::clone(source), Arc::clone(former)),
            None => self.former_mirrors.remove(source),
        };
    }
}
