//! Tests of ConsumerGroup reconciliation: the reported status, and exactly-once offset resets.

use std::rc::Rc;
use std::time::Duration;

use client::admin::CommittedOffset;
use client::group_lock::GroupLock;
use client::{
    ConsumerOptions, GroupConsumer, GroupOptions, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
use crds::ConsumerGroupStatus;
use crds::consumer_group::{GroupState, GroupType, ResetPhase};
use futures_util::future::join_all;
use world::simulated::Simulation;

use crate::system::{Fault, System, ready, simulate};

fn group(spec: &str) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: inventory}}\nspec: \
         {{clusterRef: {{name: demo}}, {spec}}}\n"
    )
}

/// Returns a system in which `orders` has 2 partitions with offsets 10 to 100, and the group has
/// committed 50 and 60.
async fn setup(simulation: &Simulation, spec: &str) -> Rc<System> {
    let system = System::start(simulation, &group(spec)).await;
    create_filled_topic(&system, "orders").await;
    system.commit("inventory", "orders", &[50, 60]).await;
    system
}

async fn create_filled_topic(system: &System, topic: &str) {
    system.create_topic(topic, 2, &[("retention.ms", "-1")]).await;
    append(system, topic, 0..100).await;
    let starts = [0, 1].map(|index| (TopicPartition::new(topic, index), 10));
    system.admin.delete_records(&starts.into()).await.unwrap();
}

/// Writes these offsets of both partitions, as if at one record per second since the Unix epoch.
async fn append(system: &System, topic: &str, offsets: std::ops::Range<i64>) {
    let options = ProducerOptions { idempotent: false, ..ProducerOptions::default() };
    let producer = Producer::new(system.admin.cluster().clone(), options);
    for (partition, offset) in offsets.flat_map(|offset| [(0, offset), (1, offset)]) {
        let record = ProducerRecord {
            topic: topic.to_owned(),
            partition: Some(partition),
            timestamp: Some(offset * 1000),
            ..ProducerRecord::default()
        };
        drop(producer.send(record).await.unwrap());
    }
    producer.flush().await;
}

/// Adds members to the empty group. They commit nothing, and do not rejoin if they are removed.
async fn join(system: &System, count: usize) -> Vec<GroupConsumer> {
    let members = (0..count).map(async |_| {
        let shared = system.admin.cluster();
        let cluster = client::Cluster::new(shared.world().clone(), shared.options().clone());
        let options = GroupOptions {
            commit_interval: None,
            ..GroupOptions::new("inventory", vec!["orders".to_owned()])
        };
        let mut member = GroupConsumer::new(cluster, options, ConsumerOptions::default());
        member.poll().await.unwrap();
        member
    });
    join_all(members).await
}

async fn leave(members: Vec<GroupConsumer>) {
    for member in members {
        member.leave().await.unwrap();
    }
}

async fn committed(system: &System) -> Vec<i64> {
    system.admin.fetch_offsets("inventory").await.unwrap().values().map(|it| it.offset).collect()
}

async fn queue_starts(system: &System) -> Vec<i64> {
    system.admin.share_jobs("inventory").await.unwrap().values().map(|it| it.start).collect()
}

/// Returns the offsets that the reset with this token replaced, if the broker has executed it.
async fn replaced_by(system: &System, token: &str) -> Option<Vec<i64>> {
    let reset = system.admin.find_group_reset("inventory", token).await.unwrap()?;
    Some(reset.previous.into_values().flatten().collect())
}

fn status(system: &System) -> ConsumerGroupStatus {
    system.group("inventory").and_then(|it| it.status).expect("the status was written")
}

fn phase(system: &System) -> Option<ResetPhase> {
    status(system).last_reset.map(|it| it.phase)
}

#[test]
fn status_shows_state_members_and_lag() {
    simulate(async |simulation| {
        let system = setup(simulation, "paused: false").await;
        let _members = join(&system, 3).await;
        system.settle(0).await;
        let status = status(&system);
        assert_eq!((status.state, status.members), (Some(GroupState::Stable), 3));
        let lag = status.lag.clone().expect("the group has committed offsets");
        assert_eq!((lag.total, lag.max, lag.uncommitted), (90, 50, 0));
        assert_eq!(lag.behind_since.as_deref(), Some("1970-01-01T00:00:50Z"));
        assert_eq!(status.topics[0].lag, 90);
        assert_eq!(ready(&status.conditions), "True Observed");
    });
}

