//! An in-memory cluster for tests, and the invariants that must hold after every controller
//! operation.

use config::{Properties, Settings};
use proptest::prelude::*;

use super::balance::Loads;
use super::brokers::change_broker_record;
use super::partitions::is_live;
use super::{
    AlterConfigs, AlterPartition, AlterPartitionError, Broker, CommitTier, ConfigChange,
    ConfigOperation, Controller, Decision, Drain, Heartbeat, Image, IncrementalAlterConfigs, Lease,
    LogReport, LogReports, LogSummary, NewPartitions, NewTopic, Partition, Predecessor,
    Reassignment, Record, Registration, Resource, SupportedFeature, TopicRef, UncleanElectionReply,
};
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::{commit_tier, complete_remote_deletion};
use crate::tier::{ManifestPointer, ObjectId};

/// A metadata image and the records that produced it.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) image: Image,
    pub(super) settings: Settings,
    pub(super) log: Vec<Record>,
}

impl Cluster {
    /// Creates a cluster with live brokers 1 to `brokers`.
    pub(crate) fn with_brokers(brokers: i32) -> Self {
        let settings = Settings::resolve(Properties::new()).unwrap();
        let mut cluster = Self { image: Image::default(), settings, log: Vec::new() };
        for id in 1..=brokers {
            cluster
                .run(|c| c.brokers().register_and_bootstrap(&"test".into(), registration(id, 1)))
                .unwrap();
            cluster.heartbeat(id);
        }
        cluster
    }

    /// Sends a heartbeat from a caught-up broker, which unfences it.
    pub(super) fn heartbeat(&mut self, id: i32) {
        let (want_fence, want_shut_down) = (false, false);
        let (id, epoch) = (BrokerId(id), self.epoch(id));
        let heartbeat = Heartbeat { id, epoch, want_fence, want_shut_down, is_caught_up: true };
        self.run(|controller| controller.brokers().heartbeat(heartbeat)).unwrap();
    }

