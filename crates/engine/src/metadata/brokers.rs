//! Decisions about brokers: registration, cordons, blocks of producer ids. Who of them is there is the
//! matter of `heartbeat.rs`.

use std::sync::Arc;

use config::{Durability, Listener};

use crate::ids::BrokerId;

use super::controller::{Controller, Decision};
use super::features::{SupportedFeature, supports_level};
use super::image::{Broker, Drain, Partition, Topic};
use super::maintenance::broker_loads;
use super::partitions::{PartitionChangeBuilder, is_live};
use super::record::{Record, Resource};

/// How many producer ids a broker gets at once.
const PRODUCER_IDS_PER_BLOCK: i64 = 1000;

/// A broker asks to be part of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// Its id.
    pub id: BrokerId,
    /// Chosen at the start of its process.
    pub incarnation: wire::Uuid,
    /// Chosen when its log directory was made.
    pub directory: wire::Uuid,
    /// Where it is reached.
    pub listeners: Vec<Listener>,
    /// Where it runs.
    pub rack: Option<Arc<str>>,
    /// Which levels of which features it can go along with.
    pub features: Vec<SupportedFeature>,
    /// The epoch under which its logs were last known to be whole; -1 if they may have lost something
    /// (KIP-966): the machine has crashed, or nobody knows.
    pub previous_epoch: i64,
    /// Whether another process with the same id was heard of within its session.
    pub predecessor_is_alive: bool,
    /// Whether it is there for the quorum alone.
    pub is_controller_only: bool,
}

impl Registration {
    /// Whether it has the disk that it had when it was registered last.
    fn has_same_disk(&self, existing: Option<&Broker>) -> bool {
        match existing {
            Some(existing) => existing.directory == self.directory,
            // Of one that was unregistered only its disk still knows that it was there before.
            None => self.previous_epoch >= 0,
        }
    }
}

/// Why a broker may not register.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterBrokerError {
    /// Two processes with one id.
    #[error("broker {id} is already registered by another running process")]
    Duplicate {
        /// The id.
        id: BrokerId,
    },
    /// It could not read what the others write.
    #[error(
        "broker {id} does not support the finalized level {level} of {feature}; hint: upgrade the \
         broker"
    )]
    Feature {
        /// The id.
        id: BrokerId,
        /// The feature.
        feature: Arc<str>,
        /// The finalized level.
        level: i16,
    },
    /// Nobody could reach it.
    #[error("broker {id} has no listeners")]
    NoListeners {
        /// The id.
        id: BrokerId,
    },
    /// Clients would not find what it holds.
    #[error(
        "node {id} holds replicas and cannot become a dedicated controller; hint: drain it first, \
         or give it both roles"
    )]
    HasReplicas {
        /// The id.
        id: BrokerId,
    },
}

/// The broker is not registered, or not under this epoch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("broker {id} is not registered with epoch {epoch}")]
pub struct UnknownBroker {
    /// The id.
    pub id: BrokerId,
    /// The epoch asked for.
    pub epoch: i64,
}

/// Why a broker is not unregistered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnregisterBrokerError {
    /// It is not registered, or another process than was meant.
    #[error(transparent)]
    Unknown(#[from] UnknownBroker),
    /// It would register again, and until then tell watermarks of partitions that others lead.
    #[error("broker {id} is running; hint: stop it first")]
    Running {
        /// The broker.
        id: BrokerId,
    },
}

/// Producer ids that one broker may give away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first one.
    pub first: i64,
    /// How many.
    pub len: i64,
}

