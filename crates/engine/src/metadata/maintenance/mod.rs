//! Controller decisions for broker maintenance without data loss or downtime: restart checks, the
//! disruption lease (the cluster-wide lock for stopping a broker), drains and the removal of
//! brokers.
//!
//! ```text
//! restart_check ── is required by ──► lease: acquire, renew, release, expire     one per cluster
//! drain ── a record ──► Controller::advance_drains ──► leader changes, reassignments   in steps
//! ```

mod drain;
mod forget;
mod lease;
mod restart_check;

pub(super) use drain::ReplicaPlacer;
pub use drain::{BrokerLoad, DrainBlocker, DrainBrokerError, DrainProgress, broker_loads};
pub use forget::ForgetBrokerError;
pub use lease::{AcquireLeaseError, LeaseClock, NotHeld};
pub use restart_check::{RestartCheck, RestartImpact, Voter};
