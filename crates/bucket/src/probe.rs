//! Finds out what is wrong with a bucket before anybody needs it, and what it can do.

use bytes::Bytes;
use world::bucket::{BucketError, Condition};
use world::{Bucket, Dice};

/// What some stores can do and others cannot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Abilities {
    /// Whether a [`Condition`] is kept. If it is not, two who write the same object do not find out about each other.
    pub conditions: bool,
}

/// Tries all that tiered storage does, with a small object that is gone afterwards.
///
/// # Errors
/// What cannot be done, with the cause and what to do.
pub async fn probe(bucket: &dyn Bucket, dice: &dyn Dice) -> Result<Abilities, BucketError> {
    // Others may do the same at this moment.
    let key = format!("probe-{:016x}", dice.next_u64("probe"));
    let tried = try_all(bucket, &key).await;
    let deleted = bucket.delete(&key).await;
    let abilities = tried?;
    deleted.map(|()| abilities)
}

async fn try_all(bucket: &dyn Bucket, key: &str) -> Result<Abilities, BucketError> {
    let written = Bytes::from_static(b"is this what is read?");
    let tag = bucket.put(key, written.clone(), Condition::None).await?;
    let part = bucket.get_range(key, 3..7).await?;
    if bucket.get(key).await?.bytes != written || part != written[3..7] {
        return Err(BucketError::Refused(
            "the bucket returned different data than was written; hint: check any proxy between \
             the brokers and the object store"
                .to_owned(),
        ));
    }
    bucket.list(key, None, 1).await?;

    let is_same = outcome(bucket, key, Condition::Tag(tag.clone())).await?;
    let is_old = outcome(bucket, key, Condition::Tag(tag)).await?;
    let is_new = outcome(bucket, key, Condition::Absent).await?;
    if is_same == Some(false) {
        tracing::warn!(
            "the store rejects If-Match even with the current ETag; tiering works, but a restore or \
             a quorum recovery will need klamm.tier.takeover"
        );
    }
    let conditions = [is_new, is_old] == [Some(false); 2];
    Ok(Abilities { conditions })
}

/// Whether another content was written; `None` if the store does not understand the condition.
async fn outcome(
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
