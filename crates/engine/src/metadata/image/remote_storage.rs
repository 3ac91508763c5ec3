//! The cluster's ownership of remote storage, and pending remote deletions.

use super::Image;
use crate::ids::TopicId;
use crate::metadata::incarnation::ClusterIncarnation;

impl Image {
    /// The cluster's present life; none before it uses a bucket, nor in a [copy](Self::is_copy).
    pub fn incarnation(&self) -> Option<ClusterIncarnation> {
        self.incarnation.filter(|incarnation| *incarnation != ClusterIncarnation::READ_ONLY_COPY)
    }

    /// Whether this cluster is a read-only copy of what another one has in the bucket.
    pub fn is_read_only_copy(&self) -> bool {
        self.incarnation == Some(ClusterIncarnation::READ_ONLY_COPY)
    }

    /// The topics that are gone and still have objects in the bucket.
    pub fn pending_remote_deletions(&self) -> impl Iterator<Item = TopicId> {
        self.pending_remote_deletions.iter().copied()
    }
}
