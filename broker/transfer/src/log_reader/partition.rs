//! The steps of reading one partition on its shard.

use std::rc::Rc;
use std::time::Duration;

use broker_base::metrics::ReadOrigin;
use broker_replicas::partition::{Location, Partition};
use broker_replicas::replica_manager::ReplicaManager;
use engine::disk::Work;
use engine::replication::via_bucket::Route;
use engine::{LeaderEpoch, Now, Offset};
use storage::{ReadError, ReadRequest};
use wire::ErrorCode;

use super::local::ShardRead;
use super::reader::{
    Reader, check_epoch, check_follower_read, check_leader_read, check_replica_read,
    is_readable_follower, preferred_read_replica,
};
use super::result::DiskRead;
use super::{LogReadResult, PartitionRead};

/// One read of one partition.
pub(super) struct LocalRead<'a> {
    pub(super) replicas: &'a Rc<ReplicaManager>,
    pub(super) partition: &'a mut Partition,
    pub(super) request: &'a PartitionRead,
    pub(super) shard_read: &'a ShardRead,
    pub(super) now: Now,
    /// Whether this replica serves the read without being the leader.
    is_follower_read: bool,
}

/// How much a read may return.
#[derive(Clone, Copy)]
struct Limit {
    max_bytes: usize,
    at_least_one: bool,
    /// As [`LogReadResult::throttle`].
    throttle: Option<Result<(), Duration>>,
}

impl<'a> LocalRead<'a> {
    pub(super) fn new(
        replicas: &'a Rc<ReplicaManager>,
        partition: &'a mut Partition,
        request: &'a PartitionRead,
        shard_read: &'a ShardRead,
        now: Now,
    ) -> Self {
        let is_follower_read = match &shard_read.reader {
            Reader::Debugging => is_readable_follower(partition),
            reader => reader.rack().is_some() && partition.serves_follower_fetch(),
        };
        Self { replicas, partition, request, shard_read, now, is_follower_read }
    }

    pub(super) fn run(mut self) -> Result<LogReadResult, ErrorCode> {
        let reader = &self.shard_read.reader;
        let params = &self.request.params;
        self.admit()?;
        let mut result = self.empty_result();
        result.preferred_read_replica =
            preferred_read_replica(self.replicas, self.partition, params, reader);
        if result.preferred_read_replica.is_some() {
            return Ok(result);
        }
        let high_watermark = self.partition.offsets().high_watermark;
        let limit = self.limit();
        let location = self.locate(limit, &mut result);
        if self.is_follower_read && location.is_ok() && params.fetch_offset > high_watermark {
            // The leader may have reported this offset as committed before this follower learned of it.
            result.error = ErrorCode::OffsetNotAvailable.number();
            result.is_transient = true;
            return Ok(result);
        }
        result.diverging = self.divergence()?;
        if result.diverging.is_some() {
            return Ok(result);
        }
        let location = match location {
            Ok(location) => location,
            Err(error) => {
                result.set_records(self.replicas, self.request.id, Err(error));
                return Ok(result);
            }
        };
        self.record_follower_fetch(&mut result);
        result.route = self.route(&location, high_watermark);
        match &result.route {
            None | Some(Route::Direct(_)) => self.add_records(location, limit, &mut result),
            Some(Route::Wait) => {}
            Some(Route::Download(ranges)) => {
                let bytes = ranges.iter().map(|uploaded| uploaded.range.len as usize).sum();
                if bytes <= self.shard_read.budget || limit.at_least_one {
                    result.bytes = bytes;
                } else {
                    result.route = None;
                }
            }
        }
        Ok(result)
    }

