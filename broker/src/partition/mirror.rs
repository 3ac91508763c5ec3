//! A partition of a topic that a mirror copies or has copied (ADR 0035).

use std::sync::Arc;

use engine::metadata::{Image, Topic};
use engine::{Now, Offset};
use storage::AppendError;

use super::{AppendRejection, Partition};

/// Who may append to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MirrorRole {
    /// Any producer.
    None,
    /// Only the mirror with this name.
    ReadOnly(Arc<str>),
    /// Producers with at least this ID. The lower ones could collide with copied batches.
    Promoted { producer_id_min: i64 },
}

impl MirrorRole {
    pub(crate) fn of(topic: &Topic, image: &Image) -> Self {
        match &topic.link {
            None => Self::None,
            Some(link) if link.promotion.is_none() => Self::ReadOnly(Arc::clone(&link.mirror)),
            Some(_) => Self::Promoted { producer_id_min: image.producer_id_jump().from },
        }
    }

    /// Checks a batch or marker of this cluster. Without a producer, the ID is -1.
    pub(crate) fn check_producer(&self, id: i64) -> Result<(), AppendRejection> {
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
    pub(crate) fn mirror_role(&self) -> &MirrorRole {
        &self.settings.mirror
    }

    /// Queues the source's batches for the next write. The log then reaches at least `end_min`.
    pub(crate) fn append_mirrored(
        &mut self,
        batches: &[u8],
        end_min: Offset,
        now: Now,
    ) -> Result<(), AppendError> {
        self.last_used_at = now.tick;
        self.log.set_has_readers(true);
        self.log.admit_mirrored(batches, end_min, self.leader_epoch(), now)
    }
}
