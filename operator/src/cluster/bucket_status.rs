//! Computes the part of a Cluster's status that describes its bucket. Performs no I/O.

use client::admin::Restorability;
use crds::cluster::ClusterReason;
use crds::conditions::{self, Condition, ConditionStatus, RESTORABLE, TIERED_STORAGE_READY};
use crds::{Cluster, ClusterStatus};

use super::status::new_condition;
use super::{Observed, render};
use crate::now::{Now, rfc3339};

/// The precision of `restorableUntil`. Each change is a write to the API server.
const PRECISION_MS: i64 = 600_000;

/// Updates the status. The last values are kept while the brokers do not respond, which is when a restore is considered.
pub(super) fn update(status: &mut ClusterStatus, cluster: &Cluster, observed: &Observed, now: Now) {
    status.bucket = super::bucket_change::status(cluster, observed);
    if cluster.spec.tiered_storage.is_none() {
        conditions::clear(&mut status.conditions, TIERED_STORAGE_READY);
        conditions::clear(&mut status.conditions, RESTORABLE);
        status.restorable_until = None;
        return;
    }
    // Under `klamm up`, the bucket can be configured by broker settings instead of Cluster fields.
    let has_pods = observed.running.as_ref().is_some_and(|it| !it.nodes.is_empty());
    let mut set = |type_, value, reason, message: &str| {
        let message = if has_pods {
            render::translate_bucket_message(cluster, message)
        } else {
            message.to_owned()
        };
        let condition = Condition {
            status: value,
            ..new_condition(cluster, type_, true, (reason, &message), now)
        };
        conditions::set(&mut status.conditions, condition);
    };
    let report = observed.bucket_report.as_ref().and_then(|it| it.as_ref().ok());
    match (&observed.bucket, report.and_then(|it| it.without_bucket.first())) {
        (None, _) => {}
        (Some(Err(error)), _) => {
            set(TIERED_STORAGE_READY, ConditionStatus::False, ClusterReason::BucketFails, error);
        }
        (Some(Ok(_)), Some(id)) => {
            let message = format!("broker {id} has not been restarted with the bucket yet");
            set(
                TIERED_STORAGE_READY,
                ConditionStatus::Unknown,
                ClusterReason::BucketPending,
                &message,
            );
        }
        (Some(Ok(warning)), None) => {
            let message = report.and_then(|it| it.object_errors.first()).unwrap_or(warning);
            set(TIERED_STORAGE_READY, ConditionStatus::True, ClusterReason::BucketAnswers, message);
        }
    }
    if let Some(Err(error)) = &observed.bucket_report {
        set(
            RESTORABLE,
            ConditionStatus::Unknown,
            ClusterReason::RestoreNotChecked,
            &error.to_string(),
        );
    }
    match report.map(|it| &it.restore) {
        None => {}
        Some(Restorability::Works { until_ms }) => {
            set(RESTORABLE, ConditionStatus::True, ClusterReason::RestoreChecked, "");
            if let Some(ms) = until_ms {
                status.restorable_until = Some(rfc3339(ms - ms % PRECISION_MS));
            }
        }
        Some(Restorability::Fails(problems)) => {
            set(
                RESTORABLE,
                ConditionStatus::False,
                ClusterReason::RestoreWouldFail,
                &problems.join("; "),
            );
            status.restorable_until = None;
        }
        Some(Restorability::NotChecked(reason)) => {
            set(RESTORABLE, ConditionStatus::Unknown, ClusterReason::RestoreNotChecked, reason);
        }
        Some(Restorability::Unknown(reason)) => {
            set(RESTORABLE, ConditionStatus::Unknown, ClusterReason::RestoreNotChecked, reason);
        }
    }
}
