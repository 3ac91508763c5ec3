//! The first half of the append path: each batch is validated, assigned offsets and queued.

use bytes::{Bytes, BytesMut};
use engine::log::AdmitError;
use engine::log::admit::{self, Origin};
use engine::log::producers::SequenceCheck;
use engine::{LeaderEpoch, Now, Offset};
use wire::record::{Batch, Batches, Header, batch};

use super::{AppendInfo, PartitionLog};
use crate::error::AppendError;
use crate::segment::scan::end_marker;

/// Parses a client's records. Its retries would take a panic to each next leader.
fn reject_on_panic<T>(parse: impl FnOnce() -> Result<T, AdmitError>) -> Result<T, AdmitError> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(parse)).unwrap_or_else(|_| {
        let message = "the check of this batch has panicked".to_owned();
        Err(AdmitError::InvalidRecord { message, record_errors: Vec::new() })
    })
}

impl PartitionLog {
    /// Validates one batch from a producer or coordinator, assigns its offsets, and queues it for
    /// the next write.
    ///
    /// `bytes` must be exactly one batch. Its header is updated in place, and a large batch is kept
    /// without copying.
    ///
    /// # Errors
    /// Fails if the batch is rejected. Nothing is queued in that case.
    pub fn admit(
        &mut self,
        mut bytes: BytesMut,
        origin: Origin,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<AppendInfo, AppendError> {
        self.check_in_service()?;
        let validated =
            reject_on_panic(|| admit::admit(&mut bytes, origin, &self.config, now.wall_ms))?;
        if let SequenceCheck::Duplicate(original) = self.producers().check(&validated.header)? {
            let with_append_time = validated.append_time_ms.is_some();
            return Ok(AppendInfo {
                base_offset: original.base_offset(),
                last_offset: original.last_offset,
                append_time_ms: with_append_time.then_some(original.timestamp),
                is_duplicate: true,
            });
        }
        if origin.is_client()
            && let Some(recompressed) =
                reject_on_panic(|| admit::recompress(&bytes, &validated, &self.config))?
        {
            bytes = recompressed;
        }
        let base_offset = self.queued_end();
        batch::set_offset_and_epoch(&mut bytes, base_offset, epoch.0);
        let parsed = Batch::parse(&bytes).map_err(AdmitError::Corrupt)?;
        let (header, marker) = (*parsed.header(), end_marker(&parsed));
        if let Some(marker) = marker {
            self.producers().check_marker(&header, marker)?;
        }
        let bytes = bytes.freeze();
        self.queue.push((header, marker), &bytes, || bytes.clone(), &mut self.producers, now);
        Ok(AppendInfo {
            base_offset,
            last_offset: header.last_offset(),
            append_time_ms: validated.append_time_ms,
            is_duplicate: false,
        })
    }

    /// Queues batches fetched from the leader, keeping their offsets and epochs. Returns the log
    /// end offset after the next write.
    ///
    /// A partial batch at the end is ignored. The others are copied, because the fetch response
    /// holds data for many partitions and should not stay in memory until the slowest of them
    /// releases it.
    ///
    /// # Errors
    /// Fails if a batch is corrupt or does not continue the log. The batches before it stay queued.
    pub fn admit_replica(&mut self, batches: &[u8], now: Now) -> Result<Offset, AppendError> {
        self.admit_batches(batches, Bytes::copy_from_slice, now)
    }

    /// As [`Self::admit_replica`], but a log without readers writes large batches straight from the response.
    pub fn admit_fetched(&mut self, batches: &Bytes, now: Now) -> Result<Offset, AppendError> {
        match self.write_policy.has_readers() {
            true => self.admit_replica(batches, now),
            false => self.admit_batches(batches, |batch| batches.slice_ref(batch), now),
        }
    }

    fn admit_batches(
        &mut self,
        batches: &[u8],
        to_owned: impl Fn(&[u8]) -> Bytes,
        now: Now,
    ) -> Result<Offset, AppendError> {
        self.check_in_service()?;
        for parsed in Batches::new(batches) {
            let parsed = match parsed {
                Ok(parsed) => parsed,
                Err(wire::record::BatchError::Truncated { .. }) => break,
                Err(error) => return Err(AdmitError::Corrupt(error).into()),
            };
            parsed.verify().map_err(AdmitError::Corrupt)?;
            let header = *parsed.header();
            let expected = self.queued_end();
            let found = header.base_offset;
            let is_in_order = found >= expected || self.starts_within(&header);
            if !is_in_order || header.last_offset_delta < 0 {
                return Err(AppendError::NotContiguous { expected, found });
            }
            if found > expected {
                // The leader's log is or was compacted.
                self.compaction.allow_gaps(self.state.start());
            }
            let current = match self.queue.batches().last() {
                Some(last) => last.header().leader_epoch,
                None => self.latest_epoch().map_or(-1, |epoch| epoch.0),
            };
            if header.leader_epoch < current {
                return Err(AppendError::StaleLeaderEpoch { current, found: header.leader_epoch });
            }
            let (marker, bytes) = (end_marker(&parsed), parsed.bytes());
            self.queue.push((header, marker), bytes, || to_owned(bytes), &mut self.producers, now);
        }
        Ok(self.queued_end())
    }

    /// Whether the log is empty and its end offset is not past this batch. The earlier records of
    /// the batch were deleted or are in remote storage, but the leader sends the complete batch.
    fn starts_within(&self, header: &Header) -> bool {
        let is_empty = self.queue.is_empty() && self.segments.size_bytes() == 0;
        is_empty && header.last_offset() >= self.state.end()
    }

    pub(super) fn check_in_service(&self) -> Result<(), AppendError> {
        match &self.failure {
            None => Ok(()),
            Some(reason) => Err(AppendError::Failed(reason.clone())),
        }
    }

    /// Returns the log end offset after the queued batches are written.
    pub fn queued_end(&self) -> Offset {
        self.queue.batches().last().map_or(self.state.end(), |last| last.header().next_offset())
    }
}
