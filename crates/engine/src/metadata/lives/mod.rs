//! The lives of a cluster. Whoever goes on with what was left of one begins another. Only the last one writes to the
//! bucket, and removes what is there.
//!
//! | what is left | file |
//! | --- | --- |
//! | the disk of a voter, though the majority is lost | `recovered` |
//! | the bucket, though all disks are lost | `restored` |
//! | the bucket, and maybe its cluster as well: a read-only copy of that has no life | `mirrored` |

mod mirrored;
mod recovered;
mod restored;

pub use recovered::has_skipped;
pub use restored::{Remains, RestoreError, RestoredTopic};

use super::controller::{Controller, Decision};
use super::record::Record;

/// A life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Life {
    /// Counts them, from 1.
    pub number: u64,
    /// Chosen by chance: two that go on with the same remains have the same number, and do not know of each other.
    pub id: wire::Uuid,
}

impl Life {
    /// What a read-only copy has instead of a life: the bucket is another cluster's ([`Image::is_copy`]).
    ///
    /// [`Image::is_copy`]: super::Image::is_copy
    pub(super) const OF_A_COPY: Self = Self { number: 0, id: wire::Uuid::ZERO };

    /// The one after it.
    fn next(self, id: wire::Uuid) -> Self {
        Self { number: self.number + 1, id }
    }
}

impl Controller<'_> {
    /// Begins the first life. Before that the bucket is nobody's: not as long as an earlier cluster is to come back
    /// from it, and never in a read-only copy.
    pub fn begin_life(&self, id: wire::Uuid) -> Decision<()> {
        let is_due = self.image.life().is_none()
            && !self.image.is_copy()
            && self.image.check_tiers().is_ok()
            && !self.awaits_restore();
        let begun = is_due.then_some(Record::Life { life: Some(Life { number: 1, id }) });
        Decision { records: begun.into_iter().collect(), reply: () }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::invariants_test::Cluster;
    use crate::metadata::{FeatureUpdate, METADATA_VERSION, UpdateType};

    #[test]
    fn the_first_life_begins_once_and_needs_a_level_that_has_it() {
        let mut cluster = Cluster::of(1);
        let [id, other] = [1, 2].map(|id| wire::Uuid([id; 16]));
        cluster.run(|c| c.begin_life(id));
        cluster.run(|c| c.begin_life(other));
        assert_eq!(cluster.image.life(), Some(Life { number: 1, id }));
        let mut lower = |update| {
            let update = FeatureUpdate { name: METADATA_VERSION.to_owned(), level: 2, update };
            cluster.run(|c| c.update_features(&[update], false)).map_err(|error| error.to_string())
        };
        let refused = lower(UpdateType::SafeDowngrade).unwrap_err();
        assert!(refused.contains("this cluster owns the bucket; hint: "), "{refused}");
        lower(UpdateType::UnsafeDowngrade).unwrap();
        cluster.run(|c| c.begin_life(other));
        assert_eq!(cluster.image.life(), None);
    }
}
