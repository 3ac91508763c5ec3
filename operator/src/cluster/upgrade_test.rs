//! Tests of when an upgrade is refused, when it is finalized, and what restarts its soak period.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{KafkaState, Outcome, Plan, Step, plan, status};
use crate::kafka::{AdminError, Baseline, ClusterDescription};
use crate::platform::{Limits, PodState, ProcessState, RunningBrokers, RunningNode};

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

/// Returns three pods and a spec that has not been applied. In `pods`, `o` has another image than the
/// declared one and `n` has that image. A capital letter is ready, a small one runs, and `-` has crashed.
fn changed_spec(pods: &str, baseline: Option<Baseline>) -> Observed {
    let node = |(id, state): (i32, char)| RunningNode {
        id,
        is_broker: true,
        has_other_image: !matches!(state, 'n' | 'N'),
        pod_state: PodState::Present { uid: id.to_string() },
        process: match state {
            'O' | 'N' => ProcessState::Ready,
            'o' | 'n' => ProcessState::NotReady,
            _ => ProcessState::Stopped,
        },
        ..RunningNode::default()
    };
    let nodes = (0..).zip(pods.chars()).map(node).collect();
    let silence = AdminError::Unreachable("timed out".to_owned());
    Observed {
        running: Some(RunningBrokers { count: 3, nodes, ..RunningBrokers::default() }),
        description: Ok(ClusterDescription { cluster_id: "id".to_owned(), brokers: vec![0, 1, 2] }),
        kafka: baseline
            .map(|baseline| KafkaState { baseline, ..KafkaState::default() })
            .ok_or(silence),
        ..one_broker(None)
    }
}

fn three_brokers() -> Cluster {
    let spec = json!({ "replicas": 3, "storage": { "size": "1Gi" } });
    serde_json::from_value(json!({ "metadata": { "name": "demo" }, "spec": spec }))
        .expect("a Cluster")
}

/// Reconciles once, and returns the reason and message of `Ready` if nothing was done.
fn refusal(cluster: &mut Cluster, observed: &Observed) -> Option<String> {
    let now = Now { wall_ms: 0, tick: Duration::ZERO };
    let plan = plan(cluster, observed, now);
    let status = status(cluster, observed, &plan, &Outcome::default(), now);
    let ready = crds::conditions::get(&status.conditions, "Ready").expect("it is always set");
    let refusal = plan.steps.is_empty().then(|| format!("{} {}", ready.reason, ready.message));
    cluster.status = Some(status);
    refusal
}

#[test]
fn image_changes_only_where_a_rolling_upgrade_is_possible() {
    use Baseline::{Finalized, NotFinalized, NotSupported};
    const FINALIZE: Option<[&str; 2]> =
        Some(["UpgradeRefused", "`kubectl klamm cluster finalize`"]);
    const STOP: Option<[&str; 2]> = Some(["UpgradeRefused", "`kubectl klamm hibernate`"]);
    const WAIT: Option<[&str; 2]> = Some(["FeatureLevelsUnknown", "timed out"]);
    for (case, pods, baseline, expected) in [
        ("an upgrade", "OOO", Some(Finalized), None),
        ("an upgrade with a broker down", "OO-", Some(Finalized), None),
        ("an unfinalized 0.4.0", "OOO", Some(NotFinalized), FINALIZE),
        ("an older cluster", "OOO", Some(NotSupported), STOP),
        ("an older cluster with a broker down", "OO-", Some(NotSupported), STOP),
        ("an older cluster whose first pod was replaced", "nOO", Some(NotSupported), STOP),
        ("the way back from there", "oNN", Some(NotSupported), None),
        ("another change to an older cluster", "NNN", Some(NotSupported), None),
        ("healthy brokers that do not respond", "OOO", None, WAIT),
        ("another change while they do not respond", "NNN", None, None),
        ("a repair of a cluster without a quorum", "O--", None, None),
        ("a repair of brokers that never become ready", "ooo", None, None),
        ("a stopped cluster", "---", None, None),
        ("`klamm up`, which has no pods", "", Some(NotSupported), None),
    ] {
        let actual = refusal(&mut three_brokers(), &changed_spec(pods, baseline));
        match (&actual, expected) {
            (None, None) => {}
            (Some(text), Some([reason, part]))
                if text.starts_with(reason) && text.contains(part) => {}
            _ => panic!("{case}: expected {expected:?}, found {actual:?}"),
        }
    }
}

#[test]
fn refused_upgrade_is_stalled_and_stays_refused_while_the_brokers_are_silent() {
    let mut cluster = three_brokers();
    let first = refusal(&mut cluster, &changed_spec("OOO", Some(Baseline::NotSupported)));
    let conditions = &cluster.status.as_ref().expect("it was reconciled").conditions;
    for type_ in ["Ready", "Stalled"] {
        let condition = crds::conditions::get(conditions, type_).expect(type_);
        assert_eq!(condition.status, crds::ConditionStatus::True, "{type_}");
    }
    assert_eq!(refusal(&mut cluster, &changed_spec("OO-", None)), first);
    assert_eq!(refusal(&mut cluster, &changed_spec("---", None)), None);
}

#[test]
fn older_cluster_is_upgraded_by_hibernating_it() {
    let mut cluster = three_brokers();
    let running = changed_spec("OOO", Some(Baseline::NotSupported));
    assert!(refusal(&mut cluster, &running).is_some());
    cluster.spec.hibernated = true;
    assert_eq!(refusal(&mut cluster, &running), None);
    cluster.spec.hibernated = false;
    assert_eq!(refusal(&mut cluster, &changed_spec("---", None)), None);
}

#[test]
fn refused_upgrade_does_not_stop_the_soak_period() {
    let mut observed = changed_spec("OOO", Some(Baseline::NotFinalized));
    observed.kafka.as_mut().expect("the brokers respond").pending_feature_level = Some(12);
    assert_eq!(final_steps(None, &[(0, observed.clone()), (24, observed)]), [Step::Finalize(12)]);
}
