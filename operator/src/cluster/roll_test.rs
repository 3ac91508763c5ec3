//! Tests the rolling restart against a model of pods and the disruption lease, including operator
//! crashes.

use std::time::Duration;

use client::admin::{BrokerDetails, DrainMode, LeaseDescription};

use super::*;
use crate::cluster::KafkaState;
use crate::kafka::{AdminError, ClusterDescription, LEASE_HOLDER};
use crate::platform::{Limits, PodState, ProcessState, RunningBrokers, VolumeState};

/// The number of ticks until a deleted pod is recreated, and then until it is in sync.
const DOWNTIME_TICKS: [u32; 2] = [2, 3];

/// Returns the next steps, with the same precedence as `plan`.
fn next_steps(observed: &Observed) -> NextSteps {
    recreate_stopped(observed).unwrap_or_else(|| super::next_steps(observed))
}

/// Three nodes, of which the first is the active controller.
struct Model {
    nodes: Vec<RunningNode>,
    lease: Option<LeaseDescription>,
    /// Per node, the ticks since its pod was deleted.
    ticks_since_delete: Vec<Option<u32>>,
    /// Whether recreated pods start and become ready.
    new_pods_start: bool,
    /// The IDs of the nodes whose pods were deleted, in order.
    deleted: Vec<i32>,
}

impl Model {
    fn outdated() -> Self {
        let node = |id: i32| RunningNode {
            id,
            pod: format!("demo-{id}"),
            pod_state: PodState::Present { uid: format!("{id}-old") },
            process: ProcessState::Ready,
            is_outdated: true,
            is_broker: true,
            is_leaving: false,
            ..RunningNode::default()
        };
        let (nodes, ticks_since_delete) = ((0..3).map(node).collect(), vec![None; 3]);
        Self { nodes, lease: None, ticks_since_delete, new_pods_start: true, deleted: Vec::new() }
    }

    fn is_down(&self, id: i32) -> bool {
        self.ticks_since_delete[id as usize].is_some()
    }

    fn observe(&self) -> Observed {
        let broker = |node: &RunningNode| BrokerDetails {
            id: node.id,
            epoch: 1,
            address: String::new(),
            rack: None,
            is_fenced: self.is_down(node.id),
            is_stopping: false,
            degraded: None,
            is_cordoned: false,
            is_voter: true,
            is_controller: node.id == 0,
            drain: DrainMode::None,
            scaling: None,
            is_drained: false,
            drain_blockers: Vec::new(),
            leaders: 10 - node.id,
            replicas: 30,
            in_sync: if self.is_down(node.id) { 0 } else { 30 },
            preferred: 10,
            preferred_led: 10,
            lagging: Some(if self.is_down(node.id) { 30 } else { 0 }),
            storage_limit: None,
        };
        let brokers = self.nodes.iter().map(broker).collect();
        let running = RunningBrokers {
            nodes: self.nodes.clone(),
            is_synced: true,
            ..RunningBrokers::default()
        };
        Observed {
            bucket: None,
            bucket_report: None,
            limits: Limits {
                max_brokers: 3,
                max_concurrent_reconciles: 1,
                lag_update_interval: Duration::ZERO,
                resync_period: Duration::ZERO,
            },
            running: Some(running),
            description: Ok(ClusterDescription::default()),
            kafka: Ok(KafkaState {
                quorum: QuorumStatus {
                    brokers,
                    lease: self.lease.clone(),
                    ..QuorumStatus::default()
                },
                ..KafkaState::default()
            }),
        }
    }

