//! The `stateright` model of the protocol: its initial state, enabled actions and properties.

use std::sync::Arc;

use config::{Properties, Settings};
use engine::commit_rule::CommitRule;
use engine::metadata::Partition;
use engine::{BrokerId, LeaderEpoch};
use stateright::{Model, Property};

use crate::broker::{MIN_ISR, MetadataView, Node};
use crate::metadata::Metadata;
use crate::mutant::Mutant;
use crate::properties;
use crate::scenario::{Budget, Durability, Scenario};
use crate::state::{Action, BROKERS_MAX, History, State};

/// The protocol in one scenario, optionally with a mutant.
#[derive(Debug)]
pub struct Replication {
    pub(crate) scenario: Scenario,
    pub(crate) mutant: Option<Mutant>,
    pub(crate) settings: Settings,
    pub(crate) rule: CommitRule,
}

impl Replication {
    /// Creates the model for `scenario`, optionally with a mutant.
    pub fn new(scenario: Scenario, mutant: Option<Mutant>) -> Self {
        let rule = match scenario.durability {
            Durability::Replicated => CommitRule::Written,
            Durability::Fsync => CommitRule::SyncedByAllButOne,
        };
        let properties =
            Properties::from([("min.insync.replicas".to_owned(), MIN_ISR.to_string())]);
        let settings = Settings::resolve(properties).expect("the setting is valid");
        Self { scenario, mutant, settings, rule }
    }

    /// Adds the actions that the protocol eventually takes by itself.
    fn protocol_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Scenario { durability, .. } = self.scenario;
        for (idx, node) in state.nodes.iter().enumerate() {
            let Some(process) = &node.process else {
                if !node.is_gone {
                    actions.push(Action::Start(idx));
                }
                if !state.is_fenced(idx) {
                    actions.push(Action::Fence(idx));
                }
                continue;
            };
            let is_caught_up = state.is_caught_up(idx);
            if !is_caught_up {
                actions.push(Action::ApplyMetadata(idx));
            }
            if process.is_stopping || (is_caught_up && state.is_fenced(idx)) {
                actions.push(Action::Heartbeat(idx));
            }
            if node.fetch(self.mutant).is_some() {
                actions.push(Action::Fetch(idx));
            }
            if node.has_job() {
                actions.push(Action::AdvanceJob(idx));
            }
            let has_proposal =
                state.proposals.iter().any(|it| it.is_awaited && it.leader == node.id);
            if node.leader_state().is_some() && !has_proposal {
                actions.push(Action::ProposeIsr(idx));
            }
            let flushes_in_background =
                durability == Durability::Replicated && !self.scenario.may_lose_unflushed();
            let may_flush = !flushes_in_background || !node.is_in_sync();
            if may_flush && node.disk.flushed < node.disk.log.len() {
                actions.push(Action::Flush(idx));
            }
        }
        if !state.metadata.pending_isr_removals(&state.nodes, &self.settings).is_empty() {
            actions.push(Action::RemoveFromIsr);
        }
        if state.metadata.partition.leader.is_none() {
            actions.push(Action::Recover);
        }
        if state.nodes.iter().any(|node| state.metadata.is_degraded(node.id)) {
            actions.push(Action::EndDemotion);
        }
        actions.extend((0..state.proposals.len()).map(Action::HandleProposal));
        actions.extend((0..state.delayed_fetches.len()).map(Action::DeliverFetch));
    }

    /// Adds the client, administrator and fault actions that the remaining budget allows.
    fn external_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let budget = state.budget;
        for (idx, node) in state.nodes.iter().enumerate() {
            self.storage_faults(state, idx, actions);
            let Some(process) = &node.process else { continue };
            if budget.records > 0 && node.leader_state().is_some() {
                actions.push(Action::Produce(idx));
            }
            if budget.delayed_fetches > 0 && node.fetch(self.mutant).is_some() {
                actions.push(Action::DelayFetch(idx));
            }
            if budget.slow_jobs > 0 && node.fetch(self.mutant).is_some() {
                actions.push(Action::FetchSlowly(idx));
            }
            if budget.kills > 0 {
                actions.push(Action::Kill(idx));
            }
            if budget.fencings > 0 && !state.is_fenced(idx) {
                actions.push(Action::Fence(idx));
            }
            if budget.demotions > 0 && !state.is_fenced(idx) {
                actions.push(Action::Demote(idx));
            }
            if budget.stops > 0 && !process.is_stopping {
                actions.push(Action::Stop(idx));
            }
        }
        if budget.proposal_timeouts > 0 {
            let awaited =
                (0..state.proposals.len()).filter(|proposal| state.proposals[*proposal].is_awaited);
            let give_up = |proposal| {
                [true, false].map(|is_lost| Action::TimeOutProposal { proposal, is_lost })
            };
            actions.extend(awaited.flat_map(give_up));
        }
        if budget.controller_losses > 0 {
            actions.push(Action::LoseController);
        }
        if budget.elections > 0 {
            actions.push(Action::ElectPreferred);
        }
        if budget.reassignments > 0 {
            let may_reassign = |idx: &usize| {
                state.metadata.toggled_replicas(state.nodes[*idx].id).len() >= MIN_ISR
            };
            actions.extend((0..state.nodes.len()).filter(may_reassign).map(Action::Reassign));
        }
        if budget.hours > 0 {
            actions.push(Action::AdvanceTime);
        }
        if budget.outages > 0 {
            let outcomes = outage_outcomes(state).into_iter();
            actions.extend(outcomes.map(|surviving| Action::LosePowerEverywhere { surviving }));
        }
    }

    /// Adds machine and disk failures, with no more at once than the protocol tolerates
    /// (`docs/internals/restarts.md`).
    fn storage_faults(&self, state: &State, idx: usize, actions: &mut Vec<Action>) {
        let Budget { power_losses, lost_disks, lost_machines, .. } = state.budget;
        let node = &state.nodes[idx];
        if node.is_gone {
            return;
        }
        let all_are_intact = state.nodes.iter().all(|node| !node.may_have_lost_records);
        let is_fsync = self.scenario.durability == Durability::Fsync;
        let may_overlap = is_fsync || self.mutant == Some(Mutant::OverlappingPowerLosses);
        if power_losses > 0 && (all_are_intact || may_overlap) {
            actions.extend(
                node.disk
                    .surviving_lengths()
                    .map(|surviving| Action::LosePower { node: idx, surviving }),
            );
        }
        let partition = &state.metadata.partition;
        let mut eligible = partition.isr.iter().chain(&partition.elr);
        let has_other_copy = is_fsync || (all_are_intact && eligible.any(|id| *id != node.id));
        if lost_disks > 0 && has_other_copy {
            actions.push(Action::LoseDisk(idx));
        }
        if lost_machines > 0 && has_other_copy {
            actions.push(Action::LoseMachine(idx));
        }
    }

    /// Whether no protocol action changes the state.
    pub(crate) fn is_quiescent(&self, state: &State) -> bool {
        let mut actions = Vec::new();
        self.protocol_actions(state, &mut actions);
        actions.into_iter().all(|action| self.next_state(state, action).is_none())
    }
}