    /// Runs an administrator's unclean election, in which all live replicas report empty logs.
    pub(super) fn elect_unclean(
        &mut self,
        partitions: Option<Vec<(String, i32)>>,
    ) -> UncleanElectionReply {
        let mut reports = LogReports::new();
        for topic in self.image.topics().chain(self.image.deleted_topics()) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let live = self.image.live_brokers().map(|(broker, registered)| LogReport {
                    broker,
                    broker_epoch: registered.epoch,
                    leader_epoch: partition.leader_epoch,
                    log: Some(LogSummary::default()),
                });
                reports.insert((topic.id, index), live.collect());
            }
        }
        self.run(|c| c.unclean_recovery().elect_unclean(partitions, &reports, false))
    }

    fn epoch(&self, id: i32) -> i64 {
        self.image.broker(BrokerId(id)).expect("the broker is registered").epoch
    }

    fn id_and_epoch(&self, id: i32) -> Option<(BrokerId, i64)> {
        self.image.broker(BrokerId(id)).map(|broker| (BrokerId(id), broker.epoch))
    }

    /// Marks a broker as in controlled shutdown, without moving its leaderships.
    pub(super) fn begin_shutdown(&mut self, id: i32) {
        self.set_broker(id, |broker| broker.in_controlled_shutdown = true);
    }

    fn set_broker(&mut self, id: i32, update: impl FnOnce(&mut Broker)) {
        let mut broker = Broker::clone(self.image.broker(BrokerId(id)).unwrap());
        update(&mut broker);
        self.apply(change_broker_record(BrokerId(id), &broker));
    }

    fn apply(&mut self, record: Record) {
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        assert_eq!(Record::decode(&bytes).as_ref(), Ok(&record));
        self.image.apply(&record);
        self.log.push(record);
    }

    /// Sets partition 0 of topic `t` to a state in the format of [`parse_partition`]. If it has no
    /// leader, its ISR and ELR members are fenced.
    pub(super) fn set_partition(&mut self, state: &str) {
        let partition = parse_partition(state);
        if partition.leader.is_none() {
            for id in partition.isr.iter().chain(&partition.elr) {
                self.set_broker(id.0, |broker| broker.fenced = true);
            }
        }
        let topic_id = wire::Uuid([7; 16]);
        self.apply(Record::Topic { id: topic_id, name: "t".into() });
        self.apply(Record::Partition { topic_id, index: 0, partition });
    }

    /// Formats the state of partition 0 of topic `t`.
    pub(super) fn partition_state(&self) -> String {
        format_partition(self.image.partition("t", 0).unwrap())
    }

    /// Proposes an ISR for partition 0 of topic `t`, as its leader.
    pub(super) fn propose_isr(
        &mut self,
        leader: i32,
        isr: &[i32],
    ) -> Result<(), AlterPartitionError> {
        let skips_syncs = self.image.partition("t", 0).unwrap().disks.skips_syncs;
        self.propose(leader, isr, skips_syncs)
    }

    pub(super) fn propose(
        &mut self,
        leader: i32,
        isr: &[i32],
        skips_syncs: bool,
    ) -> Result<(), AlterPartitionError> {
        let topic = self.image.topic("t").unwrap();
        let request = AlterPartition {
            topic_id: topic.id,
            index: 0,
            leader_epoch: topic.partitions[0].leader_epoch,
            partition_epoch: topic.partitions[0].partition_epoch,
            isr: isr.iter().map(|id| (BrokerId(*id), self.epoch(*id))).collect(),
            skips_syncs,
        };
        let epoch = self.epoch(leader);
        let reply =
            self.run(|c| c.replication().alter_partitions(BrokerId(leader), epoch, vec![request]));
        reply.unwrap().remove(0).1.map(|_| ())
    }

    /// Adds all live replicas to their ISRs and applies the pending ISR removals, which completes
    /// every reassignment that can finish.
    pub(super) fn catch_up(&mut self) {
        for (leader, request) in self.proposals() {
            let epoch = self.epoch(leader.0);
            self.run(|c| c.replication().alter_partitions(leader, epoch, vec![request])).unwrap();
        }
        self.apply_isr_removals();
    }

    /// Applies all pending ISR removals, as if every broker had confirmed the leadership changes.
    pub(super) fn apply_isr_removals(&mut self) {
        let controller = Controller::new(&self.image, &self.settings);
        let removals = controller.replication().pending_isr_removals();
        self.run(|c| c.replication().remove_from_isr(&removals));
    }

    /// Builds a proposal for each partition with a leader, whose ISR is all live replicas.
    fn proposals(&self) -> Vec<(BrokerId, AlterPartition)> {
        let mut proposals = Vec::new();
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let Some(leader) = partition.leader else { continue };
                let live = partition.replicas.iter().filter(|id| is_live(&self.image, **id));
                let request = AlterPartition {
                    topic_id: topic.id,
                    index,
                    leader_epoch: partition.leader_epoch,
                    partition_epoch: partition.partition_epoch,
                    isr: live.map(|id| (*id, self.epoch(id.0))).collect(),
                    skips_syncs: false,
                };
                proposals.push((leader, request));
            }
        }
        proposals
    }

    /// Replaces the broker's static settings with this one setting.
    pub(super) fn with_setting(mut self, key: &str, value: &str) -> Self {
        let properties = Properties::from([(key.to_owned(), value.to_owned())]);
        self.settings = Settings::resolve(properties).unwrap();
        self
    }

    /// Runs a decision, round-trips its records through the codec, applies them and checks the
    /// invariants.
    pub(crate) fn run<R>(&mut self, decide: impl FnOnce(Controller<'_>) -> Decision<R>) -> R {
        let controller = Controller::new(&self.image, &self.settings);
        let Decision { records, reply } = decide(controller);
        for record in records {
            self.apply(record);
        }
        self.check();
        reply
    }

    /// Creates a topic, and asserts that this succeeds.
    pub(super) fn create(&mut self, name: &str, partitions: i32, replicas: i16) {
        let topic = new_topic(name, partitions, replicas);
        let reply =
            self.run(|controller| controller.topic_creation().create_topics(vec![topic], false));
        assert!(reply[0].1.is_ok(), "{reply:?}");
    }

    fn check(&self) {
        let mut partitions = 0;
        for topic in self.image.topics() {
            assert_eq!(self.image.topic_by_id(topic.id).unwrap().name, topic.name);
            assert!(!topic.partitions.is_empty());
            partitions += topic.partitions.len();
            for partition in &topic.partitions {
                self.check_partition(partition);
            }
            let overrides = self.image.config(&Resource::Topic(topic.name.clone()));
            assert!(self.settings.validate_topic(&overrides).is_ok());
        }
        assert_eq!(self.image.partition_count(), partitions);
    }

    fn check_partition(&self, partition: &Partition) {
        let Partition { leader, replicas, isr, elr, adding, removing, .. } = partition;
        let last_known = &partition.last_known_elr;
        assert!(
            last_known.iter().all(|id| !isr.contains(id) && !elr.contains(id)),
            "{partition:?}"
        );
        for ids in [isr, elr, adding, removing, last_known] {
            assert!(ids.iter().all(|id| replicas.contains(id)), "{partition:?}");
        }
        assert!(!isr.is_empty() || elr.is_empty(), "the last complete replica stays in the ISR");
        assert!(elr.iter().all(|id| !isr.contains(id)), "the ISR and ELR are disjoint");
        if let Some(leader) = leader {
            assert!(isr.contains(leader), "the leader is in the ISR");
            assert!(
                isr.iter().all(|id| is_live(&self.image, *id)),
                "all ISR members are live while there is a leader"
            );
        }
        let has_candidate = isr.iter().chain(elr).any(|id| is_live(&self.image, *id));
        assert_eq!(
            leader.is_some(),
            has_candidate,
            "there is a leader exactly if an ISR or ELR member is live: {partition:?}"
        );
    }
}

