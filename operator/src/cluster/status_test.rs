//! Tests of a Cluster's conditions while a change is in progress or blocked.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{KafkaState, Rejection};
use crate::kafka::{AdminError, ClusterDescription};
use crate::platform::{Limits, PodState, ProcessState};

const NOW: Now = Now { wall_ms: 0, tick: Duration::ZERO };

/// Returns the state of one ready broker, which is up to date or outdated.
fn one_broker(is_outdated: bool) -> Observed {
    let node = RunningNode {
        pod: "demo-0".to_owned(),
        pod_state: PodState::Present { uid: "1".to_owned() },
        process: ProcessState::Ready,
        is_broker: true,
        is_outdated,
        ..RunningNode::default()
    };
    let limits = Limits {
        max_brokers: 9,
        max_concurrent_reconciles: 1,
        lag_update_interval: Duration::ZERO,
        resync_period: Duration::ZERO,
    };
    let running = RunningBrokers {
        count: 1,
        is_synced: true,
        nodes: vec![node],
        ..RunningBrokers::default()
    };
    let description = ClusterDescription { cluster_id: "one".to_owned(), brokers: vec![0] };
    Observed {
        bucket: None,
        bucket_report: None,
        limits,
        running: Some(running),
        description: Ok(description),
        kafka: Ok(KafkaState::default()),
    }
}

/// Returns a condition formatted as `True Available 1 of 1 brokers are ready`; empty if it is
/// absent.
fn condition(
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    is_paused: bool,
    type_: &str,
) -> String {
    let cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "replicas": 1, "storage": { "size": "1Gi" }, "paused": is_paused },
    }));
    let status = status(&cluster.expect("a Cluster"), observed, plan, outcome, NOW);
    let matching = conditions::get(&status.conditions, type_);
    matching.map(|it| format!("{:?} {} {}", it.status, it.reason, it.message)).unwrap_or_default()
}

/// Otherwise, tools that follow a rollout by its conditions would consider it complete.
#[test]
fn unapplied_spec_is_reported_as_rolling() {
    let get_condition = |observed: &Observed, type_: &str| {
        condition(observed, &Plan::default(), &Outcome::default(), false, type_)
    };
    assert_eq!(get_condition(&one_broker(false), READY), "True Available 1 of 1 brokers are ready");
    assert_eq!(get_condition(&one_broker(false), RECONCILING), "");
    let mut unsynced = one_broker(false);
    unsynced.running.as_mut().expect("the broker exists").is_synced = false;
    for observed in [one_broker(true), unsynced] {
        assert!(get_condition(&observed, READY).starts_with("True Rolling"));
        assert!(get_condition(&observed, RECONCILING).starts_with("True Rolling"));
    }
}

#[test]
fn ready_message_says_what_the_operator_waits_for() {
    let progress = Some("waiting for node 4 to join".to_owned());
    let plan = Plan { progress, ..Plan::default() };
    let ready = condition(&one_broker(false), &plan, &Outcome::default(), false, READY);
    assert_eq!(ready, "True Rolling 1 of 1 brokers are ready; waiting for node 4 to join");
}

/// If brokers fail while a restart is pending, clients get errors. Reporting `Ready` would suppress
/// the alerts.
#[test]
fn pending_restart_hides_neither_a_second_failure_nor_a_lost_quorum() {
    let get_condition = |down: i32, is_reachable: bool| {
        let mut observed = one_broker(true);
        let running = observed.running.as_mut().expect("the broker exists");
        let node = |id: i32| RunningNode {
            id,
            process: if id >= down { ProcessState::Ready } else { ProcessState::NotReady },
            ..running.nodes[0].clone()
        };
        (running.count, running.nodes) = (3, (0..3).map(node).collect());
        // The stale broker list of the remaining brokers.
        observed.description =
            Ok(ClusterDescription { brokers: vec![0, 1, 2], ..ClusterDescription::default() });
        if !is_reachable {
            observed.kafka = Err(AdminError::Unreachable("no leader".to_owned()));
        }
        let plan = Plan { progress: Some("so it is".to_owned()), ..Plan::default() };
        condition(&observed, &plan, &Outcome::default(), false, READY)
    };
    assert_eq!(get_condition(1, true), "True Rolling 2 of 3 brokers are ready; so it is");
    assert_eq!(get_condition(1, false), "False Creating 2 of 3 brokers are ready; so it is");
    assert_eq!(get_condition(2, true), "False Creating 1 of 3 brokers are ready; so it is");
}

