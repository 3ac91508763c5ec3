//! The lives of a cluster. Whoever goes on with what was left of one begins another. Only the last one writes to the
//! bucket, and removes what is there.
//!
//! | what is left | file |
//! | --- | --- |
//! | the disk of a voter, though the majority is lost | `recovered` |
//! | the bucket, though all disks are lost | `restored` |
//! | the bucket, and maybe its cluster as well: a read-only copy of that has no life | `mirrored` |

mod quorum_recovery;
mod read_only_copy;
mod restore;

pub use quorum_recovery::is_epoch_skip;
pub use restore::{RestoreError, RestoreSource, RestoredTopic};

use super::controller::{Controller, Decision};
use super::record::Record;

/// A life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterIncarnation {
    /// Counts them, from 1.
    pub number: u64,
    /// Chosen by chance: two that go on with the same remains have the same number, and do not know of each other.
    pub id: wire::Uuid,
}

impl ClusterIncarnation {
    /// What a read-only copy has instead of a life: the bucket is another cluster's ([`Image::is_copy`]).
    ///
    /// [`Image::is_copy`]: super::Image::is_copy
    pub(super) const READ_ONLY_COPY: Self = Self { number: 0, id: wire::Uuid::ZERO };

    /// The one after it.
    fn next(self, id: wire::Uuid) -> Self {
        Self { number: self.number + 1, id }
    }
}

impl Controller<'_> {
    /// Begins the first life. Before that the bucket is nobody's: not as long as an earlier cluster is to come back
    /// from it, and never in a read-only copy.
    pub fn start_first_incarnation(&self, id: wire::Uuid) -> Decision<()> {
        let should_start = self.image.incarnation().is_none()
            && !self.image.is_read_only_copy()
            && self.image.check_tiered_storage().is_ok()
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
    use crate::metadata::{FeatureUpdate, METADATA_VERSION, UpdateType};

    #[test]
    fn first_incarnation_starts_once_and_needs_its_feature_level() {
        let mut cluster = Cluster::with_brokers(1);
        let [id, other_id] = [1, 2].map(|id| wire::Uuid([id; 16]));
        cluster.run(|c| c.start_first_incarnation(id));
        cluster.run(|c| c.start_first_incarnation(other_id));
        assert_eq!(cluster.image.incarnation(), Some(ClusterIncarnation { number: 1, id }));
        let mut downgrade = |update| {
            let update = FeatureUpdate { name: METADATA_VERSION.to_owned(), level: 2, update };
            cluster.run(|c| c.update_features(&[update], false)).map_err(|error| error.to_string())
        };
        let error = downgrade(UpdateType::SafeDowngrade).unwrap_err();
        assert!(error.contains("this cluster owns the bucket; hint: "), "{error}");
        downgrade(UpdateType::UnsafeDowngrade).unwrap();
        cluster.run(|c| c.start_first_incarnation(other_id));
        assert_eq!(cluster.image.incarnation(), None);
    }
}
