//! When an upgrade is final, and what ends it before.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{Inside, Outcome, Plan, Step, plan, status};
use crate::kafka::ClusterFacts;
use crate::platform::{Limits, Running, RunningNode};

const HOUR_MS: i64 = 3_600_000;

/// One broker that serves, of a version with this feature level if it is newer than what is final.
fn seen(newer_level: Option<i16>) -> Observed {
    let node = RunningNode { is_ready: true, is_running: true, ..RunningNode::default() };
    let limits = Limits {
        max_brokers: 9,
        side_by_side: 1,
        group_figures_every: Duration::ZERO,
        resync_every: Duration::ZERO,
    };
    let running = Running { count: 1, is_as_wanted: true, nodes: vec![node], ..Running::default() };
    let facts = ClusterFacts { cluster_id: "one".to_owned(), brokers: vec![0] };
    let inside = Inside { newer_level, ..Inside::default() };
    Observed { bucket: None, limits, running: Some(running), facts: Ok(facts), inside: Ok(inside) }
}

/// Looks at `looks`, each so many hours after the epoch; gives the steps of the last one.
fn last(finalize_after: Option<&str>, looks: &[(i64, Observed)]) -> Vec<Step> {
    let mut cluster: Cluster = serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "replicas": 1, "storage": { "size": "1Gi" } },
    }))
    .expect("a Cluster");
    let upgrade = finalize_after.map(|after| json!({ "finalizeAfter": after }));
    cluster.spec.upgrade = upgrade.and_then(|it| serde_json::from_value(it).ok());
    let mut steps = Vec::new();
    for (hour, seen) in looks {
        let now = Now { wall_ms: hour * HOUR_MS, tick: Duration::ZERO };
        let plan = plan(&cluster, seen, now);
        cluster.status = Some(status(&cluster, seen, &plan, &Outcome::default(), now));
        steps = plan.steps;
    }
    steps
}

#[test]
fn a_new_version_is_final_after_a_day_unless_somebody_says_otherwise() {
    let after = |hours: i64| [(1, seen(Some(3))), (1 + hours, seen(Some(3)))];
    assert_eq!(last(None, &after(23)), []);
    assert_eq!(last(None, &after(24)), [Step::Finalize(3)]);
    assert_eq!(last(Some("2h"), &after(1)), []);
    assert_eq!(last(Some("2h"), &after(2)), [Step::Finalize(3)]);
    assert_eq!(last(Some("Manual"), &after(1000)), []);
}

#[test]
fn who_goes_back_or_further_begins_anew() {
    for other in [None, Some(4)] {
        let looks = [(0, seen(Some(3))), (20, seen(other)), (25, seen(Some(3)))];
        assert_eq!(last(None, &looks), [], "{other:?}");
    }
}

#[test]
fn nothing_is_final_while_a_broker_is_away() {
    let mut away = seen(Some(3));
    away.running.as_mut().expect("it runs").nodes[0].is_ready = false;
    assert_eq!(last(None, &[(0, seen(Some(3))), (30, away)]), []);
    assert_eq!(last(None, &[(0, seen(Some(3))), (30, seen(Some(3)))]), [Step::Finalize(3)]);
}

#[test]
fn people_read_since_when_and_until_when() {
    let told = |upgrade: serde_json::Value| {
        let cluster: Cluster = serde_json::from_value(json!({
            "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
            "spec": { "storage": { "size": "1Gi" }, "upgrade": upgrade },
        }))
        .expect("a Cluster");
        let now = Now { wall_ms: 0, tick: Duration::ZERO };
        let status = status(&cluster, &seen(Some(3)), &Plan::default(), &Outcome::default(), now);
        let pending = status.conditions.into_iter().find(|it| it.type_ == "FinalizePending");
        pending.expect("it is told").message
    };
    let by_itself = told(json!({}));
    assert!(by_itself.contains("since 1970-01-01T00:00:00Z"), "{by_itself}");
    assert!(by_itself.contains("after 1970-01-02T00:00:00Z,"), "{by_itself}");
    assert!(!by_itself.contains("hint: "), "there is nothing to do: {by_itself}");
    let by_hand = told(json!({ "finalizeAfter": "Manual" }));
    assert!(by_hand.ends_with("; hint: `klamm cluster finalize`"), "{by_hand}");
}