#[test]
fn missing_group_is_reported_and_not_created() {
    simulate(async |simulation| {
        let system = System::start(simulation, &group("paused: false")).await;
        system.settle(0).await;
        assert_eq!(status(&system).state, Some(GroupState::NotFound));
        assert_eq!(ready(&status(&system).conditions), "True GroupNotFound");
        assert!(!system.has_group("inventory").await);
    });
}

#[test]
fn lag_updates_are_rate_limited_and_other_changes_are_immediate() {
    simulate(async |simulation| {
        let system = setup(simulation, "paused: false").await;
        let members = join(&system, 1).await;
        let now = system.settle(0).await;
        let mut reconciler = system.reconciler();
        system.pass(&mut reconciler, now).await;
        append(&system, "orders", 100..101).await;
        assert_eq!(
            system.pass(&mut reconciler, now + 1).await.written,
            1,
            "the first change is written immediately"
        );
        append(&system, "orders", 101..102).await;
        assert_eq!(
            system.pass(&mut reconciler, now + 2).await.written,
            0,
            "a change within the interval is not written"
        );
        leave(members).await;
        assert_eq!(system.pass(&mut reconciler, now + 2).await.written, 1, "a member left");
        append(&system, "orders", 102..103).await;
        assert_eq!(
            system.pass(&mut reconciler, now + 4).await.written,
            1,
            "a change after the interval is written"
        );
    });
}

#[test]
fn each_target_resolves_to_the_expected_offset() {
    simulate(async |simulation| {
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
            let system = setup(simulation, &format!("reset: {{token: a, to: {{{to}}}}}")).await;
            system.settle(0).await;
            assert_eq!(committed(&system).await, expected, "{to}");
            assert_eq!(phase(&system), Some(ResetPhase::Complete), "{to}");
            assert_eq!(replaced_by(&system, "a").await, Some(vec![50, 60]), "{to}");
            assert_eq!(ready(&status(&system).conditions), "True Observed", "{to}");
        }
    });
}

#[test]
fn only_the_selected_partitions_are_reset() {
    simulate(async |simulation| {
        let to = "to: {position: Earliest}, topics: [{name: orders, partitions: [1]}]";
        let system = setup(simulation, &format!("reset: {{token: a, {to}}}")).await;
        system.settle(0).await;
        assert_eq!(committed(&system).await, [50, 10]);
    });
}

#[test]
fn invalid_reset_is_rejected_and_changes_nothing() {
    simulate(async |simulation| {
        for reset in [
            "to: {offset: 5}, outOfRange: Fail",
            "to: {position: Earliest}, topics: [{name: payments}]",
            "to: {position: Earliest}, topics: [{name: orders, partitions: [7]}]",
            "to: {snapshot: never}",
        ] {
            let system = setup(simulation, &format!("reset: {{token: a, {reset}}}")).await;
            system.settle(0).await;
            assert_eq!(committed(&system).await, [50, 60], "{reset}");
            assert_eq!(phase(&system), Some(ResetPhase::Rejected), "{reset}");
            assert_eq!(ready(&status(&system).conditions), "False ResetRejected", "{reset}");
        }
    });
}

#[test]
fn reset_does_not_create_a_misspelled_group() {
    simulate(async |simulation| {
        let system =
            System::start(simulation, &group("reset: {token: a, to: {position: Earliest}}")).await;
        system.settle(0).await;
        assert_eq!(phase(&system), Some(ResetPhase::Rejected));
        assert!(!system.has_group("inventory").await);
    });
}

#[test]
fn dry_run_shows_the_plan_and_changes_nothing() {
    simulate(async |simulation| {
        let system =
            setup(simulation, "reset: {token: a, to: {position: Earliest}, dryRun: true}").await;
        let _members = join(&system, 3).await;
        system.settle(0).await;
        assert_eq!(
            (committed(&system).await, phase(&system)),
            (vec![50, 60], Some(ResetPhase::Planned))
        );
        let plan = status(&system).last_reset.expect("the reset is in the status").plan;
        assert_eq!((plan[1].from, plan[1].to), (Some(60), Some(10)));
    });
}

#[test]
fn a_reset_waits_until_the_members_have_left() {
    simulate(async |simulation| {
        let system = setup(simulation, "reset: {token: a, to: {position: Earliest}}").await;
        let members = join(&system, 2).await;
        let now = system.settle(0).await;
        assert_eq!(
            (committed(&system).await, phase(&system)),
            (vec![50, 60], Some(ResetPhase::Pending))
        );
        assert_eq!(ready(&status(&system).conditions), "False ResetPending");
        leave(members).await;
        system.settle(now).await;
        assert_eq!(
            (committed(&system).await, phase(&system)),
            (vec![10, 10], Some(ResetPhase::Complete))
        );
    });
}

