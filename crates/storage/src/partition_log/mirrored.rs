//! Appends batches from another cluster at their own offsets (ADR 0035).
//!
//! They get this leader's epoch, which their checksum does not cover. Empty batches fill the gaps,
//! so that recovery and followers see an ordinary log.

use bytes::{Bytes, BytesMut};
use engine::log::AdmitError;
use engine::{LeaderEpoch, Now, Offset};
use wire::record::{Batch, BatchError, Batches, Header, batch, filter};

use super::PartitionLog;
use crate::error::AppendError;
use crate::segment::scan::end_marker;

/// The largest gap that is filled. Each 2^31 offsets need a segment until the log start passes them.
const GAP_MAX: Offset = 1 << 44;

impl PartitionLog {
    /// Queues the batches that the log does not have yet, and then empty batches up to `end_min`. A
    /// partial batch at the end is ignored.
    ///
    /// # Errors
    /// Fails if a batch is corrupt, or the log ends inside it. The batches before it stay queued.
    pub fn admit_mirrored(
        &mut self,
        batches: &[u8],
        end_min: Offset,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<(), AppendError> {
        self.check_in_service()?;
        for parsed in Batches::new(batches) {
            let parsed = match parsed {
                Ok(parsed) => parsed,
                // Stop before a batch in an old format. It is reported when a later fetch starts with it.
                Err(BatchError::Truncated { .. } | BatchError::Magic(0 | 1)) => break,
                Err(error) => return Err(AdmitError::Corrupt(error).into()),
            };
            parsed.verify().map_err(AdmitError::Corrupt)?;
            let (header, expected) = (parsed.header(), self.queued_end());
            if header.next_offset() <= expected {
                continue;
            }
            if header.base_offset >= expected && header.last_offset_delta >= 0 {
                self.fill_gap(header.base_offset, epoch, now)?;
                self.enqueue_copy(&parsed, epoch, now);
            } else if header.record_count == 0 {
                self.fill_gap(header.next_offset(), epoch, now)?;
            } else {
                return Err(AppendError::NotContiguous { expected, found: header.base_offset });
            }
        }
        self.fill_gap(end_min, epoch, now)
    }

    fn fill_gap(&mut self, to: Offset, epoch: LeaderEpoch, now: Now) -> Result<(), AppendError> {
        if to - self.queued_end() > GAP_MAX {
            return Err(AppendError::NotContiguous { expected: self.queued_end(), found: to });
        }
        while self.queued_end() < to {
            let count = i32::try_from(to - self.queued_end()).unwrap_or(i32::MAX);
            let gap = filter::gap_batch(self.queued_end(), count, epoch.0);
            let header = Header::parse(&gap).map_err(AdmitError::Corrupt)?;
            let to_owned = || Bytes::copy_from_slice(&gap);
            self.queue.push((header, None), &gap, to_owned, &mut self.producers, now);
        }
        Ok(())
    }

    fn enqueue_copy(&mut self, source: &Batch<'_>, epoch: LeaderEpoch, now: Now) {
        let header = Header { leader_epoch: epoch.0, ..*source.header() };
        let mut bytes = BytesMut::from(source.bytes());
        batch::set_offset_and_epoch(&mut bytes, header.base_offset, header.leader_epoch);
        let bytes = bytes.freeze();
        let marker = end_marker(source);
        self.queue.push((header, marker), &bytes, || bytes.clone(), &mut self.producers, now);
    }
}
