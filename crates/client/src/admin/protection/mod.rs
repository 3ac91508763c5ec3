//! The owners of objects, and deleted topics. Only Klamm serves these requests.

mod deleted_topics;
mod owners;

pub use deleted_topics::{DeletedTopic, DeletedTopics, UndeletePreview};
pub use wire::ownership::{
    Actor, Change, Claim, DeletedTopicOperation, Object, ObjectKind, Owner, OwnerKind, Ownership,
    Protection,
};

use super::Admin;
use crate::Error;

impl Admin {
    /// Whether the cluster is Klamm, at a feature level with owners and undeletion.
    pub async fn supports_protection(&self) -> Result<bool, Error> {
        Ok(self.finalized_level("klamm.metadata.version").await? >= Some(8))
    }

    /// Whether the cluster records what its operator intends: an owner's memory, reset tokens, and scaling.
    pub async fn records_intent(&self) -> Result<bool, Error> {
        Ok(self.finalized_level("klamm.metadata.version").await? >= Some(11))
    }
}
