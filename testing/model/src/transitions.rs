//! The effect of each action. The rules come from the engine; this module decides which component
//! calls them, and when.

use std::sync::Arc;

use engine::Offset;
use engine::metadata::{
    AlterPartition, Controller, Degradation, DegradedBroker, Heartbeat, Reassignment,
};
use wire::private::health::DegradedReason;

use crate::broker::{Entry, MIN_ISR, Node, index};
use crate::metadata::{TOPIC, TOPIC_NAME};
use crate::model::Replication;
use crate::mutant::Mutant;
use crate::scenario::Durability;
use crate::state::{Action, InFlightProposal, State, node_index};

impl Replication {
    pub(crate) fn apply_action(&self, state: &mut State, action: Action) {
        match action {
            Action::Produce(idx) => {
                let value = self.scenario.budget.records - state.budget.records;
                let is_accepted = state.node_mut(idx).produce(value, self.mutant);
                state.budget.records -= u8::from(is_accepted);
            }
            Action::Fetch(idx) => {
                self.fetch_and_append(state, idx);
                while state.nodes[idx].has_job() {
                    state.node_mut(idx).advance_job(self.mutant);
                }
            }
            Action::FetchSlowly(idx) => {
                self.fetch_and_append(state, idx);
                state.budget.slow_jobs -= u8::from(state.nodes[idx].has_job());
            }
            Action::AdvanceJob(idx) => state.node_mut(idx).advance_job(self.mutant),
            Action::DelayFetch(idx) => {
                state.budget.delayed_fetches -= 1;
                state.delayed_fetches.extend(state.nodes[idx].fetch(self.mutant));
            }
            Action::DeliverFetch(fetch_idx) => {
                let (fetch, now) = (state.delayed_fetches.remove(fetch_idx), state.now());
                state.node_mut(node_index(fetch.to)).handle_fetch(fetch, now, self.mutant);
            }
            Action::Flush(idx) => state.node_mut(idx).disk.flush(),
            Action::ApplyMetadata(idx) => {
                let metadata = state.metadata.view_for(state.nodes[idx].id);
                state.node_mut(idx).apply_metadata(metadata, self.mutant);
            }
            Action::ProposeIsr(idx) => self.propose(state, idx),
            Action::HandleProposal(proposal_idx) => self.handle_proposal(state, proposal_idx),
            Action::TimeOutProposal { proposal: proposal_idx, is_lost } => {
                state.budget.proposal_timeouts -= 1;
                self.notify_leader(state, proposal_idx, None);
                if is_lost {
                    state.proposals.remove(proposal_idx);
                }
            }
            Action::Start(idx) => self.start(state, idx),
            Action::Heartbeat(idx) => self.send_heartbeat(state, idx),
            Action::Fence(idx) => self.fence(state, idx),
            Action::Demote(idx) => self.demote(state, idx),
            Action::EndDemotion => self.set_degraded(state, &[]),
            Action::LoseController => {
                state.budget.controller_losses -= 1;
                state.controller_lost_with = Some(state.budget.records);
            }
            Action::Stop(idx) => {
                state.budget.stops -= 1;
                state.node_mut(idx).process.as_mut().expect("the broker is running").is_stopping =
                    true;
            }
            Action::Kill(idx) => {
                state.budget.kills -= 1;
                state.node_mut(idx).kill(self.mutant);
            }
            Action::LosePower { node: idx, surviving } => {
                state.budget.power_losses -= 1;
                self.lose_power(state, idx, surviving);
            }
            Action::LosePowerEverywhere { surviving } => {
                state.budget.outages -= 1;
                for (idx, surviving) in (0..state.nodes.len()).zip(surviving) {
                    self.lose_power(state, idx, surviving.into());
                }
            }
            Action::LoseMachine(idx) => {
                state.budget.lost_machines -= 1;
                state.node_mut(idx).lose_machine();
            }
            Action::LoseDisk(idx) => {
                state.budget.lost_disks -= 1;
                state.node_mut(idx).lose_disk(self.mutant);
            }
            Action::ElectPreferred => {
                state.budget.elections -= 1;
                let elect = |c: Controller<'_>| c.replication().elect_preferred_leaders(None);
                state.metadata.decide(&self.settings, self.mutant, elect);
            }
            Action::Recover => state.metadata.recover(&state.nodes, &self.settings, self.mutant),
            Action::Reassign(idx) => self.reassign(state, idx),
            Action::RemoveFromIsr => {
                let isr_removals =
                    state.metadata.pending_isr_removals(&state.nodes, &self.settings);
                let remove = |c: Controller<'_>| c.replication().remove_from_isr(&isr_removals);
                state.metadata.decide(&self.settings, self.mutant, remove);
            }
            Action::AdvanceTime => {
                state.budget.hours -= 1;
                state.hour += 1;
            }
        }
        if self.mutant == Some(Mutant::ElectsUncleanly) {
            state.metadata.elect_any_live_replica();
        }
        self.acknowledge(state);
        self.record_flushed(state);
        self.apply_metadata_eagerly(state);
        self.normalize(state);
    }

