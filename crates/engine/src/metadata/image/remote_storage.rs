//! The cluster's ownership of remote storage, and pending remote deletions.

use super::Image;
use crate::ids::TopicId;
use crate::metadata::lives::Life;

impl Image {
    /// The cluster's present life; none before it uses a bucket, nor in a [copy](Self::is_copy).
    pub fn life(&self) -> Option<Life> {
        self.life.filter(|life| *life != Life::OF_A_COPY)
    }

    /// Whether this cluster is a read-only copy of what another one has in the bucket.
    pub fn is_copy(&self) -> bool {
        self.life == Some(Life::OF_A_COPY)
    }

    /// The topics that are gone and still have objects in the bucket.
    pub fn remnants(&self) -> impl Iterator<Item = TopicId> {
        self.remnants.iter().copied()
    }
}
