//! Records and reports failed requests. Each [`BucketOperation`] backs off separately, because a store may permit
//! one and deny another. So does each object ([`engine::tier::object_health`]).

use std::time::Duration;

use engine::tier::object_health::{Backoff, Finding, RequestFailure};
use engine::tier::topic_of;
use error_report::ErrorReport;
use world::bucket::BucketError;

use super::{BucketClient, BucketOperation, OWNER_KEY, lock};

/// While more objects than this fail, further ones are not logged.
const LOGGED_OBJECTS_MAX: usize = 20;

/// Returns what backs off if a request for `key` fails, or `None` for the whole bucket.
fn scope(operation: BucketOperation, key: &str) -> Option<&str> {
    match operation {
        _ if key.is_empty() || key == OWNER_KEY => None,
        // Each attempt writes under a new name.
        BucketOperation::Put | BucketOperation::Upload => {
            key.rsplit_once('/').map(|(prefix, _)| prefix)
        }
        _ => Some(key),
    }
}

impl BucketClient {
    /// Returns the current error of the first of these operations that is failing for all objects, as far as is known.
    pub(crate) fn last_error(&self, operations: &[BucketOperation]) -> Option<String> {
        let health = lock(&self.health);
        operations.iter().find_map(|operation| {
            let health = &health[*operation as usize];
            // The regular read of the owner shows whether all reads fail.
            let unexplained = if *operation != BucketOperation::Get {
                health.unexplained_failure()
            } else {
                None
            };
            health.bucket_failure().or(unexplained).map(str::to_owned)
        })
    }

    /// Returns the errors of single objects that keep failing.
    pub fn object_errors(&self) -> Vec<String> {
        lock(&self.health).iter().flat_map(|it| it.object_failures().map(str::to_owned)).collect()
    }

    /// Whether any of these operations is backing off for all objects.
    pub(crate) fn is_backing_off(&self, operations: &[BucketOperation]) -> bool {
        operations.iter().any(|operation| self.check_backoff(*operation, "").is_err())
    }

    /// Whether the store refuses all reads, as when the bucket or its encryption key was deleted.
    pub(crate) fn refuses_reads(&self) -> bool {
        lock(&self.health)[BucketOperation::Get as usize].is_bucket_refused()
    }

    /// Whether the last request for `key` failed.
    pub(crate) fn has_failed(&self, operation: BucketOperation, key: &str) -> bool {
        scope(operation, key)
            .is_some_and(|object| lock(&self.health)[operation as usize].has_failed(object))
    }

    /// Whether requests for `key` keep failing although others succeed.
    pub(crate) fn is_isolated(&self, operation: BucketOperation, key: &str) -> bool {
        scope(operation, key)
            .is_some_and(|object| lock(&self.health)[operation as usize].is_isolated(object))
    }

    /// Returns the last error if a request for `key` has to wait.
    pub(crate) fn check_backoff(
        &self,
        operation: BucketOperation,
        key: &str,
    ) -> Result<(), BucketError> {
        match lock(&self.health)[operation as usize]
            .backoff(scope(operation, key), self.clock.tick())
        {
            None => Ok(()),
            Some(Backoff::Refused(error)) => Err(BucketError::Refused(error.into())),
            Some(Backoff::Unavailable(error)) => Err(BucketError::Unavailable(error.into())),
        }
    }

    /// Forgets the failures of objects that are no longer requested.
    pub(crate) fn expire_failures(&self, now: Duration) {
        lock(&self.health).iter_mut().for_each(|health| health.expire(now));
    }

    /// Returns the name of the partition or topic whose prefix `key` starts with, unless it was deleted.
    pub(crate) fn partition_name(&self, key: &str) -> Option<String> {
        let state = self.node.as_ref()?.state();
        let topic = &state.image.topic_by_id(topic_of(key)?)?.name;
        Some(match key.split('/').nth(1)? {
            "" => topic.to_string(),
            index => format!("{topic}-{index}"),
        })
    }

    /// Adds the object and its partition to an error.
    pub(super) fn name_object(&self, error: BucketError, key: &str) -> BucketError {
        let named = |cause: ErrorReport| match self.partition_name(key) {
            Some(partition) => cause.context(format_args!("{key} of {partition}")),
            None => cause.context(key),
        };
        match error {
            _ if key.is_empty() || key == OWNER_KEY => error,
            BucketError::Refused(cause) => BucketError::Refused(named(cause)),
            BucketError::Unavailable(cause) => BucketError::Unavailable(named(cause)),
            BucketError::NotFound(_) | BucketError::Conflict(_) => error,
        }
    }

    /// Updates the backoff state and the failure count.
    pub(crate) fn record_outcome(
        &self,
        operation: BucketOperation,
        key: &str,
        sent_at: Duration,
        error: Option<&BucketError>,
    ) {
        let now = self.clock.tick();
        let object = scope(operation, key);
        let Some(error @ (BucketError::Unavailable(_) | BucketError::Refused(_))) = error else {
            let outage = lock(&self.health)[operation as usize].on_success(object, now);
            if let Some(time) = outage {
                tracing::info!(right = ?operation, ?time, "bucket requests are succeeding again");
            }
            return;
        };
        self.failed[operation as usize].inc();
        let is_refused = matches!(error, BucketError::Refused(_));
        let failure = RequestFailure { object, is_refused, error: &error.to_string(), sent_at };
        let jitter = self.rng.next_u64("bucket-pause");
        let finding = lock(&self.health)[operation as usize].on_failure(failure, now, jitter);
        match finding {
            Finding::BucketFails => {
                tracing::warn!(%error, "bucket requests are failing: {}; retrying", operation.impact());
            }
            Finding::ObjectFails(..=LOGGED_OBJECTS_MAX) => {
                tracing::warn!(%error, request = operation.name(), "requests for an object are failing; retrying");
            }
            Finding::ObjectFails(_) | Finding::Nothing => {}
        }
    }
}
