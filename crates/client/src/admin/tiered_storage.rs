//! Tiered storage operations: checking the bucket, verifying remote segments and deleting orphaned objects.

use std::time::Duration;

pub use wire::private::tier::VerifiedSegment;
use wire::private::tier::{LastError, Removed, TierOperation, TierPartition, TierStatus};
use wire::{ErrorCode, TendTierResponse};

use super::Admin;
use super::call::check;
use crate::TopicPartition;
use crate::error::Error;

/// The timeout is long because a segment may be large, and objects are deleted one at a time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the cluster could be restored from its bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restorability {
    /// A restore would work.
    Works {
        /// The time up to which it has the metadata and the records of tiered topics, in milliseconds since the Unix
        /// epoch. `None` while a broker does not say, or a partition has no leader.
        until_ms: Option<i64>,
    },
    /// A restore would fail or lack uploaded records, for these reasons.
    Fails(Vec<String>),
    /// The brokers have nothing to check, or have not checked it yet, for this reason.
    NotChecked(&'static str),
    /// The request for the result failed with this error.
    Unknown(String),
}

/// What the brokers know about their bucket, beyond [`Admin::bucket_error`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketReport {
    /// The brokers that have a bucket.
    pub with_bucket: Vec<i32>,
    /// The brokers that have none. Those that are down are in neither list.
    pub without_bucket: Vec<i32>,
    /// The errors of single objects that keep failing.
    pub object_errors: Vec<String>,
    /// Whether a restore would work.
    pub restore: Restorability,
}

impl Admin {
    /// Returns the failing objects and the result of the controller's latest check.
    ///
    /// # Errors
    /// If the brokers cannot be listed, or the user may not describe the cluster.
    pub async fn bucket_report(&self) -> Result<BucketReport, Error> {
        self.report_with(
            self.send_to_active_controller(TierOperation::RestoreStatus, STATUS_TIMEOUT),
        )
        .await
    }

    /// Like [`Self::bucket_report`], but makes the controller update its metadata snapshot and check the bucket now.
    ///
    /// # Errors
    /// The errors of [`Self::bucket_report`].
    pub async fn check_restore(&self) -> Result<BucketReport, Error> {
        self.report_with(self.cluster.retry(async || {
            self.send_to_active_controller(TierOperation::CheckRestore, REQUEST_TIMEOUT).await
        }))
        .await
    }

    async fn report_with(
        &self,
        restore_status: impl Future<Output = Result<TendTierResponse, Error>>,
    ) -> Result<BucketReport, Error> {
        let metadata = self.topics(Some(&[])).await?;
        let request = TierOperation::BrokerStatus.request();
        let mut report = BucketReport {
            with_bucket: Vec::new(),
            without_bucket: Vec::new(),
            object_errors: Vec::new(),
            restore: Restorability::NotChecked("no broker reports a bucket"),
        };
        // The earliest of the brokers' times. One unknown time makes it unknown, since `None` is less than `Some`.
        let mut until_ms = Some(i64::MAX);
        let mut damage = Vec::new();
        for id in metadata.brokers.into_keys() {
            let response = match self.cluster.send_to_broker(id, &request).await {
                Ok(response) => response,
                Err(error) => {
                    report.restore = Restorability::Unknown(error.to_string());
                    until_ms = None;
                    continue;
                }
            };
            let status = TierStatus::of(&check(response, "the bucket")?);
            until_ms = until_ms.min(status.uploaded_until_ms);
            match status.problem_count {
                Some(_) => report.with_bucket.push(id),
                None => report.without_bucket.push(id),
            }
            damage.extend(status.damage.iter().map(|it| format!("broker {id}: {it}")));
            report.object_errors.extend(problems(&status).map(|it| format!("broker {id}: {it}")));
        }
        if report.with_bucket.is_empty() {
            if !report.without_bucket.is_empty() {
                report.restore = Restorability::NotChecked("the brokers have no bucket");
            }
            return Ok(report);
        }
        report.restore = match restore_status.await.map(|response| TierStatus::of(&response)) {
            Err(error) => Restorability::Unknown(error.to_string()),
            Ok(status) => match status.problem_count {
                Some(0) => {
                    Restorability::Works { until_ms: until_ms.min(status.uploaded_until_ms) }
                }
                Some(_) => Restorability::Fails(problems(&status).collect()),
                None => Restorability::NotChecked(
                    "the cluster has no topics of its own, or the first check is not complete",
                ),
            },
        };
        match &mut report.restore {
            Restorability::Fails(problems) => problems.extend(damage),
            restore if !damage.is_empty() => *restore = Restorability::Fails(damage),
            _ => {}
        }
        Ok(report)
    }

