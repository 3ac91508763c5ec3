//! Compacts remote segments in steps. Each step takes one cycle of the partition's remote tasks, so
//! uploads continue in between. For uncompacted topics, it merges groups of small segments.
//!
//! ```text
//! download a segment or group ─► rewrite it on local disk ─► upload ─► next manifest
//! ```

use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::compact::CompactionPlan;
use engine::tier::{Manifest, ManifestEntry, ObjectKind, ObjectName, RemoteSegment};
use storage::{CompactError, RemoteCompaction, RemoteSegmentReader};
use tokio::sync::OwnedSemaphorePermit;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::draft::{ManifestDraft, RemoteTaskError};
use crate::keys::key;
use crate::read::RemoteReadError;
use crate::requests::BucketOperation;
use crate::storage::TieredStorage;

/// A remote compaction pass in progress.
pub(super) struct CompactionPass {
    /// `None` while the job runs in the pool.
    job: Option<RemoteCompaction>,
    is_scanning_keys: bool,
    /// The next segment to process starts at this offset or ends after it.
    next_offset: Offset,
    /// Whether the pass depends on a manifest that is not committed yet.
    pub(super) has_uncommitted: bool,
    /// Only one pass runs at a time, which bounds the memory for the offset map.
    _permit: OwnedSemaphorePermit,
}

impl CompactionPass {
    pub(super) fn new(
        job: RemoteCompaction,
        permit: OwnedSemaphorePermit,
        has_uncommitted: bool,
    ) -> Self {
        let CompactionPlan { from: next_offset, merge_only: is_merge_only, .. } = job.plan();
        Self {
            next_offset,
            job: Some(job),
            is_scanning_keys: !is_merge_only,
            has_uncommitted,
            _permit: permit,
        }
    }

    /// Switches to rewriting segments from the first one, once the offset map is complete or full.
    fn start_rewrite(&mut self) {
        (self.is_scanning_keys, self.next_offset) = (false, 0);
    }

    pub(super) fn plan(&self) -> CompactionPlan {
        self.job.as_ref().expect("the job is present between steps").plan()
    }

    /// Runs blocking work on the job in the cleaner pool.
    async fn run<T: Send + 'static>(
        &mut self,
        tiers: &TieredStorage,
        work: impl FnOnce(&mut RemoteCompaction) -> T + Send + 'static,
    ) -> T {
        let mut job = self.job.take().expect("the job runs one step at a time");
        let work = move || {
            let result = work(&mut job);
            (job, result)
        };
        let (job, result) = blocking(&*tiers.transfers.tasks, Pool::Clean, work).await;
        self.job = Some(job);
        result
    }
}

