//! Tests of ConsumerGroup reconciliation: the reported status, and exactly-once offset resets.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::model::{FakePlatform, Fault, ModelGroup, ModelTopic, at, ready, run, settle};
use crds::ConsumerGroupStatus;
use crds::consumer_group::{GroupState, GroupType, ResetPhase};
use operator::Reconciler;
use operator::kafka::Partition;

fn group(spec: &str) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: inventory}}\nspec: \
         {{clusterRef: {{name: demo}}, {spec}}}\n"
    )
}

/// Returns a platform on which `orders` has 2 partitions with offsets 10 to 100, and the group has
/// committed 50 and 60.
fn setup(spec: &str, members: i32) -> Rc<FakePlatform> {
    let platform = FakePlatform::from_yaml(&group(spec));
    {
        let mut state = platform.model.state.borrow_mut();
        let topic = ModelTopic {
            id: "orders".to_owned(),
            partitions: 2,
            replicas: 1,
            reassignment_polls: 0,
            config: BTreeMap::new(),
            log: (10, 100),
        };
        state.topics.insert("orders".to_owned(), topic);
        let committed =
            BTreeMap::from([(Partition::new("orders", 0), 50), (Partition::new("orders", 1), 60)]);
        let group = ModelGroup { members, committed, ..ModelGroup::default() };
        state.groups.insert("inventory".to_owned(), group);
    }
    platform
}

fn committed(platform: &FakePlatform) -> Vec<i64> {
    platform.model.state.borrow().groups["inventory"].committed.values().copied().collect()
}

fn resets(platform: &FakePlatform) -> usize {
    platform.model.state.borrow().groups["inventory"].resets
}

fn status(platform: &FakePlatform) -> ConsumerGroupStatus {
    platform.group("inventory").and_then(|it| it.status).expect("the status was written")
}

fn phase(platform: &FakePlatform) -> Option<ResetPhase> {
    status(platform).last_reset.map(|it| it.phase)
}

fn set_members(platform: &FakePlatform, members: i32) {
    let mut state = platform.model.state.borrow_mut();
    state.groups.get_mut("inventory").expect("the object exists").members = members;
}

#[test]
fn status_shows_state_members_and_lag() {
    let platform = setup("paused: false", 3);
    settle(&platform, 0);
    let status = status(&platform);
    assert_eq!((status.state, status.members), (Some(GroupState::Stable), 3));
    let lag = status.lag.clone().expect("the group has committed offsets");
    assert_eq!((lag.total, lag.max, lag.uncommitted), (90, 50, 0));
    // In the model, one record is written per second.
    assert_eq!(lag.behind_since.as_deref(), Some("1970-01-01T00:00:50Z"));
    assert_eq!(status.topics[0].lag, 90);
    assert_eq!(ready(&status.conditions), "True Observed");
}

#[test]
fn missing_group_is_reported_and_not_created() {
    let platform = FakePlatform::from_yaml(&group("paused: false"));
    settle(&platform, 0);
    assert_eq!(status(&platform).state, Some(GroupState::NotFound));
    assert_eq!(ready(&status(&platform).conditions), "True GroupNotFound");
    assert!(platform.model.state.borrow().groups.is_empty());
}

#[test]
fn lag_updates_are_rate_limited_and_other_changes_are_immediate() {
    let platform = setup("paused: false", 1);
    let now = settle(&platform, 0);
    let mut reconciler = Reconciler::new(platform.clone());
    run(reconciler.reconcile_all(at(now)));
    let grow = |to| {
        let mut state = platform.model.state.borrow_mut();
        state.topics.get_mut("orders").expect("the object exists").log.1 = to;
    };
    grow(200);
    assert_eq!(
        run(reconciler.reconcile_all(at(now + 1))).written,
        1,
        "the first change is written immediately"
    );
    grow(300);
    assert_eq!(
        run(reconciler.reconcile_all(at(now + 2))).written,
        0,
        "a change within the interval is not written"
    );
    set_members(&platform, 2);
    assert_eq!(run(reconciler.reconcile_all(at(now + 2))).written, 1, "a member joined");
    grow(400);
    assert_eq!(
        run(reconciler.reconcile_all(at(now + 4))).written,
        1,
        "a change after the interval is written"
    );
}

