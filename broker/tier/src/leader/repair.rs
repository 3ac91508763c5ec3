//! Repairs what a leader can of its partition's damage in the bucket.
//!
//! | Damage | Repair |
//! | --- | --- |
//! | A segment whose records are on this disk | It is uploaded again |
//! | An unreadable segment whose later records are | Those are uploaded, after a placeholder for the others |
//! | An unreadable chunk | A placeholder for its segments |
//! | A placeholder | The intact objects that the bucket has for its offsets |

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use broker_replicas::partition::PartitionRef;
use engine::Offset;
use engine::tier::{Chunk, ManifestEntry, ObjectKind, ObjectName, RemoteSegment};
use storage::ReadError;
use world::bucket::BucketError;

use super::draft::{ManifestDraft, RemoteTaskError};
use crate::keys::key;

/// A cycle starts no further repair after this time, so that uploads go on.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(3);

impl ManifestDraft<'_> {
    /// Repairs the oldest segment that can be repaired, and returns whether there was one. A segment stays queued until a
    /// later cycle finds that it was replaced.
    pub(super) async fn repair(
        &mut self,
        partition: &PartitionRef,
    ) -> Result<bool, RemoteTaskError> {
        let tiers = self.tiers;
        let id = self.log_state.id;
        if tiers.damage.manifests().contains(&id) && self.replace_lost_chunks().await? {
            return Ok(true);
        }
        let deadline = tiers.clock.tick() + REPAIR_TIME_MAX;
        while let Some(damaged) = tiers.damage.next_repair(id)
            && tiers.clock.tick() < deadline
        {
            if self.adopt_returned(damaged, deadline).await?
                || self.upload_again(partition, damaged).await?
            {
                return Ok(true);
            }
            tiers.damage.update(id, &damaged, |entry| entry.needs_repair = false);
        }
        Ok(false)
    }

    async fn replace_lost_chunks(&mut self) -> Result<bool, BucketError> {
        let chunks = self.manifest.newest_first().into_iter().filter_map(|entry| match entry {
            ManifestEntry::Chunk(chunk) => Some(*chunk),
            ManifestEntry::Segment(_) => None,
        });
        for chunk in chunks.collect::<Vec<_>>() {
            if self.read_chunk(&chunk).await?.is_none() {
                self.expand_chunks_from(chunk.base).await?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns a chunk's object, or `None` if it is lost.
    async fn read_chunk(&self, chunk: &Chunk) -> Result<Option<bytes::Bytes>, BucketError> {
        match self.tiers.requests.get(key(self.log_state.id, &chunk.name())).await {
            Ok(object) => Ok(chunk.decode(&object.bytes).is_ok().then_some(object.bytes)),
            Err(error) if self.tiers.requests.concerns_one_object(&error).await => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Moves the entries from an offset on out of their chunks, so that they can be replaced.
    async fn expand_chunks_from(&mut self, from: Offset) -> Result<(), BucketError> {
        while let Some(chunk) = self.manifest.last_chunk().copied().filter(|chunk| chunk.end > from)
        {
            match self.read_chunk(&chunk).await? {
                Some(object) => self
                    .manifest
                    .expand_last_chunk(&object, self.tiers.clock.wall_ms())
                    .expect("it is intact"),
                None => self.mark_lost(chunk.base..chunk.end, chunk.newest_ms),
            }
            self.has_changed = true;
        }
        Ok(())
    }

    fn mark_lost(&mut self, offsets: Range<Offset>, newest_ms: i64) {
        let placeholder =
            RemoteSegment::placeholder(offsets, self.log_state.epoch, self.tiers.requests.new_id());
        self.manifest.mark_lost(RemoteSegment { newest_ms, ..placeholder });
    }

    async fn adopt_returned(
        &mut self,
        placeholder: RemoteSegment,
        deadline: Duration,
    ) -> Result<bool, BucketError> {
        let is_replaced = matches!(self.manifest.find(placeholder.base), Some(ManifestEntry::Segment(it)) if *it != placeholder);
        if !placeholder.is_placeholder() || is_replaced {
            return Ok(false);
        }
        let tiers = self.tiers;
        let id = self.log_state.id;
        let mut names = tiers.requests.list_objects(id, &[ObjectKind::Segment]).await?;
        names.retain(|name| placeholder.refers_to(name) && name.epoch <= placeholder.epoch);
        names.retain(|name| {
            name.base >= placeholder.base
                || matches!(self.manifest.find(name.base), Some(ManifestEntry::Segment(it)) if it.name() != *name)
        });
        names.sort_unstable_by_key(|name| (name.base, Reverse((name.epoch, name.id))));
        let mut has_adopted = false;
        for name in names {
            if has_adopted && tiers.clock.tick() >= deadline {
                break;
            }
            let Some((segment, _)) =
                tiers.transfers.inspect(id, &name, self.manifest.epochs()).await?
            else {
                continue;
            };
            self.expand_chunks_from(segment.base).await?;
            if !self.manifest.is_deletion_pending(&name)
                && self.manifest.replace_placeholders(segment, tiers.clock.wall_ms())
            {
                tracing::info!(object = key(id, &name), "listed a segment in its manifest again");
                self.has_changed = true;
                has_adopted = true;
            }
        }
        Ok(has_adopted)
    }

    async fn upload_again(
        &mut self,
        partition: &PartitionRef,
        damaged: RemoteSegment,
    ) -> Result<bool, RemoteTaskError> {
        let tiers = self.tiers;
        let id = self.log_state.id;
        let name = partition.borrow().name().clone();
        let from = self
            .log_state
            .local_bases
            .first()
            .map_or(damaged.end, |first| damaged.base.max(*first));
        let to = damaged.end;
        if from >= to || (from > damaged.base && !self.may_split(&damaged).await) {
            return Ok(false);
        }
        let job =
            partition.borrow().uploads().reupload_job(from..to, self.manifest.cleaned_offset());
        let Some(job) = job else { return Ok(false) };
        self.expand_chunks_from(damaged.base).await?;
        if !matches!(self.manifest.find(from), Some(ManifestEntry::Segment(current)) if *current == damaged)
        {
            return Ok(false);
        }
        let object = ObjectName {
            base: from,
            epoch: self.log_state.epoch,
            id: tiers.requests.new_id(),
            kind: ObjectKind::Segment,
        };
        self.written_objects.push(object);
        let stored = match tiers.transfers.upload(id, object, job).await? {
            Ok(job) => job.manifest_entry(object.epoch, object.id),
            Err(error @ ReadError::SegmentChanged(_)) => return Err(error.into()),
            Err(error) => {
                tracing::error!(partition = %name, from, to, %error, "cannot upload a damaged segment again");
                return Ok(false);
            }
        };
        tiers.transfers.confirm_upload(id, &stored).await?;
        if from == damaged.base {
            self.manifest.replace(stored, tiers.clock.wall_ms());
        } else {
            self.mark_lost(damaged.base..to, damaged.newest_ms);
            self.manifest.replace_placeholders(stored, tiers.clock.wall_ms());
        }
        self.has_changed = true;
        tracing::warn!(partition = %name, from, to, "uploaded a damaged segment again from local disk");
        Ok(true)
    }

    /// Whether a placeholder for a segment's first records would hide none that can be read.
    async fn may_split(&self, damaged: &RemoteSegment) -> bool {
        let probed = self.tiers.requests.probe(self.log_state.id, damaged).await;
        matches!(probed, Err(BucketError::NotFound(_) | BucketError::Refused(_)))
    }
}
