//! An exhaustive model checker for the replication protocol of one partition on up to five brokers.
//!
//! The rules are the engine's own code: [`Replica`](engine::replication::replica::Replica),
//! [`LeaderState`](engine::replication::leader::LeaderState),
//! [`FollowerState`](engine::replication::follower::FollowerState), [`Epochs`](engine::log::Epochs)
//! and [`Controller`](engine::metadata::Controller) make the same decisions here as in a broker.
//! The model supplies their environment: failing processes, machines and disks, delayed metadata,
//! and lost responses to ISR proposals. `stateright` explores every order of events in each
//! [`Scenario`]. A [`Mutant`] breaks one rule and must violate a specific property.
//!
//! | Action | Models |
//! | --- | --- |
//! | `Produce` | `broker/replicas/src/replica_manager/mod.rs`: appends on a leader with enough in-sync replicas |
//! | `Fetch`, `DelayFetch`, `DeliverFetch`, `Flush` | `broker/transfer/src/replication/fetcher.rs`, `api/data/fetch.rs`, `partition/` |
//! | `ApplyMetadata` | `broker/replicas/src/replica_manager/apply_metadata.rs`: applies the latest state after any delay |
//! | `ProposeIsr`, `HandleProposal`, `TimeOutProposal` | `broker/transfer/src/replication/isr.rs`, `engine/metadata/partitions/alter_partition.rs` |
//! | `Start` | `broker/base/src/previous_broker_epoch.rs`, registration in `controller_client/broker_lifecycle.rs`, `engine/metadata/brokers/mod.rs` |
//! | `Heartbeat`, `Fence`, `Stop` | heartbeats in `controller_client/broker_lifecycle.rs`, `controller/sessions.rs`, `engine/metadata/brokers/heartbeat.rs` |
//! | `Demote`, `EndDemotion` | `broker/cluster/src/controller/health.rs`, `engine/metadata/brokers/demotion.rs` |
//! | `LoseController` | a quorum without a majority: no later action changes the metadata |
//! | `Kill`, `LosePower`, `LoseDisk`, `LoseMachine` | the three kinds of restart in `docs/internals/restarts.md`, and none |
//! | `ElectPreferred` | `engine/metadata/partitions/elections.rs` |
//! | `Recover` | `engine/metadata/partitions/recovery.rs` |
//! | `AdvanceTime` | time passes, and followers that have not caught up since count as lagging |
//!
//! Not modelled: drains, elections that an administrator forces (except as a mutant), retention (all logs start at 0),
//! transactions, corrupt logs, and the leader's lease, so a replaced leader may continue
//! indefinitely. A reassignment adds or removes one of the replicas. The quorum is a single
//! reliable register. A Fetch is either answered immediately, or delivered late with its response
//! lost. Only a Fetch reports a sync. `crates/engine/tests/replication/` covers reassignments with a fourth broker, using random
//! histories.
//!
//! Suggested reading order: `broker` (a broker's state and behavior), `transitions` (the effect of
//! each action), `model` (which actions are enabled), [`properties`].

mod broker;
mod metadata;
mod model;
mod mutant;
pub mod properties;
mod scenario;
mod search;
mod state;
mod transitions;

pub use model::Replication;
pub use mutant::Mutant;
pub use scenario::{Budget, DEEP_SCENARIOS, Durability, SCENARIOS, Scenario};
pub use search::{SearchStats, Violation, counterexample, search};
pub use state::{Action, State};

/// After one large search, glibc's allocator spends most of the next one on its fragmented free lists.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