impl Controller<'_> {
    /// As [`Self::register_broker`], in the cluster `cluster_id`, which the first broker makes begin.
    pub fn register_in(
        &self,
        cluster_id: &Arc<str>,
        registration: Registration,
    ) -> Decision<Result<i64, RegisterBrokerError>> {
        let mut records = self.bootstrap_records(cluster_id);
        let mut image = self.image.clone();
        records.iter().for_each(|record| image.apply(record));
        let controller = Controller { image: &image, settings: self.settings };
        let mut decision = controller.register_broker(registration);
        if decision.reply.is_ok() {
            records.append(&mut decision.records);
            decision.records = records;
        }
        decision
    }

    /// Registers a broker, fenced, and answers its epoch. Unless it proves that its logs are what its last
    /// registration left, it loses its standing wherever somebody else has the records.
    ///
    /// The directory is locked by whoever uses it: a new process on the same one has no living
    /// predecessor.
    pub fn register_broker(
        &self,
        registration: Registration,
    ) -> Decision<Result<i64, RegisterBrokerError>> {
        let existing = self.image.broker(registration.id).map(|broker| &**broker);
        let has_same_disk = registration.has_same_disk(existing);
        let Registration { id, incarnation, directory, listeners, rack, features, .. } =
            registration;
        let is_controller_only = registration.is_controller_only;
        if listeners.is_empty() {
            return Decision::reply_only(Err(RegisterBrokerError::NoListeners { id }));
        }
        if is_controller_only && broker_loads(self.image).contains_key(&id) {
            return Decision::reply_only(Err(RegisterBrokerError::HasReplicas { id }));
        }
        if let Some((feature, level)) =
            self.image.features().find(|(name, level)| !supports_level(&features, name, *level))
        {
            let feature = feature.into();
            return Decision::reply_only(Err(RegisterBrokerError::Feature { id, feature, level }));
        }
        if let Some(existing) = existing.filter(|existing| existing.incarnation == incarnation) {
            let broker = Broker {
                directory,
                listeners,
                rack,
                features,
                is_controller_only,
                ..existing.clone()
            };
            let (epoch, has_changed) = (broker.epoch, *existing != broker);
            let records = has_changed.then_some(Record::RegisterBroker { id, broker });
            return Decision { records: records.into_iter().collect(), reply: Ok(epoch) };
        }
        if registration.predecessor_is_alive && existing.is_some() && !has_same_disk {
            return Decision::reply_only(Err(RegisterBrokerError::Duplicate { id }));
        }
        let epoch = self.image.last_broker_epoch() + 1;
        let logs_complete = has_same_disk
            && existing.is_some_and(|existing| existing.epoch == registration.previous_epoch);
        let broker = Broker {
            epoch,
            incarnation,
            directory,
            listeners,
            rack,
            features,
            fenced: true,
            in_controlled_shutdown: false,
            cordoned: existing.is_some_and(|existing| existing.cordoned),
            is_controller_only,
        };
        // An unregistered broker whose disk proves a complete log needs no recovery.
        let is_verified_by_disk = existing.is_none() && has_same_disk;
        let record = Record::RegisterBroker { id, broker };
        let mut records =
            self.with_partition_changes_by_topic(id, record, |topic, partition, change| {
                if logs_complete {
                    change.remove_from_isr(id)
                } else if self.image.has_unclean_recovery() && !is_verified_by_disk {
                    let is_fsync = partition.isr == [id] && self.is_fsync(topic, partition);
                    change.restart_unverified(id, has_same_disk, is_fsync)
                } else {
                    change.mark_log_incomplete(id, !has_same_disk)
                }
            });
        if self.image.drain(id) == Some(Drain::Leadership) {
            // It was to give them away for this restart.
            records.push(Record::Drain { id, drain: None });
        }
        Decision { records, reply: Ok(epoch) }
    }

    /// How many partitions a broker that is about to be registered goes on to lead, though it may lack committed records of
    /// them: it does not prove that its logs are what its last registration left, and nobody else has more. That does not
    /// show in the records. What was acknowledged after it was on disk goes only with the disk. With unclean recovery,
    /// the later election is counted instead.
    pub fn count_unclean_leaderships(&self, registration: &Registration) -> u64 {
        let id = registration.id;
        let existing = self.image.broker(id).map(|broker| &**broker);
        let has_same_disk = registration.has_same_disk(existing);
        let is_verified = existing.map_or(has_same_disk, |existing| {
            let logs_complete = has_same_disk && existing.epoch == registration.previous_epoch;
            // The same request again was counted.
            logs_complete || existing.incarnation == registration.incarnation
        });
        if is_verified || self.image.has_unclean_recovery() {
            return 0;
        }
        let is_last_complete_replica = |partition: &Partition| {
            let mut complete_replicas = partition.isr.iter().chain(&partition.elr);
            // With an empty disk only the one replica that there is leads.
            let may_lead = has_same_disk || partition.replicas.len() == 1;
            may_lead
                && partition.isr.contains(&id)
                && complete_replicas.all(|replica| *replica == id)
        };
        let mut count = 0;
        for topic in self.image.topics() {
            if !topic.partitions.iter().any(is_last_complete_replica) {
                continue;
            }
            let overrides = self.image.config(&Resource::Topic(topic.name.clone()));
            let config = self.settings.topic_lenient(&overrides);
            let is_flushed = |it: &Partition| {
                has_same_disk && topic.durability(&config, it) == Durability::Fsync
            };
            let at_risk = topic
                .partitions
                .iter()
                .filter(|it| is_last_complete_replica(it) && !is_flushed(it));
            count += at_risk.count() as u64;
        }
        count
    }

    /// Forgets a broker that is gone for good. What it alone has stays its own, if it comes back and its disk proves that
    /// it has all that its last registration left. One that cannot prove it, as after the crash of its machine, is taken
    /// for one with a new disk: which disk it had is not known any more.
    pub fn unregister_broker(
        &self,
        id: BrokerId,
        epoch: i64,
    ) -> Decision<Result<(), UnregisterBrokerError>> {
        if let Err(error) = self.registered_broker(id, epoch) {
            return Decision::reply_only(Err(error.into()));
        }
        if is_live(self.image, id) {
            return Decision::reply_only(Err(UnregisterBrokerError::Running { id }));
        }
        let record = Record::UnregisterBroker { id, epoch };
        let mut records =
            self.with_partition_changes(id, record, |change| change.remove_from_isr(id));
        // It took the lease for its stop, and will not give it back.
        if self.image.lease().is_some_and(|lease| lease.broker == id) {
            records.push(Record::Lease { lease: None });
        }
        Decision { records, reply: Ok(()) }
    }

    /// Places new replicas on other brokers from now on, or on this one again.
    pub fn cordon_broker(
        &self,
        id: BrokerId,
        epoch: i64,
        cordoned: bool,
    ) -> Decision<Result<(), UnknownBroker>> {
        let broker = match self.registered_broker(id, epoch) {
            Ok(broker) if broker.cordoned == cordoned => return Decision::reply_only(Ok(())),
            Ok(broker) => Broker { cordoned, ..broker.clone() },
            Err(error) => return Decision::reply_only(Err(error)),
        };
        Decision { records: vec![change_broker_record(id, &broker)], reply: Ok(()) }
    }

    /// Gives away the next producer ids.
    ///
    /// # Panics
    /// When all 2^63 ids are used up.
    pub fn allocate_producer_ids(&self) -> Decision<ProducerIdBlock> {
        let first = self.image.next_producer_id();
        let next = first.checked_add(PRODUCER_IDS_PER_BLOCK).expect("ids outlast the hardware");
        Decision {
            records: vec![Record::ProducerIds { next }],
            reply: ProducerIdBlock { first, len: PRODUCER_IDS_PER_BLOCK },
        }
    }

    /// A broker, if it is registered with this epoch.
    pub(super) fn registered_broker(
        &self,
        id: BrokerId,
        epoch: i64,
    ) -> Result<&Broker, UnknownBroker> {
        let broker = self.image.broker(id).filter(|broker| broker.epoch == epoch);
        broker.map(|broker| &**broker).ok_or(UnknownBroker { id, epoch })
    }

    /// A record about a broker, and one for each partition that holds a replica of it and changes for that
    /// reason.
    pub(super) fn with_partition_changes(
        &self,
        id: BrokerId,
        record: Record,
        change: impl Fn(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_>,
    ) -> Vec<Record> {
        self.with_partition_changes_by_topic(id, record, |_, _, it| change(it))
    }

    fn with_partition_changes_by_topic(
        &self,
        id: BrokerId,
        record: Record,
        change: impl for<'c> Fn(
            &Topic,
            &Partition,
            PartitionChangeBuilder<'c>,
        ) -> PartitionChangeBuilder<'c>,
    ) -> Vec<Record> {
        let mut image = self.image.clone();
        image.apply(&record);
        let controller = Controller { image: &image, settings: self.settings };
        let mut records = vec![record];
        records.extend(
            controller
                .change_partitions_by_topic(|partition| partition.replicas.contains(&id), change),
        );
        records
    }

    /// One record for each partition that is `concerned` and that `change` changes.
    pub(super) fn change_partitions(
        &self,
        is_affected: impl Fn(&Partition) -> bool,
        change: impl Fn(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_>,
    ) -> Vec<Record> {
        self.change_partitions_by_topic(is_affected, |_, _, it| change(it))
    }

    fn change_partitions_by_topic(
        &self,
        is_affected: impl Fn(&Partition) -> bool,
        change: impl for<'c> Fn(
            &Topic,
            &Partition,
            PartitionChangeBuilder<'c>,
        ) -> PartitionChangeBuilder<'c>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for topic in self.image.topics() {
            if !topic.partitions.iter().any(&is_affected) {
                continue;
            }
            let min_isr = self.min_isr(topic);
            let partitions = (0..).zip(&topic.partitions);
            records.extend(partitions.filter(|(_, it)| is_affected(it)).filter_map(
                |(index, it)| {
                    let partition =
                        change(topic, it, PartitionChangeBuilder::new(self.image, it, min_isr))
                            .build()?;
                    Some(Record::Partition { topic_id: topic.id, index, partition })
                },
            ));
        }
        records
    }

    /// Whether a partition's records are committed only once they are flushed.
    pub(super) fn is_fsync(&self, topic: &Topic, partition: &Partition) -> bool {
        let overrides = self.image.config(&Resource::Topic(topic.name.clone()));
        topic.durability(&self.settings.topic_lenient(&overrides), partition) == Durability::Fsync
    }

    /// `min.insync.replicas` of a topic.
    pub(super) fn min_isr(&self, topic: &Topic) -> usize {
        let overrides = self.image.config(&Resource::Topic(topic.name.clone()));
        let min_isr = self.settings.min_insync_replicas(&overrides);
        usize::try_from(min_isr).expect("the setting is at least 1")
    }
}