#[test]
fn each_target_resolves_to_the_expected_offset() {
    for (to, expected) in [
        ("position: Earliest", [10, 10]),
        ("position: Latest", [100, 100]),
        ("offset: 70", [70, 70]),
        ("offset: 5", [10, 10]),
        ("offset: 500", [100, 100]),
        ("shiftBy: -45", [10, 15]),
        ("shiftBy: 1", [51, 61]),
        ("timestamp: \"1970-01-01T00:00:33Z\"", [33, 33]),
        ("ago: 999960s", [40, 40]),
    ] {
        let platform = setup(&format!("reset: {{token: a, to: {{{to}}}}}"), 0);
        settle(&platform, 0);
        assert_eq!(committed(&platform), expected, "{to}");
        assert_eq!(phase(&platform), Some(ResetPhase::Complete), "{to}");
        assert_eq!(resets(&platform), 1, "{to}");
        assert_eq!(ready(&status(&platform).conditions), "True Observed", "{to}");
    }
}

#[test]
fn only_the_selected_partitions_are_reset() {
    let to = "to: {position: Earliest}, topics: [{name: orders, partitions: [1]}]";
    let platform = setup(&format!("reset: {{token: a, {to}}}"), 0);
    settle(&platform, 0);
    assert_eq!(committed(&platform), [50, 10]);
}

#[test]
fn invalid_reset_is_rejected_and_changes_nothing() {
    for reset in [
        "to: {offset: 5}, outOfRange: Fail",
        "to: {position: Earliest}, topics: [{name: payments}]",
        "to: {position: Earliest}, topics: [{name: orders, partitions: [7]}]",
        "to: {snapshot: never}",
    ] {
        let platform = setup(&format!("reset: {{token: a, {reset}}}"), 0);
        settle(&platform, 0);
        assert_eq!(committed(&platform), [50, 60], "{reset}");
        assert_eq!(phase(&platform), Some(ResetPhase::Rejected), "{reset}");
        assert_eq!(ready(&status(&platform).conditions), "False ResetRejected", "{reset}");
    }
}

#[test]
fn reset_does_not_create_a_misspelled_group() {
    let platform = FakePlatform::from_yaml(&group("reset: {token: a, to: {position: Earliest}}"));
    settle(&platform, 0);
    assert_eq!(phase(&platform), Some(ResetPhase::Rejected));
    assert!(platform.model.state.borrow().groups.is_empty());
}

#[test]
fn dry_run_shows_the_plan_and_changes_nothing() {
    let platform = setup("reset: {token: a, to: {position: Earliest}, dryRun: true}", 3);
    settle(&platform, 0);
    assert_eq!((committed(&platform), phase(&platform)), (vec![50, 60], Some(ResetPhase::Planned)));
    let plan = status(&platform).last_reset.expect("the reset is in the status").plan;
    assert_eq!((plan[1].from, plan[1].to), (Some(60), Some(10)));
}

#[test]
fn a_reset_waits_until_the_members_have_left() {
    let platform = setup("reset: {token: a, to: {position: Earliest}}", 2);
    let now = settle(&platform, 0);
    assert_eq!((committed(&platform), phase(&platform)), (vec![50, 60], Some(ResetPhase::Pending)));
    assert_eq!(ready(&status(&platform).conditions), "False ResetPending");
    set_members(&platform, 0);
    settle(&platform, now);
    assert_eq!(
        (committed(&platform), phase(&platform)),
        (vec![10, 10], Some(ResetPhase::Complete))
    );
}

