//! Stores the list of damaged segments in the bucket, so that it survives a restart and other brokers see it.
//!
//! A marker is an empty object, named like its segment under [`PREFIX`]. A broker reads the list before it deletes
//! local copies or reports on a restore.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::tier::{ObjectName, topic_of};
use world::bucket::{BucketError, Condition};

use super::ENTRIES_MAX;
use crate::ids::PartitionId;
use crate::node::Node;
use crate::tier::{TieredStorage, key};

const PREFIX: &str = "damaged/";
/// How long one listing is used.
pub(in crate::tier) const LISTING_TTL: Duration = Duration::from_secs(30);

type SegmentId = (PartitionId, ObjectName);

/// The state of one segment's marker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    /// There is none, and a verification has to show whether one is needed.
    Absent,
    Needed,
    Stored,
}

#[derive(Default)]
pub(super) struct Markers {
    /// Locked while markers are read or changed.
    listed_at: tokio::sync::Mutex<Option<Duration>>,
    was_listed: AtomicBool,
    obsolete: Mutex<BTreeSet<SegmentId>>,
}

impl Markers {
    /// Whether this process knows the damage that was found before it started.
    pub(super) fn was_listed(&self) -> bool {
        self.was_listed.load(Ordering::Relaxed)
    }

    /// The segments whose markers are to be deleted.
    pub(super) fn obsolete(&self) -> MutexGuard<'_, BTreeSet<SegmentId>> {
        self.obsolete.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn marker_key((id, name): &SegmentId) -> String {
    format!("{PREFIX}{}", key(*id, name))
}

fn parse_key(marker: &str) -> Option<SegmentId> {
    let key = marker.strip_prefix(PREFIX)?;
    let (index, name) = key.split_once('/')?.1.split_once('/')?;
    Some((PartitionId { topic: topic_of(key)?, index: index.parse().ok()? }, name.parse().ok()?))
}

impl TieredStorage {
    /// Adds the marked segments to those that this broker knows, unless its last listing is younger than `age_max`.
    pub(in crate::tier) async fn read_damage_markers(
        self: &Arc<Self>,
        age_max: Duration,
    ) -> Result<(), BucketError> {
        let mut listed_at = self.damage.markers.listed_at.lock().await;
        let now = self.clock.tick();
        if listed_at.is_some_and(|at| now < at + age_max) {
            return Ok(());
        }
        let mut marked = BTreeSet::new();
        let mut pages = self.requests.list(PREFIX.to_owned());
        while marked.len() < ENTRIES_MAX
            && let Some(keys) = pages.next().await?
        {
            marked.extend(keys.iter().filter_map(|key| parse_key(key)));
        }
        for ((id, _), entry) in self.damage.entries().iter_mut() {
            if entry.marker == Marker::Stored && !marked.remove(&(*id, entry.segment.name())) {
                // Another broker has found it intact.
                entry.marker = Marker::Absent;
                entry.check_at = now;
            }
        }
        for segment in marked {
            self.adopt_marker(segment).await;
        }
        *listed_at = Some(now);
        self.damage.markers.was_listed.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn adopt_marker(self: &Arc<Self>, (id, name): SegmentId) {
        // An unreadable manifest is reported by itself, and keeps all local copies.
        let Ok(listed) = self.listed_segment(id, name.base).await else { return };
        let Some(segment) = listed.filter(|it| it.name() == name) else {
            // The metadata of other nodes may be older than the segment.
            if self.requests.node.get().is_some_and(|node| node.leadership().is_active) {
                self.damage.markers.obsolete().insert((id, name));
            }
            return;
        };
        if self.damage.markers.obsolete().contains(&(id, name)) {
            return;
        }
        let damage = format!("{} failed its last verification", key(id, &name));
        if self.damage.record(
            id,
            segment,
            self.describe_damage(id, &segment, &damage),
            self.clock.tick(),
        ) {
            self.suspect_partition(id);
        }
        self.damage.update(id, &segment, |entry| entry.marker = Marker::Stored);
    }

    /// Creates and deletes the markers whose segments have changed state.
    pub(in crate::tier) async fn write_damage_markers(
        &self,
        node: &Node,
    ) -> Result<(), BucketError> {
        let needed: Vec<_> = self
            .damage
            .entries()
            .iter()
            .filter(|(_, entry)| entry.marker == Marker::Needed)
            .map(|((id, _), entry)| (*id, entry.segment))
            .collect();
        let obsolete = self.damage.markers.obsolete().clone();
        if (needed.is_empty() && obsolete.is_empty()) || node.state().image.is_read_only_copy() {
            return Ok(());
        }
        self.claim(node).await?;
        let mut result = Ok(());
        for (id, segment) in needed {
            let _no_listing = self.damage.markers.listed_at.lock().await;
            match self
                .requests
                .put(marker_key(&(id, segment.name())), Bytes::new(), Condition::None)
                .await
            {
                Ok(()) => {
                    self.damage.update(id, &segment, |entry| entry.marker = Marker::Stored);
                    self.suspect_partition(id);
                }
                Err(error) => result = Err(error),
            }
        }
        self.requests.delete(obsolete.iter().map(marker_key).collect()).await?;
        let _no_listing = self.damage.markers.listed_at.lock().await;
        self.damage.markers.obsolete().retain(|segment| !obsolete.contains(segment));
        result
    }
}
