//! Tests that a Topic reaches its spec after any fault, and from any state. The cases of a test share one broker.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::{setup, topic};
use crate::system::{Fault, System, simulate};

/// Starts the next case with no topic, and a resource that has no status.
async fn start_over(system: &Rc<System>, spec: &str) {
    if system.broker_topic("orders").await.is_some() {
        system.delete_topic("orders").await;
    }
    // The brokers forget the previous resource once the operator has seen it gone.
    system.declare_only("");
    system.settle(0).await;
    system.declare_only(&topic("orders", spec));
}

/// Creates a topic despite one fault, and changes it. Returns whether the fault happened.
async fn create_and_change(
    system: &Rc<System>,
    policy: &str,
    (request, fault): (usize, Fault),
    lose_statuses: bool,
) -> bool {
    let case = format!("{policy} {fault:?} {request} {lose_statuses}");
    start_over(system, &format!("partitions: 1, existing: {policy}")).await;
    system.inject(request, fault);
    // With `existing: Fail`, the first pass records that the topic does not exist and the second
    // creates it, so a topic found after a crash is the resource's own.
    let creating_pass = u64::from(policy == "Fail");
    let mut reconciler = system.reconciler();
    for pass in 0..=creating_pass {
        system.lose_statuses.set(lose_statuses && pass == creating_pass);
        system.pass(&mut reconciler, pass).await;
    }
    system.lose_statuses.set(false);
    let has_failed = system.end_fault();
    let first = system.broker_topic("orders").await;
    let now = system.settle(2).await;
    let spec = format!("partitions: 2, existing: {policy}, config: {{segment.bytes: \"1048576\"}}");
    system.apply(&topic("orders", &spec));
    system.pass(&mut reconciler, now).await;
    let topic = system.broker_topic("orders").await.expect(&case);
    assert_eq!(topic.partitions, 2, "{case}");
    assert_eq!(topic.config, [("segment.bytes".to_owned(), "1048576".to_owned())].into(), "{case}");
    assert!(first.is_none_or(|first| first.id == topic.id), "{case}: it was created twice");
    let ready = system.topic_ready("orders");
    assert!(ready.starts_with("True"), "{case}: {ready}");
    has_failed
}

/// Each request of a creation fails once, before or after it takes effect, and status updates are
/// lost as well. The final state must be the same as without faults.
fn check_each_fault(policy: &str) {
    simulate(async |simulation| {
        let system = setup(simulation, "").await;
        system.connect_operator(system.broker, Duration::ZERO);
        system.settle(0).await;
        for fault in [Fault::Request, Fault::Response] {
            for lose_statuses in [false, true] {
                let mut request = 0;
                while create_and_change(&system, policy, (request, fault), lose_statuses).await {
                    request += 1;
                }
                assert!(request > 5, "only {request} requests were sent");
            }
        }
    });
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn a_fault_at_any_request_leaves_the_same_topic() {
    check_each_fault("Adopt");
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn a_fault_at_any_request_leaves_the_same_topic_if_none_may_be_adopted() {
    check_each_fault("Fail");
}

/// A client that retries is told that the topic exists.
#[test]
fn topic_is_reported_as_created_whichever_response_is_lost() {
    simulate(async |simulation| {
        let system = setup(simulation, "").await;
        for retry_for in [Duration::ZERO, Duration::from_secs(2)] {
            system.connect_operator(system.broker, retry_for);
            for request in 0.. {
                start_over(&system, "partitions: 1").await;
                system.inject(request, Fault::Response);
                let (mut reconciler, mut has_failed) = (system.reconciler(), true);
                for pass in 0..3 {
                    system.pass(&mut reconciler, pass).await;
                    has_failed &= system.end_fault();
                    assert_ne!(system.topic_ready("orders"), "True Adopted", "request {request}");
                }
                assert!(system.topic_ready("orders").starts_with("True"), "request {request}");
                if !has_failed {
                    break;
                }
            }
        }
    });
}

fn settings() -> impl Strategy<Value = BTreeMap<&'static str, String>> {
    let keys = proptest::sample::select(vec!["segment.bytes", "segment.ms", "max.message.bytes"]);
    proptest::collection::btree_map(
        keys,
        (1_048_576i64..2_000_000).prop_map(|it| it.to_string()),
        0..3,
    )
}

fn specs() -> impl Strategy<Value = String> {
    (proptest::option::of(1i32..5), settings(), any::<bool>()).prop_map(
        |(partitions, config, is_strict)| {
            let config: Vec<String> =
                config.iter().map(|(key, value)| format!("{key}: \"{value}\"")).collect();
            let partitions = partitions.map(|it| format!("partitions: {it}, ")).unwrap_or_default();
            let policy = if is_strict { "Strict" } else { "Merge" };
            format!("{partitions}config: {{{}}}, configPolicy: {policy}", config.join(", "))
        },
    )
}

/// For any initial topic and sequence of specs, applying a plan leaves nothing more to plan.
#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn applied_plan_leaves_nothing_to_plan() {
    let cases =
        (proptest::option::of((1i32..5, settings())), proptest::collection::vec(specs(), 1..4));
    let mut runner = TestRunner::default();
    simulate(async |simulation| {
        let system = setup(simulation, "").await;
        for _ in 0..32 {
            let (initial, specs) = cases.new_tree(&mut runner).unwrap().current();
            start_over(&system, &specs[0]).await;
            if let Some((partitions, config)) = &initial {
                let config: Vec<_> =
                    config.iter().map(|(key, value)| (*key, value.as_str())).collect();
                system.create_topic("orders", *partitions, &config).await;
            }
            let mut now = 0;
            for spec in &specs {
                system.apply(&topic("orders", spec));
                now = system.settle(now).await;
                let again = system.pass(&mut system.reconciler(), now).await;
                assert_eq!((again.steps, again.written), (0, 0), "{initial:?} {specs:?}");
                let ready = system.topic_ready("orders");
                assert!(
                    ready.starts_with("True") || ready == "False PartitionsLower",
                    "{ready}: {initial:?} {specs:?}"
                );
            }
        }
    });
}
