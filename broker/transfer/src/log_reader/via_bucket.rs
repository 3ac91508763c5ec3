//! Decides whether a follower in another rack gets its records through the bucket (ADR 0038).

use broker_replicas::partition::Location;
use engine::Offset;
use engine::replication::via_bucket::{Fallback, Route};
use wire::record::Batches;

use super::partition::LocalRead;
use super::reader::Reader;

impl LocalRead<'_> {
    /// Returns `None` if the bucket is not considered for this read. The first follower that asks starts the staging, at `stage_from`.
    pub(super) fn route(&mut self, location: &Location, stage_from: Offset) -> Option<Route> {
        let Reader::Replica { id: follower, cross_rack: Some(bucket), .. } = self.shard_read.reader
        else {
            return None;
        };
        let partition = &mut *self.partition;
        let params = &self.request.params;
        let is_candidate = partition.settings().replicates_via_bucket
            && partition.role().is_in_sync(follower)
            && params.fetch_offset < partition.offsets().end
            && params.max_bytes > 0
            && is_worth_uploading(location);
        if !is_candidate {
            return None;
        }
        if let Err(reason) = partition.check_staging(self.now).and(bucket) {
            return Some(Route::Direct(reason));
        }
        if partition.staging().is_none() {
            partition.set_staging(Some(stage_from), self.now);
            self.replicas.staging.borrow_mut().insert(self.request.id);
        }
        let Some(staging) = partition.staging() else {
            return Some(Route::Direct(Fallback::Behind));
        };
        // A download takes so long that the limit per partition would cap the throughput.
        Some(staging.route(follower, params.fetch_offset, self.shard_read.budget, self.now.tick))
    }
}

/// Whether a follower should wait for an upload of these records. Transaction markers alone go directly,
/// because a commit would otherwise wait twice.
fn is_worth_uploading(location: &Location) -> bool {
    match location {
        Location::Memory(chunks) => {
            let mut batches =
                chunks.iter().flat_map(|chunk| Batches::new(chunk).map_while(Result::ok));
            chunks.is_empty() || batches.any(|batch| !batch.header().is_control())
        }
        Location::File(_) => true,
        Location::Remote(_) => false,
    }
}