/// The record of what a broker may do now.
pub(super) fn change_broker_record(id: BrokerId, broker: &Broker) -> Record {
    let Broker { epoch, fenced, in_controlled_shutdown, cordoned, .. } = *broker;
    Record::ChangeBroker { id, epoch, fenced, in_controlled_shutdown, cordoned }
}

#[cfg(test)]
mod tests {
    use super::{RegisterBrokerError, Registration, UnregisterBrokerError};
    use crate::ids::BrokerId;
    use crate::metadata::invariants_test::{Cluster, registration};
    use crate::metadata::{Controller, Image, Record, Resource};

    #[test]
    fn new_process_is_fenced_and_a_retried_registration_is_idempotent() {
        let mut cluster = Cluster::with_brokers(1);
        cluster.create("t", 2, 1);
        let state = |cluster: &Cluster| {
            let partition = cluster.image.partition("t", 1).unwrap();
            (partition.leader.map(|id| id.0), partition.leader_epoch.0)
        };
        assert_eq!(cluster.run(|c| c.register_broker(registration(1, 1))), Ok(1));
        assert_eq!(state(&cluster), (Some(1), 0));
        assert_eq!(cluster.run(|c| c.register_broker(registration(1, 2))), Ok(2));
        assert_eq!(state(&cluster), (None, 1));
        cluster.heartbeat(1);
        assert_eq!(state(&cluster), (Some(1), 2));
        let with_rack = Registration { rack: Some("r".into()), ..registration(1, 2) };
        assert_eq!(cluster.run(|c| c.register_broker(with_rack)), Ok(2));
        assert_eq!(state(&cluster), (Some(1), 2));
    }