    fn lose_power(&self, state: &mut State, idx: usize, surviving: usize) {
        let lost = &state.nodes[idx].disk.log[surviving..];
        state.history.lost_unflushed |= !lost.is_empty();
        state.history.lost_acked_copy |= self.scenario.budget.lost_machines > 0
            && state.history.acked.iter().any(|(_, entry)| lost.contains(entry));
        state.node_mut(idx).lose_power(surviving, self.mutant);
    }

    /// Lets a broker's session expire.
    fn fence(&self, state: &mut State, idx: usize) {
        let id = state.nodes[idx].id;
        let is_alive = state.nodes[idx].process.is_some();
        state.budget.fencings -= u8::from(is_alive);
        let epoch = state.metadata.broker(id).epoch;
        let fence = |c: Controller<'_>| c.brokers().fence_broker(id, epoch, true);
        let reply = state.metadata.decide(&self.settings, self.mutant, fence);
        reply.expect("the broker is registered");
    }

    fn demote(&self, state: &mut State, idx: usize) {
        state.budget.demotions -= 1;
        let id = state.nodes[idx].id;
        // This reason allows the most changes.
        let degradation = Degradation { reason: DegradedReason::Unreachable, relapses: 0 };
        let epoch = state.metadata.broker(id).epoch;
        self.set_degraded(state, &[DegradedBroker { id, epoch, degradation }]);
    }

    fn set_degraded(&self, state: &mut State, degraded: &[DegradedBroker]) {
        let set = |c: Controller<'_>| c.brokers().set_degraded(degraded);
        state.metadata.decide(&self.settings, self.mutant, set);
    }

    /// Starts a reassignment that adds or removes a broker.
    fn reassign(&self, state: &mut State, idx: usize) {
        state.budget.reassignments -= 1;
        let target = state.metadata.toggled_replicas(state.nodes[idx].id);
        let replicas = target.iter().map(|id| id.0).collect();
        let (topic, index) = (TOPIC_NAME.to_owned(), 0);
        let reassignment = Reassignment { topic, index, replicas: Some(replicas) };
        let alter =
            |c: Controller<'_>| c.replication().alter_reassignments(vec![reassignment], true);
        state.metadata.decide(&self.settings, self.mutant, alter);
    }

    /// Runs a Fetch request and its response without delay (`broker/transfer/src/replication/fetcher.rs`,
    /// `api/data/fetch.rs`).
    fn fetch_and_append(&self, state: &mut State, follower: usize) {
        let now = state.now();
        let request = state.nodes[follower].fetch(self.mutant);
        let Some(fetch) = request else { return };
        let leader = fetch.to;
        let response = state.node_mut(node_index(leader)).handle_fetch(fetch, now, self.mutant);
        let Some(mut response) = response else { return };
        // The response includes any high watermark advance that this request caused.
        self.acknowledge(state);
        response.high_watermark = state.node(leader).disk.high_watermark;
        if let Some(plan) =
            state.node_mut(follower).handle_fetch_response(response, now, self.mutant)
        {
            state.history.was_truncated = true;
            state.history.was_committed_truncated |= plan.is_committed;
        }
    }

    /// Proposes an ISR change, as `broker/transfer/src/replication/isr.rs` does.
    fn propose(&self, state: &mut State, idx: usize) {
        let now = state.now();
        let node = state.node_mut(idx);
        let Some(proposal) = node.propose(self.rule, now) else { return };
        let is_in_sync =
            |id| node.metadata.as_ref().is_some_and(|it| it.partition.isr.contains(id));
        let grows = proposal.isr.iter().any(|(id, _)| !is_in_sync(id));
        if grows && self.mutant == Some(Mutant::NeverExpandsIsr) {
            return;
        }
        let broker_epoch = node.process.as_ref().expect("the broker is running").epoch;
        let leader = node.id;
        let request = AlterPartition {
            topic_id: TOPIC,
            index: 0,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            isr: proposal.isr,
            skips_syncs: proposal.skips_syncs,
        };
        state.proposals.push(InFlightProposal { leader, broker_epoch, request, is_awaited: true });
    }