#[test]
fn a_reset_waits_no_longer_than_its_deadline() {
    let platform = setup("reset: {token: a, to: {position: Earliest}, deadline: 5m}", 2);
    settle(&platform, 0);
    assert_eq!(phase(&platform), Some(ResetPhase::Pending));
    settle(&platform, 301);
    assert_eq!(phase(&platform), Some(ResetPhase::Rejected));
    set_members(&platform, 0);
    settle(&platform, 400);
    assert_eq!(committed(&platform), [50, 60], "a rejection is final");
}

#[test]
fn reset_can_fail_or_fence_when_the_group_has_members() {
    for (when_active, expected, members_left) in [("Fail", [50, 60], 2), ("Fence", [10, 10], 0)] {
        let reset =
            format!("reset: {{token: a, to: {{position: Earliest}}, whenActive: {when_active}}}");
        let platform = setup(&reset, 2);
        settle(&platform, 0);
        assert_eq!(committed(&platform), expected, "{when_active}");
        assert_eq!(
            platform.model.state.borrow().groups["inventory"].members,
            members_left,
            "{when_active}"
        );
    }
}

#[test]
fn reset_runs_once_per_token_even_if_the_status_is_lost() {
    let platform = setup("reset: {token: a, to: {position: Earliest}}", 0);
    let now = settle(&platform, 0);
    {
        let mut state = platform.model.state.borrow_mut();
        let group = state.groups.get_mut("inventory").expect("the object exists");
        group.committed.insert(Partition::new("orders", 0), 77);
    }
    let now = settle(&platform, now);
    assert_eq!(committed(&platform), [77, 10], "the group's later commit is kept");
    // Discard the operator's state, including all statuses.
    platform.resources.borrow_mut().clear();
    let empty_status =
        FakePlatform::from_yaml(&group("reset: {token: a, to: {position: Earliest}}"));
    platform.resources.replace(empty_status.resources.take());
    let now = settle(&platform, now);
    assert_eq!(
        (committed(&platform), resets(&platform)),
        (vec![77, 10], 1),
        "the reset history prevents a second reset"
    );
    assert_eq!(phase(&platform), Some(ResetPhase::Complete));
    platform.apply(&group("reset: {token: b, to: {snapshot: a}}"));
    settle(&platform, now);
    assert_eq!((committed(&platform), resets(&platform)), (vec![50, 60], 2), "undone");
}

/// The main property. Each call of a pass fails once, before or after it takes effect, with and
/// without losing that pass's status updates.
#[test]
fn a_fault_at_any_call_resets_exactly_once() {
    for fault in [Fault::Request, Fault::Response] {
        for lose_statuses in [false, true] {
            for call in 0..24 {
                let case = format!("{fault:?} {lose_statuses} {call}");
                let platform = setup("reset: {token: a, to: {shiftBy: -10}}", 0);
                platform.model.fault.set(Some((call, fault)));
                platform.lose_statuses.set(lose_statuses);
                run(Reconciler::new(platform.clone()).reconcile_all(at(0)));
                platform.lose_statuses.set(false);
                settle(&platform, 1);
                assert_eq!(committed(&platform), [40, 50], "{case}");
                assert_eq!(resets(&platform), 1, "{case}");
                assert_eq!(phase(&platform), Some(ResetPhase::Complete), "{case}");
            }
        }
    }
}

#[test]
fn deletion_follows_the_policy_and_waits_for_the_members() {
    let platform = setup("deletionPolicy: DeleteGroup", 1);
    let now = settle(&platform, 0);
    platform.delete("inventory");
    let now = settle(&platform, now);
    assert_eq!(ready(&status(&platform).conditions), "False NotEmpty");
    set_members(&platform, 0);
    settle(&platform, now);
    assert!(platform.model.state.borrow().groups.is_empty());
    assert_eq!(platform.group("inventory"), None);

    let retained = setup("paused: false", 1);
    let now = settle(&retained, 0);
    retained.delete("inventory");
    settle(&retained, now);
    assert_eq!(retained.group("inventory"), None);
    assert_eq!(committed(&retained), [50, 60]);
}

