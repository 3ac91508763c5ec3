//! The Kafka-compatible server. It builds the parts in the other crates under `broker/`, runs them on
//! shards, and answers requests.
//!
//! `crates/engine` has the protocol logic, and the crates under `broker/` do the I/O.

mod api;
mod exporter;
mod server;
mod shard;

pub use api::LogLevels;
pub use broker_base::data_dir::{DataDirError, lacks_journal};
pub use broker_base::trace::{Outcome, Span};
pub use broker_cluster::quorum::{RecoverError, Recovery, RecoveryInfo, RecoveryKind};
pub use exporter::metrics;
pub use server::{Broker, RunningBroker, StartError, rejoins_at_next_start};
