//! The operator: reconciles brokers with the declared resources.
//!
//! Each resource kind has a module with the same four stages. `observe.rs` reads the current state
//! into plain data, through [`client::Admin`] and [`platform::Platform`]. `plan.rs` is pure and
//! computes the steps. `apply.rs` executes the steps in order; each is idempotent. `status.rs` is
//! pure and computes the resource's status.
//!
//! ```text
//! Platform::resources ─▶ reconcile/ ─▶ cluster/ | topic/ | consumer_group/
//!                        observe ─▶ plan ─▶ apply ─▶ status ─▶ Platform::write_status
//! ```
//!
//! Except for [`kubernetes`], this crate spawns no tasks and owns no clock. `klamm up` and
//! [`kubernetes::run()`] call [`Reconciler`] when a resource changes or is due. All differences
//! between Kubernetes and `klamm up` are behind [`Platform`].

mod background;
pub mod cluster;
pub mod connect;
mod connector;
pub mod consumer_group;
pub mod kafka;
pub mod kubernetes;
pub mod mirror;
pub mod now;
mod owners;
pub mod platform;
mod platform_error;
pub mod reconcile;
mod schema;
pub mod security;
pub mod tenancy;
pub mod topic;
mod topic_settings;
mod user;

pub use kafka::AdminError;
pub use now::Now;
pub use platform::Platform;
pub use reconcile::Reconciler;
