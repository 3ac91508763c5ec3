//! Reads local logs in the background, so that a corrupt batch is found while other replicas still have it.

use std::time::Duration;

use engine::Offset;
use engine::disk::Work;
use storage::ReadRequest;
use wire::record::Batches;
use world::tasks::{PeriodicYield, Pool, blocking};

use super::{ReplicaManager, WRITES_PER_YIELD};
use crate::partition::Location;
use crate::partition::PartitionRef;

/// The pause before each pass over a shard's logs.
const PASS_PAUSE: Duration = Duration::from_secs(60 * 60);
const READ_BYTES: usize = 1 << 20;
/// The minimum size that a read counts as for rate limiting, so that many small logs do not cause a
/// burst of seeks.
const READ_BYTES_MIN: usize = 64 << 10;

impl ReplicaManager {
    /// Verifies all logs of this shard, for ever.
    pub async fn verify_logs(&self) {
        loop {
            self.node.world.clock.sleep(PASS_PAUSE).await;
            let mut partitions = self.open_partitions();
            // Progress is not stored, so a broker that restarts often must not always begin with the same logs.
            let first =
                self.node.world.rng.next_u64("verified-log") % partitions.len().max(1) as u64;
            partitions.rotate_left(first as usize);
            let mut yielder = PeriodicYield::every(WRITES_PER_YIELD);
            for partition in partitions {
                let (mut from, end) = (0, partition.borrow().offsets().high_watermark);
                while let Some(next) = self.verify_next(&partition, from, end).await {
                    from = next;
                }
                yielder.step().await;
            }
        }
    }

    /// Verifies some batches from `from` on, and returns where to continue.
    async fn verify_next(
        &self,
        partition: &PartitionRef,
        from: Offset,
        limit: Offset,
    ) -> Option<Offset> {
        let rate = self.node.state().settings.broker.log_verify_bytes_per_second;
        let (id, from, read) = {
            let mut partition = partition.borrow_mut();
            if rate == 0 || !partition.is_attached() || partition.role().is_end_changing() {
                return None;
            }
            let offsets = partition.offsets();
            let from = from.max(offsets.local_start).max(offsets.start);
            let request = ReadRequest { from, limit, max_bytes: READ_BYTES, at_least_one: true };
            (partition.id(), from, partition.locate(request).ok()?)
        };
        // Stop at batches that are served from memory. A later pass reads them from their file.
        let Location::File(read) = read else { return None };
        let pieces = match blocking(&*self.node.world.tasks, Pool::Clean, move || read.run()).await
        {
            Ok(pieces) => pieces,
            Err(error) => {
                if partition.borrow().is_attached() && self.report_read_error(id, &error) {
                    tracing::error!(partition = %partition.borrow().name(), %error, "log verification failed");
                }
                return None;
            }
        };
        let bytes: usize = pieces.iter().map(bytes::Bytes::len).sum();
        let next = pieces
            .last()
            .and_then(|piece| Some(Batches::new(piece).last()?.ok()?.header().next_offset()));
        drop(pieces);
        self.logs.verified_bytes.add(bytes as u64);
        let cost = bytes.max(READ_BYTES_MIN);
        self.logs.scheduler.admit(Work::Verification, cost as u64).await;
        let seconds = (cost * self.router.len()) as f64 / rate as f64;
        self.node.world.clock.sleep(Duration::from_secs_f64(seconds)).await;
        next.filter(|next| *next > from)
    }
}
