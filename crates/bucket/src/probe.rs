//! Checks a bucket's permissions and capabilities at startup.

use std::time::Duration;

use bytes::Bytes;
use config::BrokerConfig;
use error_report::{ToReport, hinted};
use world::bucket::{BucketError, Condition, PART_BYTES_MIN};
use world::{Bucket, Rng, World};

/// The pauses between attempts while the store is unavailable.
const BACKOFF_SECONDS: [u64; 3] = [1, 2, 4];

/// The optional features that an object store supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether the store enforces a [`Condition`]. If not, concurrent writers of one object do not
    /// detect each other.
    pub conditional_writes: bool,
}

/// Runs [`probe`], and tests the configured storage class. Transient errors are retried, because
/// they do not show that the bucket is unusable.
///
/// # Errors
/// Returns the first permanent failure, or the last transient one.
pub async fn probe_at_startup(
    bucket: &dyn Bucket,
    config: &BrokerConfig,
    world: &World,
) -> Result<Capabilities, BucketError> {
    let attempt = async || -> Result<Capabilities, BucketError> {
        let capabilities = probe(bucket, &*world.rng).await?;
        if config.tier_storage_class.is_some() {
            probe_storage_class(bucket, &temporary_key(&*world.rng)).await?;
        }
        Ok(capabilities)
    };
    for seconds in BACKOFF_SECONDS {
        match attempt().await {
            Err(BucketError::Unavailable(why)) => {
                tracing::debug!(%why, "retrying the bucket probe");
            }
            result => return result,
        }
        world.clock.sleep(Duration::from_secs(seconds)).await;
    }
    attempt().await
}

/// Uploads an object that is large enough to take the storage class, and reads from it. Stores have
/// their own names for classes, so only this shows that one exists and is not an offline archive.
async fn probe_storage_class(bucket: &dyn Bucket, key: &str) -> Result<(), BucketError> {
    // A multipart upload names its class before it sends data. A store that rejects a large single
    // request may close the connection before its reason can be read.
    let upload = bucket.upload(key);
    let uploaded = match upload.add_part(0, vec![0; PART_BYTES_MIN].into()).await {
        Ok(()) => upload.finish(Bytes::new()).await,
        Err(error) => Err(error),
    };
    if uploaded.is_err() {
        // If this fails too, the cleanup of abandoned uploads removes the part.
        let _ = upload.abort().await;
        return uploaded;
    }
    let read = bucket.get_range(key, 0..1).await;
    let deleted = bucket.delete(key).await;
    match read {
        Ok(_) => deleted,
        Err(error @ BucketError::Unavailable(_)) => Err(error),
        Err(error) => Err(BucketError::Refused(error.to_report().context(
            "klamm.tier.storage.class must be a class whose objects can be read at once",
        ))),
    }
}

/// Returns a random key, because other brokers may probe concurrently.
fn temporary_key(rng: &dyn Rng) -> String {
    format!("probe-{:016x}", rng.next_u64("probe"))
}

/// Tests put, get, list, delete and conditional writes with a small temporary object.
///
/// # Errors
/// Returns the first failure, with its cause and a hint.
pub async fn probe(bucket: &dyn Bucket, rng: &dyn Rng) -> Result<Capabilities, BucketError> {
    let key = temporary_key(rng);
    let result = run_checks(bucket, &key).await;
    let deleted = bucket.delete(&key).await;
    let capabilities = result?;
    deleted.map(|()| capabilities)
}

async fn run_checks(bucket: &dyn Bucket, key: &str) -> Result<Capabilities, BucketError> {
    let content = Bytes::from_static(b"is this what is read?");
    let etag = bucket.put(key, content.clone(), Condition::None).await?;
    let part = bucket.get_range(key, 3..7).await?;
    if bucket.get(key).await?.bytes != content || part != content[3..7] {
        return Err(BucketError::Refused(hinted(
            "the bucket returned different data than was written",
            "check any proxy between the brokers and the object store",
        )));
    }
    bucket.list(key, None, 1).await?;

    let with_current_etag = try_conditional_put(bucket, key, Condition::Tag(etag.clone())).await?;
    let with_stale_etag = try_conditional_put(bucket, key, Condition::Tag(etag)).await?;
    let if_absent = try_conditional_put(bucket, key, Condition::Absent).await?;
    if with_current_etag == Some(false) {
        tracing::warn!(
            "the store rejects If-Match even with the current ETag; tiering works, but a restore or \
             a quorum recovery will need klamm.tier.takeover"
        );
    }
    let conditional_writes = [if_absent, with_stale_etag] == [Some(false); 2];
    Ok(Capabilities { conditional_writes })
}

/// Attempts a conditional overwrite, and returns whether it succeeded. Returns `None` if the store
/// does not support the condition.
async fn try_conditional_put(
    bucket: &dyn Bucket,
    key: &str,
    condition: Condition,
) -> Result<Option<bool>, BucketError> {
    match bucket.put(key, Bytes::from_static(b"another"), condition).await {
        Ok(_) => Ok(Some(true)),
        Err(BucketError::Conflict(_)) => Ok(Some(false)),
        // An unconditional write has just succeeded, so the store must be rejecting the condition.
        Err(BucketError::Refused(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
