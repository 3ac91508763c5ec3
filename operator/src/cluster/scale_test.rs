//! Tests of scaling: which nodes are removed, which stay, and when a scale-down is rejected.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use client::admin::LeaseDescription;
use serde_json::json;

use super::*;
use crate::cluster::{Outcome, Plan, plan, status};
use crate::kafka::ClusterDescription;
use crate::now::Now;
use crate::platform::{Limits, PodState, ProcessState};

const NOW: Now = Now { wall_ms: 0, tick: Duration::ZERO };

/// Returns the state of five nodes, of which `declared` are in the spec. The others have `replicas`
/// replicas each.
fn five_nodes(declared: i32, replicas: i32) -> Observed {
    with_nodes(5, declared, replicas)
}

/// Like [`five_nodes`], with `count` nodes.
fn with_nodes(count: i32, declared: i32, replicas: i32) -> Observed {
    let node = |id: i32| RunningNode {
        id,
        pod: format!("demo-{id}"),
        pod_state: PodState::Present { uid: id.to_string() },
        process: ProcessState::Ready,
        is_outdated: false,
        is_broker: true,
        is_leaving: id >= declared,
        ..RunningNode::default()
    };
    let broker = |id: i32| BrokerDetails {
        id,
        epoch: i64::from(id) + 100,
        address: String::new(),
        rack: None,
        is_fenced: false,
        is_stopping: false,
        degraded: None,
        is_cordoned: false,
        is_voter: id < 3,
        is_controller: id == 0,
        drain: DrainMode::None,
        scaling: None,
        is_drained: false,
        drain_blockers: Vec::new(),
        leaders: 0,
        replicas: if id < declared { 30 } else { replicas },
        in_sync: 30,
        preferred: 0,
        preferred_led: 0,
        lagging: Some(0),
        storage_limit: None,
    };
    let quorum =
        QuorumStatus { brokers: (0..count).map(broker).collect(), ..QuorumStatus::default() };
    let (dynamic_config, most_replicated_topic) = (BTreeMap::new(), Some(("orders".to_owned(), 3)));
    Observed {
        bucket: None,
        bucket_report: None,
        limits: Limits {
            max_brokers: 9,
            max_concurrent_reconciles: 1,
            lag_update_interval: Duration::ZERO,
            resync_period: Duration::ZERO,
        },
        running: Some(RunningBrokers {
            nodes: (0..count).map(node).collect(),
            ..RunningBrokers::default()
        }),
        description: Ok(ClusterDescription::default()),
        kafka: Ok(KafkaState {
            quorum,
            dynamic_config,
            most_replicated_topic,
            ..KafkaState::default()
        }),
    }
}

fn cluster(leaving: &[i32]) -> Cluster {
    let brokers: Vec<_> =
        leaving.iter().map(|id| json!({ "id": id, "state": "Leaving" })).collect();
    serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "storage": { "size": "1Gi" } }, "status": { "brokers": brokers },
    }))
    .expect("a Cluster")
}

#[test]
fn surplus_nodes_are_drained_and_the_last_is_removed_first() {
    let next = next_steps(&cluster(&[]), &five_nodes(3, 7)).expect("there is no rejection");
    let [Step::Drain(ids, _), Step::RemoveNode(node)] = next.steps.as_slice() else {
        panic!("{next:?}");
    };
    assert_eq!((ids, node.id), (&BTreeSet::from([3, 4]), 4));
}

#[test]
fn nodes_are_removed_only_from_the_ends_of_the_ordinal_range() {
    let removed_first = |declared: Range<i32>| {
        let (mut cluster, mut observed) = (cluster(&[]), five_nodes(5, 0));
        cluster.spec.set_pods(&declared);
        let nodes = &mut observed.running.as_mut().expect("the brokers exist").nodes;
        nodes.iter_mut().for_each(|node| node.is_leaving = !declared.contains(&node.id));
        let next = next_steps(&cluster, &observed).expect("there is no rejection");
        match next.steps.as_slice() {
            [Step::Drain(..), Step::RemoveNode(node)] => node.id,
            steps => panic!("{steps:?}"),
        }
    };
    assert_eq!(removed_first(1..5), 0);
    assert_eq!(removed_first(2..5), 0, "removing 1 would leave a gap");
    assert_eq!(removed_first(1..4), 4);
}

#[test]
fn scale_down_below_a_replication_factor_is_rejected() {
    let rejection =
        next_steps(&cluster(&[]), &five_nodes(2, 7)).expect_err("the scale-down is rejected");
    assert_eq!(rejection.reason, ClusterReason::ScaleDownRefused);
    assert!(rejection.message.contains("orders"), "{}", rejection.message);
}

