//! The model: a reliable controller, four brokers, one partition, and messages that may be delayed
//! or lost.

use std::time::Duration;

use config::{Properties, Settings};
use engine::metadata::{
    AlterPartition, Controller, Decision, Heartbeat, Image, LogReports, NewTopic, Predecessor,
    Reassignment, Record, Registration,
};
use engine::{BrokerId, Now, Offset};

use super::node::{Disk, Fetch, FetchResponse, MIN_ISR, Node, Process, Role};

/// A deliberately broken rule, used to verify that the properties detect it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fault {
    #[default]
    None,
    /// A broker whose machine crashed claims that its log is complete.
    IgnoresBootId,
    /// A restarted broker takes its role from metadata that refers to its previous process.
    TrustsStaleMetadata,
    /// A lost response to an ISR proposal is treated as a rejection.
    TreatsTimeoutAsRejection,
    /// A proposal that was applied and changed the leader is treated as rejected.
    TreatsLeaderChangeAsRejection,
    /// A follower fetches with the latest epoch that it knows, which may have no records.
    FetchesWithEmptyEpoch,
    /// A machine crashes before the previously crashed one has recovered.
    OverlappingCrashes,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// Produces to a node, which may wrongly believe that it is the leader.
    Produce(usize),
    /// Produces to the leader in the controller's metadata.
    ProduceAtLeader,
    /// A Fetch and its response, without delay.
    Replicate(usize),
    /// A round of metadata updates, produces and fetches without failures.
    HealthyRound,
    SendFetch(usize),
    HandleFetch(usize, usize),
    HandleFetchResponse(usize),
    LoseFetch(usize),
    ApplyMetadata(usize, usize),
    Propose(usize),
    HandleProposal(usize, bool),
    TimeOutProposal(usize),
    Start(usize),
    Register(usize),
    Heartbeat(usize),
    ControlledShutdown(usize),
    Fence(usize),
    Kill(usize),
    CrashMachine(usize),
    LoseDisk(usize),
    Flush(usize),
    ElectPreferred,
    Reassign(usize, usize, usize),
    /// Reassigns the partition away from its leader, whose next proposal completes the removal.
    /// Before the leader sees the new metadata, it appends another record, which the previous ISR
    /// replicates.
    RemoveLeader,
    /// Reassigns replicas while an ISR proposal is in flight. The leader sees the reassignment
    /// before the response.
    ReassignDuringProposal(usize),
    /// Crashes and restarts a machine while an ISR proposal is in flight.
    CrashDuringProposal(usize),
    AdvanceTime,
}

/// An ISR proposal in flight to the controller.
struct PendingProposal {
    leader: BrokerId,
    process_id: u64,
    broker_epoch: i64,
    request: AlterPartition,
    /// Whether the leader is still waiting for the response.
    is_awaited: bool,
}

pub(crate) struct Cluster {
    settings: Settings,
    pub(crate) image: Image,
    /// The metadata records of each controller decision. Brokers apply the records of one decision
    /// atomically.
    decisions: Vec<Vec<Record>>,
    pub(crate) nodes: Vec<Node>,
    fetches: Vec<Fetch>,
    fetch_responses: Vec<FetchResponse>,
    proposals: Vec<PendingProposal>,
    pub(crate) acked: Vec<(Offset, u64)>,
    /// The largest high watermark served to consumers so far.
    pub(crate) max_high_watermark: Offset,
    fault: Fault,
    id_counter: u64,
    now: Now,
}

const MAX_QUEUED: usize = 6;

impl Cluster {
    pub(crate) fn new(fault: Fault) -> Self {
        let properties =
            Properties::from([("min.insync.replicas".to_owned(), MIN_ISR.to_string())]);
        let node =
            |id| Node { id, disk: Disk::default(), process: None, may_have_lost_records: false };
        let mut cluster = Self {
            settings: Settings::resolve(properties).unwrap(),
            image: Image::default(),
            decisions: Vec::new(),
            nodes: (0..4).map(|id| node(BrokerId(id))).collect(),
            fetches: Vec::new(),
            fetch_responses: Vec::new(),
            proposals: Vec::new(),
            acked: Vec::new(),
            max_high_watermark: 0,
            fault,
            id_counter: 0,
            now: Now { wall_ms: 0, tick: Duration::ZERO },
        };
        for node_index in 0..4 {
            cluster.bring_up(node_index);
        }
        let topic = NewTopic {
            name: "t".to_owned(),
            partitions: 1,
            replication_factor: 3,
            random_bits: [1, 0],
            ..NewTopic::default()
        };
        let created = cluster.decide(|c| c.topic_creation().create_topics(vec![topic], false));
        assert!(created[0].1.is_ok());
        cluster.apply(Event::HealthyRound);
        cluster
    }