/// The brokers belong to an earlier Cluster whose volumes block this one. If those are deleted,
/// this cluster still has to be formed.
#[test]
fn cluster_id_is_not_taken_from_an_earlier_clusters_brokers() {
    let cluster: Cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "storage": { "size": "1Gi" } },
    }))
    .expect("a Cluster");
    let mut observed = one_broker(false);
    let id = |observed: &Observed| {
        status(&cluster, observed, &Plan::default(), &Outcome::default(), NOW).cluster_id
    };
    assert_eq!(id(&observed).as_deref(), Some("one"));
    observed.running = Some(RunningBrokers::default());
    assert_eq!(id(&observed), None);
}

#[test]
fn broker_that_vanished_from_a_ready_pod_is_down() {
    let state = |process: ProcessState| {
        let mut observed = one_broker(false);
        observed.running.as_mut().expect("the broker exists").nodes[0].process = process;
        broker_states(&tiered_cluster(), &observed, &[])[0].state
    };
    assert_eq!(state(ProcessState::Ready), BrokerState::Down);
    assert_eq!(state(ProcessState::NotReady), BrokerState::Starting);
}

#[test]
fn fenced_broker_is_not_a_failure() {
    let mut observed = one_broker(false);
    let node = &mut observed.running.as_mut().expect("the broker exists").nodes[0];
    (node.is_fenced, node.process) = (true, ProcessState::NotReady);
    let get_condition =
        |type_: &str| condition(&observed, &Plan::default(), &Outcome::default(), false, type_);
    let ready = get_condition(READY);
    assert!(ready.starts_with("False Fenced 0 of 1 brokers are ready, "), "{ready}");
    assert_eq!(
        (get_condition(RECONCILING), get_condition(STALLED)),
        (String::new(), String::new())
    );
}

#[test]
fn restart_pending_mentions_paused_only_if_paused() {
    let get_condition = |is_paused: bool| {
        let (plan, outcome) = (Plan::default(), Outcome::default());
        condition(&one_broker(true), &plan, &outcome, is_paused, RESTART_PENDING)
    };
    assert_eq!(get_condition(false), "True NotYetRestarted nodes 0 need a restart");
    assert!(get_condition(true).ends_with("; spec.paused is true"), "{}", get_condition(true));
}

#[test]
fn node_loss_message_says_why_the_volume_is_not_replaced() {
    let rejection =
        |message: &str| Rejection { reason: ClusterReason::NodeLost, message: message.to_owned() };
    let plan =
        Plan { rejections: vec![rejection("its machine does not answer")], ..Plan::default() };
    let failure = Some(rejection("it has the only copy of orders-0"));
    let outcome = Outcome { failure, ..Outcome::default() };
    let ready = condition(&one_broker(false), &plan, &outcome, false, READY);
    assert!(ready.contains("does not answer; it has the only copy of orders-0"), "{ready}");
}

fn tiered_cluster() -> Cluster {
    serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": {
            "storage": { "size": "1Gi" },
            "tieredStorage": { "bucket": "s3://tier", "credentials": { "secretName": "store" } },
        },
    }))
    .expect("a Cluster")
}

#[test]
fn status_says_whether_and_up_to_when_a_restore_would_work() {
    use client::admin::{BucketReport, Restorability};
    let mut cluster = tiered_cluster();
    let mut observe = |restore: Option<Restorability>| {
        let bucket_report = restore.map(|restore| match restore {
            Restorability::Unknown(error) => Err(AdminError::Unreachable(error)),
            restore => Ok(BucketReport {
                with_bucket: vec![0],
                without_bucket: vec![1],
                object_errors: Vec::new(),
                restore,
            }),
        });
        let bucket = matches!(bucket_report, Some(Ok(_))).then(|| Ok(String::new()));
        let observed = Observed { bucket, bucket_report, ..one_broker(false) };
        let new = status(&cluster, &observed, &Plan::default(), &Outcome::default(), NOW);
        let new = cluster.status.insert(new);
        assert_eq!(
            conditions::get(&new.conditions, conditions::TIERED_STORAGE_READY).unwrap().reason,
            "BucketPending"
        );
        let condition = conditions::get(&new.conditions, conditions::RESTORABLE).unwrap();
        format!(
            "{:?} {}{}",
            condition.status,
            condition.message,
            new.restorable_until.as_deref().unwrap_or("")
        )
    };
    assert_eq!(observe(Some(Restorability::NotChecked("new"))), "Unknown new");
    assert_eq!(
        observe(Some(Restorability::Works { until_ms: Some(1_199_999) })),
        "True 1970-01-01T00:10:00Z"
    );
    assert_eq!(observe(None), "True 1970-01-01T00:10:00Z");
    assert!(observe(Some(Restorability::Unknown("timeout".to_owned()))).starts_with("Unknown "));
    assert_eq!(observe(Some(Restorability::Fails(vec!["lost".to_owned()]))), "False lost");
}

