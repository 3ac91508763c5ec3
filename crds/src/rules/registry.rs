//! Validation rules for the Schema resource.

use super::Transition;
use super::transition::identity;
use crate::{ResourcePolicy, Schema};

pub(super) const TRANSITIONS: &[Transition<Schema>] = identity! {
    exists: "has(oldSelf.status.id)", Schema::has_managed;
    cluster: "is immutable once the schema is registered; hint: add a second Schema";
    names: [(
        "subject", Schema::subject,
        "is immutable once the schema is registered; hint: add a second Schema"
    )];
    others: [];
    more: [];
};
