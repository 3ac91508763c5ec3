//! Cluster incarnations, which are unrelated to Kafka's broker incarnation IDs.
//!
//! An incarnation is one generation of a cluster. A cluster that is rebuilt from the surviving
//! state of an earlier one starts a new incarnation. Only the latest incarnation writes to the
//! remote storage bucket and deletes from it.
//!
//! | Surviving state | Module |
//! | --- | --- |
//! | One voter's disk, after the majority is lost | `quorum_recovery` |
//! | Snapshots of the volumes. A clone has no incarnation. | `snapshots` |
//! | The bucket, after all disks are lost | `restore` |
//! | The bucket, whose cluster may still be running. A read-only copy has no incarnation. | `read_only_copy` |

mod quorum_recovery;
mod read_only_copy;
mod restore;
mod snapshots;

pub use quorum_recovery::{epochs_between, is_epoch_skip, recovery_count};
pub use restore::{RestoreError, RestoreSource, RestoredTopic};

use super::decision::Decision;
use super::image::Image;
use super::record::Record;
use super::topic_settings::TopicSettings;
use config::Settings;

/// Identifies one incarnation of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterIncarnation {
    /// The incarnation number, starting at 1.
    pub number: u64,
    /// A random ID. It distinguishes two clusters that independently continue from the same state,
    /// and so have the same number.
    pub id: wire::Uuid,
}

impl ClusterIncarnation {
    /// The placeholder that a read-only copy stores instead of an incarnation, because another
    /// cluster owns the bucket ([`Image::is_read_only_copy`]).
    ///
    /// [`Image::is_read_only_copy`]: super::Image::is_read_only_copy
    pub(super) const READ_ONLY_COPY: Self = Self { number: 0, id: wire::Uuid::ZERO };

    /// The placeholder of a clone, which reads the bucket of the cluster that it was copied from.
    pub(super) const CLONE: Self = Self { number: 0, id: wire::Uuid([1; 16]) };

    /// The number of leading bytes of the ID that a recovery keeps.
    const HISTORY_BYTES: usize = 8;

    /// Returns the incarnation that a recovery of this one starts.
    fn next(self, mut id: wire::Uuid) -> Self {
        id.0[..Self::HISTORY_BYTES].copy_from_slice(&self.id.0[..Self::HISTORY_BYTES]);
        Self { number: self.number + 1, id }
    }

    /// Whether only recoveries separate the two incarnations. A cluster that was created again or restored has another
    /// history, whatever its ID and number.
    pub fn has_history_of(self, other: Self) -> bool {
        self.id.0[..Self::HISTORY_BYTES] == other.id.0[..Self::HISTORY_BYTES]
    }
}

/// Starts a cluster's incarnation: anew, from a surviving voter, or from a bucket.
///
/// Invariant: a restore replaces no topic, and a recovered partition skips all leader epochs that
/// the lost records may have used.
#[derive(Clone, Copy, Debug)]
pub struct IncarnationControl<'a> {
    image: &'a Image,
    settings: &'a Settings,
    topic_settings: TopicSettings<'a>,
}

impl<'a> IncarnationControl<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, settings, topic_settings: TopicSettings::new(image, settings) }
    }

    /// Starts the first incarnation, before which the cluster does not own the bucket. Does nothing
    /// while a restore from the bucket is pending, or in a cluster that only reads it.
    pub fn start_first_incarnation(&self, id: wire::Uuid) -> Decision<()> {
        let should_start = self.image.incarnation().is_none()
            && !self.image.only_reads_bucket()
            && !self.awaits_restore();
        let record = should_start.then_some(Record::ClusterIncarnation {
            incarnation: Some(ClusterIncarnation { number: 1, id }),
        });
        Decision { records: record.into_iter().collect(), reply: () }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::invariants_test::Cluster;

    #[test]
    fn first_incarnation_starts_once() {
        let mut cluster = Cluster::with_brokers(1);
        let [id, other_id] = [1, 2].map(|id| wire::Uuid([id; 16]));
        cluster.run(|c| c.incarnations().start_first_incarnation(id));
        cluster.run(|c| c.incarnations().start_first_incarnation(other_id));
        assert_eq!(cluster.image.incarnation(), Some(ClusterIncarnation { number: 1, id }));
    }
}
