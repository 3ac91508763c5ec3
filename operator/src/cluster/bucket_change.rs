//! Decides whether a Cluster's bucket may be changed or removed. Performs no I/O.
//!
//! The API server decides from the status, which can be out of date or lost. This check uses what the brokers report.

use client::admin::Restorability;
use crds::Cluster;
use crds::cluster::{BucketStatus, ClusterReason};

use super::{Observed, Rejection};
use crate::platform::RunningBrokers;

/// Returns `status.bucket`. It is omitted while nothing tells whether the bucket is in use.
pub(super) fn status(cluster: &Cluster, observed: &Observed) -> Option<BucketStatus> {
    let url = deployed(cluster, observed.running.as_ref())?;
    let in_use = is_in_use(cluster, observed, url).or(recorded_use(cluster, url))?;
    Some(BucketStatus { url: url.to_owned(), in_use })
}

/// Returns a rejection if the spec abandons a bucket that is, or may be, in use.
pub(super) fn refusal(cluster: &Cluster, observed: &Observed) -> Option<Rejection> {
    let url = deployed(cluster, observed.running.as_ref())?;
    let has_formed = cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let is_in_use = is_in_use(cluster, observed, url);
    let is_refused =
        declared(cluster) != Some(url) && is_in_use.unwrap_or(has_formed || observed.kafka.is_ok());
    is_refused.then(|| Rejection {
        reason: ClusterReason::ChangeRefused,
        message: match is_in_use {
            Some(_) => format!(
                "the bucket {url} is in use, and its records would become unreadable, so nothing was changed; \
                 hint: set tieredStorage.bucket to it again"
            ),
            None => format!(
                "the brokers have not said whether the bucket {url} has records, so nothing was changed; \
                 hint: wait until all partitions have leaders, or set tieredStorage.bucket to it again"
            ),
        },
    })
}

/// Whether the brokers have a bucket that is not known to be in use.
pub(super) fn may_be_unused(cluster: &Cluster, running: Option<&RunningBrokers>) -> bool {
    deployed(cluster, running).is_some_and(|url| recorded_use(cluster, url) != Some(true))
}

fn declared(cluster: &Cluster) -> Option<&str> {
    Some(&cluster.spec.tiered_storage.as_ref()?.bucket)
}

fn recorded(cluster: &Cluster) -> Option<&BucketStatus> {
    cluster.status.as_ref()?.bucket.as_ref()
}

fn recorded_use(cluster: &Cluster, url: &str) -> Option<bool> {
    let recorded = recorded(cluster)?;
    (recorded.url == url).then_some(recorded.in_use)
}

/// Returns the bucket in the brokers' configuration.
fn deployed<'a>(cluster: &'a Cluster, running: Option<&'a RunningBrokers>) -> Option<&'a str> {
    match running {
        Some(RunningBrokers { bucket: Some(url), .. }) => Some(url),
        Some(RunningBrokers { is_synced: true, failure: None, .. }) => declared(cluster),
        Some(_) | None => Some(&recorded(cluster)?.url),
    }
}

/// A bucket that was once in use stays in use. A recorded "unused" is trusted only while no broker
/// responds, because running brokers may have written to the bucket since.
fn is_in_use(cluster: &Cluster, observed: &Observed, url: &str) -> Option<bool> {
    let report = observed.bucket_report.as_ref().and_then(|it| it.as_ref().ok());
    let has_metadata = report.is_some_and(|it| matches!(it.restore, Restorability::Works { .. }));
    let recorded = recorded_use(cluster, url);
    if has_metadata || recorded == Some(true) {
        return Some(true);
    }
    match (&observed.kafka, &observed.description) {
        (Ok(kafka), _) => kafka.has_tiered_records,
        (Err(_), Ok(_)) => None,
        (Err(_), Err(_)) => recorded,
    }
}
