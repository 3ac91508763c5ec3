//! A Kafka client: connections, request routing, administration, producing and consuming.
//!
//! ```text
//! admin/   producer.rs   consumer.rs   membership.rs      requests
//!        └──────── cluster.rs ────────┘                   routing and retries
//!                 connection.rs                           framing, versions and timeouts
//! ```
//!
//! All I/O goes through [`world::World`], so the client behaves the same in the simulator as on a
//! real machine. Its types are not `Send`: a client and its tasks stay on the shard, or the
//! current-thread runtime with a `LocalSet`, that created it.
//!
//! The consumer group protocol of KIP-848 is not implemented.

#![expect(clippy::disallowed_macros, reason = "a task-local is set only while its task is polled")]

pub mod actor;
pub mod admin;
pub mod assignor;
pub mod cluster;
pub mod connection;
pub mod consumer;
pub mod error;
pub mod group_lock;
mod login;
pub mod membership;
pub mod metadata;
pub mod mirror_source;
pub mod partitioner;
pub mod producer;
pub mod remote_registry;
pub mod share;
pub mod trace;
pub mod transactional;

pub use admin::Admin;
pub use auth::ClientSecurity;
pub use cluster::{Cluster, ClusterOptions};
pub use consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation};
pub use error::Error;
pub use http1::client as http;
pub use membership::{GroupConsumer, GroupOptions};
pub use metadata::{Broker, ClusterMetadata, PartitionMetadata, TopicMetadata};
pub use producer::{Acks, Delivered, Producer, ProducerOptions, ProducerRecord};
pub use transactional::{TransactionOptions, TransactionalProducer};
pub use wire::Uuid;

/// A topic name and partition index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: String,
    /// The zero-based partition index.
    pub partition: i32,
}

impl TopicPartition {
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
