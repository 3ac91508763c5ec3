//! Klamm's decision logic, without any I/O.
//!
//! The code has one of three shapes (ADR 0001):
//!
//! - `step(event, now) -> effects` for protocols, such as a group rebalance, a replica or a fetch
//!   session.
//! - `decide(request) -> records + reply`, then `apply(record)`, for replicated state such as
//!   topics, configs and committed offsets. `decide` only reads and only `apply` writes, so
//!   replaying the records rebuilds the state.
//! - `plan(facts) -> steps` for background work, such as choosing segments to delete or placing
//!   replicas.
//!
//! This crate uses no clock, disk, socket, random number generator or task. Time is passed in as
//! [`Now`], randomness as numbers and data as slices. That is what lets a whole cluster run
//! deterministically from a seed.

pub mod broker_sessions;
pub mod capacity;
mod codec;
pub mod commit_rule;
pub mod disk;
pub mod disk_history;
pub mod fetch_session;
pub mod group;
pub mod health;
pub mod ids;
pub mod log;
pub mod metadata;
pub mod mirror;
pub mod now;
pub mod replication;
pub mod security;
pub mod share;
pub mod telemetry;
pub mod tier;
pub mod txn;

pub use codec::DecodeError;
pub use ids::{
    BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Token, TopicId, TopicPartition,
};
pub use now::Now;