/// Parses `leader/replicas/isr/elr/adding/removing/last known elr`. The last four parts are
/// optional.
pub(super) fn parse_partition(state: &str) -> Partition {
    let mut parts = state.split('/');
    let leader = parts.next().unwrap().parse().ok().map(BrokerId);
    let mut ids = || {
        let ids = parts.next().unwrap_or_default().split(',').filter(|id| !id.is_empty());
        ids.map(|id| BrokerId(id.parse().unwrap())).collect()
    };
    Partition {
        leader,
        leader_epoch: LeaderEpoch(5),
        partition_epoch: 7,
        replicas: ids(),
        isr: ids(),
        elr: ids(),
        adding: ids(),
        removing: ids(),
        last_known_elr: ids(),
        truncations: Vec::new(),
        disks: crate::metadata::ReplicaDisks::default(),
    }
}

/// Formats a partition in the syntax of [`parse_partition`].
pub(super) fn format_partition(partition: &Partition) -> String {
    let Partition { leader, replicas, isr, elr, adding, removing, .. } = partition;
    let ids =
        |ids: &Vec<BrokerId>| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let leader = leader.map_or("-".to_owned(), |id| id.to_string());
    let mut parts = vec![leader, ids(replicas), ids(isr), ids(elr), ids(adding), ids(removing)];
    while parts.len() > 3 && parts.last().is_some_and(String::is_empty) {
        parts.pop();
    }
    parts.join("/")
}

pub(super) fn registration(id: i32, process_id: u8) -> Registration {
    Registration {
        id: BrokerId(id),
        process_id: wire::Uuid([process_id; 16]),
        listeners: vec![format!("PLAINTEXT://host-{id}:9092").parse().unwrap()],
        directory: wire::Uuid([id.to_be_bytes()[3]; 16]),
        rack: None,
        features: SupportedFeature::for_this_build(),
        previous_epoch: -1,
        is_older_copy: false,
        predecessor: Predecessor::Gone,
        is_controller_only: false,
    }
}