#[test]
fn a_reset_waits_no_longer_than_its_deadline() {
    simulate(async |simulation| {
        let system =
            setup(simulation, "reset: {token: a, to: {position: Earliest}, deadline: 5m}").await;
        let members = join(&system, 2).await;
        system.settle(0).await;
        assert_eq!(phase(&system), Some(ResetPhase::Pending));
        system.settle(301).await;
        assert_eq!(phase(&system), Some(ResetPhase::Rejected));
        leave(members).await;
        system.settle(400).await;
        assert_eq!(committed(&system).await, [50, 60], "a rejection is final");
    });
}

#[test]
fn reset_can_fail_or_fence_when_the_group_has_members() {
    simulate(async |simulation| {
        for (when_active, expected, members_left) in [("Fail", [50, 60], 2), ("Fence", [10, 10], 0)]
        {
            let reset = format!(
                "reset: {{token: a, to: {{position: Earliest}}, whenActive: {when_active}}}"
            );
            let system = setup(simulation, &reset).await;
            let _members = join(&system, 2).await;
            system.settle(0).await;
            assert_eq!(committed(&system).await, expected, "{when_active}");
            assert_eq!(
                system.admin.describe_group("inventory").await.unwrap().unwrap().members.len(),
                members_left,
                "{when_active}"
            );
        }
    });
}

#[test]
fn reset_runs_once_per_token_even_if_the_status_is_lost() {
    simulate(async |simulation| {
        let system = setup(simulation, "reset: {token: a, to: {position: Earliest}}").await;
        let now = system.settle(0).await;
        system.commit("inventory", "orders", &[77]).await;
        let now = system.settle(now).await;
        assert_eq!(committed(&system).await, [77, 10], "the group's later commit is kept");
        // Discard the operator's state, including all statuses.
        system.declare_only(&group("reset: {token: a, to: {position: Earliest}}"));
        let now = system.settle(now).await;
        assert_eq!(committed(&system).await, [77, 10], "the reset history prevents a second reset");
        assert_eq!(phase(&system), Some(ResetPhase::Complete));
        system.apply(&group("reset: {token: b, to: {snapshot: a}}"));
        system.settle(now).await;
        assert_eq!(committed(&system).await, [50, 60], "undone");
    });
}

/// The main property. Each request of a pass fails once, before or after it takes effect, with and
/// without losing that pass's status updates.
#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn a_fault_at_any_request_resets_exactly_once() {
    simulate(async |simulation| {
        let system = setup(simulation, "").await;
        system.connect_operator(system.broker, Duration::ZERO);
        system.settle(0).await;
        for fault in [Fault::Request, Fault::Response] {
            for lose_statuses in [false, true] {
                for request in 0.. {
                    let token = format!("{fault:?}-{lose_statuses}-{request}");
                    system.commit("inventory", "orders", &[50, 60]).await;
                    system.declare_only(&group(&format!(
                        "reset: {{token: {token}, to: {{shiftBy: -10}}}}"
                    )));
                    system.inject(request, fault);
                    system.lose_statuses.set(lose_statuses);
                    system.pass(&mut system.reconciler(), 0).await;
                    system.lose_statuses.set(false);
                    let has_failed = system.end_fault();
                    system.settle(1).await;
                    assert_eq!(committed(&system).await, [40, 50], "{token}");
                    assert_eq!(replaced_by(&system, &token).await, Some(vec![50, 60]), "{token}");
                    assert_eq!(phase(&system), Some(ResetPhase::Complete), "{token}");
                    if !has_failed {
                        assert!(request > 5, "only {request} requests were sent");
                        break;
                    }
                }
            }
        }
    });
}

#[test]
fn deletion_follows_the_policy_and_waits_for_the_members() {
    simulate(async |simulation| {
        let system = setup(simulation, "deletionPolicy: DeleteGroup").await;
        let members = join(&system, 1).await;
        let now = system.settle(0).await;
        system.delete("inventory");
        let now = system.settle(now).await;
        assert_eq!(ready(&status(&system).conditions), "False NotEmpty");
        leave(members).await;
        system.settle(now).await;
        assert!(!system.has_group("inventory").await);
        assert_eq!(system.group("inventory"), None);

        let retained = setup(simulation, "paused: false").await;
        let _members = join(&retained, 1).await;
        let now = retained.settle(0).await;
        retained.delete("inventory");
        retained.settle(now).await;
        assert_eq!(retained.group("inventory"), None);
        assert_eq!(committed(&retained).await, [50, 60]);
    });
}

