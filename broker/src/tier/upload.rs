//! Uploads a segment in parts. A pool thread reads and verifies each part, and the control thread
//! sends it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use storage::{CopyJob, ReadError};
use world::bucket::{BucketError, Upload};
use world::clock::Clock;
use world::tasks::{Pool, blocking};

use super::TieredStorage;
use super::requests::{BucketOperation, with_timeout};

/// The maximum segment data in flight per broker, in MiB.
pub(super) const IN_FLIGHT_MIB_MAX: usize = 24;
/// The size of a part in MiB.
pub(super) const PART_MIB: u32 = 8;
const PART_BYTES: usize = (PART_MIB as usize) << 20;
/// The attempts per part before the upload fails, and the initial backoff between them.
const PART_ATTEMPTS: u32 = 5;
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);

impl TieredStorage {
    /// Uploads a segment. Returns the job, which then describes the uploaded data, or the error
    /// from reading the local segment.
    ///
    /// # Errors
    /// Fails if the store does not accept the upload.
    pub(super) async fn upload(
        self: &Arc<Self>,
        key: String,
        job: CopyJob,
    ) -> Result<Result<CopyJob, ReadError>, BucketError> {
        let tiers = Arc::clone(self);
        let work = move |bucket: &Arc<dyn world::Bucket>| -> world::clock::LocalFuture<_> {
            let mut upload = bucket.upload(&key);
            Box::pin(async move {
                let result = tiers.send_parts(&mut *upload, job).await;
                if !matches!(result, Ok(Ok(_))) {
                    abort_upload(&*tiers.clock, &mut *upload).await;
                }
                result
            })
        };
        self.requests.execute(BucketOperation::Upload, 1, work).await
    }

    async fn send_parts(
        &self,
        upload: &mut dyn Upload,
        mut job: CopyJob,
    ) -> Result<Result<CopyJob, ReadError>, BucketError> {
        // The first part of a multipart upload also accounts for the initial request and the final
        // part.
        let mut request_count = 3;
        loop {
            let _permits = self
                .transfer_permits
                .acquire_many(PART_MIB)
                .await
                .expect("the semaphore is never closed");
            let read = move || {
                let part = job.next_part(PART_BYTES);
                (job, part)
            };
            let (returned_job, part) = blocking(&*self.tasks, Pool::Files, read).await;
            job = returned_job;
            let part = match part {
                Ok(part) => part.unwrap_or_default(),
                Err(error) => return Ok(Err(error)),
            };
            let is_last = part.len() < PART_BYTES;
            if !is_last {
                self.requests.count_requests(
                    BucketOperation::Upload,
                    std::mem::replace(&mut request_count, 1),
                );
            }
            self.rates.upload.acquire(&*self.clock, part.len() as u64).await;
            send_part(&*self.clock, upload, &part, is_last).await?;
            self.metrics.uploaded_bytes.add(part.len() as u64);
            if is_last {
                return Ok(Ok(job));
            }
        }
    }
}

/// Aborts a failed upload. A retry starts a new one, and the parts sent so far would otherwise be
/// stored for a day.
async fn abort_upload(clock: &dyn Clock, upload: &mut dyn Upload) {
    if let Err(error) = with_timeout(clock, 0, upload.abort()).await {
        tracing::debug!(%error, "cannot abort a multipart upload");
    }
}

/// Sends a part, with retries. Repeating a part whose response was lost is harmless.
async fn send_part(
    clock: &dyn Clock,
    upload: &mut dyn Upload,
    part: &Bytes,
    is_last: bool,
) -> Result<(), BucketError> {
    let (mut backoff, mut attempts_left) = (INITIAL_BACKOFF, PART_ATTEMPTS);
    loop {
        let request = match is_last {
            true => upload.finish(part.clone()),
            false => upload.add_part(part.clone()),
        };
        attempts_left -= 1;
        match with_timeout(clock, part.len() as u64, request).await {
            Err(BucketError::Unavailable(error)) if attempts_left > 0 => {
                tracing::debug!(why = error, "retrying the upload of a segment part");
                clock.sleep(backoff).await;
                backoff *= 2;
            }
            result => return result,
        }
    }
}