    /// Applies a step as the quorum and Kubernetes would. Returns `false` if it is rejected.
    fn apply(&mut self, step: &Step) -> bool {
        match step {
            Step::AcquireLease(id) => {
                let is_free = self.lease.as_ref().is_none_or(|it| it.broker == *id);
                let is_safe_to_stop = (0..3).all(|other| other == *id || !self.is_down(other));
                if is_free && is_safe_to_stop {
                    let remaining = Duration::from_secs(180);
                    self.lease = Some(LeaseDescription {
                        broker: *id,
                        holder: LEASE_HOLDER.to_owned(),
                        remaining,
                    });
                }
                is_free && is_safe_to_stop
            }
            Step::Restart(node) => {
                let index = node.id as usize;
                assert_eq!(self.nodes[index].uid(), node.uid(), "the step targets a different pod");
                if self.nodes[index].is_running() {
                    let has_lease = self.lease.as_ref().is_some_and(|it| it.broker == node.id);
                    assert!(has_lease, "{} was deleted without the lease", node.id);
                }
                self.deleted.push(node.id);
                self.ticks_since_delete[index] = Some(0);
                let uid = node.uid().expect("the pod exists").to_owned();
                self.nodes[index].pod_state = PodState::Terminating { uid };
                true
            }
            Step::CheckRestart(_) => true,
            Step::ReleaseLease(id) => {
                assert_eq!(self.lease.as_ref().map(|it| it.broker), Some(*id));
                self.lease = None;
                true
            }
            _ => panic!("{step:?} is not a rolling restart step"),
        }
    }

    /// Advances time by one reconcile.
    fn tick(&mut self) {
        for (node, ticks_since_delete) in self.nodes.iter_mut().zip(&mut self.ticks_since_delete) {
            let Some(ticks) = ticks_since_delete else { continue };
            *ticks += 1;
            if *ticks == DOWNTIME_TICKS[0] {
                node.pod_state =
                    PodState::Present { uid: format!("{}-{}", node.id, self.deleted.len()) };
                node.process = if self.new_pods_start {
                    ProcessState::NotReady
                } else {
                    ProcessState::Stopped
                };
                node.is_outdated = false;
            }
            if *ticks == DOWNTIME_TICKS[0] + DOWNTIME_TICKS[1]
                && self.new_pods_start
                && !node.is_fenced
            {
                node.process = ProcessState::Ready;
                *ticks_since_delete = None;
            }
        }
        let down = self.ticks_since_delete.iter().filter(|it| it.is_some()).count();
        assert!(down <= 1, "{down} nodes are down");
    }

    /// Runs the rolling restart to completion. The operator crashes before each step whose number
    /// is in `crash_at`.
    fn roll(&mut self, crash_at: &[usize]) {
        let mut steps = 0;
        for _ in 0..100 {
            let next = next_steps(&self.observe());
            if next == NextSteps::default() {
                return;
            }
            for step in &next.steps {
                steps += 1;
                if crash_at.contains(&steps) || !self.apply(step) {
                    break;
                }
            }
            self.tick();
        }
        panic!("the rolling restart does not finish: {:?}", next_steps(&self.observe()));
    }
}

#[test]
fn restarts_by_leader_count_with_the_active_controller_last() {
    let mut model = Model::outdated();
    model.roll(&[]);
    assert_eq!(model.deleted, [2, 1, 0]);
    assert_eq!(model.lease, None);
    assert!(model.nodes.iter().all(|node| node.is_ready() && !node.is_outdated));
}

#[test]
fn rolling_restart_resumes_after_a_crash_at_any_step() {
    for first in 1..=12 {
        for second in first..=12 {
            let mut model = Model::outdated();
            model.roll(&[first, second]);
            assert_eq!(model.deleted, [2, 1, 0], "crashed before steps {first} and {second}");
            assert_eq!(model.lease, None);
        }
    }
}

#[test]
fn pod_that_fails_to_start_blocks_the_restart_until_fixed() {
    let mut model = Model::outdated();
    model.new_pods_start = false;
    for _ in 0..30 {
        let next = next_steps(&model.observe());
        next.steps.iter().all(|step| model.apply(step));
        model.tick();
    }
    assert_eq!(model.deleted, [2]);
    // No other node is restarted even after the lease has expired.
    model.lease = None;
    assert_eq!(next_steps(&model.observe()).steps, [Step::CheckRestart(1)]);
    // After another spec change, the pod that is not running is recreated first.
    model.new_pods_start = true;
    model.nodes.iter_mut().for_each(|node| node.is_outdated = true);
    model.roll(&[]);
    assert_eq!(model.deleted, [2, 2, 1, 0]);
}

