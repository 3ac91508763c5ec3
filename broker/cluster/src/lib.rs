//! The metadata quorum, the active controller, and this node's place in the cluster.

#![expect(clippy::disallowed_macros, reason = "for a task-local; `tidy` rejects thread-locals")]
#![expect(async_fn_in_trait, reason = "each runtime has one thread, so no future needs `Send`")]

pub mod controller;
pub mod controller_client;
pub mod migration;
pub mod node;
pub mod peer_connections;
pub mod quorum;
