//! Uploads the segments that are due in one cycle. Each takes several requests in a row, so a backlog is
//! uploaded several segments at a time, and committed with one manifest.

use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::tier::{ObjectKind, ObjectName, RemoteSegment};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use storage::CopyJob;

use super::draft::{ManifestDraft, RemoteTaskError};
use crate::limits::TRANSFER_PART_BYTES;
use crate::storage::TieredStorage;

/// The maximum number of segments in one cycle.
pub(super) const SEGMENTS_MAX: usize = 32;
/// No further upload starts after this time, because disk space is freed only after the commit.
const START_WINDOW: Duration = Duration::from_secs(3);

impl ManifestDraft<'_> {
    /// Uploads consecutive segments, and adds those before the first failure to the manifest. Skips them if a
    /// recovered manifest already covers the first offset.
    ///
    /// If the first one fails, its error is kept in `upload_error`: a full store may still accept a manifest that
    /// frees space. A later one is the first of the next cycle.
    pub(super) async fn upload_segments(
        &mut self,
        jobs: Vec<CopyJob>,
    ) -> Result<(), RemoteTaskError> {
        let mut jobs = jobs.into_iter().peekable();
        if self.manifest.end() > jobs.peek().map(CopyJob::base) {
            return Ok(());
        }
        let tiers = self.tiers;
        let deadline = tiers.clock.tick() + START_WINDOW;
        let mut running = FuturesOrdered::new();
        let mut uploaded = Vec::new();
        let mut error = None;
        loop {
            while error.is_none()
                && (uploaded.is_empty() || tiers.clock.tick() < deadline)
                && let Some(job) = jobs.peek()
            {
                // A partition may always upload one segment. More would only delay the commits of a broker that is busy
                // or has a rate limit.
                let parts = u32::try_from(job.bytes().div_ceil(TRANSFER_PART_BYTES as u64))
                    .unwrap_or(u32::MAX);
                let permit = tiers.transfers.backlog_permits.try_acquire_many(parts).ok();
                let window_bytes = tiers
                    .transfers
                    .rates
                    .upload
                    .limit()
                    .unwrap_or(u64::MAX)
                    .saturating_mul(START_WINDOW.as_secs());
                let is_limited = running.len() as u64 * job.bytes() >= window_bytes
                    || tiers.transfers.has_failed_upload(self.log_state.id);
                if !running.is_empty() && (permit.is_none() || is_limited) {
                    break;
                }
                let job = jobs.next().expect("there is a next job");
                let name = ObjectName {
                    base: job.base(),
                    epoch: self.log_state.epoch,
                    id: tiers.requests.new_id(),
                    kind: ObjectKind::Segment,
                };
                self.written_objects.push(name);
                let upload = upload_verified(tiers, self.log_state.id, name, job);
                running.push_back(async move {
                    let _permit = permit;
                    upload.await
                });
            }
            match running.next().await {
                None => break,
                Some(_) if error.is_some() => {}
                Some(Ok(segment)) => uploaded.push(segment),
                Some(Err(first_error)) => error = Some(first_error),
            }
        }
        self.has_orphans |= error.is_some();
        self.upload_error = if uploaded.is_empty() { error } else { None };
        for segment in uploaded {
            self.add_segment(segment).await?;
        }
        Ok(())
    }
}

async fn upload_verified(
    tiers: &Arc<TieredStorage>,
    id: PartitionId,
    name: ObjectName,
    job: CopyJob,
) -> Result<RemoteSegment, RemoteTaskError> {
    let segment = tiers.transfers.upload(id, name, job).await??.manifest_entry(name.epoch, name.id);
    tiers.transfers.confirm_upload(id, &segment).await?;
    Ok(segment)
}
