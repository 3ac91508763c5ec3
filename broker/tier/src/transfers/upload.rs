//! Uploads a segment in parts. A pool thread reads and verifies each part, and the control thread
//! sends as many at once as the memory budget allows.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use bytes::Bytes;
use engine::tier::{ObjectName, partition_prefix};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, TryStreamExt};
use storage::{CopyJob, ReadError};
use world::bucket::{BucketError, Upload};
use world::clock::{Clock, LocalFuture};
use world::tasks::{Pool, blocking};

use super::Transfers;
use super::window::Slot;
use crate::keys::key;
use crate::limits::TRANSFER_PART_BYTES;
use crate::requests::{BucketOperation, with_timeout};

/// The attempts per part before the upload fails, and the initial backoff between them.
const PART_ATTEMPTS: u32 = 5;
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
/// A part keeps its memory between attempts, so one that has hung is not repeated.
const RETRY_TIME_MAX: Duration = Duration::from_secs(30);

/// A part in memory, with its share of the budget.
struct ReadPart<'a> {
    bytes: Bytes,
    _memory: Slot<'a>,
}

impl Transfers {
    /// Whether the partition's last upload failed.
    pub(crate) fn has_failed_upload(&self, id: PartitionId) -> bool {
        self.requests.has_failed(BucketOperation::Upload, &partition_prefix(id.topic, id.index))
    }

    /// Uploads a segment. Returns the job, which then describes the uploaded data, or the error
    /// from reading the local segment.
    ///
    /// # Errors
    /// Fails if the store does not accept the upload.
    pub(crate) async fn upload(
        self: &Arc<Self>,
        id: PartitionId,
        name: ObjectName,
        job: CopyJob,
    ) -> Result<Result<CopyJob, ReadError>, BucketError> {
        let transfers = Arc::clone(self);
        let name = key(id, &name);
        let object_key = name.clone();
        let work = move |bucket: &Arc<dyn world::Bucket>| -> LocalFuture<_> {
            let upload = bucket.upload(&object_key);
            Box::pin(async move {
                let sent = AssertUnwindSafe(transfers.send_parts(id, &*upload, job)).catch_unwind();
                let panicked = |_| Err(BucketError::Unavailable("the upload has panicked".into()));
                let result = sent.await.unwrap_or_else(panicked);
                if !matches!(result, Ok(Ok(_))) {
                    abort_upload(&*transfers.clock, &*upload).await;
                }
                result
            })
        };
        self.requests.execute(BucketOperation::Upload, &name, work).await
    }

    async fn send_parts(
        &self,
        id: PartitionId,
        upload: &dyn Upload,
        mut job: CopyJob,
    ) -> Result<Result<CopyJob, ReadError>, BucketError> {
        let mut sending = FuturesUnordered::new();
        let mut index = 0;
        let last = loop {
            let mut reading = pin!(self.read_next_part(id, job));
            let read = loop {
                tokio::select! {
                    biased;
                    sent = sending.try_next(), if !sending.is_empty() => sent?,
                    read = &mut reading => break read,
                };
            };
            let part;
            (job, part) = match read {
                Ok(read) => read,
                Err(error) => return Ok(Err(error)),
            };
            if part.bytes.len() < TRANSFER_PART_BYTES {
                break part;
            }
            // The first part also accounts for the requests that create and complete the upload.
            self.requests.count_requests(BucketOperation::Upload, if index == 0 { 3 } else { 1 });
            sending.push(self.send_part(part, move |bytes| upload.add_part(index, bytes)));
            // The parts of a partition whose uploads hang must not fill the window again.
            if index == 0 && self.has_failed_upload(id) {
                sending.try_next().await?;
            }
            index += 1;
        };
        sending.try_collect::<()>().await?;
        self.send_part(last, |bytes| upload.finish(bytes)).await?;
        Ok(Ok(job))
    }

    async fn read_next_part(
        &self,
        id: PartitionId,
        mut job: CopyJob,
    ) -> Result<(CopyJob, ReadPart<'_>), ReadError> {
        let remaining = job.remaining_bytes();
        self.rates.upload.acquire(&*self.clock, remaining.min(TRANSFER_PART_BYTES as u64)).await;
        let memory = self.reserve_transfer(id, remaining).await;
        let read = move || job.next_part(TRANSFER_PART_BYTES).map(|bytes| (job, bytes));
        let (job, bytes) = blocking(&*self.tasks, Pool::Files, read).await?;
        Ok((job, ReadPart { bytes: bytes.unwrap_or_default(), _memory: memory }))
    }

    /// Sends a part, with retries. Repeating a part whose response was lost is harmless.
    async fn send_part(
        &self,
        part: ReadPart<'_>,
        send: impl Fn(Bytes) -> LocalFuture<Result<(), BucketError>>,
    ) -> Result<(), BucketError> {
        let len = part.bytes.len() as u64;
        let mut attempt = 1;
        let deadline = self.clock.tick() + RETRY_TIME_MAX;
        while let Err(error) = with_timeout(&*self.clock, len, send(part.bytes.clone())).await {
            if attempt == PART_ATTEMPTS
                || self.clock.tick() >= deadline
                || !matches!(error, BucketError::Unavailable(_))
            {
                return Err(error);
            }
            tracing::debug!(%error, "retrying the upload of a segment part");
            self.clock.sleep(INITIAL_BACKOFF * 2u32.pow(attempt - 1)).await;
            attempt += 1;
        }
        self.requests.metrics.uploaded_bytes.add(len);
        self.transferred_parts.inc();
        Ok(())
    }
}

/// Aborts a failed upload. A retry starts a new one, and the parts sent so far would otherwise be
/// stored for a day.
async fn abort_upload(clock: &dyn Clock, upload: &dyn Upload) {
    if let Err(error) = with_timeout(clock, 0, upload.abort()).await {
        tracing::debug!(%error, "cannot abort a multipart upload");
    }
}
