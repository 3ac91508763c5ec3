//! A segment on its way to the bucket: read and verified part by part, by a pool; sent part by part, by the control
//! thread.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use storage::{CopyJob, ReadError};
use world::bucket::{BucketError, Upload};
use world::clock::Clock;
use world::tasks::{Pool, blocking};

use super::Tiers;
use super::requests::{Right, in_time};

/// MiB of all segments that are on their way at the same time.
pub(super) const ROOM_MIB: usize = 24;
/// MiB of a part.
pub(super) const PART_MIB: u32 = 8;
const PART_BYTES: usize = (PART_MIB as usize) << 20;
/// How often a part is sent before the whole copy is given up, and the first pause between.
const ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_millis(200);

impl Tiers {
    /// Copies a segment; gives the job back, which knows by then what was copied, or why it could not read on.
    ///
    /// # Errors
    /// When the bucket does not take it.
    pub(super) async fn upload(
        self: &Arc<Self>,
        key: String,
        job: CopyJob,
    ) -> Result<Result<CopyJob, ReadError>, BucketError> {
        let tiers = Arc::clone(self);
        let work = move |bucket: &Arc<dyn world::Bucket>| -> world::clock::LocalFuture<_> {
            let mut upload = bucket.upload(&key);
            Box::pin(async move {
                let sent = tiers.send(&mut *upload, job).await;
                if !matches!(sent, Ok(Ok(_))) {
                    give_up(&*tiers.clock, &mut *upload).await;
                }
                sent
            })
        };
        self.requests.carry_out(Right::Upload, 1, work).await
    }

    async fn send(
        &self,
        upload: &mut dyn Upload,
        mut job: CopyJob,
    ) -> Result<Result<CopyJob, ReadError>, BucketError> {
        // With the first part that is not the last one, the upload is begun, and that one is to come.
        let mut requests = 3;
        loop {
            let _room =
                self.room.acquire_many(PART_MIB).await.expect("the semaphore is never closed");
            let read = move || {
                let part = job.part(PART_BYTES);
                (job, part)
            };
            let (same, part) = blocking(&*self.tasks, Pool::Files, read).await;
            job = same;
            let part = match part {
                Ok(part) => part.unwrap_or_default(),
                Err(error) => return Ok(Err(error)),
            };
            let is_last = part.len() < PART_BYTES;
            if !is_last {
                self.requests.count_more(Right::Upload, std::mem::replace(&mut requests, 1));
            }
            self.rates.copy.admit(&*self.clock, part.len() as u64).await;
            send_part(&*self.clock, upload, &part, is_last).await?;
            self.figures.copied.add(part.len() as u64);
            if is_last {
                return Ok(Ok(job));
            }
        }
    }
}

/// Ends an upload that has failed. The next try begins anew, and what this one has sent would take room for a day.
async fn give_up(clock: &dyn Clock, upload: &mut dyn Upload) {
    if let Err(error) = in_time(clock, 0, upload.abort()).await {
        tracing::debug!(%error, "cannot abort a multipart upload");
    }
}

/// Sends a part until the bucket has it. Whether it had it before, though no answer came, is no matter.
async fn send_part(
    clock: &dyn Clock,
    upload: &mut dyn Upload,
    part: &Bytes,
    is_last: bool,
) -> Result<(), BucketError> {
    let (mut pause, mut left) = (PAUSE, ATTEMPTS);
    loop {
        let sent = match is_last {
            true => upload.finish(part.clone()),
            false => upload.add(part.clone()),
        };
        left -= 1;
        match in_time(clock, part.len() as u64, sent).await {
            Err(BucketError::Unavailable(why)) if left > 0 => {
                tracing::debug!(why, "retrying the upload of a segment part");
                clock.sleep(pause).await;
                pause *= 2;
            }
            done => return done,
        }
    }
}
