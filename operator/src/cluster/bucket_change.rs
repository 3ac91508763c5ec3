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
    Some(BucketStatus { url: url.to_owned(), in_use: is_in_use(cluster, observed, url)? })
}

/// Returns a rejection if the spec abandons a bucket that is, or may be, in use.
pub(super) fn refusal(cluster: &Cluster, observed: &Observed) -> Option<Rejection> {
    let url = deployed(cluster, observed.running.as_ref())?;
    let has_formed = cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
    let is_refused = declared(cluster) != Some(url)
        && is_in_use(cluster, observed, url).unwrap_or(has_formed || observed.kafka.is_ok());
    is_refused.then(|| Rejection {
        reason: ClusterReason::ChangeRefused,
        message: format!(
            "the bucket {url} may have records that would become unreadable, so nothing was changed; \
             hint: set tieredStorage.bucket to it again"
        ),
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
    match recorded(cluster) {
        Some(recorded) => (recorded.url == url).then_some(recorded.in_use),
        // Earlier versions wrote no `status.bucket`.
        None => cluster.status.as_ref()?.restorable_until.is_some().then_some(true),
    }
}

/// Returns the bucket in the brokers' configuration.
fn deployed<'a>(cluster: &'a Cluster, running: Option<&'a RunningBrokers>) -> Option<&'a str> {
    match running {
        Some(RunningBrokers { bucket: Some(url), .. }) => Some(url),
        Some(RunningBrokers { is_synced: true, failure: None, .. }) => declared(cluster),
        Some(_) | None => Some(&recorded(cluster)?.url),
    }
}

/// A bucket that was in use once stays so.
fn is_in_use(cluster: &Cluster, observed: &Observed, url: &str) -> Option<bool> {
    let report = observed.bucket_report.as_ref().and_then(|it| it.as_ref().ok());
    let has_metadata = report.is_some_and(|it| matches!(it.restore, Restorability::Works { .. }));
    let has_records = observed.kafka.as_ref().ok().and_then(|it| it.has_tiered_records);
    has_metadata.then_some(true).max(has_records).max(recorded_use(cluster, url))
}
