//! The objects that carry new records to followers in other racks (ADR 0038). They never hold the only
//! copy, so any of them may be missing.

mod shared_downloads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::metadata::State;
use broker_cluster::controller::ActiveController;
use bytes::Bytes;
use engine::metadata::Resource;
use engine::replication::via_bucket::{Download, Fallback, ObjectKey, PREFIX, TRANSFER_TIMEOUT};
use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use wire::record::batch::crc32c;
use world::Bucket;
use world::bucket::{BucketError, Condition};
use world::clock::LocalFuture;

use self::shared_downloads::{Request, SharedDownloads};
use super::owner::BucketOwner;
use super::requests::BucketClient;
use super::requests::BucketOperation::{self, ReplicationGet, ReplicationPut};

/// The age at which objects are deleted. Followers use them for a few seconds.
const OBJECT_AGE_MAX_MS: u64 = 60_000;
const COLLECT_INTERVAL: Duration = Duration::from_secs(30);
/// How long collection goes on after the last use, for uploads that finish late.
const COLLECT_FOR: Duration = Duration::from_secs(600);

/// Whether this broker uploads for its followers, and what it has downloaded from its leaders.
pub struct BucketReplication {
    requests: Arc<BucketClient>,
    owner: Arc<BucketOwner>,
    is_busy: AtomicBool,
    is_throttled: AtomicBool,
    downloads: SharedDownloads,
    uploaded: Notify,
}

impl BucketReplication {
    pub(super) fn new(requests: &Arc<BucketClient>, owner: &Arc<BucketOwner>) -> Self {
        Self {
            requests: Arc::clone(requests),
            owner: Arc::clone(owner),
            is_busy: AtomicBool::new(false),
            is_throttled: AtomicBool::new(false),
            downloads: SharedDownloads::default(),
            uploaded: Notify::new(),
        }
    }

    /// Records why the broker's traffic does not suit the bucket, if it does not.
    pub fn set_staging_fallback(&self, fallback: Option<Fallback>) {
        let is_throttled = fallback == Some(Fallback::Throttled);
        self.is_busy.store(fallback.is_none(), Ordering::Relaxed);
        if !self.is_throttled.swap(is_throttled, Ordering::Relaxed) && is_throttled {
            tracing::warn!(
                "replicating directly for a while, because the bucket's latency holds back the producers; \
                 hint: raise their batch.size and linger.ms"
            );
        }
    }

    /// Frees the downloads that every shard has had time to use.
    pub fn expire_downloads(&self) {
        self.downloads.expire(self.requests.clock.tick());
    }

    /// Checks that followers should wait for uploads.
    pub fn check_staging(&self) -> Result<(), Fallback> {
        if !self.is_busy.load(Ordering::Relaxed) {
            let is_throttled = self.is_throttled.load(Ordering::Relaxed);
            return Err(if is_throttled { Fallback::Throttled } else { Fallback::Quiet });
        }
        let is_failing = self.requests.last_error(&[ReplicationPut]).is_some()
            || self.owner.fence_reason().is_some();
        if is_failing { Err(Fallback::Upload) } else { Ok(()) }
    }

    /// Whether an upload has failed, and the next attempt is due.
    pub fn should_probe_uploads(&self) -> bool {
        self.check_staging() == Err(Fallback::Upload)
            && !self.requests.is_backing_off(&[ReplicationPut])
            && self.owner.fence_reason().is_none()
    }

    /// Whether this broker's followers should ask for downloads.
    pub fn accepts_downloads(&self) -> bool {
        self.requests.is_enabled() && !self.requests.is_backing_off(&[ReplicationGet])
    }

