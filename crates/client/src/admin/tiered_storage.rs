//! Tiered storage operations: verifying remote segments and deleting orphaned objects.

use std::time::Duration;

use wire::{ErrorCode, TendTierRequest, TendTierResponse};

use super::Admin;
use crate::TopicPartition;
use crate::error::Error;

/// The timeout is long because a segment may be large, and objects are deleted one at a time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

/// The result of verifying one remote segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedSegment {
    /// The offset at which to continue verifying.
    pub next_offset: i64,
    /// The size of the segment's object in bytes.
    pub bytes: i64,
    /// A description of the corruption, if any.
    pub corruption: Option<String>,
}

impl Admin {
    /// Makes the leader read the first remote segment that ends after `from_offset` and check it
    /// against its metadata. Returns `None` after the last segment.
    ///
    /// # Errors
    /// If the partition does not exist or the bucket is unavailable.
    pub async fn verify_segment(
        &self,
        partition: &TopicPartition,
        from_offset: i64,
    ) -> Result<Option<VerifiedSegment>, Error> {
        let response = self.run_remote_task(partition, 0, from_offset).await?;
        Ok((response.next_offset >= 0).then(|| VerifiedSegment {
            next_offset: response.next_offset,
            bytes: response.bytes,
            corruption: response.damage.map(|reason| reason.to_string()),
        }))
    }

    /// Makes the leader delete the partition's unreferenced objects. Returns the number deleted.
    ///
    /// # Errors
    /// The errors of [`Self::verify_segment`].
    pub async fn delete_orphans(&self, partition: &TopicPartition) -> Result<i32, Error> {
        Ok(self.run_remote_task(partition, 1, 0).await?.removed)
    }

    /// Makes the active controller delete the remaining objects of deleted topics. Returns the
    /// number deleted.
    ///
    /// # Errors
    /// If there is no active controller or the bucket is unavailable.
    pub async fn purge_deleted_topics(&self) -> Result<i32, Error> {
        self.cluster
            .retry(async || {
                let Some(leader) = self.describe_quorum_once().await?.leader else {
                    return Err(Error::refused("the bucket", ErrorCode::NotController));
                };
                let request = TendTierRequest { operation: 2, ..Default::default() };
                let controller = self.cluster.broker(leader).await?;
                let response = controller.send(&request, REQUEST_TIMEOUT).await?;
                check_response(response, "the bucket").map(|response| response.removed)
            })
            .await
    }

    /// Returns a broker's error in accessing the bucket, if any. Checks every broker, because one
    /// may be unable to reach the bucket while the others can.
    ///
    /// # Errors
    /// If the list of brokers cannot be fetched.
    pub async fn bucket_error(&self) -> Result<Option<String>, Error> {
        self.first_broker_error(3).await
    }

    /// Returns a broker's error in caching remote reads on its disk, if any.
    ///
    /// # Errors
    /// The errors of [`Self::bucket_error`].
    pub async fn bucket_cache_error(&self) -> Result<Option<String>, Error> {
        self.first_broker_error(4).await
    }

    /// Sends a status `operation` to each broker, and returns the first error that one reports.
    async fn first_broker_error(&self, operation: i8) -> Result<Option<String>, Error> {
        let metadata = self.cluster.retry(async || self.cluster.metadata(Some(&[])).await).await?;
        let request = TendTierRequest { operation, ..Default::default() };
        for id in metadata.brokers.into_keys() {
            // Skip a broker that is down or too old, since it does not access the bucket.
            if let Ok(TendTierResponse { damage: Some(reason), .. }) =
                self.cluster.send_to_broker(id, &request).await
            {
                return Ok(Some(format!("broker {id}: {reason}")));
            }
        }
        Ok(None)
    }

    async fn run_remote_task(
        &self,
        partition: &TopicPartition,
        operation: i8,
        from_offset: i64,
    ) -> Result<TendTierResponse, Error> {
        self.cluster
            .retry(async || {
                let topic = self.cluster.topic(&partition.topic, false).await?;
                let leaders = self.by_leader([partition]).await?;
                let Some(leader) = leaders.into_keys().next() else {
                    return Err(Error::refused(
                        partition.to_string(),
                        ErrorCode::UnknownTopicOrPartition,
                    ));
                };
                let request = TendTierRequest {
                    operation,
                    topic_id: topic.id,
                    partition_index: partition.partition,
                    from_offset,
                    ..Default::default()
                };
                let response =
                    self.cluster.broker(leader).await?.send(&request, REQUEST_TIMEOUT).await?;
                check_response(response, &partition.to_string())
            })
            .await
    }
}

fn check_response(response: TendTierResponse, context: &str) -> Result<TendTierResponse, Error> {
    Error::check(response.error_code, || context.to_owned(), response.error_message.as_ref())?;
    Ok(response)
}