pub(super) fn new_topic(name: &str, partitions: i32, replication_factor: i16) -> NewTopic {
    let random_bits = [name.len() as u64, u64::from(name.bytes().map(u32::from).sum::<u32>())];
    NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor,
        random_bits,
        ..NewTopic::default()
    }
}

/// An operation on the cluster. These are applied in random order.
#[derive(Clone, Debug)]
enum Event {
    Create { name: String, partitions: i32, replicas: i16, config: Option<(String, String)> },
    Delete { name: String },
    Grow { name: String, count: i32 },
    Replace { name: String, key: String, value: String },
    Patch { name: String, operation: ConfigOperation, key: String, value: Option<String> },
    Restart { id: i32, process_id: u8, logs_complete: bool, has_new_disk: bool },
    Heartbeat { id: i32, want_fence: bool, want_shut_down: bool },
    Fence { id: i32, fenced: bool },
    Unregister { id: i32 },
    Propose { name: String, index: i32, isr: Vec<i32> },
    ElectPreferred,
    ElectUnclean,
    Reassign { name: String, index: i32, replicas: Option<Vec<i32>> },
    ReevaluatePartitions,
    ApplyIsrRemovals,
    Drain { id: i32, drain: Option<Drain> },
    AdvanceDrains,
    Balance { is_requested: bool },
    RestorePreferredLeaders { percentage: i32 },
    Lease { id: i32, is_expired: bool },
    CommitManifest { name: String, index: i32, uploaded: i64, expired: i64 },
    CompleteRemoteDeletion,
    ProducerIds,
}

fn event() -> impl Strategy<Value = Event> {
    let name = || prop::sample::select(vec!["a", "b.c", "b_c", "order-placed", "", "no/name"]);
    let name = move || name().prop_map(str::to_owned);
    let keys = ["retention.ms", "cleanup.policy", "min.insync.replicas", "nonsense"];
    let key = move || prop::sample::select(keys.to_vec());
    let key = move || key().prop_map(str::to_owned);
    let value = || prop::sample::select(vec!["1", "2", "-1", "compact", "delete,compact", "", "x"]);
    let value = move || value().prop_map(str::to_owned);
    let operation = prop::sample::select(vec![
        ConfigOperation::Set,
        ConfigOperation::Delete,
        ConfigOperation::Append,
        ConfigOperation::Subtract,
    ]);
    let brokers = || 1..5i32;
    let ids = move || prop::collection::vec(brokers(), 0..4);
    prop_oneof![
        2 => (name(), -1..5i32, -1..5i16, prop::option::of((key(), value()))).prop_map(
            |(name, partitions, replicas, config)| Event::Create {
                name,
                partitions,
                replicas,
                config
            }
        ),
        1 => name().prop_map(|name| Event::Delete { name }),
        1 => (name(), -1..9i32).prop_map(|(name, count)| Event::Grow { name, count }),
        1 => (name(), key(), value()).prop_map(|(name, key, value)| Event::Replace { name, key, value }),
        1 => (name(), operation, key(), prop::option::of(value()))
            .prop_map(|(name, operation, key, value)| Event::Patch { name, operation, key, value }),
        1 => (brokers(), 1..4u8, any::<bool>(), any::<bool>()).prop_map(
            |(id, process_id, logs_complete, has_new_disk)| Event::Restart {
                id,
                process_id,
                logs_complete,
                has_new_disk
            }
        ),
        4 => (brokers(), 0..8).prop_map(|(id, choice)| Event::Heartbeat {
            id,
            want_fence: choice == 0,
            want_shut_down: choice == 1
        }),
        1 => brokers().prop_map(|id| Event::Unregister { id }),
        4 => (name(), 0..3i32, ids()).prop_map(|(name, index, isr)| Event::Propose {
            name,
            index,
            isr
        }),
        1 => prop_oneof![Just(Event::ElectPreferred), Just(Event::ElectUnclean)],
        2 => (name(), 0..3i32, prop::option::of(ids())).prop_map(|(name, index, replicas)| {
            Event::Reassign { name, index, replicas }
        }),
        1 => Just(Event::ReevaluatePartitions),
        2 => Just(Event::ApplyIsrRemovals),
        2 => (brokers(), any::<bool>()).prop_map(|(id, fenced)| Event::Fence { id, fenced }),
        1 => (brokers(), prop::option::of(any::<bool>())).prop_map(|(id, all)| Event::Drain {
            id,
            drain: all.map(|all| if all { Drain::All } else { Drain::Leadership }),
        }),
        2 => Just(Event::AdvanceDrains),
        2 => any::<bool>().prop_map(|is_requested| Event::Balance { is_requested }),
        1 => (0..100i32).prop_map(|percentage| Event::RestorePreferredLeaders { percentage }),
        1 => (brokers(), any::<bool>()).prop_map(|(id, is_expired)| Event::Lease { id, is_expired }),
        2 => (name(), 0..3i32, -1..3i64, -1..3i64).prop_map(|(name, index, uploaded, expired)| {
            Event::CommitManifest { name, index, uploaded, expired }
        }),
        1 => Just(Event::CompleteRemoteDeletion),
        1 => Just(Event::ProducerIds),
    ]
}

