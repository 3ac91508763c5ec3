//! The cluster's ownership of remote storage, and pending remote deletions.
//!
//! A cluster incarnation is one generation of the cluster, which a quorum recovery or a restore
//! replaces with the next. Only the latest incarnation writes to the remote storage bucket.

use super::Image;
use crate::ids::TopicId;
use crate::metadata::incarnation::ClusterIncarnation;

impl Image {
    /// Returns the current cluster incarnation. There is none before the cluster uses a bucket, or
    /// if it [only reads it](Self::only_reads_bucket).
    pub fn incarnation(&self) -> Option<ClusterIncarnation> {
        if self.only_reads_bucket() { None } else { self.incarnation }
    }

    /// Whether this cluster is a read-only copy of another cluster's data in the bucket.
    pub fn is_read_only_copy(&self) -> bool {
        self.incarnation == Some(ClusterIncarnation::READ_ONLY_COPY)
    }

    /// Whether this cluster was started from snapshots of another one, which owns the bucket.
    pub fn is_clone(&self) -> bool {
        self.incarnation == Some(ClusterIncarnation::CLONE)
    }

    /// Whether this cluster must never write to the bucket.
    pub fn only_reads_bucket(&self) -> bool {
        self.is_read_only_copy() || self.is_clone()
    }

    /// Returns the deleted topics that still have objects in the bucket.
    pub fn pending_remote_deletions(&self) -> impl Iterator<Item = TopicId> {
        self.pending_remote_deletions.iter().copied()
    }
}
