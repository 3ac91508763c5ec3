//! Deletes many objects. One that cannot be deleted, as under a legal hold, does not keep the others.

use futures_util::{StreamExt, stream};
use world::bucket::BucketError;

use super::{BucketClient, BucketOperation};

/// The maximum number of concurrent deletions in one call.
const CONCURRENT_MAX: usize = 32;
/// A call gives up after this many failures without a success, since the permission may be missing.
const FAILURES_MAX: usize = 64;

/// Some objects were not deleted.
#[derive(Debug)]
pub struct DeleteError {
    /// The error of one of them.
    pub error: BucketError,
    /// Whether only objects remain that keep failing although others can be deleted.
    pub(crate) is_isolated: bool,
}

impl From<DeleteError> for BucketError {
    fn from(failure: DeleteError) -> Self {
        failure.error
    }
}

impl BucketClient {
    /// Deletes objects. Missing objects are not an error.
    pub async fn delete(&self, mut keys: Vec<String>) -> Result<(), DeleteError> {
        if keys.len() > FAILURES_MAX {
            // Otherwise every call could give up at the same objects.
            let start = self.rng.next_u64("bucket-delete") % keys.len() as u64;
            keys.rotate_left(usize::try_from(start).expect("it is less than a length"));
        }
        let delete = |key: String| async move {
            let result = self
                .call(BucketOperation::Delete, key.clone(), 0, |bucket, key| bucket.delete(key))
                .await;
            (key, result)
        };
        let mut results = stream::iter(keys).map(delete).buffer_unordered(CONCURRENT_MAX);
        let mut failed_keys = Vec::new();
        let mut last_error = None;
        let mut has_deleted = false;
        while let Some((key, result)) = results.next().await {
            match result {
                Ok(()) => has_deleted = true,
                Err(error) if failed_keys.len() >= FAILURES_MAX && !has_deleted => {
                    return Err(DeleteError { error, is_isolated: false });
                }
                Err(error) => {
                    failed_keys.push(key);
                    last_error = Some(error);
                }
            }
        }
        let Some(error) = last_error else { return Ok(()) };
        let is_isolated =
            failed_keys.iter().all(|key| self.is_isolated(BucketOperation::Delete, key));
        Err(DeleteError { error, is_isolated })
    }

    /// Deletes manifests before the objects that they may reference, so that a recovery finds complete ones. A
    /// manifest that cannot be deleted at all is no reason to wait, because a recovery also checks its segments.
    pub(crate) async fn delete_in_order(
        &self,
        manifests: Vec<String>,
        others: Vec<String>,
    ) -> Result<(), DeleteError> {
        let Err(failure) = self.delete(manifests).await else { return self.delete(others).await };
        if (failure.is_isolated || matches!(failure.error, BucketError::Refused(_)))
            && let Err(other) = self.delete(others).await
            && !other.is_isolated
        {
            return Err(other);
        }
        Err(failure)
    }
}
