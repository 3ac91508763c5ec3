//! What do resources say of themselves? Their conditions carry the reason, and what to do.

use crds::cluster::{ClusterReason, FINALIZE_PENDING, ROLLOUT_BLOCKED, STORAGE_PENDING};
use crds::conditions::{self, READY, STALLED};
use crds::topic::RECORDS_LOST;
use crds::{Condition, ConditionStatus};

use super::{Finding, Urgency};
use crate::facts::{Facts, ResourceFacts};

/// Conditions that say, while they hold, that something waits for a person or for other brokers.
const WAITING: [&str; 2] = [ROLLOUT_BLOCKED, STORAGE_PENDING];
/// What follows it in a message is what a person can do.
const HINT: &str = "; hint: ";
/// Whoever is on the way is ready by then.
const READY_WITHIN_MS: i64 = 600_000;
/// How long the loss of a topic is reported. Its condition stays.
const LOSS_REPORTED_MS: i64 = 86_400_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let invalid = facts.file_errors.iter().map(|error| {
        let (problem, hint) = error.split_once(HINT).unwrap_or((error, "correct the file"));
        Finding::new(Urgency::Soon, "invalid-file", problem, hint)
    });
    facts
        .resources
        .iter()
        .flat_map(|resource| of_resource(facts, resource))
        .chain(invalid)
        .collect()
}

fn of_resource(facts: &Facts, resource: &ResourceFacts) -> Vec<Finding> {
    let holds = |type_: &str| {
        let found = conditions::get(&resource.conditions, type_);
        found.filter(|it| it.status == ConditionStatus::True)
    };
    let ready = conditions::get(&resource.conditions, READY);
    let mut findings = Vec::new();
    if resource.is(ClusterReason::Hibernated) {
        let remedy = match facts.is_kubernetes {
            true => "start the brokers with `klamm resume`",
            false => "set `hibernated: false` in its manifest",
        };
        let problem = format!("{resource} is hibernated: no brokers are running");
        findings.push(Finding::new(Urgency::Sometime, "hibernated", problem, remedy));
    }
    if resource.is(ClusterReason::Paused) {
        let problem = format!("{resource} is paused and is not being reconciled");
        let remedy = "set `paused: false` in its spec";
        findings.push(Finding::new(Urgency::Sometime, "paused", problem, remedy));
    }
    if let Some(ready) = ready.filter(|_| resource.is(ClusterReason::Fenced)) {
        findings.push(told(resource, ready, Urgency::Sometime, "fenced"));
    }
    if let Some(ready) = ready.filter(|ready| is_late(facts, resource, ready)) {
        findings.push(told(resource, ready, Urgency::Now, "not-ready"));
    }
    if let Some(ready) =
        ready.filter(|it| resource.is(ClusterReason::Draining) && it.message.contains(HINT))
    {
        findings.push(told(resource, ready, Urgency::Soon, "drain-blocked"));
    }
    if let Some(lost) = holds(RECORDS_LOST).filter(|it| !is_older(facts, it, LOSS_REPORTED_MS)) {
        findings.push(told(resource, lost, Urgency::Now, "records-lost"));
    }
    // One that ends by itself waits for nobody.
    if let Some(upgrade) = holds(FINALIZE_PENDING).filter(|it| it.message.contains(HINT)) {
        findings.push(told(resource, upgrade, Urgency::Sometime, "not-finalized"));
    }
    for (type_, name) in [
        (crds::cluster::RACK_UNKNOWN, "rack-unknown"),
        (crds::cluster::NAMESPACE_UNWATCHED, "namespace-unwatched"),
        (crds::topic::CONFIG_LEFTOVER, "config-leftover"),
    ] {
        findings.extend(holds(type_).map(|it| told(resource, it, Urgency::Soon, name)));
    }
    if let Some(stalled) = holds(STALLED) {
        findings.push(told(resource, stalled, Urgency::Now, "stalled"));
    }
    // While one is restarted, the others wait for it.
    let waits = |type_: &&str| *type_ != ROLLOUT_BLOCKED || facts.lease.is_none();
    let waiting = WAITING.into_iter().filter(waits).filter_map(holds);
    findings.extend(waiting.map(|it| told(resource, it, Urgency::Soon, "waiting")));
    findings
}

/// Whether a Cluster should be ready, and is not. If no broker answers, that is so from the first moment on.
fn is_late(facts: &Facts, resource: &ResourceFacts, ready: &Condition) -> bool {
    use ClusterReason::{Deleting, Fenced, Hibernated, Paused};
    let is_wanted = [Deleting, Fenced, Hibernated, Paused].into_iter().any(|it| resource.is(it));
    let is_stalled = conditions::get(&resource.conditions, STALLED).is_some();
    let is_ready = ready.status == ConditionStatus::True;
    if resource.kind != "Cluster" || is_ready || is_wanted || is_stalled {
        return false;
    }
    facts.brokers.is_empty() || is_older(facts, ready, READY_WITHIN_MS)
}

