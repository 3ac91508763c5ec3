//! Every condition type, and how serious it is. Metrics, Events, alerts, the kubectl plugin, Argo
//! CD's health check and the reference all follow this table.

use super::{Condition, ConditionStatus};
use crate::Kind;

/// How much attention a condition needs while it reports a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// It is only in the status.
    Info,
    /// It is also a metric, because it matters if it lasts.
    Notice,
    /// It also causes a Warning Event and an alert, and Argo CD shows its message.
    Warning,
    /// Records are lost or about to be.
    Critical,
}

/// The alert for the critical conditions.
pub const CRITICAL_ALERT: &str = "KlammDataAtRisk";
/// The alert for the warnings that have none of their own.
pub const WARNING_ALERT: &str = "KlammNeedsAttention";

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConditionType {
    /// The value of the condition's `type`.
    pub name: &'static str,
    /// The kinds that have it.
    pub kinds: &'static [Kind],
    /// The status with which it reports a problem, or unfinished work.
    pub problem: ConditionStatus,
    /// How serious that is.
    pub severity: Severity,
    /// The alert that fires for it.
    pub alert: Option<&'static str>,
    /// What it means if it is true.
    pub meaning: &'static str,
}

macro_rules! conditions {
    ($($constant:ident = $name:literal, $kinds:expr, $problem:ident, $severity:ident, $alert:expr, $meaning:literal;)+) => {
        $(#[doc = $meaning] pub const $constant: &str = $name;)+

        /// All condition types.
        pub const TYPES: &[ConditionType] = &[$(ConditionType {
            name: $name,
            kinds: $kinds,
            problem: ConditionStatus::$problem,
            severity: Severity::$severity,
            alert: $alert,
            meaning: $meaning,
        }),+];
    };
}

const ALL: &[Kind] = &Kind::ALL;
const CLUSTER: &[Kind] = &[Kind::Cluster];
const TOPIC: &[Kind] = &[Kind::Topic];
const GROUP: &[Kind] = &[Kind::ConsumerGroup];
const CRITICAL: Option<&str> = Some(CRITICAL_ALERT);
const WARNING: Option<&str> = Some(WARNING_ALERT);

conditions! {
    READY = "Ready", ALL, False, Notice, Some("KlammClusterNotReady"),
        "The resource matches its spec.";
    RECONCILING = "Reconciling", ALL, True, Notice, Some("KlammChangeStuck"),
        "Work is in progress, and needs no intervention.";
    STALLED = "Stalled", ALL, True, Warning, Some("KlammStalled"),
        "The spec cannot be reached without intervention.";

    VOLUME_AT_RISK = "VolumeAtRisk", CLUSTER, True, Critical, CRITICAL,
        "A running node has a volume that would be deleted together with its pod.";
    BROKER_DEGRADED = "BrokerDegraded", CLUSTER, True, Warning, Some("KlammBrokerDegraded"),
        "A broker runs but does not work, and the controller has demoted it.";
    NAMESPACE_UNWATCHED = "NamespaceUnwatched", CLUSTER, True, Warning, WARNING,
        "The Cluster accepts resources from a namespace that its operator does not watch.";
    RACK_UNKNOWN = "RackUnknown", CLUSTER, True, Warning, WARNING,
        "`rack` is set, but a broker has no rack.";
    RESTORABLE = "Restorable", CLUSTER, False, Warning, Some("KlammBucketNotRestorable"),
        "A new Cluster could be restored from the bucket.";
    STORAGE_DIFFERS = "StorageDiffers", CLUSTER, True, Warning, WARNING,
        "A volume is larger than `storage.size` or has another class, and stays as it is.";
    TIERED_STORAGE_READY = "TieredStorageReady", CLUSTER, False, Warning, Some("KlammBucketFails"),
        "The brokers' requests to the bucket succeed.";
    UNREPLICATED = "Unreplicated", CLUSTER, True, Warning, WARNING,
        "There are at least three brokers, but a topic has one replica, and no Topic asks for that.";
    VOLUMES_UNPROTECTED = "VolumesUnprotected", CLUSTER, True, Warning, WARNING,
        "The Cluster has `deletionProtection`, but deleting its namespace may delete its volumes.";
    CONSOLE_READY = "ConsoleReady", CLUSTER, False, Notice, WARNING,
        "All pods of the console are up to date and ready.";
    RESTART_PENDING = "RestartPending", CLUSTER, True, Notice, None,
        "Brokers have outdated settings, images or volumes, or a restart was requested.";
    ROLLOUT_BLOCKED = "RolloutBlocked", CLUSTER, True, Notice, Some("KlammRolloutBlocked"),
        "Nodes need a restart, but none can safely be stopped now.";
    STORAGE_PENDING = "StoragePending", CLUSTER, True, Notice, WARNING,
        "Volumes are smaller than `storage.size`.";
    FINALIZE_PENDING = "FinalizePending", CLUSTER, True, Info, None,
        "All brokers run a new version that is not finalized, so a rollback is still possible.";
    NODE_SHARED = "NodeShared", CLUSTER, True, Info, None,
        "One Kubernetes node runs several of the Cluster's pods, and at least half of them.";
    SECURED = "Secured", CLUSTER, False, Info, None,
        "Every port authenticates its clients, and ACLs are enforced.";
    SECURITY_PENDING = "SecurityPending", CLUSTER, True, Info, None,
        "A change of the internal protocol, of authorization or of a CA is in progress.";
    UPGRADE_AVAILABLE = "UpgradeAvailable", CLUSTER, True, Info, None,
        "The operator's default image differs from the brokers', which keep theirs until `image` is changed.";

    RECORDS_KEPT = "RecordsKept", TOPIC, True, Critical, CRITICAL,
        "A deleted topic of this name has records, which will be erased unless it is undeleted.";
    RECORDS_LOST = "RecordsLost", TOPIC, True, Critical, CRITICAL,
        "The topic was deleted outside of its resource, and created again empty. The condition stays, but counts for one day.";
    CONFIG_LEFTOVER = "ConfigLeftover", &[Kind::Topic, Kind::Schema], True, Warning, WARNING,
        "Settings that were removed from the spec are still in effect.";

    LAG_HEALTHY = "LagHealthy", GROUP, False, Notice, Some("KlammGroupBehind"),
        "The group's lag is within the limits in its spec.";
    ACTIVE = "Active", GROUP, False, Info, None,
        "The group has members.";
    RESET_COMPLETE = "ResetComplete", GROUP, False, Info, None,
        "The reset in the spec has moved the offsets.";
    RESET_PENDING = "ResetPending", GROUP, True, Info, None,
        "The reset in the spec has not ended.";

    PROGRESSING = "Progressing", &[Kind::Connector], False, Notice, Some("KlammConnectorStalled"),
        "A running connector's offsets advance, or it has nothing to do.";
}

/// How long a condition about a past event counts as a problem.
const EVENT_LIFETIME_MS: i64 = 24 * 60 * 60 * 1000;

impl ConditionType {
    /// Whether it is `Ready`, `Reconciling` or `Stalled`, which share one reason and message.
    pub fn is_standard(&self) -> bool {
        [READY, RECONCILING, STALLED].contains(&self.name)
    }

    /// Whether it reports a past event, and so is never removed.
    pub fn is_event(&self) -> bool {
        self.name == RECORDS_LOST
    }
}

impl Condition {
    /// Returns its row of the table. A newer version's condition has none.
    pub fn definition(&self) -> Option<&'static ConditionType> {
        TYPES.iter().find(|it| it.name == self.type_)
    }

    /// Returns the severity in the table, or `None` if it reports no problem.
    pub fn lasting_severity(&self) -> Option<Severity> {
        self.definition().filter(|it| it.problem == self.status).map(|it| it.severity)
    }

    /// Returns how serious it is at this time, or `None` if it reports no problem.
    pub fn severity(&self, kind: Kind, now_ms: i64) -> Option<Severity> {
        let definition = self.definition().filter(|it| it.problem == self.status)?;
        let since = self.last_transition_time.parse::<jiff::Timestamp>();
        let is_past = definition.is_event()
            && since.is_ok_and(|it| now_ms - it.as_millisecond() > EVENT_LIFETIME_MS);
        // Thousands of resources are not ready whenever their Cluster is not.
        let follows_cluster =
            kind != Kind::Cluster && [READY, RECONCILING].contains(&definition.name);
        Some(if is_past || follows_cluster { Severity::Info } else { definition.severity })
    }
}

