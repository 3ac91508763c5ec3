//! Tests of heartbeats: unfencing, fencing and controlled shutdown.

use super::{Heartbeat, HeartbeatReply};
use crate::ids::BrokerId;
use crate::metadata::UnknownBroker;
use crate::metadata::invariants_test::{Cluster, registration};

fn heartbeat_from(id: i32, epoch: i64) -> Heartbeat {
    Heartbeat {
        id: BrokerId(id),
        epoch,
        want_fence: false,
        want_shut_down: false,
        is_caught_up: true,
    }
}

fn check(
    cluster: &mut Cluster,
    heartbeat: Heartbeat,
    expected: (bool, bool),
    expected_state: &str,
) {
    let (is_fenced, should_shut_down) = expected;
    let reply = cluster.run(|c| c.brokers().heartbeat(heartbeat));
    assert_eq!(reply, Ok(HeartbeatReply { is_fenced, should_shut_down }), "{heartbeat:?}");
    assert_eq!(cluster.partition_state(), expected_state, "{heartbeat:?}");
}

#[test]
fn broker_is_unfenced_once_caught_up_unless_it_asks_to_stay_fenced() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.set_partition("1/1/1");
    cluster.run(|c| c.brokers().register_broker(registration(1, 2))).unwrap();
    let not_caught_up = Heartbeat { is_caught_up: false, ..heartbeat_from(1, 2) };
    check(&mut cluster, not_caught_up, (true, false), "-/1/1");
    let wants_fence = Heartbeat { want_fence: true, ..heartbeat_from(1, 2) };
    check(&mut cluster, wants_fence, (true, false), "-/1/1");
    check(&mut cluster, heartbeat_from(1, 2), (false, false), "1/1/1");
    let stale = Err(UnknownBroker { id: BrokerId(1), epoch: 1 });
    assert_eq!(cluster.run(|c| c.brokers().heartbeat(heartbeat_from(1, 1))), stale);
    check(&mut cluster, not_caught_up, (false, false), "1/1/1");
    check(&mut cluster, wants_fence, (true, false), "-/1/1");
}

#[test]
fn heartbeat_without_changes_writes_no_records() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create("t", 3, 2);
    let before = cluster.log.len();
    cluster.run(|c| c.brokers().heartbeat(heartbeat_from(1, 1))).unwrap();
    assert_eq!(cluster.log.len(), before);
}

#[test]
fn stopping_broker_may_exit_after_leaving_leadership_and_isr() {
    let mut cluster = Cluster::with_brokers(2).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2/1,2");
    let shutting_down = Heartbeat { want_shut_down: true, ..heartbeat_from(1, 1) };
    check(&mut cluster, shutting_down, (false, false), "2/1,2/1,2");
    check(&mut cluster, shutting_down, (false, false), "2/1,2/1,2");
    cluster.apply_isr_removals();
    check(&mut cluster, shutting_down, (false, true), "2/1,2/2/1");
    // Broker 2 has no replica to transfer the leadership to.
    let shutting_down = Heartbeat { want_shut_down: true, ..heartbeat_from(2, 2) };
    check(&mut cluster, shutting_down, (false, false), "2/1,2/2/1");
    check(&mut cluster, shutting_down, (false, true), "2/1,2/2/1");
    // A broker that was never unfenced may stop immediately.
    cluster.run(|c| c.brokers().register_broker(registration(1, 2))).unwrap();
    let shutting_down = Heartbeat { want_shut_down: true, ..heartbeat_from(1, 3) };
    check(&mut cluster, shutting_down, (true, true), "2/1,2/2");
}

#[test]
fn stopping_leader_transfers_to_a_replica_that_joins_the_isr() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.set_partition("1/1,2/1");
    let shutting_down = Heartbeat { want_shut_down: true, ..heartbeat_from(1, 1) };
    check(&mut cluster, shutting_down, (false, false), "1/1,2/1");
    cluster.propose_isr(1, &[1, 2]).unwrap();
    check(&mut cluster, shutting_down, (false, false), "2/1,2/1,2");
    cluster.apply_isr_removals();
    check(&mut cluster, shutting_down, (false, true), "2/1,2/2");
}

#[test]
fn stopping_leader_waits_for_followers_to_catch_up() {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2,3/1/2");
    let shutting_down = Heartbeat { want_shut_down: true, ..heartbeat_from(1, 1) };
    check(&mut cluster, shutting_down, (false, false), "1/1,2,3/1/2");
    check(&mut cluster, shutting_down, (false, false), "1/1,2,3/1/2");
    cluster.propose_isr(1, &[1, 2]).unwrap();
    check(&mut cluster, shutting_down, (false, false), "2/1,2,3/1,2");
    cluster.apply_isr_removals();
    check(&mut cluster, shutting_down, (false, true), "2/1,2,3/2/1");
}

#[test]
fn brokers_that_stop_together_do_not_block_each_other() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.set_partition("1/1,2/1,2");
    let shutting_down =
        |id: i32| Heartbeat { want_shut_down: true, ..heartbeat_from(id, i64::from(id)) };
    check(&mut cluster, shutting_down(2), (false, false), "1/1,2/1,2");
    check(&mut cluster, shutting_down(1), (false, false), "1/1,2/1,2");
    cluster.apply_isr_removals();
    check(&mut cluster, shutting_down(2), (false, true), "1/1,2/1");
    check(&mut cluster, shutting_down(1), (false, true), "1/1,2/1");
}

#[test]
fn fencing_moves_leadership_and_unfencing_the_last_isr_member_restores_it() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.set_partition("1/1,2/1,2");
    let mut fence = |id: i32, fenced, expected_state: &str| {
        cluster.run(|c| c.brokers().fence_broker(BrokerId(id), i64::from(id), fenced)).unwrap();
        assert_eq!(cluster.partition_state(), expected_state);
    };
    fence(1, true, "2/1,2/2");
    fence(2, true, "-/1,2/2");
    fence(1, false, "-/1,2/2");
    fence(2, false, "2/1,2/2");
}
