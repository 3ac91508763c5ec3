//! Checks the conditions of declared resources, which carry both the reason and a hint.

use crds::cluster::ClusterReason;
use crds::conditions::{
    self, FINALIZE_PENDING, READY, RECORDS_LOST, ROLLOUT_BLOCKED, STALLED, STORAGE_PENDING,
};
use crds::topic::TopicReason;
use crds::{Condition, ConditionStatus};
use error_report::ErrorReport;

use super::{Finding, Urgency};
use crate::facts::{Facts, ResourceFacts};

/// Conditions that, while true, mean that the operator is waiting for the user or for other
/// brokers.
const WAITING_CONDITIONS: [&str; 2] = [ROLLOUT_BLOCKED, STORAGE_PENDING];
/// How long a Cluster may take to become ready before it is reported.
const READY_GRACE_MS: i64 = 600_000;
/// How long the loss of a topic is reported. Its condition stays.
const LOSS_REPORTED_MS: i64 = 86_400_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let invalid = facts.file_errors.iter().map(|error| {
        let ErrorReport { message, hint, .. } = error;
        Finding::new(
            Urgency::Soon,
            "invalid-file",
            message,
            hint.as_deref().unwrap_or("correct the file"),
        )
    });
    facts
        .resources
        .iter()
        .flat_map(|resource| check_resource(facts, resource))
        .chain(invalid)
        .chain(blocked_drains(facts))
        .collect()
}

/// Reports the drains that a user has started. A scale-down reports its own in the Cluster's status.
fn blocked_drains(facts: &Facts) -> impl Iterator<Item = Finding> {
    let is_scaling = facts.resources.iter().any(|it| it.has_ready_reason(ClusterReason::Draining));
    facts.brokers.iter().filter(move |(_, broker)| broker.is_draining && !is_scaling).filter_map(
        |(id, broker)| {
            let problem = format!(
                "the drain of broker {id} cannot finish: {}",
                broker.drain_blockers.first()?
            );
            let remedy =
                format!("remove the cause, or cancel the drain with `klamm cluster undrain {id}`");
            Some(Finding::new(Urgency::Soon, "drain-blocked", problem, remedy))
        },
    )
}

fn check_resource(facts: &Facts, resource: &ResourceFacts) -> Vec<Finding> {
    let true_condition = |type_: &str| {
        let condition = conditions::get(&resource.conditions, type_);
        condition.filter(|it| it.status == ConditionStatus::True)
    };
    let ready = conditions::get(&resource.conditions, READY);
    let mut findings = Vec::new();
    if resource.kind == "Topic"
        && resource.is_deleting
        && (facts.brokers.is_empty()
            || ready.is_some_and(|it| it.reason == TopicReason::ClusterNotReady.as_str())
            || facts.resources.iter().any(|it| it.has_ready_reason(ClusterReason::Hibernated)))
    {
        let problem = format!("{resource} was deleted, which takes effect when the brokers return");
        let remedy = "to keep its records, set `deletionPolicy: Retain` in its spec first";
        findings.push(Finding::new(Urgency::Now, "deletion-pending", problem, remedy));
    }
    if resource.has_ready_reason(ClusterReason::Hibernated) {
        let remedy = match facts.is_kubernetes {
            true => "start the brokers with `klamm resume`",
            false => "set `hibernated: false` in its manifest",
        };
        let problem = format!("{resource} is hibernated: no brokers are running");
        findings.push(Finding::new(Urgency::Sometime, "hibernated", problem, remedy));
    }
    if resource.has_ready_reason(ClusterReason::Paused) {
        let problem = format!("{resource} is paused and is not being reconciled");
        let remedy = "set `paused: false` in its spec";
        findings.push(Finding::new(Urgency::Sometime, "paused", problem, remedy));
    }
    if let Some(ready) = ready
        && resource.has_ready_reason(ClusterReason::Fenced)
    {
        findings.push(condition_finding(resource, ready, Urgency::Sometime, "fenced"));
    }
    if let Some(ready) = ready.filter(|ready| is_overdue(facts, resource, ready)) {
        findings.push(condition_finding(resource, ready, Urgency::Now, "not-ready"));
    }
    if let Some(ready) =
        ready.filter(|it| resource.has_ready_reason(ClusterReason::Draining) && asks_for_action(it))
    {
        findings.push(condition_finding(resource, ready, Urgency::Soon, "drain-blocked"));
    }
    if let Some(lost) =
        true_condition(RECORDS_LOST).filter(|it| !is_older_than(facts, it, LOSS_REPORTED_MS))
    {
        findings.push(condition_finding(resource, lost, Urgency::Now, "records-lost"));
    }
    if let Some(at_risk) = true_condition(conditions::VOLUME_AT_RISK) {
        findings.push(condition_finding(resource, at_risk, Urgency::Now, "claim-deleted"));
    }
    // Without a hint, the upgrade is finalized automatically and needs no action.
    if let Some(upgrade) = true_condition(FINALIZE_PENDING).filter(|it| asks_for_action(it)) {
        findings.push(condition_finding(resource, upgrade, Urgency::Sometime, "not-finalized"));
    }
    for (type_, name) in [
        (conditions::RACK_UNKNOWN, "rack-unknown"),
        (conditions::NAMESPACE_UNWATCHED, "namespace-unwatched"),
        (conditions::CONFIG_LEFTOVER, "config-leftover"),
    ] {
        findings.extend(
            true_condition(type_).map(|it| condition_finding(resource, it, Urgency::Soon, name)),
        );
    }
    let console = conditions::get(&resource.conditions, conditions::CONSOLE_READY);
    if let Some(down) = console.filter(|it| it.reason == ClusterReason::ConsoleDown.as_str()) {
        findings.push(condition_finding(resource, down, Urgency::Soon, "console-down"));
    }
    for (kind, type_, name) in [
        ("Connector", conditions::PROGRESSING, "connector-stalled"),
        ("Connect", conditions::SECURED, "connect-without-login"),
    ] {
        if let Some(condition) = conditions::get(&resource.conditions, type_)
            && resource.kind == kind
            && condition.status == ConditionStatus::False
        {
            findings.push(condition_finding(resource, condition, Urgency::Soon, name));
        }
    }
    if let Some(shared) = true_condition(conditions::NODE_SHARED) {
        findings.push(condition_finding(resource, shared, Urgency::Sometime, "node-shared"));
    }
    if let Some(stalled) = true_condition(STALLED) {
        findings.push(condition_finding(resource, stalled, Urgency::Now, "stalled"));
    }
    // A blocked rollout is expected while a broker restarts under the disruption lease.
    let is_reportable = |type_: &&str| *type_ != ROLLOUT_BLOCKED || facts.lease.is_none();
    let waiting = WAITING_CONDITIONS.into_iter().filter(is_reportable).filter_map(true_condition);
    findings.extend(waiting.map(|it| condition_finding(resource, it, Urgency::Soon, "waiting")));
    findings
}