#[cfg(test)]
mod tests {
    use super::Severity::{Critical, Info, Notice, Warning};
    use super::*;

    #[test]
    fn severity_depends_on_status_kind_and_age() {
        use ConditionStatus::{False, True, Unknown};
        const DAY_MS: i64 = 86_400_000;
        for (kind, type_, status, now_ms, expected) in [
            (Kind::Cluster, READY, False, 0, Some(Notice)),
            (Kind::Cluster, READY, True, 0, None),
            (Kind::Topic, READY, False, 0, Some(Info)),
            (Kind::Topic, STALLED, True, 0, Some(Warning)),
            (Kind::Cluster, RESTORABLE, Unknown, 0, None),
            (Kind::Cluster, VOLUME_AT_RISK, True, 2 * DAY_MS, Some(Critical)),
            (Kind::Topic, RECORDS_LOST, True, DAY_MS, Some(Critical)),
            (Kind::Topic, RECORDS_LOST, True, DAY_MS + 1, Some(Info)),
            (Kind::Topic, "OfALaterVersion", True, 0, None),
        ] {
            let condition = Condition {
                type_: type_.to_owned(),
                status,
                reason: String::new(),
                message: String::new(),
                observed_generation: None,
                last_transition_time: "1970-01-01T00:00:00Z".to_owned(),
            };
            assert_eq!(condition.severity(kind, now_ms), expected, "{kind} {type_} {status:?}");
        }
    }

    #[test]
    fn every_serious_condition_has_an_alert() {
        for row in TYPES {
            assert!(row.severity < Warning || row.alert.is_some(), "{}", row.name);
            assert!(row.severity > Info || row.alert.is_none(), "{} is no metric", row.name);
            assert_eq!(row.severity == Critical, row.alert == CRITICAL, "{}", row.name);
        }
    }
}