#[test]
fn scale_down_keeps_the_quorum_fault_tolerant() {
    let scale_down = |is_leaving: fn(i32) -> bool| {
        let mut observed = five_nodes(5, 0);
        observed.kafka.as_mut().expect("the Kafka state is available").most_replicated_topic = None;
        let nodes = &mut observed.running.as_mut().expect("the brokers exist").nodes;
        nodes.iter_mut().for_each(|node| node.is_leaving = is_leaving(node.id));
        next_steps(&cluster(&[]), &observed).map_err(|rejection| rejection.message)
    };
    assert!(scale_down(|id| id >= 3).is_ok());
    let two_voters = scale_down(|id| id >= 2).expect_err("two voters would remain");
    assert!(
        two_voters.starts_with("nodes 0, 1, 2 are quorum voters, and only 2 would remain"),
        "{two_voters}"
    );
    let no_voters = scale_down(|id| id < 3).expect_err("no other node can vote");
    assert!(no_voters.contains("and only 0 would remain"), "{no_voters}");
    // A user who declares a single broker accepts that it tolerates no failure.
    assert!(scale_down(|id| id >= 1).is_ok());
}

#[test]
fn voters_move_to_a_remaining_pool() {
    let (mut cluster, mut observed) = (cluster(&[]), five_nodes(5, 7));
    // The first pool reuses the IDs of the leaving nodes, so it waits for them.
    let pools = json!([
        { "name": "new", "replicas": 2, "firstId": 0 },
        { "name": "old", "replicas": 3, "firstId": 2 },
    ]);
    cluster.spec.node_pools = serde_json::from_value(pools).expect("pools");
    let nodes = &mut observed.running.as_mut().expect("the brokers exist").nodes;
    nodes.iter_mut().for_each(|node| node.is_leaving = node.id < 2);
    let next = next_steps(&cluster, &observed).expect("there is no rejection");
    assert_eq!(next.steps[0], Step::Drain([0, 1].into(), [2, 3, 4].into()));
}

#[test]
fn drain_waits_for_the_replacement_node_to_join() {
    let (mut cluster, mut observed) = (cluster(&[]), five_nodes(5, 7));
    cluster.spec.set_pods(&(1..5));
    observed.running.as_mut().expect("the brokers exist").nodes[0].is_leaving = true;
    observed.kafka.as_mut().expect("the Kafka state is available").quorum.brokers.truncate(4);
    let next = next_steps(&cluster, &observed).expect("there is no rejection");
    assert_eq!(next, NextSteps::new(Vec::new(), "waiting for node 4 to join".to_owned()));
}

#[test]
fn unregistered_node_is_removed_without_waiting() {
    let mut observed = five_nodes(4, 0);
    // Neither of the last two nodes ever registered, and one of them is no longer in the spec.
    observed.kafka.as_mut().expect("the Kafka state is available").quorum.brokers.truncate(3);
    let next = next_steps(&cluster(&[]), &observed).expect("there is no rejection");
    let last_step = next.steps.last().expect("there is a step");
    assert!(matches!(last_step, Step::RemoveNode(node) if node.id == 4), "{last_step:?}");
}

#[test]
fn volume_of_an_unregistered_node_is_deleted_before_its_pod() {
    let mut observed = five_nodes(4, 0);
    observed.kafka.as_mut().expect("the Kafka state is available").quorum.brokers.truncate(4);
    let next = next_steps(&cluster(&[]), &observed).expect("there is no rejection");
    let [Step::Drain(..), Step::RemoveVolume(4), Step::RemoveNode(node)] = next.steps.as_slice()
    else {
        panic!("{next:?}");
    };
    assert_eq!(node.id, 4);
}

#[test]
fn stopped_pod_is_recreated_during_a_scale_down() {
    let mut observed = five_nodes(4, 7);
    let running = observed.running.as_mut().expect("the brokers exist");
    running.is_synced = true;
    (running.nodes[1].process, running.nodes[1].is_outdated) = (ProcessState::Stopped, true);
    let node = running.nodes[1].clone();
    assert_eq!(plan(&cluster(&[]), &observed, NOW).steps, [Step::Restart(node)]);
}

/// The other brokers' disks may be filling up, and the Kubernetes node may never return.
#[test]
fn node_loss_blocks_neither_dynamic_config_nor_removal_of_its_broker() {
    let (mut cluster, mut observed) = (cluster(&[]), five_nodes(4, 7));
    cluster.spec.config.insert("log.retention.ms".to_owned(), "60000".to_owned());
    let running = observed.running.as_mut().expect("the brokers exist");
    running.is_synced = true;
    running.nodes[4].pod_state = PodState::Terminating { uid: "4".to_owned() };
    running.nodes[4].stuck_for = Some(Duration::from_secs(3600));
    let steps = plan(&cluster, &observed, NOW).steps;
    let [Step::AlterDynamicConfig(_), Step::Drain(ids, _), Step::RemoveNode(_)] = steps.as_slice()
    else {
        panic!("{steps:?}");
    };
    assert_eq!(ids, &BTreeSet::from([4]));
    // A node that stays in the spec is waited for, or gets a new volume.
    observed.running.as_mut().expect("the brokers exist").nodes[4].is_leaving = false;
    let steps = plan(&cluster, &observed, NOW).steps;
    assert!(matches!(*steps, [Step::AlterDynamicConfig(_), Step::ReplaceVolume(_)]), "{steps:?}");
}

