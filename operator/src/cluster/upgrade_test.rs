//! Tests of when an upgrade is finalized, and what restarts its soak period.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{KafkaState, Outcome, Plan, Step, plan, status};
use crate::kafka::ClusterDescription;
use crate::platform::{Limits, ProcessState, RunningBrokers, RunningNode};

const HOUR_MS: i64 = 3_600_000;

/// Returns the state of one ready broker. `pending_feature_level` is its feature level, if that is newer
/// than the finalized one.
fn one_broker(pending_feature_level: Option<i16>) -> Observed {
    let node = RunningNode { process: ProcessState::Ready, ..RunningNode::default() };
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
    let kafka = KafkaState { pending_feature_level, ..KafkaState::default() };
    Observed {
        bucket: None,
        bucket_report: None,
        limits,
        running: Some(running),
        description: Ok(description),
        kafka: Ok(kafka),
    }
}

/// Reconciles once per entry of `reconciles`, at that many hours after the epoch, and returns the
/// steps of the last one.
fn final_steps(finalize_after: Option<&str>, reconciles: &[(i64, Observed)]) -> Vec<Step> {
    let mut cluster: Cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "replicas": 1, "storage": { "size": "1Gi" } },
    }))
    .expect("a Cluster");
    let upgrade = finalize_after.map(|after| json!({ "finalizeAfter": after }));
    cluster.spec.upgrade = upgrade.and_then(|it| serde_json::from_value(it).ok());
    let mut steps = Vec::new();
    for (hour, observed) in reconciles {
        let now = Now { wall_ms: hour * HOUR_MS, tick: Duration::ZERO };
        let plan = plan(&cluster, observed, now);
        cluster.status = Some(status(&cluster, observed, &plan, &Outcome::default(), now));
        steps = plan.steps;
    }
    steps
}

#[test]
fn upgrade_is_finalized_after_a_day_by_default() {
    let after = |hours: i64| [(1, one_broker(Some(3))), (1 + hours, one_broker(Some(3)))];
    assert_eq!(final_steps(None, &after(23)), []);
    assert_eq!(final_steps(None, &after(24)), [Step::Finalize(3)]);
    assert_eq!(final_steps(Some("2h"), &after(1)), []);
    assert_eq!(final_steps(Some("2h"), &after(2)), [Step::Finalize(3)]);
    assert_eq!(final_steps(Some("Manual"), &after(1000)), []);
}

#[test]
fn rollback_or_further_upgrade_restarts_the_soak_period() {
    for other in [None, Some(4)] {
        let reconciles =
            [(0, one_broker(Some(3))), (20, one_broker(other)), (25, one_broker(Some(3)))];
        assert_eq!(final_steps(None, &reconciles), [], "{other:?}");
    }
}

#[test]
fn upgrade_is_not_finalized_while_a_broker_is_down() {
    let mut unready = one_broker(Some(3));
    unready.running.as_mut().expect("the broker exists").nodes[0].process = ProcessState::NotReady;
    assert_eq!(final_steps(None, &[(0, one_broker(Some(3))), (30, unready)]), []);
    assert_eq!(
        final_steps(None, &[(0, one_broker(Some(3))), (30, one_broker(Some(3)))]),
        [Step::Finalize(3)]
    );
}

#[test]
fn finalize_pending_message_gives_start_and_deadline() {
    let message = |upgrade: serde_json::Value| {
        let cluster: Cluster = serde_json::from_value(json!({
            "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
            "spec": { "storage": { "size": "1Gi" }, "upgrade": upgrade },
        }))
        .expect("a Cluster");
        let now = Now { wall_ms: 0, tick: Duration::ZERO };
        let status =
            status(&cluster, &one_broker(Some(3)), &Plan::default(), &Outcome::default(), now);
        let pending = status.conditions.into_iter().find(|it| it.type_ == "FinalizePending");
        pending.expect("the condition is set").message
    };
    let automatic = message(json!({}));
    assert!(automatic.contains("since 1970-01-01T00:00:00Z"), "{automatic}");
    assert!(automatic.contains("after 1970-01-02T00:00:00Z,"), "{automatic}");
    assert!(!automatic.contains("hint: "), "no action is needed: {automatic}");
    let manual = message(json!({ "finalizeAfter": "Manual" }));
    assert!(manual.ends_with("; hint: `klamm cluster finalize`"), "{manual}");
}
