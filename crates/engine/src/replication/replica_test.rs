//! Tests of the replica state machine, including a search of all short event sequences.

use super::*;

const ME: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);

#[derive(Clone, Debug, PartialEq)]
struct Host {
    replica: Replica,
    assignment: Partition,
    is_writing: bool,
    may_lack_remote: bool,
}

impl Host {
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
        };
        let replica = Replica::new(ME);
        let mut host = Self { replica, assignment, is_writing: false, may_lack_remote: false };
        host.step(Event::Assigned);
        host
    }

    fn step(&mut self, event: Event) -> Phase {
        let facts = Facts {
            assignment: &self.assignment,
            end: 10,
            high_watermark: 5,
            is_writing: self.is_writing,
            has_failed: false,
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
                add(&|host| _ = host.elect(leader));
            }
        }
        let simple = [
            Event::MovedToRemote,
            Event::CorruptionFound(3),
            Event::DiscardCorruption,
            Event::Close,
        ];
        for event in simple {
            add(&|host| _ = host.step(event));
        }
        add(&|host| _ = host.finish_job());
        add(&|host| host.is_writing = true);
        add(&|host| host.may_lack_remote = true);
        add(&|host| {
            host.assignment.isr = vec![OTHER];
            host.step(Event::Assigned);
        });
        match self.replica.phase() {
            Phase::Follower => {
                add(&|host| _ = host.plan(TruncationKind::Suffix));
                add(&|host| _ = host.plan(TruncationKind::Full));
            }
            Phase::ResettingToRemote => add(&|host| _ = host.plan(TruncationKind::ToRemoteEnd)),
            Phase::Truncating => add(&|host| _ = host.step(Event::TruncationFailed)),
            _ => {}
        }
        all
    }
}

#[test]
fn every_event_sequence_is_legal_and_ends_in_the_assigned_role() {
    let (mut pending, mut visited) = (vec![Host::follower()], std::collections::BTreeSet::new());
    let mut phases = Vec::new();
    while let Some(mut host) = pending.pop() {
        if !visited.insert(format!("{host:?}")) {
            continue;
        }
        if !phases.contains(&host.replica.phase()) {
            phases.push(host.replica.phase());
        }
        pending.extend(host.successors());
        assert!((0..8).any(|_| !host.finish_job()), "stuck: {host:?}");
        let expected = match host.assignment.leader {
            None => Phase::Offline,
            Some(ME) => Phase::Leader,
            Some(_) => Phase::Follower,
        };
        assert!([expected, Phase::Closed].contains(&host.replica.phase()), "{host:?}");
    }
    assert_eq!(phases.len(), 9, "not every state was reached: {phases:?}");
}

#[test]
fn truncation_planned_under_an_earlier_leader_does_not_start() {
    let mut host = Host::follower();
    let old = host.plan(TruncationKind::Suffix);
    assert_eq!(host.elect(Some(OTHER)), Phase::Follower);
    let new = host.plan(TruncationKind::Suffix);
    assert_eq!(host.step(Event::StartTruncation(old)), Phase::TruncationPlanned);
    assert_eq!(host.step(Event::StartTruncation(new)), Phase::Truncating);
}

#[test]
fn replica_elected_during_a_full_truncation_leads_after_the_checkpoint() {
    let mut host = Host::follower();
    let plan = host.plan(TruncationKind::Full);
    host.step(Event::StartTruncation(plan));
    assert_eq!(host.elect(Some(ME)), Phase::Truncating);
    assert_eq!(host.step(Event::Truncated), Phase::Checkpointing);
    assert_eq!(host.step(Event::Checkpointed(plan)), Phase::Leader);
}

#[test]
fn elected_replica_checks_remote_storage_if_a_truncation_has_shortened_its_log() {
    let mut host = Host::follower();
    let plan = host.plan(TruncationKind::Suffix);
    host.step(Event::StartTruncation(plan));
    host.elect(Some(ME));
    host.may_lack_remote = true;
    assert_eq!(host.step(Event::Truncated), Phase::ResettingToRemote);
}

#[test]
fn remote_check_outlasts_a_period_without_a_leader_but_not_another_leader() {
    let mut host = Host::follower();
    host.may_lack_remote = true;
    assert_eq!(host.elect(Some(ME)), Phase::ResettingToRemote);
    host.may_lack_remote = false;
    host.elect(None);
    assert_eq!(host.elect(Some(ME)), Phase::ResettingToRemote);
    assert_eq!(host.elect(Some(OTHER)), Phase::Follower);
}

#[test]
fn only_a_continuing_leader_keeps_its_running_write() {
    let mut host = Host::follower();
    host.elect(Some(ME));
    host.is_writing = true;
    assert_eq!(host.elect(Some(ME)), Phase::Leader);
    assert_eq!(host.elect(Some(OTHER)), Phase::FinishingWrite);
    assert_eq!(host.elect(Some(ME)), Phase::FinishingWrite);
}

#[test]
fn corrupt_records_stay_while_the_controller_relies_on_the_replica() {
    let mut host = Host::follower();
    host.step(Event::CorruptionFound(3));
    assert!(host.replica.fetching().is_none());
    assert_eq!(host.step(Event::DiscardCorruption), Phase::Follower);
    host.assignment.isr = vec![OTHER];
    assert_eq!(host.step(Event::DiscardCorruption), Phase::TruncationPlanned);
    let mut rejoined = host.clone();
    rejoined.assignment.isr.push(ME);
    rejoined.finish_job();
    assert_eq!(rejoined.replica.corrupt_from(), Some(3));
    assert_eq!(rejoined.replica.phase(), Phase::Follower);
    while host.finish_job() {}
    assert!(host.replica.fetching().is_some());
}

#[test]
#[should_panic = "cannot plan"]
fn leader_cannot_plan_a_truncation() {
    let mut host = Host::follower();
    host.elect(Some(ME));
    host.plan(TruncationKind::Suffix);
}
