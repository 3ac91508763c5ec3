//! Controller decisions for broker maintenance without data loss or downtime: restart checks, the
//! disruption lease (the cluster-wide lock for stopping a broker), and drains.
//!
//! ```text
//! restart_check ── is required by ──► lease: acquire, renew, release, expire     one per cluster
//! drain ── a record ──► advance_drains ──► leader changes, reassignments   in steps
//! ```

use super::image::Image;
use super::topic_settings::TopicSettings;
use config::Settings;

mod drain;

mod lease;
mod restart_check;

pub(super) use drain::ReplicaPlacer;
pub use drain::{DrainBlocker, DrainControl, DrainProgress};

pub use lease::{AcquireLeaseError, LeaseClock, NotHeld};
pub use restart_check::{RestartCheck, RestartImpact, Voter};

/// Decides whether brokers may be restarted, and who holds the disruption lease.
///
/// Invariant: a lease passes to another holder or broker only after it was released or has expired.
#[derive(Clone, Copy, Debug)]
pub struct DisruptionControl<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
}

impl<'a> DisruptionControl<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, topic_settings: TopicSettings::new(image, settings) }
    }
}
