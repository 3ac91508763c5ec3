//! Controller decisions about brokers: registration, cordoning and producer ID blocks. Liveness is
//! handled in `heartbeat.rs`, and degraded brokers in `demotion.rs`.
//!
//! A replica's log is *complete* if it has all committed records. It is *unverified* if its broker
//! cannot show that it is complete, as after a machine crash.

mod demotion;
mod forget;
mod heartbeat;

pub use self::demotion::DegradedBroker;
pub use self::forget::ForgetBrokerError;
pub use self::heartbeat::{Heartbeat, HeartbeatReply};

use std::sync::Arc;

use wire::private::Scaling;

use config::{Listener, Settings};

use crate::ids::BrokerId;

use super::decision::Decision;
use super::features::{SupportedFeature, bootstrap_records, supports_level};
use super::image::{Broker, Drain, Image, UnknownBroker, broker_loads};
use super::partitions::{ReplicationControl, is_live};
use super::record::Record;
use super::topic_settings::TopicSettings;

/// The number of producer IDs allocated to a broker at once.
const PRODUCER_IDS_PER_BLOCK: i64 = 1000;

/// A broker's registration request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    pub id: BrokerId,
    /// The random ID of this process. Kafka calls it the incarnation ID.
    pub process_id: wire::Uuid,
    /// The ID of the log directory, generated when it was created.
    pub directory: wire::Uuid,
    /// The advertised listeners.
    pub listeners: Vec<Listener>,
    /// The broker's rack.
    pub rack: Option<Arc<str>>,
    /// The feature levels that the broker supports.
    pub features: Vec<SupportedFeature>,
    /// The broker epoch under which the broker's logs were last known to be complete (KIP-966). It
    /// is -1 if they may have lost records, because the machine crashed or their state is unknown.
    pub previous_epoch: i64,
    /// Whether an older copy of the broker's disk, such as a snapshot, has taken the disk's place.
    pub is_older_copy: bool,
    /// What the controller knows about the process that registered before.
    pub predecessor: Predecessor,
    /// Whether the node is a dedicated controller.
    pub is_controller_only: bool,
}

/// The state of the previous process with a broker's ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predecessor {
    /// There was none, or it is fenced.
    Gone,
    /// Its session has not expired, but it has no connection, as just after a crash.
    Disconnected,
    /// It sends heartbeats.
    Connected,
}

impl Registration {
    /// Whether the broker has the same disk as at its previous registration.
    fn has_same_disk(&self, existing: Option<&Broker>) -> bool {
        match existing {
            Some(existing) => existing.directory == self.directory,
            // After unregistration, only a stored previous epoch shows that the disk was used
            // before.
            None => self.previous_epoch >= 0,
        }
    }
}

/// The reason a registration was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterBrokerError {
    /// Another running process has the same broker ID.
    #[error("broker {id} is already registered by another running process")]
    Duplicate { id: BrokerId },
    /// The broker could not read records of a finalized feature level.
    #[error(
        "broker {id} does not support the finalized level {level} of {feature}; hint: upgrade the \
         broker"
    )]
    Feature {
        id: BrokerId,
        /// The feature name.
        feature: Arc<str>,
        /// The finalized level.
        level: i16,
    },
    /// The broker has no listeners, so it would be unreachable.
    #[error("broker {id} has no listeners")]
    NoListeners { id: BrokerId },
    /// A dedicated controller is hidden from clients, so they could not reach its replicas.
    #[error(
        "node {id} holds replicas and cannot become a dedicated controller; hint: drain it first, \
         or give it both roles"
    )]
    HasReplicas {
        /// The node ID.
        id: BrokerId,
    },
}

/// The reason a broker cannot be unregistered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnregisterBrokerError {
    /// The broker is not registered, or has a different epoch.
    #[error(transparent)]
    Unknown(#[from] UnknownBroker),
    /// A running broker would register again. Until then, it would report high watermarks for
    /// partitions that other brokers lead.
    #[error("broker {id} is running; hint: stop it first")]
    Running { id: BrokerId },
}

/// A block of producer IDs for one broker to assign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: i64,
    /// The number of IDs.
    pub len: i64,
}

