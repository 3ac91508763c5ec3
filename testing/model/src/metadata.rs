//! The committed metadata and the controller, modelled as a single reliable register.
//! `docs/internals/quorum.md` explains how a majority of voters provides one.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use config::Settings;
use engine::metadata::{
    AlterPartition, Broker, Controller, Decision, FEATURES, Image, LogReports, Partition,
    PendingIsrRemoval, Predecessor, Record, Registration, SupportedFeature,
};
use engine::{BrokerId, LeaderEpoch, TopicId};

use crate::broker::{MetadataView, Node};
use crate::mutant::Mutant;

pub(crate) const TOPIC: TopicId = wire::Uuid([7; 16]);
pub(crate) const TOPIC_NAME: &str = "t";

/// The cluster metadata after all records that the controller has committed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Metadata {
    image: Image,
    /// The partition's state in `image`.
    pub(crate) partition: Arc<Partition>,
}

impl Metadata {
    /// Creates metadata in which `nodes` are registered and the partition has the given state.
    pub(crate) fn new(nodes: &[Arc<Node>], partition: &Partition) -> Self {
        let mut image = Image::default();
        for feature in FEATURES {
            image.apply(&Record::Feature {
                name: feature.name.into(),
                level: *feature.levels.end(),
            });
        }
        for node in nodes {
            let epoch = node.process.as_ref().map_or(-1, |process| process.epoch);
            let Registration { id, process_id, directory, listeners, rack, features, .. } =
                registration(node, epoch);
            let (fenced, in_controlled_shutdown, cordoned) = (false, false, false);
            let broker = Broker {
                epoch,
                process_id,
                directory,
                listeners,
                rack,
                features,
                fenced,
                in_controlled_shutdown,
                cordoned,
                is_controller_only: false,
            };
            image.apply(&Record::RegisterBroker { id, broker });
        }
        image.apply(&Record::Topic { id: TOPIC, name: TOPIC_NAME.into() });
        let mut metadata = Self { image, partition: Arc::new(partition.clone()) };
        metadata.set_partition(partition.clone());
        metadata
    }

    /// Returns the part of the metadata that broker `id` sees.
    pub(crate) fn view_for(&self, id: BrokerId) -> MetadataView {
        let broker = self.broker(id);
        MetadataView {
            partition: Arc::clone(&self.partition),
            epoch: broker.epoch,
            is_fenced: broker.fenced,
        }
    }

    /// Returns the pending ISR removals whose brokers have applied the leadership change.
    pub(crate) fn pending_isr_removals(
        &self,
        nodes: &[Arc<Node>],
        settings: &Settings,
    ) -> Vec<PendingIsrRemoval> {
        let has_applied = |it: &PendingIsrRemoval| {
            let node = nodes.iter().find(|node| node.id == it.broker);
            let partition = node.and_then(|node| node.process.as_ref()?.partition.as_ref());
            partition.is_some_and(|partition| partition.leader_epoch >= it.leader_epoch)
        };
        let mut removals =
            Controller::new(&self.image, settings).replication().pending_isr_removals();
        removals.retain(has_applied);
        removals
    }

    /// Elects the best of the running replicas' logs, if the rules allow it. The controller waits for
    /// no other replica, as after its timeout.
    pub(crate) fn recover(
        &mut self,
        nodes: &[Arc<Node>],
        settings: &Settings,
        mutant: Option<Mutant>,
    ) {
        if mutant == Some(Mutant::RecoversFromOneLog) {
            return self.elect_first_live(&self.partition.last_known_elr.clone());
        }
        let reports = nodes.iter().filter_map(|node| node.log_report()).collect();
        let reports = LogReports::from([((TOPIC, 0), reports)]);
        self.decide(settings, mutant, |c| c.unclean_recovery().recover(&reports, |_, _| false));
    }

    /// Reports that a starting broker's log is shorter than its checkpoint says
    /// (`broker/transfer/src/replication/corrupt_replicas.rs`).
    pub(crate) fn report_shortened(&mut self, id: BrokerId, settings: &Settings) {
        let epoch = self.broker(id).epoch;
        let request = AlterPartition {
            topic_id: TOPIC,
            index: 0,
            leader_epoch: self.partition.leader_epoch,
            partition_epoch: AlterPartition::SHORTENED,
            isr: Vec::new(),
            skips_syncs: false,
        };
        self.decide(settings, None, |c| c.replication().alter_partitions(id, epoch, vec![request]))
            .expect("the broker is registered");
    }

    /// Returns the target replicas with `id` added, or removed if it is already among them.
    pub(crate) fn toggled_replicas(&self, id: BrokerId) -> Vec<BrokerId> {
        let Partition { replicas, removing, .. } = &*self.partition;
        let stays = |other: &&BrokerId| !removing.contains(other);
        let mut target: Vec<BrokerId> = replicas.iter().filter(stays).copied().collect();
        match target.iter().position(|other| *other == id) {
            Some(index) => {
                target.remove(index);
            }
            None => target.push(id),
        }
        target
    }

    pub(crate) fn is_degraded(&self, id: BrokerId) -> bool {
        self.image.degradation(id).is_some()
    }

