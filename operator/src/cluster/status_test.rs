//! What people and their tools are told of a Cluster while something is under way, or cannot be.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{Inside, Refused};
use crate::kafka::{AdminError, ClusterFacts};
use crate::platform::Limits;

const NOW: Now = Now { wall_ms: 0, tick: Duration::ZERO };

/// One broker that serves, with what is declared now or with what was before.
fn seen(is_outdated: bool) -> Observed {
    let node = RunningNode {
        pod: "demo-0".to_owned(),
        uid: Some("1".to_owned()),
        is_ready: true,
        is_running: true,
        is_broker: true,
        is_outdated,
        ..RunningNode::default()
    };
    let limits = Limits {
        max_brokers: 9,
        side_by_side: 1,
        group_figures_every: Duration::ZERO,
        resync_every: Duration::ZERO,
    };
    let running = Running { count: 1, is_as_wanted: true, nodes: vec![node], ..Running::default() };
    let facts = ClusterFacts { cluster_id: "one".to_owned(), brokers: vec![0] };
    Observed {
        bucket: None,
        limits,
        running: Some(running),
        facts: Ok(facts),
        inside: Ok(Inside::default()),
    }
}

/// A condition as `True Available 1 of 1 brokers serve`; nothing if it is not there.
fn told(seen: &Observed, plan: &Plan, outcome: &Outcome, is_paused: bool, type_: &str) -> String {
    let cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "replicas": 1, "storage": { "size": "1Gi" }, "paused": is_paused },
    }));
    let status = status(&cluster.expect("a Cluster"), seen, plan, outcome, NOW);
    let found = conditions::get(&status.conditions, type_);
    found.map(|it| format!("{:?} {} {}", it.status, it.reason, it.message)).unwrap_or_default()
}

/// What follows a rollout by its conditions would take it for done.
#[test]
fn what_has_not_reached_the_brokers_is_under_way() {
    let told = |seen: &Observed, type_: &str| {
        told(seen, &Plan::default(), &Outcome::default(), false, type_)
    };
    assert_eq!(told(&seen(false), READY), "True Available 1 of 1 brokers are ready");
    assert_eq!(told(&seen(false), RECONCILING), "");
    let mut not_written = seen(false);
    not_written.running.as_mut().expect("it runs").is_as_wanted = false;
    for seen in [seen(true), not_written] {
        assert!(told(&seen, READY).starts_with("True Rolling"));
        assert!(told(&seen, RECONCILING).starts_with("True Rolling"));
    }
}

#[test]
fn whoever_waits_reads_for_what() {
    let progress = Some("waiting for node 4 to join".to_owned());
    let plan = Plan { progress, ..Plan::default() };
    let ready = told(&seen(false), &plan, &Outcome::default(), false, READY);
    assert_eq!(ready, "True Rolling 1 of 1 brokers are ready; waiting for node 4 to join");
}

/// As where brokers go down while a setting waits for a restart: clients are refused, and nobody would be woken.
#[test]
fn a_pending_restart_hides_neither_a_second_broker_that_is_away_nor_a_quorum_that_is_lost() {
    let told = |away: i32, answers: bool| {
        let mut seen = seen(true);
        let running = seen.running.as_mut().expect("it runs");
        let node = |id: i32| RunningNode { id, is_ready: id >= away, ..running.nodes[0].clone() };
        (running.count, running.nodes) = (3, (0..3).map(node).collect());
        // As those that are left remember it.
        seen.facts = Ok(ClusterFacts { brokers: vec![0, 1, 2], ..ClusterFacts::default() });
        if !answers {
            seen.inside = Err(AdminError::Unreachable("nobody leads".to_owned()));
        }
        let plan = Plan { progress: Some("so it is".to_owned()), ..Plan::default() };
        told(&seen, &plan, &Outcome::default(), false, READY)
    };
    assert_eq!(told(1, true), "True Rolling 2 of 3 brokers are ready; so it is");
    assert_eq!(told(1, false), "False Creating 2 of 3 brokers are ready; so it is");
    assert_eq!(told(2, true), "False Creating 1 of 3 brokers are ready; so it is");
}

/// They are an earlier Cluster's, whose volumes are in the way. If they are deleted, this one has yet to be formed.
#[test]
fn brokers_that_are_not_its_own_give_a_cluster_no_id() {
    let cluster: Cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "storage": { "size": "1Gi" } },
    }))
    .expect("a Cluster");
    let mut seen = seen(false);
    let id = |seen: &Observed| {
        status(&cluster, seen, &Plan::default(), &Outcome::default(), NOW).cluster_id
    };
    assert_eq!(id(&seen).as_deref(), Some("one"));
    seen.running = Some(Running::default());
    assert_eq!(id(&seen), None);
}

#[test]
fn a_broker_that_is_kept_stopped_is_no_failure() {
    let mut seen = seen(false);
    let node = &mut seen.running.as_mut().expect("it runs").nodes[0];
    (node.is_fenced, node.is_ready) = (true, false);
    let told = |type_: &str| told(&seen, &Plan::default(), &Outcome::default(), false, type_);
    let ready = told(READY);
    assert!(ready.starts_with("False Fenced 0 of 1 brokers are ready, "), "{ready}");
    assert_eq!((told(RECONCILING), told(STALLED)), (String::new(), String::new()));
}

#[test]
fn only_a_cluster_that_is_paused_is_called_so() {
    let told = |is_paused: bool| {
        let (plan, outcome) = (Plan::default(), Outcome::default());
        told(&seen(true), &plan, &outcome, is_paused, RESTART_PENDING)
    };
    assert_eq!(told(false), "True NotYetRestarted nodes 0 need a restart");
    assert!(told(true).ends_with("; spec.paused is true"), "{}", told(true));
}

#[test]
fn a_lost_machine_does_not_hide_why_its_volume_is_not_replaced() {
    let refused =
        |message: &str| Refused { reason: ClusterReason::NodeLost, message: message.to_owned() };
    let plan = Plan { refusals: vec![refused("its machine does not answer")], ..Plan::default() };
    let failure = Some(refused("it has the only copy of orders-0"));
    let outcome = Outcome { failure, ..Outcome::default() };
    let ready = told(&seen(false), &plan, &outcome, false, READY);
    assert!(ready.contains("does not answer; it has the only copy of orders-0"), "{ready}");
}

#[test]
fn what_is_wrong_with_the_bucket_is_told_by_what_a_person_has_written() {
    let cluster: Cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": {
            "storage": { "size": "1Gi" },
            "tieredStorage": { "bucket": "s3://tier", "credentials": { "secretName": "store" } },
        },
    }))
    .expect("a Cluster");
    let told = |said: Result<&str, &str>| {
        let bucket = Some(said.map(str::to_owned).map_err(str::to_owned));
        let seen = Observed { bucket, ..seen(false) };
        let status = status(&cluster, &seen, &Plan::default(), &Outcome::default(), NOW);
        let found = conditions::get(&status.conditions, TIERED_STORAGE_READY).expect("it is told");
        format!("{:?} {} {}", found.status, found.reason, found.message)
    };
    assert_eq!(told(Ok("")), "True BucketAnswers ");
    for (said, expected) in [
        (
            "hint: correct AWS_ACCESS_KEY_ID in /etc/klamm-bucket/keys",
            "hint: correct AWS_ACCESS_KEY_ID in the Secret store",
        ),
        (
            "hint: say in klamm.tier.ca.file who may vouch for it",
            "hint: say in tieredStorage.caConfigMap who may vouch for it",
        ),
    ] {
        assert_eq!(told(Err(said)), format!("False BucketFails {expected}"));
    }
}