    #[test]
    fn duplicate_id_and_missing_listeners_are_rejected() {
        let mut cluster = Cluster::with_brokers(1);
        let other_directory = wire::Uuid([99; 16]);
        let alive = Registration { predecessor_is_alive: true, ..registration(1, 2) };
        let second = Registration { directory: other_directory, ..alive.clone() };
        assert_eq!(
            cluster.run(|c| c.register_broker(second)),
            Err(RegisterBrokerError::Duplicate { id: BrokerId(1) })
        );
        assert_eq!(cluster.run(|c| c.register_broker(alive)), Ok(2), "the directory was free");
        let without_listeners = Registration { listeners: Vec::new(), ..registration(2, 2) };
        assert_eq!(
            cluster.run(|c| c.register_broker(without_listeners)),
            Err(RegisterBrokerError::NoListeners { id: BrokerId(2) })
        );
    }

    /// What becomes of the partition when broker `id` registers, with the proof or without.
    fn check_reregistration(before: &str, id: i32, condition: LogCondition, expected: &str) {
        let mut cluster =
            Cluster::with_brokers(3).with_setting("min.insync.replicas", "2").without_recovery();
        cluster.set_partition(before);
        let previous_epoch = cluster.image.broker(BrokerId(id)).unwrap().epoch;
        let mut request = registration(id, 7);
        match condition {
            LogCondition::Complete => request.previous_epoch = previous_epoch,
            LogCondition::Unverified => request.previous_epoch = -1,
            LogCondition::NewDisk => request.directory = wire::Uuid([99; 16]),
        }
        cluster.run(|c| c.register_broker(request)).unwrap();
        assert_eq!(cluster.partition_state(), expected, "{before} and {id} returns: {condition:?}");
    }