#[expect(clippy::too_many_lines, reason = "one arm per event")]
fn apply_event(cluster: &mut Cluster, event: Event, random_bits: u64) {
    match event {
        Event::Create { name, partitions, replicas, config } => {
            let configs = config.into_iter().map(|(key, value)| (key, Some(value))).collect();
            let random_bits = [random_bits, random_bits];
            let topic = NewTopic { configs, random_bits, ..new_topic(&name, partitions, replicas) };
            cluster.run(|controller| controller.topic_creation().create_topics(vec![topic], false));
        }
        Event::Delete { name } => {
            cluster.run(|controller| {
                controller.topic_deletion().delete_topics(vec![TopicRef::Name(name)], 0)
            });
        }
        Event::Grow { name, count } => {
            let request = NewPartitions { topic: name, count, assignments: None };
            cluster.run(|controller| {
                controller.topic_creation().create_partitions(vec![request], false)
            });
        }
        Event::Replace { name, key, value } => {
            let resource = Resource::Topic(name.into());
            let request = AlterConfigs { resource, configs: vec![(key, Some(value))] };
            cluster.run(|controller| controller.configs().alter_configs(vec![request], false));
        }
        Event::Patch { name, operation, key, value } => {
            let resource = Resource::Topic(name.into());
            let changes = vec![ConfigChange { key, operation, value }];
            let request = IncrementalAlterConfigs { resource, changes };
            cluster.run(|controller| {
                controller.configs().incremental_alter_configs(vec![request], false)
            });
        }
        Event::Restart { id, process_id, logs_complete, has_new_disk } => {
            let previous_epoch =
                cluster.image.broker(BrokerId(id)).map_or(-1, |broker| broker.epoch);
            let mut request = registration(id, process_id);
            request.previous_epoch = if logs_complete { previous_epoch } else { -1 };
            request.directory.0[0] = u8::from(has_new_disk);
            cluster.run(|controller| controller.brokers().register_broker(request)).unwrap();
        }
        Event::Heartbeat { id, want_fence, want_shut_down } => {
            let Some((id, epoch)) = cluster.id_and_epoch(id) else { return };
            let is_caught_up = true;
            let heartbeat = Heartbeat { id, epoch, want_fence, want_shut_down, is_caught_up };
            cluster.run(|controller| controller.brokers().heartbeat(heartbeat)).unwrap();
        }
        Event::Fence { id, fenced } => {
            let Some((id, epoch)) = cluster.id_and_epoch(id) else { return };
            cluster.run(|controller| controller.brokers().fence_broker(id, epoch, fenced)).unwrap();
        }
        Event::Unregister { id } => {
            let Some((id, epoch)) = cluster.id_and_epoch(id) else { return };
            // Fails if the broker is running.
            let _ = cluster.run(|controller| controller.brokers().unregister_broker(id, epoch));
        }
        Event::Propose { name, index, isr } => {
            let Some(partition) = cluster.image.partition(&name, index) else { return };
            let Some(leader) = partition.leader else { return };
            let epoch = |id: i32| cluster.image.broker(BrokerId(id)).map_or(-1, |it| it.epoch);
            let request = AlterPartition {
                topic_id: cluster.image.topic(&name).unwrap().id,
                index,
                leader_epoch: partition.leader_epoch,
                partition_epoch: partition.partition_epoch,
                isr: isr.iter().map(|id| (BrokerId(*id), epoch(*id))).collect(),
                skips_syncs: partition.partition_epoch % 3 == 1,
            };
            let epoch = epoch(leader.0);
            cluster
                .run(|c| c.replication().alter_partitions(leader, epoch, vec![request]))
                .unwrap();
        }
        Event::ElectPreferred => {
            cluster.run(|controller| controller.replication().elect_preferred_leaders(None));
        }
        Event::ElectUnclean => drop(cluster.elect_unclean(None)),
        Event::Reassign { name, index, replicas } => {
            let request = Reassignment { topic: name, index, replicas };
            cluster.run(|controller| {
                controller.replication().alter_reassignments(vec![request], true)
            });
        }
        Event::ReevaluatePartitions => {
            cluster.run(|controller| controller.replication().reevaluate_partitions());
        }
        Event::ApplyIsrRemovals => cluster.apply_isr_removals(),
        Event::Drain { id, drain } => {
            // Fails if the broker is not registered.
            let _ = cluster.run(|controller| controller.drains().drain_broker(BrokerId(id), drain));
        }
        Event::AdvanceDrains => {
            cluster.run(|controller| {
                controller.drains().advance_drains(2, &super::Capacities::default())
            });
        }
        Event::Balance { is_requested } => {
            cluster.run(|controller| controller.balancer().request_balance(is_requested));
            cluster.run(|controller| controller.balancer().advance_balance(&Loads::default(), 2));
        }
        Event::RestorePreferredLeaders { percentage } => {
            cluster.run(|controller| controller.balancer().restore_preferred_leaders(percentage));
        }
        Event::Lease { id, is_expired } => {
            let lease = Lease { broker: BrokerId(id), holder: "a".into(), ttl_ms: 1000 };
            // Fails if the lease is held or the restart check does not pass.
            let _ = cluster
                .run(|controller| controller.disruptions().acquire_lease(lease, is_expired, &[]));
        }
        Event::CommitManifest { name, index, uploaded, expired } => {
            let Some(topic) = cluster.image.topic(&name) else { return };
            let Some(partition) = topic.partition(index) else { return };
            let Some(leader) = partition.leader else { return };
            let previous_epoch = topic.manifest_pointers.get(&index);
            let (generation, start, end) =
                previous_epoch.map_or((0, 0, 0), |it| (it.generation, it.start, it.end));
            let pointer = ManifestPointer {
                start: start + expired,
                end: end + uploaded,
                cleaned_offset: start + expired,
                generation: generation + 1,
                epoch: partition.leader_epoch,
                manifest: ObjectId(random_bits.into()),
                crc: 0,
            };
            let request = CommitTier { topic_id: topic.id, index, pointer };
            let epoch = cluster.epoch(leader.0);
            // Fails if an offset would decrease or the metadata level is too low.
            let _ = cluster.run(|controller| commit_tier(controller.image, leader, epoch, request));
        }
        Event::CompleteRemoteDeletion => {
            let Some(topic_id) = cluster.image.pending_remote_deletions().next() else { return };
            cluster.run(|controller| complete_remote_deletion(controller.image, topic_id));
        }
        Event::ProducerIds => {
            let before = cluster.image.next_producer_id();
            let block = cluster.run(|controller| controller.brokers().allocate_producer_ids());
            assert_eq!((block.first, block.first + block.len), (before, before + 1000));
        }
    }
}

