//! Moves whole segments to and from the bucket, within the limits of memory and rate.

pub(super) mod rates;
mod read_back;
pub(super) mod shares;
mod upload;
pub(super) mod window;

use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::metrics::Counter;
use broker_replicas::log_manager::DiskScheduler;
use config::BrokerConfig;
use tokio::sync::Semaphore;
use world::{Clock, Tasks, World};

use self::rates::Rates;
use self::window::{Slot, Window};
use super::limits::{Limits, TRANSFER_PART_BYTES};
use super::requests::BucketClient;

/// The uploads and verifications of all shards.
pub(crate) struct Transfers {
    requests: Arc<BucketClient>,
    clock: Arc<dyn Clock>,
    pub(super) tasks: Arc<dyn Tasks>,
    limits: Limits,
    pub(super) rates: Arc<Rates>,
    /// Limits the segment data in flight.
    window: Window,
    /// Shows that they make progress.
    pub(super) transferred_parts: Counter,
    /// Limits the segments that are uploaded at once, with one permit per part.
    pub(super) backlog_permits: Semaphore,
    /// Whether each uploaded segment is read back.
    verifies_uploads: bool,
}

impl Transfers {
    pub(super) fn new(
        world: &World,
        requests: &Arc<BucketClient>,
        limits: Limits,
        settings: &BrokerConfig,
        scheduler: &Arc<DiskScheduler>,
    ) -> Self {
        let rates = Rates::new(scheduler);
        rates.configure(settings);
        Self {
            requests: Arc::clone(requests),
            clock: Arc::clone(&world.clock),
            tasks: Arc::clone(&world.tasks),
            limits,
            rates: Arc::new(rates),
            window: Window::new(&world.clock, limits.transfer_bytes),
            transferred_parts: Counter::default(),
            // For most of its upload, a segment has few parts in flight.
            backlog_permits: Semaphore::new(3 * limits.transfer_parts()),
            verifies_uploads: settings.tier_verify_interval_ms > 0,
        }
    }

    /// Waits for the memory to transfer the next part of an object that has `remaining` bytes left.
    async fn reserve_transfer(&self, id: PartitionId, remaining: u64) -> Slot<'_> {
        self.window.reserve(id.topic, remaining.min(TRANSFER_PART_BYTES as u64)).await
    }
}
