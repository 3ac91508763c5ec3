//! Tests of the replica state machine, including a search of all short event sequences.

use super::*;

const ME: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);

#[derive(Clone, Debug, PartialEq)]
struct Harness {
    replica: Replica,
    assignment: Partition,
    is_writing: bool,
    may_lack_remote: bool,
    rewind: Option<Truncation>,
}

impl Harness {
    fn follower() -> Self {
        let assignment = Partition {
            leader: Some(OTHER),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            replicas: vec![ME, OTHER],
            isr: vec![ME, OTHER],
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            last_known_elr: Vec::new(),
            truncations: Vec::new(),
            disks: crate::metadata::ReplicaDisks::default(),
        };
        let replica = Replica::new(ME);
        let mut harness =
            Self { replica, assignment, is_writing: false, may_lack_remote: false, rewind: None };
        harness.step(Event::Assigned);
        harness
    }

    fn step(&mut self, event: Event) -> Phase {
        let facts = Facts {
            assignment: &self.assignment,
            is_log_counted_on: self.assignment.relies_on(ME),
            end: 10,
            high_watermark: 5,
            is_writing: self.is_writing,
            has_failed: false,
            rewind: self.rewind,
            may_lack_remote: self.may_lack_remote,
        };
        let was_leader = self.replica.phase() == Phase::Leader;
        let effects = self.replica.step(event, &facts);
        if !was_leader && self.replica.phase() == Phase::Leader {
            assert!(effects.begin_epoch && effects.discard_appends && !self.is_writing);
            assert!(!self.may_lack_remote);
        }
        self.replica.phase()
    }

    fn elect(&mut self, leader: Option<BrokerId>) -> Phase {
        self.assignment.leader = leader;
        self.assignment.leader_epoch.0 += 1;
        self.step(Event::Assigned)
    }

    fn plan(&mut self, kind: TruncationKind) -> Truncation {
        let leader_epoch = self.assignment.leader_epoch;
        let plan = Truncation { leader_epoch, to: 7, kind, is_committed: false };
        self.step(Event::PlanTruncation(plan));
        plan
    }

    /// Completes the job that the replica waits for. Returns false if there is none.
    fn finish_job(&mut self) -> bool {
        let event = match *self.replica.state() {
            State::FinishingWrite => {
                self.is_writing = false;
                Event::WriteFinished
            }
            State::ResettingToRemote => {
                self.may_lack_remote = false;
                Event::RemoteChecked
            }
            State::TruncationPlanned(plan) => Event::StartTruncation(plan),
            State::Truncating(_) => Event::Truncated,
            State::Checkpointing(plan) => Event::Checkpointed(plan),
            State::Offline | State::Leader(_) | State::Follower(_) | State::Closed => return false,
        };
        self.step(event);
        true
    }

    fn successors(&self) -> Vec<Self> {
        let mut all = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut next = self.clone();
            change(&mut next);
            all.push(next);
        };
        if self.assignment.leader_epoch.0 < 3 {
            for leader in [None, Some(ME), Some(OTHER)] {
                add(&|harness| _ = harness.elect(leader));
            }
        }
        let simple = [
            Event::MovedToRemote,
            Event::CorruptionFound(3),
            Event::DiscardCorruption,
            Event::Close,
        ];
        for event in simple {
            add(&|harness| _ = harness.step(event));
        }
        add(&|harness| _ = harness.finish_job());
        add(&|harness| harness.is_writing = true);
        add(&|harness| harness.may_lack_remote = true);
        add(&|harness| {
            harness.assignment.isr = vec![OTHER];
            harness.step(Event::Assigned);
        });
        match self.replica.phase() {
            Phase::Follower => {
                add(&|harness| _ = harness.plan(TruncationKind::Suffix));
                add(&|harness| _ = harness.plan(TruncationKind::Full));
            }
            Phase::ResettingToRemote => {
                add(&|harness| _ = harness.plan(TruncationKind::ToRemoteEnd));
            }
            Phase::Truncating => add(&|harness| _ = harness.step(Event::TruncationFailed)),
            _ => {}
        }
        all
    }
}

#[test]
fn every_event_sequence_is_legal_and_ends_in_the_assigned_role() {
    let (mut pending, mut visited) = (vec![Harness::follower()], std::collections::BTreeSet::new());
    let mut phases = Vec::new();
    while let Some(mut harness) = pending.pop() {
        if !visited.insert(format!("{harness:?}")) {
            continue;
        }
        if !phases.contains(&harness.replica.phase()) {
            phases.push(harness.replica.phase());
        }
        pending.extend(harness.successors());
        assert!((0..8).any(|_| !harness.finish_job()), "stuck: {harness:?}");
        let expected = match harness.assignment.leader {
            None => Phase::Offline,
            Some(ME) => Phase::Leader,
            Some(_) => Phase::Follower,
        };
        assert!([expected, Phase::Closed].contains(&harness.replica.phase()), "{harness:?}");
    }
    assert_eq!(phases.len(), 9, "not every state was reached: {phases:?}");
}

