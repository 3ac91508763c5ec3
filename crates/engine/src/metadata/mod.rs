//! Cluster metadata: topics, partitions, brokers, settings and producer IDs.
//!
//! ```text
//! request ──▶ Controller::…(request) ──▶ Decision { records, reply }
//!                 reads Image                  │
//!                                              ▼  the broker appends the records to the fsynced
//!             Arc<Image> ◀── Image::apply ◀── metadata log, and only then sends the reply
//! ```
//!
//! The state changes only through [`Record`]s. [`Controller`] makes decisions without changing the
//! state, and [`Image::apply`] changes the state without making decisions, so replaying the records
//! rebuilds the image. A snapshot is also a list of records: see [`Image::to_records`].
//!
//! The `broker` crate implements the metadata log, broker sessions and Kafka error codes. Each
//! operation here has its own error enum, which that crate maps to error codes in one place.

pub mod balance;
mod brokers;
mod capacity;
mod codec;
mod configs;
mod controller;
mod features;
mod health;
mod heartbeat;
mod image;
mod incarnation;
mod internal;
#[cfg(test)]
mod invariants_test;
mod maintenance;
mod mirrors;
mod names;
mod ownership;
mod partitions;
pub mod placement;
mod record;
mod security;
mod topics;

pub use brokers::{
    ProducerIdBlock, RegisterBrokerError, Registration, UnknownBroker, UnregisterBrokerError,
};
pub use capacity::{BrokerSpace, Capacities, Disks, NoRoom, ReplicaSize};
pub use codec::DecodeRecordError;
pub use configs::{
    AlterConfigs, AlterConfigsError, AlterConfigsReply, Author, ConfigChange, ConfigOperation,
    DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, IncrementalAlterConfigs,
};
pub use controller::{Controller, Decision};
pub use features::{
    FEATURES, Feature, FeatureProblem, FeatureUpdate, GROUP_VERSION, LEVEL_JOURNAL, LEVEL_MIRRORS,
    LEVEL_PROTECTION, LevelTooLow, METADATA_VERSION, SCHEMA_VERSION, SHARE_VERSION,
    STREAMS_VERSION, SupportedFeature, TRANSACTION_VERSION, UpdateFeaturesError, UpdateType,
};
pub use health::{PartitionChangeCounts, PartitionHealth};
pub use heartbeat::{Heartbeat, HeartbeatReply};
pub use image::{
    Adoption, Broker, CommonEnd, Deletion, Drain, FormerMirror, FormerName, Image, Lease,
    LinkHistory, LogTruncation, Mirror, MirrorHistory, MirrorLink, MirrorPart, NameHistory,
    Partition, ProducerIdJump, Promotion, TombstoneRetention, Topic, TopicChange, hidden_name,
    visible_name,
};
pub use incarnation::{
    ClusterIncarnation, RestoreError, RestoreSource, RestoredTopic, is_epoch_skip,
};
pub use internal::{
    CONSUMER_OFFSETS, SCHEMA_REGISTRY, TRANSACTION_STATE, internal_topics_need_replicas,
    is_internal, new_internal_topic,
};
pub use maintenance::{
    AcquireLeaseError, BrokerLoad, DrainBlocker, DrainBrokerError, DrainProgress,
    ForgetBrokerError, LeaseClock, NotHeld, RestartCheck, RestartImpact, Voter, broker_loads,
};
pub use mirrors::{
    AclSync, AlterMirror, CheckedEpoch, GroupSync, LogBounds, MirrorError, Promotions,
    RepairReport, RepairTarget, SourceAcls, SourceGroupSettings, SourceTopic, TopicProgress,
    TopicSync,
};
pub use names::{TopicNameError, check_topic_name, topic_names_collide};
pub use ownership::Refusal;
pub use partitions::{
    AlterPartition, AlterPartitionError, AlterPartitionReply, CommitTier, CommitTierError,
    ElectLeaderError, ElectLeadersReply, ElectionType, Handover, HandoverAttempt, LogReport,
    LogReports, LogSummary, PendingIsrRemoval, ReassignError, ReassignReply, Reassignment,
    RecoveryOutcome, UncleanElectionReply,
};
pub use record::{Record, Resource, ResourceError, Subject};
pub use security::{CredentialChange, NAME_BYTES_MAX, QuotaChange, SecurityError, SecurityResults};
pub use topics::{
    Assignment, CreatePartitionsError, CreateTopicError, CreatedTopic, DeleteTopicError,
    DeletedTopic, MAX_PARTITIONS_PER_REQUEST, NewPartitions, NewTopic, TooManyPartitions, TopicRef,
    Undelete, UndeleteError,
};
