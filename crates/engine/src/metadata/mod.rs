//! Cluster metadata: topics, partitions, brokers, settings and producer IDs.
//!
//! ```text
//! request ──▶ a part of Controller ────▶ Decision { records, reply }
//!                 reads Image                  │
//!                                              ▼  the broker appends the records to the fsynced
//!             Arc<Image> ◀── Image::apply ◀── metadata log, and only then sends the reply
//! ```
//!
//! The state changes only through [`Record`]s. The parts of [`Controller`] make decisions without
//! changing the state, and [`Image::apply`] changes the state without making decisions, so replaying
//! the records rebuilds the image. A snapshot is also a list of records: see [`Image::to_records`].
//!
//! The `broker` crate implements the metadata log, broker sessions and Kafka error codes. Each
//! operation here has its own error enum, which that crate maps to error codes in one place.

pub mod balance;
mod brokers;
mod capacity;
mod codec;
mod configs;
mod controller;
mod decision;
mod feature_updates;
mod features;
mod image;
mod incarnation;
mod internal;
#[cfg(test)]
pub(crate) mod invariants_test;
mod maintenance;
mod mirrors;
mod names;
mod ownership;
mod partitions;
pub mod placement;
mod record;
mod security;
mod topic_settings;
mod topics;

pub use brokers::{
    ClusterControl, DegradedBroker, ForgetBrokerError, Heartbeat, HeartbeatReply, Predecessor,
    ProducerIdBlock, RegisterBrokerError, Registration, UnregisterBrokerError,
};
pub use capacity::{BrokerSpace, Capacities, Disks, NoRoom, ReplicaSize};
pub use configs::{
    AlterConfigs, AlterConfigsError, AlterConfigsReply, Author, ConfigChange, ConfigControl,
    ConfigOperation, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, IncrementalAlterConfigs,
};
pub use controller::Controller;
pub use decision::Decision;
pub use feature_updates::{FeatureProblem, FeatureUpdate, UpdateFeaturesError, update_features};
pub use features::{
    FEATURES, Feature, METADATA_VERSION, SupportedFeature, migration_records, outdated_features,
};
pub use image::{
    Adoption, Broker, BrokerLoad, CommonEnd, Degradation, Deletion, Drain, FormerMirror,
    FormerName, Image, Lease, LinkHistory, LogTruncation, Mirror, MirrorHistory, MirrorLink,
    MirrorPart, NameHistory, Partition, ProducerIdJump, Promotion, ReplicaDisks,
    TombstoneRetention, Topic, TopicChange, UnknownBroker, broker_loads, deleted_name,
    visible_name,
};
pub use incarnation::{
    ClusterIncarnation, IncarnationControl, RestoreError, RestoreSource, RestoredTopic,
    epochs_between, is_epoch_skip, recovery_count,
};
pub use internal::{
    CONSUMER_OFFSETS, SCHEMA_REGISTRY, TRANSACTION_STATE, expand_internal_topics,
    internal_topics_need_replicas, is_internal, new_internal_topic,
};
pub use maintenance::{
    AcquireLeaseError, DisruptionControl, DrainBlocker, DrainControl, DrainProgress, LeaseClock,
    NotHeld, RestartCheck, RestartImpact, Voter,
};
pub use mirrors::{
    AclSync, AlterMirror, CheckedEpoch, GroupSync, LogBounds, MirrorAcls, MirrorControl,
    MirrorError, MirrorGroups, MirrorRepair, MirrorTopics, Promotions, RepairReport, RepairTarget,
    SourceAcls, SourceGroupSettings, SourceTopic, TopicProgress, TopicSync, correct_mirror_links,
};
pub use names::{TopicNameError, check_topic_name};
pub use ownership::{Refusal, SettingsGuard, alter_owners};
pub use partitions::{
    AlterPartition, AlterPartitionError, AlterPartitionReply, CommitTier, CommitTierError,
    ElectLeaderError, ElectLeadersReply, Handover, HandoverAttempt, LogReport, LogReports,
    LogSummary, PartitionChangeCounts, PartitionHealth, PendingIsrRemoval, ReassignError,
    ReassignReply, Reassignment, RecoveryOutcome, ReplicationControl, UncleanElectionReply,
    UncleanRecovery, commit_tier, complete_remote_deletion, use_of_topic_objects,
};
pub use record::{Record, Resource, ResourceError, Subject};
pub use security::{
    CredentialChange, NAME_BYTES_MAX, QuotaChange, SecurityControl, SecurityError, SecurityResults,
};
pub use topics::{
    Assignment, CreatePartitionsError, CreateTopicError, CreatedTopic, DeleteTopicError,
    DeletedTopic, MAX_PARTITIONS_PER_REQUEST, NewPartitions, NewTopic, TooManyPartitions,
    TopicCreation, TopicDeletion, TopicRef, Undelete, UndeleteError,
};