    /// Completes when an upload finishes after this call.
    pub fn next_upload(&self) -> Notified<'_> {
        self.uploaded.notified()
    }

    /// Wakes the fetches that wait for an upload.
    pub fn notify_uploaded(&self) {
        self.uploaded.notify_waiters();
    }

    /// Uploads a new object.
    pub async fn upload_staged(&self, object: Bytes) -> Result<ObjectKey, BucketError> {
        let key = ObjectKey {
            created_ms: self.requests.clock.wall_ms().unsigned_abs(),
            random: self.requests.rng.next_u64("replication-object"),
        };
        self.transfer(ReplicationPut, move |bucket| {
            bucket.put(&key.path(), object, Condition::None)
        })
        .await?;
        Ok(key)
    }

    /// Downloads and verifies ranges, and returns them in the same order. After a failure, followers
    /// fetch directly for a while. Up to `shared_bytes_max` of downloads are kept for the other shards.
    pub async fn download_from_leader(
        &self,
        downloads: &[Download],
        shared_bytes_max: usize,
    ) -> Result<Vec<Bytes>, BucketError> {
        let started_at = self.requests.clock.tick();
        let requests: BTreeSet<_> = downloads.iter().map(Request::from).collect();
        let send = async |request: Request| {
            let bytes = u64::from(request.start)..u64::from(request.end);
            let get = move |bucket: &dyn Bucket| bucket.get_range(&request.object.path(), bytes);
            let response = self.downloads.response(request, shared_bytes_max, started_at);
            let part = response.get_or_init(|| self.transfer(ReplicationGet, get)).await;
            part.clone().map(|part| (request, part))
        };
        let parts = join_all(requests.into_iter().map(send)).await;
        let parts = parts.into_iter().collect::<Result<BTreeMap<_, _>, _>>()?;
        let extract = |download: &Download| {
            let Download { range, request } = download;
            let part = &parts[&Request::from(download)];
            let start = (range.position - request.start) as usize;
            let bytes =
                part.get(start..start + range.len as usize).filter(|it| crc32c(it) == range.crc);
            bytes.map(|it| part.slice_ref(it)).ok_or_else(|| {
                self.downloads.remove(download.into());
                let error =
                    BucketError::Unavailable(format!("{} is damaged", range.object.path()).into());
                self.requests.record_outcome(ReplicationGet, "", started_at, Some(&error));
                error
            })
        };
        downloads.iter().map(extract).collect()
    }

    /// Sends one request with a short timeout. Every error counts as a failure, also a missing object.
    async fn transfer<T: Send + 'static>(
        &self,
        operation: BucketOperation,
        request: impl FnOnce(&dyn Bucket) -> LocalFuture<Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        let clock = Arc::clone(&self.requests.clock);
        let work = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<_> {
            let response = request(&**bucket);
            Box::pin(async move {
                match clock.timeout(TRANSFER_TIMEOUT, response).await {
                    Some(Err(error @ (BucketError::NotFound(_) | BucketError::Conflict(_)))) => {
                        Err(BucketError::Unavailable(error.to_string().into()))
                    }
                    Some(response) => response,
                    None => Err(BucketError::Unavailable(
                        format!("no response within {} s", TRANSFER_TIMEOUT.as_secs()).into(),
                    )),
                }
            })
        };
        self.requests.execute(operation, "", work).await
    }

    /// Deletes old objects, and returns whether there were any objects.
    async fn delete_old_replication_objects(&self) -> Result<bool, BucketError> {
        let (mut pages, mut has_objects) = (self.requests.list(PREFIX.to_owned()), false);
        while let Some(mut paths) = pages.next().await? {
            let now_ms = self.requests.clock.wall_ms().unsigned_abs();
            paths.retain(|path| ObjectKey::parse(path).is_some());
            has_objects |= !paths.is_empty();
            // An object from a broker whose clock is far ahead would otherwise stay.
            paths.retain(|path| {
                ObjectKey::parse(path)
                    .is_some_and(|it| it.created_ms.abs_diff(now_ms) > OBJECT_AGE_MAX_MS)
            });
            if let Err(failure) = self.requests.delete(paths).await
                && !failure.is_isolated
            {
                return Err(failure.error);
            }
        }
        Ok(has_objects)
    }
}

fn is_used(state: &State) -> bool {
    let uses_bucket = |overrides: &config::Properties| {
        state.settings.topic_lenient(overrides).replication_path == "bucket"
    };
    let configs = || {
        state.image.topics().map(|it| state.image.config(&Resource::Topic(Arc::clone(&it.name))))
    };
    uses_bucket(&config::Properties::new())
        || configs()
            .any(|it| it.get("klamm.replication.path").is_some_and(|path| path.trim() == "bucket"))
}

/// On the active controller, deletes the old objects of all brokers. Runs forever.
pub(crate) async fn collect_replication_objects(
    replication: &BucketReplication,
    controller: &Arc<ActiveController>,
) {
    // A new controller lists once, in case its predecessor left objects.
    let mut collect_until = None;
    loop {
        replication.requests.clock.sleep(COLLECT_INTERVAL).await;
        let (state, now) = (controller.node.state(), replication.requests.clock.tick());
        if !controller.node.leadership().is_active
            || state.image.only_reads_bucket()
            || !controller.node.disk.has_joined()
            || replication.owner.fence_reason().is_some()
        {
            collect_until = None;
            continue;
        }
        let is_used = is_used(&state);
        if is_used || collect_until.is_none_or(|until| now < until) {
            let may_have_objects =
                replication.delete_old_replication_objects().await.unwrap_or(true);
            collect_until = if is_used || may_have_objects {
                Some(now + COLLECT_FOR)
            } else {
                collect_until.or(Some(now))
            };
        }
    }
}