    /// Runs the controller's compare-and-set, and notifies the leader if it is still waiting.
    fn handle_proposal(&self, state: &mut State, proposal_idx: usize) {
        let InFlightProposal { leader, mut broker_epoch, mut request, .. } =
            state.proposals[proposal_idx].clone();
        if self.mutant == Some(Mutant::IgnoresBrokerEpochs) {
            broker_epoch = state.metadata.broker(leader).epoch;
            let current_epoch = |id| state.metadata.broker(id).epoch;
            request.isr.iter_mut().for_each(|(id, epoch)| *epoch = current_epoch(*id));
        }
        if self.mutant == Some(Mutant::IgnoresPartitionEpochs) {
            request.partition_epoch = state.metadata.partition.partition_epoch;
        }
        let alter = |c: Controller<'_>| {
            c.replication().alter_partitions(leader, broker_epoch, vec![request])
        };
        let reply = state.metadata.decide(&self.settings, self.mutant, alter);
        let is_accepted = reply.is_ok_and(|reply| match &reply[0].1 {
            Ok(_) => true,
            Err(error) => {
                error.was_applied() && self.mutant != Some(Mutant::TreatsLeaderChangeAsRejection)
            }
        });
        self.notify_leader(state, proposal_idx, Some(is_accepted));
        state.proposals.remove(proposal_idx);
    }

    fn notify_leader(&self, state: &mut State, proposal_idx: usize, response: Option<bool>) {
        let now = state.now();
        let InFlightProposal { leader, is_awaited, .. } = &mut state.proposals[proposal_idx];
        let leader = *leader;
        if std::mem::take(is_awaited) {
            state.node_mut(node_index(leader)).on_proposal_result(
                response,
                self.rule,
                now,
                self.mutant,
            );
        }
    }

    fn start(&self, state: &mut State, idx: usize) {
        let node = &state.nodes[idx];
        let epoch = state.metadata.register(node, &self.settings, self.mutant);
        if node.disk.is_shortened {
            state.metadata.report_shortened(node.id, &self.settings);
        }
        let needs_flush = self.scenario.durability == Durability::Replicated
            && !self.scenario.may_lose_unflushed();
        if node.may_have_lost_records && needs_flush {
            // The model allows another power loss only after all logs are flushed.
            (0..state.nodes.len()).for_each(|idx| state.node_mut(idx).disk.flush());
        }
        let node = state.node_mut(idx);
        node.may_have_lost_records = false;
        node.disk.is_shortened = false;
        node.start(epoch);
        if let Some(old) = node.metadata.take() {
            node.apply_metadata(old, self.mutant);
        }
    }

    /// Sends a heartbeat, as `broker/cluster/src/controller_client/broker_lifecycle.rs` and `requests.rs`
    /// do.
    fn send_heartbeat(&self, state: &mut State, idx: usize) {
        let is_caught_up = state.is_caught_up(idx);
        let node = &state.nodes[idx];
        let Some(process) = &node.process else { return };
        let (id, epoch, want_shut_down) = (node.id, process.epoch, process.is_stopping);
        let heartbeat = Heartbeat { id, epoch, want_fence: false, want_shut_down, is_caught_up };
        let before = state.metadata.partition.clone();
        let on_heartbeat = |c: Controller<'_>| c.brokers().heartbeat(heartbeat);
        let reply = state.metadata.decide(&self.settings, self.mutant, on_heartbeat);
        if reply.expect("the broker epoch is current").should_shut_down {
            state.node_mut(idx).close(self.mutant);
        }
        let leader = state.metadata.partition.leader;
        state.history.was_elr_elected |=
            leader != before.leader && leader.is_some_and(|id| before.elr.contains(&id));
    }

    /// Lets each leader advance its high watermark, expose it and acknowledge the records below it.
    fn acknowledge(&self, state: &mut State) {
        if self.mutant == Some(Mutant::AcksOnlyWithController) && !state.has_controller() {
            return;
        }
        for idx in 0..state.nodes.len() {
            if state.nodes[idx].leader_state().is_none() {
                continue;
            }
            let acked_offsets = state.node_mut(idx).advance_high_watermark(self.rule, self.mutant);
            let node = &state.nodes[idx];
            if self.exposes_watermark(node) {
                state.history.exposed_watermark =
                    state.history.exposed_watermark.max(node.disk.high_watermark);
            }
            let broker_epoch = node.process.as_ref().expect("the node is a leader").epoch;
            let acker = (node.leader_epoch().expect("the node is a leader"), node.id, broker_epoch);
            for offset in acked_offsets {
                let entry =
                    *node.disk.get(offset).expect("an acknowledged record is in the leader's log");
                let copies = state.nodes.iter().filter(|it| it.disk.get(offset) == Some(&entry));
                state.history.was_under_replicated |= copies.count() < MIN_ISR;
                state.history.acked.push((offset, entry));
                state.history.acked.sort();
                if !state.history.ackers.contains(&acker) {
                    state.history.ackers.push(acker);
                    state.history.ackers.sort();
                }
            }
        }
    }

    /// Records the acknowledged records that are flushed on every ISR and ELR member.
    fn record_flushed(&self, state: &mut State) {
        if !self.scenario.may_lose_unflushed() {
            return;
        }
        let partition = &state.metadata.partition;
        if partition.isr.is_empty() && partition.elr.is_empty() {
            // The partition waits for a recovery, and no log is known to be complete.
            return;
        }
        let electable_disks =
            || partition.isr.iter().chain(&partition.elr).map(|id| &state.node(*id).disk);
        let is_flushed = |(offset, entry): &(Offset, Entry)| {
            let mut disks = electable_disks();
            disks.all(|disk| disk.get(*offset) == Some(entry) && index(*offset) < disk.flushed)
        };
        let recorded = &state.history.flushed;
        let newly_flushed =
            state.history.acked.iter().filter(|it| is_flushed(it) && !recorded.contains(it));
        let newly_flushed: Vec<_> = newly_flushed.copied().collect();
        state.history.flushed.extend(newly_flushed);
        state.history.flushed.sort();
    }

    /// Whether a leader exposes its high watermark to consumers (KIP-207).
    pub(crate) fn exposes_watermark(&self, leader: &Node) -> bool {
        leader.knows_high_watermark() || self.mutant == Some(Mutant::ExposesWatermarkEarly)
    }

    /// Applies metadata immediately where a delay cannot change the outcome: if the follower keeps
    /// its leader and epoch, or if no broker still leads in the follower's epoch. In that case the
    /// follower could do nothing with its old metadata.
    fn apply_metadata_eagerly(&self, state: &mut State) {
        for idx in 0..state.nodes.len() {
            let node = &state.nodes[idx];
            let next = &state.metadata.partition;
            let Some(process) = &node.process else { continue };
            if node.leader_state().is_some()
                || next.leader == Some(node.id)
                || state.is_caught_up(idx)
            {
                continue;
            }
            let is_order_irrelevant = process.partition.as_ref().is_none_or(|partition| {
                let leads = |node: &Arc<Node>| node.leader_epoch() == Some(partition.leader_epoch);
                partition.leader_epoch == next.leader_epoch || !state.nodes.iter().any(leads)
            });
            if is_order_irrelevant {
                let metadata = state.metadata.view_for(node.id);
                state.node_mut(idx).apply_metadata(metadata, self.mutant);
            }
        }
    }

    /// Drops details that cannot affect the outcome, so that equivalent states compare equal.
    fn normalize(&self, state: &mut State) {
        let State { metadata, nodes, proposals, delayed_fetches, budget, .. } = state;
        let keeps_stale = matches!(
            self.mutant,
            Some(Mutant::IgnoresPartitionEpochs | Mutant::IgnoresBrokerEpochs)
        );
        proposals.retain_mut(|it| {
            let process = nodes[node_index(it.leader)].process.as_ref();
            it.is_awaited &= process.is_some_and(|process| process.epoch == it.broker_epoch);
            // Epochs only increase, so this proposal is rejected whenever it arrives.
            let is_stale = it.request.partition_epoch < metadata.partition.partition_epoch
                || it.broker_epoch < metadata.broker(it.leader).epoch;
            it.is_awaited || keeps_stale || !is_stale
        });
        delayed_fetches.retain(|fetch| {
            let leads = |node: &Arc<Node>| node.leader_epoch() == Some(fetch.leader_epoch);
            fetch.leader_epoch == metadata.partition.leader_epoch || nodes.iter().any(leads)
        });
        let cannot_lose_power = budget.power_losses + budget.outages == 0;
        if cannot_lose_power && nodes.iter().any(|node| node.disk.flushed < node.disk.log.len()) {
            (0..state.nodes.len()).for_each(|idx| state.node_mut(idx).disk.flush());
        }
    }
}