    async fn send_to_active_controller(
        &self,
        operation: TierOperation,
        timeout: Duration,
    ) -> Result<TendTierResponse, Error> {
        let Some(leader) = self.describe_quorum_once().await?.leader else {
            return Err(Error::refused("the bucket", ErrorCode::NotController));
        };
        let request = operation.request();
        // A broker forwards the request to a dedicated controller.
        let brokers = self.cluster.metadata(Some(&[])).await?.brokers;
        let target = brokers.keys().copied().max_by_key(|id| *id == leader).unwrap_or(leader);
        let response = self.cluster.broker(target).await?.send(&request, timeout).await?;
        check(response, "the bucket")
    }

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
        let response =
            self.send_to_leader(partition, |it| TierOperation::Verify(it, from_offset)).await?;
        Ok(VerifiedSegment::of(&response))
    }

    /// Makes the leader delete the partition's unreferenced objects. Returns the number deleted.
    ///
    /// # Errors
    /// The errors of [`Self::verify_segment`].
    pub async fn delete_orphans(&self, partition: &TopicPartition) -> Result<i32, Error> {
        Ok(Removed::of(&self.send_to_leader(partition, TierOperation::CleanOrphans).await?).0)
    }

    /// Makes the active controller delete the remaining objects of deleted topics. Returns the
    /// number deleted.
    ///
    /// # Errors
    /// If there is no active controller or the bucket is unavailable.
    pub async fn purge_deleted_topics(&self) -> Result<i32, Error> {
        let purge = async || {
            self.send_to_active_controller(TierOperation::CleanPurgedTopics, REQUEST_TIMEOUT).await
        };
        Ok(Removed::of(&self.cluster.retry(purge).await?).0)
    }

    /// Returns a broker's error in accessing the bucket, if any. Checks every broker, because one
    /// may be unable to reach the bucket while the others can.
    ///
    /// # Errors
    /// If the list of brokers cannot be fetched.
    pub async fn bucket_error(&self) -> Result<Option<String>, Error> {
        self.first_broker_error(TierOperation::BucketError).await
    }

    /// Returns a broker's error in caching remote reads on its disk, if any.
    ///
    /// # Errors
    /// The errors of [`Self::bucket_error`].
    pub async fn bucket_cache_error(&self) -> Result<Option<String>, Error> {
        self.first_broker_error(TierOperation::CacheError).await
    }

    /// Sends a status `operation` to each broker, and returns the first error that one reports.
    async fn first_broker_error(&self, operation: TierOperation) -> Result<Option<String>, Error> {
        let metadata = self.topics(Some(&[])).await?;
        let request = operation.request();
        for id in metadata.brokers.into_keys() {
            // Skip a broker that is down, since it does not access the bucket.
            if let Ok(response) = self.cluster.send_to_broker(id, &request).await
                && let LastError(Some(reason)) = LastError::of(&response)
            {
                return Ok(Some(format!("broker {id}: {reason}")));
            }
        }
        Ok(None)
    }

    async fn send_to_leader(
        &self,
        partition: &TopicPartition,
        operation: impl Fn(TierPartition) -> TierOperation,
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
                let target = TierPartition { topic_id: topic.id, index: partition.partition };
                let request = operation(target).request();
                let response =
                    self.cluster.broker(leader).await?.send(&request, REQUEST_TIMEOUT).await?;
                check(response, &partition.to_string())
            })
            .await
    }
}

/// Returns the problems that a status lists, and a line for those that it leaves out.
fn problems(status: &TierStatus) -> impl Iterator<Item = String> {
    let omitted = status.problem_count.unwrap_or(0).saturating_sub(status.problems.len());
    status.problems.iter().cloned().chain((omitted > 0).then(|| format!("and {omitted} more")))
}