#[test]
fn a_lag_beyond_its_limits_or_without_progress_is_unhealthy() {
    let health = |platform: &FakePlatform| {
        let conditions = status(platform).conditions;
        crds::conditions::get(&conditions, "LagHealthy").map(|it| it.reason.clone())
    };
    for (limits, reason) in [
        ("warn: 91", "WithinLimits"),
        ("warn: 90", "Warning"),
        ("warn: 1, critical: 90", "Critical"),
    ] {
        let platform = setup(&format!("lag: {{{limits}}}"), 1);
        settle(&platform, 0);
        assert_eq!(health(&platform).as_deref(), Some(reason), "{limits}");
    }
    let platform = setup("lag: {stallAfter: 60s}", 1);
    let mut reconciler = Reconciler::new(platform.clone());
    for (second, reason) in [(0, "WithinLimits"), (59, "WithinLimits"), (61, "NoProgress")] {
        run(reconciler.reconcile_all(at(second)));
        assert_eq!(health(&platform).as_deref(), Some(reason), "after {second} s");
    }
}

#[test]
fn reset_overwritten_by_a_member_is_reported() {
    let platform = setup("reset: {token: a, to: {position: Earliest}}", 0);
    let now = settle(&platform, 0);
    assert_eq!(phase(&platform), Some(ResetPhase::Complete));
    {
        let mut state = platform.model.state.borrow_mut();
        let group = state.groups.get_mut("inventory").expect("the object exists");
        group.reset_history.get_mut("a").expect("the reset was executed").is_overwritten = true;
    }
    settle(&platform, now);
    assert_eq!(phase(&platform), Some(ResetPhase::Overwritten));
    assert_eq!(resets(&platform), 1);
}

#[test]
fn queue_is_created_before_its_reset_and_its_settings_are_removed_with_it() {
    let reset = "reset: {token: a, to: {offset: 20}, topics: [{name: orders}]}";
    for is_deleted in [false, true] {
        let platform = setup(
            &format!("queue: {{lockDuration: 45s}}, deletionPolicy: DeleteGroup, {reset}"),
            0,
        );
        let settings = || platform.model.state.borrow().group_configs["inventory"].clone();
        let now = settle(&platform, 0);
        assert_eq!(
            (ready(&status(&platform).conditions), resets(&platform)),
            ("False GroupTypeConflict".into(), 0)
        );

        platform.model.state.borrow_mut().groups.clear();
        let now = settle(&platform, now);
        assert_eq!(
            (status(&platform).type_, committed(&platform), resets(&platform)),
            (Some(GroupType::Share), vec![20, 20], 1)
        );
        assert_eq!(status(&platform).lag.map(|it| it.total), Some(2));
        assert_eq!(settings()["share.record.lock.duration.ms"], "45000");

        if is_deleted {
            platform.delete("inventory");
        } else {
            platform.apply(&group(reset));
        }
        settle(&platform, now);
        assert!(settings().is_empty());
    }
}

#[test]
fn queue_starts_in_its_topics_before_it_is_ready() {
    let platform = setup("queue: {}", 0);
    platform.model.state.borrow_mut().groups.clear();
    let now = settle(&platform, 0);
    assert!(status(&platform).conditions.iter().any(|it| it.message.contains("will skip")));

    platform
        .apply(&group("queue: {topics: [orders, returns], retry: {after: 5s}, suspended: true}"));
    let now = settle(&platform, now);
    assert_eq!(ready(&status(&platform).conditions), "False QueueTopicNotReady");
    assert_eq!(committed(&platform), [100, 100]);
    {
        let mut state = platform.model.state.borrow_mut();
        assert!(state.group_configs["inventory"].values().eq(["true", "5000", "orders,returns"]));
        let returns = ModelTopic { id: "returns".into(), ..state.topics["orders"].clone() };
        state.topics.insert("returns".into(), returns);
    }
    settle(&platform, now);
    assert_eq!(ready(&status(&platform).conditions), "True Observed");
    assert_eq!(committed(&platform), [100, 100, 10, 10], "a newer topic is read from its start");
}
