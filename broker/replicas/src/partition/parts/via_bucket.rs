//! A leader's state of replication through the bucket.

use std::time::Duration;

use engine::replication::held_back::PARTITION_FALLBACK;
use engine::replication::via_bucket::Staging;
use engine::{LeaderEpoch, Now};

/// The records that a leader has uploaded for its followers, and for how long it bypasses the bucket.
///
/// Staged records are only handed out in the leader epoch that staged them. A producer that the bucket would hold back
/// ends the staging.
#[derive(Default)]
pub struct ViaBucket {
    staging: Option<Box<Staging>>,
    /// Until when the bucket is bypassed for such a producer.
    direct_until: Duration,
}

impl ViaBucket {
    /// Records a write from a producer that the bucket would hold back.
    pub fn on_held_back_producer(&mut self, now: Now) {
        self.direct_until = now.after(PARTITION_FALLBACK);
        self.staging = None;
    }

    pub(in crate::partition) fn is_bypassed(&self, now: Duration) -> bool {
        now < self.direct_until
    }

    pub(in crate::partition) fn is_staging(&self) -> bool {
        self.staging.is_some()
    }

    /// Returns the staged records if they are from `epoch`, and otherwise forgets them.
    pub(in crate::partition) fn staging_in(
        &mut self,
        epoch: Option<LeaderEpoch>,
    ) -> Option<&mut Staging> {
        self.staging.take_if(|it| Some(it.epoch()) != epoch);
        self.staging.as_deref_mut()
    }

    pub(in crate::partition) fn set_staging(&mut self, staging: Option<Staging>) {
        self.staging = staging.map(Box::new);
    }
}