#[test]
fn replication_factor_is_checked_only_until_all_drains_have_started() {
    let is_pending = |remaining, drained: &[usize]| {
        let mut observed = five_nodes(remaining, 7);
        let quorum = &mut observed.kafka.as_mut().expect("the Kafka state is available").quorum;
        drained.iter().for_each(|id| quorum.brokers[*id].drain = DrainMode::All);
        has_pending_drain(observed.running.as_ref().expect("the brokers exist"), quorum)
    };
    assert!(is_pending(3, &[]) && is_pending(3, &[4]));
    assert!(!is_pending(3, &[3, 4]) && !is_pending(5, &[]));
}

#[test]
fn cancelled_scale_down_keeps_every_leaving_node() {
    let (mut cluster, mut observed) = (cluster(&[3, 4]), five_nodes(5, 7));
    let drain = |observed: &mut Observed, id: usize, drain| {
        let kafka = observed.kafka.as_mut().expect("the Kafka state is available");
        kafka.quorum.brokers[id].drain = drain;
        kafka.quorum.brokers[id].scaling = (drain == DrainMode::All).then_some(Scaling::Leaving);
    };
    [3, 4].into_iter().for_each(|id| drain(&mut observed, id, DrainMode::All));
    for id in [3, 4] {
        let next = next_steps(&cluster, &observed).expect("there is no rejection");
        assert_eq!(next.steps, [Step::Balance, Step::CancelDrain(id)]);
        drain(&mut observed, usize::try_from(id).expect("the ID is not negative"), DrainMode::None);
        let (plan, outcome) = (Plan::default(), Outcome::default());
        cluster.status = Some(status(&cluster, &observed, &plan, &outcome, NOW));
    }
    assert_eq!(next_steps(&cluster, &observed), Ok(NextSteps::default()));
}

/// Returns `count` nodes that were also ready in the last reconcile. Those in `voters` vote with
/// their current disks.
fn stable_cluster(count: i32, voters: &[i32]) -> (Cluster, Observed) {
    let (mut cluster, mut observed) = (cluster(&[]), with_nodes(count, count, 30));
    cluster.spec.set_pods(&(0..count));
    let ready = |id: i32| BrokerStatus { id, state: BrokerState::Ready, pod: None };
    cluster.status.as_mut().expect("the Cluster has a status").brokers =
        (0..count).map(ready).collect();
    let quorum = &mut observed.kafka.as_mut().expect("the Kafka state is available").quorum;
    quorum.brokers.iter_mut().for_each(|it| it.is_voter = voters.contains(&it.id));
    (cluster, observed)
}

/// As after scaling from three to one and back with `onScaleDown: Retain`. With a single voter, the
/// restart check would reject restarts.
#[test]
fn returning_node_is_added_as_a_voter_before_any_restart() {
    let (mut cluster, mut observed) = stable_cluster(3, &[0]);
    let running = observed.running.as_mut().expect("the brokers exist");
    (running.is_synced, running.nodes[0].is_outdated) = (true, true);
    let steps = plan(&cluster, &observed, NOW).steps;
    let [
        Step::AddVoters(nodes),
        Step::CheckReplacement(_),
        Step::AcquireLease(0),
        Step::Restart(_),
    ] = steps.as_slice()
    else {
        panic!("{steps:?}");
    };
    assert_eq!(nodes, &BTreeSet::from([1, 2]));
    // A node that has just started may still be requesting its vote.
    let reported = &mut cluster.status.as_mut().expect("the Cluster has a status").brokers;
    reported[1].state = BrokerState::Starting;
    assert_eq!(missing_voters_step(&cluster, &observed), Some(Step::AddVoters([2].into())));
}

/// The existing nodes were started with three voters configured.
#[test]
fn ninth_broker_adds_two_voters() {
    let (cluster, observed) = stable_cluster(9, &[0, 1, 2]);
    assert_eq!(missing_voters_step(&cluster, &observed), Some(Step::AddVoters([3, 4].into())));
    let (cluster, observed) = stable_cluster(8, &[0, 1, 2]);
    assert_eq!(missing_voters_step(&cluster, &observed), None);
}

