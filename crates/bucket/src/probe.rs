//! Finds out what is wrong with a bucket before anybody needs it, and what it can do.

use bytes::Bytes;
use world::bucket::{BucketError, Condition};
use world::{Bucket, Rng};

/// What some stores can do and others cannot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether a [`Condition`] is kept. If it is not, two who write the same object do not find out about each other.
    pub conditional_writes: bool,
}

/// Tries all that tiered storage does, with a small object that is gone afterwards.
///
/// # Errors
/// What cannot be done, with the cause and what to do.
pub async fn probe(bucket: &dyn Bucket, rng: &dyn Rng) -> Result<Capabilities, BucketError> {
    // Others may do the same at this moment.
    let key = format!("probe-{:016x}", rng.next_u64("probe"));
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
        return Err(BucketError::Refused(
            "the bucket returned different data than was written; hint: check any proxy between \
             the brokers and the object store"
                .to_owned(),
        ));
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

/// Whether another content was written; `None` if the store does not understand the condition.
async fn try_conditional_put(
    bucket: &dyn Bucket,
    key: &str,
    condition: Condition,
) -> Result<Option<bool>, BucketError> {
    match bucket.put(key, Bytes::from_static(b"another"), condition).await {
        Ok(_) => Ok(Some(true)),
        Err(BucketError::Conflict(_)) => Ok(Some(false)),
        // Without a condition it was allowed just now.
        Err(BucketError::Refused(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
