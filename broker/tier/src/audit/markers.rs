//! Stores the list of damaged segments in the bucket, so that it survives a restart and other brokers see it.
//!
//! A marker is an empty object, named like its segment under [`PREFIX`]. A broker reads the list before it deletes
//! local copies or reports on a restore.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::node::Node;
use bytes::Bytes;
use engine::tier::topic_of;
use world::bucket::{BucketError, Condition};

use super::Auditor;
use crate::damage::{ENTRIES_MAX, Marker, SegmentId};
use crate::keys::key;

const PREFIX: &str = "damaged/";
/// How long one listing is used.
pub(crate) const LISTING_TTL: Duration = Duration::from_secs(30);

/// When the markers were read.
#[derive(Default)]
pub(super) struct Listing {
    /// Locked while markers are read or changed.
    listed_at: tokio::sync::Mutex<Option<Duration>>,
    was_read: AtomicBool,
}

impl Listing {
    /// Whether this process knows the damage that was found before it started.
    pub(super) fn was_read(&self) -> bool {
        self.was_read.load(Ordering::Relaxed)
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

impl Auditor {
    /// Adds the marked segments to those that this broker knows, unless its last listing is younger than `age_max`.
    pub(crate) async fn read_damage_markers(&self, age_max: Duration) -> Result<(), BucketError> {
        let mut listed_at = self.markers.listed_at.lock().await;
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
        self.markers.was_read.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn adopt_marker(&self, (id, name): SegmentId) {
        // An unreadable manifest is reported by itself, and keeps all local copies.
        let Ok(listed) = self.reader.listed_segment(id, name.base).await else { return };
        let Some(segment) = listed.filter(|it| it.name() == name) else {
            // The metadata of other nodes may be older than the segment.
            if self.requests.node.as_ref().is_some_and(|node| node.leadership().is_active) {
                self.damage.obsolete_markers().insert((id, name));
            }
            return;
        };
        if self.damage.obsolete_markers().contains(&(id, name)) {
            return;
        }
        let damage = format!("{} failed its last verification", key(id, &name));
        if self.damage.record(
            id,
            segment,
            self.describe_damage(id, &segment, &damage),
            self.clock.tick(),
        ) {
            self.damage.suspect_partition(id);
        }
        self.damage.update(id, &segment, |entry| entry.marker = Marker::Stored);
    }

    /// Creates and deletes the markers whose segments have changed state.
    pub(crate) async fn write_damage_markers(&self, node: &Node) -> Result<(), BucketError> {
        let needed: Vec<_> = self
            .damage
            .entries()
            .iter()
            .filter(|(_, entry)| entry.marker == Marker::Needed)
            .map(|((id, _), entry)| (*id, entry.segment))
            .collect();
        let obsolete = self.damage.obsolete_markers().clone();
        if (needed.is_empty() && obsolete.is_empty()) || node.state().image.only_reads_bucket() {
            return Ok(());
        }
        self.owner.claim(node).await?;
        let mut result = Ok(());
        for (id, segment) in needed {
            let _no_listing = self.markers.listed_at.lock().await;
            match self
                .requests
                .put(marker_key(&(id, segment.name())), Bytes::new(), Condition::None)
                .await
            {
                Ok(()) => {
                    self.damage.update(id, &segment, |entry| entry.marker = Marker::Stored);
                    self.damage.suspect_partition(id);
                }
                Err(error) => result = Err(error),
            }
        }
        self.requests.delete(obsolete.iter().map(marker_key).collect()).await?;
        let _no_listing = self.markers.listed_at.lock().await;
        self.damage.obsolete_markers().retain(|segment| !obsolete.contains(segment));
        result
    }
}
