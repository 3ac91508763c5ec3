//! A roll against a model of pods and of the quorum's lease: who goes when, whatever happens to the operator meanwhile.

use std::time::Duration;

use super::*;
use crate::cluster::Inside;
use crate::kafka::{AdminError, BrokerStanding, ClusterFacts, DrainMode, HOLDER, LeaseFacts};
use crate::platform::{Limits, Running};

/// Looks until a pod that was ended is made anew, and until that one is in sync.
const AWAY: [u32; 2] = [2, 3];

/// As a plan has it.
fn turn(seen: &Observed) -> Turn {
    idle(seen).unwrap_or_else(|| super::turn(seen))
}

/// Three nodes, of which the first is the active controller.
struct Model {
    nodes: Vec<RunningNode>,
    lease: Option<LeaseFacts>,
    /// Looks since a node was ended.
    since: Vec<Option<u32>>,
    /// What is made anew runs, and becomes ready.
    is_sound: bool,
    /// Who was ended, in this order.
    ended: Vec<i32>,
}

impl Model {
    fn outdated() -> Self {
        let node = |id: i32| RunningNode {
            id,
            pod: format!("demo-{id}"),
            uid: Some(format!("{id}-old")),
            is_ready: true,
            is_running: true,
            is_going: false,
            is_outdated: true,
            is_broker: true,
            is_leaving: false,
            ..RunningNode::default()
        };
        let (nodes, since) = ((0..3).map(node).collect(), vec![None; 3]);
        Self { nodes, lease: None, since, is_sound: true, ended: Vec::new() }
    }

    fn is_away(&self, id: i32) -> bool {
        self.since[id as usize].is_some()
    }

    fn seen(&self) -> Observed {
        let broker = |node: &RunningNode| BrokerStanding {
            id: node.id,
            epoch: 1,
            address: String::new(),
            rack: None,
            is_fenced: self.is_away(node.id),
            is_stopping: false,
            is_cordoned: false,
            is_voter: true,
            is_controller: node.id == 0,
            drain: DrainMode::Nothing,
            is_drained: false,
            obstacles: Vec::new(),
            leaders: 10 - node.id,
            replicas: 30,
            in_sync: if self.is_away(node.id) { 0 } else { 30 },
            preferred: 10,
            preferred_led: 10,
            behind: None,
            storage_limit: None,
        };
        let brokers = self.nodes.iter().map(broker).collect();
        let running =
            Running { nodes: self.nodes.clone(), is_as_wanted: true, ..Running::default() };
        Observed {
            bucket: None,
            limits: Limits {
                max_brokers: 3,
                side_by_side: 1,
                group_figures_every: Duration::ZERO,
                resync_every: Duration::ZERO,
            },
            running: Some(running),
            facts: Ok(ClusterFacts::default()),
            inside: Ok(Inside {
                standing: Standing { brokers, lease: self.lease.clone(), ..Standing::default() },
                ..Inside::default()
            }),
        }
    }

    /// What the quorum and Kubernetes make of a step; `false` if it is refused.
    fn apply(&mut self, step: &Step) -> bool {
        match step {
            Step::TakeLease(id) => {
                let is_free = self.lease.as_ref().is_none_or(|it| it.broker == *id);
                let can_be_missed = (0..3).all(|other| other == *id || !self.is_away(other));
                if is_free && can_be_missed {
                    let remaining = Duration::from_secs(180);
                    self.lease =
                        Some(LeaseFacts { broker: *id, holder: HOLDER.to_owned(), remaining });
                }
                is_free && can_be_missed
            }
            Step::Restart(node) => {
                let at = node.id as usize;
                assert_eq!(self.nodes[at].uid, node.uid, "another pod than was meant");
                if self.nodes[at].is_running {
                    let may = self.lease.as_ref().is_some_and(|it| it.broker == node.id);
                    assert!(may, "{} was ended without the lease", node.id);
                }
                self.ended.push(node.id);
                self.since[at] = Some(0);
                self.nodes[at].is_going = true;
                true
            }
            Step::AskWhyNot(_) => true,
            Step::GiveLeaseBack(id) => {
                assert_eq!(self.lease.as_ref().map(|it| it.broker), Some(*id));
                self.lease = None;
                true
            }
            _ => panic!("{step:?} is no step of a roll"),
        }
    }

    /// Time goes by.
    fn tick(&mut self) {
        for (node, since) in self.nodes.iter_mut().zip(&mut self.since) {
            let Some(looks) = since else { continue };
            *looks += 1;
            if *looks == AWAY[0] {
                let (is_running, is_outdated) = (self.is_sound, false);
                let uid = Some(format!("{}-{}", node.id, self.ended.len()));
                *node = RunningNode {
                    uid,
                    is_running,
                    is_outdated,
                    is_going: false,
                    is_ready: false,
                    ..node.clone()
                };
            }
            if *looks == AWAY[0] + AWAY[1] && self.is_sound && !node.is_fenced {
                node.is_ready = true;
                *since = None;
            }
        }
        let away = self.since.iter().filter(|it| it.is_some()).count();
        assert!(away <= 1, "{away} are away");
    }

