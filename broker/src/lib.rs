//! The Kafka-compatible server: networking, request handlers, shards, coordinators and the metadata quorum.
//!
//! The modules form layers and import only from lower ones. ARCHITECTURE.md describes the layers,
//! and `cargo xtask tidy` enforces them. `crates/engine` has the protocol logic; this crate does
//! the I/O.

#![expect(clippy::disallowed_macros, reason = "for a task-local; `tidy` rejects thread-locals")]

mod admission;
mod api;
mod controller;
mod controller_client;
mod coordinator;
mod data_dir;
mod disk_stamps;
mod errors;
mod exporter;
mod health;
mod ids;
mod lifecycle;
mod log_config;
mod log_limiter;
mod log_manager;
mod log_reader;
mod memory;
mod metadata;
mod metrics;
mod mirror;
mod net;
mod node;
mod partition;
mod peer;
mod peer_connections;
mod previous_broker_epoch;
mod quorum;
mod readiness;
mod registry;
mod replica_manager;
mod replication;
mod router;
mod security;
mod server;
mod shard;
mod share;
mod staging;
mod tier;
mod trace;
mod transactions;
mod watchdog;

pub use api::LogLevels;
pub use data_dir::{DataDirError, lacks_journal};
pub use exporter::metrics;
pub use quorum::{RecoverError, Recovery, RecoveryInfo, RecoveryKind};
pub use server::{Broker, RunningBroker, StartError, rejoins_at_next_start};
pub use trace::{Outcome, Span};