/// Checks the invariants between the images before and after one event.
fn check_transitions(before: &Image, after: &Image, may_add_to_isr: bool) {
    for deleted in before.topics().filter(|topic| after.topic_by_id(topic.id).is_none()) {
        let has_pending_deletion = after.pending_remote_deletions().any(|id| id == deleted.id);
        assert_eq!(
            has_pending_deletion,
            !deleted.manifest_pointers.is_empty(),
            "a deleted tiered topic has a pending remote deletion"
        );
    }
    let stayed_live = |id: &BrokerId| {
        let epoch = |image: &Image| image.broker(*id).map(|broker| broker.epoch);
        is_live(after, *id) && epoch(before) == epoch(after)
    };
    for topic in after.topics() {
        let Some(old) = before.topic_by_id(topic.id) else { continue };
        for (index, old) in &old.manifest_pointers {
            let new = &topic.manifest_pointers[index];
            assert!(
                old.start <= new.start && old.end <= new.end,
                "remote offsets never decrease: {old:?} {new:?}"
            );
            assert_eq!(new.generation, old.generation + i32::from(old != new));
        }
        for (old, new) in old.partitions.iter().zip(&topic.partitions) {
            let epoch_increment = i32::from(old != new);
            assert_eq!(
                new.partition_epoch,
                old.partition_epoch + epoch_increment,
                "every change increments the partition epoch"
            );
            let needs_new_epoch = old.leader != new.leader
                || old.replicas.iter().any(|id| !new.replicas.contains(id));
            let leader_epoch_increment = new.leader_epoch.0 - old.leader_epoch.0;
            assert!(
                leader_epoch_increment == 1 || (leader_epoch_increment == 0 && !needs_new_epoch),
                "{old:?} {new:?}"
            );
            if let Some(leader) = old.leader.filter(stayed_live) {
                let left_isr = !new.isr.contains(&leader);
                assert!(!left_isr, "a live former leader stays in the ISR: {old:?} {new:?}");
            }
            let was_complete = |id: &BrokerId| old.isr.contains(id) || old.elr.contains(id);
            let complete_replicas = || new.isr.iter().chain(&new.elr);
            assert!(
                may_add_to_isr || complete_replicas().all(was_complete),
                "only a proposal or an unclean election adds ISR or ELR members"
            );
        }
    }
}

proptest! {
    #[test]
    fn invariants_hold_and_replaying_the_records_rebuilds_the_image(
        events in prop::collection::vec((event(), any::<u64>()), 0..40),
    ) {
        let mut cluster = Cluster::with_brokers(3);
        for (event, random_bits) in events {
            let before = cluster.image.clone();
            let may_add_to_isr = matches!(
                event,
                Event::Propose { .. } | Event::ElectUnclean
            );
            apply_event(&mut cluster, event, random_bits);
            check_transitions(&before, &cluster.image, may_add_to_isr);
            // Applying the reported changes to the old topics must give the new topics.
            let mut topics: std::collections::BTreeMap<_, _> =
                before.topics().map(|topic| (topic.name.clone(), topic.clone())).collect();
            for change in cluster.image.changed_topics(&before) {
                match change {
                    super::TopicChange::Set(topic) => topics.insert(topic.name.clone(), topic),
                    super::TopicChange::Removed(topic) => topics.remove(&topic.name),
                };
            }
            prop_assert!(topics.values().eq(cluster.image.topics()));
        }
        prop_assert_eq!(&Image::from_records(&cluster.log), &cluster.image);
        prop_assert_eq!(&Image::from_records(&cluster.image.to_records()), &cluster.image);
    }
}