#[test]
fn truncation_planned_under_an_earlier_leader_does_not_start() {
    let mut harness = Harness::follower();
    let old = harness.plan(TruncationKind::Suffix);
    assert_eq!(harness.elect(Some(OTHER)), Phase::Follower);
    let new = harness.plan(TruncationKind::Suffix);
    assert_eq!(harness.step(Event::StartTruncation(old)), Phase::TruncationPlanned);
    assert_eq!(harness.step(Event::StartTruncation(new)), Phase::Truncating);
}

#[test]
fn replica_elected_during_a_full_truncation_leads_after_the_checkpoint() {
    let mut harness = Harness::follower();
    let plan = harness.plan(TruncationKind::Full);
    harness.step(Event::StartTruncation(plan));
    assert_eq!(harness.elect(Some(ME)), Phase::Truncating);
    assert_eq!(harness.step(Event::Truncated), Phase::Checkpointing);
    assert_eq!(harness.step(Event::Checkpointed(plan)), Phase::Leader);
}

#[test]
fn elected_replica_checks_remote_storage_if_a_truncation_has_shortened_its_log() {
    let mut harness = Harness::follower();
    let plan = harness.plan(TruncationKind::Suffix);
    harness.step(Event::StartTruncation(plan));
    harness.elect(Some(ME));
    harness.may_lack_remote = true;
    assert_eq!(harness.step(Event::Truncated), Phase::ResettingToRemote);
}

#[test]
fn pending_remote_check_is_kept_while_leaderless_and_dropped_when_another_broker_leads() {
    let mut harness = Harness::follower();
    harness.may_lack_remote = true;
    assert_eq!(harness.elect(Some(ME)), Phase::ResettingToRemote);
    harness.may_lack_remote = false;
    harness.elect(None);
    assert_eq!(harness.elect(Some(ME)), Phase::ResettingToRemote);
    assert_eq!(harness.elect(Some(OTHER)), Phase::Follower);
}

#[test]
fn only_a_continuing_leader_keeps_its_running_write() {
    let mut harness = Harness::follower();
    harness.elect(Some(ME));
    harness.is_writing = true;
    assert_eq!(harness.elect(Some(ME)), Phase::Leader);
    assert_eq!(harness.elect(Some(OTHER)), Phase::FinishingWrite);
    assert_eq!(harness.elect(Some(ME)), Phase::FinishingWrite);
}

#[test]
fn corrupt_records_stay_while_the_controller_relies_on_the_replica() {
    let mut harness = Harness::follower();
    harness.step(Event::CorruptionFound(3));
    assert!(harness.replica.fetching().is_none());
    assert_eq!(harness.step(Event::DiscardCorruption), Phase::Follower);
    harness.assignment.isr = vec![OTHER];
    assert_eq!(harness.step(Event::DiscardCorruption), Phase::TruncationPlanned);
    let mut rejoined = harness.clone();
    rejoined.assignment.isr.push(ME);
    rejoined.finish_job();
    assert_eq!(rejoined.replica.corrupt_from(), Some(3));
    assert_eq!(rejoined.replica.phase(), Phase::Follower);
    while harness.finish_job() {}
    assert!(harness.replica.fetching().is_some());
}

#[test]
#[should_panic = "cannot plan"]
fn leader_cannot_plan_a_truncation() {
    let mut harness = Harness::follower();
    harness.elect(Some(ME));
    harness.plan(TruncationKind::Suffix);
}

#[test]
fn a_rewind_comes_before_leading_and_fetching() {
    for (leader, role) in [(ME, Phase::Leader), (OTHER, Phase::Follower)] {
        let mut harness = Harness::follower();
        harness.elect(Some(leader));
        let leader_epoch = LeaderEpoch(harness.assignment.leader_epoch.0 + 1);
        let kind = TruncationKind::Rewind { is_full: false };
        let plan = Truncation { leader_epoch, to: 3, kind, is_committed: false };
        harness.rewind = Some(plan);
        harness.is_writing = true;
        assert_eq!(harness.elect(Some(leader)), Phase::FinishingWrite);
        harness.finish_job();
        assert_eq!(harness.step(Event::StartTruncation(plan)), Phase::Truncating);
        harness.rewind = None;
        assert_eq!(harness.step(Event::Truncated), role);
    }
}
