//! What is in the bucket: verified, and cleared of what nothing names.

use std::time::Duration;

use wire::{ErrorCode, TendTierRequest, TendTierResponse};

use super::Admin;
use crate::TopicPartition;
use crate::error::Error;

/// A segment may be large, and many objects are removed one by one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

/// What a look at one segment in the bucket has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedSegment {
    /// Where to look on.
    pub next_offset: i64,
    /// Bytes of its object.
    pub bytes: i64,
    /// What is wrong with it.
    pub corruption: Option<String>,
}

impl Admin {
    /// Has the leader read the first segment in the bucket that ends behind `from`, and compare it with what is known of it.
    /// Gives nothing behind the last one.
    ///
    /// # Errors
    /// When there is no such partition, or the bucket does not answer.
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

    /// Has the leader remove the partition's objects that nothing names. Says how many there were.
    ///
    /// # Errors
    /// As for [`Self::verify_segment`].
    pub async fn delete_orphans(&self, partition: &TopicPartition) -> Result<i32, Error> {
        Ok(self.run_remote_task(partition, 1, 0).await?.removed)
    }

    /// Has the active controller remove what is left of deleted topics. Says how many objects there were.
    ///
    /// # Errors
    /// When nobody is the active controller, or the bucket does not answer.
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

    /// Why the bucket does not do what brokers ask of it, if so. Each is asked: one may not reach it though others do.
    ///
    /// # Errors
    /// When nobody says which brokers there are.
    pub async fn bucket_error(&self) -> Result<Option<String>, Error> {
        self.first_broker_error(3).await
    }

    /// Why what was read of the bucket is not kept on brokers' disks as well, if so.
    ///
    /// # Errors
    /// As for [`Self::bucket_error`].
    pub async fn bucket_cache_error(&self) -> Result<Option<String>, Error> {
        self.first_broker_error(4).await
    }

    /// What the first broker says that has to say something about itself.
    async fn first_broker_error(&self, operation: i8) -> Result<Option<String>, Error> {
        let metadata = self.cluster.retry(async || self.cluster.metadata(Some(&[])).await).await?;
        let request = TendTierRequest { operation, ..Default::default() };
        for id in metadata.brokers.into_keys() {
            // One that is down, or older, asks nothing of the bucket.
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