/// As after scaling from nine nodes with five voters down to six.
#[test]
fn undesignated_voter_is_added_again_after_disk_replacement() {
    let (cluster, mut observed) = stable_cluster(6, &[0, 1, 2, 4]);
    assert_eq!(missing_voters_step(&cluster, &observed), None);
    observed.kafka.as_mut().expect("the Kafka state is available").quorum.voters = (0..5).collect();
    assert_eq!(missing_voters_step(&cluster, &observed), Some(Step::AddVoters([3].into())));
}

#[test]
fn no_voter_is_added_during_scale_down_or_disruption_or_while_it_is_down() {
    let (cluster, observed) = stable_cluster(4, &[0, 1]);
    let step_after = |change: fn(&mut RunningBrokers, &mut QuorumStatus)| {
        let mut observed = observed.clone();
        let running = observed.running.as_mut().expect("the brokers exist");
        change(running, &mut observed.kafka.as_mut().expect("the Kafka state is available").quorum);
        missing_voters_step(&cluster, &observed)
    };
    assert_eq!(step_after(|_, _| {}), Some(Step::AddVoters([2].into())));
    assert_eq!(step_after(|running, _| running.nodes[3].is_leaving = true), None);
    let lease = |_: &mut RunningBrokers, quorum: &mut QuorumStatus| {
        let (holder, remaining) = ("broker-1".to_owned(), Duration::from_secs(1));
        quorum.lease = Some(LeaseDescription { broker: 1, holder, remaining });
    };
    assert_eq!(step_after(lease), None);
    assert_eq!(step_after(|running, _| running.nodes[2].process = ProcessState::NotReady), None);
    assert_eq!(step_after(|_, quorum| quorum.brokers[2].is_fenced = true), None);
    assert_eq!(step_after(|_, quorum| quorum.brokers[2].drain = DrainMode::All), None);
}

#[test]
fn removed_node_is_unregistered_once_it_has_stopped() {
    let mut observed = five_nodes(4, 0);
    if let Some(running) = &mut observed.running {
        running.nodes.truncate(4);
    }
    assert_eq!(next_steps(&cluster(&[4]), &observed).map(|it| it.steps), Ok(Vec::new()));
    if let Ok(kafka) = &mut observed.kafka {
        kafka.quorum.brokers[4].is_fenced = true;
    }
    let steps = next_steps(&cluster(&[4]), &observed).map(|it| it.steps);
    assert_eq!(steps, Ok(vec![Step::RemoveVolume(4), Step::Unregister(4, 104)]));
}

/// As after a Cluster was deleted, its volumes were retained, and it was recreated with fewer
/// brokers.
#[test]
fn undeclared_nodes_with_replicas_are_reported() {
    let mut observed = five_nodes(5, 7);
    let running = observed.running.as_mut().expect("the brokers exist");
    running.is_synced = true;
    let rejections = |observed: &Observed| plan(&cluster(&[]), observed, NOW).rejections;
    assert_eq!(rejections(&observed), []);
    observed.running.as_mut().expect("the brokers exist").nodes.truncate(3);
    let reported = rejections(&observed);
    assert!(
        reported[0].message.starts_with("nodes 3, 4 hold data but are not in the spec"),
        "{reported:?}"
    );
}

#[test]
fn new_nodes_are_rebalanced_once_all_nodes_are_ready() {
    let mut observed = five_nodes(5, 0);
    if let Ok(kafka) = &mut observed.kafka {
        kafka.is_balance_due = true;
    }
    assert_eq!(next_steps(&cluster(&[]), &observed).map(|it| it.steps), Ok(vec![Step::Balance]));
    if let Some(running) = &mut observed.running {
        running.nodes[4].process = ProcessState::NotReady;
    }
    assert_eq!(next_steps(&cluster(&[]), &observed), Ok(NextSteps::default()));
}

#[test]
fn the_brokers_tell_a_cancelled_removal_from_a_drain_by_hand() {
    for (scaling, expected) in
        [(Some(Scaling::Leaving), vec![Step::Balance, Step::CancelDrain(4)]), (None, Vec::new())]
    {
        let mut observed = five_nodes(5, 0);
        let broker = &mut observed.kafka.as_mut().unwrap().quorum.brokers[4];
        (broker.drain, broker.scaling) = (DrainMode::All, scaling);
        assert_eq!(next_steps(&cluster(&[]), &observed).unwrap().steps, expected);
    }
}

#[test]
fn a_new_broker_waits_for_its_share_although_it_has_replicas() {
    let Observed { running: Some(running), kafka: Ok(mut kafka), .. } = five_nodes(5, 0) else {
        unreachable!()
    };
    assert!(!has_joining_broker(&running, &kafka.quorum));
    kafka.quorum.brokers[4].scaling = Some(Scaling::Joining);
    assert!(has_joining_broker(&running, &kafka.quorum));
    kafka.quorum.brokers[4].is_cordoned = true;
    assert!(!has_joining_broker(&running, &kafka.quorum), "no rebalance would end its wait");
}