/// Whether a Cluster should be ready by now but is not. There is no grace period if no broker can
/// be reached.
fn is_overdue(facts: &Facts, resource: &ResourceFacts, ready: &Condition) -> bool {
    use ClusterReason::{Deleting, Fenced, Hibernated, Paused};
    let is_intentional =
        [Deleting, Fenced, Hibernated, Paused].into_iter().any(|it| resource.has_ready_reason(it));
    let is_stalled = conditions::get(&resource.conditions, STALLED).is_some();
    let is_ready = ready.status == ConditionStatus::True;
    if resource.kind != "Cluster" || is_ready || is_intentional || is_stalled {
        return false;
    }
    // Other checks report that a registered broker is down. They cannot see one that never
    // registered, or a cause that only Kubernetes knows.
    let knows_more = facts.is_kubernetes
        && resource.has_ready_reason(ClusterReason::BrokerDown)
        && (facts.brokers.values().all(|it| it.is_up) || asks_for_action(ready));
    facts.brokers.is_empty() || knows_more || is_older_than(facts, ready, READY_GRACE_MS)
}

fn is_older_than(facts: &Facts, condition: &Condition, age_ms: i64) -> bool {
    let since = condition.last_transition_time.parse::<jiff::Timestamp>();
    since.is_ok_and(|time| facts.collected_at_ms - time.as_millisecond() > age_ms)
}

fn report_of(condition: &Condition) -> ErrorReport {
    ErrorReport::from_wire(&condition.message)
}

fn asks_for_action(condition: &Condition) -> bool {
    report_of(condition).hint.is_some()
}

