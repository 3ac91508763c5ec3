//! A partition of a topic that a mirror copies or has copied (ADR 0035).

use std::sync::Arc;

use bytes::BytesMut;
use engine::metadata::{Image, Topic};
use engine::replication::replica::{Truncation, TruncationKind};
use engine::{Now, Offset};
use storage::AppendError;
use wire::record::{BatchBuilder, ControlType, EndMarker};

use super::{AppendRejection, Partition};

/// Who may append to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorRole {
    /// Any producer.
    None,
    /// Only the mirror with this name.
    ReadOnly(Arc<str>),
    /// Producers with at least this ID. The lower ones could collide with copied batches.
    Promoted { producer_id_min: i64 },
}

impl MirrorRole {
    pub fn of(topic: &Topic, image: &Image) -> Self {
        match &topic.link {
            None => Self::None,
            Some(link) if link.promotion.is_none() => Self::ReadOnly(Arc::clone(&link.mirror)),
            Some(_) => Self::Promoted { producer_id_min: image.producer_id_jump().from },
        }
    }

    /// Checks a batch or marker of this cluster. Without a producer, the ID is -1.
    pub fn check_producer(&self, id: i64) -> Result<(), AppendRejection> {
        match self {
            Self::ReadOnly(name) => Err(AppendRejection::Mirrored(Arc::clone(name))),
            Self::Promoted { producer_id_min } if (0..*producer_id_min).contains(&id) => {
                Err(AppendRejection::RetiredProducer)
            }
            Self::None | Self::Promoted { .. } => Ok(()),
        }
    }
}

impl Partition {
    /// Returns the truncation that a repair has ordered, if the log is from before it and too long.
    pub(super) fn due_rewind(&self) -> Option<Truncation> {
        let rewind = self.settings.rewind?;
        let log = self.log.state();
        let is_due = self.log.epochs().latest()?.epoch < rewind.leader_epoch
            && log.end() > rewind.end_offset;
        is_due.then(|| Truncation {
            leader_epoch: self.leader_epoch(),
            to: rewind.end_offset,
            kind: TruncationKind::Rewind { is_full: rewind.end_offset <= log.start() },
            is_committed: false,
        })
    }

    /// Returns a marker for each open transaction of the chosen producers.
    pub fn abort_markers(&self, now: Now, is_chosen: impl Fn(i64) -> bool) -> Vec<BytesMut> {
        let producers = self.log.producers();
        let marker = |(_, id)| {
            if !is_chosen(id) {
                return None;
            }
            let producer = producers.get(id)?;
            let marker = EndMarker {
                kind: ControlType::Abort,
                coordinator_epoch: producer.coordinator_epoch,
            };
            Some(BatchBuilder::end_marker(id, producer.epoch, marker, now.wall_ms))
        };
        producers.open_transactions().filter_map(marker).collect()
    }

    /// Queues the source's batches for the next write. The log then reaches at least `end_min`.
    pub fn append_mirrored(
        &mut self,
        batches: &[u8],
        end_min: Offset,
        now: Now,
    ) -> Result<(), AppendError> {
        self.last_used_at = now.tick;
        self.log.write_policy_mut().set_has_readers(true);
        self.log.admit_mirrored(batches, end_min, self.leader_epoch(), now)
    }
}