fn is_older(facts: &Facts, condition: &Condition, age_ms: i64) -> bool {
    let since = condition.last_transition_time.parse::<jiff::Timestamp>();
    since.is_ok_and(|at| facts.at_ms - at.as_millisecond() > age_ms)
}

/// What a condition says, divided into the problem and what to do.
fn told(resource: &ResourceFacts, of: &Condition, urgency: Urgency, name: &'static str) -> Finding {
    let (message, hint) = of.message.split_once(HINT).unwrap_or((of.message.as_str(), ""));
    let remedy = match hint {
        "" => format!("docs/reference/resources.md explains {}", of.reason),
        hint => hint.to_owned(),
    };
    Finding::new(urgency, name, format!("{resource}: {}: {message}", of.reason), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::BrokerFacts;

    fn found(kind: &str, claims: &[(&str, &str, &str)]) -> Vec<(&'static str, String, String)> {
        let claim = |(type_, reason, message): &(&str, &str, &str)| Condition {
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
            conditions: claims.iter().map(claim).collect(),
        };
        let facts = Facts { resources: vec![resource], ..Default::default() };
        find(&facts).into_iter().map(|it| (it.name, it.problem, it.remedy)).collect()
    }

    #[test]
    fn a_resource_that_is_as_declared_is_no_finding() {
        assert_eq!(found("Cluster", &[(READY, "Available", "3 of 3 brokers serve")]), []);
        assert_eq!(found("Topic", &[]), []);
    }

    #[test]
    fn who_waits_for_a_person_says_for_what() {
        let lost = "a machine does not answer; hint: taint it if it is off";
        let told = found("Cluster", &[(READY, "NodeLost", lost), (STALLED, "NodeLost", lost)]);
        let problem = "Cluster default/demo: NodeLost: a machine does not answer".to_owned();
        assert_eq!(told, [("stalled", problem, "taint it if it is off".to_owned())]);
        let told = found("Topic", &[(STALLED, "Conflict", "orders is another's")]);
        assert!(told[0].2.contains("explains Conflict"), "{told:#?}");
    }

    #[test]
    fn a_cluster_of_which_no_broker_answers_is_not_well() {
        let told = found("Cluster", &[(READY, "BrokerDown", "the image is not there")]);
        let problem = "Cluster default/demo: BrokerDown: the image is not there";
        assert_eq!((told[0].0, told[0].1.as_str()), ("not-ready", problem));
    }

    #[test]
    fn a_cluster_may_take_some_minutes_to_be_ready() {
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
            conditions: vec![ready],
        };
        let mut facts = Facts { resources: vec![resource], ..Default::default() };
        facts.brokers.insert(1, BrokerFacts::default());
        let mut after = |minutes: i64| {
            facts.at_ms = 1_795_251_600_000 + minutes * 60_000;
            find(&facts).len()
        };
        assert_eq!([after(5), after(15)], [0, 1]);
    }

    #[test]
    fn who_sleeps_or_rests_says_how_to_wake_it() {
        let names = |claims: &[(&str, &str, &str)]| {
            found("Cluster", claims).into_iter().map(|it| it.0).collect::<Vec<_>>()
        };
        assert_eq!(names(&[(READY, "Hibernated", "")]), ["hibernated"]);
        assert_eq!(names(&[(READY, "Paused", "")]), ["paused"]);
        assert_eq!(names(&[(ROLLOUT_BLOCKED, "CannotBeMissed", "broker 1 is down")]), ["waiting"]);
    }

    #[test]
    fn a_broker_that_is_kept_stopped_is_remembered() {
        let fenced = "2 of 3 brokers serve, and one is kept stopped; hint: `kubectl klamm unfence`";
        let told = found("Cluster", &[(READY, "Fenced", fenced)]);
        assert_eq!((told[0].0, told[0].2.as_str()), ("fenced", "`kubectl klamm unfence`"));
    }

    #[test]
    fn an_upgrade_is_a_finding_if_a_person_has_to_end_it() {
        let told = |message| found("Cluster", &[(FINALIZE_PENDING, "Soaking", message)]);
        assert_eq!(told("it is final from tomorrow on"), []);
        let told = told("it is final when you say so; hint: `klamm cluster finalize`");
        assert_eq!((told[0].0, told[0].2.as_str()), ("not-finalized", "`klamm cluster finalize`"));
    }
}