    fn decide<R>(&mut self, decide: impl FnOnce(Controller<'_>) -> Decision<R>) -> R {
        let controller = Controller::new(&self.image, &self.settings);
        let Decision { records, reply } = decide(controller);
        records.iter().for_each(|record| self.image.apply(record));
        if !records.is_empty() {
            self.decisions.push(records);
        }
        reply
    }

    fn next_id(&mut self) -> u64 {
        self.id_counter += 1;
        self.id_counter
    }

    /// Starts a broker, registers it and brings its metadata up to date.
    fn bring_up(&mut self, node_index: usize) {
        self.apply(Event::Start(node_index));
        self.apply(Event::Register(node_index));
        self.apply(Event::ApplyMetadata(node_index, usize::MAX));
        self.apply(Event::Heartbeat(node_index));
        self.apply(Event::ApplyMetadata(node_index, usize::MAX));
    }

    #[expect(clippy::too_many_lines, reason = "one arm per event")]
    pub(crate) fn apply(&mut self, event: Event) {
        match event {
            Event::Produce(node_index) => {
                let value = self.next_id();
                self.nodes[node_index].produce(value);
            }
            Event::ProduceAtLeader => {
                let leader = self.image.partition("t", 0).unwrap().leader;
                let node_index = leader.map(|id| usize::try_from(id.0).unwrap());
                if let Some(node_index) = node_index {
                    self.apply(Event::Produce(node_index));
                }
            }
            Event::Replicate(node_index) => {
                if let Some(fetch) = self.fetch_request(node_index) {
                    let to = usize::try_from(fetch.to.0).unwrap();
                    if let Some(response) = self.nodes[to].handle_fetch(fetch, 3, self.now) {
                        self.nodes[node_index].handle_fetch_response(response, self.now);
                    }
                }
            }
            Event::HealthyRound => {
                for node_index in 0..4 {
                    self.apply(Event::ApplyMetadata(node_index, usize::MAX));
                    self.apply(Event::ProduceAtLeader);
                }
                for node_index in (0..4).chain(0..4) {
                    self.apply(Event::Replicate(node_index));
                }
            }
            Event::SendFetch(node_index) => {
                if self.fetches.len() < MAX_QUEUED {
                    let fetch = self.fetch_request(node_index);
                    self.fetches.extend(fetch);
                }
            }
            Event::HandleFetch(slot, max) => self.handle_fetch(slot, max),
            Event::HandleFetchResponse(slot) => {
                if !self.fetch_responses.is_empty() {
                    let response = self.fetch_responses.remove(slot % self.fetch_responses.len());
                    let from = usize::try_from(response.fetch.from.0).unwrap();
                    self.nodes[from].handle_fetch_response(response, self.now);
                }
            }
            Event::LoseFetch(slot) => {
                if !self.fetches.is_empty() {
                    self.fetches.remove(slot % self.fetches.len());
                }
            }
            Event::ApplyMetadata(node_index, decisions) => {
                self.apply_metadata(node_index, decisions);
            }
            Event::Propose(node_index) => self.propose(node_index),
            Event::HandleProposal(slot, is_delivered) => self.handle_proposal(slot, is_delivered),
            Event::TimeOutProposal(slot) => {
                if !self.proposals.is_empty() {
                    let slot = slot % self.proposals.len();
                    self.complete_proposal(slot, None);
                }
            }
            Event::Start(node_index) => self.start(node_index),
            Event::Register(node_index) => self.register(node_index),
            Event::Heartbeat(node_index) => self.send_heartbeat(node_index, false),
            Event::ControlledShutdown(node_index) => self.send_heartbeat(node_index, true),
            Event::Fence(node_index) => {
                let id = BrokerId(i32::try_from(node_index).unwrap());
                if let Some(epoch) = self.image.broker(id).map(|broker| broker.epoch) {
                    self.decide(|c| c.brokers().fence_broker(id, epoch, true)).unwrap();
                }
            }
            Event::Kill(node_index) => self.nodes[node_index].process = None,
            Event::CrashMachine(_) if !self.may_crash() => {}
            Event::CrashMachine(node_index) => {
                self.nodes[node_index].disk.crash();
                self.mark_crashed(node_index);
            }
            Event::LoseDisk(node_index) if !self.may_lose_disk(node_index) => {}
            Event::LoseDisk(node_index) => {
                let directory = self.nodes[node_index].disk.directory + 1;
                let previous_broker_epoch = -1;
                self.nodes[node_index].disk =
                    Disk { directory, previous_broker_epoch, ..Disk::default() };
                self.mark_crashed(node_index);
            }
            Event::Flush(node_index) => self.nodes[node_index].disk.flush(),
            Event::ElectPreferred => {
                self.decide(|c| c.replication().elect_preferred_leaders(None));
            }
            Event::Reassign(node_index, to, len) => {
                let ids = (0..2 + len).map(|step| (node_index + step * to) % 4);
                let replicas = ids.map(|id| i32::try_from(id).unwrap()).collect();
                let (topic, index) = ("t".to_owned(), 0);
                let pending =
                    Reassignment { topic, index, replicas: (len < 2).then_some(replicas) };
                self.decide(|c| c.replication().alter_reassignments(vec![pending], true));
            }
            Event::RemoveLeader => self.remove_leader(),
            Event::ReassignDuringProposal(to) => {
                self.during_proposal(|it, leader| it.apply(Event::Reassign(leader, to, 1)));
            }
            Event::CrashDuringProposal(node_index) => self.during_proposal(|it, _| {
                it.apply(Event::CrashMachine(node_index));
                it.bring_up(node_index);
            }),
            Event::AdvanceTime => self.now.tick += Duration::from_millis(300),
        }
        for node_index in 0..self.nodes.len() {
            let acked = self.nodes[node_index].acknowledge();
            self.acked.extend(acked);
            self.max_high_watermark =
                self.max_high_watermark.max(self.served_high_watermark(node_index).unwrap_or(0));
        }
    }

    /// Returns the high watermark that this broker serves to consumers, if it leads. A fenced
    /// leader is excluded: it may serve until its lease expires, which the model does not time.
    pub(crate) fn served_high_watermark(&self, node_index: usize) -> Option<Offset> {
        let node = &self.nodes[node_index];
        let Role::Leader(leader_state) = &node.process.as_ref()?.role else { return None };
        let is_fenced = self.image.broker(node.id)?.fenced;
        (!is_fenced && leader_state.is_high_watermark_known()).then_some(node.disk.high_watermark)
    }

    fn fetch_request(&self, node_index: usize) -> Option<Fetch> {
        let mut fetch = self.nodes[node_index].fetch(self.now)?;
        if self.fault == Fault::FetchesWithEmptyEpoch {
            fetch.last_epoch =
                self.nodes[node_index].disk.epochs.latest().map(|latest| latest.epoch);
        }
        Some(fetch)
    }

    fn handle_fetch(&mut self, slot: usize, max: usize) {
        if self.fetches.is_empty() || self.fetch_responses.len() >= MAX_QUEUED {
            return;
        }
        let fetch = self.fetches.remove(slot % self.fetches.len());
        let to = usize::try_from(fetch.to.0).unwrap();
        self.fetch_responses.extend(self.nodes[to].handle_fetch(fetch, max, self.now));
    }

    fn apply_metadata(&mut self, node_index: usize, decisions: usize) {
        let node = &mut self.nodes[node_index];
        for _ in 0..decisions {
            let Some(process) = &mut node.process else { return };
            let Some(records) = self.decisions.get(process.applied) else { return };
            records.iter().for_each(|record| process.image.apply(record));
            process.applied += 1;
            node.apply_role(self.fault == Fault::TrustsStaleMetadata);
        }
    }

    fn propose(&mut self, node_index: usize) {
        let topic_id = self.image.topic("t").unwrap().id;
        // A leader sends its next proposal only after a response or a timeout.
        let node = &self.nodes[node_index];
        let is_pending = |pending: &PendingProposal| {
            let process_id = node.process.as_ref().map(|process| process.process_id);
            pending.is_awaited
                && (pending.leader, Some(pending.process_id)) == (node.id, process_id)
        };
        if self.proposals.iter().any(is_pending) {
            return;
        }
        let Some(proposal) = self.nodes[node_index].propose(self.now) else { return };
        let process = self.nodes[node_index].process.as_ref().unwrap();
        let request = AlterPartition {
            topic_id,
            index: 0,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            isr: proposal.isr,
            skips_syncs: proposal.skips_syncs,
        };
        self.proposals.push(PendingProposal {
            leader: self.nodes[node_index].id,
            process_id: process.process_id,
            broker_epoch: process.broker_epoch.unwrap_or(-1),
            request,
            is_awaited: true,
        });
        if self.proposals.len() > MAX_QUEUED {
            self.complete_proposal(0, None);
            self.proposals.remove(0);
        }
    }

    /// Runs `action` while a proposal of the leader is in flight. Then produces a record, which
    /// only the current ISR replicates.
    fn during_proposal(&mut self, action: impl FnOnce(&mut Self, usize)) {
        let Some(leader) = self.image.partition("t", 0).unwrap().leader else { return };
        let node_index = usize::try_from(leader.0).unwrap();
        self.apply(Event::Propose(node_index));
        action(self, node_index);
        self.apply(Event::ApplyMetadata(node_index, usize::MAX));
        self.apply(Event::ProduceAtLeader);
        let in_sync = self.image.partition("t", 0).unwrap().isr.clone();
        for id in in_sync.repeat(2) {
            self.apply(Event::Replicate(usize::try_from(id.0).unwrap()));
        }
    }

    fn remove_leader(&mut self) {
        let partition = self.image.partition("t", 0).unwrap().clone();
        let Some(leader) = partition.leader else { return };
        // A sole remaining replica could lose its unflushed records.
        if partition.replicas.len() < 3 {
            return;
        }
        let node_index = usize::try_from(leader.0).unwrap();
        let others = partition.replicas.iter().filter(|id| **id != leader).map(|id| id.0).collect();
        let (topic, index) = ("t".to_owned(), 0);
        let pending = Reassignment { topic, index, replicas: Some(others) };
        self.decide(|c| c.replication().alter_reassignments(vec![pending], true));
        self.apply(Event::ApplyMetadata(node_index, usize::MAX));
        for id in partition.replicas.repeat(2) {
            self.apply(Event::Replicate(usize::try_from(id.0).unwrap()));
        }
        self.apply(Event::Propose(node_index));
        if !self.proposals.is_empty() {
            self.handle_proposal(self.proposals.len() - 1, true);
        }
        self.apply(Event::Produce(node_index));
        for id in partition.isr.repeat(2) {
            self.apply(Event::Replicate(usize::try_from(id.0).unwrap()));
        }
    }

    /// The controller handles a proposal, possibly late. The response is delivered or lost.
    fn handle_proposal(&mut self, slot: usize, is_delivered: bool) {
        if self.proposals.is_empty() {
            return;
        }
        let slot = slot % self.proposals.len();
        let (leader, epoch) = (self.proposals[slot].leader, self.proposals[slot].broker_epoch);
        let request = self.proposals[slot].request.clone();
        let reply = self.decide(|c| c.replication().alter_partitions(leader, epoch, vec![request]));
        let ignores = self.fault == Fault::TreatsLeaderChangeAsRejection;
        let is_applied = reply.is_ok_and(|reply| match &reply[0].1 {
            Ok(_) => true,
            Err(error) => error.was_applied() && !ignores,
        });
        self.complete_proposal(slot, is_delivered.then_some(is_applied));
        self.proposals.remove(slot);
    }

    fn complete_proposal(&mut self, slot: usize, response: Option<bool>) {
        let pending = &mut self.proposals[slot];
        let leader = usize::try_from(pending.leader.0).unwrap();
        let is_awaited = std::mem::take(&mut pending.is_awaited);
        let Some(process) = &mut self.nodes[leader].process else { return };
        let Role::Leader(leader_state) = &mut process.role else { return };
        if is_awaited && process.process_id == pending.process_id {
            match response {
                Some(is_applied) => leader_state.on_proposal_response(is_applied),
                None if self.fault == Fault::TreatsTimeoutAsRejection => {
                    leader_state.on_proposal_response(false);
                }
                None => leader_state.on_proposal_outcome_unknown(),
            }
        }
    }

    fn start(&mut self, node_index: usize) {
        let process_id = self.next_id();
        let process = &mut self.nodes[node_index].process;
        process.get_or_insert_with(|| Process {
            process_id,
            broker_epoch: None,
            image: Image::default(),
            applied: 0,
            role: Role::None,
            partition: None,
            pending_acks: Vec::new(),
        });
    }

    fn register(&mut self, node_index: usize) {
        let ignores_boot_id = self.fault == Fault::IgnoresBootId;
        let node = &self.nodes[node_index];
        let Some(process) = node.process.as_ref().filter(|it| it.broker_epoch.is_none()) else {
            return;
        };
        let id = node.id;
        let registered_epoch = self.image.broker(id).map_or(-1, |broker| broker.epoch);
        let registration = Registration {
            id,
            process_id: wire::Uuid(u128::from(process.process_id).to_be_bytes()),
            directory: wire::Uuid([node.disk.directory; 16]),
            listeners: vec![format!("PLAINTEXT://host-{id}:9092").parse().unwrap()],
            rack: None,
            features: Vec::new(),
            previous_epoch: if ignores_boot_id {
                registered_epoch
            } else {
                node.disk.previous_broker_epoch
            },
            is_older_copy: false,
            predecessor: Predecessor::Gone,
            is_controller_only: false,
        };
        let epoch = self.decide(|c| c.brokers().register_broker(registration)).unwrap();
        if std::mem::take(&mut self.nodes[node_index].may_have_lost_records) {
            self.nodes.iter_mut().for_each(|node| node.disk.flush());
        }
        let node = &mut self.nodes[node_index];
        node.disk.previous_broker_epoch = epoch;
        node.process.as_mut().unwrap().broker_epoch = Some(epoch);
    }

    fn send_heartbeat(&mut self, node_index: usize, want_shut_down: bool) {
        let node = &self.nodes[node_index];
        let Some(process) = &node.process else { return };
        let Some(epoch) = process.broker_epoch else { return };
        let is_caught_up = process.applied == self.decisions.len();
        let heartbeat =
            Heartbeat { id: node.id, epoch, want_fence: false, want_shut_down, is_caught_up };
        self.complete_isr_removals();
        let reply = self.decide(|c| c.brokers().heartbeat(heartbeat));
        if reply.is_ok_and(|reply| reply.should_shut_down) {
            self.nodes[node_index].disk.flush();
            self.nodes[node_index].process = None;
        }
    }

    /// Completes the pending ISR removals of brokers that have applied their leadership change.
    fn complete_isr_removals(&mut self) {
        let (image, settings) = (&self.image, &self.settings);
        let mut removals = Controller::new(image, settings).replication().pending_isr_removals();
        let is_caught_up = |node: &Node| {
            node.process.as_ref().is_some_and(|it| it.applied == self.decisions.len())
        };
        let has_applied =
            |id: BrokerId| self.nodes.iter().any(|it| it.id == id && is_caught_up(it));
        removals.retain(|it| has_applied(it.broker));
        self.decide(|c| c.replication().remove_from_isr(&removals));
    }

    /// Whether another machine may crash. Only one may be down at a time: the previous one must
    /// have registered again, and all brokers must have flushed since.
    fn may_crash(&self) -> bool {
        self.fault == Fault::OverlappingCrashes
            || self.nodes.iter().all(|node| !node.may_have_lost_records)
    }

    /// Whether a disk may be lost. That is permanent, so another replica must have the committed
    /// records.
    fn may_lose_disk(&self, node_index: usize) -> bool {
        let partition = self.image.partition("t", 0).unwrap();
        let mut eligible = partition.isr.iter().chain(&partition.elr);
        eligible.any(|id| *id != self.nodes[node_index].id) && self.may_crash()
    }

    fn mark_crashed(&mut self, node_index: usize) {
        self.nodes[node_index].process = None;
        self.nodes[node_index].may_have_lost_records = true;
    }

    /// Elects the best log of a partition that has no leader, once every replica has reported.
    fn recover(&mut self) {
        let key = (self.image.topic("t").unwrap().id, 0);
        let reports = self.nodes.iter().filter_map(Node::log_report).collect();
        let reports = LogReports::from([(key, reports)]);
        self.decide(|c| c.unclean_recovery().recover(&reports, |_, _| true));
    }

    /// Ends all failures and runs the cluster until it has converged.
    pub(crate) fn heal(&mut self) {
        for node_index in 0..4 {
            // A broker in controlled shutdown finishes stopping.
            if self.image.broker(self.nodes[node_index].id).unwrap().in_controlled_shutdown {
                self.apply(Event::Kill(node_index));
            }
            self.bring_up(node_index);
        }
        for _ in 0..60 {
            self.apply(Event::AdvanceTime);
            self.recover();
            for node_index in 0..4 {
                self.apply(Event::Heartbeat(node_index));
                self.apply(Event::ApplyMetadata(node_index, usize::MAX));
                self.apply(Event::SendFetch(node_index));
                self.apply(Event::HandleFetch(0, 100));
                self.apply(Event::HandleFetchResponse(0));
                self.apply(Event::Propose(node_index));
                self.apply(Event::HandleProposal(0, true));
            }
        }
    }
}
