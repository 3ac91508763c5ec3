//! The broker's side of the controller protocol: registration, heartbeats, controlled shutdown and
//! producer ids.

mod broker_lifecycle;
mod channel;
mod controlled_shutdown;
mod leader_lease;
mod metadata_barrier;
mod producer_ids;
mod topic_creation;

pub use broker_lifecycle::{BrokerLifecycle, RegistrationInfo, register, run_heartbeats};
pub(crate) use channel::ChannelError;
pub use channel::ControllerChannel;
pub use controlled_shutdown::{lagging_partitions, release_lease_when_in_sync, wait_until_safe};
pub use metadata_barrier::catch_up_with_controller;
pub use producer_ids::ProducerIdManager;