/// Decides which brokers are registered, fenced and cordoned.
///
/// Invariant: a broker's epoch grows with each registration of a new process, and the decision that
/// fences a broker takes all its leaderships.
#[derive(Clone, Copy, Debug)]
pub struct ClusterControl<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
    replication: ReplicationControl<'a>,
}

impl<'a> ClusterControl<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            image,
            topic_settings: TopicSettings::new(image, settings),
            replication: ReplicationControl::new(image, settings),
        }
    }

    /// Like [`Self::register_broker`], but the first successful registration also bootstraps the
    /// cluster with `cluster_id`.
    pub fn register_and_bootstrap(
        &self,
        cluster_id: &Arc<str>,
        registration: Registration,
    ) -> Decision<Result<i64, RegisterBrokerError>> {
        let mut records = bootstrap_records(self.image, cluster_id);
        let mut image = self.image.clone();
        records.iter().for_each(|record| image.apply(record));
        let bootstrapped = ClusterControl {
            image: &image,
            topic_settings: self.topic_settings.at(&image),
            replication: self.replication.at(&image),
        };
        let mut decision = bootstrapped.register_broker(registration);
        if decision.reply.is_ok() {
            records.append(&mut decision.records);
            decision.records = records;
        }
        decision
    }

    /// Registers a broker as fenced, and returns its epoch. Unless its previous epoch shows that
    /// its logs are complete, it is removed from the ISR and ELR wherever another replica has the
    /// committed records.
    ///
    /// A new process with the same directory ID need not wait for its predecessor's session to
    /// expire. But it runs on a copy of the disk if that one is still connected.
    pub fn register_broker(
        &self,
        registration: Registration,
    ) -> Decision<Result<i64, RegisterBrokerError>> {
        let existing = self.image.broker(registration.id).map(|broker| &**broker);
        let has_same_disk = registration.has_same_disk(existing);
        let Registration { id, process_id, directory, listeners, rack, features, .. } =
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
        if let Some(existing) = existing.filter(|existing| existing.process_id == process_id) {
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
        let is_duplicate = match registration.predecessor {
            Predecessor::Gone => false,
            Predecessor::Disconnected => !has_same_disk,
            Predecessor::Connected => true,
        };
        if is_duplicate && existing.is_some() {
            return Decision::reply_only(Err(RegisterBrokerError::Duplicate { id }));
        }
        let epoch = self.image.last_broker_epoch() + 1;
        assert!(existing.is_none_or(|existing| existing.epoch < epoch), "broker epochs grow");
        let logs_complete = has_same_disk
            && existing.is_some_and(|existing| existing.epoch == registration.previous_epoch);
        let broker = Broker {
            epoch,
            process_id,
            directory,
            listeners,
            rack,
            features,
            fenced: true,
            in_controlled_shutdown: false,
            cordoned: existing.is_some_and(|existing| existing.cordoned),
            is_controller_only,
        };
        // An unregistered broker whose disk shows that its logs are complete needs no recovery.
        let is_verified_by_disk = existing.is_none() && has_same_disk;
        let record = Record::RegisterBroker { id, broker };
        let mut records = self.replication.with_partition_changes_by_topic(
            id,
            record,
            |topic, partition, change| {
                if logs_complete {
                    change.remove_from_isr(id)
                } else if !is_verified_by_disk {
                    let is_fsync = partition.replicas.contains(&id)
                        && self.topic_settings.is_fsync(topic, partition);
                    let change = change.restart_unverified(id, has_same_disk, is_fsync);
                    if registration.is_older_copy {
                        change.recover_from_best_log(id)
                    } else {
                        change
                    }
                } else {
                    change.mark_log_incomplete(id, !has_same_disk)
                }
            },
        );
        if existing.is_none() && !is_controller_only && self.image.topics().next().is_some() {
            records.extend(self.image.scaling_record(id, Some(Scaling::Joining)));
        }
        if self.image.drain(id) == Some(Drain::Leadership) {
            // A leadership drain prepares for one restart, which has now happened.
            records.push(Record::Drain { id, drain: None });
        }
        Decision { records, reply: Ok(epoch) }
    }

    /// Unregisters a broker that is permanently gone. Where no other replica has all committed
    /// records, the broker stays as the last ISR member. It can lead those partitions again if it
    /// returns with a previous broker epoch, which shows that its logs are complete. If it returns
    /// without one, as after a machine crash, it is treated as having a new disk, because its
    /// directory ID is no longer known.
    pub fn unregister_broker(
        &self,
        id: BrokerId,
        epoch: i64,
    ) -> Decision<Result<(), UnregisterBrokerError>> {
        if let Err(error) = self.image.registered_broker(id, epoch) {
            return Decision::reply_only(Err(error.into()));
        }
        if is_live(self.image, id) {
            return Decision::reply_only(Err(UnregisterBrokerError::Running { id }));
        }
        let record = Record::UnregisterBroker { id, epoch };
        let mut records = self
            .replication
            .with_partition_changes(id, record, |change| change.remove_from_isr(id));
        // The broker acquired the lease for its shutdown, and will never release it.
        if self.image.lease().is_some_and(|lease| lease.broker == id) {
            records.push(Record::Lease { lease: None });
        }
        Decision { records, reply: Ok(()) }
    }

    /// Cordons a broker, which excludes it from new replica assignments, or uncordons it.
    pub fn cordon_broker(
        &self,
        id: BrokerId,
        epoch: i64,
        cordoned: bool,
    ) -> Decision<Result<(), UnknownBroker>> {
        let broker = match self.image.registered_broker(id, epoch) {
            Ok(broker) if broker.cordoned == cordoned => return Decision::reply_only(Ok(())),
            Ok(broker) => Broker { cordoned, ..broker.clone() },
            Err(error) => return Decision::reply_only(Err(error)),
        };
        Decision { records: vec![change_broker_record(id, &broker)], reply: Ok(()) }
    }

    /// Allocates the next block of producer IDs.
    ///
    /// # Panics
    /// If all 2^63 IDs are used up.
    pub fn allocate_producer_ids(&self) -> Decision<ProducerIdBlock> {
        let first = self.image.next_producer_id();
        let next = first
            .checked_add(PRODUCER_IDS_PER_BLOCK)
            .expect("producer IDs cannot run out in practice");
        Decision {
            records: vec![Record::ProducerIds { next }],
            reply: ProducerIdBlock { first, len: PRODUCER_IDS_PER_BLOCK },
        }
    }
}