/// Returns every combination of log lengths that a power loss of all machines can leave.
fn outage_outcomes(state: &State) -> Vec<[u8; BROKERS_MAX]> {
    let mut outcomes = vec![[0; BROKERS_MAX]];
    for (idx, node) in state.nodes.iter().enumerate() {
        for mut outcome in std::mem::take(&mut outcomes) {
            for length in node.disk.surviving_lengths() {
                outcome[idx] = u8::try_from(length).expect("logs are short");
                outcomes.push(outcome);
            }
        }
    }
    outcomes
}

impl Model for Replication {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let ids: Vec<BrokerId> = (1..).map(BrokerId).take(self.scenario.replicas).collect();
        let partition = Partition {
            leader: Some(ids[0]),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            replicas: ids.clone(),
            isr: ids[..self.scenario.in_sync].to_vec(),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            last_known_elr: Vec::new(),
            truncations: Vec::new(),
            disks: engine::metadata::ReplicaDisks {
                skips_syncs: self.scenario.durability == Durability::Replicated,
                ..Default::default()
            },
        };
        let nodes = ids.into_iter().map(|id| {
            let partition = Arc::new(partition.clone());
            let view = MetadataView { partition, epoch: i64::from(id.0), is_fenced: false };
            Arc::new(Node::new(id, view))
        });
        let nodes: Vec<_> = nodes.collect();
        let metadata = Metadata::new(&nodes, &partition);
        let (proposals, delayed_fetches, history) = (Vec::new(), Vec::new(), History::default());
        let mut state = State {
            metadata,
            nodes,
            proposals,
            delayed_fetches,
            budget: self.scenario.budget,
            hour: 0,
            controller_lost_with: None,
            history,
        };
        for action in self.scenario.prefix {
            state =
                self.next_state(&state, *action).unwrap_or_else(|| panic!("{action:?} is void"));
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.protocol_actions(state, actions);
        self.external_actions(state, actions);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        if action.needs_controller() && !last.has_controller() {
            return None;
        }
        let mut state = last.clone();
        self.apply_action(&mut state, action);
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all()
    }
}