    #[derive(Clone, Copy, Debug)]
    enum LogCondition {
        Complete,
        Unverified,
        NewDisk,
    }

    #[test]
    fn unverified_log_leaves_isr_and_elr_if_another_replica_is_complete() {
        for condition in [LogCondition::Complete, LogCondition::Unverified, LogCondition::NewDisk] {
            check_reregistration("1/1,2,3/1,2,3", 3, condition, "1/1,2,3/1,2");
            check_reregistration("1/1,2,3/1,2,3", 1, condition, "2/1,2,3/2,3");
        }
        // Without it, too few are left.
        check_reregistration("1/1,2,3/1,2", 2, LogCondition::Complete, "1/1,2,3/1/2");
        check_reregistration("1/1,2,3/1,2", 2, LogCondition::Unverified, "1/1,2,3/1");
        check_reregistration("1/1,2,3/1,2", 2, LogCondition::NewDisk, "1/1,2,3/1");
        check_reregistration("-/1,2,3/1/2", 2, LogCondition::Complete, "-/1,2,3/1/2");
        check_reregistration("-/1,2,3/1/2", 2, LogCondition::Unverified, "-/1,2,3/1");
        check_reregistration("-/1,2,3/1/2", 1, LogCondition::Complete, "-/1,2,3/1/2");
        check_reregistration("-/1,2,3/1/2", 1, LogCondition::Unverified, "-/1,2,3/2");
    }

    #[test]
    fn last_isr_member_stays_unless_its_disk_is_new() {
        check_reregistration("-/1,2,3/1", 1, LogCondition::Complete, "-/1,2,3/1");
        check_reregistration("-/1,2,3/1", 1, LogCondition::Unverified, "-/1,2,3/1");
        check_reregistration("-/1,2,3/1", 1, LogCondition::NewDisk, "-/2,3,1/");
        check_reregistration("-/1/1", 1, LogCondition::Unverified, "-/1/1");
        check_reregistration("-/1/1", 1, LogCondition::NewDisk, "-/1/1");
    }

    /// Registers a broker again; says how many partitions it then leads though it may lack records.
    fn register_and_count_unclean(cluster: &mut Cluster, request: &Registration) -> u64 {
        let controller = Controller { image: &cluster.image, settings: &cluster.settings };
        let count = controller.count_unclean_leaderships(request);
        cluster.run(|c| c.register_broker(request.clone())).unwrap();
        let controller = Controller { image: &cluster.image, settings: &cluster.settings };
        assert_eq!(controller.count_unclean_leaderships(request), 0, "it is counted once");
        count
    }

    #[test]
    fn leader_after_a_total_power_loss_counts_as_unclean() {
        for (durability, logs_complete, expected) in
            [("auto", false, 1), ("auto", true, 0), ("fsync", false, 0)]
        {
            let mut cluster = Cluster::with_brokers(3)
                .with_setting("klamm.durability", durability)
                .without_recovery();
            cluster.set_partition("1/1,2,3/1,2,3");
            let counts = [1, 2, 3].map(|id| {
                let previous_epoch = if logs_complete { i64::from(id) } else { -1 };
                register_and_count_unclean(
                    &mut cluster,
                    &Registration { previous_epoch, ..registration(id, 2) },
                )
            });
            assert_eq!(counts, [0, 0, expected], "{durability}, whole: {logs_complete}");
        }
    }

    #[test]
    fn sole_replica_with_a_new_disk_counts_as_unclean() {
        let same_disk = registration(1, 2);
        let new_disk = Registration { directory: wire::Uuid([99; 16]), ..same_disk.clone() };
        for (request, expected) in [(same_disk, 0), (new_disk, 1)] {
            let mut cluster = Cluster::with_brokers(1).without_recovery();
            cluster.set_partition("1/1/1");
            assert_eq!(register_and_count_unclean(&mut cluster, &request), expected);
        }
    }

