//! Uploads a segment again when verification finds its object damaged and the leader's disk still has the records.
//! Also lists lost segments again that have come back.

use std::cmp::Reverse;

use engine::Offset;
use engine::tier::{ManifestEntry, ObjectKind, ObjectName, RemoteSegment};
use storage::ReadError;
use world::bucket::BucketError;

use crate::partition::PartitionRef;
use crate::tier::key;
use crate::tier::manifest_draft::{ManifestDraft, RemoteTaskError};

impl ManifestDraft<'_> {
    /// Uploads a replacement for a damaged segment. The segment stays queued until a later cycle
    /// finds that it was replaced or cannot be repaired.
    pub(in crate::tier) async fn repair(
        &mut self,
        partition: &PartitionRef,
        damaged: RemoteSegment,
    ) -> Result<(), RemoteTaskError> {
        if !self.upload_again(partition, damaged).await? && !self.adopt_returned(damaged).await? {
            self.tiers
                .damage
                .update(self.log_state.id, &damaged, |entry| entry.needs_repair = false);
        }
        Ok(())
    }

    /// Moves the entries from an offset on out of their chunks, so that they can be replaced. Returns whether that worked.
    async fn expand_chunks_from(&mut self, from: Offset) -> Result<bool, RemoteTaskError> {
        let tiers = self.tiers;
        let id = self.log_state.id;
        while let Some(chunk) = self.manifest.last_chunk().filter(|chunk| chunk.end > from) {
            let object = tiers.requests.get(key(id, &chunk.name())).await;
            if matches!(object, Err(BucketError::NotFound(_) | BucketError::Refused(_))) {
                return Ok(false);
            }
            self.manifest.expand_last_chunk(&object?.bytes, tiers.clock.wall_ms())?;
            self.has_changed = true;
        }
        Ok(true)
    }

    /// Replaces a placeholder with the intact objects that the bucket now has for its offsets.
    async fn adopt_returned(
        &mut self,
        placeholder: RemoteSegment,
    ) -> Result<bool, RemoteTaskError> {
        if !placeholder.is_placeholder() {
            return Ok(false);
        }
        let id = self.log_state.id;
        let mut names = self.tiers.list_objects(id, &[ObjectKind::Segment]).await?;
        names.retain(|name| placeholder.refers_to(name) && name.epoch <= placeholder.epoch);
        names.sort_unstable_by_key(|name| (name.base, Reverse((name.epoch, name.id))));
        let mut has_adopted = false;
        for name in names {
            if let Some((segment, _)) =
                self.tiers.inspect(id, &name, self.manifest.epochs()).await?
                && self.expand_chunks_from(segment.base).await?
                && self.manifest.replace_placeholders(segment)
            {
                tracing::info!(object = key(id, &name), "a lost segment is back in the bucket");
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
        let (tiers, id, RemoteSegment { base: from, end: to, .. }) =
            (self.tiers, self.log_state.id, damaged);
        let name = partition.borrow().name().clone();
        let job = partition.borrow().reupload_job(from..to, self.manifest.cleaned_offset());
        let Some(job) = job else { return Ok(false) };
        if !self.expand_chunks_from(from).await? {
            return Ok(false);
        }
        if !matches!(self.manifest.find(from), Some(ManifestEntry::Segment(current)) if *current == damaged)
        {
            return Ok(false);
        }
        let object =
            ObjectName { epoch: self.log_state.epoch, id: tiers.new_id(), ..damaged.name() };
        self.written_objects.push(object);
        let stored = match tiers.upload(id, object, job).await? {
            Ok(job) => job.manifest_entry(object.epoch, object.id),
            Err(error @ ReadError::SegmentChanged(_)) => return Err(error.into()),
            Err(error) => {
                tracing::error!(partition = %name, from, to, %error, "cannot upload a damaged segment again");
                return Ok(false);
            }
        };
        tiers.confirm_upload(id, &stored).await?;
        self.manifest.replace(stored, tiers.clock.wall_ms());

        self.has_changed = true;
        tracing::warn!(partition = %name, from, to, "uploaded a damaged segment again from local disk");
        Ok(true)
    }
}