    /// Goes on until nothing is left to do; the operator dies before the steps `dies_at`.
    fn roll(&mut self, dies_at: &[usize]) {
        let mut steps = 0;
        for _ in 0..100 {
            let turn = turn(&self.seen());
            if turn == Turn::default() {
                return;
            }
            for step in &turn.steps {
                steps += 1;
                if dies_at.contains(&steps) || !self.apply(step) {
                    break;
                }
            }
            self.tick();
        }
        panic!("it does not end: {:?}", turn(&self.seen()));
    }
}

#[test]
fn who_leads_least_goes_first_and_the_active_controller_last() {
    let mut model = Model::outdated();
    model.roll(&[]);
    assert_eq!(model.ended, [2, 1, 0]);
    assert_eq!(model.lease, None);
    assert!(model.nodes.iter().all(|node| node.is_ready && !node.is_outdated));
}

#[test]
fn an_operator_that_dies_at_any_step_is_followed_by_one_that_goes_on() {
    for first in 1..=12 {
        for second in first..=12 {
            let mut model = Model::outdated();
            model.roll(&[first, second]);
            assert_eq!(model.ended, [2, 1, 0], "it died before {first} and {second}");
            assert_eq!(model.lease, None);
        }
    }
}

#[test]
fn what_does_not_come_back_is_followed_by_nobody_until_it_is_mended() {
    let mut model = Model::outdated();
    model.is_sound = false;
    for _ in 0..30 {
        let turn = turn(&model.seen());
        turn.steps.iter().all(|step| model.apply(step));
        model.tick();
    }
    assert_eq!(model.ended, [2]);
    // Also if nobody renewed the lease.
    model.lease = None;
    assert_eq!(turn(&model.seen()).steps, [Step::AskWhyNot(1)]);
    // Another spec: the one that does not run is first.
    model.is_sound = true;
    model.nodes.iter_mut().for_each(|node| node.is_outdated = true);
    model.roll(&[]);
    assert_eq!(model.ended, [2, 2, 1, 0]);
}

#[test]
fn who_lacks_only_what_nobody_leads_is_back() {
    let mut model = Model::outdated();
    model.nodes.iter_mut().for_each(|node| node.is_outdated = false);
    let (holder, remaining) = (HOLDER.to_owned(), Duration::from_secs(180));
    model.lease = Some(LeaseFacts { broker: 2, holder, remaining });
    let steps = |behind| {
        let mut seen = model.seen();
        let broker = &mut seen.inside.as_mut().expect("they answer").standing.brokers[2];
        (broker.in_sync, broker.behind) = (29, behind);
        turn(&seen).steps
    };
    assert_eq!(steps(Some(0)), [Step::GiveLeaseBack(2)]);
    assert_eq!(steps(Some(1)), []);
    // An older controller does not tell.
    assert_eq!(steps(None), []);
}

/// Its process idles, and it is not ready for as long as somebody wants.
#[test]
fn who_is_kept_stopped_is_stopped_with_the_lease_and_holds_up_no_other() {
    let mut model = Model::outdated();
    model.nodes.iter_mut().for_each(|node| node.is_outdated = node.id == 1);
    model.nodes[1].is_fenced = true;
    for _ in 0..30 {
        let turn = turn(&model.seen());
        turn.steps.iter().all(|step| model.apply(step));
        model.tick();
    }
    assert_eq!(model.ended, [1]);
    assert_eq!(model.lease, None);
    // The quorum says whether another one can be missed meanwhile.
    model.nodes[2].is_outdated = true;
    let node = model.nodes[2].clone();
    assert_eq!(turn(&model.seen()).steps, [Step::TakeLease(2), Step::Restart(node)]);
}

/// As after `kubectl delete pvc --all`: until its pod goes, all is there.
#[test]
fn a_volume_that_goes_with_its_pod_is_given_up_only_if_others_have_all_that_is_on_it() {
    let mut model = Model::outdated();
    model.nodes[2].is_losing_volume = true;
    for is_running in [true, false] {
        model.nodes[2].is_running = is_running;
        let node = model.nodes[2].clone();
        let steps = [Step::CheckCopies(2), Step::TakeLease(2), Step::Restart(node)];
        assert_eq!(turn(&model.seen()).steps, steps);
    }
}

#[test]
fn somebody_elses_lease_is_waited_for() {
    let mut model = Model::outdated();
    let holder = "broker-1".to_owned();
    model.lease = Some(LeaseFacts { broker: 1, holder, remaining: Duration::from_secs(1) });
    let turn = turn(&model.seen());
    assert_eq!(turn.steps, []);
    assert_eq!(turn.progress.as_deref(), Some("broker-1 holds the disruption lease for node 1"));
}

#[test]
fn brokers_that_do_not_answer_are_disturbed_only_where_nothing_runs() {
    let mut seen = Model::outdated().seen();
    seen.inside = Err(AdminError::Unreachable("nobody".to_owned()));
    assert_eq!(turn(&seen).steps, []);
    let running = seen.running.as_mut().expect("they run");
    running.nodes[1].is_running = false;
    let node = running.nodes[1].clone();
    assert_eq!(turn(&seen).steps, [Step::Restart(node)]);
}