impl ManifestDraft<'_> {
    /// Plans a compaction or merge, if one is worthwhile.
    pub(super) async fn plan_compaction(
        &mut self,
    ) -> Result<Option<CompactionPlan>, RemoteTaskError> {
        if !self.log_state.config.compact {
            return Ok(self.manifest.plan_merge(&self.log_state.config));
        }
        while let Some(chunk) = self.manifest.last_chunk() {
            let object = self.tiers.requests.get(key(self.log_state.id, &chunk.name())).await?;
            self.manifest.expand_last_chunk(&object.bytes, self.tiers.clock.wall_ms())?;
            self.has_changed = true;
        }
        Ok(self.manifest.plan_compaction(&self.log_state.config, self.tiers.clock.wall_ms()))
    }

    /// Runs the next step of a pass. Returns the bytes read and written, or `None` if the pass is
    /// complete.
    pub(super) async fn compact(
        &mut self,
        pass: &mut CompactionPass,
    ) -> Result<Option<u64>, RemoteTaskError> {
        let group = self.next_group(pass);
        if group.is_empty() {
            self.manifest.advance_cleaned_offset(pass.plan().to);
            self.has_changed = true;
            return Ok(None);
        }
        let result = self.step(pass, &group).await;
        let bases = group.into_iter().map(|it| it.base);
        pass.run(self.tiers, move |job| job.remove_temp_files(bases)).await;
        result.map(Some)
    }

    /// Returns the next segment to scan for keys, or the next group to rewrite as one segment.
    /// Empty when the pass is complete.
    fn next_group(&self, pass: &mut CompactionPass) -> Vec<RemoteSegment> {
        let to = pass.plan().to;
        if pass.is_scanning_keys {
            match self.manifest.find_by_timestamp(i64::MIN, pass.next_offset) {
                Some(ManifestEntry::Segment(segment)) if segment.base < to => {
                    return vec![*segment];
                }
                _ => pass.start_rewrite(),
            }
        }
        self.manifest.next_group(pass.next_offset, to, &self.log_state.config)
    }

    async fn step(
        &mut self,
        pass: &mut CompactionPass,
        group: &[RemoteSegment],
    ) -> Result<u64, RemoteTaskError> {
        let (mut segments, manifest) =
            (Vec::with_capacity(group.len()), Arc::new(self.manifest.clone()));
        for meta in group {
            match self.download(pass, *meta, &manifest).await {
                // Nothing has changed, so the next cycle repeats this step. If only this object fails, other
                // partitions would wait for the permit forever.
                Err(
                    RemoteTaskError::Bucket(BucketError::Unavailable(_))
                    | RemoteTaskError::RemoteRead(RemoteReadError::Bucket(BucketError::Unavailable(
                        _,
                    ))),
                ) if !self
                    .tiers
                    .requests
                    .is_isolated(BucketOperation::Get, &key(self.log_state.id, &meta.name())) =>
                {
                    return Ok(0);
                }
                downloaded => segments.push(downloaded?),
            }
        }
        let bytes_read: u64 = group.iter().map(|it| it.log_bytes).sum();
        if pass.is_scanning_keys {
            let [segment] = &segments[..] else { panic!("keys are scanned one segment at a time") };
            let (segment, end) = (Arc::clone(segment), segment.metadata().end);
            let has_capacity = pass.run(self.tiers, move |job| job.add_keys(&segment)).await?;
            pass.next_offset = end;
            if !has_capacity {
                pass.start_rewrite();
            }
            return Ok(bytes_read);
        }
        let epochs = self.manifest.epochs().clone();
        let upload = pass.run(self.tiers, move |job| job.rewrite_group(&segments, &epochs)).await?;
        let (base, epoch, id) = (upload.base(), self.log_state.epoch, self.tiers.requests.new_id());
        let name = ObjectName { base, epoch, id, kind: ObjectKind::Segment };
        self.written_objects.push(name);
        let upload = self.tiers.transfers.upload(self.log_state.id, name, upload).await?;
        let compacted = upload.map_err(CompactError::Read)?.manifest_entry(epoch, id);
        self.tiers.transfers.confirm_upload(self.log_state.id, &compacted).await?;
        self.manifest.replace(compacted, self.tiers.clock.wall_ms());
        (pass.next_offset, pass.has_uncommitted) = (compacted.end, true);
        self.has_changed = true;
        Ok(bytes_read + compacted.log_bytes)
    }

    /// Downloads a segment to local disk and verifies its checksum.
    async fn download(
        &self,
        pass: &mut CompactionPass,
        meta: RemoteSegment,
        manifest: &Arc<Manifest>,
    ) -> Result<Arc<RemoteSegmentReader>, RemoteTaskError> {
        let (tiers, id, manifest) = (self.tiers, self.log_state.id, Arc::clone(manifest));
        let segment = tiers
            .reader
            .retry_until_loaded(move |reader| reader.segment(id, &manifest, &meta))
            .await?;
        let store_part = async |part: Bytes, at: u64| -> Result<(), RemoteTaskError> {
            Ok(pass.run(tiers, move |job| job.write_download(&meta, &part, at)).await?)
        };
        tiers.transfers.read_verified(id, &meta, store_part).await?;
        Ok(segment)
    }
}