    pub(crate) fn broker(&self, id: BrokerId) -> &Broker {
        self.image.broker(id).expect("brokers are never unregistered")
    }

    /// Runs a controller operation and commits the resulting records.
    pub(crate) fn decide<R>(
        &mut self,
        settings: &Settings,
        mutant: Option<Mutant>,
        decide: impl FnOnce(Controller<'_>) -> Decision<R>,
    ) -> R {
        let Decision { records, reply } = decide(Controller::new(&self.image, settings));
        for record in records {
            match record {
                Record::Partition { mut partition, .. } => {
                    if mutant == Some(Mutant::DropsOldLeaderFromIsr) {
                        drop_old_leader(&self.partition, &mut partition);
                    } else if mutant == Some(Mutant::KeepsStaleElr) {
                        keep_eligible(&self.partition, &mut partition);
                    } else if mutant == Some(Mutant::ReusesLeaderEpoch) {
                        partition.leader_epoch = self.partition.leader_epoch;
                    } else if mutant == Some(Mutant::TrustsNewDisk) {
                        partition.disks.distrusted.clear();
                    } else if mutant == Some(Mutant::ShrinksBeforeSync) {
                        partition.disks.awaits_sync = false;
                    }
                    self.set_partition(partition);
                }
                record => self.image.apply(&record),
            }
        }
        reply
    }

    /// Registers a process with its previous broker epoch (`broker/base/src/previous_broker_epoch.rs`),
    /// and returns its new epoch.
    pub(crate) fn register(
        &mut self,
        node: &Node,
        settings: &Settings,
        mutant: Option<Mutant>,
    ) -> i64 {
        let previous = Partition::clone(&self.partition);
        let registration = registration(node, self.image.last_broker_epoch() + 1);
        let reply = self.decide(settings, mutant, |c| c.brokers().register_broker(registration));
        let epoch = reply.expect("the address is known and the id is unique");
        if mutant == Some(Mutant::KeepsLeadingAfterRestart) && previous.leader == Some(node.id) {
            self.set_partition(previous);
        } else if mutant == Some(Mutant::KeepsElrAfterPowerLoss) && previous.elr.contains(&node.id)
        {
            let mut partition = Partition::clone(&self.partition);
            partition.elr = previous.elr;
            self.set_partition(partition);
        } else if mutant == Some(Mutant::LastMemberLeadsAlone) && previous.isr == [node.id] {
            let mut partition = Partition::clone(&self.partition);
            partition.isr = previous.isr;
            partition.last_known_elr.retain(|id| *id != node.id);
            self.set_partition(partition);
        }
        epoch
    }

    /// For a mutant: elects the first live replica of a leaderless partition, whatever its log has.
    pub(crate) fn elect_any_live_replica(&mut self) {
        self.elect_first_live(&self.partition.replicas.clone());
    }

    fn elect_first_live(&mut self, candidates: &[BrokerId]) {
        let current = &self.partition;
        let live = candidates.iter().copied().find(|id| !self.broker(*id).fenced);
        if let (None, Some(id)) = (current.leader, live) {
            self.set_partition(Partition {
                leader: Some(id),
                leader_epoch: LeaderEpoch(current.leader_epoch.0 + 1),
                partition_epoch: current.partition_epoch + 1,
                isr: vec![id],
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                ..Partition::clone(current)
            });
        }
    }

    fn set_partition(&mut self, partition: Partition) {
        self.partition = Arc::new(partition.clone());
        self.image.apply(&Record::Partition { topic_id: TOPIC, index: 0, partition });
    }
}

impl Hash for Metadata {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.partition.hash(state);
        for (id, broker) in self.image.brokers() {
            self.is_degraded(id).hash(state);
            let directory = broker.directory.0[0];
            (broker.epoch, directory, broker.fenced, broker.in_controlled_shutdown).hash(state);
        }
    }
}

/// For a mutant: keeps every replica in the ELR unless it is in the ISR.
fn keep_eligible(previous: &Partition, next: &mut Partition) {
    let stays = |id: &BrokerId| {
        !next.isr.contains(id) && (previous.elr.contains(id) || next.elr.contains(id))
    };
    next.elr = next.replicas.iter().copied().filter(stays).collect();
}

/// For a mutant: removes the previous leader from the ISR before it has become a follower.
fn drop_old_leader(previous: &Partition, next: &mut Partition) {
    if previous.leader != next.leader && next.leader.is_some() {
        next.isr.retain(|id| Some(*id) != previous.leader);
    }
}

/// Builds a broker's registration request.
fn registration(node: &Node, process_id: i64) -> Registration {
    Registration {
        id: node.id,
        process_id: wire::Uuid(i128::from(process_id).to_be_bytes()),
        directory: wire::Uuid([node.disk.directory; 16]),
        listeners: vec!["PLAINTEXT://broker:9092".parse().expect("the listener is valid")],
        rack: None,
        features: SupportedFeature::for_this_build(),
        previous_epoch: node.disk.previous_broker_epoch,
        is_older_copy: false,
        predecessor: Predecessor::Gone,
        is_controller_only: false,
    }
}