/// Builds a finding from a condition by splitting its message into the problem and the remedy.
fn condition_finding(
    resource: &ResourceFacts,
    condition: &Condition,
    urgency: Urgency,
    name: &'static str,
) -> Finding {
    let ErrorReport { message, hint, .. } = report_of(condition);
    let remedy = hint
        .unwrap_or_else(|| format!("docs/reference/resources.md explains {}", condition.reason));
    Finding::new(urgency, name, format!("{resource}: {}: {message}", condition.reason), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::BrokerFacts;

    fn findings_for(
        kind: &str,
        conditions: &[(&str, &str, &str)],
    ) -> Vec<(&'static str, String, String)> {
        let to_condition = |(type_, reason, message): &(&str, &str, &str)| Condition {
            type_: (*type_).to_owned(),
            status: (!["BrokerDown", "Hibernated"].contains(reason)).into(),
            reason: (*reason).to_owned(),
            message: (*message).to_owned(),
            observed_generation: None,
            last_transition_time: String::new(),
        };
        let resource = ResourceFacts {
            kind: kind.to_owned(),
            namespace: "default".to_owned(),
            name: "demo".to_owned(),
            is_deleting: false,
            conditions: conditions.iter().map(to_condition).collect(),
        };
        let facts = Facts { resources: vec![resource], ..Default::default() };
        find(&facts).into_iter().map(|it| (it.name, it.problem, it.remedy)).collect()
    }

    #[test]
    fn ready_resource_has_no_findings() {
        assert_eq!(findings_for("Cluster", &[(READY, "Available", "3 of 3 brokers serve")]), []);
        assert_eq!(findings_for("Topic", &[]), []);
    }

    #[test]
    fn stalled_resource_reports_its_hint() {
        let lost = "a machine does not answer; hint: taint it if it is off";
        let findings =
            findings_for("Cluster", &[(READY, "NodeLost", lost), (STALLED, "NodeLost", lost)]);
        let problem = "Cluster default/demo: NodeLost: a machine does not answer".to_owned();
        assert_eq!(findings, [("stalled", problem, "taint it if it is off".to_owned())]);
        let findings =
            findings_for("Topic", &[(STALLED, "Conflict", "orders belongs to another resource")]);
        assert!(findings[0].2.contains("explains Conflict"), "{findings:#?}");
    }

    #[test]
    fn unreachable_cluster_is_reported_as_not_ready() {
        let findings = findings_for("Cluster", &[(READY, "BrokerDown", "the image is not there")]);
        let problem = "Cluster default/demo: BrokerDown: the image is not there";
        assert_eq!((findings[0].0, findings[0].1.as_str()), ("not-ready", problem));
    }

    #[test]
    fn cluster_has_a_grace_period_to_become_ready() {
        let ready = Condition {
            type_: READY.to_owned(),
            status: false.into(),
            reason: "Creating".to_owned(),
            message: "2 of 3 brokers serve".to_owned(),
            observed_generation: None,
            last_transition_time: "2026-11-21T09:00:00Z".to_owned(),
        };
        let resource = ResourceFacts {
            kind: "Cluster".to_owned(),
            namespace: "default".to_owned(),
            name: "demo".to_owned(),
            is_deleting: false,
            conditions: vec![ready],
        };
        let mut facts = Facts { resources: vec![resource], ..Default::default() };
        facts.brokers.insert(1, BrokerFacts::default());
        let mut count_after = |minutes: i64| {
            facts.collected_at_ms = 1_795_251_600_000 + minutes * 60_000;
            find(&facts).len()
        };
        assert_eq!([count_after(5), count_after(15)], [0, 1]);
        facts.collected_at_ms = 1_795_251_600_000;
        facts.is_kubernetes = true;
        facts.brokers.insert(1, BrokerFacts { is_up: true, ..BrokerFacts::default() });
        facts.resources[0].conditions[0].reason = "BrokerDown".to_owned();
        assert_eq!(find(&facts).len(), 1, "a broker that cannot start gets none");
        facts.brokers.insert(1, BrokerFacts::default());
        assert_eq!(find(&facts).len(), 0, "another check reports a broker that is down");
        facts.resources[0].conditions[0].message = "n1 is not ready; hint: start it".to_owned();
        assert_eq!(find(&facts).len(), 1, "but not the cause");
    }

    #[test]
    fn pending_deletion_and_blocked_drain_are_reported() {
        let ready = Condition {
            type_: READY.to_owned(),
            status: false.into(),
            reason: "ClusterNotReady".to_owned(),
            message: String::new(),
            observed_generation: None,
            last_transition_time: String::new(),
        };
        let topic = ResourceFacts {
            kind: "Topic".to_owned(),
            namespace: "shop".to_owned(),
            name: "orders".to_owned(),
            conditions: vec![ready],
            is_deleting: true,
        };
        let broker = BrokerFacts {
            is_draining: true,
            drain_blockers: vec!["no room".to_owned()],
            ..BrokerFacts::default()
        };
        let facts =
            Facts { resources: vec![topic], brokers: [(1, broker)].into(), ..Facts::default() };
        assert_eq!(
            find(&facts).iter().map(|it| it.name).collect::<Vec<_>>(),
            ["deletion-pending", "drain-blocked"]
        );
    }

    #[test]
    fn hibernated_paused_and_blocked_clusters_are_reported() {
        let names = |conditions: &[(&str, &str, &str)]| {
            findings_for("Cluster", conditions).into_iter().map(|it| it.0).collect::<Vec<_>>()
        };
        assert_eq!(names(&[(READY, "Hibernated", "")]), ["hibernated"]);
        assert_eq!(names(&[(READY, "Paused", "")]), ["paused"]);
        assert_eq!(names(&[(ROLLOUT_BLOCKED, "CannotBeMissed", "broker 1 is down")]), ["waiting"]);
    }

    #[test]
    fn fenced_broker_is_reported() {
        let fenced = "2 of 3 brokers serve, and one is kept stopped; hint: `kubectl klamm unfence`";
        let findings = findings_for("Cluster", &[(READY, "Fenced", fenced)]);
        assert_eq!((findings[0].0, findings[0].2.as_str()), ("fenced", "`kubectl klamm unfence`"));
    }

    #[test]
    fn pending_upgrade_is_reported_only_if_finalization_is_manual() {
        let findings = |message| findings_for("Cluster", &[(FINALIZE_PENDING, "Soaking", message)]);
        assert_eq!(findings("the upgrade is finalized tomorrow"), []);
        let findings =
            findings("the upgrade must be finalized manually; hint: `klamm cluster finalize`");
        assert_eq!(
            (findings[0].0, findings[0].2.as_str()),
            ("not-finalized", "`klamm cluster finalize`")
        );
    }
}