    /// Checks that this replica may serve the reader.
    fn admit(&mut self) -> Result<(), ErrorCode> {
        let partition = &mut *self.partition;
        let current_epoch = self.request.params.current_leader_epoch;
        let error = match self.shard_read.reader {
            Reader::Loader { .. } if !partition.is_leader() => Some(ErrorCode::NotLeaderOrFollower),
            Reader::Loader { leader_epoch, .. } => {
                check_epoch(leader_epoch, partition.leader_epoch())
            }
            Reader::Replica { id, .. } => {
                check_replica_read(self.replicas, partition, id, current_epoch)
            }
            _ if self.is_follower_read => {
                check_follower_read(self.replicas, partition, current_epoch)
            }
            _ => check_leader_read(self.replicas, partition, current_epoch),
        };
        if let Some(code) = error {
            return Err(code);
        }
        if let Reader::Replica { id, dirty_partitions, .. } = &self.shard_read.reader {
            if !partition.assignment().replicas.contains(id) {
                // The broker is not a replica, and will learn that from the metadata.
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            // Register before reading, so that any later append marks the partition dirty.
            partition.readers_mut().watch_session(dirty_partitions);
        }
        Ok(())
    }

    /// Returns a result with the partition's offsets, and no records.
    fn empty_result(&self) -> LogReadResult {
        // An earlier leader may have reported a higher watermark, and consumers must never see it go
        // back (KIP-207 requires this of ListOffsets). So no watermark is reported until every follower
        // has fetched once, or the ISR is large enough again. Records that are known to be committed
        // are still returned.
        let report_watermarks = self.shard_read.reader.is_replica()
            || self.is_follower_read
            || self.partition.role().is_watermark_current();
        let reported = |offset: Offset| if report_watermarks { offset } else { -1 };
        let offsets = self.partition.offsets();
        LogReadResult {
            high_watermark: reported(offsets.high_watermark),
            last_stable: reported(offsets.last_stable),
            log_start: offsets.start,
            ..LogReadResult::with_error(self.request.plan_index, ErrorCode::None)
        }
    }

    fn limit(&self) -> Limit {
        let max_bytes = self.shard_read.budget.min(self.request.max_bytes());
        let at_least_one = self.shard_read.at_least_one;
        let follower = self.shard_read.reader.replica();
        if !follower.is_some_and(|id| self.partition.is_leader_throttled(id)) {
            return Limit { max_bytes, at_least_one, throttle: None };
        }
        match self.replicas.throttles.leader.available(&self.replicas.node) {
            Ok(quota) => {
                let max_bytes = max_bytes.min(usize::try_from(quota).unwrap_or(usize::MAX));
                Limit { max_bytes, at_least_one, throttle: Some(Ok(())) }
            }
            Err(wait) => Limit { max_bytes: 0, at_least_one: false, throttle: Some(Err(wait)) },
        }
    }

    /// Finds the records, and describes the read in `result`.
    fn locate(&mut self, limit: Limit, result: &mut LogReadResult) -> Result<Location, ReadError> {
        let from = self.request.params.fetch_offset;
        let isolation = self.shard_read.reader.isolation();
        let outcome =
            self.partition.read(from, limit.max_bytes, limit.at_least_one, isolation, self.now);
        // Appends make no difference to a read from remote storage.
        if let Reader::Consumer { dirty_partitions: Some(dirty), .. } = &self.shard_read.reader
            && !matches!(outcome.result, Ok(Location::Remote(_)))
        {
            self.partition.readers_mut().watch_consumer_session(dirty);
        }
        result.visible_end = outcome.offsets.wakeup_offset(isolation);
        result.readable = from..outcome.offsets.limit(isolation);
        result.was_read = limit.at_least_one;
        result.id = Some(self.request.id);
        result.aborted = outcome.aborted;
        result.throttle = limit.throttle;
        result.metrics_slot = self.partition.topic_metrics_index();
        outcome.result
    }

    /// Returns where the reader's log has diverged. Only the leader can tell, because a follower may simply be lagging.
    fn divergence(&self) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
        let params = &self.request.params;
        if params.last_fetched_epoch < 0 || self.is_follower_read {
            return Ok(None);
        }
        let requested = LeaderEpoch(params.last_fetched_epoch);
        match self.partition.log().end_offset_for_epoch(requested) {
            Some((epoch, end)) if epoch < requested || end < params.fetch_offset => {
                Ok(Some((epoch, end)))
            }
            None if !self.shard_read.reader.is_replica()
                && requested > self.partition.leader_epoch() =>
            {
                Err(ErrorCode::OffsetOutOfRange)
            }
            Some(_) | None => Ok(None),
        }
    }

    fn record_follower_fetch(&mut self, result: &mut LogReadResult) {
        let Reader::Replica { id, epoch, .. } = self.shard_read.reader else { return };
        let params = &self.request.params;
        let is_in_sync = self.partition.role().is_in_sync(id);
        // A follower that is out of disk space requests zero bytes. If it joined the ISR, producers
        // would wait for it in vain.
        if is_in_sync || params.max_bytes > 0 {
            let may_join =
                is_in_sync || self.partition.may_join_isr(id, &self.replicas.node.state().image);
            self.partition.on_follower_fetch((id, epoch), params, may_join, self.replicas.now());
        }
        // This request may have advanced the high watermark. Reporting it now saves the follower a
        // round trip.
        let offsets = self.partition.offsets();
        result.high_watermark = offsets.high_watermark;
        result.is_idle_follower =
            params.fetch_offset == offsets.end && self.partition.role().is_in_sync(id);
    }

    /// Returns the kind of work as which a read from the disk waits for its turn, if it does.
    fn scheduled_work(&self) -> Option<Work> {
        if !self.replicas.logs.scheduler.has_live_traffic(self.now.tick) {
            return None;
        }
        match &self.shard_read.reader {
            Reader::Consumer { .. } | Reader::Debugging => Some(Work::ColdRead),
            Reader::Replica { id, .. } if !self.partition.role().is_in_sync(*id) => {
                Some(Work::CatchUp)
            }
            // Producers or a coordinator's clients wait for these.
            Reader::Replica { .. } | Reader::Loader { .. } => None,
        }
    }

    /// Adds the records to `result`, or the read that would block.
    fn add_records(&self, location: Location, limit: Limit, result: &mut LogReadResult) {
        let id = self.request.id;
        match location {
            Location::Memory(chunks) => result.set_records(self.replicas, id, Ok(chunks)),
            Location::File(mut file) => {
                if let Some(range) =
                    self.shard_read.zero_copy_min.and_then(|min| file.verified_range(min))
                {
                    result.set_range(range);
                    return;
                }
                let work = self.scheduled_work();
                // Even a read of cached pages would start readahead.
                let is_cold = work.is_some() && file.is_cold();
                match if is_cold { Err(ReadError::WouldBlock) } else { file.try_read() } {
                    Err(ReadError::WouldBlock) => {
                        result.disk_read = Some(Box::new(DiskRead { file, work }));
                    }
                    read => {
                        result.source = ReadOrigin::PageCache;
                        result.set_records(self.replicas, id, read);
                    }
                }
            }
            // The follower resets its log to the end of remote storage.
            Location::Remote(_) if self.shard_read.reader.is_replica() => {
                result.error = ErrorCode::OffsetMovedToTieredStorage.number();
            }
            Location::Remote(tier) => {
                let Limit { max_bytes, at_least_one, .. } = limit;
                if let Some(tier) = tier
                    && (max_bytes > 0 || at_least_one)
                {
                    let from = self.request.params.fetch_offset;
                    let request = ReadRequest { from, limit: i64::MAX, max_bytes, at_least_one };
                    result.remote_read = Some((tier, request));
                    // A remote read counts as read only once remote storage returns data.
                    result.was_read = false;
                }
            }
        }
    }
}