#[test]
fn a_lag_beyond_its_limits_or_without_progress_is_unhealthy() {
    simulate(async |simulation| {
        let health = |system: &System| {
            let conditions = status(system).conditions;
            crds::conditions::get(&conditions, "LagHealthy").map(|it| it.reason.clone())
        };
        for (limits, reason) in [
            ("warn: 91", "WithinLimits"),
            ("warn: 90", "Warning"),
            ("warn: 1, critical: 90", "Critical"),
        ] {
            let system = setup(simulation, &format!("lag: {{{limits}}}")).await;
            let _members = join(&system, 1).await;
            system.settle(0).await;
            assert_eq!(health(&system).as_deref(), Some(reason), "{limits}");
        }
        let system = setup(simulation, "lag: {stallAfter: 60s}").await;
        let _members = join(&system, 1).await;
        let mut reconciler = system.reconciler();
        for (second, reason) in [(0, "WithinLimits"), (59, "WithinLimits"), (61, "NoProgress")] {
            system.pass(&mut reconciler, second).await;
            assert_eq!(health(&system).as_deref(), Some(reason), "after {second} s");
        }
    });
}

#[test]
fn reset_overwritten_by_a_member_is_reported() {
    simulate(async |simulation| {
        let system = setup(simulation, "reset: {token: a, to: {position: Earliest}}").await;
        let now = system.settle(0).await;
        assert_eq!(phase(&system), Some(ResetPhase::Complete));
        // A member that commits without having fetched the new offset has missed the reset.
        let member =
            GroupLock::acquire(system.admin.cluster(), "inventory").await.unwrap().unwrap();
        let previous = CommittedOffset { offset: 50, leader_epoch: -1, metadata: String::new() };
        member.commit(&[(TopicPartition::new("orders", 0), previous)].into()).await.unwrap();
        system.settle(now).await;
        assert_eq!(phase(&system), Some(ResetPhase::Overwritten));
        assert_eq!(committed(&system).await, [50, 10], "the reset is not repeated");
    });
}

#[test]
fn queue_is_created_before_its_reset_and_its_settings_are_removed_with_it() {
    simulate(async |simulation| {
        let reset = "reset: {token: a, to: {offset: 20}, topics: [{name: orders}]}";
        for is_deleted in [false, true] {
            let system = setup(
                simulation,
                &format!("queue: {{lockDuration: 45s}}, deletionPolicy: DeleteGroup, {reset}"),
            )
            .await;
            let settings = async || system.admin.group_overrides("inventory").await.unwrap();
            let now = system.settle(0).await;
            assert_eq!(
                (ready(&status(&system).conditions), replaced_by(&system, "a").await),
                ("False GroupTypeConflict".into(), None)
            );

            system.admin.delete_group("inventory").await.unwrap();
            let now = system.settle(now).await;
            assert_eq!(
                (status(&system).type_, queue_starts(&system).await),
                (Some(GroupType::Share), vec![20, 20])
            );
            assert_eq!(status(&system).lag.map(|it| it.total), Some(160));
            assert_eq!(settings().await["share.record.lock.duration.ms"], "45000");

            if is_deleted {
                system.delete("inventory");
            } else {
                system.apply(&group(reset));
            }
            system.settle(now).await;
            assert_eq!(
                settings().await,
                [("klamm.reset.tokens".into(), "a=Complete".into())].into()
            );
        }
    });
}

#[test]
fn queue_starts_in_its_topics_before_it_is_ready() {
    simulate(async |simulation| {
        let system = setup(simulation, "queue: {}").await;
        system.admin.delete_group("inventory").await.unwrap();
        let now = system.settle(0).await;
        assert!(status(&system).conditions.iter().any(|it| it.message.contains("will skip")));

        system.apply(&group(
            "queue: {topics: [orders, returns], retry: {after: 5s}, suspended: true}",
        ));
        let now = system.settle(now).await;
        assert_eq!(ready(&status(&system).conditions), "False QueueTopicNotReady");
        assert_eq!(queue_starts(&system).await, [100, 100]);
        let settings = system.admin.group_overrides("inventory").await.unwrap();
        assert!(settings.values().eq(["true", "5000", "orders,returns"]));
        create_filled_topic(&system, "returns").await;
        system.settle(now).await;
        assert_eq!(ready(&status(&system).conditions), "True Observed");
        assert_eq!(
            queue_starts(&system).await,
            [100, 100, 10, 10],
            "a newer topic is read from its start"
        );
    });
}