/// Builds the record of a broker's fencing, shutdown and cordon state.
pub(super) fn change_broker_record(id: BrokerId, broker: &Broker) -> Record {
    let Broker { epoch, fenced, in_controlled_shutdown, cordoned, .. } = *broker;
    Record::ChangeBroker { id, epoch, fenced, in_controlled_shutdown, cordoned }
}

#[cfg(test)]
mod tests {
    use super::{Predecessor, RegisterBrokerError, Registration, UnregisterBrokerError};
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
        assert_eq!(cluster.run(|c| c.brokers().register_broker(registration(1, 1))), Ok(1));
        assert_eq!(state(&cluster), (Some(1), 0));
        assert_eq!(cluster.run(|c| c.brokers().register_broker(registration(1, 2))), Ok(2));
        assert_eq!(state(&cluster), (None, 1));
        cluster.heartbeat(1);
        assert_eq!(state(&cluster), (Some(1), 2));
        let with_rack = Registration { rack: Some("r".into()), ..registration(1, 2) };
        assert_eq!(cluster.run(|c| c.brokers().register_broker(with_rack)), Ok(2));
        assert_eq!(state(&cluster), (Some(1), 2));
    }

    #[test]
    fn duplicate_id_and_missing_listeners_are_rejected() {
        let mut cluster = Cluster::with_brokers(1);
        let other_directory = wire::Uuid([99; 16]);
        let alive = Registration { predecessor: Predecessor::Disconnected, ..registration(1, 2) };
        let second = Registration { directory: other_directory, ..alive.clone() };
        assert_eq!(
            cluster.run(|c| c.brokers().register_broker(second)),
            Err(RegisterBrokerError::Duplicate { id: BrokerId(1) })
        );
        let copy = Registration { predecessor: Predecessor::Connected, ..alive.clone() };
        assert_eq!(
            cluster.run(|c| c.brokers().register_broker(copy)),
            Err(RegisterBrokerError::Duplicate { id: BrokerId(1) })
        );
        assert_eq!(
            cluster.run(|c| c.brokers().register_broker(alive)),
            Ok(2),
            "the directory was not locked"
        );
        let without_listeners = Registration { listeners: Vec::new(), ..registration(2, 2) };
        assert_eq!(
            cluster.run(|c| c.brokers().register_broker(without_listeners)),
            Err(RegisterBrokerError::NoListeners { id: BrokerId(2) })
        );
    }

    /// Checks the partition's state after broker `id` registers again with its logs in the given
    /// condition.
    fn check_reregistration(before: &str, id: i32, condition: LogCondition, expected: &str) {
        let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
        cluster.set_partition(before);
        let previous_epoch = cluster.image.broker(BrokerId(id)).unwrap().epoch;
        let mut request = registration(id, 7);
        match condition {
            LogCondition::Complete => request.previous_epoch = previous_epoch,
            LogCondition::Unverified => request.previous_epoch = -1,
            LogCondition::NewDisk => request.directory = wire::Uuid([99; 16]),
        }
        cluster.run(|c| c.brokers().register_broker(request)).unwrap();
        assert_eq!(
            cluster.partition_state(),
            expected,
            "{before}, broker {id} registers again: {condition:?}"
        );
    }

    #[derive(Clone, Copy, Debug)]
    enum LogCondition {
        Complete,
        Unverified,
        NewDisk,
    }

    #[test]
    fn uncleanly_restarted_replica_leaves_isr_and_elr_if_another_is_complete() {
        for condition in [LogCondition::Complete, LogCondition::Unverified, LogCondition::NewDisk] {
            check_reregistration("1/1,2,3/1,2,3", 3, condition, "1/1,2,3/1,2");
            check_reregistration("1/1,2,3/1,2,3", 1, condition, "2/1,2,3/2,3");
        }
        // Without this broker, the ISR is below the minimum.
        check_reregistration("1/1,2,3/1,2", 2, LogCondition::Complete, "1/1,2,3/1/2");
        check_reregistration("1/1,2,3/1,2", 2, LogCondition::Unverified, "1/1,2,3/1");
        check_reregistration("1/1,2,3/1,2", 2, LogCondition::NewDisk, "1/1,2,3/1");
        check_reregistration("-/1,2,3/1/2", 2, LogCondition::Complete, "-/1,2,3/1/2");
        check_reregistration("-/1,2,3/1/2", 2, LogCondition::Unverified, "-/1,2,3/1");
        check_reregistration("-/1,2,3/1/2", 1, LogCondition::Complete, "-/1,2,3/1/2");
        check_reregistration("-/1,2,3/1/2", 1, LogCondition::Unverified, "-/1,2,3/2");
    }

    #[test]
    fn last_isr_member_needs_a_recovery_unless_its_log_is_known_to_be_complete() {
        check_reregistration("-/1,2,3/1", 1, LogCondition::Complete, "-/1,2,3/1");
        check_reregistration("-/1,2,3/1", 1, LogCondition::Unverified, "-/1,2,3/");
        check_reregistration("-/1,2,3/1", 1, LogCondition::NewDisk, "-/1,2,3/");
        check_reregistration("-/1/1", 1, LogCondition::Unverified, "-/1/1");
        check_reregistration("-/1/1", 1, LogCondition::NewDisk, "-/1/");
    }

    #[test]
    fn unregistered_broker_gets_an_unused_epoch() {
        let mut cluster = Cluster::with_brokers(3);
        cluster.set_partition("3/3,1,2/3,1,2");
        let id = BrokerId(3);
        assert!(cluster.run(|c| c.brokers().unregister_broker(id, 9)).is_err());
        let running_error = Err(UnregisterBrokerError::Running { id });
        assert_eq!(cluster.run(|c| c.brokers().unregister_broker(id, 3)), running_error);
        cluster.run(|c| c.brokers().fence_broker(id, 3, true)).unwrap();
        cluster.run(|c| c.brokers().unregister_broker(id, 3)).unwrap();
        assert_eq!(cluster.partition_state(), "1/3,1,2/1,2");
        cluster.image = Image::from_records(&cluster.image.to_records());
        cluster.log = cluster.image.to_records();
        assert_eq!(cluster.run(|c| c.brokers().register_broker(registration(3, 1))), Ok(4));
    }

    #[test]
    fn unregistered_broker_is_recognized_by_its_previous_epoch() {
        for (previous_epoch, expected) in [(1, "-/1,2,3/1"), (-1, "-/1,2,3/")] {
            let mut cluster = Cluster::with_brokers(3);
            let id = BrokerId(1);
            cluster.run(|c| c.brokers().fence_broker(id, 1, true)).unwrap();
            cluster.set_partition("-/1,2,3/1");
            cluster.run(|c| c.brokers().unregister_broker(id, 1)).unwrap();
            assert_eq!(cluster.partition_state(), "-/1,2,3/1", "the broker may return");
            let request = Registration { previous_epoch, ..registration(1, 7) };
            let epoch = cluster.run(|c| c.brokers().register_broker(request)).unwrap();
            assert_eq!(cluster.partition_state(), expected);
            cluster.run(|c| c.brokers().fence_broker(id, epoch, false)).unwrap();
            let is_leader = cluster.partition_state().starts_with('1');
            assert_eq!(
                is_leader,
                previous_epoch == 1,
                "a replica with an empty log is not elected"
            );
        }
    }

    #[test]
    fn dedicated_controller_cannot_have_replicas() {
        let mut cluster = Cluster::with_brokers(2);
        let controller_only = |id, process_id| Registration {
            is_controller_only: true,
            ..registration(id, process_id)
        };
        let epoch = cluster.run(|c| c.brokers().register_broker(controller_only(3, 1))).unwrap();
        cluster.heartbeat(3);
        assert!(
            !cluster.image.broker(BrokerId(3)).unwrap().fenced,
            "a dedicated controller is unfenced too"
        );
        assert!(cluster.image.live_brokers().all(|(id, _)| id != BrokerId(3)));
        cluster.create("t", 4, 2);
        let topic = cluster.image.topic("t").unwrap();
        assert!(
            topic.partitions.iter().all(|partition| !partition.replicas.contains(&BrokerId(3)))
        );
        let result = cluster.run(|c| c.brokers().register_broker(controller_only(1, 2)));
        assert_eq!(result, Err(RegisterBrokerError::HasReplicas { id: BrokerId(1) }));
        cluster.image = Image::from_records(&cluster.image.to_records());
        let broker = cluster.image.broker(BrokerId(3)).unwrap();
        assert!(broker.is_controller_only && broker.epoch == epoch, "the role survives a snapshot");
    }

    #[test]
    fn unknown_config_value_from_a_newer_version_does_not_block_fencing() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.set_partition("1/1,2/1,2");
        let newer = ("compression.type", "of a newer version");
        for (key, value) in [("min.insync.replicas", "2"), newer] {
            let resource = Resource::Topic("t".into());
            let (key, value) = (key.into(), Some(value.into()));
            cluster.image.apply(&Record::Config { resource, key, value });
        }
        let controller = Controller::new(&cluster.image, &cluster.settings);
        let fenced = controller.brokers().fence_broker(BrokerId(2), 2, true);
        fenced.records.iter().for_each(|record| cluster.image.apply(record));
        assert_eq!(cluster.partition_state(), "1/1,2/1/2", "one replica is below the minimum ISR");
    }

    #[test]
    fn cordoned_broker_gets_no_new_replicas() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.run(|c| c.brokers().cordon_broker(BrokerId(1), 1, true)).unwrap();
        cluster.create("t", 4, 1);
        let topic = cluster.image.topic("t").unwrap();
        assert!(topic.partitions.iter().all(|it| it.replicas == [BrokerId(2)]));
        let restarted = Registration { previous_epoch: 1, ..registration(1, 2) };
        cluster.run(|c| c.brokers().register_broker(restarted)).unwrap();
        assert!(
            cluster.image.broker(BrokerId(1)).unwrap().cordoned,
            "the cordon survives a restart"
        );
    }
}