#[test]
fn restarted_node_that_is_degraded_blocks_the_next_restart() {
    let mut model = Model::outdated();
    model.nodes[2].is_outdated = false;
    let mut observed = model.observe();
    let quorum = &mut observed.kafka.as_mut().expect("the brokers respond").quorum;
    quorum.brokers[2].degraded = Some(client::admin::DegradedReason::DiskStalled);
    let next = next_steps(&observed);
    assert_eq!(next.steps, [Step::CheckRestart(1)]);
    assert_eq!(next.progress.as_deref(), Some("node 2 is degraded: its disk is hung or very slow"));
}

#[test]
fn partition_without_a_leader_does_not_block_rejoining() {
    let mut model = Model::outdated();
    model.nodes.iter_mut().for_each(|node| node.is_outdated = false);
    let (holder, remaining) = (LEASE_HOLDER.to_owned(), Duration::from_secs(180));
    model.lease = Some(LeaseDescription { broker: 2, holder, remaining });
    let steps = |lagging| {
        let mut observed = model.observe();
        let broker =
            &mut observed.kafka.as_mut().expect("the Kafka state is available").quorum.brokers[2];
        (broker.in_sync, broker.lagging) = (29, lagging);
        next_steps(&observed).steps
    };
    assert_eq!(steps(Some(0)), [Step::ReleaseLease(2)]);
    assert_eq!(steps(Some(1)), []);
}

/// A fenced broker's process idles, and its pod stays unready until it is unfenced.
#[test]
fn fenced_broker_is_stopped_under_the_lease_and_blocks_no_other() {
    let mut model = Model::outdated();
    model.nodes.iter_mut().for_each(|node| node.is_outdated = node.id == 1);
    model.nodes[1].is_fenced = true;
    for _ in 0..30 {
        let next = next_steps(&model.observe());
        next.steps.iter().all(|step| model.apply(step));
        model.tick();
    }
    assert_eq!(model.deleted, [1]);
    assert_eq!(model.lease, None);
    // The quorum decides whether another node can be stopped in the meantime.
    model.nodes[2].is_outdated = true;
    let node = model.nodes[2].clone();
    assert_eq!(next_steps(&model.observe()).steps, [Step::AcquireLease(2), Step::Restart(node)]);
}

/// As after `kubectl delete pvc --all`: the data exists until the pod is deleted.
#[test]
fn pod_that_will_lose_its_volume_needs_a_data_loss_check() {
    let mut model = Model::outdated();
    model.nodes[2].volume = VolumeState::ClaimDeleted;
    for process in [ProcessState::Ready, ProcessState::Stopped] {
        model.nodes[2].process = process;
        let node = model.nodes[2].clone();
        let steps = [Step::CheckDataLoss(2), Step::AcquireLease(2), Step::Restart(node)];
        assert_eq!(next_steps(&model.observe()).steps, steps);
    }
}

#[test]
fn waits_for_a_lease_of_another_holder() {
    let mut model = Model::outdated();
    let holder = "broker-1".to_owned();
    model.lease = Some(LeaseDescription { broker: 1, holder, remaining: Duration::from_secs(1) });
    let next = next_steps(&model.observe());
    assert_eq!(next.steps, []);
    assert_eq!(next.progress.as_deref(), Some("broker-1 holds the disruption lease for node 1"));
}

#[test]
fn only_stopped_pods_are_recreated_while_brokers_are_unreachable() {
    let mut observed = Model::outdated().observe();
    observed.kafka = Err(AdminError::Unreachable("nobody".to_owned()));
    assert_eq!(next_steps(&observed).steps, []);
    let running = observed.running.as_mut().expect("the brokers exist");
    running.nodes[1].process = ProcessState::Stopped;
    let node = running.nodes[1].clone();
    assert_eq!(next_steps(&observed).steps, [Step::Restart(node)]);
}

#[test]
fn a_broker_that_crashes_during_a_halted_restart_keeps_its_pod() {
    let mut model = Model::outdated();
    for node in &mut model.nodes[1..] {
        node.process = ProcessState::Stopped;
    }
    model.nodes[2].is_outdated = false;
    model.nodes[1].process = ProcessState::Exited;
    assert_eq!(next_steps(&model.observe()).steps, [Step::CheckRestart(1)]);
    model.nodes[1].process = ProcessState::Stopped;
    assert_eq!(next_steps(&model.observe()).steps, [Step::Restart(model.nodes[1].clone())]);
}
