//! Finds the nodes that run but do not work (ADR 0052).
//!
//! ```text
//! probes ─► Waits ─► HealthReport ─ heartbeat ─► HealthTracker ─► judge ─► the degraded nodes
//! ```
//!
//! [`crate::metadata::ClusterControl::set_degraded`] turns the result into records.

mod clock;
mod contacts;
mod tracker;
mod verdict;
mod waits;

pub use clock::{CLOCK_TOLERANCE_MS, trusted_wall_ms};
pub use contacts::{Contact, is_cut_off_from};
pub use tracker::HealthTracker;
pub use waits::Waits;