    #[test]
    fn unregistered_broker_gets_an_unused_epoch() {
        let mut cluster = Cluster::with_brokers(3);
        cluster.set_partition("3/3,1,2/3,1,2");
        let id = BrokerId(3);
        assert!(cluster.run(|c| c.unregister_broker(id, 9)).is_err());
        let running_error = Err(UnregisterBrokerError::Running { id });
        assert_eq!(cluster.run(|c| c.unregister_broker(id, 3)), running_error);
        cluster.run(|c| c.fence_broker(id, 3, true)).unwrap();
        cluster.run(|c| c.unregister_broker(id, 3)).unwrap();
        assert_eq!(cluster.partition_state(), "1/3,1,2/1,2");
        cluster.image = Image::from_records(&cluster.image.to_records());
        cluster.log = cluster.image.to_records();
        assert_eq!(cluster.run(|c| c.register_broker(registration(3, 1))), Ok(4));
    }

    #[test]
    fn unregistered_broker_is_recognized_by_its_previous_epoch() {
        for (previous_epoch, expected) in [(1, "-/1,2,3/1"), (-1, "-/2,3,1/")] {
            let mut cluster = Cluster::with_brokers(3);
            let id = BrokerId(1);
            cluster.run(|c| c.fence_broker(id, 1, true)).unwrap();
            cluster.set_partition("-/1,2,3/1");
            cluster.run(|c| c.unregister_broker(id, 1)).unwrap();
            assert_eq!(cluster.partition_state(), "-/1,2,3/1", "it may come back");
            let request = Registration { previous_epoch, ..registration(1, 7) };
            let epoch = cluster.run(|c| c.register_broker(request)).unwrap();
            assert_eq!(cluster.partition_state(), expected);
            cluster.run(|c| c.fence_broker(id, epoch, false)).unwrap();
            let is_leader = cluster.partition_state().starts_with('1');
            assert_eq!(is_leader, previous_epoch == 1, "an empty log leads nobody");
        }
    }

    #[test]
    fn dedicated_controller_cannot_have_replicas() {
        let mut cluster = Cluster::with_brokers(2);
        let controller_only = |id, incarnation| Registration {
            is_controller_only: true,
            ..registration(id, incarnation)
        };
        let epoch = cluster.run(|c| c.register_broker(controller_only(3, 1))).unwrap();
        cluster.heartbeat(3);
        assert!(!cluster.image.broker(BrokerId(3)).unwrap().fenced, "it may be missed by nobody");
        assert!(cluster.image.live_brokers().all(|(id, _)| id != BrokerId(3)));
        cluster.create("t", 4, 2);
        let topic = cluster.image.topic("t").unwrap();
        assert!(
            topic.partitions.iter().all(|partition| !partition.replicas.contains(&BrokerId(3)))
        );
        let result = cluster.run(|c| c.register_broker(controller_only(1, 2)));
        assert_eq!(result, Err(RegisterBrokerError::HasReplicas { id: BrokerId(1) }));
        cluster.image = Image::from_records(&cluster.image.to_records());
        let broker = cluster.image.broker(BrokerId(3)).unwrap();
        assert!(broker.is_controller_only && broker.epoch == epoch, "a snapshot keeps it");
    }

    #[test]
    fn setting_from_a_newer_version_does_not_block_decisions() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.set_partition("1/1,2/1,2");
        let newer = ("compression.type", "of a newer version");
        for (key, value) in [("min.insync.replicas", "2"), newer] {
            let resource = Resource::Topic("t".into());
            let (key, value) = (key.into(), Some(value.into()));
            cluster.image.apply(&Record::Config { resource, key, value });
        }
        let controller = Controller { image: &cluster.image, settings: &cluster.settings };
        let fenced = controller.fence_broker(BrokerId(2), 2, true);
        fenced.records.iter().for_each(|record| cluster.image.apply(record));
        assert_eq!(cluster.partition_state(), "1/1,2/1/2", "one alone commits nothing");
    }

    #[test]
    fn cordoned_broker_gets_no_new_replicas() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.run(|c| c.cordon_broker(BrokerId(1), 1, true)).unwrap();
        cluster.create("t", 4, 1);
        let topic = cluster.image.topic("t").unwrap();
        assert!(topic.partitions.iter().all(|it| it.replicas == [BrokerId(2)]));
        let restarted = Registration { previous_epoch: 1, ..registration(1, 2) };
        cluster.run(|c| c.register_broker(restarted)).unwrap();
        assert!(cluster.image.broker(BrokerId(1)).unwrap().cordoned, "a restart does not undo it");
    }
}
