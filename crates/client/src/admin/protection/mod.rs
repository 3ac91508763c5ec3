//! The owners of objects, and deleted topics. Only Klamm serves these requests.

mod deleted_topics;
mod owners;

pub use deleted_topics::{DeletedTopic, DeletedTopics, UndeletePreview};
pub use wire::ownership::{
    Actor, Change, Claim, DeletedTopicOperation, Object, ObjectKind, Owner, OwnerKind, Ownership,
    Protection,
};