#[test]
fn bucket_errors_name_cluster_fields_instead_of_broker_settings() {
    let cluster = tiered_cluster();
    let get_condition = |report: Result<&str, &str>| {
        let bucket = Some(report.map(str::to_owned).map_err(str::to_owned));
        let observed = Observed { bucket, ..one_broker(false) };
        let status = status(&cluster, &observed, &Plan::default(), &Outcome::default(), NOW);
        let matching = conditions::get(&status.conditions, conditions::TIERED_STORAGE_READY)
            .expect("the condition is set");
        format!("{:?} {} {}", matching.status, matching.reason, matching.message)
    };
    assert_eq!(get_condition(Ok("")), "True BucketAnswers ");
    for (report, expected) in [
        (
            "hint: correct AWS_ACCESS_KEY_ID in /etc/klamm-bucket/keys",
            "hint: correct AWS_ACCESS_KEY_ID in the Secret store",
        ),
        (
            "hint: say in klamm.tier.ca.file who may vouch for it",
            "hint: say in tieredStorage.caConfigMap who may vouch for it",
        ),
    ] {
        assert_eq!(get_condition(Err(report)), format!("False BucketFails {expected}"));
    }
}

/// The kubectl plugin forwards to these pods, and restarts them.
#[test]
fn status_names_no_pod_that_may_be_of_another_cluster() {
    for (state, is_name_unclaimed) in [(PodState::Missing, false), (PodState::Unclaimed, true)] {
        let mut observed = one_broker(false);
        observed.running.as_mut().unwrap().nodes[0].pod_state = state;
        let status =
            status(&tiered_cluster(), &observed, &Plan::default(), &Outcome::default(), NOW);
        assert_eq!(status.brokers[0].pod.is_none(), is_name_unclaimed);
    }
}

#[test]
fn dedicated_controller_is_ready_with_its_pod() {
    let mut observed = one_broker(false);
    let nodes = &mut observed.running.as_mut().unwrap().nodes;
    nodes.push(RunningNode { id: 100, is_broker: false, ..nodes[0].clone() });
    let status = status(&tiered_cluster(), &observed, &Plan::default(), &Outcome::default(), NOW);
    assert_eq!(status.brokers[1].state, BrokerState::Ready);
    assert_eq!(status.ready_replicas, 1);
}

#[test]
fn a_bucket_can_be_left_only_while_it_is_known_to_be_unused() {
    const URL: &str = "s3://ordres/c";
    // What the status says, what the brokers say, and whether removing the bucket is refused.
    for (recorded, has_tiered_records, is_refused) in [
        (Some(false), Some(false), false),
        (Some(false), None, true),
        (None, Some(false), false),
        (Some(false), Some(true), true),
        (Some(true), Some(false), true),
        (None, None, true),
    ] {
        let bucket = recorded.map(|it| serde_json::json!({ "url": URL, "inUse": it }));
        let cluster: Cluster = serde_json::from_value(serde_json::json!({
            "metadata": {}, "spec": { "storage": { "size": "1Gi" } },
            "status": { "clusterId": "id", "bucket": bucket },
        }))
        .unwrap();
        let mut observed = one_broker(false);
        let running = observed.running.as_mut().unwrap();
        (running.bucket, running.is_synced) = (Some(URL.to_owned()), false);
        observed.kafka.as_mut().unwrap().has_tiered_records = has_tiered_records;
        let now = Now { wall_ms: 0, tick: Duration::ZERO };
        let plan = crate::cluster::plan(&cluster, &observed, now);
        assert_eq!(plan.steps.is_empty(), is_refused, "{recorded:?} {has_tiered_records:?}");
        let new = status(&cluster, &observed, &plan, &Outcome::default(), now);
        let stalled = conditions::get(&new.conditions, STALLED).map(|it| it.reason.as_str());
        assert_eq!(stalled, is_refused.then_some("ChangeRefused"));
    }
}
